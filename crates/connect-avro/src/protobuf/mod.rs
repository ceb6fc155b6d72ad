//! `ProtobufConverter`: its settings, and the modules that write and read.
//!
//! The options `confluent.field_meta` and `confluent.message_meta` keep what Protobuf has no word for.

mod declare;
mod read;
mod write;

use std::collections::BTreeMap;

use connect_data::{Bytes, Data, Definition, Error, Result, Schema, Setting, Settings, Value};
use registry_http::registry::{self, Format};
use schema::protobuf_messages::decode_dynamic;
use schema::protobuf_messages::reflect::ReflectMessage;

use crate::converter::{Codec, Mapped};
use crate::limits::Budget;
use crate::settings::Options;

const WRAPPERS: &str = "wrapper.for.nullables";
const RAW: &str = "wrapper.for.raw.primitives";
const PACKAGES: &str = "enhanced.protobuf.schema.support";
const NUMBERS: &str = "int.for.enums";
/// The `connect.type` of a message that only wraps a key or a value which is no struct.
const BARE: &str = "value";

#[derive(Clone, Copy)]
pub(crate) struct Protobuf {
    options: Options,
    wraps_nullables: bool,
    unwraps_root: bool,
    has_package: bool,
    numbers_enums: bool,
}

pub(crate) struct Reader {
    schema: registry::Schema,
    /// A record can be any message of its schema.
    messages: BTreeMap<String, Result<read::Node>>,
}

impl Codec for Protobuf {
    const FORMAT: Format = Format::Protobuf;
    type Reader = Reader;

    fn define(shared: Definition) -> Definition {
        const FLAT: &str = "The members of a oneof are optional fields of their message.";
        const OPTIONAL: &str =
            "A field that can be null is optional, so that a null differs from a zero.";
        let own = [
            Setting::boolean(
                WRAPPERS,
                "Whether wrappers such as StringValue stand for fields that can be null.",
            )
            .default(false),
            Setting::boolean(
                RAW,
                "Whether a record that is such a wrapper is read as its value.",
            )
            .default(true),
            Setting::boolean(
                PACKAGES,
                "Whether the name of a struct gives the package of its schema.",
            )
            .default(false),
            Setting::boolean(
                NUMBERS,
                "Whether enums are read as numbers, and not as names.",
            )
            .default(false),
            Setting::boolean("optional.for.nullables", OPTIONAL).notes(&["false"], OPTIONAL),
            Setting::boolean("flatten.unions", FLAT).notes(&["false"], FLAT),
            Setting::boolean("generate.struct.for.nulls", "A missing message is a null.")
                .refuses(&["true"], "A missing message is a null."),
        ];
        shared
            .with(own)
            .harmless(
                &["generate.index.for.unions", "generalized.sum.type.support"],
                FLAT,
            )
            .harmless(
                &["optional.for.proto2"],
                "Each missing field of proto2 is a null, unless it has a default.",
            )
            .harmless(
                &[
                    "skip.known.types",
                    "reference.subject.name.strategy",
                    "reference.lookup.only",
                ],
                "The converter's schemas import only the files that each registry has.",
            )
    }

    fn new(settings: &Settings, options: Options) -> Protobuf {
        Protobuf {
            options,
            wraps_nullables: settings.boolean(WRAPPERS),
            unwraps_root: settings.boolean(RAW),
            has_package: settings.boolean(PACKAGES),
            numbers_enums: settings.boolean(NUMBERS),
        }
    }

    fn map(&self, schema: &Schema) -> Result<Mapped> {
        declare::file(*self, schema)
    }

    fn write(&self, out: &mut Vec<u8>, schema: &Schema, value: &Value) -> Result<()> {
        write::payload(*self, out, schema, value)
    }

    fn reader(&self, schema: &registry::Schema) -> Result<Reader> {
        Ok(Reader {
            schema: schema.clone(),
            messages: BTreeMap::new(),
        })
    }

    fn read(&self, reader: &mut Reader, payload: &Bytes) -> Result<Data> {
        let message = decode_dynamic(&reader.schema, payload).map_err(Error::bad_record)?;
        let descriptor = message.descriptor();
        let name = descriptor.full_name();
        if !reader.messages.contains_key(name) {
            (reader.messages).insert(name.to_owned(), read::root(*self, &descriptor));
        }
        let node = reader.messages[name].as_ref().map_err(Error::clone)?;
        let value = node.message(&message, &mut Budget::for_payload(payload.len()))?;
        Ok(Data::new(&node.schema, value))
    }
}
