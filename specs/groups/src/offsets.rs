//! M9: the committed offset of one partition, with two transactional producers.
//!
//! The specification is a list of writes. A fetch returns the last one that has been committed.

use std::collections::BTreeSet;
use std::fmt::{self, Display};

use group::{DeleteGroup, OffsetCommit, OffsetFetchGroup, OffsetFetchTopic, TxnOffsetCommit};
use kit::parts::{Broken, invariants};
use kit::run::{CORE_CHECKS, survives};
use protocol::Str;
use state_machine::Producer;
use stateright::{Model, Property};
use types::{ErrorCode, ProducerId};

use super::coordinator::{Coordinator, GROUP, RETENTION_MS, TOPIC, TOPIC_ID, commit};
use super::{NOBODY, REPLAY};

const REGISTER: &str = "G5, G7, T10: a fetch returns the last committed write";
const STABLE: &str =
    "a stable fetch fails exactly while an open transaction has written the offset";

#[derive(Clone)]
pub(super) struct Offsets {
    pub steps: i64,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Action {
    Commit,
    Stage(i64),
    /// In the name of a member that the group no longer has.
    StageAsZombie(i64),
    Marker(i64, bool),
    DeleteGroup,
    RetentionPasses,
    FailOver,
}

#[derive(Clone, Debug, PartialEq, Hash)]
pub(super) struct State {
    coordinator: Coordinator,
    /// Offsets, with the producer while its transaction is open. The first one is committed.
    writes: Vec<(Option<i64>, i64)>,
    /// The producers whose open transactions have written since the last deletion.
    open: BTreeSet<i64>,
    steps: i64,
    broken: Broken,
}

impl Model for Offsets {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State {
            coordinator: Coordinator::new(),
            writes: vec![(None, -1)],
            open: BTreeSet::new(),
            steps: 0,
            broken: Broken::default(),
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        use Action::*;
        if state.steps < self.steps {
            actions.extend([
                Commit,
                DeleteGroup,
                RetentionPasses,
                FailOver,
                StageAsZombie(0),
            ]);
            actions.extend((0..2).flat_map(|id| [Stage(id), Marker(id, true), Marker(id, false)]));
        }
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut next = state.clone();
        let survived = survives(|| next.take(action));
        next.broken.unless(survived, CORE_CHECKS);
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        invariants![CORE_CHECKS, REPLAY, REGISTER, STABLE]
    }
}

impl State {
    fn take(&mut self, action: Action) {
        self.steps += 1;
        let (offset, coordinator) = (self.steps, &mut self.coordinator);
        let request = commit(&Str::new(), -1, 0, offset);
        let staged = |id, request| {
            TxnOffsetCommit {
                version: 5,
                producer: Producer::new(id, 0),
                request,
            }
            .into()
        };
        match action {
            Action::Commit => {
                coordinator.ask(
                    NOBODY,
                    OffsetCommit {
                        version: 9,
                        request,
                    }
                    .into(),
                );
                self.writes.push((None, offset));
            }
            Action::Stage(id) => {
                coordinator.ask(NOBODY, staged(id, request));
                self.writes.push((Some(id), offset));
                self.open.insert(id);
            }
            Action::StageAsZombie(id) => {
                coordinator.ask(NOBODY, staged(id, commit(&"gone".into(), 1, 0, offset)))
            }
            Action::Marker(id, is_commit) => {
                coordinator.marker(ProducerId(id), is_commit);
                self.open.remove(&id);
                self.writes
                    .retain_mut(|(open, _)| open.take_if(|it| *it == id).is_none() || is_commit);
            }
            Action::DeleteGroup => {
                coordinator.ask(
                    NOBODY,
                    DeleteGroup {
                        group_id: GROUP.clone(),
                    }
                    .into(),
                );
                self.delete();
            }
            Action::RetentionPasses => {
                coordinator.advance(RETENTION_MS);
                if self.writes.len() == 1 {
                    self.delete();
                }
            }
            Action::FailOver => self.broken.unless(coordinator.fail_over(), REPLAY),
        }
        self.coordinator.answers.clear();
        let visible = self.writes.iter().rposition(|(open, _)| open.is_none());
        self.writes.drain(..visible.unwrap_or(0));
        let committed = (ErrorCode::NONE, self.writes[0].1);
        let stable = if self.open.is_empty() {
            committed
        } else {
            (ErrorCode::UNSTABLE_OFFSET_COMMIT, -1)
        };
        self.broken.unless(self.fetch(false) == committed, REGISTER);
        self.broken.unless(self.fetch(true) == stable, STABLE);
    }

    fn delete(&mut self) {
        self.writes.push((None, -1));
        self.open.clear();
    }

    fn fetch(&self, require_stable: bool) -> (ErrorCode, i64) {
        let answer = self.coordinator.probe(fetch(require_stable));
        let partition = &answer.topics[0].partitions[0];
        (ErrorCode(partition.error_code), partition.committed_offset)
    }
}

pub(super) fn fetch(require_stable: bool) -> OffsetFetchGroup {
    let topics = Some(vec![OffsetFetchTopic {
        name: TOPIC.clone(),
        topic_id: TOPIC_ID,
        partitions: vec![0],
    }]);
    OffsetFetchGroup {
        version: 9,
        group_id: GROUP.clone(),
        member: None,
        topics,
        require_stable,
        needs_proof: false,
    }
}

impl Display for Offsets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "2 producers; any {} steps", self.steps)
    }
}
