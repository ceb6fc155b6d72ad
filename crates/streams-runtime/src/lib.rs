//! Runs a stream topology exactly once. Applications import `ottla-streams`, which re-exports this
//! crate. `docs/internals/streams.md` explains the commit protocol.
//!
//! | Module | Content |
//! |---|---|
//! | `streams`, `settings` | the options, and the start and end of a run |
//! | `instance` | the main loop: assignments, restoring, processing, commits |
//! | `handle`, `metrics` | what other tasks can ask a running application |
//! | [`backend`] | where local state is kept |
//! | `catalog`, `view` | which stores a backend has; how a task reads them |
//! | `topics`, `lookup`, `limits`, `progress` | what the brokers know about topics and offsets |
//! | `fetcher`, `transaction`, `job` | the tasks that read and write beside the main loop |

#![warn(missing_docs)]

mod settings;
mod streams;

mod instance;

mod error;
mod handle;
mod metrics;

pub mod backend;
mod catalog;
mod view;

mod limits;
mod lookup;
mod past;
mod progress;
mod topics;

mod fetcher;
mod job;
mod transaction;

#[doc(hidden)]
pub mod observer;

pub use backend::{Backend, Memory};
pub use error::{QueryError, StreamsError};
pub use handle::{Endpoint, Handle, Owner, Queryable};
pub use metrics::Metrics;
pub use streams::Streams;
