//! Reads the rows of a table in chunks. Each chunk is one short statement whose whole result is read at once.
//!
//! A statement holds the lock of a `SELECT`. A migration waits for that lock, and all queries of the application
//! wait behind the migration. So a statement has less than a second, and one that needs more is tried with fewer rows.
//!
//! | [`Way`] | For | Between two chunks |
//! |---|---|---|
//! | `Keys` | a key with an ordinary index | nothing is held |
//! | `Pages` | any other table | a transaction without locks keeps the snapshot |
//! | `Cursor` | a user's query without such a key | the transaction also keeps its locks |

use std::time::Duration;

use connect::{Bytes, Error};
use env::Clock;

use super::offset::Key;
use super::survey::{Place, Shape};
use super::table::Table;
use crate::pgoutput::{Cell, Tuple};
use crate::wire::{Connection, Failure, Origin, RawRows, identifier, identifiers, literal};

const LIMITS: &str = "SET LOCAL lock_timeout = 100;";
const TIME_LIMIT: &str = "SET LOCAL statement_timeout = 700;";
/// Users write their SQL for the usual path.
const USERS_PATH: &str = "SET LOCAL search_path = pg_catalog, public;";
const FIRST_ROWS: u64 = 64;
/// A chunk grows while it is quicker than this. Below [`USUAL_ROWS`] it grows anyway, because the time may be the planner's.
const QUICK: Duration = Duration::from_millis(120);
const USUAL_ROWS: u64 = 1024;
/// A chunk aims at the first size, and is cut at the second.
const USUAL_BYTES: usize = 2 << 20;
const BYTES_MAX: usize = 8 << 20;
/// More than the rows that fit into a page of any size.
const SLOTS_PER_PAGE: u64 = 2048;
/// A page counts as 64 rows.
const SLOTS_PER_ROW: u64 = SLOTS_PER_PAGE / 64;

/// The reading of one table.
pub(super) struct Scan {
    oid: u32,
    table: String,
    /// The user's query with the table's name, if there is one.
    query: Option<String>,
    columns: String,
    /// What the result must say of each column that is read.
    origins: Vec<Option<Origin>>,
    /// Each begins with `AND`.
    conditions: String,
    has_users_sql: bool,
    way: Way,
    size: Size,
}

enum Way {
    Keys {
        order: Order,
        done: Key,
        /// Whether a chunk ends after a number of the table's rows, and not of those that meet the conditions.
        is_bounded: bool,
    },
    Pages {
        /// A query that has a row if the table was rewritten, and so looks empty to an older snapshot.
        check: String,
        next_slot: u64,
        end_slot: Option<u64>,
    },
    Cursor {
        check: String,
        is_open: bool,
    },
    Nothing,
}

/// The order of a key's index.
#[derive(Clone)]
pub(super) struct Order {
    /// The position in a row, the name and the type of each column.
    columns: Vec<(usize, String, u32)>,
    greater: String,
}

/// The number of rows that the next statement reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Size {
    rows: u64,
    rows_max: u64,
    /// Whether even one row has taken too long, so that the statement has no time limit.
    is_patient: bool,
}

#[derive(Default)]
pub(super) struct Chunk {
    pub rows: Vec<Bytes>,
    pub is_last: bool,
}

/// Which rows are needed.
pub(super) struct Choice<'a> {
    /// The user's query for the table.
    pub query: Option<&'a str>,
    pub condition: Option<&'a str>,
    /// The row filter of the publication.
    pub filter: Option<&'a str>,
    pub rows_max: u64,
}

/// Why a table cannot be read at present.
pub(super) enum Obstacle {
    Locked,
    /// The table is no longer as the last survey has seen it.
    Altered,
    /// A standby ends transactions so often that it cannot say which of them a snapshot sees.
    Restless,
    /// Its key is of no use after all.
    NeedsTransaction,
    /// The server refuses the query, for example for a missing privilege.
    Refused(Failure),
    /// The task must start again.
    Broken(Error),
}

