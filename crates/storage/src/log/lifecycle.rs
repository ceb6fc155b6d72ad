//! Creates, opens, truncates and closes a log.
//!
//! A log is closed so that the next start scans nothing.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use env::{Disk, File, SyncKind, Wall};
use partition::{LogState, ProducerRow};
use types::{NextOffset, Offset, sometimes};

use crate::config::LogConfig;
use crate::contents::Contents;
use crate::error::StorageError;
use crate::format::epoch_note::EpochNote;
use crate::format::identity::LogIdentity;
use crate::format::state::{StateFile, Truncation};
use crate::format::{epochs, files, names};
use crate::jobs::write_files::WriteFiles;
use crate::log::Log;
use crate::recovery::expectation::Trust;
use crate::recovery::open::Recovered;
use crate::segment::closed_segments::write_index_files;
use crate::upkeep::Upkeep;
use crate::upkeep::truncation::{Cut, Truncator};
use crate::write::directory::Directory;
use crate::write::journal::Announcer;
use crate::write::schedule::{Health, WriteSchedule};

/// If the disk misplaces the new `log-state`, recovery reads the whole log, and finds the old
/// records. So the result of a truncation is checked. This is the number of tries.
const TRIES: usize = 3;

impl<D: Disk> Log<D> {
    /// Creates the log of a partition in `dir` and makes it durable.
    ///
    /// # Errors
    /// The disk fails, or [`StorageError::Damaged`] if `dir` already has a log.
    pub async fn create(
        disk: D,
        dir: PathBuf,
        identity: LogIdentity,
        config: LogConfig,
        now: Wall,
    ) -> Result<Log<D>, StorageError> {
        let dir = Arc::new(Directory::new(disk, dir, identity));
        Self::create_in(dir, config, now).await
    }

    pub(crate) async fn create_in(
        dir: Arc<Directory<D>>,
        config: LogConfig,
        now: Wall,
    ) -> Result<Log<D>, StorageError> {
        let mut log = Log::empty(dir, config, now);
        log.recovery().create(now).await?;
        Ok(log)
    }

    /// Opens the log of a partition.
    ///
    /// # Errors
    /// The disk fails, or [`StorageError::Identity`] if the directory belongs to another topic.
    /// Nothing is lost, and the call can be repeated.
    pub async fn open(
        disk: D,
        dir: PathBuf,
        identity: LogIdentity,
        config: LogConfig,
        now: Wall,
    ) -> Result<(Log<D>, Recovered), StorageError> {
        let dir = Arc::new(Directory::new(disk, dir, identity));
        Self::open_in(dir, config, now).await
    }

    pub(crate) async fn open_in(
        dir: Arc<Directory<D>>,
        config: LogConfig,
        now: Wall,
    ) -> Result<(Log<D>, Recovered), StorageError> {
        Self::open_with(dir, config, Trust::Proof, now).await
    }

    /// `trust` applies to a log without `log-state`.
    pub(crate) async fn open_with(
        dir: Arc<Directory<D>>,
        config: LogConfig,
        trust: Trust,
        now: Wall,
    ) -> Result<(Log<D>, Recovered), StorageError> {
        let mut log = Log::empty(dir, config, now);
        let recovered = log.recovery().open(trust, now).await?;
        Ok((log, recovered))
    }

    /// An empty log in memory.
    fn empty(dir: Arc<Directory<D>>, config: LogConfig, now: Wall) -> Log<D> {
        Log {
            contents: Contents::empty(dir, config, now),
            upkeep: Upkeep::default(),
            schedule: WriteSchedule::default(),
            write_files: WriteFiles::new(),
            announcer: Announcer::default(),
            epoch_note: EpochNote::default(),
        }
    }

    /// Closes the log. The marker is written last, and only if everything else succeeded. `state`
    /// is the current state of the log.
    ///
    /// # Errors
    /// The disk fails. The log is closed anyway, and the next start recovers it.
    ///
    /// # Panics
    /// If a job, a sync or upkeep is running.
    pub async fn close(mut self, state: &LogState) -> Result<(), StorageError> {
        assert!(
            self.schedule.is_idle(),
            "a log is closed when nothing is under way"
        );
        // Their upkeep removes the marker.
        let writes_indexes = self.maintenance().save_rebuilt_indexes();
        // The files of a clean stop would use up the reserve. Without them, the next start scans the log.
        let has_room = self.contents.dir.has_room_for_files();
        if has_room && (writes_indexes || !self.upkeep.has_clean_marker()) {
            self.upkeep
                .keep_snapshot(&self.contents, self.log_end_offset().0, state);
        }
        // This limits how many logs have open files while all logs are closed.
        let dir = self.contents.dir.clone();
        let _turn = dir.turn().await;
        self.jobs().flush().await?;
        dir.settle().await.map_err(|it| it.at(dir.path()))?;
        let sound = self.health() == Health::Online
            && self.contents.progress.durable() == self.contents.tail.mark();
        if !sound {
            let kind = std::io::ErrorKind::Other;
            return Err(StorageError::io(self.dir())(kind.into()));
        }
        if !has_room {
            return Ok(());
        }
        if self.upkeep.has_clean_marker() {
            // Nothing was written since the last clean stop.
            if self.upkeep.high_watermark != self.upkeep.high_watermark_at_open
                || self.upkeep.aging.has_changed
            {
                self.recovery().write_state(&state.epochs).await?;
            }
            return Ok(());
        }
        let mark = self.contents.tail.mark();
        let path = self.contents.dir.segment_file(mark.segment, names::LOG);
        match self.contents.dir.disk().open(&path, files::WRITE).await {
            Ok(file) => {
                let io = || StorageError::io(&path);
                file.set_len(u64::from(mark.position)).await.map_err(io())?;
                file.sync(SyncKind::All).await.map_err(io())?;
            }
            Err(error) if error.kind() == std::io::ErrorKind::NotFound && mark.position == 0 => {}
            Err(error) => return Err(StorageError::io(&path)(error)),
        }
        let active = self.contents.segments.active();
        let index = active.builder().snapshot();
        write_index_files(&self.contents.dir, mark.segment, mark.chain, &index).await?;
        let epochs = Bytes::from(epochs::encode(&state.epochs));
        (self.contents.dir)
            .replace(names::EPOCH_CHECKPOINT, epochs)
            .await?;
        self.recovery().write_state(&state.epochs).await?;
        let marker = Bytes::from(self.contents.marker().encode());
        (self.contents.dir)
            .replace_durably(names::CLEAN, marker)
            .await
    }

