//! Writes many changes with few statements. Each column's values are one parameter, an array of texts.

use std::collections::BTreeMap;
use std::ops::Range;

use super::change::{Action, Change};
use super::layout::Layout;
use super::needs;
use super::settings::KEY_FIELDS;
use crate::wire::{Connection, Failure};

/// Until the end of the transaction, only the triggers run that would run for PostgreSQL's own subscriber.
pub(super) const SKIP_TRIGGERS: &str = "SET LOCAL session_replication_role = replica;";
pub(super) const GRANT_FOR_TRIGGERS: &str =
    "GRANT SET ON PARAMETER session_replication_role TO the sink's role";
const TEXT_OID: i32 = 25;

/// Divides changes into the groups that one statement can write, in the order in which they must run.
///
/// The changes of one key keep their order, because each runs in a later round than the one before. A change is
/// left out if the next one for its key overwrites all that it wrote.
///
/// If different texts can be one key, all changes of a table keep their order, and only neighbours of the same kind
/// share a round. PostgreSQL refuses such a statement if it has a key twice, and the records are then written singly.
pub(super) fn groups(changes: &[Change]) -> Vec<Vec<&Change>> {
    let mut rounds: Vec<Option<u32>> = Vec::with_capacity(changes.len());
    let (mut newest, mut last_of_table) = (BTreeMap::new(), BTreeMap::new());
    for (index, change) in changes.iter().enumerate() {
        let key = (
            &change.cells[..change.key_bytes],
            change.layout.table.as_str(),
        );
        let is_alike = |it: usize| {
            (changes[it].layout.id, &changes[it].action) == (change.layout.id, &change.action)
        };
        let earlier = newest.insert(key, index);
        if change.layout.keeps_order {
            let last = last_of_table.insert(key.1, index);
            let round = last.map_or(Some(0), |it| {
                rounds[it].map(|round| round + u32::from(!is_alike(it)))
            });
            if let Some(earlier) =
                earlier.filter(|it| rounds[*it] == round && change.action != Action::Insert)
            {
                rounds[earlier] = None;
            }
            rounds.push(round);
            continue;
        }
        let Some(earlier) = earlier else {
            rounds.push(Some(0));
            continue;
        };
        let is_alike = is_alike(earlier);
        let round = match (&changes[earlier].action, &change.action) {
            (Action::DeleteEqual | Action::ReplaceEqual, _) => rounds[earlier].map(|it| it + 1),
            (Action::Insert, _) => rounds[earlier].map(|it| it + u32::from(!is_alike)),
            (_, action) if is_alike || *action == Action::Delete => rounds[earlier].take(),
            _ => rounds[earlier].map(|it| it + 1),
        };
        rounds.push(round);
    }
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for (change, round) in changes.iter().zip(rounds) {
        if let Some(round) = round {
            groups
                .entry((round, &change.action, change.layout.id))
                .or_default()
                .push(change);
        }
    }
    groups.into_values().collect()
}

/// All changes have the same layout and action. Returns false if one has needed a stored row and found none.
pub(super) async fn run(session: &mut Connection, group: &[&Change]) -> Result<bool, Failure> {
    let (layout, action) = (&group[0].layout, &group[0].action);
    let (parameters, mut is_complete) = (parameters(group), true);
    for sql in Sql(layout).statements(action) {
        let rows = session.execute(&sql, &parameters).await;
        is_complete &= rows
            .map_err(|it| explain(it, &layout.table, action))?
            .is_empty();
    }
    Ok(is_complete)
}

/// An array for each column, for [`Sql::given`].
pub(super) fn parameters(group: &[&Change]) -> Vec<Vec<u8>> {
    let rows = 1 + usize::from(group[0].action == Action::ReplaceEqual);
    // One dimension, which can have nulls, with its length and its lower bound.
    let header = [1, 1, TEXT_OID, (rows * group.len()) as i32, 1]
        .map(i32::to_be_bytes)
        .concat();
    let width = group[0].layout.columns.len();
    let mut arrays = vec![header; width];
    for change in group {
        for (column, cell) in (0..width).cycle().zip(change.split_cells()) {
            arrays[column].extend_from_slice(cell);
        }
    }
    arrays
}

