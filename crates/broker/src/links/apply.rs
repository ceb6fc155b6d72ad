//! Carries out what a steward wants of this broker's partitions and groups.

use env::Env;
use futures_util::future::{join, join_all};
use group::{CopyOffsets, DeleteGroup};
use metadata::Image;
use metadata::links::{GroupStep, ItemKind};
use metadata::names::OFFSETS_TOPIC;
use protocol::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::ottla_apply_link_request::{AppliedGroup, AppliedOffset, AppliedPartition};
use protocol::{OffsetCommitRequest, OttlaApplyLinkRequest, OttlaApplyLinkResponse};
use shard::{CopyOrder, DeleteRecords, ShardMessage};
use tokio::sync::oneshot;
use types::{ErrorCode, LeaderEpoch, NextOffset, Offset, TopicPartition, Uuid};

use super::{LinkHost, Links};
use crate::coordinators::{Origin, partition_of};

/// How long the replicas may take.
pub(super) const PATIENCE_MS: i32 = 5_000;
/// So many offsets with the longest notes still fit into a batch.
const OFFSETS_IN_COMMIT_MAX: usize = 200;

impl<E: Env> Links<E> {
    pub async fn apply(&self, request: OttlaApplyLinkRequest) -> OttlaApplyLinkResponse {
        let (image, link) = (self.image(), request.link_id);
        let partitions = request
            .partitions
            .iter()
            .map(|it| self.apply_to_partition(&image, link, it));
        let groups = request
            .groups
            .iter()
            .map(|it| self.apply_to_group(&image, link, it));
        let (partitions, groups) = join(join_all(partitions), join_all(groups)).await;
        let code = |result: Result<(), ErrorCode>| result.err().unwrap_or(ErrorCode::NONE).0;
        OttlaApplyLinkResponse {
            partition_errors: partitions.into_iter().map(code).collect(),
            group_errors: groups.into_iter().map(code).collect(),
            ..Default::default()
        }
    }

    async fn apply_to_partition(
        &self,
        image: &Image,
        link: Uuid,
        wanted: &AppliedPartition,
    ) -> Result<(), ErrorCode> {
        let partition = TopicPartition::new(wanted.topic_id, wanted.partition);
        if wanted.log_start < 0 {
            return self.check_unused(partition).await;
        }
        let copy = image.registration(partition).and_then(|it| it.copy());
        if copy.is_none_or(|it| it.topic.link != link) {
            return Err(ErrorCode::INVALID_UPDATE_VERSION);
        }
        let (reply, deleted) = oneshot::channel();
        let order = DeleteRecords {
            partition,
            before: Offset(wanted.log_start),
            timeout_ms: PATIENCE_MS,
            reply,
        };
        let shard = self.coordinators.shards.queue_of(&partition);
        let _ = shard.send(ShardMessage::DeleteRecords(vec![order])).await;
        deleted
            .await
            .unwrap_or(Err(ErrorCode::NOT_LEADER_OR_FOLLOWER))
            .map(drop)
    }

    async fn check_unused(&self, partition: TopicPartition) -> Result<(), ErrorCode> {
        let (reply, looked) = oneshot::channel();
        let order = CopyOrder {
            partition,
            leader_epoch: LeaderEpoch::NONE,
            from: NextOffset(0),
            batches: Vec::new(),
            ends_failover: false,
            reply,
        };
        self.copy(order).await;
        let looked = looked
            .await
            .unwrap_or(Err(ErrorCode::NOT_LEADER_OR_FOLLOWER))?;
        match looked.state.log_end {
            NextOffset(0) => Ok(()),
            _ => Err(ErrorCode::TOPIC_ALREADY_EXISTS),
        }
    }

    async fn apply_to_group(
        &self,
        image: &Image,
        link: Uuid,
        wanted: &AppliedGroup,
    ) -> Result<(), ErrorCode> {
        let step = GroupStep::try_from(wanted.step).or(Err(ErrorCode::INVALID_REQUEST))?;
        let (group_id, coordinators) = (&wanted.group_id, &self.coordinators);
        let partition = partition_of(image, OFFSETS_TOPIC, group_id);
        let sets_starts = wanted.is_share && !wanted.offsets.is_empty();
        let item = image.links().item(ItemKind::Group, group_id);
        if (step == GroupStep::Forget || sets_starts)
            && !item.is_some_and(|(owner, state)| owner == link && step.is_allowed_in(state))
        {
            return Err(ErrorCode::INVALID_UPDATE_VERSION);
        }
        if sets_starts {
            return self
                .set_share_starts(image, group_id, step, &wanted.offsets)
                .await;
        }
        if step == GroupStep::Forget {
            let group_id = group_id.clone();
            let deleted = coordinators
                .ask_group(partition, Origin::default(), DeleteGroup { group_id })
                .await;
            return match ErrorCode(deleted.await.error_code) {
                ErrorCode::NONE | ErrorCode::GROUP_ID_NOT_FOUND => Ok(()),
                error => Err(error),
            };
        }
        let mut rest = &wanted.offsets[..];
        loop {
            let (offsets, later) = rest.split_at(rest.len().min(OFFSETS_IN_COMMIT_MAX));
            let request = OffsetCommitRequest {
                group_id: group_id.clone(),
                topics: topics_of(image, offsets)?,
                ..Default::default()
            };
            let commit = CopyOffsets {
                link,
                step,
                request,
            };
            coordinators
                .ask_group(partition, Origin::default(), commit)
                .await
                .await?;
            if later.is_empty() {
                return Ok(());
            }
            rest = later;
        }
    }
}

fn topics_of(
    image: &Image,
    offsets: &[AppliedOffset],
) -> Result<Vec<OffsetCommitRequestTopic>, ErrorCode> {
    let partition = |it: &AppliedOffset| OffsetCommitRequestPartition {
        partition_index: it.partition,
        committed_offset: it.offset,
        // The epochs of the source mean nothing here.
        committed_leader_epoch: -1,
        committed_metadata: Some(it.metadata.clone()),
    };
    let topic = |offsets: &[AppliedOffset]| {
        let topic = image
            .topic_by_id(offsets[0].topic_id)
            .ok_or(ErrorCode::UNKNOWN_TOPIC_ID)?;
        Ok(OffsetCommitRequestTopic {
            name: topic.name.clone(),
            topic_id: topic.id,
            partitions: offsets.iter().map(partition).collect(),
        })
    };
    offsets
        .chunk_by(|a, b| a.topic_id == b.topic_id)
        .map(topic)
        .collect()
}
