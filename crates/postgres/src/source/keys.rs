//! Follows rows whose keys change. Their events are a delete and an insert, which alone can lose rows.

use std::collections::{BTreeMap, BTreeSet};

use super::ledger::{Ledger, Want};
use super::table::Table;
use crate::pgoutput::{Cell, Old, Tuple};
use crate::wire::{identifier, literal};

/// The keys that a transaction notes for a table. With more, the whole table is copied again.
const KEYS_MAX: usize = 100_000;
const REPAIRED_KEYS_MAX: usize = 500;

/// Finds the rows that a deferrable key loses.
///
/// `SET place = place + 1` moves the first row to the key of the second before that has left. The second row's
/// delete then removes the first from each copy. So a key that a transaction fills and later leaves is copied again.
#[derive(Default)]
pub(super) struct Shifts(BTreeMap<u32, Keys>);

/// Each key is its condition in SQL.
#[derive(Default)]
struct Keys {
    filled: BTreeSet<String>,
    left: BTreeSet<String>,
    are_too_many: bool,
}

impl Shifts {
    pub fn note(&mut self, table: &Table, old: Option<&Old<'_>>, new: Option<&Tuple<'_>>) {
        let old_key = old.and_then(|it| condition(table, it.tuple.clone()));
        let new_key = new.and_then(|it| condition(table, merge(old, it)));
        if old_key == new_key {
            return;
        }
        let keys = self.0.entry(table.definition.oid).or_default();
        let is_full = keys.filled.len() >= KEYS_MAX;
        if let Some(key) = old_key.filter(|it| is_full || keys.filled.contains(it)) {
            keys.are_too_many |= keys.left.len() >= REPAIRED_KEYS_MAX;
            keys.left.extend((!keys.are_too_many).then_some(key));
        }
        keys.filled.extend(new_key.filter(|_| !is_full));
    }

    /// Asks for the snapshots, at the end of the transaction.
    pub fn repair(&self, ledger: &mut Ledger) {
        for (oid, keys) in self.0.iter().filter(|(_, it)| !it.left.is_empty()) {
            let condition = (!keys.are_too_many)
                .then(|| Vec::from_iter(keys.left.iter().map(String::as_str)).join(" OR "));
            let cause = "A transaction has shifted the values of its deferrable key.";
            if ledger.get(*oid).is_some_and(|it| !it.is_gone) {
                ledger.edit(*oid, |it| it.want(Want::needed(cause, condition)));
            }
        }
    }
}

/// Whether an old row lacks a column of the key, as that of a partition with another replica identity does.
pub(super) fn lacks_key(table: &Table, old: &Old<'_>) -> bool {
    (table.definition.key.iter()).any(|it| old.tuple.clone().nth(*it) == Some(Cell::Null))
}

/// The new row, with the unchanged values that the old row has.
pub(super) fn merge<'a>(
    old: Option<&Old<'a>>,
    new: &Tuple<'a>,
) -> impl Iterator<Item = Cell<'a>> + use<'a> {
    let mut old = old.map(|it| it.tuple.clone());
    new.clone().map(
        move |cell| match (cell, old.as_mut().and_then(Iterator::next)) {
            (Cell::Unchanged, Some(old @ Cell::Text(_))) => old,
            _ => cell,
        },
    )
}

/// The SQL that finds a row by its key.
pub(super) fn condition<'a>(
    table: &Table,
    cells: impl Iterator<Item = Cell<'a>>,
) -> Option<String> {
    let cells = Vec::from_iter(cells);
    let part = |position: &usize| {
        let Cell::Text(text) = cells.get(*position)? else {
            return None;
        };
        let (column, value) = (
            &table.definition.columns[*position],
            literal(str::from_utf8(text).ok()?),
        );
        Some(format!(
            "{} {} {value}",
            identifier(&column.name),
            column.operator("=")
        ))
    };
    let parts: Vec<String> = table
        .definition
        .key
        .iter()
        .map(part)
        .collect::<Option<_>>()?;
    (!parts.is_empty()).then(|| parts.join(" AND "))
}
