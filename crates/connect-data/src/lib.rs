//! The data of Connect: schemas, values and records, the settings of plugins, and the plugins that
//! convert and transform records. Nothing here does I/O.
//!
//! The model is that of Kafka Connect, so that converters and transforms give the same results.

#![warn(missing_docs)]

mod cache;
mod converters;
mod decimal;
mod error;
#[doc(hidden)]
pub mod exact_texts;
#[doc(hidden)]
pub mod iso;
mod java;
mod plugin;
mod predicates;
mod record;
mod schema;
pub mod settings;
mod template;
mod transforms;
mod value;

pub use bytes::Bytes;
pub use cache::SchemaCache;
#[doc(hidden)]
pub use converters::binary::{DELEGATE, with_delegate};
pub use converters::write_json;
pub use error::{Error, ErrorKind, Result};
#[doc(hidden)]
pub use java::Piece as DatePiece;
pub use plugin::{
    ConvertError, Converter, Part, Plugin, Plugins, Predicate, Preparation, Transform,
};
pub use protocol::Str;
pub use record::{Data, Header, Record};
pub use records::Header as RawHeader;
pub use schema::{Field, Logical, Schema, SchemaBuilder, Type};
pub use settings::{Config, Definition, Mistakes, Setting, Settings};
pub use template::Template;
pub use value::{Decimal, Struct, Value};
