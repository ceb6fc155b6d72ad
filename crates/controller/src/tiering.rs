//! Tiered topics: who may have one, and the heads of their partitions.
//!
//! Each partition of a topic with `remote.storage.enable=true` has a head, and no other partition has
//! one. The first such topic raises `ottla.objects.version`, which keeps out nodes without a bucket.

use std::collections::BTreeMap;

use metadata::bucket::{Head, HeadChange, NO_HEAD, Spaces};
use metadata::features::{OBJECTS_VERSION, supports};
use metadata::{Delta, PartitionRegistration, TIERS_NEW_TOPICS, custody, names};
use protocol::alter_partition_request::PartitionData;
use protocol::{FeatureLevelRecord, Str};
use types::{BrokerId, ErrorCode, PartitionIndex, TopicPartition, Uuid, sometimes};

use crate::Controller;
use crate::diskless::{DISKLESS, TIERED};
use crate::draft::Draft;
use crate::error::Refused;

/// Kafka's message.
const NO_BUCKET: &str = "Tiered Storage functionality is disabled in the broker. Topic cannot be configured with remote log storage.";

pub(crate) fn is_true(configs: &BTreeMap<Str, Str>, key: &str) -> bool {
    (configs.get(key)).is_some_and(|it| it.trim().eq_ignore_ascii_case("true"))
}

pub(crate) fn invalid(why: impl Into<String>) -> Result<(), Refused> {
    Err(Refused::new(ErrorCode::INVALID_CONFIG, why))
}

impl Controller {
    /// Checks the settings that a topic is to have.
    pub(crate) fn check_tiering(
        &self,
        topic: &str,
        then: &BTreeMap<Str, Str>,
    ) -> Result<(), Refused> {
        let was_tiered = (self.image.topic(topic)).is_some_and(|it| it.config.tiering.is_some());
        self.check_diskless(topic, then)?;
        let is_tiered = is_true(then, TIERED) || is_true(then, DISKLESS);
        match (was_tiered, is_tiered) {
            (true, false) if !is_true(then, "remote.log.delete.on.disable") => invalid(
                "Turning remote.storage.enable off deletes the records that only the bucket has. To do \
                 that, also set remote.log.delete.on.disable=true. To keep them and only stop the \
                 uploads, set remote.log.copy.disable=true instead.",
            ),
            (true, false) => self.check_records_at_stake(topic, then),
            (false, true) if !supports(self.features, OBJECTS_VERSION, 1) => invalid(NO_BUCKET),
            (false, true) if names::is_internal(topic) => invalid(format!(
                "{topic} is an internal topic, and cannot be tiered."
            )),
            (false, true) if self.image.feature_level(OBJECTS_VERSION) == 0 => {
                // A voter that never comes up must not stand in the way. Without a bucket, it would not start.
                self.check_registered_nodes(OBJECTS_VERSION, 1).or_else(|why| {
                    invalid(format!(
                        "Each node must run with ottla.objects.url before a topic can be tiered. {why} of {OBJECTS_VERSION}."
                    ))
                })
            }
            _ => Ok(()),
        }
    }

    /// Turning tiering off must leave the records that the local retention promises.
    fn check_records_at_stake(
        &self,
        topic: &str,
        then: &BTreeMap<Str, Str>,
    ) -> Result<(), Refused> {
        let partitions =
            (self.image.topic(topic).into_iter()).flat_map(|it| it.partitions.values());
        let at_stake: i64 = partitions
            .filter_map(|it| Some(it.head.as_ref()?.at_stake))
            .sum();
        let is_zero = |key| then.get(key).is_some_and(|it: &Str| it.trim() == "0");
        if at_stake == 0 || is_zero("local.retention.ms") || is_zero("local.retention.bytes") {
            return Ok(());
        }
        invalid(format!(
            "Turning remote.storage.enable off would lose up to {at_stake} records that the local retention \
             keeps. Only the bucket has them, because it has compacted them or a replica has started after \
             them. Copy them to another topic first. To give them up, also set local.retention.ms=0."
        ))
    }

    /// Applies [`TIERS_NEW_TOPICS`] to the settings of a new topic. The registry must not wait for a bucket.
    pub(crate) fn tier_by_default(&self, topic: &str, configs: &mut BTreeMap<Str, Str>) {
        if self.image.broker_config().objects.tiers_new_topics
            && !names::is_internal(topic)
            && topic != names::SCHEMAS_TOPIC
        {
            configs.entry(TIERED.into()).or_insert("true".into());
        }
    }

