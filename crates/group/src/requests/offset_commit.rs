//! OffsetCommit: stores offsets.

use protocol::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
use protocol::{OffsetCommitRequest, OffsetCommitResponse, Str};
use state_machine::{Ask, ReplyTo};
use types::{ErrorCode, LeaderEpoch, Now, Offset, TimestampMs, Uuid, sometimes};

use super::{GroupRequest, Out, With};
use crate::classic::{GroupState, Turn};
use crate::coordinator::{Found, GroupCoordinator, Soft};
use crate::incremental::AnyGroup;
use crate::record::{OffsetAndMetadata, Record};

#[derive(Clone, Debug, PartialEq)]
pub struct OffsetCommit {
    pub version: i16,
    /// Without unknown topics and partitions. Topics have their name and, if it is known, their id.
    pub request: OffsetCommitRequest,
}

/// How offsets are committed. This decides which errors the client knows.
#[derive(Clone, Copy)]
pub(crate) enum Commit {
    /// With this version of OffsetCommit.
    Version(i16),
    /// With this version of TxnOffsetCommit.
    InTransaction(i16),
}

impl Commit {
    /// Whether the client knows `GROUP_ID_NOT_FOUND` and `STALE_MEMBER_EPOCH` (KIP-848, KIP-1319).
    pub fn knows_member_epochs(self) -> bool {
        matches!(self, Commit::Version(9..) | Commit::InTransaction(6..))
    }
}

impl Ask<GroupCoordinator> for OffsetCommit {
    type Answer = OffsetCommitResponse;

    fn decide(self, with: With<'_>, to: ReplyTo<Self>) {
        let With {
            core,
            soft,
            now,
            out,
        } = with;
        let request = &self.request;
        let response = match core.validate_commit(soft, Commit::Version(self.version), request) {
            Ok(()) => {
                if let Some(group) = soft.groups.get_mut(&request.group_id)
                    && group.state() != GroupState::Empty
                {
                    let timers = &mut soft.timers;
                    let mut turn = Turn {
                        config: &core.config,
                        now,
                        timers,
                        out,
                    };
                    group.committed(&mut turn, &request.member_id);
                }
                core.committed_offsets(now, request, out)
            }
            Err(error) => refused(request, error),
        };
        out.answer(to, response);
    }
}

impl GroupRequest for OffsetCommit {
    const PASSES_SEAL: bool = true;
    const UNANSWERED: ErrorCode = ErrorCode::REQUEST_TIMED_OUT;

    fn group_id(&self) -> Option<&Str> {
        Some(&self.request.group_id)
    }

    fn refusal(&self) -> impl FnOnce(ErrorCode) -> OffsetCommitResponse + Send + use<> {
        refusal(&self.request)
    }
}

pub(super) fn refusal(
    request: &OffsetCommitRequest,
) -> impl FnOnce(ErrorCode) -> OffsetCommitResponse + Send + use<> {
    let mut response = refused(request, ErrorCode::NONE);
    move |error| {
        let partitions = response.topics.iter_mut().flat_map(|it| &mut it.partitions);
        partitions.for_each(|partition| partition.error_code = error.0);
        response
    }
}

impl GroupCoordinator {
    pub(crate) fn validate_commit(
        &self,
        soft: &Soft,
        commit: Commit,
        request: &OffsetCommitRequest,
    ) -> Result<(), ErrorCode> {
        let generation_id = request.generation_id_or_member_epoch;
        match self.find(soft, &request.group_id) {
            Some(Found::Incremental(AnyGroup::Share(_))) => Err(ErrorCode::GROUP_ID_NOT_FOUND),
            Some(Found::Incremental(group)) => group.validate_commit(request, commit),
            Some(Found::Classic(group)) => group.validate_commit(
                &request.member_id,
                request.group_instance_id.as_ref(),
                generation_id,
            ),
            // The first commit of a group without members.
            None if generation_id < 0 => Ok(()),
            None if commit.knows_member_epochs() => Err(ErrorCode::GROUP_ID_NOT_FOUND),
            None => Err(ErrorCode::ILLEGAL_GENERATION),
        }
    }

    /// The records and the answer of a valid commit.
    pub(super) fn committed_offsets(
        &self,
        now: Now,
        request: &OffsetCommitRequest,
        out: &mut Out,
    ) -> OffsetCommitResponse {
        let expire_timestamp = match request.retention_time_ms {
            -1 => TimestampMs::NONE,
            retention_ms => TimestampMs(now.wall.0.saturating_add(retention_ms)),
        };
        let mut records = Vec::new();
        let response = respond(request, |topic, partition| {
            let metadata = partition.committed_metadata.clone().unwrap_or_default();
            if self.is_too_long(&metadata) {
                return ErrorCode::OFFSET_METADATA_TOO_LARGE;
            }
            records.push(Record::OffsetCommit {
                group_id: request.group_id.clone(),
                topic: topic.name.clone(),
                partition: partition.partition_index,
                value: Some(OffsetAndMetadata {
                    offset: Offset(partition.committed_offset),
                    leader_epoch: LeaderEpoch(partition.committed_leader_epoch),
                    metadata,
                    commit_timestamp: now.wall.into(),
                    expire_timestamp,
                    // The record version with an expiry time has no topic id.
                    topic_id: if expire_timestamp == TimestampMs::NONE {
                        topic.topic_id
                    } else {
                        Uuid::ZERO
                    },
                }),
            });
            ErrorCode::NONE
        });
        if !self.fits(&records) {
            sometimes!(Rare: "a commit is too large for the log");
            return refused(request, ErrorCode::INVALID_COMMIT_OFFSET_SIZE);
        }
        out.records.append(&mut records);
        response
    }

    /// Like Kafka, count UTF-16 code units. A text never has more of them than bytes.
    fn is_too_long(&self, metadata: &str) -> bool {
        let max = self.config.offset_metadata_bytes_max;
        metadata.len() > max && metadata.encode_utf16().count() > max
    }
}

/// The same error for all partitions.
pub(super) fn refused(request: &OffsetCommitRequest, error: ErrorCode) -> OffsetCommitResponse {
    respond(request, |_, _| error)
}

fn respond(
    request: &OffsetCommitRequest,
    mut error_of: impl FnMut(&OffsetCommitRequestTopic, &OffsetCommitRequestPartition) -> ErrorCode,
) -> OffsetCommitResponse {
    let topics = request.topics.iter().map(|topic| {
        let partitions = (topic.partitions.iter()).map(|it| OffsetCommitResponsePartition {
            partition_index: it.partition_index,
            error_code: error_of(topic, it).0,
        });
        OffsetCommitResponseTopic {
            name: topic.name.clone(),
            topic_id: topic.topic_id,
            partitions: partitions.collect(),
        }
    });
    OffsetCommitResponse {
        topics: topics.collect(),
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_commit_is_refused_for_each_partition() {
        let topic = OffsetCommitRequestTopic {
            name: Str::from("t"),
            partitions: vec![Default::default(); 3],
            ..Default::default()
        };
        let commit = OffsetCommit {
            version: 8,
            request: OffsetCommitRequest {
                topics: vec![topic],
                ..Default::default()
            },
        };
        let response = commit.refusal()(ErrorCode::NOT_COORDINATOR);
        let partitions = response.topics[0].partitions.iter();
        let errors: Vec<i16> = partitions.map(|partition| partition.error_code).collect();
        assert_eq!(errors, [ErrorCode::NOT_COORDINATOR.0; 3]);
    }
}
