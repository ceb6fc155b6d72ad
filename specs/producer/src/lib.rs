//! One replica with its disk, and a producer that repeats requests.
//!
//! The disk writes and syncs, reports completions late and in any order, and can fail. After a
//! crash it has all synced records and some of the others. The producer sends numbered batches, up
//! to two at a time, and repeats those without an answer. Its sequence numbers wrap during the run.
//!
//! The model checks (for `durability=synced` and `acks=all`) that an acknowledged batch is in the
//! log once, in order, and at the offset of the answer, after any crashes and failures.

use std::collections::BTreeSet;

use kit::run::{CORE_CHECKS, survives};
use kit::{Models, Scenario};
use partition::{
    Acks, Appended, BatchMeta, Control, Durability, Effect, EpochEntry, Fence, Input, LogState,
    Marker, Origin, Recovered, Replica, ReplicaConfig,
};
use stateright::{Model, Property};
use types::{
    BrokerId, ErrorCode, LeaderEpoch, Mono, NextOffset, Offset, PartitionEpoch, PartitionIndex,
    ProducerEpoch, ProducerId, Sequence, TimestampMs, TopicPartition, Uuid,
};

#[must_use]
pub fn models() -> Models {
    Models::new(env!("CARGO_MANIFEST_DIR"), [scenarios()])
}

const ME: BrokerId = BrokerId(1);
const PRODUCER: ProducerId = ProducerId(7);
const MARKER: usize = 15;

/// Limits of the model.
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    /// The batches of the producer. The second has two records, the others have one.
    pub batches: usize,
    /// How often each batch can be sent again.
    pub resends: u8,
    pub crashes: u8,
    /// Disk failures. After each, the log is reopened.
    pub io_failures: u8,
    /// Appends that the log refuses.
    pub append_failures: u8,
    /// New leader epochs without a crash.
    pub elections: u8,
}

impl Bounds {
    /// For the tests.
    pub const SMALL: Bounds = Bounds {
        batches: 2,
        resends: 1,
        crashes: 1,
        io_failures: 1,
        append_failures: 1,
        elections: 0,
    };
    /// For the full check.
    pub const FULL: Bounds = Bounds {
        batches: 3,
        resends: 1,
        crashes: 1,
        io_failures: 1,
        append_failures: 1,
        elections: 1,
    };
}

#[derive(Clone, Copy, Debug)]
pub struct Single {
    pub bounds: Bounds,
    /// Whether the batches are in a transaction, which is aborted at the end.
    pub transactional: bool,
    /// What the producer waits for. It knows what a crash has taken, and sends that again.
    pub acks: Acks,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Entry {
    base: Offset,
    epoch: LeaderEpoch,
    batch: BatchMeta,
}

impl Entry {
    fn end(&self) -> NextOffset {
        self.batch.last_offset(self.base).next()
    }
}

/// The completion of a disk operation that has not arrived yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum News {
    Written(Fence, NextOffset),
    Synced(Fence, NextOffset),
}

/// The state of a batch for the producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Sent {
    Not,
    /// Sent, without an answer yet.
    Waiting,
    /// Sent, but the answer was an error or got lost.
    Unknown,
    Acked(Offset),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    replica: Replica,
    epoch: i32,
    log: Vec<Entry>,
    written: usize,
    durable: usize,
    sync_wanted: NextOffset,
    disk_failed: bool,
    /// Where the log ended when it was opened last.
    reopened_at: NextOffset,
    news: BTreeSet<News>,
    sent: Vec<Sent>,
    attempts: Vec<u8>,
    /// All batches that were ever committed.
    committed: Vec<Entry>,
    /// The highest high watermark and durable end since the replica started.
    greatest: (NextOffset, NextOffset),
    crashes: u8,
    io_failures: u8,
    append_failures: u8,
    elections: u8,
    broken: Option<&'static str>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// The controller makes this replica the leader.
    Lead,
    /// The producer sends a batch, perhaps again.
    Send(usize),
    /// The producer sends a batch, and the log refuses it.
    SendRefused(usize),
    /// The transaction coordinator aborts the transaction.
    Abort,
    /// The disk writes all appended batches.
    Write,
    /// The disk syncs all written batches.
    Sync,
    /// The completion of a disk operation arrives.
    Hear(News),
    Fail,
    /// The log is reopened after a disk failure, with this number of batches.
    Reopen(usize),
    /// The power fails. This number of batches survives.
    Crash(usize),
}

