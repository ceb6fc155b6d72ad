//! Where the records of an operator come from, also through topics.

use std::collections::{BTreeMap, BTreeSet};

use super::{Graph, NodeId};

/// What a walk against the flow of records follows besides the parents.
#[derive(Clone, Copy)]
pub(crate) struct Edges {
    lookups: bool,
    topics: bool,
    /// The final results of windows do not depend on the order of their records.
    final_results: bool,
}

impl Edges {
    pub const ALL: Edges = Edges {
        lookups: true,
        topics: true,
        final_results: true,
    };
    pub const TASK: Edges = Edges {
        topics: false,
        ..Edges::ALL
    };
    pub const ORDER: Edges = Edges {
        final_results: false,
        ..Edges::ALL
    };
    /// The result of a lookup has the timestamp of its stream's record.
    const TIMESTAMPS: Edges = Edges {
        lookups: false,
        ..Edges::ALL
    };
    const PARENTS: Edges = Edges {
        topics: false,
        ..Edges::TIMESTAMPS
    };
}

/// Operators without state, which may run twice for a record.
const REPEATABLE: [&str; 11] = [
    "filter",
    "inspect",
    "map",
    "try_map",
    "flat_map",
    "map_values",
    "try_map_values",
    "flat_map_values",
    "select_key",
    "drop_null_keys",
    "drop_null_values",
];

impl Graph {
    /// Connects the sinks and the sources of the user's topics, unless that makes a cycle.
    pub(super) fn connect_topics(&mut self) {
        for sink in 0..self.nodes.len() {
            let topic = self.nodes[sink].sink.as_ref().filter(|it| !it.is_internal);
            let reads = |it: &super::Node| Some(it.source.as_ref()?.0.name == topic?.name);
            let source = self.nodes.iter().position(|it| reads(it) == Some(true));
            if let Some(source) = source.filter(|it| !self.before(sink, Edges::ALL).contains(it)) {
                self.nodes[source].writers.push(sink);
            }
        }
    }

    /// Lets a source take its time from a `with_timestamp` that gets all its records first.
    pub(super) fn promote_timestamps(&mut self) {
        for source in 0..self.nodes.len() {
            let only_child = |id: &NodeId| {
                let mut children =
                    (0..self.nodes.len()).filter(|it| self.nodes[*it].parents.contains(id));
                children.next().filter(|_| children.next().is_none())
            };
            let mut chain = std::iter::successors(only_child(&source), only_child);
            let next = chain.find(|it| !REPEATABLE.contains(&self.nodes[*it].kind));
            let next = next
                .map(|it| &self.nodes[it])
                .filter(|it| it.kind == "with_timestamp");
            let (retiming, node) = (
                next.and_then(|it| it.retiming.clone()),
                &mut self.nodes[source],
            );
            if let (Some(reading), Some(is_for_source)) = (&mut node.reading, retiming)
                && !reading.has_own_time
            {
                reading.has_own_time = true;
                is_for_source.raise();
            }
        }
    }

    /// The topic that a node reads, if its own records are written to that topic.
    pub(super) fn loop_through(&self, source: NodeId) -> Option<&str> {
        let (topic, _) = self.nodes[source].source.as_ref()?;
        let sinks = self.nodes.iter().filter_map(|it| it.sink.as_ref());
        let count = sinks.filter(|it| it.name == topic.name).count();
        (count > self.nodes[source].writers.len()).then_some(&topic.name)
    }

    /// The sinks of the topic that a node reads.
    pub fn writers_of(&self, source: NodeId) -> impl Iterator<Item = NodeId> {
        self.nodes[source].writers.iter().copied()
    }

    /// The source nodes of its own subtopology whose records reach a node.
    pub(super) fn sources_of(&self, node: NodeId) -> impl Iterator<Item = NodeId> {
        let before = self.before(node, Edges::PARENTS).into_iter();
        before.filter(|id| self.nodes[*id].source.is_some())
    }

    /// As [`Graph::sources_of`], with the sources of the tables in which it looks up keys.
    pub fn sources_before(&self, node: NodeId) -> impl Iterator<Item = NodeId> {
        let before = self.before(node, Edges::TASK).into_iter();
        before.filter(|id| self.nodes[*id].source.is_some())
    }

