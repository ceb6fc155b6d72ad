//! The requests to a coordinator. They know no API versions: the host translates.

mod init_producer;

mod add_partitions;

mod end_transaction;
mod markers;

mod inspect;

use state_machine::ReplyTo;
use types::ErrorCode;

use crate::coordinator::{Out, TransactionCoordinator};
use crate::draft::Draft;
use crate::soft::Timer;
use crate::transaction::State;

pub use add_partitions::{AddPartitions, VerifyPartitions};
pub use end_transaction::EndTransaction;
pub use init_producer::InitProducer;
pub use inspect::{Describe, List, Listed};
pub use markers::{Markers, MarkersWritten};

state_machine::requests! {
    TransactionCoordinator:
    InitProducer(InitProducer),
    AddPartitions(AddPartitions),
    VerifyPartitions(VerifyPartitions),
    EndTransaction(EndTransaction),
    MarkersWritten(MarkersWritten),
    Describe(Describe),
    List(List),
    => Markers(Markers),
}

/// A request that cannot be decided while a transaction is prepared.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Change {
    Init(InitProducer, ReplyTo<InitProducer>),
    Add(AddPartitions, ReplyTo<AddPartitions>),
    End(EndTransaction, ReplyTo<EndTransaction>),
}

impl Change {
    pub fn apply(self, draft: &mut Draft<'_>) {
        match self {
            Change::Init(ref request, _) if request.must_abort(draft) => {
                draft.fence();
                draft.submit(self);
            }
            Change::Init(request, to) => {
                let answer = request.apply(draft);
                draft.prove();
                draft.with.out.answer(to, answer);
            }
            Change::Add(request, to) => {
                let answer = request.apply(draft);
                if answer.is_err() {
                    draft.prove();
                }
                draft.with.out.answer(to, answer);
            }
            Change::End(request, to) => {
                let answer = request.apply(draft);
                draft.prove();
                draft.with.out.answer(to, answer);
            }
        }
    }

    /// Whether it is an EndTxn of version 1 that asks for the outcome that is prepared.
    pub fn repeats_end(&self, state: State) -> bool {
        matches!(self, Change::End(it, _) if !it.bumps && state.is_prepared() && it.committed == (state == State::PrepareCommit))
    }

    /// The timer that limits its wait.
    pub fn timer(&self) -> Timer {
        match self {
            Change::Add(request, _) if request.is_from_broker => Timer::Brokers,
            _ => Timer::Producers,
        }
    }

    /// Tells the client to try again.
    pub fn refuse(self, out: &mut Out) {
        let error = ErrorCode::CONCURRENT_TRANSACTIONS;
        match self {
            Change::Init(_, to) => out.answer(to, Err(error)),
            Change::Add(_, to) => out.answer(to, Err(error)),
            Change::End(_, to) => out.answer(to, Err(error)),
        }
    }
}
