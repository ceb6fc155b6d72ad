//! Runs the task of a source, exactly once (KIP-618).
//!
//! A task starts in four steps:
//! 1. It fences all tasks of earlier versions, unless that is noted as done.
//! 2. It takes its own transactional id.
//! 3. It reads the configurations to their end, and stops if its own is outdated.
//! 4. It reads the offsets to their end.
//!
//! An earlier task that took its id before step 1 is fenced. One that takes it later stops in step 3. So
//! no earlier task commits after step 4. Then one half of the task polls and converts batches, while the
//! other commits all that have gathered in one transaction.

use std::collections::BTreeSet;
use std::pin::pin;

use client::{Client, Codec, ErrorCode, ProducerRecord, TransactionError, TransactionalProducer};
use env::{Clock, Either, Env, Mutex, Spawner, race};
use tokio::sync::mpsc;

use super::dead_letters::{self, DeadLetters, Original};
use super::progress::Counts;
use super::supervisor::Assigned;
use super::topics::Topics;
use super::{of_client, of_table, of_transaction, shared_topics};
use crate::kind::{AnySource, SourceKind};
use crate::pipeline::{Failure, Pipeline};
use crate::plain::Plain;
use crate::plan::{Plan, TopicCreation, check_topic_name};
use crate::store::{SourceOffsets, Stored, TaskId, TaskSet};
use crate::worker::Shared;
use crate::{Batch, Error, Offsets, Record, Result, Settings, Str};

/// The batches that can wait for a transaction. It bounds the memory of a task.
const QUEUED_MAX: usize = 8;
/// The batches in one transaction. It bounds the delay for readers.
const BATCHES_MAX: usize = 32;
/// More than the framing of a record in its batch and request.
const FRAMING_BYTES: usize = 1024;

/// A batch that is ready for a transaction.
#[derive(Default)]
struct Converted {
    records: Vec<ProducerRecord>,
    offsets: Offsets,
    counts: Counts,
    topics: BTreeSet<Str>,
}

pub(super) async fn run<E: Env>(
    task: &Assigned<E>,
    kind: &SourceKind<E>,
    plan: Plan<'_, E>,
) -> Result<()> {
    let shared = &*task.shared;
    let client = client(shared, plan.context.settings());
    let start = async {
        let Some(producer) = take_over(shared, &client, &task.id, &task.stored).await? else {
            return std::future::pending().await;
        };
        let offsets = shared.offsets.read(|it| it.of(&task.id.connector));
        Ok::<_, Error>((producer, (kind.open)(plan.context.clone(), &offsets).await?))
    };
    let Either::First(started) = race(start, task.stop.due()).await else {
        return Ok(());
    };
    let (mut producer, mut source) = started?;
    task.progress.opened(shared.env.clock().mono());
    // A transform can merge topics on purpose.
    let owner = (kind.owns_topics && plan.pipeline.steps.is_empty()).then(|| plan.context.clone());
    let watch_topics = async {
        if let Some(context) = &owner {
            shared_topics::watch(shared, context).await;
        }
        std::future::pending().await
    };
    let mut converter = BatchConverter::new(shared, plan);
    let committed = Mutex::default();
    let (batches, queue) = mpsc::channel(QUEUED_MAX);
    {
        let poll = poll(task, &mut *source, &mut converter, batches, &committed);
        let poll = async {
            let (Either::First(result) | Either::Second(result)) = race(poll, watch_topics).await;
            result
        };
        let mut commit = pin!(commit(task, &mut producer, queue, &committed));
        match race(&mut commit, poll).await {
            Either::First(result) => return result,
            // What was polled before an error is sound.
            Either::Second(polled) => commit.await.and(polled)?,
        }
    }
    tell(&mut *source, &committed).await?;
    source.end().await;
    producer.close().await.map_err(of_client)
}

