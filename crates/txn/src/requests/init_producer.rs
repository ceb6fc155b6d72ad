//! A new producer takes over a transactional id, or its producer asks for a new epoch (KIP-360).

use protocol::Str;
use state_machine::{Ask, Producer, ReplyTo};
use types::{ErrorCode, ProducerId, sometimes};

use super::Change;
use crate::coordinator::{TransactionCoordinator, With};
use crate::draft::Draft;
use crate::transaction::{State, Transaction};

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct InitProducer {
    pub transactional_id: Str,
    pub timeout_ms: i32,
    /// `None` for a new producer, which fences all others.
    pub current: Option<Producer>,
    /// Taken if the transactional id is new, or its epochs are used up.
    pub unused_id: ProducerId,
}

impl Ask<TransactionCoordinator> for InitProducer {
    type Answer = Result<Producer, ErrorCode>;

    fn decide(self, with: With<'_>, to: ReplyTo<Self>) {
        if !(1..=with.core.config.timeout_ms_max).contains(&self.timeout_ms) {
            return with
                .out
                .answer(to, Err(ErrorCode::INVALID_TRANSACTION_TIMEOUT));
        }
        Draft::new(with, &self.transactional_id).submit(Change::Init(self, to));
    }
}

impl InitProducer {
    /// A fenced producer must not abort the transaction of its successor.
    pub(super) fn must_abort(&self, draft: &Draft<'_>) -> bool {
        draft.current().is_ok_and(|txn| {
            txn.state == State::Ongoing && self.current.is_none_or(|it| txn.check(it).is_ok())
        })
    }

    pub(super) fn apply(&self, draft: &mut Draft<'_>) -> Result<Producer, ErrorCode> {
        let first = Producer {
            id: self.unused_id,
            epoch: draft.with.core.config.first_epoch,
        };
        let mut txn = Transaction::new(first, self.timeout_ms);
        if let Ok(last) = draft.current() {
            match self.current {
                Some(it) if last.was_bumped_from(it) => {
                    sometimes!(Uncommon: "an InitProducerId is repeated after its bump");
                    return draft.catch_up(Some(self.unused_id));
                }
                Some(it) => last.check(it).or(Err(ErrorCode::PRODUCER_FENCED))?,
                None => {}
            }
            sometimes!(Uncommon: "a producer asks for its own next epoch"
                if self.current.is_some());
            (txn.producer, txn.previous_id) = (last.producer, last.previous_id);
            txn.is_bumped = self.current.is_some();
            txn.bump();
            if txn.is_exhausted() {
                sometimes!(Uncommon: "a new producer finds the epochs used up");
                txn.change_id(self.unused_id);
            } else if self.current.is_none()
                && txn.producer.id < ProducerId::UNIQUE_FROM
                && self.unused_id >= ProducerId::UNIQUE_FROM
            {
                // The source of a link may have a producer with the old id, and a higher epoch.
                txn.change_id(self.unused_id);
            }
        }
        let producer = txn.producer;
        draft.write(txn);
        Ok(producer)
    }
}
