//! What a source or a sink implements so that `ottla-connect verify` can compare it.

use std::collections::BTreeMap;
use std::fmt;
use std::pin::Pin;
use std::time::Duration;

use crate::{Json, Offset, Offsets, Record, Result, SinkRecord, TopicPartition, Value};

/// The result of a call to the other system. After a retriable error the call is repeated, with fewer rows.
pub type Pending<'a, T> = Pin<Box<dyn Future<Output = Result<T>> + Send + 'a>>;

/// The text of each column of a key, in the order of [`Selection::key`].
pub type Key = Vec<String>;

/// The part that a connector has in a comparison. It connects at its first use.
pub enum Side {
    /// The tables that a source reads.
    Original(Box<dyn Original>),
    /// The tables that a sink keeps.
    Replica(Box<dyn Replica>),
}

/// The tables that a source reads.
pub trait Original: Send {
    /// Reads the rows.
    fn rows(&mut self) -> &mut dyn Rows;

    /// All tables of the system, also those that the source does not read.
    fn tables(&mut self) -> Pending<'_, Vec<Listed>>;

    /// The record that the source would write for a row with `values`, which has a text or a null for each column.
    fn example(&self, table: &Listed, values: &[Value], is_deleted: bool) -> Record;

    /// Whether each row that leaves a table gets a record.
    fn reports_removals(&self) -> bool;

    /// A position behind all changes that readers have seen so far.
    fn mark(&mut self) -> Pending<'_, Json>;

    /// Those of `tables` whose topics still lack something from before `mark` at the committed `offsets`, each with
    /// words that go on from "the source", such as "is copying it".
    fn delays<'a>(
        &'a mut self,
        mark: &'a Json,
        offsets: &'a Offsets,
        tables: &'a [Name],
    ) -> Pending<'a, BTreeMap<Name, String>>;

    /// The offsets that make the running source write the rows with `keys` again, or all rows. Until it has done so,
    /// [`Original::delays`] names the table.
    fn request<'a>(
        &'a mut self,
        selection: &'a Selection,
        keys: Option<&'a [Key]>,
    ) -> Pending<'a, Offsets>;
}

/// The tables that a sink keeps.
pub trait Replica: Send {
    /// Reads the rows.
    fn rows(&mut self) -> &mut dyn Rows;

    /// All tables of the system that could have been a copy.
    fn tables(&mut self) -> Pending<'_, Vec<Name>>;

    /// The other objects that an application needs and the sink does not copy, each with sentences that say what to do.
    fn omissions(&mut self) -> Pending<'_, Vec<(Name, String)>> {
        Box::pin(async { Ok(Vec::new()) })
    }

    /// What the sink would do with a record. `None` if it would change nothing.
    fn place<'a>(&'a mut self, record: &'a SinkRecord) -> Pending<'a, Option<Place>>;

    /// How far the sink has come. The offsets of its group count for the partitions that this leaves out.
    fn progress(&mut self) -> Pending<'_, Stored>;

    /// Deletes those of `rows` that still have their version.
    fn remove<'a>(&'a mut self, table: &'a Name, rows: &'a [Row]) -> Pending<'a, ()>;
}

/// Reads the rows of tables. A call must hold no lock for longer than a second, unless it reads only one row.
pub trait Rows: Send {
    /// The present form of a table, or `None` if it is missing. Later calls rely on the last description.
    fn describe<'a>(&'a mut self, table: &'a Name) -> Pending<'a, Option<Table>>;

    /// Whether a column of the type `own` finds its rows by the texts of a column of the type `other`.
    fn can_find(&self, own: &str, other: &str) -> bool;

    /// The end of the first `size` rows of `range`, in this side's order. `None` if the range has fewer. Without a key,
    /// the ends of ranges are positions that only this side knows.
    fn end_of<'a>(
        &'a mut self,
        selection: &'a Selection,
        range: &'a Range,
        size: u64,
    ) -> Pending<'a, Option<Key>>;

    /// The checksum of the first `size` rows of `range`.
    fn checksum<'a>(
        &'a mut self,
        selection: &'a Selection,
        range: &'a Range,
        size: u64,
    ) -> Pending<'a, Checksum>;

    /// The rows of a range that has about `size`. Only rows without a key need a version.
    fn list<'a>(
        &'a mut self,
        selection: &'a Selection,
        range: &'a Range,
        size: u64,
    ) -> Pending<'a, Vec<Row>>;

    /// The rows with these keys.
    fn find<'a>(&'a mut self, selection: &'a Selection, keys: &'a [Key]) -> Pending<'a, Vec<Row>>;
}

