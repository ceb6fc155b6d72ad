//! What the converters share: their caches, and their calls to the registry.

use std::borrow::Cow;
use std::collections::BTreeMap;

use connect_data::{
    Bytes, ConvertError, Converter, Data, Error, ErrorKind, Part, Plugin, Preparation, RawHeader,
    Result, Schema, SchemaCache, Settings, Str, Value,
};
use registry_http::registry::schema::wire;
use registry_http::registry::{self, Definition, Format, Registry, SchemaId};

use crate::encode;
use crate::settings::{self, Options, Strategy};

/// One format of the registry.
pub(crate) trait Codec: Send + 'static {
    const FORMAT: Format;
    /// What it derives from a writer's schema.
    type Reader: Send;

    /// Adds its own settings.
    fn define(shared: connect_data::Definition) -> connect_data::Definition;

    fn new(settings: &Settings, options: Options) -> Self;

    fn map(&self, schema: &Schema) -> Result<Mapped>;

    /// Appends the payload for the schema that [`Codec::map`] gives.
    fn write(&self, out: &mut Vec<u8>, schema: &Schema, value: &Value) -> Result<()>;

    fn reader(&self, schema: &registry::Schema) -> Result<Self::Reader>;

    fn read(&self, reader: &mut Self::Reader, payload: &Bytes) -> Result<Data>;
}

/// A schema of Connect in a format of the registry.
pub(crate) struct Mapped {
    pub(crate) text: String,
    /// The full name, if the schema is a struct.
    pub(crate) record_name: Option<String>,
}

pub(crate) fn plugin<C: Codec>(class: &'static str) -> Plugin<dyn Converter, Part> {
    let definition = C::define(settings::definition());
    Plugin::<dyn Converter, Part>::new(class, definition, |settings, part| {
        let options = Options::new(settings, part)?;
        Ok(Box::new(RegistryConverter {
            codec: C::new(settings, options),
            registry: settings::registry(settings)?,
            options,
            written: SchemaCache::default(),
            read: BTreeMap::new(),
            missing: None,
        }))
    })
}

struct RegistryConverter<C: Codec> {
    codec: C,
    registry: Registry,
    options: Options,
    written: SchemaCache<Written>,
    /// An error says why Connect cannot represent that schema.
    read: BTreeMap<SchemaId, Result<C::Reader>>,
    missing: Option<Missing>,
}

struct Written {
    mapped: Mapped,
    ids_by_topic: BTreeMap<Str, i32>,
}

/// What the last call lacked.
enum Missing {
    Id { topic: Str, schema: Schema },
    Schema(SchemaId),
}

impl<C: Codec> RegistryConverter<C> {
    fn written(&mut self, schema: &Schema) -> Result<&mut Written> {
        self.written.entry(schema, || {
            Ok(Written {
                mapped: self.codec.map(schema)?,
                ids_by_topic: BTreeMap::new(),
            })
        })
    }

    async fn fetch_id(&mut self, topic: Str, schema: Schema) -> Result<()> {
        let Options {
            is_key,
            strategy,
            registers,
            ..
        } = self.options;
        let mapped = &self.written(&schema)?.mapped;
        let subject = match (strategy, &mapped.record_name) {
            (Strategy::Topic, _) => format!("{topic}-{}", if is_key { "key" } else { "value" }),
            (Strategy::Record, Some(name)) => name.clone(),
            (Strategy::TopicAndRecord, Some(name)) => format!("{topic}-{name}"),
            (_, None) => {
                return Err(Error::bad_record(
                    "this strategy for the names of subjects needs a struct",
                ));
            }
        };
        let definition = Definition::new(C::FORMAT, mapped.text.clone());
        let id = match registers {
            true => self.registry.register(&subject, &definition).await,
            false => self
                .registry
                .look_up(&subject, &definition)
                .await
                .map(|it| it.id),
        };
        let id = id.map_err(|error| {
            let verb = if registers { "register" } else { "find" };
            failure(&error, ErrorKind::Fatal).context(format_args!(
                "cannot {verb} the schema in the subject {subject}"
            ))
        })?;
        self.written(&schema)?.ids_by_topic.insert(topic, id);
        Ok(())
    }

