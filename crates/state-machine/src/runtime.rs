//! Runs a core on its log. The controller and all coordinators use it.
//!
//! ```text
//! idle -- this replica leads --> loading -- all is replayed --> active
//!   ^                              |  ^                           |
//!   |                      unreadable  in a while        an append is refused
//!   |                              v  |                           |
//!   +---- it leads no more ------ failed <------------------------+
//! ```
//!
//! * A request is decided at a [`LogPosition`]. Its records are appended there or not at all.
//! * Records are replayed after they were appended. If an append is refused, the core is dropped
//!   and loaded again, because its soft state already assumes it.
//! * An answer waits until everything that was in the log at its decision is committed, even if it
//!   has no records. So a crash cannot take it back.
//! * If the core is dropped, waiting requests get no answer, because nobody knows whether their
//!   records are in the log. The same holds after [`StateMachine::commit_timeout_ms`].
//!
//! The runtime does no I/O. It uses its [`Host`], and gets the results of reads in
//! [`Runtime::replay`].

use std::collections::VecDeque;

use bytes::Bytes;
use records::TransactionResult;
use types::{
    LeaderEpoch, LogPosition, LookupMap, Mono, NextOffset, Now, Offset, ProducerId, sometimes,
};

use crate::batch::{Entry, batch_of, for_each_entry};
use crate::grace::Grace;
use crate::{Decision, StateMachine, Step, Ticket};

/// How long to wait before a core is loaded again.
pub const REST_MS: i64 = 500;
/// The time doubles up to this while the log cannot be read.
const REST_MS_MAX: i64 = 64_000;

/// The state of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Standing {
    /// Whether this replica is the leader and accepts appends.
    pub leads: bool,
    /// The position of the next record.
    pub position: LogPosition,
    pub high_watermark: NextOffset,
}

/// The records of a decision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proposal {
    pub batch: Bytes,
    pub records: u32,
    /// The position at which they were decided.
    pub at: LogPosition,
}

/// The log refused an append. The batch will never be in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Refused;

/// Why a request was not decided. It had no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unavailable {
    /// Another replica is the leader, or there is none.
    NotLeader,
    /// The log is being replayed.
    Loading,
    /// The log could not be read or written. The runtime tries again later.
    Failed,
}

/// Connects a core to its log and to its clients.
pub trait Host<M: StateMachine> {
    /// Somebody who waits for an answer.
    type Waiter;

    fn standing(&self) -> Standing;

    /// Whether the log has other replicas. See [`Decision::proof`].
    fn is_replicated(&self) -> bool {
        true
    }

    /// Returns an empty core, and the offset from which to replay the log.
    fn begin(&mut self) -> (M, Offset);

    /// Starts to read batches from `from` on. Pass them to [`Runtime::replay`] with the same
    /// `load`.
    fn read(&mut self, load: u64, from: Offset);

    /// Appends a batch at the position where it was decided. Returns the new end of the log.
    ///
    /// # Errors
    /// [`Refused`] if this was not possible.
    fn append(&mut self, proposal: Proposal) -> Result<NextOffset, Refused>;

    fn answer(&mut self, waiter: Self::Waiter, answer: Result<M::Response, Unavailable>);

    /// Starts one of [`Decision::orders`]. Orders of a core that was dropped never arrive.
    fn carry_out(&mut self, _order: M::Response) {}

    /// The core has replayed the records of a decision. The first decision after a load is its activation.
    fn decided(&mut self, _core: &M, _soft: &M::Soft, _records: &[M::Record]) {}

    fn observe(&self, _step: Step<'_, M>) {}
}

enum Phase<M: StateMachine> {
    Idle,
    /// Everything before `at` has been replayed.
    Loading {
        core: Box<M>,
        at: Offset,
    },
    Active(Box<(M, M::Soft)>),
    Failed {
        retry_at: Mono,
    },
}

/// A core and the requests that wait for it.
pub struct Runtime<M: StateMachine, W> {
    /// For log messages, such as `group coordinator 7`.
    name: String,
    phase: Phase<M>,
    waiting: LookupMap<Ticket, W>,
    next_ticket: u64,
    /// Answers, the offset that must be committed before each is sent, and the time of its decision.
    parked: VecDeque<(NextOffset, Mono, Ticket, M::Response)>,
    /// Orders wait in the same way, but without a time limit.
    orders: VecDeque<(NextOffset, M::Response)>,
    /// The leader epoch that the core was loaded in.
    epoch: LeaderEpoch,
    /// The number of loads. Batches of earlier loads are ignored.
    loads: u64,
    /// The number of consecutive failures.
    failures: u32,
    grace: Grace,
}

impl<M: StateMachine, W> Runtime<M, W> {
    /// The core of a replica that is not the leader yet.
    #[must_use]
    pub fn new(name: String) -> Runtime<M, W> {
        Runtime {
            name,
            phase: Phase::Idle,
            waiting: LookupMap::new(),
            next_ticket: 0,
            parked: VecDeque::new(),
            orders: VecDeque::new(),
            epoch: LeaderEpoch::NONE,
            loads: 0,
            failures: 0,
            grace: Grace::default(),
        }
    }

