//! All logs of a node, and the directories that hold them.
//!
//! A node has one or more *log directories* (`log.dirs`). Each log has a directory of its own in
//! one of them.
//!
//! | Module | Contents |
//! |---|---|
//! | [`logs`], `leases` | open, create and delete the logs of a node, one operation at a time for each name |
//! | [`known`] | which logs the node has had, so that a missing one does not start empty |
//! | [`generations`] | notices that one log directory is older than another |
//! | `file_budget` | limits the open files of all logs |
//! | [`placement`], [`relocation`] | which log directory has a log, and moves between them |
//! | [`dir`], [`log_dir`] | a log directory: its owner, and the logs in it |
//! | [`space`], [`reserve`], [`spare_inodes`] | what a log directory lacks, the limit of preallocation, and the reserves of bytes and inodes |
//! | [`pulse`] | the detection of a stalled, slow or failing disk |
//! | [`committed`], [`kept`] | how far the logs are committed, and committed records that a leader lacks |
//! | `directory` | the directory of one log |

pub(crate) mod file_budget;
pub(crate) mod leases;
pub mod logs;

pub mod generations;
pub mod known;

pub mod placement;
pub mod relocation;

pub mod dir;
pub mod log_dir;
pub mod pulse;
pub mod reserve;
pub mod space;
pub mod spare_inodes;

pub mod committed;
pub mod kept;

pub(crate) mod directory;
