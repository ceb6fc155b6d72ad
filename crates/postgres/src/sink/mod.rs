//! The sink: records become inserts, upserts and deletes, exactly once.
//!
//! A delivery is one transaction, unless it empties or changes a table, or has a bad record. Each also compares and sets
//! the offsets in a table of the target. So the target decides what has been stored, and the transaction of a zombie
//! fails. [`completeness`] knows whether a copy has all rows of its table.
//!
//! Values are always parameters. Names are quoted, and types come from the catalog or from our own list.

mod jdbc;
mod settings;
mod verify;

mod change;
mod encode;
mod layout;
mod naming;

mod evolution;
mod table;
mod widening;

mod offsets;
mod sequences;
mod statement;
mod writing;

mod completeness;
mod displacement;
mod recovery;
mod registry;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use connect::{
    Assignment, Connector, Context, Delivery, Description, Env, Error, ErrorKind, EventKind, Flush,
    Gap, Mistakes, Offset, Result, Settings, Sink, SinkContext, SinkRecord, TopicFacts,
    TopicPartition, Trouble, Value,
};

use self::change::{Change, Intent, Operation};
use self::layout::{Layout, Layouts, Target};
use self::naming::SOURCE_FIELDS;
pub(crate) use self::offsets::OFFSETS_TABLE;
use self::offsets::Offsets;
use self::registry::{Need, REGISTRY_TABLE, Registry};
use self::settings::Options;
use self::writing::Part;
use crate::database;
use crate::wire::{Connection, Failure, Purpose, literal};

/// So many flushes pass between two looks at what others have done to the target.
const FLUSHES_PER_CHECK: u32 = 3;
/// After this time in one transaction, the status shows a stall.
const PATIENCE: Duration = Duration::from_secs(10);

type Ends = BTreeMap<TopicPartition, Offset>;

/// Writes records to the tables of a PostgreSQL database.
pub struct PostgresSink<E: Env> {
    context: SinkContext<E>,
    options: Options,
    session: Connection,
    offsets: Offsets,
    layouts: Layouts,
    registry: Registry,
    facts: BTreeMap<String, TopicFacts>,
    /// The topics whose snapshot has begun. Its first row brings the types that their tables must have.
    renewed: BTreeSet<String>,
    flushes: u32,
}

/// What a record adds to a transaction.
enum Prepared {
    Nothing,
    Change(Change),
    /// The record must be the first of a transaction.
    Later,
}

impl<E: Env> Connector<E> for PostgresSink<E> {
    fn describe() -> Description {
        let own = Description::new("PostgresSink", settings::definition());
        jdbc::dialects().into_iter().fold(own, Description::dialect)
    }

    fn side(context: &Context<E>) -> Option<connect::verify::Side> {
        Some(verify::side(context))
    }

    fn check(settings: &Settings) -> Mistakes {
        settings::check(settings)
    }

    async fn validate(context: &Context<E>) -> Mistakes {
        match Connection::open(context, Purpose::Writing).await {
            Ok(mut session) => {
                let checked = jdbc::check_zone(&mut session, context.settings()).await;
                session.close().await;
                match checked {
                    Err(failure) if !failure.is_retriable() => Mistakes::of(jdbc::ZONE, failure),
                    _ => Mistakes::default(),
                }
            }
            Err(failure) => database::blame(&failure),
        }
    }

    fn note_on_deletion(_: &Settings) -> Option<String> {
        Some(format!(
            "The connector's offsets remain in the table {OFFSETS_TABLE}. A new connector with the same name continues there."
        ))
    }
}

