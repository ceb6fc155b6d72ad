//! Selects the rows of a dump that a consumer of committed records would get.

use std::collections::{BTreeMap, BTreeSet};

use records::TransactionResult;
use types::{Offset, ProducerId};

use super::dump::{BatchRow, Row};

/// Give it all rows of one log twice: first to [`Committed::note`], and then to [`Committed::selects`].
#[derive(Default)]
pub struct Committed {
    /// The batches whose marker has not come yet, each with its number of records.
    open: BTreeMap<ProducerId, Vec<(Offset, u64)>>,
    committed: BTreeSet<Offset>,
    /// The records whose marker may have been in a damaged place.
    before_damage: u64,
    is_selected: bool,
}

impl Committed {
    pub fn note(&mut self, row: &Row) {
        match row {
            Row::Garbage { zeros: false, .. }
            | Row::Batch(BatchRow {
                is_valid: false, ..
            }) => {
                self.before_damage = self.undecided();
                self.open.clear();
            }
            Row::Batch(BatchRow {
                header,
                marker: Some(marker),
                ..
            }) => {
                let batches = self.open.remove(&header.producer_id).unwrap_or_default();
                if marker.result == TransactionResult::Commit {
                    self.committed.extend(batches.iter().map(|it| it.0));
                }
            }
            Row::Batch(BatchRow { header, .. }) if header.attributes.is_transactional() => {
                let batch = (header.base_offset, header.records_count as u64);
                self.open.entry(header.producer_id).or_default().push(batch);
            }
            _ => {}
        }
    }

    /// The number of records whose outcome the rows do not show.
    #[must_use]
    pub fn undecided(&self) -> u64 {
        self.before_damage + self.open.values().flatten().map(|it| it.1).sum::<u64>()
    }

    /// Damage is always selected.
    pub fn selects(&mut self, row: &Row) -> bool {
        match row {
            Row::Batch(BatchRow {
                header, is_valid, ..
            }) => {
                let is_plain =
                    !header.attributes.is_transactional() && !header.attributes.is_control();
                self.is_selected =
                    !is_valid || is_plain || self.committed.contains(&header.base_offset);
                self.is_selected
            }
            Row::Record(_) => self.is_selected,
            _ => true,
        }
    }
}
