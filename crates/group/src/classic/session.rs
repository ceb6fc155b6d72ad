//! Sessions: heartbeats, expiry, and leaving.

use protocol::leave_group_request::MemberIdentity;
use protocol::leave_group_response::MemberResponse;
use protocol::{HeartbeatRequest, Str};
use tracing::{debug, info};
use types::{ErrorCode, sometimes};

use super::{ClassicGroup, GroupState, Turn};
use crate::cause::with_reason;

impl ClassicGroup {
    /// Starts the session timers of members from the log.
    pub fn start_sessions(&mut self, turn: &mut Turn<'_>) {
        let members: Vec<(Str, i32)> = self
            .members
            .values()
            .map(|m| (m.member_id.clone(), m.session_timeout_ms))
            .collect();
        for (member_id, session_timeout_ms) in members {
            sometimes!(Common: "a new coordinator takes over a classic member");
            self.arm_session(turn, &member_id, session_timeout_ms);
        }
    }

    pub fn heartbeat(&mut self, turn: &mut Turn<'_>, request: &HeartbeatRequest) -> ErrorCode {
        let member_id = &request.member_id;
        if let Err(error) = self.validate_member(member_id, request.group_instance_id.as_ref()) {
            return error;
        }
        if !self.has_joined(member_id, request.generation_id) {
            sometimes!(Uncommon: "a classic heartbeat has an old generation");
            return ErrorCode::ILLEGAL_GENERATION;
        }
        self.keep_alive(turn, member_id);
        match self.state {
            GroupState::PreparingRebalance => ErrorCode::REBALANCE_IN_PROGRESS,
            // Members can send heartbeats before they have their assignment.
            _ => ErrorCode::NONE,
        }
    }

    /// A successful OffsetCommit also keeps the session alive.
    pub fn committed(&mut self, turn: &mut Turn<'_>, member_id: &Str) {
        if self.members.contains_key(member_id) {
            self.keep_alive(turn, member_id);
        }
    }

    fn keep_alive(&mut self, turn: &mut Turn<'_>, member_id: &Str) {
        let timeout_ms = self.members[member_id].session_timeout_ms;
        self.arm_session(turn, member_id, timeout_ms);
    }

    /// The session timer has fired.
    pub fn session_timer_fired(&mut self, turn: &mut Turn<'_>, member_id: &Str) {
        if self.take_pending(member_id).is_some() {
            sometimes!(Uncommon: "the id of a new member expires");
            debug!(group_id = %self.group_id, %member_id, "a new member id has expired");
            if self.state == GroupState::PreparingRebalance && self.has_all_members_joined() {
                self.complete_join(turn);
            }
            return;
        }
        let member = self
            .members
            .get_mut(member_id)
            .expect("a session timer has a member");
        member.session_deadline = None;
        if member.has_satisfied_heartbeat() {
            // The timer starts again when the member gets its answer.
            return;
        }
        sometimes!(Common: "the session of a classic member expires");
        info!(group_id = %self.group_id, %member_id, "the session of a member has expired");
        self.remove(turn, member_id);
        if self.state != GroupState::PreparingRebalance {
            self.prepare_rebalance(
                turn,
                &format!("member {member_id} sent no heartbeat in time"),
            );
        } else if self.has_all_members_joined() {
            sometimes!(Common: "an expired session completes a rebalance");
            self.complete_join(turn);
        }
    }

    pub fn leave(
        &mut self,
        turn: &mut Turn<'_>,
        leaving: &[MemberIdentity],
    ) -> Vec<MemberResponse> {
        let size = self.members.len();
        let responses: Vec<MemberResponse> = leaving
            .iter()
            .map(|identity| MemberResponse {
                member_id: identity.member_id.clone(),
                group_instance_id: identity.group_instance_id.clone(),
                error_code: self.leave_one(turn, identity).0,
            })
            .collect();
        if self.state == GroupState::PreparingRebalance {
            sometimes!(Common: "a member leaves during a rebalance");
            self.maybe_complete_join_phase(turn);
        } else if self.members.len() < size
            && let Some((first, _)) = leaving
                .iter()
                .zip(&responses)
                .find(|(_, it)| it.error_code == 0)
        {
            let name = first.group_instance_id.as_ref().unwrap_or(&first.member_id);
            self.prepare_rebalance(
                turn,
                &with_reason(&format!("member {name} left"), first.reason.as_ref()),
            );
        }
        responses
    }

    fn leave_one(&mut self, turn: &mut Turn<'_>, identity: &MemberIdentity) -> ErrorCode {
        let reason = identity.reason.as_deref().unwrap_or("not provided");
        let instance_id = identity.group_instance_id.as_ref();
        let member_id = if identity.member_id.is_empty() {
            // An admin client can remove a static member by its instance id.
            match instance_id.and_then(|instance_id| self.static_members.get(instance_id)) {
                Some(member_id) => member_id.clone(),
                None => return ErrorCode::UNKNOWN_MEMBER_ID,
            }
        } else if self.remove_pending(turn, &identity.member_id) {
            return ErrorCode::NONE;
        } else if let Err(error) = self.validate_member(&identity.member_id, instance_id) {
            return error;
        } else {
            identity.member_id.clone()
        };
        info!(group_id = %self.group_id, %member_id, reason, "a member leaves");
        self.remove(turn, &member_id);
        ErrorCode::NONE
    }
}
