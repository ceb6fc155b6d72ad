//! AlterPartition (key 56): a leader changes its ISR or its head in the bucket, or a replica reports how its log is.

use metadata::PartitionRegistration;
use metadata::topic::numbers;
use partition::{EpochEntry, Extent, Health, Lineage, Report};
use protocol::alter_partition_request::PartitionData as Asked;
use protocol::alter_partition_response::{PartitionData, TopicData};
use protocol::{AlterPartitionRequest, AlterPartitionResponse};
use types::{
    BrokerId, ErrorCode, LeaderEpoch, Mono, NextOffset, Offset, PartitionEpoch, Uuid, sometimes,
};

use crate::Controller;
use crate::decided::RECORDS_MAX;
use crate::draft::Draft;
use crate::partition::IsrRequest;
use crate::sessions::Sessions;
use crate::tiering::change_head;

impl Controller {
    pub(crate) fn alter_partition(
        &self,
        request: &AlterPartitionRequest,
        draft: &mut Draft,
        sessions: &mut Sessions,
        now: Mono,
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
                    sessions.recall(&self.image, (topic_id, index), now, change);
                    change.hear(sender, report)
                });
                if heard.is_ok() {
                    let sender = (sender, request.broker_epoch);
                    sessions.reports.add((topic_id, index), sender, report, now);
                }
                answer(index, heard)
            });
            response.topics.push(TopicData {
                topic_id: topic.topic_id,
                partitions: partitions.collect(),
            });
        }
        sessions.reports.prune(draft.image());
        response
    }
}

fn report_in(asked: &Asked) -> Option<Report> {
    let (log, lineage) = (&asked.ottla_log_report, &asked.ottla_lineage);
    let epochs = lineage.epochs.iter().map(|it| EpochEntry {
        epoch: LeaderEpoch(it.epoch),
        start: Offset(it.start),
    });
    let (log_start, committed_epoch) = (
        Offset(lineage.log_start),
        LeaderEpoch(lineage.committed_epoch),
    );
    Some(Report {
        leader_epoch: LeaderEpoch(asked.leader_epoch),
        partition_epoch: PartitionEpoch(asked.partition_epoch),
        health: Health::from_number(log.health)?,
        extent: (log.log_end >= 0).then_some(Extent {
            last_epoch: LeaderEpoch(log.last_epoch),
            log_end: NextOffset(log.log_end),
            high_watermark: NextOffset(log.high_watermark),
            lineage: (log_start.0 >= 0).then(|| Lineage::new(log_start, committed_epoch, epochs)),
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
