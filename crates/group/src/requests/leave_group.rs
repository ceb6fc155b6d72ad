//! LeaveGroup: removes members.

use protocol::leave_group_request::MemberIdentity;
use protocol::leave_group_response::MemberResponse;
use protocol::{LeaveGroupRequest, LeaveGroupResponse, Str};
use state_machine::{Ask, ReplyTo};
use types::ErrorCode;

use super::{GroupRequest, With};
use crate::coordinator::GroupCoordinator;

/// Since this version, a request can contain several members.
const VERSION_MEMBERS: i16 = 3;

#[derive(Clone, Debug, PartialEq)]
pub struct LeaveGroup {
    pub version: i16,
    pub request: LeaveGroupRequest,
}

impl Ask<GroupCoordinator> for LeaveGroup {
    type Answer = LeaveGroupResponse;

    fn decide(self, mut with: With<'_>, to: ReplyTo<Self>) {
        let request = self.request;
        if request.group_id.is_empty() {
            return with.out.answer(to, refused(ErrorCode::INVALID_GROUP_ID));
        }
        let leaving = if self.version >= VERSION_MEMBERS {
            request.members
        } else {
            vec![MemberIdentity {
                member_id: request.member_id,
                ..Default::default()
            }]
        };
        let unknown = |identity: &MemberIdentity| MemberResponse {
            member_id: identity.member_id.clone(),
            group_instance_id: identity.group_instance_id.clone(),
            error_code: ErrorCode::UNKNOWN_MEMBER_ID.0,
        };
        let (core, group_id) = (with.core, &request.group_id);
        let members = match core
            .incremental(group_id)
            .filter(|_| !core.is_share_group(group_id))
            .map(|group| group.leave(&mut with, group_id, &leaving))
        {
            Some(Ok(members)) => members,
            Some(Err(refusal)) => return with.out.answer(to, refused(refusal.code)),
            None => core
                .with_classic(with.soft, with.now, group_id, with.out, |group, turn| {
                    group.leave(turn, &leaving)
                })
                .unwrap_or_else(|| leaving.iter().map(unknown).collect()),
        };
        let response = if self.version >= VERSION_MEMBERS {
            LeaveGroupResponse {
                members,
                ..Default::default()
            }
        } else {
            refused(ErrorCode(members[0].error_code))
        };
        with.out.answer(to, response);
    }
}

impl GroupRequest for LeaveGroup {
    const PASSES_SEAL: bool = true;

    fn group_id(&self) -> Option<&Str> {
        Some(&self.request.group_id)
    }

    fn refusal(&self) -> impl FnOnce(ErrorCode) -> LeaveGroupResponse + Send + use<> {
        refused
    }
}

fn refused(error: ErrorCode) -> LeaveGroupResponse {
    LeaveGroupResponse {
        error_code: error.0,
        ..Default::default()
    }
}
