//! Checks the bucket against the committed metadata and the registers of the partitions (O1 to O8).
//!
//! The checks read the objects directly, so faults of the store do not reach them. That clients get the
//! same records from both tiers follows from the checks of every other topic.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use bytes::Bytes;
use env::Seen;
use metadata::Image;
use metadata::bucket::Head;
use partition::{Control, Marker};
use records::{Batch, Batches};
use tier::Part;
use tier::format::{Extent, Footer, Manifest, Page, snapshot};
use tier::key::{self, Key};
use types::{BrokerId, Offset, TopicPartition};
use world::objects::Bucket;

use super::log::show;
use crate::history::{Inner, METADATA};
use crate::oracles::about;

type Objects = BTreeMap<String, Bytes>;

/// The bucket of a run, and what the checks remember of it.
pub struct Tiers {
    /// The store.
    pub bucket: Bucket,
    /// The chunks whose batches are checked.
    checked: BTreeSet<String>,
    /// Keys that somebody else has written.
    foreign: Vec<String>,
    /// The replicas that know that they are elected.
    elected: BTreeSet<(BrokerId, TopicPartition)>,
    /// Those of them that start anew after the bucket's records, with the producers that they must get.
    restarting: BTreeMap<(BrokerId, TopicPartition), (Offset, Vec<partition::ProducerRow>)>,
}

impl fmt::Debug for Tiers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a bucket")
    }
}

impl Tiers {
    /// Nothing is checked yet.
    #[must_use]
    pub fn new(bucket: Bucket) -> Tiers {
        Tiers {
            bucket,
            checked: BTreeSet::new(),
            foreign: Vec::new(),
            elected: BTreeSet::new(),
            restarting: BTreeMap::new(),
        }
    }

    /// Puts keys into the cluster's own folder that look much like its garbage.
    fn add_foreign_keys(&mut self, image: &Image) {
        if let Some(spaces) = image.spaces().filter(|_| self.foreign.is_empty()) {
            let folder = key::folder_of(spaces.own);
            let names = [
                "notes.txt",
                "topics/0-0/0-0.chunk",
                "snapshots/0-0-0.snapshot",
            ];
            self.foreign = names.map(|name| format!("{folder}{name}")).into();
            (self.foreign.iter()).for_each(|key| self.bucket.insert(key, Bytes::new()));
        }
    }
}

/// The objects that a head names.
struct Named {
    keys: Vec<String>,
    chunks: Vec<Extent>,
    manifest: Manifest,
}

/// The error says which object is missing or cannot be decoded.
fn named(objects: &Objects, at: TopicPartition, head: &Head) -> Result<Named, String> {
    let mut keys = Vec::new();
    let mut get = |part: Part| {
        keys.push(part.key.to_string());
        (objects.get(&part.key.to_string()).cloned())
            .ok_or_else(|| format!("{} is missing", part.key))
    };
    let manifest = match head.manifest {
        Some(index) => {
            Manifest::decode(get(Part::manifest(at, index))?).ok_or("its manifest is damaged")?
        }
        None => Manifest::default(),
    };
    let is_retained = |it: &&Extent| head.start.is_before(it.end);
    let mut chunks = Vec::new();
    for page in manifest.pages.iter().filter(is_retained) {
        let page = Page::decode(get(Part::page(at, page))?).ok_or("a page is damaged")?;
        chunks.extend(page.chunks.iter().filter(is_retained));
    }
    chunks.extend(manifest.chunks.iter().filter(is_retained));
    for chunk in &chunks {
        get(Part::footer(at, chunk))?;
    }
    Ok(Named {
        keys,
        chunks,
        manifest,
    })
}

/// The batches and the footer of a chunk that exists.
fn content(objects: &Objects, at: TopicPartition, chunk: &Extent) -> (Vec<Batch>, Footer) {
    let mut bytes = objects[&Part::footer(at, chunk).key.to_string()].clone();
    let batches = Batches::new(bytes.split_to(bytes.len().min(chunk.bytes as usize)));
    bytes.truncate(chunk.index.bytes as usize);
    (
        batches.map_while(Result::ok).collect(),
        Footer::decode(bytes).unwrap_or_default(),
    )
}

fn newest_snapshot(objects: &Objects, image: &Image) -> Option<Image> {
    let own = image.spaces()?.own;
    let snapshots = objects
        .iter()
        .filter_map(|(key, bytes)| match Key::parse(key)? {
            Key::Snapshot(key) if key.space == own => Some((key, bytes)),
            _ => None,
        });
    snapshot::decode(snapshots.max_by_key(|(key, _)| *key)?.1.clone())
}

