//! The life of a partition in its shard.
//!
//! ```text
//!                      +--- the log is cut, or a full disk dropped appends ---+
//!                      v                                                      |
//! installed ------> Opening ----------------------------------------------> Open
//!                      |                                                      |
//!                      +--- it cannot be opened ---> Offline --- removed ---> Deleting
//! ```
//!
//! Only one operation at a time opens, cuts or deletes the log of a partition.

use env::{BrokerSet, Env, Seen};
use partition::{Condition, Defect};
use storage::Health;
use storage::error::StorageError;
use storage::log::driver::RETRY_MS;
use types::{ErrorCode, Mono, NextOffset, TopicPartition};

use super::timers::Timer;
use super::work::{Job, Work};
use crate::Shard;
use crate::coordinator::questions::Questions;
use crate::coordinator::{self, Coordinator, Event, Question};
use crate::diskless::replica::Pointed;
use crate::message::{Install, Produce};
use crate::partition::Partition;
use crate::partition::open::{self, Mode, OpenLog, Source};
use crate::state::PartitionState;

/// How long a batch waits for a log that is being opened. After a crash this can take minutes, and
/// producers send the batch again.
const OPENING_PATIENCE_MS: i64 = 30_000;

/// How long a new log waits while its disk has no room for it. The disk is checked so often.
const WITHHELD_PAUSE_MS: i64 = 2_000;

pub(crate) enum Slot<E: Env> {
    Opening(Box<Opening>),
    Open(Box<Hosted<E>>),
    /// The log cannot be opened. The reason was logged.
    Offline(Box<Install>, Defect),
    /// The log is being deleted. The partition may have been assigned to this node again meanwhile.
    Deleting(Option<Box<Install>>),
}

pub(crate) struct Opening {
    pub install: Install,
    /// Batches wait in order, each until its deadline. Otherwise, if a producer has sent two, the
    /// first could be refused and the second accepted.
    batches: Vec<(Produce, Mono)>,
    questions: Questions,
    /// After a failed attempt no batches wait, because it can take long.
    pub failures: u32,
    is_under_way: bool,
    /// Whether the summary of the node's start waits for this attempt.
    is_first: bool,
    mode: Mode,
    is_removed: bool,
    condition: Condition,
    before_move: Option<BeforeMove>,
    /// `None` unless the log was open before.
    pointed: Option<Pointed>,
}

/// What the replica knew when its log was closed for a move. The files do not say it.
struct BeforeMove {
    closed_at: Mono,
    written_end: NextOffset,
    high_watermark: NextOffset,
}

impl Opening {
    fn new(install: Install, mode: Mode) -> Box<Opening> {
        Box::new(Opening {
            install,
            batches: Vec::new(),
            questions: Questions::default(),
            failures: 0,
            is_under_way: false,
            is_first: false,
            mode,
            is_removed: false,
            condition: Condition::default(),
            before_move: None,
            pointed: None,
        })
    }

    pub fn start_from_disk<E: Env>(&mut self, work: &mut Work<E>) {
        self.start(work, Source::Disk(self.mode));
    }

    fn start<E: Env>(&mut self, work: &mut Work<E>, source: Source<E>) {
        // A timer from before the log was closed can still exist.
        if !std::mem::replace(&mut self.is_under_way, true) {
            open::open(work, &self.install, source);
        }
    }

