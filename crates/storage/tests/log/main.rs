//! Tests the log. This is one program, because each program compiles the log's generic code again.

#![allow(clippy::unwrap_used, reason = "what fails here fails the test")]

#[path = "../common/mod.rs"]
mod common;

mod bad_sectors;
mod checkpoints;
mod checks;
mod closed_segments;
mod compaction;
mod compaction_faults;
mod costs;
mod crash_enumerator;
mod damaged_files;
mod damaged_sectors;
mod deferred;
mod deleted_producers;
mod disk_in_memory;
mod faults;
mod flipped_epochs;
mod follower;
mod full_disk;
mod journal;
mod journal_damage;
mod journal_disk;
mod kafka_segments;
mod late_readers;
mod logs;
mod misplaced_batches;
mod misplaced_swarm;
mod model;
mod read_ahead;
mod relocation;
mod retention;
mod salvage;
mod stored_ages;
mod transactions;
mod unknown_outcomes;
mod upkeep;
mod verify_and_repair;
