//! A consumer that is a member of a group.
//!
//! [`GroupConsumer::poll`] returns changes of the assignment as values ([`Polled`]). `Revoked`
//! partitions belong to the member until the next poll, so it can commit their offsets. `Lost`
//! partitions no longer belong to it. This is the same for both [protocols](GroupProtocol).
//!
//! A poll does not wait for other members. Only requests for offsets, metadata and coordinators can
//! make a poll longer than requested. They go on if the poll is cancelled, and the next poll takes their results.

use std::collections::{BTreeSet, VecDeque};
use std::pin::Pin;
use std::time::Duration;

use env::{Clock, Either, Env, race};
use protocol::{JoinGroupResponse, Str, SyncGroupResponse};
use types::{ErrorCode, Mono};

use crate::errands::{Errand, Errands};
use crate::metrics::GroupMetrics;
use crate::options::TimeLimit;
use crate::producer::AbortSignal;
use crate::{
    ClientOptions, Consumer, ConsumerOptions, ConsumerRecord, CoordinatorKind, Error, Result,
    TopicPartition,
};

pub mod admin;
mod commits;
mod offsets;
mod options;
mod positions;
mod progress;
pub mod share_admin;
mod steps;
pub mod streams;
mod subscription;
pub(crate) mod topic_ids;

// The consumer protocol.
mod reconcile;
mod session;

// The classic protocol.
pub mod assignor;
mod classic;
mod heartbeat;
mod last_poll;
mod protocol_data;

pub use assignor::Assignor;
pub use offsets::{CommittedOffset, GroupMetadata};
pub use options::{GroupOptions, GroupProtocol};
pub use progress::Progress;
pub use subscription::{Batch, RebalanceListener, Subscription};

use classic::Classic;
use commits::forgive_deletion;
use heartbeat::Heartbeat;
use last_poll::LastPoll;
use positions::Tracked;
use session::{Interest, Session};
use steps::Step;

/// The result of a poll.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Polled {
    /// Records. Empty if there were none in time.
    Records(Vec<ConsumerRecord>),
    /// These partitions were added to the assignment.
    Assigned(Vec<TopicPartition>),
    /// The member gives up these partitions with the next poll. Commit their offsets now.
    Revoked(Vec<TopicPartition>),
    /// Other members already have these partitions. Their offsets can no longer be committed.
    Lost(Vec<TopicPartition>),
}

/// The number of tries before a warning: about five seconds. A new coordinator has to load first.
const QUIET_TRIES: u32 = 9;

/// For so long after a poll, a stream takes buffered records without another one.
const FRESH_MS: i64 = 1;

type Answer<T> = Pin<Box<dyn Future<Output = Result<T>> + Send>>;

enum Phase {
    Out,
    /// The only other phase of the consumer protocol.
    Member(Session),
    Joining(Answer<JoinGroupResponse>),
    Syncing(Answer<SyncGroupResponse>),
    Stable,
}

/// What interrupts the wait for records.
enum News {
    Session,
    Joined(Result<JoinGroupResponse>),
    Synced(Result<SyncGroupResponse>),
    Heartbeat(Error),
}

/// Reads the partitions that its group assigns to it.
pub struct GroupConsumer<E: Env> {
    env: E,
    options: GroupOptions,
    consumer: Consumer<E>,
    errands: Errands,
    step: Option<Step<E>>,
    /// A commit whose caller was cancelled since the last poll.
    commit: Option<(commits::Offsets, Errand<()>)>,
    progress: Option<Tracked>,
    interest: Interest,
    phase: Phase,
    classic: Classic,
    member_id: Str,
    /// Set if another process with the same instance id has joined.
    fenced: Option<Error>,
    /// Revoked with the last poll. The next poll gives them up.
    leaving: Vec<TopicPartition>,
    /// Assigned, but their committed offsets are not known yet.
    starting: BTreeSet<TopicPartition>,
    /// No records are returned until the positions are the committed offsets again.
    is_rewinding: bool,
    /// Tells one wish to rewind from the next.
    rewinds: u64,
    aborts: AbortSignal,
    /// How many polls have returned records since the last commit of a [`Batch`], or the last rewind.
    open_batches: u64,
    events: VecDeque<Polled>,
    /// Whether the automatic commit before the first event has been started.
    is_event_committed: bool,
    /// When the last poll returned records.
    returned_at: Option<Mono>,
    metrics: GroupMetrics,
    not_before: Mono,
    tries: u32,
    /// The error of the last try.
    trouble: Option<Error>,
    next_commit: Mono,
    last_poll: LastPoll,
}