const ACK_IN_LOG: &str = "an answer names the batch that was sent";
const ACK_SAFE: &str = "an answer waits for the write, or the sync";
const ONE_PLACE: &str = "every answer for a batch names one place";
const NOT_REFUSED: &str = "a batch in sequence is not refused";
const NOT_AFTER_FAILURE: &str = "nothing is appended to a failed disk";
const NOT_OFFLINE: &str = "the replica goes offline for the disk alone";
const ONLY_GROWS: &str = "high watermark and durable end only grow";

impl Single {
    fn config(&self) -> ReplicaConfig {
        ReplicaConfig {
            me: ME,
            partition: TopicPartition {
                topic_id: Uuid::METADATA_TOPIC,
                partition: PartitionIndex(0),
            },
            durability: Durability::Synced,
            min_insync_replicas: 1,
        }
    }

    fn batch(&self, number: usize) -> BatchMeta {
        let records = if number == 1 { 2 } else { 1 };
        let before: i32 = (0..number).map(|n| if n == 1 { 2 } else { 1 }).sum();
        BatchMeta {
            producer_id: PRODUCER,
            producer_epoch: ProducerEpoch(0),
            // The second batch starts after the highest sequence number.
            base_sequence: Sequence(i32::MAX).plus(before),
            transactional: self.transactional,
            ..BatchMeta::plain(records, TimestampMs(0))
        }
    }

    fn marker(&self) -> BatchMeta {
        BatchMeta {
            producer_id: PRODUCER,
            producer_epoch: ProducerEpoch(0),
            transactional: true,
            control: Some(Control::EndTransaction {
                marker: Marker::Abort,
                coordinator_epoch: 0,
            }),
            ..BatchMeta::plain(1, TimestampMs(0))
        }
    }

    fn open(&self, state: &State, fence: Fence) -> Replica {
        let mut log = LogState::default();
        for entry in &state.log {
            log.apply(Mono(0), entry.epoch, entry.base, &entry.batch);
        }
        Replica::new(
            self.config(),
            Recovered {
                fence,
                log_start: Offset(0),
                log_end: state.end_of(state.log.len()),
                durable_end: state.end_of(state.durable),
                high_watermark: None,
                log,
            },
        )
    }

    /// Restarts with the first `keep` batches of the log.
    fn reopen(&self, state: &mut State, keep: usize) {
        state.log.truncate(keep);
        state.written = state.log.len();
        state.durable = state.durable.min(keep);
        state.sync_wanted = NextOffset(0);
        state.disk_failed = false;
        state.reopened_at = state.end_of(state.log.len());
        for sent in &mut state.sent {
            let is_lost = |base: Offset| !state.log.iter().any(|entry| entry.base == base);
            match sent {
                Sent::Waiting => *sent = Sent::Unknown,
                Sent::Acked(base) if self.acks != Acks::All && is_lost(*base) => {
                    *sent = Sent::Unknown;
                }
                _ => {}
            }
        }
        let fence = Fence(state.replica.fence().0 + 1);
        let mut replica = state.replica.clone();
        if !survives(|| replica = self.open(state, fence)) {
            state.broken = Some(CORE_CHECKS);
        }
        state.replica = replica;
        state.greatest = (NextOffset(0), NextOffset(0));
    }

    fn send(&self, state: &mut State, number: usize, refused: bool) {
        let token = (number * 16 + usize::from(state.attempts[number])) as u64;
        state.attempts[number] += 1;
        if state.sent[number] != Sent::Waiting && !matches!(state.sent[number], Sent::Acked(_)) {
            state.sent[number] = Sent::Waiting;
        }
        let input = Input::Append {
            token,
            batch: self.batch(number),
            acks: self.acks,
            origin: Origin::Client,
            expected: None,
        };
        self.step(state, input, refused);
    }

