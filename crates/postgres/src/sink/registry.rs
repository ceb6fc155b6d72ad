//! The table in the target that says which tables each topic fills, and what they lack.
//!
//! It has a row for each table of a topic. A row with an empty `route` is about the topic itself. The table is restored
//! with the copies, and all tasks and connectors share it.

use std::collections::BTreeMap;

use connect::{Context, Env, Json};

use super::{define, needs};
use crate::wire::{Connection, Failure, Row, identifier, literal};

pub(crate) const REGISTRY_TABLE: &str = "ottla_connect_tables";
/// The second key is an index of the targets.
const COLUMNS: &str = "(connector text, topic text, route text DEFAULT '', source text DEFAULT '', target text, \
    is_copy boolean, is_written boolean, mark text, topic_id text, read_ms bigint, displaced text[], \
    needs text, asked bigint, is_accepted boolean, \
    PRIMARY KEY (connector, topic, route, source), UNIQUE (target, connector, topic, route, source))";

pub(super) struct Registry {
    /// The quoted name of the table.
    pub table: String,
    /// The quoted name of the connector.
    pub connector: String,
    /// What an owner must do so that this role can use the table. Until then, a temporary one stands in.
    pub lack: Option<String>,
    oid: u32,
    /// The topics of this task, as they were last read.
    pub topics: BTreeMap<String, Topic>,
}

#[derive(Default)]
pub(super) struct Topic {
    pub entries: Vec<Entry>,
    pub need: Option<Need>,
    /// The number of the request for a snapshot.
    pub asked: Option<i64>,
    /// A user has set the offsets since the last need, and so answers for the records before them.
    pub is_accepted: bool,
}

/// A table that a topic fills.
#[derive(Clone, Default)]
pub(super) struct Entry {
    /// The topic after the transforms.
    pub route: String,
    /// See [`Intent::source`](super::change::Intent::source).
    pub source: [String; 4],
    pub target: String,
    /// Whether it keeps the current rows of another table.
    pub is_copy: bool,
    pub is_written: bool,
    /// Names the files that the sink has filled: see [`Registry::mark`]. `None` if any will do.
    pub mark: Option<String>,
    /// The mark that the table had when this was read. `None` if it is missing.
    pub found: Option<String>,
    pub topic_id: Option<String>,
    /// The timestamp of the last row of a snapshot.
    pub read_ms: i64,
    /// See [`super::displacement`].
    pub displaced: usize,
}

/// What the copies of a topic lack.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Need {
    /// The first records were gone. That matters only if the topic has change events, which its next record shows.
    Unknown,
    /// They lack rows or values.
    Rows,
    /// They can also have rows that were deleted.
    Replacement,
}

/// A topic and a source's table that go to some target.
pub(super) struct Writer {
    pub is_own: bool,
    pub topic: String,
    pub route: String,
    pub source: [String; 4],
}

impl Need {
    const ALL: [Need; 3] = [Need::Unknown, Need::Rows, Need::Replacement];

    pub fn word(self) -> &'static str {
        match self {
            Need::Unknown => "unknown",
            Need::Rows => "rows",
            Need::Replacement => "replacement",
        }
    }
}

