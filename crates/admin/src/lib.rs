//! What the commands, Kafka's scripts, backups, the load generator and the console share.
//!
//! This crate is a client of a cluster. It does not depend on the broker, and it has no command.
//!
//! | Module | Contents |
//! |---|---|
//! | `output`, `progress`, `confirm`, `stderr` | results, status lines, questions and messages |
//! | `exit`, `advice` | exit codes and errors, with what to do next |
//! | `arguments`, `completion`, `address`, `range`, `units`, `when` | options and their values |
//! | `connect` | connections, profiles and deadlines |
//! | `settings_file`, `text_file` | files that people write |
//! | `formats`, `input`, `internal_topics` | records as text |
//! | `acl`, `cluster`, `config`, `group`, `link`, `quota`, `topic`, `txn`, `user` | operations that several crates use |
//! | `stakes` | the records that an action would destroy, and the topics that must stay |
//! | `effect` | whether a confirmed action still does what its plan has shown |
//! | `schemas` | the schema registry of a command, and records that have a schema |
//! | `ids`, `process`, `owner` | random ids; the limit on open files; the user who writes into a data directory |

#![allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    reason = "native: this crate uses the operating system"
)]

pub mod acl;
pub mod address;
pub mod advice;
pub mod arguments;
pub mod cluster;
pub mod completion;
pub mod config;
pub mod confirm;
pub mod connect;
pub mod effect;
pub mod exit;
pub mod formats;
pub mod group;
pub mod ids;
pub mod input;
pub mod internal_topics;
pub mod link;
pub mod output;
pub mod owner;
pub mod process;
pub mod progress;
pub mod quota;
pub mod range;
pub mod schemas;
pub mod settings_file;
pub mod stakes;
pub mod stderr;
pub mod text_file;
pub mod topic;
pub mod txn;
mod units;
pub mod user;
pub mod when;