/// The name of a table, without quotes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Name {
    /// The schema or folder.
    pub schema: String,
    /// The name within it.
    pub table: String,
}

/// A table of a source's system.
#[derive(Clone, Debug)]
pub struct Listed {
    /// Its name.
    pub name: Name,
    /// Whether the source reads it.
    pub reading: Reading,
    /// The columns that the source reads, before its settings hide any.
    pub columns: Vec<String>,
    /// The positions of the key's columns among them.
    pub key: Vec<usize>,
}

/// Whether a source reads a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reading {
    /// It does.
    Read,
    /// The settings leave it out, or its rows come under another name.
    LeftOut,
    /// The settings leave the choice to the source's system, and these words say why it is not read.
    Unchosen(String),
    /// The settings choose it, but these words say why it is not read.
    Unread(String),
}

/// What a sink does with a record.
#[derive(Clone, Debug)]
pub struct Place {
    /// The table that changes.
    pub table: Name,
    /// Each column that is written, which need not exist yet, and its value.
    pub values: Vec<(String, Value)>,
    /// Whether the record deletes its row.
    pub deletes: bool,
    /// Whether the record adds its row, or replaces the one with its key.
    pub upserts: bool,
}

/// How far a sink has come.
#[derive(Clone, Debug, Default)]
pub struct Stored {
    /// The offset behind the stored records of each partition.
    pub offsets: BTreeMap<TopicPartition, Offset>,
    /// The topics whose copies wait for a snapshot.
    pub waiting: Vec<String>,
}

/// The form of a table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Table {
    /// All columns.
    pub columns: Vec<Column>,
    /// The columns of each index that finds at most one row, and that has all rows. The best comes first.
    pub keys: Vec<Vec<String>>,
    /// It differs if the table was replaced or altered.
    pub version: String,
    /// The name of a hash that is faster than MD5. It is used if both sides have the same.
    pub fast_hash: Option<String>,
}

/// A column of a [`Table`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Column {
    /// Its name.
    pub name: String,
    /// PostgreSQL's name of its type, such as `int4` or `text[]`.
    pub kind: String,
    /// Two columns with the same text here sort their values alike.
    pub order: Option<String>,
}

/// What one side reads of a table.
///
/// The hash of a row is the first 8 bytes of the MD5 of a text in UTF-8, as a signed number with the high byte first.
/// For each column, that text has the value as PostgreSQL writes it and the byte 31, or only the byte 30 for a null.
#[derive(Clone, Debug)]
pub struct Selection {
    /// The table.
    pub table: Name,
    /// The name of each column, which is null if the table lacks it, and its type on the other side.
    pub columns: Vec<(String, String)>,
    /// The same for the key. It is empty if the rows have none that both sides can use.
    pub key: Vec<(String, String)>,
    /// Whether [`Table::fast_hash`] replaces MD5.
    pub has_fast_hash: bool,
}

/// A range of keys. The default is the whole table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Range {
    /// The last key before the range.
    pub after: Option<Key>,
    /// The last key in the range.
    pub last: Option<Key>,
}

/// The number of some rows, and the sum of their hashes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Checksum {
    /// The number.
    pub rows: u64,
    /// The sum.
    pub sum: i128,
}

/// A row without its values.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Row {
    /// Its key, or one text that tells a user where it is.
    pub key: Key,
    /// See [`Selection`].
    pub hash: i64,
    /// It differs after each write of the row, also of the same values.
    pub version: String,
}

/// How a comparison runs.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Options {
    /// The source's tables to compare. With none, all are compared, and leftover tables are named.
    pub tables: Vec<String>,
    /// The most rows to read in a second from each side.
    pub rate: Option<u64>,
    /// How long the connectors get to catch up, and the systems to respond. Default: 60 s.
    pub wait: Duration,
    /// The most rows to name for each table. Default: 100.
    pub named_max: usize,
    /// Whether wrong rows are copied again or deleted.
    pub repairs: bool,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            tables: Vec::new(),
            rate: None,
            wait: Duration::from_secs(60),
            named_max: 100,
            repairs: false,
        }
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.schema, self.table)
    }
}
