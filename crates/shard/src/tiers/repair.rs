//! Replaces the lost objects of a partition. [`tier::rebuild`] finds what else has their records.
//!
//! A leader does that by itself when a read has found an object lost, but only if no record is missing afterwards.
//! Only an operator can give records up. Their offsets then have a batch without records, as after compaction.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use env::{Clock, Env};
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, TryStreamExt, stream};
use metadata::Image;
use metadata::bucket::Head;
use records::Batches;
use records::pointer::Pointer;
use tier::format::{Chunk, Extent, Manifest};
use tier::key::Kind;
use tier::rebuild::{Depth, Loss, Piece, Plan, Site, Survey};
use tier::{Part, TierError};
use types::{LeaderEpoch, Offset, TopicPartition, Wall, sometimes};

use super::local::READ_BYTES;
use super::replica::Backlog;
use super::schedule::{Scheduler, survey};
use super::upload::{Failure, Uploader};

const READS_AT_ONCE: usize = 16;
/// A repair that an upload or a deletion has overtaken begins again, so many times.
const TRIES_MAX: usize = 3;

/// An order to check the objects of a partition, and to replace those that are lost.
#[derive(Clone, Debug)]
pub struct Repair {
    pub partition: TopicPartition,
    pub depth: Depth,
    /// The offsets that are given up if they cannot be read.
    pub skipped: Vec<Range<Offset>>,
}

/// Records that no object and no disk has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unreadable {
    pub offsets: Range<Offset>,
    pub cause: TierError,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RepairError {
    NotLeader,
    Failed(String),
}

pub(super) struct Repaired {
    pub has_changed: bool,
    pub unreadable: Vec<Unreadable>,
}

/// Where the new manifest gets some offsets from.
enum Source {
    Named(Extent, Vec<partition::EpochEntry>),
    Chunk(Extent, Range<Offset>),
    Log(Range<Offset>),
    Nowhere(Loss),
}

impl Repair {
    pub(super) fn of_alarms(partition: TopicPartition) -> Repair {
        Repair {
            partition,
            depth: Depth::Alarms,
            skipped: Vec::new(),
        }
    }

    /// An archived object is not gone.
    fn gives_up(&self, offsets: &Range<Offset>, cause: &TierError) -> bool {
        let covers = |it: &Range<Offset>| it.start <= offsets.start && offsets.end <= it.end;
        self.skipped.iter().any(covers) && !cause.is_archived()
    }
}

/// Carries out an operator's order: first for the chunks, and then for the pointers that are not merged yet.
pub(super) async fn carry_out<E: Env>(
    uploader: &Uploader<'_, E>,
    scheduler: &Scheduler,
    repair: Repair,
) -> Result<Vec<Unreadable>, RepairError> {
    let mut tries = 0;
    loop {
        let attempt = async {
            let mut unreadable = scheduler.repair(repair.clone()).await?;
            unreadable.extend(skip_pointers(uploader, scheduler, &repair).await?);
            Ok(unreadable)
        };
        tries += 1;
        match attempt.await {
            Ok(unreadable) => return Ok(unreadable),
            Err(Failure::Lasting(why)) => return Err(RepairError::Failed(why)),
            Err(Failure::Passing) if tries == TRIES_MAX => return Err(RepairError::NotLeader),
            Err(Failure::Passing) => {}
        }
    }
}

/// Returns the lost pointers that are not given up.
async fn skip_pointers<E: Env>(
    uploader: &Uploader<'_, E>,
    scheduler: &Scheduler,
    repair: &Repair,
) -> Result<Vec<Unreadable>, Failure> {
    let backlogs = survey(uploader).await;
    let backlog = backlogs.iter().find(|it| it.partition == repair.partition);
    let backlog = backlog.ok_or(Failure::Passing)?;
    let (mut lost, parts) = uploader.lost_pointers(backlog).await?;
    // The merge must pass each of them.
    let given_up = lost
        .iter()
        .take_while(|it| repair.gives_up(&it.offsets, &it.cause));
    let skipped = Vec::from_iter(given_up.map(|it| it.offsets.clone()));
    let Some(end) = skipped.last().map(|it| it.end) else {
        return Ok(lost);
    };
    lost.drain(..skipped.len());
    scheduler.skip(repair.partition, skipped);
    let is_merged = |image: &Image| backlog.head_in(image).map(|it| it.settled_end() >= end);
    uploader
        .heads
        .until(|it| is_merged(it) != Some(false))
        .await;
    is_merged(&uploader.shards.replication.image()).ok_or(Failure::Passing)?;
    for part in parts.iter().filter(|_| lost.is_empty()) {
        uploader.cache.end_alarm(part.key);
    }
    Ok(lost)
}

