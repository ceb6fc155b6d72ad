//! The sizes and the committed offsets of the groups of a partition, for the node's metrics.

use protocol::Str;
use state_machine::{Ask, ReplyTo};
use types::{ErrorCode, Offset, TimestampMs, Uuid};

use super::share_offsets::partitions_with_state;
use super::{GroupRequest, With};
use crate::coordinator::{Found, GroupCoordinator};

#[derive(Clone, Debug, PartialEq)]
pub struct SampleGroups {
    /// Of the groups without members, only so many are wanted: those that were used last.
    pub idle_max: usize,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct GroupSamples {
    pub groups: Vec<GroupSample>,
    pub omitted: usize,
}

#[derive(Clone, Debug, PartialEq)]
pub struct GroupSample {
    pub group_id: Str,
    pub members: usize,
    /// For a group without members: its last commit, or when the last member of a share group left.
    pub idle_since: Option<TimestampMs>,
    /// By topic and partition.
    pub offsets: Vec<(Str, Vec<(i32, Offset)>)>,
    /// The partitions of a share group. The share coordinators have their offsets.
    pub share_partitions: Vec<(Uuid, Vec<i32>)>,
}

impl Ask<GroupCoordinator> for SampleGroups {
    type Answer = Result<GroupSamples, ErrorCode>;

    fn decide(self, with: With<'_>, to: ReplyTo<Self>) {
        let With {
            core, soft, out, ..
        } = with;
        let (mut chosen, mut idle) = (Vec::new(), Vec::new());
        for (group_id, stored) in &core.groups {
            let members = match GroupCoordinator::find_stored(soft, group_id, stored) {
                Found::Classic(group) => group.size(),
                Found::Incremental(group) => group.size(),
            };
            match (members, &stored.share) {
                (1.., _) => chosen.push((None, group_id, stored, members)),
                (0, Some(share)) => idle.push((Some(share.assigned_at()), group_id, stored, 0)),
                (0, None) => idle.push((Some(stored.offsets.last_commit()), group_id, stored, 0)),
            }
        }
        let omitted = idle.len().saturating_sub(self.idle_max);
        if omitted > 0 {
            idle.select_nth_unstable_by_key(omitted - 1, |it| (it.0, it.1));
        }
        chosen.extend(idle.drain(omitted..));
        let samples = chosen
            .into_iter()
            .map(|(idle_since, group_id, stored, members)| {
                let offsets = stored
                    .current_offsets(&core.image)
                    .map(|(topic, partitions)| {
                        let offsets = partitions.iter().map(|(index, it)| {
                            let end = core.image.end_of_gap(topic, *index, it.offset);
                            (*index, end.unwrap_or(it.offset))
                        });
                        // Clients commit -1 for "no offset".
                        (topic.clone(), offsets.filter(|(_, it)| it.0 >= 0).collect())
                    });
                GroupSample {
                    group_id: group_id.clone(),
                    members,
                    idle_since,
                    offsets: offsets.collect(),
                    share_partitions: partitions_with_state(stored.share.as_deref()),
                }
            });
        let groups = samples.collect();
        out.answer(to, Ok(GroupSamples { groups, omitted }));
    }
}

impl GroupRequest for SampleGroups {
    fn refusal(&self) -> impl FnOnce(ErrorCode) -> Result<GroupSamples, ErrorCode> + Send + use<> {
        Err
    }
}
