//! The log of a follower, beside a list of the batches that it must have. The checks at the end of
//! this file run with and without planted bugs.

use bytes::Bytes;
use env::{OpenMode, Wall};
use partition::{LogState, ProducerRow, ProducerState};
use records::{BatchBuilder, BatchHeader, Codec};
use storage::upkeep::compaction::CompactionError;
use storage::{LogConfig, ReadAhead, ReadError, Recovered, format::batch_meta};
use types::{Mono, NextOffset, Offset, ProducerEpoch, ProducerId, Sequence, TimestampMs};

use super::compaction::{Alone, Model, SETTINGS};
use super::enumerator::each_crash;
use super::{Log, MemDisk, config, create, flush, now, open, storage, stored};

pub struct Follower {
    pub disk: MemDisk,
    pub config: LogConfig,
    pub log: Log<MemDisk>,
    pub content: Content,
    pub epoch: i32,
    fetched: u8,
}

#[derive(Clone, Default)]
pub struct Content {
    pub start: Offset,
    /// The batches before `start` that the leader has told of.
    pub producers: Vec<ProducerRow>,
    pub batches: Vec<Bytes>,
}

#[derive(Clone, Copy, Debug)]
pub enum Step {
    /// Appends a batch of two offsets after a gap. With the size 0, it has no records.
    Fetch {
        gap: i64,
        size: usize,
    },
    NewEpoch,
    Job {
        sync: bool,
    },
    CheckpointInMemory,
    Truncate(i64),
    RestartAt(i64),
    /// The same, and the leader sends the producers that this log has.
    RestartWithProducers(i64),
    Stop,
    Kill,
}

pub const FETCH: Step = Step::Fetch { gap: 0, size: 150 };

fn header(batch: &Bytes) -> BatchHeader {
    BatchHeader::parse(batch).unwrap()
}

impl Follower {
    /// Three batches of [`FETCH`] fill a segment.
    pub fn new(mode: OpenMode, steps: &[Step]) -> Follower {
        let config = LogConfig {
            mode,
            segment_bytes: 1200,
            ..config()
        };
        let disk = MemDisk::default();
        let log = create(&disk, &config);
        let content = Content::default();
        let mut follower = Follower {
            disk,
            config,
            log,
            content,
            epoch: 0,
            fetched: 0,
        };
        steps.iter().for_each(|step| follower.run(*step));
        flush(&mut follower.log, true);
        follower
    }

    pub fn run(&mut self, step: Step) {
        match step {
            Step::Fetch { gap, size } => self.fetch(gap, size),
            Step::NewEpoch => self.epoch += 1,
            Step::Job { sync } => {
                assert_eq!(flush(&mut self.log, sync).and_then(|job| job.error), None)
            }
            Step::CheckpointInMemory => self.log.checkpoint_in_memory(self.log.log_end_offset()),
            Step::Truncate(to) => assert_eq!(self.truncate(to).alarms, [""; 0]),
            Step::RestartAt(start) => self.restart_at(Offset(start), Vec::new()),
            Step::RestartWithProducers(start) => {
                self.restart_at(Offset(start), self.log.state.producers.rows().collect())
            }
            Step::Stop => {
                now(self.log.take().close()).unwrap();
                assert!(self.reopen().clean);
            }
            Step::Kill => {
                flush(&mut self.log, false);
                assert_eq!(self.reopen().alarms, [""; 0]);
            }
        }
    }

    fn restart_at(&mut self, start: Offset, mut producers: Vec<ProducerRow>) {
        self.log = now(self.log.take().restart_at(start, producers.clone()))
            .unwrap()
            .0;
        producers.retain(|row| row.last_offset < start);
        self.content = Content {
            start,
            producers,
            batches: Vec::new(),
        };
    }

    fn fetch(&mut self, gap: i64, size: usize) {
        self.fetched += 1;
        let producer = ProducerId(i64::from(self.fetched % 3));
        let sequence = Sequence(i32::from(self.fetched) * 2);
        let mut builder =
            BatchBuilder::new(Codec::None).producer(producer, ProducerEpoch(0), sequence);
        for _ in 0..2 {
            builder.append(TimestampMs(100), None, Some(&vec![self.fetched; size]), &[]);
        }
        let mut batch = builder.build();
        if size == 0 {
            batch = records::filter::emptied(&header(&batch));
        }
        let base = Offset(self.content.end().0 + gap);
        let batch = Bytes::from(stored(&batch, base, self.epoch));
        self.log.append_replicated(&batch).unwrap();
        self.content.batches.push(batch);
    }

    pub fn truncate(&mut self, to: i64) -> Recovered {
        let (log, recovered) = now(self.log.take().truncate(NextOffset(to))).unwrap();
        self.log = log;
        self.content.truncate(to);
        recovered
    }

    pub fn reopen(&mut self) -> Recovered {
        let (log, recovered) = open(&self.disk, &self.config).unwrap();
        self.log = log;
        recovered
    }

    pub fn check(&self) {
        self.content.compare(&self.log).unwrap();
    }

    /// Runs the steps with a sync after each. After any crash, the log must be as it was before the
    /// running step, or as it is after it.
    pub fn crash_during(mut self, steps: &[Step]) {
        let mut history = vec![(self.disk.op_count(), self.content.clone())];
        for step in steps {
            self.run(*step);
            flush(&mut self.log, true);
            self.check();
            history.push((self.disk.op_count(), self.content.clone()));
        }
        let tried = each_crash("follower", &self.disk, history[0].0, |disk, ops| {
            let (log, recovered) = open(disk, &self.config).map_err(|error| error.to_string())?;
            if let Some(alarm) = recovered.alarms.first() {
                return Err(alarm.clone());
            }
            let done = history.iter().rposition(|(at, _)| *at <= ops).unwrap();
            let running = history.get(done + 1).unwrap_or(&history[done]);
            (history[done].1.compare(&log)).or_else(|_| running.1.compare(&log))
        });
        let tried = tried.unwrap();
        assert!(tried.complete * 10 >= tried.points * 7, "{tried:?}");
    }
}

