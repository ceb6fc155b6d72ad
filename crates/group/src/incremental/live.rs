//! The soft state of a group with members: deadlines, and results that can be computed again.

use std::collections::BTreeMap;

use protocol::Str;
use state_machine::With;
use types::{Mono, NextOffset, SharedMap};

use super::{Group, MemberState, Protocol};
use crate::cause::Cause;
use crate::coordinator::GroupCoordinator;
use crate::timers::{Timer, Timers};

#[derive(Clone, Debug, Default)]
pub(crate) struct Live {
    /// Each member has one timer, at the earlier of its deadlines.
    pub deadlines: BTreeMap<Str, Deadlines>,
    pub cause: Option<Cause>,
    /// An assignment did not fit into a batch. Until then, the members keep their old targets.
    pub too_large_until: Mono,
    /// A downgrade did not fit. Otherwise each heartbeat would build it again.
    pub downgrade_from: Mono,
    pub notes: Notes,
}

/// What decisions note for the next ones. A draft changes a copy, which a refusal drops.
#[derive(Clone, Debug, Default)]
pub(crate) struct Notes {
    /// Until then, new members wait for the next assignment.
    pub assign_from: Mono,
    /// The metadata offset and the group epoch at which the group's topics were last looked up.
    pub refreshed: Option<(NextOffset, i32)>,
    pub scans: SharedMap<Str, crate::consumer::Scans>,
    pub streams: crate::streams::Notes,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Deadlines {
    pub session: Mono,
    /// By then the member must have revoked, or as a classic member have joined or synced.
    pub rebalance: Option<Mono>,
}

/// What a request means for the rebalance timeout of its member.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Rebalance {
    Begins,
    /// It begins unless it runs already.
    Continues,
    Done,
    Unchanged,
}

impl Deadlines {
    fn next(self) -> Mono {
        self.rebalance
            .map_or(self.session, |at| at.min(self.session))
    }
}

impl Live {
    pub fn set_deadlines(
        &mut self,
        timers: &mut Timers,
        group_id: &Str,
        member_id: &Str,
        new: Option<Deadlines>,
    ) {
        let timer = |member_id: &Str| Timer::Member {
            group_id: group_id.clone(),
            member_id: member_id.clone(),
        };
        let member_id = match self.deadlines.remove_entry(member_id) {
            Some((member_id, old)) => {
                timers.disarm(old.next(), timer(&member_id));
                member_id
            }
            None => member_id.detached(),
        };
        if let Some(new) = new {
            timers.arm(new.next(), timer(&member_id));
            self.deadlines.insert(member_id, new);
        }
    }
}

impl<P: Protocol> Group<P> {
    /// Starts the timers of the members in the log.
    pub(crate) fn activate(&self, with: &mut With<'_, GroupCoordinator>, group_id: &Str) {
        super::Draft::<P>::carry_out(with, group_id, |draft| {
            for member_id in self.members.keys() {
                let rebalance = match self.current(member_id).state {
                    MemberState::Unrevoked => Rebalance::Begins,
                    MemberState::Stable | MemberState::Unreleased => Rebalance::Done,
                };
                draft.keep_alive(member_id, rebalance);
            }
        });
    }

    /// Removes a member whose timer has fired.
    pub(crate) fn expire(
        &self,
        with: &mut With<'_, GroupCoordinator>,
        group_id: &Str,
        member_id: &Str,
    ) {
        let live = with.soft.live.get_mut(group_id);
        let deadlines = live.and_then(|live| live.deadlines.remove(member_id));
        super::Draft::<P>::carry_out(with, group_id, |draft| {
            let why = if deadlines.is_some_and(|it| it.next() < it.session) {
                "did not finish its rebalance in time"
            } else {
                "sent no heartbeat in time"
            };
            draft.remove(member_id, why);
        });
    }
}
