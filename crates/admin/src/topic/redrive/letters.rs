//! Reads dead letters (KIP-1191), and makes the records that they stand for.

use std::collections::BTreeMap;
use std::ops::Range;
use std::str::FromStr;

use anyhow::Result;
use bytes::Bytes;
use client::producer::partitioner::partition_of_key;
use client::{Admin, ConsumerOptions, Isolation, ProducerRecord, Topic, TopicPartition};
use env_tokio::TokioEnv;
use protocol::Str;
use records::{Header, Record};
use types::{ErrorCode, Offset};

use crate::exit::{Exit, Failure};
use crate::output::printable;
use crate::range;

/// The broker adds headers with this prefix to a letter.
const ERRORS: &str = "__dlq.errors.";
/// The header of a moved record: `TOPIC-PARTITION@OFFSET` of its letter.
const REDRIVEN_FROM: &str = "__dlq.redriven.from";
const FETCH_BYTES: i32 = 256 << 10;
/// A read decompresses no further batch after so many bytes.
const DECOMPRESSED_BYTES_MAX: usize = 16 << 20;
/// How far the clock of a producer can be ahead: the default of `message.timestamp.after.max.ms`.
const CLOCK_AHEAD_MS_MAX: i64 = 3_600_000;

/// The record of a letter and where it goes, or the letter's place and why it cannot be moved.
pub(super) type Restored = Result<(TopicPartition, ProducerRecord), String>;

/// What the headers of a dead letter tell. Any producer can write to its topic, so each can be missing.
#[derive(Debug, serde::Serialize)]
pub struct Letter {
    pub partition: i32,
    pub offset: i64,
    pub timestamp: i64,
    pub group: Option<String>,
    pub cause: Option<String>,
    pub deliveries: Option<i64>,
    pub original_topic: Option<String>,
    pub original_partition: Option<i32>,
    pub original_offset: Option<i64>,
}

/// The number of letters in these partitions, and at most `count` of the newest.
pub async fn newest(
    admin: &mut Admin<TokioEnv>,
    partitions: &[TopicPartition],
    count: u16,
) -> Result<(i64, Vec<Letter>)> {
    let (mut total, mut letters, isolation) = (0, Vec::new(), Isolation::ReadCommitted);
    for (at, ends) in range::ends(admin, partitions, isolation).await? {
        total += ends.end - ends.start;
        let mut next = ends.start.max(ends.end - i64::from(count));
        while next < ends.end {
            let (records, end) = read_some(admin, &at, next..ends.end, isolation).await?;
            letters.extend(records.iter().map(|it| Letter {
                partition: at.partition,
                offset: it.offset.0,
                timestamp: it.timestamp.0,
                group: field(it, "group"),
                cause: field(it, "message"),
                deliveries: field(it, "delivery.count"),
                original_topic: field(it, "topic"),
                original_partition: field(it, "partition"),
                original_offset: field(it, "offset"),
            }));
            next = end;
        }
        letters.sort_by_key(|it| std::cmp::Reverse((it.timestamp, it.offset)));
        letters.truncate(count.into());
    }
    Ok((total, letters))
}

pub(super) struct Restorer {
    /// The topic of `--to`.
    to: Option<Topic>,
    /// The number of partitions, or `None` if the topic does not exist.
    topics: BTreeMap<Str, Option<usize>>,
    /// The last read of original records. Letters often stand for neighbours.
    originals: Option<(TopicPartition, Range<i64>, Vec<Record>)>,
}

impl Restorer {
    pub fn new(to: Option<Topic>) -> Restorer {
        Restorer {
            to,
            topics: BTreeMap::new(),
            originals: None,
        }
    }

