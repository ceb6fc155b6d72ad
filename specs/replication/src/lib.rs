//! M1 and M2: three replicas of a partition, and the controller's decisions about it.
//!
//! The replicas are [`partition::Replica`], and [`controller::partition::Change`] decides. The model
//! adds the logs, the network and the faults.
//!
//! A fetch and its answer are one step, and so are an append and its sync, unless an [`Event`] splits
//! them. Metadata reaches each broker at any later time, and so does an ISR change the controller.

mod control;
mod node;
mod scenarios;
mod words;

use std::fmt;

use kit::Models;
use kit::parts::{
    AS_SPECIFIED, Bounds, Broken, Refinement, Shared, Spent, agree, describe, id, invariants,
};
use kit::run::{CORE_CHECKS, survives};
use partition::{Durability, FetchPosition, Input, LeaderAnswer};
use stateright::{Model, Property};
use types::NextOffset;

use self::control::{Control, Metadata};
use self::node::{Node, Record};

#[must_use]
pub fn models() -> Models {
    let folder = env!("CARGO_MANIFEST_DIR");
    Models {
        specified: Models::new(folder, [scenarios::all(true)]).scenarios,
        ..Models::new(folder, [scenarios::all(false)])
    }
}

const NODES: usize = 3;

const LOGS_MATCH: &str = "R1: logs with the same epoch at an offset are equal up to it";
const CANDIDATES_COMPLETE: &str = "R3: the ISR and the ELR have every committed record";
const COMMITTED_STAYS: &str = "R9: replicas agree below their high watermarks";
const ANSWERS_TRUE: &str = "R10: acknowledged is committed, refused is not in the log";
const AGREEMENT_TRUE: &str = "R14: a follower goes on only where the logs agree";
const UNCLEAN_IS_LAST: &str = "R16: an unclean election takes min ISR lost copies";
const BEST_LOG_LEADS: &str = "R2: an unclean election finds a complete last known replica";
const OLD_DISK_LOSES: &str = "R24: an old disk does not win against a fuller replica that runs";
const FULLER_TAKES_OVER: &str = "R25: a fuller replica is not cut while nothing new is committed";
const FENCED_OUTSIDE: &str = "C3: no fenced broker is in the ISR";
const METADATA_APPLIED: &str = "V3: a leader acts on new metadata at once";
const ONLY_REPLICAS: &str = "R11: only the fetches of replicas count";
const EPOCHS_GROW: &str = "C7: a replica never goes back to older metadata";

/// Something that happens to one node, a bounded number of times.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Event {
    /// The leader gets a record with `acks=all`.
    Produce,
    /// An operator makes this member of the ISR the leader.
    Elect,
    /// The leader finds that all followers behind its log end lag too much.
    Lag,
    /// The leader's ISR change times out. It can still reach the controller.
    Timeout,
    /// The controller fences the broker, which goes on running.
    Fence,
    /// The controller replaces this leader, which goes on running and is not fenced.
    Unreachable,
    /// The broker loses what is not synced, and registers again.
    PowerLoss,
    /// The broker registers with an empty disk.
    DiskLoss,
    /// The broker registers with its disk as it was at the start, which has one record.
    OldDisk,
    /// The replica finds that it cannot read its log.
    Damage,
    /// The replica cannot write for a moment, and resigns.
    WriteError,
    /// Syncs wait until [`Action::Sync`].
    SlowDisk,
    /// A fetch waits until [`Action::Deliver`]. The follower can send others.
    LateFetch,
    /// The answer to a fetch waits.
    LateAnswer,
    /// Today's metadata reaches the replica once more, later.
    LateMetadata,
    /// `min.insync.replicas` changes between 1 and 2.
    MinIsr,
    /// A reassignment removes this replica, or adds it.
    Reassign,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Action {
    On(usize, Event),
    Fetch(usize),
    Sync(usize),
    /// The broker gets the newest metadata.
    Learn(usize),
    Unfence(usize),
    /// The controller hears how the log of this replica is.
    Report(usize),
    /// The controller gets the ISR change with this index.
    Decide(usize),
    /// The late message with this index arrives.
    Deliver(usize),
}

#[derive(Clone, Debug, PartialEq, Hash)]
enum Message {
    Fetch {
        from: usize,
        to: usize,
        broker_epoch: i64,
        at: FetchPosition,
    },
    Answer {
        to: usize,
        broker_epoch: i64,
        asked: FetchPosition,
        answer: LeaderAnswer,
        high_watermark: NextOffset,
        record: Option<Record>,
    },
    Metadata {
        to: usize,
        broker_epoch: i64,
        metadata: Shared<Metadata>,
    },
}

#[derive(Clone, Debug, PartialEq, Hash)]
pub(crate) struct State {
    nodes: [Shared<Node>; NODES],
    control: Shared<Control>,
    late: Vec<Message>,
    /// Every record that was ever below a high watermark.
    committed: Vec<Record>,
    /// An old disk has led alone, and has committed other records at the offsets of committed ones.
    has_forked: bool,
    refinement: Refinement<refinement::replication::Replication>,
    spent: Spent,
    broken: Broken,
}

