//! A checked topology, divided into subtopologies and described as KIP-1071 needs it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use super::flow::{self, Feed, Timeline};
use super::{Graph, NodeId, SlotId, partitioning};
use crate::error::BuildError;
use crate::formats::metadata;
use crate::state::StoreId;
use crate::state::layout::Layout;
use crate::state::spec::StoreSpec;
use crate::task::entries;

/// A topology that is ready to run. Clones share it.
#[derive(Clone)]
pub struct Plan(pub(super) Arc<Built>);

pub(super) struct Built {
    pub feeds: Vec<Feed>,
    graph: Graph,
    subtopologies: Vec<Subtopology>,
}

/// Operators that are connected without a topic. A task runs them for one partition.
///
/// All names of topics are full names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subtopology {
    /// The topics of the user that it reads.
    pub source_topics: Vec<String>,
    /// The repartition topics that it reads.
    pub repartition_source_topics: Vec<InternalTopic>,
    /// The repartition topics that it writes.
    pub repartition_sink_topics: Vec<String>,
    /// The topics of the user that it writes, including those for late records.
    pub sink_topics: Vec<String>,
    /// The changelogs, in the order of `stores`.
    pub changelog_topics: Vec<InternalTopic>,
    /// The sets of inputs that must have the same number of partitions.
    pub copartition_groups: Vec<CopartitionGroup>,
    /// The stores that it writes.
    pub stores: Vec<StoreId>,
    pub(crate) timeline: Timeline,
    pub(crate) clocks: Vec<usize>,
    pub(crate) nodes: Vec<NodeId>,
    /// The source nodes, in the order of [`Subtopology::inputs`].
    pub(crate) sources: Vec<NodeId>,
    pub(crate) slots: Vec<usize>,
}

/// A topic that the broker creates for the application.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InternalTopic {
    /// The name.
    pub name: String,
    /// The settings, sorted by name.
    pub configs: Vec<(String, String)>,
}

/// Indexes into the lists of the same names in [`Subtopology`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CopartitionGroup {
    /// The topics of the user.
    pub source_topics: Vec<usize>,
    /// The repartition topics.
    pub repartition_source_topics: Vec<usize>,
}

impl Subtopology {
    /// The source topics and then the repartition topics. A task numbers its inputs in this order.
    pub fn inputs(&self) -> impl Iterator<Item = &str> {
        let internal = self
            .repartition_source_topics
            .iter()
            .map(|topic| &topic.name);
        self.source_topics
            .iter()
            .chain(internal)
            .map(String::as_str)
    }
}

impl Plan {
    pub(crate) fn new(mut graph: Graph) -> Result<Plan, BuildError> {
        check_topics(&mut graph);
        graph.connect_topics();
        graph.promote_timestamps();
        flow::add_histories(&mut graph);
        claim_stores(&mut graph);
        check_settings(&mut graph);
        let groups = connected(&graph);
        let mut subtopologies: Vec<_> = groups
            .into_iter()
            .map(|nodes| describe(&graph, nodes))
            .collect();
        for (index, subtopology) in subtopologies.iter().enumerate() {
            for store in &subtopology.stores {
                graph.stores[store.0].subtopology = Some(index);
            }
            partitioning::spread(&mut graph, subtopology);
        }
        let feeds = flow::trace(&mut graph, &mut subtopologies);
        for (index, subtopology) in subtopologies.iter().enumerate() {
            let feeds = feeds.iter().filter(|it| it.writer == index);
            check_metadata(&mut graph, subtopology, feeds);
        }
        if subtopologies.is_empty() {
            let application = graph.application.clone();
            graph.fail(
                &application,
                "it reads no topic. Start with `stream` or `table`",
            );
        }
        match graph.error.take() {
            Some(error) => Err(error),
            None => Ok(Plan(Arc::new(Built {
                feeds,
                graph,
                subtopologies,
            }))),
        }
    }

    /// The name of the application. It is the id of its group, and the prefix of its topics.
    #[must_use]
    pub fn application(&self) -> &str {
        &self.0.graph.application
    }

