//! A job writes what is waiting in a log, and syncs it if requested.
//!
//! Only one job of a log runs at a time. Appends continue meanwhile and are written together by the
//! next job (group commit). A job owns all its data, so it can run anywhere. A job that only writes
//! can run together with a [`crate::jobs::sync`] and with upkeep. A job that does more runs alone.
//!
//! Recovery depends on the order of the steps:
//!
//! 1. Sync what is durable only in the [`crate::write::journal`], unless the job only writes. Delete the
//!    file `clean-shutdown` and sync the directory, before any other change.
//! 2. Cut off the rest of a failed write and sync, before writing there again.
//! 3. Close a segment (truncate it, sync it, write its indexes, replace `log-state`) before
//!    creating the next one. So only the last segment can be torn.
//! 4. Write the claim after the data, and sync both together. If there are new files, sync the
//!    directory, too. The metadata log syncs all that first, and then writes the claim.
//! 5. Do the [`crate::upkeep`] that is due.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use env::{Allocation, Disk, File, IoClass, OpenMode, OpenOptions, SyncKind};
use futures_util::future;
use types::{NextOffset, Offset};

use crate::error::{is_full, is_starved};
use crate::format::claims::Claim;
use crate::format::files::{self, BLOCK};
use crate::format::index::SegmentIndex;
use crate::format::state::{Mark, Place, SegmentRow};
use crate::format::{epoch_note, names};
use crate::write::directory::Directory;
use crate::write::failure::{Failure, JobError, step, sync};
use crate::write::round::{Completed, Round};
use crate::write::tail::Chunk;

/// The open file of the active segment.
#[derive(Clone)]
pub(crate) struct Writer<D: Disk> {
    pub(crate) segment: i64,
    pub(crate) file: D::File,
    /// Disk space is allocated up to here.
    pub(crate) allocated: u64,
    /// Whether the file system can allocate space.
    pub(crate) can_allocate: bool,
    /// The requested mode. The file system may have given the other one.
    pub(crate) mode: OpenMode,
}

/// A segment to close after its chunks are written.
pub(crate) struct Seal {
    pub(crate) row: SegmentRow,
    pub(crate) index: Arc<SegmentIndex>,
    /// The start of the next segment.
    pub(crate) next: Place,
    /// The new `log-state`.
    pub(crate) state: Bytes,
    /// The new file with leader epochs, if it changes.
    pub(crate) epochs: Option<Bytes>,
}

pub(crate) enum Step {
    Write(Vec<Chunk>),
    Seal(Seal),
}

/// The input for a job.
pub(crate) struct Plan<D: Disk> {
    pub(crate) dir: Arc<Directory<D>>,
    pub(crate) mode: OpenMode,
    pub(crate) preallocate: bool,
    pub(crate) segment_bytes: u32,
    pub(crate) writer: Option<Writer<D>>,
    pub(crate) claims_file: Option<D::File>,
    /// The job does more than write, and nothing runs beside it.
    pub(crate) is_alone: bool,
    pub(crate) remove_clean_marker: bool,
    /// The rest of a failed write must be cut off after this mark.
    pub(crate) cut: Option<Mark>,
    /// The space after the records must be given back.
    pub(crate) gives_back: bool,
    /// The new [epoch note](crate::format::epoch_note), which must be written before the steps.
    pub(crate) epoch_note: Option<Bytes>,
    pub(crate) steps: Vec<Step>,
    /// If the writes are [deferred](crate::write::deferred): the size from which they use direct I/O.
    pub(crate) defer: Option<usize>,
    /// The end of the written part before this job.
    pub(crate) start: Place,
    /// The end of the durable part before this job.
    pub(crate) durable: Mark,
    pub(crate) dir_dirty: bool,
    pub(crate) sync: bool,
    pub(crate) claim: Option<Claim>,
    pub(crate) upkeep: Option<Box<Round>>,
    /// Whether to check only if there is free space.
    pub(crate) probe: bool,
    /// The node has too many open files, so the job closes its own.
    pub(crate) close_files: bool,
}

