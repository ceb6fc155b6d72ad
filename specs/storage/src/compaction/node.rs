//! The shipped log, with the calls that a broker makes.

use bytes::Bytes;
use env::{OpenMode, Wall};
use partition::LogState;
use records::{Batch, BatchHeader, Batches};
use storage::upkeep::compaction::{CompactionConfig, CompactionOrder, Pace, Pass, Replacement};
use storage::{Goal, Log, LogConfig, LogIdentity, Recovered, StorageError, format::batch_meta};
use types::{LeaderEpoch, Mono, NextOffset, Offset, PartitionIndex, Uuid};

use super::disk::{MemDisk, now};

const DIR: &str = "/data/table-0";
const NO_FAULTS: &str = "the disk does not fail";

pub(super) struct Node {
    disk: MemDisk,
    pub log: Log<MemDisk>,
    state: LogState,
}

/// A batch as a consumer gets it.
pub(super) struct Fetched {
    pub batch: Batch,
    pub is_listed_as_aborted: bool,
}

impl Node {
    pub fn new(merges: bool) -> Node {
        let identity = LogIdentity {
            cluster_id: None,
            topic_id: Uuid([1; 16]),
            topic: "table".to_owned(),
            partition: PartitionIndex(0),
        };
        let config = LogConfig {
            segment_bytes: if merges { 4096 } else { 100 },
            mode: OpenMode::Buffered,
            preallocate: false,
            ..LogConfig::default()
        };
        let (disk, state) = (MemDisk::default(), LogState::default());
        let log = now(Log::create(
            disk.clone(),
            DIR.into(),
            identity,
            config,
            Wall(0),
        ))
        .expect(NO_FAULTS);
        Node { disk, log, state }
    }

    fn opened(disk: MemDisk, result: Result<(Log<MemDisk>, Recovered), StorageError>) -> Node {
        let (log, Recovered { state, alarms, .. }) = result.expect(NO_FAULTS);
        assert_eq!(alarms, [""; 0], "{NO_FAULTS}");
        Node { disk, log, state }
    }

    pub fn crash(mut self) -> Node {
        self.flush();
        let (identity, config) = (self.log.identity().clone(), self.log.config().clone());
        let opened = Log::open(self.disk.clone(), DIR.into(), identity, config, Wall(0));
        Node::opened(self.disk, now(opened))
    }

    pub fn truncate(self, to: NextOffset) -> Node {
        Node::opened(self.disk, now(self.log.truncate(to, Wall(0))))
    }

    pub fn append(&mut self, batch: &Bytes) {
        self.roll();
        let header = BatchHeader::parse(batch).expect("the model builds valid batches");
        let (base, epoch) = (self.log.log_end_offset().position(), LeaderEpoch(0));
        let meta = batch_meta::of_batch(&header, batch);
        let aborted = self.state.apply(Mono(0), epoch, base, &meta).aborted;
        let appended = self
            .log
            .append(batch, &header, base, epoch, aborted, Wall(0));
        appended.expect(NO_FAULTS);
    }

    pub fn roll(&mut self) {
        if self.log.can_roll() {
            self.log.roll(&self.state, Wall(0));
        }
    }

    fn flush(&mut self) {
        while let Some(job) = self.log.jobs().start_job(Goal::Sync) {
            assert_eq!(
                self.log.jobs().finish_job(now(job)).error,
                None,
                "{NO_FAULTS}"
            );
        }
    }

    pub fn last_stable_offset(&self, high_watermark: NextOffset) -> NextOffset {
        let end = self.log.log_end_offset();
        instant::recover(0, self.state.clone(), end, Some(high_watermark)).last_stable_offset()
    }

    pub fn start_pass(
        &mut self,
        stable: NextOffset,
        time: i64,
        retention: i64,
        is_fully_replicated: bool,
    ) -> Option<Pass<MemDisk>> {
        self.flush();
        self.log
            .compaction()
            .start_compaction(CompactionOrder {
                config: CompactionConfig {
                    dirty_ratio_min: 0.0,
                    lag_ms_min: 0,
                    lag_ms_max: i64::MAX,
                    delete_retention_ms: retention,
                },
                now: Wall(time),
                stable,
                is_fully_replicated,
                producers: self.state.producers.clone(),
                key_bytes_max: 4096,
                key_load: 0.9,
                secret: [1, 2],
                piece_bytes: 4096,
                unpacked_max: 4096,
            })
            .map(Pass::among_replicas)
    }

    pub fn replace(&mut self, replacement: Replacement<MemDisk>) {
        self.log.maintenance().replace_segments(replacement);
        self.flush();
    }

    pub fn finish_pass(&mut self, mut pass: Pass<MemDisk>) {
        while let Some(replacement) = advance(&mut pass) {
            self.replace(replacement);
        }
        self.log
            .maintenance()
            .finish_compaction(Ok(pass.compacted()));
    }

    /// Fetches one batch at a time, until a fetch is empty.
    pub fn fetch_all(&self) -> Vec<Fetched> {
        let (mut at, end) = (Offset(0), self.log.log_end_offset());
        let fetch = || {
            let plan = self.log.reads().read(at, end, 1, true).expect(NO_FAULTS);
            let read = now(plan.run()).expect(NO_FAULTS);
            let aborted =
                now(self.log.reads().aborted_between(at, end).run(&read)).expect(NO_FAULTS);
            let batch = Batches::new(read.chunks.concat().into())
                .next()?
                .expect(NO_FAULTS);
            let offset = batch.header().base_offset.0;
            at = batch.header().next_offset().position();
            let is_listed_as_aborted = aborted
                .iter()
                .any(|it| (it.first_offset..it.last_offset).contains(&offset));
            Some(Fetched {
                batch,
                is_listed_as_aborted,
            })
        };
        std::iter::from_fn(fetch).collect()
    }
}

pub(super) fn advance(pass: &mut Pass<MemDisk>) -> Option<Replacement<MemDisk>> {
    now(pass.next(&Unlimited)).expect(NO_FAULTS)
}

struct Unlimited;

impl Pace for Unlimited {
    async fn allow(&self, _bytes: usize) -> bool {
        true
    }

    async fn offload<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        work()
    }
}
