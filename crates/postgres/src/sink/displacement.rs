//! Makes room for a row that conflicts with another one in a unique index or an exclusion constraint.
//!
//! For a while, a copy can have rows from different times: a snapshot runs beside the changes, and the source leaves out
//! an update whose large values it cannot read. If two such rows conflict, the source has changed one, and that change
//! is still to come with the whole row. So the stored row is deleted. The registry keeps its key until that change has
//! come, and the status shows it meanwhile.

use connect::{Env, EventKind, SinkRecord, Value};

use super::PostgresSink;
use super::change::{Action, Change};
use super::statement::{self, Sql};
use crate::wire::{Failure, literal};

/// The clocks of the source's database and of its worker can differ by this much.
const SKEW_MS: i64 = 5000;

impl<E: Env> PostgresSink<E> {
    /// Whether a conflict of this change can be one with an outdated row. Only our own source leaves updates out.
    pub(super) fn may_displace(&self, change: &Change, record: &SinkRecord) -> bool {
        let layout = &change.layout;
        let committed_ms = record.event.source.field("ts_ms").and_then(Value::as_i64);
        let is_overtaken = |read_ms: i64| committed_ms.is_some_and(|it| it <= read_ms + SKEW_MS);
        layout.is_copy
            && !layout.has_cascades
            && !self.is_divided(&layout.topic)
            && matches!(&change.action, Action::Upsert { unchanged } if unchanged.is_empty())
            && (record.event.kind == EventKind::Read
                || self.context.snapshot_source(&layout.topic).is_some()
                || (self.registry.entries(&layout.topic, &layout.table))
                    .any(|it| it.read_ms > 0 && is_overtaken(it.read_ms)))
    }

    /// Deletes the other rows with which the change conflicts.
    pub(super) async fn displace(&mut self, change: &Change) -> Result<(), Failure> {
        let (layout, sql) = (&change.layout, Sql(&change.layout));
        let (given, target) = (sql.given(), sql.target());
        let row = sql.list(sql.inserted(), ", ", |it| {
            format!("{} AS {}", sql.value(it), sql.name(it))
        });
        let key = sql.list(sql.key(), ", ", |it| sql.name(it).to_owned());
        let own_key = sql.list(sql.key(), ", ", |it| sql.value(it));
        let note = self.registry.update(
            &layout.topic,
            &layout.table,
            "displaced = displaced || ARRAY(TABLE gone)",
        );
        for index in self.session.query(&indexes(&layout.table)).await? {
            let (values, conflicts): (String, String) = (index.get(0)?, index.get(1)?);
            let (condition, generated): (String, String) = (index.get(2)?, index.get(3)?);
            // In a subquery of the delete, a column that the record lacks would stand for that of each stored row.
            let statement = format!(
                "WITH wanted AS (SELECT {values} FROM (SELECT *{generated} FROM (SELECT {row} FROM {given}) AS sent) AS incoming \
                   WHERE {condition}), \
                 gone AS (DELETE FROM {target} USING wanted WHERE ({condition}) AND {conflicts} \
                   AND ({key}) NOT IN (SELECT {own_key} FROM {given}) RETURNING ROW({key})::text) {note}"
            );
            self.session
                .execute(&statement, &statement::parameters(&[change]))
                .await?;
        }
        (self.registry.entries_mut(&layout.topic, &layout.table)).for_each(|it| it.displaced += 1);
        Ok(())
    }

    /// Forgets the displaced rows that this group has written or deleted.
    pub(super) async fn note_returned(&mut self, group: &[&Change]) -> Result<(), Failure> {
        let (layout, sql) = (&group[0].layout, Sql(&group[0].layout));
        if layout.key_columns == 0
            || (self.registry.entries(&layout.topic, &layout.table)).all(|it| it.displaced == 0)
        {
            return Ok(());
        }
        let key = sql.list(sql.key(), ", ", |it| sql.value(it));
        let change = format!(
            "displaced = ARRAY(SELECT unnest(displaced) EXCEPT SELECT ROW({key})::text FROM {})",
            sql.given()
        );
        let statement = self.registry.update(&layout.topic, &layout.table, &change);
        self.session
            .execute(&statement, &statement::parameters(group))
            .await
            .map(drop)
    }
}

/// A query with a row for each index that can refuse a row. It has these parts of SQL: the index's values with names, the
/// condition that a stored row conflicts with them, the index's own condition, and the table's generated columns.
fn indexes(table: &str) -> String {
    format!(
        "SELECT string_agg(format('(%s) AS ottla_%s', value, n), ', '), \
           string_agg(CASE WHEN indnullsnotdistinct THEN format('((%1$s) = ottla_%2$s OR num_nulls(%1$s, ottla_%2$s) = 2)', value, n) \
             ELSE format('(%s) %s ottla_%s', value, coalesce('OPERATOR(' || oprnamespace::regnamespace || '.' || oprname || ')', '='), n) END, ' AND '), \
           min(coalesce(pg_get_expr(indpred, indrelid), 'true')), \
           min((SELECT coalesce(string_agg(format(', (%s)::%s AS %I', pg_get_expr(adbin, adrelid), format_type(atttypid, atttypmod), attname), ''), '') \
             FROM pg_attribute JOIN pg_attrdef ON (adrelid, adnum) = (attrelid, attnum) WHERE attrelid = indrelid AND attgenerated <> '')) \
         FROM pg_index CROSS JOIN generate_series(1, indnkeyatts) n CROSS JOIN pg_get_indexdef(indexrelid, n, true) value \
         LEFT JOIN pg_constraint ON (conrelid, conindid) = (indrelid, indexrelid) AND conexclop IS NOT NULL \
         LEFT JOIN pg_operator o ON o.oid = conexclop[n] \
         WHERE indrelid = to_regclass({}) AND (indisunique OR indisexclusion) GROUP BY indexrelid",
        literal(table)
    )
}
