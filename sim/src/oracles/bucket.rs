//! Checks the bucket against the committed metadata and the registers of the partitions (O1 to O8).
//!
//! The checks read the objects directly, so faults of the store do not reach them. That clients get the
//! same records from both tiers follows from the checks of every other topic.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;

use bytes::Bytes;
use env::Seen;
use metadata::Image;
use metadata::bucket::Head;
use partition::{Control, Marker};
use records::{Batch, Batches};
use tier::Part;
use tier::format::{Extent, Footer, Manifest, Page, snapshot};
use tier::key::{self, Key, SnapshotKey};
use types::{BrokerId, Offset, TopicPartition, Uuid};
use world::objects::Bucket;

use super::custody::Custody;
use super::log::show;
use super::losses::Losses;
use super::starts::Births;
use super::table::Update;
use crate::history::{Inner, METADATA};
use crate::oracles::about;

type Objects = BTreeMap<String, Bytes>;

/// The bucket of a run, and what the checks remember of it.
pub struct Tiers {
    /// The store.
    pub bucket: Bucket,
    pub(crate) pointers: super::diskless::Pointers,
    pub(super) custody: Custody,
    pub(super) losses: Losses,
    pub(super) births: Births,
    /// The chunks whose batches are checked.
    checked: BTreeSet<String>,
    /// Keys that somebody else has written.
    foreign: Vec<String>,
    /// The objects that a fault has taken for a while.
    lost: Objects,
    pub(super) has_lost: bool,
    /// The partitions that have got records while they were not tiered.
    untiered: BTreeSet<TopicPartition>,
    /// The newest snapshot so far.
    snapshot: Option<(SnapshotKey, Option<Image>)>,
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
            pointers: BTreeMap::new(),
            custody: Custody::default(),
            losses: Losses::default(),
            births: Births::new(),
            checked: BTreeSet::new(),
            foreign: Vec::new(),
            lost: Objects::new(),
            has_lost: false,
            untiered: BTreeSet::new(),
            snapshot: None,
            elected: BTreeSet::new(),
            restarting: BTreeMap::new(),
        }
    }

    /// With those that a fault has taken.
    pub(crate) fn objects(&self) -> Objects {
        let mut objects = self.bucket.objects();
        objects.extend(self.lost.clone());
        objects.extend(self.losses.expired.clone());
        objects
    }

    /// The newest one of the first cluster.
    pub(super) fn newest_snapshot<'a>(
        &self,
        objects: &'a Objects,
        image: &Image,
    ) -> Option<(SnapshotKey, &'a Bytes)> {
        let own = image.spaces()?.own;
        let first = (objects.iter()).filter(|it| !self.custody.written.contains(it.0));
        let snapshots = first.filter_map(|(key, bytes)| match Key::parse(key)? {
            Key::Snapshot(key) if key.space == own => Some((key, bytes)),
            _ => None,
        });
        snapshots.max_by_key(|(key, _)| *key)
    }

    /// The metadata that a restore would give a new cluster. The error says why it would fail.
    fn restored(&mut self, objects: &Objects, image: &Image) -> Option<Result<Image, String>> {
        let (key, bytes) = self.newest_snapshot(objects, image)?;
        if self
            .snapshot
            .as_ref()
            .is_none_or(|(known, _)| known.end != key.end)
        {
            let restore =
                |old| tier::restore::image(&old, image.cluster_id(), BrokerId(1), Uuid([1; 16]));
            let new = snapshot::decode(bytes.clone()).and_then(|it| restore(it).ok());
            self.snapshot = Some((key, new));
        }
        let (_, new) = self.snapshot.clone()?;
        Some(new.ok_or_else(|| format!("{key} cannot be restored")))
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

impl Inner {
    /// The first offset that clients can read, if no replica is behind with its deletions.
    pub(crate) fn log_start(&self, at: TopicPartition) -> i64 {
        let local = Offset(self.registers.get(&at).map_or(0, |it| it.log_start()));
        let head = self.catalog.image.head(at);
        head.map_or(local, |it| it.log_start(local)).0
    }

    /// Whether a fetch at `offset` can be empty, because it waits for a download.
    pub(crate) fn may_await_bucket(&self, at: TopicPartition, offset: i64) -> bool {
        let local = self.registers.get(&at).map_or(0, |it| it.log_start());
        let head = self.catalog.image.head(at);
        head.is_some_and(|it| it.floor.is_some() || offset < local.max(it.compacted.0))
    }

    /// The objects that the heads name, with the offsets of those that are chunks.
    pub(super) fn named_objects(&self) -> Vec<(TopicPartition, String, Option<Range<i64>>)> {
        let objects = self.tiers.as_ref().map(|it| it.bucket.objects());
        let (objects, mut all) = (objects.unwrap_or_default(), Vec::new());
        for (at, head) in self.catalog.image.heads() {
            let Ok(Named { keys, chunks, .. }) = named(&objects, at, head) else {
                continue;
            };
            // The chunks come last.
            let indexes = std::iter::repeat_n(None, keys.len() - chunks.len());
            let offsets = indexes.chain(chunks.iter().map(|it| Some(it.from.0..it.end.0)));
            all.extend(keys.into_iter().zip(offsets).map(|it| (at, it.0, it.1)));
        }
        all
    }

    /// Those that the head of the partition names.
    pub(super) fn chunks(&self, at: TopicPartition) -> Vec<Extent> {
        let found = self.tiers.as_ref().zip(self.catalog.image.head(at));
        let found = found.and_then(|(tiers, head)| named(&tiers.objects(), at, head).ok());
        found.map(|it| it.chunks).unwrap_or_default()
    }

    /// Takes an object that a head names out of the bucket. Returns its key.
    pub(crate) fn lose_object(&mut self, number: usize) -> Option<String> {
        let mut named = self.named_objects();
        let (_, key, _) = named.swap_remove(number.checked_rem(named.len())?);
        let tiers = self.tiers.as_mut()?;
        tiers.lost.extend(tiers.bucket.objects().remove_entry(&key));
        tiers.has_lost |= tiers.bucket.lose(&key);
        Some(key)
    }

    /// Ends the faults of the bucket.
    pub(crate) fn heal_bucket(&mut self) {
        self.bring_back_objects(None);
        let Some(tiers) = &mut self.tiers else { return };
        tiers.bucket.heal();
        tiers.losses.hollow.clear();
        tiers.custody.healed_ns = Some(tiers.bucket.now_ns());
    }

    /// Brings back one lost object, or all.
    pub(crate) fn bring_back_objects(&mut self, only: Option<&String>) {
        let Some(tiers) = &mut self.tiers else { return };
        for (key, bytes) in (tiers.lost).extract_if(.., |key, _| only.is_none_or(|it| it == key)) {
            tiers.bucket.insert(&key, bytes);
        }
    }

    /// Whether the checks have all committed metadata. With damage they can stay behind.
    pub(crate) fn knows_heads(&mut self) -> bool {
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
        self.forget_pointer(at, seen);
        let _about = about::partition(at);
        let Some(head) = self.catalog.image.head(at).copied() else {
            if let (Some(tiers), Seen::Appended { .. }) = (&mut self.tiers, seen) {
                tiers.untiered.insert(at);
            }
            return;
        };
        let is_elected = (self.tiers.as_ref()).is_some_and(|it| it.elected.contains(&(node, at)));
        if let Seen::Truncated { to, .. } = *seen
            && is_elected
            && to.position() >= head.settled_end()
        {
            self.follow_bucket(node, at, to.0);
        }
        let is_known = self.knows_heads() && !self.harmed(at).any;
        // A replica that does not know yet that its topic is tiered deletes as it did before.
        let is_switched = self
            .tiers
            .as_ref()
            .is_some_and(|it| it.untiered.contains(&at));
        let may_go = match self.may_have_gone(at) {
            _ if !is_switched => 0,
            true if head.manifest.is_none() => i64::MAX,
            true => head.unprotected_end.0,
            false => self.deleted_before.get(&at).copied().unwrap_or(0),
        };
        let _about = about::partition(at);
        let Some(tiers) = &mut self.tiers else { return };
        let end = head.start.max(head.end.position());
        match *seen {
            Seen::Assigned { leader, .. } if leader == node => tiers.elected.extend([(node, at)]),
            Seen::Assigned { .. } => tiers.elected.retain(|it| *it != (node, at)),
            Seen::LogStart { log_start, .. } if is_known => self.judge.check(
                "O1",
                log_start <= end || log_start.0 <= may_go,
                || {
                    format!(
                        "{} on node {} starts at offset {log_start}, but the bucket has {head:?}",
                        show(at),
                        node.0
                    )
                },
            ),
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
                        // Without its manifest, a leader goes on without the producers.
                        .filter(|_| is_known && !tiers.has_lost)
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
            .filter(|_| self.has_good_files(node, at))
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
        let (objects, reused) = (tiers.objects(), tiers.bucket.reused_keys());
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
            self.check_pointers(&mut tiers, &objects);
            self.check_tails(&tiers, &objects);
            let restored = tiers.restored(&objects, &image).transpose();
            self.judge.check("O7", restored.is_ok(), || {
                restored.clone().err().unwrap_or_default()
            });
            for (invariant, image) in [("O7", restored.ok().flatten()), ("O3", Some(image))] {
                for (at, head) in image.iter().flat_map(Image::heads) {
                    let _about = about::partition(at);
                    let found = named(&objects, at, head);
                    let mut swallowed = tiers.losses.swallowed.keys();
                    let invariant = match &found {
                        Err(why) if swallowed.any(|key| why.starts_with(key)) => "O10",
                        _ => invariant,
                    };
                    self.judge.check(invariant, found.is_ok(), || {
                        let why = found.as_ref().err().expect("it has failed");
                        format!("{} has {head:?}, but {why}", show(at))
                    });
                    if let Ok(found) = found {
                        // A leader that starts anew would acknowledge the retry of a batch that it lacks.
                        let mut rows = found.manifest.producers.iter();
                        let late = rows.find(|it| !it.last_offset.is_before(head.end));
                        self.judge.check("O5", late.is_none(), || {
                            format!("the manifest of {} has {late:?}, after {head:?}", show(at))
                        });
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
        if let Some(register) = self.registers.get_mut(&at) {
            register.regains_by_upload(head.end.0);
        }
        let contents = Vec::from_iter(chunks.iter().map(|it| content(objects, at, it)));
        let topic = self.catalog.image.topic_by_id(at.topic_id);
        let is_compacted = topic.is_none_or(|it| it.config.compacts());
        self.check_keys(at, head, &contents);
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
                    .is_some_and(|it| match is_compacted {
                        true => it.committed_epoch(base.0) == Some(header.leader_epoch.0),
                        false => it.has_committed(header),
                    });
                let offsets = base.0.max(head.start.0)..header.next_offset().0;
                let is_gap = header.records_count == 0 && !is_committed && !is_compacted;
                if is_gap {
                    let is_given_up = tiers.losses.is_given_up(at, &offsets);
                    self.judge.check("O11", is_given_up, || {
                        let _about = about::record(at, base.0);
                        format!("{} skips {offsets:?}, which nobody has given up", show(at))
                    });
                }
                let is_committed = is_committed
                    || (header.records_count == 0 && tiers.losses.is_given_up(at, &offsets));
                let follows = (base <= next || is_compacted) && batch.verify_crc().is_ok();
                self.judge.check("O2", is_committed && follows, || {
                    let _about = about::record(at, next.0);
                    format!("a chunk of {} has {header:?} for offset {next}, which is not what was committed", show(at))
                });
                next = header.next_offset().position();
                if header.records_count == 0 {
                    continue;
                }
                match storage::format::batch_meta::of_batch(header, batch.bytes()).control {
                    Some(Control::EndTransaction { marker, .. }) => {
                        for (chunk, offset) in open.remove(&producer).unwrap_or_default() {
                            let mut aborted = contents[chunk].1.aborted.iter();
                            let is_listed = aborted.any(|it| {
                                it.producer_id == producer
                                    && (it.first_offset..it.last_offset).contains(&offset)
                            });
                            let is_right = is_listed == (marker == Marker::Abort) || offset < head.start.0
                                    // The marker can be lost, and this one is then of a later transaction.
                                    || self.ledger.has_lost(&at);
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

    /// O6: compaction can leave nothing of a deleted key, but never an older value.
    fn check_keys(&mut self, at: TopicPartition, head: &Head, contents: &[(Vec<Batch>, Footer)]) {
        let rows = self
            .catalog
            .name(at.topic_id)
            .and_then(|it| self.tables.get(it));
        let Some(rows) = rows.filter(|_| head.has_records() && !self.ledger.has_lost(&at)) else {
            return;
        };
        let batches = contents.iter().flat_map(|(batches, _)| batches);
        let records = batches
            .flat_map(|it| it.records(16 << 20))
            .flatten()
            .flatten();
        let retained = records.filter(|it| it.offset >= head.start);
        let newest =
            BTreeMap::from_iter(retained.map(|it| (it.key.unwrap_or_default(), it.offset)));
        let is_revived =
            |(offset, it): &(&Offset, &Update)| newest.get(&it.key).is_some_and(|it| it < *offset);
        let revived = rows
            .acked_in(head.start..head.end.position())
            .find(is_revived);
        self.judge.check("O6", revived.is_none(), || {
            let (offset, update) = revived.expect("it has failed");
            let old = newest[&update.key];
            format!("the bucket of {} lacks {update:?} at offset {offset}, and has its key at offset {old}", show(at))
        });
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
            let tiering = image
                .topic_by_id(at.topic_id)
                .and_then(|it| it.config.tiering);
            if head.end.0.max(head.start.0) < committed && tiering.is_some_and(|it| it.uploads) {
                waiting.push(format!(
                    "{} to upload up to offset {committed}, after {head:?}",
                    show(at)
                ));
            }
            match named(&objects, at, head) {
                Ok(it) => needed.extend(it.keys),
                // Nothing is left to rebuild it from, or to read with it. O3 judges who has removed it.
                Err(_) if !head.has_records() => {}
                Err(why) => waiting.push(format!("{} to replace an object: {why}", show(at))),
            }
        }
        // The stamps of a second cluster can be ahead.
        needed.extend((self.tiers.iter()).flat_map(|it| it.custody.written.iter().cloned()));
        needed.iter().for_each(|it| drop(objects.remove(it)));
        let garbage = objects.keys().filter(|key| match Key::parse(key) {
            // An upload of records that were lost later can stay until the next one.
            Some(Key::Object(key)) => {
                image.spaces().is_some_and(|it| it.own == key.id.space)
                    && image
                        .head(key.partition)
                        .is_none_or(|it| it.version != key.id.stamp)
            }
            _ => self.is_shared_garbage(key),
        });
        waiting.extend(
            garbage
                .take(3)
                .map(|key| format!("a sweep to delete {key}")),
        );
        waiting
    }
}
