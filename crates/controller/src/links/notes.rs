//! OttlaNoteLink (key 1002): the proposals of stewards and leaders.
//!
//! A proposal is a metadata record. One that is late, twice, or from an old leader changes nothing, and
//! its sender learns the result from the metadata.

use metadata::links::{Discard, ItemKind, ItemState, LEVEL, Link, LinkedTopic, Phase, Progress};
use protocol::{
    MetadataRecord, OttlaLinkItemRecord, OttlaLinkPointRecord, OttlaLinkedPartitionRecord,
    OttlaLinkedTopicRecord, OttlaNoteLinkRequest, OttlaNoteLinkResponse, Str,
};
use security::acl::Resource;
use types::{ErrorCode, LeaderEpoch, TopicPartition};

use super::{rights, switch};
use crate::Controller;
use crate::draft::Draft;
use crate::ids::FreshIds;

const NEEDS_LEVEL: &str = "a node of this cluster has an older version, so the link cannot do all its work; upgrade that node";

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
        // A link of an older version begins to use the new records when all nodes know them.
        draft.extend(Vec::from_iter(self.enable_links(LEVEL).ok().flatten()));
        for proposal in &request.proposals {
            let record =
                MetadataRecord::decode(proposal.record.clone()).map_err(|it| it.to_string());
            // The proposals after a record of the link hold only if it has not failed over since.
            if let Ok(MetadataRecord::OttlaLinkRecord(known)) = &record {
                match known.has_failed_over == link.has_failed_over {
                    true => continue,
                    false => break,
                }
            }
            let noted = record.and_then(|record| note(link, &record, &mut ids, draft));
            refusals.extend(noted.err().map(Str::from));
        }
        let links = draft.image().links().clone();
        let groups = links
            .items_of(link.id, ItemKind::Group)
            .map(|(name, _)| name);
        let new = groups.filter(|it| self.image.links().item(ItemKind::Group, it).is_none());
        rights::lift_lockouts(Resource::Group, new, draft);
        self.revoke_tokens(draft);
        self.store_decoy_secret(draft);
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
        MetadataRecord::OttlaLinkItemRecord(it) => item(link, it, draft)?,
        // The rest follows the source.
        _ if link.has_failed_over => {}
        MetadataRecord::AccessControlEntryRecord(it) => {
            rights::add_acl(link, it, ids.next(), draft)?
        }
        MetadataRecord::RemoveAccessControlEntryRecord(it) => {
            rights::remove_acl(link, it.id, draft)
        }
        MetadataRecord::ClientQuotaRecord(it) => rights::quota(link, it, draft)?,
        _ if !draft.image().has_link_level() => return Err(NEEDS_LEVEL.to_owned()),
        MetadataRecord::OttlaLinkPointRecord(it) => point(link, it, draft),
        MetadataRecord::UserScramCredentialRecord(it) => {
            rights::user(link, &it.name, record, draft)?
        }
        MetadataRecord::RemoveUserScramCredentialRecord(it) => {
            rights::user(link, &it.name, record, draft)?
        }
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
    let id = TopicPartition::new(record.topic_id, record.partition_id);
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
    let Some(new) = new else {
        return;
    };
    match new.discard.filter(|_| new.discard != old.discard) {
        None => draft.push(new.to_record(id).into()),
        Some(Discard { from, .. }) => {
            if linked.topic.phase == Phase::FailingOver && draft.image().can_discard(id, from) {
                let epoch = LeaderEpoch(partition.leader_epoch.0 + 1);
                let discard = Some(Discard { from, epoch });
                switch::discard(id, &Progress { discard, ..new }, draft);
            }
        }
    }
}

/// The point stands from the moment in which a failover begins, because the leaders cut their logs there.
fn point(link: &Link, record: &OttlaLinkPointRecord, draft: &mut Draft) {
    let (links, mut record) = (draft.image().links(), record.clone());
    let is_open = |id| {
        (links.topic(id)).is_some_and(|it| it.link == link.id && it.phase < Phase::FailingOver)
    };
    let is_next = record.link_id == link.id
        && record.number == links.point(link.id).map_or(0, |it| it.number) + 1;
    record
        .offsets
        .retain(|it| links.topic(it.topic_id).is_some());
    if is_next && record.ends.iter().all(|it| is_open(it.topic_id)) {
        draft.push(record.into());
    }
}

fn item(link: &Link, record: &OttlaLinkItemRecord, draft: &mut Draft) -> Result<(), String> {
    let (kind, new) = (
        ItemKind::try_from(record.kind)?,
        ItemState::try_from(record.state).ok(),
    );
    let follows = match (kind, draft.image().links().item(kind, &record.key)) {
        (_, Some((owner, _))) if owner != link.id => false,
        (ItemKind::GroupSeal | ItemKind::GroupAcl, _) if !draft.image().has_link_level() => {
            return Err(NEEDS_LEVEL.to_owned());
        }
        (ItemKind::GroupSeal | ItemKind::GroupAcl, _) => new.is_none_or(|it| it == ItemState::Held),
        (ItemKind::Group, Some((_, ItemState::Sealed))) => new == Some(ItemState::Moved),
        _ if link.has_failed_over => false,
        (ItemKind::Group, None | Some((_, ItemState::Returning))) => new == Some(ItemState::Held),
        (ItemKind::Group, Some((_, ItemState::Held | ItemState::Wanted))) => {
            new.is_none_or(|it| it == ItemState::Sealed)
        }
        _ => false,
    };
    if follows {
        draft.push(link.item(kind, &record.key, new));
    }
    Ok(())
}
