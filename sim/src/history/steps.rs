//! Gives each step of a core to its checks and its specification (`specs/refinement`), which learns the faults.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use broker::StepObserver;
use controller::Controller;
use env::{Clock, Env};
use group::GroupCoordinator;
use metadata::Image;
use raft::{QuorumConfig, QuorumReplica, ReplicaKey};
use refinement::groups::Groups;
use refinement::quorum::Quorum;
use refinement::replication::Replication;
use refinement::transactions::Transactions;
use refinement::{Environment, Fault, Refusal};
use state_machine::Step;
use txn::TransactionCoordinator;
use types::{BrokerId, TopicPartition};
use world::SimEnv;

use super::{History, Inner, METADATA};
use crate::oracles::about;
use crate::oracles::followers::Followers;
use crate::oracles::log::show;
use crate::oracles::operations::Operations;

/// If producers expire sooner than this, a retry can come after that, and is then written again.
const RETRY_MS_MAX: usize = 10_000;

/// The invariant for the steps of partitions.
pub const REPLICATION: &str = "R20";
/// The invariant for the steps of the metadata quorum.
pub const QUORUM: &str = "K23";
/// The names of the events that count the steps which only a fault explains.
pub const FAULT_STEPS: [&str; 3] = [
    "step-loses-durable-state",
    "step-elects-uncleanly",
    "step-hides-decision",
];

/// The abstract state of a cluster.
#[derive(Debug, Default)]
pub(super) struct Specifications {
    partitions: BTreeMap<TopicPartition, Replication>,
    quorum: Quorum,
}

/// Watches the cores of one process.
#[derive(Debug)]
pub struct Steps {
    history: History,
    node: BrokerId,
    has_own_disk: bool,
    lag: Option<Lag>,
    cores: Mutex<Cores>,
}

/// What the checks know of the cores. It ends with their process.
#[derive(Debug, Default)]
struct Cores {
    controller: Operations,
    groups: BTreeMap<TopicPartition, Groups>,
    transactions: BTreeMap<TopicPartition, Transactions>,
    followers: BTreeMap<TopicPartition, Followers>,
}

/// The clock of the process, and its `replica.lag.time.max.ms`.
struct Lag(SimEnv, i64);

impl std::fmt::Debug for Lag {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} ms", self.1)
    }
}

impl Steps {
    /// With a borrowed disk, the process is a cluster of its own.
    #[must_use]
    pub fn new(history: &History, node: BrokerId, has_own_disk: bool) -> Steps {
        if !has_own_disk {
            history.lock().specifications[1] = Specifications::default();
        }
        Steps {
            history: history.clone(),
            node,
            has_own_disk,
            lag: None,
            cores: Mutex::default(),
        }
    }

    /// Also judges when leaders drop their followers.
    pub(crate) fn timed(mut self, env: &SimEnv, configs: &BTreeMap<String, String>) -> Steps {
        let image = Image::new(types::Uuid::ZERO).on_node(self.node, configs.clone());
        self.lag = Some(Lag(
            env.clone(),
            image.broker_config().replica_lag_time_max_ms,
        ));
        self
    }

    fn cores(&self) -> MutexGuard<'_, Cores> {
        self.cores.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Checks how a leader treats its followers, and what operations have done to a replica.
    fn follow(
        &self,
        replica: &partition::Replica,
        input: &partition::Input,
        effects: &[partition::Effect],
    ) {
        let (at, step) = (replica.partition(), (replica, input, effects));
        let (mut cores, inner) = (self.cores(), &mut *self.history.lock());
        let mut isr: &[BrokerId] = &[];
        if let Some(Lag(env, lag_ms)) = self.lag.as_ref().filter(|_| replica.is_leader()) {
            let followers = cores.followers.entry(at).or_default();
            followers.stepped(step, env.clock().mono(), *lag_ms, &mut inner.judge);
            isr = followers.isr();
        }
        if self.has_own_disk {
            inner.check_effects(step, isr);
        }
        if matches!(
            input,
            partition::Input::IoFailed { .. } | partition::Input::AppendFailed { .. }
        ) {
            inner
                .nodes
                .entry(self.node)
                .or_default()
                .troubled
                .insert(at);
        }
    }

