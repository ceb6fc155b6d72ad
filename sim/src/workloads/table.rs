//! A client with a table in a compacted topic. It updates and deletes keys, and reads the whole
//! topic again and again while the broker compacts it.
//!
//! Each process has its own keys, and remembers the result of each update. Each read is checked:
//!
//! | Id | Check |
//! |---|---|
//! | X1 | the newest acknowledged update of each key is there, or a newer one |
//! | X2 | the offsets increase, and all records were written |
//! | X3 | deleted keys do not return, and tombstones stay for `delete.retention.ms` |
//! | X7 | the last batch of each producer stays |
//!
//! A read that takes longer than `delete.retention.ms` can find a value without its deletion. The
//! next read must not. The client also reads while its updates wait for their commit, because these
//! must not replace older ones yet.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use client::admin::NewTopic;
use client::{
    Admin, Consumer, ConsumerOptions, Error, Isolation, OffsetSpec, Outcome, Producer,
    ProducerOptions, ProducerRecord, Start, TopicPartition as Place,
};
use env::entropy::ChaCha8Rng;
use env::{Clock, Either, Env, race};
use protocol::Str;
use records::Codec;
use types::{ErrorCode, Offset, TimestampMs};
use world::SimEnv;
use world::seed::Draw;

use super::Client;
use super::compacted::{make_keyless_topic, read_batches};
use crate::scenario;

/// With this `delete.retention.ms`, no tombstone expires during a run, even if clocks jump.
pub(crate) const YEAR_MS: u64 = 365 * 24 * 3_600_000;
/// How long an update waits before the client reads the topic meanwhile.
const SLOW_COMMIT_MS: u64 = 300;

/// A record that was read.
struct Found {
    offset: Offset,
    key: Option<Bytes>,
    value: Option<Bytes>,
}

/// An update of a key.
#[derive(Clone, Copy, Debug)]
struct Update {
    number: u64,
    is_deletion: bool,
    /// The result is unknown. It may still arrive, even after newer updates.
    is_adrift: bool,
}

/// The known facts about a key.
#[derive(Clone, Debug, Default)]
struct Row {
    /// The updates that can be in the log: acknowledged ones, and those with an unknown result.
    sent: Vec<Update>,
    /// The newest acknowledged update.
    acked: Option<Update>,
}

struct Keeper {
    client: Client,
    spec: scenario::Table,
    process: u64,
    place: Place,
    rows: BTreeMap<String, Row>,
    updates: u64,
    /// The last offset of each producer whose last update was acknowledged.
    last_offsets: Vec<Offset>,
    last_acked: Option<Offset>,
    /// The last read may have been too slow to see these deletions. The values that it found.
    outdated: BTreeMap<String, Option<u64>>,
}

/// Writes and reads until all updates are written or the run ends. Then reads once more.
pub async fn run(client: Client, spec: scenario::Table, process: u64) {
    let mut keeper = Keeper {
        place: Place::new(spec.topic.as_str(), 0),
        client: client.clone(),
        spec,
        process,
        rows: BTreeMap::new(),
        updates: 0,
        last_acked: None,
        last_offsets: Vec::new(),
        outdated: BTreeMap::new(),
    };
    keeper.create().await;
    let keyless =
        make_keyless_topic(&client, format!("{}-keyless-{process}", keeper.spec.topic)).await;
    let mut dice = client.dice();
    while keeper.updates < keeper.spec.updates && !client.history.is_draining() {
        keeper.write(&mut dice).await;
        if dice.chance(300_000) {
            // A failed read does not matter here. The last read is repeated until it succeeds.
            keeper.read_back().await;
        }
        client.pause(&mut dice, keeper.spec.pause_ms_max).await;
    }
    while !keeper.read_back().await {
        client.sleep_ms(50).await;
    }
    // Longer than `log.cleaner.backoff.ms`. Otherwise most clients end before the first pass.
    client.sleep_ms(1_500).await;
    keeper.inspect().await;
    if let Some(topic) = keyless
        && let Err(error) = read_batches(&client, &topic).await
    {
        client.judge(&error);
    }
    client.history.finish(&client.name);
}

impl Keeper {
    async fn create(&self) {
        let mut admin = Admin::new(&self.client.env, self.client.options());
        let mut topic = NewTopic::new(self.spec.topic.as_str())
            .partitions(1)
            .config("cleanup.policy", "compact");
        for (key, value) in &self.spec.configs {
            topic = topic.config(key.as_str(), value.as_str());
        }
        loop {
            match admin
                .create_topics(std::slice::from_ref(&topic), false)
                .await
            {
                Ok(answers) => match answers.into_iter().next() {
                    Some((_, Ok(_))) => return,
                    // An earlier process created it, or a request whose answer was lost.
                    Some((_, Err(error)))
                        if error.code() == Some(ErrorCode::TOPIC_ALREADY_EXISTS) =>
                    {
                        return;
                    }
                    Some((_, Err(error))) => self.client.judge(&error),
                    None => {}
                },
                Err(error) => self.client.judge(&error),
            }
            self.client.sleep_ms(50).await;
        }
    }

