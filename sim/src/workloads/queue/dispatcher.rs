//! Prepares the queue, writes tasks until the last fault, and waits until the group has passed them.

use std::collections::BTreeMap;
use std::time::Duration;

use client::admin::{ConfigChange, NewTopic, Resource, ResourceKind};
use client::{
    Error, Lane, ProducerRecord, Result, TransactionError, TransactionOptions,
    TransactionalProducer,
};
use env::{Clock, Env};
use protocol::ProduceRequest;
use protocol::produce_request::{PartitionProduceData, TopicProduceData};
use records::{BatchBuilder, Codec};
use types::{ErrorCode, TimestampMs};
use world::SimEnv;
use world::seed::Draw;

use super::{Actor, GROUP, LETTERS, POISON, PREPARED, RETRY_MS, SETTLED, SLEEP_MS, TASKS, tasks};
use crate::oracles::queue::BACKOFF_MS_MAX;

/// The workers must be able to finish so many after the last fault, one after the other.
const TASKS_MAX: i64 = 80;

struct Dispatcher<'a> {
    actor: Actor<'a>,
    producer: Option<TransactionalProducer<SimEnv>>,
}

/// A record. Each attempt has new ones, so no two records in the log are alike.
struct Task {
    number: usize,
    key: u8,
    value: String,
}

pub(super) async fn run(actor: Actor<'_>) {
    let (client, spec, producer) = (actor.client, actor.spec, None);
    let mut dispatcher = Dispatcher { actor, producer };
    // An internal topic that is made before all brokers have registered gets fewer replicas.
    client.topic(&client.scenario.topics[0].name).await;
    while !dispatcher.actor.has_happened(PREPARED) {
        match prepare(&mut dispatcher.actor).await {
            Ok(()) => client.history.exercised(PREPARED),
            Err(error) => dispatcher.actor.back_off(&error).await,
        }
    }
    while !client.history.is_draining() {
        let actor = &mut dispatcher.actor;
        let partitions = actor.partitions();
        let written: i64 = actor.note(|queue, _| (0..partitions).map(|it| queue.end(it)).sum());
        if written < TASKS_MAX {
            let partition = actor.dice.index(partitions as usize) as i32;
            let is_transactional = spec.transactions && actor.dice.chance(700_000);
            dispatcher.write(partition, is_transactional, false).await;
        }
        client
            .pause(&mut dispatcher.actor.dice, spec.pause_ms_max)
            .await;
    }
    dispatcher.finish().await;
}

impl Dispatcher<'_> {
    /// Writes the last tasks. Those of transactions end any that an earlier process has left open.
    async fn finish(&mut self) {
        while let Err(error) = create(&mut self.actor, letters_topic()).await {
            self.actor.back_off(&error).await;
        }
        while !self.actor.has_happened(SETTLED) {
            self.actor.client.sleep_ms(RETRY_MS).await;
        }
        let mut ends: BTreeMap<_, _> = (0..self.actor.partitions()).map(|it| (it, 0)).collect();
        // Otherwise a group at `latest` could skip them.
        self.await_starts(&ends).await;
        for (partition, end) in &mut ends {
            *end = loop {
                if let Some(end) = self
                    .write(*partition, self.actor.spec.transactions, true)
                    .await
                {
                    break end;
                }
            };
        }
        self.await_starts(&ends).await;
        self.actor.note(|queue, _| queue.ends = Some(ends));
    }

    async fn await_starts(&mut self, least: &BTreeMap<i32, i64>) {
        let client = self.actor.client;
        loop {
            let has_all =
                |starts: &BTreeMap<_, _>| least.iter().all(|(it, end)| starts.get(it) >= Some(end));
            match self.actor.look_at_starts().await {
                Ok(Some(starts)) if has_all(&starts) => return,
                Ok(starts) => {
                    let waiting = format!("the group is at {starts:?} of {least:?}");
                    client.history.met(&client.name, &waiting);
                    client.sleep_ms(2 * RETRY_MS).await;
                }
                Err(error) => self.actor.back_off(&error).await,
            }
        }
    }

    /// Tries once to write some tasks. Returns the offset after them and their marker, if they count.
    /// One of the last tasks is poison, so dead letters must still be written after the faults.
    async fn write(
        &mut self,
        partition: i32,
        is_transactional: bool,
        is_last: bool,
    ) -> Option<i64> {
        let actor = &mut self.actor;
        let keys = if actor.spec.compacts { 12 } else { 3 };
        let count = actor.dice.magnitude(1, 6) + u64::from(is_last);
        let all = (0..count).map(|place| {
            let (key, now) = (actor.dice.below(keys) as u8, actor.now());
            let number =
                actor.note(|queue, _| queue.writing(partition, key, is_transactional, now));
            let value = format!(
                "{number}{}",
                if is_last && place == 0 { POISON } else { "" }
            );
            Task { number, key, value }
        });
        let all: Vec<_> = all.collect();
        let offsets = match is_transactional {
            true => self
                .transact(partition, &all, is_last)
                .await
                .inspect_err(|_| self.producer = None),
            false => self.produce(partition, &all).await,
        };
        match offsets {
            Ok(offsets) => {
                for (task, offset) in all.iter().zip(&offsets) {
                    (self.actor).note(|queue, judge| queue.produced(task.number, *offset, judge));
                }
                Some(offsets.last()? + 1 + i64::from(is_transactional))
            }
            Err(error) => {
                (self.actor.admin.cluster().metadata_mut()).forget_leader(&tasks(partition));
                self.actor.back_off(&error).await;
                None
            }
        }
    }

    async fn produce(&mut self, partition: i32, all: &[Task]) -> Result<Vec<i64>> {
        let mut batch = BatchBuilder::new([Codec::None, Codec::Lz4][self.actor.dice.index(2)]);
        for task in all {
            batch.append(
                TimestampMs(self.actor.client.env.clock().wall().0),
                Some(&[task.key]),
                Some(task.value.as_bytes()),
                &[],
            );
        }
        let request = ProduceRequest {
            transactional_id: None,
            acks: -1,
            timeout_ms: 1_500,
            topic_data: vec![TopicProduceData {
                name: TASKS.into(),
                partition_data: vec![PartitionProduceData {
                    index: partition,
                    records: Some(batch.build().into()),
                }],
                ..Default::default()
            }],
        };
        let cluster = self.actor.admin.cluster();
        let deadline = cluster.deadline();
        let (leader, _) = cluster.leader(&tasks(partition), deadline).await?;
        let leader = cluster.node(Lane::Main, leader, deadline).await?;
        let answer = leader.send(&request, 12)?.answer(deadline).await?;
        let answer = &answer.responses[0].partition_responses[0];
        Error::check(answer.error_code, None)?;
        Ok((answer.base_offset..).take(all.len()).collect())
    }

    /// Returns no offsets after an abort.
    async fn transact(
        &mut self,
        partition: i32,
        all: &[Task],
        must_commit: bool,
    ) -> Result<Vec<i64>> {
        let (client, actor) = (self.actor.client, &mut self.actor);
        let cause = |error: TransactionError| error.cause().clone();
        let producer = match &mut self.producer {
            Some(producer) => producer,
            none => {
                let options = TransactionOptions {
                    timeout: Duration::from_secs(3),
                    ..TransactionOptions::new(client.name.as_str())
                };
                none.insert(client.transactional_producer(options).await?)
            }
        };
        let transaction = producer.begin().await.map_err(cause)?;
        let (mut sent, mut offsets) = (Vec::new(), Vec::new());
        for task in all {
            let record = ProducerRecord::new(TASKS, task.value.clone()).key(vec![task.key]);
            sent.push(
                transaction
                    .send(record.partition(partition))
                    .await
                    .map_err(cause)?,
            );
        }
        for delivery in sent {
            // After an error, the commit fails, too.
            offsets.push(delivery.await.ok().and_then(|it| Some(it.offset?.0)));
        }
        client.pause(&mut actor.dice, 100).await;
        if !must_commit && actor.dice.chance(350_000) {
            transaction.abort().await?;
            client.history.exercised("tasks-aborted");
            return Ok(Vec::new());
        }
        actor.note(|queue, _| all.iter().for_each(|it| queue.committing(it.number)));
        transaction.commit().await.map_err(cause)?;
        Ok(offsets
            .into_iter()
            .collect::<Option<_>>()
            .unwrap_or_default())
    }
}

