//! A client with a table in a compacted topic. It updates and deletes keys, and reads the whole
//! topic again and again while the broker compacts it. [`crate::oracles::table`] checks each read.
//!
//! The client also reads while its updates wait for their commit, because these must not replace
//! older ones yet.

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
use serde::{Deserialize, Serialize};
use types::{ErrorCode, Offset, TimestampMs};
use world::SimEnv;
use world::seed::Draw;

use super::compacted::{make_keyless_topic, read_batches};
use super::start::Clients;
use super::{Client, Workload};
use crate::damage::Hidden;
use crate::faults::Fault;
use crate::faults::kinds::StallDisk;
use crate::history::Needs;
use crate::oracles::about;
use crate::oracles::table::{Rows, Terms, Update, YEAR_MS, superfluous};
use crate::scenario::Scenario;
use crate::swarm::{Size, text};

/// A table in its own compacted topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Table {
    /// The topic.
    pub topic: String,
    /// The settings of the topic. The cleanup policy is `compact` unless it is given.
    pub configs: std::collections::BTreeMap<String, String>,
    /// The number of updates.
    pub updates: u64,
    /// The number of keys of each process.
    pub keys: u64,
    /// The size of the largest value.
    pub value_bytes_max: u64,
    /// The longest pause between groups of updates, in ms.
    pub pause_ms_max: u64,
}

pub(super) const WORKLOAD: Workload = Workload {
    draw,
    start,
    remove: |search| search.thin(|it| &mut it.tables),
    reduce: |search| {
        search.repeat(|it| {
            it.tables
                .iter_mut()
                .for_each(|it| it.updates = it.updates.div_ceil(2))
        })
    },
    ..Workload::NOTHING
};

fn draw(rng: &mut ChaCha8Rng, scenario: &mut Scenario, _size: Size) {
    // The checks of a table do not know of borrowed disks.
    let has_other_disk =
        scenario.plans(|fault| matches!(fault, Fault::EmptyDisk(_) | Fault::ForeignDisk(_)));
    if rng.chance(if scenario.cluster.nodes.len() == 1 {
        250_000
    } else {
        80_000
    }) && !has_other_disk
    {
        add_table(rng, scenario);
    }
}

/// Adds a table in a compacted topic, and makes the brokers compact all the time.
pub(crate) fn add_table(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    let configs = &mut scenario.cluster.configs;
    let mut set = |key: &str, value: u64| configs.insert(key.to_owned(), text(value));
    set("log.cleaner.backoff.ms", rng.magnitude(100, 1_000));
    set("log.cleaner.threads", 1 + rng.below(2));
    set("log.cleaner.io.buffer.size", rng.magnitude(8_192, 524_288));
    if rng.chance(300_000) {
        // So little memory that a pass ends early.
        set("log.cleaner.dedupe.buffer.size", rng.below(60_000));
    }
    scenario.cluster.segment_bytes_max = rng.magnitude(1_500, 10_000) as u32;
    let retention_ms = match rng.chance(300_000) {
        true => YEAR_MS,
        false => rng.magnitude(10, 3_000) - 10,
    };
    if scenario.cluster.replicas() > 1 {
        // Segments fill up that are not committed.
        for _ in 0..2 {
            scenario.faults.push(crate::swarm::faults::at_an_append(
                rng,
                StallDisk { ms: 1_500 }.into(),
            ));
        }
    }
    let ratio = ["0.0", "0.2", "0.5"][rng.index(3)];
    let mut configs = vec![
        ("min.cleanable.dirty.ratio", text(ratio)),
        ("delete.retention.ms", text(retention_ms)),
        ("index.interval.bytes", text(rng.magnitude(1, 8_192) - 1)),
    ];
    match rng.below(8) {
        0 | 1 => configs.extend([
            ("cleanup.policy", text("compact,delete")),
            ("retention.ms", text(-1)),
            ("retention.bytes", text(rng.magnitude(3_000, 50_000))),
        ]),
        2 => configs.push((
            "min.compaction.lag.ms",
            text(if rng.coin() { YEAR_MS } else { 500 }),
        )),
        // Only the age of the records starts a pass.
        3 => configs.extend([
            ("min.cleanable.dirty.ratio", text("1.0")),
            ("max.compaction.lag.ms", text(1_000)),
        ]),
        _ => {}
    }
    scenario.tables.push(Table {
        topic: "table".to_owned(),
        configs: configs
            .into_iter()
            .map(|(key, value)| (key.to_owned(), value))
            .collect(),
        updates: rng.magnitude(60, 300),
        keys: rng.magnitude(2, 60),
        value_bytes_max: rng.magnitude(100, 1_000),
        pause_ms_max: rng.magnitude(100, 1_000),
    });
}