/// The result of a job. Pass it to [`crate::jobs::Jobs::finish_job`].
pub struct JobDone<D: Disk> {
    pub(crate) writer: Option<Writer<D>>,
    pub(crate) claims_file: Option<D::File>,
    pub(crate) clean_marker_removed: bool,
    pub(crate) cut_done: bool,
    pub(crate) chunks: usize,
    /// Whether they are [deferred](crate::write::deferred).
    pub(crate) is_deferred: bool,
    pub(crate) seals: usize,
    /// The end of the written records.
    pub(crate) written: Place,
    /// The end of the durable records, if it changed.
    pub(crate) durable: Option<Mark>,
    pub(crate) claim: Option<u64>,
    pub(crate) synced: bool,
    pub(crate) dir_dirty: bool,
    pub(crate) upkeep: Completed,
    pub(crate) probe: bool,
    pub(crate) failure: Option<Failure>,
}

impl<D: Disk> JobDone<D> {
    /// Whether it failed because the disk is full. Then the reserve should be freed.
    #[must_use]
    pub fn ran_out_of_room(&self) -> bool {
        let failure = self.failure.as_ref();
        failure.is_some_and(|failure| is_full(&failure.error))
    }
}

/// The state of a log after a job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobOutcome {
    /// The end of the records that survive the end of the process. They may not be durable.
    pub written: NextOffset,
    /// The end of the durable records.
    pub durable: NextOffset,
    /// The durable start of the log.
    pub log_start: Offset,
    /// If appends were rolled back, the new end of the log. Their producers get an error.
    pub rolled_back: Option<NextOffset>,
    pub error: Option<JobError>,
}

/// Runs a job. Errors are in the result.
pub(crate) async fn run<D: Disk>(plan: Box<Plan<D>>) -> JobDone<D> {
    let mut done = JobDone {
        writer: plan.writer.clone(),
        claims_file: plan.claims_file.clone(),
        clean_marker_removed: false,
        cut_done: false,
        chunks: 0,
        is_deferred: false,
        seals: 0,
        written: plan.start,
        durable: None,
        claim: None,
        synced: false,
        dir_dirty: plan.dir_dirty,
        upkeep: Completed::default(),
        probe: plan.probe,
        failure: None,
    };
    // This future has kilobytes, and each caller would copy them.
    if let Err(failure) = Box::pin(execute(&plan, &mut done)).await {
        done.failure = Some(failure);
    }
    done
}

async fn execute<D: Disk>(plan: &Plan<D>, done: &mut JobDone<D>) -> Result<(), Failure> {
    let (disk, dir) = (plan.dir.disk(), plan.dir.path());
    if plan.is_alone {
        plan.dir.settle().await?;
    }
    if plan.remove_clean_marker {
        files::remove(disk, &dir.join(names::CLEAN))
            .await
            .map_err(step("removing the marker"))?;
        sync_dir(&plan.dir).await?;
    }
    done.clean_marker_removed = true;
    if let Some(mark) = plan.cut {
        cut(plan, mark).await?;
        done.writer = None;
        plan.dir.grant().set(0);
    }
    done.cut_done = true;
    if plan.gives_back {
        Box::pin(give_back(plan, done)).await?;
    }
    if let Some(upkeep) = &plan.upkeep {
        Box::pin(upkeep.prepare_gaps(&plan.dir)).await?;
    }
    if let Some(note) = &plan.epoch_note {
        let written = Box::pin(write_epoch_note(plan, note.clone())).await;
        written.map_err(step("noting a leader epoch"))?;
    }
    for step in &plan.steps {
        match step {
            Step::Write(chunks) => match plan.defer {
                Some(direct_bytes_min) => defer(plan, done, chunks, direct_bytes_min).await?,
                None => write(plan, done, chunks).await?,
            },
            Step::Seal(seal) => Box::pin(close_segment(plan, done, seal)).await?,
        }
    }
    if plan.sync {
        Box::pin(make_durable(plan, done)).await?;
    }
    if let Some(upkeep) = &plan.upkeep {
        Box::pin(upkeep.run(&plan.dir, &mut done.upkeep)).await?;
        done.dir_dirty &= !upkeep.replaces_state();
    }
    // The probe takes space. Under this pressure, the owner refuses the appends that need any.
    if plan.probe && (plan.dir.has_room_for_files() || plan.dir.identity().is_metadata()) {
        probe(plan, done).await?;
    }
    if plan.close_files {
        (done.writer, done.claims_file) = (None, None);
    }
    Ok(())
}

async fn write_epoch_note<D: Disk>(plan: &Plan<D>, note: Bytes) -> io::Result<()> {
    let file = match plan.claims_file.clone() {
        Some(file) => file,
        None => {
            let path = plan.dir.file(names::CLAIMS);
            plan.dir.disk().open(&path, OpenOptions::CREATE).await?
        }
    };
    file.write_at(epoch_note::POSITION, vec![note]).await
}

