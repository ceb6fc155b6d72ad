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
    let image = call.context.image();
    let allowed = call.access.check(Read, Group, &request.group_id);
    // Unknown topics and partitions are answered here. The coordinator gets the rest.
    let mut refused: Vec<OffsetCommitResponseTopic> = Vec::new();
    let mut known = Vec::new();
    for mut topic in std::mem::take(&mut request.topics) {
        let found = allowed.and_then(|()| match version {
            10.. => call.access.topic_by_id(Read, &image, topic.topic_id),
            _ => call.access.topic(Read, &image, &topic.name),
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
    if known.is_empty() && !refused.is_empty() {
        let response = OffsetCommitResponse {
            topics: refused,
            ..Default::default()
        };
        return call.to.now(&response);
    }
    request.topics = known;
    let asked = coordinators::ask(&call, Read, OffsetCommit { version, request }).await;
    call.to.later(async move {
        let mut response = asked.await;
        // As in Kafka, unknown topics and partitions come first.
        let known = std::mem::replace(&mut response.topics, refused);
        let key = |topic: &OffsetCommitResponseTopic| (topic.name.clone(), topic.topic_id);
        super::extend(&mut response.topics, known, key, |topic, known| {
            topic.partitions.extend(known.partitions);
        });
        response
    })
}
