//! DeleteGroups: deletes an empty group and its offsets.

use protocol::Str;
use protocol::delete_groups_response::DeletableGroupResult;
use state_machine::{Ask, ReplyTo};
use types::ErrorCode;

use super::{GroupRequest, With};
use crate::coordinator::GroupCoordinator;
use crate::retention::Deletion;

/// DeleteGroups (key 42) for one group.
#[derive(Clone, Debug, PartialEq)]
pub struct DeleteGroup {
    pub group_id: Str,
}

impl Ask<GroupCoordinator> for DeleteGroup {
    type Answer = DeletableGroupResult;

    fn decide(self, with: With<'_>, to: ReplyTo<Self>) {
        let deletion = Deletion::Group {
            to,
            group_id: self.group_id.detached(),
            begun: false,
        };
        with.core.delete(with.soft, with.now, deletion, with.out);
    }
}

impl GroupRequest for DeleteGroup {
    const UNANSWERED: ErrorCode = ErrorCode::REQUEST_TIMED_OUT;

    fn group_id(&self) -> Option<&Str> {
        Some(&self.group_id)
    }

    fn refusal(&self) -> impl FnOnce(ErrorCode) -> DeletableGroupResult + Send + use<> {
        let group_id = self.group_id.clone();
        move |error| DeletableGroupResult {
            group_id,
            error_code: error.0,
            ..Default::default()
        }
    }
}
