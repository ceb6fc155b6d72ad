//! Reads batches. The log makes a plan, which then runs elsewhere.
//!
//! Reads return whole batches. Data from a file is checked first: the CRC of each batch, that the
//! offsets increase, and the tags of the intervals, which detect valid batches at a wrong place.
//! Damaged batches are never returned. Instead, the error has the damaged range of offsets.

use std::io;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use env::{Disk, File, OpenMode, OpenOptions};
use records::BatchHeader;
use records::layout::{self, HEADER_SIZE};
use types::{NextOffset, Offset, mutant};

use crate::closed_segments::{build_index, load_index};
use crate::directory::Directory;
use crate::error::ReadError;
use crate::index::{self, SegmentIndex, Span};
use crate::job::is_starved;
use crate::log::{Health, Log};
use crate::names;
use crate::read_ahead::{AHEAD_BYTES_MAX, PIECE_BYTES_MAX, ReadAhead};
use crate::segment::{FileCell, IndexCell, Replaced};
use crate::source::Source;
use crate::state::{FaultyRange, SegmentRow};
use crate::transactions::open_at_start;

/// The largest read from a file, unless a single batch is larger.
const READ_BYTES_MAX: usize = 8 << 20;

pub struct ReadPlan<D: Disk> {
    kind: Kind<D>,
}

enum Kind<D: Disk> {
    Memory(Vec<Bytes>),
    File(FilePlan<D>),
}

/// A read from a segment's file.
#[derive(Clone)]
pub(crate) struct FilePlan<D: Disk> {
    pub(crate) dir: Arc<Directory<D>>,
    pub(crate) mode: OpenMode,
    pub(crate) interval: u32,
    /// The segment, with `size` and `next` as far as it is written.
    pub(crate) row: SegmentRow,
    /// The size of the whole segment.
    pub(crate) total: u32,
    pub(crate) file: FileCell<D>,
    pub(crate) replaced: Replaced,
    /// The indexes, which the first read loads. For the active segment, only the needed part.
    pub(crate) index: IndexCell,
    pub(crate) from: Offset,
    pub(crate) max: NextOffset,
    pub(crate) max_bytes: usize,
    pub(crate) min_one: bool,
    /// The earlier segments that are needed to rebuild the index.
    pub(crate) before: Vec<SegmentRow>,
    /// Known damage. Ranges before `from` are skipped, and the read ends before later ones.
    pub(crate) faulty: Vec<FaultyRange>,
}

/// Checked batches, and their position in the segment.
#[derive(Clone, Debug, Default)]
pub(crate) struct Checked {
    pub(crate) start: u32,
    pub(crate) bytes: Bytes,
}

impl Checked {
    pub(crate) fn end(&self) -> u32 {
        self.start + self.bytes.len() as u32
    }

