//! AssignReplicasToDirs (key 73): a broker says in which of its directories replicas are (KIP-858).

use protocol::assign_replicas_to_dirs_response::{DirectoryData, PartitionData, TopicData};
use protocol::{AssignReplicasToDirsRequest, AssignReplicasToDirsResponse};
use types::{BrokerId, ErrorCode, Uuid};

use crate::Controller;
use crate::decided::RECORDS_MAX;
use crate::draft::Draft;

impl Controller {
    pub(crate) fn assign_replicas_to_dirs(
        &self,
        request: &AssignReplicasToDirsRequest,
        draft: &mut Draft,
    ) -> AssignReplicasToDirsResponse {
        let id = BrokerId(request.broker_id);
        let mut response = AssignReplicasToDirsResponse::default();
        if let Err(code) = self.check_broker_epoch(id, request.broker_epoch) {
            response.error_code = code.0;
            return response;
        }
        let topics = request.directories.iter().flat_map(|it| &it.topics);
        let partitions: usize = topics.map(|it| it.partitions.len()).sum();
        if partitions > RECORDS_MAX {
            response.error_code = ErrorCode::POLICY_VIOLATION.0;
            return response;
        }
        for directory in &request.directories {
            let topics = directory.topics.iter().map(|topic| {
                let partitions = topic.partitions.iter().map(|it| PartitionData {
                    partition_index: it.partition_index,
                    error_code: assign(draft, id, directory.id, topic.topic_id, it.partition_index)
                        .0,
                });
                TopicData {
                    topic_id: topic.topic_id,
                    partitions: partitions.collect(),
                }
            });
            response.directories.push(DirectoryData {
                id: directory.id,
                topics: topics.collect(),
            });
        }
        response
    }
}

fn assign(
    draft: &mut Draft,
    id: BrokerId,
    directory: Uuid,
    topic_id: Uuid,
    index: i32,
) -> ErrorCode {
    let changed = draft.change(topic_id, index, |change| {
        change.assign_directory(id, directory);
        Ok(())
    });
    match changed {
        Ok(partition) if partition.replicas.contains(&id) => ErrorCode::NONE,
        Ok(_) => ErrorCode::NOT_LEADER_OR_FOLLOWER,
        Err(code) => code,
    }
}