    pub fn keep<E: Env>(&mut self, work: &mut Work<E>, produce: Produce) {
        if self.is_removed || self.install.registration.leader != work.node.config.me {
            produce.refuse(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        } else if self.failures > 0 {
            produce.refuse(ErrorCode::KAFKA_STORAGE_ERROR);
        } else {
            let deadline = work
                .node
                .deadline(i64::from(produce.timeout_ms).min(OPENING_PATIENCE_MS));
            work.timers
                .add(deadline, Timer::Partition(produce.partition));
            self.batches.push((produce, deadline));
        }
    }

    pub fn keep_question<E: Env>(&mut self, work: &mut Work<E>, question: Box<dyn Question>) {
        if self.is_removed || self.failures > 0 {
            return question.refuse(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS);
        }
        self.questions.keep(work, self.install.partition, question);
    }

    pub fn refuse_overdue(&mut self, now: Mono) {
        self.questions.refuse_overdue(now);
        for (produce, _) in self.batches.extract_if(.., |(_, at)| *at <= now) {
            produce.refuse(ErrorCode::REQUEST_TIMED_OUT);
        }
    }

    /// Whether a move has kept the log closed for a whole session. Probably a disk hangs.
    pub fn is_stuck_in_move<E: Env>(&self, work: &Work<E>) -> bool {
        let limit_ms =
            || (work.node.config.replication.image().broker_config()).broker_session_timeout_ms;
        (self.before_move.as_ref())
            .is_some_and(|it| work.node.now().mono >= it.closed_at.after_ms(limit_ms()))
    }

    /// Only a sync proves records. A faulty disk can have lost the others without a trace.
    fn continue_after_move<E: Env>(&mut self, log: &mut OpenLog<E>) {
        let Some(before) = &self.before_move else {
            return;
        };
        let (found, registration) = (&mut log.recovered, &self.install.registration);
        found.high_watermark = found.high_watermark.max(Some(before.high_watermark));
        (log.log).set_high_watermark(before.high_watermark.min(found.log_end));
        if found.log_end < before.written_end
            && registration.replicas.len() > 1
            && registration.has_leader()
        {
            self.condition = Condition::of_short_log(registration.leader_epoch);
        }
    }

    fn refuse_all(&mut self, error: ErrorCode) {
        for question in self.questions.take() {
            question.refuse(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS);
        }
        for (produce, _) in self.batches.drain(..) {
            produce.refuse(error);
        }
    }
}

/// An open partition with its coordinator, if any.
pub(crate) struct Hosted<E: Env> {
    pub partition: Partition<E>,
    pub coordinator: Option<Box<dyn Coordinator<E>>>,
    pub questions: Questions,
    /// Whether the coordinator was last told to rest, because the partition may have a new leader.
    pub rests: bool,
}

impl<E: Env> Hosted<E> {
    pub fn tell_coordinator(&mut self, work: &mut Work<E>, event: Event) {
        let Some(coordinator) = &mut self.coordinator else {
            return;
        };
        coordinator.step(&mut self.partition, work, event);
        if !coordinator.is_worth_waiting_for() {
            for question in self.questions.take() {
                self.ask(work, question);
            }
        }
    }

    fn install(&mut self, work: &mut Work<E>, install: Install) {
        self.partition.install(work, install);
        self.tell_coordinator(work, Event::Partition);
    }
}

impl<E: Env> Shard<E> {
    pub(crate) fn install(&mut self, install: Install) {
        self.work.node.env.observe(Seen::Assigned {
            partition: install.partition,
            partition_epoch: install.registration.partition_epoch.0,
            leader: install.registration.leader,
            replicas: install.registration.replication_factor(),
            isr: BrokerSet::of(&install.registration.isr),
            elr: BrokerSet::of(&install.registration.elr),
        });
        if install.registration.replicas.len() > 1 {
            self.check_replicas_later();
        }
        match self.slots.get_mut(&install.partition) {
            Some(Slot::Open(hosted)) => hosted.install(&mut self.work, install),
            Some(Slot::Opening(opening)) => {
                let me = self.work.node.config.me;
                let is_replaced =
                    opening.install.registration.leader == me && install.registration.leader != me;
                if is_replaced {
                    opening.refuse_all(ErrorCode::NOT_LEADER_OR_FOLLOWER);
                }
                (opening.install, opening.is_removed) = (install, false)
            }
            Some(Slot::Offline(known, defect)) => {
                **known = install;
                // The periodic check could miss a short time without a leader.
                let node = &self.work.node;
                let is_only = known.registration.replicas.len() == 1;
                if is_only && node.is_gone(known, *defect) && node.treat_offline(known, *defect) {
                    let install = Install::clone(known);
                    self.replace(install);
                }
            }
            Some(Slot::Deleting(next)) => *next = Some(Box::new(install)),
            None if self.stopped.is_some() => {}
            None => {
                let mode = match install.expects_log {
                    true => Mode::Existing,
                    false => Mode::OrCreate,
                };
                let (partition, mut opening) = (install.partition, Opening::new(install, mode));
                // Logs that come after the message `Recovered` do not count: new topics may never pause.
                opening.is_first = self.recovered.is_none();
                self.work.recovering += usize::from(opening.is_first);
                opening.start_from_disk(&mut self.work);
                self.slots.insert(partition, Slot::Opening(opening));
            }
        }
    }