impl Scan {
    /// Reads by `order` behind `done`, or else within a transaction that the caller begins.
    pub fn new(
        table: &Table,
        place: &Place,
        shape: &Shape,
        choice: &Choice<'_>,
        keys: Option<(Order, Key)>,
    ) -> Scan {
        let definition = &table.definition;
        // The role needs no privilege for a column that is left out. Its empty text keeps it required.
        let is_read = |position: usize| table.needs(position) || definition.key.contains(&position);
        let columns = definition.columns.iter().enumerate();
        let selected = (columns.clone()).map(|(at, it)| {
            if is_read(at) {
                identifier(&it.name)
            } else {
                "''".to_owned()
            }
        });
        let origins = columns.map(|(at, it)| {
            (is_read(at) && choice.query.is_none()).then(|| Origin {
                table: definition.oid,
                column: it.number,
                kind: definition.kind(it),
            })
        });
        let files = Vec::from_iter(
            shape
                .leaves
                .iter()
                .map(|(oid, it)| format!("{oid}:{}", it.file)),
        )
        .join(",");
        let check = format!(
            "SELECT FROM unnest('{{{files}}}'::text[]) leaf \
             WHERE pg_relation_filenode(split_part(leaf, ':', 1)::oid) IS DISTINCT FROM split_part(leaf, ':', 2)::oid"
        );
        let way = match (keys, choice.query) {
            (Some((order, done)), _) => Way::Keys {
                order,
                done,
                is_bounded: false,
            },
            (None, None) => Way::Pages {
                check,
                next_slot: 0,
                end_slot: None,
            },
            (None, Some(_)) => Way::Cursor {
                check,
                is_open: false,
            },
        };
        Scan {
            oid: definition.oid,
            table: place.only(),
            query: choice
                .query
                .map(|it| format!("({it}\n) AS {}", identifier(&place.name))),
            columns: Vec::from_iter(selected).join(", "),
            origins: origins.collect(),
            conditions: (choice.condition.iter().chain(&choice.filter))
                .map(|it| format!(" AND ({it}\n)"))
                .collect(),
            has_users_sql: choice.query.or(choice.condition).is_some(),
            way,
            size: Size::new(choice.rows_max),
        }
    }

    /// Makes the scan end without a query.
    pub fn skip(&mut self) {
        self.way = Way::Nothing;
    }

    /// Reads the next chunk, which can be empty. The last one ends the transaction, if there is one.
    pub async fn read(
        &mut self,
        session: &mut Connection,
        clock: &impl Clock,
    ) -> Result<Chunk, Obstacle> {
        let (start, size) = (clock.mono(), self.size);
        let result = match self.way {
            Way::Keys { .. } => self.read_keys(session).await,
            Way::Pages { .. } => self.read_pages(session).await,
            Way::Cursor { .. } => self.read_cursor(session).await,
            Way::Nothing => Ok(Chunk {
                rows: Vec::new(),
                is_last: true,
            }),
        };
        match result {
            Ok(chunk) => {
                if chunk.is_last && matches!(self.way, Way::Pages { .. } | Way::Cursor { .. }) {
                    session.query("COMMIT").await?;
                }
                if self.size == size {
                    self.size.adapt(
                        chunk.rows.iter().map(Bytes::len).sum(),
                        clock.mono().since(start),
                    );
                }
                Ok(chunk)
            }
            Err(Obstacle::Refused(failure)) => self.overcome(failure).map(|()| Chunk::default()),
            Err(obstacle) => Err(obstacle),
        }
    }

    /// Prepares another attempt after a statement that has taken too long, or names the obstacle.
    fn overcome(&mut self, failure: Failure) -> Result<(), Obstacle> {
        match (failure.code(), &mut self.way) {
            ("57014", Way::Cursor { .. }) => return Err(Obstacle::Refused(failure)),
            ("57014", Way::Keys { is_bounded, .. })
                if !*is_bounded && !self.conditions.is_empty() && self.query.is_none() =>
            {
                *is_bounded = true
            }
            ("57014", _) if self.size.rows == 1 && self.query.is_some() => {
                return Err(Obstacle::NeedsTransaction);
            }
            ("57014", _) => self.size.shrink(),
            // Only a race lets a query that the source has written name something that does not exist.
            ("42P01" | "42703" | "3F000", _) if !self.has_users_sql => {
                return Err(Obstacle::Altered);
            }
            _ if failure.is_retriable() => return Err(Obstacle::Broken(failure.into())),
            _ => return Err(Obstacle::Refused(failure)),
        }
        Ok(())
    }

    async fn read_keys(&mut self, session: &mut Connection) -> Result<Chunk, Obstacle> {
        let (settings, select) = (self.settings(), self.select());
        let Way::Keys {
            order,
            done,
            is_bounded,
        } = &self.way
        else {
            unreachable!("the caller has matched the way");
        };
        let (names, count) = (order.names(), self.size.rows);
        let mut range = if done.is_empty() {
            String::new()
        } else {
            format!(" AND {}", order.behind(done))
        };
        let mut end = None;
        if *is_bounded {
            let sql = format!(
                "{settings} SET LOCAL enable_sort = off; SELECT {names} FROM {} WHERE true{range} ORDER BY {names} OFFSET {} LIMIT 1",
                self.table,
                count - 1
            );
            if let Some(row) = session.query_raw(&sql, usize::MAX).await?.rows.pop() {
                let key = order.key_at(&row, 0..).ok_or(Obstacle::NeedsTransaction)?;
                range += &format!(" AND {}", order.up_to(&key));
                end = Some(key);
            }
        }
        // Without statistics, the planner would sort the rest of the table for each chunk.
        let plan = if self.has_users_sql && !*is_bounded {
            ""
        } else {
            "SET LOCAL enable_sort = off;"
        };
        let sql = format!(
            "{settings} {plan} {select}{range} ORDER BY {names} LIMIT {}",
            count + 1
        );
        let mut result = session.query_raw(&sql, BYTES_MAX).await?;
        self.check_origins(&result)?;
        let has_more = result.is_cut || result.rows.len() as u64 > count;
        result.rows.truncate(count as usize);
        if let Some(row) = result.rows.last().filter(|_| has_more) {
            end = Some(order.key(row).ok_or(Obstacle::NeedsTransaction)?);
        }
        let is_last = end.is_none();
        if let (Way::Keys { done, .. }, Some(end)) = (&mut self.way, end) {
            *done = end;
        }
        Ok(Chunk {
            rows: result.rows,
            is_last,
        })
    }

