//! SyncGroup: requests the assignment. The leader also sends it.

use protocol::{Str, SyncGroupRequest, SyncGroupResponse};
use state_machine::{Ask, ReplyTo};
use types::ErrorCode;

use super::{GroupRequest, With};
use crate::consumer::Consumer;
use crate::coordinator::GroupCoordinator;
use crate::incremental::Draft;

#[derive(Clone, Debug, PartialEq)]
pub struct SyncGroup {
    pub version: i16,
    pub request: SyncGroupRequest,
}

impl Ask<GroupCoordinator> for SyncGroup {
    type Answer = SyncGroupResponse;

    fn decide(self, mut with: With<'_>, to: ReplyTo<Self>) {
        let sync = &self.request;
        let error = if self.version >= 5
            && (sync.protocol_type.is_none() || sync.protocol_name.is_none())
        {
            // Since version 5, the request contains the protocol (KIP-559).
            ErrorCode::INCONSISTENT_GROUP_PROTOCOL
        } else if sync.group_id.is_empty() {
            ErrorCode::INVALID_GROUP_ID
        } else if with.core.is_consumer_group(&sync.group_id) {
            match Draft::<Consumer>::decide(&mut with, &sync.group_id, |draft| {
                draft.classic_sync(sync)
            }) {
                Ok(response) => return with.out.answer(to, response),
                Err(refusal) => refusal.code,
            }
        } else {
            let live = with.core.with_classic(
                with.soft,
                with.now,
                &sync.group_id,
                with.out,
                |group, turn| {
                    group.sync(turn, to, sync);
                },
            );
            match live {
                Some(()) => return,
                None => ErrorCode::UNKNOWN_MEMBER_ID,
            }
        };
        with.out.answer(to, refused_sync(error));
    }
}

impl GroupRequest for SyncGroup {
    fn group_id(&self) -> Option<&Str> {
        Some(&self.request.group_id)
    }

    fn refusal(&self) -> impl FnOnce(ErrorCode) -> SyncGroupResponse + Send + use<> {
        refused_sync
    }
}

pub(crate) fn refused_sync(error: ErrorCode) -> SyncGroupResponse {
    SyncGroupResponse {
        error_code: error.0,
        ..Default::default()
    }
}
