//! Keys and values in the format of Confluent's serializers: a schema id, and then the payload.
//!
//! A serde writes with one version of a subject. It reads records of any schema that the registry
//! has, after [`Serde::prepare`] has fetched that schema.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::io;
use std::marker::PhantomData;
use std::sync::Arc;

use bytes::Bytes;
use client::Header;
use client::typed::{Part, Preparation, Serde};
use env::Mutex;
use schema::prost::Message;
use schema::wire::{self, SchemaId};
use schema::{DataError, Format, Guid, Schema};

use crate::{Error, Registered, Registry, Version};

/// Records that are not framed can look like any number of ids.
const FAILURES_MAX: usize = 1024;

impl Registry {
    /// A serde for the latest version of an Avro subject. That version is also the reader's schema,
    /// so `T` must have its shape. See [`SchemaSerde::new`] to keep to one version.
    pub async fn avro<T>(&self, subject: &str) -> Result<SchemaSerde<T>, Error> {
        SchemaSerde::new(self, &self.latest(subject, Format::Avro).await?).await
    }

    /// A serde for the latest version of a JSON Schema subject. It validates what it writes.
    pub async fn json<T>(&self, subject: &str) -> Result<SchemaSerde<T>, Error> {
        SchemaSerde::new(self, &self.latest(subject, Format::Json).await?).await
    }

    /// A serde for the first message in the latest version of a Protobuf subject.
    pub async fn protobuf<M>(&self, subject: &str) -> Result<ProtobufSerde<M>, Error> {
        ProtobufSerde::new(self, &self.latest(subject, Format::Protobuf).await?).await
    }

    async fn latest(&self, subject: &str, format: Format) -> Result<Registered, Error> {
        let latest = self.version(subject, Version::Latest, false).await?;
        check_format(&latest, &[format])?;
        Ok(latest)
    }
}

/// Converts a type of the crate `serde` to Avro, or to JSON with a JSON Schema.
#[derive(Debug)]
pub struct SchemaSerde<T> {
    framing: Framing,
    item: PhantomData<fn() -> T>,
}

impl<T> SchemaSerde<T> {
    /// A serde for one version, such as the result of [`Registry::look_up`].
    pub async fn new(registry: &Registry, version: &Registered) -> Result<Self, Error> {
        check_format(version, &[Format::Avro, Format::Json])?;
        Ok(SchemaSerde {
            framing: Framing::new(registry, version).await?,
            item: PhantomData,
        })
    }

    /// Writes the schema's GUID in a header, instead of its id before the payload.
    ///
    /// # Errors
    /// The registry has no GUIDs.
    pub fn with_guid_header(mut self) -> Result<Self, Error> {
        self.framing.use_header()?;
        Ok(self)
    }
}

#[cfg(feature = "serde-writer")]
impl<T: serde::Serialize + serde::de::DeserializeOwned> Serde for SchemaSerde<T> {
    type Item = T;
    type Error = Error;

    fn serialize(&self, item: &T) -> Result<Bytes, Error> {
        let payload = self.framing.schema.serialize(item).map_err(invalid)?;
        Ok(wire::frame(self.framing.id, &payload).into())
    }

    fn deserialize(&self, bytes: &Bytes) -> Result<T, Error> {
        self.deserialize_with(bytes, Part::Value, &[])
    }

    fn serialize_with(&self, item: &T, part: Part, out: &mut Vec<Header>) -> Result<Bytes, Error> {
        let payload = self.framing.schema.serialize(item).map_err(invalid)?;
        self.framing.frame(&payload, part, out)
    }

    fn deserialize_with(&self, bytes: &Bytes, part: Part, headers: &[Header]) -> Result<T, Error> {
        let (writer, payload) = self.framing.split(bytes, part, headers)?;
        let item = self.framing.schema.deserialize(&writer, &payload);
        item.map_err(invalid)
    }

    fn prepare(&self, bytes: &Bytes, part: Part, headers: &[Header]) -> Option<Preparation> {
        self.framing.prepare(bytes, part, headers)
    }
}

impl<T> Clone for SchemaSerde<T> {
    fn clone(&self) -> Self {
        SchemaSerde {
            framing: self.framing.clone(),
            item: PhantomData,
        }
    }
}

/// Converts a message of the crate `prost` to Protobuf.
#[derive(Debug)]
pub struct ProtobufSerde<M> {
    framing: Framing,
    message: Option<String>,
    item: PhantomData<fn() -> M>,
}

impl<M> ProtobufSerde<M> {
    /// A serde for the first message of one version, such as the result of [`Registry::look_up`].
    pub async fn new(registry: &Registry, version: &Registered) -> Result<Self, Error> {
        check_format(version, &[Format::Protobuf])?;
        let framing = Framing::new(registry, version).await?;
        Ok(ProtobufSerde {
            message: framing.schema.name(),
            framing,
            item: PhantomData,
        })
    }

    /// Chooses another message of the schema, by its full or its short name.
    #[must_use]
    pub fn message(mut self, name: impl Into<String>) -> Self {
        self.message = Some(name.into());
        self
    }

    /// Writes the schema's GUID in a header, instead of its id before the payload.
    ///
    /// # Errors
    /// The registry has no GUIDs.
    pub fn with_guid_header(mut self) -> Result<Self, Error> {
        self.framing.use_header()?;
        Ok(self)
    }
}

impl<M: Message> ProtobufSerde<M> {
    fn payload(&self, item: &M) -> Result<Vec<u8>, Error> {
        let (schema, message) = (&self.framing.schema, self.message.as_deref());
        schema.encode_message(message, item).map_err(invalid)
    }
}

