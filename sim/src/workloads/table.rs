//! A client with a table in a compacted topic. It updates and deletes keys, and reads the whole
//! topic again and again while the broker compacts it.
//!
//! Each process has its own keys, and remembers the result of each update. Each read is checked:
//!
//! | Id | Check |
//! |---|---|
//! | X1 | the newest acknowledged update of each key is there, or a newer one |
//! | X2 | the offsets increase, and all records were written |
//! | X3 | deleted keys do not return |
//!
//! A read that takes longer than `delete.retention.ms` can find a value without its deletion. The
//! next read must not.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use client::admin::NewTopic;
use client::{
    Admin, Consumer, ConsumerOptions, ConsumerRecord, Error, Isolation, OffsetSpec, Outcome,
    Producer, ProducerOptions, ProducerRecord, Start, TopicPartition as Place,
};
use env::entropy::ChaCha8Rng;
use env::{Clock, Env};
use protocol::Str;
use records::Codec;
use types::ErrorCode;
use world::SimEnv;
use world::seed::Draw;

use super::Client;
use crate::scenario;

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
        outdated: BTreeMap::new(),
    };
    keeper.create().await;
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
        for (key, update, delivery) in waiting {
            let row = self.rows.get_mut(&key).expect("sent just now");
            let sent = row
                .sent
                .iter_mut()
                .rfind(|sent| sent.number == update.number);
            let sent = sent.expect("sent just now");
            match delivery.await {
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
        let patience = Duration::from_millis(self.client.patience_ms);
        if let Err(error) = producer.close(patience).await {
            self.client.judge(&error);
        }
    }

    /// Reads the topic from its start and checks it. Returns whether it could be read.
    async fn read_back(&mut self) -> bool {
        let began = self.client.env.clock().mono();
        match self.read().await {
            Ok(records) => {
                let took = self.client.env.clock().mono().since(began);
                let retention_ms = self.spec.configs["delete.retention.ms"].parse();
                // A compaction pass takes time, too.
                let is_fast = took * 4 < Duration::from_millis(retention_ms.unwrap_or(0));
                self.judge(&records, is_fast);
                true
            }
            Err(error) => {
                self.client.judge(&error);
                false
            }
        }
    }

    async fn read(&self) -> client::Result<Vec<ConsumerRecord>> {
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
            records.extend(consumer.poll(Duration::from_millis(100)).await?);
            if let Some(trouble) = consumer.trouble(&self.place) {
                return Err(trouble.clone());
            }
        }
        Ok(records)
    }

    fn judge(&mut self, records: &[ConsumerRecord], is_fast: bool) {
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