impl<E: Env> Uploader<'_, E> {
    pub(super) async fn repair(
        &self,
        backlog: &Backlog,
        repair: &Repair,
    ) -> Result<Repaired, Failure> {
        let image = self.shards.replication.image();
        let survey = Survey {
            cache: self.cache,
            partition: backlog.partition,
            head: backlog.head,
            spaces: image.spaces().ok_or(Failure::Passing)?,
            is_compacted: backlog.config.compacts() || backlog.head.compacted > backlog.head.start,
            local_start: backlog.local_start,
            depth: repair.depth,
            now: self.env.clock().wall(),
        };
        // In another store, every object would seem lost.
        self.cache.bucket.confirm_now().await.map_err(lasting)?;
        let Plan { sites, manifest } = survey.run().await.map_err(lasting)?;
        self.cache.bucket.confirm_now().await.map_err(lasting)?;
        let (mut sources, mut unreadable) = (Vec::new(), Vec::new());
        let (mut has_changed, mut is_whole, mut still_lost) = (false, true, BTreeSet::new());
        for site in sites {
            let (chunk, pieces) = match site {
                Site::Sound(chunk) => {
                    sources.push(Source::Named(chunk, Vec::new()));
                    continue;
                }
                Site::Broken { chunk, pieces } => (chunk, pieces),
            };
            let new = Vec::from_iter(pieces.into_iter().flat_map(|it| sources_of(it, backlog)));
            let kept = new.iter().filter_map(|it| match it {
                Source::Nowhere(Loss { offsets, cause, .. })
                    if !repair.gives_up(offsets, cause) =>
                {
                    let (offsets, cause) = (offsets.clone(), cause.clone());
                    Some(Unreadable { offsets, cause })
                }
                _ => None,
            });
            let before = unreadable.len();
            unreadable.extend(kept);
            match chunk {
                _ if unreadable.len() == before => {
                    sources.extend(new);
                    has_changed = true;
                }
                Some(chunk) => {
                    still_lost.insert(chunk.index.id);
                    sources.push(Source::Named(chunk, Vec::new()));
                }
                // A manifest cannot name what it does not know.
                None => is_whole = false,
            }
        }
        has_changed &= is_whole;
        if has_changed {
            let write = self.write_repaired(backlog, &survey, sources, manifest);
            self.commit_written(backlog, Box::pin(write)).await?;
            sometimes!(Uncommon: "a leader replaces a lost object");
            let topic = image
                .topic_by_id(backlog.partition.topic_id)
                .map(|it| &*it.name);
            tracing::info!(
                topic,
                partition = backlog.partition.partition.0,
                "replaced objects that were missing or damaged"
            );
        }
        for key in self.cache.alarms().iter().map(|it| it.key) {
            if is_whole && key.partition == backlog.partition && !still_lost.contains(&key.id) {
                self.cache.end_alarm(key);
            }
        }
        Ok(Repaired {
            has_changed,
            unreadable,
        })
    }

    async fn write_repaired(
        &self,
        backlog: &Backlog,
        survey: &Survey<'_>,
        sources: Vec<Source>,
        old: Manifest,
    ) -> Result<Head, Failure> {
        let mut manifest = Manifest {
            epochs: old.epochs,
            producers: old.producers,
            ..Manifest::default()
        };
        let mut producers = Vec::new();
        for source in sources {
            let mut chunks = Vec::new();
            match source {
                Source::Named(chunk, epochs) => push(&mut manifest, chunk, &epochs),
                Source::Chunk(chunk, offsets) => {
                    let previous = manifest.epochs.epoch_at(offsets.start.plus(-1));
                    let mut builder = self
                        .builder(offsets.start, chunk.bytes as usize)
                        .after(previous);
                    survey.copy(&chunk, offsets.clone(), &mut builder).await?;
                    // Compaction can have removed the last batch.
                    let epoch = builder.last_epoch().or(previous).unwrap_or(LeaderEpoch(0));
                    builder.skip_to(offsets.end.end_before(), epoch);
                    let id = self.new_key(backlog, Kind::Chunk)?.id;
                    chunks.extend(builder.finish_as_of(id, chunk.newest));
                }
                Source::Log(mut offsets) => {
                    while !offsets.is_empty() {
                        let chunk = self
                            .chunk_of_log(backlog, &manifest, offsets.clone())
                            .await?;
                        self.write_chunk(backlog, &chunk).await?;
                        push(&mut manifest, chunk.extent, &chunk.epochs);
                        offsets.start = chunk.extent.end.position();
                    }
                }
                Source::Nowhere(Loss {
                    offsets,
                    epoch,
                    cause,
                }) => {
                    sometimes!(Rare: "an operator gives up the records of a lost chunk");
                    let (image, id) = (self.shards.replication.image(), backlog.partition);
                    let topic = image.topic_by_id(id.topic_id).map(|it| &*it.name);
                    tracing::warn!(
                        event = "records_skipped",
                        topic,
                        partition = id.partition.0,
                        from = offsets.start.0,
                        to = offsets.end.0,
                        "consumers will skip these offsets, because {cause}"
                    );
                    let previous = manifest.epochs.epoch_at(offsets.start.plus(-1));
                    let mut builder = self.builder(offsets.start, 0).after(previous);
                    builder.skip_to(
                        offsets.end.end_before(),
                        epoch.or(previous).unwrap_or(LeaderEpoch(0)),
                    );
                    // It has no record for retention to keep.
                    let id = self.new_key(backlog, Kind::Chunk)?.id;
                    chunks.extend(builder.finish_as_of(id, Wall(0)));
                }
            }
            for chunk in chunks {
                self.write_chunk(backlog, &chunk).await?;
                push(&mut manifest, chunk.extent, &chunk.epochs);
                producers.extend(chunk.producers);
            }
        }
        let (head, chunks) = (backlog.head, manifest.chunks.iter());
        let end = manifest.chunks.last().ok_or(Failure::Passing)?.end;
        let mut head = Head {
            end,
            bytes: chunks.clone().map(|it| it.bytes).sum(),
            max_timestamp: chunks.fold(head.max_timestamp, |max, it| max.max(it.max_timestamp)),
            last_epoch: (manifest.epochs.latest())
                .map_or(head.last_epoch, |it| it.epoch.max(head.last_epoch)),
            ..head
        };
        manifest.add_producers(producers, &self.producers(backlog).await?, end);
        head.manifest = Some(self.write_manifest(backlog, manifest).await?);
        Ok(head)
    }

    /// A chunk with the first of these offsets.
    async fn chunk_of_log(
        &self,
        backlog: &Backlog,
        manifest: &Manifest,
        offsets: Range<Offset>,
    ) -> Result<Chunk, Failure> {
        let bytes_max = self
            .shards
            .replication
            .image()
            .broker_config()
            .objects
            .chunk_bytes as usize;
        let previous = manifest.epochs.epoch_at(offsets.start.plus(-1));
        let mut builder = self.builder(offsets.start, 0).after(previous);
        while builder.record_bytes() < bytes_max && builder.end().position() < offsets.end {
            let from = builder.end();
            let read = self
                .read(backlog.led(), from.position(), READ_BYTES.min(bytes_max))
                .await?;
            let added = builder.add_until(
                read.chunks.concat().into(),
                &read.aborted,
                offsets.end.end_before(),
            );
            if added.is_err() || builder.end() == from {
                return Err(Failure::Lasting(format!(
                    "the leader's log has no sound batch at offset {from}"
                )));
            }
        }
        sometimes!(Rare: "a lost chunk is uploaded again from the log");
        let id = self.new_key(backlog, Kind::Chunk)?.id;
        (builder.finish(id, self.env.clock().wall())).ok_or(Failure::Passing)
    }

    /// The unmerged pointers whose blocks cannot be read, and those blocks.
    async fn lost_pointers(
        &self,
        backlog: &Backlog,
    ) -> Result<(Vec<Unreadable>, Vec<Part>), Failure> {
        let mut pointers = Vec::new();
        let first = backlog.head.next_upload(backlog.local_start);
        let mut from = first.filter(|_| backlog.head.floor.is_some());
        while let Some(offset) = from.filter(|it| it.is_before(backlog.stable_end)) {
            let read = self
                .read_pointers(backlog.led(), offset, READ_BYTES)
                .await?;
            from = None;
            for batch in Batches::new(Bytes::from(read.chunks.concat())).map_while(Result::ok) {
                let offsets = batch.header().base_offset..batch.header().next_offset().position();
                from = Some(offsets.end);
                pointers.extend(
                    Pointer::decode(batch.bytes()).map(|it| (offsets, Part::shared(&it.location))),
                );
            }
        }
        let check = |part: Part| -> BoxFuture<'_, Result<_, Failure>> {
            Box::pin(async move {
                match self.cache.bucket.read(part, Some).await {
                    Err(error) if !self.cache.report(part, &error) => Err(lasting(error)),
                    read => Ok((part, read.err())),
                }
            })
        };
        let parts = BTreeSet::from_iter(pointers.iter().map(|it| it.1));
        let checks = Vec::from_iter(parts.into_iter().map(check));
        let mut causes: BTreeMap<_, _> =
            (stream::iter(checks).buffered(READS_AT_ONCE).try_collect()).await?;
        causes.retain(|_, cause| cause.is_some());
        self.cache.bucket.confirm_now().await.map_err(lasting)?;
        let mut lost = Vec::<Unreadable>::new();
        for (offsets, part) in pointers {
            let Some(Some(cause)) = causes.get(&part).cloned() else {
                continue;
            };
            match lost.last_mut() {
                Some(it)
                    if it.offsets.end == offsets.start
                        && it.cause.is_archived() == cause.is_archived() =>
                {
                    it.offsets.end = offsets.end;
                }
                _ => lost.push(Unreadable { offsets, cause }),
            }
        }
        Ok((lost, causes.into_keys().collect()))
    }
}

