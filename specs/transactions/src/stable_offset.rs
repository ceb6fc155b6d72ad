//! M6: what a `read_committed` consumer may read, on two replicas that change roles and truncate.
//!
//! The model computes the last stable offset and the aborted transactions from the whole log, and
//! compares them with what the replicas keep up to date.

use std::fmt;

use kit::Scenario;
use kit::parts::{Shared, end, id};
use partition::{
    AbortedTransaction, BatchMeta, Control, Cut, Effect, Follower, Input, Isolation, LeaderAnswer,
    LeaderOffsets, Marker, Readable, Replica,
};
use stateright::{Model, Property};
use txn::Producer;
use types::{LeaderEpoch, Offset, PartitionEpoch, Sequence};

use crate::batches;

pub(crate) fn scenarios() -> Vec<Scenario> {
    let model = StableOffset {
        producers: 3,
        batches: 4,
        elections: 1,
    };
    vec![Scenario::new("m6-stable-offset", model).small().kills(&[
        "txn-fetch-reads-past-stable-offset",
        "txn-stable-one-offset-early",
        "txn-stable-before-marker-commits",
        "txn-read-committed-ends-at-high-watermark",
        "txn-second-batch-moves-start",
    ])]
}

#[derive(Clone)]
struct StableOffset {
    producers: i64,
    batches: u8,
    elections: i32,
}

impl fmt::Display for StableOffset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} producers, {} batches or markers, {} Elect",
            self.producers, self.batches, self.elections
        )
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Action {
    Produce(i64),
    Commit(i64),
    Abort(i64),
    Fetch,
    Elect,
}

#[derive(Clone, Debug, PartialEq, Hash)]
struct State {
    leader: Shared<Node>,
    follower: Shared<Node>,
    epoch: i32,
    batches: u8,
    /// Producers appear in the order of their ids, because all are alike.
    producers: i64,
    has_cut_marker: bool,
}

#[derive(Clone, Debug, PartialEq, Hash)]
struct Node {
    replica: Replica,
    log: Vec<(LeaderEpoch, BatchMeta)>,
    aborted: Vec<AbortedTransaction>,
}

impl Node {
    fn new(node: usize) -> Shared<Node> {
        Shared::new(Node {
            replica: instant::open(node, &[]),
            log: Vec::new(),
            aborted: Vec::new(),
        })
    }

    fn store(&mut self, batch: BatchMeta, effects: &[Effect]) {
        if let Some(Effect::Append {
            leader_epoch,
            aborted,
            ..
        }) = effects.first()
        {
            self.log.push((*leader_epoch, batch));
            self.aborted.extend(*aborted);
        }
    }

    /// The offset of each committed record, with its marker if that is committed, too.
    fn records(&self) -> impl Iterator<Item = (usize, Option<Marker>)> {
        let log = &self.log[..self.replica.high_watermark().0 as usize];
        (0..log.len())
            .filter(|at| log[*at].1.control.is_none())
            .map(|at| {
                let mut own = log[at..]
                    .iter()
                    .filter(|it| it.1.producer_id == log[at].1.producer_id);
                let marker = own.find_map(|it| match it.1.control? {
                    Control::EndTransaction { marker, .. } => Some(marker),
                    Control::Other => None,
                });
                (at, marker)
            })
    }

    fn has_exact_stable_offset(&self) -> bool {
        let open = self.records().find(|(_, marker)| marker.is_none());
        let stable = open.map_or(self.replica.high_watermark(), |(at, _)| end(at));
        let fetch = self
            .replica
            .readable(Isolation::LastStable, None, None, Offset(0));
        self.replica.end_for(Isolation::LastStable) == stable
            && (!self.replica.is_leader() || fetch == Ok(Readable::UpTo(stable)))
    }

    fn has_exact_aborted_list(&self) -> bool {
        self.records().all(|(at, marker)| {
            let is_listed = self.aborted.iter().any(|it| {
                it.producer_id == self.log[at].1.producer_id
                    && (it.first_offset..it.last_offset).contains(&end(at).position())
            });
            marker.is_none_or(|marker| is_listed == (marker == Marker::Abort))
        })
    }
}