    /// The core, if it is ready for requests.
    #[must_use]
    pub fn core(&self) -> Option<&M> {
        match &self.phase {
            Phase::Active(active) => Some(&active.0),
            _ => None,
        }
    }

    /// The same, to tell it of its surroundings. Only records may change its replayed state.
    pub fn core_mut(&mut self) -> Option<&mut M> {
        match &mut self.phase {
            Phase::Active(active) => Some(&mut active.0),
            _ => None,
        }
    }

    /// The core with its soft state, if it is ready for requests.
    #[must_use]
    pub fn state(&self) -> Option<(&M, &M::Soft)> {
        match &self.phase {
            Phase::Active(active) => Some((&active.0, &active.1)),
            _ => None,
        }
    }

    /// The core, while it replays its log.
    #[must_use]
    pub fn loading_core(&self) -> Option<&M> {
        match &self.phase {
            Phase::Loading { core, .. } => Some(core),
            _ => None,
        }
    }

    /// Whether the log is being replayed.
    #[must_use]
    pub fn is_loading(&self) -> bool {
        matches!(self.phase, Phase::Loading { .. })
    }

    /// The next time at which [`Runtime::tick`] has something to do.
    #[must_use]
    pub fn deadline(&self) -> Option<Mono> {
        match &self.phase {
            Phase::Active(active) => {
                let timer = active.0.deadline(&active.1).map(|at| self.grace.delay(at));
                timer.into_iter().chain(self.commit_deadline()).min()
            }
            Phase::Failed { retry_at } => Some(*retry_at),
            Phase::Idle | Phase::Loading { .. } => None,
        }
    }

    /// When the host must call [`Runtime::tick`]. That is often before the deadline, so that the runtime
    /// notices a pause of the process.
    pub fn next_tick(&mut self) -> Option<Mono> {
        let deadline = self.deadline()?;
        Some(match self.phase {
            Phase::Active(_) => self.grace.wake_before(deadline),
            _ => deadline,
        })
    }

    /// When the oldest answer has waited too long.
    fn commit_deadline(&self) -> Option<Mono> {
        let (_, decided_at, ..) = self.parked.front()?;
        Some(decided_at.after_ms(self.core()?.commit_timeout_ms()?))
    }

    /// Reacts to changes of the log: a new leader, a new high watermark. Call it after every change
    /// of the leader. Otherwise the core could miss records of another leader.
    pub fn follow(&mut self, now: Now, host: &mut impl Host<M, Waiter = W>) {
        let Standing {
            leads, position, ..
        } = host.standing();
        if !leads || position.leader_epoch != self.epoch {
            sometimes!(Uncommon: "a coordinator is dropped while orders wait"
                if !self.orders.is_empty());
            sometimes!(Common: "a coordinator is dropped while answers wait"
                if !self.parked.is_empty());
            sometimes!(Uncommon: "a coordinator is dropped while it loads"
                if matches!(self.phase, Phase::Loading { .. }));
            // Another leader may have written in between.
            self.drop_core(Phase::Idle);
            self.epoch = position.leader_epoch;
        }
        if !leads {
            return;
        }
        match &self.phase {
            Phase::Idle => self.load(now, host),
            Phase::Active(active) => {
                self.grace.awake(now.mono, || active.0.deadline(&active.1));
            }
            Phase::Loading { .. } | Phase::Failed { .. } => {}
        }
        self.answer_committed(host);
    }

