//! The delivery of records to share groups (KIP-932).
//!
//! A *share partition* is one partition as one share group sees it. Its state says which records
//! the group has finished, and how often the others were delivered.
//!
//! | Module | Contents |
//! |---|---|
//! | `state` | that state, and how two versions of it are merged |
//! | `notes` | what is stored beside it: the counts of records that were given up, and who has written it |
//! | [`coordinator`] | stores it in `__share_group_state` |
//! | [`partition`] | decides on the leader who gets which record |
//! | [`session`] | the partitions that each member fetches from a broker |
//!
//! The members of share groups and their assignments are in the crate `group`.

mod notes;
mod state;

pub mod coordinator;

pub mod partition;
pub mod session;

pub use notes::{Cause, Loss, Losses, Notes, Writer};
pub use state::{DeliveryState, ShareKey, StateBatch, merge};
