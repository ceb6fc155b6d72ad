//! Hands topics and groups over to this cluster.

use std::collections::BTreeSet;

use metadata::TopicImage;
use metadata::links::{ItemKind, ItemState, Link, Phase, Progress};
use security::acl::Resource;
use types::{TopicPartition, Uuid};

use super::rights::lift_lockouts;
use crate::draft::Draft;

/// Switches the topics whose partitions are all closed. Those of one promotion switch together.
pub(super) fn where_ready(link: Uuid, draft: &mut Draft) {
    let image = draft.image().clone();
    let Some(link) = image.links().get(link) else {
        return;
    };
    let is_closed = |topic: &TopicImage| {
        topic
            .linked_partitions()
            .all(|(_, it)| it.progress.is_closed)
    };
    let topics = || image.topics_of_link(link.id);
    let open = topics().filter(|(topic, it)| it.phase != Phase::Copying && !is_closed(topic));
    let waiting = BTreeSet::from_iter(open.map(|(_, it)| it.attempt));
    let (mut has_copies, mut switched) = (false, Vec::new());
    for (topic, linked) in topics() {
        let phase = match linked.phase {
            Phase::Draining if !waiting.contains(&linked.attempt) => Phase::Promoted,
            Phase::FailingOver if is_closed(topic) => Phase::FailedOver,
            phase => {
                has_copies |= !phase.is_switched();
                continue;
            }
        };
        draft.push(linked.in_phase(phase).to_record(topic.id).into());
        draft.push(link.item(ItemKind::Topic, &topic.name, Some(ItemState::Moved)));
        switched.push(&topic.name);
    }
    if link.expects_topics && !switched.is_empty() {
        let link = Link {
            expects_topics: false,
            ..Link::clone(link)
        };
        draft.push(link.to_record().into());
    }
    lift_lockouts(Resource::Topic, switched, draft);
    if link.has_failed_over && !has_copies {
        release_groups(link, draft);
    }
}

/// After a failover, all groups belong here. One with offsets in the recovery point first gets those from the steward.
fn release_groups(link: &Link, draft: &mut Draft) {
    let links = draft.image().links().clone();
    let settled = links
        .point(link.id)
        .into_iter()
        .flat_map(|it| it.offsets.keys());
    let settled = BTreeSet::from_iter(settled.map(|(group, _)| group));
    for (group, state) in links.items_of(link.id, ItemKind::Group) {
        let next = match state {
            ItemState::Moved | ItemState::Returning => ItemState::Moved,
            _ if settled.contains(group) => ItemState::Sealed,
            _ => ItemState::Moved,
        };
        if next != state {
            draft.push(link.item(ItemKind::Group, group, Some(next)));
        }
    }
}

/// Stores a progress with a new order to discard records, and begins the leader epoch of that order.
pub(super) fn discard(id: TopicPartition, progress: &Progress, draft: &mut Draft) {
    let Some((partition, discard)) = draft.image().registration(id).zip(progress.discard) else {
        return;
    };
    let mut record = partition.to_record(id.topic_id, id.partition.0);
    record.leader_epoch = discard.epoch.0;
    record.partition_epoch = record.partition_epoch.saturating_add(1);
    draft.push(progress.to_record(id).into());
    draft.push(record.into());
}

/// Ends the promotion of a topic for its partitions. What their leaders have proposed for it no longer counts.
pub(super) fn reopen(topic: &TopicImage, draft: &mut Draft) {
    for (id, linked) in topic.linked_partitions() {
        draft.push(linked.progress.reopened().to_record(id).into());
    }
}
