//! An open partition. It joins the concerns: each has its own state, and says what should happen.
//!
//! Everything that happens is an input of the replica ([`Partition::step`]), which returns effects.
//!
//! | Module | Contents |
//! |---|---|
//! | `writes`, `reads` | requests of clients, and fetches of followers |
//! | `copying` | answers of the leader |
//! | `health` | the periodic check of followers, disks and links |
//! | `upkeep` | retention and expiry |
//! | `open`, `recovery` | open the log, and report what recovery has found |

mod copying;
mod health;
mod reads;
mod upkeep;
mod writes;

pub(crate) mod open;
pub(crate) mod recovery;

use std::sync::Arc;

use bytes::Bytes;
use env::{Env, Seen};
use metadata::TopicConfig;
use partition::{Acks, Condition, Cut, Effect, Gate, Input, Origin, Replica, ReplicaConfig};
use records::BatchHeader;
use storage::error::AppendError;
use storage::log::driver::{Done, Event, LogDriver, Pace, Place};
use storage::write::pulse::Pulse;
use types::{ErrorCode, Mono, knob};

use self::open::{OpenLog, log_config};
use super::message::Install;
use crate::diskless::replica::{Pointed, cut_of_outdated_tail};
use crate::maintain::compaction::Compaction;
use crate::maintain::expiry::Expiry;
use crate::maintain::retention::NextStart;
use crate::maintain::{checkpoints, syncs};
use crate::read::tails::Demand;
use crate::read::waiting::{Consumers, Fetches};
use crate::replicate::following::Following;
use crate::replicate::leading::PastEnds;
use crate::replicate::repair;
use crate::state::{PartitionState, assignment};
use crate::task::timers::{Alarm, Timer};
use crate::task::transactions::Write;
use crate::task::work::{Job, Work};
use crate::tiers::receipts;
use crate::tiers::replica::{contradicted_head, start_anew};
use crate::write::appends::{Appends, append_error};
use crate::write::policy;
use crate::write::producer_claims::ProducerClaims;

/// How long a written batch can wait for its sync if nobody waits for it. Consumers see only
/// durable records, so a waiting consumer starts the sync at once.
const SYNC_DELAY_MS: i64 = 25;

/// The sync also starts when this many bytes wait.
const SYNC_BYTES: u32 = 4 << 20;

/// How often a leader that must start anew looks whether the manifest has arrived.
const MANIFEST_CHECK_MS: i64 = 50;

pub(crate) struct Partition<E: Env> {
    pub state: PartitionState<E>,
    /// Detects a stalled disk in this partition's log directory.
    pulse: Arc<Pulse>,
    alarm: Alarm,
    pub gate: Gate<Write>,
    pub appends: Appends,
    producer_claims: ProducerClaims,
    consumers: Consumers,
    followers: Fetches,
    demand: Demand,
    past_ends: PastEnds,
    pub following: Following,
    pub expiry: Expiry,
    pub next_start: NextStart,
    pub compaction: Compaction,
    /// The replica has been elected, but must start anew. It looks for its manifest again at this time.
    awaits_manifest: Option<Mono>,
    pub pointed: Pointed,
}

impl<E: Env> Partition<E> {
    /// A partition whose log was just opened. It is neither leader nor follower yet.
    pub fn new(work: &Work<E>, install: &Install, mut open: OpenLog<E>) -> Partition<E> {
        // The settings may have changed while the log was being opened.
        open.log
            .set_config(log_config(work, install.partition, &install.config));
        let config = ReplicaConfig {
            me: work.node.config.me,
            partition: install.partition,
            durability: policy::durability(&install.config),
            min_insync_replicas: install.config.min_insync_replicas,
        };
        let fence = open.recovered.fence;
        let replica = Replica::new(config, open.recovered);
        if let Some(observer) = &work.node.config.observer {
            observer.replica_opened(&replica);
        }
        let home = work.node.logs.placement().home_of(install.partition);
        Partition {
            state: PartitionState {
                node: work.node.clone(),
                id: install.partition,
                topic: install.topic.clone(),
                config: install.config.clone(),
                registration: install.registration.clone(),
                replica,
                driver: LogDriver::new(install.partition, open.log, fence),
                cut: None,
                condition: Condition::default(),
            },
            pulse: home.pulse.clone(),
            alarm: Alarm::default(),
            gate: Gate::default(),
            appends: Appends::default(),
            producer_claims: ProducerClaims::new(&work.node),
            consumers: Consumers::default(),
            followers: Fetches::default(),
            demand: Demand::None,
            past_ends: PastEnds::default(),
            following: Following::default(),
            expiry: Expiry::new(work.node.now().mono),
            next_start: NextStart::default(),
            compaction: Compaction::default(),
            awaits_manifest: None,
            pointed: Pointed::default(),
        }
    }

