//! SyncGroup: the leader sends the assignment, and each member gets its part.

use std::collections::BTreeMap;

use bytes::Bytes;
use protocol::{Str, SyncGroupRequest, SyncGroupResponse};
use state_machine::ReplyTo;
use tracing::{info, warn};
use types::{ErrorCode, sometimes};

use super::{ClassicGroup, GroupState, Turn};
use crate::requests::{SyncGroup, refused_sync};

impl ClassicGroup {
    pub fn sync(
        &mut self,
        turn: &mut Turn<'_>,
        to: ReplyTo<SyncGroup>,
        request: &SyncGroupRequest,
    ) {
        if let Err(error) = self.validate_sync(request) {
            return turn.out.answer(to, refused_sync(error));
        }
        let member_id = &request.member_id;
        match self.state {
            GroupState::Empty => unreachable!("an empty group has no members"),
            GroupState::PreparingRebalance => {
                sometimes!(Common: "a SyncGroup meets the next rebalance");
                turn.out
                    .answer(to, refused_sync(ErrorCode::REBALANCE_IN_PROGRESS));
            }
            GroupState::CompletingRebalance => {
                self.park_sync(turn, to, member_id);
                self.sync_received(turn, member_id);
                if self.leader.as_ref() == Some(member_id) {
                    self.complete_generation(turn, request);
                }
            }
            GroupState::Stable => {
                sometimes!(Common: "a SyncGroup comes after the leader's");
                self.sync_received(turn, member_id);
                let response = self.assignment_of(member_id);
                turn.out.answer(to, response);
            }
        }
    }

    fn validate_sync(&self, request: &SyncGroupRequest) -> Result<(), ErrorCode> {
        self.validate_member(&request.member_id, request.group_instance_id.as_ref())?;
        if !self.has_joined(&request.member_id, request.generation_id) {
            sometimes!(Rare: "a SyncGroup has an old generation");
            return Err(ErrorCode::ILLEGAL_GENERATION);
        }
        let differs = |said: &Option<Str>, known: &Option<Str>| matches!((said, known), (Some(said), Some(known)) if said != known);
        if differs(&request.protocol_type, &self.protocol_type)
            || differs(&request.protocol_name, &self.protocol)
        {
            return Err(ErrorCode::INCONSISTENT_GROUP_PROTOCOL);
        }
        Ok(())
    }

    /// Lets a SyncGroup request wait. An earlier one of the same member gets REBALANCE_IN_PROGRESS.
    fn park_sync(&mut self, turn: &mut Turn<'_>, to: ReplyTo<SyncGroup>, member_id: &Str) {
        let member = self
            .members
            .get_mut(member_id)
            .expect("the member was validated");
        if let Some(earlier) = member.awaiting_sync.replace(to) {
            sometimes!(Rare: "a SyncGroup replaces one that waits");
            turn.out
                .answer(earlier, refused_sync(ErrorCode::REBALANCE_IN_PROGRESS));
        }
    }

    /// A member has sent SyncGroup. The deadline ends when all members have, and the group is
    /// stable.
    fn sync_received(&mut self, turn: &mut Turn<'_>, member_id: &Str) {
        self.pending_sync.remove(member_id);
        if self.state == GroupState::Stable && self.pending_sync.is_empty() {
            self.disarm_sync(turn);
        }
    }

    /// The leader has sent the assignment. Writes it to the log, and answers all waiting members.
    fn complete_generation(&mut self, turn: &mut Turn<'_>, request: &SyncGroupRequest) {
        let mut assignments: BTreeMap<&str, &Bytes> = BTreeMap::new();
        for assigned in &request.assignments {
            assignments.insert(&assigned.member_id, &assigned.assignment);
        }
        let mut without = 0;
        for (member_id, member) in &mut self.members {
            member.assignment = match assignments.get(member_id.as_str()) {
                Some(assignment) => Bytes::copy_from_slice(assignment),
                None => Bytes::new(),
            };
            without += usize::from(member.assignment.is_empty());
        }
        let record = self.record();
        if record.size_max() > turn.config.batch_bytes_max {
            sometimes!(Rare: "an assignment is too large for the log");
            warn!(event = "group_too_large", group_id = %self.group_id, bytes = record.size_max(),
                "the assignment is too large for the log");
            self.drop_assignment(turn, ErrorCode::UNKNOWN_SERVER_ERROR);
            self.prepare_rebalance(turn, "the assignment was too large");
            return;
        }
        info!(group_id = %self.group_id, generation_id = self.generation_id,
            members = self.members.len(), without_assignment = without, "the group is stable");
        turn.out.record(record);
        self.state = GroupState::Stable;
        let mut waited = Vec::new();
        for (member_id, member) in &mut self.members {
            if let Some(to) = member.awaiting_sync.take() {
                waited.push((member_id.clone(), to, member.session_timeout_ms));
            }
        }
        for (member_id, to, session_timeout_ms) in waited {
            let response = self.assignment_of(&member_id);
            turn.out.answer(to, response);
            // The session may have expired while the member waited.
            self.arm_session(turn, &member_id, session_timeout_ms);
        }
        if self.pending_sync.is_empty() {
            self.disarm_sync(turn);
        }
    }

    fn assignment_of(&self, member_id: &Str) -> SyncGroupResponse {
        SyncGroupResponse {
            protocol_type: self.protocol_type.clone(),
            protocol_name: self.protocol.clone(),
            assignment: self.members[member_id].assignment.clone(),
            ..Default::default()
        }
    }

    /// The deadline for SyncGroup has passed. Removes members that have not sent it.
    pub fn sync_timer_fired(&mut self, turn: &mut Turn<'_>) {
        self.sync_deadline = None;
        let late: Vec<Str> = self.pending_sync.iter().cloned().collect();
        for member_id in &late {
            sometimes!(Uncommon: "a member sends no SyncGroup in time");
            info!(group_id = %self.group_id, %member_id, "a member did not sync in time");
            self.remove(turn, member_id);
        }
        assert!(
            !late.is_empty(),
            "the timer runs as long as a SyncGroup is missing"
        );
        self.prepare_rebalance(
            turn,
            &format!("member {} sent no SyncGroup in time", late[0]),
        );
    }
}
