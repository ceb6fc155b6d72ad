//! Members join, prove who they are, and leave.

use std::sync::Arc;

use protocol::Str;
use protocol::leave_group_request::MemberIdentity;
use protocol::leave_group_response::MemberResponse;
use state_machine::With;
use types::{ErrorCode, Mono, sometimes};

use super::{
    Change, Current, Draft, Group, MemberState, Protocol, Rebalance, Refusal, Units, refuse,
    require,
};
use crate::coordinator::GroupCoordinator;

pub(crate) const JOIN_EPOCH: i32 = 0;
pub(crate) const LEAVE_EPOCH: i32 = -1;
/// A static member leaves for a while. It keeps its assignment until its session ends.
pub(crate) const STATIC_LEAVE_EPOCH: i32 = -2;

/// Each record about a member repeats its id. Clients use UUIDs.
const MEMBER_ID_BYTES_MAX: usize = 2_048;

/// Who a request says that it is from.
#[derive(Clone, Copy)]
pub(crate) struct Caller<'a> {
    pub member_id: &'a Str,
    pub instance_id: Option<&'a Str>,
    pub epoch: i32,
}

impl Caller<'_> {
    /// Checks the fields that all heartbeats have.
    pub fn validate(
        self,
        group_id: &str,
        rack_id: Option<&Str>,
        rebalance_timeout_ms: i32,
    ) -> Result<(), Refusal> {
        let is_set = |text: &str| !text.trim().is_empty();
        require(is_set(self.member_id), "MemberId can't be empty.")?;
        require(
            self.member_id.len() <= MEMBER_ID_BYTES_MAX,
            "MemberId is too long: it can have at most 2048 bytes.",
        )?;
        require(is_set(group_id), "GroupId can't be empty.")?;
        require(
            self.instance_id.is_none_or(|it| is_set(it)),
            "InstanceId can't be empty.",
        )?;
        require(
            rack_id.is_none_or(|it| is_set(it)),
            "RackId can't be empty.",
        )?;
        match self.epoch {
            JOIN_EPOCH => require(
                rebalance_timeout_ms >= 0,
                "RebalanceTimeoutMs must be provided in first request.",
            ),
            STATIC_LEAVE_EPOCH => require(self.instance_id.is_some(), "InstanceId can't be null."),
            epoch => require(epoch >= LEAVE_EPOCH, "MemberEpoch is invalid."),
        }
    }
}

