//! The column type for a schema, and the text for a value. Debezium's named schemas get their original types.

use std::fmt::Write;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use connect::data::{Decimal, Logical};
use connect::{Json, Schema, Str, Type, Value};

use crate::text::{array, bits, time};

/// The names of inferred schemas. A JSON number can be an integer in one record and a fraction in the next.
const NUMBER: &str = "ottla.inferred.Number";
const NULL: &str = "ottla.inferred.Null";
const OTHER: &str = "ottla.inferred.Other";
/// The longest `bit(n)`. Debezium gives a larger length to `varbit` without a limit.
const BITS_MAX: usize = 83_886_080;
const DAY_MS: i64 = 86_400_000;
/// No `numeric` is longer.
const DECIMAL_BYTES_MAX: usize = 64 << 10;

/// How to write the values of a schema.
pub(super) enum Format {
    /// The variant of the value says all.
    Plain,
    Json,
    Date,
    Time(Unit),
    Timestamp(Unit),
    /// A date or a timestamp in ISO 8601.
    Iso,
    Interval,
    Bits {
        length: usize,
    },
    VariableDecimal,
    Point,
    /// A boolean as `bit(1)`.
    Bit,
    /// A map, or the text of a JSON object.
    Hstore,
    Array(Box<Format>),
}

#[derive(Clone, Copy)]
pub(super) enum Unit {
    Milli,
    Micro,
    Nano,
}

/// The format, and the type for a new column, as the catalog spells it. Types have no limits, so a source
/// column can grow.
pub(super) fn choose(schema: &Schema) -> (Format, String) {
    let name = schema.name.as_deref().unwrap_or_default();
    let debezium = name.strip_prefix("io.debezium.").unwrap_or_default();
    let (format, sql) = match (debezium, schema.logical(), &schema.kind) {
        ("time.Date", ..) | (_, Some(Logical::Date), _) => (Format::Date, "date"),
        ("time.Time", ..) | (_, Some(Logical::Time), _) => {
            (Format::Time(Unit::Milli), "time without time zone")
        }
        ("time.MicroTime", ..) => (Format::Time(Unit::Micro), "time without time zone"),
        ("time.NanoTime", ..) => (Format::Time(Unit::Nano), "time without time zone"),
        ("time.Timestamp", ..) | (_, Some(Logical::Timestamp), _) => (
            Format::Timestamp(Unit::Milli),
            "timestamp without time zone",
        ),
        ("time.MicroTimestamp", ..) => (
            Format::Timestamp(Unit::Micro),
            "timestamp without time zone",
        ),
        ("time.NanoTimestamp", ..) => {
            (Format::Timestamp(Unit::Nano), "timestamp without time zone")
        }
        ("time.ZonedTimestamp", ..) => (Format::Iso, "timestamp with time zone"),
        ("time.IsoTimestamp", ..) => (Format::Iso, "timestamp without time zone"),
        ("time.IsoDate", ..) => (Format::Iso, "date"),
        ("time.IsoTime", ..) => (Format::Plain, "time without time zone"),
        ("time.Interval", ..) => (Format::Plain, "interval"),
        ("time.ZonedTime", ..) => (Format::Plain, "time with time zone"),
        ("time.MicroDuration", ..) => (Format::Interval, "interval"),
        // jsonb would reorder such a value, and refuses some.
        ("data.Json", ..) if is_json(schema) => (Format::Plain, "json"),
        ("data.Json", ..) => (Format::Plain, "jsonb"),
        ("data.Uuid", ..) => (Format::Plain, "uuid"),
        ("data.Xml", ..) => (Format::Plain, "xml"),
        ("data.Tsvector", ..) => (Format::Plain, "tsvector"),
        ("data.VariableScaleDecimal", ..) => (Format::VariableDecimal, "numeric"),
        ("data.geometry.Point", ..) => (Format::Point, "point"),
        ("data.Bits", ..) => {
            let length = schema.parameter("length").and_then(|it| it.parse().ok());
            (
                Format::Bits {
                    length: length.filter(|it| *it <= BITS_MAX).unwrap_or(1),
                },
                "bit varying",
            )
        }
        (_, logical, _) if logical == Some(Logical::Decimal) || name == NUMBER => {
            (Format::Plain, "numeric")
        }
        (.., Type::Boolean) => (Format::Plain, "boolean"),
        (.., Type::Int8 | Type::Int16) => (Format::Plain, "smallint"),
        (.., Type::Int32) => (Format::Plain, "integer"),
        (.., Type::Int64) => (Format::Plain, "bigint"),
        (.., Type::Float32) => (Format::Plain, "real"),
        (.., Type::Float64) => (Format::Plain, "double precision"),
        (.., Type::String) => (Format::Plain, "text"),
        (.., Type::Bytes) => (Format::Plain, "bytea"),
        (.., Type::Array(element)) => match choose(element) {
            (Format::Json | Format::Array(_), _) => (Format::Json, "jsonb"),
            (format, sql) => return (Format::Array(Box::new(format)), sql + "[]"),
        },
        (.., Type::Map(..) | Type::Struct(_)) => (Format::Json, "jsonb"),
    };
    (format, sql.to_owned())
}