fn start(clients: &mut Clients<'_>, scenario: &Scenario) {
    for (number, spec) in scenario.tables.iter().enumerate() {
        let spec = spec.clone();
        clients.add(
            format!("table-{number}"),
            Needs::Everything,
            move |client, process| run(client, spec.clone(), process),
        );
    }
}

/// How long an update waits before the client reads the topic meanwhile.
const SLOW_COMMIT_MS: u64 = 400;
/// How long compaction may take after the last fault. A log rests for a minute after a failed pass,
/// and a small buffer of keys then needs many passes.
const COMPACTION_MS: u64 = 100_000;

const FILLER: &[u8] = b"filler";

type Found = (Offset, Update);

struct Keeper<'a> {
    client: &'a Client,
    spec: &'a Table,
    place: Place,
}

/// Writes and reads until all updates are written or the faults end. Then waits for compaction.
pub async fn run(client: Client, spec: Table, process: u64) {
    let (keeper, mut dice) = (Keeper::new(&client, &spec), client.dice());
    keeper.create().await;
    let keyless = match dice.chance(300_000) {
        true => make_keyless_topic(&client, format!("{}-keyless-{process}", spec.topic)).await,
        false => None,
    };
    let mut written = 0;
    while written < spec.updates && !client.history.is_draining() {
        let count = 1 + dice.below(40);
        let updates = (0..count).map(|_| {
            let update = Update {
                key: dice.below(spec.keys).to_string().into(),
                number: dice.chance(800_000).then(|| dice.word()),
            };
            (update, dice.magnitude(1, spec.value_bytes_max) as usize)
        });
        // The age of a tombstone counts from its first compaction, not from its timestamp.
        keeper
            .write(updates.collect(), dice.chance(700_000), &mut dice)
            .await;
        written += count;
        match dice.below(4) {
            0 => keeper.consume().await,
            1 => drop(keeper.inspect().await),
            _ => {}
        }
        client.pause(&mut dice, spec.pause_ms_max).await;
    }
    while !client.history.is_draining() {
        client.sleep_ms(200).await;
    }
    keeper.await_compaction(&mut dice).await;
    keeper.consume().await;
    if let Some(topic) = keyless
        && let Err(error) = read_batches(&client, &topic).await
    {
        client.judge(&error);
    }
    client.history.finish(&client.name);
}

/// Reads the table after the last restart.
pub async fn audit(client: &Client, spec: &Table) {
    let keeper = Keeper::new(client, spec);
    while keeper.inspect().await.is_none() {
        if keeper.is_harmed() {
            return;
        }
        client.sleep_ms(200).await;
    }
    client.history.exercised("table-audited");
}

impl<'a> Keeper<'a> {
    fn new(client: &'a Client, spec: &'a Table) -> Self {
        Keeper {
            client,
            spec,
            place: Place::new(spec.topic.as_str(), 0),
        }
    }

    fn setting(&self, key: &str) -> u64 {
        self.spec
            .configs
            .get(key)
            .and_then(|it| it.parse().ok())
            .unwrap_or(0)
    }

    fn rows<T>(&self, with: impl FnOnce(&mut Rows) -> T) -> T {
        with(
            self.client
                .history
                .lock()
                .tables
                .entry(self.spec.topic.clone())
                .or_default(),
        )
    }

    fn partition(&self) -> Option<types::TopicPartition> {
        Some(
            self.client
                .history
                .lock()
                .catalog
                .image
                .topic(&self.spec.topic)?
                .id_of(0),
        )
    }

    /// Whether the table may be unreadable for good.
    fn is_harmed(&self) -> bool {
        self.is_damaged() || self.has_lost()
    }

    fn is_damaged(&self) -> bool {
        self.partition().is_none_or(|at| {
            let mut inner = self.client.history.lock();
            inner.harmed(at).any || inner.harmed_metadata().any
        })
    }

    fn has_lost(&self) -> bool {
        (self.partition()).is_some_and(|at| self.client.history.lock().ledger.has_lost(&at))
    }

