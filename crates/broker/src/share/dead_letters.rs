//! Writes dead letters (KIP-1191): one record in the group's dead-letter topic for each that was given up.
//!
//! A letter can be written twice, but is never dropped. If the topic cannot take it, the record stays
//! in the state *Archiving*, and the node logs why. If the log no longer has the record, its letter has only
//! the headers. A long run of such records gets one letter, so that a deletion never fills a disk.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use channel::Dialer;
use env::{Clock, Env, Mutex, Spawner};
use flow::permit::NO_CLIENT;
use flow::wait::within;
use metadata::{Image, TopicImage};
use partition::Acks;
use peers::Peers;
use protocol::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::{Message, ProduceRequest, Records, Str};
use records::{Batch, BatchBuilder, Codec, Header, Record, RecordIter};
use shard::{Isolation, Produce, ShardMessage, Unsynced, policy};
use share::partition::{DeadLetter, whole_batches};
use share::{Cause, ShareKey};
use tokio::sync::{Semaphore, oneshot};
use types::{BrokerId, ErrorCode, NextOffset, Offset, TimestampMs, TopicPartition, Uuid, knob};

use super::log::{Found, Log, READ_BYTES};
use super::settings::GroupSettings;
use crate::cluster::auto_create;
use crate::coordinators::lanes::{COMMIT_MS, NETWORK_MS};
use crate::share::services::ShareServices;

/// How many share partitions of a node write to one [`Destination`] at one time, and how many build a batch.
const WRITES_MAX: usize = 4;
/// A write decompresses no further batch after so many bytes, so that others get their turns.
const DECODED_BYTES_MAX: usize = 8 << 20;

/// More neighbouring records than these share one letter, if the log no longer has them.
const GONE_RECORDS_MAX: i64 = 10_000;
/// The header of that letter with the offset of its last record.
const LAST_OFFSET: &str = "__dlq.errors.last.offset";

pub(crate) struct DeadLetterSender<E: Env> {
    peers: Peers<E>,
    /// A leader that hangs holds up only the letters for its own topic.
    turns: Mutex<BTreeMap<Option<Destination>, Arc<Semaphore>>>,
    /// They limit the memory for decompression.
    builders: Semaphore,
}

/// A dead-letter topic, and the leader of the partition that gets the letters.
type Destination = (Uuid, BrokerId);

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Failure {
    #[error("the name {0} must begin with {1:?}, as errors.deadletterqueue.topic.name.prefix says")]
    Prefix(Str, String),
    #[error("topic {0} does not exist: create it with errors.deadletterqueue.group.enable=true")]
    Missing(Str),
    #[error("topic {0} needs the setting errors.deadletterqueue.group.enable=true")]
    NotEnabled(Str),
    #[error("topic {0} cannot take its own dead letters: give the group another topic")]
    Circle(Str),
    #[error("topic {0} would lose letters by compaction: give it cleanup.policy=delete")]
    Compacted(Str),
    #[error("the records cannot be read: {0}")]
    Read(ErrorCode),
    #[error("topic {0} has not taken them: {1}")]
    Write(Str, String),
}

impl<E: Env> DeadLetterSender<E> {
    pub fn new(env: &E, dialer: &Dialer) -> DeadLetterSender<E> {
        DeadLetterSender {
            peers: Peers::new(env.clone(), dialer, NETWORK_MS),
            turns: Mutex::default(),
            builders: Semaphore::new(knob!("writes of dead letters at once": WRITES_MAX, 1..=1)),
        }
    }

    fn turns_for(&self, image: &Image, key: &ShareKey) -> Arc<Semaphore> {
        let group_id = &key.group_id;
        let name = GroupSettings { image, group_id }.dead_letter_topic();
        let topic = name.and_then(|name| image.topic(&name));
        let destination =
            topic.and_then(|it| Some((it.id, it.partition(index_in(it, key))?.leader)));
        let mut turns = self.turns.lock();
        turns.retain(|_, it| Arc::strong_count(it) > 1);
        let new = || Arc::new(Semaphore::new(WRITES_MAX));
        turns.entry(destination).or_insert_with(new).clone()
    }
}

