//! The trailer of a shared object follows its batches, and has what a restore needs: whose batches these are, and a
//! *receipt* for earlier ones. The last four bytes of the object are the size of the trailer.
//!
//! Pointers name only blocks, so a node never reads a trailer. An object of an older version has none.

use bytes::{BufMut, Bytes};
use metadata::bucket::Head;
use protocol::{MetadataRecord, Str};
use records::crc32c;
use types::{LeaderEpoch, NextOffset, Offset, TopicPartition};

use super::{Cursor, begin, last_part, put_bytes, put_list, put_partition};

const MAGIC: &[u8; 4] = b"OTST";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Trailer {
    /// All objects of one process have it.
    pub writer: u64,
    /// The process passes its objects to the shards in the order of their numbers.
    pub number: u64,
    /// The nonce and the end of the newest heartbeat in the writer's metadata. They name its history.
    pub heartbeat: Option<(u64, NextOffset)>,
    /// Together they are all batches of the object, in order.
    pub runs: Vec<Run>,
    pub receipt: Receipt,
}

/// The batches of one partition in a shared object. Their leader has not checked them yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Run {
    pub partition: TopicPartition,
    /// The metadata of a restore can be older than the topic.
    pub topic: Str,
    pub leader_epoch: LeaderEpoch,
    pub bytes: u32,
}

/// What has happened in the logs of a node since its last receipt.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Receipt {
    /// The shards had got the writer's objects up to this number.
    pub passed: u64,
    pub entries: Vec<Entry>,
}

/// The part of a receipt about one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub partition: TopicPartition,
    /// `None` if the writer does not lead the partition.
    pub leader_epoch: Option<LeaderEpoch>,
    pub log_end: NextOffset,
    /// Whether each batch of the passed objects is either before `log_end`, or refused.
    pub is_decided: bool,
    /// The committed head, if it has changed.
    pub head: Option<Head>,
    /// The first offset that clients can read.
    pub start: Offset,
    pub from: Offset,
    /// The committed log from `from` on, as it is: pointers, markers, and batches that went through the disks.
    pub batches: Bytes,
}

impl Trailer {
    /// With its size.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let (mut out, (nonce, end)) = (begin(MAGIC), self.heartbeat.unwrap_or((0, NextOffset(-1))));
        out.put_u64(self.writer);
        out.put_u64(self.number);
        out.put_u64(nonce);
        out.put_i64(end.0);
        put_list(&mut out, &self.runs, |run, out| {
            put_partition(out, run.partition);
            put_bytes(out, run.topic.as_bytes());
            out.put_i32(run.leader_epoch.0);
            out.put_u32(run.bytes);
        });
        out.put_u64(self.receipt.passed);
        put_list(&mut out, &self.receipt.entries, Entry::put);
        out.put_u32(crc32c(&out));
        out.put_u32(out.len() as u32);
        out
    }

    /// `tail` is the end of an object. `None` if it has no whole trailer.
    #[must_use]
    pub fn decode(tail: &Bytes) -> Option<Trailer> {
        let mut cursor = Cursor::begin_checked(&last_part(tail)?.1, MAGIC)?;
        let trailer = Trailer {
            writer: cursor.u64()?,
            number: cursor.u64()?,
            heartbeat: Some((cursor.u64()?, NextOffset(cursor.i64()?))).filter(|it| it.1.0 >= 0),
            runs: cursor.list(|it| {
                Some(Run {
                    partition: it.partition()?,
                    topic: it.text()?,
                    leader_epoch: LeaderEpoch(it.i32()?),
                    bytes: it.u32()?,
                })
            })?,
            receipt: Receipt {
                passed: cursor.u64()?,
                entries: cursor.list(Entry::get)?,
            },
        };
        cursor.finish(trailer)
    }
}

impl Entry {
    fn put(&self, out: &mut Vec<u8>) {
        let encode = |head: Head| MetadataRecord::from(head.to_record(self.partition)).encode(0);
        let head = (self.head).map(|it| encode(it).expect("the record has only numbers"));
        put_partition(out, self.partition);
        out.put_i32(self.leader_epoch.unwrap_or(LeaderEpoch::NONE).0);
        out.put_i64(self.log_end.0);
        out.put_u8(self.is_decided.into());
        put_bytes(out, &head.unwrap_or_default());
        out.put_i64(self.start.0);
        out.put_i64(self.from.0);
        put_bytes(out, &self.batches);
    }

    fn get(cursor: &mut Cursor) -> Option<Entry> {
        let head = |bytes: Bytes| match bytes.is_empty() {
            true => Some(None),
            false => match MetadataRecord::decode(bytes).ok()? {
                MetadataRecord::OttlaHeadRecord(it) => Some(Some(Head::from_record(&it))),
                _ => None,
            },
        };
        Some(Entry {
            partition: cursor.partition()?,
            leader_epoch: Some(LeaderEpoch(cursor.i32()?)).filter(|it| *it != LeaderEpoch::NONE),
            log_end: NextOffset(cursor.i64()?),
            is_decided: cursor.array()? == [1],
            head: head(cursor.bytes()?)?,
            start: Offset(cursor.i64()?),
            from: Offset(cursor.i64()?),
            batches: cursor.bytes()?,
        })
    }
}
