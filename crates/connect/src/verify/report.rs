//! What a comparison tells its caller.

use std::collections::BTreeMap;

use crate::{Error, Mistakes};

/// The result for one table of the copy, or for a table of the source that has no copy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Outcome {
    /// The source's tables whose rows go there. A leftover table has none.
    pub tables: Vec<String>,
    /// The table of the copy.
    pub copy: Option<String>,
    /// The rows that the source has.
    pub rows: u64,
    /// The number of confirmed differences of each kind.
    pub counts: BTreeMap<Kind, u64>,
    /// The rows that were written during each attempt to compare them.
    pub changing: u64,
    /// The rows or tables that differ, but that the connectors may still bring.
    pub unconfirmed: u64,
    /// The first differences.
    pub differences: Vec<Difference>,
    /// Why the comparison or the repair has not reached its end.
    pub error: Option<String>,
    /// Sentences about what was left out.
    pub notes: Vec<String>,
    /// Whether the rows were equal after a repair.
    pub is_repaired: bool,
}

/// A way in which a copy differs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Only the source has the row.
    MissingRow,
    /// Only the copy has the row.
    ExtraRow,
    /// The row has other values.
    DifferentRow,
    /// The copy lacks the table.
    MissingTable,
    /// No table that the source reads goes there.
    LeftoverTable,
    /// No column of the source goes there.
    LeftoverColumn,
}

/// One difference. It has no value but those of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Difference {
    /// What differs.
    pub kind: Kind,
    /// The columns of the row's key with their values, or the `position` of a row without a key.
    pub key: Vec<(String, String)>,
    /// The columns that differ or are left over.
    pub columns: Vec<String>,
    /// Whether the connectors had caught up.
    pub is_confirmed: bool,
}

/// How far a comparison has come.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Progress {
    /// Words such as `comparing public.orders`.
    pub activity: String,
    /// The tables that were read.
    pub tables_done: usize,
    /// The tables to read.
    pub tables: usize,
    /// The source's rows that were read.
    pub rows: u64,
}

/// Why a comparison has not begun.
#[derive(Debug)]
pub enum Refusal {
    /// The connector with this name has mistakes.
    Invalid(String, Mistakes),
    /// A connector or a table does not exist.
    NotFound(String),
    /// The connectors cannot be compared.
    Unfit(String),
    /// The brokers or one of the other systems have failed.
    Failed(Error),
}

impl Kind {
    /// Whether no connector would remove it.
    #[must_use]
    pub fn is_leftover(self) -> bool {
        matches!(self, Kind::LeftoverTable | Kind::LeftoverColumn)
    }
}

impl Outcome {
    /// The confirmed differences other than leftovers.
    #[must_use]
    pub fn wrong(&self) -> u64 {
        let wrong = self.counts.iter().filter(|(kind, _)| !kind.is_leftover());
        wrong.map(|(_, count)| count).sum()
    }

    /// Counts a difference of a table or a column, and names it.
    pub(super) fn add(&mut self, kind: Kind, columns: Vec<String>, is_confirmed: bool) {
        self.count(kind, is_confirmed);
        self.differences.push(Difference {
            kind,
            key: Vec::new(),
            columns,
            is_confirmed,
        });
    }

    pub(super) fn count(&mut self, kind: Kind, is_confirmed: bool) {
        match is_confirmed {
            true => *self.counts.entry(kind).or_default() += 1,
            false => self.unconfirmed += 1,
        }
    }

    pub(super) fn note(&mut self, note: String) {
        if !self.notes.contains(&note) {
            self.notes.push(note);
        }
    }
}
