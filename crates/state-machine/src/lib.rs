//! The common part of the controller, the group coordinator and the transaction coordinator.
//!
//! Such a core *handles* a request by returning records and an answer. Only *replaying* the records
//! changes its state. [`Runtime`] appends the records as one batch, replays them, sends the answer
//! when they are committed, and reloads the core if necessary.
//!
//! Invariant: the state depends only on the replayed records and their order.
//! [`StateMachine::handle`] takes `&self`, so a decision cannot change it. [`StateMachine::Soft`]
//! contains state that may be lost when the leader changes: waiting requests, session timers, a
//! rebalance in progress.

mod ask;
mod batch;
mod footprint;
mod grace;
mod runtime;
mod step;

use bytes::Bytes;
use types::{Mono, Now, ProducerEpoch, ProducerId};

pub use ask::{Ask, Kind, ReplyTo, With};
pub use batch::{Unreadable, batch_of, for_each_record};
pub use footprint::{Demand, Footprint, NO_ROOM, Need, entry_bytes, text_bytes};
pub use grace::Grace;
pub use runtime::{Host, Proposal, REST_MS, Refused, Runtime, Standing, Unavailable};
pub use step::Step;

/// Identifies a request that waits for its answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

/// One epoch of a producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Producer {
    pub id: ProducerId,
    pub epoch: ProducerEpoch,
}

impl Producer {
    pub const NONE: Producer = Producer::new(-1, -1);

    #[must_use]
    pub const fn new(id: i64, epoch: i16) -> Producer {
        Producer {
            id: ProducerId(id),
            epoch: ProducerEpoch(epoch),
        }
    }
}

/// The result of a decision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision<Record, Response> {
    /// These are written as one batch, all or none (but see [`StateMachine::BATCH_RECORDS_MAX`]).
    pub records: Vec<Record>,
    /// These are sent when the records, and everything before them, are committed. Each request
    /// gets exactly one answer, either with its own decision or with a later one.
    pub replies: Vec<(Ticket, Response)>,
    /// The records belong to the open transaction of this producer.
    pub transaction: Option<Producer>,
    /// Work for the host ([`Host::carry_out`]). It waits for the commit like a reply.
    pub orders: Vec<Response>,
    /// A record that changes nothing, for replies that must not come from a replaced leader. Such
    /// a leader cannot commit it. It is written if there are no `records`, and the log has followers.
    pub proof: Option<Record>,
}

impl<Record, Response> Default for Decision<Record, Response> {
    fn default() -> Self {
        Decision {
            records: Vec::new(),
            replies: Vec::new(),
            transaction: None,
            orders: Vec::new(),
            proof: None,
        }
    }
}

impl<Record, Response> Decision<Record, Response> {
    pub fn record(&mut self, record: Record) {
        self.records.push(record);
    }

    pub fn reply(&mut self, ticket: Ticket, response: Response) {
        self.replies.push((ticket, response));
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.records.is_empty() && self.replies.is_empty() && self.orders.is_empty()
    }
}

/// A record in its encoded form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyValue {
    pub key: Option<Bytes>,
    /// `None` is a tombstone.
    pub value: Option<Bytes>,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct RecordError {
    pub reason: String,
}

/// A record of a core.
pub trait LogRecord: Sized {
    fn encode(&self) -> KeyValue;

    /// Returns `None` for types that this version can ignore.
    ///
    /// # Errors
    /// The record is invalid. The runtime stops replaying, because it must not skip it.
    fn decode(key_value: &KeyValue) -> Result<Option<Self>, RecordError>;
}

pub trait StateMachine {
    type Request;
    type Response;
    type Record: LogRecord;
    /// State that is lost when the leader changes.
    type Soft: Default;

    /// A decision with more records is written as several batches. The log may keep only the first
    /// ones, so the core must mark where such a decision begins and ends.
    const BATCH_RECORDS_MAX: usize = usize::MAX;

    /// The same limit for the decision with these records.
    fn batch_records_max(_records: &[Self::Record]) -> usize {
        Self::BATCH_RECORDS_MAX
    }

    /// Decides on a request. The answer is added to `out` now, or by a later decision.
    fn handle(
        &self,
        soft: &mut Self::Soft,
        now: Now,
        ticket: Ticket,
        request: Self::Request,
        out: &mut Decision<Self::Record, Self::Response>,
    );

    /// Does what is due at `now`. Called at or after [`StateMachine::deadline`].
    fn tick(
        &self,
        soft: &mut Self::Soft,
        now: Now,
        out: &mut Decision<Self::Record, Self::Response>,
    );

    /// The next time at which [`StateMachine::tick`] has something to do.
    fn deadline(&self, soft: &Self::Soft) -> Option<Mono>;

    /// How long an answer waits for its commit. Then the request gets none: its outcome is unknown.
    /// `None` suits a log whose leader steps down when it cannot commit.
    fn commit_timeout_ms(&self) -> Option<i64> {
        None
    }

    /// Prepares a new leader, for example the session timers of the members. Called once, after the
    /// whole log was replayed and before the first request.
    fn activate(
        &self,
        soft: &mut Self::Soft,
        now: Now,
        out: &mut Decision<Self::Record, Self::Response>,
    );

    /// Checks that the state can take these records, before they are written.
    ///
    /// # Errors
    /// A bug: in the log, such a record would stop every replica at every start.
    fn check(&self, _records: &[Self::Record]) -> Result<(), String> {
        Ok(())
    }

    /// Applies a record. Only this and the next two methods change the state.
    fn replay(&mut self, record: &Self::Record);

    /// Keeps a record that counts only if the transaction of its producer commits. Needed by cores
    /// that set [`Decision::transaction`].
    fn replay_pending(&mut self, _producer_id: ProducerId, _record: &Self::Record) {}

    /// Applies a marker. A marker can be repeated, so the producer may have no pending records.
    fn end_transaction(&mut self, _producer_id: ProducerId, _committed: bool) {}
}
