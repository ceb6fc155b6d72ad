//! Derives the tasks of a topology, and the sizes of its internal topics, from its source topics.
//!
//! **Source**: KIP-1071; Kafka's `InternalTopicManager`.

use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

use metadata::Image;
use protocol::Str;
use protocol::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use protocol::streams_group_heartbeat_response::Status;
use protocol::streams_group_topology_value::TopicInfo;

use super::Topology;
use super::topology::{copartitioned, inputs, internal_topics};

const MISSING_SOURCE_TOPICS: i8 = 1;
const INCORRECTLY_PARTITIONED_TOPICS: i8 = 2;
const MISSING_INTERNAL_TOPICS: i8 = 3;
pub(super) const SHUTDOWN_APPLICATION: i8 = 4;

/// Bounds the memory and the time of an assignment.
pub(super) const INPUT_PARTITIONS_MAX: i64 = 100_000;

#[derive(Clone, Debug, Default)]
pub(crate) struct Layout {
    /// The number of partitions that each topic has or needs, as far as it is known.
    pub sizes: BTreeMap<Str, i32>,
    /// By subtopology. Empty while there is an obstacle.
    pub tasks: BTreeMap<Str, Tasks>,
    /// Why the application cannot run yet.
    pub obstacle: Option<Status>,
    pub missing: Vec<CreatableTopic>,
}

#[derive(Clone, Debug)]
pub(crate) struct Tasks {
    pub count: i32,
    pub is_stateful: bool,
    pub inputs: Vec<Str>,
}

impl Layout {
    pub fn of(topology: &Topology, image: &Image) -> Layout {
        let mut layout = Layout::default();
        if let Err(obstacle) = layout.derive(topology, image) {
            layout.obstacle = Some(obstacle);
            layout.tasks.clear();
        }
        layout
    }

    fn derive(&mut self, topology: &Topology, image: &Image) -> Result<(), Status> {
        let mut missing = BTreeSet::new();
        for name in topology
            .subtopologies
            .iter()
            .flat_map(|it| &it.source_topics)
        {
            if let Some(size) = size_of(image, name) {
                self.sizes.insert(name.clone(), size);
            } else {
                missing.insert(name);
            }
        }
        if !missing.is_empty() {
            return Err(status(
                MISSING_SOURCE_TOPICS,
                &format!("Source topics {} are missing.", list(missing)),
            ));
        }
        let repartitioned = topology
            .subtopologies
            .iter()
            .flat_map(|it| &it.repartition_source_topics);
        self.sizes.extend(
            repartitioned
                .filter(|it| it.partitions > 0)
                .map(|it| (it.name.clone(), it.partitions)),
        );
        let fixed = self.sizes.clone();
        self.inherit_sizes(topology)?;
        self.copartition(topology, &fixed)?;
        self.count_tasks(topology)?;
        self.find_internal_topics(topology, image)
    }

    /// A repartition topic is as large as the largest input of the subtopologies that write it.
    /// Large topics come first, so the first size that reaches a subtopology is its largest.
    fn inherit_sizes(&mut self, topology: &Topology) -> Result<(), Status> {
        let mut readers: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
        let mut sinks = Vec::new();
        for (index, subtopology) in topology.subtopologies.iter().enumerate() {
            inputs(subtopology).for_each(|name| readers.entry(name).or_default().push(index));
            sinks.push(subtopology.repartition_sink_topics.as_slice());
        }
        let mut known: BinaryHeap<(i32, Str)> = self
            .sizes
            .iter()
            .map(|(name, size)| (*size, name.clone()))
            .collect();
        while let Some((size, name)) = known.pop() {
            for reader in readers.remove(name.as_str()).unwrap_or_default() {
                for sink in std::mem::take(&mut sinks[reader]) {
                    if !self.sizes.contains_key(sink) {
                        self.sizes.insert(sink.clone(), size);
                        known.push((size, sink.clone()));
                    }
                }
            }
        }
        match readers.keys().next() {
            Some(name) => Err(status(
                MISSING_SOURCE_TOPICS,
                &format!("No source topic leads to repartition topic {name}."),
            )),
            None => Ok(()),
        }
    }