    /// The rollback to the savepoint releases the locks, and keeps the snapshot.
    async fn read_pages(&mut self, session: &mut Connection) -> Result<Chunk, Obstacle> {
        let result = self.read_slots(session).await;
        if !matches!(result, Err(Obstacle::Broken(_))) {
            session.query("ROLLBACK TO chunk; RELEASE chunk").await?;
        }
        result
    }

    async fn read_slots(&mut self, session: &mut Connection) -> Result<Chunk, Obstacle> {
        let (settings, select) = (self.settings(), self.select());
        let Way::Pages {
            check,
            next_slot,
            end_slot,
        } = &mut self.way
        else {
            unreachable!("the caller has matched the way");
        };
        // Unlike LOCK TABLE, a query is content with the privilege for one column.
        let sql = format!(
            "SAVEPOINT chunk; {settings} SELECT FROM {} LIMIT 0; {check}",
            self.table
        );
        if !session.query(&sql).await?.is_empty() {
            return Err(Obstacle::Altered);
        }
        let end = match *end_slot {
            Some(end) => end,
            None => {
                let sql = format!(
                    "SELECT coalesce(max(pg_relation_size(relid)), 0) / current_setting('block_size')::int \
                     FROM (SELECT relid FROM pg_partition_tree({oid}) UNION SELECT {oid}) parts",
                    oid = self.oid
                );
                *end_slot.insert(session.query_one(&sql).await?.get::<u64>(0)? * SLOTS_PER_PAGE)
            }
        };
        let (from, to) = (
            *next_slot,
            end.min(*next_slot + self.size.rows * SLOTS_PER_ROW),
        );
        let tid = |slot: u64| {
            format!(
                "'({},{})'::tid",
                slot / SLOTS_PER_PAGE,
                slot % SLOTS_PER_PAGE
            )
        };
        let sql = format!("{select} AND ctid >= {} AND ctid < {}", tid(from), tid(to));
        let result = session
            .query_raw(
                &sql,
                if self.size.rows > 1 {
                    BYTES_MAX
                } else {
                    usize::MAX
                },
            )
            .await?;
        if result.is_cut {
            self.size.shrink();
            return Ok(Chunk::default());
        }
        *next_slot = to;
        self.check_origins(&result)?;
        Ok(Chunk {
            rows: result.rows,
            is_last: to == end,
        })
    }

    async fn read_cursor(&mut self, session: &mut Connection) -> Result<Chunk, Obstacle> {
        let select = self.select();
        if let Way::Cursor {
            check,
            is_open: is_open @ false,
        } = &mut self.way
        {
            let sql = format!(
                "{LIMITS} {USERS_PATH} DECLARE chunks NO SCROLL CURSOR FOR {select}; {check}"
            );
            if !session.query(&sql).await?.is_empty() {
                return Err(Obstacle::Altered);
            }
            *is_open = true;
        }
        let count = self.size.rows;
        let rows = session
            .query_raw(&format!("FETCH {count} FROM chunks"), usize::MAX)
            .await?
            .rows;
        Ok(Chunk {
            is_last: (rows.len() as u64) < count,
            rows,
        })
    }

    fn settings(&self) -> String {
        let time = if self.size.is_patient { "" } else { TIME_LIMIT };
        format!(
            "{LIMITS} {time} {}",
            if self.has_users_sql { USERS_PATH } else { "" }
        )
    }

    fn select(&self) -> String {
        let from = self.query.as_ref().unwrap_or(&self.table);
        format!(
            "SELECT {} FROM {from} WHERE true{}",
            self.columns, self.conditions
        )
    }

    /// The names in a query can have passed to another table, or to other columns.
    fn check_origins(&self, result: &RawRows) -> Result<(), Obstacle> {
        let is_same =
            |(expected, found): (&Option<Origin>, &Origin)| expected.is_none_or(|it| it == *found);
        (self.origins.iter().zip(&result.columns).all(is_same))
            .then_some(())
            .ok_or(Obstacle::Altered)
    }
}

