//! What a number or a string of bytes stands for. No format converts between two meanings: a reader
//! with another scale or unit gets the same digits, and takes them for another value.

use std::fmt;

use crate::compatibility::Finding;
use crate::error::quote;

const DECIMAL: &str = "decimal";

/// A logical type of Avro or Connect, or a `format` of JSON Schema.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Meaning {
    name: String,
    /// These two are set only for a decimal.
    scale: i64,
    precision: Option<u64>,
}

impl Meaning {
    /// `attribute` returns the text of one of the type's attributes.
    pub(crate) fn new(name: &str, attribute: impl Fn(&str) -> Option<String>) -> Self {
        let of_decimal = |key| attribute(key).filter(|_| name == DECIMAL);
        Self {
            name: name.to_owned(),
            scale: (of_decimal("scale").and_then(|it| it.parse().ok())).unwrap_or(0),
            precision: of_decimal("precision").and_then(|it| it.parse().ok()),
        }
    }

    /// The converters of Connect write such a name, often without a logical type of the format.
    pub(crate) fn of_connect(
        name: &str,
        parameter: impl Fn(&str) -> Option<String>,
    ) -> Option<Self> {
        let name = match name {
            "org.apache.kafka.connect.data.Decimal" => DECIMAL,
            "org.apache.kafka.connect.data.Date" | "io.debezium.time.Date" => "date",
            "org.apache.kafka.connect.data.Time" | "io.debezium.time.Time" => "time-millis",
            "org.apache.kafka.connect.data.Timestamp" => "timestamp-millis",
            "io.debezium.time.MicroTime" => "time-micros",
            _ if name.starts_with("io.debezium.time.") => name,
            _ => return None,
        };
        Some(Self::new(name, parameter))
    }

    /// Says how the reader would misread the writer's values. Text explains itself, so it can gain
    /// or lose a meaning.
    pub(crate) fn change(
        reader: Option<&Self>,
        writer: Option<&Self>,
        is_text: bool,
    ) -> Option<Finding> {
        let is_same = match (reader, writer) {
            (Some(reader), Some(writer)) => {
                let precisions = reader.precision.zip(writer.precision);
                (&reader.name, reader.scale) == (&writer.name, writer.scale)
                    && precisions.is_none_or(|(reader, writer)| reader >= writer)
            }
            (None, None) => true,
            _ => is_text,
        };
        let [reader, writer] =
            [reader, writer].map(|it| it.map_or("a plain value".to_owned(), Self::to_string));
        (!is_same).then(|| {
            Finding::new(
                "LOGICAL_TYPE_CHANGED",
                format!("the writer means {writer}, but the reader takes it for {reader}"),
                "keep the type, and add a new field for the new one",
            )
        })
    }
}

/// Java's libraries put U+FFFD in the place of bytes that are not UTF-8, and go on.
pub(crate) fn bytes_read_as_text() -> Finding {
    Finding::new(
        "BYTES_READ_AS_TEXT",
        "a reader of string replaces the writer's bytes that are not UTF-8, or fails",
        "keep the bytes, and add a new field for the text",
    )
}

impl fmt::Display for Meaning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&*self.name, self.precision) {
            (DECIMAL, Some(precision)) => write!(f, "decimal({precision}, {})", self.scale),
            (DECIMAL, None) => write!(f, "a decimal with the scale {}", self.scale),
            (name, _) => f.write_str(&quote(name)),
        }
    }
}
