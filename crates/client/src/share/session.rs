//! A share session with one broker, and the records that it holds.
//!
//! The session has its own connection. The broker ends the session with that connection, and
//! releases its records.

use std::collections::BTreeMap;
use std::time::Duration;

use env::Env;
use protocol::share_acknowledge_request::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch,
};
use protocol::share_fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use protocol::share_fetch_response::{AcquiredRecords, PartitionData};
use protocol::{Records, ShareAcknowledgeRequest, ShareFetchRequest, Str};
use types::{ErrorCode, Mono, Offset, PartitionIndex, Uuid};

use super::{Acknowledgement, ShareOptions, ShareRecord};
use crate::consumer::decode::{Reading, decode};
use crate::{Cluster, Connection, ConsumerRecord, Error, Result, TopicPartition};

/// The acknowledge type of an offset without a record.
const GAP: i8 = 0;
/// The acquire mode in which the broker cuts a batch at the limit of records (KIP-1206).
const RECORD_LIMIT: i8 = 1;

/// Requests name a partition by the id of its topic, and records by the name.
pub(super) type Partitions = BTreeMap<types::TopicPartition, TopicPartition>;

pub(super) struct Session<E: Env> {
    connection: Connection<E>,
    options: ShareOptions,
    member_id: Str,
    /// The epoch of the next request. 0 opens the session.
    epoch: i32,
    /// The partitions that the broker has in the session.
    partitions: Partitions,
    held: BTreeMap<TopicPartition, (Uuid, Held)>,
}

impl<E: Env> Session<E> {
    pub async fn connect(
        cluster: &Cluster<E>,
        broker: i32,
        options: &ShareOptions,
        member_id: &Str,
        deadline: Mono,
    ) -> Result<Session<E>> {
        let node = cluster.metadata().node(broker);
        let node = node.ok_or_else(|| Error::server(ErrorCode::LEADER_NOT_AVAILABLE))?;
        let (env, client) = (cluster.env(), cluster.options());
        Ok(Session {
            connection: Connection::connect(env, client, &node.host, node.port, deadline).await?,
            options: options.clone(),
            member_id: member_id.clone(),
            epoch: 0,
            partitions: Partitions::new(),
            held: BTreeMap::new(),
        })
    }

    /// Returns the records, and the first error of a partition. After any other error, the session
    /// must be dropped.
    pub async fn fetch(
        &mut self,
        partitions: &Partitions,
        wait: Duration,
        records_max: usize,
        deadline: Mono,
    ) -> Result<(Vec<ShareRecord>, Result<()>)> {
        let added = missing(partitions, &self.partitions).map(|(topic_id, indexes)| {
            let partition = |partition_index| FetchPartition {
                partition_index,
                ..Default::default()
            };
            FetchTopic {
                topic_id,
                partitions: indexes.into_iter().map(partition).collect(),
            }
        });
        let forgotten =
            missing(&self.partitions, partitions).map(|(topic_id, partitions)| ForgottenTopic {
                topic_id,
                partitions,
            });
        let records_max = i32::try_from(records_max).unwrap_or(i32::MAX);
        let request = ShareFetchRequest {
            group_id: Some(self.options.group_id.clone()),
            member_id: Some(self.member_id.clone()),
            share_session_epoch: self.next_epoch(),
            max_wait_ms: i32::try_from(wait.as_millis()).unwrap_or(i32::MAX),
            min_bytes: 1,
            max_bytes: self.options.fetch_bytes_max,
            max_records: records_max,
            batch_size: records_max,
            share_acquire_mode: RECORD_LIMIT,
            topics: added.collect(),
            forgotten_topics_data: forgotten.collect(),
            ..Default::default()
        };
        self.partitions.clone_from(partitions);
        let response = self.connection.call(|_| request, deadline).await?;
        Error::check(response.error_code, response.error_message.as_deref())?;
        let (mut records, mut of_partitions) = (Vec::new(), Ok(()));
        for topic in response.responses {
            for data in topic.partitions {
                let checked = Error::check(data.error_code, data.error_message.as_deref());
                of_partitions = of_partitions.and(checked);
                records.extend(self.hold(topic.topic_id, data)?);
            }
        }
        Ok((records, of_partitions))
    }

