//! The state of all checks. Clients and nodes report events here, and each is checked at once.

mod absences;
mod coordinators;
mod damaged_leaders;
mod disks;
mod min_isr;
mod node_events;
mod nodes;
mod old_disks;
mod operations;
mod readers;
pub mod steps;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use types::{BrokerId, PartitionIndex, TopicPartition, Uuid};

use self::nodes::Node;
pub use self::nodes::{METADATA, Redundancy};
pub use self::readers::{Answer, Asked, Audit, Got, stamps_of};
use crate::damage::{Damage, Hidden, Marks};
use crate::oracles::admin::Topics;
use crate::oracles::catalog::Catalog;
use crate::oracles::elections::Elections;
use crate::oracles::group::Groups;
use crate::oracles::ledger::{Ledger, Promise};
use crate::oracles::producer::ProducerIds;
use crate::oracles::reads::Reads;
use crate::oracles::replicas::Register;
use crate::oracles::table::Rows;
use crate::oracles::teams::Teams;
use crate::oracles::{Judge, Violation};
use crate::payload::Stamp;

/// A topic to which the load writes.
#[derive(Clone, Debug)]
pub struct TopicFacts {
    /// The name.
    pub name: String,
    /// The topic id.
    pub id: Uuid,
    /// The number of partitions.
    pub partitions: i32,
    /// Whether records are synced before they are acknowledged with `acks=all`.
    pub synced: bool,
    /// Whether records can be deleted by size or age.
    pub retention: bool,
}

/// The state of all checks.
#[derive(Debug, Default)]
pub struct Inner {
    absences: absences::Absences,
    /// The counts and the first violation.
    pub judge: Judge,
    /// All written records.
    pub ledger: Ledger,
    /// The replicas of each partition.
    pub registers: BTreeMap<TopicPartition, Register>,
    /// How many copies the cluster keeps.
    pub redundancy: Redundancy,
    /// Leaders that were replaced.
    pub elections: Elections,
    pub(crate) forward: crate::oracles::forward::Forward,
    pub(crate) minority: crate::oracles::minority::Minority,
    /// `None` until the run waits for the nodes to rest.
    pub(crate) rest: Option<crate::watch::rest::Rest>,
    /// The end of the newest batch whose producer has expired.
    pub(crate) expired_ends: BTreeMap<TopicPartition, i64>,
    /// What consumers have read.
    pub reads: Reads,
    /// Classic groups.
    pub groups: Groups,
    /// Groups of our own consumer.
    pub teams: Teams,
    /// The offsets of groups without members.
    pub(crate) accounts: crate::oracles::accounts::Accounts,
    /// What clients have deleted, and how old the batches are that retention can delete.
    pub(crate) retained: crate::oracles::retained::Retained,
    /// What the clients of the pipeline did and saw.
    pub journal: crate::oracles::journal::Journal,
    /// What the clients of the queue did and saw.
    pub queue: crate::oracles::queue::Queue,
    /// Topics of admin clients.
    pub admin: Topics,
    /// The run ends soon after its events differ from these.
    pub expected: Option<world::Fingerprint>,
    /// Whether the run gives up early on clients that do not finish.
    pub is_impatient: bool,
    /// The node whose disk is the only one that was not destroyed. An operator may have to elect it,
    /// and nothing may be lost.
    pub survivor: Option<BrokerId>,
    /// Partitions for which the operator has asked for that election, until they have a leader.
    meant_for_survivor: BTreeSet<TopicPartition>,
    /// The committed metadata. It stays behind if the only copy is damaged.
    pub catalog: Catalog,
    /// The bucket, if the nodes have one.
    pub(crate) tiers: Option<crate::oracles::bucket::Tiers>,
    /// The tables, by topic.
    pub tables: BTreeMap<String, Rows>,
    /// Notified when a record with `acks=1` is acknowledged, and consumers must see it at once.
    pub written: Arc<tokio::sync::Notify>,
    /// The assigned producer ids.
    pub producer_ids: ProducerIds,
    /// Of the cluster, and of a single node while it has a borrowed disk.
    specifications: [steps::Specifications; 2],
    coordinators: coordinators::Written,
    effects: operations::Effects,
    /// `None` in a test with its own clients, which can do anything.
    pub(crate) scenario: Option<Arc<crate::scenario::Scenario>>,
    /// The latest time that the wall clock of any node has shown.
    pub(crate) wall_ms_max: i64,
    pub(crate) clock_jumps: crate::oracles::clock_jumps::ClockJumps,
    pub(crate) topics: BTreeMap<Uuid, TopicFacts>,
    by_name: BTreeMap<String, Uuid>,
    pub(crate) deleted_before: BTreeMap<TopicPartition, i64>,
    faulty: BTreeMap<TopicPartition, Vec<(i64, i64)>>,
    nodes: BTreeMap<BrokerId, Node>,
    damaged_leaders: damaged_leaders::Replicas,
    old_disks: old_disks::OldDisks,
    /// Partitions that the operator has tried to move.
    moved: BTreeSet<TopicPartition>,
    /// The replicas that some controller has taken from their nodes.
    removed: BTreeSet<(BrokerId, TopicPartition)>,
    /// The moved partitions by name: the topic can have been created again when the request arrives.
    moved_names: BTreeSet<(String, i32)>,
    /// Partitions for which an unclean election was requested.
    unclean: BTreeSet<TopicPartition>,
    /// Partitions whose last eligible replica was damaged. A replica repairs itself only from a leader.
    unrepairable: BTreeSet<TopicPartition>,
    /// Partitions that have had a replica offline, other than the fragile one. Also those that a cancelled
    /// reassignment has left with too few replicas in sync.
    degraded: BTreeSet<TopicPartition>,
    /// The only node whose disk can be damaged, and its damage so far.
    fragile: Option<BrokerId>,
    damage: Damage,
    /// Clients that have yet to see the cluster work again after the last fault.
    recovering: BTreeSet<String>,
    pub(crate) exercised: BTreeMap<&'static str, u64>,
    /// Unfinished clients with their last errors.
    unfinished: BTreeMap<String, String>,
    /// What each client needs to finish.
    needs: BTreeMap<String, Needs>,
    draining: bool,
}