    /// Applies the leader and the settings from the controller.
    pub fn install(&mut self, work: &mut Work<E>, install: Install) {
        if (self.state.replica).takes_settings_first(install.config.min_insync_replicas) {
            self.configure(work, install.config.clone());
        }
        self.state.registration = install.registration;
        self.expire_before(work, self.state.driver.log.expired_end());
        (self.state.condition).follow(|| work.node.membership(&self.state.registration));
        self.take_role(work);
        self.configure(work, install.config);
        self.follow_head_start(work);
        self.review_condition(work);
    }

    fn take_role(&mut self, work: &mut Work<E>) {
        let state = &self.state;
        let role = assignment(&state.registration).role(&state.replica, &state.condition);
        let Some(role) = role.filter(|_| state.cut.is_none()) else {
            return;
        };
        if let Some(cut) = crate::write::copies::cut_of_discarded(&self.state) {
            self.step(work, Input::Stop, None);
            self.state.cut = Some(cut);
            return;
        }
        self.awaits_manifest = None;
        if role.leads && !self.agrees_with_bucket(work) {
            return;
        }
        if role.is_new_epoch {
            self.past_ends = PastEnds::default();
            self.demand = Demand::None;
            self.following.resume();
            // The first fetch from a new leader waits for the start, and producers wait for that fetch.
            self.next_start.move_now(&mut self.state);
            self.wake_fetches();
        }
        if role.leads && role.is_new_epoch && !self.state.replica.is_offline() {
            work.node.env.observe(Seen::BecameLeader {
                partition: self.state.id,
                leader_epoch: self.state.registration.leader_epoch,
                log_end: self.state.replica.log_end(),
            });
        }
        self.step(work, role.input, None);
    }

    /// Returns whether this log can lead. Otherwise it starts anew after the records in the bucket, or loses
    /// a tail whose objects may be gone.
    fn agrees_with_bucket(&mut self, work: &mut Work<E>) -> bool {
        if let Some(head) = contradicted_head(&self.state) {
            self.step(work, Input::Stop, None);
            match start_anew(&self.state, &head) {
                Some((at, producers)) => {
                    self.following.producers = producers;
                    self.state.cut = Some(Cut::Restart { at });
                }
                None => {
                    self.awaits_manifest = Some(work.node.now().mono.after_ms(MANIFEST_CHECK_MS))
                }
            }
        } else if let Some(cut) = cut_of_outdated_tail(&self.state) {
            self.step(work, Input::Stop, None);
            self.state.cut = Some(cut);
        } else {
            return true;
        }
        false
    }

    /// Applies new settings of the topic.
    pub fn configure(&mut self, work: &mut Work<E>, config: Arc<TopicConfig>) {
        if Arc::ptr_eq(&self.state.config, &config) {
            return;
        }
        self.state
            .driver
            .log
            .set_config(log_config(work, self.state.id, &config));
        let input = Input::ConfigChanged {
            durability: policy::durability(&config),
            min_insync_replicas: config.min_insync_replicas,
        };
        self.state.config = config;
        self.step(work, input, None);
    }

