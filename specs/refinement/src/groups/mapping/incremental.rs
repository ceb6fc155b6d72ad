//! Names the actions of consumer, share and streams groups. Each record is one.

use std::collections::BTreeMap;

use group::{Change, Consumer, Current, MemberState, Protocol, Record, Share, Streams};
use metadata::configs::key::Value;
use protocol::Str;
use types::ErrorCode;

use super::{Groups, Turn};
use crate::Breach;
use crate::coordinator::Cause;
use crate::groups::call::{Kind, is_named_to_leave};
use crate::groups::spec::incremental::{Action, Claim, Group, Holding, Member, Profile, Unit};

/// What the specification knows of a protocol.
trait Known: Protocol {
    fn unit(_: &Self::Unit) -> Option<Unit> {
        None
    }

    fn named_topics(_: &Self::Member) -> &[Str] {
        &[]
    }
}

impl Known for Share {}
impl Known for Streams {}
impl Known for Consumer {
    fn unit(unit: &Unit) -> Option<Unit> {
        Some(*unit)
    }

    fn named_topics(member: &Self::Member) -> &[Str] {
        &member.subscribed_topic_names
    }
}

/// What a decision has done to a group so far.
struct Progress {
    epoch_before: i32,
    has_shrunk: bool,
}

impl Groups {
    pub(super) fn load_incremental(&mut self, turn: &Turn<'_>) {
        for (name, stored) in self.logged.iter() {
            let group = (stored.consumer.as_deref().map(|it| load(name, it, turn)))
                .or_else(|| stored.share.as_deref().map(|it| load(name, it, turn)))
                .or_else(|| stored.streams.as_deref().map(|it| load(name, it, turn)));
            self.incremental.extend(group.map(|it| (name.clone(), it)));
        }
    }

    pub(super) fn step_incremental(&mut self, turn: &Turn<'_>) -> Result<(), Breach> {
        let mut touched = BTreeMap::new();
        for record in &turn.decision.records {
            match record {
                Record::Consumer { group_id, change } => {
                    self.change(group_id, change, &mut touched, turn)?
                }
                Record::Share { group_id, change } => {
                    self.change(group_id, change, &mut touched, turn)?
                }
                Record::Streams { group_id, change } => {
                    self.change(group_id, change, &mut touched, turn)?
                }
                Record::GroupMetadata { .. } | Record::OffsetCommit { .. } => {}
            }
        }
        for (name, progress) in touched {
            if let Some(group) = self.incremental.get_mut(name) {
                let action = Action::Finish {
                    shrunk_in: progress.has_shrunk.then_some(progress.epoch_before),
                };
                (group.apply(&action, turn.now.mono))
                    .map_err(|guard| Breach::of(name, &action, guard))?;
            }
        }
        self.hear(turn);
        Ok(())
    }