impl Inner {
    /// The damage of a partition that clients may notice.
    pub fn harmed(&mut self, at: TopicPartition) -> Marks {
        let marks = self.damage_of(at);
        self.noticeable(marks, self.unrepairable.contains(&at))
    }

    /// Other copies make up for all damage that a node can detect.
    fn noticeable(&self, marks: Marks, is_last_copy: bool) -> Marks {
        if self.redundancy.covers_damage && !is_last_copy && marks.hides == Hidden::Nothing {
            Marks::default()
        } else {
            marks
        }
    }

    /// The damage of the fragile node's replica. For a topic whose name is not known, all
    /// damage counts.
    fn damage_of(&mut self, at: TopicPartition) -> Marks {
        self.damage.refresh();
        match self.topics.get(&at.topic_id) {
            Some(topic) => self.damage.of(&topic.name, at.partition.0),
            None if at == METADATA => self.damage.of_metadata(),
            None => match self.catalog.name(at.topic_id) {
                Some(name) => self.damage.of(name, at.partition.0),
                None => self.damage.of_all(),
            },
        }
    }

    /// The end of the records that clients have read or got acknowledged.
    #[must_use]
    pub fn known_end(&self, at: &TopicPartition) -> Option<i64> {
        let read = self.reads.last_read(at);
        let acked = self.ledger.last_acked(at);
        read.max(acked).map(|last| last + 1)
    }

    /// The damage of the log directory itself so far.
    pub fn harmed_whole(&mut self) -> Marks {
        self.damage.refresh();
        self.damage.of_whole()
    }

    /// The damage of the metadata log so far.
    pub fn harmed_metadata(&mut self) -> Marks {
        self.damage.refresh();
        self.noticeable(self.damage.of_metadata(), false)
    }

    /// The damage of the topic with committed offsets so far.
    pub fn harmed_groups(&mut self) -> Marks {
        self.damage.refresh();
        // With its last write, the only voter can lose the creation of the topic.
        let holds_groups = |name: &str| name == metadata::names::OFFSETS_TOPIC;
        if self.has_lost_in(holds_groups) || self.ledger.has_lost(&METADATA) {
            return Marks {
                any: true,
                hides: Hidden::Anything,
            };
        }
        self.noticeable(
            self.damage.of_groups(),
            self.unrepairable
                .iter()
                .any(|at| self.is_in(*at, holds_groups)),
        )
    }

    /// Whether there is damage that no other copy makes up for.
    pub fn has_lasting_damage(&mut self) -> bool {
        self.damage.refresh();
        self.noticeable(self.damage.of_all(), !self.unrepairable.is_empty())
            .any
    }