impl<E: Env> Sink<E> for PostgresSink<E> {
    async fn open(context: SinkContext<E>, assignment: &mut Assignment) -> Result<Self> {
        let (mut session, schema) = connect(&context).await?;
        let mut offsets = Offsets::open(&mut session, &schema, &context).await?;
        let resuming = offsets.resume(&mut session, assignment);
        context
            .explain_wait(PATIENCE, || stall(OFFSETS_TABLE), resuming)
            .await?;
        let options = Options::new(context.settings(), schema.clone());
        assignment.take_truncations();
        if options.keeps_rows() && options.deletes {
            assignment.watch_tombstones();
        }
        let facts = |at: &TopicPartition| {
            Some((at.topic.to_string(), assignment.topic(&at.topic)?.clone()))
        };
        let facts = BTreeMap::from_iter(assignment.partitions().filter_map(facts));
        let mut registry = Registry::open(&mut session, &schema, &context).await?;
        registry.topics = facts
            .keys()
            .map(|it| (it.clone(), registry::Topic::default()))
            .collect();
        let mut sink = PostgresSink {
            context: context.clone(),
            options,
            session,
            offsets,
            layouts: Layouts::default(),
            registry,
            facts,
            renewed: BTreeSet::new(),
            flushes: 0,
        };
        let stock = sink.take_stock(assignment);
        (context
            .explain_wait(PATIENCE, || stall(REGISTRY_TABLE), stock)
            .await)?;
        Ok(sink)
    }