    /// Steps the replica and carries out its effects. `batch` is the batch to append.
    pub fn step(
        &mut self,
        work: &mut Work<E>,
        input: Input,
        batch: Option<(&Bytes, &BatchHeader)>,
    ) {
        let now = work.node.now();
        let mut effects = std::mem::take(&mut work.effects);
        // Only a consumer could wait for the sync of such a batch.
        let is_content_with_written = matches!(
            &input,
            Input::Append {
                acks: Acks::None | Acks::Leader,
                ..
            }
        );
        // These arrive for idle partitions, too, and mostly change nothing.
        let is_routine = matches!(
            input,
            Input::FollowerFetched { .. } | Input::CheckFollowers { .. }
        );
        let is_copy = matches!(
            input,
            Input::Replicate { .. }
                | Input::Append {
                    origin: Origin::Link(_),
                    ..
                }
        );
        let is_withheld = batch.is_some_and(|it| self.state.would_use_reserve(Some(it.1)));
        let log = &mut self.state.driver.log;
        let rolls_early =
            || log.can_roll() && log.segments() < 8 && work.node.env.buggify("roll early");
        if !is_withheld
            && batch.is_some_and(|(_, header)| log.must_roll(header, now.wall) || rolls_early())
        {
            log.roll(self.state.replica.log_state(), now.wall);
        }
        let observed = E::SIM.then(|| input.clone());
        match &work.recorder {
            None => self.state.replica.step(now.mono, input, &mut effects),
            Some(it) => it.step(
                &self.state.topic,
                &mut self.state.replica,
                now.mono,
                input,
                &mut effects,
            ),
        }
        if let (Some(input), Some(observer)) = (observed, &work.node.config.observer) {
            observer.replica_stepped(&self.state.replica, &input, &effects);
        }
        self.producer_claims.count(&self.state);
        if !is_routine || !effects.is_empty() {
            work.dirty.push(self.state.id);
        }
        let mut failed = None;
        for effect in effects.drain(..) {
            match effect {
                Effect::Append {
                    token,
                    base_offset,
                    leader_epoch,
                    fence,
                    aborted,
                } => {
                    let batch = batch.expect("an append follows from an append");
                    let place = Place {
                        base_offset,
                        leader_epoch,
                        fence,
                        aborted,
                    };
                    let appended = match is_copy {
                        _ if is_withheld => {
                            self.state.leave_isr_for_disk();
                            Err(AppendError::Full)
                        }
                        true => self.state.driver.append_replicated(
                            &work.node.env,
                            batch,
                            place,
                            now.wall,
                        ),
                        false if is_rarely_busy(&work.node.env, batch.1) => Err(AppendError::Busy),
                        false => self
                            .state
                            .driver
                            .append(&work.node.env, batch, place, now.wall),
                    };
                    if let Err(error) = appended {
                        if error == AppendError::Busy {
                            self.report_overload(work);
                        }
                        failed = Some((token, append_error(&error)));
                        break;
                    }
                    if batch.1.attributes.is_pointer() {
                        self.pointed
                            .note(&self.state, (base_offset, leader_epoch), batch.0);
                    }
                    let is_affordable = work.write_rate.allows(batch.0.len(), now.mono);
                    (self.state.driver.log).serve_late_readers(batch.0.len(), is_affordable);
                    self.followers.wake();
                    // The next fetch must find the batch if it is acknowledged by then.
                    self.consumers.end_rest();
                    syncs::schedule_flush(&mut self.state);
                }
                Effect::Sync { upto, .. } => {
                    if is_content_with_written && self.consumers.is_empty() {
                        let factor = if work.node.env.buggify("unawaited sync is late") {
                            4
                        } else {
                            1
                        };
                        let at = now.mono.after_ms(factor * SYNC_DELAY_MS);
                        self.state.driver.sync_by(
                            upto,
                            at,
                            knob!("bytes that start a sync": SYNC_BYTES, 100..=4_000),
                        );
                    } else {
                        self.state.driver.sync(upto);
                    }
                }
                effect => self.carry_out(work, effect),
            }
        }
        work.effects = effects;
        if let Some((token, error)) = failed {
            self.step(work, Input::AppendFailed { token, error }, None);
        }
    }