    /// Whether a topic that is not of the load has lost records, or has such damage.
    pub(crate) fn is_harmed_beside_load(&mut self) -> bool {
        self.damage.refresh();
        // Damage can hit a topic of the load before its creation is confirmed.
        let planned = || self.scenario.iter().flat_map(|it| &it.topics);
        let is_load =
            |name: &str| self.by_name.contains_key(name) || planned().any(|it| it.name == name);
        let marks = self.damage.of_topics(|name| !is_load(name));
        let is_last_copy = self
            .unrepairable
            .iter()
            .any(|at| !self.topics.contains_key(&at.topic_id));
        self.has_lost_compacted_records()
            || self.noticeable(marks, is_last_copy).any
            || self.noticeable(self.damage.of_metadata(), is_last_copy).any
    }

    /// Whether the client may never finish, because something that it needs is damaged.
    fn is_excused(&mut self, client: &str) -> bool {
        if !self.has_lasting_damage() {
            return false;
        }
        let needs = self.needs.get(client).cloned().unwrap_or_default();
        match needs {
            Needs::Everything => self.damage.of_all().any,
            Needs::AllButLoad => self.is_harmed_beside_load(),
            Needs::Metadata => self.damage.of_metadata().any,
            Needs::Topic(topic) => {
                self.damage.of_metadata().any || self.damage.of_topic(&topic).any
            }
            Needs::GroupsAnd(topic) => {
                self.damage.of_metadata().any
                    || self.damage.of_groups().any
                    || self.damage.of_topic(&topic).any
            }
        }
    }

    /// Whether records of a partition can be missing although nobody deleted them.
    pub(crate) fn may_have_gone(&mut self, at: TopicPartition) -> bool {
        let harmed = self.harmed(at);
        let retention = (self.topics.get(&at.topic_id)).is_none_or(|topic| topic.retention);
        harmed.any || retention
    }

    /// Whether at least `count` topics of the load exist.
    #[must_use]
    pub fn topics_are_there(&self, count: usize) -> bool {
        self.topics.len() >= count
    }
}

/// What a client needs to finish.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Needs {
    /// Everything.
    #[default]
    Everything,
    /// Everything but the topics of the load.
    AllButLoad,
    /// The metadata log.
    Metadata,
    /// A topic of the load.
    Topic(String),
    /// A topic of the load, and the topic with committed offsets.
    GroupsAnd(String),
}

/// A handle to the state of all checks. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct History {
    inner: Arc<Mutex<Inner>>,
}

impl History {
    /// Locks the state. Do not hold the lock across an await.
    pub fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The bucket, if the nodes have one.
    #[must_use]
    pub fn bucket(&self) -> Option<world::objects::Bucket> {
        self.lock().tiers.as_ref().map(|it| it.bucket.clone())
    }

    /// The first violation.
    #[must_use]
    pub fn violation(&self) -> Option<Violation> {
        self.lock().judge.violation.clone()
    }

    /// Reports a violation.
    pub fn violated(&self, invariant: &'static str, detail: String) {
        self.lock().judge.check(invariant, false, || detail);
    }

    /// Checks an invariant. `detail` is called only if it is broken.
    pub fn judge(&self, invariant: &'static str, holds: bool, detail: impl FnOnce() -> String) {
        self.lock().judge.check(invariant, holds, detail);
    }

    /// Counts a fault or another event.
    pub fn exercised(&self, what: &'static str) {
        *self.lock().exercised.entry(what).or_default() += 1;
    }

    /// How often something occurred so far.
    #[must_use]
    pub fn count_of(&self, what: &str) -> u64 {
        self.lock().exercised.get(what).copied().unwrap_or(0)
    }

