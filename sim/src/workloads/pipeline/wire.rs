//! Single requests of producers and groups, for the clients that speak the protocols by hand.

use std::collections::BTreeMap;

use client::{Cluster, Connection, CoordinatorKind, Error, Lane, Result, TopicPartition as Place};
use protocol::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use protocol::describe_producers_request::TopicRequest;
use protocol::fetch_request::{FetchPartition, FetchTopic};
use protocol::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::write_txn_markers_request::WritableTxnMarker;
use protocol::{
    AddPartitionsToTxnRequest, DescribeProducersRequest, EndTxnRequest, FetchRequest,
    InitProducerIdRequest, OffsetCommitRequest, ProduceRequest, ProduceResponse, Request, Str,
    WriteTxnMarkersRequest,
};
use records::{BatchBuilder, Codec};
use types::{ErrorCode, ProducerEpoch, ProducerId, Sequence, TimestampMs};
use world::SimEnv;

use super::{Actor, INPUT, encode};
use crate::history::partition_of;
use crate::oracles::markers::Bounds;
use crate::workloads::Client;

/// The last version of OffsetCommit in which a client can choose when its offset expires.
pub(super) const VERSION_RETENTION: i16 = 4;

#[derive(Clone, Debug, Default)]
pub(super) struct Epoch {
    pub producer_id: i64,
    pub number: i16,
    next_sequences: BTreeMap<Place, i32>,
}

/// Connections of its own. It repeats a request only while the last transaction still completes.
pub(super) struct Wire<'a> {
    client: &'a Client,
    pub cluster: Cluster<SimEnv>,
    pub id: Str,
    pub is_v2: bool,
}

impl<'a> Wire<'a> {
    pub fn new(actor: &Actor<'a>) -> Wire<'a> {
        let client = actor.client;
        Wire {
            client,
            cluster: Cluster::new(&client.env, client.options()),
            id: client.name.as_str().into(),
            is_v2: !actor.spec.version_1,
        }
    }

    pub async fn init(&mut self, timeout_ms: u64, old: Option<&Epoch>) -> Result<Epoch> {
        let request = InitProducerIdRequest {
            transactional_id: Some(self.id.clone()),
            transaction_timeout_ms: timeout_ms as i32,
            producer_id: old.map_or(-1, |it| it.producer_id),
            producer_epoch: old.map_or(-1, |it| it.number),
            ..Default::default()
        };
        let coordinator = self.coordinator().await?;
        let answer = self
            .call(coordinator, request, 5, |it| it.error_code)
            .await?;
        Ok(Epoch {
            producer_id: answer.producer_id,
            number: answer.producer_epoch,
            ..Epoch::default()
        })
    }

    pub async fn add(&mut self, epoch: &Epoch, places: &[Place]) -> Result<()> {
        if self.is_v2 {
            return Ok(());
        }
        let mut partitions: Vec<_> = places.iter().map(|at| at.partition).collect();
        partitions.dedup();
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.id.clone(),
            v3_and_below_producer_id: epoch.producer_id,
            v3_and_below_producer_epoch: epoch.number,
            v3_and_below_topics: vec![AddPartitionsToTxnTopic {
                name: places[0].topic.clone(),
                partitions,
            }],
            ..Default::default()
        };
        let coordinator = self.coordinator().await?;
        let answer = self.call(coordinator, request, 3, |it| {
            it.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
        });
        answer.await.map(drop)
    }

    pub async fn produce(&mut self, epoch: &mut Epoch, at: &Place, value: u64) -> Result<i64> {
        let request = self.batch(epoch, at, value);
        let answer = self
            .call_leader(at, request, self.produce_version(), produce_code)
            .await?;
        Ok(answer.responses[0].partition_responses[0].base_offset)
    }

    /// Sends the second batch before the first one is answered.
    pub async fn produce_both(
        &mut self,
        epoch: &mut Epoch,
        at: &Place,
        values: [u64; 2],
    ) -> Result<[ErrorCode; 2]> {
        let (leader, deadline) = (self.leader(at).await?, self.cluster.deadline());
        let [first, second] =
            values.map(|it| leader.send(&self.batch(epoch, at, it), self.produce_version()));
        let answers = [
            first?.answer(deadline).await?,
            second?.answer(deadline).await?,
        ];
        Ok(answers.map(|it| ErrorCode(produce_code(&it))))
    }

