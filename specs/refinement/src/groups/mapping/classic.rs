//! Names the actions of classic groups. A rebalance writes no record, so the state before and after counts.

use std::collections::BTreeMap;

use group::{ClassicView, GroupMetadata, GroupState, Record, Request, Response};
use protocol::Str;
use types::{ErrorCode, Mono};

use super::{Groups, Turn};
use crate::Breach;
use crate::coordinator::Cause;
use crate::groups::call::{Kind, is_named_to_leave};
use crate::groups::spec::classic::{Action, Group, Member};

impl Groups {
    pub(super) fn step_classic(&mut self, turn: &Turn<'_>) -> Result<(), Breach> {
        let views = BTreeMap::from_iter(turn.soft.classic_groups().map(|it| (it.group_id, it)));
        for (name, mut group) in self
            .classic
            .extract_if(.., |name, _| !views.contains_key(name))
        {
            // A conversion takes the members along.
            let heirs = self.incremental.get(&name);
            group
                .members
                .retain(|id, _| heirs.is_none_or(|it| !it.members.contains_key(id)));
            remove_members(&name, &mut group, None, turn)?;
        }
        for (name, view) in &views {
            match self.classic.get_mut(*name) {
                Some(group) => follow(group, view, turn)?,
                None => drop(self.classic.insert((*name).clone(), begin(view, turn))),
            }
        }
        for record in &turn.decision.records {
            if let Record::GroupMetadata {
                group_id,
                value: Some(value),
            } = record
            {
                self.store(group_id, value, turn)?;
            }
        }
        self.answer(turn)
    }

    fn store(&mut self, name: &Str, new: &GroupMetadata, turn: &Turn<'_>) -> Result<(), Breach> {
        let refuse = |guard: &str| {
            Err(Breach::of(
                name,
                &format_args!("Store {{ generation: {} }}", new.generation_id),
                guard.to_owned(),
            ))
        };
        let old = self.logged.get(name).and_then(|it| it.metadata.as_ref());
        if old.is_some_and(|old| new.generation_id < old.generation_id) {
            return refuse("the log has a later generation");
        }
        let Some(group) = self
            .classic
            .get_mut(name)
            .filter(|_| !new.members.is_empty())
        else {
            return Ok(());
        };
        let is_absent = |id| group.members.get(id).is_some_and(|it| it.is_absent);
        if new
            .members
            .iter()
            .any(|it| is_absent(&it.member_id) && !it.is_absent)
        {
            return refuse("the record must name the static members that have not joined");
        }
        let is_converted = self
            .logged
            .get(name)
            .is_some_and(|it| it.consumer.is_some());
        if is_converted || old.is_some_and(|old| old.generation_id == new.generation_id) {
            return Ok(());
        }
        let sync = match turn.request {
            Some(Request::SyncGroup(it)) => Some(&it.request),
            _ => None,
        };
        let action = Action::Assign {
            by: sync.map(|it| &it.member_id),
            generation: new.generation_id,
        };
        apply(name, group, &action, turn)?;
        let sent = |id| {
            sync?
                .assignments
                .iter()
                .rfind(|it| it.member_id == id)
                .map(|it| &it.assignment[..])
        };
        match new
            .members
            .iter()
            .all(|it| sent(it.member_id.clone()).unwrap_or_default() == it.assignment)
        {
            true => Ok(()),
            false => refuse("the record must have the assignment that the leader has sent"),
        }
    }

    fn answer(&mut self, turn: &Turn<'_>) -> Result<(), Breach> {
        if let Some(call) = &turn.call
            && let Some(group) = self.classic.get_mut(call.group)
        {
            let is_heard = call.is_accepted() && call.kind != Kind::Join;
            if is_heard {
                let action = Action::Hear {
                    member: call.member,
                    instance: call.instance,
                    generation: call.epoch,
                };
                apply(call.group, group, &action, turn)?;
            }
            if let Some(member) = group.members.get_mut(call.member) {
                member.session_end.1 = session_end(member, turn);
                if is_heard && call.kind == Kind::Heartbeat {
                    member.session_end.0 = member.session_end.1;
                }
            }
        }
        for (ticket, response) in &turn.decision.replies {
            if let (Some(Request::SyncGroup(sync)), Response::SyncGroup(answer)) =
                (turn.calls.get(ticket), response)
                && let request = &sync.request
                && answer.error_code == 0
                && self.classic.contains_key(&request.group_id)
            {
                let logged = turn
                    .core
                    .groups()
                    .get(&request.group_id)
                    .and_then(|it| it.metadata.as_ref());
                let mut members = logged
                    .iter()
                    .filter(|it| it.generation_id == request.generation_id)
                    .flat_map(|it| &it.members);
                if !members.any(|it| {
                    it.member_id == request.member_id && it.assignment == answer.assignment
                }) {
                    let guard =
                        "the log must have this assignment for the member and its generation"
                            .to_owned();
                    return Err(Breach::of(
                        &request.group_id,
                        &format_args!("Give {{ member: {} }}", request.member_id),
                        guard,
                    ));
                }
            }
        }
        Ok(())
    }
}

