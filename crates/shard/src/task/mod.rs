//! A shard: a task that owns partitions with their logs and coordinators.
//!
//! Everything that changes a partition happens in this task, so there are no locks and no races. A
//! shard never waits for the disk. It starts a disk operation, continues with other work, and
//! passes the result to the replica. Appends that arrive meanwhile are written by the next
//! operation, so one sync serves many producers.
//!
//! A turn of a shard takes finished jobs, then messages, then requests to coordinators, then timers.

mod chores;
mod parked;
mod requests;
pub(crate) mod sample;
pub(crate) mod slots;
pub(crate) mod timers;
pub(crate) mod transactions;
pub(crate) mod work;

use std::collections::BTreeMap;
use std::ops::Bound;

use env::{Clock, Either3, Env, Spawner, race3};
use futures_util::FutureExt;
use futures_util::stream::{FuturesUnordered, StreamExt};
use partition::Defect;
use storage::Logs;
use storage::log::driver::next_job;
use tokio::sync::{mpsc, oneshot};
use types::TopicPartition;

use crate::coordinator::Event;
use crate::coordinator::backlog::Backlog;
use crate::flight::ShardRecorder;
use crate::partition::open::OpenFailures;
use crate::read::tails::Tails;
use crate::{Install, ShardConfig, ShardMessage, Tally};
use chores::compaction::Compactions;
use chores::housekeeping;
use chores::room::RoomSearch;
use parked::Parked;
use slots::Slot;
use timers::{Alarm, Timer};
use work::{Job, JobFuture, Work};

/// How many messages to accept before the next disk operations start.
const MESSAGES_PER_TURN: usize = 256;

/// The longest time between two checks for followers that lag and for replicas with a defect.
const CHECK_REPLICAS_MS: i64 = 1_000;

pub struct Shard<E: Env> {
    mailbox: mpsc::Receiver<ShardMessage<E::Disk>>,
    pub(crate) slots: BTreeMap<TopicPartition, Slot<E>>,
    jobs: FuturesUnordered<JobFuture<E>>,
    pub(crate) work: Work<E>,
    parked: Parked<E::Disk>,
    pub(crate) backlog: Backlog,
    pub(crate) stopped: Option<oneshot::Sender<bool>>,
    /// Whether every log that the stop has reached was closed cleanly.
    is_clean: bool,
    /// Where to report what recovery found, when all recoveries are done.
    recovered: Option<oneshot::Sender<Tally>>,
    pub(crate) open_failures: OpenFailures,
    fetch_alarm: Alarm,
    check_alarm: Alarm,
    /// The last partition that was told to close unused files.
    asked_to_close: Option<TopicPartition>,
    pub(crate) housekeeping: housekeeping::Progress,
    room_search: RoomSearch,
    pub(crate) compactions: Compactions,
    pub(crate) tails: Tails,
}

impl<E: Env> Shard<E> {
    pub fn new(
        env: E,
        logs: Logs<E::Disk>,
        config: ShardConfig,
        mailbox: mpsc::Receiver<ShardMessage<E::Disk>>,
    ) -> Shard<E> {
        let is_small = env.buggify("shard has a small cache");
        Shard {
            tails: Tails::new(if is_small {
                32 << 10
            } else {
                config.cache_bytes
            }),
            mailbox,
            slots: BTreeMap::new(),
            jobs: FuturesUnordered::new(),
            work: Work::new(env, logs, config),
            parked: Parked::default(),
            backlog: Backlog::default(),
            stopped: None,
            is_clean: true,
            recovered: None,
            open_failures: OpenFailures::default(),
            fetch_alarm: Alarm::default(),
            check_alarm: Alarm::default(),
            asked_to_close: None,
            housekeeping: housekeeping::Progress::default(),
            room_search: RoomSearch::default(),
            compactions: Compactions::default(),
        }
    }

    pub fn record_with(&mut self, recorder: Option<ShardRecorder>) {
        self.work.recorder = recorder;
    }

