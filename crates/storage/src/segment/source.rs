//! The seam between reads and the place where a segment is stored.
//!
//! A read asks a [`SegmentSource`] for the indexes, finds its range of bytes in them, and asks for
//! that range. The read checks the batches itself, so a source need not be trusted. The source
//! decides everything else: what to open, what to cache, and on which thread the check runs.
//!
//! [`LocalSource`](super::local::LocalSource) reads the files in the directory of a log.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use env::Mutex;
use types::Offset;

use crate::error::ReadError;
use crate::format::index::SegmentIndex;
use crate::format::state::SegmentRow;
use crate::segment::read_history::ReadHistory;

/// The batches and the indexes of one segment, as they were when a read was planned.
///
/// Only [`index`](Self::index) and [`read_range`](Self::read_range) wait. The log's own task calls
/// the other methods, so they must not do I/O.
pub(crate) trait SegmentSource: Send + Sync {
    /// Returns the offset, time and transaction indexes, and loads them if necessary.
    fn index(&self) -> impl Future<Output = Result<Arc<SegmentIndex>, SourceError>> + Send;

    /// Reads a range of the batches, and returns what `check` makes of the bytes. Position 0 is the
    /// start of the first batch. `check` gets fewer bytes if the stored segment is too short.
    ///
    /// `check` may run on another thread. If it rejects the bytes, the source may read them again
    /// without its cache. The inner result is that of the last check.
    fn read_range<T: Send + 'static>(
        &self,
        range: Range<u32>,
        check: impl FnOnce(Bytes) -> Result<T, ReadError> + Clone + Send + 'static,
    ) -> impl Future<Output = Result<Result<T, ReadError>, SourceError>> + Send;

    fn layout(&self) -> &Layout;

    /// Returns the indexes if they are in memory.
    fn loaded_index(&self) -> Option<&Arc<SegmentIndex>>;

    /// Returns what earlier reads have learned. All readers of the segment share it.
    fn history(&self) -> &Mutex<ReadHistory>;

    /// Whether the segment may have other content than when the read was planned. A read asks after
    /// it has its result, and then discards the result.
    fn is_outdated(&self) -> bool;
}

/// What a read needs besides the indexes, to find batches and to [prove](crate::format::proof) them.
#[derive(Clone, Copy)]
pub(crate) struct Layout {
    /// The segment, with `size` and `next` as far as it can be read.
    pub(crate) row: SegmentRow,
    /// The setting `index.interval.bytes`.
    pub(crate) interval: u32,
    /// The first value of the log's chain of checksums.
    pub(crate) seed: u32,
    /// The tag of the last interval up to `row.size`, while the segment is being written.
    pub(crate) last_tag: Option<u32>,
}

/// Why a source could not deliver. Each variant becomes the [`ReadError`] of the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SourceError {
    Gone,
    Replaced,
    Starved,
    Io(io::ErrorKind),
}

impl SourceError {
    /// The error of a read that starts at `from`.
    pub(crate) fn of_read(self, from: Offset) -> ReadError {
        match self {
            SourceError::Gone => ReadError::Gone,
            SourceError::Replaced => ReadError::Replaced,
            SourceError::Starved => ReadError::Starved,
            SourceError::Io(kind) => ReadError::Io { kind, from },
        }
    }
}