    fn carry_out(&mut self, work: &mut Work<E>, effect: Effect) {
        let partition = self.state.id;
        match effect {
            // They depend on the input, so `step` has carried them out.
            Effect::Append { .. } | Effect::Sync { .. } => {}
            Effect::MoveLogStart { to, .. } => self.move_start_in_turn(work, to),
            Effect::HighWatermarkMoved {
                high_watermark,
                last_stable_offset,
            } => {
                work.node.env.observe(Seen::HighWatermark {
                    partition,
                    high_watermark,
                });
                self.state.driver.log.set_high_watermark(high_watermark);
                self.consumers.high_watermark_moved(last_stable_offset);
                receipts::note_commit(&self.state);
                if work.node.config.followers_serve {
                    self.followers.wake();
                }
            }
            Effect::LogStartMoved { to, by_request } => {
                work.node.env.observe(Seen::LogStart {
                    partition,
                    log_start: to,
                    by_request,
                });
                self.followers.wake();
                self.consumers.end_rest();
            }
            Effect::Appended { token, result } => {
                if self.appends.appended(&self.state, token, result) {
                    work.ahead.insert(partition);
                }
            }
            Effect::Deleted { token, result } => self.appends.deleted(token, result),
            Effect::ChangeIsr(change) => work
                .node
                .config
                .replication
                .isr_changes
                .add(partition, change),
            Effect::Cut(cut) => self.state.cut = Some(cut),
            Effect::WentOffline { reason } => {
                tracing::error!(event = "replica_offline",
                    topic = &*self.state.topic, partition = partition.partition.0,
                    %reason, "a partition went offline");
                work.node.env.observe(Seen::WentOffline { partition });
                self.wake_fetches();
                self.review_condition(work);
            }
        }
    }

    fn wake_fetches(&mut self) {
        self.consumers.wake();
        self.followers.wake();
    }

    /// Starts the disk operations and the fetch that are needed.
    pub fn start_jobs(&mut self, work: &mut Work<E>) {
        let id = self.state.id;
        if self.state.cut.is_none() {
            let pace = match self.state.replica.is_write_awaited()
                || work.node.env.buggify("log does not gather")
            {
                true => Pace::AtOnce,
                false => Pace::Gathered,
            };
            let before = work.jobs.len();
            (self.state.driver).start(pace, &self.pulse, &mut work.jobs, move |done| {
                Job::Log(id, done)
            });
            work.log_jobs += work.jobs.len() - before;
        }
        self.following
            .update_fetcher(&mut self.state, &mut work.fetchers);
        let deadlines = [
            self.state.driver.deadline(),
            self.appends.requests.next_check,
            self.following.deadline(),
            self.awaits_manifest,
        ];
        let deadline = deadlines.into_iter().flatten().min();
        (work.timers).set(&mut self.alarm, deadline, Timer::Partition(id));
    }

    /// A disk operation has ended.
    pub fn finish_job(&mut self, work: &mut Work<E>, done: Done<E>) {
        let ran_out = &work.node.logs.placement().home_of(self.state.id).ran_out;
        for event in self.state.driver.finish(&work.node.env, ran_out, done) {
            let moves_start = matches!(event, Event::LogStartMoved { .. });
            self.step(work, event.into(), None);
            if moves_start && let Some(input) = repair::hidden_transactions(&self.state) {
                self.step(work, input, None);
            }
        }
        self.appends.release_written(&self.state);
        if self.demand == Demand::None {
            self.state.driver.log.jobs().drop_cache();
        }
        checkpoints::write_if_far(&mut self.state);
        work.dirty.push(self.state.id);
    }

    /// The partition's timer has fired.
    pub fn tick(&mut self, work: &mut Work<E>) {
        let now = work.node.now().mono;
        self.alarm.rang(now);
        self.state.driver.tick(now);
        self.following.tick(now);
        if self.awaits_manifest.take_if(|at| *at <= now).is_some() {
            self.take_role(work);
        }
        self.time_out_requests(work, now);
    }

    /// Ends the requests whose deadline is not after `until`.
    fn time_out_requests(&mut self, work: &mut Work<E>, until: Mono) {
        for token in self.appends.requests.overdue(until) {
            self.step(work, Input::TimedOut { token }, None);
        }
        work.dirty.push(self.state.id);
    }

    /// Answers all who wait, and stops fetching. Returns what is needed to open the partition again.
    pub fn stop(&mut self, work: &mut Work<E>) -> Install {
        self.step(work, Input::Stop, None);
        for write in self.gate.close() {
            write.refuse(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        }
        self.following
            .update_fetcher(&mut self.state, &mut work.fetchers);
        self.wake_fetches();
        Install {
            partition: self.state.id,
            topic: self.state.topic.clone(),
            expects_log: false,
            // The log has its directory.
            working_dirs: 0,
            registration: self.state.registration.clone(),
            config: self.state.config.clone(),
        }
    }
}

/// The simulator writes too little to fill a log's buffer, so it refuses some batches of producers.
fn is_rarely_busy<E: Env>(env: &E, header: &BatchHeader) -> bool {
    header.base_sequence.0 > 0 && env.buggify("log is busy")
}