/// The index must be durable before `log-state` names the segment. It can be rebuilt, but only its
/// tags prove that the batches belong to this segment.
async fn write_index<D: Disk>(
    dir: &Directory<D>,
    row: &SegmentRow,
    index: &SegmentIndex,
) -> Result<(), Failure> {
    let files = index.files(dir.index_seed(row.chain));
    let writes = files.map(|(suffix, bytes)| async move {
        let path = dir.segment_file(row.base, suffix);
        write_side_file(dir.disk(), &path, bytes).await
    });
    let written = future::join_all(writes).await;
    let written: io::Result<()> = written.into_iter().collect();
    if written.as_ref().is_err_and(is_full) && !dir.has_room_for_files() {
        // Otherwise many logs could each keep a part of the reserve, and none could close its segment.
        for suffix in names::SEGMENT_FILES.iter().filter(|it| **it != names::LOG) {
            let removed = files::remove(dir.disk(), &dir.segment_file(row.base, suffix)).await;
            removed.map_err(step("removing an index"))?;
        }
    }
    written.map_err(step("writing an index"))
}

pub(crate) async fn sync_dir<D: Disk>(dir: &Directory<D>) -> Result<(), Failure> {
    let synced = dir.disk().sync_dir(dir.path()).await;
    synced.map_err(sync("syncing the directory"))
}

pub(crate) async fn replace<D: Disk>(
    dir: &Directory<D>,
    name: &str,
    bytes: &Bytes,
) -> Result<(), Failure> {
    let path = dir.file(name);
    files::replace(dir.disk(), &path, bytes.clone())
        .await
        .map_err(step("replacing a checkpoint"))
}

/// Cuts off what a failed write left after `mark`. It can contain whole batches. Recovery would
/// accept them, although their appends were refused.
async fn cut<D: Disk>(plan: &Plan<D>, mark: Mark) -> Result<(), Failure> {
    let path = plan.dir.segment_file(mark.segment, names::LOG);
    let file = match plan.dir.disk().open(&path, files::WRITE).await {
        Ok(file) => file,
        // The write failed before the file was created.
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(step("opening a segment")(error)),
    };
    let len = file.len().await.map_err(step("looking at a segment"))?;
    if len > u64::from(mark.position) {
        file.set_len(u64::from(mark.position))
            .await
            .map_err(step("cutting a segment"))?;
    }
    file.sync(SyncKind::All)
        .await
        .map_err(sync("syncing a segment"))
}

/// Shortens the active segment to the blocks that have records. This needs no sync, because recovery
/// accepts both lengths.
async fn give_back<D: Disk>(plan: &Plan<D>, done: &mut JobDone<D>) -> Result<(), Failure> {
    let mark = plan.start.mark;
    let end = u64::from(mark.position).next_multiple_of(u64::from(BLOCK));
    let writer = done.writer.as_mut().filter(|it| it.segment == mark.segment);
    let path = plan.dir.segment_file(mark.segment, names::LOG);
    let shortening = async {
        let file = match writer {
            Some(writer) => {
                writer.allocated = writer.allocated.min(end);
                writer.file.clone()
            }
            None => plan.dir.disk().open(&path, files::WRITE).await?,
        };
        if file.len().await? > end {
            types::sometimes!(Rare: "a log gives preallocated space back");
            file.set_len(end).await?;
        }
        io::Result::Ok(())
    };
    match shortening.await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        shortened => shortened.map_err(step("giving space back"))?,
    }
    plan.dir.grant().set(0);
    Ok(())
}

/// Opens or creates the file of `segment`, if it is not already open.
async fn writer<D: Disk>(
    plan: &Plan<D>,
    done: &mut JobDone<D>,
    segment: i64,
) -> Result<(), Failure> {
    if done
        .writer
        .as_ref()
        .is_some_and(|writer| writer.segment == segment && writer.mode == plan.mode)
    {
        return Ok(());
    }
    let path = plan.dir.segment_file(segment, names::LOG);
    let options = OpenOptions::CREATE.mode(plan.mode);
    let known = done
        .writer
        .take()
        .filter(|writer| writer.segment == segment);
    match &known {
        // The I/O mode changes. Sync first, because errors of earlier writes are reported only for
        // the old handle.
        Some(known) => {
            types::sometimes!(Uncommon: "a log changes its I/O mode");
            let synced = known.file.sync(SyncKind::Data).await;
            synced.map_err(sync("syncing batches"))?;
        }
        // A file with durable batches has a durable name.
        None if plan.durable.segment == segment && plan.durable.position > 0 => {}
        None => done.dir_dirty = true,
    }
    let opened = plan.dir.disk().open(&path, options).await;
    let file = match opened {
        Err(error)
            if plan.mode == OpenMode::Direct
                && matches!(
                    error.kind(),
                    io::ErrorKind::Unsupported | io::ErrorKind::InvalidInput
                ) =>
        {
            plan.dir.disk().open(&path, OpenOptions::CREATE).await
        }
        opened => opened,
    };
    let file = file.map_err(step("making a segment"))?;
    let allocated = match &known {
        Some(known) => known.allocated,
        None => file.len().await.map_err(step("looking at a segment"))?,
    };
    done.writer = Some(Writer {
        segment,
        file,
        allocated,
        can_allocate: known.map_or(plan.preallocate, |known| known.can_allocate),
        mode: plan.mode,
    });
    Ok(())
}

