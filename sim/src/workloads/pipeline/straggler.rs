//! Writes transactions by hand, and sends requests as a slow network would deliver them: a Produce
//! together with the abort, and requests of one transaction in the middle of the next (KIP-890).
//!
//! Version 1 cannot tell two transactions of one epoch apart, so it gets only the first kind.

use std::collections::BTreeMap;

use checker::{Step, Type};
use client::{Cluster, Connection, CoordinatorKind, Error, Lane, Result, TopicPartition as Place};
use futures_util::future::join;
use protocol::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use protocol::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::{
    AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest, ProduceRequest, Request, Str,
};
use records::{BatchBuilder, Codec};
use types::{ErrorCode, ProducerEpoch, ProducerId, Sequence, TimestampMs};
use world::SimEnv;
use world::seed::Draw;

use super::{Actor, INPUT, encode, send_step};
use crate::workloads::Client;

/// Writes until a transaction commits after the last fault. Leaves the next one open.
pub(super) async fn run(actor: &mut Actor<'_>) {
    let mut straggler = Straggler {
        wire: Wire::new(actor),
        second_wire: Wire::new(actor),
        current: Epoch::default(),
        ended: Vec::new(),
    };
    // After any error, it takes a new epoch.
    while let Err(error) = straggler.live(actor).await {
        straggler.wire = Wire::new(actor);
        actor.back_off(&error).await;
    }
}

#[derive(Clone, Debug, Default)]
struct Epoch {
    producer_id: i64,
    number: i16,
    next_sequences: BTreeMap<Place, i32>,
}

struct Straggler<'a> {
    wire: Wire<'a>,
    second_wire: Wire<'a>,
    current: Epoch,
    /// Earlier epochs, and whether they were asked to commit.
    ended: Vec<(Epoch, bool)>,
}

impl Straggler<'_> {
    async fn live(&mut self, actor: &mut Actor<'_>) -> Result<()> {
        self.current = self.wire.init(actor.spec.timeout_ms).await?;
        let inputs = actor.spec.inputs();
        while !actor.is_draining() {
            let places = [(); 2].map(|()| inputs[actor.dice.index(inputs.len())].clone());
            if actor.dice.chance(400_000) {
                self.abort_in_a_race(actor, &places).await?;
            } else {
                self.commit(actor, &places).await?;
            }
            if actor.dice.coin() {
                actor
                    .client
                    .pause(&mut actor.dice, actor.spec.pause_ms_max)
                    .await;
            }
        }
        self.commit(actor, &inputs).await?;
        self.wire.add(&self.current, &inputs).await?;
        let value = doomed_value(actor, &inputs[0]);
        self.wire
            .produce(&mut self.current, &inputs[0], value)
            .await
            .map(drop)
    }

    async fn commit(&mut self, actor: &mut Actor<'_>, places: &[Place]) -> Result<()> {
        let mut steps: Vec<_> = places
            .iter()
            .map(|at| send_step(at, actor.new_value()))
            .collect();
        actor.note(Type::Invoke, &steps);
        let written = self.write(actor, places, &mut steps).await;
        written.inspect_err(|_| actor.note(Type::Fail, &steps))?;
        actor.client.history.lock().journal.offer(&steps);
        let next = self.wire.end(self.current.clone(), true).await;
        actor.note(if next.is_ok() { Type::Ok } else { Type::Info }, &steps);
        let ended = self.current.clone();
        self.advance(next?, true);
        if actor.dice.chance(200_000) {
            self.wire.end(ended, true).await.inspect_err(|error| {
                actor.judge(
                    "T11",
                    error.code() != Some(ErrorCode::INVALID_TXN_STATE),
                    || format!("a commit succeeded, and its repetition got {error}"),
                );
            })?;
        }
        Ok(())
    }

    async fn write(
        &mut self,
        actor: &mut Actor<'_>,
        places: &[Place],
        steps: &mut [Step],
    ) -> Result<()> {
        self.wire.add(&self.current, places).await?;
        for (at, step) in places.iter().zip(steps) {
            if let Step::Send { value, offset, .. } = step {
                *offset = Some(self.wire.produce(&mut self.current, at, *value).await?);
            }
            if !actor.spec.version_1 && !actor.is_draining() && actor.dice.coin() {
                self.send_late(actor).await;
            }
        }
        Ok(())
    }

    /// The current transaction has a record, so all earlier ones are complete.
    async fn send_late(&mut self, actor: &mut Actor<'_>) {
        let Some((mut old, commit)) = self.ended.iter().nth_back(actor.dice.index(2)).cloned()
        else {
            return;
        };
        if actor.dice.coin() {
            if actor.dice.chance(200_000) {
                // An epoch that nobody has got yet.
                old.number = old.number.saturating_add(1_000);
            }
            // The checker sees it if this ends the current transaction.
            _ = self.wire.end(old, commit).await;
            return actor.client.history.exercised("late-end-txn");
        }
        let at = Place::new(INPUT, actor.dice.below(actor.spec.partitions as u64) as i32);
        let result = self.wire.produce(&mut old, &at, actor.new_value()).await;
        actor.judge("T4", result.is_err(), || {
            format!("{at} took a record of {old:?} during {:?}", self.current)
        });
    }

    async fn abort_in_a_race(&mut self, actor: &mut Actor<'_>, places: &[Place; 2]) -> Result<()> {
        let (client, [first, second]) = (actor.client, places);
        self.wire.add(&self.current, places).await?;
        self.wire
            .produce(&mut self.current, first, doomed_value(actor, first))
            .await?;
        let delays = [(); 2].map(|()| actor.dice.magnitude(1, 20) - 1);
        let (value, epoch) = (doomed_value(actor, second), self.current.clone());
        let produce = async {
            client.sleep_ms(delays[0]).await;
            self.second_wire
                .produce(&mut self.current, second, value)
                .await
        };
        let abort = async {
            client.sleep_ms(delays[1]).await;
            self.wire.end(epoch, false).await
        };
        let (produced, next) = join(produce, abort).await;
        client.history.exercised(if produced.is_ok() {
            "produce-before-abort"
        } else {
            "produce-after-abort"
        });
        self.advance(next?, false);
        produced.map(drop).or_else(|error| {
            if actor.spec.version_1 {
                Err(error)
            } else {
                Ok(())
            }
        })
    }

    fn advance(&mut self, next: Option<Epoch>, commit: bool) {
        if let Some(next) = next {
            self.ended
                .push((std::mem::replace(&mut self.current, next), commit));
        }
    }
}

