//! ElectLeaders (key 43), and the periodic election of preferred leaders.

use protocol::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use protocol::{ElectLeadersRequest, ElectLeadersResponse, Str};
use types::{ErrorCode, Mono, knob};

use crate::Controller;
use crate::draft::Draft;
use crate::error::{Refused, fields};
use crate::sessions::Sessions;
use crate::unreachable::Reachability;

const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;

/// A rebalance moves so many leaders at a time, so that clients do not lose all of them at once.
const REBALANCE_LEADERS_MAX: usize = 1000;
/// The pause before it goes on.
const REBALANCE_PAUSE_MS: i64 = 100;

impl Controller {
    pub(crate) fn elect_leaders(
        &self,
        request: &ElectLeadersRequest,
        draft: &mut Draft,
        sessions: &Sessions,
        now: Mono,
    ) -> ElectLeadersResponse {
        let mut response = ElectLeadersResponse::default();
        if ![PREFERRED, UNCLEAN].contains(&request.election_type) {
            response.error_code = ErrorCode::INVALID_REQUEST.0;
            return response;
        }
        let mut elect = |topic: &Str, partition_id: i32| {
            let (error_code, error_message) = fields(self.elect(
                draft,
                sessions,
                (topic, partition_id),
                request.election_type,
                now,
            ));
            PartitionResult {
                partition_id,
                error_code,
                error_message,
            }
        };
        let result = |topic: &Str, partition_result| ReplicaElectionResult {
            topic: topic.clone(),
            partition_result,
        };
        response.replica_election_results = match &request.topic_partitions {
            Some(topics) => (topics.iter())
                .map(|it| {
                    let elected = it.partitions.iter().map(|index| elect(&it.topic, *index));
                    result(&it.topic, elected.collect())
                })
                .collect(),
            None => (self.image.topics())
                .map(|it| {
                    let elected = it.partitions.keys().map(|index| elect(&it.name, *index));
                    let needed =
                        elected.filter(|it| it.error_code != ErrorCode::ELECTION_NOT_NEEDED.0);
                    result(&it.name, needed.collect())
                })
                .collect(),
        };
        response
    }

    fn elect(
        &self,
        draft: &mut Draft,
        sessions: &Sessions,
        (name, index): (&str, i32),
        election_type: i8,
        now: Mono,
    ) -> Result<(), Refused> {
        // The name is not repeated for each partition: the client chooses its length.
        let topic = self.image.topic(name);
        let topic = topic.ok_or(Refused::bare(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION))?;
        let elected = draft.change(topic.id, index, |change| match election_type {
            UNCLEAN => {
                sessions.recall(&self.image, (topic.id, index), now, change);
                change.elect_unclean()
            }
            _ => change.elect_preferred(),
        });
        elected.map(|_| ()).map_err(Refused::bare)
    }

    /// Gives partitions back to their preferred leaders. Returns when to do it again.
    pub(crate) fn rebalance(
        &self,
        draft: &mut Draft,
        known: &Reachability,
        now: Mono,
    ) -> Option<Mono> {
        let mut moved = 0;
        for topic in self.image.topics() {
            let partitions = topic.partitions.iter();
            for (index, _) in partitions.filter(|(_, it)| {
                it.leader != it.replicas[0] && known.may_prefer(&self.image, topic, it, now)
            }) {
                let elected = draft.change(topic.id, *index, |it| it.elect_preferred());
                moved += usize::from(elected.is_ok());
                if moved == knob!("leaders in a step of a rebalance": REBALANCE_LEADERS_MAX) {
                    return Some(now.after_ms(REBALANCE_PAUSE_MS));
                }
            }
        }
        self.next_rebalance(now)
    }

    pub(crate) fn next_rebalance(&self, now: Mono) -> Option<Mono> {
        let config = self.image.broker_config();
        let at = now.after_ms(config.leader_imbalance_check_interval_ms);
        config.auto_leader_rebalance_enable.then_some(at)
    }
}
