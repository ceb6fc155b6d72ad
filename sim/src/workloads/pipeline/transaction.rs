//! Runs one transaction with our producer. Some are aborted, stall, or are fenced on purpose.

use std::collections::BTreeMap;
use std::time::Duration;

use checker::{Step, Type};
use client::{
    CommittedOffset, GroupMetadata, ProducerRecord, TopicPartition as Place, TransactionError,
    TransactionOptions, TransactionProtocol, TransactionalProducer,
};
use world::SimEnv;
use world::seed::Draw;

use super::{Actor, encode};
use crate::oracles::about;

type Offsets = BTreeMap<Place, CommittedOffset>;

/// What a transaction does.
#[derive(Default)]
pub(super) struct Plan {
    pub steps: Vec<Step>,
    /// Each with the index of its step, if it has one.
    pub records: Vec<(ProducerRecord, Option<usize>)>,
    offsets: Option<(Offsets, GroupMetadata)>,
}

impl Plan {
    pub fn send(&mut self, at: &Place, value: u64, source: Option<(String, u64)>) {
        let record = ProducerRecord::new(at.topic.clone(), encode(value)).partition(at.partition);
        self.records.push((record, Some(self.steps.len())));
        self.steps.push(Step::Send {
            key: at.to_string(),
            value,
            offset: None,
            source,
        });
    }

    pub fn commit(&mut self, group: &str, offsets: Offsets, member: GroupMetadata) {
        self.steps
            .extend(offsets.iter().map(|(at, it)| Step::Commit {
                group: group.to_owned(),
                key: at.to_string(),
                offset: it.offset.0,
            }));
        self.offsets = Some((offsets, member));
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mischief {
    /// Drops the transaction while its records are under way.
    Drop,
    Abort,
    /// Long enough that the transaction or the membership may time out.
    StallBeforeOffsets,
    StallBeforeCommit,
    /// Starts a successor with the same transactional id, and then tries to commit.
    Zombie,
}

const MISCHIEF: [Mischief; 6] = [
    Mischief::Drop,
    Mischief::Abort,
    Mischief::Abort,
    Mischief::StallBeforeOffsets,
    Mischief::StallBeforeCommit,
    Mischief::Zombie,
];

/// A transactional id, and its producer unless that was fenced.
pub(super) struct Transactions {
    id: String,
    producer: Option<TransactionalProducer<SimEnv>>,
}

impl Transactions {
    pub fn new(id: String) -> Transactions {
        Transactions { id, producer: None }
    }

    /// Returns whether the transaction has certainly committed.
    pub async fn run(&mut self, actor: &mut Actor<'_>, mut plan: Plan) -> bool {
        actor.note(Type::Invoke, &plan.steps);
        let result = self.attempt(actor, &mut plan).await;
        let (r#type, event) = match &result {
            Ok(true) => (Type::Ok, "transaction-committed"),
            Ok(false) => (Type::Fail, "transaction-aborted"),
            Err(TransactionError::Unknown(_)) => (Type::Info, "transaction-in-doubt"),
            Err(TransactionError::Fenced(_)) => {
                self.producer = None;
                (Type::Fail, "transaction-fenced")
            }
            Err(_) => (Type::Fail, "transaction-failed"),
        };
        actor.note(r#type, &plan.steps);
        actor.client.history.exercised(event);
        if let Err(error) = result {
            actor.back_off(error.cause()).await;
        }
        r#type == Type::Ok
    }

    async fn attempt(
        &mut self,
        actor: &mut Actor<'_>,
        plan: &mut Plan,
    ) -> Result<bool, TransactionError> {
        let (client, spec) = (actor.client, actor.spec);
        let is_mischievous = !actor.is_draining() && actor.dice.chance(spec.mischief_ppm);
        let mischief = is_mischievous.then(|| MISCHIEF[actor.dice.index(MISCHIEF.len())]);
        let producer = match &mut self.producer {
            Some(producer) => producer,
            none => none.insert(init(actor, &self.id).await?),
        };
        let transaction = producer.begin().await?;
        tracing::debug!(id = self.id, producer = ?transaction.producer(), "transaction begun");
        let mut deliveries = Vec::new();
        for (record, step) in std::mem::take(&mut plan.records) {
            deliveries.push((transaction.send(record).await?, step));
            client.pause(&mut actor.dice, 3).await;
        }
        if mischief == Some(Mischief::Drop) {
            return Ok(false);
        }
        for (delivery, step) in deliveries {
            // The commit must notice a failed record by itself.
            if let (Ok(delivered), Some(step)) = (delivery.await, step)
                && let Step::Send { offset, .. } = &mut plan.steps[step]
            {
                *offset = delivered.offset.map(|it| it.0);
            }
        }
        let stall_ms = actor.dice.magnitude(100, spec.timeout_ms * 3 / 2);
        if mischief == Some(Mischief::StallBeforeOffsets) {
            client.sleep_ms(stall_ms).await;
        }
        if let Some((offsets, member)) = &plan.offsets {
            transaction.send_offsets(offsets, member).await?;
        }
        match mischief {
            Some(Mischief::Abort) => {
                return transaction
                    .abort()
                    .await
                    .map(|()| false)
                    .map_err(TransactionError::Aborted);
            }
            Some(Mischief::StallBeforeCommit) => client.sleep_ms(stall_ms).await,
            Some(Mischief::Zombie) => {
                let successor = init(actor, &self.id).await?;
                let result = transaction.commit().await;
                actor.judge("T8", result.is_err(), || {
                    let _about = about::transaction(&self.id);
                    format!("{} committed after its successor had started", self.id)
                });
                self.producer = Some(successor);
                return Ok(false);
            }
            _ => {}
        }
        client.history.lock().journal.offer(&plan.steps);
        transaction.commit().await.map(|()| true)
    }
}

async fn init(
    actor: &Actor<'_>,
    id: &str,
) -> Result<TransactionalProducer<SimEnv>, TransactionError> {
    let (client, spec) = (actor.client, actor.spec);
    let options = TransactionOptions {
        timeout: Duration::from_millis(spec.timeout_ms),
        protocol: if spec.version_1 {
            TransactionProtocol::V1
        } else {
            TransactionProtocol::Newest
        },
        ..TransactionOptions::new(id)
    };
    let producer = client.transactional_producer(options);
    producer.await.map_err(TransactionError::NotBegun)
}
