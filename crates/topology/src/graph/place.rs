//! The position of a stream or a table in the graph, from which the DSL adds operators.

use std::fmt::Display;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use client::{ConsumerRecord, Str};

use super::flow::Timing;
use super::{Clock, ClockId, Graph, Keeper, NodeId, SlotId, Topic};
use crate::error::Flow;
use crate::partitioner::StorePartitioners;
use crate::state::StoreId;
use crate::state::history::LateHistory;
use crate::state::layout::Layout;
use crate::task::work::Cx;

/// The graph, until `build` takes it.
#[derive(Clone)]
pub(crate) struct Shared {
    graph: Arc<Mutex<Option<Graph>>>,
    pub partitioners: StorePartitioners,
}

impl Shared {
    pub fn new(graph: Graph) -> Shared {
        Shared {
            graph: Arc::new(Mutex::new(Some(graph))),
            partitioners: StorePartitioners::default(),
        }
    }

    pub fn edit<T>(&self, change: impl FnOnce(&mut Graph) -> T) -> T {
        let mut graph = self.graph.lock().unwrap_or_else(PoisonError::into_inner);
        change(
            graph
                .as_mut()
                .expect("operators are added before `Topology::build`"),
        )
    }

    pub fn take(&self) -> Graph {
        let mut graph = self.graph.lock().unwrap_or_else(PoisonError::into_inner);
        graph.take().expect("`build` consumes the topology")
    }

    pub fn is(&self, other: &Shared) -> bool {
        Arc::ptr_eq(&self.graph, &other.graph)
    }
}

/// A switch that an operator reads, and that an operator which is added later can turn on.
#[derive(Clone, Default)]
pub(crate) struct Demand(Arc<AtomicBool>);

