//! The log of a partition on a disk.
//!
//! Batches are stored in files exactly as they are sent, so Kafka's tools can read them. This crate
//! knows batches and offsets, but no requests, replicas or permissions. It waits only for
//! [`env::Disk`].
//!
//! | Module | Contents |
//! |---|---|
//! | [`log`] | the log: combines the other parts, and appends |
//! | `segments`, `segment` | closed segments and the active one |
//! | [`tail`] | the end of the log in memory |
//! | `progress`, [`claims`] | what is written and durable, and the proof for recovery |
//! | `jobs`, [`job`], [`sync`] | plan, run and sync disk operations |
//! | [`upkeep`] | writes and deletes the other files, beside appends |
//! | [`journal`] | one sync for the small writes of many logs |
//! | `deferred` | writes to a segment that wait until more have come |
//! | `housekeeping`, `snapshots`, `write_files`, `running` | other tasks of jobs, their open files, and which are running |
//! | `write_sizes`, `late_readers` | whether a log writes with direct I/O |
//! | `damage`, `log_start`, `directory` | damaged records, the start of the log, its directory |
//! | [`read`], [`read_ahead`], [`time_lookup`] | reads by offset, in advance, and by time |
//! | [`proof`], `selection` | which batches belong to the log, and which of them a read returns |
//! | [`transactions`] | the index of aborted transactions |
//! | [`retention`] | deletes old segments |
//! | `truncation` | removes the end of the log, or all of it |
//! | [`compaction`] | keeps the newest record of each key |
//! | [`recovery`], `import`, `closed_segments`, `producer_recovery`, [`batch_meta`], `close` | create, open and close a log |
//! | `checkpoint` | lets recovery skip most of the active segment |
//! | [`torn_tail`], `expectation`, `scan`, `source` | tell a torn tail from damage |
//! | [`logs`], `leases`, `file_budget` | all logs of a node: open, create and delete them |
//! | [`dir`], [`log_dir`], [`reserve`] | the node's log directory: its owner, its content, the reserve of disk space |
//! | [`placement`], [`relocation`] | several log directories: which has a log, and moves between them |
//! | [`tools`] | print, check and repair logs without a broker |
//! | [`index`], `epochs`, [`producer_snapshot`], [`state`] | the other files of a log |
//!
//! Invariants, checked by assertions: log start <= durable end <= written end <= log end. Batches
//! follow each other without gaps in the file, and without gaps in their offsets, except after
//! compaction. Records count as durable only after a successful sync. After a failed sync nothing
//! more counts as durable. Damaged records are never returned, and never make the log shorter.

pub mod log;

mod segment;
mod segments;

pub mod tail;

mod damage;
mod deferred;
mod directory;
mod log_start;
mod progress;

pub mod job;
mod jobs;
pub mod journal;
pub mod sync;
pub mod upkeep;

mod housekeeping;
mod running;
mod snapshots;
mod write_files;
mod write_sizes;

pub mod read;
pub mod read_ahead;
mod read_history;
mod selection;
pub mod time_lookup;

pub mod transactions;

pub mod compaction;
pub mod retention;
mod truncation;

mod checkpoint;
mod close;
mod closed_segments;
mod import;
mod producer_recovery;
pub mod recovery;

pub mod claims;
mod digests;
mod expectation;
pub mod proof;
mod scan;
mod source;
pub mod torn_tail;

pub mod batch_meta;
mod epochs;
pub mod index;
pub mod producer_snapshot;
pub mod state;

pub mod dir;
mod file_budget;
mod late_readers;
mod leases;
pub mod log_dir;
pub mod logs;
pub mod placement;
pub mod pulse;
pub mod relocation;
pub mod reserve;

pub mod tools;

pub mod files;
pub mod names;

pub mod config;
pub mod error;

pub use config::{LogConfig, LogIdentity};
pub use error::{AppendError, ReadError, StorageError};
pub use job::{JobDone, JobError, JobOutcome};
pub use jobs::Goal;
pub use log::{Appended, Health, Log};
pub use log_dir::PartitionDir;
pub use logs::Logs;
pub use read::{ReadPlan, ReadResult, Rest};
pub use read_ahead::ReadAhead;
pub use recovery::Recovered;
pub use reserve::{Reserve, Room};
pub use retention::Retained;
pub use state::FaultyRange;
pub use sync::SyncDone;
pub use time_lookup::{MaxTimePlan, TimePlan, TimestampOffset, Yield};
pub use transactions::AbortedPlan;
