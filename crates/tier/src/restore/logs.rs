//! The logs with which a restored node starts: the tail of each partition, and then a gap.
//!
//! **The old cluster can have used any offset in the gap,** for records that the bucket lacks. So no new record gets
//! one, and a consumer that had read those records skips no new one. Batches without records cover the gap.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use env::objects::WHOLE;
use futures_util::{StreamExt, TryStreamExt, stream};
use metadata::links::FAILOVER_GAP;
use metadata::names::SCHEMAS_TOPIC;
use metadata::{Image, PartitionRegistration};
use partition::ProducerRow;
use records::pointer::Pointer;
use records::{Batch, Batches};
use types::{NextOffset, Offset, TopicPartition};

use super::tails::{Found, Reach, Tail, Tails};
use super::unproven::{Sequences, Unproven};
use crate::format::trailer::Trailer;
use crate::format::{Manifest, filler};
use crate::key::{self, Key, ObjectKey, SnapshotKey};
use crate::{Bucket, Part, TierError, copies, offsets};

/// A restore skips so many offsets after the last one that it knows.
pub const GAP: i64 = FAILOVER_GAP;
/// The widest batch without records. The index of a segment has 31 bits for its offsets.
const WIDTH_MAX: i64 = 1 << 30;

const READS_AT_ONCE: usize = 32;
/// The first read of a trailer takes so much of its object.
const TRAILER_BYTES: u64 = 16 << 10;
/// The memory for the blocks of shared objects.
const BLOCKS_BYTES_MAX: usize = 256 << 20;

/// What the bucket has beside the chunks.
pub struct Logs<'a> {
    bucket: &'a Bucket,
    tails: Tails,
    /// The log of the registry's topic, if the bucket has a copy.
    schemas: Option<(TopicPartition, Bytes)>,
    /// The lowest offset for a new record by the reported ends, and that for a partition without such a report.
    reported: (BTreeMap<TopicPartition, NextOffset>, NextOffset),
    /// The last ones that were read. Neighbouring partitions share them.
    blocks: BTreeMap<Part, Result<Bytes, TierError>>,
    sequences: BTreeMap<TopicPartition, Sequences>,
}

/// What [`Logs::read`] finds, in the order of the log.
pub enum Item {
    /// It comes first, with the producers that the chunks before this offset know.
    Start(Offset, Vec<ProducerRow>),
    Batch(Batch),
    /// It is not in the log.
    Unproven(Unproven),
    /// These records are in no log, because their object is missing or damaged.
    Lost(Range<Offset>, TierError),
}