impl Demand {
    pub fn raise(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    pub fn is_raised(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

#[derive(Clone)]
pub(crate) struct Place {
    pub graph: Shared,
    pub node: NodeId,
    pub name: Arc<str>,
    /// The source nodes from which records come here.
    pub sources: Vec<NodeId>,
    /// Whether a key can be in another partition than the one that it hashes to.
    pub is_rekeyed: bool,
    /// Whether the user has ruled out a repartition for the current keys.
    pub is_assumed: bool,
    /// These make the repartitions before this place keep records without a key.
    pub null_keys: Vec<Demand>,
}

impl Place {
    /// A node without parents. [`Place::read`] makes it a source.
    pub fn root(graph: &Shared, kind: &'static str, name: &str) -> Place {
        let node = graph.edit(|graph| graph.add_node(kind, Some(name), Vec::new()));
        Place {
            graph: graph.clone(),
            node,
            name: name.into(),
            sources: vec![node],
            is_rekeyed: false,
            is_assumed: false,
            null_keys: Vec::new(),
        }
    }

    pub fn child(&self, kind: &'static str, name: Option<&str>) -> Place {
        self.graph.edit(|graph| {
            let node = graph.add_node(kind, name, vec![self.node]);
            Place {
                node,
                name: graph.nodes[node].name.clone(),
                ..self.clone()
            }
        })
    }

    pub fn rekeyed(mut self) -> Place {
        self.is_rekeyed = true;
        self
    }

    /// Makes `other` a second parent.
    pub fn and(mut self, other: &Place) -> Place {
        if self.is_with(&other.graph) {
            self.graph
                .edit(|graph| graph.nodes[self.node].parents.push(other.node));
            self.add_sources(other);
            self.is_rekeyed |= other.is_rekeyed;
        }
        self
    }

    /// Puts this node in the task of `table`, in which it looks up keys.
    pub fn looking_up(mut self, table: &Place) -> Place {
        if self.is_with(&table.graph) {
            self.graph
                .edit(|graph| graph.nodes[self.node].tables.push(table.node));
            self.add_sources(table);
        }
        self.copartitioned()
    }

    fn add_sources(&mut self, other: &Place) {
        self.sources.extend(&other.sources);
        self.sources.sort_unstable();
        self.sources.dedup();
    }

    /// Requires that equal keys of all its sources are in the same partition.
    pub fn copartitioned(self) -> Place {
        self.graph
            .edit(|graph| graph.copartitions.push(self.sources.clone()));
        self
    }

    /// As [`Place::copartitioned`], for an operator that keeps one row for each key.
    pub fn grouping(self) -> Place {
        self.graph.edit(|graph| {
            for &source in self.sources.iter().filter(|_| !self.is_assumed) {
                (graph.nodes[source].reading.iter_mut()).for_each(|it| it.is_grouped = true);
            }
        });
        self.copartitioned()
    }

    /// Declares that the final results of this node depend on the order of its records.
    pub fn in_order(self) -> Place {
        (self.graph).edit(|graph| graph.nodes[self.node].needs_order = true);
        self
    }

    /// Declares that this node can change timestamps.
    pub fn retiming(&self) -> Demand {
        let is_for_source = Demand::default();
        self.graph
            .edit(|graph| graph.nodes[self.node].retiming = Some(is_for_source.clone()));
        is_for_source
    }

    pub fn is_with(&self, graph: &Shared) -> bool {
        self.require(
            self.graph.is(graph),
            "its inputs belong to different topologies",
        )
    }

    /// Makes `build` fail unless `holds`, and returns `holds`.
    pub fn require(&self, holds: bool, why: impl Display) -> bool {
        if !holds {
            self.graph.edit(|graph| graph.fail(&self.name, why));
        }
        holds
    }

    pub fn keep_null_keys(&self) {
        self.null_keys.iter().for_each(Demand::raise);
    }

    pub fn add_store(&self, name: &str, layout: Layout) -> StoreId {
        self.graph.edit(|graph| {
            let store = graph.add_store(name, layout);
            graph.nodes[self.node].stores.push(store);
            store
        })
    }

    /// Gives this node the store `name` if the plan finds that its results are needed in order.
    pub fn with_history(&self, name: &str) -> LateHistory {
        let history = LateHistory::default();
        let wish = (self.node, name.to_owned(), history.clone());
        self.graph.edit(|graph| graph.histories.push(wish));
        history
    }

    pub fn add_slot(&self, name: String, initial: i64) -> SlotId {
        self.graph
            .edit(|graph| graph.add_slot(self.node, name, initial))
    }

    /// The entries of `store` expire by the time in `slot` plus `lag`.
    pub fn expire_by(&self, store: StoreId, slot: SlotId, lag: i64) {
        self.graph.edit(|graph| {
            graph.stores[store.0].clock = Some((slot, lag));
            graph.mark_time(slot, lag, &[store]);
        });
    }

    /// Gives this operator a time, which is `slot` plus `lag`. By default, a clock that catches up
    /// only raises the slot.
    pub fn add_clock(&self, name: &str, slot: SlotId, lag: i64, stores: &[StoreId]) -> ClockId {
        let seen = self.add_slot(format!("{name}:seen"), -1);
        let shifted = self.add_slot(format!("{name}:shifted"), 0);
        self.graph.edit(|graph| {
            graph.slots[shifted.0].is_optional = true;
            graph.mark_time(slot, lag, stores);
            graph.mark_time(seen, 0, stores);
            graph.slots[seen.0].is_optional = true;
            graph.clocks.push(Clock {
                node: self.node,
                observers: vec![self.node],
                slot,
                lag,
                seen,
                follows_idle: false,
                shifted,
                is_retimed: false,
                timing: Timing::default(),
                is_timer: false,
                advance: Box::new(move |cx, time| {
                    cx.raise_slot(slot, time - lag);
                    Ok(())
                }),
                keeper: None,
            });
            let index = graph.clocks.len() - 1;
            ClockId { index, seen }
        })
    }

    /// Lets an operator act when its time advances without a record, also while the task is idle.
    /// [`Clock`] describes the functions.
    pub fn on_advance(
        &self,
        clock: ClockId,
        advance: impl Fn(&mut Cx<'_>, i64) -> Flow + Send + Sync + 'static,
        keeper: Option<Keeper>,
    ) {
        self.graph.edit(|graph| {
            let clock = &mut graph.clocks[clock.index];
            (clock.advance, clock.keeper) = (Box::new(advance), keeper);
            clock.follows_idle = true;
        });
    }

    /// Adds a slot for a timestamp that no entry of a store is before.
    pub fn add_oldest_slot(&self, name: String, initial: i64) -> SlotId {
        let slot = self.add_slot(name, initial);
        self.graph
            .edit(|graph| graph.slots[slot.0].merge = i64::min);
        slot
    }

    pub fn read(
        &self,
        topic: Topic,
        read: impl Fn(&mut Cx<'_>, &ConsumerRecord) -> Flow + Send + Sync + 'static,
    ) {
        self.graph.edit(|graph| {
            graph.claim_source(&self.name, &topic.name);
            graph.nodes[self.node].source = Some((topic, Box::new(read)));
        });
    }

    /// Declares that this node writes a topic of the user.
    pub fn write(&self, name: &Str) {
        self.graph.edit(|graph| {
            graph.check_name(&self.name, name);
            graph.nodes[self.node].sink = Some(Topic {
                name: name.clone(),
                is_internal: false,
            });
        });
    }

    /// Declares that this node writes an internal topic. Returns it, and the node that reads it.
    pub fn write_internal(&self, suffix: &str) -> (Topic, Place) {
        let topic = self.graph.edit(|graph| {
            let topic = graph.internal_topic(&self.name, suffix);
            graph.nodes[self.node].sink = Some(topic.clone());
            topic
        });
        let mut source = Place::root(&self.graph, "source", suffix);
        (self.graph).edit(|graph| graph.nodes[source.node].writers.push(self.node));
        source.null_keys.clone_from(&self.null_keys);
        (topic, source)
    }
}