    async fn fetch_schema(&mut self, id: SchemaId) -> Result<()> {
        let schema = self.registry.schema(id).await.map_err(|error| {
            let kind = if error.is_not_found() {
                ErrorKind::BadRecord
            } else {
                ErrorKind::Fatal
            };
            failure(&error, kind).context(format_args!("cannot fetch the schema {id}"))
        })?;
        let reader = match schema.format() {
            format if format == C::FORMAT => self.codec.reader(&schema),
            other => Err(Error::bad_record(format_args!(
                "its format is {other}, not {}; {} reads it",
                names(C::FORMAT).0,
                names(other).1
            ))),
        };
        self.read.insert(
            id,
            reader.map_err(|why| why.context(format_args!("cannot use the schema {id}"))),
        );
        Ok(())
    }
}

impl<C: Codec> Converter for RegistryConverter<C> {
    fn encode(&mut self, topic: &Str, data: &Data) -> Result<Option<Bytes>, ConvertError> {
        let keeps_nulls = self.options.keeps_nulls;
        let schema = match &data.schema {
            None if data.value.is_null() => return Ok(None),
            None => {
                return Err(Error::bad_record(format_args!(
                    "{} needs a schema, but this record has none; use JsonConverter",
                    names(C::FORMAT).1
                ))
                .into());
            }
            Some(schema) => schema,
        };
        let value = encode::or_default(schema, &data.value, keeps_nulls);
        if value.is_null() && schema.optional {
            return Ok(None);
        }
        let Some(&id) = self.written(schema)?.ids_by_topic.get(topic) else {
            self.missing = Some(Missing::Id {
                topic: topic.detached(),
                schema: schema.clone(),
            });
            return Err(ConvertError::NotReady);
        };
        let mut out = wire::frame(id, &[]);
        out.reserve(128);
        self.codec.write(&mut out, schema, value)?;
        Ok(Some(out.into()))
    }

    fn decode(
        &mut self,
        _: &Str,
        bytes: Option<&Bytes>,
        headers: &[RawHeader],
    ) -> Result<Data, ConvertError> {
        let Some(bytes) = bytes else {
            return Ok(Data::default());
        };
        let name = if self.options.is_key {
            wire::KEY_HEADER
        } else {
            wire::VALUE_HEADER
        };
        let header = headers
            .iter()
            .rfind(|it| it.key == name)
            .and_then(|it| it.value.as_deref());
        let (id, payload) = wire::split(header, bytes).map_err(|error| match bytes.first() {
            Some(b'{' | b'[' | b'"') => Error::bad_record(
                "the record has no schema id; this looks like JSON, which JsonConverter reads",
            ),
            _ => Error::bad_record(error),
        })?;
        let Some(reader) = self.read.get_mut(&id) else {
            self.missing = Some(Missing::Schema(id));
            return Err(ConvertError::NotReady);
        };
        let reader = reader.as_mut().map_err(|it| it.clone())?;
        let payload = match payload {
            Cow::Borrowed(part) => bytes.slice_ref(part),
            Cow::Owned(joined) => joined.into(),
        };
        let format = names(C::FORMAT).0;
        Ok((self.codec.read(reader, &payload))
            .map_err(|why| why.context(format_args!("invalid {format} for the schema {id}")))?)
    }

    fn prepare(&mut self) -> Preparation<'_> {
        Box::pin(async move {
            match self.missing.take() {
                Some(Missing::Id { topic, schema }) => self.fetch_id(topic, schema).await,
                Some(Missing::Schema(id)) => self.fetch_schema(id).await,
                None => Ok(()),
            }
        })
    }
}

/// The name of the data, and that of their converter.
fn names(format: Format) -> (&'static str, &'static str) {
    match format {
        Format::Avro => ("Avro", "AvroConverter"),
        Format::Protobuf => ("Protobuf", "ProtobufConverter"),
        Format::Json => ("JSON", "JsonSchemaConverter"),
    }
}

/// A registry that is down never makes a record a dead letter.
fn failure(error: &registry::Error, otherwise: ErrorKind) -> Error {
    Error::new(
        if error.is_retriable() {
            ErrorKind::Retriable
        } else {
            otherwise
        },
        error,
    )
}
