//! Makes room for a row whose value in a unique index another row still has.
//!
//! A snapshot runs beside the changes, so for a while the copy has rows from different times. If two of them conflict,
//! the source has changed one, and that change is still to come with the whole row. So the stored row is deleted. The
//! registry keeps its key until that change has come, and the status shows it meanwhile.

use connect::{Env, EventKind, SinkRecord, Value};

use super::PostgresSink;
use super::change::{Action, Change};
use super::statement::{self, Sql};
use crate::wire::{Failure, literal};

/// The clocks of the source's database and of its worker can differ by this much.
const SKEW_MS: i64 = 5000;

impl<E: Env> PostgresSink<E> {
    /// Whether a violation of a unique index by this change can come from a snapshot.
    pub(super) fn may_displace(&self, change: &Change, record: &SinkRecord) -> bool {
        let layout = &change.layout;
        let committed_ms = record.event.source.field("ts_ms").and_then(Value::as_i64);
        let is_overtaken = |read_ms: i64| committed_ms.is_some_and(|it| it <= read_ms + SKEW_MS);
        layout.is_copy
            && !layout.has_cascades
            && !self.is_divided(&layout.topic)
            && matches!(&change.action, Action::Upsert { unchanged } if unchanged.is_empty())
            && (record.event.kind == EventKind::Read
                || (self.registry.entries(&layout.topic, &layout.table))
                    .any(|it| it.read_ms > 0 && is_overtaken(it.read_ms)))
    }

    /// Deletes the other rows that have the change's value in a unique index.
    pub(super) async fn displace(&mut self, change: &Change) -> Result<(), Failure> {
        let (layout, sql) = (&change.layout, Sql(&change.layout));
        let indexes = format!(
            "SELECT (SELECT string_agg('(' || pg_get_indexdef(indexrelid, n, true) || ')', ', ' ORDER BY n) FROM generate_series(1, indnkeyatts) n), \
               coalesce(pg_get_expr(indpred, indrelid), 'true') FROM pg_index WHERE indrelid = to_regclass({}) AND indisunique AND NOT indisprimary",
            literal(&layout.table)
        );
        let (given, target) = (sql.given(), sql.target());
        let row = sql.list(sql.all(), ", ", |it| {
            format!("{} AS {}", sql.value(it), sql.name(it))
        });
        let key = sql.list(sql.key(), ", ", |it| sql.name(it).to_owned());
        let own_key = sql.list(sql.key(), ", ", |it| sql.value(it));
        let note = self.registry.update(
            &layout.topic,
            &layout.table,
            "displaced = displaced || ARRAY(TABLE gone)",
        );
        for index in self.session.query(&indexes).await? {
            let (values, condition) = (index.get::<String>(0)?, index.get::<String>(1)?);
            // In a subquery of the delete, a column that the record lacks would stand for that of each stored row.
            let statement = format!(
                "WITH wanted AS (SELECT {values} FROM (SELECT {row} FROM {given}) AS incoming WHERE {condition}), \
                 gone AS (DELETE FROM {target} WHERE ({condition}) AND ({values}) IN (TABLE wanted) \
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
