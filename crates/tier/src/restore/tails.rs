//! Puts the *tail* of each partition together from the receipts: its committed log after the chunks. It does no I/O.
//!
//! A batch is uploaded before its leader checks it, so a shared object also has retries and refused batches. Only a
//! receipt proves that a batch is committed, and at which offset. **Each uploaded batch is thus in a tail or a chunk,
//! or provably in no log, or unproven.** It is provably in no log if
//!
//! * its writer has reported the end of the log after the batch was checked, and the tail reaches that end; or
//! * the log has a later batch of the same idempotent producer.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use metadata::Image;
use metadata::bucket::{Head, NO_HEAD, ObjectId};
use partition::Control;
use protocol::Str;
use records::pointer::Pointer;
use records::{Batch, Batches};
use storage::format::batch_meta;
use types::{NextOffset, Offset, ProducerId, TopicPartition};

use crate::Part;
use crate::format::trailer::{Entry, Trailer};
use crate::key::SnapshotKey;

/// A shared object.
#[derive(Clone, Debug)]
pub struct Found {
    pub id: ObjectId,
    pub bytes: u64,
    /// `None` if an older version has written it, or it is damaged.
    pub trailer: Option<Trailer>,
}

/// How far a restore goes beyond its snapshot of the metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// It takes all that the bucket has.
    Newest,
    /// An operator wants that state back. It takes the records up to the next snapshot, and no later deletion.
    Snapshot,
}

#[derive(Debug, Default)]
pub struct Tails {
    /// Each partition with a head has one.
    pub partitions: BTreeMap<TopicPartition, Tail>,
    /// For each partition in the order of their arrival.
    pub undecided: Vec<Undecided>,
    /// The batches that are in a tail or a chunk, by their objects and their positions there.
    placed: BTreeSet<(ObjectId, u64)>,
}

#[derive(Clone, Debug)]
pub struct Tail {
    /// It can be newer than that of the snapshot.
    pub head: Head,
    /// The log from the end of the head to `end`.
    pub batches: Vec<Batch>,
    pub end: NextOffset,
    /// The transactions without a marker, each with its first offset.
    pub open: BTreeMap<ProducerId, Offset>,
    /// Batches that went through the disks, and whose receipts follow a missing one.
    pub beyond: Vec<Batch>,
}

/// Uploaded batches for which the bucket lacks the decision of their leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Undecided {
    pub object: ObjectId,
    pub range: Range<u64>,
    /// `None` in an object without a trailer.
    pub owner: Option<(Str, TopicPartition)>,
}

impl Tails {
    /// `image` is the content of `snapshot`, and `found` are the shared objects of its space from
    /// [`Tails::stamp_min`] on.
    #[must_use]
    pub fn of(snapshot: SnapshotKey, image: &Image, found: &[Found], reach: Reach) -> Tails {
        let custody = image.custody();
        // A copy of the disks can have written to the same space. A snapshot is older than its own heartbeat.
        let is_of_history = |trailer: &Trailer| {
            trailer.heartbeat.is_none_or(|(nonce, end)| {
                custody.knows(nonce, end)
                    || (nonce == snapshot.nonce && (end <= snapshot.end || reach == Reach::Newest))
            })
        };
        let mut entries = BTreeMap::<_, Vec<_>>::new();
        let trailers = found.iter().filter_map(|it| it.trailer.as_ref());
        for trailer in trailers.filter(|it| is_of_history(it)) {
            for entry in &trailer.receipt.entries {
                (entries.entry(entry.partition).or_default()).push((trailer, entry));
            }
        }
        let (mut tails, mut decided) = (Tails::default(), BTreeMap::new());
        for (partition, head) in image.heads() {
            let entries = entries.remove(&partition).unwrap_or_default();
            let tail = Tail::of(*head, entries.iter().map(|it| it.1).collect(), reach);
            for (trailer, entry) in entries {
                tails.placed.extend(placed_before(entry, tail.end));
                if entry.is_decided && entry.log_end <= tail.end {
                    let number = decided.entry((trailer.writer, partition)).or_insert(0);
                    *number = trailer.receipt.passed.max(*number);
                }
            }
            tails.partitions.insert(partition, tail);
        }
        let wanted = found
            .iter()
            .filter(|it| reach == Reach::Newest || it.trailer.as_ref().is_none_or(&is_of_history));
        tails.undecided = undecided(image, wanted, &decided);
        tails
    }

    /// Objects with a lower stamp have nothing that the chunks of `image` lack.
    #[must_use]
    pub fn stamp_min(image: &Image) -> i64 {
        (image.spaces()).map_or(0, |it| it.lowest_floor(image.heads().map(|it| it.1)))
    }

    /// Whether the batch at this position of an object is in a tail or a chunk.
    #[must_use]
    pub fn has_placed(&self, object: ObjectId, position: u64) -> bool {
        self.placed.contains(&(object, position))
    }
}

impl Tail {
    fn after(head: Head) -> Tail {
        Tail {
            head,
            batches: Vec::new(),
            end: head.settled_end().end_before(),
            open: BTreeMap::new(),
            beyond: Vec::new(),
        }
    }

    pub(super) fn of_local_topic() -> Tail {
        Tail::after(Head::empty(NO_HEAD))
    }