    /// The batches from `position` on, which must be the start or the end of a batch.
    pub(crate) fn bytes_from(&self, position: u32) -> Bytes {
        match position.checked_sub(self.start) {
            Some(before) if position < self.end() => self.bytes.slice(before as usize..),
            _ => Bytes::new(),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReadResult {
    /// The content in order. Batches can be split between two chunks.
    pub chunks: Vec<Bytes>,
    pub bytes: usize,
}

impl ReadResult {
    fn new(chunks: Vec<Bytes>) -> ReadResult {
        let bytes = chunks.iter().map(Bytes::len).sum();
        ReadResult { chunks, bytes }
    }
}

impl<D: Disk> Log<D> {
    /// Plans a read of whole batches, from the one that contains `from` up to `max` (the high
    /// watermark, the last stable offset or the end of the log). Returns as many as fit into
    /// `max_bytes`, with `min_one` at least one of any size. A read ends at the end of a segment.
    /// If `from` is not before `max`, the plan is empty.
    ///
    /// # Errors
    /// [`ReadError::OutOfRange`], [`ReadError::Faulty`] if `from` is known to be damaged, or
    /// [`ReadError::Offline`].
    pub fn read(
        &self,
        from: Offset,
        max: NextOffset,
        max_bytes: usize,
        min_one: bool,
    ) -> Result<ReadPlan<D>, ReadError> {
        if self.health() == Health::Offline {
            return Err(ReadError::Offline);
        }
        let end = self.log_end_offset();
        let start = self.start.offset();
        if from < start || from.0 > end.0 {
            return Err(ReadError::OutOfRange {
                offset: from,
                start,
                end,
            });
        }
        let max = if mutant!("STO-18") { end } else { max.min(end) };
        let max = self.damage.readable_to(from, max)?;
        if !from.is_before(max) {
            return Ok(ReadPlan::memory(Vec::new()));
        }
        if let Some(chunks) = self.tail.read(from, max, max_bytes, min_one) {
            return Ok(ReadPlan::memory(chunks));
        }
        let next = self.segments.first_offset(self.segments.number_of(from));
        if from < next {
            // There is a gap after compaction.
            return self.read(next, max, max_bytes, min_one);
        }
        let max_bytes = max_bytes.min(READ_BYTES_MAX);
        let plan = self.file_plan(from, max, max_bytes, min_one);
        if plan.row.size == 0 {
            // Not even the first batch is written completely, so the file may not exist.
            return Ok(ReadPlan::memory(Vec::new()));
        }
        Ok(ReadPlan {
            kind: Kind::File(plan),
        })
    }

    /// Plans a read from files.
    pub(crate) fn file_plan(
        &self,
        from: Offset,
        max: NextOffset,
        max_bytes: usize,
        min_one: bool,
    ) -> FilePlan<D> {
        let written = self.progress.written().mark;
        let number = self.segments.number_of(from);
        let (row, total, file, replaced, index) = match self.segments.closed().get(number) {
            Some(segment) => {
                let mut row = *segment.row();
                let total = row.size;
                if row.base == written.segment {
                    // The segment is closed in memory, but not on the disk.
                    (row.size, row.next) = (written.position, written.offset.0);
                }
                let index = Arc::clone(segment.index());
                (row, total, segment.file(), segment.replaced(), index)
            }
            None => {
                let active = self.segments.active();
                let (base, builder, total) = (active.base(), active.builder(), u32::MAX);
                let start = builder.index().position(from.0 - base);
                let len = max_bytes + self.config.index_interval_bytes as usize + AHEAD_BYTES_MAX;
                let part = builder.index().part(
                    start.saturating_sub(PIECE_BYTES_MAX),
                    start.saturating_add(u32::try_from(len).unwrap_or(u32::MAX)),
                );
                let row = active.row(written);
                let index = Arc::new(OnceLock::from(Arc::new(part)));
                (row, total, active.file(), active.replaced(), index)
            }
        };
        FilePlan {
            before: self.before(number),
            dir: self.dir_for_reads.clone(),
            mode: self.write_files.read_mode(row.base, &self.config),
            interval: self.config.index_interval_bytes,
            row,
            total,
            file: Arc::clone(file),
            replaced: Arc::clone(replaced),
            index,
            from,
            max,
            max_bytes,
            min_one,
            faulty: self.damage.ranges().to_vec(),
        }
    }

    /// It is unknown how segments were written before this start. Large ones were probably written
    /// with direct I/O.
    pub(crate) fn guess_io_mode(&mut self) {
        let active = self.segments.active().base();
        if self.tail.mark().position >= PIECE_BYTES_MAX {
            self.write_files.assume_direct(active);
        } else if let Some(last) = self.segments.rows().last() {
            self.write_files.assume_direct(last.base);
        }
    }

    /// The earlier segments that are needed to rebuild the index of this closed segment, if it is
    /// not in memory. They contain the starts of transactions that are open at the start of the
    /// segment.
    fn before(&self, number: usize) -> Vec<SegmentRow> {
        let closed = self.segments.closed();
        let Some(segment) = closed.get(number) else {
            return Vec::new();
        };
        if segment.index().get().is_some() {
            return Vec::new();
        }
        let first = self.segments.number_of(Offset(segment.row().unstable));
        let earlier = closed[..number].iter().skip(first);
        earlier.map(|segment| *segment.row()).collect()
    }
}

impl<D: Disk> ReadPlan<D> {
    fn memory(chunks: Vec<Bytes>) -> ReadPlan<D> {
        ReadPlan {
            kind: Kind::Memory(chunks),
        }
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        matches!(&self.kind, Kind::Memory(chunks) if chunks.is_empty())
    }

    /// The end of the read, if the plan knows it. A read ends at the end of a segment.
    #[must_use]
    pub fn end_max(&self) -> Option<NextOffset> {
        match &self.kind {
            Kind::Memory(_) => None,
            Kind::File(plan) => Some(plan.max.min(NextOffset(plan.row.next))),
        }
    }

    /// The approximate size of the read. For a file, this is the largest possible size.
    #[must_use]
    pub fn size_hint(&self) -> usize {
        match &self.kind {
            Kind::Memory(chunks) => chunks.iter().map(Bytes::len).sum(),
            Kind::File(plan) => plan.max_bytes.min(plan.row.size as usize),
        }
    }

    /// Runs the read.
    ///
    /// # Errors
    /// [`ReadError::Faulty`] if the first batch is damaged (a later one only ends the read),
    /// [`ReadError::Gone`] if the segment was deleted meanwhile, [`ReadError::Replaced`] if it was
    /// compacted, or [`ReadError::Io`].
    pub async fn run(self) -> Result<ReadResult, ReadError> {
        match self.kind {
            Kind::Memory(chunks) => Ok(ReadResult::new(chunks)),
            Kind::File(plan) => {
                let mut chunks = vec![plan.run().await?.bytes];
                chunks.retain(|chunk| !chunk.is_empty());
                Ok(ReadResult::new(chunks))
            }
        }
    }

    /// Runs a read for a consumer that will continue. Uses data that was read ahead, and starts to
    /// read the next part.
    ///
    /// # Errors
    /// As for [`ReadPlan::run`].
    pub async fn run_ahead(self, ahead: &ReadAhead<D>) -> Result<ReadResult, ReadError> {
        match self.kind {
            Kind::Memory(chunks) => Ok(ReadResult::new(chunks)),
            Kind::File(plan) => Ok(ReadResult::new(ahead.read(&plan).await?)),
        }
    }
}

impl<D: Disk> FilePlan<D> {
    fn io(&self, error: &io::Error) -> ReadError {
        match error.kind() {
            _ if is_starved(error) => ReadError::Starved,
            io::ErrorKind::NotFound if self.replaced.get().is_some() => ReadError::Gone,
            kind => ReadError::Io {
                kind,
                from: self.from,
            },
        }
    }

    /// Checks that the opened files still belong to this segment.
    fn check_not_replaced(&self) -> Result<(), ReadError> {
        match self.replaced.get() {
            Some(()) => Err(ReadError::Replaced),
            None => Ok(()),
        }
    }

    /// After a truncation, neither the bytes nor the errors of a read mean anything.
    fn unless_truncated<T>(&self, read: Result<T, ReadError>) -> Result<T, ReadError> {
        if self.dir.is_outdated() && !mutant!("STO-25/c") {
            return Err(ReadError::Replaced);
        }
        read
    }

    async fn open(&self) -> Result<D::File, ReadError> {
        if let Some(file) = self.file.get() {
            return Ok(file.clone());
        }
        let path = self.dir.segment_file(self.row.base, names::LOG);
        let disk = self.dir.disk();
        let file = match disk.open(&path, OpenOptions::READ.mode(self.mode)).await {
            // Some file systems do not support direct I/O.
            Err(error) if error.kind() == io::ErrorKind::Unsupported => {
                disk.open(&path, OpenOptions::READ).await
            }
            opened => opened,
        };
        let file = file.map_err(|error| self.io(&error))?;
        self.check_not_replaced()?;
        if !self.dir.budget().may_keep_reader(disk.open_files()) {
            return Ok(file);
        }
        // Another read may have opened it first. Both handles can be used.
        Ok(self.file.get_or_init(|| file).clone())
    }

    /// The indexes of the closed segment. They are loaded, or rebuilt if they are missing.
    pub(crate) async fn index(&self) -> Result<Arc<SegmentIndex>, ReadError> {
        self.unless_truncated(self.load_index().await)
    }

    async fn load_index(&self) -> Result<Arc<SegmentIndex>, ReadError> {
        if let Some(index) = self.index.get() {
            return Ok(Arc::clone(index));
        }
        let SegmentRow {
            base, size, chain, ..
        } = self.row;
        let loaded = load_index(&self.dir, base, size, chain).await;
        let index = match loaded {
            Ok(Some(index)) => index,
            // The index is missing, damaged or unreadable, so rebuild it.
            _ => {
                let open = open_at_start(&self.dir, &self.before, &self.row).await;
                let open = open.map_err(|error| self.io(&error))?;
                let file = self.open().await?;
                let mut source = Source::<D>::new(Some(file), u64::from(size));
                let (seed, interval) = (self.dir.seed(), self.interval);
                let built = build_index(&mut source, &self.row, open, seed, interval).await;
                built.map_err(|error| self.io(&error))?.index
            }
        };
        self.check_not_replaced()?;
        Ok(Arc::clone(self.index.get_or_init(|| Arc::new(index))))
    }

    /// Reads the batches.
    pub(crate) async fn run(&self) -> Result<Checked, ReadError> {
        let index = self.index().await?;
        let len = self.max_bytes.saturating_add(self.interval as usize);
        let from = self.from.0 - self.row.base;
        let span = index.span(from, len, self.row.size, self.total);
        self.read_span(&span).await
    }

    /// Reads the batches in `span`.
    pub(crate) async fn read_span(&self, span: &Span) -> Result<Checked, ReadError> {
        self.unless_truncated(self.read_with_retry(span).await)
    }

    async fn read_with_retry(&self, span: &Span) -> Result<Checked, ReadError> {
        let file = self.open().await?;
        match self.read_and_check(&file, span).await {
            // Try again with direct I/O, because the page cache can have an older version of the
            // file.
            Err(ReadError::Faulty { .. }) => {
                let path = self.dir.segment_file(self.row.base, names::LOG);
                let direct = OpenOptions::READ.mode(OpenMode::Direct);
                let opened = self.dir.disk().open(&path, direct).await;
                self.check_not_replaced()?;
                match opened {
                    Ok(file) => self.read_and_check(&file, span).await,
                    Err(_) => self.read_and_check(&file, span).await,
                }
            }
            looked => looked,
        }
    }

    /// Reads whole blocks from `from` to `to`.
    async fn read(&self, file: &D::File, from: u32, to: u32) -> Result<Bytes, ReadError> {
        let block = OpenMode::ALIGNMENT as u32;
        let (start, skip) = (from - from % block, (from % block) as usize);
        let len = to.saturating_sub(start).next_multiple_of(block) as usize;
        let bytes = file.read_at(u64::from(start), len).await;
        let bytes = bytes.map_err(|error| self.io(&error))?;
        let end = (to.saturating_sub(start) as usize).min(bytes.len());
        Ok(bytes.slice(skip.min(end)..end))
    }

    async fn read_and_check(&self, file: &D::File, span: &Span) -> Result<Checked, ReadError> {
        let mut bytes = self.read(file, span.start, span.end).await?;
        let mut walk = Walk::new(self, span);
        loop {
            match walk.run(&bytes) {
                Step::Done => break,
                Step::Need(end) if end <= self.row.size => {
                    bytes = self.read(file, span.start, end).await?;
                    if bytes.len() < (end - span.start) as usize {
                        walk.damage = Some("the file is shorter than it was");
                        break;
                    }
                    walk = Walk::new(self, span);
                }
                Step::Need(_) => {
                    walk.damage = Some("a batch declares more bytes than there are");
                    break;
                }
            }
        }
        if walk.served.0 < walk.served.1 {
            let (from, to) = walk.served;
            return Ok(Checked {
                start: span.start + from as u32,
                bytes: bytes.slice(from..to),
            });
        }
        match walk.damage {
            None => Ok(Checked::default()),
            Some(reason) => {
                let from = walk.next.max(self.from);
                let mut source = Source::<D>::new(Some(file.clone()), u64::from(self.row.size));
                let at = u64::from(span.start) + walk.position as u64 + 1;
                let to = match (walk.damaged_to, source.find_batch(at, walk.next).await) {
                    (Some(to), _) => to,
                    (None, Some((_, header))) if header.base_offset > from => {
                        header.base_offset.end_before()
                    }
                    _ => NextOffset(self.row.next),
                };
                Err(ReadError::Faulty {
                    from,
                    to: to.min(NextOffset(self.row.next)),
                    reason,
                })
            }
        }
    }
}

impl<D: Disk> FilePlan<D> {
    /// Finds the batches for the plan in checked `batches`, up to `left` bytes. Returns their start
    /// and end.
    pub(crate) fn choose(&self, batches: &[u8], left: usize, min_one: bool) -> (usize, usize) {
        let (mut start, mut end) = (0, 0);
        while let Ok(header) = BatchHeader::parse(&batches[end..]) {
            let size = header.total_size();
            if header.next_offset().0 <= self.from.0 {
                end += size;
                start = end;
                continue;
            }
            let fits = end - start + size <= left || min_one && start == end;
            if !fits || header.next_offset() > self.max {
                break;
            }
            end += size;
        }
        (start, end)
    }
}

enum Step {
    Done,
    /// The first batch is incomplete. It ends at this position of the file.
    Need(u32),
}

/// Checks batches from a file one by one.
struct Walk<'a, D: Disk> {
    plan: &'a FilePlan<D>,
    span: &'a Span,
    position: usize,
    /// The next offset. Before the first batch, only the base of the segment is known.
    next: Offset,
    started: bool,
    /// The range of bytes to return.
    served: (usize, usize),
    interval: usize,
    interval_start: usize,
    interval_from: Offset,
    tag: u32,
    /// The interval contains known damage, so its tag cannot be checked.
    unproven: bool,
    damage: Option<&'static str>,
    damaged_to: Option<NextOffset>,
}

impl<'a, D: Disk> Walk<'a, D> {
    fn new(plan: &'a FilePlan<D>, span: &'a Span) -> Walk<'a, D> {
        let next = Offset(plan.row.base);
        Walk {
            plan,
            span,
            position: 0,
            next,
            started: span.start == 0,
            served: (0, 0),
            interval: 0,
            interval_start: 0,
            interval_from: next,
            tag: plan.dir.seed(),
            unproven: false,
            damage: None,
            damaged_to: None,
        }
    }

    /// Checks all batches. If the tag of an interval is known, its batches are returned only after
    /// the tag was checked.
    fn run(&mut self, bytes: &Bytes) -> Step {
        let mut proven = (0, 0);
        let mut full = false;
        loop {
            let at = u64::from(self.span.start) + self.position as u64;
            if let Some((end, tag)) = self.span.intervals.get(self.interval)
                && at >= u64::from(*end)
            {
                let fits = at == u64::from(*end) && self.tag == *tag;
                if !fits && !self.unproven && !mutant!("STO-22/b") {
                    self.reject_interval();
                    break;
                }
                self.interval += 1;
                if at > u64::from(*end) {
                    // The damage reaches past the end of the interval.
                    continue;
                }
                self.unproven = false;
                self.interval_start = self.position;
                self.interval_from = self.next;
                self.tag = self.plan.dir.seed();
                proven = self.served;
                if full {
                    return Step::Done;
                }
            }
            if let Some(hole) = self.hole() {
                if hole.from >= self.plan.from {
                    break;
                }
                let Some(position) = self.end_of(hole, bytes) else {
                    let read = self.span.start as usize + bytes.len();
                    if read < self.plan.row.size as usize {
                        let more = (read + bytes.len()).min(self.plan.row.size as usize);
                        return Step::Need(more as u32);
                    }
                    self.damage = Some("nothing whole follows a damaged range");
                    break;
                };
                self.position = position;
                self.next = hole.to.position();
                (self.started, self.unproven) = (true, true);
                continue;
            }
            let rest = &bytes[self.position.min(bytes.len())..];
            let at_end = at >= u64::from(self.plan.row.size);
            if at_end || self.past_max() {
                break;
            }
            if rest.len() < HEADER_SIZE {
                if self.served == (0, 0)
                    && !full
                    && at + (rest.len() as u64) < u64::from(self.plan.row.size)
                {
                    return Step::Need((at + HEADER_SIZE as u64) as u32);
                }
                if at + (rest.len() as u64) >= u64::from(self.plan.row.size) {
                    self.damage = Some("the segment ends within a batch");
                }
                break;
            }
            let Ok(header) = BatchHeader::parse(rest) else {
                self.damage = Some("not the header of a batch");
                break;
            };
            if !self.continues(&header) {
                self.damage = Some("a batch with an offset of another place");
                break;
            }
            let size = header.total_size();
            let wanted = header.next_offset().0 > self.plan.from.0;
            let fits = self.served.1 - self.served.0 + size <= self.plan.max_bytes
                || self.served == (0, 0) && self.plan.min_one;
            let within = header.next_offset() <= self.plan.max;
            if wanted && (!fits || !within) {
                full = true;
            }
            if size > rest.len() {
                let needed = wanted && !full && self.served == (0, 0);
                if needed {
                    return Step::Need(
                        at.saturating_add(size as u64).min(u64::from(u32::MAX)) as u32
                    );
                }
                break;
            }
            if wanted && !full {
                if layout::verify_crc(&rest[..size]).is_err() && !mutant!("STO-01/c") {
                    self.damage = Some("checksum mismatch");
                    self.damaged_to = Some(header.next_offset());
                    self.next = header.base_offset;
                    break;
                }
                let start = if self.served == (0, 0) {
                    self.position
                } else {
                    self.served.0
                };
                self.served = (start, self.position + size);
            }
            if !self.started {
                self.interval_from = header.base_offset;
            }
            self.started = true;
            self.tag = index::chain(self.tag, &header);
            self.next = header.next_offset().position();
            self.position += size;
            if full && self.span.intervals.get(self.interval).is_none() {
                break;
            }
        }
        if self.damage == Some(FOREIGN) {
            self.served = proven;
        }
        Step::Done
    }

    /// The known damage at the current offset.
    fn hole(&self) -> Option<&'a FaultyRange> {
        let faulty = self.plan.faulty.iter();
        faulty
            .filter(|_| self.started)
            .find(|range| range.from <= self.next && self.next.is_before(range.to))
    }

