//! TxnOffsetCommit: stores offsets that count when their transaction commits.

use protocol::{OffsetCommitRequest, OffsetCommitResponse, Str};
use state_machine::{Ask, Producer, ReplyTo};
use types::ErrorCode;

use super::offset_commit::{Commit, refusal, refused};
use super::{GroupRequest, With};
use crate::coordinator::GroupCoordinator;

/// The host has checked the producer and its transaction.
#[derive(Clone, Debug, PartialEq)]
pub struct TxnOffsetCommit {
    pub version: i16,
    pub producer: Producer,
    /// The member and the offsets, as in [`super::OffsetCommit`].
    pub request: OffsetCommitRequest,
}

impl Ask<GroupCoordinator> for TxnOffsetCommit {
    type Answer = OffsetCommitResponse;

    fn decide(self, with: With<'_>, to: ReplyTo<Self>) {
        let (core, request) = (with.core, &self.request);
        // Producers from before KIP-447 name no member. Only their producer epoch fences them.
        let is_anonymous = request.generation_id_or_member_epoch < 0
            && request.member_id.is_empty()
            && request.group_instance_id.is_none();
        let valid = if request.group_id.is_empty() {
            Err(ErrorCode::INVALID_GROUP_ID)
        } else if is_anonymous {
            Ok(())
        } else {
            core.validate_commit(with.soft, Commit::InTransaction(self.version), request)
        };
        let response = match valid {
            // Between JoinGroup and SyncGroup. A producer would take this error for a fatal one.
            Ok(()) | Err(ErrorCode::REBALANCE_IN_PROGRESS) => {
                with.out.transaction = Some(self.producer);
                core.committed_offsets(with.now, request, with.out)
            }
            Err(error) => refused(request, error),
        };
        with.out.answer(to, response);
    }
}

impl GroupRequest for TxnOffsetCommit {
    const UNANSWERED: ErrorCode = ErrorCode::REQUEST_TIMED_OUT;

    fn group_id(&self) -> Option<&Str> {
        Some(&self.request.group_id)
    }

    fn refusal(&self) -> impl FnOnce(ErrorCode) -> OffsetCommitResponse + Send + use<> {
        refusal(&self.request)
    }
}