    /// `log` is a copy of all that the partition has, also in its chunks.
    pub(super) fn of_copy(head: Head, log: &Bytes) -> Tail {
        let mut tail = Tail::after(head);
        for batch in Batches::new(log.clone()).map_while(Result::ok) {
            if batch.header().next_offset() > tail.end {
                tail.add(tail.end.position(), batch);
            }
        }
        tail
    }

    fn of(mut head: Head, mut entries: Vec<&Entry>, reach: Reach) -> Tail {
        entries.retain(|it| it.leader_epoch.is_some());
        entries.sort_by_key(|it| (it.leader_epoch, it.log_end, it.from));
        if reach == Reach::Newest {
            let heads = entries.iter().filter_map(|it| it.head);
            let newest = heads.max_by_key(|it| (it.version, it.start));
            head = newest
                .filter(|it| it.version > head.version)
                .unwrap_or(head);
            head.start = entries.iter().map(|it| it.start).fold(head.start, Ord::max);
        }
        // By their ends, and each with the end of the batch before. Compaction can have left gaps.
        let mut log = BTreeMap::<NextOffset, (Offset, Batch)>::new();
        for entry in entries {
            // After an unclean election, the new leader's log wins.
            log.split_off(&NextOffset(entry.log_end.0.saturating_add(1)));
            let mut from = entry.from;
            for batch in batches_of(entry) {
                let end = batch.header().next_offset();
                while let Some((&other, _)) =
                    (log.range(from.next()..).next()).filter(|(_, (start, _))| start.is_before(end))
                {
                    log.remove(&other);
                }
                log.insert(end, (from, batch));
                from = end.position();
            }
        }
        let mut tail = Tail::after(head);
        for (from, batch) in log.split_off(&head.settled_end().next()).into_values() {
            tail.add(from, batch);
        }
        tail
    }

    fn add(&mut self, from: Offset, batch: Batch) {
        let header = *batch.header();
        let epoch =
            (self.batches.last()).map_or(self.head.last_epoch, |it| it.header().leader_epoch);
        // Only the first batch can begin among deleted records.
        let overlaps = header.base_offset.is_before(self.end)
            && (self.head.has_records() || !self.batches.is_empty());
        if from > self.end.position() || overlaps || header.leader_epoch < epoch {
            if !header.attributes.is_pointer() && !header.attributes.is_control() {
                self.beyond.push(batch);
            }
            return;
        }
        match batch_meta::of_batch(&header, batch.bytes()).control {
            Some(Control::EndTransaction { .. }) => drop(self.open.remove(&header.producer_id)),
            None if header.attributes.is_transactional() => {
                (self.open.entry(header.producer_id)).or_insert(header.base_offset);
            }
            _ => {}
        }
        self.end = header.next_offset();
        self.batches.push(batch);
    }

    /// Whether one of its batches belongs to a transaction without a marker.
    #[must_use]
    pub fn is_open(&self, batch: &Batch) -> bool {
        let header = batch.header();
        (self.open.get(&header.producer_id)).is_some_and(|first| *first <= header.base_offset)
    }
}

fn batches_of(entry: &Entry) -> impl Iterator<Item = Batch> {
    Batches::new(entry.batches.clone()).map_while(Result::ok)
}

fn placed_before(entry: &Entry, end: NextOffset) -> impl Iterator<Item = (ObjectId, u64)> {
    let pointers = batches_of(entry).filter_map(|it| Pointer::decode(it.bytes()));
    (pointers.filter(move |it| it.header.next_offset() <= end)).map(
        |Pointer { location, .. }| {
            let position = u64::from(location.block_position) + u64::from(location.position);
            (Part::shared(&location).key.id, position)
        },
    )
}

/// `decided` has for each writer and partition the number of the last object whose batches are all accounted for.
fn undecided<'a>(
    image: &Image,
    found: impl Iterator<Item = &'a Found>,
    decided: &BTreeMap<(u64, TopicPartition), u64>,
) -> Vec<Undecided> {
    let (mut all, last_version) = (Vec::new(), image.spaces().map_or(0, |it| it.last_version));
    for found in found {
        let object = found.id;
        let Some(trailer) = &found.trailer else {
            let (range, owner) = (0..found.bytes, None);
            let order = (None, 0, object.stamp.cast_unsigned());
            all.push((
                order,
                Undecided {
                    object,
                    range,
                    owner,
                },
            ));
            continue;
        };
        let mut position = 0;
        for run in &trailer.runs {
            let range = position..position + u64::from(run.bytes);
            position = range.end;
            // Without a floor, the topic is deleted or its pointers are merged, unless the object is newer than
            // the metadata.
            let floor = image.head(run.partition).and_then(Head::open_floor);
            let stamp_min = floor.map_or(last_version + 1, |it| it.stamp);
            let is_decided = decided.get(&(trailer.writer, run.partition)) >= Some(&trailer.number);
            if object.stamp >= stamp_min && !is_decided {
                let owner = Some((run.topic.clone(), run.partition));
                let order = (Some(run.leader_epoch), trailer.writer, trailer.number);
                all.push((
                    order,
                    Undecided {
                        object,
                        range,
                        owner,
                    },
                ));
            }
        }
    }
    all.sort_by_key(|it| it.0);
    all.into_iter().map(|it| it.1).collect()
}
