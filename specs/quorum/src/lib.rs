//! M3 and M4: three or four replicas of the metadata log, each a [`raft::QuorumReplica`].
//!
//! A request waits at its sender for any time, or is lost when the sender's role changes. The request
//! and its answer are one step, and so are a write and its sync, unless an [`Event`] splits them.

mod lone_voter;
mod network;
mod node;
mod scenarios;
mod words;

use std::fmt;

use kit::Models;
use kit::parts::{
    AS_SPECIFIED, Bounds, Broken, Refinement, Shared, Spent, describe, end, id, invariants,
};
use kit::run::{CORE_CHECKS, survives};
use raft::{Input, ReplicaKey, Request, Role, Timer, VoterChange};
use stateright::{Model, Property};
use types::LeaderEpoch;

use self::network::Message;
use self::node::{Entry, Node};

#[must_use]
pub fn models() -> Models {
    let folder = env!("CARGO_MANIFEST_DIR");
    Models {
        specified: Models::new(folder, [scenarios::all(true)]).scenarios,
        ..Models::new(folder, [lone_voter::scenarios(), scenarios::all(false)])
    }
}

const VOTERS: usize = 3;

const ONE_LEADER: &str = "K1: an epoch has at most one leader";
const VOTES_DURABLE: &str = "K3: a vote is on the disk of the voter that was asked";
const LEADER_COMPLETE: &str = "K5: a new leader has what earlier epochs committed";
const COMMITTED_STAYS: &str = "K6: replicas commit the same entries";
const COMMIT_RULE: &str = "K7: a commit ends in the leader's epoch and is durable on a majority";
const ONE_CHANGE: &str = "K11: one change of the voters at a time";
const VOTERS_OF_LOG: &str = "K12: the last voters in the log count";
const ONLY_VOTERS: &str = "K13: only voters campaign, and a majority of them elects";
const PRE_VOTE_HARMLESS: &str = "K14: a pre-vote starts no epoch";
const TAKES_PART: &str = "V2: a replica votes and campaigns whenever the quorum may need it";
const CLAIMS_DURABLE: &str = "K22: a replica claims only what is on its disk";

/// Something that happens to one node, a bounded number of times.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Event {
    Propose,
    /// The election timer fires, or the leader's check of its quorum.
    Timeout,
    /// The node loses what is not synced, and starts again.
    PowerLoss,
    /// The node resigns, syncs, and starts again.
    Restart,
    /// The node starts again with an empty directory.
    DiskLoss,
    /// The node starts again with an earlier snapshot of its disk. That takes longer than a replaced
    /// leader needs to step down.
    OldDisk,
    /// Writes of the log and of the vote wait until [`Action::Sync`].
    SlowDisk,
    /// A copy of a request waits until [`Action::Deliver`].
    LateRequest,
    /// An answer waits, and its request times out.
    LateAnswer,
    Snapshot,
    /// Every leader is asked to add this node.
    AddVoter,
    RemoveVoter,
}

/// A waiting request: its sender, its index there, and who gets it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Route {
    from: usize,
    index: usize,
    to: usize,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Action {
    On(usize, Event),
    Fetch(Route),
    /// Any other request.
    Call(Route),
    /// A follower loses contact with its leader, and then gets this pre-vote.
    Persuade(Route),
    Delay(Route, Event),
    /// On this node, the write with this index ends.
    Sync(usize, usize),
    /// The late message with this index arrives.
    Deliver(usize),
}

#[derive(Clone, Debug, PartialEq, Hash)]
pub(crate) struct State {
    nodes: Vec<Shared<Node>>,
    late: Vec<Message>,
    /// Every entry that was ever committed, and the epoch in which that happened.
    committed: Shared<(Vec<Entry>, Vec<LeaderEpoch>)>,
    /// A bit for each epoch that has had a leader.
    led: u64,
    /// What was durable in the directories that are lost.
    lost_disks: Shared<Vec<(ReplicaKey, Vec<Entry>)>>,
    refinement: Refinement<refinement::quorum::Quorum>,
    spent: Spent,
    broken: Broken,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Start {
    /// The nodes know each other's ids, but not their directories.
    Founding,
    /// The voters are known, and all logs are empty.
    Leaderless,
    /// Node 0 leads, and all nodes have its first entry.
    Led,
}

#[derive(Clone)]
pub(crate) struct Quorum {
    /// The first three are voters.
    nodes: usize,
    start: Start,
    bounds: Bounds<Event>,
    has_specification: bool,
}

impl fmt::Display for Quorum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} nodes, {:?}; {}",
            self.nodes,
            self.start,
            describe(self.bounds)
        )
    }
}