    fn produce_version(&self) -> i16 {
        11 + i16::from(self.is_v2)
    }

    fn batch(&self, epoch: &mut Epoch, at: &Place, value: u64) -> ProduceRequest {
        let sequence = epoch.next_sequences.entry(at.clone()).or_default();
        let mut batch = BatchBuilder::new(Codec::None).transactional(true);
        batch.set_producer(
            ProducerId(epoch.producer_id),
            ProducerEpoch(epoch.number),
            Sequence(*sequence),
        );
        batch.append(TimestampMs(-1), None, Some(encode(value).as_bytes()), &[]);
        *sequence += 1;
        let partition_data = vec![PartitionProduceData {
            index: at.partition,
            records: Some(batch.build().into()),
        }];
        ProduceRequest {
            transactional_id: Some(self.id.clone()),
            acks: -1,
            timeout_ms: 1_500,
            topic_data: vec![TopicProduceData {
                name: at.topic.clone(),
                partition_data,
                ..Default::default()
            }],
        }
    }

    pub async fn bounds(&mut self, at: &Place) -> Result<Bounds> {
        self.bounds_after(at, 0, 0).await
    }

    /// Waits until the high watermark has passed `fetch_offset`, at most for `max_wait_ms`.
    pub async fn bounds_after(
        &mut self,
        at: &Place,
        fetch_offset: i64,
        max_wait_ms: i32,
    ) -> Result<Bounds> {
        let request = fetch_of(at, fetch_offset, max_wait_ms);
        // The leader can restart while this connects, so connect first.
        let connected = self.leader(at).await;
        connected.inspect_err(|_| self.cluster.metadata_mut().forget_leader(at))?;
        let committed_end = self.committed_end(at);
        let answer = self
            .call_leader(at, request, 6, |it| {
                it.responses[0].partitions[0].error_code
            })
            .await?;
        let answer = &answer.responses[0].partitions[0];
        Ok(Bounds {
            last_stable: answer.last_stable_offset,
            high_watermark: answer.high_watermark,
            committed_end,
        })
    }

    pub fn committed_end(&self, at: &Place) -> i64 {
        let history = &self.client.history;
        let id = history
            .lock()
            .catalog
            .image
            .topic(&at.topic)
            .map(|it| it.id);
        id.map_or(0, |id| {
            history.committed_end(partition_of(id, at.partition))
        })
    }

    /// The coordinator epoch of the producer's last marker, if the producer still has this epoch.
    pub async fn coordinator_epoch(&mut self, epoch: &Epoch, at: &Place) -> Result<Option<i32>> {
        let topics = vec![TopicRequest {
            name: at.topic.clone(),
            partition_indexes: vec![at.partition],
        }];
        let answer = self
            .call_leader(at, DescribeProducersRequest { topics }, 0, |it| {
                it.topics[0].partitions[0].error_code
            })
            .await?;
        let mut all = answer.topics[0].partitions[0].active_producers.iter();
        let own = all.find(|it| {
            (it.producer_id, it.producer_epoch) == (epoch.producer_id, epoch.number.into())
        });
        Ok(own.map(|it| it.coordinator_epoch))
    }

    pub async fn mark(&mut self, at: &Place, marker: WritableTxnMarker) -> Result<()> {
        let request = WriteTxnMarkersRequest {
            markers: vec![marker],
        };
        let answer = self.call_leader(at, request, 2, |it| {
            it.markers[0].topics[0].partitions[0].error_code
        });
        answer.await.map(drop)
    }

    pub async fn commit(&mut self, request: OffsetCommitRequest, version: i16) -> Result<()> {
        let to = self.group_coordinator(&request.group_id).await?;
        let answer = self.call(to, request, version, |it| {
            it.topics[0].partitions[0].error_code
        });
        answer.await.map(drop)
    }

    /// The request and its version.
    pub fn end_request(&self, epoch: &Epoch, committed: bool) -> (EndTxnRequest, i16) {
        let request = EndTxnRequest {
            transactional_id: self.id.clone(),
            producer_id: epoch.producer_id,
            producer_epoch: epoch.number,
            committed,
        };
        (request, 4 + i16::from(self.is_v2))
    }