impl Registry {
    pub async fn open<E: Env>(
        session: &mut Connection,
        schema: &str,
        context: &Context<E>,
    ) -> Result<Registry, Failure> {
        let schema = identifier(schema);
        let mut table = format!("{schema}.{REGISTRY_TABLE}");
        let privileges =
            ["SELECT", "INSERT", "UPDATE"].map(|it| format!("has_table_privilege(oid, '{it}')"));
        let sql = format!(
            "SELECT {}, has_schema_privilege(to_regnamespace({}), 'CREATE'), quote_ident(current_user) FROM to_regclass({}) AS oid",
            privileges.join(" AND "),
            literal(&schema),
            literal(&table)
        );
        let found = session.query_one(&sql).await?;
        let role: String = found.get(2)?;
        let lack = match found.optional(0) {
            Some("t") => None,
            Some(_) => Some(format!("GRANT SELECT, INSERT, UPDATE ON {table} TO {role}")),
            None if found.is_true(1) => {
                define(
                    session,
                    &table,
                    &format!("CREATE TABLE IF NOT EXISTS {table} {COLUMNS}"),
                )
                .await?;
                None
            }
            None => Some(format!("GRANT CREATE ON SCHEMA {schema} TO {role}")),
        };
        if let Some(grant) = &lack {
            table = format!("pg_temp.{REGISTRY_TABLE}");
            let created = session
                .query(&format!("CREATE TABLE {table} {COLUMNS}"))
                .await;
            created.map_err(|it| needs(it, format_args!("needs a table of its own ({grant})")))?;
        }
        let sql = format!("SELECT {}::regclass::oid", literal(&table));
        Ok(Registry {
            oid: session.query_one(&sql).await?.get(0)?,
            table,
            connector: literal(context.name()),
            lack,
            topics: BTreeMap::new(),
        })
    }

    /// Reads the rows of one topic again, or those of all.
    pub async fn load(
        &mut self,
        session: &mut Connection,
        only: Option<&str>,
    ) -> Result<(), Failure> {
        let sql = format!(
            "SELECT topic, route, source, target, is_copy, is_written, mark, {}, topic_id, coalesce(read_ms, 0), \
               coalesce(cardinality(displaced), 0), needs, asked, is_accepted FROM {} WHERE {}",
            self.mark("CASE WHEN is_copy THEN target END"),
            self.table,
            only.map_or_else(
                || format!("connector = {}", self.connector),
                |it| self.rows_of(it)
            )
        );
        let rows = session.query(&sql).await?;
        match only {
            Some(name) => drop(self.topics.insert(name.to_owned(), Topic::default())),
            None => self
                .topics
                .values_mut()
                .for_each(|it| *it = Topic::default()),
        }
        for row in rows {
            let Some(topic) = self.topics.get_mut(&row.get::<String>(0)?) else {
                continue;
            };
            if row.optional(1) == Some("") {
                topic.need = Need::ALL
                    .into_iter()
                    .find(|it| row.optional(11) == Some(it.word()));
                (topic.asked, topic.is_accepted) = (row.get(12).ok(), row.is_true(13));
            } else {
                topic.entries.push(Entry::parse(&row)?);
            }
        }
        Ok(())
    }

    /// An expression for the identity of the table that the expression `name` names, or null if there is none. It has
    /// three parts, of which a logical restore changes all, `DROP TABLE` the last two, and `TRUNCATE` or a rewrite the last.
    pub fn mark(&self, name: &str) -> String {
        format!(
            "(SELECT '{}/' || it::oid || '/' || coalesce(pg_relation_filenode(it)::bigint, \
               (SELECT sum(pg_relation_filenode(relid)::bigint) FROM pg_partition_tree(it)), 0) FROM to_regclass({name}) AS it)",
            self.oid
        )
    }

    /// The entries with which a topic fills a table.
    pub fn entries<'a>(&'a self, topic: &str, target: &'a str) -> impl Iterator<Item = &'a Entry> {
        let all = self
            .topics
            .get(topic)
            .into_iter()
            .flat_map(|it| &it.entries);
        all.filter(move |it| it.target == target)
    }

