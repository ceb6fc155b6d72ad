//! Connect moves data between topics and other systems.
//!
//! A connector implements [`Connector`], and [`Source`] or [`Sink`]. A [`Worker`] runs connectors and has
//! the REST API of Kafka Connect. This crate reaches the machine only through [`Env`], so it also runs in
//! the simulator. `ottla-connect-server` makes a program of it, and `ottla-connect-kit` tests a connector
//! under crashes.
//!
//! | Module | Content |
//! |---|---|
//! | `api` | what the author of a connector implements and calls |
//! | `plan` | validates a configuration, and replaces its variables |
//! | `store` | the topics with configurations, offsets and statuses |
//! | `run` | places, runs and restarts tasks |
//! | `rest` | the handlers of the REST API |
//! | [`verify`] | compares the tables of a source with their copies |
//! | `connectors` | the file source, the file sink and the generator |

#![warn(missing_docs)]

mod access;
mod api;
mod connectors;
mod kind;
mod loggers;
mod pipeline;
mod plain;
mod plan;
mod rest;
mod run;
mod store;
mod trial;
pub mod verify;
mod worker;

pub use access::{Access, Keys, Machine};
pub use api::assignment::{Assignment, Gap, GapCause, Position, TopicFacts};
pub use api::connector::{Claim, Connector, Description};
pub use api::context::{Context, Report, Resources};
pub use api::event::{Begin, Event, EventKind};
pub use api::peers::Place;
pub use api::sink::{Commits, Delivery, Flush, Sink, SinkContext, SinkRecord, SinkRequest};
pub use api::source::{Batch, Offsets, Source};
pub use api::trouble::Trouble;
pub use client::{ConsumerRecord, Offset, TopicPartition};
pub use connect_data as data;
pub use connect_data::settings::Reach;
pub use connect_data::{
    Bytes, Config, Data, Definition, Error, ErrorKind, Mistakes, Record, Result, Schema, Setting,
    Settings, Str, Struct, Type, Value,
};
pub use env::Env;
pub use loggers::{LogLevel, Loggers};
pub use rest::{BODY_BYTES_MAX, Body, Response};
pub use serde_json::{Value as Json, json};
pub use trial::{TrialError, TrialLimits, TrialStep};
pub use worker::{Options, Running, Worker};
