//! Deletes the committed offsets of deleted topics.

use protocol::Str;
use state_machine::{Ask, ReplyTo};
use types::{ErrorCode, Uuid};

use super::{GroupRequest, With};
use crate::coordinator::GroupCoordinator;
use crate::retention::Deletion;

/// Topics were deleted. This request comes from the node, not from a client.
#[derive(Clone, Debug, PartialEq)]
pub struct DeleteTopics {
    pub topics: Vec<(Str, Uuid)>,
}

impl Ask<GroupCoordinator> for DeleteTopics {
    type Answer = Result<(), ErrorCode>;

    fn decide(self, with: With<'_>, to: ReplyTo<Self>) {
        let topics = self.topics.iter();
        let deletion = Deletion::Topics {
            to,
            topics: topics.map(|(name, id)| (name.detached(), *id)).collect(),
            from: None,
        };
        with.core.delete(with.soft, with.now, deletion, with.out);
    }
}

impl GroupRequest for DeleteTopics {
    const UNANSWERED: ErrorCode = ErrorCode::REQUEST_TIMED_OUT;

    fn refusal(&self) -> impl FnOnce(ErrorCode) -> Result<(), ErrorCode> + Send + use<> {
        Err
    }
}
