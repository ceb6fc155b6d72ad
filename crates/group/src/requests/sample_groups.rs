//! The sizes and the committed offsets of all groups of a partition, for the node's metrics.

use protocol::Str;
use state_machine::{Ask, ReplyTo};
use types::{ErrorCode, Offset, Uuid};

use super::share_offsets::partitions_with_state;
use super::{GroupRequest, With};
use crate::coordinator::{Found, GroupCoordinator};

#[derive(Clone, Debug, PartialEq)]
pub struct SampleGroups;

#[derive(Clone, Debug, PartialEq)]
pub struct GroupSample {
    pub group_id: Str,
    pub members: usize,
    /// By topic and partition.
    pub offsets: Vec<(Str, Vec<(i32, Offset)>)>,
    /// The partitions of a share group. The share coordinators have their offsets.
    pub share_partitions: Vec<(Uuid, Vec<i32>)>,
}

impl Ask<GroupCoordinator> for SampleGroups {
    type Answer = Result<Vec<GroupSample>, ErrorCode>;

    fn decide(self, with: With<'_>, to: ReplyTo<Self>) {
        let With {
            core, soft, out, ..
        } = with;
        let samples = core.groups.iter().map(|(group_id, stored)| {
            let offsets = stored
                .current_offsets(&core.image)
                .map(|(topic, partitions)| {
                    let offsets = partitions.iter().map(|(index, it)| (*index, it.offset));
                    // Clients commit -1 for "no offset".
                    (topic.clone(), offsets.filter(|(_, it)| it.0 >= 0).collect())
                });
            GroupSample {
                group_id: group_id.clone(),
                members: core.find(soft, group_id).map_or(0, |found| match found {
                    Found::Classic(group) => group.size(),
                    Found::Incremental(group) => group.size(),
                }),
                offsets: offsets.collect(),
                share_partitions: partitions_with_state(stored.share.as_deref()),
            }
        });
        out.answer(to, Ok(samples.collect()));
    }
}

impl GroupRequest for SampleGroups {
    fn refusal(
        &self,
    ) -> impl FnOnce(ErrorCode) -> Result<Vec<GroupSample>, ErrorCode> + Send + use<> {
        Err
    }
}
