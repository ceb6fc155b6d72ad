//! OffsetDelete: deletes the offsets of some topics.

use protocol::offset_delete_response::{OffsetDeleteResponsePartition, OffsetDeleteResponseTopic};
use protocol::{OffsetDeleteRequest, OffsetDeleteResponse, Str};
use state_machine::{Ask, ReplyTo};
use types::ErrorCode;

use super::{GroupRequest, Out, With};
use crate::coordinator::{GroupCoordinator, Soft};
use crate::record::offset_tombstone;

#[derive(Clone, Debug, PartialEq)]
pub struct OffsetDelete {
    /// Without unknown topics and partitions.
    pub request: OffsetDeleteRequest,
}

impl Ask<GroupCoordinator> for OffsetDelete {
    type Answer = OffsetDeleteResponse;

    fn decide(self, with: With<'_>, to: ReplyTo<Self>) {
        let response = with.core.delete_offsets(with.soft, &self.request, with.out);
        with.out.answer(to, response);
    }
}

impl GroupRequest for OffsetDelete {
    const UNANSWERED: ErrorCode = ErrorCode::REQUEST_TIMED_OUT;

    fn group_id(&self) -> Option<&Str> {
        Some(&self.request.group_id)
    }

    fn refusal(&self) -> impl FnOnce(ErrorCode) -> OffsetDeleteResponse + Send + use<> {
        refused
    }
}

fn refused(error: ErrorCode) -> OffsetDeleteResponse {
    OffsetDeleteResponse {
        error_code: error.0,
        ..Default::default()
    }
}

impl GroupCoordinator {
    fn delete_offsets(
        &self,
        soft: &Soft,
        request: &OffsetDeleteRequest,
        out: &mut Out,
    ) -> OffsetDeleteResponse {
        if request.group_id.is_empty() {
            return refused(ErrorCode::INVALID_GROUP_ID);
        }
        let usage = self.usage(soft, &request.group_id);
        let Some(usage) = usage.filter(|_| !self.is_share_group(&request.group_id)) else {
            return refused(ErrorCode::GROUP_ID_NOT_FOUND);
        };
        if usage.has_members() && !usage.is_of_consumers() {
            // Only for consumers are the subscribed topics known.
            return refused(ErrorCode::NON_EMPTY_GROUP);
        }
        let stored = self.groups.get(&request.group_id);
        let topics = request
            .topics
            .iter()
            .map(|topic| OffsetDeleteResponseTopic {
                name: topic.name.clone(),
                partitions: topic
                    .partitions
                    .iter()
                    .map(|partition| {
                        let partition_index = partition.partition_index;
                        let error = if usage.may_be_subscribed_to(&topic.name) {
                            ErrorCode::GROUP_SUBSCRIBED_TO_TOPIC
                        } else {
                            let offset = stored
                                .and_then(|stored| stored.offset(&topic.name, partition_index));
                            if offset.is_some()
                                || self.pending.contains(
                                    &request.group_id,
                                    &topic.name,
                                    partition_index,
                                )
                            {
                                out.record(offset_tombstone(
                                    &request.group_id,
                                    &topic.name,
                                    partition_index,
                                ));
                            }
                            ErrorCode::NONE
                        };
                        OffsetDeleteResponsePartition {
                            partition_index,
                            error_code: error.0,
                        }
                    })
                    .collect(),
            })
            .collect();
        if !self.fits(&out.records) {
            out.records.clear();
            return refused(ErrorCode::INVALID_REQUEST);
        }
        OffsetDeleteResponse {
            topics,
            ..Default::default()
        }
    }
}
