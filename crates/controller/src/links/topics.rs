//! Creates copies, and keeps their partitions and settings in line with their sources.

use std::collections::{BTreeMap, BTreeSet};

use metadata::links::{FOLLOWED_SETTINGS, ItemKind, Link, LinkedTopic};
use metadata::{ConfigResource, ResourceType, TopicImage};
use protocol::create_partitions_request::CreatePartitionsTopic;
use protocol::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use protocol::ottla_note_link_request::FollowedTopic;
use protocol::{MetadataRecord, Str};
use types::LeaderEpoch;

use super::not_now;
use crate::Controller;
use crate::decided::{Decided, RECORDS_MAX};
use crate::draft::Draft;
use crate::error::Refused;
use crate::ids::FreshIds;
use crate::placement::Placer;

/// The leader epochs of a copy start so far above those of its source, so that a consumer's epoch tells
/// in which cluster it has read.
const EPOCH_DISTANCE: i32 = 1_000_000;

impl Controller {
    /// Returns why some of the topics are refused.
    pub(super) fn follow_topics(
        &self,
        link: &Link,
        topics: &[FollowedTopic],
        ids: &mut FreshIds<'_>,
        draft: &mut Draft,
    ) -> Vec<Str> {
        if topics.is_empty() || link.has_failed_over {
            return Vec::new();
        }
        let (mut decided, mut placer) = (Decided::default(), Placer::new(&self.image));
        let (mut names, mut refusals) = (BTreeSet::new(), Vec::new());
        for wanted in topics.iter().filter(|it| names.insert(&it.name)) {
            let records = match self.image.topic(&wanted.name) {
                None => self.create_copy(link, wanted, ids, &mut placer),
                Some(topic) => self.update_copy(link, topic, wanted, &mut placer),
            };
            if let Err(refused) = records.and_then(|it| decided.take(it)) {
                let why = refused.message.as_deref().unwrap_or(refused.code.message());
                refusals.push(format!("{} cannot follow its source: {why}", wanted.name).into());
            }
        }
        draft.extend(decided.into_records());
        self.follow_settings(draft);
        self.follow_tiering(draft);
        refusals
    }

    fn create_copy(
        &self,
        link: &Link,
        wanted: &FollowedTopic,
        ids: &mut FreshIds<'_>,
        placer: &mut Placer<'_>,
    ) -> Result<Vec<MetadataRecord>, Refused> {
        let switched = self.image.links().item(ItemKind::Topic, &wanted.name);
        if switched.is_some_and(|(owner, _)| owner == link.id)
            || self.image.links().is_finished(link)
        {
            return Ok(Vec::new());
        }
        if usize::try_from(wanted.partitions).is_ok_and(|it| it > RECORDS_MAX) {
            return Err(Refused::at_limit(format!(
                "A link can copy a topic with fewer than {RECORDS_MAX} partitions. Leave this topic out of the link."
            )));
        }
        let setting = |(name, value)| CreatableTopicConfig {
            name,
            value: Some(value),
        };
        let topic = CreatableTopic {
            name: wanted.name.clone(),
            num_partitions: wanted.partitions,
            replication_factor: link.definition.replication_factor.unwrap_or(-1),
            assignments: Vec::new(),
            configs: settings(wanted).into_iter().map(setting).collect(),
        };
        let made = self.create_topic(&topic, ids, placer)?;
        let linked = LinkedTopic::new(link.id, wanted.source_topic_id, above(wanted.source_epoch));
        let mut records = in_epoch(made.records, linked.first_epoch);
        records.push(linked.to_record(made.result.topic_id).into());
        Ok(records)
    }

    fn update_copy(
        &self,
        link: &Link,
        topic: &TopicImage,
        wanted: &FollowedTopic,
        placer: &mut Placer<'_>,
    ) -> Result<Vec<MetadataRecord>, Refused> {
        let (first_epoch, mut records) = match self.image.links().topic(topic.id) {
            Some(it)
                if (it.link, it.source_id) == (link.id, wanted.source_topic_id)
                    && !it.phase.is_switched() =>
            {
                (it.first_epoch, Vec::new())
            }
            None if wanted.adopted_id == topic.id && !self.image.links().is_finished(link) => {
                adopt(link, topic, wanted)?
            }
            _ => return Ok(Vec::new()),
        };
        if usize::try_from(wanted.partitions).is_ok_and(|it| it > topic.partitions.len()) {
            let more = CreatePartitionsTopic {
                name: topic.name.clone(),
                count: wanted.partitions,
                assignments: None,
            };
            records.extend(in_epoch(
                self.grow(&more, RECORDS_MAX, placer)?,
                first_epoch,
            ));
        }
        let mut changes =
            BTreeMap::from_iter(FOLLOWED_SETTINGS.map(|it| (Str::from_static(it), None)));
        changes.extend(
            settings(wanted)
                .into_iter()
                .map(|(key, value)| (key, Some(value))),
        );
        let target = ConfigResource::new(ResourceType::Topic, topic.name.clone());
        records.extend(self.change_settings(&target, changes.into_iter().collect())?);
        Ok(records)
    }
}

/// Makes a copy of a topic that the steward has found unused. If a record has arrived since, its leader stops it.
fn adopt(
    link: &Link,
    topic: &TopicImage,
    wanted: &FollowedTopic,
) -> Result<(LeaderEpoch, Vec<MetadataRecord>), Refused> {
    if topic.partitions.len() > usize::try_from(wanted.partitions).unwrap_or(0)
        || topic.config.is_diskless()
    {
        return Err(not_now(
            "It exists here, and is diskless or has more partitions. Delete it.",
        ));
    }
    let own = topic.partitions.values().map(|it| it.leader_epoch.0);
    let first_epoch = above(own.fold(wanted.source_epoch, i32::max));
    let renewed = topic.partitions.iter().map(|(index, partition)| {
        let mut record = partition.to_record(topic.id, *index);
        record.partition_epoch = record.partition_epoch.saturating_add(1);
        record.into()
    });
    let mut records = in_epoch(renewed.collect(), first_epoch);
    let linked = LinkedTopic::new(link.id, wanted.source_topic_id, first_epoch);
    records.push(linked.to_record(topic.id).into());
    Ok((first_epoch, records))
}

pub(super) fn above(source_epoch: i32) -> LeaderEpoch {
    LeaderEpoch(source_epoch.clamp(0, i32::MAX / 2) + EPOCH_DISTANCE)
}

fn in_epoch(mut records: Vec<MetadataRecord>, epoch: LeaderEpoch) -> Vec<MetadataRecord> {
    for record in &mut records {
        if let MetadataRecord::PartitionRecord(partition) = record {
            partition.leader_epoch = epoch.0;
        }
    }
    records
}

fn settings(wanted: &FollowedTopic) -> BTreeMap<Str, Str> {
    let pairs = wanted.settings.iter().filter_map(|it| it.split_once('='));
    pairs
        .map(|(key, value)| (key.into(), value.into()))
        .collect()
}