    fn change<'a, P: Known>(
        &mut self,
        name: &'a Str,
        change: &Change<P>,
        touched: &mut BTreeMap<&'a Str, Progress>,
        turn: &Turn<'_>,
    ) -> Result<(), Breach> {
        if matches!(change, Change::Epoch(None)) {
            self.incremental.remove(name);
            return Ok(());
        }
        let is_created = !self.incremental.contains_key(name);
        let group = self
            .incremental
            .entry(name.clone())
            .or_insert_with(|| Group {
                protocol: P::NAME,
                ..Group::default()
            });
        let progress = touched.entry(name).or_insert(Progress {
            epoch_before: group.epoch,
            has_shrunk: false,
        });
        let call = turn.call_to(name);
        let by = call.map(|it| it.member);
        let action = match change {
            Change::Epoch(Some((to, _))) => {
                // The members of a classic group arrive between the first two epochs.
                group.is_converting = is_created && self.classic.contains_key(name);
                Action::RaiseEpoch { to: *to }
            }
            Change::AssignmentEpoch(Some((epoch, _))) => {
                group.assigned_at = Some(turn.now.wall.0);
                Action::Assign { epoch: *epoch }
            }
            Change::Member(member, Some(it)) => Action::Admit {
                member,
                profile: profile::<P>(it),
                by,
            },
            Change::Member(member, None) => {
                let instance = group
                    .members
                    .get(member)
                    .and_then(|it| it.profile.instance.as_ref());
                let is_replaced = call.is_some_and(|it| it.replaces(instance));
                let leaves = is_named_to_leave(turn.request, name, member, instance)
                    || call.is_some_and(|it| {
                        it.kind == Kind::Reconcile && it.member == member && it.epoch == -1
                    });
                progress.has_shrunk |= !is_replaced;
                if is_replaced || leaves || is_classic_member(name, member, turn) {
                    group.members.remove(member);
                    return Ok(());
                }
                if turn.cause != Cause::Timer {
                    let guard = "the request does not concern this member".to_owned();
                    return Err(Breach::of(name, &Action::Expel { member }, guard));
                }
                Action::Expel { member }
            }
            Change::Current(member, Some(it)) => Action::Reconcile {
                member,
                new: holding(it),
                by,
                claim: call.map_or(&Claim::Unknown, |it| &it.claim),
            },
            Change::Target(member, Some(units)) => {
                if let Some(it) = group.members.get_mut(member) {
                    it.target = units.iter().filter_map(P::unit).collect();
                }
                return Ok(());
            }
            _ => return Ok(()),
        };
        (group.apply(&action, turn.now.mono)).map_err(|guard| Breach::of(name, &action, guard))?;
        if let Action::Admit { member, .. } = action
            && let Some(it) = group.members.get_mut(member)
        {
            renew(name, P::NAME, it, turn);
        }
        Ok(())
    }

    /// A request that is accepted renews the session. Those of a classic member also time its rebalance.
    fn hear(&mut self, turn: &Turn<'_>) {
        let Some(call) = turn.call.as_ref().filter(|it| it.is_accepted()) else {
            return;
        };
        let Some(group) = self.incremental.get_mut(call.group) else {
            return;
        };
        let Some(member) = group.members.get_mut(call.member) else {
            return;
        };
        renew(call.group, group.protocol, member, turn);
        let end = Some(member.rebalance_end_from(turn.now.mono));
        member.rebalance_end = match call.kind {
            Kind::Join => end,
            Kind::Sync => None,
            Kind::Heartbeat if call.error != Some(ErrorCode::NONE) => member.rebalance_end.or(end),
            _ => member.rebalance_end,
        };
    }
}

/// Whether the decision has converted the group, and kept this member.
fn is_classic_member(name: &Str, member: &Str, turn: &Turn<'_>) -> bool {
    let classic = turn
        .core
        .groups()
        .get(name)
        .and_then(|it| it.metadata.as_ref());
    classic.is_some_and(|it| it.members.iter().any(|it| it.member_id == *member))
}

fn load<P: Known>(name: &Str, stored: &group::Group<P>, turn: &Turn<'_>) -> Group {
    let members = stored.members.iter().map(|(id, it)| {
        let target = stored.targets.get(id).into_iter().flat_map(|it| it.iter());
        let mut member = Member {
            profile: profile::<P>(it),
            target: target.filter_map(P::unit).collect(),
            holding: stored.currents.get(id).map(|it| holding(it)),
            ..Member::default()
        };
        renew(name, P::NAME, &mut member, turn);
        let must_revoke = member.holding.as_ref().is_some_and(|it| it.must_revoke);
        member.rebalance_end = must_revoke.then(|| member.rebalance_end_from(turn.now.mono));
        (id.clone(), member)
    });
    Group {
        protocol: P::NAME,
        epoch: stored.epoch(),
        assignment_epoch: stored.assignment_epoch(),
        members: members.collect(),
        ..Group::default()
    }
}

fn renew(name: &Str, protocol: &str, member: &mut Member, turn: &Turn<'_>) {
    let of_group = || {
        let key = format!("{protocol}.session.timeout.ms");
        match turn.core.surroundings().1.group_value(name, &key) {
            Some(Value::Integer(ms)) => ms,
            other => unreachable!("{key} is a number with a default, but is {other:?}"),
        }
    };
    let session_ms = member
        .profile
        .classic_session_ms
        .map_or_else(of_group, i64::from);
    member.session_end = turn.now.mono.after_ms(session_ms.max(0));
}

fn profile<P: Known>(member: &P::Member) -> Profile {
    Profile {
        instance: P::instance_id(member).cloned(),
        rebalance_ms: P::rebalance_timeout_ms(member),
        classic_session_ms: P::classic_session_timeout_ms(member),
        topics: P::named_topics(member).to_vec(),
    }
}

fn holding<P: Known>(current: &Current<P>) -> Holding {
    let known = |units: &BTreeMap<P::Unit, i32>| {
        (units.iter())
            .filter_map(|(unit, epoch)| Some((P::unit(unit)?, *epoch)))
            .collect()
    };
    Holding {
        epoch: current.epoch,
        must_revoke: current.state == MemberState::Unrevoked,
        assigned: known(&current.assigned),
        revoking: known(&current.revoking),
    }
}
