//! One replica of a partition.
//!
//! [`Replica`] decides at which offset a batch is appended, whether it is a duplicate, when it is
//! committed, and how the producer is answered. It does no I/O: it returns effects such as
//! [`Effect::Append`], and gets inputs such as [`Input::Written`] and [`Input::Synced`]. So a test
//! can insert a new leader, a crash or a disk error anywhere in between.
//!
//! `leader` and `isr` are the role of the leader, `follower` is that of the other replicas. `role` chooses
//! between them. `fetching` and `copying` say what a follower asks for, and what it does with the answer.
//! The broker and the models call these in the same way.
//!
//! The replica does not store records, does not validate batches (see `records`), and does not
//! elect leaders. `storage` stores the log.
//!
//! Invariants:
//! * `log_start <= last_stable_offset <= high_watermark <= log_end`, and `durable_end <=
//!   written_end <= log_end`.
//! * The last entry in a leader's epoch cache is its own epoch. It starts at or below `log_end`.
//! * The producer state and the epoch cache depend only on the log. [`LogState::apply`] builds
//!   them, for new batches and when a log is opened. Only expiry removes producers.
//! * An acknowledged batch is below the high watermark (`acks=all`) or below `written_end`
//!   (`acks=1`).

mod batch;
mod condition;
mod copying;
mod defect;
mod drain;
mod effect;
mod epoch_cache;
mod extent;
mod fetching;
mod follower;
mod gate;
mod input;
mod isr;
mod leader;
mod log_state;
pub mod pack;
mod producer_entry;
mod producer_state;
mod read;
mod replica;
mod report;
mod role;
mod waiting;

pub use batch::{Acks, BatchMeta, Control, Marker, Origin};
pub use condition::Condition;
pub use copying::{Copying, Offered, Treatment};
pub use defect::{Defect, Membership, Remedy, Standing};
pub use drain::{CopyEnd, Drain, SourceEnd};
pub use effect::{Appended, Cut, Effect, OfflineReason};
pub use epoch_cache::{EpochCache, EpochEnd, EpochEntry};
pub use extent::{Extent, Lineage, Tip};
pub use fetching::{Ask, Fetching, IsrView, Obstacles};
pub use follower::{FetchPosition, LeaderAnswer, LeaderOffsets};
pub use gate::{Admission, Gate};
pub use input::{Fence, Input};
pub use isr::{Follower, IsrChange};
pub use log_state::{Applied, LogState};
pub use producer_entry::{AgeMark, BatchSpan, ProducerEntry, SEQUENCES_KEPT};
pub use producer_state::{
    AbortedTransaction, CompletedTransaction, ProducerRow, ProducerState, Verdict,
};
pub use read::{DELETED_BATCHES_MAX, Isolation, Readable};
pub use replica::{Durability, Recovered, Replica, ReplicaConfig, Role};
pub use report::{Health, Report};
pub use role::{Assignment, NewRole};
