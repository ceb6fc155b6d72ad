//! A compaction pass. It first reads the dirty part of the log to find the newest offset of each
//! key. Then it reads the whole log from the start and writes new segments.
//!
//! The pass itself does not change the log. It returns [`Replacement`]s, oldest first, and the log
//! takes each over ([`crate::upkeep::Maintenance::replace_segments`]) before the pass continues. So older records
//! are durably deleted before newer ones with the same key. A tombstone is never deleted before the
//! records that it deletes.
//!
//! If the segments that a pass works on are deleted, it keeps its keys and goes on with the rest of the log
//! ([`crate::upkeep::compaction::Compaction::resume_compaction`]).

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use env::{Disk, File, IoClass};
use futures_util::future::join;
use types::{NextOffset, Offset, knob};

use crate::format::forward_reader::ForwardReader;
use crate::format::index::SegmentIndex;
use crate::format::names;
use crate::format::state::SegmentRow;
use crate::read::transactions::AbortedPlan;
use crate::segment::closed_segments::each_batch;
use crate::upkeep::compaction::cursor::Cursor;
use crate::upkeep::compaction::draft::Limits;
use crate::upkeep::compaction::filter::Filter;
use crate::upkeep::compaction::output::{Finished, Output};
use crate::upkeep::compaction::rewriter::Rewriter;
use crate::upkeep::compaction::{CompactionError, Pace};
use crate::write::directory::Directory;

/// At most this many old segments become one, so that their space is freed soon.
pub(super) const SOURCES_MAX: usize = 64;

pub struct Pass<D: Disk> {
    pub(crate) dir: Arc<Directory<D>>,
    pub(crate) dir_for_reads: Arc<Directory<D>>,
    pub(crate) limits: Limits,
    /// The size of a read.
    pub(crate) piece_bytes: usize,
    /// The segments that the pass has not reached yet.
    pub(crate) sources: VecDeque<OldSegment>,
    /// The base offset of the oldest segment that its current step needs.
    pub(crate) needed: i64,
    /// At most so many segments become one.
    pub(crate) sources_max: usize,
    /// The start of the dirty part.
    pub(crate) from: Offset,
    pub(crate) has_keys: bool,
    /// Reads the aborted transactions. Used before the keys are read.
    pub(crate) aborted: Option<AbortedPlan<D>>,
    /// `None` while another thread works on a piece.
    pub(crate) rewriter: Option<Box<Rewriter>>,
    pub(crate) stats: Stats,
}

#[derive(Clone, Copy)]
pub(crate) struct OldSegment {
    pub(crate) row: SegmentRow,
    /// Damaged segments are not changed.
    pub(crate) is_damaged: bool,
}

/// Statistics of a pass.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// The dirty part counts twice.
    pub bytes_read: u64,
    pub bytes_written: u64,
    /// Distinct keys in the dirty part.
    pub keys: usize,
    /// The memory for the keys.
    pub key_bytes: usize,
}

/// Closed segments and the new segment that replaces them. `None` if no records are left.
pub struct Replacement<D: Disk> {
    pub(crate) read_from: Arc<Directory<D>>,
    pub(crate) sources: Vec<SegmentRow>,
    pub(crate) segment: Option<NewSegment<D>>,
}

/// A new segment, durable under a temporary name.
pub(crate) struct NewSegment<D: Disk> {
    pub(crate) row: SegmentRow,
    pub(crate) index: SegmentIndex,
    pub(crate) file: D::File,
}

const NOT_OFFLOADED: &str = "no other thread has the rewriter";

impl<D: Disk> Pass<D> {
    /// Continues until some segments can be replaced. Returns `None` at the end of the log.
    ///
    /// # Errors
    /// The pass has ended. Only the replacements that it returned before have an effect.
    pub async fn next(
        &mut self,
        pace: &impl Pace,
    ) -> Result<Option<Replacement<D>>, CompactionError> {
        let reached = self.advance(pace).await;
        if self.dir_for_reads.is_outdated() {
            return Err(CompactionError::Stopped);
        }
        reached
    }

    async fn advance(
        &mut self,
        pace: &impl Pace,
    ) -> Result<Option<Replacement<D>>, CompactionError> {
        if let Some(aborted) = self.aborted.take() {
            self.read_keys(aborted, pace).await?;
        }
        while let Some(first) = self.next_source() {
            self.needed = first.row.base;
            if first.is_damaged {
                self.skip(&first.row).await?;
                continue;
            }
            let mut output = Output::new(&self.dir, first.row.base);
            match self.rewrite(first.row, &mut output, pace).await {
                Ok(None) => {}
                Ok(replacement) => return Ok(replacement),
                Err(error) => {
                    output.discard().await;
                    return Err(error);
                }
            }
        }
        Ok(None)
    }

