//! The only voter of a quorum, with its log and its `quorum-state`.
//!
//! `quorum-state` is replaced as a whole: after a crash it has the last durable state or the one
//! that was being written. The log has all synced records and some of the others. Completions of
//! disk operations can arrive late and in any order. After a disk failure, completions from before
//! can still arrive.
//!
//! The model checks that no epoch has two leaders, that committed records stay, that records are
//! durable and below a record of the leader's epoch when they are committed, and that a proposal is
//! appended only in the epoch in which it was decided.

use std::collections::BTreeSet;

use kit::Scenario;
use kit::run::{CORE_CHECKS, survives};
use partition::{EpochCache, EpochEntry};
use raft::{
    Effect, ElectionState, Fence, Input, QuorumConfig, QuorumReplica, Recovered, ReplicaKey,
    SnapshotId, VoterSet,
};
use stateright::{Model, Property};
use types::{BrokerId, LeaderEpoch, Mono, NextOffset, Offset, Uuid};

/// Limits of the model.
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    pub crashes: u8,
    pub io_failures: u8,
    /// Proposals of the current epoch or the one before.
    pub proposals: u8,
    /// Timeouts of the election timer.
    pub timers: u8,
}

impl Bounds {
    /// For the full check.
    pub const FULL: Bounds = Bounds {
        crashes: 2,
        io_failures: 1,
        proposals: 2,
        timers: 1,
    };
}

#[derive(Clone, Copy, Debug)]
pub struct LoneVoter {
    pub bounds: Bounds,
}

/// A record: its epoch and its proposal (0 for the first record of a leader).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Record {
    epoch: i32,
    proposal: u8,
}

/// The completion of a disk operation that has not arrived yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum News {
    /// `quorum-state` has this content.
    Persisted(u64, ElectionState),
    /// The log is durable up to this offset.
    Synced(Fence, NextOffset),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    replica: QuorumReplica,
    started: bool,
    resigned: bool,
    incarnation: u64,
    log: Vec<Record>,
    durable: usize,
    sync_wanted: usize,
    election: ElectionState,
    election_wanted: Option<ElectionState>,
    news: BTreeSet<News>,
    /// Epoch and incarnation of all leaders.
    leaderships: BTreeSet<(i32, u64)>,
    /// All records that were ever committed.
    committed: Vec<Record>,
    high_watermark: NextOffset,
    /// The epoch of each proposal.
    proposed: Vec<i32>,
    crashes: u8,
    io_failures: u8,
    timers: u8,
    broken: Option<&'static str>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Start,
    /// `quorum-state` becomes durable.
    Persist,
    /// The log becomes durable.
    Sync,
    /// The completion of a disk operation arrives.
    Hear(News),
    /// The election timer fires.
    Timer,
    /// The state machine proposes a record that it decided in this epoch.
    Propose(i32),
    Fail,
    /// The power fails.
    Crash {
        /// The number of records that survive.
        keep: usize,
        /// Whether `quorum-state` has the content that was being written.
        election: bool,
    },
    /// Restarts after a disk failure. Older completions can still arrive.
    Reopen {
        /// The number of records that survive.
        keep: usize,
    },
}

const ONE_LEADER: &str = "an epoch has one leader, once";
const VOTE_DURABLE: &str = "a leader's vote is durable";
const OWN_EPOCH: &str = "only an own record commits";
const COMMIT_DURABLE: &str = "what is committed is durable";
const ONLY_GROWS: &str = "the high watermark only grows";
const PROPOSED_EPOCH: &str = "a proposal is appended in its epoch";
const CONFIRMED: &str = "who may decide has committed its first record";

fn me() -> ReplicaKey {
    ReplicaKey {
        id: BrokerId(1),
        directory_id: Uuid([1; 16]),
    }
}

impl LoneVoter {
    fn open(
        incarnation: u64,
        election: ElectionState,
        log: &[Record],
        durable: usize,
    ) -> QuorumReplica {
        let mut epochs = EpochCache::default();
        for (offset, record) in log.iter().enumerate() {
            let epoch = LeaderEpoch(record.epoch);
            if epochs
                .latest()
                .is_none_or(|EpochEntry { epoch: last, .. }| last < epoch)
            {
                epochs.assign(epoch, Offset(offset as i64));
            }
        }
        let config = QuorumConfig {
            election_timeout_ms: 0,
            fetch_timeout_ms: 0,
            ..QuorumConfig::new(me(), VoterSet::new([me()]), 0)
        };
        let recovered = Recovered {
            fence: Fence(incarnation),
            election,
            snapshot: SnapshotId::default(),
            epochs,
            log_end: NextOffset(log.len() as i64),
            durable_end: NextOffset(durable as i64),
            voters: Vec::new(),
            committed: NextOffset(0),
            may_be_old: true,
        };
        QuorumReplica::new(config, recovered)
    }

