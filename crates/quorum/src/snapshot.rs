//! Decides when to write and delete snapshots of the metadata log.
//!
//! The node keeps two snapshots, and the log from the end of the older one on. If the newest is
//! damaged, the node starts from the other. So the start of the log advances only after a new
//! snapshot is durable, and the oldest snapshot is deleted after that.

use env::{Clock, Env};
use metadata::Image;
use raft::{SnapshotId, VoterHistory};
use records::BatchHeader;
use storage::error::StorageError;
use storage::log::Log;
use types::{Mono, TimestampMs};

use super::checkpoint::{Snapshot, list, load, remove, write};
use super::{Job, Jobs};

/// How long to wait after a snapshot could not be written or deleted.
const REST_MS: i64 = 10_000;

pub(crate) struct Snapshots {
    /// `metadata.log.max.record.bytes.between.snapshots`.
    bytes_max: i64,
    /// `metadata.log.max.snapshot.interval.ms`.
    interval_ms: i64,
    /// The readable snapshots, oldest first.
    kept: Vec<SnapshotId>,
    pub newest: Snapshot,
    /// The size of the batches since the newest snapshot, and the time of the first.
    bytes: i64,
    since: Mono,
    /// The time of the newest record in the image.
    last: TimestampMs,
    /// Whether the metadata can be read only from the newest snapshot. The next record makes another due.
    is_only_copy: bool,
    is_busy: bool,
    /// Set after a failure.
    not_before: Mono,
}

impl Snapshots {
    /// Finds the newest readable snapshot and applies it to `empty`.
    ///
    /// # Errors
    /// The disk fails, or no readable snapshot contains the records before the start of the log.
    pub async fn find<E: Env>(
        env: &E,
        log: &Log<E::Disk>,
        empty: Image,
    ) -> Result<(Snapshots, Image), StorageError> {
        let (disk, dir) = (env.disk(), log.dir());
        let (mut kept, mut damaged) = (list(disk, dir).await?, Vec::new());
        let (mut newest, mut image) = (Snapshot::default(), empty.clone());
        while let Some(id) = kept.last().copied() {
            match load(disk, dir, id, empty.clone()).await {
                Ok(found) => {
                    (newest, image) = found;
                    break;
                }
                Err(error) => {
                    tracing::error!(event = "metadata_damaged",
                        %error, "a snapshot of the metadata log cannot be read: the one before it is taken");
                    kept.pop();
                    // One that the disk refused may be sound.
                    let is_damaged = matches!(error, StorageError::Damaged { .. });
                    damaged.extend(is_damaged.then_some(id));
                }
            }
        }
        let (end, _) = image.position();
        let (start, log_end) = (log.log_start_offset(), log.log_end_offset());
        if end.position() < start {
            let reason = format!(
                "the metadata up to offset {end} can be read from snapshots, and the log from {start} to {log_end}: \
                 what lies between is lost"
            );
            return Err(StorageError::damaged(dir, reason));
        }
        for id in damaged {
            // Delete damaged snapshots. Otherwise one could count as readable later.
            remove(disk, dir, id).await?;
        }
        let is_in_log = start < end.position() && end <= log_end && log.faulty().is_empty();
        let config = empty.broker_config();
        let snapshots = Snapshots {
            bytes_max: config.metadata_log_max_record_bytes_between_snapshots,
            interval_ms: config.metadata_log_max_snapshot_interval_ms,
            kept,
            newest,
            bytes: 0,
            since: Mono(0),
            last: TimestampMs::NONE,
            is_only_copy: end.0 > 0 && !is_in_log,
            is_busy: false,
            not_before: Mono(0),
        };
        Ok((snapshots, image))
    }

    pub fn add(&mut self, snapshot: Snapshot) {
        if let Err(place) = self.kept.binary_search(&snapshot.id) {
            self.kept.insert(place, snapshot.id);
        }
        if snapshot.id > self.newest.id {
            self.newest = snapshot;
        }
    }

    pub fn make_due(&mut self) {
        self.bytes = self.bytes.max(self.bytes_max);
    }

    /// Whether records were applied since the newest snapshot.
    pub fn is_behind(&self) -> bool {
        self.bytes > 0
    }

    /// Makes a snapshot due if so many bytes of records came after the last.
    pub fn make_due_from(&mut self, bytes: i64) {
        if self.bytes >= bytes {
            self.make_due();
        }
    }

    /// More records were applied to the image.
    pub fn applied(&mut self, now: Mono, bytes: usize, last: &BatchHeader) {
        if self.bytes == 0 {
            self.since = now;
        }
        self.bytes = self.bytes.saturating_add(bytes as i64);
        self.last = last.max_timestamp;
        if std::mem::take(&mut self.is_only_copy) {
            self.make_due();
        }
    }

    /// The time of the next snapshot.
    pub fn deadline(&self) -> Option<Mono> {
        if self.bytes == 0 || self.is_busy {
            return None;
        }
        let at = match self.interval_ms {
            _ if self.bytes >= self.bytes_max => Mono(0),
            0 => return None,
            interval_ms => self.since.after_ms(interval_ms),
        };
        Some(at.max(self.not_before))
    }

    /// Starts a snapshot of `image` if one is due, and deletes all but the newest two.
    pub fn start<E: Env>(
        &mut self,
        env: &E,
        log: &mut Log<E::Disk>,
        image: &Image,
        voters: &VoterHistory,
        jobs: &mut Jobs<E>,
    ) {
        if let [.., older, _] = self.kept[..] {
            log.maintenance()
                .delete_records_before(older.end.position());
        }
        self.write_if_due(env, log, image, voters, jobs);
        if !self.is_busy
            && let [superfluous, next, _, ..] = self.kept[..]
            && next.end.position() <= log.log_start_offset()
        {
            self.is_busy = true;
            // If the file stays, the next start finds it.
            self.kept.remove(0);
            let (env, dir) = (env.clone(), log.dir().to_path_buf());
            jobs.push(Box::pin(async move {
                Job::Snapshot(remove(env.disk(), &dir, superfluous).await.map(|()| None))
            }));
        }
    }

    pub fn write_if_due<E: Env>(
        &mut self,
        env: &E,
        log: &Log<E::Disk>,
        image: &Image,
        voters: &VoterHistory,
        jobs: &mut Jobs<E>,
    ) {
        if self.deadline().is_none_or(|at| env.clock().mono() < at) {
            return;
        }
        (self.is_busy, self.bytes) = (true, 0);
        let (env, dir) = (env.clone(), log.dir().to_path_buf());
        let voters = voters.as_of(image.position().0).clone();
        let (image, last) = (image.clone(), self.last);
        jobs.push(Box::pin(async move {
            Job::Snapshot(write(&env, &dir, image, voters, last).await.map(Some))
        }));
    }

    /// A snapshot was written, or (`None`) the oldest was deleted.
    pub fn finish(&mut self, now: Mono, result: Result<Option<Snapshot>, StorageError>) {
        self.is_busy = false;
        match result {
            Ok(Some(made)) => self.add(made),
            Ok(None) => {}
            Err(error) => {
                tracing::warn!(event = "metadata_write_failed",
                    %error, "a snapshot of the metadata log has to wait");
                self.bytes = self.bytes.max(1);
                self.not_before = now.after_ms(REST_MS);
            }
        }
    }
}
