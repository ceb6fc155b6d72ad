//! The index of aborted transactions. Open transactions are known to `partition`.
//!
//! An aborted transaction is in the index of the segment that has its abort marker. The transaction
//! can have started in an earlier segment, so the index cannot be built from this segment alone.
//! Each segment's row has the first offset of the transactions that are open at its start
//! ([`unstable`](crate::format::state::SegmentRow::unstable)). A rebuild starts there. No
//! transaction that ends in the segment has started before.
//!
//! As in Kafka, a transaction starts with the first transactional batch of its producer after the
//! last marker. A marker without a transaction has no entry. The last stable offset after a marker
//! is the start of the oldest open transaction.

use env::Disk;
use partition::AbortedTransaction;
use types::{NextOffset, Offset};

use crate::error::ReadError;
use crate::format::index::TxnEntry;
use crate::format::state::FaultyRange;
use crate::read::Reads;
use crate::read::plan::ReadResult;
use crate::read::segment_plan::FilePlan;
use crate::segment::IndexCell;
use crate::segment::source::SegmentSource;

impl From<AbortedTransaction> for TxnEntry {
    fn from(txn: AbortedTransaction) -> TxnEntry {
        TxnEntry {
            producer_id: txn.producer_id.0,
            first_offset: txn.first_offset.0,
            last_offset: txn.last_offset.0,
            last_stable_offset: txn.last_stable_offset.0,
        }
    }
}

/// Finds the aborted transactions for a read. It runs outside the log's task.
pub struct AbortedPlan<D: Disk> {
    from: Offset,
    upto: NextOffset,
    closed: Vec<FilePlan<D>>,
    active: Vec<TxnEntry>,
}

impl<D: Disk> Reads<'_, D> {
    /// Finds the aborted transactions with records from `from` on and before `upto`.
    #[must_use]
    pub fn aborted_between(&self, from: Offset, upto: NextOffset) -> AbortedPlan<D> {
        let mut plan = AbortedPlan {
            from,
            upto,
            closed: Vec::new(),
            active: Vec::new(),
        };
        let first = self.contents.segments.number_of(from);
        for segment in &self.contents.segments.closed()[first..] {
            let row = segment.row();
            if row.base > from.0 && row.unstable >= upto.0 {
                return plan;
            }
            let has_none = (segment.index().get())
                .is_some_and(|index| index.txns.is_empty() && index.unknown_outcomes.is_empty());
            if !has_none {
                let at = Offset(row.base.max(from.0));
                plan.closed.push(self.file_plan(at, upto, 0, true));
            }
        }
        let entries = &self.contents.segments.active().builder().index().txns;
        plan.active = overlapping(entries, from, upto).collect();
        plan
    }
}

impl<D: Disk> AbortedPlan<D> {
    /// A plan for a read from `from` up to `upto`. `entries` are sorted by their ends.
    #[must_use]
    pub fn among(entries: &[TxnEntry], from: Offset, upto: NextOffset) -> AbortedPlan<D> {
        AbortedPlan {
            from,
            upto,
            closed: Vec::new(),
            active: overlapping(entries, from, upto).collect(),
        }
    }

    /// All aborted transactions, and the records with an unknown outcome. Indexes that are not in memory
    /// yet are not kept there.
    ///
    /// # Errors
    /// As for a read.
    pub(crate) async fn all(self) -> Result<(Vec<TxnEntry>, Vec<FaultyRange>), ReadError> {
        let (mut out, mut unknown) = (self.active, Vec::new());
        for mut plan in self.closed {
            if plan.source.loaded_index().is_none() {
                plan.source.set_own_index(IndexCell::default());
            }
            let index = plan.index().await?;
            out.extend(&index.txns);
            unknown.extend(
                index
                    .unknown_outcomes
                    .iter()
                    .filter(|it| self.from.is_before(it.to)),
            );
        }
        Ok((out, unknown))
    }

    /// The aborted transactions with records in `read`, sorted by their ends.
    ///
    /// # Errors
    /// As for a read. After an error, the batches must not be returned to `read_committed`
    /// consumers.
    pub async fn run(self, read: &ReadResult) -> Result<Vec<TxnEntry>, ReadError> {
        let mut out = Vec::new();
        if self.closed.is_empty() && self.active.is_empty() {
            return Ok(out);
        }
        let upto = read
            .headers()
            .last()
            .map_or(self.upto, |it| it.next_offset());
        // The plan did not know where the read ends.
        for plan in self.closed.iter().filter(|it| it.row().unstable < upto.0) {
            let index = plan.index().await?;
            let is_read = |it: &&FaultyRange| self.from.is_before(it.to) && it.from.is_before(upto);
            if let Some(range) = index.unknown_outcomes.iter().find(is_read) {
                return Err(ReadError::Faulty {
                    from: range.from.max(self.from),
                    to: range.to,
                    reason: "an index is lost and a batch is unreadable, so nothing says whether they were aborted",
                });
            }
            out.extend(overlapping(&index.txns, self.from, upto));
        }
        out.extend(overlapping(&self.active, self.from, upto));
        Ok(out)
    }
}

/// The transactions that can have records in a range. `entries` are sorted by their ends.
fn overlapping(
    entries: &[TxnEntry],
    from: Offset,
    upto: NextOffset,
) -> impl Iterator<Item = TxnEntry> {
    let first = entries.partition_point(|entry| entry.last_offset < from.0);
    (entries[first..].iter().copied()).filter(move |entry| entry.first_offset < upto.0)
}
