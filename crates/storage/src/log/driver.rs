//! Writes and syncs one log for its owner.
//!
//! The owner decides what to append, and what must be durable. The driver starts the operations that
//! the log's [schedule](crate::write::schedule) allows, and reports the results as an [`Event`].
//! It never waits: disk operations are futures that
//! the owner runs.
//!
//! One write, one sync and upkeep can run at a time. What arrives meanwhile is done by the next
//! ones. Each has the [`Fence`] of the log when it started. So if the owner has truncated or
//! reopened the log since then, it ignores the result. The owner's [`Pace`] says whether small
//! writes and syncs take turns.
//!
//! | Error | What the driver does |
//! |---|---|
//! | the disk is full, and no appends were rolled back | it tries again every half second |
//! | the disk is full, and appends were rolled back | the log must be opened again |
//! | any other error | the log is not used until the node starts again |

use std::sync::Arc;
use std::task::Poll;

use env::{Clock, Env, Seen};
use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt};
use partition::{AbortedTransaction, Fence};
use records::BatchHeader;
use records::pointer::Pointer;
use tokio::sync::Notify;
use types::{LeaderEpoch, Mono, NextOffset, Offset, TopicPartition, Wall};

use crate::error::AppendError;
use crate::jobs::sync::SyncDone;
use crate::jobs::upkeep::UpkeepDone;
use crate::log::{Appended, Log};
use crate::write::failure::JobError;
use crate::write::job::JobDone;
use crate::write::pulse::{DiskWait, Pulse};
use crate::write::schedule::Health;

pub use crate::write::schedule::Pace;

/// How long to wait after the disk was full.
pub const RETRY_MS: i64 = 500;

/// A finished disk operation. Pass it to [`LogDriver::finish`].
pub enum Done<E: Env> {
    Write(JobDone<E::Disk>),
    Sync(SyncDone<E::Disk>),
    Upkeep(UpkeepDone),
}

/// The next job that ends. Waits if there are no jobs.
pub async fn next_job<T>(jobs: &mut FuturesUnordered<BoxFuture<'_, T>>) -> T {
    std::future::poll_fn(|cx| match jobs.poll_next_unpin(cx) {
        Poll::Ready(Some(job)) => Poll::Ready(job),
        Poll::Ready(None) | Poll::Pending => Poll::Pending,
    })
    .await
}

/// What happened to the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    Written { fence: Fence, upto: NextOffset },
    Synced { fence: Fence, upto: NextOffset },
    LogStartMoved { fence: Fence, to: Offset },
    Failed { fence: Fence, reason: String },
}

/// The position of a batch, as the owner decided it.
pub struct Place {
    pub base_offset: Offset,
    pub leader_epoch: LeaderEpoch,
    pub fence: Fence,
    /// The transaction that the batch aborts.
    pub aborted: Option<AbortedTransaction>,
}

/// The simulator compares batches by the checksums that readers get, also if the log has a pointer.
fn as_read<E: Env>(batch: &[u8], mut appended: Appended) -> Appended {
    if E::SIM
        && let Some(pointer) = Pointer::decode(batch)
    {
        appended.crc = pointer.header.crc;
    }
    appended
}

/// A log with its running operations.
pub struct LogDriver<E: Env> {
    /// For reads, settings and retention. Appends and jobs go through the driver.
    pub log: Log<E::Disk>,
    /// Whether it was read or written since the last [`LogDriver::close_unused_files`].
    pub is_used: bool,
    /// Whether it got a batch since the last [`LogDriver::release_idle`].
    has_grown: bool,
    partition: TopicPartition,
    /// The current fence of the owner.
    fence: Fence,
    /// The fences of the running operations.
    writing: Option<(Fence, DiskWait)>,
    syncing: Option<(Fence, DiskWait)>,
    /// Upkeep may take long. It counts as a wait for the disk only once records wait, too.
    upkeep: Option<(Fence, Option<DiskWait>)>,
    /// Appends were rolled back, so the log must be opened again when no operation is running.
    must_reopen: bool,
    /// What the owner knows: the written end, the durable end and the start.
    told: (NextOffset, NextOffset, Offset),
}

impl<E: Env> LogDriver<E> {
    /// A log that was just opened with `fence`.
    pub fn new(partition: TopicPartition, log: Log<E::Disk>, fence: Fence) -> LogDriver<E> {
        LogDriver {
            told: (log.written_end(), log.durable_end(), log.log_start_offset()),
            log,
            is_used: true,
            has_grown: false,
            partition,
            fence,
            writing: None,
            syncing: None,
            upkeep: None,
            must_reopen: false,
        }
    }

