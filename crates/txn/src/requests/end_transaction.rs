//! Commits or aborts a transaction. The answer waits for the Prepare record, not for the markers.

use protocol::Str;
use state_machine::{Ask, Producer, ReplyTo};
use types::{ErrorCode, ProducerId, sometimes};

use super::Change;
use crate::coordinator::{TransactionCoordinator, With};
use crate::draft::Draft;
use crate::transaction::State;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct EndTransaction {
    pub transactional_id: Str,
    pub producer: Producer,
    pub committed: bool,
    /// Transaction version 2: the epoch ends with the transaction.
    pub bumps: bool,
    /// Needed to bump [`LAST_EPOCH`](crate::LAST_EPOCH).
    pub unused_id: Option<ProducerId>,
}

impl Ask<TransactionCoordinator> for EndTransaction {
    /// The id and epoch for the next transaction.
    type Answer = Result<Producer, ErrorCode>;

    fn decide(self, with: With<'_>, to: ReplyTo<Self>) {
        Draft::new(with, &self.transactional_id).submit(Change::End(self, to));
    }
}

impl EndTransaction {
    pub(super) fn apply(&self, draft: &mut Draft<'_>) -> Result<Producer, ErrorCode> {
        let last = draft.current()?;
        let (prepared, complete) = match self.committed {
            true => (State::PrepareCommit, State::CompleteCommit),
            false => (State::PrepareAbort, State::CompleteAbort),
        };
        if self.bumps && last.was_bumped_from(self.producer) {
            sometimes!(Common: "an EndTxn is repeated after its bump");
            sometimes!(Uncommon: "an EndTxn finds another outcome" if last.state != complete);
            return match last.state {
                state if state == complete => draft.catch_up(self.unused_id),
                State::CompleteCommit => Err(ErrorCode::INVALID_TXN_STATE),
                // Kafka answers a commit after a timeout with INVALID_TXN_STATE. Kafka Streams
                // recovers only from this code.
                _ => Err(ErrorCode::PRODUCER_FENCED),
            };
        }
        last.check(self.producer)?;
        sometimes!(Uncommon: "an EndTxn of version 1 is repeated"
            if last.state == complete && !self.bumps);
        let mut txn = last.clone();
        match last.state {
            State::Ongoing => {}
            // The producer does not know whether a batch is still under way. The bump fences it.
            _ if self.bumps && !self.committed => txn.started = draft.with.now.wall.into(),
            state if state == complete && !self.bumps => return Ok(last.producer),
            _ => return Err(ErrorCode::INVALID_TXN_STATE),
        }
        sometimes!(Uncommon: "a transaction that has not begun is aborted"
            if last.state != State::Ongoing);
        txn.state = prepared;
        txn.is_bumped = self.bumps;
        if txn.is_bumped {
            txn.bump();
        }
        if txn.is_exhausted() {
            sometimes!(Uncommon: "the epochs of a producer run out in EndTxn");
            txn.next_id = Some(self.unused_id.ok_or(ErrorCode::INVALID_REQUEST)?);
        }
        let next = txn
            .next_id
            .map_or(txn.producer, |id| Producer::new(id.0, 0));
        draft.prepare(txn);
        Ok(next)
    }
}
