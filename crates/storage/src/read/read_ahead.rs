//! Reads the next part of a segment before a consumer asks for it.
//!
//! A local segment is read in *pieces* of about 1 MiB. They end at entries of its offset index, so
//! each has whole batches. A piece is checked once, like any other read, and returned without a copy.
//! All readers of a segment share its pieces. Pieces belong to an open file, not to a name, so the
//! pieces of a deleted or replaced segment are not used.
//!
//! A segment that was written without the page cache is read without it, too. But a piece that is
//! read a second time goes through the page cache, so that further readers spare the disk. That also
//! holds for reads that are not made ahead. If many reads are repeated, the first reader uses it, too.
//!
//! Nothing is read ahead for a reader that jumps around ([`crate::segment::read_history`]).
//!
//! A consumer of many files would need too many pieces. Its next reads are *prepared* instead: each
//! starts early, exactly as it was planned, and serves one reader.
//!
//! If a piece is not there yet, its reader waits for it. If reading it failed, or if there was no
//! memory for it, the reader reads the file itself.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use env::{Disk, Mutex, OpenMode};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use types::{NextOffset, Offset, sometimes};

use crate::error::ReadError;
use crate::format::index::{SegmentIndex, Span};
use crate::read::segment_plan::{Checked, FilePlan};
use crate::segment::ReadFile;
use crate::segment::read_history::{AHEAD_BYTES_MAX, PIECE_BYTES_MAX};
use crate::segment::source::SegmentSource;

/// Four reads are prepared for each reader until all pieces have this much memory. Then only one is.
const DEEP_BYTES_MAX: usize = 32 << 20;
/// How many pieces to keep after they were read, for other readers.
const KEPT: usize = 4;
/// Each read of a file searches the prepared ones.
const PREPARED_MAX: usize = 256;
/// Memory is counted in units of this size.
const UNIT_BYTES: u32 = 1024;

/// The pieces of a node. Clones share them.
#[derive(Clone)]
pub struct ReadAhead<D: Disk> {
    /// Oldest first.
    pieces: Arc<Mutex<Vec<Piece<D>>>>,
    prepared: Arc<Mutex<Vec<Prepared<D>>>>,
    room: Arc<Semaphore>,
    /// The units of `room`, free or not.
    units: usize,
    piece_bytes: u32,
}

struct Piece<D: Disk> {
    file: Weak<ReadFile<D>>,
    /// The number of the piece in the file.
    number: u32,
    /// Where the next piece begins.
    end: u32,
    reading: Reading,
    /// A reader has continued with the next piece.
    is_read: bool,
    /// No reader has used or approached it since [`ReadAhead::forget_idle`].
    is_idle: bool,
}

struct Prepared<D: Disk> {
    file: Weak<ReadFile<D>>,
    from: Offset,
    reading: Reading,
    /// It was there at the last [`ReadAhead::forget_idle`].
    is_idle: bool,
    /// The reader counts the memory itself.
    _room: OwnedSemaphorePermit,
}

/// `None` if the read failed.
type Reading = Shared<BoxFuture<'static, Option<Checked>>>;

