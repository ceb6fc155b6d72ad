//! The part of a compaction pass that does no I/O. It turns the bytes of old segments into those of
//! new ones.

use std::ops::Range;

use bytes::Bytes;
use partition::{BatchMeta, Control, ProducerState};
use records::BatchHeader;

use super::CompactionError;
use super::cursor::Cursor;
use super::draft::{Draft, Limits};
use super::filter::{Decision, Filter};
use crate::format::batch_meta;
use crate::format::index::SegmentIndex;
use crate::format::state::SegmentRow;

pub(crate) struct Rewriter {
    pub(crate) filter: Filter,
    /// The open transactions at the current position.
    transactions: ProducerState,
    /// The new segment.
    draft: Option<Draft>,
}

const HAS_DRAFT: &str = "`begin` is called before its first batch";

/// The result for a piece.
pub(crate) struct Kept {
    /// The bytes to write.
    pub(crate) bytes: Vec<Bytes>,
    pub(crate) is_unchanged: bool,
}

impl Rewriter {
    pub(crate) fn new(filter: Filter) -> Rewriter {
        Rewriter {
            filter,
            transactions: ProducerState::default(),
            draft: None,
        }
    }

    /// The pass begins again at the start of the log.
    pub(crate) fn rewind(&mut self) {
        self.filter.rewind();
        self.transactions = ProducerState::default();
    }

    /// Starts a new segment.
    pub(crate) fn begin(&mut self, base: i64, seed: u32, limits: &Limits) {
        self.draft = Some(Draft::new(base, seed, limits, &self.transactions));
    }

    /// Whether `next` fits into the new segment completely.
    pub(crate) fn has_room(&self, next: &SegmentRow, limits: &Limits) -> bool {
        self.draft.as_ref().expect(HAS_DRAFT).has_room(next, limits)
    }

    /// Finishes the new segment, which replaces `sources`.
    pub(crate) fn finish(&mut self, sources: &[SegmentRow]) -> (SegmentRow, SegmentIndex) {
        self.draft.take().expect(HAS_DRAFT).finish(sources)
    }

    /// The batch stays in its old segment.
    pub(crate) fn skip(&mut self, header: &BatchHeader, meta: &BatchMeta) {
        match meta.control {
            Some(Control::EndTransaction { .. }) => {
                self.filter.outcomes.end(header);
            }
            _ => self.filter.outcomes.note_batch(header),
        }
        self.transactions
            .apply_transaction(meta, header.base_offset);
    }

    /// Adds the remaining batches of a piece to the new segment.
    ///
    /// # Errors
    /// [`CompactionError::Damaged`].
    pub(crate) fn rewrite(
        &mut self,
        cursor: &mut Cursor,
        piece: &Bytes,
    ) -> Result<Kept, CompactionError> {
        let mut kept = Kept {
            bytes: Vec::new(),
            is_unchanged: true,
        };
        let draft = self.draft.as_mut().expect(HAS_DRAFT);
        let (mut at, mut run) = (0, 0..0);
        cursor.each_batch(piece.clone(), |batch| {
            let size = batch.bytes().len();
            let lies = at..at + size;
            at = lies.end;
            let new = match self.filter.decide(batch) {
                Decision::Keep => {
                    if run.end != lies.start {
                        kept.push(piece, &run);
                        run.start = lies.start;
                    }
                    run.end = lies.end;
                    batch.bytes().clone()
                }
                Decision::Replace(new) => {
                    kept.push(piece, &run);
                    run = 0..0;
                    kept.bytes.push(new.clone());
                    kept.is_unchanged = false;
                    new
                }
                Decision::Delete => {
                    kept.is_unchanged = false;
                    return;
                }
            };
            let header = BatchHeader::parse(&new).expect("a batch stays one");
            let meta = batch_meta::of_batch(&header, &new);
            draft.add(&header, &meta, &mut self.transactions);
        })?;
        kept.push(piece, &run);
        Ok(kept)
    }
}

impl Kept {
    fn push(&mut self, piece: &Bytes, run: &Range<usize>) {
        if !run.is_empty() {
            self.bytes.push(piece.slice(run.clone()));
        }
    }
}
