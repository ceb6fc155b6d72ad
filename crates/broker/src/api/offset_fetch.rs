//! OffsetFetch (key 9): the committed offsets of groups.

use env::Env;
use futures_util::future::join_all;
use protocol::OffsetFetchRequest;
use protocol::offset_fetch_response::{OffsetFetchResponsePartitions, OffsetFetchResponseTopics};

use super::repeats::Repeats;
use super::{Call, group_coordinator};
use crate::guard::{Describe, Group, Topic, needs};
use crate::net::answer::Reply;

needs!(OffsetFetchRequest: Describe on Group, Describe on Topic);

pub(crate) async fn handle<E: Env>(call: Call<'_, E>, request: OffsetFetchRequest) -> Reply {
    let version = call.to.version;
    let image = call.context.image();
    let mut waiting = Vec::new();
    let mut named = Repeats::new();
    let mut parts = group::split_offset_fetch(version, request);
    // A coordinator that is cut off does not know of its successor. With its old offsets, a consumer
    // would process records twice. Only tools ask about several groups.
    if let [only] = &mut parts[..] {
        only.needs_proof = only.require_stable;
    }
    for mut part in parts {
        if !named.admit(part.group_id.clone()) {
            continue;
        }
        if let Some(topics) = &mut part.topics {
            let mut named = Repeats::new();
            topics.retain(|topic| named.admit((topic.name.clone(), topic.topic_id)));
            for topic in topics {
                let mut named = Repeats::new();
                topic.partitions.retain(|index| named.admit(*index));
                if version < 10
                    && let Some(found) = image.topic(&topic.name)
                {
                    // The coordinator may have missed the deletion of an earlier topic with this name.
                    topic.topic_id = found.id;
                }
            }
        }
        // Unknown ids and forbidden topics are answered here.
        let mut unknown = Vec::new();
        let access = call.access.clone();
        if access.allows(Describe, Group, &part.group_id)
            && let Some(topics) = &mut part.topics
        {
            let name_of = |topic: &group::OffsetFetchTopic| match version {
                10.. => access
                    .topic_by_id(Describe, &image, topic.topic_id)
                    .map(|it| it.name.clone()),
                _ => access
                    .check(Describe, Topic, &topic.name)
                    .map(|()| topic.name.clone()),
            };
            topics.retain_mut(|topic| match name_of(topic) {
                Ok(name) => {
                    topic.name = name;
                    true
                }
                Err(error) => {
                    unknown.push(OffsetFetchResponseTopics {
                        name: topic.name.clone(),
                        topic_id: topic.topic_id,
                        partitions: topic
                            .partitions
                            .iter()
                            .map(|index| OffsetFetchResponsePartitions {
                                partition_index: *index,
                                committed_offset: -1,
                                committed_leader_epoch: -1,
                                metadata: Some(protocol::Str::default()),
                                error_code: error.0,
                            })
                            .collect(),
                    });
                    false
                }
            });
        }
        let asked = group_coordinator::ask(&call, Describe, part).await;
        waiting.push(async move {
            let mut group = asked.await;
            if group.error_code == 0 {
                group
                    .topics
                    .retain(|it| access.allows(Describe, Topic, &it.name));
                group.topics.extend(unknown);
            }
            group
        });
    }
    call.to.later(async move {
        let mut groups = join_all(waiting).await;
        if version >= 10 {
            for topic in groups.iter_mut().flat_map(|group| &mut group.topics) {
                // The response has ids instead of names. Offsets of topics without a known id are
                // left out.
                if topic.topic_id.is_zero()
                    && let Some(found) = image.topic(&topic.name)
                {
                    topic.topic_id = found.id;
                }
            }
            for group in &mut groups {
                group.topics.retain(|topic| !topic.topic_id.is_zero());
            }
        }
        group::merge_offset_fetch(version, groups)
    })
}
