//! M9 on a replicated log: the shipped runtime runs the coordinator, records commit late, and another
//! leader cuts off those that have not.
//!
//! A runtime cannot be cloned. So a state is a list of actions, and each check plays it again.

use std::fmt::{self, Display};

use group::{GroupCoordinator, OffsetCommit, Request, Response, TxnOffsetCommit};
use kit::parts::end;
use kit::run::survives;
use partition::{Acks, BatchMeta, Input, Origin};
use protocol::Str;
use records::control::end_transaction_batch;
use records::{EndTransactionMarker, TransactionResult, layout};
use state_machine::{Host, Producer, Proposal, Refused, Runtime, Standing, Unavailable};
use stateright::{Model, Property};
use types::{LeaderEpoch, LogPosition, NextOffset, Now, Offset, TimestampMs};

use super::coordinator::{commit, empty_core};
use super::offsets::fetch;

#[derive(Clone)]
pub(super) struct OnItsLog {
    pub steps: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Hash)]
pub(super) enum Action {
    Commit,
    /// A commit, with a `Return` between the decision and its append.
    LateCommit,
    Stage,
    Marker,
    Fetch,
    Replicate,
    Resign,
    /// Another replica has led. Now this one leads again, with the committed records.
    Return,
}

impl Model for OnItsLog {
    type State = Vec<Action>;
    type Action = Action;

    fn init_states(&self) -> Vec<Vec<Action>> {
        vec![Vec::new()]
    }

    fn actions(&self, past: &Vec<Action>, actions: &mut Vec<Action>) {
        use Action::*;
        if past.len() < self.steps {
            actions.extend([
                Commit, LateCommit, Stage, Marker, Fetch, Replicate, Resign, Return,
            ]);
        }
    }

    fn next_state(&self, past: &Vec<Action>, action: Action) -> Option<Vec<Action>> {
        Some([&past[..], &[action]].concat())
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let name = "G5, G10, T10: only the leader answers, and only what its log has committed";
        vec![Property::<Self>::always(name, |_, it| {
            survives(|| play(it))
        })]
    }
}

/// An action, and the offset that it commits. That is its place in the run.
type Step = (Action, i64);

struct Log {
    /// Each has one record.
    batches: Vec<(Step, Vec<u8>)>,
    committed: usize,
    epoch: i32,
    leads: bool,
    step: Step,
    load: Option<u64>,
}

fn play(actions: &[Action]) {
    let (mut runtime, now, producer) = (
        Runtime::new(String::new()),
        Now::default(),
        Producer::new(0, 0),
    );
    let log = &mut Log {
        batches: Vec::new(),
        committed: 0,
        epoch: 0,
        leads: true,
        step: (Action::Return, 0),
        load: None,
    };
    for step in actions.iter().copied().zip(0..) {
        log.step = step;
        let request = commit(&Str::new(), -1, 0, step.1);
        let mut ask = |request: Request| {
            runtime.ask(now, request, (step, log.offset(log.batches.len())), log)
        };
        match step.0 {
            Action::Commit | Action::LateCommit => ask(OffsetCommit {
                version: 9,
                request,
            }
            .into()),
            Action::Stage => ask(TxnOffsetCommit {
                version: 5,
                producer,
                request,
            }
            .into()),
            Action::Fetch => ask(fetch(false).into()),
            Action::Marker if log.leads => {
                let marker = EndTransactionMarker {
                    result: TransactionResult::Commit,
                    coordinator_epoch: 0,
                };
                log.push(&end_transaction_batch(
                    producer.id,
                    producer.epoch,
                    marker,
                    TimestampMs(0),
                ));
                runtime.marker_appended(producer.id, true);
            }
            Action::Marker => {}
            Action::Replicate => log.committed = log.batches.len(),
            Action::Resign => log.leads = false,
            Action::Return => log.lead_again(),
        }
        runtime.follow(now, log);
        if let Some(load) = log.load.take() {
            let bytes = log.batches.iter().flat_map(|it| &it.1).copied().collect();
            runtime.replay(now, load, Ok(bytes), log);
        }
    }
}

impl Log {
    fn lead_again(&mut self) {
        self.batches.truncate(self.committed);
        (self.leads, self.epoch) = (true, self.epoch + 2);
    }

    /// Whether the shipped replica takes a record that was decided at this position.
    fn takes(&self, decided_at: LogPosition) -> bool {
        let batch = BatchMeta::plain(1, TimestampMs(0));
        let mut replica = instant::open(
            0,
            &vec![(LeaderEpoch(0), batch.clone()); self.batches.len()],
        );
        instant::lead(&mut replica, self.epoch, 1);
        let append = Input::Append {
            token: 0,
            batch,
            acks: Acks::All,
            origin: Origin::Coordinator,
            expected: Some(decided_at),
        };
        instant::step(&mut replica, append);
        replica.log_end() > end(self.batches.len())
    }

    fn push(&mut self, batch: &[u8]) -> NextOffset {
        let mut batch = batch.to_vec();
        layout::set_base_offset(&mut batch, end(self.batches.len()).position());
        self.batches.push((self.step, batch));
        end(self.batches.len())
    }

    /// The group's offset after the first batches.
    fn offset(&self, batches: usize) -> i64 {
        let mut is_marked = false;
        let last = self.batches[..batches].iter().rfind(|((action, _), _)| {
            is_marked |= *action == Action::Marker;
            *action == Action::Commit || (*action == Action::Stage && is_marked)
        });
        last.map_or(-1, |((_, offset), _)| *offset)
    }
}

impl Host<GroupCoordinator> for Log {
    /// A request, and the group's offset at the end of the log when it came.
    type Waiter = (Step, i64);

    fn standing(&self) -> Standing {
        Standing {
            leads: self.leads,
            position: LogPosition {
                leader_epoch: LeaderEpoch(self.epoch),
                log_end: end(self.batches.len()),
            },
            high_watermark: end(self.committed),
        }
    }

    fn begin(&mut self) -> (GroupCoordinator, Offset) {
        (empty_core(0), Offset(0))
    }

    fn read(&mut self, load: u64, _: Offset) {
        self.load = Some(load);
    }

    fn append(&mut self, proposal: Proposal) -> Result<NextOffset, Refused> {
        assert_eq!(proposal.records, 1);
        if self.step.0 == Action::LateCommit {
            self.lead_again();
        }
        if !self.leads || !self.takes(proposal.at) {
            return Err(Refused);
        }
        assert_eq!(
            proposal.at,
            self.standing().position,
            "the decision is stale"
        );
        Ok(self.push(&proposal.batch))
    }

    fn answer(&mut self, (step, offset): (Step, i64), answer: Result<Response, Unavailable>) {
        assert_eq!(answer.is_ok(), self.leads);
        match answer {
            Ok(Response::OffsetFetchGroup(it)) => {
                assert_eq!(it.topics[0].partitions[0].committed_offset, offset);
                assert!((0..=self.committed).any(|it| self.offset(it) == offset));
            }
            Ok(_) => assert!(self.batches[..self.committed].iter().any(|it| it.0 == step)),
            Err(_) => {}
        }
    }
}

impl Display for OnItsLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the runtime, 1 producer; any {} steps", self.steps)
    }
}
