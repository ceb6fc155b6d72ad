//! M16: the promotion of a linked partition.
//!
//! The real rules of [`metadata::links`] decide which proposals count, and [`Drain`] decides when the copy is
//! complete. The steward, the leader of the copy and the leader at the source each learn of changes at any later
//! time. A proposal can arrive at any later time, and repeatedly. The steward can cancel at any step.

use std::sync::Arc;

use kit::Scenario;
use metadata::links::{Linked, LinkedTopic, Lockout, Phase, Progress, Terms};
use partition::{CopyEnd, Drain, SourceEnd};
use stateright::{Model, Property};
use types::{LeaderEpoch, Mono, NextOffset, Uuid};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Promotion {
    records: i64,
    attempts: i64,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Proposal {
    Step(LinkedTopic),
    Close(Progress),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    /// What the controller has, and what the leader of the copy and the steward know of it.
    now: Linked,
    leader: Linked,
    steward: Arc<LinkedTopic>,
    proposals: Vec<Proposal>,
    /// A bit for each attempt that has sealed the source, and those that its leader knows of.
    seals: u8,
    known_seals: u8,
    source_end: NextOffset,
    copy_end: NextOffset,
    was_promoted: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// The source acknowledges a record.
    Write,
    SourceLearns,
    LeaderLearns,
    StewardLearns,
    Promote,
    Step,
    Cancel,
    Copy,
    Close,
    /// The controller gets the proposal with this number.
    Decide(usize),
}

pub(crate) fn scenarios() -> Vec<Scenario> {
    let bounds = Promotion {
        records: 2,
        attempts: 2,
    };
    vec![Scenario::new("m16-promotion", bounds).kills(&[
        "link-cancels-after-the-switch",
        "link-closes-before-the-end",
        "link-closes-for-an-earlier-promotion",
        "link-trusts-a-leader-without-the-lockout",
    ])]
}

impl std::fmt::Display for Promotion {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} records, {} attempts", self.records, self.attempts)
    }
}

impl State {
    fn propose(&mut self, proposal: Proposal) {
        if !self.proposals.contains(&proposal) {
            self.proposals.push(proposal);
            self.proposals.sort_by_key(|it| match it {
                Proposal::Step(topic) => (topic.attempt, Some(topic.phase), None),
                Proposal::Close(progress) => (progress.version, None, progress.end),
            });
        }
    }

    fn propose_phase(&mut self, phase: Phase) {
        let (lockout, topic) = (Lockout::Seal, self.steward.in_phase(phase));
        self.propose(Proposal::Step(LinkedTopic { lockout, ..topic }));
    }

    fn step(&mut self) -> Option<()> {
        let seal = 1 << self.steward.attempt;
        let (seals, next) = match self.steward.phase {
            Phase::Requested => (self.seals, Phase::Holding),
            Phase::Holding => (self.seals | seal, Phase::Draining),
            Phase::Cancelling => (self.seals & !seal, Phase::Copying),
            _ => return None,
        };
        self.seals = seals;
        self.propose_phase(next);
        Some(())
    }

    fn close(&mut self) -> Option<()> {
        let (Linked { topic, progress }, end) = (&self.leader, self.copy_end);
        let source = SourceEnd {
            leader_epoch: LeaderEpoch(0),
            has_lockout: self.known_seals & (1 << topic.attempt) != 0,
            log_end: self.source_end,
        };
        let copy = CopyEnd {
            end,
            agreed_in: LeaderEpoch(0),
            expects_more: false,
        };
        let may_close = topic.phase == Phase::Draining && !progress.is_closed;
        (may_close && Drain::default().observe(Mono(0), source, copy, 0)).then_some(())?;
        self.propose(Proposal::Close(Progress {
            end: Some(end),
            is_closed: true,
            ..progress.next()
        }));
        Some(())
    }

    fn decide(&mut self, proposal: &Proposal) -> Option<()> {
        let now = &mut self.now;
        match proposal {
            Proposal::Step(proposed) => {
                now.topic = Arc::new(now.topic.after(proposed)?);
                if now.topic.phase == Phase::Cancelling {
                    now.progress = now.progress.reopened();
                }
            }
            Proposal::Close(proposed) => {
                now.progress = now.accepts(proposed).then(|| proposed.clone())?
            }
        }
        if now.topic.phase == Phase::Draining && now.progress.is_closed {
            (now.topic, self.was_promoted) = (Arc::new(now.topic.in_phase(Phase::Promoted)), true);
        }
        Some(())
    }
}

impl Model for Promotion {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let now = Linked {
            topic: Arc::new(LinkedTopic::new(Uuid::ZERO, Uuid::ZERO, LeaderEpoch(0))),
            progress: Progress::default(),
        };
        vec![State {
            leader: now.clone(),
            steward: now.topic.clone(),
            now,
            proposals: Vec::new(),
            seals: 0,
            known_seals: 0,
            source_end: NextOffset(0),
            copy_end: NextOffset(0),
            was_promoted: false,
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        actions.extend([
            Action::Write,
            Action::SourceLearns,
            Action::LeaderLearns,
            Action::StewardLearns,
        ]);
        actions.extend([
            Action::Promote,
            Action::Step,
            Action::Cancel,
            Action::Copy,
            Action::Close,
        ]);
        actions.extend((0..state.proposals.len()).map(Action::Decide));
    }

    fn next_state(&self, before: &State, action: Action) -> Option<State> {
        let (mut state, topic) = (before.clone(), &before.now.topic);
        match action {
            Action::Write if before.known_seals == 0 && before.source_end.0 < self.records => {
                state.source_end.0 += 1
            }
            Action::SourceLearns => state.known_seals = before.seals,
            Action::LeaderLearns => state.leader = before.now.clone(),
            Action::StewardLearns => state.steward = topic.clone(),
            Action::Promote if topic.phase == Phase::Copying && topic.attempt < self.attempts => {
                state.now.topic =
                    Arc::new(topic.begun(Phase::Requested, topic.attempt + 1, Terms::default()));
            }
            Action::Step => state.step()?,
            Action::Cancel if matches!(before.steward.phase, Phase::Holding | Phase::Draining) => {
                state.propose_phase(Phase::Cancelling)
            }
            Action::Copy if before.leader.takes(false) && before.copy_end < before.source_end => {
                state.copy_end.0 += 1
            }
            Action::Close => state.close()?,
            Action::Decide(at) => state.decide(&before.proposals[at])?,
            _ => return None,
        }
        (state != *before).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(
                "LK3: the source has nothing after the end",
                |_: &Promotion, state: &State| {
                    !state.was_promoted || state.now.progress.end == Some(state.source_end)
                },
            ),
            Property::always(
                "LK4: the switch is final",
                |_: &Promotion, state: &State| {
                    let Linked { topic, progress } = &state.now;
                    !state.was_promoted
                        || topic.phase == Phase::Promoted && progress.end == Some(state.copy_end)
                },
            ),
            Property::sometimes(
                "the last attempt takes all records over",
                |model: &Promotion, state: &State| {
                    state.was_promoted
                        && (state.now.topic.attempt, state.copy_end.0)
                            == (model.attempts, model.records)
                },
            ),
        ]
    }
}