/// The four steps of a start. `None` if `stored` is outdated.
pub(crate) async fn take_over<E: Env>(
    shared: &Shared<E>,
    client: &Client<E>,
    id: &TaskId,
    stored: &Stored,
) -> Result<Option<TransactionalProducer<E>>> {
    let name = &id.connector;
    let transactional_id = |task| Str::from(format!("{}-{name}-{task}", shared.options.group));
    let is_current = || {
        let current = shared
            .configs
            .read(|it| it.connectors.get(name).map(|it| it.version));
        current == Some(stored.version)
    };
    let set = shared.configs.read(|it| it.task_set(name));
    // A single task is fenced by its successor in the next step.
    if set.count > 1 && set.fenced_before < stored.version {
        shared.configs.catch_up().await.map_err(of_table)?;
        if !is_current() {
            return Ok(None);
        }
        let mut admin = shared.client.admin();
        for task in 0..set.count {
            if shared.configs.read(|it| it.task_set(name)).fenced_before >= stored.version {
                break;
            }
            admin
                .fence_producer(&transactional_id(task))
                .await
                .map_err(of_client)?;
        }
        let fenced = TaskSet {
            count: stored.task_count,
            fenced_before: stored.version,
        };
        let note = || {
            let is_new = is_current() && shared.configs.read(|it| it.task_set(name)) != fenced;
            std::future::ready((Vec::from_iter(is_new.then(|| fenced.entry(name))), ()))
        };
        if shared.configs.read(|it| it.task_set(name)) != fenced {
            shared.configs.update(note).await.map_err(of_table)?;
        }
    }
    let producer = client.transactional_producer(transactional_id(id.task));
    let producer = producer.await.map_err(of_client)?;
    shared.configs.catch_up().await.map_err(of_table)?;
    if !is_current() {
        return Ok(None);
    }
    shared.offsets.catch_up().await.map_err(of_table)?;
    Ok(Some(producer))
}

fn client<E: Env>(shared: &Shared<E>, settings: &Settings) -> Client<E> {
    let mut config = shared.client.config().clone();
    let producer = &mut config.producer;
    producer.request_bytes_max = settings.int("producer.override.max.request.size") as usize;
    producer.batch_bytes = (producer.request_bytes_max / 4).min(256 << 10);
    producer.buffer_bytes = (producer.request_bytes_max + (1 << 20)).max(8 << 20);
    producer.codec = match settings.string("producer.override.compression.type") {
        "gzip" => Codec::Gzip,
        "snappy" => Codec::Snappy,
        "lz4" => Codec::Lz4,
        "zstd" => Codec::Zstd,
        _ => Codec::None,
    };
    Client::with_config(&shared.env, config)
}

async fn poll<E: Env>(
    task: &Assigned<E>,
    source: &mut dyn AnySource<E>,
    converter: &mut BatchConverter<'_, E>,
    batches: mpsc::Sender<Converted>,
    committed: &Mutex<Offsets>,
) -> Result<()> {
    while !task.stop.is_due() {
        tell(source, committed).await?;
        let converted = converter.convert(source.next_batch().await?).await?;
        let has_news = !converted.records.is_empty() || !converted.offsets.is_empty();
        if has_news && batches.send(converted).await.is_err() {
            break;
        }
        task.shared.env.spawner().yield_now().await;
    }
    Ok(())
}

async fn tell<E: Env>(source: &mut dyn AnySource<E>, committed: &Mutex<Offsets>) -> Result<()> {
    let offsets = std::mem::take(&mut *committed.lock());
    match offsets.is_empty() {
        true => Ok(()),
        false => source.on_committed(&offsets).await,
    }
}

/// Commits batches until their queue is closed. After an error, only the stored offsets tell what has
/// been committed, so the task must start again.
async fn commit<E: Env>(
    task: &Assigned<E>,
    producer: &mut TransactionalProducer<E>,
    mut queue: mpsc::Receiver<Converted>,
    committed: &Mutex<Offsets>,
) -> Result<()> {
    let topic = task.shared.options.topic("offsets");
    while let Some(first) = queue.recv().await {
        let transaction = producer.begin().await.map_err(of_transaction)?;
        let (mut all, mut next) = (Converted::default(), Some(first));
        for count in 1..=BATCHES_MAX {
            let Some(batch) = next.take() else { break };
            all.offsets.merge(batch.offsets);
            all.topics.extend(batch.topics);
            let sent = transaction.send_all(batch.records).await;
            drop(sent.map_err(|it| explain(it, &all.topics))?);
            all.counts.records += batch.counts.records;
            all.counts.bad_records += batch.counts.bad_records;
            if count < BATCHES_MAX {
                next = queue.try_recv().ok();
            }
        }
        for record in SourceOffsets::records(&topic, &task.id.connector, &all.offsets) {
            let sent = transaction.send(record).await;
            drop(sent.map_err(|it| explain(it, &all.topics))?);
        }
        let ended = transaction.commit().await;
        ended.map_err(|it| explain(it, &all.topics))?;
        committed.lock().merge(all.offsets);
        task.progress.advance(all.counts, all.topics);
    }
    Ok(())
}

/// The errors of brokers do not name their topic.
fn explain(error: TransactionError, topics: &BTreeSet<Str>) -> Error {
    let hint = match error.cause().code() {
        Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => {
            " Create the topic, or set topic.creation.default.partitions."
        }
        _ => "",
    };
    let error = of_transaction(error);
    if topics.is_empty() {
        return error;
    }
    let topics = Vec::from_iter(topics.iter().map(|it| it.as_str())).join(", ");
    Error::new(
        error.kind(),
        format!("cannot write to {topics}: {error}{hint}"),
    )
}