impl Inner {
    /// Whether the checks have all committed metadata. With damage they can stay behind.
    fn knows_heads(&mut self) -> bool {
        let committed = self
            .registers
            .get(&METADATA)
            .map_or(0, |it| it.committed_end());
        self.catalog.end() >= committed
            && !self.harmed_metadata().any
            && !self.ledger.has_lost(&METADATA)
    }

    /// Checks an event of a replica.
    pub(crate) fn check_tiered_log(&mut self, node: BrokerId, at: TopicPartition, seen: &Seen) {
        let _about = about::partition(at);
        let Some(head) = self.catalog.image.head(at).copied() else {
            return;
        };
        let is_known = self.knows_heads() && !self.harmed(at).any;
        let Some(tiers) = &mut self.tiers else { return };
        let end = head.start.max(head.end.position());
        match *seen {
            Seen::Assigned { leader, .. } if leader == node => tiers.elected.extend([(node, at)]),
            Seen::Assigned { .. } => tiers.elected.retain(|it| *it != (node, at)),
            Seen::LogStart { log_start, .. } if is_known => {
                self.judge.check("O1", log_start <= end, || {
                    format!(
                        "{} on node {} starts at offset {log_start}, but the bucket has {head:?}",
                        show(at),
                        node.0
                    )
                })
            }
            Seen::Appended {
                base_offset,
                leader_epoch,
                ..
            } if is_known => {
                let registration = self
                    .catalog
                    .image
                    .topic_by_id(at.topic_id)
                    .and_then(|it| it.partition(at.partition.0));
                let leads = registration
                    .is_some_and(|it| (it.leader, it.leader_epoch) == (node, leader_epoch));
                self.judge.check("O2", !leads || base_offset >= end, || {
                    format!("the leader of {} appends at offset {base_offset}, but the bucket has {head:?}", show(at))
                });
            }
            Seen::Truncated { to, .. }
                if to.position() == end && tiers.elected.contains(&(node, at)) =>
            {
                let rows =
                    named(&tiers.bucket.objects(), at, &head).map(|it| it.manifest.producers);
                tiers.restarting.extend(
                    rows.ok()
                        .filter(|_| is_known)
                        .map(|it| ((node, at), (end, it))),
                );
                *self
                    .exercised
                    .entry("leader-starts-from-bucket")
                    .or_default() += 1;
            }
            _ => {}
        }
    }

    /// A leader that has started anew must recognise the retries of batches in the bucket.
    pub(crate) fn check_tiered_producers(&mut self, replica: &partition::Replica) {
        let (node, at) = (replica.config().me, replica.partition());
        let expected = self
            .tiers
            .as_mut()
            .and_then(|it| it.restarting.remove(&(node, at)));
        let is_restarted =
            |it: &(Offset, _)| it.0 == replica.log_start() && it.0 == replica.log_end().position();
        let Some((_, rows)) = expected
            .filter(is_restarted)
            .filter(|_| self.has_good_disk(node))
        else {
            return;
        };
        let unknown = rows
            .iter()
            .find(|it| replica.producers().producer(it.producer_id).is_none());
        self.judge.check("O5", unknown.is_none(), || {
            let _about = about::partition(at);
            format!(
                "{} starts anew on node {} without {unknown:?}",
                show(at),
                node.0
            )
        });
    }

    /// Checks the objects, as they are now.
    pub(crate) fn check_bucket(&mut self) {
        let Some(mut tiers) = self.tiers.take() else {
            return;
        };
        let image = self.catalog.image.clone();
        tiers.add_foreign_keys(&image);
        let (objects, reused) = (tiers.bucket.objects(), tiers.bucket.reused_keys());
        self.judge.check("O3", reused.is_empty(), || {
            let _about = reused.iter().next().map(|key| about::object(key));
            format!("{reused:?} got two contents")
        });
        let gone = tiers.foreign.iter().find(|it| !objects.contains_key(*it));
        self.judge.check("O3", gone.is_none(), || {
            let _about = gone.map(|key| about::object(key));
            format!("the foreign key {gone:?} was deleted")
        });
        if self.knows_heads() {
            for (invariant, image) in [
                ("O7", newest_snapshot(&objects, &image)),
                ("O3", Some(image)),
            ] {
                for (at, head) in image.iter().flat_map(Image::heads) {
                    let _about = about::partition(at);
                    let found = named(&objects, at, head);
                    self.judge.check(invariant, found.is_ok(), || {
                        let why = found.as_ref().err().expect("it has failed");
                        format!("{} has {head:?}, but {why}", show(at))
                    });
                    if let Ok(found) = found {
                        self.check_chunks(&mut tiers, &objects, (at, head), &found.chunks);
                    }
                }
            }
        }
        self.tiers = Some(tiers);
    }

