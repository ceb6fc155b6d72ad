//! What the leader of a copied partition must not forget. Its log has the rest.

use std::ops::Range;
use std::sync::Arc;

use protocol::{OttlaLinkedPartitionRecord, Str};
use types::{LeaderEpoch, NextOffset, Offset, ProducerId, TopicPartition, Wall};

use super::{FAILOVER_GAP, LinkedTopic, Phase};

/// A partition of a linked topic.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Linked {
    pub topic: Arc<LinkedTopic>,
    pub progress: Progress,
}

/// The leader epoch that the newest batches have at the source. The copy has its own epochs in them.
///
/// A leader stores it when all earlier batches are committed, and before it appends the first of these.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct SourceEpoch {
    /// [`LeaderEpoch::NONE`] for batches that the link has made itself.
    pub epoch: LeaderEpoch,
    pub start: Offset,
    /// The epoch of the batch before `start`.
    pub previous: LeaderEpoch,
}

/// An order to all replicas: a log whose last record is older than `epoch` ends at `from`.
///
/// The partition enters that leader epoch with the order. So a replica that hears of it late still knows whether it has
/// carried it out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Discard {
    pub from: NextOffset,
    pub epoch: LeaderEpoch,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Progress {
    /// It grows by one with each change, so a proposal that is late changes nothing.
    pub version: i64,
    /// `None` until the first batch is copied.
    pub epoch: Option<SourceEpoch>,
    /// When the copy began, or last had all that the source had. It is renewed every few minutes.
    pub current_at: Option<Wall>,
    /// Whether the copy may skip records that the source has deleted. It may until it has caught up.
    pub may_skip: bool,
    /// How many offsets it has skipped since its first batch.
    pub skipped: i64,
    /// Why the copy waits for an operator, or nothing.
    pub stopped: Str,
    /// Where the copied records end, once no more are to follow.
    pub end: Option<NextOffset>,
    /// The last known end at the source, from then on.
    pub source_end: Option<NextOffset>,
    /// The producers whose transactions a failover has aborted.
    pub aborted: Vec<ProducerId>,
    /// Whether the partition is ready for the switch.
    pub is_closed: bool,
    /// The first marker that commits a transaction. The leader stores it before it appends that marker.
    pub commits_from: Option<Offset>,
    pub discard: Option<Discard>,
    /// Where the first of the `aborted` transactions begins.
    pub stable_end: Option<NextOffset>,
    /// From here to `end`, a failover has left only markers and aborted records.
    pub gap_from: Option<NextOffset>,
    /// Whether a failover had to keep commits after the recovery point.
    pub is_split: bool,
}

impl Default for Progress {
    fn default() -> Progress {
        Progress {
            version: 0,
            epoch: None,
            current_at: None,
            may_skip: true,
            skipped: 0,
            stopped: Str::new(),
            end: None,
            source_end: None,
            aborted: Vec::new(),
            is_closed: false,
            commits_from: None,
            discard: None,
            stable_end: None,
            gap_from: None,
            is_split: false,
        }
    }
}

impl Linked {
    /// The offsets around a failover at which no consumer gets a record.
    #[must_use]
    pub fn gap(&self) -> Option<Range<Offset>> {
        let end = (self.progress.end).filter(|_| self.topic.phase == Phase::FailedOver)?;
        Some(self.progress.gap_from.unwrap_or(end).position()..Offset(end.0 + FAILOVER_GAP))
    }

    /// Whether the leader may append batches of the source, or those with which a failover ends a copy.
    #[must_use]
    pub fn takes(&self, ends_failover: bool) -> bool {
        let is_open = !self.topic.phase.is_switched() && !self.progress.is_closed;
        is_open && ends_failover == (self.topic.phase == Phase::FailingOver)
    }

    /// Whether its leader's proposal counts.
    #[must_use]
    pub fn accepts(&self, proposed: &Progress) -> bool {
        let may_close = matches!(self.topic.phase, Phase::Draining | Phase::FailingOver);
        let is_next = proposed.version == self.progress.version + 1;
        is_next && !self.progress.is_closed && (may_close || proposed.end.is_none())
    }
}

impl Progress {
    /// The next version, to be changed.
    #[must_use]
    pub fn next(&self) -> Progress {
        Progress {
            version: self.version + 1,
            ..self.clone()
        }
    }

    /// The next version, after a promotion has ended without a switch.
    #[must_use]
    pub fn reopened(&self) -> Progress {
        Progress {
            end: None,
            source_end: None,
            is_closed: false,
            ..self.next()
        }
    }

    /// The source's epoch of the last batch in a copy that ends here.
    #[must_use]
    pub fn epoch_before(&self, end: NextOffset) -> LeaderEpoch {
        self.epoch
            .map_or(LeaderEpoch::NONE, |it| match it.start.is_before(end) {
                true => it.epoch,
                false => it.previous,
            })
    }

    /// How many offsets the source has after the end of the copy. `None` if that is unknown.
    #[must_use]
    pub fn left_behind(&self) -> Option<i64> {
        Some((self.source_end?.0 - self.end?.0).max(0))
    }

    #[must_use]
    pub fn to_record(&self, id: TopicPartition) -> OttlaLinkedPartitionRecord {
        OttlaLinkedPartitionRecord {
            topic_id: id.topic_id,
            partition_id: id.partition.0,
            version: self.version,
            leader_epoch: LeaderEpoch::NONE.0,
            source_epoch: self.epoch.map_or(-1, |it| it.epoch.0),
            epoch_start: self.epoch.map_or(-1, |it| it.start.0),
            previous_epoch: self.epoch.map_or(-1, |it| it.previous.0),
            current_at_ms: self.current_at.map_or(-1, |it| it.0),
            may_skip: self.may_skip,
            skipped: self.skipped,
            stopped: self.stopped.clone(),
            end: self.end.map_or(-1, |it| it.0),
            source_end: self.source_end.map_or(-1, |it| it.0),
            aborted: self.aborted.iter().map(|it| it.0).collect(),
            is_closed: self.is_closed,
            commits_from: self.commits_from.map_or(-1, |it| it.0),
            discard_from: self.discard.map_or(-1, |it| it.from.0),
            discard_epoch: self.discard.map_or(-1, |it| it.epoch.0),
            stable_end: self.stable_end.map_or(-1, |it| it.0),
            gap_from: self.gap_from.map_or(-1, |it| it.0),
            is_split: self.is_split,
        }
    }

    #[must_use]
    pub fn from_record(record: &OttlaLinkedPartitionRecord) -> Progress {
        let known = |number: i64| (number >= 0).then_some(number);
        Progress {
            version: record.version,
            epoch: known(record.epoch_start).map(|start| SourceEpoch {
                epoch: LeaderEpoch(record.source_epoch),
                start: Offset(start),
                previous: LeaderEpoch(record.previous_epoch),
            }),
            current_at: known(record.current_at_ms).map(Wall),
            may_skip: record.may_skip,
            skipped: record.skipped,
            stopped: record.stopped.detached(),
            end: known(record.end).map(NextOffset),
            source_end: known(record.source_end).map(NextOffset),
            aborted: record.aborted.iter().copied().map(ProducerId).collect(),
            is_closed: record.is_closed,
            commits_from: known(record.commits_from).map(Offset),
            discard: known(record.discard_from).map(|from| Discard {
                from: NextOffset(from),
                epoch: LeaderEpoch(record.discard_epoch),
            }),
            stable_end: known(record.stable_end).map(NextOffset),
            gap_from: known(record.gap_from).map(NextOffset),
            is_split: record.is_split,
        }
    }
}
