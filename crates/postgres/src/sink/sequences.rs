//! Moves the sequences of a copy past the values that the sink writes, so that an application can take the copy over.

use std::collections::BTreeMap;

use super::change::{Action, Change};
use crate::wire::{Connection, Failure, literal};

/// A sequence that belongs to a column, or gives it its default.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Sequence {
    /// It is quoted.
    pub name: String,
    pub is_allowed: bool,
    is_descending: bool,
    min: i64,
    max: i64,
}

/// The sequences of a table by their columns. `oid` is an expression. The sequence of an identity column belongs to the
/// partitioned table, and not to its partitions.
pub(super) async fn read(
    session: &mut Connection,
    oid: &str,
) -> Result<Vec<(String, Sequence)>, Failure> {
    let sql = format!(
        "SELECT attname, seqrelid::regclass, has_sequence_privilege(seqrelid, 'SELECT') AND has_sequence_privilege(seqrelid, 'UPDATE'), \
           seqincrement < 0, seqmin, seqmax \
         FROM pg_attribute, LATERAL ( \
           SELECT objid FROM pg_depend WHERE (classid, refclassid, refobjid, refobjsubid) \
             = ('pg_class'::regclass, 'pg_class'::regclass, attrelid, attnum) \
           UNION SELECT refobjid FROM pg_attrdef d JOIN pg_depend ON (classid, objid, refclassid) \
             = ('pg_attrdef'::regclass, d.oid, 'pg_class'::regclass) WHERE (adrelid, adnum) = (attrelid, attnum) \
         ) used(id) JOIN pg_sequence ON seqrelid = id \
         WHERE attrelid = ANY ({oid}::oid || ARRAY(SELECT relid::oid FROM pg_partition_ancestors({oid}))) AND attnum > 0"
    );
    let mut sequences = Vec::new();
    for row in session.query(&sql).await? {
        let sequence = Sequence {
            name: row.get(1)?,
            is_allowed: row.is_true(2),
            is_descending: row.is_true(3),
            min: row.get(4)?,
            max: row.get(5)?,
        };
        sequences.push((row.get(0)?, sequence));
    }
    Ok(sequences)
}

/// A query for the sequences that no column uses, and that were never set. The sink cannot move them.
pub(super) const UNFOLLOWED: &str = "SELECT nspname, relname FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace \
    WHERE relkind = 'S' AND relpersistence <> 't' \
      AND NOT EXISTS (SELECT FROM pg_depend WHERE (classid, objid) = ('pg_class'::regclass, c.oid) AND deptype IN ('a', 'i', 'e')) \
      AND NOT EXISTS (SELECT FROM pg_depend WHERE (classid, refclassid, refobjid) = ('pg_attrdef'::regclass, 'pg_class'::regclass, c.oid)) \
      AND NOT EXISTS (SELECT FROM pg_sequences s WHERE (schemaname, sequencename) = (nspname, relname) AND s.last_value IS NOT NULL)";

/// The statements that move the sequences past these changes. The lock keeps two tasks from moving one back.
pub(super) fn advance(changes: &[Change]) -> String {
    let mut furthest = BTreeMap::<&Sequence, i64>::new();
    let removes = |it: &Change| matches!(it.action, Action::Delete | Action::DeleteEqual);
    for change in changes
        .iter()
        .filter(|it| it.layout.has_sequences && !removes(it))
    {
        for (column, cell) in change
            .layout
            .columns
            .iter()
            .cycle()
            .zip(change.split_cells())
        {
            if let Some(sequence) = &column.sequence
                && let Some(value) = str::from_utf8(&cell[4..])
                    .ok()
                    .and_then(|it| it.parse().ok())
                && (sequence.min..=sequence.max).contains(&value)
            {
                let known = furthest.entry(sequence).or_insert(value);
                *known = if sequence.is_descending {
                    value.min(*known)
                } else {
                    value.max(*known)
                };
            }
        }
    }
    let statement = |(sequence, value): (&Sequence, i64)| {
        let (name, text) = (&sequence.name, literal(&sequence.name));
        let is_behind = if sequence.is_descending { ">" } else { "<" };
        format!(
            "SELECT pg_advisory_xact_lock(hashtextextended({text}, 0)); \
             SELECT setval({text}, {value}) FROM {name} WHERE last_value {is_behind} {value} OR last_value = {value} AND NOT is_called;"
        )
    };
    furthest.into_iter().map(statement).collect()
}
