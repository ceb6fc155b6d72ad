//! Aborted transactions. The indexes of a log from Kafka must be rebuilt byte for byte, and fetches
//! must return what Kafka returned. For new records, the index must agree with a walk over all
//! batches, after rollbacks, kills, power losses and lost index files. The rest of the log's state
//! must also be the same as after a rebuild from the first batch on.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use env::{Disk, File, OpenMode, OpenOptions, Wall};
use ottla_storage::format::index::TxnEntry;
use ottla_storage::tools::verify;
use ottla_storage::{
    AppendError, Health, LogConfig, LogIdentity, ReadResult, Recovered, format::batch_meta,
};
use partition::{Control, LogState, Marker, ProducerRow};
use proptest::prelude::*;
use records::control::end_transaction_batch;
use records::{BatchBuilder, BatchHeader, Batches, Codec, EndTransactionMarker, TransactionResult};
use types::{
    LeaderEpoch, Mono, NextOffset, Offset, PartitionIndex, ProducerEpoch, ProducerId, Sequence,
    TimestampMs,
};

use crate::common;
use crate::common::{Crash, Log, MemDisk, create, flush, now, open};

// A log that Kafka wrote.

const FETCHES: &str = "fetches.txt";

fn fixture() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/kafka-segments/t-aborts-0")
}

fn kafka_dir() -> PathBuf {
    PathBuf::from("/kafka/t-aborts-0")
}

#[allow(clippy::disallowed_methods, reason = "fixtures lie in real files")]
fn fixture_files() -> BTreeMap<String, Vec<u8>> {
    let mut out = BTreeMap::new();
    for entry in std::fs::read_dir(fixture()).unwrap() {
        let entry = entry.unwrap();
        let name = entry.file_name().into_string().unwrap();
        out.insert(name, std::fs::read(entry.path()).unwrap());
    }
    out
}

/// The log from Kafka, without the files that `leave_out` accepts.
fn kafka_disk(leave_out: impl Fn(&str) -> bool) -> MemDisk {
    let disk = MemDisk::default();
    now(disk.create_dir_all(&kafka_dir())).unwrap();
    for (name, bytes) in fixture_files() {
        if name != FETCHES && !leave_out(&name) {
            let file = now(disk.open(&kafka_dir().join(&name), OpenOptions::CREATE)).unwrap();
            now(file.write_at(0, vec![bytes.into()])).unwrap();
        }
    }
    disk
}

fn open_kafkas(disk: &MemDisk) -> (Log<MemDisk>, Recovered) {
    let metadata = String::from_utf8(fixture_files()["partition.metadata"].clone()).unwrap();
    let id = metadata.rsplit(' ').next().unwrap().trim();
    let identity = LogIdentity {
        cluster_id: None,
        topic_id: id.parse().unwrap(),
        topic: "t-aborts".to_owned(),
        partition: PartitionIndex(0),
    };
    let config = LogConfig {
        index_interval_bytes: 256,
        index_max_bytes: 72,
        mode: OpenMode::Buffered,
        ..LogConfig::default()
    };
    let opened = Log::open(disk.clone(), kafka_dir(), identity, config, Wall(0));
    now(opened).unwrap()
}

fn is_txn_index(name: &str) -> bool {
    name.ends_with(".txnindex")
}

/// The transaction indexes must be equal to Kafka's, byte for byte.
fn assert_kafkas_indexes(disk: &MemDisk) {
    let ours: BTreeMap<_, _> = disk
        .names(&kafka_dir())
        .into_iter()
        .filter(|name| is_txn_index(name))
        .map(|name| (name.clone(), disk.read(&kafka_dir().join(name)).unwrap()))
        .collect();
    let mut kafkas = fixture_files();
    kafkas.retain(|name, _| is_txn_index(name));
    assert_eq!(kafkas.len(), 4, "the fixture has aborted transactions");
    assert_eq!(ours, kafkas);
}

#[test]
fn the_indexes_of_a_log_that_kafka_wrote_are_rebuilt_byte_for_byte() {
    let disk = kafka_disk(is_txn_index);
    let (log, recovered) = open_kafkas(&disk);
    assert_eq!((recovered.faulty, recovered.alarms), (vec![], vec![]));
    assert_eq!(log.log_end_offset(), NextOffset(164));
    now(log.close()).unwrap();
    assert_kafkas_indexes(&disk);
    for (name, bytes) in fixture_files() {
        if name.ends_with("index") || name.ends_with(".log") {
            let ours = disk.read(&kafka_dir().join(&name)).unwrap();
            assert_eq!(ours, bytes, "{name}");
        }
    }
    let verified = now(verify(&disk, &kafka_dir())).unwrap();
    assert!(verified.is_sound(), "{:?}", verified.findings);
}

