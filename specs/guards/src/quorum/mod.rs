//! The specification of the quorum, with three or four replicas.
//!
//! Every message can be late, lost or repeated, and every replica can restart, without a bound.

pub(crate) mod scenarios;
#[path = "../../../refinement/src/quorum/spec.rs"]
#[allow(dead_code, reason = "only the simulator has the faults and the timers")]
mod spec;
mod world;

use std::fmt;

use kit::Told;
use kit::parts::{Broken, invariants};
use stateright::{Model, Property};

use self::spec::Role;
use self::world::{State, key};
use crate::removal;
use crate::search::{Allowed, COMMITTED_STAYS, Nodes, try_all};

const NODES_MAX: usize = 4;

const ONE_LEADER: &str = "an epoch has one leader";
const WINNERS_COMPLETE: &str = "each replica that could win an election has every committed record";

/// A few actions of the specification that belong together. With `syncs`, the write is durable at once.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Step {
    Campaign {
        me: i32,
        syncs: bool,
    },
    Vote {
        me: i32,
        candidate: i32,
        syncs: bool,
    },
    Lead {
        me: i32,
    },
    Follow {
        me: i32,
        leader: i32,
        epoch: i32,
        syncs: bool,
    },
    /// The vote and the log become durable.
    Sync {
        me: i32,
        is_confirmed: bool,
    },
    /// A new process finds so many records, and its stored epoch and vote unless it `forgets`.
    Restart {
        me: i32,
        keeps: i64,
        forgets: bool,
    },
    Append {
        me: i32,
        epoch: i32,
        base: i64,
        syncs: bool,
    },
    ChangeVoters {
        me: i32,
        voters: Nodes,
    },
    /// The replica names itself as the only voter.
    Found {
        me: i32,
    },
    /// The leader first gets the fetches that were sent in its epoch.
    Commit {
        me: i32,
        to: i64,
    },
    Copy {
        me: i32,
        epoch: i32,
        syncs: bool,
    },
    Truncate {
        me: i32,
        to: i64,
    },
    /// The search judges the state after it, and does not go on from there.
    Probe {
        me: i32,
        probe: Probe,
    },
}

/// An action that no other one depends on, or whose result other actions reach too.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Probe {
    LearnCommit {
        to: i64,
    },
    /// Of the first `end` records of the leader of `epoch`.
    InstallSnapshot {
        epoch: i32,
        end: i64,
    },
}

#[derive(Clone, Copy)]
pub(crate) struct Specification {
    nodes: i32,
    /// At the start, so many of them are voters. All logs are empty, and node 0 leads epoch 1.
    voters: i32,
    epochs: i32,
    records: u8,
    /// Each is one more record.
    voter_changes: u8,
    /// So many records and votes are synced in a later step, or never.
    unsynced: u8,
    removed: Option<u32>,
}

impl fmt::Display for Specification {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Specification {
            nodes,
            voters,
            epochs,
            records,
            voter_changes,
            unsynced,
            ..
        } = self;
        write!(
            f,
            "{voters} voters of {nodes}; {epochs} epochs, {records} records, {voter_changes} voter changes, {unsynced} late syncs"
        )
    }
}

impl Model for Specification {
    type State = State;
    type Action = Allowed<Step, State>;

    fn init_states(&self) -> Vec<State> {
        removal::remove(self.removed);
        vec![State::new(self.nodes, self.voters).expect("the guards allow the start")]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Self::Action>) {
        if state.broken != Broken::default() {
            return;
        }
        let mut steps = Vec::with_capacity(128);
        for me in 0..self.nodes {
            self.steps_of_election(me, state, &mut steps);
            self.steps_of_log(me, state, &mut steps);
        }
        removal::remove(self.removed);
        try_all(state, steps, actions);
    }

    fn next_state(&self, _: &State, action: Self::Action) -> Option<State> {
        Some(std::sync::Arc::unwrap_or_clone(action.next))
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut all = invariants![COMMITTED_STAYS, ONE_LEADER, WINNERS_COMPLETE];
        all.push(Property::<Self>::sometimes(
            "the leader of the last epoch commits all records",
            |model, state| {
                let all = i64::from(model.records + model.voter_changes);
                (state.spec.replicas.values()).any(|it| {
                    it.epoch == model.epochs && it.role == Role::Leader && it.high_watermark == all
                })
            },
        ));
        all
    }
}

impl Specification {
    fn syncs(&self, state: &State) -> impl Iterator<Item = bool> + use<> {
        [true, false]
            .into_iter()
            .take(1 + usize::from(state.unsynced < self.unsynced))
    }

