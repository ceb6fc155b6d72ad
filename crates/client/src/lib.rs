//! The client library: producer, consumer and admin client.
//!
//! It works with any Kafka broker. It uses the clock, the network and randomness only through
//! [`env::Env`], so the simulator can run it unchanged. It does not depend on the broker.
//!
//! | Module | Content |
//! |---|---|
//! | [`admin`] | topics, settings, records, cluster; for groups see [`group::admin`] |
//! | [`producer`] | writes records |
//! | [`consumer`] | reads records from partitions |
//! | [`group`] | a consumer that is a member of a group |
//! | [`offsets`] | finds offsets by position or time |
//! | [`cluster`] | connections to brokers, and retries |
//! | [`metadata`] | brokers, topics and leaders |
//! | [`connection`] | one connection to a broker |
//!
//! After an error, [`Error::outcome`] and [`DeliveryError`] tell whether the request certainly had
//! no effect, or whether this is unknown.
//!
//! Each connection, producer and group membership has a background task.
//!
//! Not supported yet: TLS, SASL, transactions, share groups, and the new group protocol (KIP-848).

#![warn(missing_docs)]

pub mod admin;
mod any_broker;
pub mod cluster;
pub mod connection;
pub mod consumer;
mod error;
pub mod group;
pub mod metadata;
pub mod offsets;
#[cfg(test)]
mod one_at_a_time;
mod options;
pub mod producer;

pub use admin::Admin;
pub use cluster::{Cluster, CoordinatorKind, Lane, Repeat, Topics};
pub use connection::{Connection, Versions};
pub use consumer::{Consumer, ConsumerOptions, ConsumerRecord, LogState, Reset, Start};
pub use error::{Error, Outcome, Result};
pub use group::{Assignor, CommittedOffset, GroupConsumer, GroupOptions, Polled};
pub use metadata::{Metadata, Node, Partition, Topic, TopicPartition};
pub use offsets::{FoundOffset, Isolation, OffsetSpec};
pub use options::{ClientOptions, parse_bootstrap};
pub use producer::{
    Acks, Delivered, Delivery, DeliveryError, Producer, ProducerOptions, ProducerRecord,
};
