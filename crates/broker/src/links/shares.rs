//! The start offsets of share groups, which a link follows as it follows the offsets of other groups.

use std::collections::BTreeMap;

use env::Env;
use futures_util::future::join_all;
use group::{AlterShareOffsets, ListSharePartitions};
use metadata::Image;
use metadata::links::GroupStep;
use metadata::names::OFFSETS_TOPIC;
use protocol::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition as Partition,
    AlterShareGroupOffsetsRequestTopic as Topic,
};
use protocol::ottla_apply_link_request::AppliedOffset;
use protocol::{AlterShareGroupOffsetsRequest, Str};
use share::ShareKey;
use share::coordinator::{NO_START, Summarize};
use types::{ErrorCode, TopicPartition};

use super::Links;
use crate::coordinators::{Origin, partition_of};
use crate::share::state;

impl<E: Env> Links<E> {
    /// Nothing, if it is no share group.
    pub(super) async fn share_starts(
        &self,
        image: &Image,
        group: &Str,
    ) -> Result<BTreeMap<TopicPartition, i64>, ErrorCode> {
        let (home, request) = (
            partition_of(image, OFFSETS_TOPIC, group),
            ListSharePartitions {
                group_id: group.clone(),
            },
        );
        let topics = self
            .coordinators
            .ask_group(home, Origin::default(), request)
            .await
            .await?;
        let ids = topics
            .into_iter()
            .filter(|(id, _)| image.topic_by_id(*id).is_some());
        let ids = Vec::from_iter(ids.flat_map(|(id, indexes)| {
            indexes
                .into_iter()
                .map(move |it| TopicPartition::new(id, it))
        }));
        let summaries = ids.iter().map(|&partition| {
            let key = ShareKey {
                group_id: group.clone(),
                partition,
            };
            state::ask(&self.coordinators, Summarize { key })
        });
        let (summaries, mut starts) = (join_all(summaries).await, BTreeMap::new());
        for (id, summary) in ids.into_iter().zip(summaries) {
            let start = summary?.start_offset;
            starts.extend((start != NO_START).then_some((id, start.0)));
        }
        Ok(starts)
    }

    pub(super) async fn set_share_starts(
        &self,
        image: &Image,
        group: &Str,
        step: GroupStep,
        wanted: &[AppliedOffset],
    ) -> Result<(), ErrorCode> {
        let (starts, mut topics) = (
            self.share_starts(image, group).await?,
            BTreeMap::<_, Vec<_>>::new(),
        );
        for it in wanted.iter().filter(|it| it.offset >= 0) {
            let old = starts.get(&TopicPartition::new(it.topic_id, it.partition));
            if old.is_none_or(|old| {
                *old != it.offset && matches!(step, GroupStep::Follow | GroupStep::Finish)
            }) {
                let topic = image
                    .topic_by_id(it.topic_id)
                    .ok_or(ErrorCode::UNKNOWN_TOPIC_ID)?;
                let start = Partition {
                    partition_index: it.partition,
                    start_offset: it.offset,
                };
                topics.entry(topic.name.clone()).or_default().push(start);
            }
        }
        // A group that was deleted here stays deleted.
        if topics.is_empty() || step == GroupStep::Complete && starts.is_empty() {
            return Ok(());
        }
        let topics = topics.into_iter().map(|(topic_name, partitions)| Topic {
            topic_name,
            partitions,
        });
        let request = AlterShareOffsets(AlterShareGroupOffsetsRequest {
            group_id: group.clone(),
            topics: topics.collect(),
        });
        let home = partition_of(image, OFFSETS_TOPIC, group);
        let response = self
            .coordinators
            .ask_group(home, Origin::default(), request)
            .await
            .await;
        let codes = response
            .responses
            .iter()
            .flat_map(|it| &it.partitions)
            .map(|it| it.error_code);
        let failure = [response.error_code]
            .into_iter()
            .chain(codes)
            .find(|it| *it != 0);
        failure.map_or(Ok(()), |it| Err(ErrorCode(it)))
    }
}
