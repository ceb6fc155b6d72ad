//! The converters for Avro, Protobuf and JSON Schema, in the wire format of a schema registry with Confluent's API.
//!
//! `converter` has what they share: it registers the schemas that it writes, and fetches those that it reads. Each
//! format is a `Codec`, which maps its schemas and values to Connect's, and back. Attributes such as `connect.name`
//! keep what a format has no word for.
//!
//! | Format | Writing | Reading |
//! |---|---|---|
//! | `avro` | `to_avro`, `encode` | `from_avro`, `decode` |
//! | `protobuf` | `protobuf::write` | `protobuf::read` |
//! | `json_schema` | `json_schema::write` | `json_schema::read` |

#![warn(missing_docs)]

mod converter;
mod limits;
mod settings;

mod avro;
mod decode;
mod encode;
mod file;
mod from_avro;
mod to_avro;

mod json_schema;
mod protobuf;

use connect_data::{Converter, Part, Plugin};
pub use file::FileSchema;

/// `AvroConverter`. Its tasks need a tokio runtime, as those of the other converters do.
#[must_use]
pub fn plugin() -> Plugin<dyn Converter, Part> {
    converter::plugin::<avro::Avro>("io.confluent.connect.avro.AvroConverter")
}

/// `ProtobufConverter`.
#[must_use]
pub fn protobuf_plugin() -> Plugin<dyn Converter, Part> {
    converter::plugin::<protobuf::Protobuf>("io.confluent.connect.protobuf.ProtobufConverter")
}

/// `JsonSchemaConverter`.
#[must_use]
pub fn json_schema_plugin() -> Plugin<dyn Converter, Part> {
    converter::plugin::<json_schema::JsonSchema>("io.confluent.connect.json.JsonSchemaConverter")
}

/// The namespace of the types that Connect's schema does not name.
const NAMESPACE: &str = "io.confluent.connect.avro";
/// The name of a string that has JSON. Sinks give it a column for JSON.
const JSON_TEXT: &str = "io.debezium.data.Json";
