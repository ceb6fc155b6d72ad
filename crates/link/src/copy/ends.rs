//! The lane that asks one broker of the source where its logs start and end.

use std::collections::BTreeMap;

use client::metadata::by_topic;
use client::{Error, TopicPartition};
use partition::SourceEnd;
use protocol::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use protocol::{ListOffsetsRequest, OffsetForLeaderEpochRequest};
use tokio::sync::{mpsc, oneshot};
use types::{ErrorCode, LeaderEpoch, NextOffset, Offset, TimestampMs};

use super::wire::Line;
use crate::lockout::{self, LockedTopic};

/// The `timestamp` with which ListOffsets asks for the start of a log.
const EARLIEST: i64 = -2;

pub(super) struct Question {
    pub at: TopicPartition,
    pub leader_epoch: LeaderEpoch,
    pub topic: LockedTopic,
    /// With a time, the answer has the first offset from then on in place of the start.
    pub time: Option<TimestampMs>,
    pub reply: oneshot::Sender<client::Result<(Offset, SourceEnd)>>,
}

type Offsets = BTreeMap<TopicPartition, client::Result<i64>>;

pub(super) async fn run(mut line: Line, mut inbox: mpsc::UnboundedReceiver<Question>) {
    let mut queued = Vec::new();
    while inbox.recv_many(&mut queued, usize::MAX).await > 0 {
        let questions = queued.drain(..).filter(|it| !it.reply.is_closed());
        let questions = BTreeMap::from_iter(questions.map(|it| (it.at.clone(), it)));
        let found = ask(&mut line, &questions).await;
        for (at, question) in questions {
            let answer = found
                .as_ref()
                .map_err(Error::clone)
                .and_then(|(locked, starts, ends)| {
                    let offset = |offsets: &Offsets| match offsets.get(&at) {
                        Some(Ok(..0)) | None => Err(Error::server(ErrorCode::OFFSET_NOT_AVAILABLE)),
                        Some(found) => found.clone(),
                    };
                    let end = SourceEnd {
                        leader_epoch: question.leader_epoch,
                        has_lockout: locked.contains(&at.topic),
                        log_end: NextOffset(offset(ends)?),
                    };
                    match starts.get(&at) {
                        Some(Ok(..0)) if question.time.is_some() => {
                            Ok((end.log_end.position(), end))
                        }
                        _ => Ok((Offset(offset(starts)?), end)),
                    }
                });
            let _ = question.reply.send(answer);
        }
    }
}

/// The broker must know of a lockout before it names the end, so all goes through one connection, in this order.
async fn ask(
    line: &mut Line,
    questions: &BTreeMap<TopicPartition, Question>,
) -> client::Result<(std::collections::BTreeSet<protocol::Str>, Offsets, Offsets)> {
    let (connection, deadline) = (line.connection().await?, line.deadline());
    let topics = Vec::from_iter(questions.values().map(|it| &it.topic));
    let locked = lockout::known_to(&connection, &topics, deadline).await?;
    let epochs = by_topic(
        questions
            .iter()
            .map(|(at, it)| (at.clone(), it.leader_epoch.0)),
    );

    // The end of the current epoch is the end of the log, and only its leader names it.
    let partition = |&(partition, epoch): &(i32, i32)| OffsetForLeaderPartition {
        partition,
        current_leader_epoch: epoch,
        leader_epoch: epoch,
    };
    let topics = epochs
        .iter()
        .map(|(topic, partitions)| OffsetForLeaderTopic {
            topic: topic.clone(),
            partitions: partitions.iter().map(partition).collect(),
        });
    let request = OffsetForLeaderEpochRequest {
        replica_id: -1,
        topics: topics.collect(),
    };
    let mut ends = Offsets::new();
    for topic in connection.call(|_| request, deadline).await?.topics {
        for it in topic.partitions {
            let end = Error::check(it.error_code, None).map(|()| it.end_offset);
            ends.insert(TopicPartition::new(topic.topic.clone(), it.partition), end);
        }
    }

    let places = by_topic(questions.iter().map(|(at, it)| (at.clone(), it)));
    let partition = |(partition_index, question): (i32, &Question)| ListOffsetsPartition {
        partition_index,
        current_leader_epoch: question.leader_epoch.0,
        timestamp: question.time.map_or(EARLIEST, |it| it.0),
    };
    let topics = places
        .into_iter()
        .map(|(name, partitions)| ListOffsetsTopic {
            name,
            partitions: partitions.into_iter().map(partition).collect(),
        });
    let request = ListOffsetsRequest {
        replica_id: -1,
        topics: topics.collect(),
        timeout_ms: 10_000,
        ..Default::default()
    };
    let mut starts = Offsets::new();
    for topic in connection.call(|_| request, deadline).await?.topics {
        for it in topic.partitions {
            let start = Error::check(it.error_code, None).map(|()| it.offset);
            starts.insert(
                TopicPartition::new(topic.name.clone(), it.partition_index),
                start,
            );
        }
    }
    Ok((locked, starts, ends))
}
