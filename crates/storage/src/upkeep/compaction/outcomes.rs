//! Knows which transactions in a compaction pass were aborted.
//!
//! A pass ends before the last stable offset, so all its transactions have ended. The marker can be
//! after the end of the pass, but the transaction index has all aborted transactions.

use std::collections::{BTreeMap, BTreeSet};

use records::BatchHeader;
use types::{Offset, ProducerId};

use crate::format::index::TxnEntry;

pub(crate) struct Outcomes {
    /// The first offset of each aborted transaction, by the producer and the offset of the marker.
    aborted: BTreeMap<(ProducerId, Offset), Offset>,
    /// The producers whose current transaction had a batch in the pass.
    met: BTreeSet<ProducerId>,
    /// The pass has skipped damaged batches. They can belong to any transaction.
    has_skipped_damage: bool,
}

impl Outcomes {
    pub(crate) fn new(aborted: &[TxnEntry]) -> Outcomes {
        let entry = |entry: &TxnEntry| {
            let last = (ProducerId(entry.producer_id), Offset(entry.last_offset));
            (last, Offset(entry.first_offset))
        };
        Outcomes {
            aborted: aborted.iter().map(entry).collect(),
            met: BTreeSet::new(),
            has_skipped_damage: false,
        }
    }

    pub(crate) fn set_aborted(&mut self, aborted: &[TxnEntry]) {
        self.aborted = Outcomes::new(aborted).aborted;
    }

    /// Whether the batch belongs to an aborted transaction.
    pub(crate) fn is_aborted(&self, header: &BatchHeader) -> bool {
        let at = (header.producer_id, header.base_offset);
        let next = self.aborted.range(at..).next();
        let holds = |((producer, _), first): (&(ProducerId, Offset), &Offset)| {
            *producer == header.producer_id && *first <= header.base_offset
        };
        header.attributes.is_transactional() && next.is_some_and(holds)
    }

    /// The pass has reached a batch that is not a marker.
    pub(crate) fn note_batch(&mut self, header: &BatchHeader) {
        if header.attributes.is_transactional() {
            self.met.insert(header.producer_id);
        }
    }

    /// The pass has reached a marker. Returns whether no other batch of the transaction is left.
    pub(crate) fn end(&mut self, header: &BatchHeader) -> bool {
        !self.met.remove(&header.producer_id) && !self.has_skipped_damage
    }

    /// The pass begins again at the start of the log.
    pub(crate) fn rewind(&mut self) {
        self.met.clear();
        self.has_skipped_damage = false;
    }

    /// The pass has skipped damaged batches.
    pub(crate) fn skip_damage(&mut self) {
        self.has_skipped_damage = true;
    }
}

#[cfg(test)]
mod tests {
    use records::BatchBuilder;
    use records::Codec;
    use types::{ProducerEpoch, Sequence, TimestampMs};

    use super::*;

    fn header(producer: i64, offset: i64, transactional: bool) -> BatchHeader {
        let mut batch = BatchBuilder::new(Codec::None)
            .base_offset(Offset(offset))
            .producer(ProducerId(producer), ProducerEpoch(0), Sequence(0))
            .transactional(transactional);
        batch.append(TimestampMs(0), Some(b"k"), None, &[]);
        BatchHeader::parse(&batch.build()).expect("a batch")
    }

    fn aborted(producer_id: i64, first_offset: i64, last_offset: i64) -> TxnEntry {
        TxnEntry {
            producer_id,
            first_offset,
            last_offset,
            last_stable_offset: last_offset,
        }
    }

    #[test]
    fn aborted_batches_are_told_by_producer_and_place() {
        let outcomes = Outcomes::new(&[aborted(1, 10, 20), aborted(2, 12, 15), aborted(1, 30, 40)]);
        let is_aborted = |producer, offset| outcomes.is_aborted(&header(producer, offset, true));
        assert!(is_aborted(1, 10) && is_aborted(1, 19) && is_aborted(1, 35));
        assert!(is_aborted(2, 14));
        assert!(!is_aborted(1, 9), "before it began");
        assert!(!is_aborted(1, 25), "committed between two aborted ones");
        assert!(!is_aborted(2, 16) && !is_aborted(1, 41) && !is_aborted(3, 13));
        assert!(!outcomes.is_aborted(&header(1, 11, false)));
    }

    #[test]
    fn a_marker_is_bare_when_nothing_of_its_transaction_was_met() {
        let mut outcomes = Outcomes::new(&[]);
        outcomes.note_batch(&header(1, 0, true));
        outcomes.note_batch(&header(2, 1, false));
        let marker = |producer| header(producer, 9, true);
        assert!(outcomes.end(&marker(2)));
        assert!(!outcomes.end(&marker(1)));
        assert!(
            outcomes.end(&marker(1)),
            "of the next transaction nothing was met"
        );
        outcomes.skip_damage();
        assert!(!outcomes.end(&marker(1)), "nobody knows what was there");
    }
}