    /// With version 2, returns the next epoch.
    pub async fn end(&mut self, epoch: Epoch, committed: bool) -> Result<Option<Epoch>> {
        let (request, version) = self.end_request(&epoch, committed);
        let coordinator = self.coordinator().await?;
        let answer = self
            .call(coordinator, request, version, |it| it.error_code)
            .await?;
        Ok(self.is_v2.then(|| Epoch {
            producer_id: answer.producer_id,
            number: answer.producer_epoch,
            ..Epoch::default()
        }))
    }

    pub async fn group_coordinator(&mut self, group: &Str) -> Result<Connection<SimEnv>> {
        let deadline = self.cluster.deadline();
        self.cluster
            .coordinator(CoordinatorKind::Group, group, Lane::Main, deadline)
            .await
    }

    async fn leader(&mut self, at: &Place) -> Result<Connection<SimEnv>> {
        let deadline = self.cluster.deadline();
        let (leader, _) = self.cluster.leader(at, deadline).await?;
        self.cluster.node(Lane::Main, leader, deadline).await
    }

    async fn call_leader<R: Request>(
        &mut self,
        at: &Place,
        request: R,
        version: i16,
        error_code: fn(&R::Response) -> i16,
    ) -> Result<R::Response> {
        let sent = async {
            let leader = self.leader(at).await?;
            self.call(leader, request, version, error_code).await
        };
        sent.await
            .inspect_err(|_| self.cluster.metadata_mut().forget_leader(at))
    }

    pub async fn coordinator(&mut self) -> Result<Connection<SimEnv>> {
        let deadline = self.cluster.deadline();
        self.cluster
            .coordinator(CoordinatorKind::Transaction, &self.id, Lane::Main, deadline)
            .await
    }

    pub async fn call<R: Request>(
        &mut self,
        to: Connection<SimEnv>,
        request: R,
        version: i16,
        error_code: fn(&R::Response) -> i16,
    ) -> Result<R::Response> {
        for pause_ms in [5, 20, 80, 320] {
            let answer = to
                .send(&request, version)?
                .answer(self.cluster.deadline())
                .await?;
            if ErrorCode(error_code(&answer)) != ErrorCode::CONCURRENT_TRANSACTIONS {
                return Error::check(error_code(&answer), None).map(|()| answer);
            }
            self.client.sleep_ms(pause_ms).await;
        }
        Err(Error::server(ErrorCode::CONCURRENT_TRANSACTIONS))
    }
}

pub(super) fn fetch_of(at: &Place, fetch_offset: i64, max_wait_ms: i32) -> FetchRequest {
    let partitions = vec![FetchPartition {
        partition: at.partition,
        fetch_offset,
        ..Default::default()
    }];
    FetchRequest {
        max_wait_ms,
        min_bytes: 1,
        topics: vec![FetchTopic {
            topic: at.topic.clone(),
            partitions,
            ..Default::default()
        }],
        ..Default::default()
    }
}

/// Commits these offsets for a partition of the input, one after the other, without a member.
pub(super) fn offset_commit(
    group: &Str,
    partition_index: i32,
    offsets: &[i64],
) -> OffsetCommitRequest {
    let partitions = offsets.iter().map(|it| OffsetCommitRequestPartition {
        partition_index,
        committed_offset: *it,
        ..Default::default()
    });
    OffsetCommitRequest {
        group_id: group.clone(),
        topics: vec![OffsetCommitRequestTopic {
            name: INPUT.into(),
            partitions: partitions.collect(),
            ..Default::default()
        }],
        ..Default::default()
    }
}

/// Whether a request has succeeded. Any other error than these refusals is returned.
pub(super) fn is_accepted<T>(result: Result<T>, refusals: &[ErrorCode]) -> Result<bool> {
    match result {
        Err(error) if error.code().is_some_and(|it| refusals.contains(&it)) => Ok(false),
        result => result.map(|_| true),
    }
}

fn produce_code(answer: &ProduceResponse) -> i16 {
    answer.responses[0].partition_responses[0].error_code
}