    fn judge(
        &self,
        at: TopicPartition,
        step: impl FnOnce(&mut Specifications, Environment<'_>) -> Result<(), Refusal>,
    ) {
        (self.history.lock()).judge_step(Some(self.node), at, self.has_own_disk, step);
    }
}

impl StepObserver for Steps {
    fn replica_opened(&self, replica: &partition::Replica) {
        let at = replica.partition();
        self.judge(at, |it, environment| {
            it.partitions
                .entry(at)
                .or_default()
                .opened(replica, environment)
        });
        self.cores().followers.remove(&at);
        if self.has_own_disk {
            let mut inner = self.history.lock();
            inner.effects.opened(replica);
            inner.coordinators.opened(replica);
        }
        self.history.lock().check_tiered_producers(replica);
        if let Some(node) = self.history.lock().nodes.get_mut(&self.node) {
            node.cuts_in_gaps.remove(&at);
        }
    }

    fn pointer_appended(&self, replica: &partition::Replica, pointer: &records::pointer::Pointer) {
        if self.has_own_disk {
            self.history.lock().check_pointer(replica, pointer);
        }
    }

    fn replica_stepped(
        &self,
        replica: &partition::Replica,
        input: &partition::Input,
        effects: &[partition::Effect],
    ) {
        let at = replica.partition();
        self.history.lock().check_refusals(replica, effects);
        self.history.lock().note_cut(replica, input, effects);
        if let partition::Input::Append { batch, .. } = input {
            for effect in effects {
                if let partition::Effect::Append { base_offset, .. } = effect {
                    let (mut inner, timestamp) = (self.history.lock(), batch.max_timestamp.0);
                    let next = base_offset.0 + i64::from(batch.last_offset_delta) + 1;
                    inner.note_birth(at, base_offset.0, timestamp);
                    inner.note_batch(at, base_offset.0..next, timestamp);
                }
            }
        }
        if replica.expired_end().0 > 0 {
            self.history.lock().check_expiry(replica, input);
        }
        if (effects.iter()).any(|it| matches!(it, partition::Effect::WentOffline { .. })) {
            let nodes = &mut self.history.lock().nodes;
            nodes.entry(self.node).or_default().failing.insert(at);
        }
        self.judge(at, |it, environment| {
            (it.partitions.entry(at).or_default()).stepped(replica, input, effects, environment)
        });
        self.follow(replica, input, effects);
    }

    fn groups_stepped(&self, replica: &partition::Replica, step: Step<'_, GroupCoordinator>) {
        let mut cores = self.cores();
        let spec = cores.groups.entry(replica.partition()).or_default();
        (self.history.lock()).judge_groups(spec, replica, &step, self.has_own_disk);
    }

    fn transactions_stepped(
        &self,
        replica: &partition::Replica,
        step: Step<'_, TransactionCoordinator>,
    ) {
        let mut cores = self.cores();
        let spec = cores.transactions.entry(replica.partition()).or_default();
        (self.history.lock()).judge_transactions(spec, replica, &step, self.has_own_disk);
    }

    fn controller_stepped(&self, step: Step<'_, Controller>) {
        let (mut cores, inner) = (self.cores(), &mut *self.history.lock());
        // These checks know only one process, so they go on while a scenario founds a second cluster.
        let was_suspended = inner.judge.is_suspended;
        inner.judge.is_suspended &= inner.scenario.is_none();
        cores.controller.stepped(&step, &mut inner.judge);
        inner.judge.is_suspended = was_suspended;
        inner.removed.extend(cores.controller.removed.drain(..));
    }

