//! The specification of replication, with three replicas of a topic that syncs.
//!
//! Every message can be late, lost or repeated, and every replica can restart, without a bound.

pub(crate) mod scenarios;
#[path = "../../../refinement/src/replication/spec.rs"]
#[allow(dead_code, reason = "only the simulator has the faults and the bucket")]
mod spec;
mod world;

use std::fmt;

use kit::Told;
use kit::parts::{Broken, invariants};
use stateright::{Model, Property};

use self::spec::{Node, Role};
use self::world::State;
use crate::removal;
use crate::search::{Allowed, COMMITTED_STAYS, Nodes, try_all};

const NODES: Node = 3;

const CANDIDATES_COMPLETE: &str = "the ISR and the ELR have synced every committed record";
const READS_COMMITTED: &str = "a replica deletes only committed records";

/// A few actions of the specification that belong together.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Step {
    /// The epochs are given as the differences from the last ones.
    Decide {
        leader: Node,
        isr: Nodes,
        leader_epoch: i32,
        partition_epoch: i32,
    },
    /// The replica takes its role from the decision with this partition epoch.
    Learn {
        me: Node,
        decision: i32,
    },
    /// The same in a new process, which finds so many records.
    Restart {
        me: Node,
        keeps: i64,
        decision: i32,
    },
    /// The replica leads in its leader epoch with an ISR that the controller has not decided.
    Usurp {
        me: Node,
    },
    Append {
        me: Node,
        epoch: i32,
        base: i64,
        syncs: bool,
    },
    Sync {
        me: Node,
        is_confirmed: bool,
    },
    /// The leader first gets the fetches that were sent in its epoch.
    Propose {
        me: Node,
        joining: Node,
    },
    Commit {
        me: Node,
        to: i64,
    },
    /// The follower first gets the leader's agreement, if it can.
    Copy {
        me: Node,
        epoch: i32,
        base: i64,
        syncs: bool,
    },
    /// The log is cut, and opened again.
    Truncate {
        me: Node,
        to: i64,
        asked_in: i32,
    },
    /// The search judges the state after it, and does not go on from there.
    Probe {
        me: Node,
        probe: Probe,
    },
}

/// An action that no other one depends on, or that only takes choices away.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Probe {
    LearnCommit {
        told: i64,
        to: i64,
    },
    DeleteRecords {
        before: i64,
    },
    TakeBack {
        to: i64,
    },
    /// A new process finds a high watermark that no leader has had.
    OpenAhead,
}

#[derive(Clone, Copy)]
pub(crate) struct Specification {
    /// The size of the ISR at the start. Node 0 leads, and all logs are empty.
    isr: Node,
    min_isr: usize,
    records: u8,
    /// Each can change the leader, the ISR, or both.
    decisions: u8,
    /// So many writes are synced in a later step, or never.
    unsynced: u8,
    removed: Option<u32>,
}

impl fmt::Display for Specification {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Specification {
            isr,
            min_isr,
            records,
            decisions,
            unsynced,
            ..
        } = self;
        write!(
            f,
            "ISR {isr}, min {min_isr}; {records} records, {decisions} decisions, {unsynced} late syncs"
        )
    }
}

impl Model for Specification {
    type State = State;
    type Action = Allowed<Step, State>;

    fn init_states(&self) -> Vec<State> {
        removal::remove(self.removed);
        vec![State::new(self.isr, self.min_isr).expect("the guards allow the start")]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Self::Action>) {
        if state.broken != Broken::default() {
            return;
        }
        let mut steps = Vec::with_capacity(128);
        if state.decisions < self.decisions {
            decisions(&mut steps);
        }
        (0..NODES).for_each(|me| self.steps_of(me, state, &mut steps));
        removal::remove(self.removed);
        try_all(state, steps, actions);
    }

    fn next_state(&self, _: &State, action: Self::Action) -> Option<State> {
        Some(std::sync::Arc::unwrap_or_clone(action.next))
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut all = invariants![COMMITTED_STAYS, CANDIDATES_COMPLETE, READS_COMMITTED];
        all.push(Property::<Self>::sometimes(
            "the last record is committed, by a new leader if there can be one",
            |model, state| {
                let commits = |it: &spec::Replica| {
                    it.role == Role::Leader && it.high_watermark == i64::from(model.records)
                };
                state
                    .spec
                    .replicas
                    .values()
                    .skip(usize::from(model.decisions > 0))
                    .any(commits)
            },
        ));
        all
    }
}

