//! Names the actions in a step of the transaction coordinator.

use std::collections::BTreeMap;

use protocol::Str;
use state_machine::{Decision, StateMachine, Step, Ticket};
use txn::{Record, Request, Response, State, Transaction, TransactionCoordinator};
use types::{ErrorCode, Mono, Now};

use super::spec::{Action, Answer, Id, is_idle};
use crate::Breach;
use crate::coordinator::Cause;

/// The abstract state of one coordinator.
#[derive(Debug, Default)]
pub struct Transactions {
    ids: BTreeMap<Str, Id>,
    /// The requests without an answer. One can wait for the end of a transaction.
    calls: BTreeMap<Ticket, Request>,
    cause: Cause,
    /// The number in this coordinator's orders.
    load: Option<u64>,
}

impl Transactions {
    /// # Errors
    /// The step is not allowed.
    pub fn stepped(&mut self, step: &Step<'_, TransactionCoordinator>) -> Result<(), Breach> {
        match *step {
            Step::Loaded(core) => self.loaded(core),
            Step::Asked(ticket, request) => self.asked(ticket, request),
            Step::Marked(..) => {}
            Step::Decided {
                core,
                soft,
                now,
                decision,
            } => {
                let cause = std::mem::take(&mut self.cause);
                if cause == Cause::Load {
                    self.inherit_timeouts(now);
                }
                self.decided(cause, core.config().id_expiration_ms, now, decision)?;
                self.check_progress(core.deadline(soft))?;
            }
        }
        Ok(())
    }

    fn loaded(&mut self, core: &TransactionCoordinator) {
        let id = |it: &Transaction| Id {
            logged: Some(it.clone()),
            unmarked: it.partitions.clone(),
            ..Id::default()
        };
        *self = Transactions {
            ids: (core.transactions().iter())
                .map(|(name, it)| (name.clone(), id(it)))
                .collect(),
            cause: Cause::Load,
            ..Transactions::default()
        };
    }

    /// A new coordinator counts from the start in the log, and may give up to a whole timeout.
    fn inherit_timeouts(&mut self, now: Now) {
        for id in self.ids.values_mut() {
            if let Some(it) = &id.logged {
                let timeout_ms = i64::from(it.timeout_ms);
                let used_ms = now
                    .wall
                    .0
                    .saturating_sub(it.started.0)
                    .clamp(0, timeout_ms.max(0));
                id.timeout = (
                    now.mono.after_ms(timeout_ms - used_ms),
                    now.mono.after_ms(timeout_ms),
                );
            }
        }
    }

    fn asked(&mut self, ticket: Ticket, request: &Request) {
        self.cause = Cause::Request(ticket);
        if name_in(request).is_some() {
            self.calls.insert(ticket, request.clone());
        } else if let Request::MarkersWritten(report) = request
            && self.load == Some(report.load)
            && let Some(id) = self.ids.get_mut(&report.transactional_id)
        {
            for (partition, error) in &report.results {
                // A partition that has a later epoch needs no marker.
                if matches!(*error, ErrorCode::NONE | ErrorCode::INVALID_PRODUCER_EPOCH) {
                    id.unmarked.remove(partition);
                }
            }
        }
    }

    fn decided(
        &mut self,
        cause: Cause,
        expiration_ms: i64,
        now: Now,
        decision: &Decision<Record, Response>,
    ) -> Result<(), Breach> {
        let mut before = BTreeMap::new();
        for Record {
            transactional_id: name,
            value,
        } in &decision.records
        {
            let id = self.ids.entry(name.clone()).or_default();
            before.entry(name).or_insert_with(|| id.logged.clone());
            let calls = self.calls.values().filter(|it| name_in(it) == Some(name));
            let mut refused = None;
            let actions = candidates(
                id.logged.as_ref(),
                value.as_ref(),
                calls,
                cause,
                expiration_ms,
            );
            let is_explained = actions.iter().any(|action| {
                let result = id.apply(action, value.as_ref(), now);
                result
                    .map_err(|guard| refused = Some(Breach::of(name, action, guard)))
                    .is_ok()
            });
            if !is_explained {
                let unasked =
                    || Breach::of(name, value, "nobody has asked for this record".to_owned());
                return Err(refused.unwrap_or_else(unasked));
            }
        }
        for (ticket, response) in &decision.replies {
            let Some(call) = self.calls.remove(ticket) else {
                continue;
            };
            let Some(name) = name_in(&call) else { continue };
            let id = self.ids.entry(name.clone()).or_default();
            let first = before.get(name).unwrap_or(&id.logged).clone();
            let Some(answer) = answer_in(&call, response, first.is_none()) else {
                continue;
            };
            let written = decision
                .records
                .iter()
                .filter(|it| it.transactional_id == *name);
            let passed = Vec::from_iter(
                first
                    .iter()
                    .chain(written.filter_map(|it| it.value.as_ref())),
            );
            let is_proved = !decision.records.is_empty() || decision.proof.is_some();
            let result = match answer {
                Answer::Initialized { .. } | Answer::Ended { .. } if !is_proved => Err(
                    "the answer must wait for a write, which a replaced coordinator cannot commit"
                        .to_owned(),
                ),
                _ => id.answer(&answer, &passed),
            };
            result.map_err(|guard| Breach::of(name, &answer, guard))?;
        }
        for order in &decision.orders {
            let Response::Markers(markers) = order else {
                continue;
            };
            self.load = Some(markers.load);
            let (name, order) = (
                &markers.transactional_id,
                Answer::OrderMarkers {
                    producer: markers.producer,
                    commits: markers.committed,
                    partitions: &markers.partitions,
                },
            );
            let result = self
                .ids
                .entry(name.clone())
                .or_default()
                .answer(&order, &[]);
            result.map_err(|guard| Breach::of(name, &order, guard))?;
        }
        Ok(())
    }

