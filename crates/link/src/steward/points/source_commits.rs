//! Reads the offsets that transactions have committed at the source, from its `__consumer_offsets`.
//!
//! OffsetFetch tells the latest offsets of a group, but not to which transaction they belong.

use std::collections::{BTreeMap, VecDeque};

use metadata::links::ItemKind;
use metadata::names::OFFSETS_TOPIC;
use protocol::record::{decode_key, decode_value};
use protocol::{OffsetCommitKey, OffsetCommitValue, Str};
use records::{Batch, Batches, Record, TransactionResult};
use types::{ErrorCode, Mono, Offset, ProducerId, TopicPartition};

use super::View;
use super::settle::{Log, Marker};
use crate::copy::commits::outcome;
use crate::source::{self, Client};
use crate::steward::offsets::find;

const READ_BYTES: i32 = 1 << 20;
const DECOMPRESSED_BYTES_MAX: usize = 64 << 20;
/// How long one round reads a partition.
const READ_MS: i64 = 1_000;
/// A failover gives offsets only to held groups. So the results of a new group wait until it is held, but no longer than
/// this, because a group with the name of one of this cluster never is.
const HOLD_MS: i64 = 15_000;
/// Of a longer backlog, the oldest commits count as settled without a look.
const ENTRIES_MAX: usize = 100_000;

/// A group and a partition.
type Key = (Str, TopicPartition);
/// `None` for an offset whose last commit was not part of a transaction.
pub(super) type Changes = BTreeMap<Key, Option<(Offset, Str)>>;

/// A commit, at the offset where it takes effect.
struct Entry {
    offset: i64,
    first_record: i64,
    /// The producer and the time of its marker, if it has one.
    marker: Option<((i64, i16), i64)>,
    changes: Changes,
    read_at: Mono,
}

pub(super) struct Reader {
    at: client::TopicPartition,
    next: i64,
    /// The transactions without a marker yet, each with its first offset.
    open: BTreeMap<ProducerId, (i64, Changes)>,
    entries: VecDeque<Entry>,
    /// What has left `entries`, and is not in the stored point yet.
    settled: Changes,
    is_behind: bool,
}

impl Reader {
    pub fn new(index: i32, position: Offset) -> Reader {
        Reader {
            at: client::TopicPartition::new(OFFSETS_TOPIC, index),
            next: position.0,
            open: BTreeMap::new(),
            entries: VecDeque::new(),
            settled: Changes::new(),
            is_behind: false,
        }
    }

    pub fn next(&self) -> i64 {
        self.next
    }

    pub fn has_more(&self) -> bool {
        self.is_behind || self.entries.iter().any(|it| it.marker.is_some())
    }

    /// Reads what the source has. Returns whether it has got to the end.
    pub async fn read(&mut self, view: View<'_>, client: &mut Client) -> client::Result<bool> {
        let site = view.site;
        let began = site.now();
        while site.ms_since(began) < READ_MS {
            let before = self.next;
            let bytes = match source::read(client, &self.at, Offset(before), READ_BYTES).await {
                Err(error) if error.code() == Some(ErrorCode::OFFSET_OUT_OF_RANGE) => {
                    *self = Reader::new(self.at.partition, source::start(client, &self.at).await?);
                    continue;
                }
                read => read?,
            };
            let is_short = bytes.len() < READ_BYTES as usize / 16;
            for batch in Batches::new(bytes)
                .map_while(Result::ok)
                .filter(|it| it.header().next_offset().0 > before)
            {
                self.take(&batch, view);
            }
            // A busy log always has a little more.
            if self.next == before || is_short && site.ms_since(began) > READ_MS / 10 {
                self.is_behind = false;
                return Ok(true);
            }
        }
        self.is_behind = true;
        Ok(false)
    }