/// A group that is loaded, converted, or gets its first member.
fn begin(view: &ClassicView<'_>, turn: &Turn<'_>) -> Group {
    let logged = turn
        .core
        .groups()
        .get(view.group_id)
        .and_then(|it| it.metadata.as_ref());
    let mut group = Group {
        state: view.state,
        generation: view.generation_id,
        leader: None,
        phase_end: phase_end(view.members.iter().map(|it| it.rebalance_timeout_ms), turn),
        members: BTreeMap::new(),
    };
    for it in &view.members {
        let stored = logged
            .iter()
            .flat_map(|it| &it.members)
            .find(|stored| stored.member_id == *it.member_id);
        let member = Member {
            instance: it.instance_id.cloned(),
            is_new: it.is_waiting,
            is_absent: stored.is_some_and(|it| it.is_absent),
            ..Member::default()
        };
        group.members.insert(it.member_id.clone(), member);
    }
    copy(&mut group, view, turn, |_| true);
    group
}

fn follow(group: &mut Group, view: &ClassicView<'_>, turn: &Turn<'_>) -> Result<(), Breach> {
    let name = view.group_id;
    let is_formed = view.generation_id != group.generation;
    let begins_phase =
        is_formed || (view.state == GroupState::PreparingRebalance && view.state != group.state);
    let old_timeouts = group.members.values().map(|it| it.rebalance_ms);
    let timeouts = old_timeouts.chain(view.members.iter().map(|it| it.rebalance_timeout_ms));
    let next_end = phase_end(timeouts, turn);
    remove_members(name, group, Some(view), turn)?;
    let join = turn.call_to(name).filter(|it| it.kind == Kind::Join);
    let mut admitted = None;
    for it in &view.members {
        if !group.members.contains_key(it.member_id) {
            let is_asked = join.is_some() && admitted.replace(it.member_id).is_none();
            apply(
                name,
                group,
                &Action::Admit {
                    member: it.member_id,
                    instance: it.instance_id,
                    is_asked,
                },
                turn,
            )?;
        }
    }
    if let Some(member) = join.and_then(|it| group.members.get_mut(it.member)) {
        member.is_absent = false;
    }
    if is_formed {
        let action = Action::Form {
            generation: view.generation_id,
            joiner: join.map(|it| it.member),
        };
        apply(name, group, &action, turn)?;
    }
    if begins_phase {
        group.phase_end = next_end;
    }
    copy(group, view, turn, |id| is_formed || Some(id) == admitted);
    Ok(())
}

fn remove_members(
    name: &Str,
    group: &mut Group,
    view: Option<&ClassicView<'_>>,
    turn: &Turn<'_>,
) -> Result<(), Breach> {
    let stays = |id| view.is_some_and(|it| it.members.iter().any(|it| it.member_id == id));
    let gone = group.members.iter().filter(|(id, _)| !stays(*id));
    for (id, instance) in Vec::from_iter(gone.map(|(id, it)| (id.clone(), it.instance.clone()))) {
        let is_asked = is_named_to_leave(turn.request, name, &id, instance.as_ref())
            || turn.call_to(name).is_some_and(|call| {
                call.replaces(instance.as_ref())
                    || (*call.member == id && call.error == Some(ErrorCode::GROUP_MAX_SIZE_REACHED))
            });
        let action = Action::Expel { member: &id };
        if is_asked {
            group.members.remove(&id);
        } else if turn.cause == Cause::Timer {
            apply(name, group, &action, turn)?;
        } else {
            return Err(Breach::of(
                name,
                &action,
                "the request does not concern this member".to_owned(),
            ));
        }
    }
    Ok(())
}

/// Takes over what no guard depends on. A session starts again with the answer to a request that has waited.
fn copy(
    group: &mut Group,
    view: &ClassicView<'_>,
    turn: &Turn<'_>,
    is_renewed: impl Fn(&Str) -> bool,
) {
    (group.state, group.leader) = (view.state, view.leader.cloned());
    for it in &view.members {
        let Some(member) = group.members.get_mut(it.member_id) else {
            continue;
        };
        let is_answered = member.is_waiting && !it.is_waiting;
        (member.session_ms, member.rebalance_ms) = (it.session_timeout_ms, it.rebalance_timeout_ms);
        (member.is_waiting, member.owes_sync) = (it.is_waiting, it.owes_sync);
        member.is_new &= it.is_waiting;
        if is_answered || is_renewed(it.member_id) {
            let end = session_end(member, turn);
            let first_ms = turn.core.surroundings().0.new_member_join_timeout_ms;
            let first_end = member
                .is_new
                .then(|| turn.now.mono.after_ms(first_ms.into()));
            member.session_end = (first_end.map_or(end, |it| it.min(end)), end);
        }
    }
}

fn session_end(member: &Member, turn: &Turn<'_>) -> Mono {
    turn.now.mono.after_ms(member.session_ms.into())
}

fn phase_end(timeouts_ms: impl Iterator<Item = i32>, turn: &Turn<'_>) -> (Mono, Mono) {
    let ends = timeouts_ms.map(|ms| turn.now.mono.after_ms(ms.into()));
    ends.fold((Mono(u64::MAX), Mono(0)), |(first, last), it| {
        (first.min(it), last.max(it))
    })
}

fn apply(
    name: &Str,
    group: &mut Group,
    action: &Action<'_>,
    turn: &Turn<'_>,
) -> Result<(), Breach> {
    (group.apply(action, turn.now.mono)).map_err(|guard| Breach::of(name, action, guard))
}
