//! The identity of a log, and the seed of its checksums.

use types::{PartitionIndex, TopicPartition, Uuid};

/// The identity of a log. All checksums of claims and tags contain it, so the log does not accept
/// bytes of another partition or of an older topic with the same name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogIdentity {
    pub cluster_id: Option<Uuid>,
    /// The id of the topic. Ids are never reused.
    pub topic_id: Uuid,
    pub topic: String,
    pub partition: PartitionIndex,
}

impl LogIdentity {
    #[must_use]
    pub fn topic_partition(&self) -> TopicPartition {
        TopicPartition {
            topic_id: self.topic_id,
            partition: self.partition,
        }
    }

    /// Whether this is the log of the metadata quorum.
    #[must_use]
    pub fn is_metadata(&self) -> bool {
        self.topic_id == Uuid::METADATA_TOPIC
    }

    /// `topic-partition`.
    #[must_use]
    pub fn dir_name(&self) -> String {
        crate::format::names::log_dir(&self.topic, self.partition)
    }

    /// The start value of the checksums that contain the identity.
    #[must_use]
    pub fn seed(&self) -> u32 {
        let mut text = [0u8; 36];
        text[..16].copy_from_slice(&self.cluster_id.unwrap_or(Uuid::ZERO).0);
        text[16..32].copy_from_slice(&self.topic_id.0);
        text[32..].copy_from_slice(&self.partition.0.to_be_bytes());
        records::crc32c(&text)
    }
}
