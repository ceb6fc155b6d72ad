//! Hands topics and groups over to this cluster.

use std::collections::BTreeSet;

use metadata::TopicImage;
use metadata::links::{ItemKind, ItemState, Phase};
use types::{Uuid, mutant};

use crate::draft::Draft;

/// Switches the topics whose partitions are all closed. Those of one promotion switch together.
pub(super) fn where_ready(link: Uuid, draft: &mut Draft) {
    let image = draft.image().clone();
    let Some(link) = image.links().get(link) else {
        return;
    };
    let is_closed = |topic: &TopicImage| {
        let mut partitions = topic
            .linked_partitions()
            .map(|(_, it)| it.progress.is_closed);
        match mutant!("link-switches-at-the-first-closed-partition") {
            true => partitions.any(|it| it),
            false => partitions.all(|it| it),
        }
    };
    let topics = || image.topics_of_link(link.id);
    let open = topics().filter(|(topic, it)| it.phase != Phase::Copying && !is_closed(topic));
    let waiting = BTreeSet::from_iter(open.map(|(_, it)| it.attempt));
    let mut has_copies = false;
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
    }
    if link.has_failed_over && !has_copies {
        let groups = image.links().items_of(link.id, ItemKind::Group);
        for (group, _) in groups.filter(|(_, state)| *state != ItemState::Moved) {
            draft.push(link.item(ItemKind::Group, group, Some(ItemState::Moved)));
        }
    }
}

/// Ends the promotion of a topic for its partitions. What their leaders have proposed for it no longer counts.
pub(super) fn reopen(topic: &TopicImage, draft: &mut Draft) {
    for (id, linked) in topic.linked_partitions() {
        draft.push(linked.progress.reopened().to_record(id).into());
    }
}