    /// Runs until it is stopped or all senders are dropped.
    pub async fn run(mut self) {
        let first_check = self
            .work
            .node
            .now()
            .mono
            .after_ms(self.work.node.config.retention_check_ms);
        self.work.timers.add(first_check, Timer::Housekeeping);
        self.look_for_dirt_later();
        // Whether the last produce request came together with others.
        let mut is_crowded = false;
        loop {
            // With a backlog, the turn begins at once.
            let began = (!self.backlog.is_empty()).then(|| self.work.node.env.clock().mono());
            let sleep = async {
                if began.is_none() {
                    self.work.sleep().await;
                }
            };
            let mut produces = 0;
            match race3(next_job(&mut self.jobs), self.mailbox.recv(), sleep).await {
                Either3::First(job) => self.finish(job),
                Either3::Second(Some(message)) => {
                    produces += usize::from(matches!(message, ShardMessage::Produce(_)));
                    self.take(message);
                    // On one thread, requests come together only after a yield. So a running
                    // write or sync also counts as a sign of other producers.
                    if produces > 0 && (is_crowded || self.work.log_jobs > 0) {
                        // Other connections add their batches first, and one write serves all.
                        self.work.node.env.spawner().yield_now().await;
                    }
                }
                Either3::Second(None) => return,
                Either3::Third(()) => {}
            }
            while self.work.slice.lasts()
                && let Some(Some(job)) = self.jobs.next().now_or_never()
            {
                self.finish(job);
            }
            let is_short = self.work.node.env.buggify("short turn of a shard");
            for _ in 0..if is_short { 1 } else { MESSAGES_PER_TURN } {
                let Ok(message) = self.mailbox.try_recv() else {
                    break;
                };
                produces += usize::from(matches!(message, ShardMessage::Produce(_)));
                self.take(message);
                if !self.work.slice.lasts() {
                    break;
                }
            }
            if produces > 0 {
                is_crowded = produces > 1;
            }
            self.ask_coordinators(began);
            self.fire_timers();
            self.unpark();
            self.move_log_starts();
            self.trim_tails();
            self.close_unused_files();
            self.start_jobs();
            self.tell_recovered();
            if self.work.slice.end_turn() {
                self.work.node.env.spawner().give_way().await;
            }
            if self.stopped.is_some() && self.jobs.is_empty() && self.slots.is_empty() {
                if let Some(stopped) = self.stopped.take() {
                    // The caller may have gone.
                    let _ = stopped.send(self.is_clean);
                }
                return;
            }
        }
    }

    fn take(&mut self, message: ShardMessage<E::Disk>) {
        if let Some(message) = self.park(message) {
            self.serve(message);
        }
    }

    /// Reports what recovery found, when all logs and coordinators of the start are ready.
    fn tell_recovered(&mut self) {
        if self.work.recovering == 0
            && let Some(reply) = self.recovered.take()
        {
            // The caller may have gone.
            let _ = reply.send(self.work.tally);
        }
    }

    fn finish(&mut self, job: Job<E>) {
        match job {
            Job::Opened(partition, result) => self.opened(partition, *result),
            Job::Fetched(fetched) => {
                let now = self.work.node.now().mono;
                for (partition, asked, data) in self.work.fetchers.finish(now, *fetched) {
                    if let Ok((partition, work)) = self.open_slot(&partition) {
                        partition.fetched(work, asked, data);
                    }
                }
            }
            Job::Log(id, done) => {
                self.work.log_jobs -= 1;
                if let Ok((partition, work)) = self.open_slot(&id) {
                    partition.finish_job(work, done);
                    let bytes = partition.state.driver.log.cached_bytes();
                    self.tails.note(id, bytes);
                }
            }
            Job::Replay(partition, read) => {
                self.work.recovering -= 1;
                if let Some(Slot::Open(hosted)) = self.slots.get_mut(&partition) {
                    hosted.tell_coordinator(&mut self.work, Event::Read(read));
                }
            }
            Job::Checked(partition, fence, error) => {
                if let (Some(error), Some(Slot::Open(hosted))) =
                    (error, self.slots.get_mut(&partition))
                {
                    hosted.partition.read_failed(&mut self.work, fence, &error);
                }
            }
            Job::Compacted(step) => self.compacted(*step),
            Job::CompactionTurn => self.look_for_dirt(),
            Job::Closed(partition, result) => {
                if let Err(error) = result {
                    tracing::error!(event = "unclean_stop",
                        ?partition, %error, "a log could not be closed cleanly");
                    self.is_clean = false;
                }
            }
            Job::Deleted(partition, result) => {
                if let Err(error) = result {
                    tracing::error!(event = "leftover_log",
                        ?partition, %error, "a deleted log could not be removed");
                }
                self.deleted(partition);
            }
        }
    }

    fn fire_timers(&mut self) {
        let now = self.work.node.now();
        while self.work.slice.lasts()
            && let Some(timer) = self.work.timers.due(now.mono)
        {
            match timer {
                Timer::Fetchers => self.fetch_alarm.rang(now.mono),
                Timer::Replicas => {
                    self.check_alarm.rang(now.mono);
                    self.check_replicas();
                }
                Timer::Coordinator(partition) => {
                    if let Some(Slot::Open(hosted)) = self.slots.get_mut(&partition) {
                        hosted.tell_coordinator(&mut self.work, Event::Timer);
                    }
                }
                Timer::Wake => {}
                Timer::Partition(partition) => match self.slots.get_mut(&partition) {
                    Some(Slot::Open(hosted)) => {
                        hosted.questions.refuse_overdue(now.mono);
                        hosted.partition.tick(&mut self.work);
                    }
                    Some(Slot::Opening(opening)) => opening.refuse_overdue(now.mono),
                    _ => {}
                },
                Timer::Open(partition) => {
                    if let Some(Slot::Opening(opening)) = self.slots.get_mut(&partition) {
                        opening.start_from_disk(&mut self.work);
                    }
                }
                Timer::Housekeeping => self.keep_house(),
                Timer::Room => self.search_room(),
                Timer::Maintenance(chore) => self.maintain(chore),
            }
        }
    }