    /// All that a replica might try, whatever its role.
    fn steps_of_election(&self, me: i32, state: &State, steps: &mut Vec<Step>) {
        let it = state.replica(me);
        if it.epoch < self.epochs {
            steps.extend(self.syncs(state).map(|syncs| Step::Campaign { me, syncs }));
        }
        // A replica sends nothing while its vote is not durable. A vote for one that has given up only takes choices away.
        let asks =
            |it: &spec::Replica| it.role == Role::Candidate && it.stored == (it.epoch, it.vote);
        for candidate in (0..self.nodes).filter(|it| *it != me && asks(state.replica(*it))) {
            steps.extend(self.syncs(state).map(|syncs| Step::Vote {
                me,
                candidate,
                syncs,
            }));
        }
        steps.push(Step::Lead { me });
        for (&epoch, term) in &state.spec.terms {
            let leader = term.leader.map_or((me + 1) % self.nodes, |it| it.0);
            if leader != me && (epoch != it.epoch || !matches!(it.role, Role::Follower { .. })) {
                steps.extend(self.syncs(state).map(|syncs| Step::Follow {
                    me,
                    leader,
                    epoch,
                    syncs,
                }));
            }
        }
        steps.extend(
            (it.durable < it.log.end || it.stored < (it.epoch, it.vote)).then_some(Step::Sync {
                me,
                is_confirmed: true,
            }),
        );
        steps.extend((it.durable < it.log.end).then_some(Step::Sync {
            me,
            is_confirmed: false,
        }));
        let keeps = (it.durable - 1).max(0)..=it.log.end;
        steps.extend(keeps.map(|keeps| Step::Restart {
            me,
            keeps,
            forgets: false,
        }));
        steps.extend((it.stored.0 > 1).then_some(Step::Restart {
            me,
            keeps: it.log.end,
            forgets: true,
        }));
        steps.push(Step::Found { me });
    }

    fn steps_of_log(&self, me: i32, state: &State, steps: &mut Vec<Step>) {
        let it = state.replica(me);
        let (epoch, end) = (it.epoch, it.log.end);
        if state.records - state.voter_changes < self.records {
            steps.extend(self.syncs(state).map(|syncs| Step::Append {
                me,
                epoch,
                base: end,
                syncs,
            }));
            let wrong = [(epoch - 1, end), (epoch, end - 1)]
                .into_iter()
                .filter(|it| it.0 > 0 && it.1 >= 0);
            steps.extend(wrong.map(|(epoch, base)| Step::Append {
                me,
                epoch,
                base,
                syncs: true,
            }));
        }
        if state.voter_changes < self.voter_changes && it.role == Role::Leader {
            steps.extend((1..1 << self.nodes).map(|voters| Step::ChangeVoters {
                me,
                voters: Nodes(voters),
            }));
        }
        steps.extend((1..=end).map(|to| Step::Commit { me, to }));
        if let Some(log) = state
            .spec
            .terms
            .get(&epoch)
            .map(|it| &it.log)
            .filter(|it| end < it.end)
        {
            let epoch = log.tip_at(end + 1).epoch.expect("it has a record there");
            steps.extend(
                self.syncs(state)
                    .map(|syncs| Step::Copy { me, epoch, syncs }),
            );
            steps.push(Step::Copy {
                me,
                epoch: epoch + 1,
                syncs: true,
            });
        }
        steps.extend((0..end).map(|to| Step::Truncate { me, to }));
        let commits = (1..=end).map(|to| Probe::LearnCommit { to });
        let terms = state.spec.terms.iter();
        let snapshots = terms.flat_map(|(&epoch, it)| {
            (1..=it.log.end).map(move |end| Probe::InstallSnapshot { epoch, end })
        });
        steps.extend(
            commits
                .chain(snapshots)
                .map(|probe| Step::Probe { me, probe }),
        );
    }
}

impl Told for Specification {
    fn say(_: &State, action: &Self::Action) -> String {
        format!("{action:?}")
    }

    fn show(state: &State) -> Vec<String> {
        let nodes = (0..state.spec.replicas.len()).map(|me| {
            let it = &state.spec.replicas[&key(me as i32)];
            format!(
                "node {me}      {:?}  epoch {}  vote {:?}  voters {:?}  high watermark {}  synced {}  log {} ({})",
                it.role, it.epoch, it.vote.map(|it| it.0), Vec::from_iter(it.latest_voters().iter().map(|it| it.0)),
                it.high_watermark, it.durable, state.logs[me], it.log
            )
        });
        nodes
            .chain([format!("committed   {}", state.committed)])
            .collect()
    }

    fn unbounded(&self) -> Specification {
        *self
    }
}