    /// Says that the dirty part can have batches that another replica has compacted. Their tombstones
    /// then stay for the whole `delete.retention.ms` after this pass.
    #[must_use]
    pub fn among_replicas(mut self) -> Pass<D> {
        self.rewriter().filter.copied_from = Some(self.from);
        self
    }

    /// Where the dirty part starts after this pass.
    #[must_use]
    pub fn compacted(&self) -> Offset {
        let filter = self.filter();
        filter.unapplied.unwrap_or(filter.mapped)
    }

    #[must_use]
    pub fn stats(&self) -> Stats {
        self.stats
    }

    /// Goes on with `sources`, which are what is left of the log.
    pub(super) fn rewind(&mut self, sources: VecDeque<OldSegment>) {
        self.needed = sources.front().map_or(i64::MAX, |it| it.row.base);
        self.sources = sources;
        self.rewriter().rewind();
        if self.has_keys {
            // A smaller merge may be done before the next deletion.
            self.sources_max = self.sources_max.div_ceil(4);
        }
    }

    pub(super) fn filter(&self) -> &Filter {
        &self.rewriter.as_ref().expect(NOT_OFFLOADED).filter
    }

    fn rewriter(&mut self) -> &mut Rewriter {
        self.rewriter.as_mut().expect(NOT_OFFLOADED)
    }

    fn next_source(&mut self) -> Option<OldSegment> {
        let mapped = self.filter().mapped;
        let is_covered = |source: &mut OldSegment| source.row.base < mapped.0;
        self.sources.pop_front_if(is_covered)
    }

    /// Reads the keys of the dirty part.
    async fn read_keys(
        &mut self,
        aborted: AbortedPlan<D>,
        pace: &impl Pace,
    ) -> Result<(), CompactionError> {
        let (aborted, unknown) = aborted.all().await?;
        for range in unknown {
            if (self.sources.iter()).any(|it| !it.is_damaged && range.meets(&it.row)) {
                return Err(CompactionError::UnknownOutcome(range));
            }
        }
        let filter = &mut self.rewriter().filter;
        filter.set_aborted(&aborted);
        let (mapped, from) = (filter.mapped, self.from);
        let dirty = self.sources.iter().copied();
        let dirty: Vec<OldSegment> = dirty.filter(|source| source.row.next > mapped.0).collect();
        for source in dirty {
            self.needed = source.row.base;
            if !source.is_damaged {
                let mut reading = self.open(&source.row).await?;
                let add_keys = move |rewriter: &mut Rewriter, cursor: &mut Cursor, piece| {
                    cursor.each_batch(piece, |batch| rewriter.filter.add_keys(batch, from))
                };
                while self.work(&mut reading, pace, add_keys).await?.is_some() {}
            }
            if !self
                .rewriter()
                .filter
                .finish_keys(NextOffset(source.row.next))
            {
                break;
            }
        }
        let keys = &self.rewriter().filter.keys;
        (self.stats.keys, self.stats.key_bytes) = (keys.len(), keys.memory());
        self.has_keys = true;
        Ok(())
    }

    /// Reads a segment that does not change, because its transactions are needed.
    async fn skip(&mut self, row: &SegmentRow) -> Result<(), CompactionError> {
        let reading = match self.open(row).await {
            // A missing file is damage, too.
            Err(CompactionError::Disk(error)) if error.kind() == io::ErrorKind::NotFound => None,
            opened => Some(opened?),
        };
        let rewriter = self.rewriter();
        if let Some(mut reading) = reading {
            each_batch(&mut reading.source, row, |_, header, meta, _| {
                rewriter.skip(header, meta);
            })
            .await?;
        }
        rewriter.filter.outcomes.skip_damage();
        rewriter.filter.has_skipped = true;
        Ok(())
    }