    /// Says whether this replica is outside the ISR, so that no producer waits for its disk.
    pub fn set_catches_up(&self, catches_up: bool) {
        self.log.contents.dir.set_catches_up(catches_up);
    }

    /// Appends a batch. Before the owner decides its position, it must check [`Log::must_roll`].
    ///
    /// # Errors
    /// As for [`Log::append`]. After an append to a full log, the next job checks the free space.
    pub fn append(
        &mut self,
        env: &E,
        (batch, header): (&bytes::Bytes, &BatchHeader),
        place: Place,
        now: Wall,
    ) -> Result<(), AppendError> {
        let Place {
            base_offset,
            leader_epoch,
            fence,
            aborted,
        } = place;
        let appended = (self.log).append(batch, header, base_offset, leader_epoch, aborted, now)?;
        self.appended(env, fence, leader_epoch, as_read::<E>(batch, appended));
        Ok(())
    }

    /// Appends a batch of the leader, which keeps its offset and its epoch.
    ///
    /// # Errors
    /// As for [`Log::append_replicated`].
    pub fn append_replicated(
        &mut self,
        env: &E,
        (batch, header): (&bytes::Bytes, &BatchHeader),
        place: Place,
        now: Wall,
    ) -> Result<(), AppendError> {
        let appended = (self.log).append_replicated(batch, header, place.aborted, now)?;
        let appended = as_read::<E>(batch, appended);
        self.appended(env, place.fence, place.leader_epoch, appended);
        Ok(())
    }

    fn appended(&mut self, env: &E, fence: Fence, leader_epoch: LeaderEpoch, batch: Appended) {
        (self.fence, self.has_grown) = (fence, true);
        env.observe(Seen::Appended {
            partition: self.partition,
            leader_epoch,
            base_offset: batch.base_offset,
            next_offset: batch.next_offset,
            crc: batch.crc,
        });
    }

    /// Syncs everything up to `upto` as soon as possible.
    pub fn sync(&mut self, upto: NextOffset) {
        self.log.schedule.sync_now(upto);
    }

    /// Syncs everything up to `upto` at `at`, or when `bytes_max` bytes are waiting.
    pub fn sync_by(&mut self, upto: NextOffset, at: Mono, bytes_max: u32) {
        self.log.schedule.sync_by(upto, at, bytes_max);
    }

    /// Starts a delayed sync as soon as possible. Returns whether there was one.
    pub fn sync_put_off(&mut self) -> bool {
        let durable = self.log.durable_end();
        self.log.schedule.hurry_sync(durable)
    }

    /// The log must be opened again when no operation is running.
    pub fn reopen(&mut self) {
        self.must_reopen = true;
    }

    pub fn is_busy(&self) -> bool {
        self.writing.is_some() || self.syncing.is_some() || self.upkeep.is_some()
    }

    /// Whether appends will be durable soon, as far as known.
    pub fn is_sound(&self) -> bool {
        self.log.health() == Health::Online && !self.must_reopen
    }

    /// Whether the log must be opened again and no operation is running. No new operation starts
    /// before.
    pub fn is_to_be_reopened(&self) -> bool {
        self.must_reopen && !self.is_busy()
    }