    /// How often everything occurred.
    #[must_use]
    pub fn exercises(&self) -> BTreeMap<&'static str, u64> {
        self.lock().exercised.clone()
    }

    /// The time of the broker's wall clock. It must be reported often, and before and after each
    /// jump.
    pub fn broker_wall(&self, wall_ms: i64) {
        let mut inner = self.lock();
        inner.wall_ms_max = inner.wall_ms_max.max(wall_ms);
        inner.groups.wall(wall_ms);
    }

    /// Committed offsets may expire after `retention_ms`.
    pub fn offsets_expire_after(&self, retention_ms: i64) {
        self.lock().groups.expire_after(retention_ms);
    }

    /// Whether clients should finish.
    #[must_use]
    pub fn is_draining(&self) -> bool {
        self.lock().draining
    }

    /// Tells clients to finish.
    pub fn drain(&self) {
        self.lock().draining = true;
    }

    /// Adds a client.
    pub fn register(&self, client: &str) {
        self.lock()
            .unfinished
            .insert(client.to_owned(), String::new());
    }

    /// Sets what a client needs to finish. The default is everything.
    pub fn needs(&self, client: &str, needs: Needs) {
        self.lock().needs.insert(client.to_owned(), needs);
    }

    /// A client has finished.
    pub fn finish(&self, client: &str) {
        self.lock().unfinished.remove(client);
    }

    /// After the last fault, the client must soon report [`History::recovered`].
    pub fn await_recovery(&self, client: &str) {
        self.lock().recovering.insert(client.to_owned());
    }

    /// The cluster works for this client. It counts only after the last fault.
    pub fn recovered(&self, client: &str) {
        let mut inner = self.lock();
        if inner.draining {
            inner.recovering.remove(client);
        }
    }

    /// The clients for which the cluster does not work again yet, with their last errors.
    #[must_use]
    pub fn recovering(&self) -> Vec<String> {
        let late = self.late();
        let inner = self.lock();
        let late = late
            .iter()
            .filter(|client| inner.recovering.contains(*client));
        late.map(|client| format!("{client} ({})", inner.unfinished[client]))
            .collect()
    }

    /// Names the clients that wait for the recovery as subjects, or else all that are late.
    pub(crate) fn about_waiting_clients(&self) -> Vec<crate::oracles::about::Guard> {
        let (late, inner) = (self.late(), self.lock());
        let waits = |it: &&String| inner.recovering.is_empty() || inner.recovering.contains(*it);
        let waiting = late.iter().filter(waits);
        waiting
            .map(|it| crate::oracles::about::client(it))
            .collect()
    }

    /// Sets the last error of a client.
    pub fn met(&self, client: &str, error: &dyn std::fmt::Display) {
        if let Some(last) = self.lock().unfinished.get_mut(client) {
            *last = error.to_string();
        }
    }

    /// The unfinished clients.
    #[must_use]
    pub fn unfinished(&self) -> Vec<String> {
        self.lock().unfinished.keys().cloned().collect()
    }

    /// The unfinished clients whose needs were never damaged.
    #[must_use]
    pub fn late(&self) -> Vec<String> {
        let mut inner = self.lock();
        let all: Vec<String> = inner.unfinished.keys().cloned().collect();
        all.into_iter()
            .filter(|client| !inner.is_excused(client))
            .collect()
    }

    /// The unfinished clients with their last errors.
    #[must_use]
    pub fn unfinished_because(&self) -> Vec<String> {
        let inner = self.lock();
        let each = inner.unfinished.iter();
        each.map(|(client, error)| format!("{client} ({error})"))
            .collect()
    }

    /// A topic for the load was created.
    pub fn topic_created(&self, facts: TopicFacts) {
        let mut inner = self.lock();
        inner.by_name.insert(facts.name.clone(), facts.id);
        inner.topics.insert(facts.id, facts);
    }

    /// The topic with this name, if it exists.
    #[must_use]
    pub fn topic(&self, name: &str) -> Option<TopicFacts> {
        let inner = self.lock();
        inner.topics.get(inner.by_name.get(name)?).cloned()
    }

    /// The topics to read back at the end.
    #[must_use]
    pub fn topics(&self) -> Vec<TopicFacts> {
        self.lock().topics.values().cloned().collect()
    }

    /// Records before `offset` can be deleted from now on.
    pub fn deleting_records(&self, at: TopicPartition, offset: i64) {
        let mut inner = self.lock();
        let known = inner.deleted_before.entry(at).or_insert(0);
        *known = (*known).max(offset);
    }

    /// Whether a record may be missing because a client requested its deletion.
    #[must_use]
    pub fn may_be_deleted(&self, at: TopicPartition, offset: i64) -> bool {
        let inner = self.lock();
        inner.deleted_before.get(&at).is_some_and(|to| offset < *to)
    }

    /// A record was acknowledged.
    pub fn acked(&self, at: TopicPartition, offset: i64, stamp: Stamp, all: bool) {
        let mut inner = self.lock();
        let inner = &mut *inner;
        if inner.ledger.has_lost(&METADATA) {
            // The disk of the only voter has lost its last write in silence. If that was a block of
            // producer ids, two producers share an id, and a batch of one passes for a retry of the other.
            return;
        }
        let promise = if all {
            Promise::Committed
        } else {
            Promise::Written
        };
        inner
            .ledger
            .acked(at, offset, stamp, promise, &mut inner.judge);
        if !all && inner.shows_written_records(at) {
            inner.written.notify_waiters();
        }
    }
}

/// The partition with this topic id and index.
#[must_use]
pub fn partition_of(id: Uuid, partition: i32) -> TopicPartition {
    TopicPartition {
        topic_id: id,
        partition: PartitionIndex(partition),
    }
}