    /// A node, and all nodes whose records reach it.
    pub fn before(&self, node: NodeId, edges: Edges) -> BTreeSet<NodeId> {
        self.walk(node, edges, None)
    }

    /// Whether the records that reach `node` come to `other` only through a repartition.
    pub fn returns_to(&self, node: NodeId, other: NodeId) -> bool {
        let (direct, all) = (
            self.before(other, Edges::TASK),
            self.before(other, Edges::ALL),
        );
        let mut sources = self.sources_of(node);
        sources.any(|it| all.contains(&it) && !direct.contains(&it))
    }

    /// Whether the records that reach `node` through `other` also reach it in another way.
    pub(super) fn is_reached_around(&self, node: NodeId, other: NodeId) -> bool {
        let around = self.walk(node, Edges::TASK, Some(other));
        around.contains(&other) && self.sources_before(other).any(|it| around.contains(&it))
    }

    fn walk(&self, node: NodeId, edges: Edges, end: Option<NodeId>) -> BTreeSet<NodeId> {
        let (mut found, mut open) = (BTreeSet::new(), vec![node]);
        while let Some(id) = open.pop() {
            if found.insert(id) && Some(id) != end {
                open.extend(self.previous(id, edges));
            }
        }
        found
    }

    fn previous(&self, node: NodeId, edges: Edges) -> impl Iterator<Item = NodeId> {
        let node = &self.nodes[node];
        let parents =
            (node.parents.iter()).filter(move |_| edges.final_results || node.kind != "on_close");
        // The responses of a foreign-key join look up rows, but have their place in the order already.
        let tables = (node.tables.iter()).filter(move |_| edges.lookups && node.source.is_none());
        let writers = node.writers.iter().filter(move |_| edges.topics);
        parents.chain(tables).chain(writers).copied()
    }

    /// How long the operators before a node can keep a result back, together.
    pub(super) fn lag(&self, node: NodeId) -> i64 {
        self.lag_with(node, &mut BTreeMap::new())
    }

    fn lag_with(&self, node: NodeId, known: &mut BTreeMap<NodeId, i64>) -> i64 {
        if let Some(lag) = known.get(&node) {
            return *lag;
        }
        let lags = self.previous(node, Edges::TIMESTAMPS);
        let lags = lags.map(|it| self.lag_with(it, known).saturating_add(self.delay(it)));
        let lag = lags.max().unwrap_or(0);
        known.insert(node, lag);
        lag
    }

    fn delay(&self, node: NodeId) -> i64 {
        let mut keepers = self.clocks.iter().filter_map(|it| it.keeper.as_ref());
        let keeper = keepers.find(|it| it.results.contains(&node));
        keeper.map_or(0, |it| it.delay)
    }

    /// See [`Graph::behind_retimed_keeper`].
    pub(super) fn behind_retimed_keepers(&self) -> BTreeSet<NodeId> {
        let clocks = (self.clocks.iter()).filter(|it| self.is_retimed(it.node));
        let results = clocks.flat_map(|it| &it.keeper).flat_map(|it| &it.results);
        let results = Vec::from_iter(results);
        let is_behind = |node: &NodeId| {
            results.iter().any(|it| {
                self.before(*node, Edges::TIMESTAMPS).contains(it)
                    && !self.before(*node, Edges::PARENTS).contains(it)
            })
        };
        (0..self.nodes.len()).filter(is_behind).collect()
    }

    /// Whether its records can have other timestamps than the inputs of the application.
    pub(super) fn is_retimed(&self, node: NodeId) -> bool {
        let retimes = |id: NodeId| {
            let node = &self.nodes[id];
            let has_own_time = node.reading.as_ref().is_some_and(|it| it.has_own_time);
            node.retiming.as_ref().is_some_and(|it| !it.is_raised())
                || (has_own_time && !node.writers.is_empty())
        };
        (self.before(node, Edges::TIMESTAMPS).into_iter()).any(|id| id != node && retimes(id))
    }
}
