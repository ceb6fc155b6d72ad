//! Debezium's `BinaryDataConverter` passes bytes through, such as the payloads of an outbox. It gives other data,
//! such as heartbeats, to a second converter. The worker makes that one, because it knows all plugins.

use crate::{
    Bytes, ConvertError, Converter, Data, Error, Part, Plugin, Preparation, RawHeader, Schema,
    Setting, Str, Type, Value,
};

/// The setting that names the second converter. The settings of that converter follow it after a dot.
pub const DELEGATE: &str = "delegate.converter.type";

pub(super) fn plugin() -> Plugin<dyn Converter, Part> {
    let delegate = Setting::string(DELEGATE, "The converter for data that are not bytes.");
    Plugin::<dyn Converter, Part>::new(
        "io.debezium.converters.BinaryDataConverter",
        super::definition([delegate]),
        |_, _| Ok(converter(None)),
    )
    .alias("io.debezium.converters.ByteBufferConverter")
}

/// A `BinaryDataConverter` that has a second converter.
#[must_use]
pub fn with_delegate(delegate: Box<dyn Converter>) -> Box<dyn Converter> {
    converter(Some(delegate))
}

fn converter(delegate: Option<Box<dyn Converter>>) -> Box<dyn Converter> {
    let schema = Schema::optional(Type::Bytes);
    Box::new(BinaryConverter { schema, delegate })
}

struct BinaryConverter {
    schema: Schema,
    delegate: Option<Box<dyn Converter>>,
}

impl Converter for BinaryConverter {
    fn encode(&mut self, topic: &Str, data: &Data) -> Result<Option<Bytes>, ConvertError> {
        let fits = (data.schema.as_ref()).is_none_or(|schema| schema.kind == Type::Bytes);
        match (&data.value, &mut self.delegate) {
            (Value::Null, _) if fits => Ok(None),
            (Value::Bytes(bytes), _) if fits => Ok(Some(bytes.clone())),
            (_, Some(delegate)) => delegate.encode(topic, data),
            (_, None) => Err(Error::bad_record(format_args!(
                "BinaryDataConverter takes only bytes; name a converter for other data in its setting {DELEGATE}"
            ))
            .into()),
        }
    }

    fn decode(
        &mut self,
        _: &Str,
        bytes: Option<&Bytes>,
        _: &[RawHeader],
    ) -> Result<Data, ConvertError> {
        Ok(Data::new(&self.schema, bytes.cloned()))
    }

    fn prepare(&mut self) -> Preparation<'_> {
        match &mut self.delegate {
            Some(delegate) => delegate.prepare(),
            None => Box::pin(std::future::ready(Ok(()))),
        }
    }
}