    /// Starts upkeep, a write, and a sync of what is written, if needed. `done` converts their
    /// results for the owner.
    pub fn start<T: 'static>(
        &mut self,
        pace: Pace,
        pulse: &Arc<Pulse>,
        jobs: &mut Vec<BoxFuture<'static, T>>,
        done: impl Fn(Done<E>) -> T + Copy + Send + Sync + 'static,
    ) {
        if self.must_reopen {
            return;
        }
        if let Some(upkeep) = self.log.jobs().start_upkeep() {
            self.upkeep = Some((self.fence, None));
            jobs.push(Box::pin(async move { done(Done::Upkeep(upkeep.await)) }));
        }
        let facts = self.log.jobs().facts();
        if let Some(goal) = self.log.schedule.next_goal(pace, &facts)
            && let Some(job) = self.log.jobs().start_job(goal)
        {
            (self.writing, self.is_used) = (Some((self.fence, pulse.wait())), true);
            jobs.push(Box::pin(async move { done(Done::Write(job.await)) }));
        }
        let awaited = self.log.schedule.awaited_end();
        let (facts, durable) = (self.log.jobs().facts(), self.log.durable_end());
        if self.log.schedule.wants_sync(pace, &facts)
            && let Some(sync) = self.log.jobs().start_sync(awaited > durable)
        {
            self.syncing = Some((self.fence, pulse.wait()));
            jobs.push(Box::pin(async move { done(Done::Sync(sync.await)) }));
        }
        if let Some((_, wait)) = &mut self.upkeep
            && self.writing.is_none()
            && self.syncing.is_none()
            && self.log.pending_bytes() > 0
        {
            wait.get_or_insert_with(|| pulse.wait());
        }
        self.log.jobs().announce_sync(awaited);
    }

    /// Closes the log's files, unless they were used since the last call. Returns the number of
    /// closed files. A file with unsynced records stays open. It is synced now, and can be closed
    /// by the next call.
    pub fn close_unused_files(&mut self) -> usize {
        if std::mem::take(&mut self.is_used) || self.is_busy() {
            return 0;
        }
        self.sync(self.log.written_end());
        self.log.close_files()
    }

    /// Frees memory and files. A log that has grown since the last call keeps what its next write
    /// needs: to open its files again, it would have to sync them.
    pub fn release_idle(&mut self) {
        match std::mem::take(&mut self.has_grown) || self.log.pending_bytes() > 0 {
            true => self.log.release_readers(),
            false => self.log.release_idle(),
        }
    }

    /// Processes a finished operation. Returns the events for the owner, in order. `ran_out` is
    /// notified if the disk is full.
    pub fn finish(&mut self, env: &E, ran_out: &Notify, done: Done<E>) -> Vec<Event> {
        let ((fence, wait), had_room, outcome) = match done {
            Done::Write(done) => {
                let had_room = !done.ran_out_of_room();
                (
                    self.writing.take().unzip(),
                    had_room,
                    self.log.jobs().finish_job(done),
                )
            }
            Done::Sync(done) => {
                let had_room = !done.ran_out_of_room();
                (
                    self.syncing.take().unzip(),
                    had_room,
                    self.log.jobs().finish_sync(done),
                )
            }
            Done::Upkeep(done) => (
                (self.upkeep.take().map(|it| it.0), None),
                true,
                self.log.jobs().finish_upkeep(done),
            ),
        };
        let fence = fence.expect("what ends was begun");
        if let Some(mut wait) = wait {
            wait.is_progress = outcome.durable > self.told.1;
        }
        if !had_room {
            ran_out.notify_one();
        }
        match outcome.error {
            _ if self.must_reopen => return Vec::new(),
            // Everything that was written and synced still counts.
            Some(JobError::Full(_)) if outcome.rolled_back.is_none() => {
                let end = self.log.log_end_offset();
                (self.log.schedule).retry(end, env.clock().mono().after_ms(RETRY_MS));
            }
            Some(error) => {
                self.must_reopen = matches!(error, JobError::Full(_));
                let reason = error.to_string();
                return vec![Event::Failed { fence, reason }];
            }
            None => {}
        }
        let mut events = Vec::new();
        let (written, durable, log_start) = &mut self.told;
        if outcome.written > *written {
            *written = outcome.written;
            let upto = outcome.written;
            events.push(Event::Written { fence, upto });
        }
        if outcome.durable > *durable {
            *durable = outcome.durable;
            let upto = outcome.durable;
            env.observe(Seen::Synced {
                partition: self.partition,
                upto,
            });
            events.push(Event::Synced { fence, upto });
        }
        if outcome.log_start > *log_start {
            *log_start = outcome.log_start;
            let to = outcome.log_start;
            events.push(Event::LogStartMoved { fence, to });
        }
        events
    }

    /// The next time to call [`LogDriver::tick`].
    pub fn deadline(&self) -> Option<Mono> {
        self.log.schedule.deadline()
    }

    /// Runs the timers that are due. Call [`LogDriver::start`] afterwards.
    pub fn tick(&mut self, now: Mono) {
        self.log.schedule.tick(now);
    }
}

impl From<Event> for partition::Input {
    fn from(event: Event) -> partition::Input {
        match event {
            Event::Written { fence, upto } => partition::Input::Written { fence, upto },
            Event::Synced { fence, upto } => partition::Input::Synced { fence, upto },
            Event::LogStartMoved { fence, to } => partition::Input::LogStartMoved { fence, to },
            Event::Failed { fence, reason } => partition::Input::IoFailed { fence, reason },
        }
    }
}