    fn take(&mut self, batch: &Batch, view: View<'_>) {
        let read_at = view.site.now();
        let header = batch.header();
        let (offset, id) = (header.base_offset.0, header.producer_id);
        self.next = header.next_offset().0;
        if let Some(result) = outcome(batch) {
            if let Some((first_record, changes)) = self
                .open
                .remove(&id)
                .filter(|_| result == TransactionResult::Commit)
            {
                let marker = Some(((id.0, header.producer_epoch.0), header.max_timestamp.0));
                self.entries.push_back(Entry {
                    read_at,
                    offset,
                    first_record,
                    marker,
                    changes,
                });
            }
        } else if !header.attributes.is_control() {
            let records = batch
                .records(DECOMPRESSED_BYTES_MAX)
                .into_iter()
                .flatten()
                .flatten();
            let mut changes = Changes::from_iter(records.filter_map(|it| change(it, view)));
            if changes.is_empty() {
                return;
            }
            if header.attributes.is_transactional() {
                self.open
                    .entry(id)
                    .or_insert((offset, Changes::new()))
                    .1
                    .extend(changes);
            } else {
                changes.values_mut().for_each(|it| *it = None);
                self.entries.push_back(Entry {
                    read_at,
                    offset,
                    first_record: offset,
                    marker: None,
                    changes,
                });
            }
        }
        if self.entries.len() > ENTRIES_MAX {
            self.settled.extend(
                self.entries
                    .pop_front()
                    .into_iter()
                    .flat_map(|it| it.changes),
            );
        }
    }

    /// The commits of transactions from `from` on.
    pub fn log(&self, view: View<'_>, from: i64) -> Log {
        let is_new =
            |((group, _), _): (&Key, _)| view.image.links().item(ItemKind::Group, group).is_none();
        let markers = self
            .entries
            .iter()
            .filter(|it| it.offset >= from)
            .filter_map(|entry| {
                let (producer, timestamp_ms) = entry.marker?;
                let reads = entry
                    .changes
                    .iter()
                    .filter_map(|((_, id), it)| Some((*id, it.as_ref()?.0.0)));
                Some(Marker {
                    producer,
                    timestamp_ms,
                    offset: entry.offset,
                    first_record: entry.first_record,
                    reads: reads.collect(),
                    must_wait: view.site.ms_since(entry.read_at) < HOLD_MS
                        && entry.changes.iter().any(is_new),
                })
            });
        Log {
            end: self.next,
            markers: markers.collect(),
        }
    }

    /// The producers that have committed offsets before `end`, and whose markers have not come.
    pub fn open_before(&self, end: i64) -> impl Iterator<Item = i64> {
        self.open
            .iter()
            .filter(move |(_, (first, _))| *first < end)
            .map(|(id, _)| id.0)
    }

    /// Returns where a new reader must start, and what the commits before `cut` have changed.
    pub fn settle(&mut self, cut: i64) -> (i64, Changes) {
        while let Some(entry) = self.entries.pop_front_if(|it| it.offset < cut) {
            self.settled.extend(entry.changes);
        }
        let firsts = self
            .entries
            .iter()
            .map(|it| it.first_record)
            .chain(self.open.values().map(|it| it.0));
        (
            firsts.fold(self.next, i64::min),
            std::mem::take(&mut self.settled),
        )
    }
}

/// What a record says about an offset in a copy.
fn change(record: Record, view: View<'_>) -> Option<(Key, Option<(Offset, Str)>)> {
    let View {
        image,
        link,
        groups,
        ..
    } = view;
    let key: OffsetCommitKey = decode_key(record.key?).ok()?;
    let (id, linked) = find(
        image,
        &client::TopicPartition::new(key.topic, key.partition),
    )?;
    let value = record
        .value
        .and_then(|it| decode_value::<OffsetCommitValue>(it).ok());
    let value = value.filter(|it| {
        it.offset >= 0 && (it.topic_id.is_zero() || it.topic_id == linked.topic.source_id)
    });
    let offset = value.map(|it| (Offset(it.offset), it.metadata.detached()));
    let is_followed =
        groups.has(&key.group) || image.links().has_item(link.id, ItemKind::Group, &key.group);
    (linked.topic.link == link.id && is_followed).then(|| ((key.group.detached(), id), offset))
}
