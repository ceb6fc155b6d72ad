//! The write path: how appended batches become written, and then durable.
//!
//! An append only fills the [`tail`]. The log then plans a job or a sync, which runs without
//! access to the log, and the log applies its result.
//!
//! | Module | Contents |
//! |---|---|
//! | [`schedule`] | decides when a log writes and syncs, without I/O |
//! | [`log_driver`] | starts what the schedule allows, and reports the results to the log's owner |
//! | [`tail`] | the end of the log in memory |
//! | `jobs`, [`job`] | plan a write, and run it |
//! | [`failure`] | the errors of jobs and syncs |
//! | [`sync`] | syncs written batches while the next job writes |
//! | [`journal`] | one sync for the small writes of many logs |
//! | `deferred` | writes to a segment that wait in memory until more have come |
//! | `progress` | how much is written and durable |
//! | `write_files` | the files that stay open between jobs |
//! | `write_sizes`, `late_readers` | whether a log writes with direct I/O |

pub mod log_driver;
pub mod schedule;
pub mod tail;

pub mod failure;
pub mod job;
pub(crate) mod jobs;
pub mod sync;

pub(crate) mod deferred;
pub mod journal;

pub(crate) mod progress;

pub(crate) mod late_readers;
pub(crate) mod write_files;
pub(crate) mod write_sizes;
