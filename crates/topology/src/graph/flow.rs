//! Finds out which operators depend on time or on the order of records, and what each task must do
//! for them. `docs/internals/streams.md` explains the terms.
//!
//! Subtopologies can form cycles, but nodes cannot. A topic of the user that would close a cycle of
//! nodes is a loop, and nothing behind it may depend on time or order.

use std::collections::{BTreeMap, BTreeSet};

use super::lineage::Edges;
use super::plan::{Plan, Subtopology};
use super::{Graph, NodeId};
use crate::state::history::History;
use crate::state::layout::Layout;

/// A topic that a subtopology writes, and whose reader depends on time or order.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Feed {
    /// The full name.
    pub topic: String,
    /// The subtopology that writes it.
    pub writer: usize,
    /// The topics of the writer whose records reach it.
    pub inputs: Vec<String>,
    /// The lanes of those topics.
    pub(crate) lanes: Vec<usize>,
    /// Whether its reader sorts the records by their moments.
    pub(crate) is_sorted: bool,
    /// The timers of the writer whose results reach it.
    pub(crate) timers: Vec<Timer>,
}

/// Inputs of a task that share one time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Lane {
    pub inputs: Vec<usize>,
    /// Whether a record waits until no earlier one can come.
    pub is_strict: bool,
    /// Whether its time is simply that of its newest record: it has one source, and the task has no
    /// other lane and no timer.
    pub is_simple: bool,
}

/// Work that is due at a time of the lanes, also without a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Timer {
    Clock(usize),
    Punctuator(usize),
}

/// How the time of an operator follows from that of its task.
#[derive(Clone, Debug, Default)]
pub(crate) struct Timing {
    /// The time is the smallest of these lanes, minus `lag`.
    pub lanes: Vec<usize>,
    /// How long the operators before it can keep a result back.
    pub lag: i64,
    pub is_behind_call: bool,
}

/// What a task may do while calls of `map_async` are unfinished.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Overlap {
    #[default]
    Any,
    /// The results must not meet later records of other inputs.
    SameInput,
    /// The results must not meet any later record.
    Nothing,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Timeline {
    pub lanes: Vec<Lane>,
    /// For each input. It has none if its records reach nothing that depends on time or order.
    pub lane_of: Vec<Option<usize>>,
    /// For each input, whether the application writes it.
    pub is_fed: Vec<bool>,
    /// Each comes after those whose results reach it.
    pub timers: Vec<Timer>,
    pub overlap: Overlap,
    /// The subtopologies that feeds connect with this one, and this one.
    pub related: BTreeSet<usize>,
}

impl Subtopology {
    /// The inputs whose records reach an operator that depends on time or order.
    pub fn timed_inputs(&self) -> impl Iterator<Item = (usize, &str)> {
        (self.inputs().enumerate()).filter(|(input, _)| self.timeline.lane_of[*input].is_some())
    }
}

impl Plan {
    #[doc(hidden)]
    #[must_use]
    pub fn feeds(&self) -> &[Feed] {
        &self.0.feeds
    }

    /// The topics whose newest record tells the timers of a subtopology how late it is.
    #[doc(hidden)]
    pub fn related_topics(&self, subtopology: usize) -> impl Iterator<Item = &str> {
        let related = self.subtopologies()[subtopology].timeline.related.iter();
        related.flat_map(|it| self.subtopologies()[*it].timed_inputs().map(|(_, it)| it))
    }

    /// Whether the stores of a subtopology can have later timestamps than its time.
    #[doc(hidden)]
    #[must_use]
    pub fn runs_ahead(&self, subtopology: usize) -> bool {
        let own = &self.subtopologies()[subtopology];
        let is_mixed = |it: &Lane| !matches!(it.inputs[..], [it] if !own.timeline.is_fed[it]);
        (own.timeline.lanes.iter()).any(|it| !it.is_strict && is_mixed(it))
            || (own.clocks.iter()).any(|it| self.graph().clocks[*it].timing.lag > 0)
    }

    /// Says which part of the topology cannot have the same results with any lag, and what to do. Its
    /// task would have to wait for a commit after each record.
    #[doc(hidden)]
    #[must_use]
    pub fn why_lag_decides(&self) -> Option<&str> {
        self.graph().why_lag_decides.as_deref()
    }
}

