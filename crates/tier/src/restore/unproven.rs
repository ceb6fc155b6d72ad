//! Batches that the bucket has, but whose acceptance or commit it cannot prove.

use std::collections::{BTreeMap, BTreeSet};

use partition::ProducerRow;
use records::{Batch, BatchHeader};
use types::{ProducerEpoch, ProducerId, Sequence};

/// Sequences wrap, so one that is less than this behind another counts as earlier.
const SEQUENCES_BEHIND_MAX: i32 = 1 << 30;

pub struct Unproven {
    pub batch: Batch,
    /// Whether the batch has the offsets that it had in its log.
    pub has_offsets: bool,
}

impl Unproven {
    pub(super) fn at_its_offset(batch: Batch) -> Unproven {
        let has_offsets = true;
        Unproven { batch, has_offsets }
    }

    pub(super) fn without_offset(batch: Batch) -> Unproven {
        let has_offsets = false;
        Unproven { batch, has_offsets }
    }
}

/// How far the idempotent producers of a partition are.
#[derive(Default)]
pub(super) struct Sequences {
    /// The last batch of each in the restored log. A leader has refused each earlier one that the log lacks.
    logged: BTreeMap<ProducerId, (ProducerEpoch, Sequence)>,
    /// The sequences of the unproven batches. These can have arrived in any order.
    unproven: BTreeSet<(ProducerId, ProducerEpoch, Sequence, Sequence)>,
}

impl Sequences {
    /// `rows` are those of the chunks before `batches`.
    pub fn of(rows: &[ProducerRow], batches: &[Batch]) -> Sequences {
        let rows = (rows.iter()).map(|it| (it.producer_id, (it.producer_epoch, it.last_sequence)));
        let mut logged = BTreeMap::from_iter(rows);
        for header in batches.iter().map(Batch::header) {
            let (id, last) = (
                header.producer_id,
                (header.producer_epoch, header.last_sequence()),
            );
            // A marker has no sequence.
            if last.1 != Sequence::NONE || logged.get(&id).is_none_or(|it| it.0 < last.0) {
                logged.insert(id, last);
            }
        }
        Sequences {
            logged,
            ..Sequences::default()
        }
    }

    /// Returns whether the batch is no retry of one in the log, or of one that was added before.
    pub fn add(&mut self, header: &BatchHeader) -> bool {
        let (id, epoch, last) = (
            header.producer_id,
            header.producer_epoch,
            header.last_sequence(),
        );
        if !header.has_producer_id() || last == Sequence::NONE {
            return true;
        }
        let is_passed = self.logged.get(&id).is_some_and(|&(newest, sequence)| {
            let behind = sequence.0.wrapping_sub(last.0) & i32::MAX;
            epoch < newest
                || (epoch == newest && sequence != Sequence::NONE && behind < SEQUENCES_BEHIND_MAX)
        });
        !is_passed && (self.unproven).insert((id, epoch, header.base_sequence, last))
    }
}
