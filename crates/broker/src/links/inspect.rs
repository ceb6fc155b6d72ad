//! Says what this broker has: groups with their offsets, and users. The runner answers the other questions.

use std::sync::Arc;

use env::Env;
use futures_util::future::join_all;
use group::{CopyOffsets, OffsetFetchGroup};
use metadata::Image;
use metadata::links::{GroupStep, ItemKind, ItemState, Subject, encode};
use metadata::names::OFFSETS_TOPIC;
use protocol::ottla_inspect_link_response::{FoundOffset, GroupResult, StoredUser};
use protocol::{OffsetCommitRequest, OttlaInspectLinkRequest, OttlaInspectLinkResponse, Str};
use types::{ErrorCode, Uuid};

use super::{LinkHost, Links};
use crate::coordinators::{Origin, partition_of};

/// The first version of OffsetFetch with several groups.
const FETCH_VERSION: i16 = 8;

impl<E: Env> Links<E> {
    pub async fn inspect(
        self: Arc<Self>,
        request: OttlaInspectLinkRequest,
    ) -> OttlaInspectLinkResponse {
        let (image, mut response) = (self.image(), OttlaInspectLinkResponse::default());
        let runner = self.coordinators.cluster.process.links.clone();
        let found = match (Subject::try_from(request.subject), runner) {
            (Ok(Subject::Users), _) => {
                let users = image.security().credentials.iter();
                let users = users.map(|((user, _), it)| StoredUser {
                    record: encode(&it.to_record(user).into()),
                });
                response.users = users.collect();
                Ok(response)
            }
            (Ok(Subject::Groups), _) => {
                let groups = join_all(
                    request
                        .groups
                        .iter()
                        .map(|it| self.describe_group(&image, it)),
                )
                .await;
                let failed = |error: ErrorCode| GroupResult {
                    error_code: error.0,
                    ..Default::default()
                };
                response.groups = groups
                    .into_iter()
                    .map(|it| it.unwrap_or_else(failed))
                    .collect();
                Ok(response)
            }
            (Ok(_), Some(runner)) => runner.inspect(self, request).await,
            (Ok(_), None) => Err("this node runs no links".to_owned()),
            (Err(why), _) => Err(why),
        };
        found.unwrap_or_else(|why| OttlaInspectLinkResponse {
            error_code: ErrorCode::INVALID_REQUEST.0,
            error_message: Some(why.into()),
            ..Default::default()
        })
    }

    /// It fails while a transaction has offsets of the group.
    async fn describe_group(
        &self,
        image: &Image,
        group_id: &Str,
    ) -> Result<GroupResult, ErrorCode> {
        let home = partition_of(image, OFFSETS_TOPIC, group_id);
        let check = CopyOffsets {
            link: Uuid::ZERO,
            step: GroupStep::CheckEmpty,
            request: OffsetCommitRequest {
                group_id: group_id.clone(),
                ..Default::default()
            },
        };
        let has_members = match self
            .coordinators
            .ask_group(home, Origin::default(), check)
            .await
            .await
        {
            Err(ErrorCode::NON_EMPTY_GROUP) => true,
            checked => checked.map(|()| false)?,
        };
        let starts = self.share_starts(image, group_id).await?;
        let is_share = !starts.is_empty();
        let mut offsets = Vec::from_iter(starts.into_iter().filter_map(|(id, offset)| {
            Some(FoundOffset {
                topic: image.topic_by_id(id.topic_id)?.name.clone(),
                partition: id.partition.0,
                offset,
                metadata: Str::new(),
            })
        }));
        if !is_share {
            let item = image.links().item(ItemKind::Group, group_id);
            let request = OffsetFetchGroup {
                version: FETCH_VERSION,
                group_id: group_id.clone(),
                require_stable: true,
                needs_proof: item.is_some_and(|(_, it)| it == ItemState::Returning),
                ..Default::default()
            };
            let fetched = self
                .coordinators
                .ask_group(home, Origin::default(), request)
                .await
                .await;
            let codes = fetched
                .topics
                .iter()
                .flat_map(|it| &it.partitions)
                .map(|it| it.error_code);
            if let Some(code) = [fetched.error_code]
                .into_iter()
                .chain(codes)
                .find(|it| *it != 0)
            {
                return Err(ErrorCode(code));
            }
            for topic in fetched.topics {
                let committed = topic
                    .partitions
                    .into_iter()
                    .filter(|it| it.committed_offset >= 0);
                offsets.extend(committed.map(|it| FoundOffset {
                    topic: topic.name.clone(),
                    partition: it.partition_index,
                    offset: it.committed_offset,
                    metadata: it.metadata.unwrap_or_default(),
                }));
            }
        }
        Ok(GroupResult {
            error_code: 0,
            is_share,
            has_members,
            offsets,
        })
    }
}
