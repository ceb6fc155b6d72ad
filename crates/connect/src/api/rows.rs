//! What a sink needs that writes each row by itself, without the earlier rows of its key.

use connect_data::{Field, SchemaCache, exact_texts};

use crate::{Data, Error, EventKind, Json, Result, Schema, SinkRecord, Struct, Type, Value};

/// The field that has PostgreSQL's texts of the values that the other fields cannot hold.
const TEXTS: &str = "__texts";
const PLACEHOLDER: &str = "__debezium_unavailable_value";
const PLACEHOLDER_PARAMETER: &str = "__ottla.placeholder";
const UUID_PLACEHOLDER: &str = "b68a35a7-17ad-35b3-af2a-ae46edb4545a";

impl SinkRecord {
    /// Whether the value is still the envelope of a change event.
    #[must_use]
    pub fn is_envelope(&self) -> bool {
        let value = &self.record.value.value;
        self.event.kind != EventKind::Plain
            && ["op", "before", "after"]
                .iter()
                .all(|it| value.field(it).is_some())
    }

    /// Refuses a row with a placeholder, which would pass for its value. An envelope says what it lacks.
    ///
    /// # Errors
    /// A bad record.
    pub fn check_whole(&self) -> Result<()> {
        if self.event.is_whole || self.event.kind == EventKind::Delete || self.is_envelope() {
            return Ok(());
        }
        let lacking = match &self.record.value.value {
            Value::Struct(fields) => fields.iter().find_map(|(field, value)| {
                let text = field.schema.parameter(PLACEHOLDER_PARAMETER);
                is_placeholder(value, text.unwrap_or(PLACEHOLDER)).then_some(field.name.as_str())
            }),
            Value::Map(entries) => (entries.iter())
                .find(|(_, value)| is_placeholder(value, PLACEHOLDER))
                .and_then(|(name, _)| name.as_str()),
            _ => None,
        };
        lacking.map_or(Ok(()), |name| {
            Err(Error::bad_record(format_args!(
                "the update lacks the unchanged large value of {name}, and this sink has no earlier row to take it from. \
                 To keep such events, remove the transform ExtractNewRecordState. To avoid them, give the source's table \
                 REPLICA IDENTITY FULL"
            )))
        })
    }

    /// The value with the further field `__texts`, if the source has sent the texts of values that the row cannot hold,
    /// such as NaN. `schemas` keeps the extended schemas.
    pub fn with_texts(&self, schemas: &mut SchemaCache<Schema>) -> Option<Data> {
        let mut texts = exact_texts::of(&self.record);
        if texts.is_empty() {
            return None;
        }
        let value = &self.record.value.value;
        let row = match self.is_envelope() {
            true => value.field("after")?,
            false => value,
        };
        // The other texts only keep a form, such as the last zero of 3.50. A duration has lost its months.
        texts.retain(|name, text| match row.field(name) {
            Some(Value::Null) => true,
            Some(Value::Int64(_)) => text
                .split('T')
                .next()
                .is_some_and(|it| it.starts_with('P') && it.contains(['Y', 'M'])),
            _ => false,
        });
        if texts.is_empty() || value.field(TEXTS).is_some() {
            return None;
        }
        let texts = Value::from(Json::from_iter(texts).to_string());
        match value {
            Value::Struct(fields) => {
                let extend = || {
                    let (name, schema) = (TEXTS.into(), Schema::optional(Type::String));
                    let mut builder = fields.schema().to_builder();
                    builder.kind = Type::Struct(
                        [fields.schema().fields(), &[Field { name, schema }]].concat(),
                    );
                    Ok(builder.build())
                };
                let schema = schemas.entry(fields.schema(), extend).ok()?.clone();
                Some(Struct::new(schema, [fields.values(), &[texts]].concat()).into())
            }
            Value::Map(entries) => Some(Data::schemaless(Value::map(
                entries.iter().cloned().chain([(TEXTS.into(), texts)]),
            ))),
            _ => None,
        }
    }
}

/// Each type has its own form of the placeholder's `text`. An array of numbers has one for each byte.
fn is_placeholder(value: &Value, text: &str) -> bool {
    match value {
        Value::String(it) => it.as_str() == text || it.as_str() == UUID_PLACEHOLDER,
        Value::Bytes(bytes) => bytes == text.as_bytes(),
        Value::Decimal(number) => number.unscaled == text.as_bytes(),
        Value::Struct(fields) => {
            matches!(fields.values(), [Value::Int32(0), digits] if is_placeholder(digits, text))
        }
        Value::Map(entries) => matches!(&entries[..], [(key, _)] if is_placeholder(key, text)),
        Value::Array(items) => match &items[..] {
            [only] => is_placeholder(only, text),
            all => all.len() == text.len() && all.iter().zip(text.bytes()).all(is_byte),
        },
        _ => false,
    }
}

fn is_byte((value, byte): (&Value, u8)) -> bool {
    match value {
        Value::Boolean(flag) => *flag == (byte & 1 == 1),
        Value::Float32(number) => number.to_bits() == f32::from(byte).to_bits(),
        Value::Float64(number) => number.to_bits() == f64::from(byte).to_bits(),
        Value::Date(number) | Value::Time(number) => *number == i32::from(byte),
        Value::Timestamp(number) => *number == i64::from(byte),
        Value::Struct(fields) => fields
            .values()
            .first()
            .is_some_and(|it| is_byte((it, byte))),
        other => other.as_i64() == Some(byte.into()),
    }
}
