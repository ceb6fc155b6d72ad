//! DescribeProducers (key 61): the idempotent producers of partitions (KIP-664).

use std::collections::BTreeMap;

use env::Env;
use protocol::describe_producers_response::{PartitionResponse, ProducerState, TopicResponse};
use protocol::{DescribeProducersRequest, DescribeProducersResponse, Str};
use shard::ShardMessage;
use types::{ErrorCode, TopicPartition};

use super::Call;
use super::ask_owners::ask_owners;
use super::repeats::Repeats;
use crate::guard::{Read, needs, with_partition};
use crate::net::answer::Reply;

needs!(DescribeProducersRequest: Read on Topic);

/// The memory for the answer about a partition without producers.
const PARTITION_BYTES: usize = 128;

/// Where a partition is in the response. It may be asked for more than once.
type Places = BTreeMap<TopicPartition, Vec<(usize, usize)>>;
type Answers = BTreeMap<TopicPartition, Result<partition::ProducerState, ErrorCode>>;

pub(crate) async fn handle<E: Env>(
    mut call: Call<'_, E>,
    request: DescribeProducersRequest,
) -> Reply {
    let counts = request.topics.iter().map(|it| it.partition_indexes.len());
    call.reserve_answer(counts.sum::<usize>() * PARTITION_BYTES)
        .await;
    let image = call.context.image();
    let mut response = DescribeProducersResponse::default();
    let mut places = Places::new();
    let mut named = BTreeMap::new();
    for topic in request.topics {
        let found = call.access.topic(Read, &image, &topic.name);
        let invalid = metadata::names::check(&topic.name).err();
        // The message contains the name, which can be long. So only the first partition gets it.
        let mut message = invalid
            .as_ref()
            .map(|it| Str::from(format!("{:.400}", it.to_string())));
        let named = named.entry(topic.name.clone()).or_insert_with(Repeats::new);
        let mut out = TopicResponse {
            name: topic.name,
            ..Default::default()
        };
        let indexes = topic.partition_indexes.into_iter();
        for index in indexes.filter(|index| named.admit(*index)) {
            let mut answer = PartitionResponse {
                partition_index: index,
                ..Default::default()
            };
            match with_partition(found, index) {
                Ok(found) => {
                    let partition = TopicPartition::new(found.id, index);
                    let place = (response.topics.len(), out.partitions.len());
                    places.entry(partition).or_default().push(place);
                }
                Err(error) => {
                    let error = if invalid.is_some() {
                        ErrorCode::INVALID_TOPIC_EXCEPTION
                    } else {
                        error
                    };
                    answer.error_code = error.0;
                    answer.error_message = message.take();
                }
            }
            out.partitions.push(answer);
        }
        response.topics.push(out);
    }
    let partitions: Vec<TopicPartition> = places.keys().copied().collect();
    let key = |partition: &TopicPartition| (*partition, *partition);
    let asked = ask_owners(call.context, partitions, key, ShardMessage::Producers).await;
    let (to, env) = (call.to, call.context.env.clone());
    Reply::Later(Box::pin(async move {
        let answers = asked.answers(|(partition, _)| *partition).await;
        let answers: Answers = answers.into_iter().filter_map(|(_, it)| it).collect();
        let count = answers.values().flatten().map(|it| it.len()).sum();
        let response = move || with_producers(response, places, answers);
        to.listing(&env, count, response).await
    }))
}

fn with_producers(
    mut response: DescribeProducersResponse,
    places: Places,
    mut answers: Answers,
) -> DescribeProducersResponse {
    for (partition, places) in places {
        let found = answers
            .remove(&partition)
            .unwrap_or(Err(ErrorCode::NOT_LEADER_OR_FOLLOWER));
        for (topic, at) in places {
            let out = &mut response.topics[topic].partitions[at];
            match &found {
                Err(error) => {
                    out.error_code = error.0;
                    out.error_message = Some(Str::from(error.message()));
                }
                Ok(all) => out.active_producers = all.newest_rows().map(state).collect(),
            }
        }
    }
    response
}

fn state(producer: partition::ProducerRow) -> ProducerState {
    ProducerState {
        producer_id: producer.producer_id.0,
        producer_epoch: i32::from(producer.producer_epoch.0),
        last_sequence: producer.last_sequence.0,
        last_timestamp: producer.timestamp.0,
        coordinator_epoch: producer.coordinator_epoch,
        current_txn_start_offset: producer
            .current_txn_first_offset
            .map_or(-1, |offset| offset.0),
    }
}
