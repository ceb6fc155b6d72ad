//! Writes the changes of one transaction, with their offsets and with what the registry must know of them.

use std::collections::BTreeMap;

use connect::{Env, EventKind, Result, SinkRecord};

use super::change::{Action, Change};
use super::layout::Layout;
use super::registry::Need;
use super::statement::{self, SKIP_TRIGGERS};
use super::{Ends, PostgresSink, needs, sequences};
use crate::wire::{Failure, literal};

/// The records of one transaction.
#[derive(Default)]
pub(super) struct Part<'a> {
    /// All skip the target's triggers, or none does.
    pub changes: Vec<Change>,
    /// The record of each change.
    pub records: Vec<&'a SinkRecord>,
    /// The number of records, with those that change nothing.
    pub length: usize,
}

/// By topic, what a transaction has found missing.
type Lacks = BTreeMap<String, Need>;

impl Part<'_> {
    /// The layouts of the copies, each once.
    fn copies(&self) -> Vec<&Layout> {
        let mut layouts = Vec::from_iter(
            self.changes
                .iter()
                .map(|it| &*it.layout)
                .filter(|it| it.is_copy),
        );
        layouts.dedup_by_key(|it| it.id);
        let distinct =
            BTreeMap::from_iter(layouts.into_iter().map(|it| ((&it.table, &it.topic), it)));
        distinct.into_values().collect()
    }
}

impl<E: Env> PostgresSink<E> {
    /// Returns false if a record is bad. The caller must then roll back.
    pub(super) async fn write_together(
        &mut self,
        part: &Part<'_>,
        ends: &Ends,
    ) -> Result<bool, Failure> {
        self.begin_part(part, ends).await?;
        let mut lacks = Lacks::new();
        for group in statement::groups(&part.changes) {
            if !self.write_group(&group, &mut lacks).await? {
                return Ok(false);
            }
        }
        self.commit_part(part, lacks).await.map(|()| true)
    }

    /// Finds the bad records. It keeps the order of the records, so it also satisfies constraints between rows
    /// that the groups of [`PostgresSink::write_together`] have violated.
    pub(super) async fn write_singly(&mut self, part: &Part<'_>, ends: &Ends) -> Result<()> {
        self.session.query("ROLLBACK").await?;
        self.begin_part(part, ends).await?;
        self.session
            .query("SET CONSTRAINTS ALL IMMEDIATE; SAVEPOINT record")
            .await?;
        let mut lacks = Lacks::new();
        for (change, record) in part.changes.iter().zip(&part.records) {
            let refusal = match self.write_one(change, record, &mut lacks).await {
                Ok(true) => None,
                Ok(false) => Some(missing_row(change)),
                Err(failure) if failure.is_about_data() => Some(failure.to_string()),
                Err(failure) => return Err(failure.into()),
            };
            if let Some(why) = refusal {
                self.context.reject(record, why).await?;
                self.session.query("ROLLBACK TO record").await?;
            } else {
                self.session
                    .query("RELEASE record; SAVEPOINT record")
                    .await?;
            }
        }
        Ok(self.commit_part(part, lacks).await?)
    }

    async fn write_one(
        &mut self,
        change: &Change,
        record: &SinkRecord,
        lacks: &mut Lacks,
    ) -> Result<bool, Failure> {
        let (layout, read_ms) = (&change.layout, record.original.timestamp.0);
        if record.event.kind == EventKind::Read {
            (self.registry.entries_mut(&layout.topic, &layout.table))
                .for_each(|it| it.read_ms = read_ms);
        }
        match self.write_group(&[change], lacks).await {
            Err(failure)
                if matches!(failure.code(), "23505" | "23P01")
                    && self.may_displace(change, record) =>
            {
                self.session.query("ROLLBACK TO record").await?;
                match self.displace(change).await {
                    Ok(()) => self.write_group(&[change], lacks).await,
                    Err(other) if other.is_retriable() => Err(other),
                    Err(_) => Err(failure),
                }
            }
            other => other,
        }
    }

