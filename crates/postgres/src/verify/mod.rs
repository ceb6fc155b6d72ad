//! Reads hashes of rows for `ottla-connect verify`, on either side. PostgreSQL computes them.
//!
//! Each statement is a transaction of its own with a time limit, so no lock and no snapshot is held for long.

mod catalog;
mod sql;

use std::collections::BTreeMap;
use std::time::Duration;

use connect::verify::{Checksum, Key, Name, Pending, Range, Row, Rows, Selection, Table};
use connect::{Context, Env, Error, Result};

use self::catalog::Described;
use self::sql::Query;
pub(crate) use self::sql::{VERSION, quoted};
use crate::wire::{self, Connection, Failure, Purpose};

/// A server that takes longer is taken for dead.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(600);
/// Without a key, a step reads one page for this many rows.
const ROWS_PER_PAGE: u64 = 64;
/// A new copy has no statistics, and the planner would read all of it for each range.
const PLANNER: &str = "SET enable_seqscan = off; SET enable_bitmapscan = off; SET enable_hashjoin = off; \
    SET enable_mergejoin = off; SET enable_sort = off; SET max_parallel_workers_per_gather = 0; SET lock_timeout = '1s'";

pub(crate) struct Reader<E: Env> {
    context: Context<E>,
    session: Option<Connection>,
    role: Role,
    described: BTreeMap<Name, Described>,
    /// What chooses the rows of a table, unless all count.
    pub filters: BTreeMap<Name, Filter>,
}

pub(crate) enum Role {
    /// It has the source's `binary.handling.mode`.
    Source(String),
    Copy,
}

pub(crate) enum Filter {
    /// The row filter of this row of `pg_publication_rel`.
    Publication(u32),
    /// The rows that this column does not mark as deleted.
    NotMarked(String),
}

impl<E: Env> Reader<E> {
    pub fn new(context: &Context<E>, role: Role) -> Reader<E> {
        Reader {
            context: context.clone(),
            session: None,
            role,
            described: BTreeMap::new(),
            filters: BTreeMap::new(),
        }
    }

    /// After a broken connection, the next call opens a new one.
    pub async fn query(&mut self, sql: &str) -> Result<Vec<wire::Row>, Failure> {
        let mut session = match self.session.take() {
            Some(session) => session,
            None => {
                let mut session = Connection::open(&self.context, Purpose::Inspection).await?;
                session.limit(Some(SILENCE_MAX));
                session.query(PLANNER).await?;
                session
            }
        };
        let rows = session.query(sql).await;
        if !rows.as_ref().is_err_and(|it| it.code().is_empty()) {
            self.session = Some(session);
        }
        rows
    }

    /// The SQL that chooses the rows with `keys`. Its constants have no semicolon.
    pub fn condition(&self, selection: &Selection, keys: &[Key]) -> Result<String> {
        Ok(self.on(selection)?.condition(keys))
    }

    fn on<'a>(&'a self, selection: &'a Selection) -> Result<Query<'a>> {
        let missing = || Error::fatal(format_args!("{} was dropped", selection.table));
        let table = self.described.get(&selection.table).ok_or_else(missing)?;
        Query::new(selection, table, &self.role)
    }

    /// Runs the statement that `make` returns. One row may take as long as it needs.
    async fn read(
        &mut self,
        selection: &Selection,
        size: u64,
        make: impl FnOnce(&Query<'_>) -> String,
    ) -> Result<Vec<wire::Row>, Failure> {
        let query = self.on(selection)?;
        let sql = format!(
            "SET LOCAL statement_timeout = {}; SET LOCAL search_path = {}; {}",
            if size > 2 { 900 } else { 0 },
            query.search_path(),
            make(&query)
        );
        let rows = self.query(&sql).await;
        rows.map_err(|it| it.context(format_args!("cannot read {}", selection.table)))
    }
}

impl<E: Env> Rows for Reader<E> {
    fn describe<'a>(&'a mut self, table: &'a Name) -> Pending<'a, Option<Table>> {
        Box::pin(async move {
            let described = catalog::describe(self, table).await?;
            let form = described.as_ref().map(|it| it.form.clone());
            match described {
                Some(described) => self.described.insert(table.clone(), described),
                None => self.described.remove(table),
            };
            Ok(form)
        })
    }

    fn can_find(&self, own: &str, other: &str) -> bool {
        sql::can_find(own, other, &self.role)
    }

    fn end_of<'a>(
        &'a mut self,
        selection: &'a Selection,
        range: &'a Range,
        size: u64,
    ) -> Pending<'a, Option<Key>> {
        Box::pin(async move {
            let make = |it: &Query<'_>| match selection.key.is_empty() {
                true => it.last_page(range, size.div_ceil(ROWS_PER_PAGE)),
                false => it.last_key(range, size),
            };
            let width = selection.key.len().max(1);
            let row = self.read(selection, size, make).await?.pop();
            Ok(row.map(|it| texts(&it, 0..width)))
        })
    }

    fn checksum<'a>(
        &'a mut self,
        selection: &'a Selection,
        range: &'a Range,
        size: u64,
    ) -> Pending<'a, Checksum> {
        Box::pin(async move {
            let rows = self.read(selection, size, |it| it.checksum(range, size));
            let row = rows.await?.pop().ok_or(wire::Malformed)?;
            Ok(Checksum {
                rows: row.get(0)?,
                sum: row.get(1)?,
            })
        })
    }

    fn list<'a>(
        &'a mut self,
        selection: &'a Selection,
        range: &'a Range,
        size: u64,
    ) -> Pending<'a, Vec<Row>> {
        Box::pin(async move {
            let rows = self.read(selection, size, |it| it.list(range)).await?;
            parse(selection, &rows)
        })
    }

    fn find<'a>(&'a mut self, selection: &'a Selection, keys: &'a [Key]) -> Pending<'a, Vec<Row>> {
        Box::pin(async move {
            let (mut found, mut parts) = (Vec::new(), vec![keys]);
            while let Some(keys) = parts.pop().filter(|it| !it.is_empty()) {
                match self
                    .read(selection, keys.len() as u64, |it| it.find(keys))
                    .await
                {
                    Ok(rows) => found.extend(parse(selection, &rows)?),
                    // The other side can have a key that is no value of this type, such as a renamed label.
                    Err(failure) if failure.code().starts_with("22") => {
                        let (first, second) = keys.split_at(keys.len() / 2);
                        if first.is_empty() {
                            // The error must not be that of a value in the row.
                            match self.read(selection, 1, |it| it.casts(keys)).await {
                                Err(other) if other.code().starts_with("22") => {}
                                other => return Err(other.err().unwrap_or(failure).into()),
                            }
                        } else {
                            parts.extend([first, second]);
                        }
                    }
                    Err(failure) => return Err(failure.into()),
                }
            }
            Ok(found)
        })
    }
}

fn parse(selection: &Selection, rows: &[wire::Row]) -> Result<Vec<Row>> {
    let row = |row: &wire::Row| {
        Ok(Row {
            hash: row.get(0)?,
            version: row.optional(1).unwrap_or_default().to_owned(),
            key: texts(row, 2..2 + selection.key.len().max(1)),
        })
    };
    rows.iter().map(row).collect()
}

fn texts(row: &wire::Row, columns: std::ops::Range<usize>) -> Key {
    let text = |at| row.optional(at).unwrap_or_default().to_owned();
    columns.map(text).collect()
}
