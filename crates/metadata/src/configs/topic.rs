//! The settings of a topic with their final values.

use std::collections::BTreeMap;

use super::compaction::{CompactionConfig, Double};
use super::key::Value;
use super::resolve::{Configs, Layers};
use super::throttle::ThrottledReplicas;
use super::tiering::Tiering;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CleanupPolicy {
    /// Segments that are too old, or that exceed the size limit, are deleted.
    pub delete: bool,
    /// Only the last record of each key is kept. Records need a key.
    pub compact: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum TimestampType {
    /// The time that the producer set.
    CreateTime,
    /// The time at which the broker appended the record.
    LogAppendTime,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum CompressionType {
    /// As the producer sent them.
    Producer,
    Uncompressed,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

/// What a broker checks of each value (`ottla.schema.validation`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SchemaValidation {
    /// The value names a schema of the topic's subject.
    Id,
    /// The value also has that schema.
    Payload,
}

/// When a request with `acks=all` is answered (`ottla.durability`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Durability {
    /// After the in-sync replicas have synced the records to disk.
    Synced,
    /// After the in-sync replicas have written the records, as in Kafka.
    Replicated,
}

/// The settings of a topic. Missing ones come from the broker. Times are in milliseconds, sizes in
/// bytes.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct TopicConfig {
    pub cleanup_policy: CleanupPolicy,
    pub compaction: CompactionConfig,
    pub compression_type: CompressionType,
    /// -1 is the default of gzip.
    pub compression_gzip_level: i32,
    pub compression_lz4_level: i32,
    pub compression_zstd_level: i32,
    /// The value of `ottla.durability`. Use [`TopicConfig::durability`] instead.
    pub acks_all: Durability,
    pub file_delete_delay_ms: i64,
    pub flush_messages: i64,
    pub flush_ms: i64,
    pub index_interval_bytes: i32,
    pub max_message_bytes: i32,
    pub message_timestamp_type: TimestampType,
    pub message_timestamp_before_max_ms: i64,
    pub message_timestamp_after_max_ms: i64,
    pub min_insync_replicas: i32,
    pub preallocate: bool,
    /// `None` means no limit.
    pub retention_bytes: Option<u64>,
    /// `None` means no limit.
    pub retention_ms: Option<i64>,
    pub segment_bytes: i32,
    pub segment_index_bytes: i32,
    pub segment_jitter_ms: i64,
    pub segment_ms: i64,
    pub share_delay_ms: i64,
    /// `None` unless the topic is tiered.
    pub tiering: Option<Tiering>,
    pub accepts_dead_letters: bool,
    pub unclean_leader_election_enable: bool,
    pub leader_throttled_replicas: ThrottledReplicas,
    pub follower_throttled_replicas: ThrottledReplicas,
}