/// The format for a column that exists. Debezium gives `hstore` and `bit(1)` the schemas of other types.
pub(super) fn for_column(schema: &Schema, cast: &str) -> Format {
    let is_object = matches!(schema.kind, Type::Map(..) | Type::Struct(_))
        || schema.name.as_deref() == Some("io.debezium.data.Json");
    let inner = cast.strip_suffix("[]");
    match (&schema.kind, cast.rsplit('.').next().unwrap_or(cast)) {
        (Type::Boolean, "\"bit\"" | "bit varying") => Format::Bit,
        (_, "hstore") if is_object => Format::Hstore,
        (Type::Array(element), _) => match inner.map(|it| for_column(element, it)) {
            Some(format @ (Format::Bit | Format::Hstore)) => Format::Array(Box::new(format)),
            _ => choose(schema).0,
        },
        _ => choose(schema).0,
    }
}

fn is_json(schema: &Schema) -> bool {
    let names = ["__ottla.type", "__debezium.source.column.type"].map(|it| schema.parameter(it));
    names
        .iter()
        .flatten()
        .any(|it| it.eq_ignore_ascii_case("json"))
}

/// A schema that chooses a column for a value without one. It does not describe nested values.
pub(super) fn inferred_schema(value: &Value) -> Schema {
    let schema = match value {
        Value::Null => Schema::builder(Type::String).name(NULL),
        Value::Boolean(_) => Schema::builder(Type::Boolean),
        Value::String(_) => Schema::builder(Type::String),
        Value::Bytes(_) => Schema::builder(Type::Bytes),
        Value::Date(_) => Schema::date(),
        Value::Time(_) => Schema::time(),
        Value::Timestamp(_) => Schema::timestamp(),
        Value::Array(_) | Value::Map(_) | Value::Struct(_) => {
            Schema::builder(Type::Struct(Vec::new()))
        }
        _ => Schema::builder(Type::Float64).name(NUMBER),
    };
    match schema.name {
        Some(_) => schema.build(),
        None => schema.name(Str::from_static(OTHER)).build(),
    }
}

/// Whether the schema comes from one value, so that it is no reason to change a column.
pub(super) fn is_inferred(schema: &Schema) -> bool {
    matches!(schema.name.as_deref(), Some(NUMBER | NULL | OTHER))
}

/// Whether the schema stands for a null, which says nothing about the type of its column.
pub(super) fn is_untyped(schema: &Schema) -> bool {
    schema.name.as_deref() == Some(NULL)
}

impl Format {
    /// Appends a value that is not null. Returns `None` if it is out of range, or does not fit its schema.
    pub fn write(&self, value: &Value, out: &mut String) -> Option<()> {
        match (self, value) {
            (Format::Plain, _) => write_plain(value, out)?,
            (Format::Json, _) => write_json(value, out)?,
            (Format::Date, _) => time::write_date(integer(value)?.try_into().ok()?, out),
            (Format::Time(unit), _) => {
                time::write_time(unit.as_us(integer(value)?).filter(|it| *it >= 0)?, out)
            }
            (Format::Timestamp(unit), _) => match (unit.as_us(integer(value)?), integer(value)?) {
                (Some(us), _) => time::write_timestamp(us, out),
                // PostgreSQL's last 30 years fit only as milliseconds.
                (None, ms) => {
                    time::write_date((ms / DAY_MS).try_into().ok().filter(|it| *it > 0)?, out);
                    out.push(' ');
                    time::write_time(ms % DAY_MS * 1000, out);
                }
            },
            (Format::Iso, _) => time::write_iso_timestamp(value.as_str()?, out),
            (Format::Interval, _) => write!(out, "{} microseconds", integer(value)?).ok()?,
            (Format::Bits { length }, Value::Bytes(bytes)) => bits::write_bits(bytes, *length, out),
            (Format::VariableDecimal, _) => match (value.field("value")?, value.field("scale")?) {
                (Value::Bytes(unscaled), Value::Int32(scale)) => {
                    write_decimal(&Decimal::from_bytes(unscaled, *scale), out)?
                }
                _ => return None,
            },
            (Format::Point, _) => {
                write_plain(value.field("x")?, out)?;
                out.push(',');
                write_plain(value.field("y")?, out)?;
            }
            (Format::Array(format), Value::Array(elements)) => {
                write_list(['{', '}'], elements.iter(), out, |it, out| {
                    format.write_element(it, out)
                })?
            }
            (Format::Bit, Value::Boolean(is_set)) => out.push(if *is_set { '1' } else { '0' }),
            (Format::Hstore, _) => write_hstore(value, out)?,
            (Format::Bits { .. } | Format::Bit | Format::Array(_), _) => return None,
        }
        Some(())
    }