    /// Looks for followers that lag, and for replicas with a defect.
    fn check_replicas(&mut self) {
        let (lag_ms_max, work) = (self.lag_ms_max(), &mut self.work);
        let (mut is_needed, mut to_replace) = (false, Vec::new());
        for (id, slot) in &mut self.slots {
            let registration = match slot {
                Slot::Open(hosted) => {
                    hosted.partition.check_health(work, lag_ms_max);
                    let rests = hosted.partition.state.may_have_successor();
                    if std::mem::replace(&mut hosted.rests, rests) || rests {
                        hosted.tell_coordinator(work, Event::Partition);
                    }
                    &hosted.partition.state.registration
                }
                Slot::Opening(opening) => {
                    if opening.failures > 0 || opening.is_stuck_in_move(work) {
                        work.node
                            .treat(*id, &opening.install.registration, Defect::Unusable);
                    }
                    &opening.install.registration
                }
                Slot::Offline(install, defect) => {
                    is_needed |= work.node.is_gone(install, *defect);
                    if work.node.treat_offline(install, *defect) {
                        to_replace.push(Install::clone(install));
                    }
                    &install.registration
                }
                Slot::Deleting(_) => continue,
            };
            is_needed |= registration.replicas.len() > 1;
        }
        for install in to_replace {
            self.replace(install);
        }
        if is_needed {
            self.check_replicas_later();
        }
    }

    fn check_replicas_later(&mut self) {
        let pause_ms = (self.lag_ms_max() / 2).clamp(10, CHECK_REPLICAS_MS);
        let at = self.work.node.now().mono.after_ms(pause_ms);
        (self.work.timers).set(&mut self.check_alarm, Some(at), Timer::Replicas);
    }

    fn lag_ms_max(&self) -> i64 {
        let image = self.work.node.config.replication.image();
        image.broker_config().replica_lag_time_max_ms
    }

    /// Starts the disk operations and the fetches that are needed since the last turn.
    fn start_jobs(&mut self) {
        self.work.dirty.sort_unstable_by(|a, b| b.cmp(a));
        self.work.dirty.dedup();
        while let Some(partition) = self.work.dirty.pop() {
            self.close_if_due(partition);
            if let Some(Slot::Open(hosted)) = self.slots.get_mut(&partition) {
                hosted.tell_coordinator(&mut self.work, Event::Partition);
                hosted.partition.start_jobs(&mut self.work);
            }
        }
        let Work {
            node,
            fetchers,
            jobs,
            timers,
            ..
        } = &mut self.work;
        // A log closes only when it is idle, and new records could keep it busy.
        if self.stopped.is_none() {
            let next = fetchers.start(&node.env, &node.config.replication, jobs, Job::Fetched);
            timers.set(&mut self.fetch_alarm, next, Timer::Fetchers);
        }
        self.jobs.extend(jobs.drain(..));
    }

    fn trim_tails(&mut self) {
        self.tails.trim(|id, bytes| match self.slots.get_mut(&id) {
            Some(Slot::Open(hosted)) => {
                let log = &mut hosted.partition.state.driver.log;
                log.shrink_cache(bytes);
                log.cached_bytes()
            }
            _ => 0,
        });
    }

    /// If too many files are open, logs close files that they have not used since the last check.
    /// Each log is asked at most twice.
    fn close_unused_files(&mut self) {
        let mut wanted = self.work.node.logs.files_to_close();
        wanted += usize::from(self.work.node.env.buggify("close a file"));
        if wanted == 0 {
            return;
        }
        for _ in 0..2 * self.slots.len() {
            let after = self
                .asked_to_close
                .map_or(Bound::Unbounded, Bound::Excluded);
            let next = self.slots.range_mut((after, Bound::Unbounded)).next();
            self.asked_to_close = next.as_ref().map(|(partition, _)| **partition);
            if let Some((id, Slot::Open(hosted))) = next {
                // There may be something to sync first.
                self.work.dirty.push(*id);
                wanted = wanted.saturating_sub(hosted.partition.state.driver.close_unused_files());
            }
            if wanted == 0 {
                return;
            }
        }
    }

    /// Each log is closed as soon as it has no running operation.
    fn stop(&mut self, reply: oneshot::Sender<bool>) {
        self.stopped = Some(reply);
        self.compactions.leave_queue();
        self.work.dirty.extend(self.slots.keys());
    }
}