    /// Writes some updates, and waits for their results.
    async fn write(&mut self, dice: &mut ChaCha8Rng) {
        let options = ProducerOptions {
            codec: [Codec::None, Codec::Lz4, Codec::Zstd][dice.index(3)],
            linger: Duration::from_millis(dice.below(5)),
            delivery_timeout: Duration::from_millis(self.client.patience_ms),
            allow_auto_create: false,
            ..ProducerOptions::default()
        };
        let producer = Producer::new(&self.client.env, self.client.options(), options);
        let producer = producer.expect("valid options");
        // The age of a tombstone counts from its first compaction, not from its timestamp.
        let timestamp = dice.chance(700_000).then_some(TimestampMs(1));
        let mut waiting = Vec::new();
        for _ in 0..1 + dice.below(40) {
            self.updates += 1;
            let update = Update {
                number: self.updates,
                is_deletion: dice.chance(200_000),
                is_adrift: true,
            };
            let key = format!("{}-{}", self.process, dice.below(self.spec.keys));
            let padding = "x".repeat(dice.magnitude(1, self.spec.value_bytes_max) as usize);
            let value = Bytes::from(format!("{} {padding}", update.number));
            let record = ProducerRecord {
                topic: Str::from(self.spec.topic.as_str()),
                partition: Some(0),
                timestamp,
                key: Some(Bytes::from(key.clone())),
                value: (!update.is_deletion).then_some(value),
                ..ProducerRecord::default()
            };
            match producer.send(record).await {
                Ok(delivery) => {
                    self.rows.entry(key.clone()).or_default().sent.push(update);
                    waiting.push((key, update, delivery));
                }
                Err(error) => self.client.judge(&error),
            }
        }
        let mut last_offset = None;
        for (key, update, delivery) in waiting {
            let delivered = self.inspect_until(delivery).await;
            last_offset = delivered.as_ref().ok().and_then(|it| it.offset);
            self.last_acked = self.last_acked.max(last_offset);
            let row = self.rows.get_mut(&key).expect("sent just now");
            let sent = row
                .sent
                .iter_mut()
                .rfind(|sent| sent.number == update.number);
            let sent = sent.expect("sent just now");
            match delivered {
                Ok(_) => {
                    sent.is_adrift = false;
                    row.acked = Some(*sent);
                }
                Err(failed) => {
                    self.client.judge(&failed.error);
                    if failed.outcome == Outcome::NotDone {
                        row.sent.retain(|sent| sent.number != update.number);
                    }
                }
            }
        }
        self.last_offsets.extend(last_offset);
        let patience = Duration::from_millis(self.client.patience_ms);
        if let Err(error) = producer.close(patience).await {
            self.client.judge(&error);
        }
    }

    async fn inspect_until<T>(&mut self, done: impl Future<Output = T>) -> T {
        let inspecting = async {
            loop {
                self.client.sleep_ms(SLOW_COMMIT_MS).await;
                self.inspect().await;
            }
        };
        match race(done, inspecting).await {
            Either::First(result) | Either::Second(result) => result,
        }
    }

    /// Reads the batches of the topic and checks them.
    async fn inspect(&mut self) {
        let began = self.client.env.clock().mono();
        let batches = match read_batches(&self.client, &self.spec.topic).await {
            Ok(batches) => batches,
            Err(error) => return self.client.judge(&error),
        };
        // A new leader can have a lower high watermark for a while.
        let end = batches.last().map(|batch| batch.header().last_offset());
        if end < self.last_acked || self.client.history.lock().has_lost_compacted_records() {
            return;
        }
        for last in &self.last_offsets {
            let is_kept = batches
                .iter()
                .any(|batch| batch.header().last_offset() == *last);
            self.client.history.judge("X7", is_kept, || {
                format!("the last batch of a producer ended at {last}, and is gone")
            });
        }
        let records = batches
            .iter()
            .flat_map(|batch| batch.records(16 << 20))
            .flatten()
            .flatten();
        let records: Vec<_> = records
            .map(|it| Found {
                offset: it.offset,
                key: it.key,
                value: it.value,
            })
            .collect();
        self.judge(&records, began);
    }