impl Model for Quorum {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let mut refinement = Refinement::new(self.has_specification);
        let mut state = State {
            nodes: (0..self.nodes)
                .map(|n| Shared::new(Node::new(n, self.start, &mut refinement)))
                .collect(),
            late: Vec::new(),
            committed: Shared::new(Default::default()),
            led: 0,
            lost_disks: Shared::new(Vec::new()),
            refinement,
            spent: Spent::default(),
            broken: Broken::default(),
        };
        let survived = survives(|| {
            (0..self.nodes).for_each(|n| state.run(n, Input::Start));
            if self.start == Start::Led {
                state.elect_first_leader();
            }
        });
        state.broken.unless(survived, CORE_CHECKS);
        vec![state]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        if state.broken.0.is_some() {
            return;
        }
        let left = || state.spent.left(self.bounds);
        for (n, node) in state.nodes.iter().enumerate() {
            let possible = left().filter(|it| state.can_happen(n, *it));
            actions.extend(possible.map(|event| Action::On(n, event)));
            actions.extend(node.can_complete().map(|index| Action::Sync(n, index)));
        }
        for (route, request) in state.routes() {
            let is_loyal = matches!(
                state.nodes[route.to].replica.role(),
                Role::Follower {
                    has_heard: true,
                    ..
                }
            );
            match request {
                Request::Fetch { .. } => actions.push(Action::Fetch(route)),
                Request::Vote {
                    is_pre_vote: true, ..
                } if is_loyal => actions.extend([Action::Call(route), Action::Persuade(route)]),
                _ => actions.push(Action::Call(route)),
            }
            let delays = left().filter(|it| matches!(it, Event::LateRequest | Event::LateAnswer));
            actions.extend(delays.map(|event| Action::Delay(route, event)));
        }
        actions.extend((0..state.late.len()).map(Action::Deliver));
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut next = state.clone();
        let survived = survives(|| next.act(action));
        next.broken.unless(survived, CORE_CHECKS);
        if let Action::On(_, event) | Action::Delay(_, event) = action {
            // An event without an effect would only repeat the search with smaller bounds.
            if next == *state {
                return None;
            }
            next.spent.spend(self.bounds, event);
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut all = invariants![
            CORE_CHECKS,
            AS_SPECIFIED,
            ONE_LEADER,
            VOTES_DURABLE,
            LEADER_COMPLETE,
            COMMITTED_STAYS,
            COMMIT_RULE,
            ONE_CHANGE,
            VOTERS_OF_LOG,
            ONLY_VOTERS,
            PRE_VOTE_HARMLESS,
            TAKES_PART,
            CLAIMS_DURABLE
        ];
        all.push(Property::<Self>::sometimes(
            "after all events, all logs are committed",
            |model, state| {
                let (committed, _) = &*state.committed;
                let is_over = state.spent.left(model.bounds).next().is_none();
                is_over
                    && !committed.is_empty()
                    && state.nodes.iter().all(|it| it.disk.log == *committed)
            },
        ));
        all
    }
}

impl State {
    fn elect_first_leader(&mut self) {
        self.happen(0, Event::Timeout);
        for turn in 0..64 {
            let routes = self.routes().map(|(route, _)| route);
            let routes: Vec<_> = routes.filter(|it| it.from == 0 || it.to == 0).collect();
            self.call(routes[turn % routes.len()]);
        }
        assert!(
            self.nodes
                .iter()
                .all(|it| it.replica.high_watermark() == end(1))
        );
    }

    fn can_happen(&self, n: usize, event: Event) -> bool {
        let node = &self.nodes[n];
        match event {
            Event::Propose => node.replica.is_leader(),
            Event::SlowDisk => !node.is_slow,
            Event::OldDisk => !self.nodes.iter().any(|it| {
                matches!(it.replica.role(), Role::Leader(_))
                    && it.replica.epoch() < node.replica.epoch()
            }),
            Event::Snapshot => node.replica.high_watermark() > node.disk.snapshot.end,
            Event::LateRequest | Event::LateAnswer => false,
            _ => true,
        }
    }

    fn act(&mut self, action: Action) {
        match action {
            Action::On(n, event) => self.happen(n, event),
            Action::Fetch(route) | Action::Call(route) => self.call(route),
            Action::Persuade(route) => {
                let leader = self.nodes[route.to].replica.leader_id();
                self.run(route.to, Input::LeaderGone { leader });
                self.call(route);
            }
            Action::Delay(route, Event::LateRequest) => self.delay_request(route),
            Action::Delay(route, _) => self.delay_answer(route),
            Action::Sync(n, index) => self.sync_slowly(n, index),
            Action::Deliver(index) => {
                let message = self.late.remove(index);
                self.deliver(vec![message]);
            }
        }
    }

    fn happen(&mut self, n: usize, event: Event) {
        let replica = &self.nodes[n].replica;
        match event {
            Event::Propose => self.run(
                n,
                Input::Propose {
                    token: 0,
                    records: 1,
                    epoch: replica.epoch(),
                },
            ),
            Event::Timeout => match replica.role() {
                Role::Leader(_) => self.run(n, Input::TimerFired(Timer::CheckQuorum)),
                _ => self.time_out(n),
            },
            Event::PowerLoss => self.restart(n),
            Event::Restart => self.resign_and_restart(n),
            Event::DiskLoss => self.lose_disk(n),
            Event::OldDisk => self.roll_back(n),
            Event::SlowDisk => self.nodes[n].is_slow = true,
            Event::Snapshot => self.make_snapshot(n),
            Event::AddVoter | Event::RemoveVoter => {
                for leader in 0..self.nodes.len() {
                    let change = match (
                        event,
                        self.nodes[leader].replica.voters().latest().on_node(id(n)),
                    ) {
                        (Event::AddVoter, _) => {
                            VoterChange::Add(self.nodes[n].disk.config.me, Vec::new())
                        }
                        (_, Some(voter)) => VoterChange::Remove(voter),
                        (_, None) => continue,
                    };
                    if matches!(self.nodes[leader].replica.role(), Role::Leader(_)) {
                        self.run(leader, Input::ChangeVoters { token: 0, change });
                    }
                }
            }
            Event::LateRequest | Event::LateAnswer => unreachable!("these happen to messages"),
        }
    }
}
