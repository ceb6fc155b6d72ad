//! Shows each step of a replica, a coordinator and the controller to the simulator, which compares it with a specification.
//!
//! The calls of a step depend on [`env::Env::SIM`], so production pays nothing for them.

use std::fmt::Debug;
use std::sync::Arc;

use controller::Controller;
use group::GroupCoordinator;
use quorum::QuorumObserver;
use raft::{QuorumConfig, QuorumReplica, ReplicaKey};
use records::pointer::Pointer;
use shard::ReplicaObserver;
use state_machine::Step;
use txn::TransactionCoordinator;

/// It is called before the effects of the step are carried out.
pub trait StepObserver: Debug + Send + Sync {
    fn replica_opened(&self, replica: &partition::Replica);
    fn replica_stepped(
        &self,
        replica: &partition::Replica,
        input: &partition::Input,
        effects: &[partition::Effect],
    );
    fn quorum_opened(&self, config: &QuorumConfig, found: &raft::Recovered);
    fn quorum_stepped(
        &self,
        me: ReplicaKey,
        replica: &QuorumReplica,
        input: &raft::Input,
        effects: &[raft::Effect],
    );
    fn groups_stepped(&self, _: &partition::Replica, _: Step<'_, GroupCoordinator>) {}
    fn transactions_stepped(&self, _: &partition::Replica, _: Step<'_, TransactionCoordinator>) {}
    fn controller_stepped(&self, _: Step<'_, Controller>) {}
    /// The log of a diskless partition has taken a pointer.
    fn pointer_appended(&self, _: &partition::Replica, _: &Pointer) {}
}

/// Lets the shards and the quorum each see their part of a [`StepObserver`].
#[derive(Debug)]
pub(super) struct Observer(pub Arc<dyn StepObserver>);

impl ReplicaObserver for Observer {
    fn replica_opened(&self, replica: &partition::Replica) {
        self.0.replica_opened(replica);
    }

    fn replica_stepped(
        &self,
        replica: &partition::Replica,
        input: &partition::Input,
        effects: &[partition::Effect],
    ) {
        self.0.replica_stepped(replica, input, effects);
    }

    fn pointer_appended(&self, replica: &partition::Replica, pointer: &Pointer) {
        self.0.pointer_appended(replica, pointer);
    }

    fn groups_stepped(&self, replica: &partition::Replica, step: Step<'_, GroupCoordinator>) {
        self.0.groups_stepped(replica, step);
    }

    fn transactions_stepped(
        &self,
        replica: &partition::Replica,
        step: Step<'_, TransactionCoordinator>,
    ) {
        self.0.transactions_stepped(replica, step);
    }
}

impl QuorumObserver for Observer {
    fn quorum_opened(&self, config: &QuorumConfig, found: &raft::Recovered) {
        self.0.quorum_opened(config, found);
    }

    fn quorum_stepped(
        &self,
        me: ReplicaKey,
        replica: &QuorumReplica,
        input: &raft::Input,
        effects: &[raft::Effect],
    ) {
        self.0.quorum_stepped(me, replica, input, effects);
    }

    fn controller_stepped(&self, step: Step<'_, Controller>) {
        self.0.controller_stepped(step);
    }
}
