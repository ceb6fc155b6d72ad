//! StreamsGroupHeartbeat: the only request of a member of a streams group.

use protocol::create_topics_request::CreatableTopic;
use protocol::{Str, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};
use state_machine::{Ask, ReplyTo};
use types::ErrorCode;

use super::{GroupRequest, With};
use crate::coordinator::GroupCoordinator;
use crate::incremental::Draft;
use crate::streams::Streams;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct StreamsGroupHeartbeat {
    pub client_id: Str,
    pub client_host: Str,
    pub request: StreamsGroupHeartbeatRequest,
}

#[derive(Clone, Debug, PartialEq)]
pub struct StreamsAnswer {
    pub response: StreamsGroupHeartbeatResponse,
    /// Internal topics that the host creates, if the client may. The first status names them.
    pub missing_topics: Vec<CreatableTopic>,
}

impl From<StreamsGroupHeartbeatResponse> for StreamsAnswer {
    fn from(response: StreamsGroupHeartbeatResponse) -> StreamsAnswer {
        StreamsAnswer {
            response,
            missing_topics: Vec::new(),
        }
    }
}

impl Ask<GroupCoordinator> for StreamsGroupHeartbeat {
    type Answer = StreamsAnswer;

    fn decide(self, mut with: With<'_>, to: ReplyTo<Self>) {
        let decided = Draft::<Streams>::decide(&mut with, &self.request.group_id, |draft| {
            draft.heartbeat(&self)
        });
        with.out.answer(
            to,
            decided.unwrap_or_else(|it| refused(it.code, Some(it.message))),
        );
    }
}

impl GroupRequest for StreamsGroupHeartbeat {
    const JOINS: bool = true;

    fn group_id(&self) -> Option<&Str> {
        Some(&self.request.group_id)
    }

    fn refusal(&self) -> impl FnOnce(ErrorCode) -> StreamsAnswer + Send + use<> {
        |error| refused(error, crate::demand::explain(error))
    }
}

fn refused(error: ErrorCode, error_message: Option<Str>) -> StreamsAnswer {
    StreamsGroupHeartbeatResponse {
        error_code: error.0,
        error_message,
        ..Default::default()
    }
    .into()
}
