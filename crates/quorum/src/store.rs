//! The files of the metadata log.
//!
//! The replica never waits for them. While the log is being cut, later changes wait in a queue.

use std::collections::VecDeque;

use bytes::Bytes;
use env::{Clock, Env, Seen};
use partition::{Cut, EpochCache, Fence, LogState};
use records::BatchHeader;
use storage::Logs;
use storage::error::{AppendError, StorageError};
use storage::log::Log;
use storage::log::driver::{LogDriver, Pace, Place};
use types::{LeaderEpoch, NextOffset, Offset, sometimes};

use super::open::report_opened;
use super::{Job, Jobs, METADATA_PARTITION};

/// The controller refuses requests when this many bytes wait for the disk.
const PENDING_BYTES_MAX: usize = 16 << 20;

pub(crate) enum Change {
    Append(Bytes, Offset, LeaderEpoch),
    Sync(NextOffset),
    Cut(Cut, Fence),
}

pub(crate) struct Store<E: Env> {
    /// `None` while the log is being cut.
    pub driver: Option<LogDriver<E>>,
    queue: VecDeque<Change>,
    /// The epochs and the fence without the changes in the queue.
    epochs: EpochCache,
    fence: Fence,
}

impl<E: Env> Store<E> {
    pub fn new(log: Log<E::Disk>, epochs: EpochCache, fence: Fence) -> Store<E> {
        let mut store = Store {
            driver: None,
            queue: VecDeque::new(),
            epochs: EpochCache::default(),
            fence,
        };
        store.opened(log, epochs);
        store
    }

    pub fn opened(&mut self, log: Log<E::Disk>, epochs: EpochCache) {
        self.driver = Some(LogDriver::new(METADATA_PARTITION, log, self.fence));
        self.epochs = epochs;
    }

    pub fn push(&mut self, change: Change) {
        self.queue.push_back(change);
    }

    /// The log, if it contains exactly what the replica thinks.
    pub fn log(&mut self) -> Option<&mut Log<E::Disk>> {
        let driver = self.driver.as_mut().filter(|_| self.queue.is_empty())?;
        Some(&mut driver.log)
    }

    pub fn has_room(&self) -> bool {
        let has_room =
            |it: &LogDriver<E>| it.is_sound() && it.log.pending_bytes() < PENDING_BYTES_MAX;
        self.driver.as_ref().is_some_and(has_room)
    }

    /// Carries out the changes before the next cut.
    pub fn apply(&mut self, env: &E) -> Result<(), AppendError> {
        let Some(driver) = &mut self.driver else {
            return Ok(());
        };
        while let Some(change) = self.queue.front() {
            match *change {
                Change::Cut(..) => break,
                Change::Sync(upto) => driver.sync(upto),
                Change::Append(ref batch, base_offset, leader_epoch) => {
                    let now = env.clock().wall();
                    let header =
                        BatchHeader::parse(batch).expect("the batch was built or checked here");
                    if driver.log.must_roll(&header, now) {
                        driver.log.roll(&log_state(&self.epochs), now);
                    }
                    let place = Place {
                        base_offset,
                        leader_epoch,
                        fence: self.fence,
                        aborted: None,
                    };
                    let appended = driver.append(env, (batch, &header), place, now);
                    if matches!(appended, Err(AppendError::Full | AppendError::Busy)) {
                        sometimes!(Uncommon: "the metadata log refuses an append");
                        driver.reopen();
                    }
                    appended?;
                    self.epochs.assign(leader_epoch, base_offset);
                }
            }
            self.queue.pop_front();
        }
        Ok(())
    }

    /// Starts the disk operations that are needed. A cut waits for `may_cut`.
    pub fn start(&mut self, env: &E, logs: &Logs<E::Disk>, may_cut: bool, jobs: &mut Jobs<E>) {
        let Some(&Change::Cut(cut, fence)) = self.queue.front() else {
            if let Some(driver) = &mut self.driver {
                let pulse = &logs.placement().dirs()[0].pulse;
                // The metadata log has few batches, so there is little to gather.
                driver.start(Pace::AtOnce, pulse, jobs, Job::Log);
            }
            return;
        };
        if let Some(driver) = self.driver.take_if(|driver| may_cut && !driver.is_busy()) {
            self.queue.pop_front();
            self.fence = fence;
            let (env, logs) = (env.clone(), logs.clone());
            jobs.push(Box::pin(async move {
                Job::Cut(run_cut(cut, &env, &logs, driver.log).await.map(Box::new))
            }));
        }
    }

    /// Writes and syncs everything and marks the log as clean.
    pub async fn close(self) -> Result<(), StorageError> {
        match self.driver {
            Some(driver) => driver.log.close(&log_state(&self.epochs)).await,
            None => Ok(()),
        }
    }
}

pub(crate) async fn run_cut<E: Env>(
    cut: Cut,
    env: &E,
    logs: &Logs<E::Disk>,
    log: Log<E::Disk>,
) -> Result<(Log<E::Disk>, EpochCache), StorageError> {
    let to = match cut {
        Cut::Truncate { to } => to,
        Cut::Restart { at } => at.end_before(),
    };
    env.observe(Seen::Truncated {
        partition: METADATA_PARTITION,
        to,
    });
    if env.buggify("quorum: slow truncation") {
        flow::wait::pause(env, 300).await;
    }
    let now = env.clock().wall();
    let (log, found) = match cut {
        Cut::Truncate { to } => logs.truncate(log, to, now).await?,
        Cut::Restart { at } => logs.restart_at(log, at, Vec::new(), now).await?,
    };
    report_opened(env, &found);
    Ok((log, found.state.epochs))
}

/// The metadata log has no producers.
fn log_state(epochs: &EpochCache) -> LogState {
    LogState {
        epochs: epochs.clone(),
        ..LogState::default()
    }
}