impl<P: Protocol> Draft<'_, P> {
    /// Finds the member that sent a request.
    pub fn identify(&self, caller: Caller<'_>) -> Result<Arc<P::Member>, Refusal> {
        let Caller {
            member_id,
            instance_id,
            ..
        } = caller;
        match (self.group.members.get(member_id), instance_id) {
            (Some(member), _) if instance_id.is_none() || P::instance_id(member) == instance_id => {
                Ok(member.clone())
            }
            (_, Some(instance_id)) if self.group.static_member(instance_id).is_some() => refuse(
                ErrorCode::FENCED_INSTANCE_ID,
                format!("Another member than {member_id} has the instance id {instance_id} now."),
            ),
            _ => refuse(
                ErrorCode::UNKNOWN_MEMBER_ID,
                format!(
                    "Member {member_id} is not a member of group {}.",
                    self.group_id
                ),
            ),
        }
    }

    /// Checks a heartbeat that does not leave. Returns what is known of its member.
    pub fn admit(
        &mut self,
        caller: Caller<'_>,
        owned: Option<&Units<P>>,
    ) -> Result<Option<Arc<P::Member>>, Refusal> {
        if caller.epoch == JOIN_EPOCH {
            return self.join(caller, false);
        }
        let member = self.identify(caller)?;
        let current = self.group.current(caller.member_id);
        let missed_answer = caller.epoch == current.previous_epoch
            && caller.epoch < current.epoch
            && owned
                .is_some_and(|owned| owned.iter().all(|unit| current.assigned.contains_key(unit)));
        if caller.epoch == current.epoch || missed_answer {
            return Ok(Some(member));
        }
        sometimes!(Uncommon: "a member is fenced for its epoch");
        let message = format!(
            "The member has epoch {}, but the coordinator has {}. The member must give up its assignment and join again.",
            caller.epoch, current.epoch
        );
        refuse(ErrorCode::FENCED_MEMBER_EPOCH, message)
    }

    /// Makes room for a member that joins. Returns what is known of it, or of the static member
    /// that it replaces.
    pub fn join(
        &mut self,
        caller: Caller<'_>,
        is_classic: bool,
    ) -> Result<Option<Arc<P::Member>>, Refusal> {
        if self.group.members.contains_key(caller.member_id) {
            sometimes!(Common: "a known member joins again");
            return self.identify(caller).map(Some);
        }
        let old_id = caller
            .instance_id
            .and_then(|id| self.group.static_member(id))
            .cloned();
        let Some(old_id) = old_id else {
            let size_max = self.settings.int("max.size");
            if self.group.members.len() < usize::try_from(size_max).unwrap_or(0) {
                return Ok(None);
            }
            sometimes!(Rare: "a group of the new protocols is full");
            let message = format!(
                "The group is full: group.{}.max.size is {size_max}.",
                P::NAME
            );
            return refuse(ErrorCode::GROUP_MAX_SIZE_REACHED, message);
        };
        let member = self.identify(Caller {
            member_id: &old_id,
            ..caller
        })?;
        let (current, target) = (self.group.current(&old_id), self.group.target(&old_id));
        // The classic protocol has no way to release an instance id.
        let may_fence = is_classic || P::classic_session_timeout_ms(&member).is_some();
        if current.epoch != STATIC_LEAVE_EPOCH && !may_fence {
            sometimes!(Uncommon: "an instance id is still in use");
            let message =
                format!("Member {old_id} still has this instance id. It must leave first.");
            return refuse(ErrorCode::UNRELEASED_INSTANCE_ID, message);
        }
        sometimes!(Uncommon: "a static member takes over its assignment");
        let new_id = caller.member_id;
        tracing::info!(group_id = %self.group_id, %old_id, %new_id, "a static member comes back");
        self.erase(&old_id);
        self.write(Change::Member(new_id.clone(), Some(member.clone())));
        self.write(Change::Target(new_id.clone(), Some(target)));
        self.write(Change::Current(
            new_id.clone(),
            Some(resting(&current, JOIN_EPOCH)),
        ));
        Ok(Some(member))
    }

    /// Stores what a member says about itself. `changed` names a change that the assignor must see.
    pub fn update(&mut self, member_id: &Str, client: &str, new: P::Member, changed: Option<&str>) {
        let old = self.group.members.get(member_id).cloned();
        if old.as_deref() != Some(&new) {
            self.write(Change::Member(member_id.clone(), Some(Arc::new(new))));
        }
        if old.is_none() {
            self.rebalance(&format!("member {member_id} (client {client}) joined"));
        } else if let Some(changed) = changed {
            self.rebalance(&format!(
                "member {member_id} (client {client}) changed its {changed}"
            ));
            // The old target can contain topics that the member no longer wants.
            self.notes.assign_from = Mono(0);
        }
    }

    /// Handles a heartbeat with a negative epoch.
    pub fn leave(&mut self, caller: Caller<'_>) -> Result<(), Refusal> {
        self.identify(caller)?;
        if caller.epoch == STATIC_LEAVE_EPOCH {
            sometimes!(Uncommon: "a static member leaves for a while");
            let away = resting(&self.group.current(caller.member_id), STATIC_LEAVE_EPOCH);
            self.write(Change::Current(caller.member_id.clone(), Some(away)));
            self.keep_alive(caller.member_id, Rebalance::Done);
        } else {
            self.remove(caller.member_id, "left");
        }
        Ok(())
    }

    pub fn remove(&mut self, member_id: &Str, why: &str) {
        sometimes!(Uncommon: "a member is removed while it gives up partitions"
            if !self.group.current(member_id).revoking.is_empty());
        let member = self.group.members.get(member_id).cloned();
        self.erase(member_id);
        self.release_shared(member.as_deref());
        self.rebalance(&format!("member {member_id} {why}"));
        // If the member came back before the next assignment, it would get its old epoch again, and
        // its old commits would count.
        self.notes.assign_from = Mono(0);
        if self.group.members.is_empty() {
            self.finish_assignment();
        }
    }

    /// Deletes what `old` has shared, if no member needs it any more.
    pub fn release_shared(&mut self, old: Option<&P::Member>) {
        if let Some(key) = old.and_then(P::shared_key)
            && self
                .group
                .members
                .values()
                .all(|member| P::shared_key(member) != Some(key))
        {
            self.notes.scans.remove(key);
            if self.group.shared.contains_key(key) {
                self.write(Change::Shared(key.clone(), None));
            }
        }
    }

    fn erase(&mut self, member_id: &Str) {
        self.notes.streams.progress.remove(member_id);
        self.write(Change::Current(member_id.clone(), None));
        self.write(Change::Target(member_id.clone(), None));
        self.write(Change::Member(member_id.clone(), None));
    }

    fn remove_named(&mut self, identity: &MemberIdentity) -> Result<(), Refusal> {
        let instance_id = identity.group_instance_id.as_ref();
        // An admin client can remove a static member by its instance id.
        let by_instance = instance_id
            .filter(|_| identity.member_id.is_empty())
            .and_then(|id| self.group.static_member(id));
        let member_id = &by_instance.unwrap_or(&identity.member_id).clone();
        self.identify(Caller {
            member_id,
            instance_id,
            epoch: LEAVE_EPOCH,
        })?;
        self.remove(
            member_id,
            &crate::cause::with_reason("left", identity.reason.as_ref()),
        );
        Ok(())
    }
}

impl<P: Protocol> Group<P> {
    /// Handles LeaveGroup, which comes from classic members and from admin clients.
    pub(crate) fn leave(
        &self,
        with: &mut With<'_, GroupCoordinator>,
        group_id: &Str,
        leaving: &[MemberIdentity],
    ) -> Result<Vec<MemberResponse>, Refusal> {
        Draft::<P>::decide(with, group_id, |draft| {
            let answer = |identity: &MemberIdentity| MemberResponse {
                member_id: identity.member_id.clone(),
                group_instance_id: identity.group_instance_id.clone(),
                error_code: draft
                    .remove_named(identity)
                    .err()
                    .map_or(0, |refusal| refusal.code.0),
            };
            Ok(leaving.iter().map(answer).collect())
        })
    }
}

/// A static member between two of its processes.
fn resting<P: Protocol>(current: &Current<P>, epoch: i32) -> Arc<Current<P>> {
    Arc::new(Current {
        epoch,
        state: MemberState::Stable,
        assigned: current.assigned.clone(),
        ..Current::default()
    })
}
