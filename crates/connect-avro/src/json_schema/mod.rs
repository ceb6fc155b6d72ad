//! `JsonSchemaConverter`: its settings, and the modules that write and read.

mod read;
mod write;

use connect_data::{Bytes, Data, Definition, Error, Result, Schema, Setting, Settings, Value};
use registry_http::registry::{self, Format};

use crate::converter::{Codec, Mapped};
use crate::settings::Options;

const OPEN: &str = "object.additional.properties";
const DECIMALS: &str = "decimal.format";
const VALIDATES: &str = "json.fail.invalid.schema";

#[derive(Clone, Copy)]
pub(crate) struct JsonSchema {
    options: Options,
    has_open_objects: bool,
    has_numeric_decimals: bool,
    validates: bool,
}

impl Codec for JsonSchema {
    const FORMAT: Format = Format::Json;
    type Reader = (registry::Schema, read::Node);

    fn define(shared: Definition) -> Definition {
        const DRAFT: &str = "The converter writes only keywords that all drafts have.";
        let own = [
            Setting::boolean(OPEN, "Whether objects allow further properties. A registry then refuses a new field as incompatible.")
                .default(true),
            Setting::string(DECIMALS, "How decimals are written.").one_of(&["BASE64", "NUMERIC"]).default("BASE64"),
            Setting::boolean(VALIDATES, "Whether each record that is read is validated against its whole schema.").default(false),
        ];
        shared
            .with(own)
            .harmless(
                &["use.optional.for.nonrequired"],
                "A property that is not required is always optional.",
            )
            .harmless(
                &["json.schema.spec.version", "json.oneof.for.nullables"],
                DRAFT,
            )
            .harmless(
                &[
                    "json.fail.unknown.properties",
                    "json.write.dates.iso8601",
                    "json.indent.output",
                ],
                "It is for Java's own classes, and not for the data of Connect.",
            )
            .lacks(
                &[
                    "generalized.sum.type.support",
                    "flatten.singleton.unions",
                    "ignore.modern.dialects",
                ],
                "A union of several types is read as a string with JSON.",
            )
    }

    fn new(settings: &Settings, options: Options) -> JsonSchema {
        JsonSchema {
            options,
            has_open_objects: settings.boolean(OPEN),
            has_numeric_decimals: settings.string(DECIMALS) == "NUMERIC",
            validates: settings.boolean(VALIDATES),
        }
    }

    fn map(&self, schema: &Schema) -> Result<Mapped> {
        // A null is a tombstone, which has no schema.
        let text = self.required(schema)?.to_string();
        let record_name = schema
            .name
            .as_deref()
            .filter(|_| !schema.fields().is_empty());
        let record_name = record_name.map(str::to_owned);
        Ok(Mapped { text, record_name })
    }

    fn write(&self, out: &mut Vec<u8>, schema: &Schema, value: &Value) -> Result<()> {
        self.value(out, schema, value)
    }

    fn reader(&self, schema: &registry::Schema) -> Result<Self::Reader> {
        Ok((schema.clone(), read::root(schema)?))
    }

    fn read(&self, (schema, node): &mut Self::Reader, payload: &Bytes) -> Result<Data> {
        if self.validates {
            schema.validate(payload).map_err(Error::bad_record)?;
        }
        let value = node.payload(payload, self.options.keeps_nulls)?;
        Ok(Data::new(&node.schema, value))
    }
}