impl<M: Message + Default> Serde for ProtobufSerde<M> {
    type Item = M;
    type Error = Error;

    fn serialize(&self, item: &M) -> Result<Bytes, Error> {
        Ok(wire::frame(self.framing.id, &self.payload(item)?).into())
    }

    fn deserialize(&self, bytes: &Bytes) -> Result<M, Error> {
        self.deserialize_with(bytes, Part::Value, &[])
    }

    fn serialize_with(&self, item: &M, part: Part, out: &mut Vec<Header>) -> Result<Bytes, Error> {
        self.framing.frame(&self.payload(item)?, part, out)
    }

    fn deserialize_with(&self, bytes: &Bytes, part: Part, headers: &[Header]) -> Result<M, Error> {
        let (writer, payload) = self.framing.split(bytes, part, headers)?;
        let item = writer.decode_message(self.message.as_deref(), &payload);
        item.map_err(invalid)
    }

    fn prepare(&self, bytes: &Bytes, part: Part, headers: &[Header]) -> Option<Preparation> {
        self.framing.prepare(bytes, part, headers)
    }
}

impl<M> Clone for ProtobufSerde<M> {
    fn clone(&self) -> Self {
        ProtobufSerde {
            framing: self.framing.clone(),
            message: self.message.clone(),
            item: PhantomData,
        }
    }
}

/// Adds and removes schema ids, for all formats.
#[derive(Clone, Debug)]
struct Framing {
    registry: Registry,
    schema: Schema,
    id: i32,
    guid: Option<Guid>,
    uses_header: bool,
    /// Why schemas could not be fetched, for the error of the record that names one.
    failures: Arc<Mutex<BTreeMap<SchemaId, Error>>>,
}

impl Framing {
    async fn new(registry: &Registry, version: &Registered) -> Result<Framing, Error> {
        let schema = registry.parse(&version.definition).await?;
        registry.remember(SchemaId::Id(version.id), &schema);
        if let Some(guid) = version.guid {
            registry.remember(SchemaId::Guid(guid), &schema);
        }
        Ok(Framing {
            registry: registry.clone(),
            schema,
            id: version.id,
            guid: version.guid,
            uses_header: false,
            failures: Arc::default(),
        })
    }

    fn use_header(&mut self) -> Result<(), Error> {
        self.uses_header = self.guid.is_some();
        let why = "this registry has no GUIDs, so the schema id cannot go in a header";
        (self.uses_header.then_some(())).ok_or_else(|| Error::Invalid(why.to_owned()))
    }

    fn frame(&self, payload: &[u8], part: Part, headers: &mut Vec<Header>) -> Result<Bytes, Error> {
        // A stream passes on the headers of its input, and readers prefer a header to the id.
        headers.retain(|header| header.key != header_name(part));
        let Some(guid) = self.guid.filter(|_| self.uses_header) else {
            return Ok(wire::frame(self.id, payload).into());
        };
        let framed = wire::frame_in_header(guid, self.schema.format(), payload);
        let (header, data) = framed.map_err(invalid)?;
        headers.push(Header::new(header_name(part), Some(header.into())));
        Ok(data.into())
    }

    /// Returns the writer's schema and the payload.
    fn split<'a>(
        &self,
        bytes: &'a [u8],
        part: Part,
        headers: &[Header],
    ) -> Result<(Schema, Cow<'a, [u8]>), Error> {
        let (id, payload) = wire::split(header(part, headers), bytes).map_err(invalid)?;
        let writer = self.registry.cached(id).ok_or_else(|| {
            self.failures.lock().get(&id).cloned().unwrap_or_else(|| {
                Error::Invalid(format!(
                    "the schema {id} is not fetched yet; call `TypedTopic::prepare` with the \
                     records before you read them"
                ))
            })
        })?;
        Ok((writer, payload))
    }

    fn prepare(&self, bytes: &[u8], part: Part, headers: &[Header]) -> Option<Preparation> {
        let id = wire::id(header(part, headers), bytes)?;
        if self.registry.cached(id).is_some() {
            return None;
        }
        let framing = self.clone();
        Some(Box::pin(async move {
            let Err(error) = framing.registry.schema(id).await else {
                return Ok(());
            };
            let mut failures = framing.failures.lock();
            if failures.len() >= FAILURES_MAX {
                failures.pop_last();
            }
            failures.insert(id, error.clone());
            // Only a missing schema is the record's fault. A stream may skip such a record, but it
            // must not skip records because its password is wrong.
            Err(match error.is_not_found() {
                true => client::Error::Invalid(error.to_string()),
                false => client::Error::Io {
                    what: format!("fetching the schema {id}"),
                    kind: io::ErrorKind::Other,
                    message: error.to_string(),
                    sent: false,
                },
            })
        }))
    }
}

fn header_name(part: Part) -> &'static str {
    match part {
        Part::Key => wire::KEY_HEADER,
        Part::Value => wire::VALUE_HEADER,
    }
}

fn header(part: Part, headers: &[Header]) -> Option<&[u8]> {
    let last = headers.iter().rfind(|it| it.key == header_name(part));
    last?.value.as_deref()
}

fn check_format(version: &Registered, wanted: &[Format]) -> Result<(), Error> {
    let (subject, format) = (&version.subject, version.definition.format);
    match wanted.contains(&format) {
        true => Ok(()),
        false => Err(Error::Invalid(format!(
            "the subject {subject} has a schema of the type {format}; use the serde for that type"
        ))),
    }
}

fn invalid(error: DataError) -> Error {
    Error::Invalid(error.to_string())
}
