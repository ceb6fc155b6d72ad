//! The client library: producer, consumer and admin client.
//!
//! **The API of this crate** is everything in this documentation. Later releases keep it.
//!
//! It works with any Kafka broker. It uses the clock, the network and randomness only through
//! [`Env`], so the simulator can run it unchanged. It does not depend on the broker. A service that
//! runs in the simulator sleeps with [`Clock`], starts tasks with [`Spawner`], and waits for the
//! first of two events with [`race`].
//!
//! Start with a [`Client`]: in a tokio program, `Client::new(&TokioEnv::current()?, "localhost")?`,
//! with `TokioEnv` from `ottla-env-tokio`. There are guides for those who come
//! [from rdkafka](guide::from_rdkafka) or [from Java](guide::from_java).
//!
//! # At least once
//!
//! This service writes an invoice for each order. After a crash it can write some of them again.
//!
//! ```
#![doc = include_str!("../examples/invoicer/at_least_once.rs")]
//! ```
//!
//! # Exactly once
//!
//! The same with transactions. Each running copy of the service needs its own `id`.
//!
//! ```
#![doc = include_str!("../examples/invoicer/exactly_once.rs")]
//! ```
//!
//! # More examples
//!
//! | Task | Example |
//! |---|---|
//! | write a record | [`producer`] |
//! | write without waiting for room | [`Producer::try_send`] |
//! | put keys where librdkafka puts them | [`Partitioner`] |
//! | read in a `select!` loop | [`Subscription::next`] |
//! | read records one by one, and commit | [`Subscription::stream`] |
//! | process records concurrently | [`Progress`] |
//! | act on a rebalance | [`guide::from_rdkafka`] |
//! | pause partitions | [`Consumer::pause`] |
//! | read without a group | [`consumer`] |
//! | abort a transaction, and read its records again | [`TransactionalProducer::attach`] |
//! | log in with OAuth | [`ClientOptions::security`] |
//! | create a topic | [`admin`] |
//! | export metrics | [`metrics`] |
//!
//! # The parts
//!
//! | Module | Content |
//! |---|---|
//! | [`admin`] | topics, settings, records, transactions, cluster; for groups see [`group::admin`] |
//! | [`producer`] | writes records, also in transactions |
//! | [`consumer`] | reads records from partitions |
//! | [`group`] | a consumer that is a member of a group |
//! | [`share`] | a consumer that takes records from a queue, as a member of a share group |
//! | [`typed`] | keys and values as Rust types: text, numbers, JSON, or your own format |
//! | [`table`] | state in a compacted topic, which several processes read and change |
//! | [`metrics`] | what producers and consumers count |
//! | [`offsets`] | finds offsets by position or time |
//! | [`cluster`] | connections to brokers, and retries |
//! | [`metadata`] | brokers, topics and leaders |
//! | [`connection`] | one connection to a broker |
//!
//! After an error, [`Error::outcome`] and [`DeliveryError`] tell whether the request certainly had
//! no effect, or whether this is unknown.
//!
//! Each connection, producer, consumer and group membership has a background task.
//!
//! For TLS and SASL, see [`ClientOptions::security`].

#![warn(missing_docs)]

pub mod admin;
mod any_broker;
#[doc(hidden)]
pub mod any_env;
mod client;
pub mod cluster;
mod config;
pub mod connection;
pub mod consumer;
mod errands;
mod error;
pub mod group;
pub mod metadata;
pub mod metrics;
pub mod offsets;
mod options;
pub mod producer;
pub mod share;
pub mod table;
pub mod typed;

/// For those who know another client.
pub mod guide {
    #[doc = include_str!("../guide/from-java.md")]
    pub mod from_java {}
    #[doc = include_str!("../guide/from-rdkafka.md")]
    pub mod from_rdkafka {}
}

pub use admin::Admin;
pub use client::{Client, GroupBuilder};
pub use cluster::{Cluster, CoordinatorKind, Lane, Repeat, Topics};
pub use config::Config;
pub use connection::{Connection, Versions};
pub use consumer::{Consumer, ConsumerOptions, ConsumerRecord, LogState, Reset, Start};
pub use error::{Error, Outcome, Result};
pub use group::{
    Assignor, Batch, CommittedOffset, GroupConsumer, GroupMetadata, GroupOptions, GroupProtocol,
    Polled, Progress, RebalanceListener, Subscription,
};
pub use metadata::{Metadata, Node, Partition, Topic, TopicPartition};
pub use offsets::{FoundOffset, Isolation, OffsetSpec};
pub use options::{ClientOptions, parse_bootstrap};
pub use producer::{
    Acks, Delivered, Delivery, DeliveryError, Partitioner, Producer, ProducerOptions,
    ProducerRecord, Transaction, TransactionError, TransactionOptions, TransactionProtocol,
    TransactionalProducer, TrySendError,
};

// Types of other crates that appear in this one's interface.
pub use bytes::Bytes;
pub use channel::{Credentials, Dialer};
pub use env::{Clock, Either, Env, Mono, Spawner, Task, Wall, race};
pub use protocol::Str;
pub use records::{Codec, Header, TimestampType};
pub use security;
pub use types::{ErrorCode, LeaderEpoch, Offset, ProducerEpoch, ProducerId, TimestampMs, Uuid};