    async fn create(&self) {
        let mut admin = Admin::new(&self.client.env, self.client.options());
        let mut topic = NewTopic::new(self.spec.topic.as_str()).partitions(1);
        if !self.spec.configs.contains_key("cleanup.policy") {
            topic = topic.config("cleanup.policy", "compact");
        }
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
            self.client.sleep_ms(200).await;
        }
    }

    /// Writes updates with values of these sizes, and waits for their results.
    async fn write(&self, updates: Vec<(Update, usize)>, is_old: bool, dice: &mut ChaCha8Rng) {
        let patience = Duration::from_millis(self.client.patience_ms);
        let options = ProducerOptions {
            codec: [Codec::None, Codec::None, Codec::Lz4, Codec::Zstd]
                [dice.index(updates.len().min(4))],
            linger: Duration::from_millis(dice.below(5)),
            batch_bytes: 1_000,
            delivery_timeout: patience,
            allow_auto_create: false,
            ..ProducerOptions::default()
        };
        let producer =
            Producer::new(&self.client.env, self.client.options(), options).expect("valid options");
        let mut waiting = Vec::new();
        for (update, len) in updates {
            let record = ProducerRecord {
                topic: Str::from(self.spec.topic.as_str()),
                partition: Some(0),
                timestamp: is_old.then_some(TimestampMs(1)),
                key: Some(update.key.clone()),
                value: update
                    .number
                    .map(|it| Bytes::from(it.to_be_bytes().repeat(1 + len / 8))),
                ..ProducerRecord::default()
            };
            self.rows(|rows| rows.sending(update.clone()));
            match producer.send(record).await {
                Ok(delivery) => waiting.push((update, delivery)),
                Err(error) => self.client.judge(&error),
            }
        }
        let stays_young = !is_old && self.setting("min.compaction.lag.ms") >= YEAR_MS;
        let mut last = None;
        for (update, delivery) in waiting {
            let delivered = self
                .inspect_until(delivery)
                .await
                .inspect_err(|it| self.client.judge(&it.error));
            last = delivered.as_ref().ok().and_then(|it| it.offset);
            if last.is_some() || delivered.is_err_and(|it| it.outcome == Outcome::NotDone) {
                self.rows(|rows| {
                    rows.settled(update, last);
                    rows.young.extend(last.filter(|_| stays_young));
                });
            }
        }
        self.rows(|rows| rows.last_offsets.extend(last));
        if let Err(error) = producer.close(patience).await {
            self.client.judge(&error);
        }
    }

    /// Fills segments with another key, until compaction has removed all that it should (V15).
    async fn await_compaction(&self, dice: &mut ChaCha8Rng) {
        let (scenario, history) = (&self.client.scenario, &self.client.history);
        let clocks_agree =
            !scenario.world.clocks && !scenario.plans(|it| matches!(it, Fault::WallJump(_)));
        let lag_ms = self.setting("min.compaction.lag.ms");
        let is_due = (lag_ms == 0 || (lag_ms < YEAR_MS && clocks_agree))
            && !crate::cluster::has_full_disk(scenario);
        let tombstones_expire = clocks_agree && self.setting("delete.retention.ms") < YEAR_MS;
        let (last, mut waited_ms) = (self.rows(|rows| rows.last_acked()), 0);
        loop {
            for _ in 0..2 {
                let filler = Update {
                    key: Bytes::from_static(FILLER),
                    number: Some(dice.word()),
                };
                self.write(
                    vec![(filler, scenario.cluster.segment_bytes_max as usize * 2 / 3)],
                    true,
                    dice,
                )
                .await;
            }
            let pause_ms = (500 + waited_ms / 2).min(5_000);
            self.client.sleep_ms(pause_ms).await;
            waited_ms += pause_ms;
            let records = match self.has_lost() {
                true => self.read_after_a_loss().await,
                false => self.inspect().await,
            };
            let left = records.map(|it| superfluous(&it, last, tombstones_expire));
            // Waiting out the rest after a failed pass costs as much as ten seeds.
            let may_rest = waited_ms > 3_000
                && scenario.cluster.nodes.len() > 1
                && !scenario
                    .cluster
                    .brokers()
                    .iter()
                    .all(|id| history.lock().has_good_disk(*id));
            if !is_due || may_rest || self.is_damaged() {
                return;
            }
            if left == Some(None) || waited_ms > COMPACTION_MS {
                return history.judge("V15", left == Some(None), || {
                    format!("compaction has not removed {left:?} after {waited_ms} ms")
                });
            }
        }
    }

    /// Nobody knows which values are right, but compaction must go on. Fillers take lost offsets, so they do not count.
    async fn read_after_a_loss(&self) -> Option<Vec<Found>> {
        let mut records = records_in(&read_batches(self.client, &self.spec.topic).await.ok()?);
        records.retain(|(_, it)| it.key != FILLER);
        Some(records)
    }

    async fn inspect_until<T>(&self, done: impl Future<Output = T>) -> T {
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

    /// Reads the batches of the topic and checks them. Returns the records if it got them all.
    async fn inspect(&self) -> Option<Vec<Found>> {
        let began = self.client.env.clock().mono();
        let changes = self
            .partition()
            .map(|at| self.client.history.lock().changes(at));
        let batches = read_batches(self.client, &self.spec.topic)
            .await
            .inspect_err(|error| self.client.judge(error))
            .ok()?;
        let records = records_in(&batches);
        let end = batches
            .last()
            .map(|batch| batch.header().next_offset().position());
        self.judge(&records, end, Some((&batches, changes)), began)
            .then_some(records)
    }

    /// Reads the topic with our consumer, and checks it.
    async fn consume(&self) {
        let began = self.client.env.clock().mono();
        match self.read().await {
            Ok((records, end)) => {
                self.judge(&records, end, None, began);
            }
            Err(error) => self.client.judge(&error),
        }
    }

    async fn read(&self) -> client::Result<(Vec<Found>, Option<Offset>)> {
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
            reset: client::Reset::Fail,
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
            // An unclean election may have taken the end away.
            if polled.is_empty() && self.has_lost() {
                break;
            }
            records.extend(
                polled
                    .into_iter()
                    .map(|it| (it.offset, Update::of(it.key, it.value))),
            );
            if let Some(trouble) = consumer.trouble(&self.place) {
                return Err(trouble.clone());
            }
        }
        Ok((records, end.offset))
    }

    /// Checks a read up to `end`. `batches` comes with the number of changes of the log before the
    /// read. Returns false if it cannot be checked.
    fn judge(
        &self,
        records: &[Found],
        end: Option<Offset>,
        batches: Option<(&[records::Batch], Option<u64>)>,
        began: env::Mono,
    ) -> bool {
        let Some(at) = self.partition() else {
            return false;
        };
        let _about = about::partition(at);
        let (took, retention_ms) = (
            self.client.env.clock().mono().since(began),
            self.setting("delete.retention.ms"),
        );
        let jumps = self.client.scenario.world.clocks
            || self
                .client
                .scenario
                .plans(|it| matches!(it, Fault::WallJump(_)));
        let inner = &mut *self.client.history.lock();
        let Some((log_start, committed)) = inner
            .registers
            .get(&at)
            .map(|it| (Offset(inner.log_start(at)), Offset(it.committed_end())))
        else {
            return false;
        };
        let may_lack = inner.ledger.has_lost(&at)
            || inner.harmed(at).hides.max(inner.harmed_metadata().hides) > Hidden::Nothing;
        // A new or a replaced leader has a lower high watermark, and a later record may have replaced one that was not read yet.
        if may_lack || end.unwrap_or(log_start) < committed {
            return false;
        }
        let deletes = self.spec.configs.contains_key("retention.bytes");
        let terms = Terms {
            log_start: if deletes { log_start } else { Offset(0) },
            tombstones_expire: retention_ms < YEAR_MS,
            // A compaction pass takes time, too.
            is_slow: jumps || took * 4 >= Duration::from_millis(retention_ms),
            may_repeat: inner.ledger.has_expired_producers(&at),
        };
        let life = (!inner.is_shared(at)).then(|| inner.changes(at));
        let expired_end = inner.expired_ends.get(&at).copied().unwrap_or(0);
        let rows = inner.tables.entry(self.spec.topic.clone()).or_default();
        rows.last_offsets.retain(|it| it.0 >= expired_end);
        if let Some((batches, changes)) = batches {
            rows.judge_batches(
                batches,
                terms.log_start,
                life.filter(|it| Some(*it) == changes),
                &mut inner.judge,
            );
        }
        rows.judge(records, terms, &mut inner.judge);
        true
    }
}

fn records_in(batches: &[records::Batch]) -> Vec<Found> {
    let records = batches.iter().flat_map(|batch| batch.records(16 << 20));
    (records.flatten().flatten())
        .map(|it| (it.offset, Update::of(it.key, it.value)))
        .collect()
}
