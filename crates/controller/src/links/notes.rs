//! OttlaNoteLink (key 1002): the proposals of stewards and leaders.
//!
//! A proposal is a metadata record. One that is late, twice, or from an old leader changes nothing, and
//! its sender learns the result from the metadata.

use metadata::links::{ItemKind, ItemState, Link, LinkedTopic, Phase, Progress, quota_key};
use protocol::{
    AccessControlEntryRecord, ClientQuotaRecord, MetadataRecord, OttlaLinkItemRecord,
    OttlaLinkedPartitionRecord, OttlaLinkedTopicRecord, OttlaNoteLinkRequest,
    OttlaNoteLinkResponse, RemoveAccessControlEntryRecord, Str,
};
use security::acl::Acl;
use security::quota::{Entity, Kind, Rate};
use types::{ErrorCode, PartitionIndex, TopicPartition, Uuid};

use super::switch;
use crate::Controller;
use crate::draft::Draft;
use crate::ids::FreshIds;

impl Controller {
    pub(crate) fn note_link(
        &self,
        request: &OttlaNoteLinkRequest,
        draft: &mut Draft,
    ) -> OttlaNoteLinkResponse {
        let Some(link) = self.image.links().get(request.link_id) else {
            return OttlaNoteLinkResponse {
                error_code: ErrorCode::RESOURCE_NOT_FOUND.0,
                ..Default::default()
            };
        };
        let mut ids = self.fresh_ids();
        let mut refusals = self.follow_topics(link, &request.topics, &mut ids, draft);
        for proposal in &request.proposals {
            let record =
                MetadataRecord::decode(proposal.record.clone()).map_err(|it| it.to_string());
            let noted = record.and_then(|record| note(link, &record, &mut ids, draft));
            refusals.extend(noted.err().map(Str::from));
        }
        switch::where_ready(link.id, draft);
        OttlaNoteLinkResponse {
            refusals,
            ..Default::default()
        }
    }
}

fn note(
    link: &Link,
    record: &MetadataRecord,
    ids: &mut FreshIds<'_>,
    draft: &mut Draft,
) -> Result<(), String> {
    match record {
        MetadataRecord::OttlaLinkedTopicRecord(it) => step(link, it, draft)?,
        MetadataRecord::OttlaLinkedPartitionRecord(it) => progress(link, it, draft),
        // The rest follows the source.
        _ if link.has_failed_over => {}
        MetadataRecord::OttlaLinkItemRecord(it) => group(link, it, draft),
        MetadataRecord::AccessControlEntryRecord(it) => add_acl(link, it, ids.next(), draft)?,
        MetadataRecord::RemoveAccessControlEntryRecord(it) => remove_acl(link, it.id, draft),
        MetadataRecord::ClientQuotaRecord(it) => quota(link, it, draft)?,
        other => {
            return Err(format!(
                "a link cannot propose a record of type {}",
                other.api_key()
            ));
        }
    }
    Ok(())
}

fn step(link: &Link, record: &OttlaLinkedTopicRecord, draft: &mut Draft) -> Result<(), String> {
    let (id, proposed) = (record.topic_id, LinkedTopic::from_record(record)?);
    let image = draft.image();
    let old = image.links().topic(id).filter(|it| it.link == link.id);
    let new = old.and_then(|it| it.after(&proposed));
    if let Some((new, topic)) = new.zip(image.topic_by_id(id).cloned()) {
        draft.push(new.to_record(id).into());
        if new.phase == Phase::Cancelling {
            switch::reopen(&topic, draft);
        }
    }
    Ok(())
}

fn progress(link: &Link, record: &OttlaLinkedPartitionRecord, draft: &mut Draft) {
    let id = TopicPartition {
        topic_id: record.topic_id,
        partition: PartitionIndex(record.partition_id),
    };
    let Some(partition) = draft.image().registration(id) else {
        return;
    };
    let Some(linked) = partition
        .linked
        .as_deref()
        .filter(|it| it.topic.link == link.id)
    else {
        return;
    };
    let (old, proposed) = (&linked.progress, Progress::from_record(record));
    let new = match linked.topic.phase.is_switched() {
        // The steward has found records that only the source has.
        true => (proposed.source_end > old.source_end).then(|| Progress {
            source_end: proposed.source_end,
            ..old.next()
        }),
        false => Some(proposed)
            .filter(|it| record.leader_epoch == partition.leader_epoch.0 && linked.accepts(it)),
    };
    draft.extend(Vec::from_iter(new.map(|it| it.to_record(id).into())));
}

fn group(link: &Link, record: &OttlaLinkItemRecord, draft: &mut Draft) {
    let new = ItemState::try_from(record.state).ok();
    let follows = match draft.image().links().item(ItemKind::Group, &record.key) {
        None => new == Some(ItemState::Held),
        Some((owner, _)) if owner != link.id => false,
        Some((_, ItemState::Held | ItemState::Wanted)) => {
            new.is_none_or(|it| it == ItemState::Sealed)
        }
        Some((_, ItemState::Sealed)) => new == Some(ItemState::Moved),
        Some((_, ItemState::Moved)) => false,
    };
    if follows {
        draft.push(link.item(ItemKind::Group, &record.key, new));
    }
}

/// An ACL that the cluster has already stays its own.
fn add_acl(
    link: &Link,
    record: &AccessControlEntryRecord,
    id: Uuid,
    draft: &mut Draft,
) -> Result<(), String> {
    let acl = crate::acls::validate(&Acl::from_record(record)?.to_creation())?;
    let acls = &draft.image().security().acls;
    let exists = (acls.deciding(&acl.principal, acl.resource, &acl.name)).any(|it| *it == acl);
    if !exists {
        draft.push(acl.to_record(id).into());
        draft.push(link.item(ItemKind::Acl, &id.to_string(), Some(ItemState::Held)));
    }
    Ok(())
}

fn remove_acl(link: &Link, id: Uuid, draft: &mut Draft) {
    let key = Str::from(id.to_string());
    if (draft.image().links().item(ItemKind::Acl, &key)).is_some_and(|(owner, _)| owner == link.id)
    {
        if draft.image().security().acls.has(id) {
            draft.push(RemoveAccessControlEntryRecord { id }.into());
        }
        draft.push(link.item(ItemKind::Acl, &key, None));
    }
}

/// A quota that the cluster has already stays its own.
fn quota(link: &Link, record: &ClientQuotaRecord, draft: &mut Draft) -> Result<(), String> {
    let entity = Entity::from_parts(
        record
            .entity
            .iter()
            .map(|it| (&it.entity_type, &it.entity_name)),
    )?;
    let kind = Kind::of(&entity, &record.key)?;
    let (key, rate) = (
        quota_key(&entity, kind),
        Rate::new(record.value).filter(|_| !record.remove),
    );
    let is_free = match draft.image().links().item(ItemKind::Quota, &key) {
        Some((owner, _)) => owner == link.id,
        None => !(draft.image().security().quotas).contains_key(&(entity.clone(), kind)),
    };
    if is_free {
        draft.push(metadata::quota_record(&entity, kind, rate));
        draft.push(link.item(ItemKind::Quota, &key, rate.map(|_| ItemState::Held)));
    }
    Ok(())
}
