//! AlterPartition (key 56): a leader changes its ISR or its head in the bucket, or a replica reports how its log is.

use metadata::PartitionRegistration;
use metadata::topic::numbers;
use partition::{Extent, Health, Report};
use protocol::alter_partition_request::PartitionData as Asked;
use protocol::alter_partition_response::{PartitionData, TopicData};
use protocol::{AlterPartitionRequest, AlterPartitionResponse};
use types::{BrokerId, ErrorCode, LeaderEpoch, Mono, NextOffset, PartitionEpoch, Uuid, sometimes};

use crate::Controller;
use crate::decided::RECORDS_MAX;
use crate::draft::Draft;
use crate::partition::IsrRequest;
use crate::reports::Reports;
use crate::tiering::change_head;

impl Controller {
    pub(crate) fn alter_partition(
        &self,
        request: &AlterPartitionRequest,
        draft: &mut Draft,
        reports: &mut Reports,
        _: Mono,
    ) -> AlterPartitionResponse {
        let sender = BrokerId(request.broker_id);
        let mut response = AlterPartitionResponse::default();
        if let Err(code) = self.check_broker_epoch(sender, request.broker_epoch) {
            sometimes!(Uncommon: "a change of the ISR comes from an old broker epoch");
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
                let (topic_id, index) = (topic.topic_id, asked.partition_index);
                if !asked.ottla_head.is_empty() {
                    return answer(index, change_head(draft, sender, topic_id, asked));
                }
                let Some(report) = report_in(asked) else {
                    return answer(index, alter_isr(draft, sender, topic_id, asked));
                };
                let heard = draft.change(topic_id, index, |change| {
                    change.recall(reports.of((topic_id, index), &self.image));
                    change.hear(sender, report)
                });
                if heard.is_ok() {
                    reports.add((topic_id, index), sender, request.broker_epoch, report);
                }
                answer(index, heard)
            });
            response.topics.push(TopicData {
                topic_id: topic.topic_id,
                partitions: partitions.collect(),
            });
        }
        reports.prune(draft.image());
        response
    }
}

fn report_in(asked: &Asked) -> Option<Report> {
    let log = &asked.ottla_log_report;
    Some(Report {
        leader_epoch: LeaderEpoch(asked.leader_epoch),
        partition_epoch: PartitionEpoch(asked.partition_epoch),
        health: Health::from_number(log.health)?,
        extent: (log.log_end >= 0).then_some(Extent {
            last_epoch: LeaderEpoch(log.last_epoch),
            log_end: NextOffset(log.log_end),
            high_watermark: NextOffset(log.high_watermark),
        }),
    })
}

fn alter_isr<'a>(
    draft: &'a mut Draft,
    sender: BrokerId,
    topic_id: Uuid,
    asked: &Asked,
) -> Result<&'a PartitionRegistration, ErrorCode> {
    // No leader is ever in the state RECOVERING.
    if asked.leader_recovery_state != 0 {
        return Err(ErrorCode::INVALID_REQUEST);
    }
    let request = IsrRequest {
        sender,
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
    if after.leader_epoch != request.leader_epoch {
        sometimes!(Common: "a change of the ISR elects another leader");
        // The new ISR has completed a reassignment, or relieved a drained leader.
        return Err(ErrorCode::NEW_LEADER_ELECTED);
    }
    Ok(after)
}

fn answer(
    partition_index: i32,
    result: Result<&PartitionRegistration, ErrorCode>,
) -> PartitionData {
    match result {
        Ok(after) => PartitionData {
            partition_index,
            error_code: 0,
            leader_id: after.leader.0,
            leader_epoch: after.leader_epoch.0,
            isr: numbers(&after.isr),
            leader_recovery_state: 0,
            partition_epoch: after.partition_epoch.0,
        },
        Err(code) => PartitionData {
            partition_index,
            error_code: code.0,
            ..Default::default()
        },
    }
}