/// The memory of a piece. It counts until the last reader has dropped it.
struct Counted {
    bytes: Bytes,
    _room: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl<D: Disk> ReadAhead<D> {
    /// Uses at most `bytes_max` of memory, in pieces of `piece_bytes`.
    #[must_use]
    pub fn new(bytes_max: usize, piece_bytes: u32) -> ReadAhead<D> {
        let units = (bytes_max / UNIT_BYTES as usize).min(Semaphore::MAX_PERMITS);
        ReadAhead {
            pieces: Arc::default(),
            prepared: Arc::default(),
            room: Arc::new(Semaphore::new(units)),
            units,
            piece_bytes: piece_bytes.clamp(1, PIECE_BYTES_MAX),
        }
    }

    /// Frees the pieces and the prepared reads that were not used since the last call.
    pub fn forget_idle(&self) {
        (self.pieces.lock()).retain_mut(|it| !std::mem::replace(&mut it.is_idle, true));
        self.prepared
            .lock()
            .retain_mut(|it| !std::mem::replace(&mut it.is_idle, true));
    }

    /// Reads the records of the plan. If `goes_on`, it also starts to read the next pieces.
    pub(crate) async fn read(
        &self,
        plan: &FilePlan<D>,
        goes_on: bool,
    ) -> Result<Vec<Bytes>, ReadError> {
        let index = plan.index().await?;
        let start = index.position(plan.from.0 - plan.row().base);
        let prepared = self.take_prepared(plan).await;
        let (mut chunks, mut end) = match prepared {
            Some(_) => Default::default(),
            None => self.take(plan, start).await,
        };
        let (mut next, had_pieces) = (None, !chunks.is_empty());
        if !had_pieces {
            let read = match prepared {
                Some(read) => read,
                None => read_file(plan, &index, self.piece_bytes).await?,
            };
            if read.bytes.is_empty() {
                return Ok(chunks);
            }
            (end, next) = (read.end(), Some(read.next));
            chunks.push(read.bytes);
        }
        let len = chunks.iter().map(Bytes::len).sum::<usize>() as u32;
        let is_sequential = plan.source.history().lock().add_read(end - len..end, next);
        if is_sequential {
            plan.source.dir.note_read(len as usize);
        }
        // Each piece would take a descriptor.
        if goes_on && is_sequential && !plan.source.lacks_descriptor() {
            self.begin_after(plan, &index, end, had_pieces);
        }
        Ok(chunks)
    }

    /// Starts the read of the plan, if it continues one without pieces, its file is open, and a
    /// quarter of the memory is free.
    pub(crate) fn prepare(&self, plan: FilePlan<D>) {
        let (Some(index), Some(_)) = (plan.source.loaded_index().cloned(), plan.source.handle())
        else {
            return;
        };
        let has_place = |all: &[Prepared<D>]| {
            all.len() < PREPARED_MAX && !all.iter().any(|it| it.is_for(&plan))
        };
        if plan
            .source
            .history()
            .lock()
            .position_of(plan.from)
            .is_none()
            || self.room.available_permits() < self.units / 4
            || !has_place(&self.prepared.lock())
        {
            return;
        }
        let Some(room) = self.make_room(&plan.span(&index), &mut self.pieces.lock()) else {
            return;
        };
        let (file, from, piece_bytes) = (
            Arc::downgrade(&plan.source.file),
            plan.from,
            self.piece_bytes,
        );
        let reading = async move { read_file(&plan, &index, piece_bytes).await.ok() };
        let reading = reading.boxed().shared();
        self.prepared.lock().push(Prepared {
            file,
            from,
            reading: reading.clone(),
            is_idle: false,
            _room: room,
        });
        start(reading);
    }

    /// `None` unless a prepared read has records, and they are within the limits of this plan.
    async fn take_prepared(&self, plan: &FilePlan<D>) -> Option<Checked> {
        let found = (self.prepared.lock().extract_if(.., |it| it.is_for(plan))).next()?;
        sometimes!(Rare: "a fetch finds its read prepared");
        // Another consumer may have caused it, for example one that gets open transactions.
        found.reading.await.filter(|read| {
            (1..=plan.max_bytes).contains(&read.bytes.len()) && read.next.end_before() <= plan.max
        })
    }

    /// Starts to read the pieces that follow a read up to `end`. A reader without pieces gets few: it may
    /// only take a look, or come so seldom that they are gone.
    fn begin_after(&self, plan: &FilePlan<D>, index: &SegmentIndex, end: u32, had_pieces: bool) {
        let used = (self.units - self.room.available_permits()) * UNIT_BYTES as usize;
        let is_deep = used < DEEP_BYTES_MAX && had_pieces;
        let reads = if is_deep { 4 } else { 1 };
        let ahead = plan.max_bytes.saturating_mul(reads).min(AHEAD_BYTES_MAX) as u32;
        let until = end.saturating_add(ahead).min(plan.row().size);
        for number in end / self.piece_bytes..=until / self.piece_bytes {
            self.begin(plan, index, number);
        }
    }

    /// The batches of the plan that are in pieces, and their end. `at` is the position of the first
    /// batch or of an earlier one.
    async fn take(&self, plan: &FilePlan<D>, mut at: u32) -> (Vec<Bytes>, u32) {
        let (mut chunks, mut left) = (Vec::new(), plan.max_bytes);
        // Do not wait for a small rest.
        while chunks.is_empty() || left > plan.max_bytes / 8 {
            let number = at / self.piece_bytes;
            let Some(reading) = self.find(plan, number) else {
                break;
            };
            let Some(piece) = reading.await else {
                self.pieces.lock().retain(|piece| !piece.is(plan, number));
                break;
            };
            let batches = piece.bytes_from(at);
            let min_one = plan.min_one && chunks.is_empty();
            let (start, end) = plan.choose(&batches, left, min_one);
            if start < end {
                if at == piece.start {
                    self.pass(plan, at);
                }
                chunks.push(batches.slice(start..end));
                left = left.saturating_sub(end - start);
            }
            at += end as u32;
            if end < batches.len() || end == 0 {
                break;
            }
        }
        (chunks, at)
    }

    fn find(&self, plan: &FilePlan<D>, number: u32) -> Option<Reading> {
        let mut pieces = self.pieces.lock();
        let found = pieces.iter_mut().find(|piece| piece.is(plan, number))?;
        found.is_idle = false;
        Some(found.reading.clone())
    }

    /// A reader has continued with the piece that begins at `at`.
    fn pass(&self, plan: &FilePlan<D>, at: u32) {
        let mut pieces = self.pieces.lock();
        let is_before = |piece: &&mut Piece<D>| piece.end == at && piece.is_of(plan);
        if let Some(passed) = pieces.iter_mut().find(is_before) {
            passed.is_read = true;
        }
        if pieces.iter().filter(|piece| piece.is_read).count() > KEPT {
            forget_read(&mut pieces);
        }
    }

    /// Starts to read a piece, if it is completely written and there is memory for it.
    fn begin(&self, plan: &FilePlan<D>, index: &SegmentIndex, number: u32) {
        let mut pieces = self.pieces.lock();
        if let Some(piece) = pieces.iter_mut().find(|piece| piece.is(plan, number)) {
            piece.is_idle = false;
            return;
        }
        let from = number * self.piece_bytes;
        let to = from.saturating_add(self.piece_bytes);
        let Some((offset, span)) = index.piece(from, to, plan.row().size, plan.source.total) else {
            return;
        };
        let Some(room) = self.make_room(&span, &mut pieces) else {
            return;
        };
        // Its own reader may have begun in this piece, so only its end tells.
        let mode = mode_for(plan, number, Offset(i64::MAX));
        sometimes!(Rare: "a piece is read again, through the page cache" if mode != plan.source.mode);
        let from = Offset(plan.row().base + offset);
        let mut piece = FilePlan {
            from,
            max: NextOffset(plan.row().next),
            max_bytes: (span.end - span.start) as usize,
            ..plan.clone()
        };
        piece.source.mode = match from.is_before(plan.source.direct_end) {
            true => mode,
            false => OpenMode::Buffered,
        };
        let end = span.end;
        let reading = async move {
            let read = piece.read_span(span).await.ok()?;
            let bytes = Bytes::from_owner(Counted {
                bytes: read.bytes,
                _room: room,
            });
            Some(Checked { bytes, ..read })
        };
        let reading = reading.boxed().shared();
        pieces.push(Piece {
            file: Arc::downgrade(&plan.source.file),
            number,
            end,
            reading: reading.clone(),
            is_read: false,
            is_idle: false,
        });
        drop(pieces);
        start(reading);
    }

    fn make_room(&self, span: &Span, pieces: &mut Vec<Piece<D>>) -> Option<OwnedSemaphorePermit> {
        let units = (span.end - span.start).div_ceil(UNIT_BYTES);
        loop {
            let room = Arc::clone(&self.room).try_acquire_many_owned(units).ok();
            if room.is_some() || !forget_read(pieces) {
                return room;
            }
        }
    }
}

impl<D: Disk> Piece<D> {
    fn is(&self, plan: &FilePlan<D>, number: u32) -> bool {
        self.number == number && self.is_of(plan)
    }