    fn write_element(&self, value: &Value, out: &mut String) -> Option<()> {
        if value.is_null() {
            out.push_str("NULL");
        } else {
            let mut text = String::new();
            self.write(value, &mut text)?;
            array::write_element(&text, out);
        }
        Some(())
    }
}

impl Unit {
    fn as_us(self, number: i64) -> Option<i64> {
        match (self, number) {
            (Unit::Micro, _) | (_, i64::MIN | i64::MAX) => Some(number),
            (Unit::Milli, _) => number.checked_mul(1000),
            (Unit::Nano, _) => Some(number.div_euclid(1000)),
        }
    }
}

fn write_plain(value: &Value, out: &mut String) -> Option<()> {
    match value {
        Value::String(text) => out.push_str(text),

        Value::Boolean(is_true) => write!(out, "{is_true}").ok()?,
        Value::Float32(number) => write!(out, "{number}").ok()?,
        Value::Float64(number) => write!(out, "{number}").ok()?,
        Value::Bytes(bytes) => bits::write_bytes(bytes, out),
        Value::Decimal(number) => write_decimal(number, out)?,
        _ => write!(out, "{}", integer(value)?).ok()?,
    }
    Some(())
}

fn write_hstore(value: &Value, out: &mut String) -> Option<()> {
    let pairs: serde_json::Map<String, Json> = serde_json::from_str(&value.to_text()?).ok()?;
    let quoted = |text: &str| format!("\"{}\"", text.replace('\\', r"\\").replace('"', "\\\""));
    let pair = |(key, value): (&String, &Json)| match value {
        Json::Null => format!("{}=>NULL", quoted(key)),
        Json::String(text) => format!("{}=>{}", quoted(key), quoted(text)),
        other => format!("{}=>{}", quoted(key), quoted(&other.to_string())),
    };
    out.push_str(&Vec::from_iter(pairs.iter().map(pair)).join(", "));
    Some(())
}

/// Writes the text by hand, because `serde_json` would round decimals.
fn write_json(value: &Value, out: &mut String) -> Option<()> {
    let string = |text: &str, out: &mut String| write!(out, "{}", Json::from(text)).ok();
    match value {
        Value::Null => out.push_str("null"),
        Value::String(text) => string(text, out)?,
        Value::Bytes(bytes) => string(&BASE64.encode(bytes), out)?,
        Value::Float32(number) if !number.is_finite() => string(&number.to_string(), out)?,
        Value::Float64(number) if !number.is_finite() => string(&number.to_string(), out)?,
        Value::Array(elements) => write_list(['[', ']'], elements.iter(), out, write_json)?,
        Value::Struct(fields) => {
            write_list(['{', '}'], fields.iter(), out, |(field, value), out| {
                string(&field.name, out)?;
                out.push(':');
                write_json(value, out)
            })?
        }
        Value::Map(entries) => write_list(['{', '}'], entries.iter(), out, |(key, value), out| {
            let mut name = String::new();
            write_plain(key, &mut name).or_else(|| write_json(key, &mut name))?;
            string(&name, out)?;
            out.push(':');
            write_json(value, out)
        })?,
        _ => write_plain(value, out)?,
    }
    Some(())
}

fn write_list<T>(
    [open, close]: [char; 2],
    items: impl Iterator<Item = T>,
    out: &mut String,
    write: impl Fn(T, &mut String) -> Option<()>,
) -> Option<()> {
    out.push(open);
    for (index, item) in items.enumerate() {
        out.push_str(if index == 0 { "" } else { "," });
        write(item, out)?;
    }
    out.push(close);
    Some(())
}

/// An integer has no exponent, so that an integer column can read it.
fn write_decimal(number: &Decimal, out: &mut String) -> Option<()> {
    if number.unscaled.len() > DECIMAL_BYTES_MAX {
        return None;
    }
    write!(out, "{}", number.with_scale(number.scale.max(0))?).ok()
}

/// Also the number that stands for a date or a time.
fn integer(value: &Value) -> Option<i64> {
    match *value {
        Value::Date(number) | Value::Time(number) => Some(number.into()),
        Value::Timestamp(number) => Some(number),
        _ => value.as_i64(),
    }
}