/// A value that must never become visible.
fn doomed_value(actor: &Actor<'_>, at: &Place) -> u64 {
    let value = actor.new_value();
    actor.note(Type::Fail, &[send_step(at, value)]);
    value
}

/// Connections of its own. It repeats a request only while the last transaction still completes.
struct Wire<'a> {
    client: &'a Client,
    cluster: Cluster<SimEnv>,
    id: Str,
    is_v2: bool,
}

impl<'a> Wire<'a> {
    fn new(actor: &Actor<'a>) -> Wire<'a> {
        let client = actor.client;
        Wire {
            client,
            cluster: Cluster::new(&client.env, client.options()),
            id: client.name.as_str().into(),
            is_v2: !actor.spec.version_1,
        }
    }

    async fn init(&mut self, timeout_ms: u64) -> Result<Epoch> {
        let request = InitProducerIdRequest {
            transactional_id: Some(self.id.clone()),
            transaction_timeout_ms: timeout_ms as i32,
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

    async fn add(&mut self, epoch: &Epoch, places: &[Place]) -> Result<()> {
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
                name: INPUT.into(),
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

    async fn produce(&mut self, epoch: &mut Epoch, at: &Place, value: u64) -> Result<i64> {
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
        let request = ProduceRequest {
            transactional_id: Some(self.id.clone()),
            acks: -1,
            timeout_ms: 1_500,
            topic_data: vec![TopicProduceData {
                name: at.topic.clone(),
                partition_data,
                ..Default::default()
            }],
        };
        let deadline = self.cluster.deadline();
        let sent = async {
            let (leader, _) = self.cluster.leader(at, deadline).await?;
            let leader = self.cluster.node(Lane::Main, leader, deadline).await?;
            self.call(leader, request, 11 + i16::from(self.is_v2), |it| {
                it.responses[0].partition_responses[0].error_code
            })
            .await
        };
        let answer = sent
            .await
            .inspect_err(|_| self.cluster.metadata_mut().forget_leader(at))?;
        Ok(answer.responses[0].partition_responses[0].base_offset)
    }

    /// With version 2, returns the next epoch.
    async fn end(&mut self, epoch: Epoch, committed: bool) -> Result<Option<Epoch>> {
        let request = EndTxnRequest {
            transactional_id: self.id.clone(),
            producer_id: epoch.producer_id,
            producer_epoch: epoch.number,
            committed,
        };
        let coordinator = self.coordinator().await?;
        let answer = self
            .call(coordinator, request, 4 + i16::from(self.is_v2), |it| {
                it.error_code
            })
            .await?;
        Ok(self.is_v2.then(|| Epoch {
            producer_id: answer.producer_id,
            number: answer.producer_epoch,
            ..Epoch::default()
        }))
    }

    async fn coordinator(&mut self) -> Result<Connection<SimEnv>> {
        let deadline = self.cluster.deadline();
        self.cluster
            .coordinator(CoordinatorKind::Transaction, &self.id, Lane::Main, deadline)
            .await
    }

    async fn call<R: Request>(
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
