//! The task of one share partition on the leader of its partition.
//!
//! The first fetch starts it, or a visit of the patrol (`visits`). It ends when this node stops leading, after a
//! minute without use, or when a visit is over that nobody else has joined.
//! It waits only for its next event. Reads of the log (`fetches`), writes of state, and dead letters are
//! jobs that run beside each other.

mod fetches;
mod losses;
mod visits;

use std::collections::BTreeMap;
use std::sync::Arc;

use env::{Clock, Either3, Env, Spawner, race, race3, watch};
use flow::wait::pause;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use metadata::Image;
use protocol::Str;
use shard::Isolation;
use share::coordinator::{Read, Write};
use share::partition::{
    Acknowledgements, Effect, InFlight, Input, LogRead, Refusal, Selection, Settings,
    SharePartition,
};
use share::{DeliveryState, Notes, ShareKey, Writer};
use state_machine::Grace;
use storage::log::driver::next_job;
use tokio::sync::{mpsc, oneshot};
use types::{ErrorCode, LeaderEpoch, Mono, NextOffset, Now, Offset, knob};

use self::fetches::{Fetches, ReadDone};
use self::losses::LossLog;
use self::visits::Visits;
use super::dead_letters::{self, Failure};
use super::load::{Loaded, load};
use super::settings::GroupSettings;
use super::{led_here, state};
use crate::share::services::ShareServices;

pub(crate) use self::fetches::Waiter;
pub(crate) use self::visits::Visit;

const IDLE_MS: i64 = 60_000;
const MESSAGES_PER_TURN: usize = 256;
/// The pause before the state is read again.
const RELOAD_MS: i64 = 50;
/// The pause after dead letters could not be written.
const DEAD_LETTERS_RETRY_MS: i64 = 1_000;

/// If it is dropped, this node no longer leads.
pub(crate) type Reply = oneshot::Sender<Result<Report, Refusal>>;

/// What an operator has asked for. Members get an empty one.
#[derive(Default)]
pub(crate) struct Report {
    pub rows: Vec<InFlight>,
    /// Why records cannot go on, one line each.
    pub warnings: Vec<String>,
    /// In a description: the epoch of the state that it is about.
    pub state_epoch: Option<i32>,
}

pub(crate) enum Message {
    Fetch {
        waiter: Waiter,
        /// Whether the partition is new in the session. The group may have been reset before.
        is_first: bool,
    },
    Acknowledge(Str, Acknowledgements, Reply),
    /// The session of this member has ended.
    Left(Str),
    Describe(Reply),
    Release(Selection, Reply),
    Visit(Visit),
}

impl Message {
    /// Answers for a share partition that is not loaded, and so has no acquired records.
    pub fn answer_without_state(self) {
        let _ = match self {
            Message::Acknowledge(.., reply) => reply.send(Err(Refusal::NOT_ACQUIRED)),
            Message::Describe(reply) | Message::Release(_, reply) => {
                reply.send(Ok(Report::default()))
            }
            Message::Fetch { .. } | Message::Left(_) | Message::Visit(_) => Ok(()),
        };
    }
}

enum Done {
    Loaded(Result<Loaded, ErrorCode>),
    Read(ReadDone),
    Expiring(Option<LogRead>),
    Written(Result<(), ErrorCode>),
    DeadLetters(Result<NextOffset, Failure>),
}

struct Task<E: Env> {
    services: Arc<ShareServices<E>>,
    key: ShareKey,
    inbox: mpsc::UnboundedReceiver<Message>,
    images: watch::Receiver<Arc<Image>>,
    leader_epoch: Option<LeaderEpoch>,
    settings: Settings,
    isolation: Isolation,
    /// `None` until the state has been read.
    core: Option<SharePartition>,
    /// The last core, while the state is read again.
    old_core: Option<SharePartition>,
    state_epoch: i32,
    /// This leader, as it was at the load.
    writer: Option<Writer>,
    /// Set until the coordinator has stored a truncation of the state.
    valid_end: Option<Offset>,
    jobs: FuturesUnordered<BoxFuture<'static, Done>>,
    fetches: Fetches,
    /// Whether a member has ever fetched.
    is_fetched: bool,
    visits: Visits,
    losses: LossLog,
    replies: BTreeMap<u64, (Reply, Vec<InFlight>)>,
    tokens: u64,
    last_use: Mono,
    grace: Grace,
    /// The log gets only the first of several equal failures.
    dead_letter_failure: Option<Failure>,
}