#[test]
fn damaged_and_lost_indexes_are_rebuilt_from_the_batches() {
    let disk = kafka_disk(|_| false);
    now(open_kafkas(&disk).0.close()).unwrap();
    let names = disk.names(&kafka_dir());
    for name in names.iter().filter(|name| is_txn_index(name)) {
        let path = kafka_dir().join(name);
        let bytes = disk.read(&path).unwrap();
        let tags = path.with_extension("tags");
        for damage in 0..4 {
            let disk = disk.copy();
            match damage {
                0 => disk.remove(&path),
                1 => disk.damage(&path, |bytes| bytes[9] ^= 1),
                2 => disk.damage(&path, |bytes| bytes.truncate(bytes.len() - 34)),
                _ => disk.remove(&tags),
            }
            // Loaded after a clean stop,
            let (log, _) = open_kafkas(&disk);
            check_fetches(&log);
            drop(log);
            // and after a crash.
            disk.remove(&kafka_dir().join("clean-shutdown"));
            let (log, recovered) = open_kafkas(&disk);
            assert!(!recovered.clean);
            check_fetches(&log);
            now(log.close()).unwrap();
            assert_eq!(disk.read(&path).unwrap(), bytes, "{name}, damage {damage}");
            assert_kafkas_indexes(&disk);
        }
    }
}

/// Compares fetches with `read_committed` with Kafka's answers. Each line has the byte limit, the
/// offset, the last stable offset, the high watermark, the last returned offset, and the aborted
/// transactions.
fn check_fetches(log: &Log<MemDisk>) {
    let text = String::from_utf8(fixture_files()[FETCHES].clone()).unwrap();
    let mut with_aborted = 0;
    for line in text.lines() {
        let mut words = line.split_whitespace();
        let mut number = || words.next().unwrap().parse::<i64>().unwrap();
        let (max_bytes, at, stable) = (number(), number(), number());
        let (_high_watermark, last) = (number(), number());
        let kafkas: Vec<(i64, i64)> = words
            .map(|word| {
                let (producer, first) = word.split_once(':').unwrap();
                (producer.parse().unwrap(), first.parse().unwrap())
            })
            .collect();
        let (from, upto) = (Offset(at), NextOffset(stable));
        let plan = log
            .reads()
            .read(from, upto, max_bytes as usize, true)
            .unwrap();
        let aborted = log.reads().aborted_between(from, upto);
        let read = now(plan.run()).unwrap();
        let batches = Batches::new(Bytes::from(read.chunks.concat()));
        assert_eq!(
            batches.last().unwrap().unwrap().header().last_offset().0,
            last
        );
        let ours: Vec<_> = now(aborted.run(&read))
            .unwrap()
            .iter()
            .map(|entry| (entry.producer_id, entry.first_offset))
            .collect();
        // If a read ends inside a segment, Kafka uses the next entry of its offset index as the
        // end. So it also lists some transactions that start after the records.
        let among: Vec<_> = kafkas
            .iter()
            .copied()
            .filter(|(_, first)| *first <= last)
            .collect();
        assert_eq!(ours, among, "{line}");
        if max_bytes == 1 << 20 {
            assert_eq!(ours, kafkas, "{line}");
        }
        with_aborted += usize::from(!ours.is_empty());
    }
    assert!(with_aborted > 200, "{with_aborted}");
}

#[test]
fn fetches_list_the_aborted_transactions_that_kafka_listed() {
    let disk = kafka_disk(is_txn_index);
    let (log, _) = open_kafkas(&disk);
    check_fetches(&log);
    now(log.close()).unwrap();
    let (mut log, recovered) = open_kafkas(&disk);
    assert!(recovered.clean);
    check_fetches(&log);
    log.release_idle();
    check_fetches(&log);
}

/// The last transaction of the Kafka log is still open.
#[test]
fn a_transaction_that_began_under_kafka_is_aborted_under_us() {
    let disk = kafka_disk(|_| false);
    let (log, _) = open_kafkas(&disk);
    now(log.close()).unwrap();
    let (mut log, _) = open_kafkas(&disk);
    let marker = end(1, TransactionResult::Abort);
    let header = BatchHeader::parse(&marker).unwrap();
    log.append(&marker, &header, Offset(164), LeaderEpoch(5), Wall(0))
        .unwrap();
    let found = aborted(&log, 164, 165);
    assert_eq!(
        found,
        [TxnEntry {
            producer_id: 1,
            first_offset: 160,
            last_offset: 164,
            last_stable_offset: 165,
        }]
    );
}

