//! Results of commands, as tables, JSON or YAML.
//!
//! A result is a struct defined with `rows!`. The doc comment of a field is its description in the JSON schema; its
//! heading, if it has one, is that of its column in tables.

mod escaping;
mod yaml;

use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, BufWriter, Write};
use std::time::Duration;

use anyhow::Result;
use clap::ValueEnum;
use comfy_table::{Table, presets};
use jiff::Timestamp;
use jiff::tz::TimeZone;
use serde::{Serialize, Serializer};
use serde_json::{Value, json};
pub use text::escape::{Lines, command, lines, printable};

pub use self::escaping::{Escaping, stdout};

/// The format of a result.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Output {
    #[default]
    Table,
    /// A table with a column for each field.
    Wide,
    Json,
    /// One JSON document per line.
    Jsonl,
    /// The fields of the JSON document as YAML.
    Yaml,
    /// The JSON schema. The command itself does not run.
    Help,
}

impl Output {
    /// Whether the format is for people.
    pub const fn is_text(self) -> bool {
        matches!(self, Output::Table | Output::Wide | Output::Help)
    }
}

/// A type with a JSON schema.
///
/// `schemars` would change the schemas that programs read: it writes an optional number as a list of types, not as `anyOf`.
pub trait Shape {
    fn shape() -> Value;
}

/// A value that can stand in a table.
pub trait Cell {
    fn cell(&self) -> String;
}

/// A row of a table, and an object in JSON.
pub trait Row: Serialize + Shape {
    fn columns() -> Vec<&'static str>;
    fn cells(&self) -> Vec<String>;
    fn wide_columns() -> Vec<String>;
    fn wide_cells(&self) -> Vec<String>;
}