/// Adds the stores that only a node whose results are needed in order has.
pub(super) fn add_histories(graph: &mut Graph) {
    let ordered = Needs::of(graph).ordered;
    let wishes = std::mem::take(&mut graph.histories).into_iter();
    for (node, name, history) in wishes.filter(|(node, ..)| ordered.contains(node)) {
        let store = graph.add_store(&name, Layout::KeyValue);
        graph.nodes[node].stores.push(store);
        let oldest = graph.add_slot(node, format!("{name}:oldest"), 0);
        graph.slots[oldest.0].merge = i64::min;
        history.get_or_init(|| History { store, oldest });
    }
}

pub(super) fn trace(graph: &mut Graph, subtopologies: &mut [Subtopology]) -> Vec<Feed> {
    let needs = Needs::of(graph);
    let tracer = Tracer {
        graph,
        subtopologies,
        needs: &needs,
    };
    let timelines: Vec<Timeline> = (0..subtopologies.len())
        .map(|it| tracer.timeline(it))
        .collect();
    let timing = |nodes: &[NodeId]| tracer.timing(&timelines, nodes);
    let clocks = Vec::from_iter(graph.clocks.iter().map(|it| timing(&it.observers)));
    let punctuators = Vec::from_iter(graph.punctuators.iter().map(|it| timing(&[it.node])));
    let why_lag_decides = tracer.in_loop().or_else(|| tracer.on_two_ways(&timelines));
    let feeds = tracer.feeds(&timelines);
    graph.why_lag_decides = why_lag_decides;
    graph.behind_retimed_keeper = graph.behind_retimed_keepers();
    for (punctuator, timing) in graph.punctuators.iter_mut().zip(punctuators) {
        punctuator.timing = timing;
    }
    for (index, timing) in clocks.into_iter().enumerate() {
        graph.clocks[index].timing = timing;
        graph.clocks[index].is_retimed =
            (graph.clocks[index].observers.iter()).any(|it| graph.is_retimed(*it));
        graph.clocks[index].is_timer = needs.timers.contains(&Timer::Clock(index));
    }
    for cache in &mut graph.caches {
        cache.passes_all = needs.timed.contains(&cache.node);
    }
    for (it, timeline) in subtopologies.iter_mut().zip(timelines) {
        let clocks = 0..graph.clocks.len();
        it.clocks =
            (clocks.filter(|clock| it.nodes.contains(&graph.clocks[*clock].node))).collect();
        it.timeline = timeline;
    }
    graph.timed = needs.timed;
    feeds
}

/// What the nodes need of the records before them.
struct Needs {
    /// The nodes that depend on the order of their records.
    asked: Vec<NodeId>,
    /// The nodes that depend on time or order, and all before them.
    timed: BTreeSet<NodeId>,
    /// The nodes that depend on order, and those before them that pass an order on.
    ordered: BTreeSet<NodeId>,
    timers: Vec<Timer>,
}

impl Needs {
    fn of(graph: &Graph) -> Needs {
        let can_be_mixed = |node: &NodeId| {
            let sources = Vec::from_iter(graph.sources_before(*node));
            let is_fed = |it: &NodeId| graph.writers_of(*it).next().is_some();
            sources.len() > 1 || sources.iter().any(is_fed) || graph.lag(*node) > 0
        };
        let nodes = || 0..graph.nodes.len();
        let asked = nodes().filter(|it| graph.nodes[*it].needs_order);
        let asked = Vec::from_iter(asked.filter(can_be_mixed));
        let observers = || graph.clocks.iter().flat_map(|it| &it.observers).copied();
        let punctuators = graph.punctuators.iter().enumerate();
        let punctuators = punctuators.filter(|(_, it)| it.due.is_some());
        let roots = (asked.iter().copied().chain(observers()))
            .chain(punctuators.clone().map(|(_, it)| it.node));
        let roots = BTreeSet::from_iter(roots);
        let timed = BTreeSet::from_iter(roots.iter().flat_map(|it| graph.before(*it, Edges::ALL)));

        // The updates of a table, and their timestamps, depend on the order of its records.
        let is_update = |it: &NodeId| matches!(graph.nodes[*it].kind, "to_stream" | "updates");
        // Time cannot wait for other timestamps than those of the inputs, so the records do.
        let retimed = observers().filter(|it| graph.is_retimed(*it));
        let updates = timed.iter().copied().filter(is_update);
        let asked = Vec::from_iter(asked.iter().copied().chain(retimed).chain(updates));
        let ordered = asked.iter().flat_map(|it| graph.before(*it, Edges::ORDER));

        let is_awaited = |result: &NodeId| {
            let mut later = roots.iter().filter(|it| *it != result);
            later.any(|it| graph.before(*it, Edges::ALL).contains(result))
        };
        let clocks = graph.clocks.iter().enumerate().filter(|(_, clock)| {
            let keeper = clock.keeper.as_ref();
            keeper.is_some_and(|it| it.is_always_timer || it.results.iter().any(is_awaited))
        });
        let mut timers = Vec::from_iter(clocks.map(|(index, _)| Timer::Clock(index)));
        timers.extend(punctuators.map(|(index, _)| Timer::Punctuator(index)));
        timers.sort_by_key(|it| graph.node_of(*it));
        Needs {
            ordered: ordered.collect(),
            asked,
            timed,
            timers,
        }
    }
}

