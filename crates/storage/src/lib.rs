//! The log of a partition on a disk.
//!
//! Batches are stored in files exactly as they are sent, so Kafka's tools can read them. This crate
//! knows batches and offsets, but no requests, replicas or permissions. It waits only for
//! [`env::Disk`].
//!
//! | Module | Contents |
//! |---|---|
//! | [`log`] | the log, which combines the other parts, and its appends |
//! | [`mod@format`] | the files of a log: their names, their bytes and their checksums |
//! | `segment` | the segments in memory, and access to their files |
//! | [`mod@write`] | how appended batches become written and durable |
//! | [`read`] | reads by offset and by time, and aborted transactions |
//! | [`upkeep`] | snapshots, retention, compaction and truncation |
//! | [`recovery`] | creating, opening and closing a log |
//! | [`dirs`] | all logs of a node, and its log directories |
//! | [`tools`] | printing, checking and repairing logs without a broker |
//!
//! Invariants, checked by assertions: log start <= durable end <= written end <= log end. Batches
//! follow each other without gaps in the file, and without gaps in their offsets, except after
//! compaction. Records count as durable only after a successful sync. After a failed sync nothing
//! more counts as durable. Damaged records are never returned, and never make the log shorter.

pub mod log;

pub mod format;
mod segment;

pub mod write;

pub mod read;

pub mod recovery;
pub mod upkeep;

pub mod dirs;
pub mod tools;

pub mod config;
pub mod error;

pub use config::{LogConfig, LogIdentity};
pub use dirs::log_dir::PartitionDir;
pub use dirs::logs::Logs;
pub use dirs::reserve::{Reserve, Room};
pub use dirs::space::Pressure;
pub use error::{AppendError, ReadError, StorageError};
pub use format::state::FaultyRange;
pub use log::{Appended, Health, Log};
pub use read::read_ahead::ReadAhead;
pub use read::time_lookup::{MaxTimePlan, TimePlan, TimestampOffset, Yield};
pub use read::transactions::AbortedPlan;
pub use read::{ReadPlan, ReadResult, Rest};
pub use recovery::Recovered;
pub use upkeep::clock_jumps::ClockJumps;
pub use upkeep::retention::Retained;
pub use write::failure::JobError;
pub use write::job::{JobDone, JobOutcome};
pub use write::schedule::Goal;
pub use write::sync::SyncDone;