/// The segment with the start of a transaction can be deleted. Kafka's snapshot still has the
/// start.
#[test]
fn a_transaction_that_began_in_a_segment_that_is_gone_keeps_its_start() {
    let disk = kafka_disk(|name| name.starts_with("00000000000000000000."));
    let (log, recovered) = open_kafkas(&disk);
    assert_eq!(recovered.faulty, []);
    assert_eq!(log.log_start_offset(), Offset(21));
    now(log.close()).unwrap();
    assert_kafkas_indexes(&disk);
}

// New records.

fn aborted(log: &Log<MemDisk>, from: i64, upto: i64) -> Vec<TxnEntry> {
    let plan = log.reads().aborted_between(Offset(from), NextOffset(upto));
    now(plan.run(&ReadResult::default())).unwrap()
}

fn end(producer: i64, result: TransactionResult) -> Bytes {
    end_in(0, producer, result)
}

fn end_in(epoch: i16, producer: i64, result: TransactionResult) -> Bytes {
    let marker = EndTransactionMarker {
        result,
        coordinator_epoch: 0,
    };
    let (id, epoch) = (ProducerId(producer), ProducerEpoch(epoch));
    end_transaction_batch(id, epoch, marker, TimestampMs(5))
}

fn data(producer: i64, transactional: bool, size: usize) -> Bytes {
    data_in(0, producer, transactional, size)
}

fn data_in(epoch: i16, producer: i64, transactional: bool, size: usize) -> Bytes {
    let mut builder = BatchBuilder::new(Codec::None)
        .producer(ProducerId(producer), ProducerEpoch(epoch), Sequence(0))
        .transactional(transactional);
    builder.append(TimestampMs(5), None, Some(&vec![7; size]), &[]);
    builder.append(TimestampMs(6), None, Some(b"another"), &[]);
    builder.build()
}

fn config() -> LogConfig {
    LogConfig {
        segment_bytes: 1500,
        index_interval_bytes: 300,
        ..common::config()
    }
}

#[test]
fn many_aborts_close_a_segment() {
    let mut run = Run::new();
    run.log = create(&common::enumerator::empty(), &LogConfig::default());
    let transaction = [data(1, true, 1), end(1, TransactionResult::Abort)];
    for _ in 0..=50_000 {
        assert_eq!(run.log.segments(), 1);
        assert!(transaction.iter().all(|it| run.append(it, None)));
    }
    assert_eq!(run.log.segments(), 2);
}

/// A log, with its batches as they were appended.
struct Run {
    disk: MemDisk,
    log: Log<MemDisk>,
    batches: Vec<BatchHeader>,
    ends: BTreeMap<i64, TransactionResult>,
    /// The epoch of the leader and of all producers.
    epoch: i16,
}

impl Run {
    fn new() -> Run {
        let disk = common::enumerator::empty();
        let log = create(&disk, &config());
        Run {
            disk,
            log,
            batches: Vec::new(),
            ends: BTreeMap::new(),
            epoch: 0,
        }
    }

    fn append(&mut self, batch: &Bytes, end: Option<TransactionResult>) -> bool {
        let header = BatchHeader::parse(batch).unwrap();
        let base = self.log.log_end_offset().position();
        let epoch = LeaderEpoch(i32::from(self.epoch));
        let placed = BatchHeader {
            base_offset: base,
            leader_epoch: epoch,
            ..header
        };
        match self.log.append(batch, &header, base, epoch, Wall(0)) {
            Ok(_) => {}
            Err(AppendError::Full) => return false,
            Err(error) => panic!("{error}"),
        }
        self.batches.push(placed);
        if let Some(end) = end {
            self.ends.insert(base.0, end);
        }
        true
    }

    /// Removes batches that were rolled back or lost.
    fn cut(&mut self) {
        let end = self.log.log_end_offset();
        self.batches.retain(|header| header.next_offset() <= end);
    }

    /// All aborted transactions, found by reading all batches.
    fn walk(&self) -> Vec<TxnEntry> {
        let mut open: Vec<(i64, i64)> = Vec::new();
        let mut out = Vec::new();
        for header in &self.batches {
            let id = header.producer_id.0;
            let at = open.iter().position(|(producer, _)| *producer == id);
            match (header.attributes.is_control(), at) {
                (false, None) if header.attributes.is_transactional() => {
                    open.push((id, header.base_offset.0));
                }
                (true, Some(at)) => {
                    let (_, first_offset) = open.remove(at);
                    let last_offset = header.base_offset.0;
                    if self.ends[&last_offset] == TransactionResult::Abort {
                        out.push(TxnEntry {
                            producer_id: id,
                            first_offset,
                            last_offset,
                            // They are sorted by their first offsets.
                            last_stable_offset: open.first().map_or(last_offset + 1, |o| o.1),
                        });
                    }
                }
                _ => {}
            }
        }
        out
    }

