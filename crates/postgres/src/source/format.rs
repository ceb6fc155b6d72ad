//! Reads PostgreSQL's text of a value as the value of a schema.

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};
use connect::data::{Decimal, Logical};
use connect::{Bytes, Json, Schema, Struct, Value};

use super::mapping::Mapping;
use crate::text::{array, bits, time};

pub(super) enum Format {
    Boolean,
    Int16,
    Int32,
    Int64,
    Float32,
    Float64,
    Text,
    Bytes,
    Base64,
    Base64Url,
    Hex,
    Bits {
        is_varying: bool,
    },
    Decimal {
        scale: i32,
    },
    VariableDecimal,
    /// The session shows the stored integer with two decimals, whatever the currency has.
    Money {
        digits: usize,
        number: Box<Format>,
    },
    Date,
    Time {
        unit_ns: i64,
    },
    Timestamp {
        unit_ns: i64,
    },
    IsoDate,
    IsoTime,
    IsoTimestamp {
        digits: usize,
    },
    ZonedTime,
    Interval,
    IsoInterval,
    HstoreJson,
    HstoreMap,
    Point,
    Array(Box<Mapping>),
}

/// What a value loses in its schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Loss {
    /// Only its form, such as the zone of a time or the bounds of an array.
    Form,
    /// The months of an interval become a number of days.
    Months,
    /// The schema cannot hold it.
    All,
}

impl Format {
    /// `None` if the schema cannot hold the value.
    pub fn parse(&self, schema: &Schema, text: &str) -> Option<Value> {
        Some(match self {
            Format::Boolean => Value::Boolean(matches!(text.bytes().next()?, b't' | b'1')),
            Format::Int16 => Value::Int16(text.parse().ok()?),
            Format::Int32 => Value::Int32(text.parse().ok()?),
            Format::Int64 => Value::Int64(text.parse().ok()?),
            Format::Float32 => Value::Float32(text.parse().ok()?),
            Format::Float64 => {
                // A numeric can be too large or too small for a double.
                let number: f64 = text.parse().ok()?;
                let is_lost = (number == 0.0 || number.is_infinite())
                    && text.contains(|it| matches!(it, '1'..='9'));
                (!is_lost).then_some(Value::Float64(number))?
            }
            Format::Text => text.into(),
            Format::Bytes => Value::Bytes(bits::parse_bytes(text)?.into()),
            Format::Base64 => STANDARD.encode(bits::parse_bytes(text)?).into(),
            Format::Base64Url => URL_SAFE.encode(bits::parse_bytes(text)?).into(),
            Format::Hex => text.strip_prefix("\\x")?.into(),
            Format::Bits { .. } => Value::Bytes(bits::parse_bits(text).into()),
            Format::Decimal { scale } => Decimal::parse(text)?.with_scale(*scale)?.into(),
            Format::VariableDecimal => {
                let shortest = if text.contains('.') {
                    text.trim_end_matches('0')
                } else {
                    text
                };
                let Decimal { unscaled, scale } = Decimal::parse(shortest)?;
                Struct::new(schema.clone(), [Value::Int32(scale), unscaled.into()]).into()
            }
            Format::Money { digits, number } => number.parse(schema, &amount(text, *digits))?,
            Format::Date if schema.logical().is_some() => Value::Date(time::parse_date(text)?),
            Format::Date => Value::Int32(time::parse_date(text)?),
            Format::Time { unit_ns } => {
                let units = connect::data::iso::clock_us(text)? * 1000 / unit_ns;
                match (schema.logical(), unit_ns) {
                    (Some(_), _) => Value::Time(units.try_into().ok()?),
                    (None, 1_000_000) => Value::Int32(units.try_into().ok()?),
                    (None, _) => Value::Int64(units),
                }
            }
            Format::Timestamp { unit_ns } => {
                let units = time::parse_timestamp(text, *unit_ns)?;
                match schema.logical() {
                    Some(Logical::Timestamp) => Value::Timestamp(units),
                    _ => Value::Int64(units),
                }
            }
            Format::IsoDate => time::date_as_iso(text)?.into(),
            Format::IsoTime => format!("{text}Z").into(),
            Format::IsoTimestamp { digits } => time::timestamp_as_iso(text, *digits)?.into(),
            Format::ZonedTime => time::time_as_iso(text)?.into(),
            Format::Interval => Value::Int64(time::parse_interval(text)?),
            Format::IsoInterval if text.ends_with("infinity") => text.into(),
            Format::IsoInterval => {
                let [years, months, days, hours, minutes, seconds] = time::interval_parts(text)?;
                format!("P{years}Y{months}M{days}DT{hours}H{minutes}M{seconds}S").into()
            }
            Format::HstoreJson => Json::from_iter(array::parse_hstore(text)?)
                .to_string()
                .into(),
            Format::HstoreMap => {
                let pairs = array::parse_hstore(text)?;
                Value::map(
                    pairs
                        .iter()
                        .map(|(key, it)| (Value::from(&**key), it.as_deref().into())),
                )
            }
            Format::Point => point(schema, text)?,
            Format::Array(element) => {
                let texts = array::parse(text)?;
                let values = texts.iter().map(|text| match text {
                    Some(text) => element.format.parse(&element.schema, text),
                    None => Some(Value::Null),
                });
                Value::Array(values.collect::<Option<Vec<_>>>()?.into())
            }
        })
    }