impl<E: Env> GroupConsumer<E> {
    /// Joins the group and connects with the first poll.
    ///
    /// # Errors
    /// [`Error::Invalid`] if options contradict each other.
    pub fn new(
        env: &E,
        client: ClientOptions,
        consumer: ConsumerOptions,
        options: GroupOptions,
        topics: impl IntoIterator<Item = Str>,
    ) -> Result<GroupConsumer<E>> {
        let invalid = |text: &str| Err(Error::Invalid(text.to_owned()));
        if options.group_id.is_empty() {
            return invalid("a group needs a name");
        }
        if options.assignors.is_empty() {
            return invalid("a member needs at least one assignor");
        }
        if options.heartbeat_interval >= options.session_timeout {
            return invalid("heartbeat_interval must be below session_timeout");
        }
        let mut consumer = Consumer::new(env, client, consumer);
        Ok(GroupConsumer {
            env: env.clone(),
            options,
            errands: Errands::new(consumer.cluster().fork()),
            consumer,
            step: None,
            commit: None,
            progress: None,
            interest: Interest {
                topics: topics.into_iter().collect(),
                pattern: None,
            },
            phase: Phase::Out,
            classic: Classic::default(),
            member_id: Str::new(),
            fenced: None,
            leaving: Vec::new(),
            starting: BTreeSet::new(),
            is_rewinding: false,
            rewinds: 0,
            aborts: AbortSignal::default(),
            open_batches: 0,
            events: VecDeque::new(),
            is_event_committed: false,
            returned_at: None,
            metrics: GroupMetrics::default(),
            not_before: Mono(0),
            tries: 0,
            trouble: None,
            next_commit: Mono(0),
            last_poll: LastPoll::default(),
        })
    }

    /// Changes the topics. This starts a rebalance.
    pub fn subscribe(&mut self, topics: impl IntoIterator<Item = Str>) {
        let pattern = self.interest.pattern.as_ref().map(|_| Str::new());
        self.set_interest(Interest {
            topics: topics.into_iter().collect(),
            pattern,
        });
    }

    /// Reads all topics whose whole name matches a regular expression (RE2), instead of the topics
    /// before. The coordinator matches the names, so polls fail with the classic protocol.
    pub fn subscribe_pattern(&mut self, pattern: impl Into<Str>) {
        self.set_interest(Interest {
            topics: Vec::new(),
            pattern: Some(pattern.into()),
        });
    }

    fn set_interest(&mut self, interest: Interest) {
        match self.session() {
            Some(session) => {
                session.state().interest = interest.clone();
                session.beat_now();
            }
            None => self.classic.rejoin = true,
        }
        self.interest = interest;
    }

    /// The consumer, for positions, pauses and seeks. Do not change its assignment.
    pub fn consumer(&mut self) -> &mut Consumer<E> {
        &mut self.consumer
    }

    /// The member id. Empty until the member joins.
    #[must_use]
    pub fn member_id(&self) -> &Str {
        &self.member_id
    }

    /// The member epoch, or the generation that a classic member joined last, even if it has no
    /// assignment from it yet. -1 if it is not in the group.
    #[must_use]
    pub fn generation(&self) -> i32 {
        match self.session() {
            Some(session) => session.state().generation(),
            None => self.classic.generation,
        }
    }

