//! Empties a copy and fills it again: at a truncation, at the beginning of a snapshot, and after a loss.
//!
//! One partition says which rows come before such an event. Several do not, so there the sink empties the copy, moves
//! all its tasks to the end of the topic, and asks for a snapshot.

use std::fmt::Display;

use connect::{Begin, Env, Error, Place, Result, SinkRecord, Trouble};

use super::change::{DELETED, Intent, Operation};
use super::registry::{Entry, Need, REGISTRY_TABLE};
use super::settings::TRUNCATES;
use super::statement::{GRANT_FOR_TRIGGERS, SKIP_TRIGGERS};
use super::table::Table;
use super::{PostgresSink, needs};
use crate::wire::{Failure, literal};

impl<E: Env> PostgresSink<E> {
    pub(super) fn is_divided(&self, topic: &str) -> bool {
        self.facts[topic].partitions > 1
    }

    /// Follows a truncation. It can be repeated, because the record's offset is stored later.
    pub(super) async fn truncate(
        &mut self,
        intent: &Intent<'_>,
        record: &SinkRecord,
    ) -> Result<()> {
        let topic = intent.original_topic;
        if !self.options.truncates {
            let cause = "The source's table was truncated, and the copy has kept its rows.";
            let remedy = format!("Set {TRUNCATES} to true to follow that.");
            (self.context).raise(
                format!("truncation of {topic}"),
                Trouble::loss(topic, cause, remedy),
            );
            return Ok(());
        }
        let target = self.options.naming.table(intent)?.quoted;
        self.register(intent, record, &target).await?;
        if self.is_shared(&target).await? {
            return Err(Error::bad_record(format_args!(
                "{target} also has the rows of other tables, so the sink does not truncate it. Delete the rows yourself, and \
                 set {TRUNCATES} to false. If those tables are not in use, delete their rows from {REGISTRY_TABLE}"
            )));
        }
        match self.is_divided(topic) {
            true => Err(self.restart_at(topic, &target, "was truncated").await?),
            false => self.begin_at(intent, record, Some(&target)).await,
        }
    }

    /// Follows the beginning of a snapshot, before its record is written.
    pub(super) async fn begin(
        &mut self,
        intent: &Intent<'_>,
        record: &SinkRecord,
        begin: Begin,
    ) -> Result<()> {
        let (topic, target) = (
            intent.original_topic,
            self.options.naming.table(intent)?.quoted,
        );
        let is_empty = intent.operation == Operation::Truncate;
        // A table that is no copy follows only truncations. A topic's first record has nothing to remove.
        if !self.follows_deletes()
            && self.options.truncates
            && is_empty
            && record.original.offset.0 > 0
        {
            return self.truncate(intent, record).await;
        }
        self.register(intent, record, &target).await?;
        self.inspect(Some(topic)).await?;
        let (known, is_divided) = (&self.registry.topics[topic], self.is_divided(topic));
        let (need, is_asked) = (known.need, known.asked.is_some());
        let is_written = self
            .registry
            .entries(topic, &target)
            .any(|it| it.is_written);
        let has_surplus = match begin {
            Begin::First if is_divided => !self.is_oldest(record).await?,
            Begin::First => is_written,
            // The sink has emptied the copy before it asked, and other partitions can be ahead.
            Begin::Again if is_divided && is_asked => false,
            Begin::Again => {
                is_empty && is_written && self.options.truncates && self.has_rows(&target).await?
            }
        };
        let is_replaced = need == Some(Need::Replacement);
        let mut empties = has_surplus || is_replaced;
        if empties
            && !self
                .may_empty(&target, is_replaced || self.options.truncates)
                .await?
        {
            empties = false;
            self.warn_of_surplus(&target);
        }
        if is_divided {
            if empties {
                return Err(self.restart_at(topic, &target, "starts anew").await?);
            }
            // An earlier snapshot can have had rows in the gap of another partition.
            if is_asked {
                self.change_registry(topic, &self.registry.set_need(topic, None))
                    .await?;
            }
            return Ok(());
        }
        if !self.is_shared(&target).await? {
            self.renewed.insert(topic.to_owned());
        }
        self.begin_at(intent, record, empties.then_some(&target))
            .await
    }

    /// Notes that the topic has all rows from this record on, and empties `target` in the same transaction.
    async fn begin_at(
        &mut self,
        intent: &Intent<'_>,
        record: &SinkRecord,
        target: Option<&str>,
    ) -> Result<()> {
        let (topic, mut sql) = (intent.original_topic, String::new());
        if let Some(target) = target {
            sql += &self.emptying(target, !intent.is_envelope).await?;
        }
        // The other tables of a topic have their own beginnings.
        let known = &self.registry.topics[topic];
        if known.need.is_some()
            && known
                .entries
                .iter()
                .all(|it| it.source[..2] == intent.source[..2])
        {
            sql += &self.registry.set_need(topic, None);
        }
        if !sql.is_empty() {
            let (at, offset) = (&record.original.at, record.original.offset);
            (self
                .offsets
                .commit(&mut self.session, at, offset, &sql)
                .await)
                .map_err(explain)?;
            self.registry.load(&mut self.session, Some(topic)).await?;
        }
        Ok(())
    }

