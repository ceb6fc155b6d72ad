//! A log without its records. An epoch has one leader, so an epoch and an offset identify a record.

use std::fmt;

/// The end of a log, and the epoch of its last record.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Tip {
    pub epoch: Option<i32>,
    pub end: i64,
}

impl fmt::Debug for Tip {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.epoch {
            Some(epoch) => write!(f, "offset {} of epoch {epoch}", self.end),
            None => write!(f, "offset {} without an epoch", self.end),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Hash)]
pub(crate) struct Log {
    pub start: i64,
    pub end: i64,
    /// Each epoch that has records, with its first offset.
    epochs: Vec<(i32, i64)>,
}

impl Log {
    pub fn new(start: i64, end: i64, epochs: impl Iterator<Item = (i32, i64)>) -> Log {
        let epochs = epochs.filter(|(_, first)| *first < end).collect();
        Log { start, end, epochs }
    }

    pub fn tip(&self) -> Tip {
        self.tip_at(self.end)
    }

    /// The tip of the part before `end`.
    pub fn tip_at(&self, end: i64) -> Tip {
        let last = self.epochs.iter().rfind(|(_, first)| *first < end);
        let epoch = last.filter(|_| end > self.start).map(|(epoch, _)| *epoch);
        Tip { epoch, end }
    }

    /// Whether a log with this tip is a prefix of this one. What is deleted cannot be compared.
    pub fn contains(&self, tip: Tip) -> bool {
        match tip.epoch {
            Some(epoch) if tip.end > self.first() => self.end_of(epoch) >= Some(tip.end),
            _ => tip.end <= self.end,
        }
    }

    /// Whether the record before `tip.end` has that epoch here. An epoch that starts later does not count.
    pub fn has_record(&self, tip: Tip) -> bool {
        self.contains(tip) && (tip.end <= self.first() || self.tip_at(tip.end) == tip)
    }

    /// The last record that both logs have, as the tip of their common prefix.
    pub fn common(&self, other: &Log) -> Option<Tip> {
        let shared = self.epochs.iter().rev().find_map(|(epoch, _)| {
            let end = self.end_of(*epoch)?.min(other.end_of(*epoch)?);
            Some(self.tip_at(end))
        });
        shared.filter(|tip| tip.end > self.first().max(other.first()))
    }

    pub fn append(&mut self, epoch: i32, base: i64, next: i64) {
        if self.epochs.last().is_none_or(|(last, _)| *last != epoch) {
            self.epochs.push((epoch, base));
        }
        self.end = next;
    }

    pub fn truncate(&mut self, to: i64) {
        self.epochs.retain(|(_, first)| *first < to);
        self.end = to;
    }

    /// The offset of the first record. Compaction can leave a gap after the start.
    fn first(&self) -> i64 {
        (self.epochs.first()).map_or(self.end, |(_, first)| self.start.max(*first))
    }

    fn end_of(&self, epoch: i32) -> Option<i64> {
        let place = self.epochs.iter().rposition(|(it, _)| *it == epoch)?;
        Some((self.epochs.get(place + 1)).map_or(self.end, |(_, first)| *first))
    }
}

impl fmt::Display for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "offsets {} to {}", self.start, self.end)?;
        (self.epochs.iter())
            .try_for_each(|(epoch, first)| write!(f, ", epoch {epoch} from {first}"))
    }
}
