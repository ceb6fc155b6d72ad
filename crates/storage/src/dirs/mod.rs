//! All logs of a node, and the directories that hold them.
//!
//! A node has one or more *log directories* (`log.dirs`). Each log has a directory of its own in
//! one of them.
//!
//! | Module | Contents |
//! |---|---|
//! | [`logs`] | open, create and delete the logs of a node, one operation at a time for each name |
//! | [`known`] | which logs the node has had, so that a missing one does not start empty |
//! | [`generations`] | notices that one log directory is older than another |
//! | [`placement`], [`relocation`] | which log directory has a log, and moves between them |
//! | [`dir`], [`log_dir`] | a log directory: its owner, and the logs in it |
//! | [`committed`], [`kept`] | how far the logs are committed, and committed records that a leader lacks |
//! | [`reserve`], [`spare_inodes`] | the reserves of bytes and inodes |
//! | `journals`, `journal_disk` | the journals of the log directories, and a disk of their own |

pub mod logs;

mod journal_disk;
mod journals;

pub mod generations;
pub mod known;

pub mod placement;
pub mod relocation;

pub mod dir;
pub mod log_dir;
pub mod reserve;
pub mod spare_inodes;

pub mod committed;
pub mod kept;
