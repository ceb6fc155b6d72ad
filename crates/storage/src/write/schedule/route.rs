//! Decides whether the batches of a sync go to the [journal](crate::write::journal).

use types::knob;

use crate::format::state::Mark;

/// Larger writes are not worth their copies in the journal.
const ENTRY_BYTES_MAX: u32 = 32 << 10;
/// The limit for a log with small writes, if a client waits. A sync of the log's own files takes
/// longer, so more arrives meanwhile, and the log would not get back below the other limit.
const AWAITED_ENTRY_BYTES_MAX: u32 = 128 << 10;
/// The limit for a log whose usual write is too large. Its next write would wait for the deferred one.
const STRAY_ENTRY_BYTES_MAX: u32 = 8 << 10;

/// The recent writes of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Traffic {
    pub(crate) average_bytes: usize,
    /// Whether they are large enough for direct I/O.
    pub(crate) is_large: bool,
}

impl Traffic {
    /// Whether the batches between the marks are few enough for an entry. `is_awaited` says whether a
    /// client waits for them.
    pub(crate) fn fits_entry(self, from: Mark, to: Mark, is_awaited: bool) -> bool {
        let most = if self.average_bytes
            > knob!("bytes of a journal entry": ENTRY_BYTES_MAX, 100..=2_000) as usize
        {
            STRAY_ENTRY_BYTES_MAX
        } else if is_awaited && !self.is_large {
            AWAITED_ENTRY_BYTES_MAX
        } else {
            knob!("bytes of a journal entry": ENTRY_BYTES_MAX, 100..=2_000)
        };
        from.segment == to.segment && (1..=most).contains(&(to.position - from.position))
    }
}
