//! Divides each closed segment into intact batches and holes.
//!
//! A damaged header takes the [proof](crate::format::proof) of its neighbours with it. Those are kept if they
//! have a correct checksum, and continue the proven batches before or after the damage without a break. A batch
//! in the middle of the damage is not kept, because a misdirected write can have brought it from another log.

use std::ops::Range;

use bytes::Bytes;
use env::Disk;
use partition::EpochCache;
use records::BatchHeader;
use types::{LeaderEpoch, NextOffset, Offset};

use crate::error::StorageError;
use crate::format::forward_reader::ForwardReader;
use crate::format::state::{FaultyRange, SegmentRow};
use crate::tools::salvage::Salvage;

/// No marker of a transaction is larger.
const MARKER_BYTES_MAX: usize = 96;

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Surveyed {
    pub(super) row: SegmentRow,
    pub(super) pieces: Vec<Piece>,
}

impl Surveyed {
    pub(super) fn is_damaged(&self) -> bool {
        !self.pieces.iter().all(Piece::is_proven)
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Piece {
    Intact {
        bytes: Range<u64>,
        is_proven: bool,
    },
    Hole(Hole),
    /// Batches without a proof and without a flaw.
    Undecided(FaultyRange),
}

impl Piece {
    pub(super) fn is_proven(&self) -> bool {
        matches!(self, Piece::Intact { is_proven, .. } if *is_proven)
    }

    pub(super) fn hole(&self) -> Option<&Hole> {
        match self {
            Piece::Hole(hole) => Some(hole),
            Piece::Intact { .. } | Piece::Undecided(_) => None,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Hole {
    /// The range is empty if only bytes between two batches are damaged.
    pub(super) offsets: FaultyRange,
    pub(super) may_have_markers: bool,
}

/// Bytes of a segment, and the offsets that belong there.
#[derive(Clone)]
struct Run {
    bytes: Range<u64>,
    offsets: FaultyRange,
}

impl Run {
    fn of_batch(at: u64, header: &BatchHeader) -> Run {
        Run {
            bytes: at..at + header.total_size() as u64,
            offsets: FaultyRange {
                from: header.base_offset,
                to: header.next_offset(),
            },
        }
    }

    fn extend(&mut self, next: &Run) {
        (self.bytes.end, self.offsets.to) = (next.bytes.end, next.offsets.to);
    }
}

impl<D: Disk> Salvage<'_, D> {
    pub(super) async fn survey(&self, epochs: &EpochCache) -> Result<Vec<Surveyed>, StorageError> {
        let mut all = Vec::new();
        for row in self.contents.segments.rows().copied() {
            let pieces = self.pieces(&row, epochs).await?;
            all.push(Surveyed { row, pieces });
        }
        Ok(all)
    }

    async fn pieces(
        &self,
        row: &SegmentRow,
        epochs: &EpochCache,
    ) -> Result<Vec<Piece>, StorageError> {
        let mut source = self.contents.source(row.base).await?;
        let (mut pieces, mut at, mut from) = (Vec::new(), 0, Offset(row.base));
        for (run, hole) in self.proven_runs(row).await? {
            if at < run.bytes.start {
                let to = run.offsets.from.end_before();
                let (bytes, offsets) = (at..run.bytes.start, FaultyRange { from, to });
                let unproven = Run { bytes, offsets };
                pieces.extend(self.search(&mut source, row, &unproven, epochs).await);
            }
            (at, from) = (run.bytes.end, run.offsets.to.position());
            let (bytes, is_proven) = (run.bytes, true);
            pieces.push(hole.map_or(Piece::Intact { bytes, is_proven }, Piece::Hole));
        }
        let to = self.end_with_damage(row);
        if from.is_before(to) || at < u64::from(row.size) {
            // Recovery ends the row of a segment before the damage, and leaves the file as it is.
            let (bytes, offsets) = (at..source.len(), FaultyRange { from, to });
            let unproven = Run { bytes, offsets };
            pieces.extend(self.search(&mut source, row, &unproven, epochs).await);
        }
        Ok(pieces)
    }

    /// The batches with a proven header. One whose records are damaged is a hole.
    async fn proven_runs(
        &self,
        row: &SegmentRow,
    ) -> Result<Vec<(Run, Option<Hole>)>, StorageError> {
        let mut runs: Vec<(Run, Option<Hole>)> = Vec::new();
        let walked = self
            .contents
            .each_proven_batch(row, 0, |position, header, meta| {
                let run = Run::of_batch(position.into(), header);
                // The proof does not cover the attributes, but a flipped bit leaves one of these two.
                let may_have_markers = header.total_size() <= MARKER_BYTES_MAX
                    && (header.attributes.is_control() || header.attributes.is_transactional());
                let hole = meta.is_none().then_some(Hole {
                    offsets: run.offsets,
                    may_have_markers,
                });
                match runs.last_mut() {
                    Some((last, None)) if hole.is_none() && last.bytes.end == run.bytes.start => {
                        last.extend(&run);
                    }
                    _ => runs.push((run, hole)),
                }
            });
        walked.await?;
        Ok(runs)
    }

    /// The end of a segment, with the missing records between it and the next one.
    fn end_with_damage(&self, row: &SegmentRow) -> NextOffset {
        let is_missing = |it: &FaultyRange| it.from.0 <= row.next && row.next < it.to.0;
        let next_base = self.contents.segments.base_after(row.base);
        NextOffset(match self.contents.damage.ranges().iter().any(is_missing) {
            true => next_base.min(row.base + i64::from(i32::MAX)),
            false => row.next,
        })
    }

    /// Finds the intact batches at both ends of a range without a proof.
    async fn search(
        &self,
        source: &mut ForwardReader<D>,
        row: &SegmentRow,
        all: &Run,
        epochs: &EpochCache,
    ) -> Vec<Piece> {
        let is_dense = NextOffset(row.base) >= self.upkeep.compacted.gaps_to();
        let mut runs = valid_runs(source, all, epochs, is_dense).await;
        let is_first = |run: &Run| {
            run.bytes.start == all.bytes.start
                && (!is_dense || run.offsets.from == all.offsets.from)
        };
        let is_last = |run: &mut Run| {
            run.offsets.to == all.offsets.to || !is_dense && run.bytes.end == all.bytes.end
        };
        let mut last = runs.pop_if(is_last);
        if last.as_ref().is_some_and(is_first) {
            return vec![Piece::Undecided(all.offsets)];
        }
        let mut first = runs.into_iter().next().filter(is_first);
        // All logs begin at position 0, so a batch of another log fits there most easily.
        if all.bytes.start == 0
            && is_dense
            && row.first_timestamp >= 0
            && let Ok(Some(header)) = source.header(0).await
            && header.max_timestamp.0 != row.first_timestamp
        {
            first = None;
        }
        if let (Some(before), Some(after)) = (&first, &last)
            && after.offsets.from.is_before(before.offsets.to)
        {
            (first, last) = (None, None);
        }
        let offsets = FaultyRange {
            from: (first.as_ref()).map_or(all.offsets.from, |it| it.offsets.to.position()),
            to: (last.as_ref()).map_or(all.offsets.to, |it| it.offsets.from.end_before()),
        };
        let hole = Piece::Hole(Hole {
            offsets,
            may_have_markers: offsets.from.is_before(offsets.to),
        });
        let intact = |run: Run| Piece::Intact {
            bytes: run.bytes,
            is_proven: false,
        };
        [first.map(intact), Some(hole), last.map(intact)]
            .into_iter()
            .flatten()
            .collect()
    }
}

/// The batches in `all` that have a correct checksum, and whose offsets and leader epochs can belong there.
async fn valid_runs<D: Disk>(
    source: &mut ForwardReader<D>,
    all: &Run,
    epochs: &EpochCache,
    is_dense: bool,
) -> Vec<Run> {
    let FaultyRange { from, to } = all.offsets;
    let fits = |at: u64, header: &BatchHeader| {
        at + header.total_size() as u64 <= all.bytes.end
            && from <= header.base_offset
            && header.next_offset() <= to
            && (epochs.epoch_at(header.base_offset)).is_none_or(|it| it <= header.leader_epoch)
            && (epochs.epoch_at(to.position())).is_none_or(|it| header.leader_epoch <= it)
    };
    let (mut runs, mut at, mut epoch) = (Vec::<Run>::new(), all.bytes.start, LeaderEpoch::NONE);
    while at < all.bytes.end {
        let batch = batch_at(source, at).await;
        let Some((header, _)) = batch.filter(|(header, _)| fits(at, header)) else {
            match source.find_batch(at + 1, from.plus(-1)).await {
                Some((next, _)) => at = next,
                None => break,
            }
            continue;
        };
        let run = Run::of_batch(at, &header);
        let continues = |last: &&mut Run| {
            let next = last.offsets.to.position();
            last.bytes.end == at
                && epoch <= header.leader_epoch
                && (next == header.base_offset || !is_dense && next < header.base_offset)
        };
        match runs.last_mut().filter(continues) {
            Some(last) => last.extend(&run),
            None => runs.push(run.clone()),
        }
        (at, epoch) = (run.bytes.end, header.leader_epoch);
    }
    runs
}

/// The batch at `at`, if it can be read and has a correct checksum.
pub(super) async fn batch_at<D: Disk>(
    source: &mut ForwardReader<D>,
    at: u64,
) -> Option<(BatchHeader, Bytes)> {
    let header = source.header(at).await.ok()??;
    Some((header, source.valid_batch(at, &header).await.ok()??))
}