pub(super) fn start<E: Env>(
    services: Arc<ShareServices<E>>,
    key: ShareKey,
    inbox: mpsc::UnboundedReceiver<Message>,
) {
    let (spawner, stopping) = (services.env.spawner().clone(), services.stopping.clone());
    let mut task = Task {
        images: services.cluster.image.clone(),
        last_use: services.env.clock().mono(),
        grace: Grace::new(services.env.clock().mono()),
        services,
        key,
        inbox,
        leader_epoch: None,
        settings: Settings::default(),
        isolation: Isolation::Uncommitted,
        core: None,
        old_core: None,
        state_epoch: 0,
        writer: None,
        valid_end: None,
        jobs: FuturesUnordered::new(),
        fetches: Fetches::default(),
        is_fetched: false,
        visits: Visits::default(),
        losses: LossLog::default(),
        replies: BTreeMap::new(),
        tokens: 0,
        dead_letter_failure: None,
    };
    spawner.spawn("share partition", async move {
        race(stopping.wait(), Box::pin(task.run())).await;
        task.log_losses();
    });
}

impl<E: Env> Task<E> {
    async fn run(&mut self) {
        let Err(refusal) = self.serve().await else {
            return;
        };
        self.services.shares.lock().remove(&self.key);
        while let Ok(message) = self.inbox.try_recv() {
            if let Message::Fetch { waiter, .. } = message {
                self.fetches.add(waiter);
            }
        }
        self.fetches.refuse_all(self.key.partition, refusal);
    }