    async fn put(&mut self, delivery: Delivery) -> Result<()> {
        let mut rest = &delivery.records[..];
        loop {
            match self.store(rest, &delivery.ends).await {
                Ok(length) if length == rest.len() => return Ok(()),
                Ok(length) => rest = &rest[length..],
                Err(error) if error.kind() == ErrorKind::BadRecord && !rest.is_empty() => {
                    self.context.reject(&rest[0], error).await?;
                    rest = &rest[1..];
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// `put` has committed everything.
    async fn flush(&mut self, _: Flush) -> Result<()> {
        self.flushes += 1;
        if self.flushes.is_multiple_of(FLUSHES_PER_CHECK) {
            self.offsets.check(&mut self.session).await?;
            self.inspect(None).await?;
        }
        self.follow_needs().await
    }

    async fn missed(&mut self, gap: &Gap) -> Result<()> {
        self.pass(gap).await
    }

    async fn close(self) {
        self.session.close().await;
    }

    async fn alter_offsets(
        context: &Context<E>,
        wanted: &BTreeMap<TopicPartition, Option<Offset>>,
    ) -> Result<()> {
        let (mut session, schema) = connect(context).await?;
        let offsets = Offsets::open(&mut session, &schema, context).await?;
        let registry = Registry::open(&mut session, &schema, context).await?;
        // The user answers for the tables as they are, and for the records before an offset.
        let accept = |(at, offset): (&TopicPartition, &Option<Offset>)| {
            let columns = [
                ("asked", "NULL"),
                (
                    "is_accepted",
                    if offset.is_some() { "true" } else { "false" },
                ),
            ];
            let (table, rows) = (&registry.table, registry.rows_of(&at.topic));
            format!(
                "UPDATE {table} SET mark = NULL WHERE {rows};{}",
                registry.set_topic(&at.topic, &columns)
            )
        };
        offsets
            .alter(
                &mut session,
                wanted,
                &String::from_iter(wanted.iter().map(accept)),
            )
            .await?;
        session.close().await;
        Ok(())
    }
}

impl<E: Env> PostgresSink<E> {
    /// Stores the start of `records` in one transaction, and returns its length. `ends` are behind all of them.
    /// A bad record in the error is the first.
    async fn store(&mut self, records: &[SinkRecord], ends: &Ends) -> Result<usize> {
        let (context, mut is_repeated) = (self.context.clone(), false);
        loop {
            let part = self.next_part(records).await?;
            let behind = |it: &SinkRecord| (it.original.at.clone(), it.original.offset.plus(1));
            let ends = match part.length == records.len() {
                true => ends.clone(),
                false => records[..part.length].iter().map(behind).collect(),
            };
            let tables = || {
                let names =
                    BTreeSet::from_iter(part.changes.iter().map(|it| it.layout.table.as_str()));
                stall(Vec::from_iter(names.into_iter().chain([OFFSETS_TABLE])).join(", "))
            };
            match context
                .explain_wait(PATIENCE, tables, self.write_together(&part, &ends))
                .await
            {
                Ok(true) => {}
                Ok(false) => self.write_singly(&part, &ends).await?,
                Err(failure) if failure.is_retriable() || failure.code().is_empty() => {
                    return Err(failure.into());
                }
                // A table can have changed since the task has read the catalog.
                Err(_) if !is_repeated && self.layouts.forget() => {
                    self.session.query("ROLLBACK").await?;
                    is_repeated = true;
                    continue;
                }
                Err(failure) if failure.is_about_data() => self.write_singly(&part, &ends).await?,
                Err(failure) => return Err(failure.into()),
            }
            self.offsets.note_committed(ends);
            return Ok(part.length);
        }
    }

    async fn next_part<'a>(&mut self, records: &'a [SinkRecord]) -> Result<Part<'a>> {
        let mut part = Part::default();
        for record in records {
            let change = match self.prepare(record, part.length == 0).await {
                Ok(Prepared::Nothing) => None,
                Ok(Prepared::Change(change)) => Some(change),
                Ok(Prepared::Later) => break,
                Err(error) if error.kind() == ErrorKind::BadRecord && part.length > 0 => break,
                Err(error) => return Err(error),
            };
            if let Some(change) = change {
                if (part.changes.first())
                    .is_some_and(|it| it.layout.skips_triggers != change.layout.skips_triggers)
                {
                    break;
                }
                part.records.push(record);
                part.changes.push(change);
            }
            part.length += 1;
        }
        Ok(part)
    }

    /// Also creates, changes or empties the record's table, if no change waits that was made for its old form.
    async fn prepare(&mut self, record: &SinkRecord, is_first: bool) -> Result<Prepared> {
        let completed = self.with_source(record);
        let record = completed.as_ref().unwrap_or(record);
        let Some(intent) = Intent::of(record, &self.options)? else {
            return Ok(Prepared::Nothing);
        };
        let (topic, event) = (intent.original_topic, &record.event);
        let is_unusual = event.begin.is_some()
            || intent.operation == Operation::Truncate
            || event.kind == EventKind::Read && self.renewed.contains(topic)
            || self.registry.topics[topic].need == Some(Need::Unknown);
        if is_unusual && !is_first {
            return Ok(Prepared::Later);
        }
        if is_unusual {
            let table = || stall(format_args!("the table for {}", intent.topic));
            let context = self.context.clone();
            context
                .explain_wait(PATIENCE, table, self.prepare_table(&intent, record))
                .await?;
        }
        if intent.operation == Operation::Truncate {
            return Ok(Prepared::Nothing);
        }
        if intent.old.is_some() && self.is_divided(topic) {
            return Err(Error::bad_record(
                "the update or delete has no key, and its topic has several partitions, so it has no order. \
                 Give the source table a primary key",
            ));
        }
        let mut layout = self.layouts.find(&intent);
        if layout.is_none() {
            let table = || stall(format_args!("the table for {}", intent.topic));
            let context = self.context.clone();
            layout = context
                .explain_wait(PATIENCE, table, self.new_layout(&intent, record, is_first))
                .await?;
        }
        match layout {
            Some(layout) => {
                Change::new(&intent, record, layout, &self.options).map(Prepared::Change)
            }
            None => Ok(Prepared::Later),
        }
    }

    /// A tombstone whose delete event is compacted away belongs to the only table of its topic.
    fn with_source(&self, record: &SinkRecord) -> Option<SinkRecord> {
        if !record.record.value.value.is_null() || !record.event.source.is_null() {
            return None;
        }
        let entries = &self.registry.topics[record.original.at.topic.as_str()].entries;
        let source = &entries.last()?.source;
        if source[1].is_empty() || entries.iter().any(|it| it.source[..2] != source[..2]) {
            return None;
        }
        let fields = SOURCE_FIELDS.iter().zip(source);
        let mut record = record.clone();
        record.event.source =
            Value::map(fields.map(|(name, it)| ((*name).into(), it.as_str().into())));
        Some(record)
    }

    /// Does what a record asks of its whole table.
    async fn prepare_table(&mut self, intent: &Intent<'_>, record: &SinkRecord) -> Result<()> {
        let (topic, is_truncation) = (
            intent.original_topic,
            intent.operation == Operation::Truncate,
        );
        match record.event.begin {
            Some(begin) => self.begin(intent, record, begin).await?,
            None if is_truncation => self.truncate(intent, record).await?,
            None => {}
        }
        if self.registry.topics[topic].need == Some(Need::Unknown) {
            self.judge_late_start(intent, record).await?;
        }
        let empty = (is_truncation && record.event.begin.is_some() && self.options.creates)
            .then(|| Intent::of_empty_table(record, &self.options))
            .flatten();
        let read = (record.event.kind == EventKind::Read).then_some(intent);
        if let Some(intent) = empty.as_ref().or(read)
            && self.renewed.remove(topic)
            && self
                .layouts
                .conform(&mut self.session, intent, &self.options)
                .await?
        {
            let target = self.options.naming.table(intent)?.quoted;
            self.change_registry(topic, &self.registry.remark(&target))
                .await?;
        }
        if let Some(empty) = empty {
            self.new_layout(&empty, record, true).await?;
        }
        Ok(())
    }

    /// Without `may_change`, it returns `None` if the table must be created or changed.
    async fn new_layout(
        &mut self,
        intent: &Intent<'_>,
        record: &SinkRecord,
        may_change: bool,
    ) -> Result<Option<Arc<Layout>>> {
        let (topic, name) = (intent.original_topic, self.options.naming.table(intent)?);
        let is_copy = self.register(intent, record, &name.quoted).await?;
        let target = Target {
            context: &self.context,
            name: &name,
            is_copy,
            may_change: false,
        };
        let mut layout = self
            .layouts
            .create(&mut self.session, target, intent, &self.options)
            .await?;
        if layout.is_none() && may_change {
            // A dropped copy must not pass for a new one.
            self.inspect(Some(topic)).await?;
            let target = Target {
                context: &self.context,
                name: &name,
                is_copy,
                may_change,
            };
            layout = self
                .layouts
                .create(&mut self.session, target, intent, &self.options)
                .await?;
            self.change_registry(topic, &self.registry.remark(&name.quoted))
                .await?;
        }
        if layout.is_some() && intent.key.is_some() {
            self.warn_of_sharing(&name.quoted).await?;
        }
        Ok(layout)
    }
}

fn stall(subject: impl Display) -> Trouble {
    Trouble::stall(
        subject,
        "PostgreSQL has not finished the sink's statements for ten seconds. They can wait for a lock.",
        "Look for the session ottla-connect in pg_stat_activity, and at its pg_blocking_pids.",
    )
}

/// Says what the role lacks, if the server has denied a permission. `what` goes on from "the role".
fn needs(failure: Failure, what: impl Display) -> Failure {
    match failure.code() {
        "42501" => failure.context(format_args!("the role {what}")),
        _ => failure,
    }
}

/// Also returns the first schema of the role's search path.
async fn connect<E: Env>(context: &Context<E>) -> Result<(Connection, String)> {
    let mut session = Connection::open(context, Purpose::Writing).await?;
    if let Some(path) = context
        .settings()
        .optional(jdbc::SEARCH_PATH)
        .filter(|it| !it.is_empty())
    {
        session
            .query(&format!(
                "SELECT set_config('search_path', {}, false)",
                literal(path)
            ))
            .await?;
    }
    jdbc::check_zone(&mut session, context.settings()).await?;
    // The group's offsets are committed after the rows, and must not outlive them in a crash of the server.
    let sql = "SET xmloption = content; SET array_nulls = on; \
               SELECT set_config('synchronous_commit', 'on', false) WHERE current_setting('synchronous_commit') = 'off'; \
               SELECT coalesce(current_schema(), 'public')";
    let schema = session.query_one(sql).await?.get(0)?;
    Ok((session, schema))
}

/// Runs `definition` while no other task defines `table`. `IF NOT EXISTS` alone can fail in a race.
async fn define(session: &mut Connection, table: &str, definition: &str) -> Result<(), Failure> {
    let sql = format!(
        "SELECT pg_advisory_xact_lock(hashtextextended({}, 0)); {definition}",
        literal(table)
    );
    session
        .query(&sql)
        .await
        .map(drop)
        .map_err(|it| it.context(format_args!("cannot create or alter {table}")))
}
