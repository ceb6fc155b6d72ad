//! A compacted log, and a model of what readers may see.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::future::{Future, ready};

use bytes::Bytes;
use env::Wall;
use partition::{ProducerRow, ProducerState};
use proptest::collection::vec;
use proptest::prelude::*;
use records::control::end_transaction_batch;
use records::{
    Batch, BatchBuilder, BatchHeader, Batches, Codec, ControlRecord, EndTransactionMarker,
    TransactionResult,
};
use storage::upkeep::compaction::{
    CompactionConfig, CompactionError, CompactionOrder, Pace, Pass, Stats,
};
use storage::{JobOutcome, LogConfig};
use types::{LeaderEpoch, NextOffset, Offset, ProducerEpoch, ProducerId, Sequence, TimestampMs};

use super::enumerator::subsets;
use super::{Crash, Log, MemDisk, create, flush, now, open, storage};

/// Runs everything at once.
pub struct Alone;

impl Pace for Alone {
    fn allow(&self, _bytes: usize) -> impl Future<Output = bool> + Send {
        ready(true)
    }

    fn offload<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> impl Future<Output = T> + Send {
        ready(work())
    }
}

/// The first keys: empty, short, long, and like those of markers.
const KEYS: [&[u8]; 6] = [
    b"",
    b"a",
    &[7; 90],
    b"another",
    &[0, 0, 0, 0],
    &[0, 0, 0, 1],
];

fn key_bytes(key: u8) -> Vec<u8> {
    KEYS.get(usize::from(key))
        .map_or(vec![key; 3], |key| key.to_vec())
}

