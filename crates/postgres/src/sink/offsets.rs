//! The table in the target that says, for each partition, which records are stored, and of which topic.

use std::collections::BTreeMap;

use connect::{Assignment, Context, Env, Offset, TopicPartition, Trouble};

use super::{define, needs};
use crate::wire::{Connection, Failure, identifier, literal};

pub(crate) const OFFSETS_TABLE: &str = "ottla_connect_offsets";
/// The offset of a partition before its first transaction.
const NOTHING_STORED: Offset = Offset(-1);

const COLUMNS: &str = "(connector, topic, partition, next_offset)";

pub(super) struct Offsets {
    /// The quoted name of the table.
    table: String,
    /// The quoted name of the connector.
    connector: String,
    /// An earlier release has created the table, and this role may not add the column `topic_id`.
    lacks_ids: bool,
    /// What this task has last read or written.
    known: BTreeMap<TopicPartition, Offset>,
}

impl Offsets {
    /// Creates the table only if it is missing, so that a role without the right to create tables can use it.
    pub async fn open<E: Env>(
        session: &mut Connection,
        schema: &str,
        context: &Context<E>,
    ) -> Result<Offsets, Failure> {
        let schema = identifier(schema);
        let table = format!("{schema}.{OFFSETS_TABLE}");
        let sql = format!(
            "SELECT oid IS NULL, EXISTS (SELECT FROM pg_attribute WHERE attrelid = oid AND attname = 'topic_id') \
             FROM to_regclass({}) AS oid",
            literal(&table)
        );
        let found = session.query_one(&sql).await?;
        let mut lacks_ids = false;
        if found.is_true(0) {
            let definition = format!(
                "CREATE TABLE IF NOT EXISTS {table} (connector text, topic text, partition integer, \
                 next_offset bigint NOT NULL, topic_id text, PRIMARY KEY (connector, topic, partition))"
            );
            (define(session, &table, &definition).await).map_err(|it| {
                needs(
                    it,
                    format_args!("needs the privilege CREATE on the schema {schema}"),
                )
            })?;
        } else if !found.is_true(1) {
            let addition = format!("ALTER TABLE {table} ADD IF NOT EXISTS topic_id text");
            match define(session, &table, &addition).await {
                Err(failure) if failure.code() == "42501" => {
                    let cause = "This table lacks the column topic_id, so the sink does not notice a topic that is created again.";
                    context.raise(
                        "topic ids",
                        Trouble::warning(&table, cause, format!("Its owner must run: {addition}")),
                    );
                    lacks_ids = true;
                }
                other => other?,
            }
        }
        Ok(Offsets {
            table,
            connector: literal(context.name()),
            lacks_ids,
            known: BTreeMap::new(),
        })
    }

    /// Starts each partition behind its stored records. A partition without any starts at the group's offset only if
    /// another program has committed that. Otherwise the target has lost what this connector has written.
    ///
    /// An offset of another topic with the same name stays in the table, and fails each task until a user
    /// changes it. The group's offset confirms nothing, because a late commit can have reached the new topic.
    pub async fn resume(
        &mut self,
        session: &mut Connection,
        assignment: &mut Assignment,
    ) -> Result<(), Failure> {
        let rows = Vec::from_iter(
            assignment
                .partitions()
                .map(|at| self.row(at, NOTHING_STORED)),
        );
        // The update changes nothing. It waits for a transaction that the previous task is still committing.
        let sql = format!(
            "INSERT INTO {} AS stored {COLUMNS} VALUES {} ON CONFLICT (connector, topic, partition) \
             DO UPDATE SET next_offset = stored.next_offset RETURNING topic, partition, next_offset, {}",
            self.table,
            rows.join(", "),
            if self.lacks_ids { "NULL" } else { "topic_id" }
        );
        let mut updates = String::new();
        for row in session.query(&sql).await.map_err(|it| self.explain(it))? {
            let (at, mut offset) = (
                TopicPartition::new(row.get::<String>(0)?, row.get(1)?),
                Offset(row.get(2)?),
            );
            if let Some(id) = assignment.topic(&at.topic).and_then(|it| it.id.as_deref())
                && row.optional(3) != Some(id)
                && !self.lacks_ids
            {
                if row.optional(3).is_some() && offset.0 > 0 {
                    return Err(doubt(&at, offset));
                }
                updates += &format!(
                    "UPDATE {} SET topic_id = {} WHERE {COLUMNS} = {};",
                    self.table,
                    literal(id),
                    self.row(&at, offset)
                );
            }
            let committed = assignment.committed(&at).map(|it| it.offset);
            if let Some(committed) =
                committed.filter(|it| it.0 == 0 || !assignment.was_read_before(&at))
                && offset == NOTHING_STORED
            {
                let (table, row) = (&self.table, self.row(&at, offset));
                updates += &format!(
                    "UPDATE {table} SET next_offset = {} WHERE {COLUMNS} = {row};",
                    committed.0
                );
                offset = committed;
            }
            match offset {
                NOTHING_STORED => assignment.start_over(&at),
                _ => assignment.resume_at(&at, offset),
            }
            self.known.insert(at, offset);
        }
        session.query(&updates).await.map(drop)
    }