/// Defines structs of a result: `field: Type => "HEADING"`. A field without a heading is in JSON, YAML and wide tables
/// only.
#[macro_export]
macro_rules! rows {
    (@heading $field:ident $heading:literal) => { ($heading).to_owned() };
    (@heading $field:ident) => { stringify!($field).to_uppercase().replace('_', "-") };
    (@cell $field:expr, $heading:literal) => { $crate::output::Cell::cell(&$field) };
    (@cell $field:expr) => { $crate::output::wide_cell(&$field) };
    ($(
        $(#[doc = $about:literal])+
        $(#[derive($derive:path)])?
        struct $name:ident {
            $( $(#[doc = $doc:literal])+ $field:ident: $ty:ty $(=> $heading:literal)?, )+
        }
    )+) => { $(
        $(#[doc = $about])+
        #[derive(Clone, Debug, PartialEq, serde::Serialize $(, $derive)?)]
        pub struct $name {
            $( $(#[doc = $doc])+ pub $field: $ty, )+
        }

        impl $crate::output::Shape for $name {
            fn shape() -> serde_json::Value {
                $crate::output::object_shape(concat!($($about),+), &[$(
                    (stringify!($field), concat!($($doc),+), <$ty as $crate::output::Shape>::shape),
                )+])
            }
        }

        impl $crate::output::Row for $name {
            fn columns() -> Vec<&'static str> {
                vec![$( $($heading,)? )+]
            }
            fn cells(&self) -> Vec<String> {
                vec![$( $({
                    let _: &str = $heading;
                    $crate::output::Cell::cell(&self.$field)
                },)? )+]
            }
            fn wide_columns() -> Vec<String> {
                vec![$( $crate::output::rows!(@heading $field $($heading)?) ),+]
            }
            fn wide_cells(&self) -> Vec<String> {
                vec![$( $crate::output::rows!(@cell self.$field $(, $heading)?) ),+]
            }
        }
    )+ };
}
pub use rows;

/// Prints a message on stderr, escaped by [`lines!`]. A command goes on if nobody reads it there (`2>&1 | head`).
#[macro_export]
macro_rules! tell {
    ($($text:tt)*) => { $crate::output::tell_line(&$crate::output::lines!($($text)*)) };
}
pub use tell;

#[doc(hidden)]
pub fn tell_line(text: &str) {
    let _ = crate::stderr::stderr().write_all(format!("{text}\n").as_bytes());
}

/// The name, the description and the schema of a field.
pub type Field = (&'static str, &'static str, fn() -> Value);

pub fn object_shape(about: &str, fields: &[Field]) -> Value {
    let mut properties = serde_json::Map::new();
    for (name, about, shape) in fields {
        let mut shape = shape();
        if let Some(object) = shape.as_object_mut() {
            object.insert("description".to_owned(), json!(about.trim()));
        }
        properties.insert((*name).to_owned(), shape);
    }
    json!({ "type": "object", "description": about.trim(), "properties": properties })
}

macro_rules! plain {
    ($($ty:ty => $json:literal),+ $(,)?) => { $(
        impl Shape for $ty {
            fn shape() -> Value {
                json!({ "type": $json })
            }
        }
        impl Cell for $ty {
            fn cell(&self) -> String {
                self.to_string()
            }
        }
    )+ };
}
plain!(String => "string", i16 => "integer", i32 => "integer", i64 => "integer", u16 => "integer",
    u64 => "integer", usize => "integer");

impl Shape for bool {
    fn shape() -> Value {
        json!({ "type": "boolean" })
    }
}
impl Cell for bool {
    fn cell(&self) -> String {
        if *self { "yes" } else { "no" }.to_owned()
    }
}

impl Shape for f64 {
    fn shape() -> Value {
        json!({ "type": "number" })
    }
}
impl Cell for f64 {
    fn cell(&self) -> String {
        match *self == 0.0 || self.abs() >= 1.0 {
            true if self.fract() == 0.0 && self.abs() >= 1000.0 => format!("{self:.0}"),
            true => format!("{self:.1}"),
            // One decimal would show a quota of 0.01 as 0.
            false => format!("{}", (self * 1e6).round() / 1e6),
        }
    }
}

impl<T: Shape> Shape for Option<T> {
    fn shape() -> Value {
        json!({ "anyOf": [T::shape(), { "type": "null" }] })
    }
}
impl<T: Cell> Cell for Option<T> {
    fn cell(&self) -> String {
        self.as_ref().map_or_else(|| "-".to_owned(), Cell::cell)
    }
}

impl<T: Shape> Shape for Vec<T> {
    fn shape() -> Value {
        json!({ "type": "array", "items": T::shape() })
    }
}
impl<T: Cell> Cell for Vec<T> {
    fn cell(&self) -> String {
        if self.is_empty() {
            return "-".to_owned();
        }
        let cells: Vec<String> = self.iter().map(Cell::cell).collect();
        cells.join(",")
    }
}

impl<T: Shape> Shape for BTreeMap<String, T> {
    fn shape() -> Value {
        json!({ "type": "object", "additionalProperties": T::shape() })
    }
}
impl<T: Cell> Cell for BTreeMap<String, T> {
    fn cell(&self) -> String {
        if self.is_empty() {
            return "-".to_owned();
        }
        let cells: Vec<String> = self
            .iter()
            .map(|(k, v)| format!("{k}={}", v.cell()))
            .collect();
        cells.join(",")
    }
}

/// Milliseconds since 1970: UTC in JSON, local time in tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Time(pub i64);

impl Time {
    /// RFC 3339 in UTC. A time that no calendar has stays a number of milliseconds.
    pub fn utc(self) -> String {
        match Timestamp::from_millisecond(self.0) {
            Ok(timestamp) => format!("{timestamp:.3}"),
            Err(_) => self.0.to_string(),
        }
    }
}

impl Serialize for Time {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.utc())
    }
}
impl Shape for Time {
    fn shape() -> Value {
        json!({ "type": "string", "format": "date-time" })
    }
}
impl Cell for Time {
    fn cell(&self) -> String {
        match Timestamp::from_millisecond(self.0) {
            Ok(timestamp) => timestamp
                .to_zoned_datetime(TimeZone::system())
                .strftime("%Y-%m-%dT%H:%M:%S%.3f%:z")
                .to_string(),
            Err(_) => self.0.to_string(),
        }
    }
}

/// Bytes: a number in JSON, with a unit in tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Size(pub u64);

impl Shape for Size {
    fn shape() -> Value {
        u64::shape()
    }
}
impl Cell for Size {
    fn cell(&self) -> String {
        crate::progress::bytes(self.0)
    }
}

/// The cell of a field that only wide tables show. A list of objects is shown as their number.
pub fn wide_cell<T: Serialize + Shape>(field: &T) -> String {
    let value = serde_json::to_value(field).expect("rows are maps, lists and scalars");
    let shape = T::shape();
    let is_time = [&shape, &shape["anyOf"][0]]
        .iter()
        .any(|shape| shape["format"] == "date-time");
    match &value {
        Value::String(text) if is_time => match text.parse::<Timestamp>() {
            Ok(at) => Time(at.as_millisecond()).cell(),
            Err(_) => text.clone(),
        },
        Value::Array(rows) if rows.first().is_some_and(Value::is_object) => rows.len().to_string(),
        value => plain_text(value),
    }
}

fn plain_text(value: &Value) -> String {
    match value {
        Value::Null => "-".to_owned(),
        Value::Bool(flag) => flag.cell(),
        Value::String(text) => text.clone(),
        Value::Number(number) => number.to_string(),
        Value::Array(items) if items.is_empty() => "-".to_owned(),
        Value::Array(items) => {
            let items: Vec<String> = items.iter().map(plain_text).collect();
            items.join(",")
        }
        Value::Object(fields) if fields.is_empty() => "-".to_owned(),
        Value::Object(fields) => {
            let fields = fields.iter();
            let fields = fields.map(|(key, value)| format!("{key}={}", plain_text(value)));
            fields.collect::<Vec<_>>().join(",")
        }
    }
}

/// A duration in milliseconds, with microseconds as decimals.
pub fn millis(span: Duration) -> f64 {
    span.as_micros() as f64 / 1000.0
}

/// Prints rows: as a table, a JSON array, or one JSON document per line.
pub fn list<R: Row>(output: Output, rows: &[R]) -> Result<()> {
    let mut out = BufWriter::new(stdout(output));
    match output {
        Output::Table | Output::Wide | Output::Help => {
            out.write_all(table(output, rows).as_bytes())?;
        }
        Output::Yaml => out.write_all(yaml::document(&serde_json::to_value(rows)?).as_bytes())?,
        Output::Json => pretty(&mut out, &rows)?,
        Output::Jsonl => {
            for row in rows {
                line(&mut out, row)?;
            }
        }
    }
    out.flush()?;
    Ok(())
}

/// Prints the items that succeeded. If all failed, people have read the errors and see no empty table; programs still
/// read an empty list.
pub fn outcome<R: Row>(output: Output, rows: &[R]) -> Result<()> {
    match rows.is_empty() && output.is_text() {
        true => Ok(()),
        false => list(output, rows),
    }
}

/// Names up to three of `all`.
pub fn some(all: &[String]) -> String {
    let named = printable(&all[..all.len().min(3)].join(", "));
    match all.len() {
        0..=3 => named,
        more => format!("{named} and {} more", more - 3),
    }
}

/// Puts each item on an indented line of its own, behind a heading.
pub fn indented(items: impl IntoIterator<Item: fmt::Display>) -> Lines<String> {
    Lines(items.into_iter().map(|it| lines!("\n  {it}")).collect())
}

/// `1 record`, `2 records`.
pub fn counted(count: impl TryInto<u64> + Copy + fmt::Display, thing: &str) -> String {
    let s = match count.try_into() {
        Ok(1) => "",
        _ => "s",
    };
    format!("{count} {thing}{s}")
}

/// Prints one value: `text` for people, else a document. Build `text` with [`lines!`], so that no name breaks a line.
pub fn value<T: Serialize>(output: Output, value: &T, text: &str) -> Result<()> {
    let mut out = BufWriter::new(stdout(output));
    match output {
        Output::Yaml => out.write_all(yaml::document(&serde_json::to_value(value)?).as_bytes())?,
        Output::Table | Output::Wide | Output::Help => {
            for line in text.lines() {
                writeln!(out, "{}", printable(line))?;
            }
        }
        Output::Json => pretty(&mut out, value)?,
        Output::Jsonl => line(&mut out, value)?,
    }
    out.flush()?;
    Ok(())
}

/// Prints `text` for people, else the rows.
pub fn list_as<R: Row>(output: Output, rows: &[R], text: &str) -> Result<()> {
    if output.is_text() {
        value(output, &(), text)
    } else {
        list(output, rows)
    }
}

/// Writes one result of a stream as a document of its own. Text for people is up to the caller.
pub fn item<T: Serialize>(out: &mut impl Write, output: Output, value: &T) -> io::Result<()> {
    match output {
        Output::Yaml => {
            let text = yaml::document(&serde_json::to_value(value)?);
            write!(out, "---\n{text}")
        }
        _ => line(out, value),
    }
}

/// Writes one element of a list that is too long to be kept in memory.
pub fn element<T: Serialize>(
    out: &mut impl Write,
    output: Output,
    is_first: bool,
    value: &T,
) -> io::Result<()> {
    match output {
        Output::Yaml => {
            let list = Value::Array(vec![serde_json::to_value(value)?]);
            out.write_all(yaml::document(&list).as_bytes())
        }
        Output::Json => {
            let text = serde_json::to_string(value)?;
            write!(out, "{}{text}", if is_first { "[\n" } else { ",\n" })
        }
        _ => line(out, value),
    }
}

/// The end of a list whose elements [`element`] wrote.
pub fn end_of_list(out: &mut impl Write, output: Output, is_empty: bool) -> io::Result<()> {
    match output {
        Output::Json if is_empty => out.write_all(b"[]\n"),
        Output::Json => out.write_all(b"\n]\n"),
        Output::Yaml if is_empty => out.write_all(b"[]\n"),
        _ => Ok(()),
    }
}

fn pretty<T: Serialize>(out: &mut impl Write, value: &T) -> Result<()> {
    serde_json::to_writer_pretty(&mut *out, value).map_err(io::Error::from)?;
    out.write_all(b"\n")?;
    Ok(())
}

/// Writes a JSON document on one line.
fn line<T: Serialize>(out: &mut impl Write, value: &T) -> io::Result<()> {
    serde_json::to_writer(&mut *out, value)?;
    out.write_all(b"\n")
}

/// A table. It is never cut off and has no colours, so that programs can read it, too.
pub fn table<R: Row>(output: Output, rows: &[R]) -> String {
    let mut table = Table::new();
    table.load_style(presets::NOTHING);
    let escape = |cells: Vec<String>| cells.into_iter().map(|it| printable(&it));
    if output == Output::Wide {
        table.set_header(R::wide_columns());
        table.add_rows(rows.iter().map(Row::wide_cells).map(escape));
    } else {
        table.set_header(R::columns());
        table.add_rows(rows.iter().map(Row::cells).map(escape));
    }
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
    let mut text = String::new();
    for line in table.lines() {
        text.push_str(line.trim_end());
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    rows! {
        /// A thing.
        struct Thing {
            /// What it
            /// is called.
            name: String => "NAME",
            /// How many.
            count: Option<i64> => "COUNT",
            /// Not for people.
            hidden: Vec<i32>,
            /// When.
            at: Time,
        }
    }

    fn thing(name: &str, count: Option<i64>) -> Thing {
        Thing {
            name: name.to_owned(),
            count,
            hidden: vec![1, 2],
            at: Time(1_500),
        }
    }

    #[test]
    fn one_definition_makes_every_form() {
        let rows = [thing("a", Some(12)), thing("much longer", None)];
        assert_eq!(
            table(Output::Table, &rows),
            "NAME         COUNT\na            12\nmuch longer  -\n"
        );
        let wide = table(Output::Wide, &rows);
        let wide: Vec<Vec<&str>> = wide
            .lines()
            .map(|line| line.split_whitespace().collect())
            .collect();
        assert_eq!(wide[0], ["NAME", "COUNT", "HIDDEN", "AT"]);
        assert_eq!(wide[1][..3], ["a", "12", "1,2"]);
        assert_eq!(wide[1][3], Time(1_500).cell());
        assert_eq!(
            yaml::document(&serde_json::to_value(&rows[..1]).unwrap()),
            "- name: a\n  count: 12\n  hidden:\n    - 1\n    - 2\n  at: \"1970-01-01T00:00:01.500Z\"\n"
        );
        assert_eq!(
            serde_json::to_string(&rows[0]).unwrap(),
            r#"{"name":"a","count":12,"hidden":[1,2],"at":"1970-01-01T00:00:01.500Z"}"#
        );
        let shape = Thing::shape();
        assert_eq!(shape["description"], "A thing.");
        assert_eq!(
            shape["properties"]["name"]["description"],
            "What it is called."
        );
        assert_eq!(shape["properties"]["count"]["anyOf"][0]["type"], "integer");
        assert_eq!(shape["properties"]["hidden"]["items"]["type"], "integer");
        let keys: Vec<&String> = shape["properties"].as_object().unwrap().keys().collect();
        assert_eq!(keys, ["name", "count", "hidden", "at"]);
    }

    #[test]
    fn a_list_written_by_elements_equals_the_whole_list() {
        let rows = [thing("a", None), thing("b", Some(1))];
        for n in 0..=2 {
            for output in [Output::Json, Output::Yaml] {
                let mut out = Vec::new();
                for (i, row) in rows[..n].iter().enumerate() {
                    element(&mut out, output, i == 0, row).unwrap();
                }
                end_of_list(&mut out, output, n == 0).unwrap();
                let text = String::from_utf8(out).unwrap();
                let whole = serde_json::to_value(&rows[..n]).unwrap();
                match output {
                    Output::Json => assert_eq!(text.parse::<Value>().unwrap(), whole),
                    _ => assert_eq!(text, yaml::document(&whole)),
                }
            }
        }
    }

    #[test]
    fn a_name_cannot_steer_the_terminal() {
        let text = table(Output::Table, &[thing("a\nb\x1b[2J", None)]);
        assert_eq!(text.lines().last(), Some(r"a\nb\u{1b}[2J  -"));
    }

    #[test]
    fn plurals() {
        let many = [0, 1, 2].map(|count| counted(count, "record"));
        assert_eq!(many, ["0 records", "1 record", "2 records"]);
    }

    #[test]
    fn durations_have_three_decimals() {
        assert_eq!(
            millis(Duration::from_nanos(51_092_634)).to_string(),
            "51.092"
        );
    }

    #[test]
    fn a_time_that_no_calendar_has_is_a_number() {
        assert_eq!(Time(i64::MAX).utc(), i64::MAX.to_string());
        assert_eq!(Time(0).utc(), "1970-01-01T00:00:00.000Z");
    }
}
