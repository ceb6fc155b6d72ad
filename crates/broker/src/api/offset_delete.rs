//! OffsetDelete (key 47): deletes the offsets of a group for some topics.

use env::Env;
use group::OffsetDelete;
use protocol::OffsetDeleteRequest;
use protocol::offset_delete_response::{OffsetDeleteResponsePartition, OffsetDeleteResponseTopic};

use super::Call;
use crate::answer::Reply;
use crate::coordinators;
use crate::guard::{Delete, Read, needs, with_partition};

needs!(OffsetDeleteRequest: Delete on Group, Read on Topic);

pub(crate) async fn handle<E: Env>(call: Call<'_, E>, mut request: OffsetDeleteRequest) -> Reply {
    let image = call.context.image();
    let mut refused: Vec<OffsetDeleteResponseTopic> = Vec::new();
    let mut known = Vec::new();
    for mut topic in std::mem::take(&mut request.topics) {
        let found = call.access.topic(Read, &image, &topic.name);
        let mut unknown = OffsetDeleteResponseTopic {
            name: topic.name.clone(),
            ..Default::default()
        };
        topic.partitions.retain(|partition| {
            let found = with_partition(found, partition.partition_index);
            if let Err(error) = found {
                unknown.partitions.push(OffsetDeleteResponsePartition {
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
    let asked = coordinators::ask(&call, Delete, OffsetDelete { request }).await;
    call.to.later(async move {
        let mut response = asked.await;
        if response.error_code == 0 {
            let key = |topic: &OffsetDeleteResponseTopic| topic.name.clone();
            super::extend(&mut response.topics, refused, key, |known, topic| {
                known.partitions.extend(topic.partitions);
            });
        }
        response
    })
}