    /// Decides on a request. `waiter` gets the answer when it is committed.
    pub fn ask(
        &mut self,
        now: Now,
        request: M::Request,
        waiter: W,
        host: &mut impl Host<M, Waiter = W>,
    ) {
        self.follow(now, host);
        let why = match &mut self.phase {
            Phase::Active(active) => {
                let ticket = Ticket(self.next_ticket);
                self.next_ticket += 1;
                self.waiting.insert(ticket, waiter);
                let mut decision = Decision::default();
                let (core, soft) = &mut **active;
                host.observe(Step::Asked(ticket, &request));
                core.handle(soft, now, ticket, request, &mut decision);
                return self.write(now, decision, host);
            }
            Phase::Idle => Unavailable::NotLeader,
            Phase::Loading { .. } => Unavailable::Loading,
            Phase::Failed { .. } => Unavailable::Failed,
        };
        sometimes!(Uncommon: "a request reaches a coordinator that loads"
            if matches!(why, Unavailable::Loading));
        host.answer(waiter, Err(why));
    }

    /// The host has appended a marker. Call this before the next request. A core that is still
    /// loading finds the marker in the log.
    pub fn marker_appended(&mut self, producer_id: ProducerId, committed: bool) {
        if let Phase::Active(active) = &mut self.phase {
            active.0.end_transaction(producer_id, committed);
        }
    }

    pub fn tick(&mut self, now: Now, host: &mut impl Host<M, Waiter = W>) {
        self.follow(now, host);
        while self.commit_deadline().is_some_and(|at| at <= now.mono)
            && let Some((_, _, ticket, _)) = self.parked.pop_front()
        {
            sometimes!(Uncommon: "an answer has waited too long for its commit");
            self.waiting.remove(&ticket);
        }
        if self.deadline().is_none_or(|at| at > now.mono) {
            return;
        }
        match &mut self.phase {
            Phase::Active(active) => {
                let mut decision = Decision::default();
                let (core, soft) = &mut **active;
                core.tick(soft, now, &mut decision);
                self.write(now, decision, host);
            }
            Phase::Failed { .. } => self.load(now, host),
            Phase::Idle | Phase::Loading { .. } => {}
        }
    }

    /// Appends the records of a decision, replays them, and stores its answers until they are
    /// committed.
    fn write(
        &mut self,
        now: Now,
        mut decision: Decision<M::Record, M::Response>,
        host: &mut impl Host<M, Waiter = W>,
    ) {
        let mut end = host.standing().position.log_end;
        if decision.records.is_empty() && host.is_replicated() {
            decision.records.extend(decision.proof.take());
        }
        if !decision.records.is_empty() {
            let append = |_, records: &[M::Record]| {
                host.append(Proposal {
                    batch: batch_of(records, decision.transaction, now.wall),
                    records: u32::try_from(records.len()).expect("the records fit a batch"),
                    at: host.standing().position,
                })
            };
            let mut batches = (decision.records).chunks(M::batch_records_max(&decision.records));
            let checked = match &self.phase {
                Phase::Active(active) => active.0.check(&decision.records),
                _ => Ok(()),
            };
            if let Err(reason) = &checked {
                tracing::error!(event = "internal_error",
                    name = %self.name, reason, "a decision is invalid and is not written: please report this bug");
            }
            let appended = checked
                .map_err(|_| Refused)
                .and_then(|()| batches.try_fold(end, append));
            match (appended, &mut self.phase) {
                (Ok(appended), Phase::Active(active)) => {
                    end = appended;
                    for record in &decision.records {
                        match decision.transaction {
                            Some(producer) => active.0.replay_pending(producer.id, record),
                            None => active.0.replay(record),
                        }
                    }
                }
                _ => {
                    sometimes!(Uncommon: "the log refuses the records of a coordinator");
                    tracing::warn!(event = "decision_refused",
                        name = %self.name, "the log refused an append: the core is loaded again");
                    let retry_at = now.mono.after_ms(REST_MS);
                    return self.drop_core(Phase::Failed { retry_at });
                }
            }
        }
        if let Phase::Active(active) = &self.phase {
            host.decided(&active.0, &active.1, &decision.records);
            host.observe(Step::Decided {
                core: &active.0,
                soft: &active.1,
                now,
                decision: &decision,
            });
        }
        for (ticket, response) in decision.replies {
            self.parked.push_back((end, now.mono, ticket, response));
        }
        self.orders
            .extend(decision.orders.into_iter().map(|order| (end, order)));
        self.answer_committed(host);
    }