    /// What a value loses that [`Format::parse`] takes.
    pub fn loss(&self, text: &[u8]) -> Option<Loss> {
        match self {
            Format::Bits { is_varying: true } => Some(Loss::Form),
            Format::VariableDecimal => {
                (text.ends_with(b"0") && text.contains(&b'.')).then_some(Loss::Form)
            }
            Format::ZonedTime => {
                (!text.ends_with(b"+00") || text.starts_with(b"24")).then_some(Loss::Form)
            }
            Format::Interval => match time::interval_parts(str::from_utf8(text).ok()?)? {
                ["0", "0", "0", ..] => None,
                ["0", "0", ..] => Some(Loss::Form),
                _ => Some(Loss::Months),
            },
            Format::Array(element) => {
                let bounds = text.starts_with(b"[").then_some(Loss::Form);
                if !matches!(
                    element.format,
                    Format::Bits { .. }
                        | Format::VariableDecimal
                        | Format::ZonedTime
                        | Format::Interval
                        | Format::Array(_)
                ) {
                    return bounds;
                }
                let texts = array::parse(str::from_utf8(text).ok()?)?;
                let losses = texts.iter().flatten();
                losses.fold(bounds, |worst, it| {
                    worst.max(element.format.loss(it.as_bytes()))
                })
            }
            _ => None,
        }
    }

    /// What to do about values that lose more than their form.
    pub fn advice(&self) -> &'static str {
        match self {
            Format::Decimal { .. } | Format::VariableDecimal | Format::Float64 => {
                "With decimal.handling.mode=string, all numbers arrive."
            }
            Format::Interval => "With interval.handling.mode=string, all intervals arrive.",
            Format::Timestamp { .. } => "With time.precision.mode=isostring, all times arrive.",
            Format::Array(_) => {
                "An array must have one dimension, and elements that their schema can hold."
            }
            Format::Text => "A text must be in UTF-8.",
            _ => "Change the value or its type.",
        }
    }
}

/// Turns `-$1,234.56` into a number with `digits` decimals.
fn amount(text: &str, digits: usize) -> String {
    let units = text.replace(|it: char| !it.is_ascii_digit(), "");
    let units = format!("{:0>1$}", units.trim_start_matches('0'), digits + 1);
    let (whole, fraction) = units.split_at(units.len() - digits);
    let sign = if text.starts_with('-') { "-" } else { "" };
    format!(
        "{sign}{whole}{}{fraction}",
        if digits > 0 { "." } else { "" }
    )
}

fn point(schema: &Schema, text: &str) -> Option<Value> {
    let (x, y) = text.strip_prefix('(')?.strip_suffix(')')?.split_once(',')?;
    let (x, y): (f64, f64) = (x.parse().ok()?, y.parse().ok()?);
    // The well-known binary of a point, little-endian.
    let wkb = Bytes::from([&[1, 1, 0, 0, 0][..], &x.to_le_bytes(), &y.to_le_bytes()].concat());
    let values = [x.into(), y.into(), wkb.into(), Value::Null];
    Some(Struct::new(schema.clone(), values).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_amount_has_the_decimals_of_its_currency() {
        let amounts = [("$15.00", 0), ("-$0.05", 3), ("$1,234.56", 2), ("$0.00", 0)];
        let amounts = amounts.map(|(text, digits)| amount(text, digits));
        assert_eq!(amounts, ["1500", "-0.005", "1234.56", "0"]);
    }

    #[test]
    fn an_interval_says_what_it_loses() {
        let losses = ["PT1H", "P1DT1M", "P-1M"].map(|it| Format::Interval.loss(it.as_bytes()));
        assert_eq!(losses, [None, Some(Loss::Form), Some(Loss::Months)]);
    }
}
