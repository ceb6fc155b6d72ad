//! Producers that commit one record at a time, with transaction version 2 (KIP-890).

use std::time::{Duration, Instant};

use anyhow::Result;
use protocol::{EndTxnRequest, InitProducerIdRequest, ProduceRequest, ProduceResponse, Str};
use types::{ProducerEpoch, ProducerId, Sequence};

use crate::connection::{Connection, Coordinator};
use crate::frames;
use crate::peer::Peer;
use crate::rounds::{self, Client};
use crate::rows::{Sample, Shape, Times};

pub(crate) async fn run(peer: &Peer, topic: &str, shape: Shape, times: Times) -> Result<Sample> {
    let mut producers = Vec::new();
    for number in 0..i32::try_from(shape.connections)? {
        producers.push(Producer::new(peer, topic, shape, number).await?);
    }
    rounds::measure(peer, &mut producers, times).await
}

struct Producer<'a> {
    topic: &'a str,
    partition: i32,
    shape: Shape,
    leader: Connection,
    coordinator: Connection,
    /// The end of the next transaction.
    commit: EndTxnRequest,
}

impl<'a> Producer<'a> {
    async fn new(peer: &Peer, topic: &'a str, shape: Shape, number: i32) -> Result<Self> {
        let (id, partition) = (
            Str::from(format!("{topic}.{number}")),
            number % shape.partitions,
        );
        let mut coordinator =
            Connection::to_coordinator(peer, Coordinator::Transaction, &id).await?;
        let request = InitProducerIdRequest {
            transactional_id: Some(id.clone()),
            transaction_timeout_ms: 60_000,
            ..Default::default()
        };
        let given = coordinator.call(&request, 5, |it| it.error_code).await?;
        Ok(Producer {
            topic,
            partition,
            shape,
            leader: Connection::to(peer.leader(partition)).await?,
            coordinator,
            commit: EndTxnRequest {
                transactional_id: id,
                producer_id: given.producer_id,
                producer_epoch: given.producer_epoch,
                committed: true,
            },
        })
    }
}

impl Client for Producer<'_> {
    async fn round(&mut self) -> Result<Duration> {
        let (started, commit) = (Instant::now(), &mut self.commit);
        let (id, epoch) = (
            ProducerId(commit.producer_id),
            ProducerEpoch(commit.producer_epoch),
        );
        let batch = frames::batch(self.shape)?
            .producer(id, epoch, Sequence(0))
            .transactional(true);
        let request = ProduceRequest {
            transactional_id: Some(commit.transactional_id.clone()),
            ..frames::produce(self.topic, self.partition, batch, -1)
        };
        let error = |response: &ProduceResponse| {
            let mut partitions = response
                .responses
                .iter()
                .flat_map(|it| &it.partition_responses);
            partitions.next().map_or(-1, |it| it.error_code)
        };
        self.leader.call(&request, 12, error).await?;
        let next = self.coordinator.call(commit, 5, |it| it.error_code).await?;
        (commit.producer_id, commit.producer_epoch) = (next.producer_id, next.producer_epoch);
        Ok(started.elapsed())
    }
}