    /// The subtopologies. The id of each is its index.
    #[must_use]
    pub fn subtopologies(&self) -> &[Subtopology] {
        &self.0.subtopologies
    }

    /// All stores, including the global ones.
    #[must_use]
    pub fn stores(&self) -> &[StoreSpec] {
        &self.0.graph.stores
    }

    /// The store with this name.
    #[must_use]
    pub fn store(&self, name: &str) -> Option<&StoreSpec> {
        self.stores().iter().find(|store| store.name == name)
    }

    /// The number of partitions that [`Topology::partitions`](crate::Topology::partitions) has
    /// chosen for a repartition topic.
    #[must_use]
    pub fn partitions_of(&self, topic: &str) -> Option<i32> {
        let mut chosen = self.0.graph.partitions.iter();
        let found = chosen.find(|(name, _)| repartition_topic(&self.0.graph, name) == topic);
        found.map(|(_, count)| *count)
    }

    /// The settings from [`Topology::changelog_settings`](crate::Topology::changelog_settings).
    pub fn changelog_settings(&self, store: &str) -> impl Iterator<Item = (&String, &String)> {
        self.0
            .graph
            .changelog_settings
            .get(store)
            .into_iter()
            .flatten()
    }

    /// Whether a new application starts at the end of this source topic.
    #[must_use]
    pub fn starts_at_end(&self, topic: &str) -> bool {
        let reading = self
            .0
            .graph
            .source(topic)
            .and_then(|it| it.reading.as_ref());
        reading.is_some_and(|it| it.starts_at_end)
    }

    /// Whether [`Topology::discard_store`](crate::Topology::discard_store) names this store, or the
    /// operator that it belongs to.
    #[must_use]
    pub fn discards(&self, store: &str) -> bool {
        let mut rests =
            (self.0.graph.discarded.iter()).filter_map(|it| store.strip_prefix(it.as_str()));
        rests.any(|it| it.is_empty() || it.starts_with('-'))
    }

    /// Says what is wrong if one of the stores that the application had is gone while another one is
    /// new.
    #[must_use]
    pub fn renamed_store(&self, known: &BTreeSet<String>) -> Option<String> {
        let gone = known
            .iter()
            .find(|it| self.store(it).is_none() && !self.discards(it))?;
        let new = &self.new_stores(known).next()?.name;
        Some(format!(
            "the store `{gone}` is gone and `{new}` is new, so `{new}` would start empty. If it is the same store, give it its old name. Otherwise call `discard_store(\"{gone}\")` on the topology"
        ))
    }

    /// The stores with a changelog that are not among those that the application had.
    pub fn new_stores(&self, known: &BTreeSet<String>) -> impl Iterator<Item = &StoreSpec> {
        (self.stores().iter()).filter(|it| it.subtopology.is_some() && !known.contains(&it.name))
    }

    pub(crate) fn graph(&self) -> &Graph {
        &self.0.graph
    }
}

impl fmt::Debug for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.describe())
    }
}

fn check_topics(graph: &mut Graph) {
    let clash = graph.nodes.iter().find_map(|node| {
        let mut topics = node.source.iter().map(|(topic, _)| topic).chain(&node.sink);
        let topic = topics.find(|topic| !topic.is_internal && graph.is_internal(&topic.name))?;
        Some((node.name.clone(), topic.name.clone()))
    });
    if let Some((operator, topic)) = clash {
        graph.fail(
            &operator,
            format_args!("`{topic}` is an internal topic of this application. Use another topic"),
        );
    }
}

fn repartition_topic(graph: &Graph, name: &str) -> String {
    format!("{}-{name}-repartition", graph.application)
}

