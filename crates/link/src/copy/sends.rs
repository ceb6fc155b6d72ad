//! The lane that sends the batches of producers to one broker of the source, in their order.

use std::collections::BTreeMap;

use bytes::Bytes;
use client::metadata::by_topic;
use client::{Error, TopicPartition};
use protocol::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::{ProduceRequest, ProduceResponse};
use tokio::sync::{mpsc, oneshot};
use types::{ErrorCode, Offset, TimestampMs};

use super::wire::Line;

/// Version 13 names topics by id, which Kafka before 4.1 does not know.
const VERSION_MAX: i16 = 12;
const REQUEST_BYTES_MAX: usize = 4 << 20;
/// How long the replicas of the source may take.
const COMMIT_MS: i32 = 8_000;

pub(super) struct Outgoing {
    pub at: TopicPartition,
    pub batch: Bytes,
    pub reply: oneshot::Sender<client::Result<Stored>>,
}

/// The source has committed a batch.
pub(super) struct Stored {
    pub base_offset: Offset,
    pub log_append_time: TimestampMs,
}

/// A request has one batch of a partition at most.
type Request = BTreeMap<TopicPartition, Outgoing>;

pub(super) async fn run(mut line: Line, mut inbox: mpsc::UnboundedReceiver<Outgoing>) {
    let mut queued = Vec::new();
    while inbox.recv_many(&mut queued, usize::MAX).await > 0 {
        let connection = line.connection().await;
        // A batch whose producer has been told to try again must not follow its own retry.
        let requests = split(queued.drain(..).filter(|it| !it.reply.is_closed()));
        let sent = requests.into_iter().map(|request| {
            let pending = connection.clone().and_then(|it| {
                it.send(
                    &encode(&request),
                    it.version::<ProduceRequest>(3, VERSION_MAX)?,
                )
            });
            (request, pending)
        });
        for (request, pending) in Vec::from_iter(sent) {
            let response = match pending {
                Ok(pending) => pending.answer(line.deadline()).await,
                Err(error) => Err(error),
            };
            line.wire
                .heard_throttle(response.as_ref().map_or(0, |it| it.throttle_time_ms));
            answer(request, response);
        }
    }
}

fn split(batches: impl Iterator<Item = Outgoing>) -> Vec<Request> {
    let mut requests: Vec<(Request, usize)> = Vec::new();
    // The first request that the next batch of a partition may be in.
    let mut firsts = BTreeMap::new();
    for batch in batches {
        let first = firsts.entry(batch.at.clone()).or_insert(0);
        while requests
            .get(*first)
            .is_some_and(|(_, bytes)| *bytes >= REQUEST_BYTES_MAX)
        {
            *first += 1;
        }
        if *first == requests.len() {
            requests.push(Default::default());
        }
        let (request, bytes) = &mut requests[*first];
        *bytes += batch.batch.len();
        request.insert(batch.at.clone(), batch);
        *first += 1;
    }
    requests.into_iter().map(|(request, _)| request).collect()
}

fn encode(request: &Request) -> ProduceRequest {
    let partition = |(index, batch): (i32, Bytes)| PartitionProduceData {
        index,
        records: Some(batch.into()),
    };
    let topics = by_topic(
        request
            .iter()
            .map(|(at, it)| (at.clone(), it.batch.clone())),
    );
    let topics = topics
        .into_iter()
        .map(|(name, partitions)| TopicProduceData {
            name,
            partition_data: partitions.into_iter().map(partition).collect(),
            ..Default::default()
        });
    ProduceRequest {
        transactional_id: None,
        acks: -1,
        timeout_ms: COMMIT_MS,
        topic_data: topics.collect(),
    }
}

fn answer(mut request: Request, response: client::Result<ProduceResponse>) {
    for topic in response.iter().flat_map(|it| &it.responses) {
        for result in &topic.partition_responses {
            let stored =
                Error::check(result.error_code, result.error_message.as_deref()).map(|()| Stored {
                    base_offset: Offset(result.base_offset),
                    log_append_time: TimestampMs(result.log_append_time_ms),
                });
            if let Some(batch) =
                request.remove(&TopicPartition::new(topic.name.clone(), result.index))
            {
                let _ = batch.reply.send(stored);
            }
        }
    }
    let error = response
        .err()
        .unwrap_or_else(|| Error::server(ErrorCode::REQUEST_TIMED_OUT));
    for batch in request.into_values() {
        let _ = batch.reply.send(Err(error.clone()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_batches_of_a_partition_stay_in_their_order() {
        let batch = |(partition, size): (i32, usize)| Outgoing {
            at: TopicPartition::new("t", partition),
            batch: vec![0; size].into(),
            reply: oneshot::channel().0,
        };
        let sent = [
            (0, 1),
            (0, 2),
            (1, REQUEST_BYTES_MAX),
            (2, 3),
            (0, 4),
            (1, 5),
        ];
        let sizes = |it: &Request| Vec::from_iter(it.values().map(|it| it.batch.len()));
        let requests = Vec::from_iter(split(sent.into_iter().map(batch)).iter().map(sizes));
        assert_eq!(
            requests,
            [vec![1, REQUEST_BYTES_MAX], vec![2, 5, 3], vec![4]]
        );
    }
}