    pub async fn restore(
        &mut self,
        admin: &mut Admin<TokioEnv>,
        at: &TopicPartition,
        letter: Record,
    ) -> Result<Restored> {
        let offset = letter.offset;
        let unmovable = |why: &str| Ok(Err(format!("offset {offset} of {at}: {}", printable(why))));
        let origin = field::<String>(&letter, "topic").zip(field(&letter, "partition"));
        let origin =
            origin.map(|(topic, partition)| TopicPartition::new(topic.as_str(), partition));
        let has_copy = letter.key.is_some()
            || letter.value.is_some()
            || !letter.headers.iter().all(is_about_letter);
        let mut record = letter;
        if let Some(origin) = origin.as_ref().filter(|_| self.to.is_none() || !has_copy) {
            if origin.topic == at.topic {
                return unmovable("it names the dead-letter topic as its origin");
            }
            if !self.exists(admin, origin).await? {
                return unmovable(&format!("{origin} does not exist"));
            }
            if !has_copy {
                let Some(original) = self.original(admin, origin, &record).await? else {
                    return unmovable(&format!(
                        "it has no copy of its record, and {origin} no longer has the record"
                    ));
                };
                record = original;
            }
        }
        let target = match (&self.to, origin) {
            (None, Some(origin)) => origin,
            (None, None) => {
                return unmovable(&format!(
                    "no header {ERRORS}topic and {ERRORS}partition tells its origin"
                ));
            }
            (Some(to), origin) => {
                let count = to.partitions.len() as i32;
                let partition = match &record.key {
                    Some(key) => partition_of_key(key, count),
                    None => origin
                        .map_or(at.partition, |it| it.partition)
                        .rem_euclid(count),
                };
                TopicPartition::new(to.name.clone(), partition)
            }
        };
        record
            .headers
            .retain(|it| !is_about_letter(it) && it.key != REDRIVEN_FROM);
        (record.headers).push(Header::new(
            REDRIVEN_FROM,
            Some(Bytes::from(format!("{at}@{offset}"))),
        ));
        let record = ProducerRecord {
            topic: target.topic.clone(),
            partition: Some(target.partition),
            // With its old timestamp, retention could delete the record at once.
            timestamp: None,
            key: record.key,
            value: record.value,
            headers: record.headers,
        };
        Ok(Ok((target, record)))
    }

    async fn exists(&mut self, admin: &mut Admin<TokioEnv>, at: &TopicPartition) -> Result<bool> {
        if !self.topics.contains_key(&at.topic) {
            self.topics
                .insert(at.topic.clone(), partition_count(admin, &at.topic).await?);
        }
        let index = usize::try_from(at.partition).ok();
        Ok(index
            .zip(self.topics[&at.topic])
            .is_some_and(|(index, count)| index < count))
    }

    async fn original(
        &mut self,
        admin: &mut Admin<TokioEnv>,
        origin: &TopicPartition,
        letter: &Record,
    ) -> Result<Option<Record>> {
        let Some(offset) = field::<i64>(letter, "offset").filter(|it| *it >= 0) else {
            return Ok(None);
        };
        if !(self.originals.as_ref())
            .is_some_and(|(at, offsets, _)| at == origin && offsets.contains(&offset))
        {
            let (records, end) =
                match fetch(admin, origin, offset..i64::MAX, Isolation::ReadUncommitted).await {
                    Err(Unread::Client(error))
                        if error.code() == Some(ErrorCode::OFFSET_OUT_OF_RANGE) =>
                    {
                        return Ok(None);
                    }
                    read => read.map_err(|it| it.failure(origin))?,
                };
            self.originals = Some((origin.clone(), offset..end.unwrap_or(offset), records));
        }
        let records = self.originals.as_ref().map_or(&[][..], |it| &it.2);
        let found = records.binary_search_by_key(&offset, |it| it.offset.0).ok();
        // A record that is newer than its letter belongs to a topic that was created again.
        let newest = letter.timestamp.0.saturating_add(CLOCK_AHEAD_MS_MAX);
        Ok(found
            .map(|place| records[place].clone())
            .filter(|it| it.timestamp.0 <= newest))
    }
}

