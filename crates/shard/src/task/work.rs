//! The state that all partitions of a shard share: timers, fetchers, and jobs to start.

use std::collections::BTreeSet;
use std::sync::Arc;

use env::{Clock, Env};
use flow::reminder::Reminder;
use flow::slice::Slice;
use flow::wait::KeptTimer;
use futures_util::future::BoxFuture;
use storage::Logs;
use storage::error::StorageError;
use storage::log::driver::Done;
use tokio::sync::Semaphore;
use types::TopicPartition;

use super::chores::queue::Maintenance;
use super::timers::{Timer, Timers};
use crate::ShardConfig;
use crate::coordinator::ReadLog;
use crate::flight::ShardRecorder;
use crate::maintain::compaction::Step;
use crate::partition::open::{OPENINGS_MAX, OpenLog};
use crate::partition::recovery::Tally;
use crate::replicate::{Fetched, Fetchers};
use crate::state::Node;
use crate::write::write_rate::WriteRate;

/// A finished operation.
pub(crate) enum Job<E: Env> {
    /// An attempt to open a log has ended.
    Opened(TopicPartition, Box<Result<OpenLog<E>, StorageError>>),
    /// A fetch from a leader has ended.
    Fetched(Box<Fetched<E>>),
    /// A disk operation of a log has ended.
    Log(TopicPartition, Done<E>),
    /// A coordinator's read of its log has ended.
    Replay(TopicPartition, ReadLog),
    /// A compaction pass has a result for its log.
    Compacted(Box<Step<E>>),
    /// A place for a compaction pass may be free.
    CompactionTurn,
    /// A read that looked for damage has ended.
    Checked(TopicPartition, partition::Fence, Option<storage::ReadError>),
    Closed(TopicPartition, Result<(), StorageError>),
    Deleted(TopicPartition, Result<(), StorageError>),
}

/// A running operation.
pub(crate) type JobFuture<E> = BoxFuture<'static, Job<E>>;

/// The shared state.
pub(crate) struct Work<E: Env> {
    pub node: Arc<Node<E>>,
    pub timers: Timers,
    /// The time of coordinators. Each part of a turn ends early when they have used a slice in it.
    pub slice: Slice,
    /// Operations to start at the end of this turn.
    pub jobs: Vec<JobFuture<E>>,
    /// How many disk operations of logs are running.
    pub log_jobs: usize,
    pub fetchers: Fetchers<E>,
    pub(crate) maintenance: Maintenance,
    pub(crate) write_rate: WriteRate,
    /// What recovery has found so far.
    pub tally: Tally,
    /// How many logs and coordinators of the start are not ready yet.
    pub recovering: usize,
    /// Partitions that may need disk operations.
    pub dirty: Vec<TopicPartition>,
    /// All partitions with acknowledged records that readers may not see yet. It can also contain
    /// others.
    pub ahead: BTreeSet<TopicPartition>,
    /// Reused memory for the effects of a step.
    pub effects: Vec<partition::Effect>,
    pub recorder: Option<ShardRecorder>,
    pub overload_warning: Reminder,
    pub cut_off_warning: Reminder,
    /// Limits the logs that are being opened.
    pub openings: Arc<Semaphore>,
    fences: u64,
    sleep: KeptTimer,
}

impl<E: Env> Work<E> {
    pub fn new(env: E, logs: Logs<E::Disk>, config: ShardConfig) -> Work<E> {
        Work {
            node: Arc::new(Node { env, logs, config }),
            timers: Timers::default(),
            slice: Slice::default(),
            jobs: Vec::new(),
            log_jobs: 0,
            fetchers: Fetchers::new(),
            maintenance: Maintenance::default(),
            write_rate: WriteRate::default(),
            tally: Tally::default(),
            recovering: 0,
            dirty: Vec::new(),
            ahead: BTreeSet::new(),
            effects: Vec::new(),
            recorder: None,
            overload_warning: Reminder::default(),
            cut_off_warning: Reminder::default(),
            openings: Arc::new(Semaphore::new(OPENINGS_MAX as usize)),
            fences: 0,
            sleep: KeptTimer::default(),
        }
    }

    /// A new fence for a log that is being opened.
    pub fn next_fence(&mut self) -> partition::Fence {
        self.fences += 1;
        partition::Fence(self.fences)
    }

    /// Opens a log in `ms` milliseconds.
    pub fn open_in(&mut self, partition: TopicPartition, ms: i64) {
        let at = self.node.env.clock().mono().after_ms(ms);
        self.timers.add(at, Timer::Open(partition));
    }

    /// Waits for the next timer.
    pub async fn sleep(&mut self) {
        match self.timers.next() {
            Some(at) => self.sleep.until(self.node.env.clock(), at).await,
            None => std::future::pending().await,
        }
    }
}
