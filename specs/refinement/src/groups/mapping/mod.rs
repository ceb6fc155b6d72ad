//! Names the actions in a step of the group coordinator.

mod classic;
mod incremental;
mod offsets;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use group::{GroupCoordinator, Record, Request, Response, Soft, StoredGroup};
use protocol::Str;
use state_machine::{Decision, StateMachine, Step, Ticket};
use types::{Mono, Now, ProducerId};

use super::call::Call;
use super::spec;
use crate::Breach;
use crate::coordinator::Cause;

/// The groups as the log describes them.
pub type Logged = Arc<BTreeMap<Str, StoredGroup>>;

/// The abstract state of one coordinator.
#[derive(Debug, Default)]
pub struct Groups {
    classic: BTreeMap<Str, spec::classic::Group>,
    incremental: BTreeMap<Str, spec::incremental::Group>,
    logged: Logged,
    /// The group, topic and partition of each offset that an open transaction has written since the load.
    pending: BTreeSet<((Str, Str, i32), ProducerId)>,
    /// The requests without an answer.
    calls: BTreeMap<Ticket, Request>,
    cause: Cause,
}

/// A decision, and what has caused it.
struct Turn<'a> {
    core: &'a GroupCoordinator,
    soft: &'a Soft,
    now: Now,
    cause: Cause,
    decision: &'a Decision<Record, Response>,
    calls: &'a BTreeMap<Ticket, Request>,
    request: Option<&'a Request>,
    response: Option<&'a Response>,
    call: Option<Call<'a>>,
}

impl Turn<'_> {
    /// The request, if it comes from a member of this group.
    fn call_to(&self, group: &Str) -> Option<&Call<'_>> {
        self.call.as_ref().filter(|it| it.group == group)
    }
}

impl Groups {
    /// The groups after the last step.
    #[must_use]
    pub fn logged(&self) -> &Logged {
        &self.logged
    }

    /// # Errors
    /// The step is not allowed.
    pub fn stepped(&mut self, step: &Step<'_, GroupCoordinator>) -> Result<(), Breach> {
        match *step {
            Step::Loaded(core) => {
                *self = Groups {
                    logged: Arc::new(core.groups().clone()),
                    cause: Cause::Load,
                    ..Groups::default()
                };
            }
            Step::Asked(ticket, request) => {
                self.cause = Cause::Request(ticket);
                self.calls.insert(ticket, request.clone());
            }
            Step::Marked(core, producer) => {
                let ended = self.pending.iter().filter(|it| it.1 == producer);
                let ended = BTreeSet::from_iter(ended.map(|it| it.0.clone()));
                self.pending.retain(|it| !ended.contains(&it.0));
                self.logged = Arc::new(core.groups().clone());
            }
            Step::Decided {
                core,
                soft,
                now,
                decision,
            } => {
                let (cause, mut calls) = (
                    std::mem::take(&mut self.cause),
                    std::mem::take(&mut self.calls),
                );
                let ticket = match cause {
                    Cause::Request(ticket) => Some(ticket),
                    Cause::Load | Cause::Timer => None,
                };
                let request = ticket.and_then(|it| calls.get(&it));
                let response = decision
                    .replies
                    .iter()
                    .find(|it| Some(it.0) == ticket)
                    .map(|it| &it.1);
                let call = request.and_then(|it| Call::of(it, response));
                self.decided(&Turn {
                    core,
                    soft,
                    now,
                    cause,
                    decision,
                    calls: &calls,
                    request,
                    response,
                    call,
                })?;
                for (ticket, _) in &decision.replies {
                    calls.remove(ticket);
                }
                self.calls = calls;
                if !decision.records.is_empty() {
                    self.logged = Arc::new(core.groups().clone());
                }
                self.check_timers(core.deadline(soft))?;
            }
        }
        Ok(())
    }

    fn decided(&mut self, turn: &Turn<'_>) -> Result<(), Breach> {
        if turn.cause == Cause::Load {
            self.load_incremental(turn);
        }
        self.step_offsets(turn)?;
        self.step_incremental(turn)?;
        self.step_classic(turn)
    }

    fn check_timers(&self, timer: Option<Mono>) -> Result<(), Breach> {
        let check = |group, member, what, due| {
            Breach::unless_timed(
                group,
                format_args!("the end of the {what} of member {member}"),
                due,
                timer,
            )
        };
        for (name, group) in &self.classic {
            for (id, member) in &group.members {
                if !member.is_waiting {
                    check(name, id, "session", member.session_end.1)?;
                }
                if group.awaits(member) {
                    check(name, id, "rebalance timeout", group.phase_end.1)?;
                }
            }
        }
        for (name, group) in &self.incremental {
            for (id, member) in &group.members {
                check(name, id, "session", member.session_end)?;
                if let Some(end) = member.rebalance_end {
                    check(name, id, "rebalance timeout", end)?;
                }
            }
        }
        Ok(())
    }
}
