//! OffsetCommit (key 8): stores the offsets of a group.

use env::Env;
use group::OffsetCommit;
use protocol::offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
use protocol::{OffsetCommitRequest, OffsetCommitResponse};

use super::Call;
use crate::answer::Reply;
use crate::coordinators;
use crate::guard::{Group, Read, needs, with_partition};

needs!(OffsetCommitRequest: Read on Group, Read on Topic);

pub(crate) async fn handle<E: Env>(call: Call<'_, E>, mut request: OffsetCommitRequest) -> Reply {
    let version = call.to.version;
    let refused = take_refused(&call, &mut request, version >= 10);
    if request.topics.is_empty() && !refused.is_empty() {
        return call
            .to
            .now(&merge(refused, OffsetCommitResponse::default()));
    }
    let asked = coordinators::ask(&call, Read, OffsetCommit { version, request }).await;
    call.to.later(async move { merge(refused, asked.await) })
}

/// Removes unknown and forbidden topics and partitions, and returns their answers. The others get both their name
/// and their id.
pub(super) fn take_refused<E: Env>(
    call: &Call<'_, E>,
    request: &mut OffsetCommitRequest,
    by_id: bool,
) -> Vec<OffsetCommitResponseTopic> {
    let image = call.context.image();
    let allowed = call.access.check(Read, Group, &request.group_id);
    let mut refused: Vec<OffsetCommitResponseTopic> = Vec::new();
    let mut known = Vec::new();
    for mut topic in std::mem::take(&mut request.topics) {
        let found = allowed.and_then(|()| match by_id {
            true => call.access.topic_by_id(Read, &image, topic.topic_id),
            false => call.access.topic(Read, &image, &topic.name),
        });
        if let Ok(found) = found {
            topic.name = found.name.clone();
            topic.topic_id = found.id;
        }
        let mut unknown = OffsetCommitResponseTopic {
            name: topic.name.clone(),
            topic_id: topic.topic_id,
            ..Default::default()
        };
        topic.partitions.retain(|partition| {
            let found = with_partition(found, partition.partition_index);
            if let Err(error) = found {
                unknown.partitions.push(OffsetCommitResponsePartition {
                    partition_index: partition.partition_index,
                    error_code: error.0,
                });
            }
            found.is_ok()
        });
        if !unknown.partitions.is_empty() {
            refused.push(unknown);
        }
        if !topic.partitions.is_empty() {
            known.push(topic);
        }
    }
    request.topics = known;
    refused
}

/// As in Kafka, refused topics and partitions come first.
pub(super) fn merge(
    refused: Vec<OffsetCommitResponseTopic>,
    mut response: OffsetCommitResponse,
) -> OffsetCommitResponse {
    let known = std::mem::replace(&mut response.topics, refused);
    let key = |topic: &OffsetCommitResponseTopic| (topic.name.clone(), topic.topic_id);
    super::extend(&mut response.topics, known, key, |topic, known| {
        topic.partitions.extend(known.partitions);
    });
    response
}