    /// The generation in which the current partitions were assigned, or -1. A cooperative member
    /// keeps them while it joins the next generation.
    #[must_use]
    pub fn owned_generation(&self) -> i32 {
        match self.phase {
            Phase::Member(_) => self.generation(),
            _ => self.classic.owned_generation,
        }
    }

    /// The temporary error because of which the member cannot reach its coordinator, or cannot read
    /// a partition. Polls try again by themselves and do not return such errors.
    #[must_use]
    pub fn trouble(&self) -> Option<Error> {
        let of_session = || self.session()?.state().trouble.clone();
        let of_partition = || {
            self.consumer
                .assignment()
                .find_map(|at| self.consumer.trouble(at).cloned())
        };
        self.trouble
            .clone()
            .or_else(of_session)
            .or_else(of_partition)
    }

    /// What the member has done so far, and how far it is behind.
    #[must_use]
    pub fn metrics(&self) -> GroupMetrics {
        GroupMetrics {
            consumer: self.consumer.metrics(),
            ..self.metrics
        }
    }

    fn now(&self) -> Mono {
        self.env.clock().mono()
    }

    fn deadline(&self) -> Mono {
        self.consumer.deadline()
    }

    /// Waits up to `wait` for records or for a change of the assignment. Cancel safe: no record, no change and no request is lost.
    ///
    /// # Errors
    /// Errors that are not temporary: no access, no committed offset with [`crate::Reset::Fail`],
    /// another process with the same instance id (FENCED_INSTANCE_ID), damaged data.
    pub async fn poll(&mut self, wait: Duration) -> Result<Polled> {
        self.poll_up_to(self.consumer.options().poll_records_max, wait)
            .await
    }

    async fn poll_up_to(&mut self, records_max: usize, wait: Duration) -> Result<Polled> {
        let (env, last_poll) = (self.env.clone(), self.last_poll.clone());
        let (until, age_max) = (self.now().after(wait), self.options.rebalance_timeout);
        (self.commit, self.returned_at) = (None, None);
        let polled = last_poll
            .during(env.clock(), age_max, self.poll_until(until, records_max))
            .await;
        match &polled {
            Ok(Polled::Records(records)) if !records.is_empty() => {
                self.returned_at = Some(self.now());
                self.on_returned(records);
            }
            Ok(Polled::Assigned(them)) => self.metrics.assigned_partitions += them.len() as u64,
            Ok(Polled::Revoked(them)) => self.metrics.revoked_partitions += them.len() as u64,
            Ok(Polled::Lost(them)) => self.metrics.lost_partitions += them.len() as u64,
            _ => {}
        }
        self.share_positions();
        polled
    }

    /// The next record, if one is buffered and a poll has just found nothing else to do.
    fn next_buffered(&mut self) -> Result<Option<ConsumerRecord>> {
        let is_fresh = (self.returned_at).is_some_and(|at| self.now() < at.after_ms(FRESH_MS));
        if !is_fresh || self.is_rewinding || self.aborts.is_raised() {
            return Ok(None);
        }
        let record = self.consumer.next_buffered()?;
        if let Some(record) = &record {
            self.on_returned(std::slice::from_ref(record));
        }
        Ok(record)
    }

    fn on_returned(&mut self, records: &[ConsumerRecord]) {
        self.open_batches += 1;
        if let Some(Tracked(progress)) = &self.progress {
            progress.returned(records);
        }
    }

