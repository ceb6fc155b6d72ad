//! Decides what a record does to a table, and encodes its values.

use std::collections::BTreeMap;
use std::sync::Arc;

use connect::data::exact_texts;
use connect::{Data, Error, EventKind, Result, Schema, SinkRecord, Struct, Type, Value};

use super::encode::inferred_schema;
use super::layout::{Layout, Place};
use super::naming::SOURCE_FIELDS;
use super::settings::{InsertMode, KEY_FIELDS, KEY_MODE, KeyMode, Options};

/// The field with which `ExtractNewRecordState` marks a deleted row that stays in the copy.
pub(super) const DELETED: &str = "__deleted";
/// The event of an empty table has the names of the key's fields in this header.
const KEY_HEADER: &str = "__ottla.key";

/// What a record asks for.
pub(super) struct Intent<'a> {
    pub operation: Operation,
    /// The topic after the transforms.
    pub topic: &'a str,
    pub original_topic: &'a str,
    pub is_envelope: bool,
    /// The [`SOURCE_FIELDS`] of a change event. They are empty for other records.
    pub source: [&'a str; 4],
    /// The fields from which the row's key comes, unless they are in `row`.
    pub key: Option<Struct>,
    /// A truncation has none, and a delete has one only if it has no key.
    pub row: Option<Struct>,
    /// The whole old row of an update or delete without a key.
    pub old: Option<Struct>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Operation {
    Write,
    Delete,
    Truncate,
}

/// One row of a statement.
pub(super) struct Change {
    pub layout: Arc<Layout>,
    pub action: Action,
    /// A length and a text for each column of the layout, as in an array of the binary format.
    pub cells: Vec<u8>,
    /// The length of the key's cells, which come first.
    pub key_bytes: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Action {
    Delete,
    Insert,
    /// The listed columns keep their stored values, because the record has placeholders there. Then it adds no row.
    Upsert {
        unchanged: Vec<usize>,
    },
    /// Deletes one row that equals the cells.
    DeleteEqual,
    /// The cells are those of two rows. The second replaces one row that equals the first.
    ReplaceEqual,
    /// As `Upsert`, but it adds no row.
    Update {
        unchanged: Vec<usize>,
    },
}

impl<'a> Intent<'a> {
    /// `None` if the record changes nothing.
    pub fn of(delivered: &'a SinkRecord, options: &Options) -> Result<Option<Intent<'a>>> {
        let record = &delivered.record;
        let value = &record.value.value;
        let code = envelope_operation(value);
        let (operation, row) = match code {
            None if value.is_null() => (Operation::Delete, None),
            None => (Operation::Write, Some(value)),
            Some("c" | "r" | "u") => (Operation::Write, value.field("after")),
            Some("d") => (Operation::Delete, None),
            Some("t") => (Operation::Truncate, None),
            Some(_) => {
                return Err(Error::bad_record(
                    "the sink applies only the operations c, r, u, d and t. Filter out the others",
                ));
            }
        };
        if operation == Operation::Delete && !options.deletes {
            return Ok(None);
        }
        let key = match options.key_mode {
            _ if operation == Operation::Truncate => None,
            KeyMode::RecordKey => key(&record.key, options)?,
            KeyMode::RecordValue if row.is_none() => value.field("before").and_then(fields),
            KeyMode::RecordHeader => Some(header_key(delivered, options)?),
            KeyMode::Kafka => Some(kafka_key(delivered, options)),
            KeyMode::RecordValue | KeyMode::None => None,
        };
        let (event, needs_source) = (&delivered.event, options.naming.format.needs_source());
        // Such a tombstone names no row. The delete event before it does.
        if value.is_null()
            && event.kind != EventKind::Delete
            && (key.is_none() || needs_source && event.source.is_null())
        {
            return Ok(None);
        }
        let has_key = key.is_some() || options.key_mode == KeyMode::RecordValue && row.is_some();
        let needs_key = match (operation, options.mode) {
            (Operation::Truncate, _) | (Operation::Write, InsertMode::Insert) => false,
            (Operation::Write, InsertMode::Upsert) => event.kind == EventKind::Update,
            (Operation::Delete, _) | (Operation::Write, InsertMode::Update) => true,
        };
        let may_compare =
            options.mode == InsertMode::Upsert && options.key_mode == KeyMode::RecordKey;
        let old = (needs_key && !has_key && may_compare)
            .then(|| fields(value.field("before")?))
            .flatten();
        let no_fields =
            || Error::bad_record("the value has no fields. It must be a struct or a JSON object");
        let row = row
            .map(|it| fields(it).ok_or_else(no_fields))
            .transpose()?
            .or_else(|| old.clone());
        let old = old.filter(|it| row.as_ref().is_some_and(|row| row.schema() == it.schema()));
        if needs_key && !has_key && old.is_none() {
            return Err(Error::bad_record(
                "the update or delete has no key. Give the source table a primary key",
            ));
        }
        let source = match &event.source {
            Value::Null if needs_source => value.field("source"),
            source => Some(source),
        };
        let source = SOURCE_FIELDS.map(|name| {
            source
                .and_then(|it| it.field(name)?.as_str())
                .unwrap_or_default()
        });
        Ok(Some(Intent {
            operation,
            original_topic: &delivered.original.at.topic,
            is_envelope: code.is_some() && event.kind != EventKind::BareTruncation,
            key,
            row,
            old,
            ..Intent::of_table(&record.topic, source)
        }))
    }

    /// It has only what names a table.
    pub fn of_table(topic: &'a str, source: [&'a str; 4]) -> Intent<'a> {
        Intent {
            operation: Operation::Truncate,
            topic,
            original_topic: topic,
            is_envelope: false,
            source,
            key: None,
            row: None,
            old: None,
        }
    }

    /// A row of nulls with the columns of a table that its truncation describes. `None` if that has no schema.
    pub fn of_empty_table(delivered: &'a SinkRecord, options: &Options) -> Option<Intent<'a>> {
        let envelope = delivered.record.value.schema.as_ref()?;
        let row = &envelope.fields()[envelope.index_of("after")?].schema;
        let nulls =
            |schema: &Schema| Struct::new(schema.clone(), vec![Value::Null; schema.fields().len()]);
        let names: Vec<String> = json_header(delivered, KEY_HEADER);
        let key = names
            .iter()
            .map(|it| Some((it, row.fields()[row.index_of(it)?].schema.clone())));
        let key = match options.key_mode {
            _ if row.fields().is_empty() => return None,
            KeyMode::RecordKey if names.is_empty() => None,
            KeyMode::RecordKey => Some(nulls(
                &Schema::structure(key.collect::<Option<Vec<_>>>()?).build(),
            )),
            KeyMode::Kafka => Some(kafka_key(delivered, options)),
            KeyMode::RecordValue | KeyMode::None => None,
            KeyMode::RecordHeader => return None,
        };
        Some(Intent {
            operation: Operation::Write,
            key,
            row: Some(nulls(row)),
            ..Intent::of(delivered, options).ok()??
        })
    }

    /// Whether the row stands for a delete. Only its key and its added fields are real.
    fn is_marked(&self) -> bool {
        let mark = self
            .row
            .as_ref()
            .filter(|_| !self.is_envelope)
            .and_then(|it| it.get(DELETED));
        matches!(mark, Some(Value::Boolean(true))) || mark.and_then(Value::as_str) == Some("true")
    }
}

impl Change {
    pub fn new(
        intent: &Intent<'_>,
        record: &SinkRecord,
        layout: Arc<Layout>,
        options: &Options,
    ) -> Result<Change> {
        let unchanged = Vec::new();
        let is_marked =
            options.mode != InsertMode::Insert && layout.key_columns > 0 && intent.is_marked();
        let mut action = match (intent.operation, options.mode) {
            _ if is_marked => Action::Update { unchanged },
            (Operation::Delete, _) if intent.old.is_some() => Action::DeleteEqual,
            (Operation::Write, _) if intent.old.is_some() => Action::ReplaceEqual,
            (Operation::Delete, _) => Action::Delete,
            (_, InsertMode::Upsert) if layout.key_columns > 0 => Action::Upsert { unchanged },
            (_, InsertMode::Update) => Action::Update { unchanged },
            _ => Action::Insert,
        };
        let exact = exact_texts::of(&record.record);
        let old_exact: BTreeMap<String, String> = match intent.old {
            Some(_) => exact_texts::of_old_row(&record.record),
            None => BTreeMap::new(),
        };
        let (mut cells, mut key_bytes, mut text) = (Vec::with_capacity(256), 0, String::new());
        let rows = [
            (action == Action::ReplaceEqual).then_some((&intent.old, &old_exact)),
            Some((
                &intent.row,
                if action == Action::DeleteEqual {
                    &old_exact
                } else {
                    &exact
                },
            )),
        ];
        let columns = |row| layout.columns.iter().enumerate().map(move |it| (row, it));
        for ((row, exact), (position, column)) in rows.into_iter().flatten().flat_map(columns) {
            let (fields, index) = match column.place {
                Place::Key(index) => (&intent.key, index),
                Place::Row(index) => (row, index),
            };
            let value = &fields
                .as_ref()
                .expect("the layout fits the record")
                .values()[index];
            let is_unchanged = position >= layout.key_columns
                && match is_marked {
                    true => !column.field.starts_with("__"),
                    false => !record.event.is_whole && column.placeholder.as_ref() == Some(value),
                };
            let known = match &mut action {
                _ if !is_unchanged => exact.get(column.field.as_str()).map(String::as_str),
                Action::Upsert { unchanged } | Action::Update { unchanged } => {
                    unchanged.push(position);
                    None
                }
                Action::Delete => None,
                _ => {
                    return Err(Error::bad_record(format_args!(
                        "the update lacks the unchanged large value for the column {} of {}, and only an upsert can keep that. \
                         Give the source's table REPLICA IDENTITY FULL",
                        column.quoted, layout.table
                    )));
                }
            };
            if known.is_none() && (is_unchanged || value.is_null()) {
                cells.extend((-1_i32).to_be_bytes());
            } else {
                text.clear();
                let invalid = || {
                    Error::bad_record(format_args!(
                        "the value for the column {} of {} is out of range",
                        column.quoted, layout.table
                    ))
                };
                match known {
                    Some(known) => text.push_str(known),
                    None => column.format.write(value, &mut text).ok_or_else(invalid)?,
                }
                if text.as_bytes().contains(&0) {
                    return Err(Error::bad_record(format_args!(
                        "the value for the column {} of {} has a zero byte, which no text in PostgreSQL can",
                        column.quoted, layout.table
                    )));
                }
                cells.extend(
                    i32::try_from(text.len())
                        .map_err(|_| invalid())?
                        .to_be_bytes(),
                );
                cells.extend(text.as_bytes());
            }
            if position < layout.key_columns {
                key_bytes = cells.len();
            }
        }
        Ok(Change {
            layout,
            action,
            cells,
            key_bytes,
        })
    }

    /// Each cell with its length.
    pub fn split_cells(&self) -> impl Iterator<Item = &[u8]> {
        let mut rest = &self.cells[..];
        std::iter::from_fn(move || {
            let length = i32::from_be_bytes(*rest.first_chunk()?);
            rest.split_off(..4 + length.max(0) as usize)
        })
    }
}

fn json_header<T: serde::de::DeserializeOwned + Default>(delivered: &SinkRecord, name: &str) -> T {
    let header = delivered.record.headers.iter().rfind(|it| it.key == name);
    let text = header.and_then(|it| it.data.value.to_text());
    text.and_then(|it| serde_json::from_str(&it).ok())
        .unwrap_or_default()
}

/// The `op` of Debezium's envelope, with or without a schema.
fn envelope_operation(value: &Value) -> Option<&str> {
    let operation = value.field("op")?.as_str()?;
    ["before", "after", "source"]
        .iter()
        .all(|it| value.field(it).is_some())
        .then_some(operation)
}

fn key(key: &Data, options: &Options) -> Result<Option<Struct>> {
    match (fields(&key.value), &options.key_fields[..]) {
        _ if key.value.is_null() => Ok(None),
        (Some(fields), _) => Ok(Some(fields).filter(|it| !it.values().is_empty())),
        (None, [column]) => {
            let schema = key
                .schema
                .clone()
                .unwrap_or_else(|| inferred_schema(&key.value));
            Ok(Some(Struct::new(
                Schema::structure([(column, schema)]).build(),
                [key.value.clone()],
            )))
        }
        (None, _) => Err(Error::bad_record(format_args!(
            "the key has no fields. Name its column in {KEY_FIELDS}, or change {KEY_MODE}"
        ))),
    }
}

/// The last header with each name in `primary.key.fields`, or all headers.
fn header_key(delivered: &SinkRecord, options: &Options) -> Result<Struct> {
    let is_wanted = |name: &str| {
        options.key_fields.is_empty() || options.key_fields.iter().any(|it| it == name)
    };
    let headers = delivered
        .record
        .headers
        .iter()
        .filter(|it| is_wanted(&it.key));
    let headers = BTreeMap::from_iter(headers.map(|it| (&it.key, &it.data.value)));
    let entries = headers
        .into_iter()
        .map(|(name, value)| (name.clone().into(), value.clone()));
    let key = fields(&Value::map(entries)).filter(|it| !it.values().is_empty());
    key.ok_or_else(|| {
        Error::bad_record(format_args!(
            "the record has no header for its key. See {KEY_MODE}"
        ))
    })
}

fn kafka_key(SinkRecord { original, .. }: &SinkRecord, options: &Options) -> Struct {
    let types = [Type::String, Type::Int32, Type::Int64].map(Schema::of);
    let values = [
        original.at.topic.clone().into(),
        original.at.partition.into(),
        original.offset.0.into(),
    ];
    Struct::new(
        Schema::structure(options.key_fields.iter().zip(types)).build(),
        values,
    )
}

/// A map gets a schema from its values.
fn fields(value: &Value) -> Option<Struct> {
    match value {
        Value::Struct(fields) => Some(fields.clone()),
        Value::Map(entries) => {
            let fields = entries
                .iter()
                .map(|(name, value)| Some((name.as_str()?, inferred_schema(value))));
            let schema = Schema::structure(fields.collect::<Option<Vec<_>>>()?).build();
            Some(Struct::new(
                schema,
                Vec::from_iter(entries.iter().map(|(_, value)| value.clone())),
            ))
        }
        _ => None,
    }
}