/// An epoch without a leader is left out: nothing can happen in it, and the next decision could come without it.
fn decisions(steps: &mut Vec<Step>) {
    for (leader, isr) in
        (0..NODES).flat_map(|leader| (1..1 << NODES).map(move |isr| (leader, Nodes(isr))))
    {
        let epochs = [(0, 1), (1, 1), (-1, 1), (1, 0)];
        steps.extend(epochs.map(|(leader_epoch, partition_epoch)| Step::Decide {
            leader,
            isr,
            leader_epoch,
            partition_epoch,
        }));
    }
}

impl Specification {
    /// All that a replica might try, whatever its role.
    fn steps_of(&self, me: Node, state: &State, steps: &mut Vec<Step>) {
        let it = &state.spec.replicas[&me];
        let (epoch, end) = (it.leader_epoch, it.log.end);
        let term = state.spec.terms.get(&epoch);
        let mut before = None;
        for (&decision, decided) in &state.spec.decisions {
            // For a follower, the decisions of one leader epoch are all the same.
            let is_first = before.replace(decided.leader_epoch) != Some(decided.leader_epoch);
            if !is_first && decided.leader != Some(me) {
                continue;
            }
            if decision > it.partition_epoch {
                steps.push(Step::Learn { me, decision });
                // With all guards, to skip a decision would only leave out the fetches of its epoch.
                match self.removed {
                    Some(_) => continue,
                    None => break,
                }
            }
            steps.extend((0..=end).map(|keeps| Step::Restart {
                me,
                keeps,
                decision,
            }));
        }
        steps.push(Step::Usurp { me });
        // The right epoch and offset, and wrong ones.
        let places = |epoch, syncs| {
            let all = [
                (epoch, end, syncs),
                (epoch - 1, end, syncs),
                (epoch + 1, end, syncs),
                (epoch, if end > 0 { 0 } else { -1 }, syncs),
            ];
            all.into_iter()
                .filter(|(epoch, base, _)| *epoch >= 0 && *base >= 0)
        };
        let writes = |epoch| {
            places(epoch, true)
                .chain(places(epoch, false).take(usize::from(state.unsynced < self.unsynced)))
        };
        if state.records < self.records {
            steps.extend(writes(epoch).map(|(epoch, base, syncs)| Step::Append {
                me,
                epoch,
                base,
                syncs,
            }));
        }
        if let Some(log) = term.map(|it| &it.log) {
            let next = log.tip_at(end + 1).epoch.unwrap_or(epoch);
            steps.extend(writes(next).map(|(epoch, base, syncs)| Step::Copy {
                me,
                epoch,
                base,
                syncs,
            }));
        }
        if it.durable < end {
            steps.extend([true, false].map(|is_confirmed| Step::Sync { me, is_confirmed }));
        }
        let outside = (0..NODES).filter(|node| *node != me && !it.decision.isr.contains(node));
        steps.extend(outside.map(|joining| Step::Propose { me, joining }));
        steps.extend((0..=end).map(|to| Step::Commit { me, to }));
        for to in 0..end {
            steps.extend([epoch, epoch - 1].map(|asked_in| Step::Truncate { me, to, asked_in }));
        }
        let had = term.map_or(0, |it| it.high_watermark);
        let probes = [
            Probe::LearnCommit {
                told: had,
                to: had.min(it.durable),
            },
            Probe::LearnCommit {
                told: had,
                to: had.max(end),
            },
            Probe::LearnCommit { told: end, to: end },
            Probe::DeleteRecords { before: end },
            Probe::TakeBack { to: 0 },
            Probe::OpenAhead,
        ];
        steps.extend(probes.map(|probe| Step::Probe { me, probe }));
    }
}

impl Told for Specification {
    fn say(_: &State, action: &Self::Action) -> String {
        format!("{action:?}")
    }

    fn show(state: &State) -> Vec<String> {
        let last = state.last_decision();
        let mut lines = vec![format!(
            "controller  leader {:?}  epoch {}  ISR {:?}  ELR {:?}",
            last.leader, last.leader_epoch, last.isr, last.eligible
        )];
        lines.extend(state.spec.replicas.iter().map(|(me, it)| {
            format!(
                "node {me}      {:?}  epoch {}  ISR {:?}  high watermark {}  synced {}  log {} ({})",
                it.role, it.leader_epoch, it.decision.isr, it.high_watermark, it.durable, state.logs[*me as usize], it.log
            )
        }));
        lines.push(format!("committed   {}", state.committed));
        lines
    }

    fn unbounded(&self) -> Specification {
        *self
    }
}