    async fn poll_until(&mut self, until: Mono, records_max: usize) -> Result<Polled> {
        self.give_up_revoked();
        self.follow_aborts();
        if self.step.is_none() {
            self.commit_when_due();
        }
        loop {
            self.finish_steps().await?;
            self.follow_aborts();
            self.check_session()?;
            while let Some(event) = self
                .classic
                .heartbeat
                .as_mut()
                .and_then(Heartbeat::event_now)
            {
                self.on_heartbeat(event)?;
            }
            if self.options.auto_commit.is_some()
                && matches!(self.events.front(), Some(Polled::Revoked(_)))
                && !std::mem::replace(&mut self.is_event_committed, true)
            {
                self.commit_quietly();
                continue;
            }
            if let Some(event) = self.events.pop_front() {
                self.is_event_committed = false;
                if let Polled::Revoked(partitions) = &event {
                    self.leaving = partitions.clone();
                }
                return Ok(event);
            }
            if let Some(error) = &self.fenced {
                return Err(error.clone());
            }
            self.advance();
            if self.step.is_some() || !self.events.is_empty() {
                continue;
            }
            self.share_positions();
            match self.wait(until, records_max).await? {
                Some(records) => return Ok(Polled::Records(records)),
                None if self.now() >= until && self.events.is_empty() && self.step.is_none() => {
                    return Ok(Polled::Records(Vec::new()));
                }
                None => {}
            }
        }
    }

    fn give_up_revoked(&mut self) {
        let leaving = std::mem::take(&mut self.leaving);
        if leaving.is_empty() {
            return;
        }
        for at in &leaving {
            self.consumer.unassign(at);
        }
        self.release(&leaving);
        self.share_positions();
    }

    /// Starts the next step that does not wait for other members.
    fn advance(&mut self) {
        if self.now() < self.not_before {
            return;
        }
        if matches!(self.phase, Phase::Stable) && !self.check_topics() && self.classic.rejoin {
            self.leave_generation();
        }
        if self.step.is_some() || !self.events.is_empty() {
            return;
        }
        match self.phase {
            Phase::Out => self.with_coordinator(Self::join),
            Phase::Member(_) => self.reconcile(),
            Phase::Stable if self.classic.heartbeat.is_none() => {
                self.with_coordinator(Self::start_heartbeat)
            }
            Phase::Stable => _ = self.find_positions(),
            Phase::Joining(_) | Phase::Syncing(_) => {}
        }
        if self.step.is_none() {
            self.trouble = None;
            if self.session().is_some_and(|session| session.is_announced) {
                self.tries = 0;
            }
        }
    }

    /// Waits before the next try. Returns the error if it is not temporary.
    fn retry_later(&mut self, error: Error) -> Result<()> {
        self.trouble = None;
        let (group, noted) = (self.options.group_id.clone(), error.clone());
        (self.errands)
            .tell(move |it| it.note_coordinator_error(CoordinatorKind::Group, &group, &noted));
        // The coordinator may have failed and lost the generation that this member joined last,
        // because it was not stored yet. The new coordinator could use the same number for another
        // generation. So do not refer to it.
        self.classic.generation = self.classic.owned_generation;
        self.postpone();
        if !error.is_retriable() {
            return Err(error);
        }
        log_retry(&self.options.group_id, &error, self.tries);
        self.trouble = Some(error);
        Ok(())
    }

    fn postpone(&mut self) {
        let pause = self.consumer.cluster().pause_ms(self.tries);
        self.tries += 1;
        self.not_before = self.now().after_ms(pause);
    }

    /// Waits for records, a response or an error of the heartbeat. `Some` ends the poll.
    async fn wait(
        &mut self,
        until: Mono,
        records_max: usize,
    ) -> Result<Option<Vec<ConsumerRecord>>> {
        let now = self.now();
        // A long poll looks for new partitions, too.
        let mut wake = until.min(now.after(self.options.rebalance_timeout / 2).after_ms(1));
        if self.not_before > now {
            wake = wake.min(self.not_before);
        }
        let news = async {
            match (&mut self.phase, &mut self.classic.heartbeat) {
                (Phase::Member(session), _) => {
                    session.changed().await;
                    News::Session
                }
                (Phase::Joining(answer), _) => News::Joined(answer.await),
                (Phase::Syncing(answer), _) => News::Synced(answer.await),
                (_, Some(heartbeat)) => News::Heartbeat(heartbeat.event().await),
                (_, None) => std::future::pending().await,
            }
        };
        let records = async {
            if self.is_rewinding {
                self.env.clock().sleep_until(wake).await;
                return Ok(Vec::new());
            }
            self.consumer.poll_up_to(records_max, wake.since(now)).await
        };
        match race(news, records).await {
            Either::First(news) => self.on_news(news).map(|()| None),
            Either::Second(records) => Ok(Some(records?).filter(|records| !records.is_empty())),
        }
    }

