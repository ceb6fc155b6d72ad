//! Sets or deletes the progress of an empty share group, or deletes the group.

use std::collections::BTreeMap;

use metadata::TopicImage;
use protocol::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition, AlterShareGroupOffsetsResponseTopic,
};
use protocol::delete_groups_response::DeletableGroupResult;
use protocol::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic;
use protocol::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsResponse, Str,
};
use state_machine::ReplyTo;
use types::{ErrorCode, Offset, TopicPartition, Uuid};

use super::topics::NO_START;
use super::work::Errors;
use super::{Job, Purpose, Share, StateStep, StateWork, check_group_id};
use crate::incremental::{Draft, Protocol, Refusal, refuse};
use crate::requests::{DeleteGroup, With};

impl Draft<'_, Share> {
    /// Decides on a change that needs a group without members and without a job.
    pub fn administer<T>(
        with: &mut With<'_>,
        group_id: &Str,
        may_create: bool,
        act: impl Fn(&mut Draft<'_, Share>) -> (Vec<(TopicPartition, StateStep)>, T),
    ) -> Result<(StateWork, T), Refusal> {
        let has_job = with.soft.share_jobs.contains_key(group_id);
        let epoch_min = Job::epoch_min(with);
        let exists = with.core.find(with.soft, group_id).is_some();
        Draft::<Share>::decide(with, group_id, |draft| {
            if group_id.is_empty() {
                return refuse_with(ErrorCode::INVALID_GROUP_ID);
            }
            check_group_id(group_id)?;
            if !exists && !may_create {
                let message = format!("Group {group_id} not found.");
                return refuse(ErrorCode::GROUP_ID_NOT_FOUND, message);
            }
            draft.open(true)?;
            if !draft.group.members.is_empty() {
                return refuse_with(ErrorCode::NON_EMPTY_GROUP);
            }
            if has_job {
                return refuse_with(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS);
            }
            let (steps, answer) = act(draft);
            Ok((draft.work(steps, epoch_min), answer))
        })
    }

    pub fn alter_offsets(
        &mut self,
        request: &AlterShareGroupOffsetsRequest,
    ) -> (
        Vec<(TopicPartition, StateStep)>,
        AlterShareGroupOffsetsResponse,
    ) {
        let mut topics = self.group.state_topics();
        let mut response = AlterShareGroupOffsetsResponse::default();
        for named in &request.topics {
            let topic = self.core.image.topic(&named.topic_name);
            let mut starts = Vec::new();
            let partitions = named.partitions.iter().map(|it| {
                let error =
                    match topic.filter(|topic| topic.partition(it.partition_index).is_some()) {
                        None => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
                        Some(_) if it.start_offset < NO_START.0 => ErrorCode::INVALID_REQUEST,
                        Some(_) => {
                            starts.push((it.partition_index, Offset(it.start_offset)));
                            ErrorCode::NONE
                        }
                    };
                AlterShareGroupOffsetsResponsePartition {
                    partition_index: it.partition_index,
                    error_code: error.0,
                    error_message: message_of(error),
                }
            });
            response
                .responses
                .push(AlterShareGroupOffsetsResponseTopic {
                    topic_name: named.topic_name.clone(),
                    topic_id: topic.map_or(Uuid::ZERO, |it| it.id),
                    partitions: partitions.collect(),
                });
            if let Some(topic) = topic.filter(|_| !starts.is_empty()) {
                let known = topics.want(topic);
                for (partition, start) in starts {
                    known.begin_reset(partition, start);
                }
            }
        }
        self.write_topics(&topics);
        (self.initializations(), response)
    }

    pub fn delete_offsets(
        &mut self,
        request: &DeleteShareGroupOffsetsRequest,
    ) -> (
        Vec<(TopicPartition, StateStep)>,
        DeleteShareGroupOffsetsResponse,
    ) {
        let (mut topics, mut deleted) = (self.group.state_topics(), BTreeMap::new());
        let unknown = ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;
        let responses = request.topics.iter().map(|named| {
            let topic = self.core.image.topic(&named.topic_name);
            let (topic_id, error, error_message) =
                match topic.map(|it| (it, topics.by_id.get_mut(&it.id))) {
                    None => (Uuid::ZERO, unknown, message_of(unknown)),
                    Some((_, None)) => {
                        let message = Str::from_static("There is no offset information to delete.");
                        (Uuid::ZERO, unknown, Some(message))
                    }
                    Some((topic, Some(known))) => {
                        known.begin_deletion();
                        deleted.insert(topic.id, topic);
                        (topic.id, ErrorCode::NONE, None)
                    }
                };
            DeleteShareGroupOffsetsResponseTopic {
                topic_name: named.topic_name.clone(),
                topic_id,
                error_code: error.0,
                error_message,
            }
        });
        let response = DeleteShareGroupOffsetsResponse {
            responses: responses.collect(),
            ..Default::default()
        };
        let steps = deleted.into_values().flat_map(|it| deletions(it)).collect();
        self.write_topics(&topics);
        (steps, response)
    }
}