    /// Topics that are joined need the same size. Those that are not `fixed` adapt.
    fn copartition(
        &mut self,
        topology: &Topology,
        fixed: &BTreeMap<Str, i32>,
    ) -> Result<(), Status> {
        for subtopology in &topology.subtopologies {
            for group in &subtopology.copartition_groups {
                let names: BTreeSet<&Str> = copartitioned(subtopology, group).flatten().collect();
                let given: BTreeSet<i32> = names
                    .iter()
                    .filter_map(|name| fixed.get(*name))
                    .copied()
                    .collect();
                if given.len() > 1 {
                    let detail = format!(
                        "Topics {} are joined, but have different numbers of partitions.",
                        list(names)
                    );
                    return Err(status(INCORRECTLY_PARTITIONED_TOPICS, &detail));
                }
                let size = given
                    .first()
                    .copied()
                    .unwrap_or_else(|| self.largest(names.iter().copied()));
                self.sizes
                    .extend(names.into_iter().map(|name| (name.clone(), size)));
            }
        }
        Ok(())
    }

    fn count_tasks(&mut self, topology: &Topology) -> Result<(), Status> {
        let mut partitions = 0;
        for subtopology in &topology.subtopologies {
            let count = self.largest(inputs(subtopology));
            for changelog in &subtopology.state_changelog_topics {
                let size = self.sizes.entry(changelog.name.clone()).or_default();
                *size = count.max(*size);
            }
            let inputs: Vec<Str> = inputs(subtopology).cloned().collect();
            partitions += i64::from(count) * inputs.len() as i64;
            let is_stateful = !subtopology.state_changelog_topics.is_empty();
            self.tasks.insert(
                subtopology.subtopology_id.clone(),
                Tasks {
                    count,
                    is_stateful,
                    inputs,
                },
            );
        }
        if partitions > INPUT_PARTITIONS_MAX {
            let detail = format!("The topology reads more than {INPUT_PARTITIONS_MAX} partitions.");
            return Err(status(INCORRECTLY_PARTITIONED_TOPICS, &detail));
        }
        Ok(())
    }

    fn find_internal_topics(&mut self, topology: &Topology, image: &Image) -> Result<(), Status> {
        let mut missing = BTreeMap::new();
        for topic in topology.subtopologies.iter().flat_map(internal_topics) {
            let (name, needed) = (&topic.name, self.sizes[&topic.name]);
            match size_of(image, name) {
                Some(size) if size == needed => {}
                Some(size) => {
                    let detail = format!(
                        "Internal topic {name} has {size} partitions, but needs {needed}. Reset the application."
                    );
                    return Err(status(INCORRECTLY_PARTITIONED_TOPICS, &detail));
                }
                None => {
                    missing.insert(name, creatable(topic, needed));
                }
            }
        }
        if missing.is_empty() {
            return Ok(());
        }
        let detail = format!(
            "Internal topics are missing: {}.",
            list(missing.keys().copied())
        );
        self.missing = missing.into_values().collect();
        Err(status(MISSING_INTERNAL_TOPICS, &detail))
    }

    fn largest<'a>(&self, topics: impl Iterator<Item = &'a Str>) -> i32 {
        topics.map(|name| self.sizes[name]).max().unwrap_or(0)
    }
}

pub(super) fn status(status_code: i8, detail: &str) -> Status {
    Status {
        status_code,
        status_detail: crate::cause::short(detail),
    }
}

fn size_of(image: &Image, topic: &str) -> Option<i32> {
    i32::try_from(image.topic(topic)?.partitions.len()).ok()
}

fn list<'a>(names: impl IntoIterator<Item = &'a Str>) -> String {
    names
        .into_iter()
        .map(Str::as_str)
        .collect::<Vec<_>>()
        .join(", ")
}

fn creatable(topic: &TopicInfo, num_partitions: i32) -> CreatableTopic {
    let configs = topic.topic_configs.iter().map(|it| CreatableTopicConfig {
        name: it.key.clone(),
        value: Some(it.value.clone()),
    });
    CreatableTopic {
        name: topic.name.clone(),
        num_partitions,
        replication_factor: if topic.replication_factor == 0 {
            -1
        } else {
            topic.replication_factor
        },
        configs: configs.collect(),
        ..Default::default()
    }
}
