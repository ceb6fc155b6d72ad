//! The graph of operators while the DSL builds it. [`plan`] checks it and divides it into
//! subtopologies.

pub(crate) mod flow;
mod lineage;
mod partitioning;
mod picture;
pub(crate) mod place;
pub(crate) mod plan;
pub(crate) mod port;
pub(crate) mod promised;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::sync::Arc;

use bytes::Bytes;
use client::{ConsumerRecord, Str};

use self::flow::Timing;
use self::place::Demand;
use crate::error::{BuildError, Fault, Flow};
use crate::partitioner::Partitioner;
use crate::state::StoreId;
use crate::state::history::LateHistory;
use crate::state::layout::Layout;
use crate::state::spec::StoreSpec;
use crate::task::work::Cx;

#[derive(Default)]
pub(crate) struct Graph {
    pub application: String,
    pub nodes: Vec<Node>,
    pub stores: Vec<StoreSpec>,
    pub slots: Vec<Slot>,
    /// Sets of source nodes whose topics must have equal keys in the same partition.
    pub copartitions: Vec<Vec<NodeId>>,
    pub punctuators: Vec<Punctuator>,
    pub clocks: Vec<Clock>,
    pub caches: Vec<Cache>,
    /// See [`Place::with_history`](place::Place::with_history).
    pub histories: Vec<(NodeId, String, LateHistory)>,
    /// The stores that may lose their state.
    pub discarded: Vec<String>,
    /// The nodes that depend on time or order, and all before them.
    pub timed: BTreeSet<NodeId>,
    /// See [`Plan::why_lag_decides`](plan::Plan::why_lag_decides).
    pub why_lag_decides: Option<String>,
    /// The nodes that get, through a topic, results that were kept back for changed timestamps.
    pub behind_retimed_keeper: BTreeSet<NodeId>,
    /// The topics whose keys are not partitioned as Java does it by default.
    pub partitioners: BTreeMap<String, Partitioner>,
    /// The numbers of partitions that the user has chosen, by the name of the repartition.
    pub partitions: BTreeMap<String, i32>,
    /// The user's settings for changelogs, by the name of the store.
    pub changelog_settings: BTreeMap<String, BTreeMap<String, String>>,
    /// The stores whose entries expire.
    pub expiries: Vec<crate::dsl::expiry::Declared>,
    /// The limit of each `map_async`.
    pub call_limits: Vec<usize>,
    /// The first mistake.
    pub error: Option<BuildError>,
    claimed: BTreeSet<(&'static str, String)>,
}

pub(crate) type NodeId = usize;

/// An operator.
pub(crate) struct Node {
    pub name: Arc<str>,
    pub kind: &'static str,
    pub parents: Vec<NodeId>,
    /// The tables in which it looks up keys.
    pub tables: Vec<NodeId>,
    pub stores: Vec<StoreId>,
    pub source: Option<(Topic, Reader)>,
    pub sink: Option<Topic>,
    /// For a source, the sinks that write its topic.
    pub writers: Vec<NodeId>,
    /// Whether its final results depend on the order of its records.
    pub needs_order: bool,
    /// How a source reads a topic of the user.
    pub reading: Option<Reading>,
    /// For an operator that can change timestamps. It is raised if the operator does so on behalf
    /// of the source before it.
    pub retiming: Option<Demand>,
}

pub(crate) struct Reading {
    pub starts_at_end: bool,
    /// Whether the time of a record comes from its key and value.
    pub has_own_time: bool,
    /// Whether an operator relies on the partition of the keys.
    pub is_keyed: bool,
    /// Whether an operator would keep a key twice if it were in two partitions.
    pub is_grouped: bool,
    /// The part of a key that chooses the partition, if that is not all of it.
    pub partial_key: Box<dyn Fn(&Bytes) -> Option<Bytes> + Send + Sync>,
}

#[derive(Clone)]
pub(crate) struct Topic {
    pub name: Str,
    pub is_internal: bool,
}

pub(crate) type Reader = Box<dyn Fn(&mut Cx<'_>, &ConsumerRecord) -> Flow + Send + Sync>;
pub(crate) type Timed = Box<dyn Fn(&mut Cx<'_>, i64) -> Flow + Send + Sync>;

#[derive(Clone, Copy)]
pub(crate) struct SlotId(pub usize);

/// A number that each task keeps for an operator, and commits in the metadata of its offsets.
pub(crate) struct Slot {
    pub name: String,
    pub node: NodeId,
    pub initial: i64,
    /// Chooses between two committed values.
    pub merge: fn(i64, i64) -> i64,
    /// For a number that must not change between deployments: the store, and what a value means.
    pub fixed: Option<(StoreId, fn(i64) -> String)>,
    /// For a time: how far it is behind the largest timestamp in these stores.
    pub time: Option<(i64, Vec<StoreId>)>,
    /// Whether it is the `seen` or the `shifted` of a clock. Those are committed only if they matter.
    pub is_optional: bool,
}

/// The time of an operator. It follows the timestamps of its records as far as the task allows.
pub(crate) struct Clock {
    pub node: NodeId,
    /// The operators whose records advance it: its own, and other processors with the same store.
    pub observers: Vec<NodeId>,
    /// The time is this slot plus `lag`.
    pub slot: SlotId,
    pub lag: i64,
    /// The time that the operator would have if nothing held it back.
    pub seen: SlotId,
    /// Is 1 once it has seen a timestamp that an operator has changed.
    pub shifted: SlotId,
    /// Whether its records can have other timestamps than the inputs of the application.
    pub is_retimed: bool,
    pub follows_idle: bool,
    pub timing: Timing,
    /// Whether it follows its lanes also without a record.
    pub is_timer: bool,
    /// Raises the time towards its argument, and emits what closes. It stops early, but after some
    /// progress, if more than [`CLOSED_MAX`] entries would close.
    pub advance: Timed,
    pub keeper: Option<Keeper>,
}

/// How an operator keeps results back until its clock reaches their deadline.
pub(crate) struct Keeper {
    /// The nodes that pass those results on.
    pub results: Vec<NodeId>,
    /// The time of the lanes at which a result is emitted is at most this far after its timestamp.
    pub delay: i64,
    /// Whether a record can still change a result whose deadline is its timestamp.
    pub is_inclusive: bool,
    /// Whether it is a timer even if no later operator waits for its results.
    pub is_always_timer: bool,
    /// The first deadline that a record with this timestamp can add.
    pub due_of: Box<dyn Fn(i64) -> i64 + Send + Sync>,
    /// The first deadline in the stores.
    pub first_due: Box<dyn Fn(&Cx<'_>) -> Result<Option<i64>, Fault> + Send + Sync>,
}

/// The operator of a cache. A task keeps the updates.
pub(crate) struct Cache {
    pub node: NodeId,
    /// Whether a later operator depends on time or order, so that commits must not decide what it gets.
    pub passes_all: bool,
}

#[derive(Clone, Copy)]
pub(crate) struct ClockId {
    pub index: usize,
    pub seen: SlotId,
}

/// About so many results are emitted at once when a clock catches up.
pub(crate) const CLOSED_MAX: usize = 1024;

impl Clock {
    pub fn time(&self, slots: &[i64]) -> i64 {
        slots[self.slot.0].saturating_add(self.lag).max(-1)
    }

    /// How far the lanes must be past a deadline before no record can change its results.
    pub fn margin(&self) -> i64 {
        self.keeper
            .as_ref()
            .is_some_and(|it| it.is_inclusive)
            .into()
    }
}

pub(crate) struct Punctuator {
    pub node: NodeId,
    pub interval: i64,
    /// The stream time at which it runs next. `None` if it goes by the wall clock.
    pub due: Option<SlotId>,
    pub timing: Timing,
    pub run: Timed,
}

const TOPIC_BYTES_MAX: usize = 249;

pub(crate) fn is_topic_name(name: &str) -> bool {
    let is_legal = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    (1..=TOPIC_BYTES_MAX).contains(&name.len()) && name.chars().all(is_legal)
}

impl Graph {
    pub fn new(application: &str) -> Graph {
        let mut graph = Graph {
            application: application.to_owned(),
            ..Graph::default()
        };
        graph.check_name(application, application);
        graph
    }

    pub fn fail(&mut self, operator: &str, why: impl Display) {
        self.error.get_or_insert_with(|| BuildError {
            operator: operator.to_owned(),
            why: why.to_string(),
        });
    }

    /// An operator without a name is called after its kind and its number.
    pub fn add_node(
        &mut self,
        kind: &'static str,
        name: Option<&str>,
        parents: Vec<NodeId>,
    ) -> NodeId {
        let id = self.nodes.len();
        self.nodes.push(Node {
            name: name.map_or_else(|| format!("{kind}-{id}").into(), Arc::from),
            kind,
            parents,
            tables: Vec::new(),
            stores: Vec::new(),
            source: None,
            sink: None,
            writers: Vec::new(),
            needs_order: false,
            reading: None,
            retiming: None,
        });
        id
    }

    pub fn add_store(&mut self, name: &str, layout: Layout) -> StoreId {
        self.claim(name, "store", name);
        let id = StoreId(self.stores.len());
        let topic = self.internal_topic(name, &format!("{name}-changelog")).name;
        self.stores.push(StoreSpec {
            id,
            name: name.to_owned(),
            topic,
            subtopology: None,
            layout,
            clock: None,
            check: None,
            partitioner: Partitioner::default(),
            is_placed: false,
        });
        id
    }

    pub fn add_slot(&mut self, node: NodeId, name: String, initial: i64) -> SlotId {
        self.slots.push(Slot {
            name,
            node,
            initial,
            merge: i64::max,
            fixed: None,
            time: None,
            is_optional: false,
        });
        SlotId(self.slots.len() - 1)
    }

    /// Notes that `slot` is `lag` behind the largest timestamp in `stores`.
    pub fn mark_time(&mut self, slot: SlotId, lag: i64, stores: &[StoreId]) {
        self.slots[slot.0].time = Some((lag, stores.to_vec()));
    }

    pub fn set_partitioner(&mut self, operator: &str, topic: &str, partitioner: Partitioner) {
        let before = self
            .partitioners
            .insert(topic.to_owned(), partitioner.clone());
        if let Some(before) = before.filter(|before| *before != partitioner) {
            self.fail(operator, format_args!(
                "the topic `{topic}` has the partitioners {before:?} and {partitioner:?}. Use the same one wherever it is read or written"
            ));
        }
    }

    /// Names a topic of this application, and makes sure that nothing else has that name.
    pub fn internal_topic(&mut self, operator: &str, suffix: &str) -> Topic {
        let name = format!("{}-{suffix}", self.application);
        self.check_name(operator, operator);
        self.check_name(operator, &name);
        self.claim(operator, "internal topic", &name);
        Topic {
            name: name.into(),
            is_internal: true,
        }
    }

    /// The node that reads a topic.
    pub fn source(&self, topic: &str) -> Option<&Node> {
        let reads = |node: &&Node| node.source.as_ref().is_some_and(|(it, _)| it.name == topic);
        self.nodes.iter().find(reads)
    }

    pub fn is_internal(&self, topic: &str) -> bool {
        self.claimed.contains(&("internal topic", topic.to_owned()))
    }

    pub fn claim(&mut self, operator: &str, what: &'static str, name: &str) {
        if !self.claimed.insert((what, name.to_owned())) {
            self.fail(
                operator,
                format_args!("the {what} `{name}` exists already. Give this operator another name"),
            );
        }
    }

    pub fn claim_source(&mut self, operator: &str, topic: &str) {
        self.check_name(operator, topic);
        if !self.claimed.insert(("source", topic.to_owned())) {
            self.fail(operator, format_args!("the topic `{topic}` is read twice. Read it once, and use that stream or table twice"));
        }
    }

    pub fn check_name(&mut self, operator: &str, name: &str) {
        if !is_topic_name(name) {
            self.fail(operator, format_args!(
                "`{name}` cannot be in the name of a topic. Use 1 to {TOPIC_BYTES_MAX} letters, digits, `.`, `_` and `-`"
            ));
        }
    }
}