fn check_settings(graph: &mut Graph) {
    for (name, count) in graph.partitions.clone() {
        if !graph.is_internal(&repartition_topic(graph, &name)) {
            graph.fail(&name, "`partitions` names it, but no repartition has this name. `Plan::describe` lists the topics");
        } else if count < 1 {
            graph.fail(&name, "a repartition needs at least one partition");
        }
    }
    for name in Vec::from_iter(graph.changelog_settings.keys().cloned()) {
        let has_changelog = |it: &StoreSpec| it.name == name && it.check.is_none();
        if !graph.stores.iter().any(has_changelog) {
            graph.fail(&name, "`changelog_settings` names it, but no store with a changelog has this name. `Plan::describe` lists the stores");
        } else if graph.changelog_settings[&name]
            .get("message.timestamp.type")
            .is_some_and(|it| it != "CreateTime")
        {
            graph.fail(&name, "a changelog keeps the timestamps of its store, so its message.timestamp.type must be CreateTime");
        }
    }
}

/// Commits the shape of each store, so that a later topology cannot misread it.
fn claim_stores(graph: &mut Graph) {
    for store in graph
        .stores
        .clone()
        .iter()
        .filter(|store| store.check.is_none())
    {
        let Some(node) = graph
            .nodes
            .iter()
            .position(|node| node.stores.contains(&store.id))
        else {
            graph.fail(
                &store.name,
                "no processor uses this store. Pass it to `process`, or remove it",
            );
            continue;
        };
        let mut fix = |suffix, value, explain: fn(i64) -> String| {
            let SlotId(slot) = graph.add_slot(node, format!("{}:{suffix}", store.name), value);
            graph.slots[slot].fixed = Some((store.id, explain));
        };
        let shape = match store.layout {
            Layout::KeyValue => -1,
            Layout::Sessions { .. } => -2,
            Layout::Join { .. } => -3,
            Layout::Windows { size, .. } => size,
            Layout::Sliding { size, .. } => -4 - size,
        };
        fix(entries::SHAPE, shape, |shape| match shape {
            -1 => "keys and values".to_owned(),
            -2 => "sessions".to_owned(),
            -3 => "a side of a join".to_owned(),
            shape if shape < 0 => format!("sliding windows of {} ms", -4 - shape),
            size => format!("windows of {size} ms"),
        });
        if let Layout::Windows { advance, .. } = store.layout {
            fix("advance", advance, |advance| {
                format!("a window every {advance} ms")
            });
        }
    }
}

fn check_metadata<'a>(
    graph: &mut Graph,
    subtopology: &Subtopology,
    feeds: impl Iterator<Item = &'a Feed>,
) {
    let own = entries::longest(feeds);
    let names = subtopology
        .slots
        .iter()
        .filter(|slot| !graph.slots[**slot].is_optional)
        .map(|slot| (graph.slots[*slot].name.as_str(), 0));
    let size = metadata::write(
        0,
        &Vec::from_iter(names.chain(own.iter().map(|it| (it.as_str(), 0)))),
    )
    .len();
    if size > metadata::BYTES_MAX {
        let operator = graph.nodes[subtopology.nodes[0]].name.clone();
        graph.fail(&operator, format_args!(
            "the operators after it need {size} bytes in the metadata of an offset, and a broker allows {}. Shorten the names of their stores, or divide them with `repartition`",
            metadata::BYTES_MAX
        ));
    }
}

/// The nodes of each subtopology, in the order of their first nodes.
fn connected(graph: &Graph) -> Vec<Vec<NodeId>> {
    let mut sets = Sets::new(graph.nodes.len());
    let mut first_user = BTreeMap::new();
    for (id, node) in graph.nodes.iter().enumerate() {
        for other in node.parents.iter().chain(&node.tables) {
            sets.unite(id, *other);
        }
        for store in node
            .stores
            .iter()
            .filter(|store| graph.stores[store.0].check.is_none())
        {
            sets.unite(id, *first_user.entry(store).or_insert(id));
        }
    }
    sets.groups(0..graph.nodes.len())
}

