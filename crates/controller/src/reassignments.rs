//! AlterPartitionReassignments and ListPartitionReassignments (keys 45, 46).

use std::collections::{BTreeMap, BTreeSet};

use metadata::TopicImage;
use metadata::topic::{ids, numbers};
use protocol::alter_partition_reassignments_request::ReassignablePartition;
use protocol::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use protocol::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use protocol::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
};
use types::ErrorCode;

use crate::Controller;
use crate::decided::RECORDS_MAX;
use crate::draft::Draft;
use crate::error::{Refused, fields};

impl Controller {
    pub(crate) fn alter_reassignments(
        &self,
        request: &AlterPartitionReassignmentsRequest,
        draft: &mut Draft,
    ) -> AlterPartitionReassignmentsResponse {
        let may_resize = request.allow_replication_factor_change;
        let partitions: usize = request.topics.iter().map(|it| it.partitions.len()).sum();
        if partitions > RECORDS_MAX {
            let why = format!(
                "One request can move at most {RECORDS_MAX} partitions. Split it into several requests."
            );
            let (error_code, error_message) = Refused::at_limit(why).fields();
            return AlterPartitionReassignmentsResponse {
                error_code,
                error_message,
                ..Default::default()
            };
        }
        let responses = request.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|asked| {
                let (error_code, error_message) =
                    fields(self.reassign(draft, &topic.name, asked, may_resize));
                ReassignablePartitionResponse {
                    partition_index: asked.partition_index,
                    error_code,
                    error_message,
                }
            });
            ReassignableTopicResponse {
                name: topic.name.clone(),
                partitions: partitions.collect(),
            }
        });
        AlterPartitionReassignmentsResponse {
            allow_replication_factor_change: may_resize,
            error_message: None,
            responses: responses.collect(),
            ..Default::default()
        }
    }

    fn reassign(
        &self,
        draft: &mut Draft,
        name: &str,
        asked: &ReassignablePartition,
        may_resize: bool,
    ) -> Result<(), Refused> {
        let index = asked.partition_index;
        let unknown = || Refused::bare(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
        let topic = self.image.topic(name).ok_or_else(unknown)?;
        let partition = topic.partition(index).ok_or_else(unknown)?;
        let Some(target) = &asked.replicas else {
            return cancel(draft, topic, index);
        };
        self.check_assignment(target, None)?;
        let (old, new) = (partition.target_replicas().count(), target.len());
        if old != new && !may_resize {
            let why = format!("The replication factor is changed from {old} to {new}");
            return Err(Refused::new(ErrorCode::INVALID_REPLICATION_FACTOR, why));
        }
        let changed = draft.change(topic.id, index, |change| {
            change.reassign(&ids(target));
            Ok(())
        });
        changed.map(|_| ()).map_err(Refused::bare)
    }

    pub(crate) fn list_reassignments(
        &self,
        request: &ListPartitionReassignmentsRequest,
        _draft: &mut Draft,
    ) -> ListPartitionReassignmentsResponse {
        let topics = match &request.topics {
            None => (self.image.topics())
                .filter_map(|topic| ongoing(topic, topic.partitions.keys()))
                .collect(),
            Some(topics) => {
                let mut asked: BTreeMap<&str, BTreeSet<i32>> = BTreeMap::new();
                for topic in topics {
                    asked
                        .entry(&topic.name)
                        .or_default()
                        .extend(&topic.partition_indexes);
                }
                (asked.iter())
                    .filter_map(|(name, indexes)| ongoing(self.image.topic(name)?, indexes.iter()))
                    .collect()
            }
        };
        ListPartitionReassignmentsResponse {
            error_message: None,
            topics,
            ..Default::default()
        }
    }
}

fn cancel(draft: &mut Draft, topic: &TopicImage, index: i32) -> Result<(), Refused> {
    match draft.change(topic.id, index, |it| it.cancel_reassignment()) {
        Ok(_) => Ok(()),
        Err(code @ ErrorCode::INVALID_REPLICA_ASSIGNMENT) => {
            let why = format!(
                "Unable to revert partition assignment for {}:{index} because it would require an \
                 unclean leader election.",
                topic.name
            );
            Err(Refused::new(code, why))
        }
        Err(code) => Err(Refused::bare(code)),
    }
}

fn ongoing<'a>(
    topic: &TopicImage,
    indexes: impl Iterator<Item = &'a i32>,
) -> Option<OngoingTopicReassignment> {
    let describe = |index: &i32| {
        let partition = topic.partition(*index).filter(|it| it.is_reassigning())?;
        let mut adding = partition.adding_replicas.clone();
        adding.retain(|id| !partition.removing_replicas.contains(id));
        Some(OngoingPartitionReassignment {
            partition_index: *index,
            replicas: numbers(&partition.replicas),
            adding_replicas: numbers(&adding),
            removing_replicas: numbers(&partition.removing_replicas),
        })
    };
    let partitions: Vec<_> = indexes.filter_map(describe).collect();
    (!partitions.is_empty()).then(|| OngoingTopicReassignment {
        name: topic.name.clone(),
        partitions,
    })
}