    /// Returns false if the session does not hold the record.
    pub fn acknowledge(
        &mut self,
        at: &TopicPartition,
        offset: Offset,
        outcome: Acknowledgement,
    ) -> bool {
        (self.held.get_mut(at)).is_some_and(|(_, held)| held.acknowledge(offset, outcome))
    }

    /// Returns the first error of a partition. After any other error, the session must be dropped.
    pub async fn commit(&mut self, deadline: Mono) -> Result<Result<()>> {
        let mut topics = BTreeMap::<_, Vec<_>>::new();
        for (at, (topic_id, held)) in std::mem::take(&mut self.held) {
            topics
                .entry(topic_id)
                .or_default()
                .push(AcknowledgePartition {
                    partition_index: at.partition,
                    acknowledgement_batches: held.into_batches(),
                });
        }
        if topics.is_empty() {
            return Ok(Ok(()));
        }
        let topic = |(topic_id, partitions)| AcknowledgeTopic {
            topic_id,
            partitions,
        };
        let request = ShareAcknowledgeRequest {
            group_id: Some(self.options.group_id.clone()),
            member_id: Some(self.member_id.clone()),
            share_session_epoch: self.next_epoch(),
            topics: topics.into_iter().map(topic).collect(),
            ..Default::default()
        };
        let response = self.connection.call(|_| request, deadline).await?;
        Error::check(response.error_code, response.error_message.as_deref())?;
        let mut partitions = response.responses.iter().flat_map(|it| &it.partitions);
        Ok(partitions.try_for_each(|it| Error::check(it.error_code, it.error_message.as_deref())))
    }

    fn next_epoch(&mut self) -> i32 {
        let next = self.epoch.checked_add(1).unwrap_or(1);
        std::mem::replace(&mut self.epoch, next)
    }

    /// Notes the records that the broker has locked in a partition, and returns them.
    fn hold(&mut self, topic_id: Uuid, data: PartitionData) -> Result<Vec<ShareRecord>> {
        let mut acquired = data.acquired_records;
        acquired.sort_by_key(|it| it.first_offset);
        let Some(first) = acquired.first() else {
            return Ok(Vec::new());
        };
        let invalid = |why: String| Error::protocol(self.connection.peer(), why);
        let partition = PartitionIndex(data.partition_index);
        let at = (self.partitions.get(&types::TopicPartition {
            topic_id,
            partition,
        }))
        .ok_or_else(|| invalid("it has records of a partition that was not requested".into()))?;
        let reading = Reading {
            at,
            position: Offset(first.first_offset),
            aborted: None,
            check_crc: true,
            decompressed_bytes_max: self.options.decompressed_bytes_max,
        };
        let bytes = data.records.map(Records::into_bytes).unwrap_or_default();
        let decoded = decode(bytes, reading).map_err(|error| invalid(format!("{at}: {error}")))?;
        let (held, records) = Held::new(&acquired, decoded.records);
        self.held.insert(at.clone(), (topic_id, held));
        Ok(records)
    }
}

impl<E: Env> Drop for Session<E> {
    fn drop(&mut self) {
        self.connection.give_up();
    }
}

/// The partitions of `all` that `others` lacks, by topic.
fn missing(
    all: &Partitions,
    others: &Partitions,
) -> impl Iterator<Item = (Uuid, Vec<i32>)> + use<> {
    let mut topics = BTreeMap::<_, Vec<_>>::new();
    for id in all.keys().filter(|id| !others.contains_key(id)) {
        topics.entry(id.topic_id).or_default().push(id.partition.0);
    }
    topics.into_iter()
}

/// The locked offsets of a partition in ascending order. Each run is one record, or a gap.
struct Held(Vec<Run>);