/// `None` if the topic does not exist.
pub(super) async fn partition_count(
    admin: &mut Admin<TokioEnv>,
    topic: &Str,
) -> Result<Option<usize>> {
    let failed =
        |error: client::Error| Failure::client(&format!("topic {}", printable(topic)), &error);
    let mut found = admin
        .describe_topics(std::slice::from_ref(topic))
        .await
        .map_err(failed)?;
    match found.pop().map(|(_, topic)| topic).transpose() {
        Ok(topic) => Ok(topic.map(|it| it.partitions.len())),
        Err(error) => match error.code() {
            Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION | ErrorCode::INVALID_TOPIC_EXCEPTION) => {
                Ok(None)
            }
            _ => Err(failed(error).into()),
        },
    }
}

/// The offset of the letter in `letters` that a moved record stands for.
pub(super) fn letter_of(record: &Record, letters: &TopicPartition) -> Option<i64> {
    let (at, offset) = header(record, REDRIVEN_FROM)?.rsplit_once('@')?;
    offset.parse().ok().filter(|_| at == letters.to_string())
}

fn is_about_letter(header: &Header) -> bool {
    header.key.starts_with(ERRORS.as_bytes())
}

fn field<T: FromStr>(letter: &Record, name: &str) -> Option<T> {
    header(letter, &format!("{ERRORS}{name}"))?.parse().ok()
}

/// The broker adds its headers behind those of the record, so the last one counts.
fn header<'a>(record: &'a Record, key: &str) -> Option<&'a str> {
    let header = record.headers.iter().rfind(|it| it.key == key)?;
    std::str::from_utf8(header.value.as_ref()?).ok()
}

/// Reads the first records of `offsets`, which must exist. Returns them, and the offset to go on from.
pub(super) async fn read_some(
    admin: &mut Admin<TokioEnv>,
    at: &TopicPartition,
    offsets: Range<i64>,
    isolation: Isolation,
) -> Result<(Vec<Record>, i64)> {
    let mut backoff = client::cluster::Backoff::new(admin.cluster().deadline());
    loop {
        let read = fetch(admin, at, offsets.clone(), isolation).await;
        if let (records, Some(next)) = read.map_err(|it| it.failure(at))? {
            return Ok((records, next));
        }
        // The high watermark of a new leader can be behind. Taking that for the end would skip records.
        let late = client::Error::server(ErrorCode::OFFSET_NOT_AVAILABLE);
        let paused = admin.cluster().pause(&mut backoff, late).await;
        paused.map_err(|error| Unread::Client(error).failure(at))?;
    }
}

enum Unread {
    Client(client::Error),
    Batch(records::BatchError),
}

impl Unread {
    fn failure(self, at: &TopicPartition) -> Failure {
        match self {
            Unread::Client(error) => Failure::client(&format!("reading {at}"), &error),
            Unread::Batch(error) => Failure::new(Exit::Failed, format!("reading {at}: {error}")),
        }
    }
}

/// The records of one fetch, and the offset after them. That is `None` at the end of the log.
async fn fetch(
    admin: &mut Admin<TokioEnv>,
    at: &TopicPartition,
    offsets: Range<i64>,
    isolation: Isolation,
) -> Result<(Vec<Record>, Option<i64>), Unread> {
    let cluster = admin.cluster();
    let deadline = cluster.deadline();
    let peeked = cluster.peek(at, Offset(offsets.start), isolation, FETCH_BYTES, deadline);
    let peeked = peeked.await.map_err(Unread::Client)?;
    let (mut records, mut next, mut bytes) = (Vec::new(), peeked.next, 0);
    let batch_bytes_max = ConsumerOptions::default().decompressed_bytes_max;
    for batch in &peeked.batches {
        if bytes > DECOMPRESSED_BYTES_MAX {
            next = Some(batch.header().base_offset);
            break;
        }
        let body = batch.body(batch_bytes_max).map_err(Unread::Batch)?;
        bytes += body.len();
        for record in records::RecordIter::new(*batch.header(), body).map_err(Unread::Batch)? {
            let record = record.map_err(Unread::Batch)?;
            if offsets.contains(&record.offset.0) {
                records.push(record);
            }
        }
    }
    Ok((records, next.map(|it| it.0.min(offsets.end))))
}