    /// Returns false if a change needs a row that the table lacks, and no snapshot will bring it.
    async fn write_group(&mut self, group: &[&Change], lacks: &mut Lacks) -> Result<bool, Failure> {
        let is_complete = statement::run(&mut self.session, group).await?;
        self.note_returned(group).await?;
        let layout = &group[0].layout;
        if is_complete || self.registry.topics[&layout.topic].need > Some(Need::Unknown) {
            return Ok(true);
        }
        if !layout.is_copy || !self.can_ask(&layout.topic) {
            return Ok(false);
        }
        let need = if layout.key_columns == 0 {
            Need::Replacement
        } else {
            Need::Rows
        };
        lacks.insert(layout.topic.clone(), need);
        Ok(true)
    }

    /// Also makes sure that each copy has the files that the sink has filled. Its lock keeps it so until the commit.
    async fn begin_part(&mut self, part: &Part<'_>, ends: &Ends) -> Result<(), Failure> {
        let copies = part.copies();
        loop {
            let skips = part
                .changes
                .first()
                .is_some_and(|it| it.layout.skips_triggers);
            let mut sql = if skips { SKIP_TRIGGERS } else { "" }.to_owned();
            for Layout { topic, table, .. } in &copies {
                if let Some(entry) = self.registry.entries(topic, table).find(|it| it.is_copy) {
                    sql += &format!(
                        "SELECT FROM {table} WHERE false; SELECT WHERE {} IS DISTINCT FROM {};",
                        self.registry.mark(&literal(table)),
                        entry.mark.as_deref().map_or("NULL".to_owned(), literal)
                    );
                }
            }
            let begun = self.offsets.begin(&mut self.session, ends, &sql).await;
            if begun.map_err(|it| needs(it, "needs SELECT, INSERT and UPDATE on the tables"))? == 0
            {
                return Ok(());
            }
            self.session.query("ROLLBACK").await?;
            for layout in &copies {
                self.inspect(Some(&layout.topic)).await?;
            }
        }
    }

    async fn commit_part(&mut self, part: &Part<'_>, lacks: Lacks) -> Result<(), Failure> {
        let mut sql = sequences::advance(&part.changes);
        let mut written = BTreeMap::new();
        let all = Vec::from_iter(part.changes.iter().zip(&part.records));
        for run in all.chunk_by(|one, next| one.0.layout.id == next.0.layout.id) {
            let Layout {
                topic,
                table,
                is_copy,
                ..
            } = &*run[0].0.layout;
            let read = run.iter().rfind(|(_, it)| it.event.kind == EventKind::Read);
            let read_ms = read.map(|(_, it)| it.original.timestamp.0);
            if *is_copy
                && (read_ms.is_some()
                    || self.registry.entries(topic, table).any(|it| !it.is_written))
            {
                let known: &mut i64 = written.entry((topic, table)).or_default();
                *known = read_ms.unwrap_or(0).max(*known);
            }
        }
        for ((topic, table), read_ms) in &written {
            let changes = format!("is_written = true, read_ms = greatest(read_ms, {read_ms})");
            sql += &self.registry.update(topic, table, &changes);
        }
        for (topic, need) in &lacks {
            sql += &self.registry.set_need(topic, Some(*need));
        }
        self.session.query(&(sql + "COMMIT")).await?;
        for ((topic, table), read_ms) in written {
            for entry in self.registry.entries_mut(topic, table) {
                (entry.is_written, entry.read_ms) = (true, entry.read_ms.max(read_ms));
            }
        }
        for topic in lacks.keys() {
            self.registry.load(&mut self.session, Some(topic)).await?;
        }
        Ok(())
    }
}

fn missing_row(change: &Change) -> String {
    let table = &change.layout.table;
    match change.action {
        Action::DeleteEqual | Action::ReplaceEqual => format!(
            "the update or delete has no key, and has found no equal row, so {table} differs from its source. \
             Give the source's table a primary key, drop the copy, and let the source copy it again"
        ),
        _ => format!(
            "the update lacks its unchanged large values, and {table} lacks the row that has them. \
             Give the source's table REPLICA IDENTITY FULL, and let the source copy it again"
        ),
    }
}