/// The smallest and the largest amount of space to allocate at once.
const ROOM_MIN: u64 = 64 << 10;
const ROOM_STEP: u64 = 64 << 20;
/// A larger step takes at most one in [`FREE_PARTS`] of the free space.
const UNCHECKED_ROOM_MAX: u64 = 1 << 20;
const FREE_PARTS: u64 = 16;

/// Allocates disk space up to `end`, and as much again as the file already has. So small logs stay
/// small. It allocates less if its [grant](crate::write::space) is smaller, or the disk has too little space.
async fn reserve<D: Disk>(plan: &Plan<D>, writer: &mut Writer<D>, end: u64) -> Result<(), Failure> {
    if end <= writer.allocated || !writer.can_allocate {
        return Ok(());
    }
    let block = u64::from(BLOCK);
    let whole = u64::from(plan.segment_bytes).next_multiple_of(block);
    let mut more = writer.allocated.clamp(ROOM_MIN, ROOM_STEP);
    // Otherwise one log could take all of the freed reserve. With ext4, even a step that fails does that.
    if more > UNCHECKED_ROOM_MAX
        && let Ok(free) = plan.dir.disk().free_bytes(plan.dir.path()).await
    {
        more = more.min(free / FREE_PARTS).max(ROOM_MIN);
    }
    let least = end.next_multiple_of(block);
    let mut target = (writer.allocated + more)
        .min(whole)
        .max(end)
        .next_multiple_of(block);
    // If the disk was full, the freed reserve must be enough for all logs.
    if plan.probe {
        target = least;
    }
    target = least + plan.dir.grant().renew(target - least, block);
    let from = writer.allocated;
    let allocate = |to: u64| writer.file.allocate(from, to - from, Allocation::Extend);
    let mut allocated = allocate(target).await;
    if target > least && allocated.as_ref().is_err_and(is_full) {
        target = least;
        allocated = allocate(target).await;
    }
    match allocated {
        Ok(()) => writer.allocated = target,
        Err(error) if error.kind() == io::ErrorKind::Unsupported => {
            writer.can_allocate = false;
            plan.dir.grant().set(0);
        }
        Err(error) => return Err(step("reserving room")(error)),
    }
    Ok(())
}

async fn write<D: Disk>(
    plan: &Plan<D>,
    done: &mut JobDone<D>,
    chunks: &[Chunk],
) -> Result<(), Failure> {
    let Some(segment) = chunks.first().map(|chunk| chunk.segment) else {
        return Ok(());
    };
    plan.dir.write_deferred().await?;
    writer(plan, done, segment).await?;
    let mut rest = chunks;
    while let Some(first) = rest.first() {
        // Chunks that follow each other in the file are written with one call.
        let mut end = first.aligned_start;
        let count = rest
            .iter()
            .take_while(|chunk| {
                let adjacent = chunk.aligned_start == end;
                end = if adjacent {
                    chunk.end.next_multiple_of(BLOCK)
                } else {
                    end
                };
                adjacent
            })
            .count();
        let (run, others) = rest.split_at(count);
        let writer = done.writer.as_mut().expect("opened above");
        reserve(plan, writer, u64::from(end)).await?;
        let buffers = run.iter().map(Chunk::blocks).collect();
        let file = writer.file.for_class(plan.dir.write_class());
        file.write_at(u64::from(first.aligned_start), buffers)
            .await
            .map_err(step("writing batches"))?;
        done.chunks += count;
        done.written = run[count - 1].place;
        rest = others;
    }
    Ok(())
}