    /// Starts over with a copy whose rows are lost. Returns the error that makes a new task do that.
    pub(super) async fn read_again(&mut self, topic: &str, entry: &Entry) -> Result<Error> {
        let target = &entry.target;
        let (registry, connector, name) = (
            &self.registry.table,
            &self.registry.connector,
            literal(target),
        );
        let rows = format!("connector = {connector} AND target = {name}");
        let mut sql = self
            .offsets
            .reset(&format!("SELECT topic FROM {registry} WHERE {rows}"));
        sql += &format!("UPDATE {registry} SET mark = NULL, displaced = NULL WHERE {rows};");
        // Otherwise the rows stay until the snapshot begins, which may never come.
        let has_start =
            (self.context.offsets(topic, Place::Start).await?.values()).all(|it| it.0 == 0);
        if entry.is_written && has_start && self.may_empty(target, true).await? {
            sql += &self.emptying(target, true).await?;
        }
        self.session.query(&sql).await.map_err(explain)?;
        Ok(Error::retriable(format_args!(
            "{target} lacks the rows that the sink has written, so the sink reads the topic {topic} again"
        )))
    }

    /// Like [`PostgresSink::restart`], for an event in a topic with several partitions. `what` goes on from "the table".
    async fn restart_at(&mut self, topic: &str, target: &str, what: &str) -> Result<Error> {
        let why =
            format!("The source's table {what}, and the topic {topic} has several partitions.");
        let table = Table::read(&mut self.session, target).await?;
        // The snapshot of a table without a key begins with another truncation.
        if !self.can_ask(topic)
            || !self.follows_deletes()
            || table.exists && !table.has_unique_index
        {
            return Ok(Error::bad_record(format_args!(
                "{why} So the sink cannot tell which rows came before that, and it cannot get a snapshot in their place. \
                 Empty the copy, set {TRUNCATES} to false, and let the source copy the table again"
            )));
        }
        self.restart(topic, true, why).await
    }

    /// Moves all tasks to the end of a topic, to wait for a snapshot. Returns the error that makes a new task ask for it.
    pub(super) async fn restart(
        &mut self,
        topic: &str,
        empties: bool,
        why: impl Display + Send,
    ) -> Result<Error> {
        let why = why.to_string();
        let ends = self.context.offsets(topic, Place::End).await?;
        // The offsets come first, so that no other task can commit a row behind the truncation.
        let mut sql = self.offsets.overwrite(&ends);
        self.registry.load(&mut self.session, Some(topic)).await?;
        let entries = self.registry.topics[topic]
            .entries
            .iter()
            .filter(|_| empties);
        for target in Vec::from_iter(entries.map(|it| it.target.clone())) {
            match self.may_empty(&target, true).await? {
                true => sql += &self.emptying(&target, true).await?,
                false => self.warn_of_surplus(&target),
            }
        }
        sql += &self.registry.set_need(topic, Some(Need::Rows));
        self.session.query(&sql).await.map_err(explain)?;
        Ok(Error::retriable(format_args!(
            "{why} The sink goes on with a new snapshot."
        )))
    }

    /// Whether no partition has an earlier record. Then the record begins its topic.
    async fn is_oldest(&mut self, record: &SinkRecord) -> Result<bool> {
        let (topic, time) = (
            &record.original.at.topic,
            Place::Time(record.original.timestamp.0),
        );
        Ok((self.context.offsets(topic, time).await?.values()).all(|it| it.0 == 0))
    }

    /// Whether a table has the rows of several topics, or of several tables of a source.
    async fn is_shared(&mut self, target: &str) -> Result<bool> {
        let writers = self.registry.writers(&mut self.session, target).await?;
        Ok((writers.windows(2))
            .any(|it| it[0].topic != it[1].topic || it[0].source[..2] != it[1].source[..2]))
    }

    async fn may_empty(&mut self, target: &str, is_enabled: bool) -> Result<bool> {
        Ok(is_enabled && self.follows_deletes() && !self.is_shared(target).await?)
    }

    pub(super) fn follows_deletes(&self) -> bool {
        self.options.keeps_rows() && self.options.deletes
    }

    fn warn_of_surplus(&self, target: &str) {
        if self.follows_deletes() {
            let cause = format!(
                "This table can have rows that its source has deleted. The sink has not emptied it for the new snapshot, \
                 because other tables go there too, or because {TRUNCATES} is false."
            );
            let remedy = "Find such rows with ottla-connect verify, or truncate the table, so that the sink fills it again.";
            (self.context).raise(
                format!("surplus in {target}"),
                Trouble::loss(target, cause, remedy),
            );
        }
    }

    /// The statements that remove all rows of a table, or with `may_mark` mark them if it keeps deleted rows.
    async fn emptying(&mut self, target: &str, may_mark: bool) -> Result<String> {
        let table = Table::read(&mut self.session, target).await?;
        if !table.exists {
            return Ok(String::new());
        }
        let skips = table
            .skips_triggers(&mut self.session, target, &self.options)
            .await?;
        let rows = format!("{}{target}", table.only());
        // A delete that runs the foreign keys could empty other tables too. A truncation is refused instead.
        let deletes = if table.is_referenced {
            skips
        } else {
            !table.can_truncate
        };
        let statement = match may_mark && table.columns.contains_key(DELETED) {
            true => format!(
                "UPDATE {rows} SET {DELETED} = 'true' WHERE {DELETED} IS DISTINCT FROM 'true';"
            ),
            false if deletes => format!("DELETE FROM {rows};"),
            false => format!("TRUNCATE {rows};"),
        };
        Ok(format!(
            "{}{statement}{}UPDATE {} SET displaced = NULL WHERE target = {};",
            if skips { SKIP_TRIGGERS } else { "" },
            self.registry.remark(target),
            self.registry.table,
            literal(target)
        ))
    }
}

fn explain(failure: Failure) -> Failure {
    match failure.code() {
        "0A000" => failure.context(format_args!(
            "to empty a table that a foreign key refers to, the sink must skip triggers ({GRANT_FOR_TRIGGERS})"
        )),
        _ => needs(failure, "needs TRUNCATE or DELETE on the copy, to empty it"),
    }
}
