//! Debezium's events: the envelope, and the records for each kind of change.

use connect::{Batch, Bytes, Data, Json, Record, Schema, Str, Struct, Type, Value};

use super::format::Loss;
use super::keys;
use super::ledger::Ledger;
use super::markers::{self, Tally};
use super::options::Options;
use super::table::{Row, Table};
use crate::pgoutput::{Cell, Lsn, Old, Tuple};

/// The header with PostgreSQL's texts of the values that their schemas cannot hold exactly, as a JSON object.
const TEXTS_HEADER: &str = "__ottla.texts";
/// The same for the old row of a table without a key, which a sink must find by all its values.
const OLD_TEXTS_HEADER: &str = "__ottla.old.texts";
/// The header of an update in which a text only looks like the placeholder for a large value.
const WHOLE_HEADER: &str = "__ottla.whole";
/// The header of a truncation with the names of the key's fields, as a JSON array.
const KEY_HEADER: &str = "__ottla.key";
/// The header of the event from which on a topic gets all rows of its table. See [`Beginning`].
const BEGIN_HEADER: &str = "__ottla.begin";

/// What the records before a snapshot of all rows are worth.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Beginning {
    /// If there are any, they can have rows that the table lacks.
    First,
    /// They are right.
    Again,
}

/// Where and when a change has happened.
#[derive(Clone, Default)]
pub(super) struct Provenance {
    pub commit_lsn: Lsn,
    pub lsn: Lsn,
    pub time_us: i64,
    pub xid: i64,
    /// The server from which the transaction was replicated, and its position there.
    pub origin: Option<(Str, Lsn)>,
}

/// Adds the events of one table to a batch.
pub(super) struct Events<'a> {
    pub options: &'a Options,
    pub ledger: &'a mut Ledger,
    pub table: &'a mut Table,
    /// The result of [`source`].
    pub source: &'a Struct,
    /// It is there if the events name their transaction.
    pub tally: Option<&'a mut Tally>,
    pub now_us: i64,
    /// The message that contains the tuples.
    pub frame: &'a Bytes,
    pub batch: &'a mut Batch,
    /// The next event takes it.
    pub beginning: &'a mut Option<Beginning>,
}