    fn on_news(&mut self, news: News) -> Result<()> {
        let result = match news {
            News::Session => return Ok(()),
            News::Heartbeat(error) => return self.on_heartbeat(error),
            News::Joined(result) => {
                self.phase = Phase::Out;
                self.on_joined(result)
            }
            News::Synced(result) => {
                self.phase = Phase::Out;
                self.on_synced(result)
            }
        };
        result.or_else(|error| self.retry_later(error))
    }

    /// The member is no longer in the group. Others may already have its partitions.
    fn lose(&mut self) {
        self.drop_partitions();
        self.classic = Classic::default();
        self.phase = Phase::Out;
        self.step = None;
    }

    /// Stops reading all partitions without committing.
    fn drop_partitions(&mut self) {
        let mut lost: Vec<TopicPartition> = self.consumer.assignment().cloned().collect();
        for event in &self.events {
            // The application does not know about these partitions yet.
            if let Polled::Assigned(unheard) = event {
                lost.retain(|at| !unheard.contains(at));
            }
        }
        self.consumer.assign([]);
        self.starting.clear();
        self.leaving.clear();
        self.is_event_committed = false;
        self.returned_at = None;
        self.share_positions();
        self.events.retain(|event| matches!(event, Polled::Lost(_)));
        if !lost.is_empty() {
            self.events.push_back(Polled::Lost(lost));
        }
    }

    /// Do not rejoin: that would fence the other process, which would then rejoin and fence this
    /// one.
    fn fence(&mut self, error: Error) -> Error {
        self.lose();
        self.member_id = Str::new();
        self.fenced = Some(error.clone());
        error
    }

    /// Commits, if `auto_commit` is set, and leaves the group. The partitions of a static member
    /// wait for it until its session times out. So do those of a consumer that is only dropped.
    ///
    /// # Errors
    /// The commit or the request to leave failed. Then the membership ends with the session
    /// timeout.
    pub async fn close(mut self) -> Result<()> {
        (self.classic.heartbeat, self.step) = (None, None);
        self.give_up_revoked();
        let committed = match self.options.auto_commit {
            Some(_) if self.generation() >= 0 => {
                self.follow_aborts();
                forgive_deletion(self.commit(&self.automatic_positions()).await)
            }
            _ => Ok(()),
        };
        self.progress = None;
        if self.session().is_some() {
            self.phase = Phase::Out;
            let (options, id) = (self.options.clone(), self.member_id.clone());
            let leave = (self.errands)
                .start(|it| Box::pin(async move { session::leave(it, &options, &id).await }));
            leave.await?;
        } else if self.options.protocol == GroupProtocol::Classic {
            self.leave_classic().await?;
        }
        committed
    }

    /// As [`GroupConsumer::close`], but gives up after `timeout`.
    ///
    /// # Errors
    /// As [`GroupConsumer::close`], or [`Error::Timeout`].
    pub async fn close_within(self, timeout: Duration) -> Result<()> {
        let limit = TimeLimit::after(&self.env, timeout);
        limit.on("closing the consumer", self.close()).await
    }
}

fn log_retry(group: &str, error: &Error, tries: u32) {
    if tries == QUIET_TRIES {
        tracing::warn!(group, %error, "the group's coordinator is not ready; trying again");
    } else {
        tracing::debug!(group, %error, "trying again");
    }
}

fn not_polled(idle: Duration) -> Error {
    let text = format!(
        "The consumer was not polled for {} ms and left the group.",
        idle.as_millis()
    );
    Error::server_with(ErrorCode::UNKNOWN_MEMBER_ID, Some(&text))
}