    fn restart(state: &mut State, keep: usize) {
        state.log.truncate(keep);
        state.durable = state.durable.min(keep);
        state.sync_wanted = 0;
        state.election_wanted = None;
        state.incarnation += 1;
        state.started = false;
        state.resigned = false;
        state.high_watermark = NextOffset(0);
        let mut replica = state.replica.clone();
        let (incarnation, election) = (state.incarnation, state.election);
        if !survives(|| replica = LoneVoter::open(incarnation, election, &state.log, state.durable))
        {
            state.broken = Some(CORE_CHECKS);
        }
        state.replica = replica;
    }

    fn step(state: &mut State, input: Input) {
        let mut out = Vec::new();
        if !survives(|| state.replica.step(Mono(0), input, &mut out)) {
            state.broken = Some(CORE_CHECKS);
            return;
        }
        for effect in out {
            match effect {
                Effect::PersistElection(election) => state.election_wanted = Some(election),
                Effect::AppendLeaderChange { epoch, .. } => {
                    let elsewhere = (epoch.0, state.incarnation);
                    let others = state.leaderships.iter();
                    if others.into_iter().any(|(led, _)| *led == epoch.0) {
                        state.broken = Some(ONE_LEADER);
                    }
                    if state.election.leader_epoch != epoch || state.election.voted != Some(me()) {
                        state.broken = Some(VOTE_DURABLE);
                    }
                    state.leaderships.insert(elsewhere);
                    state.log.push(Record {
                        epoch: epoch.0,
                        proposal: 0,
                    });
                }
                Effect::Append { token, epoch, .. } => {
                    if state.proposed[token as usize] != epoch.0 {
                        state.broken = Some(PROPOSED_EPOCH);
                    }
                    state.log.push(Record {
                        epoch: epoch.0,
                        proposal: token as u8 + 1,
                    });
                }
                Effect::Sync { upto, .. } => {
                    state.sync_wanted = state.sync_wanted.max(upto.0 as usize);
                }
                Effect::CommittedUpto(upto) => {
                    let end = upto.0 as usize;
                    let last = end.checked_sub(1).and_then(|last| state.log.get(last));
                    if last.is_none_or(|last| last.epoch != state.replica.epoch().0) {
                        state.broken = Some(OWN_EPOCH);
                    }
                    if end > state.durable {
                        state.broken = Some(COMMIT_DURABLE);
                    }
                    if upto < state.high_watermark {
                        state.broken = Some(ONLY_GROWS);
                    }
                    state.high_watermark = upto;
                    let news: Vec<Record> = state.log[..end.min(state.log.len())]
                        .iter()
                        .skip(state.committed.len())
                        .copied()
                        .collect();
                    state.committed.extend(news);
                }
                Effect::BecameLeader { start, .. }
                    if state.high_watermark <= start.end_before() =>
                {
                    state.broken = Some(CONFIRMED);
                }
                Effect::Resigned { .. } => state.resigned = true,
                // The other effects concern other replicas.
                _ => {}
            }
        }
    }
}

pub(crate) fn scenarios() -> Vec<Scenario> {
    let must_kill = &[
        "storage-acknowledges-before-storing",
        "quorum-commits-before-own-record",
        "quorum-candidate-keeps-epoch",
        "quorum-commits-older-epoch-by-counting",
        "quorum-appends-proposal-in-later-epoch",
        "quorum-high-watermark-goes-back",
        "quorum-counts-own-vote-before-sync",
        "quorum-leader-serves-before-commit",
    ];
    vec![
        Scenario::new(
            "lone-voter",
            LoneVoter {
                bounds: Bounds::FULL,
            },
        )
        .kills(must_kill),
    ]
}

impl std::fmt::Display for LoneVoter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let it = self.bounds;
        write!(
            f,
            "{} crashes, {} EIO, {} proposals, {} timer",
            it.crashes, it.io_failures, it.proposals, it.timers
        )
    }
}

