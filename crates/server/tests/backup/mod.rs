//! Backups in a folder, between real nodes. `tests/backup` has object storage and a failing cluster.

#![allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    clippy::unwrap_used,
    reason = "tests of the program: processes, files and pipes of the operating system"
)]

pub mod gate;
pub mod site;

mod changes;
mod damage;
mod encryption;
mod losses;
mod nodes;
mod pruning;
mod queues;
mod rehearsal;
mod restore;
mod rights;
mod schemas;
mod series;
mod settings;
mod transactions;
