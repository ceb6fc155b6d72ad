//! While readers are behind the tail, or all consumers pause, a log writes through the page cache
//! (docs/internals/storage.md).
//!
//! Those writes cost more CPU time. So they last only for a multiple of the bytes that were read, and
//! one look at old records does not slow a log down for long.

use std::ops::Range;

use env::Disk;
use types::{Offset, sometimes};

use crate::contents::Contents;

/// Reads and pauses count when they add up to so many of the smallest direct writes: by default, to 1 MiB.
const READ_WRITES_MIN: usize = 32;
/// Each change of the I/O mode costs a sync, so it lasts for so many of those writes: 32 MiB.
const CREDIT_WRITES_MIN: usize = 1024;
const CREDIT_BYTES_MAX: usize = u32::MAX as usize;
/// The next pause of a reader can be so many times as long as its last.
const CREDIT_PER_BYTE: usize = 2;
/// Consumers count as gone when they have missed so many times the bytes that they got, or 1 GiB.
const PATIENCE_PER_BYTE: usize = 16;
const PATIENCE_BYTES_MAX: usize = 1 << 30;

#[derive(Default)]
pub(crate) struct LateReaders {
    /// The bytes from files that have not counted yet.
    read: usize,
    /// How many more bytes go through the page cache.
    credit: usize,
    /// The bytes that were appended since a consumer last got records.
    unread: usize,
    /// After so many more, its consumers count as gone.
    patience: usize,
    /// The records that went through the page cache before the credit last ran out.
    cached: Range<Offset>,
}

impl LateReaders {
    pub(crate) fn note_consumer(&mut self, bytes: usize) {
        self.unread = 0;
        self.patience = (self.patience + PATIENCE_PER_BYTE * bytes).min(PATIENCE_BYTES_MAX);
    }

    /// `appended` bytes were just appended.
    pub(crate) fn serve<D: Disk>(
        &mut self,
        contents: &Contents<D>,
        appended: usize,
        is_affordable: bool,
    ) {
        let (unit, end) = (contents.config.direct_bytes_min, contents.written_end());
        let read_min = unit.saturating_mul(READ_WRITES_MIN);
        let credit_min = unit.saturating_mul(CREDIT_WRITES_MIN).max(1);
        let had_credit = self.credit > 0;
        self.credit = self.credit.saturating_sub(appended);
        self.read += contents.dir_for_reads.take_bytes_read();
        if !is_affordable {
            (self.read, self.credit) = (0, self.credit.min(credit_min));
        } else if self.read > read_min {
            sometimes!(Uncommon: "a log uses the page cache for readers that are behind");
            let earned = self.credit + CREDIT_PER_BYTE * std::mem::take(&mut self.read);
            self.credit = earned.max(credit_min).min(CREDIT_BYTES_MAX);
        } else if self.patience > 0 && self.unread > read_min.max(contents.tail.cached_bytes()) {
            sometimes!(Uncommon: "a log uses the page cache while its consumers pause");
            self.credit = self.credit.max(credit_min);
        }
        if had_credit && self.credit == 0 {
            self.cached = contents.dir.direct_end().position()..end.position();
        }
        self.unread = self.unread.saturating_add(appended);
        self.patience = self.patience.saturating_sub(appended);
    }

    pub(crate) fn has_cached(&self, offset: Offset) -> bool {
        self.cached.contains(&offset)
    }

    pub(crate) fn need_page_cache(&self) -> bool {
        self.credit > 0
    }
}
