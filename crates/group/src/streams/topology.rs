//! Checks the topology that a member sends, and copies it for the log.

use std::collections::BTreeSet;

use protocol::streams_group_topology_value::{
    CopartitionGroup, Subtopology, TopicConfig, TopicInfo,
};
use protocol::{Str, streams_group_heartbeat_request as request};
use types::ErrorCode;

use super::Topology;
use crate::incremental::{Refusal, refuse, require};

/// Each task repeats the id of its subtopology. Kafka Streams uses small numbers.
pub(super) const ID_BYTES_MAX: usize = 255;

/// The topics that a subtopology reads.
pub(super) fn inputs(subtopology: &Subtopology) -> impl Iterator<Item = &Str> {
    let repartitioned = subtopology.repartition_source_topics.iter();
    subtopology
        .source_topics
        .iter()
        .chain(repartitioned.map(|topic| &topic.name))
}

/// The topics that the broker creates for a subtopology.
pub(super) fn internal_topics(subtopology: &Subtopology) -> impl Iterator<Item = &TopicInfo> {
    subtopology
        .repartition_source_topics
        .iter()
        .chain(&subtopology.state_changelog_topics)
}

/// The topics of a group that must have the same number of partitions. `None` for a wrong index.
pub(super) fn copartitioned<'a>(
    of: &'a Subtopology,
    group: &'a CopartitionGroup,
) -> impl Iterator<Item = Option<&'a Str>> {
    let at = |index: &i16| usize::try_from(*index).ok();
    let sources = group
        .source_topics
        .iter()
        .map(move |it| of.source_topics.get(at(it)?));
    let repartitioned = group.repartition_source_topics.iter();
    sources
        .chain(repartitioned.map(move |it| Some(&of.repartition_source_topics.get(at(it)?)?.name)))
}

pub(super) fn from_request(sent: &request::Topology) -> Result<Topology, Refusal> {
    let has_no_patterns = sent
        .subtopologies
        .iter()
        .all(|it| it.source_topic_regex.is_empty());
    require(
        has_no_patterns,
        "Regular expressions for source topics are not supported yet.",
    )?;
    let mut subtopologies: Vec<Subtopology> = sent.subtopologies.iter().map(copy).collect();
    subtopologies.sort_by(|a, b| a.subtopology_id.cmp(&b.subtopology_id));
    match flaw(&subtopologies) {
        Some(flaw) => refuse(ErrorCode::STREAMS_INVALID_TOPOLOGY, flaw),
        None => Ok(Topology {
            epoch: sent.epoch,
            subtopologies,
        }),
    }
}

fn flaw(subtopologies: &[Subtopology]) -> Option<String> {
    let (mut ids, mut read) = (BTreeSet::new(), BTreeSet::new());
    for it in subtopologies {
        let id = &it.subtopology_id;
        if !ids.insert(id) || id.len() > ID_BYTES_MAX {
            return Some(format!(
                "The subtopology id {id} appears twice, or has more than {ID_BYTES_MAX} bytes."
            ));
        }
        if inputs(it).next().is_none() {
            return Some(format!("Subtopology {id} reads no topic."));
        }
        // A group has one offset for a partition. This also keeps it from having more tasks than
        // the cluster has partitions.
        if let Some(topic) = inputs(it).find(|topic| !read.insert(*topic)) {
            return Some(format!("The topology reads topic {topic} twice."));
        }
        if let Some(topic) = it
            .state_changelog_topics
            .iter()
            .find(|topic| topic.partitions != 0)
        {
            return Some(format!(
                "Changelog topic {} must not set its number of partitions.",
                topic.name
            ));
        }
        let mut names = (it.source_topics.iter().chain(&it.repartition_sink_topics))
            .chain(internal_topics(it).map(|topic| &topic.name));
        if let Some(name) = names.find(|name| {
            metadata::names::check(name).is_err() || metadata::names::is_internal(name)
        }) {
            return Some(format!("A topology cannot use the topic name {name}."));
        }
        if it
            .copartition_groups
            .iter()
            .flat_map(|group| copartitioned(it, group))
            .any(|topic| topic.is_none())
        {
            return Some(format!(
                "A copartition group of subtopology {id} names a topic that it does not read."
            ));
        }
    }
    None
}

fn copy(sent: &request::Subtopology) -> Subtopology {
    let names = |names: &[Str]| names.iter().map(Str::detached).collect();
    let topic = |topic: &request::TopicInfo| TopicInfo {
        name: topic.name.detached(),
        partitions: topic.partitions,
        replication_factor: topic.replication_factor,
        topic_configs: (topic.topic_configs.iter())
            .map(|it| TopicConfig {
                key: it.key.detached(),
                value: it.value.detached(),
            })
            .collect(),
    };
    let group = |group: &request::CopartitionGroup| CopartitionGroup {
        source_topics: group.source_topics.clone(),
        source_topic_regex: Vec::new(),
        repartition_source_topics: group.repartition_source_topics.clone(),
    };
    Subtopology {
        subtopology_id: sent.subtopology_id.detached(),
        source_topics: names(&sent.source_topics),
        source_topic_regex: Vec::new(),
        state_changelog_topics: sent.state_changelog_topics.iter().map(topic).collect(),
        repartition_sink_topics: names(&sent.repartition_sink_topics),
        repartition_source_topics: sent.repartition_source_topics.iter().map(topic).collect(),
        copartition_groups: sent.copartition_groups.iter().map(group).collect(),
    }
}
