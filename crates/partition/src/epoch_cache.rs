//! The start offsets of the leader epochs in a log (KIP-101, KIP-279).

use types::{LeaderEpoch, NextOffset, Offset};

use crate::pack::packed;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EpochEntry {
    pub epoch: LeaderEpoch,
    /// The offset of the first record of the epoch.
    pub start: Offset,
}

/// The end of an epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EpochEnd {
    /// The largest epoch that is not larger than the requested one. If all epochs are larger, the
    /// requested one.
    pub epoch: LeaderEpoch,
    pub end: NextOffset,
}

/// The leader epochs with their start offsets. Both only increase.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EpochCache {
    entries: Vec<EpochEntry>,
}

packed! { struct EpochCache { entries } }

impl EpochCache {
    /// Later entries replace earlier ones that contradict them.
    #[must_use]
    pub fn from_entries(entries: impl IntoIterator<Item = EpochEntry>) -> EpochCache {
        let mut cache = EpochCache::default();
        for entry in entries {
            cache.assign(entry.epoch, entry.start);
        }
        cache
    }

    /// The entries, the oldest first.
    #[must_use]
    pub fn entries(&self) -> &[EpochEntry] {
        &self.entries
    }

    #[must_use]
    pub fn latest(&self) -> Option<EpochEntry> {
        self.entries.last().copied()
    }

    /// Adds an epoch that starts at `start`. Returns whether it is new.
    pub fn assign(&mut self, epoch: LeaderEpoch, start: Offset) -> bool {
        if epoch < LeaderEpoch(0) || start < Offset(0) {
            return false;
        }
        if let Some(last) = self.latest()
            && last.epoch == epoch
            && last.start <= start
        {
            return false;
        }
        while let Some(last) = self.latest()
            && (last.epoch >= epoch || last.start >= start)
        {
            self.entries.pop();
        }
        self.entries.push(EpochEntry { epoch, start });
        true
    }

    /// Removes the latest epoch and restores the one that it replaced.
    pub(crate) fn forget_latest(&mut self, replaced: Option<EpochEntry>) {
        self.entries.pop();
        self.entries.extend(replaced);
    }

    /// Removes epochs that start at or after `end`.
    pub fn truncate_from_end(&mut self, end: NextOffset) {
        while let Some(last) = self.latest()
            && last.start >= end.position()
        {
            self.entries.pop();
        }
    }

    /// Removes epochs that end at or before the new log start.
    pub fn truncate_from_start(&mut self, start: Offset) {
        let later = self.entries.partition_point(|entry| entry.start <= start);
        if later > 0 {
            self.entries.drain(..later - 1);
            self.entries[0].start = start;
        }
    }

    /// The epoch of the record at `offset`.
    #[must_use]
    pub fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        let later = self.entries.partition_point(|entry| entry.start <= offset);
        later.checked_sub(1).map(|i| self.entries[i].epoch)
    }

    /// The end of the largest epoch that is not larger than `asked`. `None` if `asked` is larger
    /// than all epochs.
    ///
    /// **Source** KIP-279; Kafka's `LeaderEpochFileCache.endOffsetFor`.
    #[must_use]
    pub fn end_offset_for(&self, asked: LeaderEpoch, log_end: NextOffset) -> Option<EpochEnd> {
        if asked < LeaderEpoch(0) {
            return None;
        }
        let later = self.entries.partition_point(|entry| entry.epoch <= asked);
        let floor = later.checked_sub(1).map(|i| self.entries[i].epoch);
        let Some(next) = self.entries.get(later) else {
            return (floor == Some(asked)).then_some(EpochEnd {
                epoch: asked,
                end: log_end,
            });
        };
        let epoch = floor.unwrap_or(asked);
        Some(EpochEnd {
            epoch,
            end: next.start.end_before(),
        })
    }

    /// Panics if the epochs or the start offsets do not increase.
    pub(crate) fn check_all(&self) {
        for pair in self.entries.windows(2) {
            assert!(pair[0].epoch < pair[1].epoch, "epochs increase: {self:?}");
            assert!(pair[0].start < pair[1].start, "starts increase: {self:?}");
        }
    }
}
