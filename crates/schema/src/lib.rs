//! The three formats of the schema registry: Avro, Protobuf and JSON Schema.
//!
//! A [`Schema`] is parsed from text, and then validates, decodes and encodes payloads. [`check`]
//! decides whether a new version is compatible with earlier ones. [`wire`] puts a schema's id
//! before a payload, or into a header.
//!
//! This crate knows nothing of subjects and versions, and it fetches nothing. Schemas and payloads
//! come from users, so each function limits its depth, its steps and its memory.

mod memo;
mod schema;

mod compatibility;
mod guid;
mod identity;
mod meaning;
mod names;
pub mod wire;

mod avro;
mod json;
mod protobuf;

mod error;
mod limits;
mod time;
mod tree;
mod varint;

pub use compatibility::{Direction, Incompatibility, check};
pub use error::{DataError, SchemaError};
pub use guid::{Guid, InvalidGuid};
pub use identity::{Identity, Likeness};
pub use limits::{DEPTH_MAX, REFERENCES_MAX, SCHEMA_BYTES_MAX};
pub use names::{Format, Level, Policy, UnknownName};
pub use prost;
pub use protobuf::{is_built_in, upgrade_protobuf};
pub use schema::{Import, Schema};

/// The parts of Avro's binary encoding, for the converter of Connect.
#[doc(hidden)]
pub mod avro_binary {
    pub use crate::avro::{Blocks, Input, write_bytes};
    pub use crate::varint::write as write_long;
}

/// Protobuf's messages with their descriptors, for the converter of Connect.
#[doc(hidden)]
pub mod protobuf_messages {
    pub use prost_reflect as reflect;

    pub use crate::protobuf::{decode_dynamic, field_name, value_name};
}