    /// Removes all batches with records at or after `to`, also damaged ones. The log ends before
    /// `to` if that is inside a batch or a gap. If `to` is before the start, the log restarts there.
    ///
    /// The result is like a log that was just opened. Planned reads of files fail with
    /// [`crate::ReadError::Replaced`], and a compaction pass stops.
    ///
    /// # Errors
    /// The disk fails. Open the log again: it is truncated completely or not at all.
    ///
    /// # Panics
    /// If a job, a sync or upkeep is running.
    pub async fn truncate(
        self,
        to: NextOffset,
        now: Wall,
    ) -> Result<(Log<D>, Recovered), StorageError> {
        let dir = self.contents.dir.clone();
        let _turn = dir.turn().await;
        let log = self.match_files(now).await?;
        let written = (log.upkeep.checkpoints)
            .write_checkpoint_before(&log.contents, to)
            .await;
        written.map_err(|it| it.at(log.dir()))?;
        log.cut_until_stored(&Cut::To(to), now).await
    }

    /// Removes all records. The empty log starts at `start`, which can be any offset. It knows only the
    /// batches of `producers` that are before `start`.
    ///
    /// # Errors
    /// As for [`Log::truncate`].
    ///
    /// # Panics
    /// If a job, a sync or upkeep is running.
    pub async fn restart_at(
        self,
        start: Offset,
        mut producers: Vec<ProducerRow>,
        now: Wall,
    ) -> Result<(Log<D>, Recovered), StorageError> {
        assert!(self.schedule.is_idle(), "no job or sync is running");
        let dir = self.contents.dir.clone();
        let _turn = dir.turn().await;
        self.contents.dir_for_reads.outdate();
        producers.retain(|row| row.last_offset < start);
        self.cut_until_stored(&Cut::All { start, producers }, now)
            .await
    }

    async fn cut_until_stored(
        mut self,
        cut: &Cut,
        now: Wall,
    ) -> Result<(Log<D>, Recovered), StorageError> {
        for _ in 0..TRIES {
            let (contents, upkeep) = (&self.contents, &self.upkeep);
            let state = Truncator { contents, upkeep }.state_after(cut).await?;
            if state.truncation == Some(Truncation::End) {
                let last = NextOffset(state.recovery.segment);
                let first = (state.segments.first()).map_or(last, |row| NextOffset(row.base));
                self.upkeep
                    .save_deleted_producers(&self.contents, first, last)
                    .await?;
            }
            let found;
            (self, found) = self.reopen_with(&state, now).await?;
            let end = self.log_end_offset();
            let is_stored = match *cut {
                Cut::To(to) => end <= to,
                Cut::All { start, .. } => {
                    self.log_start_offset() == start && end == start.end_before()
                }
            };
            if is_stored {
                return Ok((self, found));
            }
            sometimes!(Rare: "the disk loses the state of a truncation");
        }
        let why =
            "a truncation has no effect, so the disk does not store what it is given: replace it";
        Err(StorageError::io(self.dir())(io::Error::other(why)))
    }

    /// Ends all reads. Returns a log whose state in memory is the durable state of its files.
    pub(crate) async fn match_files(mut self, now: Wall) -> Result<Log<D>, StorageError> {
        assert!(self.schedule.is_idle(), "no job or sync is running");
        self.contents.dir_for_reads.outdate();
        if self.contents.health != Health::Online {
            sometimes!(Rare: "a log that is full or offline is truncated");
            return Ok(self.reopen(now).await?.0);
        }
        self.jobs().flush().await?;
        (self.contents.dir)
            .settle()
            .await
            .map_err(|it| it.at(self.dir()))?;
        Ok(self)
    }

    async fn reopen_with(
        self,
        state: &StateFile,
        now: Wall,
    ) -> Result<(Log<D>, Recovered), StorageError> {
        (self.contents.dir)
            .settle()
            .await
            .map_err(|it| it.at(self.dir()))?;
        let state = Bytes::from(state.encode());
        self.contents.dir.replace(names::STATE, state).await?;
        self.reopen(now).await
    }

    async fn reopen(self, now: Wall) -> Result<(Log<D>, Recovered), StorageError> {
        let mut config = self.contents.config.clone();
        // The limit held for the first opening. Later leaders have had newer epochs.
        config.leader_epoch_max = None;
        Box::pin(Log::open_in(self.into_directory(), config, now)).await
    }
}