    fn step(&self, state: &mut State, input: Input, refuse: bool) {
        let mut out = Vec::new();
        if !survives(|| state.replica.step(Mono(0), input, &mut out)) {
            state.broken = Some(CORE_CHECKS);
            return;
        }
        for effect in out {
            match effect {
                Effect::Append {
                    token,
                    base_offset,
                    leader_epoch,
                    ..
                } => {
                    if refuse {
                        // Ignore the other effects of this step.
                        let error = ErrorCode::KAFKA_STORAGE_ERROR;
                        let input = Input::AppendFailed { token, error };
                        return self.step(state, input, false);
                    }
                    if state.disk_failed {
                        state.broken = Some(NOT_AFTER_FAILURE);
                    }
                    let number = token as usize / 16;
                    state.log.push(Entry {
                        base: base_offset,
                        epoch: leader_epoch,
                        batch: if number == MARKER {
                            self.marker()
                        } else {
                            self.batch(number)
                        },
                    });
                }
                Effect::Sync { upto, .. } => state.sync_wanted = state.sync_wanted.max(upto),
                Effect::HighWatermarkMoved { high_watermark, .. } => {
                    let committed = state.committed.len();
                    let news = state.log.iter().skip(committed);
                    let news = news.take_while(|entry| entry.end() <= high_watermark);
                    let news: Vec<Entry> = news.cloned().collect();
                    state.committed.extend(news);
                }
                Effect::WentOffline { .. } if !state.disk_failed => {
                    state.broken = Some(NOT_OFFLINE);
                }
                Effect::Appended { token, result } => self.hear_answer(state, token, result),
                _ => {}
            }
        }
        let (high_watermark, durable) = state.greatest;
        let now = (state.replica.high_watermark(), state.replica.durable_end());
        if now.0 < high_watermark || now.1 < durable {
            state.broken = Some(ONLY_GROWS);
        }
        state.greatest = now;
    }

    fn hear_answer(&self, state: &mut State, token: u64, result: Result<Appended, ErrorCode>) {
        let number = token as usize / 16;
        if number == MARKER {
            return;
        }
        match result {
            Ok(appended) => {
                let entry = state
                    .log
                    .iter()
                    .find(|entry| entry.base == appended.base_offset);
                if entry.is_none_or(|entry| entry.batch != self.batch(number)) {
                    state.broken = Some(ACK_IN_LOG);
                }
                let safe = match self.acks {
                    Acks::All => state.durable,
                    Acks::None | Acks::Leader => state.written,
                };
                if appended.next_offset > state.end_of(safe) {
                    state.broken = Some(ACK_SAFE);
                }
                if let Sent::Acked(base) = state.sent[number]
                    && base != appended.base_offset
                {
                    state.broken = Some(ONE_PLACE);
                }
                state.sent[number] = Sent::Acked(appended.base_offset);
            }
            Err(ErrorCode::KAFKA_STORAGE_ERROR) => {
                if state.sent[number] == Sent::Waiting {
                    state.sent[number] = Sent::Unknown;
                }
            }
            Err(_) => state.broken = Some(NOT_REFUSED),
        }
    }

    /// Whether the producer can send this batch now: in order, at most two at a time, and no new
    /// batch while the result of an earlier one is unknown.
    fn may_send(&self, state: &State, number: usize) -> bool {
        let earlier = &state.sent[..number];
        let waiting = earlier
            .iter()
            .filter(|sent| **sent == Sent::Waiting)
            .count();
        let settled = |sent: &Sent| matches!(sent, Sent::Waiting | Sent::Acked(_));
        earlier.iter().all(settled)
            && waiting < 2
            && !matches!(state.sent[number], Sent::Acked(_))
            && state.attempts[number] <= self.bounds.resends
    }
}

impl State {
    fn end_of(&self, entries: usize) -> NextOffset {
        let last = entries.checked_sub(1).and_then(|last| self.log.get(last));
        last.map_or(NextOffset(0), Entry::end)
    }

    fn in_log(&self, batch: &BatchMeta) -> usize {
        self.log
            .iter()
            .filter(|entry| entry.batch == *batch)
            .count()
    }
}

fn scenarios() -> Vec<Scenario> {
    let model = |bounds, transactional, acks| Single {
        bounds,
        transactional,
        acks,
    };
    vec![
        Scenario::new("single-idempotent", model(Bounds::FULL, false, Acks::All)).kills(&[
            "producer-sequence-does-not-wrap",
            "producer-refuses-duplicate-in-flight",
            "producer-duplicate-gets-other-offset",
            "producer-duplicate-gets-offset-zero",
            "producer-keeps-rolled-back-batch",
            "storage-durable-without-sync",
            "storage-appends-after-disk-failure",
            "storage-counts-sync-from-before-truncation",
            "storage-late-sync-lowers-durable-end",
            "replication-leader-does-not-record-epoch",
        ]),
        Scenario::new(
            "single-transactional",
            model(Bounds::SMALL, true, Acks::All),
        )
        .kills(&["txn-second-batch-moves-start"]),
        Scenario::new("single-acks-1", model(Bounds::SMALL, false, Acks::Leader))
            .kills(&["replication-counts-write-of-older-log"]),
    ]
}