/// The partition of the dead-letter topic for the letters of a share partition.
fn index_in(target: &TopicImage, key: &ShareKey) -> i32 {
    key.partition.partition.0 % target.partitions.len() as i32
}

/// Writes as many of `letters` as fit into one batch. Returns the offset before which all are written.
pub(super) async fn write<E: Env>(
    services: &ShareServices<E>,
    key: &ShareKey,
    letters: Vec<DeadLetter>,
) -> Result<NextOffset, Failure> {
    let turns = (services.dead_letters).turns_for(&services.cluster.image(), key);
    let _turn = turns.acquire().await;
    let from = Offset(letters[0].offsets.start);
    let (image, group_id) = (services.cluster.image(), &key.group_id);
    let settings = GroupSettings {
        image: &image,
        group_id,
    };
    let source = image.topic_by_id(key.partition.topic_id);
    let (Some(name), Some(source)) = (settings.dead_letter_topic(), source) else {
        // The share partition is about to see this change of the metadata.
        return Ok(from.end_before());
    };
    let target = find_topic(services, &image, name, source).await?;
    let log = Log {
        services,
        partition: key.partition,
        isolation: Isolation::Uncommitted,
        leader_epoch: None,
    };
    let found = log
        .read(from, READ_BYTES, Weak::new(), Unsynced::Wait)
        .await;
    let (batches, log_start) = match found.map_err(Failure::Read)? {
        Found::Batches(chunks, _) => (whole_batches(&chunks), from),
        Found::LogStart(start) => (Vec::new(), start),
        Found::Nothing | Found::TryAgain => {
            return Err(Failure::Read(ErrorCode::OFFSET_NOT_AVAILABLE));
        }
    };
    let config = &target.config;
    let bytes_max = i64::from(config.max_message_bytes).min(config.segment_bytes.into());
    let mut writer = Writer {
        key: key.clone(),
        topic: source.name.clone(),
        copies: settings.is_set("errors.deadletterqueue.copy.record.enable"),
        now: services.env.clock().wall().into(),
        bytes_max: usize::try_from(bytes_max).unwrap_or(0),
        decompressed_bytes_max: services.cluster.config.limits.decompressed_bytes_max,
        log_start,
        builder: BatchBuilder::new(Codec::None),
    };
    let read_end = (batches.last()).map_or(log_start.end_before(), |it| it.header().next_offset());
    let build = move || (writer.add_all(&batches, read_end, &letters), writer.builder);
    let building = services.dead_letters.builders.acquire().await;
    let (end, builder) = services.env.spawner().offload("dead letters", build).await;
    drop(building);
    if !builder.is_empty() {
        let appended = append(services, &target, index_in(&target, key), builder.build()).await;
        appended.map_err(|why| Failure::Write(target.name.clone(), why))?;
    }
    Ok(end)
}

/// The prefix and the topic's own setting keep a group from writing to any topic it likes.
async fn find_topic<E: Env>(
    services: &ShareServices<E>,
    image: &Image,
    name: Str,
    source: &TopicImage,
) -> Result<Arc<TopicImage>, Failure> {
    let layers = image.layers();
    let prefix = layers.text("errors.deadletterqueue.topic.name.prefix");
    if let Some(prefix) = prefix.filter(|it| !name.starts_with(it)) {
        return Err(Failure::Prefix(name, prefix));
    }
    if name == source.name {
        return Err(Failure::Circle(name));
    }
    if image.topic(&name).is_none()
        && layers.boolean("errors.deadletterqueue.auto.create.topics.enable")
        && let Err(error) = auto_create::dead_letter_topic(&services.cluster, &name).await
    {
        return Err(Failure::Write(name, error.to_string()));
    }
    match services.cluster.image().topic(&name) {
        Some(topic) if topic.config.compacts() => Err(Failure::Compacted(name)),
        Some(topic) if topic.config.accepts_dead_letters => Ok(topic.clone()),
        Some(_) => Err(Failure::NotEnabled(name)),
        None => Err(Failure::Missing(name)),
    }
}

/// Builds one batch of dead letters.
struct Writer {
    key: ShareKey,
    topic: Str,
    /// Whether a letter has the key, the value and the headers of its record.
    copies: bool,
    now: TimestampMs,
    bytes_max: usize,
    decompressed_bytes_max: usize,
    /// The records before this offset are gone.
    log_start: Offset,
    builder: BatchBuilder,
}