impl State {
    fn take_roles(&mut self) {
        instant::lead(&mut self.leader.replica, self.epoch, 2);
        let follow = Input::BecomeFollower {
            leader: self.leader.replica.config().me,
            leader_epoch: LeaderEpoch(self.epoch),
            partition_epoch: PartitionEpoch(self.epoch),
        };
        instant::step(&mut self.follower.replica, follow);
    }

    fn append(&mut self, batch: BatchMeta) {
        self.batches += 1;
        self.producers = self.producers.max(batch.producer_id.0 + 1);
        let effects = instant::append(&mut self.leader.replica, batch.clone());
        self.leader.store(batch, &effects);
    }

    /// Copies one batch, or cuts the follower's log.
    fn fetch(&mut self) -> Option<()> {
        let (leader, node) = (&mut *self.leader, &mut *self.follower);
        let (asked, me) = (
            node.replica.fetch_position()?,
            node.replica.config().me.0 as usize,
        );
        let follower = Follower {
            id: id(me),
            broker_epoch: 0,
            is_active: true,
        };
        instant::step(
            &mut leader.replica,
            Input::FollowerFetched {
                follower,
                at: asked,
            },
        );
        let base_offset = asked.log_end.position();
        let answer = match leader
            .replica
            .readable(Isolation::LogEnd, None, asked.last_epoch, base_offset)
            .ok()?
        {
            Readable::Diverging(end) => LeaderAnswer::Diverging(end),
            Readable::UpTo(_) => LeaderAnswer::Agreed(LeaderOffsets {
                log_start: Offset(0),
                high_watermark: leader.replica.high_watermark(),
            }),
        };
        let effects = instant::step(&mut node.replica, Input::LeaderAnswered { asked, answer });
        if let [Effect::Cut(Cut::Truncate { to })] = effects[..] {
            self.has_cut_marker |= node
                .log
                .drain(to.0 as usize..)
                .any(|it| it.1.control.is_some());
            node.aborted.retain(|it| it.last_offset.is_before(to));
            node.replica = instant::open(me, &node.log);
            self.take_roles();
        } else if let Some((leader_epoch, batch)) = leader.log.get(node.log.len()).cloned() {
            let input = Input::Replicate {
                at: node.replica.position(),
                leader_epoch,
                base_offset,
                batch: batch.clone(),
            };
            let effects = instant::step(&mut node.replica, input);
            node.store(batch, &effects);
        }
        Some(())
    }

    fn both(&self, holds: fn(&Node) -> bool) -> bool {
        holds(&self.leader) && holds(&self.follower)
    }
}

impl Model for StableOffset {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let mut state = State {
            leader: Node::new(0),
            follower: Node::new(1),
            epoch: 0,
            batches: 0,
            producers: 0,
            has_cut_marker: false,
        };
        state.take_roles();
        vec![state]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        actions.push(Action::Fetch);
        actions.extend((state.epoch < self.elections).then_some(Action::Elect));
        if state.batches < self.batches {
            for it in 0..self.producers.min(state.producers + 1) {
                actions.extend([Action::Produce(it), Action::Commit(it), Action::Abort(it)]);
            }
        }
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = last.clone();
        match action {
            Action::Produce(it) => {
                let producer = Producer::new(it, 0);
                let known = last.leader.replica.producers().producer(producer.id);
                state.append(batches::data(
                    producer,
                    known.map_or(Sequence(0), |it| it.last_sequence().plus(1)),
                ));
            }
            Action::Commit(it) => state.append(batches::marker(Producer::new(it, 0), true, 0)),
            Action::Abort(it) => state.append(batches::marker(Producer::new(it, 0), false, 0)),
            Action::Fetch => state.fetch()?,
            Action::Elect => {
                std::mem::swap(&mut state.leader, &mut state.follower);
                state.epoch += 1;
                state.take_roles();
            }
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::<Self>::always(
                "T5: readers stop at the first record without a committed marker",
                |_, it| it.both(Node::has_exact_stable_offset),
            ),
            Property::<Self>::always("T6: exactly the aborted records are listed", |_, it| {
                it.both(Node::has_exact_aborted_list)
            }),
            Property::<Self>::sometimes(
                "a transaction ends after a marker was cut off",
                |_, it| {
                    it.has_cut_marker && it.follower.records().any(|(_, marker)| marker.is_some())
                },
            ),
        ]
    }
}
