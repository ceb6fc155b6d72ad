//! What the task that sends records knows about the open transaction.

use std::collections::BTreeSet;

use protocol::Str;
use tokio::sync::{mpsc, oneshot};

use super::driver::Order;
use super::requests::Identity;
use super::{Failure, task_ended};
use crate::TopicPartition;

#[derive(Debug)]
pub(crate) struct Open {
    pub transactional_id: Str,
    pub identity: Identity,
    pub failure: Failure,
    pub written: Written,
    /// Set when the transaction ends. Answered when no batch is in flight.
    pub ending: Option<oneshot::Sender<Written>>,
    orders: mpsc::WeakUnboundedSender<Order>,
    added: BTreeSet<TopicPartition>,
    adding: Vec<TopicPartition>,
}

/// What became of the produce requests of a transaction.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Written {
    /// At least one was sent.
    pub any: bool,
    /// One got no response, so it can still arrive.
    pub unanswered: bool,
}

impl Open {
    pub(super) fn new(
        transactional_id: Str,
        identity: Identity,
        failure: Failure,
        orders: mpsc::WeakUnboundedSender<Order>,
    ) -> Open {
        Open {
            transactional_id,
            identity,
            failure,
            written: Written::default(),
            ending: None,
            orders,
            added: BTreeSet::new(),
            adding: Vec::new(),
        }
    }

    /// The versions of Produce. They tell the broker whether to add the partition.
    pub fn produce_versions(&self) -> (i16, i16) {
        if self.identity.is_v2 {
            (12, i16::MAX)
        } else {
            (3, 11)
        }
    }

    pub fn may_write(&self, at: &TopicPartition) -> bool {
        self.failure.get().is_none() && (self.identity.is_v2 || self.added.contains(at))
    }

    /// Asks the coordinator to add those of `partitions` that need it. Pass the result of the
    /// future to [`Open::on_added`].
    pub fn add(
        &mut self,
        partitions: &[TopicPartition],
    ) -> Option<impl Future<Output = Failure> + use<>> {
        if !self.adding.is_empty() || self.failure.get().is_some() {
            return None;
        }
        self.adding = partitions
            .iter()
            .filter(|at| !self.may_write(at))
            .cloned()
            .collect();
        if self.adding.is_empty() {
            return None;
        }
        let (done, added) = oneshot::channel();
        let failure = self.failure.clone();
        let order = Order::AddPartitions(self.adding.clone(), failure.clone(), done);
        if let Some(orders) = self.orders.upgrade() {
            // An order that is dropped fails below.
            let _ = orders.send(order);
        }
        Some(async move {
            if added.await.is_err() {
                failure.get_or_init(task_ended);
            }
            failure
        })
    }

    /// An answer for an earlier transaction always has a failure.
    pub fn on_added(&mut self, failure: &Failure) {
        if failure.get().is_none() {
            self.added.extend(self.adding.drain(..));
        }
    }
}
