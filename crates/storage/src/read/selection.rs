//! Selects the batches for a read from the bytes of a segment, by the rule of [`crate::format::proof`].

use std::ops::Range;

use records::BatchHeader;
use records::layout::verify_crc;
use types::{NextOffset, Offset};

use crate::error::ReadError;
use crate::format::index::Span;
use crate::format::proof::proven_len;
use crate::format::state::SegmentRow;

/// What a reader asks for.
#[derive(Clone, Copy)]
pub(crate) struct Wanted {
    pub(crate) from: Offset,
    pub(crate) max: NextOffset,
    /// Known damage starts at `max`. That can be inside a batch, where an earlier read started.
    pub(crate) ends_at_damage: bool,
    pub(crate) max_bytes: usize,
    pub(crate) min_one: bool,
}

const UNPROVEN: &str = "the batches there are not the ones that were written";

impl Wanted {
    /// The part of `bytes` to return, and the offset after it. They were read at `span` in the segment of `row`.
    ///
    /// # Errors
    /// [`ReadError::Faulty`] if the first batch is damaged. Later damage only ends the part.
    pub(crate) fn select(
        &self,
        bytes: &[u8],
        span: &Span,
        row: &SegmentRow,
        seed: u32,
    ) -> Result<(Range<usize>, Offset), ReadError> {
        let from = self.from;
        let damaged = |from, to, reason| Err(ReadError::Faulty { from, to, reason });
        let (mut part, mut next) = (0..0, from);
        // The end of the last proven batch.
        let mut end = 0;
        for (at, header) in proven_batches(bytes, span, seed) {
            let follows_damage = at > end;
            end = at + header.total_size();
            if !from.is_before(header.next_offset()) {
                continue;
            }
            let is_first = part.is_empty();
            if is_first && follows_damage && from < header.base_offset {
                return damaged(from, header.base_offset.end_before(), UNPROVEN);
            }
            if is_first && self.ends_at_damage && header.next_offset() > self.max {
                return damaged(from, header.next_offset(), "known to be damaged");
            }
            if is_first {
                part = at..at;
            }
            let fits = end - part.start <= self.max_bytes || is_first && self.min_one;
            if at > part.end || !fits || header.next_offset() > self.max {
                return Ok((part, next));
            }
            if verify_crc(&bytes[at..end]).is_err() {
                if is_first {
                    let first = from.min(header.base_offset);
                    return damaged(first, header.next_offset(), "checksum mismatch");
                }
                break;
            }
            (part.end, next) = (end, header.next_offset().position());
        }
        if part.is_empty() && end < (span.end - span.start) as usize {
            let to = span.last_entry.map(|last| row.base + i64::from(last) + 1);
            let to = to.filter(|_| span.end < row.size).unwrap_or(row.next);
            return damaged(from, NextOffset(to).max(from.next()), UNPROVEN);
        }
        Ok((part, next))
    }

    /// The size of the first batch, if it was too large for the [selected](Wanted::select) `part` of `bytes`.
    pub(crate) fn refused_bytes(&self, bytes: &[u8], part: &Range<usize>) -> Option<usize> {
        let header = BatchHeader::parse(part.is_empty().then(|| &bytes[part.start..])?).ok()?;
        let size = header.total_size();
        (size > self.max_bytes && self.from.is_before(header.next_offset())).then_some(size)
    }
}

/// The proven batches with their positions in `bytes`, which are too few if the file is too short.
fn proven_batches<'a>(
    bytes: &'a [u8],
    span: &'a Span,
    seed: u32,
) -> impl Iterator<Item = (usize, BatchHeader)> + 'a {
    let mut start = 0;
    span.intervals.iter().flat_map(move |(end, tag)| {
        let end = ((end - span.start) as usize).min(bytes.len());
        let mut at = std::mem::replace(&mut start, end);
        let proven = &bytes[..at + proven_len(&bytes[at..end], seed, *tag)];
        std::iter::from_fn(move || {
            let (position, header) = (at, BatchHeader::parse(&proven[at..]).ok()?);
            at += header.total_size();
            Some((position, header))
        })
    })
}
