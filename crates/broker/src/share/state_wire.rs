//! The requests to share coordinators as Kafka's messages (keys 83 to 87), in both directions.
//!
//! All five have one group, topics and partitions. A response has the order of its request.

use env::Env;
use metadata::Image;
use metadata::names::SHARE_STATE_TOPIC;
use protocol::{ApiKey, Request, Str};
use share::coordinator::{Delete, Initialize, Read, State, Summarize, Summary, Write};
use share::{Notes, ShareKey, state_batches};
use types::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicPartition};

use super::state::{StateLanes, StateRequest};
use crate::coordinators::lanes::{Batched, Lanes};
use crate::coordinators::partition_of;

/// A message, as the node of the coordinator sees it.
pub(crate) trait StateMessage: Request + Send + Sync + 'static {
    type Asked: StateRequest + 'static;

    /// The request for each partition, or why it is invalid.
    fn requests(&self) -> Vec<Result<Self::Asked, ErrorCode>>;

    /// Takes an answer for each of [`StateMessage::requests`].
    fn response(
        &self,
        answers: Vec<Result<<Self::Asked as StateRequest>::Value, ErrorCode>>,
    ) -> Self::Response;
}

/// Monitors ask about all groups at once. A coordinator that cannot commit must not hold up the others.
fn lane_of_summary(api: ApiKey, key: &ShareKey, image: &Image) -> Option<i32> {
    if api != ApiKey::READ_SHARE_GROUP_STATE_SUMMARY {
        return None;
    }
    let coordinator = partition_of(image, SHARE_STATE_TOPIC, &key.to_string());
    Some(coordinator.ok()?.partition.0)
}

/// Who does not ask for them gets Kafka's response.
fn notes_if(are_wanted: bool, notes: &Notes) -> Vec<i64> {
    match are_wanted {
        true => notes.encode(),
        false => Vec::new(),
    }
}

macro_rules! message {
    (
        $asked:ident -> $value:ty, lanes $lanes:ident;
        $message:ident, $request:ident::$topic:ident, $response:ident::$result:ident;
        request |$it:ident| { $($field:ident: $from_it:expr),* } => |$key:ident, $data:pat_param| $to_it:expr;
        answer |$answer:pat_param, $question:pat_param| { $($out:ident: $from_answer:expr),* } => |$got:pat_param| $to_answer:expr;
    ) => {
        impl StateRequest for $asked {
            type Value = $value;
            type Message = protocol::$message;

            fn key(&self) -> &ShareKey {
                &self.key
            }

            fn lanes<E: Env>(all: &StateLanes<E>) -> &Lanes<E, Self::Message> {
                &all.$lanes
            }
        }

        impl Batched for protocol::$message {
            type Item = $asked;
            type Result = Result<$value, ErrorCode>;

            #[allow(clippy::needless_update, reason = "most messages have no further fields")]
            fn of(items: Vec<$asked>) -> Self {
                let topic = |$it: &$asked| protocol::$request::$topic {
                    topic_id: $it.key.partition.topic_id,
                    partitions: vec![protocol::$request::PartitionData {
                        partition: $it.key.partition.partition.0,
                        $($field: $from_it,)*
                    }],
                };
                protocol::$message {
                    group_id: items.first().and_then(Self::group_id).cloned().unwrap_or_default(),
                    topics: items.iter().map(topic).collect(),
                    ..Default::default()
                }
            }

            fn shared_lane(item: &$asked, image: &Image) -> Option<i32> {
                lane_of_summary(Self::KEY, &item.key, image)
            }

            fn group_id(item: &$asked) -> Option<&Str> {
                Some(&item.key.group_id)
            }

            fn results(response: Self::Response) -> Result<Vec<Self::Result>, ErrorCode> {
                let partitions = response.results.iter().flat_map(|it| &it.partitions);
                let results = partitions.map(|it| match (ErrorCode(it.error_code), it) {
                    (ErrorCode::NONE, $got) => Ok($to_answer),
                    (error, _) => Err(error),
                });
                Ok(results.collect())
            }
        }

        impl StateMessage for protocol::$message {
            type Asked = $asked;

            fn requests(&self) -> Vec<Result<$asked, ErrorCode>> {
                let topics = self.topics.iter();
                let all = topics.flat_map(|it| it.partitions.iter().map(|data| (it.topic_id, data)));
                let requests = all.map(|(topic_id, data)| {
                    let partition = PartitionIndex(data.partition);
                    let $key = ShareKey {
                        group_id: self.group_id.clone(),
                        partition: TopicPartition { topic_id, partition },
                    };
                    let $data = data;
                    Ok($to_it)
                });
                requests.collect()
            }

            #[allow(clippy::needless_update, reason = "some results have no further fields")]
            fn response(&self, answers: Vec<Result<$value, ErrorCode>>) -> Self::Response {
                use protocol::$response::PartitionResult;
                let mut answers = answers.into_iter();
                let results = self.topics.iter().map(|topic| {
                    let partitions = topic.partitions.iter().zip(&mut answers);
                    let partitions = partitions.map(|(data, answer)| match (answer, data) {
                        (Ok($answer), $question) => PartitionResult {
                            partition: data.partition,
                            $($out: $from_answer,)*
                            ..Default::default()
                        },
                        (Err(error), _) => PartitionResult {
                            partition: data.partition,
                            error_code: error.0,
                            error_message: Some(Str::from_static(error.message())),
                            ..Default::default()
                        },
                    });
                    protocol::$response::$result {
                        topic_id: topic.topic_id,
                        partitions: partitions.collect(),
                    }
                });
                Self::Response { results: results.collect(), ..Default::default() }
            }
        }
    };
}