    fn quorum_opened(&self, config: &QuorumConfig, found: &raft::Recovered) {
        self.judge(METADATA, |it, environment| {
            it.quorum.opened(config, found, environment)
        });
    }

    fn quorum_stepped(
        &self,
        me: ReplicaKey,
        replica: &QuorumReplica,
        input: &raft::Input,
        effects: &[raft::Effect],
    ) {
        self.judge(METADATA, |it, _| {
            it.quorum.stepped(me, replica, input, effects)
        });
    }
}

impl History {
    /// The disk of this stopped node goes back to an earlier snapshot, and its voter with it.
    pub(super) fn roll_back_voter(&self, node: BrokerId) {
        self.lock().specifications[0].quorum.roll_back(node);
    }
}

impl Inner {
    /// An elected replica cuts its log where the bucket ends.
    pub(crate) fn follow_bucket(&mut self, node: BrokerId, at: TopicPartition, to: i64) {
        if let Some(specification) = self.specifications[0].partitions.get_mut(&at) {
            specification.follow_bucket(node.0, to);
        }
    }

    /// A follower forgets only what has expired by the clock of some replica.
    fn check_expiry(&mut self, replica: &partition::Replica, input: &partition::Input) {
        let (at, end) = (replica.partition(), replica.expired_end().0);
        let expired = self.expired_ends.entry(at).or_default();
        if matches!(input, partition::Input::ExpireProducers { .. }) {
            *expired = end.max(*expired);
            let scenario = self.scenario.as_ref();
            let after_ms = scenario.and_then(|it| it.cluster.number("producer.id.expiration.ms"));
            if after_ms.is_some_and(|ms| ms < RETRY_MS_MAX) {
                self.ledger.producers_expired(at, end, replica.log_end().0);
            }
        }
        self.judge.check("P7", end <= *expired, || {
            let _about = about::partition(at);
            format!("a replica of {} forgets the producers before {end}, but only those before {expired} have expired", show(at))
        });
    }

    /// Checks what the controller has changed since `before`.
    pub(super) fn judge_decisions(&mut self, before: &Image) {
        let after = self.catalog.image.clone();
        for topic in after.topics() {
            let known = before.topic_by_id(topic.id);
            for (index, new) in topic.partitions.iter() {
                let old = known.and_then(|it| it.partition(*index));
                if old.is_none_or(|old| old.partition_epoch != new.partition_epoch) {
                    let at = topic.id_of(*index);
                    self.judge_step(None, at, true, |it, environment| {
                        it.partitions
                            .entry(at)
                            .or_default()
                            .decided(new, environment)
                    });
                }
            }
        }
    }

    /// Without a node, it is a step of the controller.
    fn judge_step(
        &mut self,
        node: Option<BrokerId>,
        at: TopicPartition,
        has_own_disk: bool,
        step: impl FnOnce(&mut Specifications, Environment<'_>) -> Result<(), Refusal>,
    ) {
        if self.judge.violation.is_some() || self.judge.is_suspended {
            return;
        }
        let cluster = usize::from(!has_own_disk);
        let mut specifications = std::mem::take(&mut self.specifications[cluster]);
        // The catalog has only the decisions of the real cluster.
        let result = step(&mut specifications, &mut |fault| {
            let is_possible = self.is_possible(fault, node, at)
                || (!has_own_disk && fault == Fault::HideDecision);
            if is_possible {
                *self
                    .exercised
                    .entry(FAULT_STEPS[fault as usize])
                    .or_default() += 1;
            }
            is_possible
        });
        self.specifications[cluster] = specifications;
        let id = if at == METADATA { QUORUM } else { REPLICATION };
        self.judge.check(id, result.is_ok(), || {
            let _about = about::partition(at);
            let place = node.map_or("the controller".to_owned(), |it| format!("node {}", it.0));
            format!(
                "{} on {place}: {}",
                show(at),
                result.expect_err("it has failed")
            )
        });
    }
}