    /// Where the log continues after `hole`, if `bytes` reach that far. A misdirected write can have
    /// left a valid batch with the same offset inside the hole. Recovery starts an interval at the
    /// right one, so that place is tried first.
    fn end_of(&self, hole: &FaultyRange, bytes: &Bytes) -> Option<usize> {
        let mut from = self.position;
        if let Some((end, _)) = self.span.intervals.get(self.interval)
            && *end < self.plan.row.size
        {
            let at = (end - self.span.start) as usize;
            if *bytes.get(at..)?.first_chunk()? == hole.to.0.to_be_bytes() {
                from = at;
            }
        }
        find_in(bytes, from, hole.to.position())
    }

    /// Whether the rest is not needed.
    fn past_max(&self) -> bool {
        self.span.intervals.get(self.interval).is_none() && !self.next.is_before(self.plan.max)
    }

    fn continues(&self, header: &BatchHeader) -> bool {
        let row = &self.plan.row;
        let expected = !self.started || header.base_offset >= self.next;
        expected && header.base_offset.0 >= row.base && header.next_offset().0 <= row.next
    }

    /// The tag of the interval is wrong, so none of its batches is returned.
    fn reject_interval(&mut self) {
        self.damage = Some(FOREIGN);
        self.damaged_to = Some(self.next.end_before());
        self.next = self.interval_from;
        self.position = self.interval_start;
    }
}

/// Finds a valid batch with this base offset.
fn find_in(bytes: &Bytes, from: usize, base_offset: Offset) -> Option<usize> {
    let wanted = base_offset.0.to_be_bytes();
    (from..bytes.len().saturating_sub(HEADER_SIZE)).find(|at| {
        let rest = &bytes[*at..];
        rest.starts_with(&wanted)
            && BatchHeader::parse(rest).is_ok_and(|header| {
                let batch = rest.get(..header.total_size());
                batch.is_some_and(|batch| layout::verify_crc(batch).is_ok())
            })
    })
}

const FOREIGN: &str = "batches of another place or time";