    /// Begins a transaction that moves the offsets to `ends`. It fails if another task has moved one.
    /// Then it runs the queries in `checks`, which have no columns, and returns the number of their rows.
    pub async fn begin(
        &mut self,
        session: &mut Connection,
        ends: &BTreeMap<TopicPartition, Offset>,
        checks: &str,
    ) -> Result<usize, Failure> {
        let mut sql = String::from("BEGIN;");
        for (at, end) in ends {
            let expected = self.row(at, self.known[at]);
            sql += &format!(
                "UPDATE {} SET next_offset = {} WHERE {COLUMNS} = {expected} RETURNING 1;",
                self.table, end.0
            );
        }
        let rows = session.query(&(sql + checks)).await?;
        match rows.iter().filter(|it| it.optional(0).is_some()).count() == ends.len() {
            true => Ok(rows.len() - ends.len()),
            false => Err(self.moved()),
        }
    }

    /// Moves one offset, and runs `statements` in the same transaction.
    pub async fn commit(
        &mut self,
        session: &mut Connection,
        at: &TopicPartition,
        offset: Offset,
        statements: &str,
    ) -> Result<(), Failure> {
        let ends = BTreeMap::from([(at.clone(), offset)]);
        self.begin(session, &ends, "").await?;
        session.query(&format!("{statements}COMMIT")).await?;
        self.note_committed(ends);
        Ok(())
    }

    /// Lets an idle task notice that a restore or another task has moved its offsets.
    pub async fn check(&self, session: &mut Connection) -> Result<(), Failure> {
        let sql = format!(
            "SELECT topic, partition, next_offset FROM {} WHERE connector = {}",
            self.table, self.connector
        );
        let rows = match session.query(&sql).await {
            Err(failure) if failure.code() == "42P01" => Vec::new(),
            rows => rows?,
        };
        let mut same = 0;
        for row in rows {
            let at = TopicPartition::new(row.get::<String>(0)?, row.get(1)?);
            same += usize::from(self.known.get(&at) == Some(&Offset(row.get(2)?)));
        }
        (same == self.known.len())
            .then_some(())
            .ok_or_else(|| self.moved())
    }

    fn moved(&self) -> Failure {
        Failure::retriable(format_args!(
            "another task or a restore has moved this task's offsets in {}",
            self.table
        ))
    }

    pub fn has_stored(&self, at: &TopicPartition) -> bool {
        self.known[at].0 > 0
    }

    /// The statement that makes all tasks start over with the topics that the query `topics` names.
    pub fn reset(&self, topics: &str) -> String {
        let (table, connector) = (&self.table, &self.connector);
        format!(
            "UPDATE {table} SET next_offset = {} WHERE connector = {connector} AND topic IN ({topics});",
            NOTHING_STORED.0
        )
    }

    /// The statement that sets offsets, whichever tasks have them.
    pub fn overwrite(&self, offsets: &BTreeMap<TopicPartition, Offset>) -> String {
        let rows = Vec::from_iter(offsets.iter().map(|(at, offset)| self.row(at, *offset)));
        format!(
            "INSERT INTO {} {COLUMNS} VALUES {} ON CONFLICT (connector, topic, partition) DO UPDATE SET next_offset = excluded.next_offset;",
            self.table,
            rows.join(", ")
        )
    }

    pub fn note_committed(&mut self, ends: BTreeMap<TopicPartition, Offset>) {
        self.known.extend(ends);
    }

    /// Sets offsets for a user, and runs `statements` in the same transaction.
    pub async fn alter(
        self,
        session: &mut Connection,
        wanted: &BTreeMap<TopicPartition, Option<Offset>>,
        statements: &str,
    ) -> Result<(), Failure> {
        let mut sql = statements.to_owned();
        let id = if self.lacks_ids {
            ""
        } else {
            ", topic_id = NULL"
        };
        for (at, offset) in wanted {
            sql += &format!(
                "INSERT INTO {} {COLUMNS} VALUES {} ON CONFLICT (connector, topic, partition) DO UPDATE SET next_offset = excluded.next_offset{id};",
                self.table,
                self.row(at, offset.unwrap_or(NOTHING_STORED))
            );
        }
        session
            .query(&sql)
            .await
            .map(drop)
            .map_err(|it| self.explain(it))
    }

    fn explain(&self, failure: Failure) -> Failure {
        needs(
            failure,
            format_args!("needs SELECT, INSERT and UPDATE on {}", self.table),
        )
    }

    fn row(&self, at: &TopicPartition, offset: Offset) -> String {
        format!(
            "({}, {}, {}, {})",
            self.connector,
            literal(&at.topic),
            at.partition,
            offset.0
        )
    }
}

fn doubt(at: &TopicPartition, offset: Offset) -> Failure {
    Failure::fatal(format_args!(
        "the topic {} is not the one that the sink has read up to offset {} of partition {}: it was created again, or \
         is in another cluster. Stop the connector, set this topic's offsets with PATCH /connectors/NAME/offsets, \
         and resume it. An offset of null reads the new topic from its start",
        at.topic, offset.0, at.partition
    ))
}