#[derive(Clone)]
pub(crate) struct Replication {
    durability: Durability,
    min_isr: usize,
    /// The size of the ISR at the start. Node 0 leads, and has committed one record.
    isr: usize,
    bounds: Bounds<Event>,
    has_specification: bool,
}

impl fmt::Display for Replication {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Replication {
            durability,
            min_isr,
            isr,
            bounds,
            ..
        } = self;
        write!(
            f,
            "{durability:?}, ISR {isr}, min {min_isr}; {}",
            describe(bounds)
        )
    }
}

impl Model for Replication {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let control = Shared::new(Control::new(self));
        let mut state = State {
            nodes: std::array::from_fn(|n| Shared::new(Node::new(n, &control.metadata))),
            control,
            late: Vec::new(),
            committed: Vec::new(),
            has_forked: false,
            refinement: Refinement::new(self.has_specification),
            spent: Spent::default(),
            broken: Broken::default(),
        };
        let survived = survives(|| {
            (0..NODES).for_each(|n| state.judge_opened(n, false));
            (0..NODES).for_each(|n| state.learn(n));
            state.produce(0);
            // The first fetch copies the record, the second commits it, the third learns that.
            for n in (0..3).flat_map(|_| 1..self.isr) {
                state.act(Action::Fetch(n));
            }
        });
        state.broken.unless(survived, CORE_CHECKS);
        vec![state]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        // After an unclean election nothing is promised about earlier records. After a fork the host keeps both tails.
        if state.broken.0.is_some() || state.control.was_unclean || state.has_forked {
            return;
        }
        for (n, node) in state.nodes.iter().enumerate() {
            let possible = state
                .spent
                .left(self.bounds)
                .filter(|it| state.can_happen(n, *it));
            actions.extend(possible.map(|event| Action::On(n, event)));
            actions.extend(state.fetch_of(n).map(|_| Action::Fetch(n)));
            actions.extend(node.review(n).1.map(|_| Action::Report(n)));
            actions.extend(node.waits_for_disk().then_some(Action::Sync(n)));
            actions.extend((node.metadata != state.control.metadata).then_some(Action::Learn(n)));
            actions.extend(
                state
                    .control
                    .metadata
                    .is_fenced(n)
                    .then_some(Action::Unfence(n)),
            );
        }
        actions.extend((0..state.control.requests.len()).map(Action::Decide));
        actions.extend((0..state.late.len()).map(Action::Deliver));
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut next = state.clone();
        let survived = survives(|| {
            next.act(action);
            next.judge_decision();
            next.update_followers();
            next.check_election(state);
            next.check();
        });
        next.broken.unless(survived, CORE_CHECKS);
        if next == *state {
            return None;
        }
        if let Action::On(_, event) = action {
            next.spent.spend(self.bounds, event);
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut all = invariants![
            CORE_CHECKS,
            AS_SPECIFIED,
            LOGS_MATCH,
            CANDIDATES_COMPLETE,
            COMMITTED_STAYS,
            ANSWERS_TRUE,
            AGREEMENT_TRUE,
            UNCLEAN_IS_LAST,
            BEST_LOG_LEADS,
            OLD_DISK_LOSES,
            FULLER_TAKES_OVER,
            FENCED_OUTSIDE,
            METADATA_APPLIED,
            ONLY_REPLICAS,
            EPOCHS_GROW
        ];
        all.push(Property::<Self>::sometimes(
            "after all events, all replicas are in sync",
            |model, state| {
                let partition = &state.control.metadata.partition;
                let is_over = state.spent.left(model.bounds).next().is_none();
                is_over
                    && state.committed.len() > 1
                    && partition.isr.len() == partition.replicas.len()
            },
        ));
        all
    }
}

impl State {
    fn can_happen(&self, n: usize, event: Event) -> bool {
        let (node, metadata) = (&self.nodes[n], &self.control.metadata);
        let partition = &metadata.partition;
        match event {
            Event::Produce | Event::Lag => node.replica.is_leader(),
            Event::Timeout => self.control.requests.iter().any(|it| it.sender() == id(n)),
            Event::Elect => partition.leader != id(n) && partition.isr.contains(&id(n)),
            Event::Unreachable => partition.leader == id(n),
            Event::Fence => !metadata.is_fenced(n),
            Event::PowerLoss | Event::DiskLoss | Event::WriteError | Event::LateMetadata => true,
            Event::OldDisk => node.log.len() > 1,
            Event::Damage => !node.is_damaged && !node.log.is_empty(),
            Event::SlowDisk => !node.is_slow,
            Event::LateFetch | Event::LateAnswer => self.fetch_of(n).is_some(),
            Event::MinIsr => n == 0,
            Event::Reassign => partition.target_replicas().any(|it| it != id(n)),
        }
    }

