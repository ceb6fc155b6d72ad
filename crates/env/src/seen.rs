//! Events that a node reports to the simulator.

use types::{BrokerId, LeaderEpoch, NextOffset, Offset, TopicPartition};

/// An event for the checks of the simulator. Creating one costs nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Seen {
    /// The log of a partition was opened.
    LogOpened {
        /// The partition.
        partition: TopicPartition,
        /// The log start offset.
        log_start: Offset,
        /// The log end offset.
        log_end: NextOffset,
        /// Whether the last stop was clean.
        clean: bool,
    },
    /// A batch was appended in memory.
    Appended {
        /// The partition.
        partition: TopicPartition,
        /// The leader epoch.
        leader_epoch: LeaderEpoch,
        /// The first offset of the batch.
        base_offset: Offset,
        /// The offset after the batch.
        next_offset: NextOffset,
        /// The checksum of the batch.
        crc: u32,
    },
    /// The log was synced.
    Synced {
        /// The partition.
        partition: TopicPartition,
        /// The end of the durable log.
        upto: NextOffset,
    },
    /// The high watermark has advanced.
    HighWatermark {
        /// The partition.
        partition: TopicPartition,
        /// The new high watermark.
        high_watermark: NextOffset,
    },
    /// The log start offset has changed.
    LogStart {
        /// The partition.
        partition: TopicPartition,
        /// The new log start offset.
        log_start: Offset,
        /// True if an admin client asked for it (DeleteRecords), false for retention.
        by_request: bool,
    },
    /// A produce request succeeded.
    Acked {
        /// The partition.
        partition: TopicPartition,
        /// The first offset of the batch.
        base_offset: Offset,
        /// The offset after the batch.
        next_offset: NextOffset,
        /// The `acks` of the request: 1 or -1.
        acks: i16,
    },
    /// A replica has become leader.
    BecameLeader {
        /// The partition.
        partition: TopicPartition,
        /// The leader epoch.
        leader_epoch: LeaderEpoch,
        /// The log end offset.
        log_end: NextOffset,
    },
    /// A replica has learned the state of its partition from the metadata.
    Assigned {
        /// The partition.
        partition: TopicPartition,
        /// The partition epoch.
        partition_epoch: i32,
        /// The leader, or -1.
        leader: BrokerId,
        /// The number of replicas.
        replicas: usize,
        /// The in-sync replicas.
        isr: BrokerSet,
        /// The eligible leader replicas.
        elr: BrokerSet,
    },
    /// A log was truncated.
    Truncated {
        /// The partition.
        partition: TopicPartition,
        /// The new log end offset.
        to: NextOffset,
    },
    /// A partition went offline after a disk error or a broken invariant.
    WentOffline {
        /// The partition.
        partition: TopicPartition,
    },
    /// A range of a log is damaged.
    Faulty {
        /// The partition.
        partition: TopicPartition,
        /// The first unreadable offset.
        from: Offset,
        /// The end of the range.
        to: NextOffset,
    },
    /// A group committed an offset, and it is durable.
    OffsetCommitted {
        /// A hash of the group id.
        group: u64,
        /// A hash of topic and partition.
        partition: u64,
        /// The offset.
        offset: i64,
    },
    /// The code reached a place that tests should cover.
    Reached {
        /// Identifies the place.
        site: u32,
    },
}

/// A set of brokers in an event. It holds only the ids 0 to 63, which are enough for a simulation.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BrokerSet(u64);

impl BrokerSet {
    /// The set of these brokers.
    #[must_use]
    pub fn of(ids: &[BrokerId]) -> BrokerSet {
        let small = ids.iter().filter(|id| (0..64).contains(&id.0));
        BrokerSet(small.fold(0, |set, id| set | 1 << id.0))
    }

    /// The brokers, by id.
    pub fn iter(self) -> impl Iterator<Item = BrokerId> {
        let end = self.0.checked_ilog2().map_or(0, |last| last as i32 + 1);
        (0..end)
            .filter(move |id| self.0 >> id & 1 == 1)
            .map(BrokerId)
    }
}

impl std::fmt::Debug for BrokerSet {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.iter().map(|id| id.0)).finish()
    }
}