/// Deletes the state of a share group, and then the group.
pub(crate) fn delete_group(with: &mut With<'_>, group_id: &Str, to: Option<ReplyTo<DeleteGroup>>) {
    let decided = Draft::administer(with, group_id, false, |draft| {
        let mut topics = draft.group.state_topics();
        topics.by_id.values_mut().for_each(|it| it.begin_deletion());
        draft.write_topics(&topics);
        let existing = (topics.by_id.keys()).filter_map(|id| draft.core.image.topic_by_id(*id));
        (existing.flat_map(|it| deletions(it)).collect(), ())
    });
    match (decided, to) {
        (Ok((work, ())), _) => Job::start(with, work, Purpose::DeleteGroup(to)),
        (Err(refusal), Some(to)) => with.out.answer(to, deleted(group_id, refusal.code)),
        (Err(_), None) => {}
    }
}

impl Purpose {
    pub(super) fn answer(self, with: &mut With<'_>, group_id: &Str, errors: &Errors) {
        let fail = |topic_id: Uuid, code: &mut i16, message: &mut Option<Str>| {
            if let Some(error) = errors.get(&topic_id).filter(|_| *code == 0) {
                (*code, *message) = (error.0, message_of(*error));
            }
        };
        match self {
            Purpose::Assignment => {}
            Purpose::Alter(to, mut response) => {
                for topic in &mut response.responses {
                    for it in &mut topic.partitions {
                        fail(topic.topic_id, &mut it.error_code, &mut it.error_message);
                    }
                }
                with.out.answer(to, response);
            }
            Purpose::DeleteOffsets(to, mut response) => {
                for it in &mut response.responses {
                    fail(it.topic_id, &mut it.error_code, &mut it.error_message);
                }
                with.out.answer(to, response);
            }
            Purpose::DeleteGroup(to) => {
                let error = errors.values().next().copied();
                if let (None, Some(stored)) = (error, with.core.groups.get(group_id)) {
                    tracing::info!(%group_id, "a group is deleted");
                    with.out.records.extend(stored.deletion(group_id));
                    let last = Share::of(stored).map_or(0, |it| it.state_topics().state_epoch);
                    with.out.records.push(Job::deletion_record(last));
                }
                if let Some(to) = to {
                    (with.out).answer(to, deleted(group_id, error.unwrap_or(ErrorCode::NONE)));
                }
            }
        }
    }
}

fn deletions(topic: &TopicImage) -> impl Iterator<Item = (TopicPartition, StateStep)> {
    (topic.partitions.keys()).map(|index| (topic.id_of(*index), StateStep::Delete))
}

fn deleted(group_id: &Str, error: ErrorCode) -> DeletableGroupResult {
    DeletableGroupResult {
        group_id: group_id.clone(),
        error_code: error.0,
        ..Default::default()
    }
}

fn refuse_with<T>(error: ErrorCode) -> Result<T, Refusal> {
    refuse(error, error.message())
}

fn message_of(error: ErrorCode) -> Option<Str> {
    (error != ErrorCode::NONE).then(|| Str::from_static(error.message()))
}
