//! Describes and lists transactions (KIP-664).

use std::collections::BTreeSet;
use std::sync::Arc;

use protocol::Str;
use state_machine::{Ask, ReplyTo};
use types::{ErrorCode, ProducerId};

use crate::coordinator::{TransactionCoordinator, With};
use crate::transaction::{State, Transaction};

/// The answer for a prepared transaction has the partitions whose markers are missing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Describe {
    pub transactional_id: Str,
}

impl Ask<TransactionCoordinator> for Describe {
    type Answer = Result<Transaction, ErrorCode>;

    fn decide(self, with: With<'_>, to: ReplyTo<Self>) {
        let id = &self.transactional_id;
        let mut txn = with.core.transactions().get(id).cloned();
        if let (Some(txn), Some(ending)) = (&mut txn, with.soft.ending.get(id)) {
            txn.partitions.clone_from(&ending.missing);
        }
        with.out
            .answer(to, txn.ok_or(ErrorCode::TRANSACTIONAL_ID_NOT_FOUND));
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct List {
    pub states: Vec<State>,
    /// Empty for all.
    pub producer_ids: Arc<BTreeSet<ProducerId>>,
    /// Only transactions that began more than this time ago.
    pub older_than_ms: Option<i64>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    pub transactional_id: Str,
    pub producer_id: ProducerId,
    pub state: State,
}

impl Ask<TransactionCoordinator> for List {
    type Answer = Result<Vec<Listed>, ErrorCode>;

    fn decide(self, with: With<'_>, to: ReplyTo<Self>) {
        let wanted = with.core.transactions().iter().filter(|(_, txn)| {
            let age_ms = with.now.wall.0.saturating_sub(txn.started.0);
            self.states.contains(&txn.state)
                && (self.producer_ids.is_empty() || self.producer_ids.contains(&txn.producer.id))
                && self.older_than_ms.is_none_or(|ms| age_ms > ms)
        });
        let listed = wanted.map(|(id, txn)| Listed {
            transactional_id: id.clone(),
            producer_id: txn.producer.id,
            state: txn.state,
        });
        with.out.answer(to, Ok(listed.collect()));
    }
}