    /// The state of the log, from its first batch on.
    fn rebuild(&self) -> LogState {
        let mut state = LogState::default();
        for header in &self.batches {
            let mut meta = batch_meta::of_header(header);
            if let Some(result) = self.ends.get(&header.base_offset.0)
                && meta.control.is_some()
            {
                let marker = match result {
                    TransactionResult::Commit => Marker::Commit,
                    TransactionResult::Abort => Marker::Abort,
                };
                let coordinator_epoch = 0;
                meta.control = Some(Control::EndTransaction {
                    marker,
                    coordinator_epoch,
                });
            }
            state.apply(Mono(0), header.leader_epoch, header.base_offset, &meta);
        }
        state
    }

    /// The current state must be the same as after a rebuild.
    fn check_state(&self) {
        let (state, rebuilt) = (&self.log.state, self.rebuild());
        assert_eq!(state.epochs, rebuilt.epochs);
        let newest = |state: &LogState| state.producers.newest_rows().collect::<Vec<_>>();
        assert_eq!(newest(state), newest(&rebuilt));
        let open = |state: &LogState| state.producers.open_transactions().collect::<Vec<_>>();
        assert_eq!(open(state), open(&rebuilt));
        // Kafka's snapshots have one timestamp for each producer, so the timestamps of earlier
        // batches can be lost.
        let batches = |state: &LogState| {
            let rows = state.producers.rows();
            let timestamp = TimestampMs(0);
            rows.map(|row| ProducerRow { timestamp, ..row })
                .collect::<Vec<_>>()
        };
        assert_eq!(batches(state), batches(&rebuilt));
    }

    /// The index must agree with the walk for all ranges.
    fn check(&self) {
        let all = self.walk();
        let end = self.log.log_end_offset().0;
        let step = (self.batches.len() / 6).max(1);
        for first in self.batches.iter().step_by(step) {
            let from = first.base_offset.0;
            for upto in [from + 1, from + 5, (from + end) / 2, end] {
                let expected: Vec<_> = all
                    .iter()
                    .copied()
                    .filter(|txn| txn.last_offset >= from && txn.first_offset < upto)
                    .collect();
                assert_eq!(aborted(&self.log, from, upto), expected, "{from} to {upto}");
            }
        }
    }
}

