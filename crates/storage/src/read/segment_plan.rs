//! A read from one segment, wherever that is stored.
//!
//! Reads by offset, lookups by time and the search for aborted transactions all use this plan. It
//! turns offsets into a range of bytes, gets them from its [`SegmentSource`], and checks them.

use std::sync::Arc;

use bytes::Bytes;
use records::BatchHeader;
use types::{NextOffset, Offset, sometimes};

use crate::error::ReadError;
use crate::format::index::{SegmentIndex, Span, interval_at};
use crate::format::state::SegmentRow;
use crate::read::selection::Wanted;
use crate::segment::local::LocalSource;
use crate::segment::source::{Layout, SegmentSource, SourceError};

#[derive(Clone)]
pub(crate) struct SegmentPlan<S> {
    pub(crate) source: S,
    pub(crate) from: Offset,
    pub(crate) max: NextOffset,
    /// Whether known damage starts at `max`.
    pub(crate) ends_at_damage: bool,
    pub(crate) max_bytes: usize,
    pub(crate) min_one: bool,
}

/// A read from a segment on the node's own disk.
pub(crate) type FilePlan<D> = SegmentPlan<LocalSource<D>>;

/// Checked batches, and their position in the segment.
#[derive(Clone, Debug, Default)]
pub(crate) struct Checked {
    pub(crate) start: u32,
    pub(crate) bytes: Bytes,
    /// The offset after the last batch, if there is one.
    pub(crate) next: Offset,
    /// The size of the first batch, if it was too large.
    pub(crate) refused_bytes: Option<usize>,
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

impl<S: SegmentSource> SegmentPlan<S> {
    /// The segment, with `size` and `next` as far as it can be read.
    pub(crate) fn row(&self) -> &SegmentRow {
        &self.source.layout().row
    }

    /// The start of the interval that has this offset, if the index is in memory.
    fn position(&self, offset: i64) -> Option<usize> {
        let index = self.source.loaded_index()?;
        Some(index.position(offset - self.row().base) as usize)
    }

    fn widest_interval(&self) -> usize {
        interval_at(self.row().size, self.source.layout().interval) as usize
    }

    pub(super) fn size_hint(&self) -> usize {
        let exact = self.source.history().lock().position_of(self.from);
        let start = exact.map(|it| it as usize).or(self.position(self.from.0));
        let left = (self.row().size as usize).saturating_sub(start.unwrap_or(0));
        // Zero would mean that the next partition has the first batch of the fetch.
        let least = usize::from(self.min_one);
        self.max_bytes.min(left).max(least)
    }

    /// Whether the last batch before `max` is sure to begin beyond the limit.
    pub(super) fn leaves_batches(&self) -> bool {
        let ends = self
            .position(self.from.0)
            .zip(self.position(self.max.0 - 1));
        ends.is_some_and(|(first, last)| last > first + self.widest_interval() + self.max_bytes)
    }

    /// The indexes of the segment. This loads them if necessary.
    pub(crate) async fn index(&self) -> Result<Arc<SegmentIndex>, ReadError> {
        let index = self.source.index().await;
        self.result_of(index)
    }

    /// After a truncation, neither the bytes nor the errors of a read mean anything.
    fn result_of<T>(&self, read: Result<T, SourceError>) -> Result<T, ReadError> {
        if self.source.is_outdated() {
            return Err(ReadError::Replaced);
        }
        read.map_err(|error| error.of_read(self.from))
    }

    /// Reads the batches.
    pub(crate) async fn run(&self) -> Result<Checked, ReadError> {
        let index = self.index().await?;
        if self.is_refused(&index).await {
            return Ok(Checked::default());
        }
        let read = self.read_span(self.span(&index)).await?;
        if let Some(bytes) = read.refused_bytes {
            self.source.history().lock().add_refused(self.from, bytes);
        }
        Ok(read)
    }

    /// The same if the position of the first batch may be known. The index is not exact, so `run` also
    /// reads the batch before the first, and the one after the last. With large batches, that is half.
    pub(crate) async fn run_from(&self, position: Option<u32>) -> Result<Checked, ReadError> {
        let index = self.index().await?;
        let exact =
            position.and_then(|it| self.span(&index).part(it, self.max_bytes, self.min_one));
        // Only the whole span tells the range of damage, and whether missing offsets are a gap.
        if let Some(span) = exact
            && let Ok(read) = self.read_span(span).await
            && BatchHeader::parse(&read.bytes).is_ok_and(|it| it.base_offset <= self.from)
        {
            sometimes!(Uncommon: "a read of a file begins where the last one has ended");
            return Ok(read);
        }
        self.run().await
    }

    pub(crate) fn span(&self, index: &SegmentIndex) -> Span {
        self.span_of(self.max_bytes.saturating_add(self.widest_interval()), index)
    }

    /// The intervals that have `len` bytes from the first batch on.
    fn span_of(&self, len: usize, index: &SegmentIndex) -> Span {
        let Layout { row, last_tag, .. } = self.source.layout();
        index.span(self.from.0 - row.base, len, row.size, *last_tag)
    }

    /// Whether the first batch is known to be too large, without a read of its records.
    pub(super) async fn is_refused(&self, index: &SegmentIndex) -> bool {
        if self.min_one {
            return false;
        }
        if self
            .source
            .history()
            .lock()
            .is_too_large(self.from, self.max_bytes)
        {
            return true;
        }
        let size = self.size_above_limit(index).await;
        size.inspect(|bytes| self.source.history().lock().add_refused(self.from, *bytes))
            .is_some()
    }

    /// The intervals that can have the first batch.
    pub(crate) fn first_span(&self, index: &SegmentIndex) -> Span {
        self.span_of(0, index)
    }

    /// The least size of the first batch, if each interval that can have it is a single batch above the
    /// limit. This reads only their headers.
    async fn size_above_limit(&self, index: &SegmentIndex) -> Option<usize> {
        let span = self.first_span(index);
        let (mut start, mut least) = (span.start, usize::MAX);
        for (end, _) in span.intervals {
            let len = (end - start) as usize;
            if len <= self.max_bytes || self.batch_size_at(start).await != Some(len) {
                return None;
            }
            (start, least) = (end, least.min(len));
        }
        (start > span.start).then_some(least)
    }

    /// `None` after an error, which the full read then reports.
    async fn batch_size_at(&self, position: u32) -> Option<usize> {
        let range = position..position + records::HEADER_SIZE as u32;
        let size = |header: Bytes| Ok(BatchHeader::parse(&header).ok().map(|it| it.total_size()));
        self.source.read_range(range, size).await.ok()?.ok()?
    }

    /// Reads the batches in `span`.
    pub(crate) async fn read_span(&self, span: Span) -> Result<Checked, ReadError> {
        let wanted = Wanted {
            from: self.from,
            max: self.max,
            ends_at_damage: self.ends_at_damage,
            max_bytes: self.max_bytes,
            min_one: self.min_one,
        };
        let Layout { row, seed, .. } = *self.source.layout();
        let read = self.source.read_range(span.start..span.end, move |bytes| {
            let (part, next) = wanted.select(&bytes, &span, &row, seed)?;
            Ok(Checked {
                start: span.start + part.start as u32,
                refused_bytes: wanted.refused_bytes(&bytes, &part),
                // Readers count only what they get, so a small part must not keep a large buffer.
                bytes: match part.len() < bytes.len() / 4 * 3 {
                    true => Bytes::copy_from_slice(&bytes[part]),
                    false => bytes.slice(part),
                },
                next,
            })
        });
        self.result_of(read.await)?
    }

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
