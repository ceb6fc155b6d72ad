//! The operators of stream processing, with the results and the bytes of Kafka Streams.
//!
//! A [`Topology`] describes the operators, and [`Topology::build`] checks it and returns a
//! [`Plan`]. [`TestDriver`] runs a plan without a broker. The crate `ottla-streams` runs it against
//! brokers, through the module `runtime`. This crate does no I/O.
//!
//! ```
//! use ottla_topology::{Long, TestDriver, Topology, TypedTopic, Utf8};
//!
//! let lines = TypedTopic::new("lines", Utf8, Utf8);
//! let counts = TypedTopic::new("counts", Utf8, Long);
//!
//! let t = Topology::new("word-count");
//! t.stream(lines.clone())
//!     .flat_map_values(|line| line.split(' ').map(str::to_owned).collect::<Vec<_>>())
//!     .group_by("words", Utf8, Utf8, |_, word| word.clone())
//!     .count("counts")
//!     .to(counts.clone());
//!
//! let mut driver = TestDriver::new(&t.build()?);
//! driver.send(&lines, None::<String>, "to be or not to".to_owned(), 0)?;
//! assert_eq!(driver.read(&counts)?[4], (Some("to".to_owned()), Some(2)));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! In the examples of the operators, `t` is a [`Topology`], and `text(name)` is a topic of text.
//! `run` sends records of the form `topic:key=value@timestamp`, by default to `in` and at 0, and
//! returns those of the topic `out`.
//!
//! Operators are closures that all tasks share, and they keep nothing themselves. All that a task
//! changes is in its write buffer, its outputs and its slots. So a task can undo a bad record, and
//! a commit covers everything.

#![warn(missing_docs)]

mod counters;
mod data;
mod driver;
mod dsl;
mod error;
#[doc(hidden)]
pub mod example;
mod formats;
mod graph;
mod partitioner;
mod state;
mod task;

pub use client::typed::{Converted, Json, Long, Part, Preparation, Raw, Serde, TypedTopic, Utf8};
pub use counters::{Counters, Dropped};
pub use data::{Data, Format, OrNull};
pub use driver::TestDriver;
pub use dsl::cogroup::{Cogrouped, SessionCogrouped, TimeCogrouped};
pub use dsl::grouped::{Grouped, GroupedTable};
pub use dsl::processor::{Context, Every, Processed};
pub use dsl::sessions::{Session, SessionGrouped};
pub use dsl::sink::Sink;
pub use dsl::source::Source;
pub use dsl::stream::Stream;
pub use dsl::stream_join::Within;
pub use dsl::table::Table;
pub use dsl::topology::{GlobalTable, Topology};
pub use dsl::windows::{Hopping, Sliding, TimeGrouped, TimeWindows, Tumbling, WindowedTable};
pub use dsl::{DAY, HOUR, MILLISECOND, MINUTE, SECOND};
pub use error::{BuildError, Fault, TaskError};
pub use formats::numbers::{Double, Int, Short};
pub use formats::windowed::{SessionWindowed, TimeWindowed, Windowed};
pub use graph::plan::Plan;
pub use partitioner::Partitioner;
pub use state::handles::{AnyStore, Store, WindowStore};
pub use state::scan::Scan;
pub use task::TaskOptions;

/// What the crates `streams-runtime` and `streams-sim` need to run a [`Plan`]: its topics, its stores and its tasks.
#[doc(hidden)]
pub mod runtime {
    pub use crate::graph::plan::{CopartitionGroup, InternalTopic, Subtopology};
    pub use crate::graph::{flow::Feed, promised::Promised};
    pub use crate::state::spec::StoreSpec;
    pub use crate::state::{Change, MemoryState, State, StateError, StoreId};
    pub use crate::task::commit::Commit;
    pub use crate::task::entries::InputOffset;
    pub use crate::task::work::Output;
    pub use crate::task::{
        LateRecord,
        input::Promise,
        setup::{Changelog, Refusal, Setup, Time},
        topics::{FixedTopics, Known, TopicFacts, Topics},
    };
    pub use crate::task::{Task, TaskId, TaskOptions};
    pub use crate::{Counters, Dropped, Plan, TaskError};
}