    fn act(&mut self, action: Action) {
        match action {
            Action::On(n, event) => self.happen(n, event),
            Action::Fetch(n) => self.exchange(self.fetch_of(n)),
            Action::Sync(n) => {
                self.nodes[n].is_slow = false;
                self.sync(n);
            }
            Action::Learn(n) => self.learn(n),
            Action::Unfence(n) => self.control.set_fenced(n, false),
            Action::Report(n) => self.report(n),
            Action::Decide(index) => self.control.decide(index),
            Action::Deliver(index) => {
                let message = self.late.remove(index);
                self.exchange(Some(message));
            }
        }
    }

    fn happen(&mut self, n: usize, event: Event) {
        let node = &self.nodes[n];
        match event {
            Event::Produce => self.produce(n),
            Event::Elect => self.control.elect(n),
            Event::Lag => {
                for required in [Some(node.replica.log_end()), None] {
                    self.step(n, Input::CheckFollowers { required }, None);
                }
            }
            Event::Timeout => self.step(
                n,
                Input::IsrChangeFailed {
                    partition_epoch: node.replica.partition_epoch(),
                },
                None,
            ),
            Event::Unreachable => self.control.replace_leader(),
            Event::Fence => self.control.set_fenced(n, true),
            Event::PowerLoss | Event::DiskLoss => self.restart(n, event == Event::PowerLoss),
            Event::OldDisk => self.restart_with_old_disk(n),
            Event::WriteError => self.fail_to_write(n),
            Event::Damage => self.damage(n),
            Event::SlowDisk => self.nodes[n].is_slow = true,
            Event::LateFetch => self.late.extend(self.fetch_of(n)),
            Event::LateAnswer => {
                let answer = self.fetch_of(n).and_then(|fetch| self.deliver(fetch));
                self.late.extend(answer);
            }
            Event::LateMetadata => self.late.push(Message::Metadata {
                to: n,
                broker_epoch: node.metadata.epoch(n),
                metadata: node.metadata.clone(),
            }),
            Event::MinIsr => self.control.change_min_isr(),
            Event::Reassign => self.control.add_or_remove(n),
        }
    }

    /// Within a leader epoch, newer metadata does not change what a healthy follower does. So it need
    /// not be late, which saves many states.
    fn update_followers(&mut self) {
        for n in 0..NODES {
            let (node, newest) = (&self.nodes[n], &self.control.metadata);
            let follows = node.replica.is_follower()
                && node.replica.leader_epoch() == newest.partition.leader_epoch;
            if follows && !node.is_damaged && node.metadata != *newest {
                self.learn(n);
            }
        }
    }

    /// Delivers a message, and its answer.
    fn exchange(&mut self, mut next: Option<Message>) {
        while let Some(message) = next {
            next = self.deliver(message);
        }
    }

    /// A log that is a proper prefix of a running replica's, and lacks committed records, is not elected.
    fn check_election(&mut self, before: &State) {
        let (old, new) = (&before.control.metadata.partition, &self.control.metadata);
        let Ok(leader) = usize::try_from(new.partition.leader.0) else {
            return;
        };
        if old.isr.contains(&id(leader)) || self.control.was_unclean {
            return;
        }
        let log = &before.nodes[leader].log;
        let is_fuller = |(n, other): (usize, &Shared<Node>)| {
            !new.is_fenced(n) && other.held() == other.log && self.is_fuller(&other.log, log)
        };
        let holds = !before.nodes.iter().enumerate().any(is_fuller);
        self.broken.unless(holds, OLD_DISK_LOSES);
    }

    /// Whether `log` has all of `other`, and a committed record more.
    fn is_fuller(&self, log: &[Record], other: &[Record]) -> bool {
        let wanted = self.committed.get(..=other.len());
        wanted.is_some_and(|it| log.starts_with(it) && it.starts_with(other))
    }

    fn check(&mut self) {
        let has_old_disk = self.nodes.iter().any(|it| it.had_old_disk);
        let (control, broken) = (&self.control, &mut self.broken);
        if control.was_unclean {
            return broken.unless(
                control.lost_copies >= control.lowest_min_isr,
                UNCLEAN_IS_LAST,
            );
        }
        let partition = &control.metadata.partition;
        for (n, node) in self.nodes.iter().enumerate() {
            // An old disk that leads alone can pass its lack on. R24 and R25 say what holds then.
            let is_eligible = partition.isr.contains(&id(n)) || partition.elr.contains(&id(n));
            if is_eligible && !has_old_disk {
                broken.unless(
                    node.held().starts_with(&self.committed),
                    CANDIDATES_COMPLETE,
                );
            }
            broken.unless(
                !partition.isr.contains(&id(n)) || !control.metadata.is_fenced(n),
                FENCED_OUTSIDE,
            );
            for other in &self.nodes[..n] {
                let mut pairs = node.log.iter().zip(&other.log);
                let last = pairs.rposition(|(a, b)| a.epoch == b.epoch);
                broken.unless(
                    last.is_none_or(|at| agree(&node.log[..=at], &other.log)),
                    LOGS_MATCH,
                );
            }
        }
    }
}