impl Writer {
    /// Adds the letters before `end`, up to which `batches` are all that the log has. Returns the offset
    /// before which all are added.
    fn add_all(
        &mut self,
        batches: &[Batch],
        end: NextOffset,
        letters: &[DeadLetter],
    ) -> NextOffset {
        let is_wanted = |batch: &&Batch| {
            let (first, next) = (batch.header().base_offset.0, batch.header().next_offset().0);
            let letter = letters.get(letters.partition_point(|it| it.offsets.end <= first));
            letter.is_some_and(|it| it.offsets.start < next)
        };
        let (copies, mut at, mut decoded) = (self.copies, letters[0].offsets.start, 0);
        for batch in batches.iter().filter(|it| copies && is_wanted(it)) {
            let (header, bytes_max) = (*batch.header(), self.decompressed_bytes_max);
            // A batch that cannot be decoded may be why the consumers have failed. It gets letters, too.
            let body = batch.body(bytes_max).ok();
            decoded += body.as_ref().map_or(bytes_max, Bytes::len);
            let records = body.and_then(|body| RecordIter::new(header, body).ok());
            let next = header.next_offset().0;
            at = self.add_some(at..next, letters, records);
            if at < next
                || decoded > knob!("bytes decoded for dead letters": DECODED_BYTES_MAX, 1..=500)
            {
                return NextOffset(at);
            }
        }
        NextOffset(self.add_some(at..end.0, letters, None))
    }

    /// Adds the letters for `offsets`. Returns the offset before which all are added.
    fn add_some(
        &mut self,
        offsets: Range<i64>,
        letters: &[DeadLetter],
        records: Option<RecordIter>,
    ) -> i64 {
        let mut records = records.into_iter().flatten().flatten().peekable();
        for letter in letters {
            let own = &letter.offsets;
            let mut own = own.start.max(offsets.start)..own.end.min(offsets.end);
            let gone_end = own.end.min(self.log_start.0);
            if letter.cause == Cause::Deleted && gone_end - own.start > GONE_RECORDS_MAX {
                let last = Header::new(LAST_OFFSET, Some(Bytes::from((gone_end - 1).to_string())));
                if !self.add(letter, without_content(own.start), Some(last)) {
                    return own.start;
                }
                own.start = gone_end;
            }
            for offset in own {
                while records.next_if(|it| it.offset.0 < offset).is_some() {}
                let record = records.next_if(|it| it.offset.0 == offset);
                if !self.add(
                    letter,
                    record.unwrap_or_else(|| without_content(offset)),
                    None,
                ) {
                    return offset;
                }
            }
        }
        offsets.end
    }

    /// Returns false if the batch is full. A record that is too large for the topic is not copied.
    fn add(&mut self, letter: &DeadLetter, mut copy: Record, last: Option<Header>) -> bool {
        let (offset, index) = (copy.offset, self.key.partition.partition);
        let headers = letter.headers(&self.key.group_id, &self.topic, index, offset);
        let headers = Vec::from_iter(headers.into_iter().chain(last));
        copy.headers.extend(headers.clone());
        let (key, value) = (copy.key.as_deref(), copy.value.as_deref());
        if self.builder.size_with(self.now, key, value, &copy.headers) <= self.bytes_max {
            self.builder.append(self.now, key, value, &copy.headers);
        } else if self.builder.is_empty() {
            self.builder.append(self.now, None, None, &headers);
        } else {
            return false;
        }
        true
    }
}

fn without_content(offset: i64) -> Record {
    Record {
        offset: Offset(offset),
        timestamp: TimestampMs::NONE,
        key: None,
        value: None,
        headers: Vec::new(),
    }
}