impl Model for LoneVoter {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State {
            replica: LoneVoter::open(0, ElectionState::NONE, &[], 0),
            started: false,
            resigned: false,
            incarnation: 0,
            log: Vec::new(),
            durable: 0,
            sync_wanted: 0,
            election: ElectionState::NONE,
            election_wanted: None,
            news: BTreeSet::new(),
            leaderships: BTreeSet::new(),
            committed: Vec::new(),
            high_watermark: NextOffset(0),
            proposed: Vec::new(),
            crashes: 0,
            io_failures: 0,
            timers: 0,
            broken: None,
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        if state.broken.is_some() {
            return;
        }
        if !state.started {
            actions.push(Action::Start);
        }
        if state.election_wanted.is_some() && !state.resigned {
            actions.push(Action::Persist);
        }
        if state.durable < state.log.len().min(state.sync_wanted) && !state.resigned {
            actions.push(Action::Sync);
        }
        actions.extend(state.news.iter().copied().map(Action::Hear));
        if state.started && state.timers < self.bounds.timers {
            actions.push(Action::Timer);
        }
        if state.started && state.proposed.len() < usize::from(self.bounds.proposals) {
            let epoch = state.replica.epoch().0;
            actions.push(Action::Propose(epoch));
            actions.push(Action::Propose(epoch - 1));
        }
        let rest = state.durable..=state.log.len();
        if state.resigned {
            actions.extend(rest.clone().map(|keep| Action::Reopen { keep }));
        } else if state.io_failures < self.bounds.io_failures {
            actions.push(Action::Fail);
        }
        if state.crashes < self.bounds.crashes {
            for keep in rest {
                actions.push(Action::Crash {
                    keep,
                    election: false,
                });
                if state.election_wanted.is_some() {
                    actions.push(Action::Crash {
                        keep,
                        election: true,
                    });
                }
            }
        }
    }

    fn next_state(&self, before: &State, action: Action) -> Option<State> {
        let mut state = before.clone();
        match action {
            Action::Start => {
                state.started = true;
                LoneVoter::step(&mut state, Input::Start);
            }
            Action::Persist => {
                let election = state.election_wanted.take()?;
                state.election = election;
                state
                    .news
                    .insert(News::Persisted(state.incarnation, election));
            }
            Action::Sync => {
                state.durable = state.log.len();
                let upto = NextOffset(state.durable as i64);
                state
                    .news
                    .insert(News::Synced(Fence(state.incarnation), upto));
            }
            Action::Hear(news) => {
                state.news.remove(&news);
                let input = match news {
                    News::Persisted(_, election) => Input::ElectionPersisted(election),
                    News::Synced(fence, upto) => Input::Synced { fence, upto },
                };
                LoneVoter::step(&mut state, input);
            }
            Action::Timer => {
                state.timers += 1;
                LoneVoter::step(&mut state, Input::TimerFired(raft::Timer::Election));
            }
            Action::Propose(epoch) => {
                state.proposed.push(epoch);
                let input = Input::Propose {
                    token: state.proposed.len() as u64 - 1,
                    records: 1,
                    epoch: LeaderEpoch(epoch),
                };
                LoneVoter::step(&mut state, input);
            }
            Action::Fail => {
                state.io_failures += 1;
                let input = Input::IoFailed {
                    fence: Fence(state.incarnation),
                    reason: String::new(),
                };
                LoneVoter::step(&mut state, input);
            }
            Action::Crash { keep, election } => {
                state.crashes += 1;
                state.news.clear();
                if election && let Some(wanted) = state.election_wanted {
                    state.election = wanted;
                }
                LoneVoter::restart(&mut state, keep);
            }
            Action::Reopen { keep } => LoneVoter::restart(&mut state, keep),
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        macro_rules! not_broken {
            ($name:expr) => {
                Property::always($name, |_: &LoneVoter, state: &State| {
                    state.broken != Some($name)
                })
            };
        }
        vec![
            not_broken!(CORE_CHECKS),
            not_broken!(ONE_LEADER),
            not_broken!(VOTE_DURABLE),
            not_broken!(OWN_EPOCH),
            not_broken!(COMMIT_DURABLE),
            not_broken!(ONLY_GROWS),
            not_broken!(PROPOSED_EPOCH),
            not_broken!(CONFIRMED),
            Property::always(
                "what was committed stays",
                |_: &LoneVoter, state: &State| state.log.starts_with(&state.committed),
            ),
            Property::always(
                "epochs in the log only grow",
                |_: &LoneVoter, state: &State| {
                    state
                        .log
                        .windows(2)
                        .all(|pair| pair[0].epoch < pair[1].epoch || pair[1].proposal > 0)
                },
            ),
            Property::sometimes(
                "a proposal is committed in a third epoch",
                |_: &LoneVoter, state: &State| {
                    state
                        .committed
                        .iter()
                        .any(|record| record.proposal > 0 && record.epoch > 2)
                },
            ),
            Property::sometimes("a crash takes the vote", |_: &LoneVoter, state: &State| {
                state.crashes > 0 && state.election.voted.is_none()
            }),
            Property::sometimes(
                "an earlier epoch's record is durable and not committed",
                |_: &LoneVoter, state: &State| {
                    state.log.first().is_some_and(|first| {
                        state.durable > 0
                            && state.committed.is_empty()
                            && first.epoch < state.replica.epoch().0
                    })
                },
            ),
        ]
    }
}
