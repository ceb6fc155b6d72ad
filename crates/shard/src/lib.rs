//! Shards: the tasks that own the partitions of a node, with their logs and coordinators.
//!
//! Handlers reach a partition through [`Shards`], which sends a [`ShardMessage`] to its owner. A
//! shard only plans a read. The [`Reader`] runs the plan in the task of the handler. This crate knows
//! nothing of connections or rights.
//!
//! | Module | Contents |
//! |---|---|
//! | `handle`, `map`, `message` | how other tasks reach the owner of a partition |
//! | `task` | the loop of a shard, and the turns for maintenance |
//! | `coordinator` | runs the group, transaction and share coordinators |
//! | `partition` | one open partition. It steps the replica, and joins the six concerns below |
//! | `replicate` | both sides of replication, and the repair of a replica |
//! | `read` | plans reads, and runs them |
//! | `tiers` | tiered partitions: uploads, and what a head means for a replica |
//! | `diskless` | diskless partitions: the buffer and the pointers |
//! | `maintain` | retention, expiry, checkpoints and compaction |
//! | `write` | appends of producers |
//! | `state` | the replica and the log of a partition, which all concerns need |
//! | [`ledger`] | the budget for the state that clients create |
//! | `errands` | work that a shard hands over, because it waits |
//! | [`flight`] | keeps the newest steps of the replicas, for a replay |
//!
//! A concern owns its state, takes the `PartitionState`, and returns what should happen. It knows neither
//! the partition nor the task. `cargo xtask layers` checks that.

mod config;
mod handle;
mod map;
mod message;

mod task;

mod partition;

mod diskless;
mod maintain;
mod read;
mod replicate;
mod tiers;
mod write;

mod state;

mod coordinator;
mod errands;
pub mod flight;
pub mod ledger;

pub use self::config::{ReplicaObserver, ShardConfig};
pub use self::coordinator::{Asked, Question};
pub use self::diskless::buffer::Buffer;
pub use self::diskless::upload::upload_buffer;
pub use self::errands::{Errand, Errands, MarkerOrder};
pub use self::handle::{ByShard, Shards};
pub use self::maintain::cleaner::Cleaner;
pub use self::maintain::holds::Holds;
pub use self::map::{ShardMap, place_among};
pub use self::message::{
    Budget, Credit, DeleteRecords, EpochAnswer, EpochQuery, Fetch, FetchAnswer, FetchPartition,
    Install, Isolation, OffsetAnswer, OffsetFound, OffsetQuery, OffsetSpec, Produce, Produced,
    Requester, ShardMessage, Unsynced,
};
pub use self::partition::recovery::{Tally, log_recovery};
pub use self::read::fetch::{FetchReads, NextTurn};
pub use self::read::planned::{Batches, PlannedRead, Read};
pub use self::read::reader::{FoundOffset, ReadPattern, Reader, ReaderConfig};
pub use self::read::turns::Turns;
pub use self::read::waiting::News;
pub use self::replicate::{Replication, ReplicationConfig, send_isr_changes};
pub use self::task::Shard;
pub use self::task::sample::{LogSample, ReplicaSample, TierSample};
pub use self::tiers::receipts::Standing;
pub use self::tiers::repair::{Repair, RepairError, Unreadable};
pub use self::tiers::replica::Backlog;
pub use self::tiers::{Flushed, Tiers, UploadStatus, Uploads};
pub use self::write::copies::{Copied, CopyOrder, CopyState};
pub use self::write::first_batches::{self, FirstBatches};
pub use self::write::policy;
pub use self::write::writer::WriteMarker;
pub use self::write::writer::{Verification, Writer};
