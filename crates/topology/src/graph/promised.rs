//! Which results of a plan are the same in each run. The oracles of `ottla-streams-sim` compare those.

use std::collections::BTreeMap;

use super::lineage::Edges;
use super::plan::Plan;
use super::{Graph, NodeId};

/// What an output has in each run whose input is in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Promised {
    /// The same records.
    Records,
    /// The same last value of each key. It gets the updates of a table.
    LastValues,
}

impl Plan {
    /// Whether an operator with a time gets results that another one has kept back, or that can have the
    /// timestamp of another record than their cause.
    #[doc(hidden)]
    #[must_use]
    pub fn has_chained_times(&self) -> bool {
        let graph = self.graph();
        let is_mixed = |node: NodeId| {
            let before = graph.before(node, Edges::ALL).into_iter();
            let mut kinds = before
                .filter(|it| *it != node)
                .map(|it| graph.nodes[it].kind);
            kinds.any(|it| matches!(it, "to_stream" | "updates" | "join_stream"))
        };
        graph
            .clocks
            .iter()
            .any(|it| it.timing.lag > 0 || is_mixed(it.node))
            || graph.punctuators.iter().any(|it| it.timing.lag > 0)
    }

    /// The outputs whose results are promised. `has_ties` is whether input records in different
    /// partitions have equal timestamps.
    #[doc(hidden)]
    #[must_use]
    pub fn promised_results(&self, has_ties: bool) -> BTreeMap<&str, Promised> {
        let (graph, mut topics) = (self.graph(), BTreeMap::new());
        for (id, node) in graph.nodes.iter().enumerate() {
            if let Some(topic) = node.sink.as_ref().filter(|it| !it.is_internal) {
                let own = graph.promised(id, has_ties);
                // The last values of two tables in one topic have no order.
                let both = |it: &mut Option<_>| {
                    *it = own.filter(|own| *own == Promised::Records && Some(*own) == *it)
                };
                topics.entry(&*topic.name).and_modify(both).or_insert(own);
            }
        }
        topics
            .into_iter()
            .filter_map(|(topic, it)| Some((topic, it?)))
            .collect()
    }
}

impl Graph {
    fn promised(&self, sink: NodeId, has_ties: bool) -> Option<Promised> {
        let before = self.before(sink, Edges::ALL);
        let nodes = || before.iter().map(|it| &self.nodes[*it]);
        // A global table has no time, and a cycle has no order.
        let is_global = nodes()
            .flat_map(|it| &it.stores)
            .any(|it| self.stores[it.0].check.is_some());
        let mut clocks = self.clocks.iter().filter(|it| before.contains(&it.node));
        let has_cycle = before.iter().any(|it| self.loop_through(*it).is_some())
            || self.why_lag_decides.is_some();
        // A processor can share state between keys, and the test driver has one size for all topics.
        let has_own_sizes = !self.partitions.is_empty() && nodes().any(|it| it.kind == "process");
        let is_ordered = nodes().any(|it| it.needs_order) || clocks.any(|it| it.is_retimed);
        let is_to = self.nodes[sink].kind == "to";
        if !is_to || is_global || has_cycle || has_own_sizes || (has_ties && is_ordered) {
            return None;
        }
        // An operator that depends on time or order gets the updates before it in order.
        let is_update = |id: &&NodeId| matches!(self.nodes[**id].kind, "to_stream" | "updates");
        let mut updates = before.iter().filter(is_update);
        let is_timed = |id: &NodeId| self.timed.contains(id);
        match &self.nodes[sink].parents[..] {
            [parent] if self.nodes[*parent].kind == "to_stream" => Some(Promised::LastValues),
            _ => updates
                .all(|it| is_timed(it) && !has_ties)
                .then_some(Promised::Records),
        }
    }
}
