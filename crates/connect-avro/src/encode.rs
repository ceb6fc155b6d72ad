//! Writes a value in Avro's binary encoding, for the schema that `to_avro` gives.

use connect_data::{Error, Result, Schema, Type, Value};
use schema::avro_binary::{write_bytes, write_long};

use crate::to_avro::is_null_first;

pub(crate) fn payload(
    out: &mut Vec<u8>,
    schema: &Schema,
    value: &Value,
    keeps_nulls: bool,
) -> Result<()> {
    // In the registry's wire format, the schema "bytes" has no length.
    if matches!(schema.kind, Type::Bytes) && !schema.optional {
        let start = out.len();
        datum(out, schema, value, keeps_nulls)?;
        let length_bytes = 1 + out[start..].iter().take_while(|it| **it >= 0x80).count();
        out.drain(start..start + length_bytes);
        return Ok(());
    }
    datum(out, schema, value, keeps_nulls)
}

pub(crate) fn datum(
    out: &mut Vec<u8>,
    schema: &Schema,
    value: &Value,
    keeps_nulls: bool,
) -> Result<()> {
    Encoder { out, keeps_nulls }.value(schema, value)
}

/// `value`, or the default that stands for it.
pub(crate) fn or_default<'a>(schema: &'a Schema, value: &'a Value, keeps_nulls: bool) -> &'a Value {
    if value.is_null() && !(keeps_nulls && schema.optional) {
        &schema.default
    } else {
        value
    }
}

struct Encoder<'a> {
    out: &'a mut Vec<u8>,
    keeps_nulls: bool,
}

impl Encoder<'_> {
    fn value(&mut self, schema: &Schema, value: &Value) -> Result<()> {
        let value = or_default(schema, value, self.keeps_nulls);
        if schema.optional {
            self.long((value.is_null() != is_null_first(schema)).into());
        }
        match (&schema.kind, value) {
            (_, Value::Null) if schema.optional => {}
            _ if value.type_name() != schema.type_name() => return Err(mismatch(schema, value)),
            (_, Value::Boolean(flag)) => self.out.push((*flag).into()),
            (_, Value::Int8(number)) => self.long((*number).into()),
            (_, Value::Int16(number)) => self.long((*number).into()),
            (Type::Int32, Value::Int32(number) | Value::Date(number) | Value::Time(number)) => {
                self.long((*number).into())
            }
            (Type::Int64, Value::Int64(number) | Value::Timestamp(number)) => self.long(*number),
            (_, Value::Float32(number)) => self.out.extend(number.to_le_bytes()),
            (_, Value::Float64(number)) => self.out.extend(number.to_le_bytes()),
            (_, Value::String(text)) => self.bytes(text.as_bytes()),
            (_, Value::Bytes(bytes)) => self.bytes(bytes),
            (Type::Bytes, Value::Decimal(number)) => {
                let scaled = number.with_scale(schema.scale()?);
                self.bytes(
                    &scaled
                        .ok_or_else(|| {
                            Error::bad_record("the Decimal has more digits than its schema's scale")
                        })?
                        .unscaled,
                );
            }
            (Type::Array(items), Value::Array(values)) => {
                self.block(values, |this, it| this.value(items, it))?
            }
            // A map and an array of entries have the same bytes.
            (Type::Map(keys, values), Value::Map(entries)) => {
                self.block(entries, |this, (key, value)| {
                    this.value(keys, key)?;
                    this.value(values, value)
                })?
            }
            (Type::Struct(fields), Value::Struct(values))
                if values.schema().is_same(schema) || values.schema().fields() == fields =>
            {
                for (field, value) in values.iter() {
                    (self.value(&field.schema, value))
                        .map_err(|why| why.context(format_args!("field {}", field.name)))?;
                }
            }
            _ => return Err(mismatch(schema, value)),
        }
        Ok(())
    }

    fn block<T>(&mut self, items: &[T], write: impl Fn(&mut Self, &T) -> Result<()>) -> Result<()> {
        if !items.is_empty() {
            self.long(items.len() as i64);
            items.iter().try_for_each(|it| write(self, it))?;
        }
        self.out.push(0);
        Ok(())
    }

    fn bytes(&mut self, bytes: &[u8]) {
        write_bytes(bytes, self.out);
    }

    fn long(&mut self, number: i64) {
        write_long(number, self.out);
    }
}

pub(crate) fn mismatch(schema: &Schema, value: &Value) -> Error {
    let (found, expected) = (value.type_name(), schema.type_name());
    Error::bad_record(format_args!(
        "the value, which is {found}, does not fit its schema of the type {expected}"
    ))
}
