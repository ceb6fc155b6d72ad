//! OffsetForLeaderEpoch (key 23): the end offsets of leader epochs (KIP-101, KIP-320).

use env::Env;
use protocol::offset_for_leader_epoch_response::{EpochEndOffset, OffsetForLeaderTopicResult};
use protocol::{OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};
use shard::{EpochQuery, ShardMessage};
use types::{ErrorCode, LeaderEpoch, TopicPartition};

use super::ask_owners::ask_owners;
use super::{Call, epoch_if_known};
use crate::cluster::confirmation::has_later_epoch;
use crate::guard::{ClusterAction, Describe, needs, with_partition};
use crate::net::answer::Reply;

needs!(OffsetForLeaderEpochRequest: Describe on Topic, ClusterAction on Cluster);

pub(crate) async fn handle<E: Env>(
    call: Call<'_, E>,
    request: OffsetForLeaderEpochRequest,
) -> Reply {
    let image = call.context.image();
    let mut response = OffsetForLeaderEpochResponse::default();
    let mut places = Vec::new();
    let mut queries = Vec::new();
    let is_broker = request.replica_id >= 0 && call.access.allows_cluster(ClusterAction);
    for topic in &request.topics {
        let found = match is_broker {
            true => (image.topic(&topic.topic)).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
            false => call.access.topic(Describe, &image, &topic.topic),
        };
        let mut out = OffsetForLeaderTopicResult {
            topic: topic.topic.clone(),
            ..Default::default()
        };
        for partition in &topic.partitions {
            let mut answer = EpochEndOffset {
                partition: partition.partition,
                leader_epoch: -1,
                end_offset: -1,
                ..Default::default()
            };
            let epoch = epoch_if_known(partition.current_leader_epoch);
            // A leader asks whether it has a successor. A replica that is not open knows no epoch.
            let is_fenced =
                |id| is_broker && epoch.is_some_and(|it| has_later_epoch(&image, id, it));
            match with_partition(found, partition.partition) {
                Ok(found) if is_fenced(found.id_of(partition.partition)) => {
                    answer.error_code = ErrorCode::FENCED_LEADER_EPOCH.0;
                }
                Ok(found) => {
                    queries.push(EpochQuery {
                        index: places.len(),
                        partition: TopicPartition::new(found.id, partition.partition),
                        current_leader_epoch: epoch,
                        leader_epoch: LeaderEpoch(partition.leader_epoch),
                    });
                    places.push((response.topics.len(), out.partitions.len()));
                }
                Err(error) => answer.error_code = error.0,
            }
            out.partitions.push(answer);
        }
        response.topics.push(out);
    }
    let key = |query: &EpochQuery| (query.partition, query.index);
    let asked = ask_owners(call.context, queries, key, ShardMessage::EpochEnds).await;
    let reader = call.context.reader.clone();
    call.to.later(async move {
        let mut answers = Vec::from_iter(asked.answers(|answer| answer.index).await);
        let known = answers.iter_mut().flat_map(|(_, answer)| answer).collect();
        reader.find_epoch_ends(known).await;
        for (index, answer) in answers {
            let (topic, partition) = places[index];
            let out = &mut response.topics[topic].partitions[partition];
            match answer {
                None => out.error_code = ErrorCode::NOT_LEADER_OR_FOLLOWER.0,
                Some(answer) => {
                    out.error_code = answer.error.0;
                    out.leader_epoch = answer.leader_epoch.0;
                    out.end_offset = answer.end_offset.0;
                }
            }
        }
        response
    })
}
