//! The cluster metadata that every node has.
//!
//! The metadata log contains Kafka's metadata records. An [`Image`] is the result of replaying
//! them: brokers, topics with partitions and settings, features, producer ids, users, ACLs and
//! quotas. The controller and
//! the brokers read it. A [`Delta`] between two images says what a broker must do with its
//! replicas. The crate also contains the table of all settings ([`configs`]).
//!
//! This crate makes no decisions (see `controller`), does not store the log, and does not know the
//! time.
//!
//! Invariants:
//! * An image depends only on the applied records and their order.
//! * An unknown record is an [`ImageError`]. It is never skipped, because then two nodes would see
//!   different clusters.
//! * The epoch of a partition grows by one with each change. A record never replaces a newer state
//!   with an older one. Producer ids only grow.
//! * `isr ⊆ replicas`, `elr ⊆ replicas`, `isr ∩ elr = ∅`, and the leader is in `isr`, if there is
//!   one ([`PartitionRegistration::check`]).

pub mod broker;
pub mod bucket;
pub mod configs;
pub mod custody;
pub mod features;
pub mod findings;
pub mod floors;
pub mod links;
pub mod names;
pub mod topic;

mod acls;
mod apply;
mod controller;
mod delta;
mod image;
mod registration;
mod security_image;
mod snapshot;
mod transaction;

pub use acls::Acls;
pub use apply::ImageError;
pub use broker::{BrokerEndpoint, BrokerRegistration, SecurityProtocol};
pub use configs::broker::BrokerConfig;
pub use configs::compaction::{CleanerConfig, CompactionConfig, Double};
pub use configs::resource::{ConfigResource, ResourceType};
pub use configs::throttle::ThrottledReplicas;
pub use configs::tiering::{DisklessConfig, ObjectsConfig, TIERS_NEW_TOPICS, Tiering};
pub use configs::topic::{
    CleanupPolicy, CompressionType, Durability, SchemaValidation, TimestampType, TopicConfig,
};
pub use controller::ControllerRegistration;
pub use delta::{Delta, ReplicaChange};
pub use image::Image;
pub use registration::FeatureRange;
pub use security_image::{SecurityImage, quota_of, quota_record};
pub use topic::{LeaderRecoveryState, PartitionRegistration, TopicImage};
