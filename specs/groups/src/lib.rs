//! M7 and M8: a group with members of the classic protocol, the consumer protocol, or both.
//!
//! A member can be removed without knowing it, so two members can believe to own a partition. What
//! counts is whose commit the coordinator would accept. The model asks that in every state.

mod coordinator;
mod log;
mod member;
mod offsets;
mod scenarios;

use std::collections::BTreeMap;
use std::fmt::{self, Display};

use group::OffsetCommit;
use kit::Models;
use kit::parts::{Bounds, Broken, Shared, Spent, describe, invariants};
use kit::run::{CORE_CHECKS, survives};
use protocol::Str;
use state_machine::Ticket;
use stateright::{Model, Property};

use coordinator::{Coordinator, PARTITIONS, commit};
use member::{Kind, Member, Phase, REBALANCE_MS};

#[must_use]
pub fn models() -> Models {
    Models::new(env!("CARGO_MANIFEST_DIR"), [scenarios::all()])
}

const ONE_OWNER: &str = "G1, G4: only one of the present and past owners of a partition can commit";
const REPLAY: &str = "G14: the compacted log gives the same state";
const SETTLES: &str = "V8: without further faults, each partition gets an owner";

/// Nobody waits for the answer.
const NOBODY: Ticket = Ticket(9);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Event {
    Start,
    Leave,
    /// The coordinator removes one member, as after its session. The member does not know.
    Evict,
    LostAnswer,
    /// The rebalance timeout passes. Twice is more than a session.
    Timeout,
    /// The log stops to commit. A fail-over then cuts off what was decided since.
    Lag,
    FailOver,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Action {
    Send(usize),
    /// The application takes and gives up partitions as it was told.
    Follow(usize),
    CatchUp,
    Happen(Event, usize),
}

/// The first member is in the group from the start.
#[derive(Clone)]
struct Membership {
    members: &'static [Kind],
    bounds: Bounds<Event>,
}

#[derive(Clone, Debug, PartialEq, Hash)]
struct State {
    members: Vec<Member>,
    /// By partition and member: the id and the epoch of the last commit that it may have sent.
    claims: BTreeMap<(i32, usize), (Str, i32)>,
    spent: Spent,
    broken: Broken,
    coordinator: Shared<Coordinator>,
}

impl Model for Membership {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let mut state = State {
            members: self
                .members
                .iter()
                .zip(0..)
                .map(|(kind, index)| Member::new(*kind, index))
                .collect(),
            claims: BTreeMap::new(),
            spent: Spent::default(),
            broken: Broken::default(),
            coordinator: Shared::new(Coordinator::new()),
        };
        state.take(Action::Happen(Event::Start, 0));
        while !state.is_settled() {
            state.round();
        }
        vec![state]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        actions.extend(state.coordinator.lags().then_some(Action::CatchUp));
        for (index, member) in state.members.iter().enumerate() {
            actions.extend(member.can_send().then_some(Action::Send(index)));
            actions.extend((member.owned != member.assigned).then_some(Action::Follow(index)));
            let events = state.spent.left(self.bounds).filter(|event| match event {
                Event::Start => member.phase == Phase::Stopped,
                Event::Leave | Event::LostAnswer => member.can_send(),
                Event::Evict => member.phase == Phase::Running,
                Event::Timeout | Event::Lag | Event::FailOver => index == 0,
            });
            actions.extend(events.map(|event| Action::Happen(event, index)));
        }
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut next = state.clone();
        if let Action::Happen(event, _) = action {
            next.spent.spend(self.bounds, event);
        }
        let survived = survives(|| next.take(action));
        next.broken.unless(survived, CORE_CHECKS);
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut properties = invariants![CORE_CHECKS, REPLAY];
        properties.extend([
            Property::<Self>::always(ONE_OWNER, |_, it| it.has_one_committer()),
            Property::<Self>::always(SETTLES, |_, it| survives(|| it.clone().settle())),
            Property::<Self>::sometimes("a partition moves", |_, it| {
                it.claims.len() > PARTITIONS as usize
            }),
        ]);
        properties
    }
}

impl State {
    fn take(&mut self, action: Action) {
        match action {
            Action::Send(index) => {
                self.members[index].waits = true;
                self.coordinator
                    .ask(Ticket(index as u64), self.members[index].request(index));
            }
            Action::Follow(index) => {
                self.members[index].owned = self.members[index].assigned.clone()
            }
            Action::CatchUp => self.coordinator.catch_up(),
            Action::Happen(event, index) => self.happen(event, index),
        }
        if !self.coordinator.answers.is_empty() && !self.coordinator.lags() {
            for (ticket, response) in self
                .coordinator
                .answers
                .drain(..)
                .filter(|it| it.0 != NOBODY)
            {
                self.members[ticket.0 as usize].receive(response);
            }
        }
        for (index, member) in self.members.iter().enumerate() {
            for partition in &member.owned {
                self.claims
                    .insert((*partition, index), (member.id.clone(), member.epoch));
            }
        }
    }

    fn happen(&mut self, event: Event, index: usize) {
        let member = &mut self.members[index];
        match event {
            Event::Start => {
                member.phase = Phase::Joining;
                self.take(Action::Send(index));
            }
            Event::Leave => self.coordinator.ask(NOBODY, member.leave()),
            Event::Evict => self.coordinator.ask(NOBODY, member.removal()),
            Event::LostAnswer => {
                self.coordinator.ask(NOBODY, member.request(index));
                member.is_unsure = true;
            }
            Event::Timeout => self.coordinator.advance(REBALANCE_MS.into()),
            Event::Lag => self.coordinator.lag(),
            Event::FailOver => {
                self.broken.unless(self.coordinator.fail_over(), REPLAY);
                self.members
                    .iter_mut()
                    .for_each(|member| member.waits = false);
            }
        }
    }

    fn can_commit(&self, id: &Str, epoch: i32, partition: i32) -> bool {
        let answer = self.coordinator.probe(OffsetCommit {
            version: 9,
            request: commit(id, epoch, partition, 0),
        });
        answer.topics[0].partitions[0].error_code == 0
    }

    fn has_one_committer(&self) -> bool {
        (0..PARTITIONS).all(|partition| {
            let claims = self.claims.range((partition, 0)..(partition + 1, 0));
            claims
                .filter(|(_, (id, epoch))| self.can_commit(id, *epoch, partition))
                .count()
                <= 1
        })
    }

    fn is_settled(&self) -> bool {
        let alive = || self.members.iter().filter(|it| it.phase != Phase::Stopped);
        let is_read = |partition| {
            alive().any(|it| {
                it.owned.contains(&partition) && self.can_commit(&it.id, it.epoch, partition)
            })
        };
        alive().all(|it| it.phase == Phase::Running && it.owned == it.assigned)
            && (alive().next().is_none() || (0..PARTITIONS).all(is_read))
    }

    /// Lets time pass while the members take turns. Panics if the group does not settle.
    fn settle(&mut self) {
        if self.coordinator.lags() {
            self.take(Action::CatchUp);
        }
        for _ in 0..30 {
            if self.is_settled() {
                return;
            }
            self.coordinator.advance(1_000);
            self.round();
        }
        panic!("the group does not settle");
    }

    fn round(&mut self) {
        for index in 0..self.members.len() {
            if self.members[index].can_send() {
                self.take(Action::Send(index));
            }
            self.take(Action::Follow(index));
        }
    }
}

impl Display for Membership {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}; {}", self.members, describe(self.bounds))
    }
}