impl std::fmt::Display for Single {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let it = self.bounds;
        write!(
            f,
            "{} batches x {} sends, {} crash, {} EIO, {} refused append, {} election",
            it.batches,
            it.resends + 1,
            it.crashes,
            it.io_failures,
            it.append_failures,
            it.elections
        )
    }
}

impl Model for Single {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let recovered = Recovered {
            fence: Fence(0),
            log_start: Offset(0),
            log_end: NextOffset(0),
            durable_end: NextOffset(0),
            high_watermark: None,
            log: LogState::default(),
        };
        vec![State {
            replica: Replica::new(self.config(), recovered),
            epoch: 0,
            log: Vec::new(),
            written: 0,
            durable: 0,
            sync_wanted: NextOffset(0),
            disk_failed: false,
            reopened_at: NextOffset(0),
            news: BTreeSet::new(),
            sent: vec![Sent::Not; self.bounds.batches],
            attempts: vec![0; self.bounds.batches],
            committed: Vec::new(),
            greatest: (NextOffset(0), NextOffset(0)),
            crashes: 0,
            io_failures: 0,
            append_failures: 0,
            elections: 0,
            broken: None,
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        if state.broken.is_some() {
            return;
        }
        let bounds = self.bounds;
        if !state.replica.is_leader() && !state.disk_failed {
            actions.push(Action::Lead);
        }
        if state.replica.is_leader() {
            if state.elections < bounds.elections {
                actions.push(Action::Lead);
            }
            for number in (0..bounds.batches).filter(|number| self.may_send(state, *number)) {
                actions.push(Action::Send(number));
                if state.append_failures < bounds.append_failures {
                    actions.push(Action::SendRefused(number));
                }
            }
            let all_sent = state.sent.iter().all(|sent| matches!(sent, Sent::Acked(_)));
            if self.transactional && all_sent && state.in_log(&self.marker()) == 0 {
                actions.push(Action::Abort);
            }
        }
        if !state.disk_failed {
            if state.written < state.log.len() {
                actions.push(Action::Write);
            }
            if state.durable < state.written && state.end_of(state.durable) < state.sync_wanted {
                actions.push(Action::Sync);
            }
            if state.io_failures < bounds.io_failures {
                actions.push(Action::Fail);
            }
        }
        actions.extend(state.news.iter().map(|news| Action::Hear(*news)));
        let rest = state.durable..=state.log.len();
        if state.disk_failed {
            actions.extend(rest.clone().map(Action::Reopen));
        }
        if state.crashes < bounds.crashes {
            actions.extend(rest.map(Action::Crash));
        }
    }

    fn next_state(&self, before: &State, action: Action) -> Option<State> {
        let mut state = before.clone();
        match action {
            Action::Lead => {
                state.elections += u8::from(state.replica.is_leader());
                state.epoch += 1;
                let input = Input::BecomeLeader {
                    leader_epoch: LeaderEpoch(state.epoch),
                    partition_epoch: PartitionEpoch(0),
                    isr: vec![ME],
                    replicas: vec![ME],
                    adding: Vec::new(),
                    eligible: Vec::new(),
                };
                self.step(&mut state, input, false);
            }
            Action::Send(number) => self.send(&mut state, number, false),
            Action::SendRefused(number) => {
                state.append_failures += 1;
                self.send(&mut state, number, true);
            }
            Action::Abort => {
                let input = Input::Append {
                    token: (MARKER * 16) as u64,
                    batch: self.marker(),
                    acks: Acks::All,
                    origin: Origin::Coordinator,
                    expected: None,
                };
                self.step(&mut state, input, false);
            }
            Action::Write => {
                state.written = state.log.len();
                let upto = state.end_of(state.written);
                state
                    .news
                    .insert(News::Written(state.replica.fence(), upto));
            }
            Action::Sync => {
                state.durable = state.written;
                let upto = state.end_of(state.durable);
                state.news.insert(News::Synced(state.replica.fence(), upto));
            }
            Action::Hear(news) => {
                state.news.remove(&news);
                let input = match news {
                    News::Written(fence, upto) => Input::Written { fence, upto },
                    News::Synced(fence, upto) => Input::Synced { fence, upto },
                };
                self.step(&mut state, input, false);
            }
            Action::Fail => {
                state.io_failures += 1;
                state.disk_failed = true;
                let input = Input::IoFailed {
                    fence: state.replica.fence(),
                    reason: String::new(),
                };
                self.step(&mut state, input, false);
            }
            Action::Reopen(keep) => self.reopen(&mut state, keep),
            Action::Crash(keep) => {
                state.crashes += 1;
                state.news.clear();
                self.reopen(&mut state, keep);
            }
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        macro_rules! not_broken {
            ($name:expr) => {
                Property::always($name, |_: &Single, state: &State| {
                    state.broken != Some($name)
                })
            };
        }
        vec![
            not_broken!(CORE_CHECKS),
            not_broken!(ACK_IN_LOG),
            not_broken!(ACK_SAFE),
            not_broken!(ONE_PLACE),
            not_broken!(NOT_REFUSED),
            not_broken!(NOT_AFTER_FAILURE),
            not_broken!(NOT_OFFLINE),
            not_broken!(ONLY_GROWS),
            Property::always(
                "an acknowledged batch stays",
                |model: &Single, state: &State| {
                    state
                        .sent
                        .iter()
                        .enumerate()
                        .all(|(number, sent)| match sent {
                            Sent::Acked(base) => state.log.iter().any(|entry| {
                                entry.base == *base && entry.batch == model.batch(number)
                            }),
                            _ => true,
                        })
                },
            ),
            Property::always(
                "readers see what was acknowledged, or wait for it",
                |_: &Single, state: &State| {
                    let replica = &state.replica;
                    let shown = replica
                        .owed_to_readers()
                        .unwrap_or(replica.high_watermark());
                    let acknowledged = |entry: &&Entry| {
                        state.sent.contains(&Sent::Acked(entry.base))
                            && entry.end() > state.reopened_at
                    };
                    let mut acknowledged = state.log.iter().filter(acknowledged);
                    replica.is_offline() || acknowledged.all(|entry| entry.end() <= shown)
                },
            ),
            Property::always("what was committed stays", |_: &Single, state: &State| {
                state.log.starts_with(&state.committed)
            }),
            Property::always(
                "no batch twice, none out of order",
                |model: &Single, state: &State| {
                    let data = state
                        .log
                        .iter()
                        .filter(|entry| entry.batch.control.is_none());
                    data.enumerate()
                        .all(|(i, entry)| entry.batch == model.batch(i))
                },
            ),
            Property::always("offsets have no gap", |_: &Single, state: &State| {
                (0..state.log.len()).all(|i| state.log[i].base.end_before() == state.end_of(i))
            }),
            Property::always(
                "epochs are those of the log",
                |_: &Single, state: &State| {
                    let mut truth: Vec<EpochEntry> = Vec::new();
                    for entry in &state.log {
                        if truth.last().is_none_or(|last| last.epoch != entry.epoch) {
                            let (epoch, start) = (entry.epoch, entry.base);
                            truth.push(EpochEntry { epoch, start });
                        }
                    }
                    if state.replica.is_leader()
                        && truth.last().is_none_or(|last| last.epoch.0 != state.epoch)
                    {
                        truth.push(EpochEntry {
                            epoch: LeaderEpoch(state.epoch),
                            start: state.replica.log_end().position(),
                        });
                    }
                    state.replica.is_offline() || state.replica.epochs().entries() == truth
                },
            ),
            Property::always(
                "the last stable offset is that of the log",
                |_: &Single, state: &State| {
                    let high_watermark = state.replica.high_watermark();
                    let mut open = None;
                    for entry in state.log.iter().filter(|entry| entry.batch.transactional) {
                        if entry.batch.control.is_none() {
                            open = open.or(Some(entry.base.end_before()));
                        } else if entry.end() <= high_watermark {
                            open = None;
                        }
                    }
                    let truth = open.map_or(high_watermark, |open| open.min(high_watermark));
                    state.replica.last_stable_offset() == truth
                },
            ),
            Property::sometimes("everything is acknowledged", |_: &Single, state: &State| {
                state.sent.iter().all(|sent| matches!(sent, Sent::Acked(_)))
            }),
            Property::sometimes("a crash takes a batch", |model: &Single, state: &State| {
                state.crashes > 0
                    && (0..model.bounds.batches).any(|number| {
                        state.attempts[number] > 0 && state.in_log(&model.batch(number)) == 0
                    })
            }),
            Property::sometimes(
                "a batch is repeated while in flight",
                |_: &Single, state: &State| {
                    state.replica.waiting()
                        > state
                            .sent
                            .iter()
                            .filter(|sent| **sent == Sent::Waiting)
                            .count()
                },
            ),
            Property::sometimes(
                "stale news of the disk is under way",
                |_: &Single, state: &State| {
                    let stale = |news: &News| match news {
                        News::Written(fence, _) | News::Synced(fence, _) => {
                            *fence != state.replica.fence()
                        }
                    };
                    state.news.iter().any(stale)
                },
            ),
        ]
    }
}
