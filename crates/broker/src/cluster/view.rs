//! The cluster as this node sees it.

use std::sync::Arc;

use env::{Env, watch};
use metadata::Image;
use types::{TopicPartition, Uuid};

use super::confirmation::Confirmation;
use super::forward::ControllerHandle;
use super::log_dirs::hangs::Withdrawal;
use super::membership::departures::Departures;
use super::membership::evidence::Suspects;
use super::membership::neighbours::Neighbours;
use crate::config::BrokerConfig;
use crate::program::Process;

/// Who this node is, what it knows about the others, and its way to the controller.
pub(crate) struct ClusterView<E: Env> {
    pub env: E,
    pub config: Arc<BrokerConfig>,
    pub process: Process,
    /// Changes with every start.
    pub incarnation_id: Uuid,
    /// Ports that the listeners are bound to, in the order of the configuration.
    pub bound_ports: Vec<u16>,
    /// The cluster as of the last committed metadata record that this node has applied.
    pub image: watch::Receiver<Arc<Image>>,
    /// Every applied image, including those that lack the registration of this process.
    pub applied: watch::Receiver<Arc<Image>>,
    /// Whether the node was admitted, and serves clients.
    pub is_ready: watch::Receiver<bool>,
    pub controller: ControllerHandle<E>,
    pub withdrawal: Withdrawal,
    pub confirmation: Confirmation<E>,
    pub suspects: Suspects,
    pub neighbours: Neighbours,
    pub departures: Arc<Departures>,
}

impl<E: Env> ClusterView<E> {
    /// The current metadata.
    pub fn image(&self) -> Arc<Image> {
        self.image.borrow().clone()
    }

    /// Whether no other node is known.
    pub fn is_alone(&self) -> bool {
        let me = self.config.node_id;
        self.config.founds_alone()
            && self
                .applied
                .borrow()
                .brokers()
                .all(|broker| broker.id == me)
            && self
                .controller
                .quorum
                .status
                .borrow()
                .voters
                .iter()
                .all(|voter| voter.id == me)
    }

    /// Whether another node is in the ISR of a partition.
    pub fn has_other_copy(&self, partition: &TopicPartition) -> bool {
        let image = self.image();
        let registration = image.registration(*partition);
        registration.is_some_and(|it| it.isr.iter().any(|id| *id != image.node_id()))
    }
}
