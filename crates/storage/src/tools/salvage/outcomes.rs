//! Decides about the transactions whose markers may have been in a hole.
//!
//! Without its marker, a transaction would stay open for ever, or share the outcome of its producer's next one.
//! The indexes and the producers of the log know the outcome, unless they were rebuilt from the damaged batches.
//!
//! | The transaction | Its batches before the hole |
//! |---|---|
//! | is still open, or was committed and the next marker commits, too | stay |
//! | was committed, and no such marker follows | stay, and the hole gets a new marker |
//! | was aborted | are removed, which loses nothing |
//! | has an unknown outcome | are removed, so that no aborted record becomes visible |

use std::collections::{BTreeMap, BTreeSet};

use env::Disk;
use partition::{BatchMeta, Control, Marker, ProducerState};
use records::BatchHeader;
use types::{Offset, ProducerId};

use crate::error::StorageError;
use crate::format::batch_meta;
use crate::format::index::TxnEntry;
use crate::format::state::FaultyRange;
use crate::tools::salvage::Salvage;
use crate::tools::salvage::survey::{Hole, Piece, Surveyed, batch_at};

#[derive(Default)]
pub(super) struct Outcomes {
    /// The transactional batches that are removed.
    removed: Vec<(ProducerId, FaultyRange)>,
    /// Those among them that may have been committed.
    pub(super) lost: Vec<FaultyRange>,
    /// By the start of a hole: the last batch of each transaction that gets a commit marker there.
    pub(super) commits: BTreeMap<Offset, Vec<BatchHeader>>,
    /// Segments whose indexes were built without a batch that stays.
    stale: BTreeSet<i64>,
}

impl Outcomes {
    pub(super) fn removes(&self, header: &BatchHeader) -> bool {
        let has_it = |(id, range): &(ProducerId, FaultyRange)| {
            *id == header.producer_id && range.contains(header.base_offset)
        };
        header.attributes.is_transactional() && self.removed.iter().any(has_it)
    }

    pub(super) fn changes(&self, segment: &Surveyed) -> bool {
        segment.is_damaged()
            || self.stale.contains(&segment.row.base)
            || self.removed.iter().any(|it| it.1.meets(&segment.row))
    }
}

/// A transaction whose marker has not come yet.
#[derive(Default)]
struct Open {
    /// Its first offset and its last batch since the last hole.
    batches: Option<(Offset, BatchHeader)>,
    parts: Vec<Part>,
}

/// The batches of a transaction before a hole.
struct Part {
    first: Offset,
    last: BatchHeader,
    hole: FaultyRange,
}

struct Search<'a> {
    /// What the log has known so far.
    producers: &'a ProducerState,
    aborted: Vec<TxnEntry>,
    unknown: Vec<FaultyRange>,
    log_start: Offset,
    open: BTreeMap<ProducerId, Open>,
    /// The producers that have had a batch without a proof since their last proven marker.
    unproven: BTreeSet<ProducerId>,
    out: Outcomes,
}

impl<D: Disk> Salvage<'_, D> {
    pub(super) async fn find_outcomes(
        &self,
        segments: &[Surveyed],
        producers: &ProducerState,
    ) -> Result<Outcomes, StorageError> {
        let mut search = Search {
            producers,
            aborted: Vec::new(),
            unknown: self.contents.damage.ranges().to_vec(),
            log_start: self.contents.start.offset(),
            open: BTreeMap::new(),
            unproven: BTreeSet::new(),
            out: Outcomes::default(),
        };
        for Surveyed { row, pieces } in segments {
            let plan = self
                .reads()
                .file_plan(Offset(row.base), self.contents.end(), 0, true);
            // An index without tags was built from the damaged batches.
            let index = plan.index().await.ok().filter(|it| it.has_all_tags());
            if index.is_none() && pieces.iter().any(Piece::is_proven) {
                return Err(self.unreliable_disk());
            }
            if let Some(index) = &index {
                search.aborted.extend(&index.txns);
                search.unknown.extend(&index.unknown_outcomes);
            }
            if (search.unproven.iter()).any(|id| search.open.contains_key(id)) {
                search.out.stale.insert(row.base);
            }
            let mut source = self.contents.source(row.base).await?;
            for piece in pieces {
                match piece {
                    Piece::Intact { bytes, is_proven } => {
                        let mut at = bytes.start;
                        while at < bytes.end {
                            let batch = batch_at(&mut source, at).await;
                            let (header, batch) = batch.ok_or_else(|| self.unreliable_disk())?;
                            let meta = batch_meta::of_batch(&header, &batch);
                            search.add_batch(row.base, &header, &meta, *is_proven);
                            at += batch.len() as u64;
                        }
                    }
                    Piece::Hole(hole) => search.add_hole(hole, index.is_some()),
                    Piece::Undecided(_) => unreachable!("such a log is not changed"),
                }
            }
        }
        for open in std::mem::take(&mut search.open).into_values() {
            search.decide(open, None);
        }
        Ok(search.out)
    }
}

impl Search<'_> {
    fn add_batch(&mut self, segment: i64, header: &BatchHeader, meta: &BatchMeta, is_proven: bool) {
        let id = meta.producer_id;
        if meta.transactional && !is_proven {
            self.unproven.insert(id);
        }
        match meta.control {
            Some(Control::EndTransaction { marker, .. }) => {
                if is_proven && self.unproven.remove(&id) {
                    self.out.stale.insert(segment);
                }
                if let Some(open) = self.open.remove(&id) {
                    self.decide(open, Some(marker));
                }
            }
            None if meta.transactional => {
                let batches = &mut self.open.entry(id).or_default().batches;
                *batches = Some((batches.map_or(header.base_offset, |it| it.0), *header));
            }
            Some(Control::Other) | None => {}
        }
    }

    fn add_hole(&mut self, hole: &Hole, has_index: bool) {
        if !hole.may_have_markers {
            return;
        }
        let hole = hole.offsets;
        for open in self.open.values_mut() {
            if let Some((first, last)) = open.batches.take() {
                open.parts.push(Part { first, last, hole });
                if !has_index {
                    let (from, to) = (first, hole.to);
                    self.unknown.push(FaultyRange { from, to });
                }
            }
        }
    }

    /// `next` is the next marker of the producer that is intact.
    fn decide(&mut self, open: Open, next: Option<Marker>) {
        for Part { first, last, hole } in open.parts {
            let id = last.producer_id;
            let has_it = |it: &TxnEntry| {
                it.producer_id == id.0 && (it.first_offset..it.last_offset).contains(&first.0)
            };
            let is_known = !(self.unknown.iter()).any(|it| it.contains(first.max(self.log_start)));
            let is_aborted = is_known && self.aborted.iter().any(has_it);
            let open_from =
                (self.producers.producer(id)).and_then(|it| it.current_txn_first_offset);
            let is_open = open_from.is_some_and(|it| it <= first);
            if is_known && !is_aborted {
                if next == (!is_open).then_some(Marker::Commit) {
                    continue;
                }
                let commits = self.out.commits.entry(hole.from).or_default();
                if !is_open && hole.from.plus(commits.len() as i64).is_before(hole.to) {
                    commits.push(last);
                    continue;
                }
            }
            let (from, to) = (first, last.next_offset());
            self.out.removed.push((id, FaultyRange { from, to }));
            (self.out.lost).extend((!is_aborted).then_some(FaultyRange { from, to }));
        }
    }
}
