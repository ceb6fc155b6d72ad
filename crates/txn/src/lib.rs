//! The transaction coordinator (KIP-98, KIP-360, KIP-890).
//!
//! A [`TransactionCoordinator`] manages the transactional ids of one partition of
//! `__transaction_state`. It is a [`state_machine::StateMachine`].
//!
//! ```text
//! Empty ---- add ----> Ongoing ---- commit ----> PrepareCommit -- markers --> CompleteCommit
//!   ^                   ^   '-- abort, timeout --> PrepareAbort -- markers --> CompleteAbort
//!   |                   |       or new producer                                     |
//!   '-- new producer ---'------------------------- add -----------------------------'
//! ```
//!
//! * **Hard state** (`transaction`): the last record of each id.
//! * **Soft state** (`soft`): timers, the markers that are missing, and the requests that wait for
//!   them. A new leader writes all markers of a prepared transaction again.
//!
//! The host authorises requests, checks that partitions exist, allocates producer ids and delivers
//! [`Markers`]. `partition::Gate` keeps records out of partitions that are in no transaction.
//!
//! Invariants:
//! * A marker is ordered only when its Prepare record is committed.
//! * The next transaction of an id begins only when all markers of the last one are committed.
//! * A producer never gets the epoch 32767. It is left for the marker that fences the epoch before.

mod record;
mod transaction;

mod coordinator;
mod draft;
mod footprint;
mod requests;
mod soft;

pub use coordinator::{TransactionConfig, TransactionCoordinator};
pub use record::Record;
pub use requests::{
    AddPartitions, Describe, EndTransaction, InitProducer, List, Listed, Markers, MarkersWritten,
    Request, Response, VerifyPartitions,
};
pub use soft::Soft;
pub use state_machine::Producer;
pub use transaction::{LAST_EPOCH, Partitions, State, Transaction, by_topic};