    /// Returns when the task is idle and has left the registry, or with the reason why it must end.
    async fn serve(&mut self) -> Result<(), Refusal> {
        self.follow_metadata()?;
        self.load(0);
        let mut wake_at = Mono(0);
        loop {
            let timer = self.services.env.clock().sleep_until(wake_at);
            let asked = race3(self.fetches.news(), self.inbox.recv(), timer);
            let event = race3(self.images.changed(), next_job(&mut self.jobs), asked).await;
            self.notice_pause();
            match event {
                Either3::First(Ok(())) => self.follow_metadata()?,
                Either3::Third(Either3::Second(None)) => {
                    return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER.into());
                }
                Either3::First(Err(_)) => {
                    self.services.shares.lock().is_stopping = true;
                    return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER.into());
                }
                Either3::Second(done) => self.finish(done)?,
                Either3::Third(Either3::Second(Some(message))) => self.handle(message),
                Either3::Third(Either3::First(()) | Either3::Third(())) => {}
            }
            for _ in 0..knob!("messages of a share partition in a turn": MESSAGES_PER_TURN) {
                match self.inbox.try_recv() {
                    Ok(message) => self.handle(message),
                    Err(_) => break,
                }
            }
            let now = self.now();
            if self.deadline(now).is_some_and(|at| at <= now.mono) {
                self.step(Input::Timer);
            }
            self.follow_visit(now.mono);
            if self.losses.deadline().is_some_and(|at| at <= now.mono) {
                self.log_losses();
            }
            let next_turn = self.start_read(now.mono);
            if self.leave_if_idle(now.mono) {
                return Ok(());
            }
            let next_tick = self.deadline(now).map(|at| self.grace.wake_before(at));
            let others = [
                next_turn,
                next_tick,
                self.visits.end(),
                self.losses.deadline(),
            ]
            .into_iter()
            .flatten();
            wake_at = others.fold(self.last_use.after_ms(IDLE_MS), Ord::min);
        }
    }

    fn notice_pause(&mut self) {
        let now = self.now();
        let deadline = self.deadline(now);
        if let Some(until) = self.grace.awake(now.mono, || deadline)
            && let Some(core) = &mut self.core
        {
            core.hold_locks(until);
        }
    }

    fn handle(&mut self, message: Message) {
        let now = self.now();
        self.last_use = now.mono;
        match (message, &self.core) {
            (Message::Fetch { waiter, is_first }, core) => {
                if let Some(basket) = waiter.basket.upgrade().filter(|_| core.is_none()) {
                    basket.stop_at_min_bytes();
                }
                self.fetches.add(waiter);
                self.is_fetched = true;
                if is_first {
                    self.look_for_reset();
                }
            }
            (Message::Visit(visit), _) => self.begin_visit(visit, now.mono),
            (Message::Left(member), _) => {
                self.fetches.remove(&member);
                self.step(Input::Left(&member));
            }
            (message, None) => message.answer_without_state(),
            (Message::Acknowledge(member, acknowledgements, reply), Some(_)) => {
                let token = self.token(reply, Vec::new());
                self.step(Input::Acknowledge {
                    token,
                    member: &member,
                    acknowledgements: &acknowledgements,
                });
            }
            (Message::Describe(reply), Some(core)) => {
                drop(reply.send(Ok(self.describe(core, now))))
            }
            (Message::Release(selection, reply), Some(core)) => {
                let token = self.token(reply, core.selected(now, &selection));
                let selection = &selection;
                self.step(Input::Release { token, selection });
            }
        }
    }

    /// This also notices a group that was deleted and made again.
    fn look_for_reset(&mut self) {
        match &self.core {
            Some(core) if core.is_at_rest() => self.load(0),
            Some(_) => self.step(Input::Confirm),
            None => {}
        }
    }

    fn finish(&mut self, done: Done) -> Result<(), Refusal> {
        match done {
            Done::Loaded(Ok(loaded)) => self.begin(loaded),
            // Share consumers do not know the first error. Their fetches wait instead.
            Done::Loaded(Err(
                ErrorCode::COORDINATOR_NOT_AVAILABLE | ErrorCode::OFFSET_NOT_AVAILABLE,
            )) => self.load(RELOAD_MS),
            Done::Loaded(Err(ErrorCode::FENCED_LEADER_EPOCH)) => {
                return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER.into());
            }
            Done::Loaded(Err(ErrorCode::INVALID_REQUEST)) => {
                return Err(Refusal {
                    error: ErrorCode::UNKNOWN_SERVER_ERROR,
                    message: "The share group has no state for this partition. Join the group first. If its state was deleted, reset its offsets.",
                });
            }
            Done::Loaded(Err(error)) => return Err(error.into()),
            Done::Read(done) => self.finish_read(done),
            Done::Expiring(read) => self.finish_expiring(read),
            Done::Written(result @ (Ok(()) | Err(ErrorCode::COORDINATOR_NOT_AVAILABLE))) => {
                self.valid_end.take_if(|_| result.is_ok());
                self.step(Input::Written(result));
            }
            // The state was reset or deleted, or another leader has read it.
            Done::Written(Err(error)) => {
                let key = &self.key;
                match error {
                    ErrorCode::FENCED_STATE_EPOCH | ErrorCode::FENCED_LEADER_EPOCH => {
                        tracing::info!(%key, %error, "the state of a share partition is read again");
                    }
                    _ => {
                        tracing::error!(event = "share_state_failed",
                            %key, %error, "the share coordinator refuses a write; all locks end")
                    }
                }
                self.load(RELOAD_MS);
            }
            Done::DeadLetters(result) => {
                let end = *result.as_ref().unwrap_or(&NextOffset(0));
                self.report(result.err());
                self.step(Input::DeadLettersWritten(end));
            }
        }
        Ok(())
    }

    fn begin(&mut self, loaded: Loaded) {
        let (now, settings, state) = (self.now(), self.settings.clone(), loaded.state);
        let mut core = SharePartition::load(
            now,
            settings,
            state.start_offset,
            &state.batches,
            &state.notes,
        );
        let old = self.old_core.take();
        if let Some((start_offset, end)) = loaded.truncated {
            let (image, at) = (self.services.cluster.image(), self.key.partition);
            tracing::warn!(
                event = "share_log_truncated",
                group = &*self.key.group_id,
                topic = image.topic_by_id(at.topic_id).map(|it| &*it.name),
                partition = at.partition.0,
                start_offset = start_offset.0,
                end = end.0,
                "the share group was further than the log now is; it gets all records from `end` on"
            );
        } else if let Some(old) = &old {
            core.keep_inspections(old);
        }
        if let Some(log_start) = loaded.log_start {
            core.begin_at(log_start);
        }
        let has_new_leader = (state.notes.writer).is_some_and(|it| it.epoch < loaded.writer.epoch);
        if has_new_leader && old.is_none() {
            core.restart_backoffs(now.mono);
        }
        (self.core, self.state_epoch) = (Some(core), state.state_epoch);
        (self.writer, self.valid_end) = (Some(loaded.writer), loaded.truncated.map(|it| it.1));
    }

    fn step(&mut self, input: Input<'_>) {
        let (now, mut effects) = (self.now(), Vec::new());
        if let Some(core) = &mut self.core {
            core.step(now, input, &mut effects);
        }
        effects.into_iter().for_each(|it| self.carry_out(it));
    }

    fn carry_out(&mut self, effect: Effect) {
        match effect {
            Effect::Answer(token, result) => {
                let (reply, rows) = self.replies.remove(&token).expect("one answer each");
                let _ = reply.send(result.map(|()| Report {
                    rows,
                    ..Report::default()
                }));
            }
            Effect::Write(write) => {
                let epoch = self.leader_epoch();
                // The epoch can rise while this node goes on leading.
                let writer = self
                    .writer
                    .filter(|it| it.epoch == epoch)
                    .unwrap_or(Writer {
                        epoch,
                        epoch_start: Offset(i64::MAX),
                    });
                let write = Write {
                    key: self.key.clone(),
                    state_epoch: self.state_epoch,
                    leader_epoch: epoch,
                    start_offset: write.start_offset,
                    delivery_complete_count: write.delivery_complete_count,
                    batches: write.batches,
                    notes: Notes {
                        writer: Some(writer),
                        ..write.notes
                    },
                    valid_end: self.valid_end,
                };
                let services = self.services.clone();
                let job =
                    async move { Done::Written(state::ask(&services.coordinators, write).await) };
                self.jobs.push(Box::pin(job));
            }
            Effect::GaveUp(loss) => self.losses.add(loss),
            Effect::WriteDeadLetters(letters) => {
                let (services, key) = (self.services.clone(), self.key.clone());
                let job = async move {
                    let result = dead_letters::write(&services, &key, letters).await;
                    if result.is_err() {
                        pause(&services.env, DEAD_LETTERS_RETRY_MS).await;
                    }
                    Done::DeadLetters(result)
                };
                self.jobs.push(Box::pin(job));
            }
        }
    }

    /// Drops all locks and jobs, and reads the state after a pause. The fetches go on waiting.
    fn load(&mut self, pause_ms: i64) {
        self.old_core = self.core.take().or(self.old_core.take());
        self.replies.clear();
        self.jobs.clear();
        self.fetches.forget_log();
        (self.fetches.is_reading, self.visits.is_reading) = (false, false);
        let (services, key) = (self.services.clone(), self.key.clone());
        let leader_epoch = self.leader_epoch();
        self.jobs.push(Box::pin(async move {
            pause(&services.env, pause_ms).await;
            Done::Loaded(load(&services, Read { key, leader_epoch }).await)
        }));
    }

    fn follow_metadata(&mut self) -> Result<(), ErrorCode> {
        let image = self.images.borrow_and_update().clone();
        let (topic, epoch) = led_here(&image, &self.key.partition)?;
        // If an epoch lies between the two, another node may have led and changed the state.
        let known = self.leader_epoch.replace(epoch);
        if known.is_some_and(|it| epoch.0 > it.0 + 1) {
            return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        }
        let group = GroupSettings {
            image: &image,
            group_id: &self.key.group_id,
        };
        let (settings, isolation) = (group.for_topic(&topic.config), group.isolation());
        if (&settings, isolation) != (&self.settings, self.isolation) {
            (self.settings, self.isolation) = (settings.clone(), isolation);
            self.fetches.forget_log();
            self.step(Input::Configure(settings));
        }
        Ok(())
    }

    fn leave_if_idle(&mut self, now: Mono) -> bool {
        if self.is_fetched && now < self.last_use.after_ms(IDLE_MS) {
            return false;
        }
        self.last_use = now;
        let is_at_rest = self.core.as_ref().is_none_or(SharePartition::is_at_rest);
        if !is_at_rest || self.visits.end().is_some() {
            return false;
        }
        let mut registry = self.services.shares.lock();
        let is_idle = self.fetches.is_empty() && self.inbox.is_empty();
        if is_idle {
            registry.remove(&self.key);
        }
        is_idle
    }

    fn describe(&self, core: &SharePartition, now: Now) -> Report {
        let (rows, mut warnings) = (core.in_flight(now), Vec::new());
        if !core.has_room() {
            let limit = self.settings.unfinished_max;
            warnings.push(format!(
                "the limit of {limit} records in flight is reached (share.partition.max.record.locks), so later records wait"
            ));
        }
        if let Some(first) = core.held().next() {
            let (count, first): (i64, _) =
                (core.held().map(|it| it.end - it.start).sum(), first.start);
            warnings.push(format!(
                "records wait because their delay cannot be read ({count}, the first at offset {first}): run them with `ottla group share release --offsets`, or give the group a dead-letter topic"
            ));
        }
        if let Some(why) = &self.dead_letter_failure
            && rows.iter().any(|it| it.state == DeliveryState::Archiving)
        {
            warnings.push(format!("dead letters cannot be written: {why}"));
        }
        let state_epoch = Some(self.state_epoch);
        Report {
            rows,
            warnings,
            state_epoch,
        }
    }

    fn report(&mut self, failure: Option<Failure>) {
        if let Some(why) = failure
            .as_ref()
            .filter(|_| failure != self.dead_letter_failure)
        {
            let (group, partition) = (&*self.key.group_id, self.key.partition);
            tracing::warn!(event = "dead_letters_waiting",
                group, ?partition, %why, "dead letters cannot be written; their records are kept");
        }
        self.dead_letter_failure = failure;
    }

    fn token(&mut self, reply: Reply, rows: Vec<InFlight>) -> u64 {
        self.tokens += 1;
        self.replies.insert(self.tokens, (reply, rows));
        self.tokens
    }

    fn deadline(&self, now: Now) -> Option<Mono> {
        self.core.as_ref()?.deadline(now)
    }

    fn leader_epoch(&self) -> LeaderEpoch {
        self.leader_epoch.expect("the metadata are read first")
    }

    fn now(&self) -> Now {
        let clock = self.services.env.clock();
        let (mono, wall) = (clock.mono(), clock.wall());
        Now { mono, wall }
    }
}