fn explain(failure: Failure, table: &str, action: &Action) -> Failure {
    let privileges = match action {
        Action::Delete | Action::DeleteEqual => "SELECT and DELETE",
        Action::Insert => "INSERT",
        Action::Upsert { .. } => "SELECT, INSERT and UPDATE",
        Action::Update { .. } | Action::ReplaceEqual => "SELECT and UPDATE",
    };
    match failure.code() {
        "42P10" => failure.context(format_args!(
            "{table} has no unique index on the key of the records. Create one, or change {KEY_FIELDS}"
        )),
        "23503" => failure.context(format_args!(
            "cannot write to {table}. If it is a copy, whose rows can arrive before their parents, run {GRANT_FOR_TRIGGERS}"
        )),
        _ => needs(failure, format_args!("needs {privileges} on it")).context(format_args!("cannot write to {table}")),
    }
}

/// The parts of the statements for a layout. Columns are named by their positions in it.
pub(super) struct Sql<'a>(pub &'a Layout);

impl Sql<'_> {
    /// Only a statement that looks for missing rows returns any.
    fn statements(&self, action: &Action) -> Vec<String> {
        let (target, given) = (self.target(), self.given());
        let same_key = self.list(self.key(), " AND ", |it| {
            format!("stored.{} = {}", self.name(it), self.value(it))
        });
        let merge = |changed: &[usize]| {
            let update = self.update(changed, |it| self.value(it));
            let update = update.as_deref().unwrap_or("DO NOTHING");
            format!(
                "MERGE INTO {target} AS stored USING {given} ON {same_key} WHEN MATCHED THEN {update}"
            )
        };
        let others = |unchanged: &[usize]| {
            Vec::from_iter(
                self.all()
                    .skip(self.0.key_columns)
                    .filter(|it| !unchanged.contains(it)),
            )
        };
        let delete = format!("DELETE FROM {target} AS stored USING {given} WHERE {same_key}");
        let unchanged = match action {
            Action::Update { unchanged } => return vec![merge(&others(unchanged))],
            Action::Delete => return vec![delete],
            Action::Insert => return vec![self.insert()],
            Action::DeleteEqual | Action::ReplaceEqual => return vec![self.change_equal(action)],
            Action::Upsert { unchanged } => unchanged,
        };
        // No update can set an identity column. A row with another value there is replaced.
        let (fixed, changed): (Vec<_>, Vec<_>) = others(unchanged)
            .into_iter()
            .partition(|it| self.0.columns[*it].is_fixed);
        let differs = self.list(fixed.iter().copied(), " OR ", |it| {
            format!("stored.{} <> {}", self.name(it), self.value(it))
        });
        let mut statements =
            Vec::from_iter((!fixed.is_empty()).then(|| format!("{delete} AND ({differs})")));
        if !unchanged.is_empty() {
            statements.push(format!("SELECT FROM {given} WHERE NOT EXISTS (SELECT FROM {target} AS stored WHERE {same_key}) LIMIT 1"));
            statements.push(merge(&changed));
        } else if self.0.needs_merge {
            let values = self.list(self.inserted(), ", ", |it| self.value(it));
            statements.push(format!(
                "{} WHEN NOT MATCHED THEN INSERT ({}) OVERRIDING SYSTEM VALUE VALUES ({values})",
                merge(&changed),
                self.names(self.inserted())
            ));
        } else {
            let update = self.update(&changed, |it| format!("excluded.{}", self.name(it)));
            let update = update.as_deref().unwrap_or("NOTHING");
            statements.push(format!(
                "{} ON CONFLICT ({}) DO {update}",
                self.insert(),
                self.names(self.key())
            ));
        }
        statements
    }

    /// Texts are compared, because some types have no equality, and others one that ignores differences.
    fn change_equal(&self, action: &Action) -> String {
        let (target, given) = (self.target(), self.given());
        let is_equal = self.list(self.all(), " AND ", |it| {
            format!(
                "stored.{}::text IS NOT DISTINCT FROM {}::text",
                self.name(it),
                self.value(it)
            )
        });
        let is_found = "(stored.tableoid, stored.ctid) = (found.part, found.place)";
        let delete = format!("DELETE FROM {target} AS stored USING found WHERE {is_found}");
        let change = match action {
            Action::DeleteEqual => format!("done AS ({delete})"),
            // The insert reads what the delete returns, so it comes second.
            _ if self.0.columns.iter().any(|it| it.is_fixed) => format!(
                "done AS ({delete} RETURNING 1), added AS ({} WHERE given.position = 2 AND EXISTS (TABLE done))",
                self.insert()
            ),
            _ => format!(
                "done AS (UPDATE {target} AS stored SET {} FROM found, {given} WHERE given.position = 2 AND {is_found})",
                self.list(self.all(), ", ", |it| format!(
                    "{} = {}",
                    self.name(it),
                    self.value(it)
                ))
            ),
        };
        format!(
            "WITH found(part, place) AS (SELECT stored.tableoid, stored.ctid FROM {target} AS stored, {given} \
               WHERE given.position = 1 AND {is_equal} LIMIT 1), {change} SELECT WHERE NOT EXISTS (TABLE found)"
        )
    }

    fn insert(&self) -> String {
        let (names, values) = (
            self.names(self.inserted()),
            self.list(self.inserted(), ", ", |it| self.value(it)),
        );
        format!(
            "INSERT INTO {} ({names}) OVERRIDING SYSTEM VALUE SELECT {values} FROM {}",
            self.0.table,
            self.given()
        )
    }

    fn update(&self, changed: &[usize], value: impl Fn(usize) -> String) -> Option<String> {
        let pairs = self.list(changed.iter().copied(), ", ", |it| {
            format!("{} = {}", self.name(it), value(it))
        });
        (!changed.is_empty()).then(|| format!("UPDATE SET {pairs}"))
    }

    /// The table without those that inherit from it.
    pub fn target(&self) -> String {
        format!("{}{}", self.0.only, self.0.table)
    }

    /// The rows in the parameters.
    pub fn given(&self) -> String {
        format!(
            "unnest({}) WITH ORDINALITY AS given({}, position)",
            self.list(self.all(), ", ", |it| format!("${}::text[]", it + 1)),
            self.list(self.all(), ", ", |it| format!("c{it}"))
        )
    }

    pub fn value(&self, position: usize) -> String {
        let column = &self.0.columns[position];
        match &column.zone {
            None => format!("given.c{position}::{}", column.cast),
            Some(zone) => {
                let day = if column.cast.starts_with("timestamp") {
                    ""
                } else {
                    "'1970-01-01 ' || "
                };
                format!(
                    "(({day}given.c{position})::timestamptz AT TIME ZONE {zone})::{}",
                    column.cast
                )
            }
        }
    }

    pub fn name(&self, position: usize) -> &str {
        &self.0.columns[position].quoted
    }

    fn names(&self, positions: impl Iterator<Item = usize>) -> String {
        self.list(positions, ", ", |it| self.name(it).to_owned())
    }

    pub fn all(&self) -> Range<usize> {
        0..self.0.columns.len()
    }

    pub fn inserted(&self) -> impl Iterator<Item = usize> {
        self.all().filter(|it| !self.0.columns[*it].is_generated)
    }

    pub fn key(&self) -> Range<usize> {
        0..self.0.key_columns
    }

    pub fn list(
        &self,
        positions: impl Iterator<Item = usize>,
        separator: &str,
        item: impl Fn(usize) -> String,
    ) -> String {
        Vec::from_iter(positions.map(item)).join(separator)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use proptest::prelude::*;

    use super::*;

    /// A cell is a key, and two values. The second can be unchanged. With `folds`, the keys 0 and 2 are equal.
    fn apply<'a>(
        changes: impl IntoIterator<Item = &'a Change>,
        folds: bool,
    ) -> BTreeMap<u8, (u8, u8)> {
        let mut table = BTreeMap::new();
        for Change { action, cells, .. } in changes {
            let key = if folds { cells[0] % 2 } else { cells[0] };
            let row: &mut (u8, u8) = table.entry(key).or_default();
            match action {
                Action::Upsert { unchanged } if unchanged.is_empty() => *row = (cells[1], cells[1]),
                Action::Upsert { .. } => row.0 = cells[1],
                _ => drop(table.remove(&key)),
            }
        }
        table
    }

    proptest! {
        #[test]
        fn groups_have_the_effect_of_their_changes_in_order(steps in proptest::collection::vec((0..3_u8, 0..3_usize, 0..2_u64), 0..30), keeps_order: bool) {
            let changes = Vec::from_iter(steps.into_iter().zip(1..).map(|((key, action, id), value)| Change {
                layout: Arc::new(Layout { id, table: "t".into(), key_columns: 1, keeps_order, ..Layout::default() }),
                action: if action == 2 { Action::Delete } else { Action::Upsert { unchanged: vec![2; action] } },
                cells: vec![key, value],
                key_bytes: 1,
            }));
            let groups = groups(&changes);
            for group in &groups {
                prop_assert!(group.iter().enumerate().all(|(at, one)| group[..at].iter().all(|it| it.cells[0] != one.cells[0])));
            }
            prop_assert_eq!(apply(groups.into_iter().flatten(), keeps_order), apply(&changes, keeps_order));
        }
    }
}