impl<'a> Logs<'a> {
    /// `image` is the content of `snapshot`. It gets the newer heads of the receipts.
    ///
    /// # Errors
    /// The store fails.
    pub async fn find(
        bucket: &'a Bucket,
        snapshot: SnapshotKey,
        image: &mut Image,
        reach: Reach,
    ) -> Result<Logs<'a>, TierError> {
        let found = shared_objects(bucket, snapshot, Tails::stamp_min(image)).await?;
        let tails = Tails::of(snapshot, image, &found, reach);
        for (partition, tail) in &tails.partitions {
            let applied = image.apply(&tail.head.to_record(*partition).into());
            applied.expect("the partition has a head");
        }
        let (mut reported, mut gaps) = (BTreeMap::new(), 0);
        // Each later space has begun with a gap, even if its nodes have never reported an end.
        let spaces = Vec::from_iter(image.spaces().into_iter().flat_map(|it| it.all()));
        for space in spaces.into_iter().rev() {
            gaps += GAP;
            for (partition, end) in offsets::ends(bucket, space).await? {
                let next = reported.entry(partition).or_insert(end);
                *next = NextOffset(end.0.saturating_add(gaps)).max(*next);
            }
        }
        let registry = image.topic(SCHEMAS_TOPIC).map(|it| it.id_of(0));
        Ok(Logs {
            bucket,
            tails,
            schemas: registry.zip(copies::schemas(bucket, image).await?),
            reported: (reported, NextOffset(gaps)),
            blocks: BTreeMap::new(),
            sequences: BTreeMap::new(),
        })
    }

    /// The log of the registry's topic, if the bucket has a copy.
    #[must_use]
    pub fn schemas(&self) -> Option<&Bytes> {
        self.schemas.as_ref().map(|it| &it.1)
    }

    /// Passes the log of a partition to `take`. `registration` is that of the new cluster.
    ///
    /// # Errors
    /// The store or `take` fails.
    pub async fn read<E: From<TierError>>(
        &mut self,
        partition: TopicPartition,
        registration: &PartitionRegistration,
        mut take: impl FnMut(Item) -> Result<(), E>,
    ) -> Result<(), E> {
        let tail = self.tail_of(partition);
        let first =
            (tail.batches.first()).map_or(tail.end.position(), |it| it.header().base_offset);
        // A log that began after its chunks would lack the offsets that compaction has left between them.
        let first = match tail.head.has_records() {
            true => tail.head.end.position(),
            false => first,
        };
        let producers = self.producers(partition, &tail).await?;
        let sequences = Sequences::of(&producers, &tail.batches);
        self.sequences.insert(partition, sequences);
        take(Item::Start(first, producers))?;
        let mut rest = &tail.batches[..];
        while !rest.is_empty() {
            let count = self.download(rest).await?;
            for logged in rest.split_off(..count).unwrap_or_default() {
                let header = logged.header();
                let offsets = header.base_offset..header.next_offset().position();
                match self.resolve(logged) {
                    Ok(batch) if !tail.is_open(&batch) => {
                        take(Item::Batch(batch))?;
                        continue;
                    }
                    Ok(batch) => take(Item::Unproven(Unproven::at_its_offset(batch)))?,
                    Err(error) => take(Item::Lost(offsets.clone(), error))?,
                }
                take(Item::Batch(filler(offsets, header.leader_epoch)))?;
            }
        }
        for batch in tail.beyond {
            take(Item::Unproven(Unproven::at_its_offset(batch)))?;
        }
        // A link goes on where its copy ends, and gives each record its offset at the source.
        if registration.copy().is_some() {
            return Ok(());
        }
        let next = NextOffset(tail.end.0.saturating_add(GAP)).max(self.reported.1);
        let next = (self.reported.0.get(&partition)).map_or(next, |it| next.max(*it));
        let (from, to) = (tail.end.position(), next.position());
        let gap = match to.0 - from.0 {
            ..=WIDTH_MAX => [from..to, to..to],
            _ => [from..from.plus(1), to.plus(-1)..to],
        };
        (gap.into_iter().filter(|it| !it.is_empty()))
            .try_for_each(|it| take(Item::Batch(filler(it, registration.leader_epoch))))
    }

    /// Passes the uploaded batches to `take` that may have been acknowledged, and are in no log. Call it after
    /// [`Logs::read`] for all partitions. The name is `None` for an object without a trailer.
    ///
    /// # Errors
    /// The store or `take` fails.
    pub async fn read_undecided<E: From<TierError>>(
        &mut self,
        mut take: impl FnMut(Option<(&str, TopicPartition)>, Unproven) -> Result<(), E>,
    ) -> Result<(), E> {
        let bucket = self.bucket;
        let mut reads = stream::iter(std::mem::take(&mut self.tails.undecided))
            .map(|it| async move {
                let key = ObjectKey::shared(it.object).to_string();
                let read = bucket.read_checked(key, it.range.clone(), Some).await;
                Ok::<_, TierError>((it, unless_broken(read)?.unwrap_or_default()))
            })
            .buffered(READS_AT_ONCE);
        while let Some((undecided, bytes)) = reads.try_next().await? {
            let owner = (undecided.owner.as_ref()).map(|(name, id)| (&**name, *id));
            let mut position = undecided.range.start;
            for batch in Batches::new(bytes).map_while(Result::ok) {
                let is_placed = self.tails.has_placed(undecided.object, position);
                position += batch.bytes().len() as u64;
                let mut is_new = |id| self.sequences.entry(id).or_default().add(batch.header());
                if !is_placed && owner.is_none_or(|(_, id)| is_new(id)) {
                    take(owner, Unproven::without_offset(batch))?;
                }
            }
        }
        Ok(())
    }

    /// The copy of the registry's log is its tail, unless the receipts go further.
    fn tail_of(&mut self, partition: TopicPartition) -> Tail {
        let tail = self.tails.partitions.remove(&partition);
        let tail = tail.unwrap_or_else(Tail::of_local_topic);
        match &self.schemas {
            Some((id, log)) if *id == partition => {
                let copy = Tail::of_copy(tail.head, log);
                if copy.end > tail.end { copy } else { tail }
            }
            _ => tail,
        }
    }

    async fn producers(
        &self,
        partition: TopicPartition,
        tail: &Tail,
    ) -> Result<Vec<ProducerRow>, TierError> {
        let Some(index) = tail.head.manifest else {
            return Ok(Vec::new());
        };
        let read = (self.bucket).read(Part::manifest(partition, index), Manifest::decode);
        Ok(unless_broken(read.await)?.unwrap_or_default().producers)
    }

    /// Gets the blocks for as many of `batches` as fit into memory, and returns their number.
    async fn download(&mut self, batches: &[Batch]) -> Result<usize, TierError> {
        let (mut parts, mut bytes) = (BTreeSet::new(), 0);
        let fits = |batch: &&Batch| {
            let has_room = bytes < BLOCKS_BYTES_MAX;
            if let Some(pointer) = Pointer::decode(batch.bytes()).filter(|_| has_room) {
                let part = Part::shared(&pointer.location);
                bytes += usize::from(parts.insert(part)) * part.bytes();
            }
            has_room
        };
        let count = batches.iter().take_while(fits).count();
        self.blocks.retain(|part, _| parts.remove(part));
        let bucket = self.bucket;
        let mut reads = stream::iter(parts)
            .map(|part| async move { (part, bucket.read(part, Some).await) })
            .buffered(READS_AT_ONCE);
        while let Some((part, read)) = reads.next().await {
            match read {
                Err(error @ TierError::Store(_)) => return Err(error),
                read => drop(self.blocks.insert(part, read)),
            }
        }
        Ok(count)
    }

    /// The batch of a pointer whose block is here.
    fn resolve(&self, logged: &Batch) -> Result<Batch, TierError> {
        let Some(pointer) = Pointer::decode(logged.bytes()) else {
            return Ok(logged.clone());
        };
        let part = Part::shared(&pointer.location);
        let pieces = pointer.resolve(&self.blocks[&part].clone()?);
        let bytes = pieces.map(|(header, records)| [&header[..], &records[..]].concat());
        (bytes.and_then(|it| Batch::parse(&it.into()).ok())).ok_or_else(|| TierError::Broken {
            key: part.key.to_string(),
            why: "lacks a batch that a pointer names",
        })
    }
}

