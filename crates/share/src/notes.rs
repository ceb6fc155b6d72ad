//! What Ottla stores about a share partition beyond Kafka's fields: what it has given up, and which log it is about.

use std::ops::Range;

use types::{LeaderEpoch, Offset, Wall};

/// Why a group has passed a record that no member has accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Cause {
    Rejected,
    DeliveryLimit,
    /// Retention or an operator has deleted the record, or retention is about to.
    Deleted,
    /// Nobody knows when the record is due.
    UnreadableDelay,
    /// The log has a gap there, from compaction or from a repair. Such a record gets no dead letter.
    Compacted,
}

impl Cause {
    /// The order is that of the stored counts.
    pub const ALL: [Cause; 5] = [
        Cause::Rejected,
        Cause::DeliveryLimit,
        Cause::Deleted,
        Cause::UnreadableDelay,
        Cause::Compacted,
    ];

    /// Its name in logs, metrics and commands.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Cause::Rejected => "rejected",
            Cause::DeliveryLimit => "delivery_limit",
            Cause::Deleted => "deleted",
            Cause::UnreadableDelay => "unreadable_delay",
            Cause::Compacted => "compacted",
        }
    }
}

/// Records that were given up for the same cause.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Loss {
    pub offsets: Range<i64>,
    pub cause: Cause,
}

/// How many records were given up. The numbers only rise, also across a reset of the group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Losses {
    counts: [i64; Cause::ALL.len()],
    /// When the last one was given up, or 0.
    pub last: Wall,
}

impl Losses {
    /// The number of records for each cause.
    pub fn counts(&self) -> impl Iterator<Item = (Cause, i64)> + use<> {
        Cause::ALL.into_iter().zip(self.counts)
    }

    pub(crate) fn count(&mut self, loss: &Loss, now: Wall) {
        let count = &mut self.counts[loss.cause as usize];
        *count = count.saturating_add(loss.offsets.end - loss.offsets.start);
        self.last = self.last.max(now);
    }

    /// Adds those of another partition.
    pub fn add(&mut self, other: &Losses) {
        *self = self.combined(other, i64::saturating_add);
    }

    fn combined(&self, other: &Losses, combine: fn(i64, i64) -> i64) -> Losses {
        Losses {
            counts: std::array::from_fn(|it| combine(self.counts[it], other.counts[it])),
            last: self.last.max(other.last),
        }
    }
}

/// The leader that has written the state. An offset alone does not name a record: after a truncation,
/// other records get the same offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Writer {
    pub epoch: LeaderEpoch,
    /// Its epoch has begun at this offset, or earlier.
    pub epoch_start: Offset,
}

impl Writer {
    /// The offset up to which a log is the same as that of the writer. In that log, `epoch` is the last one
    /// up to the writer's, and ends at `end`.
    #[must_use]
    pub fn common_end(&self, epoch: LeaderEpoch, end: Offset) -> Offset {
        match epoch == self.epoch {
            true => end,
            // The log has none of the writer's records, and may have others in their place.
            false => end.min(self.epoch_start),
        }
    }
}

/// Each write of a leader carries these, so they change together with the states of the records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Notes {
    /// `None` after a reset, and after a write of a node that does not know this field.
    pub writer: Option<Writer>,
    /// No record before this offset is delivered any more, because it is deleted or about to be.
    pub deleted_end: Offset,
    pub losses: Losses,
}

impl Notes {
    /// The field `OttlaNotes`. A later version can append numbers.
    #[must_use]
    pub fn encode(&self) -> Vec<i64> {
        if *self == Notes::default() {
            return Vec::new();
        }
        let (epoch, epoch_start) =
            (self.writer).map_or((-1, -1), |it| (it.epoch.0.into(), it.epoch_start.0));
        let head = [epoch, epoch_start, self.deleted_end.0, self.losses.last.0];
        [&head[..], &self.losses.counts].concat()
    }

    #[must_use]
    pub fn decode(numbers: &[i64]) -> Notes {
        let Some((&[epoch, epoch_start, deleted_end, last], counts)) = numbers.split_first_chunk()
        else {
            return Notes::default();
        };
        let epoch = i32::try_from(epoch).ok().filter(|it| *it >= 0);
        Notes {
            writer: epoch.map(|it| Writer {
                epoch: LeaderEpoch(it),
                epoch_start: Offset(epoch_start.max(0)),
            }),
            deleted_end: Offset(deleted_end.max(0)),
            losses: Losses {
                counts: std::array::from_fn(|it| counts.get(it).map_or(0, |it| 0.max(*it))),
                last: Wall(last),
            },
        }
    }

    /// The result of a write, which may be repeated or late.
    pub(crate) fn with(&self, update: &Notes) -> Notes {
        Notes {
            writer: update.writer,
            deleted_end: self.deleted_end.max(update.deleted_end),
            losses: self.losses.combined(&update.losses, i64::max),
        }
    }
}
