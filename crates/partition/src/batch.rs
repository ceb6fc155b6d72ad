//! The properties of a batch that a replica needs.

use types::{Offset, ProducerEpoch, ProducerId, Sequence, TimestampMs};

/// When a produce request is answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Acks {
    /// `acks=0`: never. After an error, the connection is closed.
    None,
    /// `acks=1`: when the leader has written the batch.
    Leader,
    /// `acks=all`: when the batch is committed.
    All,
}

/// Who appends a batch. Like in Kafka, sequence numbers are checked only for clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Origin {
    Client,
    /// A client that is known to have begun with sequence 0. If the log does not know its producer,
    /// a batch with another sequence would overtake the first one.
    ClientFromZero,
    /// A coordinator of this broker.
    Coordinator,
    /// A link. The batch has this offset in another cluster, whose leader has checked it.
    Link(Offset),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Marker {
    Commit,
    /// `read_committed` consumers skip the records.
    Abort,
}

/// The content of a control batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Control {
    /// Ends the transaction of a producer.
    EndTransaction {
        marker: Marker,
        coordinator_epoch: i32,
    },
    /// A type that does not change the state of the partition.
    Other,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BatchMeta {
    /// 0 for a batch with one record.
    pub last_offset_delta: i32,
    /// [`ProducerId::NONE`] if the producer is not idempotent.
    pub producer_id: ProducerId,
    pub producer_epoch: ProducerEpoch,
    pub base_sequence: Sequence,
    pub transactional: bool,
    /// `None` for batches with data.
    pub control: Option<Control>,
    /// The largest timestamp of the records, or the append time if `log_append_time` is set.
    pub max_timestamp: TimestampMs,
    /// Whether the topic has `message.timestamp.type=LogAppendTime`.
    pub log_append_time: bool,
}

impl BatchMeta {
    /// A batch without an idempotent producer.
    ///
    /// **Panics** if `records` is not positive.
    #[must_use]
    pub fn plain(records: i32, max_timestamp: TimestampMs) -> BatchMeta {
        assert!(records > 0, "a batch holds at least one record");
        BatchMeta {
            last_offset_delta: records - 1,
            producer_id: ProducerId::NONE,
            producer_epoch: ProducerEpoch::NONE,
            base_sequence: Sequence::NONE,
            transactional: false,
            control: None,
            max_timestamp,
            log_append_time: false,
        }
    }

    #[must_use]
    pub fn has_producer(&self) -> bool {
        self.producer_id != ProducerId::NONE
    }

    #[must_use]
    pub fn last_sequence(&self) -> Sequence {
        if self.base_sequence == Sequence::NONE {
            return Sequence::NONE;
        }
        self.base_sequence.plus(self.last_offset_delta)
    }

    /// Whether the batch has valid offsets if it starts at `base_offset`.
    pub(crate) fn fits_at(&self, base_offset: Offset) -> bool {
        self.last_offset_delta >= 0 && (0..=i64::MAX - (1 << 32)).contains(&base_offset.0)
    }

    #[must_use]
    pub fn last_offset(&self, base_offset: Offset) -> Offset {
        base_offset.plus(i64::from(self.last_offset_delta))
    }
}