/// Appends a batch with `acks=all`, on this node or another.
async fn append<E: Env>(
    services: &ShareServices<E>,
    topic: &TopicImage,
    index: i32,
    batch: Bytes,
) -> Result<(), String> {
    let image = services.cluster.image();
    let leader = (topic.partition(index)).and_then(|it| image.broker(it.leader));
    let leader = leader.ok_or("its partition has no leader")?;
    if leader.id == services.cluster.config.node_id {
        return append_here(services, topic, index, batch).await;
    }
    let endpoint = (leader.endpoint(services.cluster.config.inter_broker_listener()))
        .ok_or("its leader has no listener of the name in inter.broker.listener.name")?;
    let request = ProduceRequest {
        transactional_id: None,
        acks: -1,
        timeout_ms: COMMIT_MS as i32,
        topic_data: vec![TopicProduceData {
            topic_id: topic.id,
            partition_data: vec![PartitionProduceData {
                index,
                records: Some(Records::from_chunks(vec![batch])),
            }],
            ..Default::default()
        }],
    };
    let address = (endpoint.host.to_string(), endpoint.port);
    let peers = &services.dead_letters.peers;
    let response = peers.call(&address, &request, COMMIT_MS).await;
    let topics = response.map_err(|error| error.to_string())?.responses;
    let answer = topics.iter().flat_map(|it| &it.partition_responses).next();
    match answer.map_or(ErrorCode::UNKNOWN_SERVER_ERROR, |it| {
        ErrorCode(it.error_code)
    }) {
        ErrorCode::NONE => Ok(()),
        error => Err(error.to_string()),
    }
}

async fn append_here<E: Env>(
    services: &ShareServices<E>,
    topic: &TopicImage,
    index: i32,
    batch: Bytes,
) -> Result<(), String> {
    let partition = TopicPartition::new(topic.id, index);
    if services.shards.logs.placement().is_full(partition) {
        return Err("the disk is nearly full".to_owned());
    }
    let policy = policy::produce(
        &topic.config,
        ProduceRequest::VERSIONS.1,
        services.env.clock().wall(),
        services.cluster.config.limits.decompressed_bytes_max,
    );
    let (reply, result) = oneshot::channel();
    let produce = Produce {
        credit: None,
        stored: None,
        partition,
        batch: records::validate(batch, &policy).map_err(|it| it.message)?,
        writer: None,
        client: None,
        acks: Acks::All,
        timeout_ms: COMMIT_MS as i32,
        held: None,
        reply,
    };
    let produce = match &services.shards.tiers {
        Some(tiers) => {
            let (env, image) = (&services.env, services.cluster.image());
            let request = (NO_CLIENT, env.clock().mono());
            tiers.buffer.offer(env, &image, request, produce).await
        }
        None => Some(produce),
    };
    if let Some(produce) = produce {
        let shard = services.shards.queue_of(&partition);
        let _ = shard.send(ShardMessage::Produce(vec![produce])).await;
    }
    let result = within(&services.env, COMMIT_MS + NETWORK_MS, result).await;
    let result = (result.and_then(Result::ok)).unwrap_or(Err(ErrorCode::REQUEST_TIMED_OUT));
    result.map(drop).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use types::Uuid;

    use super::*;

    #[test]
    fn a_record_that_is_gone_or_too_large_gets_a_letter_without_a_copy() {
        let mut log = BatchBuilder::new(Codec::Gzip).base_offset(Offset(5));
        for value in [&b"small"[..], &[0; 2_000]] {
            log.append(TimestampMs(0), None, Some(value), &[]);
        }
        let batches = whole_batches(&[log.build()]);
        let write = |offsets| {
            let partition = TopicPartition::new(Uuid::ZERO, 0);
            let group_id = Str::from_static("g");
            let mut writer = Writer {
                key: ShareKey {
                    group_id,
                    partition,
                },
                topic: Str::from_static("t"),
                copies: true,
                now: TimestampMs(0),
                bytes_max: 1_000,
                decompressed_bytes_max: 1 << 20,
                log_start: Offset(0),
                builder: BatchBuilder::new(Codec::None),
            };
            let letter = DeadLetter {
                offsets,
                delivery_count: 1,
                cause: Cause::Rejected,
            };
            let end = writer.add_all(&batches, NextOffset(7), &[letter]);
            let batch = Batch::parse(&writer.builder.build()).unwrap();
            let values = batch.records(0).unwrap().map(|it| it.unwrap().value);
            (end.0, values.collect::<Vec<_>>())
        };
        assert_eq!(write(4..9), (6, vec![None, Some(Bytes::from("small"))]));
        assert_eq!(write(6..9), (7, vec![None]));
    }
}
