//! A log, with the state that its replica keeps.

use std::future::Future;
use std::ops::{Deref, DerefMut};
use std::path::PathBuf;

use bytes::Bytes;
use env::{Disk, Wall};
use partition::{Applied, EpochCache, LogState};
use records::BatchHeader;
use storage::{
    AppendError, Appended, JobDone, JobOutcome, LogConfig, LogIdentity, Recovered, Retained,
    StorageError, SyncDone, format::batch_meta,
};
use types::{LeaderEpoch, Mono, NextOffset, Offset};

use super::{MemDisk, create, storage};

pub struct Log<D: Disk> {
    log: storage::Log<D>,
    pub state: LogState,
    /// The state before the batches that are not written yet.
    unwritten: Vec<(Offset, Applied)>,
}

impl<D: Disk> Log<D> {
    pub fn new(log: storage::Log<D>, state: LogState) -> Log<D> {
        Log {
            log,
            state,
            unwritten: Vec::new(),
        }
    }

    pub async fn create(
        disk: D,
        dir: PathBuf,
        identity: LogIdentity,
        config: LogConfig,
        now: Wall,
    ) -> Result<Log<D>, StorageError> {
        let made = storage::Log::create(disk, dir, identity, config, now).await;
        made.map(|log| Log::new(log, LogState::default()))
    }

    pub async fn open(
        disk: D,
        dir: PathBuf,
        identity: LogIdentity,
        config: LogConfig,
        now: Wall,
    ) -> Result<(Log<D>, Recovered), StorageError> {
        let (log, recovered) = storage::Log::open(disk, dir, identity, config, now).await?;
        Ok((Log::new(log, recovered.state.clone()), recovered))
    }

    pub fn into_inner(self) -> storage::Log<D> {
        self.log
    }

    pub fn epochs(&self) -> &EpochCache {
        &self.state.epochs
    }

    pub fn append(
        &mut self,
        batch: &Bytes,
        header: &BatchHeader,
        base: Offset,
        epoch: LeaderEpoch,
        now: Wall,
    ) -> Result<Appended, AppendError> {
        if self.log.must_roll(header, now) {
            self.log.roll(&self.state, now);
        }
        let meta = batch_meta::of_batch(header, batch);
        let applied = self.state.apply(Mono(0), epoch, base, &meta);
        let appended = (self.log).append(batch, header, base, epoch, applied.aborted, now);
        match &appended {
            Ok(_) => self.unwritten.push((base, applied)),
            Err(_) => self.state.take_back(applied),
        }
        appended
    }

    pub fn append_replicated(&mut self, batch: &Bytes) -> Result<Appended, AppendError> {
        let header = BatchHeader::parse(batch).unwrap();
        if self.log.must_roll(&header, Wall(0)) {
            self.log.roll(&self.state, Wall(0));
        }
        let meta = batch_meta::of_batch(&header, batch);
        let applied = self
            .state
            .apply(Mono(0), header.leader_epoch, header.base_offset, &meta);
        self.unwritten.push((header.base_offset, applied));
        self.log
            .append_replicated(batch, &header, applied.aborted, Wall(0))
    }

    pub async fn truncate(self, to: NextOffset) -> Result<(Log<D>, Recovered), StorageError> {
        let (log, recovered) = self.log.truncate(to, Wall(0)).await?;
        Ok((Log::new(log, recovered.state.clone()), recovered))
    }

    pub async fn restart_at(
        self,
        start: Offset,
        producers: Vec<partition::ProducerRow>,
    ) -> Result<(Log<D>, Recovered), StorageError> {
        let (log, recovered) = self.log.restart_at(start, producers, Wall(0)).await?;
        Ok((Log::new(log, recovered.state.clone()), recovered))
    }

    pub fn finish_job(&mut self, done: JobDone<D>) -> JobOutcome {
        let outcome = self.log.jobs().finish_job(done);
        self.heed(outcome)
    }

    pub fn finish_sync(&mut self, done: SyncDone<D>) -> JobOutcome {
        let outcome = self.log.jobs().finish_sync(done);
        self.heed(outcome)
    }

    fn heed(&mut self, outcome: JobOutcome) -> JobOutcome {
        if let Some(end) = outcome.rolled_back {
            while let Some((_, applied)) = self.unwritten.pop_if(|(base, _)| !base.is_before(end)) {
                self.state.take_back(applied);
            }
        }
        self.unwritten
            .retain(|(base, _)| !base.is_before(outcome.written));
        self.state.epochs.truncate_from_start(outcome.log_start);
        outcome
    }

    pub fn apply_retention(&mut self, now: Wall, high_watermark: NextOffset) -> Retained {
        self.log
            .maintenance()
            .apply_retention(&self.state, high_watermark, now, 0)
    }

    pub fn checkpoint(&mut self, distance: u32) {
        self.log.maintenance().checkpoint(&self.state, distance);
    }

    pub fn checkpoint_in_memory(&mut self, high_watermark: NextOffset) {
        self.log
            .maintenance()
            .checkpoint_in_memory(&self.state, 0, high_watermark);
    }

    pub fn close(self) -> impl Future<Output = Result<(), StorageError>> {
        let Log { log, state, .. } = self;
        async move { log.close(&state).await }
    }
}

impl Log<MemDisk> {
    /// Moves the log out, and leaves an empty one on another disk.
    pub fn take(&mut self) -> Log<MemDisk> {
        std::mem::replace(self, create(&MemDisk::default(), self.config()))
    }
}

impl<D: Disk> Deref for Log<D> {
    type Target = storage::Log<D>;

    fn deref(&self) -> &storage::Log<D> {
        &self.log
    }
}

impl<D: Disk> DerefMut for Log<D> {
    fn deref_mut(&mut self) -> &mut storage::Log<D> {
        &mut self.log
    }
}
