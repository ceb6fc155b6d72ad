//! The log of a partition on a disk.
//!
//! Batches are stored in files exactly as they are sent, so Kafka's tools can read them. This crate
//! knows batches and offsets, but no requests, replicas or permissions. It waits only for
//! [`env::Disk`].
//!
//! | Module | Contents |
//! |---|---|
//! | [`tools`] | printing, checking and repairing logs without a broker |
//! | [`dirs`] | all logs of a node, and its log directories |
//! | [`log`] | the log: its appends, its life cycle and its driver. It joins the four concerns below |
//! | [`jobs`] | starts writes, syncs and rounds of upkeep, and applies their results |
//! | [`recovery`] | creates and opens the files of a log |
//! | [`upkeep`] | snapshots, checkpoints, retention, compaction and truncation |
//! | [`read`] | reads by offset and by time, and aborted transactions |
//! | [`contents`] | what a log holds, which all concerns need |
//! | `segment` | the segments in memory, and access to their files |
//! | [`mod@write`] | the tail, the schedule, the journal, and the disk operations of a job |
//! | [`config`] | the settings of a log |
//! | [`mod@format`] | the files of a log: their names, their bytes and their checksums |
//! | [`error`] | the errors |
//!
//! A module imports only those below it. The fields of [`Log`] are private to [`log`]. It lends each concern
//! the parts that this needs, as in `log.reads().read(…)` or `log.maintenance().apply_retention(…)`.
//! `cargo xtask layers` checks the order, and that no type has more than 60 methods.
//!
//! Invariants, checked by assertions: log start <= durable end <= written end <= log end. Batches
//! follow each other without gaps in the file, and without gaps in their offsets, except after
//! compaction. Records count as durable only after a successful sync. After a failed sync nothing
//! more counts as durable. Damaged records are never returned, and never make the log shorter.

pub mod log;

pub mod jobs;
pub mod read;
pub mod recovery;
pub mod upkeep;

pub mod contents;
mod segment;
pub mod write;

pub mod config;
pub mod error;
pub mod format;

pub mod dirs;
pub mod tools;

pub use config::LogConfig;
pub use dirs::log_dir::PartitionDir;
pub use dirs::logs::Logs;
pub use dirs::reserve::{Reserve, Room};
pub use error::{AppendError, ReadError, StorageError};
pub use format::identity::LogIdentity;
pub use format::state::FaultyRange;
pub use jobs::sync::SyncDone;
pub use log::{Appended, Log};
pub use read::read_ahead::ReadAhead;
pub use read::time_lookup::{MaxTimePlan, TimePlan, TimestampOffset, Yield};
pub use read::transactions::AbortedPlan;
pub use read::{ReadPlan, ReadResult, Rest};
pub use recovery::Recovered;
pub use upkeep::clock_jumps::ClockJumps;
pub use upkeep::retention::Retained;
pub use write::failure::JobError;
pub use write::job::{JobDone, JobOutcome};
pub use write::schedule::{Goal, Health};
pub use write::space::Pressure;