/// Allocates the space for the chunks, so that a full disk refuses them now and not later.
async fn defer<D: Disk>(
    plan: &Plan<D>,
    done: &mut JobDone<D>,
    chunks: &[Chunk],
    direct_bytes_min: usize,
) -> Result<(), Failure> {
    let (Some(last), Some(journal)) = (chunks.last(), plan.dir.journal()) else {
        unreachable!("a step has chunks, and only a log with a journal defers");
    };
    let writer = done.writer.as_mut().expect("the job only writes");
    reserve(plan, writer, u64::from(last.end.next_multiple_of(BLOCK))).await?;
    if !writer.can_allocate {
        return write(plan, done, chunks).await;
    }
    let memory = journal.deferred_memory();
    (plan.dir.deferred()).add(memory, writer, direct_bytes_min, chunks);
    done.is_deferred = true;
    done.chunks += chunks.len();
    done.written = last.place;
    if memory.is_used_up() {
        types::sometimes!(Uncommon: "deferred writes have too much memory");
        plan.dir.write_deferred().await?;
    }
    Ok(())
}

async fn close_segment<D: Disk>(
    plan: &Plan<D>,
    done: &mut JobDone<D>,
    seal: &Seal,
) -> Result<(), Failure> {
    let row = &seal.row;
    writer(plan, done, row.base).await?;
    let writer = done.writer.as_mut().expect("opened above");
    // If a later step fails, this segment takes more batches.
    writer.allocated = writer.allocated.min(u64::from(row.size));
    let file = writer.file.clone();
    file.set_len(u64::from(row.size))
        .await
        .map_err(step("cutting a segment"))?;
    file.sync(SyncKind::All)
        .await
        .map_err(sync("syncing a segment"))?;
    write_index(&plan.dir, row, &seal.index).await?;
    if done.dir_dirty {
        // `log-state` names the segment, so the name of the segment must be durable first.
        sync_dir(&plan.dir).await?;
        done.dir_dirty = false;
    }
    // Only Kafka's tools read this file.
    if let Some(epochs) = (seal.epochs.as_ref()).filter(|_| plan.dir.has_room_for_files()) {
        replace(&plan.dir, names::EPOCH_CHECKPOINT, epochs).await?;
    }
    replace(&plan.dir, names::STATE, &seal.state).await?;
    sync_dir(&plan.dir).await?;
    done.dir_dirty = false;
    done.writer = None;
    plan.dir.grant().set(0);
    done.seals += 1;
    done.written = seal.next;
    done.durable = Some(seal.next.mark);
    Ok(())
}

/// Writes a file that can be rebuilt, and syncs it. Does not use a temporary file.
pub(crate) async fn write_side_file<D: Disk>(
    disk: &D,
    path: &std::path::Path,
    bytes: Bytes,
) -> io::Result<()> {
    let file = disk.open(path, OpenOptions::CREATE).await?;
    let file = file.for_class(IoClass::Background);
    let len = bytes.len() as u64;
    file.write_at(0, vec![bytes]).await?;
    file.set_len(len).await?;
    file.sync(SyncKind::All).await
}

async fn make_durable<D: Disk>(plan: &Plan<D>, done: &mut JobDone<D>) -> Result<(), Failure> {
    let mark = done.written.mark;
    if plan.claim.is_some() {
        writer(plan, done, mark.segment).await?;
    }
    let mut syncing = Syncing {
        dir: plan.dir.clone(),
        data: done.writer.as_ref().map(|writer| writer.file.clone()),
        claims_file: done.claims_file.take(),
        claim: plan.claim.clone(),
        dir_dirty: done.dir_dirty,
    };
    let synced = syncing.run().await;
    done.claims_file = syncing.claims_file;
    synced?;
    // The number is used only after success. A failed claim is overwritten, so the last good claim
    // is never at risk.
    done.claim = syncing.claim.map(|claim| claim.number);
    done.dir_dirty = false;
    done.durable = Some(mark);
    done.synced = true;
    Ok(())
}

/// Syncs batches, their claim, and the names of new files together.
pub(crate) struct Syncing<D: Disk> {
    pub(crate) dir: Arc<Directory<D>>,
    /// The file of the claim's segment.
    pub(crate) data: Option<D::File>,
    pub(crate) claims_file: Option<D::File>,
    pub(crate) claim: Option<Claim>,
    pub(crate) dir_dirty: bool,
}