    /// An attempt to open a log has ended.
    pub(crate) fn opened(
        &mut self,
        partition: TopicPartition,
        result: Result<OpenLog<E>, StorageError>,
    ) {
        let Some(Slot::Opening(mut opening)) = self.slots.remove(&partition) else {
            unreachable!("a slot stays while its log is being opened");
        };
        opening.is_under_way = false;
        self.work.recovering -= usize::from(std::mem::take(&mut opening.is_first));
        let is_passing = |error: &StorageError| {
            error.is_full()
                || error.is_starved()
                || matches!(error, StorageError::Superseded { .. })
        };
        let tries_again = !opening.is_removed && result.as_ref().is_err_and(is_passing);
        if opening.failures > 0 && !tries_again {
            self.open_failures.remove();
        }
        let slot = match result {
            result if opening.is_removed => {
                open::delete(
                    &mut self.work,
                    &opening.install,
                    result.ok().map(|it| it.log),
                );
                Slot::Deleting(None)
            }
            Ok(log) => self.host(*opening, log),
            Err(error) if tries_again => self.open_later(opening, &error),
            Err(error) => {
                if let StorageError::Missing { dir } = &error {
                    self.work.node.log_missing(&opening.install, dir);
                } else {
                    tracing::error!(event = "replica_offline",
                        topic = &*opening.install.topic, partition = partition.partition.0,
                        %error, "a log cannot be opened: the partition is offline");
                }
                self.work.node.env.observe(Seen::WentOffline { partition });
                opening.refuse_all(ErrorCode::KAFKA_STORAGE_ERROR);
                let registration = &opening.install.registration;
                let defect = match error {
                    StorageError::Missing { .. } => Defect::Lost,
                    _ if opening.mode == Mode::OrReplace => Defect::Unusable,
                    _ => Defect::Damaged(registration.leader_epoch),
                };
                self.work.node.treat_offline(&opening.install, defect);
                if self.work.node.is_gone(&opening.install, defect) {
                    self.check_replicas_later();
                }
                Slot::Offline(Box::new(opening.install), defect)
            }
        };
        self.slots.insert(partition, slot);
        self.work.dirty.push(partition);
    }

    fn host(&mut self, mut opening: Opening, mut log: OpenLog<E>) -> Slot<E> {
        opening.continue_after_move(&mut log);
        log.recall_committed(self.work.node.logs.committed.of(opening.install.partition));
        let (work, install) = (&mut self.work, opening.install);
        work.tally += log.tally;
        let mut hosted = Box::new(Hosted {
            rests: false,
            coordinator: coordinator::on_topic(
                &install.topic,
                install.partition,
                log.recovered.fence,
                &work.node.config.ledger,
            ),
            partition: Partition::new(work, &install, log),
            questions: Questions::default(),
        });
        hosted.partition.state.condition = opening.condition;
        hosted.partition.pointed =
            Pointed::opened(opening.pointed, hosted.partition.state.replica.log_end());
        // A directory that has failed meanwhile has told only the logs that were open.
        let dir = work.node.logs.placement().home_of(install.partition);
        if !dir.is_online() {
            hosted.partition.state.driver.reopen();
        }
        hosted.install(work, install);
        for (produce, _) in opening.batches {
            hosted.produce(work, produce);
        }
        for question in opening.questions.take() {
            hosted.ask(work, question);
        }
        Slot::Open(hosted)
    }

    /// The disk is full, or there are no file descriptors.
    fn open_later(&mut self, mut opening: Box<Opening>, error: &StorageError) -> Slot<E> {
        opening.refuse_all(ErrorCode::KAFKA_STORAGE_ERROR);
        let (now, install) = (self.work.node.now().mono, &opening.install);
        (self.open_failures).add(now, opening.failures == 0, install, error);
        // A full disk often has space again soon. A lack of descriptors can last, and each attempt
        // needs some that others could use.
        let pause_ms = if error.is_withheld() {
            WITHHELD_PAUSE_MS
        } else if error.is_full() {
            let dir = self.work.node.logs.placement().home_of(install.partition);
            dir.ran_out.notify_one();
            RETRY_MS
        } else {
            open::pause_ms(opening.failures)
        };
        self.work.open_in(install.partition, pause_ms);
        opening.failures = opening.failures.saturating_add(1);
        Slot::Opening(opening)
    }

