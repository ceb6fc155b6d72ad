//! The rows for what a record cannot say with its own value: a delete, a truncation, and a value such as NaN.

use connect::data::{Field, SchemaCache};
use connect::{
    Begin, Data, Error, EventKind, Result, Schema, SinkRecord, Str, Struct, Type, Value,
};

use crate::row::Metadata;
use crate::settings::{ON_NULL, OnNull, Options};

/// The field of `ExtractNewRecordState`. It is `true` for a delete, and `all` if the rows before this one are gone.
const DELETED: &str = "__deleted";

/// What becomes of a record.
pub(crate) enum Row {
    Skipped,
    Unchanged,
    Other(Data),
}

#[derive(Default)]
pub(crate) struct Changes {
    with_texts: SchemaCache<Schema>,
    /// By the schema of the key.
    deletes: SchemaCache<Schema>,
}

impl Changes {
    pub fn row(&mut self, record: &SinkRecord, options: &Options) -> Result<Row> {
        if record.event.kind == EventKind::BareTruncation {
            return Ok(Row::Skipped);
        }
        if !record.record.value.value.is_null() {
            record.check_whole()?;
            return Ok(record
                .with_texts(&mut self.with_texts)
                .map_or(Row::Unchanged, Row::Other));
        }
        match options.on_null {
            OnNull::Mark => self.delete(record, options),
            OnNull::Write => Ok(Row::Unchanged),
            OnNull::Ignore => Ok(Row::Skipped),
            OnNull::Fail => Err(Error::bad_record(format_args!(
                "it is a tombstone, and {ON_NULL} is fail"
            ))),
        }
    }

    /// The row has the fields of the key, so that a query finds it with the other rows of that key.
    fn delete(&mut self, record: &SinkRecord, options: &Options) -> Result<Row> {
        let (key, mark) = (&record.record.key.value, Value::from("true"));
        let data = match (key, record.event.kind) {
            (_, EventKind::Echo) | (Value::Null, EventKind::Plain) => return Ok(Row::Skipped),
            (Value::Null, _) => {
                return Err(Error::bad_record(
                    "the delete has no key, and the transform has removed its row. Set delete.tombstone.handling.mode to rewrite",
                ));
            }
            (Value::Struct(fields), _) => {
                let extend = || {
                    let field = |it: &Field| (it.name.clone(), it.schema.clone());
                    Ok(marked(fields.schema().fields().iter().map(field)))
                };
                let schema = self.deletes.entry(fields.schema(), extend)?.clone();
                Struct::new(schema, [fields.values(), &[mark]].concat())
            }
            _ if options.metadata.contains(&Metadata::Key) => Struct::new(marked([]), [mark]),
            _ => {
                let schema = marked([(Metadata::Key.field().into(), Metadata::Key.schema())]);
                Struct::new(schema, [Metadata::Key.value(record), mark])
            }
        };
        Ok(Row::Other(data.into()))
    }
}

/// The row that says that the table's earlier rows are gone, unless the record's own row does. It comes before that.
pub(crate) fn truncation(record: &SinkRecord) -> Option<Data> {
    let (event, value) = (&record.event, &record.record.value.value);
    let is_due = match event.kind {
        EventKind::BareTruncation => true,
        EventKind::Truncation => false,
        _ => event.begin == Some(Begin::First),
    };
    if !is_due || record.original.offset.0 == 0 {
        return None;
    }
    let change = |name: Option<&str>, old: &Value| match name {
        Some("op") => "t".into(),
        Some("before" | "after") => Value::Null,
        _ => old.clone(),
    };
    Some(match value {
        _ if event.kind == EventKind::BareTruncation || !record.is_envelope() => {
            Struct::new(marked([]), ["all".into()]).into()
        }
        Value::Struct(fields) => {
            let values = Vec::from_iter(
                fields
                    .iter()
                    .map(|(field, old)| change(Some(&field.name), old)),
            );
            Struct::new(fields.schema().clone(), values).into()
        }
        Value::Map(entries) => Data::schemaless(Value::map(
            entries
                .iter()
                .map(|(name, old)| (name.clone(), change(name.as_str(), old))),
        )),
        _ => return None,
    })
}

/// Whether the record says that earlier rows of its table are gone. The first record of a topic has none before it.
pub(crate) fn removes_earlier_rows(record: &SinkRecord) -> bool {
    match record.event.begin {
        Some(Begin::First) => record.original.offset.0 > 0,
        _ => record.event.is_truncation(),
    }
}

fn marked(fields: impl IntoIterator<Item = (Str, Schema)>) -> Schema {
    let mark = (DELETED.into(), Schema::optional(Type::String));
    Schema::structure(fields.into_iter().chain([mark])).build()
}