impl<D: Disk> Syncing<D> {
    pub(crate) async fn run(&mut self) -> Result<(), Failure> {
        if let Some(claim) = &self.claim {
            let is_metadata = self.dir.identity().is_metadata();
            if is_metadata || claim.lacks_digests() || claim.confirmed.position == 0 {
                let kind = if is_metadata {
                    SyncKind::Urgent
                } else {
                    SyncKind::Data
                };
                return self.sync_before_claim(kind).await;
            }
            let claims = self.write_claim().await?;
            let data = self.data.clone().expect("a claim is about a file");
            sync_both(data, claims, self.dir.write_class()).await?;
        }
        if self.dir_dirty {
            sync_dir(&self.dir).await?;
        }
        Ok(())
    }

    /// Takes a second round trip, and leaves recovery nothing to guess: what a claim names was durable,
    /// and everything else was not acknowledged. A node cannot start with uncertain metadata, and a
    /// claim that lacks digests could not decide the question. After the first sync of a segment, a
    /// deleted file would look like one that a crash has taken. That sync needs the directory anyway.
    async fn sync_before_claim(&mut self, kind: SyncKind) -> Result<(), Failure> {
        let data = self.data.clone().expect("a claim is about a file");
        let names = async {
            match self.dir_dirty {
                true => sync_dir(&self.dir).await,
                false => Ok(()),
            }
        };
        let data = data.for_class(self.dir.write_class());
        let (data, names) = future::join(data.sync(kind), names).await;
        data.map_err(sync("syncing batches"))?;
        names?;
        if let Some(claim) = &mut self.claim {
            claim.confirmed = claim.intended;
        }
        let synced = self.write_claim().await?.sync(kind).await;
        synced.map_err(sync("syncing a claim"))
    }

    /// Returns the file of the claims.
    async fn write_claim(&mut self) -> Result<D::File, Failure> {
        if self.claims_file.is_none() {
            let path = self.dir.file(names::CLAIMS);
            let file = self.dir.disk().open(&path, OpenOptions::CREATE).await;
            self.claims_file = Some(file.map_err(step("opening the claims"))?);
        }
        let file = self.claims_file.clone().expect("opened above");
        let claim = self.claim.as_ref().expect("there is a claim to write");
        write_claim(&file, claim, self.dir.seed()).await?;
        Ok(file)
    }
}

pub(crate) async fn write_claim(file: &impl File, claim: &Claim, seed: u32) -> Result<(), Failure> {
    let written = file.write_at(claim.slot_offset(), claim.blocks(seed));
    written.await.map_err(step("writing a claim"))
}

pub(crate) async fn sync_both<F: File>(data: F, claims: F, class: IoClass) -> Result<(), Failure> {
    let (data, claims) = (data.for_class(class), claims.for_class(class));
    let (data, claims) = future::join(data.sync(SyncKind::Data), claims.sync(SyncKind::Data)).await;
    data.map_err(sync("syncing batches"))?;
    claims.map_err(sync("syncing a claim"))
}

/// Checks for free space by allocating more space for the active segment.
async fn probe<D: Disk>(plan: &Plan<D>, done: &mut JobDone<D>) -> Result<(), Failure> {
    let segment = done.written.mark.segment;
    writer(plan, done, segment).await?;
    let writer = done.writer.as_mut().expect("opened above");
    let end = writer.allocated.max(u64::from(done.written.mark.position)) + 1;
    reserve(plan, writer, end).await?;
    let free = plan
        .dir
        .disk()
        .free_bytes(plan.dir.path())
        .await
        .map_err(step("asking for room"))?;
    if free == 0 {
        let error = io::Error::from(io::ErrorKind::StorageFull);
        return Err(Failure {
            fence: false,
            error,
            what: "asking for room",
        });
    }
    Ok(())
}

/// For a segment that `log-state` names already. Recovery takes an index with tags for complete.
pub(crate) async fn write_tags_last<D: Disk>(
    dir: &Directory<D>,
    base: i64,
    chain: u32,
    index: &SegmentIndex,
) -> io::Result<()> {
    for (suffix, bytes) in index.files(dir.index_seed(chain)) {
        let path = dir.segment_file(base, suffix);
        match suffix == names::TAGS {
            true => files::replace(dir.disk(), &path, bytes).await?,
            false => match write_side_file(dir.disk(), &path, bytes.clone()).await {
                // A write to a part of an unreadable block fails. A new file has other blocks.
                Err(error) if !is_full(&error) && !is_starved(&error) => {
                    files::replace(dir.disk(), &path, bytes).await?;
                }
                written => written?,
            },
        }
    }
    Ok(())
}
