//! Where the task of a sink starts, and what it can have missed.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Display};

use crate::{Error, Offset, Result, Str, TopicPartition};

/// The partitions of a task, and where it starts to read them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Assignment {
    pub(crate) committed: BTreeMap<TopicPartition, Option<Position>>,
    /// `None` is the start of the log.
    resumed: BTreeMap<TopicPartition, Option<Offset>>,
    pub(crate) topics: BTreeMap<Str, TopicFacts>,
    pub(crate) read_before: BTreeSet<TopicPartition>,
    pub(crate) takes_truncations: bool,
    pub(crate) watches_tombstones: bool,
}

/// What the brokers know of a topic when a task is opened.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TopicFacts {
    /// A topic that is deleted and created again gets another id. Old brokers have none.
    pub id: Option<String>,
    /// The number of all its partitions.
    pub partitions: usize,
}

/// A committed offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Position {
    /// The offset of the first record that is not stored yet.
    pub offset: Offset,
    /// A note of the sink, of up to 4,096 bytes.
    pub metadata: Str,
}

impl Assignment {
    /// An assignment of partitions with their committed offsets.
    #[must_use]
    pub fn new(committed: BTreeMap<TopicPartition, Option<Position>>) -> Assignment {
        Assignment {
            committed,
            ..Assignment::default()
        }
    }

    /// The facts about an assigned topic. A sink that stores offsets must store the id with them. The worker
    /// opens a new task when the id or the number of partitions changes.
    #[must_use]
    pub fn topic(&self, name: &str) -> Option<&TopicFacts> {
        self.topics.get(&Str::from(name))
    }

    /// The partitions, in order.
    pub fn partitions(&self) -> impl Iterator<Item = &TopicPartition> {
        self.committed.keys()
    }

    /// The committed offset of a partition. Without one, the task reads from the start.
    #[must_use]
    pub fn committed(&self, partition: &TopicPartition) -> Option<&Position> {
        self.committed.get(partition)?.as_ref()
    }

    /// Starts to read a partition at `offset`, whatever is committed.
    ///
    /// # Panics
    /// The partition is not assigned.
    pub fn resume_at(&mut self, partition: &TopicPartition, offset: Offset) {
        assert!(self.committed.contains_key(partition), "not assigned");
        self.resumed.insert(partition.clone(), Some(offset));
    }

    /// Reads a partition from the start of its log, whatever is committed.
    pub fn start_over(&mut self, partition: &TopicPartition) {
        self.resumed.insert(partition.clone(), None);
    }

    /// Whether these workers know the connector's place in the partition. Otherwise a committed offset comes from
    /// another program, such as Java's worker.
    #[must_use]
    pub fn was_read_before(&self, partition: &TopicPartition) -> bool {
        self.read_before.contains(partition)
    }

    /// Asks for records of the kind [`EventKind::BareTruncation`](crate::EventKind::BareTruncation). Without this,
    /// the worker leaves them out with a warning.
    pub fn take_truncations(&mut self) {
        self.takes_truncations = true;
    }

    /// Asks for gaps with the cause [`GapCause::Compacted`].
    pub fn watch_tombstones(&mut self) {
        self.watches_tombstones = true;
    }

    /// The offset at which the task starts to read a partition, or `None` for the start of the log.
    #[must_use]
    pub fn start(&self, partition: &TopicPartition) -> Option<Offset> {
        let committed = self.committed(partition).map(|it| it.offset);
        self.resumed.get(partition).copied().unwrap_or(committed)
    }
}

/// A place at which a partition does not continue where the sink was. See [`Sink::missed`](crate::Sink::missed).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Gap {
    /// The partition.
    pub at: TopicPartition,
    /// What has happened.
    pub cause: GapCause,
    /// The offset that the sink has expected.
    pub expected: Offset,
    /// The offset at which it continues, if it accepts the gap.
    pub next: Offset,
}

/// The cause of a [`Gap`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GapCause {
    /// The sink has no offset, and the first records are gone.
    LateStart,
    /// Retention or a trim has deleted records before the sink read them.
    Deleted,
    /// Compaction can have removed tombstones before the sink read them. See [`Assignment::watch_tombstones`].
    Compacted,
    /// The log has lost its end, so offsets that the sink has read come again.
    Rewound,
    /// The topic was created again, or restored from a backup.
    Replaced,
}

impl Gap {
    /// The gap before a partition's first record that is kept.
    #[must_use]
    pub fn late_start(at: TopicPartition, next: Offset) -> Gap {
        Gap {
            at,
            cause: GapCause::LateStart,
            expected: Offset(0),
            next,
        }
    }

    /// What a sink does that keeps no state of its own: it stops only if records are lost for it.
    ///
    /// # Errors
    /// The cause is [`GapCause::Deleted`].
    pub fn stop_at_loss(&self) -> Result<()> {
        match self.cause {
            GapCause::Deleted => Err(self.stop("To go on without those records")),
            _ => Ok(()),
        }
    }

    /// The error of a sink that stops here. `advice` is continued with the steps that pass the gap.
    pub fn stop(&self, advice: impl Display) -> Error {
        Error::fatal(format_args!(
            "{self} {advice}, stop the connector, set the offset of this partition to {} with PATCH /connectors/NAME/offsets, and resume it.",
            self.next.0
        ))
    }
}

impl Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (expected, next) = (self.expected.0, self.next.0);
        write!(
            f,
            "topic {}, partition {}: ",
            self.at.topic, self.at.partition
        )?;
        match self.cause {
            GapCause::LateStart => write!(
                f,
                "It starts at offset {next}, and its first records are gone."
            ),
            GapCause::Deleted => write!(
                f,
                "The offsets from {expected} to {} were deleted before the sink read them.",
                next - 1
            ),
            GapCause::Compacted => write!(
                f,
                "The sink was away for longer than delete.retention.ms, so compaction can have removed deletes behind offset {expected}."
            ),
            GapCause::Rewound => write!(
                f,
                "The sink has read up to offset {expected}, but the log has lost its end and continues at {next}."
            ),
            GapCause::Replaced => write!(
                f,
                "It is not the topic that the sink has read up to offset {expected}: it was created again, or restored from a backup."
            ),
        }
    }
}