#[derive(Clone, Debug)]
enum Action {
    Data(i64, bool, usize),
    End(i64, bool),
    Job(bool),
    /// A job with this free space, and then enough space again.
    Full(usize),
    ReleaseIdle,
    Checkpoint,
    CheckpointInMemory,
    /// By so many offsets.
    Truncate(i64),
    Stop,
    Kill,
    /// A clean stop, then one of the files with this suffix is deleted.
    Lose(&'static str, usize),
    NewEpoch,
}

fn action() -> impl Strategy<Value = Action> {
    prop_oneof![
        10 => (0..4i64, any::<bool>(), 1..300usize).prop_map(|(p, t, s)| Action::Data(p, t || p < 3, s)),
        6 => (0..4i64, any::<bool>()).prop_map(|(p, abort)| Action::End(p, abort)),
        3 => any::<bool>().prop_map(Action::Job),
        1 => (0..3000usize).prop_map(Action::Full),
        1 => Just(Action::ReleaseIdle),
        3 => Just(Action::Checkpoint),
        4 => Just(Action::CheckpointInMemory),
        2 => (1..5i64).prop_map(Action::Truncate),
        1 => Just(Action::Stop),
        1 => Just(Action::Kill),
        1 => (prop_oneof![Just("txnindex"), Just("tags"), Just("log-state")], Just(0))
            .prop_map(|(what, number)| Action::Lose(what, number)),
        1 => (0..3usize).prop_map(|number| Action::Lose("snapshot", number)),
        1 => Just(Action::NewEpoch),
    ]
}

impl Run {
    fn act(&mut self, action: &Action) {
        match *action {
            Action::Data(producer, transactional, size) => {
                let batch = data_in(self.epoch, producer, transactional, size);
                self.append(&batch, None);
            }
            Action::End(producer, abort) => {
                let result = if abort {
                    TransactionResult::Abort
                } else {
                    TransactionResult::Commit
                };
                self.append(&end_in(self.epoch, producer, result), Some(result));
            }
            Action::Job(sync) => {
                flush(&mut self.log, sync);
            }
            Action::Full(room) => {
                self.disk.set_free(room);
                flush(&mut self.log, true);
                self.disk.set_capacity(None);
                // After a refused append, the next job checks the free space.
                self.append(&data(9, false, 1), None);
                flush(&mut self.log, true);
                assert_eq!(self.log.health(), Health::Online);
                self.cut();
            }
            Action::ReleaseIdle => self.log.release_idle(),
            Action::Checkpoint => self.log.checkpoint(0),
            Action::CheckpointInMemory => self.log.checkpoint_in_memory(self.log.log_end_offset()),
            Action::Truncate(back) => {
                let to = NextOffset((self.log.log_end_offset().0 - back).max(0));
                self.log = now(self.log.take().truncate(to)).unwrap().0;
                self.cut();
            }
            Action::NewEpoch => self.epoch += 1,
            Action::Stop | Action::Lose(..) => {
                let spare = create(&common::enumerator::empty(), &config());
                now(std::mem::replace(&mut self.log, spare).close()).unwrap();
                if let Action::Lose(what, number) = action {
                    let names = self.disk.names(&common::dir());
                    let mut names = names.iter().filter(|name| name.ends_with(what));
                    if let Some(name) = names.nth(*number) {
                        self.disk.remove(&common::dir().join(name));
                    }
                }
                self.log = open(&self.disk, &config()).unwrap().0;
            }
            Action::Kill => {
                self.log = open(&self.disk, &config()).unwrap().0;
                self.cut();
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 96, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn any_history_agrees_with_a_walk(actions in prop::collection::vec(action(), 1..90)) {
        let mut run = Run::new();
        for action in &actions {
            run.act(action);
            run.check();
            run.check_state();
        }
        // The files of a clean stop must be equal to rebuilt ones.
        run.act(&Action::Stop);
        run.disk.remove(&common::dir().join("clean-shutdown"));
        run.act(&Action::Kill);
        run.act(&Action::Stop);
        let index_files = |disk: &MemDisk| -> Vec<_> {
            let names = disk.names(&common::dir()).into_iter();
            names
                .filter(|name| is_txn_index(name))
                .map(|name| disk.read(&common::dir().join(&name)).map(|bytes| (name, bytes)))
                .collect()
        };
        let written = index_files(&run.disk);
        for name in run.disk.names(&common::dir()) {
            if name.ends_with("index") || name.ends_with("tags") || name == "clean-shutdown" {
                run.disk.remove(&common::dir().join(name));
            }
        }
        run.act(&Action::Kill);
        run.check();
        run.act(&Action::Stop);
        prop_assert_eq!(index_files(&run.disk), written);
    }
}

/// The marker may not be committed, so the transaction must still hold back the last stable offset.
#[test]
fn a_checkpoint_remembers_ended_transactions() {
    let mut run = Run::new();
    let (data, end) = (Action::Data(1, true, 10), Action::End(1, true));
    for action in [
        data,
        end,
        Action::Checkpoint,
        Action::Job(true),
        Action::Kill,
    ] {
        run.act(&action);
    }
    assert!(run.disk.read(&common::checkpoints::file()).is_some());
    assert_eq!(
        run.log.state.producers.first_unstable_offset(),
        Some(Offset(0))
    );
}

/// After a power loss at any operation, the index must agree with the remaining log.
#[test]
fn the_index_agrees_after_a_loss_of_power_anywhere() {
    let mut run = Run::new();
    let begun = run.disk.op_count();
    for round in 0..12 {
        run.append(&data(round % 3, true, 200), None);
        run.append(&data(3, false, 100), None);
        if round % 2 == 1 {
            let result = if round % 4 == 1 {
                TransactionResult::Abort
            } else {
                TransactionResult::Commit
            };
            run.append(&end((round * 2) % 3, result), Some(result));
        }
        flush(&mut run.log, round % 3 != 0);
    }
    run.act(&Action::Stop);
    assert!(run.walk().len() >= 2 && run.log.segments() > 2);
    let ops = run.disk.ops();
    let all = run.batches.clone();
    for count in begun..=ops.len() {
        let base = common::enumerator::empty();
        let crash = Crash::new(&base, &ops[..count]);
        for salt in 0..4usize {
            let disk = crash.rebuild(|atom| match salt {
                0 => false,
                1 => true,
                _ => (atom * 7 + salt + count) % 3 > 0,
            });
            let (log, recovered) = open(&disk, &config()).unwrap();
            assert_eq!(recovered.faulty, []);
            run.log = log;
            run.batches.clone_from(&all);
            run.cut();
            run.check();
            run.check_state();
        }
    }
}