fn key_of(bytes: &[u8]) -> u8 {
    let known = KEYS.iter().position(|key| *key == bytes);
    known.map_or_else(|| bytes[0], |key| key as u8)
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Written {
    pub producer: i64,
    pub key: u8,
    pub value: Option<Vec<u8>>,
    pub timestamp: i64,
    pub end: Option<Option<TransactionResult>>,
}

impl Written {
    fn is_committed(&self) -> bool {
        matches!(self.end, None | Some(Some(TransactionResult::Commit)))
    }

    /// Whether a reader got the written record.
    fn is(&self, written: &Written) -> bool {
        let end = written.end;
        Written {
            end,
            ..self.clone()
        } == *written
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct Producer {
    next_sequence: i32,
    last: Option<(i64, i32)>,
    /// The first offset of its open transaction.
    open: Option<i64>,
}

pub struct Model {
    pub disk: MemDisk,
    pub log: Log<MemDisk>,
    pub config: LogConfig,
    pub settings: CompactionConfig,
    pub time: i64,
    pub epoch: LeaderEpoch,
    pub is_fully_replicated: bool,
    /// The size of a read of the pass.
    pub piece_bytes: usize,
    pub unpacked_max: usize,
    pub records: BTreeMap<i64, Written>,
    producers: BTreeMap<i64, Producer>,
    /// When a pass first found each tombstone.
    met: BTreeMap<i64, i64>,
    /// The start of the log.
    pub start: i64,
    seed: u64,
}

pub const SETTINGS: CompactionConfig = CompactionConfig {
    dirty_ratio_min: 0.0,
    lag_ms_min: 0,
    lag_ms_max: i64::MAX,
    delete_retention_ms: 1_000,
};

/// The result of reading the log: the records by offset, and the batches.
pub struct Seen {
    pub records: BTreeMap<i64, Written>,
    pub batches: Vec<BatchHeader>,
    /// The producers of transactions without a marker.
    pub open: BTreeSet<i64>,
}

impl Model {
    pub fn new(config: LogConfig, settings: CompactionConfig) -> Model {
        let disk = MemDisk::default();
        let log = create(&disk, &config);
        Model {
            disk,
            log,
            config,
            settings,
            time: 1_000_000,
            epoch: LeaderEpoch(0),
            is_fully_replicated: true,
            piece_bytes: 300,
            unpacked_max: 1 << 20,
            records: BTreeMap::new(),
            producers: BTreeMap::new(),
            met: BTreeMap::new(),
            start: 0,
            seed: 0,
        }
    }

    fn append(&mut self, bytes: &Bytes) -> i64 {
        let header = BatchHeader::parse(bytes).unwrap();
        let base = self.log.log_end_offset().position();
        let now = Wall(self.time);
        self.log
            .append(bytes, &header, base, self.epoch, now)
            .unwrap();
        base.0
    }

    /// Appends a batch with these keys and value sizes. Producer 0 means none. Producers from 10 on
    /// use transactions.
    pub fn write(&mut self, producer: i64, codec: Codec, records: &[(u8, Option<u8>)]) {
        self.time += 1;
        let is_transactional = producer >= 10;
        let state = self.producers.entry(producer).or_default();
        let mut builder = BatchBuilder::new(codec).transactional(is_transactional);
        if producer > 0 {
            let sequence = Sequence(state.next_sequence);
            builder = builder.producer(ProducerId(producer), ProducerEpoch(0), sequence);
        }
        let mut written = Vec::new();
        for (key, len) in records {
            self.seed += 1;
            let value = len.map(|len| {
                let text = format!("{}-{}", self.seed, "x".repeat(usize::from(len)));
                text.into_bytes()
            });
            let timestamp = TimestampMs(self.time);
            builder.append(timestamp, Some(&key_bytes(*key)), value.as_deref(), &[]);
            written.push(Written {
                producer,
                key: *key,
                value,
                timestamp: self.time,
                end: is_transactional.then_some(None),
            });
        }
        let base = self.append(&builder.build());
        let state = self.producers.get_mut(&producer).unwrap();
        let last = base + written.len() as i64 - 1;
        state.next_sequence += written.len() as i32;
        state.last = Some((last, written.len() as i32 - 1));
        if is_transactional {
            state.open.get_or_insert(base);
        }
        self.records.extend((base..).zip(written));
    }

    /// Ends the open transaction of a producer, if any.
    pub fn end(&mut self, producer: i64, result: TransactionResult) {
        let state = self.producers.entry(producer).or_default();
        if state.open.take().is_none() {
            return;
        }
        self.time += 1;
        let marker = EndTransactionMarker {
            result,
            coordinator_epoch: 0,
        };
        let (id, epoch) = (ProducerId(producer), ProducerEpoch(0));
        self.append(&end_transaction_batch(
            id,
            epoch,
            marker,
            TimestampMs(self.time),
        ));
        for record in self.records.values_mut() {
            if record.producer == producer && record.end == Some(None) {
                record.end = Some(Some(result));
            }
        }
    }

    /// The last stable offset if all records are replicated.
    pub fn stable(&self) -> NextOffset {
        let open = self.producers.values().filter_map(|producer| producer.open);
        open.min().map_or(self.log.log_end_offset(), NextOffset)
    }

    pub fn order(&self, key_bytes_max: usize) -> CompactionOrder {
        let entry = |(id, producer): (&i64, &Producer)| ProducerRow {
            producer_id: ProducerId(*id),
            producer_epoch: ProducerEpoch(0),
            last_sequence: Sequence(producer.next_sequence - 1),
            last_offset: Offset(producer.last.map_or(-1, |(offset, _)| offset)),
            offset_delta: producer.last.map_or(0, |(_, delta)| delta),
            timestamp: TimestampMs(self.time),
            coordinator_epoch: 0,
            current_txn_first_offset: producer.open.map(Offset),
        };
        let producers = self.producers.iter().filter(|(id, _)| **id > 0);
        CompactionOrder {
            config: self.settings,
            now: Wall(self.time),
            stable: self.stable(),
            is_fully_replicated: self.is_fully_replicated,
            producers: ProducerState::from_rows(Default::default(), producers.map(entry)),
            key_bytes_max,
            key_load: 0.9,
            secret: [7, 8],
            piece_bytes: self.piece_bytes,
            unpacked_max: self.unpacked_max,
        }
    }

    /// A whole pass. Each replacement is durable before the next. Returns `None` if there was
    /// nothing to do.
    pub fn compact(&mut self, key_bytes_max: usize) -> Option<Stats> {
        let mut pass = self.start(key_bytes_max)?;
        while self.step(&mut pass).unwrap() {}
        Some(pass.stats())
    }

    pub fn start(&mut self, key_bytes_max: usize) -> Option<Pass<MemDisk>> {
        flush(&mut self.log, true);
        let pass = self
            .log
            .compaction()
            .start_compaction(self.order(key_bytes_max))?;
        Some(pass)
    }

    /// Continues to the next replacement and applies it. Returns whether there was one.
    pub fn step(&mut self, pass: &mut Pass<MemDisk>) -> Result<bool, CompactionError> {
        match now(pass.next(&Alone)) {
            Ok(Some(replacement)) => {
                assert!(
                    self.log.maintenance().replace_segments(replacement),
                    "nobody else is here"
                );
                assert_eq!(self.flush().error, None);
                Ok(true)
            }
            Ok(None) => {
                self.log
                    .maintenance()
                    .finish_compaction(Ok(pass.compacted()));
                self.flush();
                for (offset, record) in self.records.range(..pass.compacted().0) {
                    if record.value.is_none() {
                        self.met.entry(*offset).or_insert(self.time);
                    }
                }
                Ok(false)
            }
            Err(error) => {
                self.log.maintenance().finish_compaction(Err(&error));
                Err(error)
            }
        }
    }

    fn flush(&mut self) -> JobOutcome {
        flush(&mut self.log, true).expect("there was something to do")
    }

    pub fn restart(&mut self, clean: bool) {
        flush(&mut self.log, true);
        if clean {
            let spare = create(&MemDisk::default(), &self.config);
            now(std::mem::replace(&mut self.log, spare).close()).unwrap();
        }
        let (log, recovered) = open(&self.disk, &self.config).unwrap();
        assert!(recovered.clean || !clean);
        assert_eq!(recovered.torn_bytes, 0);
        assert_eq!(recovered.alarms, Vec::<String>::new());
        self.log = log;
    }

    /// Crashes, and starts with a damaged `log-state`. Nothing else may be reported or lost.
    pub fn lose_state(&mut self) -> Result<(), String> {
        flush(&mut self.log, true);
        let (end, path) = (
            self.log.log_end_offset(),
            super::dir().join(storage::format::names::STATE),
        );
        self.disk.damage(&path, |bytes| bytes[20] ^= 1);
        let (log, recovered) = open(&self.disk, &self.config).map_err(|it| it.to_string())?;
        if recovered.alarms.len() != 1 || log.log_end_offset() != end {
            return Err(format!("the log ended at {end}: {recovered:?}"));
        }
        self.log = log;
        Ok(())
    }

    /// Checks all invariants.
    pub fn check(&self) -> Result<(), String> {
        check(&self.log, self)?;
        let verified = now(storage::tools::verify(&self.disk, &super::dir())).unwrap();
        let sound =
            |finding: &&storage::tools::Finding| finding.severity > storage::tools::Severity::Note;
        match verified.findings.iter().find(sound) {
            Some(finding) => Err(format!("verify: {finding}")),
            None => Ok(()),
        }
    }

    /// The last committed record of each key.
    fn latest(&self, upto: NextOffset) -> BTreeMap<u8, (i64, &Written)> {
        let committed = self.records.range(self.start..upto.0);
        let committed = committed.filter(|(_, record)| record.is_committed());
        committed
            .map(|(offset, record)| (record.key, (*offset, record)))
            .collect()
    }
}

/// Compares the records of `log` with the model.
pub fn check(log: &Log<MemDisk>, model: &Model) -> Result<(), String> {
    let stable = model.stable().min(log.log_end_offset());
    for is_committed in [false, true] {
        let upto = if is_committed {
            stable
        } else {
            log.log_end_offset()
        };
        let seen = read(log, upto, is_committed)?;
        for (offset, record) in &seen.records {
            let written = model.records.get(offset);
            let Some(written) = written.filter(|written| record.is(written)) else {
                return Err(format!("at {offset}: {record:?}, written was {written:?}"));
            };
            if is_committed && !written.is_committed() {
                return Err(format!("aborted, and visible at {offset}: {record:?}"));
            }
        }
        for (key, (offset, record)) in model.latest(stable) {
            let is_there = seen.records.contains_key(&offset);
            let kept_to = model
                .met
                .get(&offset)
                .map(|met| met + model.settings.delete_retention_ms);
            let may_go = record.value.is_none() && kept_to.is_some_and(|time| time <= model.time);
            if !is_there && !may_go {
                return Err(format!(
                    "key {key}: its last record, {offset}, is gone: {record:?}"
                ));
            }
            // A tombstone must not disappear before the older records of its key.
            let others = seen.records.iter().filter(|(_, other)| other.key == key);
            let older = others.filter(|(at, _)| **at < offset && model.records[at].is_committed());
            if !is_there && let Some((at, _)) = older.last() {
                return Err(format!("key {key}: deleted at {offset}, and back at {at}"));
            }
        }
        let open = model.producers.iter();
        let open = open.filter(|(_, producer)| producer.open.is_some());
        if !is_committed && !open.map(|(id, _)| id).eq(&seen.open) {
            return Err(format!("transactions without a marker: {:?}", seen.open));
        }
        for (id, producer) in model.producers.iter().filter(|(id, _)| **id > 0) {
            let Some((last, _)) = producer.last.filter(|(last, _)| *last < stable.0) else {
                continue;
            };
            let is_known =
                |batch: &BatchHeader| batch.producer_id.0 == *id && batch.last_offset().0 == last;
            if last >= model.start && !seen.batches.iter().any(is_known) {
                return Err(format!(
                    "producer {id}: its last batch, up to {last}, is gone"
                ));
            }
        }
    }
    Ok(())
}

/// Reads from the start, like a consumer.
pub fn read(log: &Log<MemDisk>, upto: NextOffset, is_committed: bool) -> Result<Seen, String> {
    let mut seen = Seen {
        records: BTreeMap::new(),
        batches: Vec::new(),
        open: BTreeSet::new(),
    };
    let mut at = log.log_start_offset();
    let failed = |error: storage::ReadError| format!("cannot read: {error}");
    while at.is_before(upto) {
        let result =
            now(log.reads().read(at, upto, 700, true).map_err(failed)?.run()).map_err(failed)?;
        let aborted = now(log.reads().aborted_between(at, upto).run(&result)).map_err(failed)?;
        let mut aborted: Vec<_> = aborted
            .iter()
            .map(|txn| (txn.first_offset, txn.producer_id))
            .collect();
        aborted.sort_unstable();
        let mut aborted = VecDeque::from(aborted);
        let mut aborting = BTreeSet::new();
        let before = at;
        for batch in Batches::new(Bytes::from(result.chunks.concat())) {
            let batch = batch.map_err(|error| format!("at {at}: {error}"))?;
            batch
                .verify_crc()
                .map_err(|error| format!("at {at}: {error}"))?;
            let header = *batch.header();
            if header.next_offset().0 <= at.0
                || seen
                    .batches
                    .last()
                    .is_some_and(|last| last.next_offset().0 > header.base_offset.0)
            {
                return Err(format!("at {at}: a batch of {}", header.base_offset));
            }
            at = header.next_offset().position();
            seen.batches.push(header);
            while let Some((_, producer)) =
                aborted.pop_front_if(|(first, _)| *first <= header.last_offset().0)
            {
                aborting.insert(producer);
            }
            if header.attributes.is_control() {
                seen.open.remove(&header.producer_id.0);
                let record = ControlRecord::of_batch(&batch);
                if matches!(record, Ok(ControlRecord::EndTransaction(end)) if end.result == TransactionResult::Abort)
                {
                    aborting.remove(&header.producer_id.0);
                }
                continue;
            }
            if header.attributes.is_transactional() {
                seen.open.insert(header.producer_id.0);
            }
            let is_aborted =
                header.attributes.is_transactional() && aborting.contains(&header.producer_id.0);
            if !(is_committed && is_aborted) {
                take(&batch, &mut seen.records);
            }
        }
        if at == before {
            return Err(format!("nothing is given out at {at}, before {upto}"));
        }
    }
    Ok(seen)
}

fn take(batch: &Batch, records: &mut BTreeMap<i64, Written>) {
    for record in batch.records(1 << 20).unwrap().map(Result::unwrap) {
        let written = Written {
            producer: batch.header().producer_id.0.max(0),
            key: key_of(&record.key.unwrap()),
            value: record.value.map(|value| value.to_vec()),
            timestamp: record.timestamp.0,
            end: None,
        };
        records.insert(record.offset.0, written);
    }
}

/// The highest number of disks that are tried for each crash.
const CASES_MAX: usize = 24;

/// Tries all crashes of a pass. Returns the number of crash points and of disks.
pub fn crashes(config: LogConfig) -> Result<(usize, usize), String> {
    let mut model = Model::new(config, SETTINGS);
    model.piece_bytes = 1 << 16;
    let end = [TransactionResult::Commit, TransactionResult::Abort];
    let write = |model: &mut Model, rounds: i64| {
        for round in 0..rounds {
            let producer = 10 + round % 2;
            model.write(
                producer,
                Codec::None,
                &[(round as u8 % 4, Some(200)), (9, Some(200))],
            );
            model.write(
                1,
                Codec::Lz4,
                &[(round as u8 % 3, None), (20 + round as u8, Some(100))],
            );
            model.end(producer, end[(round % 3 == 0) as usize]);
        }
    };
    write(&mut model, 8);
    model.compact(1 << 20).expect("there is something to do");
    model.time += SETTINGS.delete_retention_ms;
    write(&mut model, 8);
    flush(&mut model.log, true);
    let size_before = model.log.size_bytes();
    let before = model.disk.copy();
    let from = model.disk.op_count();
    model.compact(1 << 20).expect("there is something to do");
    model.check()?;
    let ops = model.disk.ops().split_off(from);
    let (mut cases, mut replaced) = (0, 0);
    for crash_at in 0..=ops.len() {
        let crash = Crash::new(&before, &ops[..crash_at]);
        let judge = |disk: &MemDisk| {
            let (log, recovered) = open(disk, &model.config).map_err(|error| error.to_string())?;
            if !recovered.alarms.is_empty() || log.log_end_offset() != model.log.log_end_offset() {
                return Err(format!("{recovered:?}"));
            }
            check(&log, &model)?;
            let unused = |name: &String| name.contains("compacted") || name.ends_with("tmp");
            match disk.names(&super::dir()).iter().find(|name| unused(name)) {
                Some(name) => Err(format!("{name} is left")),
                None => Ok(log.size_bytes()),
            }
        };
        let size =
            judge(&crash.rebuild(|_| true)).map_err(|error| format!("{crash_at}: {error}"))?;
        replaced += usize::from(size < size_before);
        let parts = crash.atoms.len();
        let sample = || {
            let all = subsets(parts, crash_at as u64);
            let step = all.len().div_ceil(CASES_MAX);
            let kept = |kept: Box<dyn Fn(usize) -> bool>| (0..parts).map(kept).collect();
            all.into_iter().step_by(step).map(kept).collect()
        };
        let outcomes: Vec<Vec<bool>> = crash.outcomes(10, CASES_MAX).unwrap_or_else(sample);
        for (number, kept) in outcomes.iter().enumerate() {
            judge(&crash.rebuild(|atom| kept[atom])).map_err(|error| {
                let op = crash_at.checked_sub(1).map(|last| &ops[last]);
                format!("crash after {crash_at} ({op:?}), case {number} of {parts} parts: {error}")
            })?;
            cases += 1;
        }
    }
    assert!(
        replaced > 10,
        "crashes after something was replaced: {replaced}"
    );
    Ok((ops.len(), cases))
}

/// Small segments.
pub fn small() -> LogConfig {
    LogConfig {
        segment_bytes: 700,
        index_interval_bytes: 200,
        ..super::config()
    }
}

/// A step of a test.
#[derive(Clone, Debug)]
pub enum Step {
    Write {
        producer: i64,
        codec: Codec,
        records: Vec<(u8, Option<u8>)>,
    },
    End {
        producer: i64,
        result: TransactionResult,
    },
    Wait(i64),
    Compact {
        key_bytes_max: usize,
    },
    Restart {
        clean: bool,
    },
    /// The segment is closed because of its age.
    Roll,
    LoseState,
}

pub fn step() -> impl Strategy<Value = Step> {
    let record = (0u8..6, proptest::option::weighted(0.7, 0u8..90));
    let producer = prop_oneof![Just(0i64), Just(1), Just(2), Just(10), Just(11), Just(12)];
    let codec = prop_oneof![3 => Just(Codec::None), 1 => Just(Codec::Lz4), 1 => Just(Codec::Zstd)];
    let write = (producer, codec, vec(record, 1..4));
    let result = prop_oneof![
        Just(TransactionResult::Commit),
        Just(TransactionResult::Abort)
    ];
    prop_oneof![
        12 => write.prop_map(|(producer, codec, records)| Step::Write { producer, codec, records }),
        5 => (10i64..13, result).prop_map(|(producer, result)| Step::End { producer, result }),
        1 => (1i64..2_000).prop_map(Step::Wait),
        3 => prop_oneof![3 => Just(1 << 20), 1 => Just(0)]
            .prop_map(|key_bytes_max| Step::Compact { key_bytes_max }),
        1 => any::<bool>().prop_map(|clean| Step::Restart { clean }),
    ]
}

pub fn step_or_damage() -> impl Strategy<Value = Step> {
    prop_oneof![8 => step(), 2 => Just(Step::Roll), 1 => Just(Step::LoseState)]
}

/// Runs the steps, and checks after each pass and each start.
pub fn run(steps: &[Step], config: LogConfig) -> Result<(), String> {
    let mut model = Model::new(config, SETTINGS);
    for step in steps {
        match step {
            Step::Write {
                producer,
                codec,
                records,
            } => model.write(*producer, *codec, records),
            Step::End { producer, result } => model.end(*producer, *result),
            Step::Wait(ms) => model.time += ms,
            Step::Compact { key_bytes_max } => {
                model.compact(*key_bytes_max);
                model.check()?;
            }
            Step::Restart { clean } => {
                model.restart(*clean);
                model.check()?;
            }
            Step::Roll if model.log.can_roll() => {
                let state = model.log.state.clone();
                model.log.roll(&state, Wall(model.time));
            }
            Step::Roll => {}
            Step::LoseState => {
                model.lose_state()?;
                model.check()?;
            }
        }
    }
    Ok(())
}
