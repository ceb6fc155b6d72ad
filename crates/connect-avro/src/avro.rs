//! `AvroConverter`: its settings, and the modules that write and read.

use std::sync::Arc;

use connect_data::{Bytes, Data, Definition, Error, Result, Schema, Settings, Value};
use registry_http::registry::{self, Format};

use crate::converter::{Codec, Mapped};
use crate::from_avro::{self, Node};
use crate::settings::Options;
use crate::{decode, encode, to_avro};

pub(crate) struct Avro(Options);

impl Codec for Avro {
    const FORMAT: Format = Format::Avro;
    type Reader = Arc<Node>;

    fn define(shared: Definition) -> Definition {
        shared
            .harmless(
                &["enhanced.avro.schema.support"],
                "Records keep their full names, and enums are read as strings.",
            )
            .lacks(
                &[
                    "allow.optional.map.keys",
                    "discard.type.doc.default",
                    "flatten.singleton.unions",
                    "generalized.sum.type.support",
                    "avro.",
                ],
                "The converter has one mapping between Avro and Connect.",
            )
    }

    fn new(_: &Settings, options: Options) -> Avro {
        Avro(options)
    }

    fn map(&self, schema: &Schema) -> Result<Mapped> {
        to_avro::map(schema, self.0)
    }

    fn write(&self, out: &mut Vec<u8>, schema: &Schema, value: &Value) -> Result<()> {
        encode::payload(out, schema, value, self.0.keeps_nulls)
    }

    fn reader(&self, schema: &registry::Schema) -> Result<Arc<Node>> {
        let text = schema.resolved();
        from_avro::map(&text.ok_or_else(|| Error::bad_record("its references are too deep"))?)
    }

    fn read(&self, node: &mut Arc<Node>, payload: &Bytes) -> Result<Data> {
        Ok(Data::new(&node.schema, decode::payload(node, payload)?))
    }
}
