//! A link commits the offsets that a group has at its source.

use metadata::links::{GroupStep, ItemKind};
use protocol::{OffsetCommitRequest, Str};
use state_machine::{Ask, ReplyTo};
use types::{ErrorCode, Uuid};

use super::{GroupRequest, With};
use crate::coordinator::GroupCoordinator;
use crate::record::offset_tombstone;

#[derive(Clone, Debug, PartialEq)]
pub struct CopyOffsets {
    pub link: Uuid,
    pub step: GroupStep,
    /// Its topics have their names and their ids.
    pub request: OffsetCommitRequest,
}

impl Ask<GroupCoordinator> for CopyOffsets {
    type Answer = Result<(), ErrorCode>;

    fn decide(self, mut with: With<'_>, to: ReplyTo<Self>) {
        let result = self.commit(&mut with);
        with.out.answer(to, result);
    }
}

impl CopyOffsets {
    fn commit(self, with: &mut With<'_>) -> Result<(), ErrorCode> {
        let CopyOffsets {
            link,
            step,
            mut request,
        } = self;
        let (core, group_id) = (with.core, request.group_id.clone());
        let has_members = core.usage(with.soft, &group_id).map(|it| it.has_members());
        match (step, has_members) {
            (GroupStep::CheckUnused, Some(_)) | (GroupStep::CheckEmpty, Some(true)) => {
                return Err(ErrorCode::NON_EMPTY_GROUP);
            }
            (GroupStep::CheckUnused | GroupStep::CheckEmpty, _) => return Ok(()),
            _ => {}
        }
        let item = core.image.links().item(ItemKind::Group, &group_id);
        if !item.is_some_and(|(owner, state)| owner == link && step.is_allowed_in(state)) {
            return Err(ErrorCode::INVALID_UPDATE_VERSION);
        }
        let (stored, is_share_group) = (core.groups.get(&group_id), core.is_share_group(&group_id));
        match step {
            // A group that was deleted here stays deleted.
            GroupStep::Complete if stored.is_none() || is_share_group => return Ok(()),
            GroupStep::Complete => {}
            _ if has_members == Some(true) || is_share_group => {
                return Err(ErrorCode::NON_EMPTY_GROUP);
            }
            _ => {}
        }
        for topic in &mut request.topics {
            topic.partitions.retain(|new| {
                let old = stored.and_then(|it| it.offsets.get(&topic.name, new.partition_index));
                if new.committed_offset < 0 {
                    if old.is_some() && matches!(step, GroupStep::Follow | GroupStep::Finish) {
                        (with.out).record(offset_tombstone(
                            &group_id,
                            &topic.name,
                            new.partition_index,
                        ));
                    }
                    return false;
                }
                old.filter(|it| it.is_for(topic.topic_id))
                    .is_none_or(|old| match step {
                        GroupStep::Follow => {
                            old.offset.0 != new.committed_offset
                                || Some(&old.metadata) != new.committed_metadata.as_ref()
                        }
                        GroupStep::Finish => true,
                        GroupStep::Complete => false,
                        _ => old.offset.0 < new.committed_offset,
                    })
            });
        }
        let response = core.committed_offsets(with.now, &request, with.out);
        let partitions = response.topics.iter().flat_map(|it| &it.partitions);
        let mut errors = partitions.map(|it| ErrorCode(it.error_code));
        errors.find(|it| !it.is_none()).map_or(Ok(()), Err)
    }
}

impl GroupRequest for CopyOffsets {
    fn group_id(&self) -> Option<&Str> {
        Some(&self.request.group_id)
    }

    fn refusal(&self) -> impl FnOnce(ErrorCode) -> Result<(), ErrorCode> + Send + use<> {
        Err
    }
}