    fn check_chunks(
        &mut self,
        tiers: &mut Tiers,
        objects: &Objects,
        (at, head): (TopicPartition, &Head),
        chunks: &[Extent],
    ) {
        let is_whole = chunks.first().is_none_or(|it| it.from <= head.start)
            && chunks
                .windows(2)
                .all(|two| two[0].end.position() == two[1].from)
            && chunks
                .last()
                .map_or(!head.has_records(), |it| it.end == head.end);
        self.judge.check("O2", is_whole, || {
            format!("{} has {head:?}, but the chunks {chunks:?}", show(at))
        });
        let new =
            (chunks.iter()).filter(|it| tiers.checked.insert(Part::footer(at, it).key.to_string()));
        // A disk can hide its damage.
        if new.count() == 0 || self.harmed(at).any {
            return;
        }
        *self.exercised.entry("chunk-checked").or_default() += 1;
        let contents = Vec::from_iter(chunks.iter().map(|it| content(objects, at, it)));
        // For each producer with an open transaction: the chunks that have its batches.
        let mut open: BTreeMap<i64, Vec<(usize, i64)>> = BTreeMap::new();
        for (index, (batches, _)) in contents.iter().enumerate() {
            let mut next = chunks[index].from;
            for batch in batches {
                let header = batch.header();
                let (base, producer) = (header.base_offset, header.producer_id.0);
                let is_committed = self
                    .registers
                    .get(&at)
                    .is_some_and(|it| it.has_committed(header));
                let follows = base <= next && batch.verify_crc().is_ok();
                self.judge.check("O2", is_committed && follows, || {
                    let _about = about::record(at, next.0);
                    format!("a chunk of {} has {header:?} for offset {next}, which is not what was committed", show(at))
                });
                next = header.next_offset().position();
                match storage::batch_meta::of_batch(header, batch.bytes()).control {
                    Some(Control::EndTransaction { marker, .. }) => {
                        for (chunk, offset) in open.remove(&producer).unwrap_or_default() {
                            let mut aborted = contents[chunk].1.aborted.iter();
                            let is_listed = aborted.any(|it| {
                                it.producer_id == producer
                                    && (it.first_offset..it.last_offset).contains(&offset)
                            });
                            let is_right =
                                is_listed == (marker == Marker::Abort) || offset < head.start.0;
                            self.judge.check("O2", is_right, || {
                                format!("{} offset {offset} ends with {marker:?}, but its footer has {:?}", show(at), contents[chunk].1.aborted)
                            });
                        }
                    }
                    None if header.attributes.is_transactional() => {
                        open.entry(producer).or_default().push((index, base.0))
                    }
                    _ => {}
                }
            }
        }
    }

    /// The records that wait for their upload, and the objects that wait for a sweep.
    pub(crate) fn bucket_backlog(&mut self) -> Vec<String> {
        let objects = self.tiers.as_ref().map(|it| it.bucket.objects());
        let Some(mut objects) =
            objects.filter(|_| self.knows_heads() && !self.has_lasting_damage())
        else {
            return Vec::new();
        };
        let (image, mut waiting) = (self.catalog.image.clone(), Vec::new());
        let mut needed = Vec::new();
        for (at, head) in image.heads() {
            let committed = self.registers.get(&at).map_or(0, |it| it.committed_end());
            if head.end.0.max(head.start.0) < committed {
                waiting.push(format!(
                    "{} to upload up to offset {committed}, after {head:?}",
                    show(at)
                ));
            }
            needed.extend(
                named(&objects, at, head)
                    .map(|it| it.keys)
                    .unwrap_or_default(),
            );
        }
        needed.iter().for_each(|it| drop(objects.remove(it)));
        let garbage = objects.keys().filter(|key| match Key::parse(key) {
            // An upload of records that were lost later can stay until the next one.
            Some(Key::Object(key)) => {
                image.spaces().is_some_and(|it| it.own == key.id.space)
                    && image
                        .head(key.partition)
                        .is_none_or(|it| it.version != key.id.stamp)
            }
            _ => false,
        });
        waiting.extend(
            garbage
                .take(3)
                .map(|key| format!("a sweep to delete {key}")),
        );
        waiting
    }
}
