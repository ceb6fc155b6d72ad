//! The write path: how appended batches become written, and then durable.
//!
//! An append only fills the [`tail`]. [`crate::jobs`] then plans a job or a sync, and applies its result.
//! The job runs without access to the log, and nothing here knows the log.
//!
//! | Module | Contents |
//! |---|---|
//! | [`schedule`] | decides when a log writes and syncs, without I/O |
//! | [`tail`] | the end of the log in memory |
//! | [`failure`] | the errors of jobs and syncs |
//! | [`journal`] | one sync for the small writes of many logs |
//! | `deferred` | writes to a segment that wait in memory until more have come |
//! | `progress` | how much is written and durable |
//! | [`job`], `round` | the disk operations of a write and of a round of upkeep, in their order |
//! | `directory`, `leases` | the directory of one log, and the right to use it |
//! | `file_budget`, [`space`] | limit the open files and the preallocated space of all logs |
//! | [`pulse`] | the detection of a stalled, slow or failing disk |

pub(crate) mod directory;
pub(crate) mod file_budget;
pub(crate) mod leases;
pub mod pulse;
pub mod space;

pub mod schedule;
pub mod tail;

pub mod failure;
pub mod job;
pub(crate) mod round;

pub(crate) mod deferred;
pub mod journal;

pub(crate) mod progress;
