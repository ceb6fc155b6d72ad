//! What a member's request and its answer say, whatever their protocol.

use group::{Request, Response};
use protocol::Str;
use types::ErrorCode;

use super::spec::incremental::Claim;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Join,
    Sync,
    /// Of the classic protocol.
    Heartbeat,
    /// The heartbeat of a consumer, share or streams group.
    Reconcile,
    Commit,
}

#[derive(Debug)]
pub(super) struct Call<'a> {
    pub kind: Kind,
    pub group: &'a Str,
    pub member: &'a Str,
    pub instance: Option<&'a Str>,
    /// The generation or the member epoch.
    pub epoch: i32,
    pub claim: Claim,
    /// `None` while the request waits, and for a commit.
    pub error: Option<ErrorCode>,
}

impl<'a> Call<'a> {
    pub fn of(request: &'a Request, response: Option<&'a Response>) -> Option<Call<'a>> {
        let call = |kind, group, member, instance: Option<&'a Str>, epoch| Call {
            kind,
            group,
            member,
            instance,
            epoch,
            claim: Claim::Unknown,
            error: None,
        };
        let mut call = match request {
            Request::JoinGroup(group::JoinGroup { request: it, .. }) => call(
                Kind::Join,
                &it.group_id,
                &it.member_id,
                it.group_instance_id.as_ref(),
                0,
            ),
            Request::SyncGroup(group::SyncGroup { request: it, .. }) => call(
                Kind::Sync,
                &it.group_id,
                &it.member_id,
                it.group_instance_id.as_ref(),
                it.generation_id,
            ),
            Request::Heartbeat(group::Heartbeat { request: it }) => call(
                Kind::Heartbeat,
                &it.group_id,
                &it.member_id,
                it.group_instance_id.as_ref(),
                it.generation_id,
            ),
            Request::OffsetCommit(group::OffsetCommit { request: it, .. })
            | Request::TxnOffsetCommit(group::TxnOffsetCommit { request: it, .. }) => call(
                Kind::Commit,
                &it.group_id,
                &it.member_id,
                it.group_instance_id.as_ref(),
                it.generation_id_or_member_epoch,
            ),
            Request::ShareGroupHeartbeat(group::ShareGroupHeartbeat { request: it, .. }) => call(
                Kind::Reconcile,
                &it.group_id,
                &it.member_id,
                None,
                it.member_epoch,
            ),
            Request::StreamsGroupHeartbeat(group::StreamsGroupHeartbeat {
                request: it, ..
            }) => call(
                Kind::Reconcile,
                &it.group_id,
                &it.member_id,
                None,
                it.member_epoch,
            ),
            Request::ConsumerGroupHeartbeat(group::ConsumerGroupHeartbeat {
                request: it, ..
            }) => Call {
                claim: claim_in(it),
                ..call(
                    Kind::Reconcile,
                    &it.group_id,
                    &it.member_id,
                    it.instance_id.as_ref(),
                    it.member_epoch,
                )
            },
            _ => return None,
        };
        let (error, given) = match response {
            Some(Response::JoinGroup(it)) => (it.error_code, Some(&it.member_id)),
            Some(Response::SyncGroup(it)) => (it.error_code, None),
            Some(Response::Heartbeat(it)) => (it.error_code, None),
            Some(Response::ConsumerGroupHeartbeat(it)) => (it.error_code, it.member_id.as_ref()),
            Some(Response::ShareGroupHeartbeat(it)) => (it.error_code, None),
            Some(Response::StreamsGroupHeartbeat(it)) => (it.response.error_code, None),
            _ => return Some(call),
        };
        call.error = Some(ErrorCode(error));
        // The coordinator chooses the id of a new member.
        call.member = given
            .filter(|_| call.member.is_empty())
            .unwrap_or(call.member);
        Some(call)
    }

    /// Whether the answer treats the sender as a member.
    pub fn is_accepted(&self) -> bool {
        self.error == Some(ErrorCode::NONE)
            || (self.kind == Kind::Heartbeat
                && self.error == Some(ErrorCode::REBALANCE_IN_PROGRESS))
    }

    /// Whether the sender takes the place of the member with this instance id.
    pub fn replaces(&self, instance: Option<&Str>) -> bool {
        matches!(self.kind, Kind::Join | Kind::Reconcile)
            && self.epoch == 0
            && instance.is_some()
            && self.instance == instance
    }
}

fn claim_in(request: &protocol::ConsumerGroupHeartbeatRequest) -> Claim {
    match &request.topic_partitions {
        // A member that joins or leaves owns nothing.
        _ if request.member_epoch <= 0 => Claim::Only([].into()),
        None => Claim::Unchanged,
        Some(topics) => {
            let units = topics
                .iter()
                .flat_map(|it| it.partitions.iter().map(|index| (it.topic_id, *index)));
            Claim::Only(units.collect())
        }
    }
}

/// Whether a LeaveGroup names this member.
pub(super) fn is_named_to_leave(
    request: Option<&Request>,
    group: &Str,
    member: &Str,
    instance: Option<&Str>,
) -> bool {
    let Some(Request::LeaveGroup(group::LeaveGroup { request, .. })) = request else {
        return false;
    };
    let mut named = request.members.iter();
    request.group_id == *group
        && (request.member_id == *member
            || named.any(|it| {
                it.member_id == *member
                    || (it.member_id.is_empty()
                        && instance.is_some()
                        && it.group_instance_id.as_ref() == instance)
            }))
}
