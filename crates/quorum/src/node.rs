//! What the quorum needs of the node that runs it.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use metadata::Image;
use metadata::features::SupportedFeature;
use peers::Address;
use raft::{QuorumConfig, QuorumReplica, ReplicaKey};
use types::BrokerId;

use crate::History;

/// The settings of a node that concern the quorum.
pub struct QuorumSettings {
    /// False on a node that is only a broker.
    pub may_vote: bool,
    /// Whether the settings name no other controller.
    pub founds_alone: bool,
    /// The first voters (`controller.quorum.voters`).
    pub voters: BTreeMap<BrokerId, Address>,
    /// Controllers of a cluster that exists (`controller.quorum.bootstrap.servers`).
    pub bootstrap_servers: Vec<Address>,
    /// The name of the listener that serves the quorum.
    pub listener: String,
    pub features: &'static [SupportedFeature],
    pub secrets: controller::Secrets,
    /// Whether operators can edit the settings between two starts.
    pub has_file: bool,
    pub observer: Option<Arc<dyn QuorumObserver>>,
}

/// Hands the committed metadata to the rest of the node.
pub trait Publish<E>: Send + Sync {
    /// Whether the node hosts partitions.
    fn is_broker(&self) -> bool;

    /// Whether the node uses no image yet.
    fn is_first(&self) -> bool;

    /// Returns when the node uses `image`. The quorum publishes one image at a time.
    fn publish<'a>(&'a self, env: &'a E, image: Image, history: &'a History) -> BoxFuture<'a, ()>;
}

/// Sees each step of the Raft replica, before its effects are carried out.
pub trait QuorumObserver: Debug + Send + Sync {
    fn quorum_opened(&self, config: &QuorumConfig, found: &raft::Recovered);
    fn quorum_stepped(
        &self,
        me: ReplicaKey,
        replica: &QuorumReplica,
        input: &raft::Input,
        effects: &[raft::Effect],
    );
    fn controller_stepped(&self, step: state_machine::Step<'_, controller::Controller>);
}
