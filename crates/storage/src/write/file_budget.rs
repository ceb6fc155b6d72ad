//! Limits the open files of all logs of a node.
//!
//! Half of the files are for running jobs, which wait for a *turn*. The other half stays open
//! between jobs and reads. A log that may not keep its files syncs and closes them in each job. That
//! is slower, but never fails.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};

/// How many files a job opens at most.
const FILES_OF_A_JOB: usize = 4;
/// A log keeps the active segment and the claims open.
const FILES_OF_A_WRITER: usize = 2;
/// More jobs at a time would not be faster.
const TURNS_MAX: usize = 1024;

#[derive(Debug)]
pub(crate) struct FileBudget {
    turns: Semaphore,
    writers: Arc<Semaphore>,
    kept_max: usize,
}

impl FileBudget {
    pub(crate) fn new(open_files_max: usize) -> Arc<FileBudget> {
        let kept_max = open_files_max / 2;
        let writers = (kept_max / FILES_OF_A_WRITER).clamp(1, Semaphore::MAX_PERMITS);
        Arc::new(FileBudget {
            turns: Semaphore::new((kept_max / FILES_OF_A_JOB).clamp(1, TURNS_MAX)),
            writers: Arc::new(Semaphore::new(writers)),
            kept_max,
        })
    }

    /// Waits until a job may open files.
    pub(crate) async fn turn(&self) -> SemaphorePermit<'_> {
        self.turns.acquire().await.expect("it is never closed")
    }

    /// A turn, if one is free now.
    pub(crate) fn try_turn(&self) -> Option<SemaphorePermit<'_>> {
        self.turns.try_acquire().ok()
    }

    /// Allows a log to keep the files of its jobs open, until the permit is dropped.
    pub(crate) fn keep_writer(&self) -> Option<OwnedSemaphorePermit> {
        self.writers.clone().try_acquire_owned().ok()
    }

    /// Whether a reader may leave its file open, while the node has `open` files.
    pub(crate) fn may_keep_reader(&self, open: usize) -> bool {
        // Above `kept_max`, unused files are being closed.
        open <= self.kept_max + self.kept_max / 2
    }

    /// How many of `open` files to close, if nobody uses them.
    pub(crate) fn surplus(&self, open: usize) -> usize {
        if open > self.kept_max || self.writers.available_permits() == 0 {
            open.saturating_sub(self.kept_max / 2)
        } else {
            0
        }
    }
}
