//! What the operator and the applications have seen, and what they tell each other.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use client::{Client, Isolation, TopicPartition};
use env::{Entropy, Env};
use metadata::Image;
use metadata::links::{ItemKind, ItemState, Linked, Phase};
use protocol::Str;
use rand_core::Rng;
use world::SimEnv;

use crate::Plan;
use crate::applications::AUDIT;
use crate::sites::Side;

#[derive(Clone, Default)]
pub(crate) struct Shared(Arc<Mutex<Board>>);

impl Shared {
    pub fn lock(&self) -> MutexGuard<'_, Board> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// How far the operator is. Each application moves at one of these.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stage {
    #[default]
    Copying,
    Forwarding,
    Switching,
    Switched,
    /// Nobody writes any more.
    Quiet,
}

/// A fault that is part of the ending.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Blow {
    CutSites,
    JoinSites,
    KillSource,
    ReviveSource,
    RestartSourceWithoutPower,
    SnapshotSource,
    RestoreSource,
}

/// What has become of a record. Each has a value of its own.
#[derive(Clone, Debug)]
pub(crate) struct Sent {
    pub side: Side,
    pub at: TopicPartition,
    pub key: u64,
    pub is_idempotent: bool,
    /// It was acknowledged, and its transaction was committed.
    pub offset: Option<i64>,
    pub is_aborted: bool,
}

#[derive(Default)]
pub(crate) struct Board {
    pub stage: Stage,
    /// What the operator waits for.
    pub waits_for: String,
    pub blow: Option<Blow>,
    pub is_done: bool,
    pub violation: Option<(&'static str, String)>,
    pub writers: usize,
    /// By value.
    pub sent: Vec<Sent>,
    /// The values that the group `audit` has read, and for each partition the first offset that it read at the target.
    pub audited: BTreeSet<usize>,
    pub audited_from: BTreeMap<i32, i64>,
    /// The values that the group `copier` has read.
    pub copied: BTreeSet<usize>,
    /// What `audit` has committed at the source: before it was sealed, and at all.
    pub audit_commits: [BTreeMap<i32, i64>; 2],
    /// The newest metadata of the target, and their offset.
    pub linked: BTreeMap<TopicPartition, Linked>,
    pub audit: Option<ItemState>,
    pub groups: usize,
    offset: i64,
    pub drills: crate::drills::Notes,
    /// A topic has entered a phase since the faults last looked.
    pub has_new_phase: bool,
}

impl Board {
    pub fn is_over(&self) -> bool {
        self.is_done || self.violation.is_some()
    }

    /// A node of the target has got new metadata.
    pub fn see(&mut self, image: &Image) {
        if image.position().0.0 <= self.offset {
            return;
        }
        self.offset = image.position().0.0;
        let audit = image
            .links()
            .item(ItemKind::Group, &Str::from_static(AUDIT));
        self.groups = (image.links().all())
            .flat_map(|it| image.links().items_of(it.id, ItemKind::Group))
            .count();
        self.audit = audit.map(|(_, it)| it);
        for (topic, _) in image
            .links()
            .all()
            .flat_map(|it| image.topics_of_link(it.id))
        {
            for (id, linked) in topic.linked_partitions() {
                let (at, phase) = (
                    TopicPartition::new(topic.name.clone(), id.partition.0),
                    linked.topic.phase,
                );
                let before = self
                    .linked
                    .insert(at.clone(), linked.clone())
                    .map_or(Phase::Copying, |it| it.topic.phase);
                self.has_new_phase |= before != phase;
                if before.is_switched() && before != phase {
                    self.violation =
                        Some(("LK4", format!("{at} was {before:?}, and is {phase:?}")));
                }
            }
        }
    }
}

/// The operator, or an application. Its node suffers no fault.
#[derive(Clone)]
pub(crate) struct User {
    pub env: SimEnv,
    pub plan: Plan,
    pub board: Shared,
}

impl User {
    pub fn client(&self, side: Side) -> Client<SimEnv> {
        self.client_with(side, |_| {})
    }

    pub fn client_with(
        &self,
        side: Side,
        change: impl FnOnce(&mut client::Config),
    ) -> Client<SimEnv> {
        let mut config = client::Config::new(&side.address(&self.plan)).expect("a valid address");
        config.client = config.client.timeout(Duration::from_secs(4));
        config.producer.delivery_timeout = Duration::from_secs(8);
        config.transaction.timeout = Duration::from_secs(6);
        config.consumer.isolation = Isolation::ReadCommitted;
        config.group.session_timeout = Duration::from_secs(4);
        config.group.heartbeat_interval = Duration::from_secs(1);
        change(&mut config);
        Client::with_config(&self.env, config)
    }

    /// Draws numbers below a bound.
    pub fn dice(&self, label: &'static str, id: u64) -> impl FnMut(u64) -> u64 + Send + use<> {
        let mut rng = self.env.entropy().stream(label, id);
        move |bound| rng.next_u64() % bound
    }

    pub async fn sleep(&self, ms: u64) {
        flow::wait::pause(&self.env, ms as i64).await;
    }

    pub fn stage(&self) -> Stage {
        self.board.lock().stage
    }

    pub async fn until(&self, is_wanted: impl Fn(&Board) -> bool) {
        while !is_wanted(&self.board.lock()) {
            self.sleep(100).await;
        }
    }
}