/// Those of the snapshot's space from `stamp_min` on, without probes.
async fn shared_objects(
    bucket: &Bucket,
    snapshot: SnapshotKey,
    stamp_min: i64,
) -> Result<Vec<Found>, TierError> {
    let select = |key, bytes| match key {
        Key::Shared(id) if id.stamp >= stamp_min => Some((id, bytes)),
        _ => None,
    };
    let listed = bucket.list(&key::shared_of(snapshot.space), select).await?;
    let read = |(id, bytes): (_, u64)| async move {
        let key = ObjectKey::shared(id).to_string();
        let end = |count: u64| {
            let range = if count < bytes {
                bytes - count..bytes
            } else {
                WHOLE
            };
            bucket.read_checked(key.clone(), range, Some)
        };
        // A sweep can have deleted it since the listing.
        let Some(mut tail) = unless_broken(end(TRAILER_BYTES).await)? else {
            return Ok(None);
        };
        let size = (tail.last_chunk()).map_or(0, |it| u64::from(u32::from_be_bytes(*it)) + 4);
        if (tail.len() as u64 + 1..=bytes).contains(&size) {
            tail = unless_broken(end(size).await)?.unwrap_or_default();
        }
        // The trailer would keep the batches before it in memory.
        let own = &tail[tail.len().saturating_sub(size as usize)..];
        let trailer = Trailer::decode(&Bytes::copy_from_slice(own));
        Ok::<_, TierError>((tail != key.as_bytes()).then_some(Found { id, bytes, trailer }))
    };
    let reads = stream::iter(listed).map(read).buffered(READS_AT_ONCE);
    let found: Vec<_> = reads.try_collect().await?;
    Ok(found.into_iter().flatten().collect())
}

/// An archived object is an error, because an operator can bring it back.
fn unless_broken<T>(read: Result<T, TierError>) -> Result<Option<T>, TierError> {
    match read {
        Err(error @ TierError::Broken { .. }) if !error.is_archived() => Ok(None),
        read => read.map(Some),
    }
}