    fn is_of(&self, plan: &FilePlan<D>) -> bool {
        std::ptr::eq(self.file.as_ptr(), Arc::as_ptr(&plan.source.file))
    }
}

impl<D: Disk> Prepared<D> {
    fn is_for(&self, plan: &FilePlan<D>) -> bool {
        self.from == plan.from && std::ptr::eq(self.file.as_ptr(), Arc::as_ptr(&plan.source.file))
    }
}

/// Reads the records of the plan without pieces.
async fn read_file<D: Disk>(
    plan: &FilePlan<D>,
    index: &SegmentIndex,
    piece_bytes: u32,
) -> Result<Checked, ReadError> {
    // The read can start in a piece that this reader has finished. The end of its first batch is not there.
    let number = plan.first_span(index).end.saturating_sub(1) / piece_bytes;
    let mut plan = plan.clone();
    plan.source.mode = mode_for(&plan, number, plan.from);
    let known_start = plan.source.history().lock().position_of(plan.from);
    let read = plan.run_from(known_start).await?;
    let mut history = plan.source.history().lock();
    match read.bytes.is_empty() {
        true => history.cancel_read(number, plan.from),
        false => history.add_pieces(read.start / piece_bytes..read.end() / piece_bytes),
    }
    Ok(read)
}

/// The I/O mode for a read in this piece that begins now.
fn mode_for<D: Disk>(plan: &FilePlan<D>, number: u32, from: Offset) -> OpenMode {
    match plan.source.history().lock().begin_read(number, from) {
        true => OpenMode::Buffered,
        false => plan.source.mode,
    }
}

/// Polls it once, so that the disk starts to work.
fn start(reading: Reading) {
    let _ = reading.now_or_never();
}

/// Removes the oldest piece that was read.
fn forget_read<D: Disk>(pieces: &mut Vec<Piece<D>>) -> bool {
    let oldest = pieces.iter().position(|piece| piece.is_read);
    oldest.map(|oldest| pieces.remove(oldest)).is_some()
}