struct Run {
    first: i64,
    last: i64,
    acknowledge_type: i8,
}

impl Held {
    /// Keeps those of `records` that are acquired: a batch can also have the records of other
    /// members. Acquired offsets without a record are gaps, which compaction and markers leave.
    fn new(acquired: &[AcquiredRecords], records: Vec<ConsumerRecord>) -> (Held, Vec<ShareRecord>) {
        let (mut runs, mut kept) = (Vec::new(), Vec::new());
        let mut add = |first, last, acknowledge_type| {
            if first <= last {
                runs.push(Run {
                    first,
                    last,
                    acknowledge_type,
                });
            }
        };
        let mut records = records.into_iter().peekable();
        for range in acquired {
            let mut next = range.first_offset;
            while let Some(record) = records.next_if(|it| it.offset.0 <= range.last_offset) {
                let offset = record.offset.0;
                if offset >= next {
                    add(next, offset.saturating_sub(1), GAP);
                    add(offset, offset, Acknowledgement::Release as i8);
                    next = offset.saturating_add(1);
                    kept.push(ShareRecord {
                        record,
                        delivery_count: range.delivery_count,
                    });
                }
            }
            add(next, range.last_offset, GAP);
        }
        (Held(runs), kept)
    }

    fn acknowledge(&mut self, offset: Offset, outcome: Acknowledgement) -> bool {
        match self.0.binary_search_by_key(&offset.0, |run| run.first) {
            Ok(place) if self.0[place].acknowledge_type != GAP => {
                self.0[place].acknowledge_type = outcome as i8;
                true
            }
            _ => false,
        }
    }

    fn into_batches(self) -> Vec<AcknowledgementBatch> {
        let continues = |a: &Run, b: &Run| {
            a.last.saturating_add(1) == b.first && a.acknowledge_type == b.acknowledge_type
        };
        let batch = |runs: &[Run]| AcknowledgementBatch {
            first_offset: runs[0].first,
            last_offset: runs[runs.len() - 1].last,
            acknowledge_types: vec![runs[0].acknowledge_type],
        };
        self.0.chunk_by(continues).map(batch).collect()
    }
}

#[cfg(test)]
mod tests {
    use records::TimestampType;
    use types::{LeaderEpoch, TimestampMs};

    use super::*;

    #[test]
    fn each_acquired_offset_is_acknowledged_and_no_other() {
        let record = |offset| ConsumerRecord {
            at: TopicPartition::new("t", 0),
            offset: Offset(offset),
            timestamp: TimestampMs(0),
            timestamp_type: TimestampType::CreateTime,
            leader_epoch: LeaderEpoch(0),
            key: None,
            value: None,
            headers: Vec::new(),
        };
        let acquired = [(1, 5, 1), (8, 10, 3)].map(|(first, last, count)| AcquiredRecords {
            first_offset: first,
            last_offset: last,
            delivery_count: count,
        });
        let (mut held, records) =
            Held::new(&acquired, [0, 1, 2, 5, 6, 8, 9, 11].map(record).into());
        let records = records
            .iter()
            .map(|it| (it.record.offset.0, it.delivery_count));
        assert!(records.eq([(1, 1), (2, 1), (5, 1), (8, 3), (9, 3)]));
        for (offset, is_held) in [(1, true), (2, true), (3, false), (6, false)] {
            assert_eq!(
                held.acknowledge(Offset(offset), Acknowledgement::Accept),
                is_held
            );
        }
        assert!(held.acknowledge(Offset(9), Acknowledgement::Reject));
        let batches = held.into_batches();
        let batches =
            (batches.iter()).map(|it| (it.first_offset, it.last_offset, it.acknowledge_types[0]));
        let expected = [
            (1, 2, 1),
            (3, 4, 0),
            (5, 5, 2),
            (8, 8, 2),
            (9, 9, 3),
            (10, 10, 0),
        ];
        assert_eq!(Vec::from_iter(batches), expected);
    }
}