    /// Replaces a log that cannot be opened by an empty one, which the leader will fill.
    pub(crate) fn replace(&mut self, install: Install) {
        let (partition, mut opening) = (install.partition, Opening::new(install, Mode::OrReplace));
        opening.start_from_disk(&mut self.work);
        self.slots.insert(partition, Slot::Opening(opening));
    }

    /// Closes, cuts or reopens a log if that is due and none of its operations is running.
    pub(crate) fn close_if_due(&mut self, id: TopicPartition) {
        let is_stopping = self.stopped.is_some();
        let is_due = match self.slots.get(&id) {
            Some(Slot::Open(hosted)) => {
                let PartitionState { driver, cut, .. } = &hosted.partition.state;
                !driver.is_busy() && (is_stopping || cut.is_some() || driver.is_to_be_reopened())
            }
            Some(Slot::Opening(opening)) => is_stopping && !opening.is_under_way,
            Some(Slot::Offline(..)) => is_stopping,
            Some(Slot::Deleting(_)) | None => false,
        };
        if is_due && let Some(Slot::Open(hosted)) = self.slots.remove(&id) {
            self.close(hosted.partition);
        } else if is_due {
            self.is_clean = false;
        }
    }

    fn close(&mut self, mut partition: Partition<E>) {
        let (work, id) = (&mut self.work, partition.state.id);
        let mut opening = Opening::new(partition.stop(work), Mode::Existing);
        opening.pointed = Some(std::mem::take(&mut partition.pointed));
        if partition.state.driver.is_to_be_reopened() {
            let registration = &partition.state.registration;
            let has_followers =
                registration.leader == work.node.config.me && registration.replicas.len() > 1;
            let log = partition.state.driver.log;
            let is_sound = log.health() == Health::Online;
            opening.before_move = (log.health() != Health::Full).then(|| BeforeMove {
                closed_at: work.node.now().mono,
                written_end: partition.state.replica.written_end(),
                high_watermark: partition.state.replica.high_watermark(),
            });
            if has_followers || partition.state.condition.is_short() {
                opening.condition = partition
                    .state
                    .condition
                    .after_dropped_appends(registration.leader_epoch, is_sound);
            }
            if is_sound {
                // The disk was not full. If the log moves, it opens as soon as the move lets it.
                work.open_in(id, 0);
            } else {
                work.open_in(id, RETRY_MS);
            }
        } else if let Some(cut) = partition.state.cut {
            let to = cut.end();
            tracing::info!(
                topic = &*partition.state.topic,
                partition = id.partition.0,
                from = partition.state.replica.log_end().0,
                to = to.0,
                "moving the end of a follower's log"
            );
            work.node.env.observe(Seen::Truncated { partition: id, to });
            let log = Box::new(partition.state.driver.log);
            let source = Source::Cut {
                log,
                cut,
                producers: partition.following.producers,
                keeps_tail: partition.following.keeps_tail,
            };
            opening.start(work, source);
        } else {
            let (log, replica) = (partition.state.driver.log, partition.state.replica);
            let closing = async move { Job::Closed(id, log.close(replica.log_state()).await) };
            return work.jobs.push(Box::pin(closing));
        }
        self.slots.insert(id, Slot::Opening(opening));
        self.work.dirty.push(id);
    }

    /// The topic was deleted, or the partition has moved to other brokers.
    pub(crate) fn delete(&mut self, partition: TopicPartition) {
        let work = &mut self.work;
        work.ahead.remove(&partition);
        match self.slots.remove(&partition) {
            Some(Slot::Open(mut hosted)) => {
                let install = hosted.partition.stop(work);
                open::delete(work, &install, Some(hosted.partition.state.driver.log));
            }
            Some(Slot::Opening(mut opening)) => {
                opening.refuse_all(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
                if opening.is_under_way {
                    opening.is_removed = true;
                    self.slots.insert(partition, Slot::Opening(opening));
                    return;
                }
                if opening.failures > 0 {
                    self.open_failures.remove();
                }
                open::delete(work, &opening.install, None);
            }
            Some(Slot::Offline(install, _)) => open::delete(work, &install, None),
            Some(Slot::Deleting(_)) => {}
            None => return,
        }
        self.slots.insert(partition, Slot::Deleting(None));
    }

    pub(crate) fn deleted(&mut self, partition: TopicPartition) {
        if let Some(Slot::Deleting(Some(install))) = self.slots.remove(&partition) {
            self.install(*install);
        }
    }
}