message! {
    Initialize -> (), lanes initialize;
    InitializeShareGroupStateRequest,
    initialize_share_group_state_request::InitializeStateData,
    initialize_share_group_state_response::InitializeStateResult;
    request |it| { state_epoch: it.state_epoch, start_offset: it.start_offset.0 }
        => |key, it| Initialize { key, state_epoch: it.state_epoch, start_offset: Offset(it.start_offset) };
    answer |(), _| {} => |_| ();
}

message! {
    Read -> State, lanes read;
    ReadShareGroupStateRequest,
    read_share_group_state_request::ReadStateData,
    read_share_group_state_response::ReadStateResult;
    request |it| { leader_epoch: it.leader_epoch.0, ottla_wants_notes: true }
        => |key, it| Read { key, leader_epoch: LeaderEpoch(it.leader_epoch) };
    answer |it, asked| {
        state_epoch: it.state_epoch,
        start_offset: it.start_offset.0,
        state_batches: state_batches!(it.batches => read_share_group_state_response),
        ottla_notes: notes_if(asked.ottla_wants_notes, &it.notes)
    } => |it| State {
        state_epoch: it.state_epoch,
        start_offset: Offset(it.start_offset),
        batches: state_batches!(from it.state_batches).ok_or(ErrorCode::UNKNOWN_SERVER_ERROR)?,
        notes: Notes::decode(&it.ottla_notes),
    };
}

message! {
    Write -> (), lanes write;
    WriteShareGroupStateRequest,
    write_share_group_state_request::WriteStateData,
    write_share_group_state_response::WriteStateResult;
    request |it| {
        state_epoch: it.state_epoch,
        leader_epoch: it.leader_epoch.0,
        start_offset: it.start_offset.0,
        delivery_complete_count: it.delivery_complete_count,
        state_batches: state_batches!(it.batches => write_share_group_state_request),
        ottla_notes: it.notes.encode(),
        ottla_valid_end: it.valid_end.map_or(-1, |it| it.0)
    } => |key, it| Write {
        key,
        state_epoch: it.state_epoch,
        leader_epoch: LeaderEpoch(it.leader_epoch),
        start_offset: Offset(it.start_offset),
        delivery_complete_count: it.delivery_complete_count,
        batches: state_batches!(from it.state_batches).ok_or(ErrorCode::INVALID_REQUEST)?,
        notes: Notes::decode(&it.ottla_notes),
        valid_end: (it.ottla_valid_end >= 0).then_some(Offset(it.ottla_valid_end)),
    };
    answer |(), _| {} => |_| ();
}

message! {
    Delete -> (), lanes delete;
    DeleteShareGroupStateRequest,
    delete_share_group_state_request::DeleteStateData,
    delete_share_group_state_response::DeleteStateResult;
    request |it| { ottla_state_epoch: it.state_epoch }
        => |key, it| Delete { key, state_epoch: it.ottla_state_epoch };
    answer |(), _| {} => |_| ();
}

message! {
    Summarize -> Summary, lanes summarize;
    ReadShareGroupStateSummaryRequest,
    read_share_group_state_summary_request::ReadStateSummaryData,
    read_share_group_state_summary_response::ReadStateSummaryResult;
    request |it| { leader_epoch: LeaderEpoch::NONE.0, ottla_wants_notes: true } => |key, _| Summarize { key };
    answer |it, asked| {
        state_epoch: it.state_epoch,
        leader_epoch: it.leader_epoch.0,
        start_offset: it.start_offset.0,
        delivery_complete_count: it.delivery_complete_count,
        ottla_notes: notes_if(asked.ottla_wants_notes, &it.notes)
    } => |it| Summary {
        notes: Notes::decode(&it.ottla_notes),
        state_epoch: it.state_epoch,
        leader_epoch: LeaderEpoch(it.leader_epoch),
        start_offset: Offset(it.start_offset),
        delivery_complete_count: it.delivery_complete_count,
    };
}