    pub fn entries_mut<'a>(
        &'a mut self,
        topic: &str,
        target: &'a str,
    ) -> impl Iterator<Item = &'a mut Entry> {
        let all = self
            .topics
            .get_mut(topic)
            .into_iter()
            .flat_map(|it| &mut it.entries);
        all.filter(move |it| it.target == target)
    }

    /// All that write to a table, also those of other connectors.
    pub async fn writers(
        &self,
        session: &mut Connection,
        target: &str,
    ) -> Result<Vec<Writer>, Failure> {
        let sql = format!(
            "SELECT connector = {}, topic, route, source FROM {} WHERE target = {} ORDER BY route",
            self.connector,
            self.table,
            literal(target)
        );
        let writer = |row: &Row| {
            Ok(Writer {
                is_own: row.is_true(0),
                topic: row.get(1)?,
                route: row.get(2)?,
                source: parse_source(row.optional(3)),
            })
        };
        session.query(&sql).await?.iter().map(writer).collect()
    }

    /// The statement that adds an entry, with the mark that its table has.
    pub fn add(&self, topic: &str, entry: &Entry) -> String {
        let target = literal(&entry.target);
        format!(
            "INSERT INTO {} AS stored (connector, topic, route, source, target, is_copy, is_written, topic_id, mark) \
             VALUES ({}, {}, {}, {}, {target}, {}, {}, {}, {}) ON CONFLICT (connector, topic, route, source) \
             DO UPDATE SET is_copy = stored.is_copy OR excluded.is_copy, mark = CASE WHEN stored.is_copy THEN stored.mark ELSE excluded.mark END;",
            self.table,
            self.connector,
            literal(topic),
            literal(&entry.route),
            literal(&Json::from_iter(entry.source.clone()).to_string()),
            entry.is_copy,
            entry.is_written,
            entry.topic_id.as_deref().map_or("NULL".to_owned(), literal),
            self.mark(&target)
        )
    }

    /// The statement that makes these `changes` to the entries with which a topic fills a table.
    pub fn update(&self, topic: &str, target: &str, changes: &str) -> String {
        let rows = self.rows_of(topic);
        format!(
            "UPDATE {} SET {changes} WHERE {rows} AND target = {};",
            self.table,
            literal(target)
        )
    }

    /// The statement that notes a table's mark for all its writers, after the sink itself has changed it.
    pub fn remark(&self, target: &str) -> String {
        let target = literal(target);
        format!(
            "UPDATE {} SET mark = {} WHERE target = {target};",
            self.table,
            self.mark(&target)
        )
    }

    /// The statement that sets what a topic's copies lack. Nobody has been asked for it yet.
    pub fn set_need(&self, topic: &str, need: Option<Need>) -> String {
        match need.map(|it| literal(it.word())) {
            Some(word) => self.set_topic(
                topic,
                &[
                    ("needs", &word),
                    ("asked", "NULL"),
                    ("is_accepted", "false"),
                ],
            ),
            None => self.set_topic(topic, &[("needs", "NULL"), ("asked", "NULL")]),
        }
    }

    /// The statement that sets columns of a topic's own row.
    pub fn set_topic(&self, topic: &str, columns: &[(&str, &str)]) -> String {
        let list =
            |item: fn(&(&str, &str)) -> String| Vec::from_iter(columns.iter().map(item)).join(", ");
        format!(
            "INSERT INTO {} (connector, topic, {}) VALUES ({}, {}, {}) ON CONFLICT (connector, topic, route, source) DO UPDATE SET {};",
            self.table,
            list(|it| it.0.to_owned()),
            self.connector,
            literal(topic),
            list(|it| it.1.to_owned()),
            list(|it| format!("{} = {}", it.0, it.1)),
        )
    }

    /// The condition for the rows of a topic.
    pub fn rows_of(&self, topic: &str) -> String {
        format!(
            "connector = {} AND topic = {}",
            self.connector,
            literal(topic)
        )
    }
}

impl Entry {
    fn parse(row: &Row) -> Result<Entry, Failure> {
        let text = |column| row.optional(column).map(str::to_owned);
        Ok(Entry {
            route: row.get(1)?,
            source: parse_source(row.optional(2)),
            target: row.get(3)?,
            is_copy: row.is_true(4),
            is_written: row.is_true(5),
            mark: text(6),
            found: text(7),
            topic_id: text(8),
            read_ms: row.get(9)?,
            displaced: row.get(10)?,
        })
    }
}

fn parse_source(text: Option<&str>) -> [String; 4] {
    text.and_then(|it| serde_json::from_str(it).ok())
        .unwrap_or_default()
}
