//! The sink: records become inserts, upserts and deletes, exactly once.
//!
//! A delivery is one transaction, unless it truncates or changes a table, or has a bad record. Each also compares and sets the offsets in a table of the target. So the
//! target decides what has been stored, and the transaction of a zombie fails.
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

mod gaps;
mod offsets;
mod statement;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::time::Duration;

use connect::{
    Assignment, Connector, Context, Delivery, Description, Env, Error, ErrorKind, Flush, Mistakes,
    Offset, Result, Settings, Sink, SinkContext, SinkRecord, Str, TopicPartition, Trouble,
};

use self::change::{Change, Intent, Operation};
use self::gaps::Gaps;
use self::layout::Layouts;
pub(crate) use self::offsets::OFFSETS_TABLE;
use self::offsets::Offsets;
use self::settings::{Options, TRUNCATES};
use crate::database;
use crate::wire::{Connection, Failure, Purpose, literal};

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
    gaps: Gaps,
    /// The topics with more than one partition.
    divided: BTreeSet<Str>,
}

/// What a record adds to a transaction.
enum Prepared {
    Nothing,
    Change(Change),
    /// A change behind which the transaction must end.
    Last(Change),
    /// The record must be the first of a transaction.
    Later,
}

/// The records of one transaction.
#[derive(Default)]
struct Part<'a> {
    changes: Vec<Change>,
    /// The record of each change.
    records: Vec<&'a SinkRecord>,
    /// The number of records, with those that change nothing.
    length: usize,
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
            Ok(session) => {
                session.close().await;
                Mistakes::default()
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
        let topics = assignment.partitions().map(|at| at.topic.clone());
        let divided = topics.filter(|it| assignment.topic(it).is_some_and(|it| it.partitions > 1));
        let options = Options::new(context.settings(), schema);
        Ok(PostgresSink {
            context,
            options,
            session,
            offsets,
            layouts: Layouts::default(),
            gaps: Gaps::default(),
            divided: divided.collect(),
        })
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
        self.gaps.report(&self.context);
        Ok(())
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
        offsets.alter(&mut session, wanted).await?;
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
                Ok(()) => {}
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
            let (change, is_last) = match self.prepare(record, part.length == 0).await {
                Ok(Prepared::Nothing) => (None, false),
                Ok(Prepared::Change(change)) => (Some(change), false),
                Ok(Prepared::Last(change)) => (Some(change), true),
                Ok(Prepared::Later) => break,
                Err(error) if error.kind() == ErrorKind::BadRecord && part.length > 0 => break,
                Err(error) => return Err(error),
            };
            part.records.extend(change.is_some().then_some(record));
            part.changes.extend(change);
            part.length += 1;
            if is_last {
                break;
            }
        }
        Ok(part)
    }

    /// Also creates or changes the record's table, if no change waits that was made for its old form.
    async fn prepare(&mut self, record: &SinkRecord, is_first: bool) -> Result<Prepared> {
        let Some(intent) = Intent::of(record, &self.options)? else {
            return Ok(Prepared::Nothing);
        };
        if intent.operation == Operation::Truncate {
            return self.prepare_truncation(&intent, record, is_first).await;
        }
        if intent.old.is_some() && self.divided.contains(&record.original.at.topic) {
            return Err(Error::bad_record(
                "the update or delete has no key, and its topic has several partitions, so it has no order. \
                 Give the source table a primary key",
            ));
        }
        let mut layout = self.layouts.find(&intent);
        if layout.is_none() {
            let creating = self.layouts.create(
                &self.context,
                &mut self.session,
                &intent,
                &self.options,
                is_first,
            );
            let table = || stall(format_args!("the table for {}", intent.topic));
            layout = self.context.explain_wait(PATIENCE, table, creating).await?;
        }
        match layout {
            Some(layout) => {
                Change::new(&intent, record, layout, &self.options).map(Prepared::Change)
            }
            None => Ok(Prepared::Later),
        }
    }

    async fn prepare_truncation(
        &mut self,
        intent: &Intent<'_>,
        record: &SinkRecord,
        is_first: bool,
    ) -> Result<Prepared> {
        let topic = &record.original.at.topic;
        match self.options.truncates {
            None => Err(Error::bad_record(format_args!(
                "the source's table was truncated. Set {TRUNCATES} to true to empty the copy, or to false to keep its rows"
            ))),
            Some(false) => {
                let cause = "The source's table was truncated, and the copy has kept its rows.";
                let remedy = format!("Set {TRUNCATES} to true to follow that.");
                (self.context).raise(
                    format!("truncation of {topic}"),
                    Trouble::loss(topic, cause, remedy),
                );
                Ok(Prepared::Nothing)
            }
            Some(true) if self.divided.contains(topic) => Err(Error::bad_record(format_args!(
                "the source's table was truncated, but its topic has several partitions, so the sink cannot tell which rows \
                 came before that. Empty the copy, set {TRUNCATES} to false, and let the source copy the table again"
            ))),
            Some(true) if !is_first => Ok(Prepared::Later),
            Some(true) => match self
                .layouts
                .truncated(&mut self.session, intent, &self.options)
                .await?
            {
                Some(layout) => {
                    Change::new(intent, record, layout, &self.options).map(Prepared::Last)
                }
                None => Ok(Prepared::Nothing),
            },
        }
    }

    async fn write_together(&mut self, part: &Part<'_>, ends: &Ends) -> Result<(), Failure> {
        self.offsets.begin(&mut self.session, ends).await?;
        for group in statement::groups(&part.changes) {
            let incomplete = statement::run(&mut self.session, &group).await?;
            self.gaps.note(&self.context, &group, &incomplete);
        }
        self.session.query("COMMIT").await.map(drop)
    }

    /// Finds the bad records. It keeps the order of the records, so it also satisfies constraints between rows
    /// that the groups of [`PostgresSink::write_together`] have violated.
    async fn write_singly(&mut self, part: &Part<'_>, ends: &Ends) -> Result<()> {
        self.session.query("ROLLBACK").await?;
        self.offsets.begin(&mut self.session, ends).await?;
        self.session
            .query("SET CONSTRAINTS ALL IMMEDIATE; SAVEPOINT record")
            .await?;
        for (change, record) in part.changes.iter().zip(&part.records) {
            match statement::run(&mut self.session, &[change]).await {
                Ok(incomplete) => {
                    self.gaps.note(&self.context, &[change], &incomplete);
                    self.session
                        .query("RELEASE record; SAVEPOINT record")
                        .await?
                }
                Err(failure) if failure.is_about_data() => {
                    self.context.reject(record, failure.to_string()).await?;
                    self.session.query("ROLLBACK TO record").await?
                }
                Err(failure) => return Err(failure.into()),
            };
        }
        self.session.query("COMMIT").await?;
        Ok(())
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
