//! Turns the keys and values that have a schema into JSON.
//!
//! Nothing marks such data for certain: a big-endian number also starts with a zero byte. So data whose id the registry
//! does not know are no error of the reader, and keep their bytes.

use std::collections::BTreeMap;

use registry::schema::protobuf_messages::decode_dynamic;
use registry::schema::protobuf_messages::reflect::ReflectMessage as _;
use registry::schema::wire::{self, KEY_HEADER, VALUE_HEADER};
use registry::{Error, Format, Registry, SchemaId};

/// Random bytes can name any number of ids.
const UNUSABLE_MAX: usize = 10_000;

/// A key or a value that names a schema.
#[derive(Clone, Copy)]
pub struct Framed<'a> {
    pub id: SchemaId,
    header: Option<&'a [u8]>,
    data: &'a [u8],
}

impl<'a> Framed<'a> {
    /// The key and the value of a record, as far as they name a schema.
    pub fn parts(
        key: Option<&'a [u8]>,
        value: Option<&'a [u8]>,
        headers: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>,
    ) -> [Option<Framed<'a>>; 2] {
        let (mut of_key, mut of_value) = (None, None);
        for (name, header) in headers {
            if name == KEY_HEADER.as_bytes() {
                of_key = header;
            } else if name == VALUE_HEADER.as_bytes() {
                of_value = header;
            }
        }
        [(of_key, key), (of_value, value)].map(|(header, data)| {
            let data = data?;
            let id = wire::id(header, data).filter(|id| !matches!(id, SchemaId::Id(..=0)))?;
            Some(Framed { id, header, data })
        })
    }

    /// A guess without a registry. A high id is more likely a part of a big-endian number.
    pub fn is_plausible(&self) -> bool {
        match self.id {
            SchemaId::Id(id) => id < 1_000_000,
            SchemaId::Guid(_) => self.header.is_some(),
        }
    }
}

/// Decodes with the schemas that it has fetched.
pub struct Decoder {
    registry: Registry,
    /// Why a schema is unknown, forbidden or invalid.
    unusable: BTreeMap<SchemaId, String>,
}

impl Decoder {
    pub fn new(registry: Registry) -> Decoder {
        Decoder {
            registry,
            unusable: BTreeMap::new(),
        }
    }

    /// Fetches a schema, unless it has asked for it before.
    ///
    /// # Errors
    /// The registry does not answer, or refuses the login. That concerns every schema.
    pub async fn fetch(&mut self, id: SchemaId) -> Result<(), Error> {
        if self.unusable.contains_key(&id) {
            return Ok(());
        }
        let Err(error) = self.registry.schema(id).await else {
            return Ok(());
        };
        let is_of_schema = matches!(
            error,
            Error::Invalid(_) | Error::Refused { status: 403, .. }
        );
        if !is_of_schema && !error.is_not_found() {
            return Err(error);
        }
        if self.unusable.len() == UNUSABLE_MAX {
            self.unusable.pop_last();
        }
        self.unusable.insert(id, error.to_string());
        Ok(())
    }

    /// The number of schemas that it has asked for in vain.
    pub fn misses(&self) -> usize {
        self.unusable.len()
    }

    /// The format of a schema that it has fetched.
    pub fn format(&self, id: SchemaId) -> Option<Format> {
        Some(self.registry.cached(id)?.format())
    }

    /// The full name of the Protobuf message that the data are.
    pub fn message(&self, Framed { id, header, data }: Framed<'_>) -> Option<String> {
        let (_, payload) = wire::split(header, data).ok()?;
        let message = decode_dynamic(&self.registry.cached(id)?, &payload).ok()?;
        Some(message.descriptor().full_name().to_owned())
    }

    /// One line of JSON, or why there is none.
    pub fn json(&self, framed: Framed<'_>) -> Result<String, String> {
        let Framed { id, header, data } = framed;
        let Some(schema) = self.registry.cached(id) else {
            let why = self.unusable.get(&id).cloned();
            return Err(why.unwrap_or_else(|| format!("schema {id} could not be fetched")));
        };
        let json = wire::split(header, data).and_then(|(_, payload)| schema.to_json(&payload));
        json.map_err(|error| format!("the data do not match schema {id}: {error}"))
    }
}