fn describe(graph: &Graph, nodes: Vec<NodeId>) -> Subtopology {
    let mut it = Subtopology::default();
    let mut internal_sources = Vec::new();
    let mut stores = BTreeSet::new();
    for &id in &nodes {
        let node = &graph.nodes[id];
        match &node.source {
            Some((topic, _)) if topic.is_internal => {
                let settings = [("retention.ms", "-1"), ("segment.bytes", "52428800")];
                it.repartition_source_topics
                    .push(internal(&topic.name, "delete", &settings));
                internal_sources.push(id);
            }
            Some((topic, _)) => {
                it.source_topics.push(topic.name.to_string());
                it.sources.push(id);
            }
            None => {}
        }
        if let Some(topic) = &node.sink {
            let list = if topic.is_internal {
                &mut it.repartition_sink_topics
            } else {
                &mut it.sink_topics
            };
            if !list.iter().any(|name| *name == topic.name) {
                list.push(topic.name.to_string());
            }
        }
        stores.extend(
            node.stores
                .iter()
                .filter(|store| graph.stores[store.0].check.is_none()),
        );
    }
    it.sources.extend(internal_sources);
    it.stores = stores.into_iter().collect();
    it.changelog_topics = it
        .stores
        .iter()
        .map(|store| changelog(graph, &graph.stores[store.0]))
        .collect();
    it.copartition_groups = copartition_groups(graph, &it);
    it.slots = (0..graph.slots.len())
        .filter(|slot| nodes.contains(&graph.slots[*slot].node))
        .collect();
    it.nodes = nodes;
    it
}

fn copartition_groups(graph: &Graph, subtopology: &Subtopology) -> Vec<CopartitionGroup> {
    let input = |node: &NodeId| subtopology.sources.iter().position(|source| source == node);
    let mut sets = Sets::new(subtopology.sources.len());
    for group in &graph.copartitions {
        let inputs: Vec<_> = group.iter().filter_map(input).collect();
        inputs
            .windows(2)
            .for_each(|pair| sets.unite(pair[0], pair[1]));
    }
    let external = subtopology.source_topics.len();
    let groups = sets.groups(0..subtopology.sources.len()).into_iter();
    let group = |inputs: Vec<usize>| CopartitionGroup {
        source_topics: inputs
            .iter()
            .copied()
            .filter(|input| *input < external)
            .collect(),
        repartition_source_topics: inputs
            .iter()
            .filter_map(|input| input.checked_sub(external))
            .collect(),
    };
    groups
        .filter(|inputs| inputs.len() > 1)
        .map(group)
        .collect()
}

fn changelog(graph: &Graph, store: &StoreSpec) -> InternalTopic {
    let mut topic = default_changelog(store);
    let mut configs = BTreeMap::from_iter(topic.configs);
    configs.extend(
        graph
            .changelog_settings
            .get(&store.name)
            .cloned()
            .unwrap_or_default(),
    );
    topic.configs = configs.into_iter().collect();
    topic
}

fn default_changelog(store: &StoreSpec) -> InternalTopic {
    if !store.has_windows() {
        return internal(&store.topic, "compact", &[]);
    }
    // Each record of a join has its own key, so compaction would remove nothing.
    let policy = match store.layout {
        Layout::Join { .. } => "delete",
        _ => "compact,delete",
    };
    // The application purges it by its own time.
    internal(&store.topic, policy, &[("retention.ms", "-1")])
}

fn internal(name: &str, policy: &str, more: &[(&str, &str)]) -> InternalTopic {
    let common = [
        ("cleanup.policy", policy),
        ("message.timestamp.type", "CreateTime"),
    ];
    let configs = common.iter().chain(more);
    InternalTopic {
        name: name.to_owned(),
        configs: configs
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect(),
    }
}

/// Disjoint sets of numbers. The smallest member stands for its set.
struct Sets(Vec<usize>);

impl Sets {
    fn new(count: usize) -> Sets {
        Sets((0..count).collect())
    }

    fn find(&self, mut member: usize) -> usize {
        while self.0[member] != member {
            member = self.0[member];
        }
        member
    }

    fn unite(&mut self, one: usize, other: usize) {
        let (one, other) = (self.find(one), self.find(other));
        self.0[one.max(other)] = one.min(other);
    }

    fn groups(&self, members: std::ops::Range<usize>) -> Vec<Vec<usize>> {
        let mut groups = BTreeMap::<usize, Vec<usize>>::new();
        for member in members {
            groups.entry(self.find(member)).or_default().push(member);
        }
        groups.into_values().collect()
    }
}