impl Content {
    pub fn end(&self) -> NextOffset {
        let last = self.batches.last();
        last.map_or(self.start.end_before(), |batch| header(batch).next_offset())
    }

    pub fn truncate(&mut self, to: i64) {
        self.batches
            .retain(|batch| header(batch).next_offset().0 <= to);
        self.start = self.start.min(Offset(to));
    }

    /// Compares the range of offsets, the batches, the leader epochs and the producers.
    pub fn compare(&self, log: &Log<MemDisk>) -> Result<(), String> {
        let range = (log.log_start_offset(), log.log_end_offset());
        if range != (self.start, self.end()) {
            return Err(format!(
                "the log has {range:?}, expected the end {}",
                self.end()
            ));
        }
        let (mut state, mut from) = (LogState::default(), self.start);
        state.producers = ProducerState::from_rows(Mono(0), self.producers.clone());
        for batch in &self.batches {
            let header = header(batch);
            // The first of these offsets can be in a gap.
            for offset in [from, header.last_offset()] {
                let read = log.reads().read(offset, self.end(), 1, true);
                let read = read.and_then(|plan| now(plan.run()));
                if read.map_err(|error| error.to_string())?.chunks.concat() != *batch {
                    return Err(format!("a wrong batch at {offset}"));
                }
            }
            let meta = batch_meta::of_header(&header);
            state.apply(Mono(0), header.leader_epoch, header.base_offset, &meta);
            from = header.next_offset().position();
        }
        if state.epochs != log.state.epochs || state.producers.rows().ne(log.state.producers.rows())
        {
            return Err(format!("the state is {:?}, expected {state:?}", log.state));
        }
        Ok(())
    }
}

/// Offsets 0 to 16 in segments at 0, 6 and 12. The second epoch starts at 8.
pub fn three_segments() -> Follower {
    let steps = [&[FETCH; 4][..], &[Step::NewEpoch], &[FETCH; 4]].concat();
    let follower = Follower::new(OpenMode::Buffered, &steps);
    assert_eq!(follower.log.segments(), 3);
    follower
}

pub fn crashes_while_truncating() {
    for to in [14, 12, 9] {
        three_segments().crash_during(&[Step::Truncate(to), Step::NewEpoch, FETCH]);
    }
    let steps = [FETCH, Step::CheckpointInMemory, FETCH, FETCH];
    Follower::new(OpenMode::Buffered, &steps).crash_during(&[Step::Truncate(4), FETCH]);
}

pub fn crashes_while_fetching_gaps() {
    let gap = |size| Step::Fetch { gap: 5, size };
    let follower = Follower::new(OpenMode::Buffered, &[FETCH]);
    follower.crash_during(&[gap(150), gap(0), gap(250)]);
}

pub fn reads_that_race_a_truncation() {
    let mut follower = three_segments();
    // This opens the files, so the later reads do not look for them by name.
    follower.check();
    let plan = |from| {
        follower
            .log
            .reads()
            .read(Offset(from), NextOffset(16), 1, true)
            .unwrap()
    };
    let (plans, ahead) = ([8, 10, 14].map(plan), plan(8));
    for step in [Step::Truncate(8), FETCH, Step::Job { sync: true }] {
        follower.run(step);
    }
    for plan in plans {
        assert_eq!(now(plan.run()), Err(ReadError::Replaced));
    }
    let read = now(ahead.run_ahead(&ReadAhead::new(1 << 20, 500)));
    assert_eq!(read, Err(ReadError::Replaced));
}

/// Thirty batches in several segments, with twenty keys.
fn table() -> Model {
    let config = LogConfig {
        segment_bytes: 1200,
        ..config()
    };
    let mut model = Model::new(config, SETTINGS);
    for key in 0..30 {
        model.write(0, Codec::None, &[(key % 20, Some(200))]);
    }
    model
}

pub fn a_compaction_that_races_a_truncation() {
    let mut model = table();
    let mut pass = model.start(1 << 20).unwrap();
    let replacement = now(pass.next(&Alone)).unwrap().unwrap();
    model.log = now(model.log.take().truncate(NextOffset(20))).unwrap().0;
    assert!(!model.log.maintenance().replace_segments(replacement));
    assert!(matches!(
        now(pass.next(&Alone)),
        Err(CompactionError::Stopped)
    ));
    model.records.split_off(&20);
    model.check().unwrap();
}

pub fn records_after_a_truncation_are_dirty() {
    let mut model = table();
    model.compact(1 << 20).unwrap();
    let (log, _) = now(model.log.take().truncate(NextOffset(15))).unwrap();
    assert_eq!(
        log.compaction()
            .dirt(NextOffset(15), Wall(0), &SETTINGS)
            .from,
        Offset(15)
    );
}

/// The disk loses the new `log-state`, so recovery finds all old records again.
pub fn a_lost_truncation_is_repeated() {
    for step in [Step::Truncate(8), Step::RestartAt(50)] {
        let mut follower = Follower::new(OpenMode::Buffered, &[FETCH; 5]);
        follower.disk.lose_writes(1);
        follower.run(step);
        follower.check();
    }
}