struct Tracer<'a> {
    graph: &'a Graph,
    subtopologies: &'a [Subtopology],
    needs: &'a Needs,
}

impl Tracer<'_> {
    fn owner(&self, node: NodeId) -> usize {
        let index = (self.subtopologies.iter()).position(|it| it.nodes.contains(&node));
        index.expect("each node is in a subtopology")
    }

    fn in_loop(&self) -> Option<String> {
        let mut timed = self.needs.timed.iter();
        let topic = timed.find_map(|it| self.graph.loop_through(*it))?;
        Some(format!(
            "the records of the topic `{topic}` go round in a loop, and reach an operator that depends on time or order. Let a second application write them back"
        ))
    }

    fn on_two_ways(&self, timelines: &[Timeline]) -> Option<String> {
        let graph = self.graph;
        // A table behind a foreign-key join ends up right in any order, also if it is suppressed.
        let is_harmless = |node: NodeId| {
            let mut before = graph.before(node, Edges::ALL).into_iter();
            graph.nodes[node].kind == "suppress"
                && before.any(|it| graph.nodes[it].kind == "subscribe")
        };
        let asked = self.needs.asked.iter().filter(|it| !is_harmless(**it));
        let mut ordered = asked.flat_map(|it| graph.before(*it, Edges::ORDER));
        let mixed = ordered.find(|it| self.timing(timelines, &[*it]).lanes.len() > 1)?;
        let name = &graph.nodes[mixed].name;
        Some(format!(
            "`{name}` needs its records in order, but gets the records of one input both directly and through a topic. Call `repartition` on the direct stream before it. If that is a table, copy it with `to_stream`, `repartition` and `to_table`"
        ))
    }

    /// The sink and the source of each feed.
    fn links(&self) -> impl Iterator<Item = (NodeId, NodeId)> {
        let writers = |source: &NodeId| {
            let source = *source;
            self.graph.writers_of(source).map(move |it| (it, source))
        };
        self.needs.timed.iter().flat_map(writers)
    }

    /// A subtopology, and those that its feeds lead to. With `goes_back`, also those that lead to it.
    fn reached(&self, first: usize, goes_back: bool) -> BTreeSet<usize> {
        let mut found = BTreeSet::from([first]);
        for _ in self.subtopologies {
            for (from, to) in self.links().map(|(a, b)| (self.owner(a), self.owner(b))) {
                if found.contains(&from) || (goes_back && found.contains(&to)) {
                    found.extend([from, to]);
                }
            }
        }
        found
    }

    fn is_in_cycle(&self, (sink, source): (NodeId, NodeId)) -> bool {
        (self.reached(self.owner(source), false)).contains(&self.owner(sink))
    }

    /// Through how many feeds of a cycle the records of a source go. A source must not wait for those
    /// feeds, so inputs share a lane only if this number is equal.
    fn depth(&self, source: NodeId) -> usize {
        let leads_to = |sink| self.graph.sources_before(sink).any(|it| it == source);
        let links = self.links().filter(|(sink, _)| leads_to(*sink));
        let next = links.filter(|it| self.is_in_cycle(*it));
        (next.map(|(_, it)| 1 + self.depth(it)).max()).unwrap_or(0)
    }

    fn timeline(&self, index: usize) -> Timeline {
        let (graph, needs, own) = (self.graph, self.needs, &self.subtopologies[index]);
        let is_late = |source| (self.links()).any(|it| it.1 == source && self.is_in_cycle(it));
        let meets_late = |source: NodeId| {
            let mut groups =
                (needs.ordered.iter()).map(|it| Vec::from_iter(graph.sources_before(*it)));
            is_late(source) || groups.any(|it| it.contains(&source) && it.into_iter().any(is_late))
        };
        let timed = || (own.sources.iter().enumerate()).filter(|(_, it)| needs.timed.contains(it));
        let first = timed().map(|(_, it)| self.depth(*it)).max().unwrap_or(0);
        let mut lanes = BTreeMap::<usize, Lane>::new();
        for (input, &source) in timed() {
            let depth = if meets_late(source) {
                self.depth(source)
            } else {
                first
            };
            let lane = lanes.entry(depth).or_default();
            lane.inputs.push(input);
            lane.is_strict |= needs.ordered.contains(&source);
        }
        let is_own = |it: &&Timer| own.nodes.contains(&graph.node_of(**it));
        let is_fed = |it: &NodeId| graph.writers_of(*it).next().is_some();
        let mut timeline = Timeline {
            lanes: lanes.into_values().collect(),
            lane_of: vec![None; own.sources.len()],
            is_fed: own.sources.iter().map(is_fed).collect(),
            timers: needs.timers.iter().filter(is_own).copied().collect(),
            overlap: self.overlap(own),
            related: self.reached(index, true),
        };
        let is_alone = timeline.lanes.len() == 1 && timeline.timers.is_empty();
        for (index, lane) in timeline.lanes.iter_mut().enumerate() {
            lane.is_simple = is_alone && matches!(lane.inputs[..], [it] if !timeline.is_fed[it]);
            for input in &lane.inputs {
                timeline.lane_of[*input] = Some(index);
            }
        }
        timeline
    }

    fn overlap(&self, own: &Subtopology) -> Overlap {
        let graph = self.graph;
        let timed = || own.nodes.iter().filter(|it| self.needs.timed.contains(it));
        let calls = timed().filter(|it| graph.nodes[**it].kind == "map_async");
        match Vec::from_iter(calls)[..] {
            [] => Overlap::Any,
            [&call] if !timed().any(|it| graph.is_reached_around(*it, call)) => Overlap::SameInput,
            _ => Overlap::Nothing,
        }
    }

    fn timing(&self, timelines: &[Timeline], nodes: &[NodeId]) -> Timing {
        let (graph, owner) = (self.graph, self.owner(nodes[0]));
        let before =
            BTreeSet::from_iter(nodes.iter().flat_map(|it| graph.before(*it, Edges::TASK)));
        let inputs = self.subtopologies[owner].sources.iter();
        let lanes = (inputs.zip(&timelines[owner].lane_of)).filter(|(it, _)| before.contains(it));
        Timing {
            lanes: Vec::from_iter(BTreeSet::from_iter(lanes.filter_map(|(_, it)| *it))),
            lag: nodes.iter().map(|it| graph.lag(*it)).max().unwrap_or(0),
            is_behind_call: before.iter().any(|it| graph.nodes[*it].kind == "map_async"),
        }
    }

    fn feeds(&self, timelines: &[Timeline]) -> Vec<Feed> {
        let mut sinks = BTreeMap::<(NodeId, usize), Vec<NodeId>>::new();
        for (sink, source) in self.links() {
            sinks
                .entry((source, self.owner(sink)))
                .or_default()
                .push(sink);
        }
        let graph = self.graph;
        let topic = |source: NodeId| Some(graph.nodes[source].source.as_ref()?.0.name.to_string());
        let feed = |((source, writer), sinks): ((NodeId, usize), Vec<NodeId>)| {
            let before = sinks.iter().flat_map(|it| graph.before(*it, Edges::TASK));
            let (before, reader) = (BTreeSet::from_iter(before), self.owner(source));
            let input = (self.subtopologies[reader].sources.iter()).position(|it| *it == source)?;
            let timers = timelines[writer].timers.iter().copied();
            Some(Feed {
                topic: topic(source)?,
                writer,
                inputs: before.iter().filter_map(|it| topic(*it)).collect(),
                lanes: self.timing(timelines, &sinks).lanes,
                is_sorted: timelines[reader].lanes[timelines[reader].lane_of[input]?].is_strict,
                timers: (timers.filter(|it| before.contains(&graph.node_of(*it)))).collect(),
            })
        };
        sinks.into_iter().filter_map(feed).collect()
    }
}

impl Graph {
    pub fn node_of(&self, timer: Timer) -> NodeId {
        match timer {
            Timer::Clock(index) => self.clocks[index].node,
            Timer::Punctuator(index) => self.punctuators[index].node,
        }
    }

    pub fn timing_of(&self, timer: Timer) -> &Timing {
        match timer {
            Timer::Clock(index) => &self.clocks[index].timing,
            Timer::Punctuator(index) => &self.punctuators[index].timing,
        }
    }
}