    fn answer_committed(&mut self, host: &mut impl Host<M, Waiter = W>) {
        let committed = host.standing().high_watermark;
        while let Some((_, order)) = self.orders.pop_front_if(|(end, _)| *end <= committed) {
            host.carry_out(order);
        }
        while let Some((_, _, ticket, response)) =
            self.parked.pop_front_if(|(end, ..)| *end <= committed)
        {
            if let Some(waiter) = self.waiting.remove(&ticket) {
                host.answer(waiter, Ok(response));
            }
        }
    }

    fn load(&mut self, now: Now, host: &mut impl Host<M, Waiter = W>) {
        let (core, at) = host.begin();
        let core = Box::new(core);
        self.loads += 1;
        self.phase = Phase::Loading { core, at };
        self.read_on(now, host);
    }

    fn read_on(&mut self, now: Now, host: &mut impl Host<M, Waiter = W>) {
        let end = host.standing().position.log_end;
        match std::mem::replace(&mut self.phase, Phase::Idle) {
            Phase::Loading { core, at } if at.is_before(end) => {
                self.phase = Phase::Loading { core, at };
                host.read(self.loads, at);
            }
            Phase::Loading { core, .. } => self.activate(now, *core, host),
            other => self.phase = other,
        }
    }

    /// Passes the result of [`Host::read`].
    pub fn replay(
        &mut self,
        now: Now,
        load: u64,
        batches: Result<Bytes, String>,
        host: &mut impl Host<M, Waiter = W>,
    ) {
        self.follow(now, host);
        let Phase::Loading { core, at } = &mut self.phase else {
            return;
        };
        if load != self.loads {
            sometimes!(Rare: "a read arrives for an earlier load of a coordinator");
            return;
        }
        let replayed = batches.and_then(|batches| {
            let replay = |entry| {
                match entry {
                    Entry::Record(record) => core.replay(&record),
                    Entry::Pending(producer_id, record) => {
                        core.replay_pending(producer_id, &record)
                    }
                    Entry::Marker(producer_id, result) => {
                        core.end_transaction(producer_id, result == TransactionResult::Commit)
                    }
                }
                Ok(())
            };
            let last = for_each_entry(batches, *at, replay).map_err(|error| error.to_string())?;
            let next = last.map(|last| last.next_offset().position());
            // A load that does not advance would keep its shard busy for ever.
            next.filter(|next| *next > *at)
                .ok_or_else(|| format!("nothing can be read at offset {at}"))
        });
        sometimes!(Uncommon: "a coordinator cannot read its log" if replayed.is_err());
        match replayed {
            Ok(next) => *at = next,
            Err(reason) => return self.rest(now, &reason),
        }
        self.read_on(now, host);
    }

    /// What was to be read for [`Host::read`] lies in other files by now: it is read again.
    pub fn read_again(&mut self, now: Now, load: u64, host: &mut impl Host<M, Waiter = W>) {
        self.follow(now, host);
        if load == self.loads {
            sometimes!(Rare: "the log changes under a coordinator that loads");
            self.read_on(now, host);
        }
    }

    fn activate(&mut self, now: Now, core: M, host: &mut impl Host<M, Waiter = W>) {
        (self.failures, self.grace) = (0, Grace::new(now.mono));
        let (mut soft, mut decision) = (M::Soft::default(), Decision::default());
        host.observe(Step::Loaded(&core));
        core.activate(&mut soft, now, &mut decision);
        self.phase = Phase::Active(Box::new((core, soft)));
        self.write(now, decision, host);
    }

    /// The log cannot be read. Tries again, with longer and longer pauses.
    fn rest(&mut self, now: Now, reason: &str) {
        self.failures += 1;
        let rest_ms = types::backoff_ms(REST_MS, self.failures, REST_MS_MAX);
        tracing::error!(event = "coordinator_load_failed",
            name = %self.name, reason, rest_ms, "the log cannot be replayed: trying again later");
        let retry_at = now.mono.after_ms(rest_ms);
        self.drop_core(Phase::Failed { retry_at });
    }

    /// Drops the core and all answers that are not committed.
    fn drop_core(&mut self, phase: Phase<M>) {
        self.phase = phase;
        self.orders.clear();
        self.parked.clear();
        self.waiting = LookupMap::new();
    }
}
