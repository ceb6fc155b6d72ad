//! ConsumerGroupHeartbeat: the only request of a member of a consumer group.

use protocol::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, Str};
use state_machine::{Ask, ReplyTo};
use types::ErrorCode;

use super::{GroupRequest, With};
use crate::cause::short;
use crate::consumer::{Consumer, TopicFilter};
use crate::coordinator::GroupCoordinator;
use crate::incremental::{Draft, JOIN_EPOCH};

/// The default of `max.poll.interval.ms` in clients.
const REBALANCE_TIMEOUT_MS: i32 = 300_000;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct ConsumerGroupHeartbeat {
    pub version: i16,
    pub client_id: Str,
    pub client_host: Str,
    /// A regular expression matches only these topics.
    pub may_describe: TopicFilter,
    pub request: ConsumerGroupHeartbeatRequest,
}

impl Ask<GroupCoordinator> for ConsumerGroupHeartbeat {
    type Answer = ConsumerGroupHeartbeatResponse;

    fn decide(mut self, mut with: With<'_>, to: ReplyTo<Self>) {
        // Since version 1, the client makes its id (KIP-1082).
        if self.version == 0
            && self.request.member_epoch == JOIN_EPOCH
            && self.request.member_id.is_empty()
        {
            self.request.member_id = with.soft.new_member_id(&short(&self.client_id));
        }
        complete_join(&mut self.request);
        let decided = Draft::<Consumer>::decide(&mut with, &self.request.group_id, |draft| {
            draft.heartbeat(&self)
        });
        with.out.answer(
            to,
            decided.unwrap_or_else(|it| refused(it.code, Some(it.message))),
        );
    }
}

impl GroupRequest for ConsumerGroupHeartbeat {
    const JOINS: bool = true;

    fn group_id(&self) -> Option<&Str> {
        Some(&self.request.group_id)
    }

    fn refusal(&self) -> impl FnOnce(ErrorCode) -> ConsumerGroupHeartbeatResponse + Send + use<> {
        |error| refused(error, crate::demand::explain(error))
    }
}

/// If librdkafka 2.15 unsubscribes during a revocation, its next join has only the subscription.
/// Kafka refuses that, which ends the consumer.
fn complete_join(request: &mut ConsumerGroupHeartbeatRequest) {
    if request.member_epoch == JOIN_EPOCH
        && request.rebalance_timeout_ms == -1
        && request.topic_partitions.is_none()
    {
        request.rebalance_timeout_ms = REBALANCE_TIMEOUT_MS;
        request.topic_partitions = Some(Vec::new());
    }
}

fn refused(error: ErrorCode, error_message: Option<Str>) -> ConsumerGroupHeartbeatResponse {
    ConsumerGroupHeartbeatResponse {
        error_code: error.0,
        error_message,
        ..Default::default()
    }
}