impl TopicConfig {
    /// `own` are the settings of the topic itself.
    #[must_use]
    pub fn resolve(layers: &Layers<'_>, own: &Configs) -> TopicConfig {
        let value = |name: &str| layers.topic_value(own, name);
        let long = |name: &str| match value(name) {
            Some(Value::Integer(n)) => n,
            other => panic!("{name} is not a number: {other:?}"),
        };
        let int = |name: &str| i32::try_from(long(name)).expect("the key's type has 32 bits");
        let text = |name: &str| match value(name) {
            Some(Value::Text(text)) => text,
            other => panic!("{name} is not a text: {other:?}"),
        };
        let boolean = |name: &str| match value(name) {
            Some(Value::Boolean(b)) => b,
            other => panic!("{name} is not a boolean: {other:?}"),
        };
        let list = |name: &str| match value(name) {
            Some(Value::List(list)) => list,
            other => panic!("{name} is not a list: {other:?}"),
        };
        let throttled = |name: &str| ThrottledReplicas::parse(&list(name));
        let cleanup = list("cleanup.policy");
        let config = TopicConfig {
            tiering: None,
            cleanup_policy: CleanupPolicy {
                delete: cleanup.iter().any(|part| part == "delete"),
                compact: cleanup.iter().any(|part| part == "compact"),
            },
            compaction: CompactionConfig {
                min_cleanable_dirty_ratio: match value("min.cleanable.dirty.ratio") {
                    Some(Value::Double(ratio)) => Double::new(ratio),
                    other => panic!("min.cleanable.dirty.ratio is no number: {other:?}"),
                },
                min_compaction_lag_ms: long("min.compaction.lag.ms"),
                max_compaction_lag_ms: long("max.compaction.lag.ms"),
                delete_retention_ms: long("delete.retention.ms"),
            },
            compression_type: match text("compression.type").as_str() {
                "uncompressed" => CompressionType::Uncompressed,
                "gzip" => CompressionType::Gzip,
                "snappy" => CompressionType::Snappy,
                "lz4" => CompressionType::Lz4,
                "zstd" => CompressionType::Zstd,
                _ => CompressionType::Producer,
            },
            compression_gzip_level: int("compression.gzip.level"),
            compression_lz4_level: int("compression.lz4.level"),
            compression_zstd_level: int("compression.zstd.level"),
            acks_all: match text("ottla.durability").as_str() {
                "replicated" => Durability::Replicated,
                _ => Durability::Synced,
            },
            file_delete_delay_ms: long("file.delete.delay.ms"),
            flush_messages: long("flush.messages"),
            flush_ms: long("flush.ms"),
            index_interval_bytes: int("index.interval.bytes"),
            max_message_bytes: int("max.message.bytes"),
            message_timestamp_type: match text("message.timestamp.type").as_str() {
                "LogAppendTime" => TimestampType::LogAppendTime,
                _ => TimestampType::CreateTime,
            },
            message_timestamp_before_max_ms: long("message.timestamp.before.max.ms"),
            message_timestamp_after_max_ms: long("message.timestamp.after.max.ms"),
            min_insync_replicas: int("min.insync.replicas"),
            preallocate: boolean("preallocate"),
            retention_bytes: u64::try_from(long("retention.bytes")).ok(),
            retention_ms: Some(long("retention.ms")).filter(|ms| *ms >= 0),
            segment_bytes: int("segment.bytes"),
            segment_index_bytes: int("segment.index.bytes"),
            segment_jitter_ms: long("segment.jitter.ms"),
            segment_ms: long("segment.ms"),
            share_delay_ms: long("ottla.share.delay.ms"),
            accepts_dead_letters: boolean("errors.deadletterqueue.group.enable"),
            unclean_leader_election_enable: boolean("unclean.leader.election.enable"),
            leader_throttled_replicas: throttled("leader.replication.throttled.replicas"),
            follower_throttled_replicas: throttled("follower.replication.throttled.replicas"),
        };
        TopicConfig {
            tiering: Tiering::resolve(layers, own, &config),
            ..config
        }
    }

    /// When a request with `acks=all` is answered. `flush.messages=1` means the same as
    /// [`Durability::Synced`].
    #[must_use]
    pub fn durability(&self) -> Durability {
        match self.flush_messages {
            1 => Durability::Synced,
            _ => self.acks_all,
        }
    }

    #[must_use]
    pub fn deletes(&self) -> bool {
        self.cleanup_policy.delete
    }

    /// Whether the topic is compacted. Then records need a key.
    #[must_use]
    pub fn compacts(&self) -> bool {
        self.cleanup_policy.compact
    }

    /// Whether the broker compresses batches with zstd.
    #[must_use]
    pub fn is_zstd(&self) -> bool {
        self.compression_type == CompressionType::Zstd
    }
}

impl Default for TopicConfig {
    /// The defaults.
    fn default() -> TopicConfig {
        let (nothing, no_file) = (Configs::new(), BTreeMap::new());
        TopicConfig::resolve(&Layers::new(&nothing, &nothing, &no_file), &nothing)
    }
}