    /// Writes a new segment with what is left of `first` and of the following segments that fit.
    /// Returns `None` if nothing changes.
    async fn rewrite(
        &mut self,
        first: SegmentRow,
        output: &mut Output<D>,
        pace: &impl Pace,
    ) -> Result<Option<Replacement<D>>, CompactionError> {
        let (piece_bytes, limits, seed) = (self.piece_bytes, self.limits, self.dir.seed());
        self.rewriter().begin(first.base, seed, &limits);
        let mut sources = vec![first];
        let mut next = Some(first);
        while let Some(row) = next {
            self.rewrite_segment(&row, output, pace).await?;
            next = self.next_to_merge(sources.len());
            if let Some(row) = next {
                output.begin(piece_bytes, pace).await?;
                sources.push(row);
            }
        }
        let (row, index) = self.rewriter().finish(&sources);
        self.stats.bytes_written += output.written();
        let segment = match output.finish(&row).await? {
            Finished::Unchanged => return Ok(None),
            Finished::Empty => None,
            Finished::Written(file) => Some(NewSegment { row, index, file }),
        };
        Ok(Some(Replacement {
            read_from: self.dir_for_reads.clone(),
            sources,
            segment,
        }))
    }

    /// Writes each piece while it works on the next one.
    async fn rewrite_segment(
        &mut self,
        row: &SegmentRow,
        output: &mut Output<D>,
        pace: &impl Pace,
    ) -> Result<(), CompactionError> {
        let (mut reading, mut unwritten) = (self.open(row).await?, Vec::new());
        let rewrite =
            |rewriter: &mut Rewriter, cursor: &mut Cursor, piece| rewriter.rewrite(cursor, &piece);
        loop {
            let write = output.write(std::mem::take(&mut unwritten), pace);
            let (written, kept) = join(write, self.work(&mut reading, pace, rewrite)).await;
            let Some(kept) = written.and(kept)? else {
                return Ok(());
            };
            if !(kept.is_unchanged && output.skip(&kept.bytes)) {
                output.begin(self.piece_bytes, pace).await?;
                unwritten = kept.bytes;
            }
        }
    }

    /// The next old segment, if it can be merged into the new one.
    fn next_to_merge(&mut self, merged: usize) -> Option<SegmentRow> {
        let next = self.sources.front()?;
        let is_covered = next.row.base < self.filter().mapped.0;
        let has_room = self
            .rewriter
            .as_ref()
            .expect(NOT_OFFLOADED)
            .has_room(&next.row, &self.limits);
        if !is_covered
            || next.is_damaged
            || !has_room
            || merged
                >= self
                    .sources_max
                    .min(knob!("segments merged into one": SOURCES_MAX, 2..=3))
        {
            return None;
        }
        self.sources.pop_front().map(|next| next.row)
    }

    async fn open(&self, row: &SegmentRow) -> Result<Reading<D>, CompactionError> {
        let (disk, path) = (self.dir.disk(), self.dir.segment_file(row.base, names::LOG));
        // Direct I/O, so that compaction does not fill the page cache.
        let file = crate::format::files::open_direct(disk, &path).await?;
        let len = file.len().await?;
        Ok(Reading {
            source: ForwardReader::new(
                Some(file),
                len.min(u64::from(row.size)),
                IoClass::Background,
            )
            .reading_ahead(),
            cursor: Cursor::start(row, self.dir.seed()),
        })
    }

    /// Reads the next piece of a segment and runs `work` on it outside the task. Returns `None` at
    /// the end.
    async fn work<T: Send + 'static>(
        &mut self,
        reading: &mut Reading<D>,
        pace: &impl Pace,
        work: impl FnOnce(&mut Rewriter, &mut Cursor, Bytes) -> Result<T, CompactionError>
        + Send
        + 'static,
    ) -> Result<Option<T>, CompactionError> {
        let piece = reading
            .cursor
            .read(&mut reading.source, self.piece_bytes)
            .await?;
        let Some(piece) = piece else {
            return Ok(None);
        };
        if !pace.allow(piece.len()).await || self.dir_for_reads.is_outdated() {
            return Err(CompactionError::Stopped);
        }
        self.stats.bytes_read += piece.len() as u64;
        let (mut rewriter, mut cursor) =
            (self.rewriter.take().expect(NOT_OFFLOADED), reading.cursor);
        let worked = pace.offload(move || {
            let done = work(&mut rewriter, &mut cursor, piece);
            (rewriter, cursor, done)
        });
        let (rewriter, cursor, done) = worked.await;
        self.rewriter = Some(rewriter);
        reading.cursor = cursor;
        done.map(Some)
    }
}

struct Reading<D: Disk> {
    source: ForwardReader<D>,
    cursor: Cursor,
}