/// Transforms and converts batches, and creates their topics.
struct BatchConverter<'a, E: Env> {
    shared: &'a Shared<E>,
    class: &'static str,
    pipeline: Pipeline,
    dead_letters: DeadLetters,
    plain: Option<Plain>,
    record_bytes_max: usize,
    topics: Topics<'a, E>,
}

impl<'a, E: Env> BatchConverter<'a, E> {
    fn new(shared: &'a Shared<E>, plan: Plan<'_, E>) -> Self {
        let settings = plan.context.settings();
        BatchConverter {
            shared,
            class: plan.kind.description.class,
            pipeline: plan.pipeline,
            dead_letters: DeadLetters::new(&plan.context, &plan.redactor),
            plain: None,
            record_bytes_max: settings.int("producer.override.max.request.size") as usize
                - FRAMING_BYTES,
            topics: Topics::new(
                shared,
                TopicCreation::new(settings).expect("the plan has checked the settings"),
            ),
        }
    }

    async fn convert(&mut self, batch: Batch) -> Result<Converted> {
        if batch.offsets.iter().any(|(partition, offset)| {
            !partition.is_object() || !(offset.is_object() || offset.is_null())
        }) {
            return Err(Error::fatal(
                "the connector has a bug: partitions and offsets must be JSON objects",
            ));
        }
        let mut converted = Converted {
            records: Vec::with_capacity(batch.records.len()),
            offsets: batch.offsets,
            ..Converted::default()
        };
        for (record, error) in batch.rejected {
            self.reject(&record, self.failure("TASK_POLL", error), &mut converted)
                .await?;
        }
        let mut last_topic = None;
        let mut original = Record::new(Str::new(), crate::Data::default());
        for record in batch.records {
            // Transforms take the record, so a dead letter needs a copy. An error needs only the topic.
            if self.dead_letters.is_tolerant() {
                original = record.clone();
            } else if original.topic != record.topic {
                original.topic = record.topic.clone();
            }
            match self
                .convert_one(record, &mut last_topic, &mut converted.topics)
                .await
            {
                Ok(Some(record)) => {
                    converted.counts.records += 1;
                    converted.records.push(record);
                }
                Ok(None) => {}
                Err(failure) => self.reject(&original, failure, &mut converted).await?,
            }
        }
        self.dead_letters.note_skipped(self.shared).await?;
        for name in &converted.topics {
            self.topics.provide(name).await?;
        }
        Ok(converted)
    }

    async fn convert_one(
        &mut self,
        record: Record,
        last_topic: &mut Option<Str>,
        topics: &mut BTreeSet<Str>,
    ) -> Result<Option<ProducerRecord>, Failure> {
        let Some(record) = self.pipeline.transform(record)? else {
            return Ok(None);
        };
        if last_topic.as_ref() != Some(&record.topic) {
            let topic = &record.topic;
            let checked = match self.shared.options.is_own_topic(topic) {
                true => Err("It belongs to the workers.".to_owned()),
                false => check_topic_name(topic),
            };
            if let Err(why) = checked {
                return Err(self.failure(
                    "KAFKA_PRODUCE",
                    Error::bad_record(format!("the topic {topic:?} cannot be used. {why}")),
                ));
            }
            topics.insert(topic.detached());
            *last_topic = Some(topic.clone());
        }
        let mut record = self.pipeline.encode(record).await?;
        let size = dead_letters::size(&record);
        if size > self.record_bytes_max {
            let message = format!("it has {size} bytes; raise producer.override.max.request.size");
            return Err(self.failure("KAFKA_PRODUCE", Error::bad_record(message)));
        }
        if Topics::<E>::may_refuse(&record, size + FRAMING_BYTES) {
            let fitted = self.topics.fit(
                &mut record,
                size + FRAMING_BYTES,
                self.record_bytes_max + FRAMING_BYTES,
            );
            Box::pin(fitted)
                .await
                .map_err(|it| self.failure("KAFKA_PRODUCE", it))?;
        }
        Ok(Some(record))
    }

    fn failure(&self, stage: &'static str, error: Error) -> Failure {
        let class = self.class;
        Failure {
            stage,
            class,
            error,
        }
    }

    async fn reject(
        &mut self,
        record: &Record,
        failure: Failure,
        converted: &mut Converted,
    ) -> Result<()> {
        let original = Original::of_source(record, self.plain.get_or_insert_with(Plain::json));
        let bytes_max = self.record_bytes_max.min(1 << 20);
        converted
            .records
            .extend(self.dead_letters.handle(original, failure, bytes_max)?);
        converted.counts.bad_records += 1;
        match self.dead_letters.topic.clone() {
            Some(topic) => self.topics.ensure(topic).await,
            None => Ok(()),
        }
    }
}