/// The settings come first, so each node that knows the topics knows them, too.
async fn prepare(actor: &mut Actor<'_>) -> Result<()> {
    let spec = actor.spec;
    let numbers = [
        ("share.delivery.count.limit", spec.delivery_limit as u64),
        ("share.record.lock.duration.ms", spec.lock_ms),
        ("ottla.share.backoff.ms", spec.backoff_ms),
        ("ottla.share.backoff.max.ms", BACKOFF_MS_MAX),
    ];
    let optional = [
        (!spec.latest, "share.auto.offset.reset", "earliest"),
        (spec.transactions, "share.isolation.level", "read_committed"),
        (spec.by_key, "ottla.share.order", "key"),
        (
            spec.dead_letters,
            "errors.deadletterqueue.topic.name",
            LETTERS,
        ),
        (
            spec.dead_letters,
            "errors.deadletterqueue.copy.record.enable",
            "true",
        ),
    ];
    let optional = (optional.into_iter().filter(|it| it.0)).map(|it| (it.1, it.2.to_owned()));
    let numbers = numbers.map(|(name, value)| (name, value.to_string()));
    let changes = (numbers.into_iter().chain(optional))
        .map(|(name, value)| (name.to_owned(), ConfigChange::Set(value)));
    let group = Resource {
        kind: ResourceKind::Group,
        name: GROUP,
    };
    let changes = [(group, changes.collect())];
    for (_, result) in actor.admin.alter_configs(&changes, false).await? {
        result?;
    }
    if !spec.letters_wait {
        create(actor, letters_topic()).await?;
    }
    let mut topic = (NewTopic::new(TASKS).partitions(spec.partitions))
        .config("ottla.share.delay.ms", actor.delay_ms().to_string());
    if spec.compacts {
        // Without `delete`, a request to delete records is refused.
        topic = topic
            .config("cleanup.policy", "compact,delete")
            .config("min.cleanable.dirty.ratio", "0.0")
            .config("segment.ms", "200");
    }
    if let Some(bucket) = actor.client.scenario.bucket {
        topic = topic.config(bucket.topic_key(), "true");
    }
    create(actor, topic).await
}

fn letters_topic() -> NewTopic {
    let topic = NewTopic::new(LETTERS).partitions(1);
    topic.config("errors.deadletterqueue.group.enable", "true")
}

async fn create(actor: &mut Actor<'_>, topic: NewTopic) -> Result<()> {
    // Clocks can differ by days. But if the nodes sleep, a task must not have their time.
    let timestamps = match actor.delay_ms() > SLEEP_MS {
        true => "CreateTime",
        false => "LogAppendTime",
    };
    let topic = topic
        .config("retention.ms", "-1")
        .config("message.timestamp.type", timestamps);
    for (_, result) in actor.admin.create_topics(&[topic], false).await? {
        match result {
            Err(error) if error.code() != Some(ErrorCode::TOPIC_ALREADY_EXISTS) => {
                return Err(error);
            }
            _ => {}
        }
    }
    Ok(())
}