impl Events<'_> {
    /// A row of the snapshot has the operation `r`, and an insert has `c`.
    pub fn add(&mut self, operation: &'static str, new: &Tuple<'_>) {
        if let Some(after) = self.read(operation, new, None) {
            let event = self.event(operation, after.key, None, Some(after.value));
            self.push(event, &after.losses);
        }
    }

    /// A changed key becomes a delete and an insert, so that each key's events stay in one partition.
    pub fn update(&mut self, old: Option<&Old<'_>>, new: &Tuple<'_>) {
        // The old row can make a column optional, and both rows must have the same schema.
        let before = old.map(|it| self.table.row(self.options, self.frame, &it.tuple, None));
        let Some(after) = self.read("u", new, old) else {
            return;
        };
        let lookalike = Cell::Text(self.options.placeholder.as_bytes());
        let needs_mark = keys::merge(old, new).any(|it| it == lookalike)
            && keys::merge(old, new)
                .enumerate()
                .all(|(at, it)| it != Cell::Unchanged || !self.table.needs(at));
        let mark = |event: Record| match needs_mark {
            true => event.with_header(WHOLE_HEADER, text("true")),
            false => event,
        };
        let before = before.zip(old).map(|(row, old)| {
            match row.value.schema().is_same(after.value.schema()) {
                true => (row, old),
                false => (
                    self.table.row(self.options, self.frame, &old.tuple, None),
                    old,
                ),
            }
        });
        match before {
            Some((before, old)) if !self.table.is_same_key(&old.tuple, new) => {
                let old_key = before.key.clone();
                let event = |it: &mut Self| {
                    it.event("c", after.key.clone(), None, Some(after.value.clone()))
                };
                let event = match self.table.has_whole_key(&before) {
                    true => {
                        self.push_delete(before, Some(after.key.clone()));
                        event(self).with_header("__debezium.oldkey", old_key)
                    }
                    false => event(self),
                };
                self.push(mark(event), &after.losses);
            }
            Some((_, old))
                if self.options.skips_unchanged
                    && old.is_whole
                    && self.table.shows_same(&old.tuple, new) => {}
            before => {
                let whole = before.filter(|(_, old)| old.is_whole);
                let (before, losses) = whole.map(|(it, _)| (it.value, it.losses)).unzip();
                let event = self.event("u", after.key, before, Some(after.value));
                self.push(
                    self.with_old_texts(mark(event), &losses.unwrap_or_default()),
                    &after.losses,
                );
            }
        }
    }

    pub fn delete(&mut self, old: &Old<'_>) {
        if let Some(before) = self.read("d", &old.tuple, None) {
            self.push_delete(before, None);
        }
    }

    pub fn truncate(&mut self) {
        let key = Json::from_iter(self.table.key_fields()).to_string();
        let event = self.event("t", Data::default(), None, None);
        self.push(event.with_header(KEY_HEADER, text(key)), &[]);
    }

    /// Reads a row, and notes what its values lose. `None` if it gets no event.
    fn read(&mut self, operation: &str, tuple: &Tuple<'_>, old: Option<&Old<'_>>) -> Option<Row> {
        let (options, oid) = (self.options, self.table.definition.oid);
        let row = self.table.row(options, self.frame, tuple, old);
        let has_key = self.table.has_whole_key(&row);
        for (position, loss, _) in &row.losses {
            let what = match (loss, &*options.on_odd_value) {
                (Loss::Form, _) => continue,
                (Loss::Months, _) if options.accepts_months => continue,
                (Loss::Months, _) => {
                    "intervals with months, which its events have as 30.4375 days each"
                }
                (Loss::All, "fail") => {
                    self.reject(operation, tuple, *position);
                    return None;
                }
                (Loss::All, _) if !has_key => {
                    "values that its schema cannot hold. Rows with such a key get no events"
                }
                (Loss::All, "skip") => continue,
                (Loss::All, _) => {
                    "values that its schema cannot hold, which its events have as nulls"
                }
            };
            let cause = self.table.explain(*position, what);
            if !self
                .ledger
                .get(oid)
                .is_some_and(|it| it.missing.contains(&cause))
            {
                self.ledger.edit(oid, |it| it.miss(&cause));
            }
        }
        has_key.then_some(row)
    }

    fn push_delete(&mut self, mut before: Row, new_key: Option<Data>) {
        let mut event = self.event("d", before.key, Some(before.value), None);
        if let Some(key) = new_key {
            event = event.with_header("__debezium.newkey", key);
        }
        event = self.with_old_texts(event, &before.losses);
        before
            .losses
            .retain(|(position, ..)| self.table.key.contains(position));
        self.push(event, &before.losses);
        if self.options.writes_tombstones {
            let mut event = self
                .batch
                .records
                .last()
                .expect("it was just added")
                .clone();
            event.headers.retain(|it| it.key != BEGIN_HEADER);
            self.batch.records.push(Record {
                value: Data::default(),
                ..event
            });
        }
    }

    fn with_old_texts(&self, record: Record, losses: &[(usize, Loss, String)]) -> Record {
        match self.table.key.is_empty() {
            true => self.with_texts(record, OLD_TEXTS_HEADER, losses),
            false => record,
        }
    }

    fn with_texts(
        &self,
        record: Record,
        header: &'static str,
        losses: &[(usize, Loss, String)],
    ) -> Record {
        let named = |(position, _, text): &(_, _, String)| {
            Some((self.table.plain_field(*position)?, text.clone()))
        };
        match Vec::from_iter(losses.iter().filter_map(named)) {
            texts if texts.is_empty() => record,
            texts => record.with_header(
                Str::from_static(header),
                text(Json::from_iter(texts).to_string()),
            ),
        }
    }

    fn push(&mut self, mut record: Record, losses: &[(usize, Loss, String)]) {
        if !losses.is_empty() {
            record = self.with_texts(record, TEXTS_HEADER, losses);
        }
        if !std::mem::replace(&mut self.table.has_written, true) {
            let topic = self.table.topic.to_string();
            self.ledger.edit(self.table.definition.oid, |it| {
                if !it.written.contains(&topic) {
                    it.written.push(topic);
                    // A change can come before the first row of the snapshot.
                    if it.awaits_all_rows() && !self.options.overrides(&it.name) {
                        *self.beginning = Some(Beginning::First);
                    }
                }
                it.key_form.clone_from(&self.table.key_form);
            });
        }
        if let Some(beginning) = self.beginning.take() {
            let word = match beginning {
                Beginning::First => "first",
                Beginning::Again => "again",
            };
            record = record.with_header(BEGIN_HEADER, text(word));
        }
        self.batch.records.push(record);
    }

    fn event(
        &mut self,
        operation: &'static str,
        key: Data,
        before: Option<Struct>,
        after: Option<Struct>,
    ) -> Record {
        let transaction = self
            .tally
            .as_mut()
            .map(|it| it.count(self.table, self.batch));
        let values = [
            before.into(),
            after.into(),
            self.source.clone().into(),
            transaction.into(),
            Str::from_static(operation).into(),
            Value::Int64(self.now_us / 1000),
            Value::Int64(self.now_us),
            Value::Int64(self.now_us.saturating_mul(1000)),
        ];
        Record::new(
            self.table.topic.clone(),
            Struct::new(self.table.envelope.clone(), values),
        )
        .with_key(key)
    }

    /// The dead letter has the operation, and the texts of the columns that are neither left out nor masked.
    fn reject(&mut self, operation: &str, tuple: &Tuple<'_>, position: usize) {
        let text = |cell| match cell {
            Cell::Text(text) => String::from_utf8_lossy(text).into(),
            Cell::Unchanged => self.options.placeholder.clone().into(),
            Cell::Null => Json::Null,
        };
        let cells = tuple.clone().enumerate();
        let row = Json::from_iter(
            cells.filter_map(|(at, cell)| Some((self.table.plain_field(at)?, text(cell)))),
        );
        let value = Data::schemaless(connect::json!({"op": operation, "row": row}).to_string());
        let why = self
            .table
            .explain(position, "a value that its schema cannot hold");
        let why = format!("{}.{}: {why}", self.table.schema_name, self.table.name);
        self.batch
            .reject(Record::new(self.table.topic.clone(), value), why);
    }
}