    /// Checks the settings that brokers are to have.
    pub(crate) fn check_default_tiering(&self, then: &BTreeMap<Str, Str>) -> Result<(), Refused> {
        let is_new = !self.image.broker_config().objects.tiers_new_topics;
        match is_new && is_true(then, TIERS_NEW_TOPICS) {
            true if !supports(self.features, OBJECTS_VERSION, 1) => invalid(format!(
                "{TIERS_NEW_TOPICS} needs a bucket: start each node with ottla.objects.url."
            )),
            _ => Ok(()),
        }
    }

    /// Completes a draft that may have added partitions, or changed the settings of topics.
    pub(crate) fn follow_tiering(&self, draft: &mut Draft) {
        if !supports(self.features, OBJECTS_VERSION, 1) {
            return;
        }
        let delta = Delta::between(&self.image, draft.image());
        let created = delta.created.into_iter().map(|new| (None, new));
        let changed = (delta.changed.into_iter()).map(|(old, new)| (old.config.tiering, new));
        for (before, topic) in created.chain(changed) {
            let uploads = topic.config.tiering.map(|it| it.uploads);
            for (index, partition) in topic.partitions.iter() {
                let head = match (partition.head.as_deref(), uploads) {
                    (None, Some(_)) => Head::empty(self.next_version(draft)),
                    (Some(_), None) => Head::empty(NO_HEAD),
                    // No upload that began under the other setting may succeed.
                    (Some(head), Some(_)) if before.map(|it| it.uploads) != uploads => Head {
                        version: self.next_version(draft),
                        ..*head
                    },
                    (Some(head), Some(_)) => *head,
                    (None, None) => continue,
                };
                let switched = head.switched(topic.config.is_diskless(), self.next_version(draft));
                let head = switched.unwrap_or(head);
                if partition.head.as_deref() == Some(&head) {
                    continue;
                }
                draft.push(head.to_record(topic.id_of(*index)).into());
            }
        }
    }

    /// Gives the cluster a space in the bucket, if it has none.
    fn next_version(&self, draft: &mut Draft) -> i64 {
        if let Some(spaces) = draft.image().spaces() {
            return spaces.last_version + 1;
        }
        let level = FeatureLevelRecord {
            name: Str::from_static(OBJECTS_VERSION),
            // With a node that may be older, `ottla cluster upgrade` raises it further.
            feature_level: match self.check_nodes(OBJECTS_VERSION, custody::LEVEL) {
                Ok(()) => custody::LEVEL,
                Err(_) => self.image.feature_level(OBJECTS_VERSION).max(1),
            },
        };
        let spaces = Spaces {
            own: self.fresh_ids().next(),
            ..Spaces::default()
        };
        draft.extend(vec![level.into(), spaces.to_record().into()]);
        spaces.last_version + 1
    }
}

/// A leader has uploaded records, or deletes some.
pub(crate) fn change_head<'a>(
    draft: &'a mut Draft,
    sender: BrokerId,
    topic_id: Uuid,
    asked: &PartitionData,
) -> Result<&'a PartitionRegistration, ErrorCode> {
    let index = asked.partition_index;
    let change = HeadChange::decode(asked.ottla_head.clone()).ok_or(ErrorCode::INVALID_REQUEST)?;
    let (_, partition) = draft.find(topic_id, index)?;
    // The next leader has compared its log with the head of its election.
    let leads = (partition.leader, partition.leader_epoch.0) == (sender, asked.leader_epoch);
    if !leads {
        sometimes!(Rare: "a replaced leader tries to change a head");
        return Err(ErrorCode::FENCED_LEADER_EPOCH);
    }
    let outdated = ErrorCode::INVALID_UPDATE_VERSION;
    let (old, spaces) = (partition.head.as_deref().zip(draft.image().spaces())).ok_or(outdated)?;
    let new = old
        .after(&change, spaces.last_version + 1)
        .ok_or(outdated)?;
    if new != *old {
        let partition = PartitionIndex(index);
        draft.push(
            new.to_record(TopicPartition {
                topic_id,
                partition,
            })
            .into(),
        );
    }
    Ok(draft.find(topic_id, index)?.1)
}
