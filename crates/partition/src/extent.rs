//! How far a log reaches, and what that says about two logs of one partition.
//!
//! Two logs with the same leader epoch at one offset are equal up to it (R1). So a [`Tip`] stands for a whole prefix,
//! and a few numbers are enough to compare logs.

use types::{LeaderEpoch, NextOffset, Offset};

use crate::epoch_cache::{EpochCache, EpochEntry};
use crate::replica::Replica;

/// How many of its newest epochs a log names.
const EPOCHS_MAX: usize = 4;

/// How far a log reaches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Extent {
    /// The epoch of the last record, or [`LeaderEpoch::NONE`].
    pub last_epoch: LeaderEpoch,
    pub log_end: NextOffset,
    /// A lower bound of what is committed.
    pub high_watermark: NextOffset,
    /// `None` while records wait for the disk, because a crash can still take them.
    pub lineage: Option<Lineage>,
}

/// Which leaders have written a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Lineage {
    pub log_start: Offset,
    /// The epoch of the last record before the high watermark, or [`LeaderEpoch::NONE`].
    pub committed_epoch: LeaderEpoch,
    /// The newest first.
    epochs: [Option<EpochEntry>; EPOCHS_MAX],
}

/// The end of a prefix of a log, and the epoch of its last record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tip {
    /// [`LeaderEpoch::NONE`] if that record is deleted.
    pub epoch: LeaderEpoch,
    pub end: NextOffset,
}

impl Tip {
    /// Whether a log with these epochs and this end has the prefix.
    #[must_use]
    pub fn is_in(self, epochs: &EpochCache, log_end: NextOffset) -> bool {
        self.end <= log_end && epochs.epoch_at(Offset(self.end.0 - 1)) == Some(self.epoch)
    }
}

impl Lineage {
    /// `epochs` has the newest first.
    pub fn new(
        log_start: Offset,
        committed_epoch: LeaderEpoch,
        epochs: impl IntoIterator<Item = EpochEntry>,
    ) -> Lineage {
        let mut epochs = epochs.into_iter();
        Lineage {
            log_start,
            committed_epoch,
            epochs: std::array::from_fn(|_| epochs.next()),
        }
    }

    /// The newest first.
    pub fn epochs(&self) -> impl Iterator<Item = EpochEntry> + use<> {
        self.epochs.into_iter().flatten()
    }
}

impl Extent {
    /// Whether this log has all of `other`, and more. It then has every committed record that `other` has.
    #[must_use]
    pub fn extends(&self, other: &Extent) -> bool {
        let end = Tip {
            epoch: other.last_epoch,
            end: other.log_end,
        };
        let starts = self.lineage.zip(other.lineage);
        self.log_end > other.log_end
            // Otherwise deleted records would return.
            && starts.is_some_and(|(own, other)| own.log_start >= other.log_start)
            && (end.epoch == LeaderEpoch::NONE || self.epoch_before(end.end) == Some(end.epoch))
    }

    /// Whether this log surely lacks records that `other` knows to be committed.
    #[must_use]
    pub fn lacks_committed_of(&self, other: &Extent) -> bool {
        let epoch = (other.lineage).map_or(LeaderEpoch::NONE, |it| it.committed_epoch);
        let end = other.high_watermark;
        // An earlier epoch at that offset proves nothing, because compaction can remove the start of an epoch.
        let has_other_records = epoch != LeaderEpoch::NONE
            && ((LeaderEpoch(0)..epoch).contains(&self.last_epoch)
                || self.epoch_before(end) > Some(epoch));
        self.log_end < end || has_other_records
    }

    /// The epoch of the record before `end`, as far as the lineage reaches.
    fn epoch_before(&self, end: NextOffset) -> Option<LeaderEpoch> {
        let entry = self.lineage?.epochs().find(|it| it.start.is_before(end))?;
        (end <= self.log_end).then_some(entry.epoch)
    }
}

impl Replica {
    /// The records that this replica knows to be committed.
    #[must_use]
    pub fn committed(&self) -> Tip {
        let end = self.high_watermark;
        let epoch = self.log.epochs.epoch_at(Offset(end.0 - 1));
        Tip {
            epoch: epoch.unwrap_or(LeaderEpoch::NONE),
            end,
        }
    }

    pub(crate) fn extent(&self) -> Extent {
        let epochs = self.log.epochs.entries().iter().rev().copied();
        let epochs = epochs.filter(|it| it.start.is_before(self.log_end));
        Extent {
            last_epoch: self.last_epoch().unwrap_or(LeaderEpoch::NONE),
            log_end: self.log_end,
            high_watermark: self.high_watermark,
            lineage: (self.held_end() == self.log_end)
                .then(|| Lineage::new(self.log_start, self.committed().epoch, epochs)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A log with the epoch of each record, and its high watermark.
    fn log(records: &[i32], committed: usize) -> Extent {
        let entries = records.iter().enumerate().map(|(at, epoch)| EpochEntry {
            epoch: LeaderEpoch(*epoch),
            start: Offset(at as i64),
        });
        let epochs = EpochCache::from_entries(entries);
        let last = |records: &[i32]| LeaderEpoch(records.last().copied().unwrap_or(-1));
        let newest = epochs.entries().iter().rev().copied();
        Extent {
            last_epoch: last(records),
            log_end: NextOffset(records.len() as i64),
            high_watermark: NextOffset(committed as i64),
            lineage: Some(Lineage::new(Offset(0), last(&records[..committed]), newest)),
        }
    }

    #[test]
    fn a_log_extends_only_its_proper_prefixes() {
        let long = log(&[0, 0, 2, 2], 0);
        for prefix in [&[][..], &[0], &[0, 0], &[0, 0, 2]] {
            assert!(long.extends(&log(prefix, 0)), "{prefix:?}");
        }
        for other in [&[0, 0, 2, 2][..], &[0, 0, 0], &[0, 1], &[0, 0, 3]] {
            assert!(!long.extends(&log(other, 0)), "{other:?}");
        }
    }

    #[test]
    fn only_a_known_commit_shows_that_a_log_lacks_something() {
        let knows = log(&[0, 2, 2], 2);
        for old in [&[][..], &[0], &[0, 0, 0, 0], &[0, 3, 3, 3]] {
            assert!(log(old, 0).lacks_committed_of(&knows), "{old:?}");
        }
        for complete in [&[0, 2][..], &[0, 2, 3], &[0, 2, 3, 4, 5, 6, 7]] {
            assert!(!log(complete, 0).lacks_committed_of(&knows), "{complete:?}");
        }
        assert!(!log(&[0], 0).lacks_committed_of(&log(&[0, 2, 2], 1)));
    }
}