    /// An ongoing transaction needs a timer, and a prepared one an order for its markers.
    fn check_progress(&mut self, timer: Option<Mono>) -> Result<(), Breach> {
        self.ids.retain(|_, id| id.logged.is_some());
        for (name, id) in &self.ids {
            match &id.logged {
                Some(it) if it.state == State::Ongoing => {
                    let what = format_args!("the end of its timeout of {} ms", it.timeout_ms);
                    Breach::unless_timed(name, what, id.timeout.1, timer)?;
                }
                Some(it) if !is_idle(it) && !id.is_ordered => {
                    let guard = "the coordinator must order the markers".to_owned();
                    return Err(Breach::of(name, &it.state, guard));
                }
                _ => {}
            }
        }
        Ok(())
    }
}

/// The actions that could have written `new`. Several requests can wait, so one of them must fit.
fn candidates<'a>(
    old: Option<&Transaction>,
    new: Option<&Transaction>,
    calls: impl Iterator<Item = &'a Request>,
    cause: Cause,
    expiration_ms: i64,
) -> Vec<Action> {
    let Some(new) = new else {
        return vec![Action::Expire {
            after_ms: expiration_ms,
        }];
    };
    let mut actions = Vec::new();
    match new.state {
        State::Ongoing => {
            let adds = calls.filter_map(|call| match call {
                Request::AddPartitions(it) if it.producer == new.producer => Some(&it.partitions),
                _ => None,
            });
            let asked = adds.cloned().reduce(|all, more| &all | &more);
            actions.extend(asked.map(|asked| Action::Add { asked }));
        }
        State::Empty => actions.extend(calls.filter_map(|call| match call {
            Request::InitProducer(it) => Some(Action::Init { by: it.current }),
            _ => None,
        })),
        State::PrepareCommit | State::PrepareAbort => {
            actions.extend(calls.filter_map(|call| match call {
                Request::InitProducer(it) => Some(Action::Fence { by: it.current }),
                Request::EndTransaction(it) => Some(Action::End {
                    by: it.producer,
                    commits: it.committed,
                    bumps: it.bumps,
                }),
                _ => None,
            }));
            actions.extend((cause == Cause::Timer).then_some(Action::TimeOut));
        }
        State::CompleteCommit | State::CompleteAbort if old.is_some_and(is_idle) => {
            actions.push(Action::Renew)
        }
        State::CompleteCommit | State::CompleteAbort => actions.push(Action::Complete),
    }
    actions
}

fn answer_in(call: &Request, response: &Response, is_new: bool) -> Option<Answer<'static>> {
    Some(match (call, response) {
        (Request::InitProducer(it), Response::InitProducer(Ok(given))) => Answer::Initialized {
            by: it.current,
            given: *given,
            is_new,
        },
        (Request::AddPartitions(it), Response::AddPartitions(Ok(()))) => Answer::Included {
            by: it.producer,
            partitions: it.partitions.clone(),
        },
        (Request::VerifyPartitions(it), Response::VerifyPartitions(Ok(missing))) => {
            Answer::Included {
                by: it.0.producer,
                partitions: &it.0.partitions - missing,
            }
        }
        (Request::EndTransaction(it), Response::EndTransaction(Ok(_))) => Answer::Ended {
            by: it.producer,
            commits: it.committed,
            bumps: it.bumps,
        },
        _ => return None,
    })
}

/// The transactional id of a request that comes from its producer.
fn name_in(request: &Request) -> Option<&Str> {
    match request {
        Request::InitProducer(it) => Some(&it.transactional_id),
        Request::AddPartitions(it) => Some(&it.transactional_id),
        Request::VerifyPartitions(it) => Some(&it.0.transactional_id),
        Request::EndTransaction(it) => Some(&it.transactional_id),
        _ => None,
    }
}
