//! The fields that a row has beside those of its value.

use connect::{Error, Result, Schema, SinkRecord, Type, Value};

/// The field of a value that has no fields of its own.
pub(crate) const VALUE: &str = "value";

/// A part of the record. The topic, the partition and the offset are those before any transform.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Metadata {
    Topic,
    Partition,
    Offset,
    Timestamp,
    Key,
    Headers,
}

impl Metadata {
    pub const NAMES: [&str; 6] = [
        "topic",
        "partition",
        "offset",
        "timestamp",
        "key",
        "headers",
    ];
    const ALL: [Metadata; 6] = [
        Metadata::Topic,
        Metadata::Partition,
        Metadata::Offset,
        Metadata::Timestamp,
        Metadata::Key,
        Metadata::Headers,
    ];

    /// Each once, in a fixed order.
    pub fn chosen(names: &[&str]) -> Vec<Metadata> {
        let is_chosen = |it: &Metadata| names.contains(&Metadata::NAMES[*it as usize]);
        Metadata::ALL.into_iter().filter(is_chosen).collect()
    }

    pub fn field(self) -> &'static str {
        match self {
            Metadata::Topic => "kafka_topic",
            Metadata::Partition => "kafka_partition",
            Metadata::Offset => "kafka_offset",
            Metadata::Timestamp => "kafka_timestamp",
            Metadata::Key => "kafka_key",
            Metadata::Headers => "kafka_headers",
        }
    }

    /// It does not depend on the record, so records with and without keys share a file.
    pub fn schema(self) -> Schema {
        let text = || Schema::optional(Type::String);
        match self {
            Metadata::Topic | Metadata::Key => text(),
            Metadata::Partition => Schema::of(Type::Int32),
            Metadata::Offset => Schema::of(Type::Int64),
            Metadata::Timestamp => Schema::timestamp().optional(true).build(),
            Metadata::Headers => Schema::of(Type::Array(header_schema().clone())),
        }
    }

    /// The value for [`Metadata::schema`].
    pub fn value(
        self,
        SinkRecord {
            record, original, ..
        }: &SinkRecord,
    ) -> Value {
        match self {
            Metadata::Topic => original.at.topic.clone().into(),
            Metadata::Partition => original.at.partition.into(),
            Metadata::Offset => original.offset.0.into(),
            Metadata::Timestamp => record.timestamp.map(Value::Timestamp).into(),
            Metadata::Key => record.key.value.to_text().into(),
            Metadata::Headers => Value::array(record.headers.iter().map(|it| {
                let values = [it.key.clone().into(), it.data.value.to_text().into()];
                connect::Struct::new(header_schema().clone(), values).into()
            })),
        }
    }
}

fn header_schema() -> &'static Schema {
    static SCHEMA: std::sync::LazyLock<Schema> = std::sync::LazyLock::new(|| {
        Schema::structure([
            ("key", Schema::of(Type::String)),
            ("value", Schema::optional(Type::String)),
        ])
        .build()
    });
    &SCHEMA
}

/// Refuses a field of the value whose name the metadata need.
pub(crate) fn check_name(name: &str, metadata: &[Metadata]) -> Result<()> {
    match metadata.iter().any(|it| it.field() == name) {
        true => Err(Error::bad_record(format_args!(
            "the value has a field {name}; rename it with ReplaceField, or change metadata.fields"
        ))),
        false => Ok(()),
    }
}