fn text(value: impl Into<Value>) -> Data {
    Data::new(&Schema::of(Type::String), value)
}

/// The field `source` of an envelope. `snapshot` is the row's place in the snapshot, or `false`.
pub(super) fn source(
    options: &Options,
    table: &Table,
    at: &Provenance,
    snapshot: &'static str,
) -> Struct {
    let text = |text| Value::String(Str::from_static(text));
    let (origin, origin_lsn) = at.origin.clone().unzip();
    let values = [
        text(env!("CARGO_PKG_VERSION")),
        text("postgresql"),
        options.prefix.clone().into(),
        Value::Int64(at.time_us / 1000),
        text(snapshot),
        options.database.clone().into(),
        format!("[\"{}\",\"{}\"]", at.commit_lsn.0, at.lsn.0).into(),
        Value::Int64(at.time_us),
        Value::Int64(at.time_us.saturating_mul(1000)),
        table.schema_name.clone().into(),
        table.name.clone().into(),
        Value::Int64(at.xid),
        Value::Int64(at.lsn.0.cast_signed()),
        Value::Null,
        origin.into(),
        origin_lsn.map(|it| it.0.cast_signed()).into(),
    ];
    Struct::new(table.envelope.fields()[2].schema.clone(), values)
}

pub(super) fn envelope_schema(name: String, row: &Schema) -> Schema {
    let (text, long) = (Schema::of(Type::String), Schema::of(Type::Int64));
    let (optional_text, optional_long) = (
        Schema::optional(Type::String),
        Schema::optional(Type::Int64),
    );
    let places =
        "true,first,first_in_data_collection,last_in_data_collection,last,false,incremental";
    let snapshot = optional_text
        .to_builder()
        .name("io.debezium.data.Enum")
        .version(1);
    let snapshot = snapshot
        .parameter("allowed", places)
        .default("false")
        .build();
    let structure = |fields: &[(&'static str, &Schema)]| {
        Schema::structure(
            fields
                .iter()
                .map(|(name, schema)| (*name, (*schema).clone())),
        )
    };
    let source = structure(&[
        ("version", &text),
        ("connector", &text),
        ("name", &text),
        ("ts_ms", &long),
        ("snapshot", &snapshot),
        ("db", &text),
        ("sequence", &optional_text),
        ("ts_us", &optional_long),
        ("ts_ns", &optional_long),
        ("schema", &text),
        ("table", &text),
        ("txId", &optional_long),
        ("lsn", &optional_long),
        ("xmin", &optional_long),
        ("origin", &optional_text),
        ("origin_lsn", &optional_long),
    ]);
    let source = source
        .name("io.debezium.connector.postgresql.Source")
        .version(1)
        .build();
    let transaction = markers::block_schema();
    let envelope = structure(&[
        ("before", row),
        ("after", row),
        ("source", &source),
        ("transaction", &transaction),
        ("op", &text),
        ("ts_ms", &optional_long),
        ("ts_us", &optional_long),
        ("ts_ns", &optional_long),
    ]);
    envelope.name(name).version(2).build()
}