/// The log still has the newest records of the bucket, unless they are compacted or were pointers.
fn sources_of(piece: Piece, backlog: &Backlog) -> Vec<Source> {
    let loss = match piece {
        Piece::Found(chunk, epochs) => return vec![Source::Named(chunk, epochs)],
        Piece::Readable(chunk, offsets) => return vec![Source::Chunk(chunk, offsets)],
        Piece::Lost(loss) => loss,
    };
    let Range { start, end } = loss.offsets;
    let middle = (backlog.local_start.max(backlog.head.local_start_min())).clamp(start, end);
    let nowhere = Source::Nowhere(Loss {
        offsets: start..middle,
        epoch: loss.epoch.filter(|_| middle == end),
        ..loss
    });
    let sources = [
        (start < middle, nowhere),
        (middle < end, Source::Log(middle..end)),
    ];
    (sources
        .into_iter()
        .filter_map(|(has_offsets, it)| has_offsets.then_some(it)))
    .collect()
}

/// The manifest can know the epochs already.
fn push(manifest: &mut Manifest, chunk: Extent, epochs: &[partition::EpochEntry]) {
    let latest = manifest.epochs.latest().map(|it| it.epoch);
    manifest.push(
        chunk,
        &epochs[epochs.partition_point(|it| Some(it.epoch) <= latest)..],
    );
}

/// An operator who waits for the result must learn why the store fails.
fn lasting(error: TierError) -> Failure {
    Failure::Lasting(error.to_string())
}
