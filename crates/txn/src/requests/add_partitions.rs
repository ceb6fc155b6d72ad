//! Adds partitions to a transaction, or checks that they are in it (KIP-890).

use protocol::Str;
use state_machine::{Ask, Producer, ReplyTo};
use types::{ErrorCode, sometimes};

use super::Change;
use crate::coordinator::{TransactionCoordinator, With};
use crate::draft::Draft;
use crate::soft::Timer;
use crate::transaction::{Partitions, State};

/// Begins a transaction if none is ongoing.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct AddPartitions {
    pub transactional_id: Str,
    pub producer: Producer,
    pub partitions: Partitions,
    /// Whether a leader asks on behalf of the producer.
    pub is_from_broker: bool,
}

impl Ask<TransactionCoordinator> for AddPartitions {
    type Answer = Result<(), ErrorCode>;

    fn decide(self, with: With<'_>, to: ReplyTo<Self>) {
        Draft::new(with, &self.transactional_id).submit(Change::Add(self, to));
    }
}

impl AddPartitions {
    pub(super) fn apply(&self, draft: &mut Draft<'_>) -> Result<(), ErrorCode> {
        let last = draft.current()?;
        last.check(self.producer)?;
        let is_ongoing = last.state == State::Ongoing;
        if is_ongoing && self.partitions.is_subset(&last.partitions) {
            sometimes!(Uncommon: "the partitions are already in the transaction");
            return Ok(());
        }
        let mut txn = last.clone();
        let new = self.partitions.difference(&last.partitions);
        txn.partitions
            .extend(new.map(|(topic, index)| (topic.detached(), *index)));
        if !is_ongoing {
            txn.state = State::Ongoing;
            txn.is_bumped = false;
            txn.started = draft.with.now.wall.into();
            draft.set_timer(Timer::Timeout, txn.timeout_ms.into());
        }
        draft.write(txn);
        Ok(())
    }
}

/// The answer has the partitions that are not in the ongoing transaction.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct VerifyPartitions(pub AddPartitions);

impl Ask<TransactionCoordinator> for VerifyPartitions {
    type Answer = Result<Partitions, ErrorCode>;

    fn decide(self, with: With<'_>, to: ReplyTo<Self>) {
        let mut draft = Draft::new(with, &self.0.transactional_id);
        let answer = draft.current().and_then(|txn| {
            txn.check(self.0.producer)?;
            // The batch is late. If it waited, it could slip into the next transaction.
            if txn.state.is_prepared() {
                sometimes!(Uncommon: "a verification meets a prepared transaction");
                return Err(ErrorCode::CONCURRENT_TRANSACTIONS);
            }
            sometimes!(Uncommon: "a verification finds a partition outside the transaction"
                if !self.0.partitions.is_subset(&txn.partitions));
            Ok(&self.0.partitions - &txn.partitions)
        });
        match &answer {
            Ok(missing) if missing.is_empty() => {}
            Err(ErrorCode::CONCURRENT_TRANSACTIONS) => {}
            _ => draft.prove(),
        }
        draft.with.out.answer(to, answer);
    }
}
