//! Makes copies of the topics of a former primary. Each keeps the records that both clusters have.

use metadata::links::{
    Discard, ItemKind, ItemState, Link, LinkedTopic, Part, Progress, SourceEpoch, lockouts,
    quota_key,
};
use protocol::OttlaAlterLinkRequest;
use protocol::ottla_alter_link_request::ReversedTopic;
use security::acl::Resource;
use types::{ErrorCode, LeaderEpoch, NextOffset, Wall};

use super::topics::above;
use super::{not_now, rights, switch};
use crate::Controller;
use crate::draft::Draft;
use crate::error::Refused;

impl Controller {
    /// `link` is new. The source has had everything since the switch, so all that it selects here follows the source.
    pub(super) fn reverse(
        &self,
        link: &Link,
        request: &OttlaAlterLinkRequest,
        draft: &mut Draft,
    ) -> Result<(), Refused> {
        for wanted in &request.reversed {
            self.reverse_topic(link, wanted, draft)?;
        }
        let topics = request
            .reversed
            .iter()
            .filter_map(|it| self.image.topic_by_id(it.topic_id));
        rights::lift_lockouts(Resource::Topic, topics.map(|it| &it.name), draft);
        rights::lift_lockouts(Resource::Group, &request.items, draft);
        let (image, definition) = (draft.image().clone(), &link.definition);
        let mut adopt = |kind, key: &str| {
            if image.links().item(kind, &key.into()).is_none() {
                draft.push(link.item(kind, key, Some(ItemState::Held)));
            }
        };
        request
            .items
            .iter()
            .for_each(|it| adopt(ItemKind::Group, it));
        if definition.copies(Part::Users) {
            request
                .users
                .iter()
                .for_each(|it| adopt(ItemKind::User, it));
        }
        let (acls, selection) = (&image.security().acls, definition.topics());
        let own =
            lockouts::without_lockouts(&Vec::from_iter(acls.iter().map(|(_, it)| it.clone())));
        for (id, acl) in acls.iter() {
            if definition.copies_acl(acl, &selection) && own.binary_search(acl).is_ok() {
                adopt(ItemKind::Acl, &id.to_string());
            }
        }
        if definition.copies(Part::Quotas) {
            for (entity, kind) in image.security().quotas.keys() {
                adopt(ItemKind::Quota, &quota_key(entity, *kind));
            }
        }
        Ok(())
    }

    fn reverse_topic(
        &self,
        link: &Link,
        wanted: &ReversedTopic,
        draft: &mut Draft,
    ) -> Result<(), Refused> {
        let topic = self.image.topic_by_id(wanted.topic_id);
        let topic = topic.ok_or_else(|| Refused::bare(ErrorCode::UNKNOWN_TOPIC_ID))?;
        let name = &topic.name;
        self.check_is_no_copy(name)?;
        if self.image.seals(name).next().is_none() {
            return Err(not_now(format!(
                "The topic {name} has no seal, so it can get records that nobody has saved."
            )));
        }
        if topic.config.is_diskless() || wanted.ends.len() != topic.partitions.len() {
            return Err(not_now(format!(
                "The topic {name} is diskless, or has other partitions than its copy."
            )));
        }
        let own = topic.partitions.values().map(|it| it.leader_epoch.0);
        let epoch = above(own.fold(wanted.source_epoch, i32::max));
        let linked = LinkedTopic::new(link.id, wanted.source_topic_id, epoch);
        draft.push(linked.to_record(topic.id).into());
        for ((index, partition), end) in topic.partitions.iter().zip(&wanted.ends) {
            let (id, from) = (topic.id_of(*index), NextOffset((*end).max(0)));
            if !draft.image().can_discard(id, from) {
                return Err(not_now(format!(
                    "The bucket has records of {name}-{index} from offset {from} on."
                )));
            }
            let progress = Progress {
                version: partition
                    .linked
                    .as_ref()
                    .map_or(0, |it| it.progress.version)
                    + 1,
                // The source has given the common batches its own epochs. Their last is compared instead.
                epoch: Some(SourceEpoch {
                    epoch: LeaderEpoch::NONE,
                    start: from.position(),
                    previous: LeaderEpoch::NONE,
                }),
                current_at: Some(Wall(wanted.current_at_ms)),
                may_skip: from == NextOffset(0),
                discard: Some(Discard { from, epoch }),
                ..Progress::default()
            };
            switch::discard(id, &progress, draft);
        }
        Ok(())
    }
}
