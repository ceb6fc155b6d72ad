//! AlterPartition (key 56): a leader changes its ISR, or a replica resigns.

use metadata::topic::numbers;
use protocol::alter_partition_request::PartitionData as Asked;
use protocol::alter_partition_response::{PartitionData, TopicData};
use protocol::{AlterPartitionRequest, AlterPartitionResponse};
use types::{BrokerId, ErrorCode, LeaderEpoch, PartitionEpoch, Uuid};

use crate::Controller;
use crate::decided::RECORDS_MAX;
use crate::draft::Draft;
use crate::partition::IsrRequest;

impl Controller {
    pub(crate) fn alter_partition(
        &self,
        request: &AlterPartitionRequest,
        draft: &mut Draft,
    ) -> AlterPartitionResponse {
        let sender = BrokerId(request.broker_id);
        let mut response = AlterPartitionResponse::default();
        if let Err(code) = self.check_broker_epoch(sender, request.broker_epoch) {
            response.error_code = code.0;
            return response;
        }
        let partitions: usize = request.topics.iter().map(|it| it.partitions.len()).sum();
        if partitions > RECORDS_MAX {
            response.error_code = ErrorCode::POLICY_VIOLATION.0;
            return response;
        }
        for topic in &request.topics {
            let partitions = topic.partitions.iter().map(|asked| {
                alter(draft, sender, topic.topic_id, asked).unwrap_or_else(|code| PartitionData {
                    partition_index: asked.partition_index,
                    error_code: code.0,
                    ..Default::default()
                })
            });
            response.topics.push(TopicData {
                topic_id: topic.topic_id,
                partitions: partitions.collect(),
            });
        }
        response
    }
}

fn alter(
    draft: &mut Draft,
    sender: BrokerId,
    topic_id: Uuid,
    asked: &Asked,
) -> Result<PartitionData, ErrorCode> {
    let request = IsrRequest {
        sender,
        // No leader is ever in the state RECOVERING, so a resignation can use this field.
        log_is_lost: asked.leader_recovery_state != 0,
        leader_epoch: LeaderEpoch(asked.leader_epoch),
        partition_epoch: PartitionEpoch(asked.partition_epoch),
        isr: match &asked.new_isr_with_epochs[..] {
            [] => asked.new_isr.iter().map(|id| (BrokerId(*id), -1)).collect(),
            members => members
                .iter()
                .map(|it| (BrokerId(it.broker_id), it.broker_epoch))
                .collect(),
        },
    };
    let after = draft.change(topic_id, asked.partition_index, |it| it.alter_isr(&request))?;
    if after.leader_epoch != request.leader_epoch && !request.is_resignation() {
        // The new ISR has completed a reassignment, or relieved a drained leader.
        return Err(ErrorCode::NEW_LEADER_ELECTED);
    }
    Ok(PartitionData {
        partition_index: asked.partition_index,
        error_code: 0,
        leader_id: after.leader.0,
        leader_epoch: after.leader_epoch.0,
        isr: numbers(&after.isr),
        leader_recovery_state: 0,
        partition_epoch: after.partition_epoch.0,
    })
}
