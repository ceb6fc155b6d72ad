//! What a topic and a request require of a batch.

use types::{TimestampMs, Wall};

use crate::compression::Codec;
use crate::layout::TimestampType;

/// Who wrote a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Origin {
    Client,
    /// A coordinator of this broker. It can write control batches and batches without a sequence.
    Coordinator,
}

/// The codec in which a topic stores batches: `compression.type`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum TargetCodec {
    #[default]
    Producer,
    Specific {
        /// `Codec::None` for `uncompressed`.
        codec: Codec,
        /// `None` for the default of the codec.
        level: Option<i32>,
    },
}

/// When to decompress batches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Inspect {
    /// Like Kafka.
    #[default]
    Always,
    /// If the settings of the topic or the header require it. Otherwise the header is trusted.
    WhenNeeded,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducePolicy {
    pub origin: Origin,
    pub produce_version: i16,
    /// `max.message.bytes`.
    pub max_message_bytes: usize,
    /// `segment.bytes`.
    pub segment_bytes: usize,
    /// `message.timestamp.type`.
    pub timestamp_type: TimestampType,
    /// `message.timestamp.before.max.ms`. `i64::MAX` means no limit.
    pub before_max_ms: i64,
    /// `message.timestamp.after.max.ms`. `i64::MAX` means no limit.
    pub after_max_ms: i64,
    pub now: Wall,
    /// Whether `cleanup.policy` contains `compact`. Then every record needs a key.
    pub compacted: bool,
    /// `compression.type`.
    pub target_codec: TargetCodec,
    /// The largest size to which a batch may decompress.
    pub max_decompressed_bytes: usize,
    pub inspect: Inspect,
}

impl ProducePolicy {
    /// The defaults of Kafka 4.
    #[must_use]
    pub fn new(now: Wall) -> ProducePolicy {
        ProducePolicy {
            origin: Origin::Client,
            produce_version: 13,
            max_message_bytes: 1_048_588,
            segment_bytes: 1 << 30,
            timestamp_type: TimestampType::CreateTime,
            before_max_ms: i64::MAX,
            after_max_ms: 3_600_000,
            now,
            compacted: false,
            target_codec: TargetCodec::Producer,
            max_decompressed_bytes: 64 << 20,
            inspect: Inspect::Always,
        }
    }

    /// Whether the timestamp is outside the limits of the topic.
    pub(super) fn is_out_of_bounds(&self, timestamp: TimestampMs) -> bool {
        if timestamp == TimestampMs::NONE {
            return false;
        }
        let age = i128::from(self.now.0) - i128::from(timestamp.0);
        age > i128::from(self.before_max_ms) || -age > i128::from(self.after_max_ms)
    }
}
