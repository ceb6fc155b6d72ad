//! Writes a value in Protobuf's encoding, for the file that `declare` gives.
//!
//! Equal values have equal bytes, which are those of Protobuf's own libraries. So a key keeps its partition.

use connect_data::{Error, Result, Schema, Type, Value};
use schema::prost::encoding::{WireType, encode_key, encode_varint};

use super::Protobuf;
use crate::encode::{mismatch, or_default};

const DAY_MS: i32 = 86_400_000;

pub(super) fn payload(
    codec: Protobuf,
    out: &mut Vec<u8>,
    schema: &Schema,
    value: &Value,
) -> Result<()> {
    // The indexes of the file's first message.
    out.push(0);
    let mut writer = Writer { codec, out };
    match schema.kind {
        Type::Struct(_) => writer.fields(schema, value),
        _ => writer.present(1, schema, value, false),
    }
}

struct Writer<'a> {
    codec: Protobuf,
    out: &'a mut Vec<u8>,
}

impl Writer<'_> {
    fn fields(&mut self, schema: &Schema, value: &Value) -> Result<()> {
        let values = match value {
            Value::Struct(it)
                if it.schema().is_same(schema) || it.schema().fields() == schema.fields() =>
            {
                it
            }
            _ => return Err(mismatch(schema, value)),
        };
        for (number, (field, value)) in (1..).zip(values.iter()) {
            (self.field(number, &field.schema, value))
                .map_err(|why| why.context(format_args!("field {}", field.name)))?;
        }
        Ok(())
    }

    fn field(&mut self, number: u32, schema: &Schema, value: &Value) -> Result<()> {
        match or_default(schema, value, self.codec.options.keeps_nulls) {
            Value::Null if schema.optional => Ok(()),
            value => self.present(number, schema, value, schema.optional),
        }
    }

    fn present(
        &mut self,
        number: u32,
        schema: &Schema,
        value: &Value,
        is_optional: bool,
    ) -> Result<()> {
        match (&schema.kind, value) {
            (Type::Array(items), Value::Array(values)) => self.list(number, items, values),
            (Type::Map(keys, values), Value::Map(entries)) => {
                entries.iter().try_for_each(|(key, value)| {
                    self.delimited(number, |this| {
                        this.field(1, keys, key)?;
                        this.field(2, values, value)
                    })
                })
            }
            _ if is_message(schema) => self.single(number, schema, value),
            _ if is_optional && self.codec.wraps_nullables => {
                self.delimited(number, |this| this.present(1, schema, value, false))
            }
            _ if !is_optional && is_zero(value) && value.type_name() == schema.type_name() => {
                Ok(())
            }
            _ => self.single(number, schema, value),
        }
    }

    fn list(&mut self, number: u32, items: &Schema, values: &[Value]) -> Result<()> {
        let keeps_nulls = self.codec.options.keeps_nulls;
        let mut values = values
            .iter()
            .map(|it| match or_default(items, it, keeps_nulls) {
                Value::Null => Err(Error::bad_record("Protobuf's lists cannot have a null")),
                value => Ok(value),
            });
        if values.len() == 0 || wire_type(items) == WireType::LengthDelimited {
            return values.try_for_each(|it| self.single(number, items, it?));
        }
        self.delimited(number, |this| {
            values.try_for_each(|it| this.content(items, it?))
        })
    }

    fn single(&mut self, number: u32, schema: &Schema, value: &Value) -> Result<()> {
        match wire_type(schema) {
            WireType::LengthDelimited => self.delimited(number, |this| this.content(schema, value)),
            other => {
                encode_key(number, other, self.out);
                self.content(schema, value)
            }
        }
    }

    /// A value without its key and its length.
    fn content(&mut self, schema: &Schema, value: &Value) -> Result<()> {
        match value {
            _ if value.type_name() != schema.type_name() => return Err(mismatch(schema, value)),
            Value::Boolean(flag) => self.out.push((*flag).into()),
            Value::Float32(number) => self.out.extend(number.to_le_bytes()),
            Value::Float64(number) => self.out.extend(number.to_le_bytes()),
            Value::String(text) => self.out.extend_from_slice(text.as_bytes()),
            Value::Bytes(bytes) => self.out.extend_from_slice(bytes),
            Value::Struct(_) => self.fields(schema, value)?,
            Value::Decimal(number) => {
                encode_key(1, WireType::LengthDelimited, self.out);
                encode_varint(number.unscaled.len() as u64, self.out);
                self.out.extend_from_slice(&number.unscaled);
                self.integers(3, [number.scale.into()]);
            }
            Value::Date(days) => {
                let (year, month, day) = text::calendar::date_of((*days).into());
                self.integers(1, [year, month, day]);
            }
            Value::Time(ms) if (0..=DAY_MS).contains(ms) => {
                let ms = i64::from(*ms);
                let nanos = ms % 1000 * 1_000_000;
                self.integers(1, [ms / 3_600_000, ms / 60_000 % 60, ms / 1000 % 60, nanos]);
            }
            Value::Time(_) => return Err(Error::bad_record("the Time is not within a day")),
            Value::Timestamp(ms) => {
                self.integers(1, [ms.div_euclid(1000), ms.rem_euclid(1000) * 1_000_000])
            }
            _ => {
                let number = value.as_i64().ok_or_else(|| mismatch(schema, value))?;
                encode_varint(number.cast_unsigned(), self.out);
            }
        }
        Ok(())
    }

    /// Fields with consecutive numbers.
    fn integers<const N: usize>(&mut self, first: u32, values: [i64; N]) {
        for (number, value) in (first..).zip(values).filter(|(_, it)| *it != 0) {
            encode_key(number, WireType::Varint, self.out);
            encode_varint(value.cast_unsigned(), self.out);
        }
    }

    fn delimited(
        &mut self,
        number: u32,
        write: impl FnOnce(&mut Self) -> Result<()>,
    ) -> Result<()> {
        encode_key(number, WireType::LengthDelimited, self.out);
        // Most lengths take one byte. A longer one moves the content.
        let start = self.out.len();
        self.out.push(0);
        write(self)?;
        match self.out.len() - start - 1 {
            length @ ..0x80 => self.out[start] = length as u8,
            length => {
                let mut bytes = Vec::new();
                encode_varint(length as u64, &mut bytes);
                self.out.splice(start..=start, bytes);
            }
        }
        Ok(())
    }
}

fn is_message(schema: &Schema) -> bool {
    matches!(schema.kind, Type::Struct(_)) || schema.logical().is_some()
}

fn wire_type(schema: &Schema) -> WireType {
    match schema.kind {
        _ if is_message(schema) => WireType::LengthDelimited,
        Type::Int8 | Type::Int16 | Type::Int32 | Type::Int64 | Type::Boolean => WireType::Varint,
        Type::Float32 => WireType::ThirtyTwoBit,
        Type::Float64 => WireType::SixtyFourBit,
        _ => WireType::LengthDelimited,
    }
}

/// Whether proto3 leaves the value out. It keeps a negative zero.
fn is_zero(value: &Value) -> bool {
    match value {
        Value::Boolean(flag) => !flag,
        Value::Float32(number) => number.to_bits() == 0,
        Value::Float64(number) => number.to_bits() == 0,
        Value::String(text) => text.is_empty(),
        Value::Bytes(bytes) => bytes.is_empty(),
        _ => value.as_i64() == Some(0),
    }
}