impl Order {
    /// `None` if the table has no key, or if its index does not serve a comparison of whole keys.
    pub fn of(table: &Table) -> Option<Order> {
        let (key, columns) = (&table.definition.key, &table.definition.columns);
        let greater = columns[*key.first()?].operator(">");
        let part = |at: &usize| {
            let column = &columns[*at];
            (column.is_comparable && column.operator(">") == greater)
                .then(|| (*at, column.name.clone(), column.type_oid))
        };
        Some(Order {
            columns: key.iter().map(part).collect::<Option<_>>()?,
            greater,
        })
    }

    /// Whether a key has these columns.
    pub fn fits(&self, key: &Key) -> bool {
        (self.columns.iter().map(|(_, name, kind)| (name, kind)))
            .eq(key.iter().map(|(name, kind, _)| (name, kind)))
    }

    /// The key of a row of a chunk. `None` if it is not in UTF-8, or if a user's query has made it null.
    pub fn key(&self, row: &[u8]) -> Option<Key> {
        self.key_at(row, self.columns.iter().map(|it| it.0))
    }

    fn key_at(&self, row: &[u8], positions: impl Iterator<Item = usize>) -> Option<Key> {
        let tuple = Tuple::of_data_row(row).ok()?;
        let part = |((_, name, type_oid), position): (&(usize, String, u32), usize)| match tuple
            .clone()
            .nth(position)?
        {
            Cell::Text(text) => Some((
                name.clone(),
                *type_oid,
                str::from_utf8(text).ok()?.to_owned(),
            )),
            Cell::Null | Cell::Unchanged => None,
        };
        self.columns.iter().zip(positions).map(part).collect()
    }

    fn names(&self) -> String {
        identifiers(self.columns.iter().map(|(_, name, _)| name.as_str()))
    }

    fn behind(&self, key: &Key) -> String {
        self.compare(&self.greater, key)
    }

    fn up_to(&self, key: &Key) -> String {
        let (schema, end) = self.greater.rsplit_once('>').expect("the operator is >");
        self.compare(&format!("{schema}<={end}"), key)
    }

    fn compare(&self, operator: &str, key: &Key) -> String {
        let values = Vec::from_iter(key.iter().map(|(.., text)| literal(text)));
        format!("({}) {operator} ({})", self.names(), values.join(", "))
    }
}

impl Size {
    fn new(rows_max: u64) -> Size {
        Size {
            rows: FIRST_ROWS.min(rows_max),
            rows_max,
            is_patient: false,
        }
    }

    /// Follows a statement that has read `bytes` in `time`.
    fn adapt(&mut self, bytes: usize, time: Duration) {
        self.is_patient = false;
        if bytes > USUAL_BYTES {
            self.rows = (self.rows * USUAL_BYTES as u64 / bytes as u64).max(1);
        } else if bytes <= USUAL_BYTES / 2 && (time < QUICK || self.rows < USUAL_ROWS) {
            self.rows = (2 * self.rows).min(self.rows_max);
        }
    }

    /// Follows a statement that was too slow or too large.
    fn shrink(&mut self) {
        (self.is_patient, self.rows) = (self.rows == 1, (self.rows / 8).max(1));
    }
}

impl From<Failure> for Obstacle {
    fn from(failure: Failure) -> Obstacle {
        match failure.code() {
            "" => Obstacle::Broken(failure.into()),
            "55P03" => Obstacle::Locked,
            _ => Obstacle::Refused(failure),
        }
    }
}

impl From<Error> for Obstacle {
    fn from(error: Error) -> Obstacle {
        Obstacle::Broken(error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chunk_grows_while_it_is_small_and_quick() {
        let after = |rows, bytes, ms| {
            let mut size = Size {
                rows,
                ..Size::new(5000)
            };
            size.adapt(bytes, Duration::from_millis(ms));
            size.rows
        };
        assert_eq!([after(2048, 1000, 10), after(4096, 1000, 10)], [4096, 5000]);
        assert_eq!([after(2048, 1000, 300), after(64, 1000, 300)], [2048, 128]);
        assert_eq!([after(64, 8 << 20, 10), after(1, 16 << 20, 10)], [16, 1]);
    }

    #[test]
    fn only_a_single_row_may_take_any_time() {
        let mut size = Size::new(5000);
        let steps = [(); 3].map(|()| {
            size.shrink();
            (size.rows, size.is_patient)
        });
        assert_eq!(steps, [(8, false), (1, false), (1, true)]);
        size.adapt(10, Duration::from_secs(2));
        assert_eq!((size.rows, size.is_patient), (2, false));
    }
}