    /// Reads the topic from its start and checks it. Returns whether it could be read.
    async fn read_back(&mut self) -> bool {
        let began = self.client.env.clock().mono();
        let load = self.client.history.coordinator_load();
        match self.read().await {
            Ok(records) => {
                // Each read has a new client, which can meet a leader that does not know that it was replaced.
                if self.client.history.coordinator_was_current(load) {
                    self.judge(&records, began);
                }
                true
            }
            Err(error) => {
                self.client.judge(&error);
                false
            }
        }
    }

    async fn read(&self) -> client::Result<Vec<Found>> {
        let mut admin = Admin::new(&self.client.env, self.client.options());
        let end = BTreeMap::from([(self.place.clone(), OffsetSpec::Latest)]);
        let mut ends = admin.list_offsets(end, Isolation::ReadUncommitted).await;
        let end = ends.remove(&self.place).ok_or_else(|| Error::Protocol {
            peer: "broker".to_owned(),
            detail: "an answer to ListOffsets without its partition".to_owned(),
        })??;
        let options = ConsumerOptions {
            fetch_wait: Duration::from_millis(20),
            partition_bytes_max: 10_000,
            ..ConsumerOptions::default()
        };
        let mut consumer = Consumer::new(&self.client.env, self.client.options(), options);
        let start = Start::Place(OffsetSpec::Earliest);
        consumer.assign([(self.place.clone(), start)]);
        let mut records = Vec::new();
        let is_read = |consumer: &Consumer<SimEnv>| {
            let position = consumer.position(&self.place);
            position.map(|(offset, _)| offset) >= end.offset
        };
        while !is_read(&consumer) {
            let polled = consumer.poll(Duration::from_millis(100)).await?;
            records.extend(polled.into_iter().map(|it| Found {
                offset: it.offset,
                key: it.key,
                value: it.value,
            }));
            if let Some(trouble) = consumer.trouble(&self.place) {
                return Err(trouble.clone());
            }
        }
        Ok(records)
    }

    fn judge(&mut self, records: &[Found], began: env::Mono) {
        let took = self.client.env.clock().mono().since(began);
        let retention_ms = self.spec.configs["delete.retention.ms"]
            .parse()
            .unwrap_or(0);
        // A compaction pass takes time, too.
        let is_fast = took * 4 < Duration::from_millis(retention_ms);
        let history = &self.client.history;
        history.exercised("table-read");
        for pair in records.windows(2) {
            history.judge("X2", pair[0].offset < pair[1].offset, || {
                format!("{} comes before {}", pair[0].offset, pair[1].offset)
            });
        }
        if records.len() < self.updates as usize / 2 {
            history.exercised("table-compacted");
        }
        let mut seen: BTreeMap<&str, Option<u64>> = BTreeMap::new();
        for record in records {
            let key = record.key.as_deref().unwrap_or_default();
            let key = std::str::from_utf8(key).unwrap_or_default();
            // The other keys belong to other processes.
            let Some(row) = self.rows.get(key) else {
                continue;
            };
            let number = record.value.as_deref().and_then(number_of);
            let is_known = row.sent.iter().any(|update| match number {
                Some(number) => update.number == number && !update.is_deletion,
                None => update.is_deletion,
            });
            history.judge("X2", is_known, || {
                format!(
                    "{key} at {} is {number:?}, which was never written",
                    record.offset
                )
            });
            seen.insert(key, number);
        }
        if history.lock().has_lost_compacted_records() {
            return;
        }
        let before = std::mem::take(&mut self.outdated);
        for (key, row) in &self.rows {
            let Some(acked) = row.acked else { continue };
            if acked.is_deletion && retention_ms >= YEAR_MS {
                history.judge("X3", seen.contains_key(key.as_str()), || {
                    format!("the tombstone of {key} is gone before delete.retention.ms")
                });
            }
            let may_be_last = |number: Option<u64>| {
                let is_it = |sent: &&Update| match number {
                    Some(number) => sent.number == number,
                    None => sent.is_deletion,
                };
                let may_be = |sent: &Update| sent.is_adrift || sent.number == acked.number;
                row.sent.iter().filter(is_it).any(may_be)
            };
            let last = seen.get(key.as_str()).copied().flatten();
            let is_right = may_be_last(last);
            if acked.is_deletion && !is_right && !is_fast && before.get(key) != Some(&last) {
                self.outdated.insert(key.clone(), last);
                continue;
            }
            let invariant = if acked.is_deletion { "X3" } else { "X1" };
            history.judge(invariant, is_right, || {
                format!("{key} is {last:?}, and {acked:?} was acknowledged")
            });
        }
    }
}

fn number_of(value: &[u8]) -> Option<u64> {
    let text = std::str::from_utf8(value).ok()?;
    text.split(' ').next()?.parse().ok()
}
