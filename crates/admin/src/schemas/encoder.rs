//! Turns keys and values from JSON into the bytes that Confluent's serializers write.

use bytes::Bytes;
use client::ProducerRecord;
use records::Header;
use registry::schema::wire::{self, KEY_HEADER, VALUE_HEADER};
use registry::{Registry, Schema, SchemaId, Version};
use serde::de::IgnoredAny;

use super::{Doing as _, subjects};
use crate::exit::Failure;

/// A part of a record that can have a schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    Key,
    Value,
}

impl Part {
    pub fn name(self) -> &'static str {
        match self {
            Part::Key => "key",
            Part::Value => "value",
        }
    }
}

/// A schema to write with.
pub struct Encoding {
    pub id: SchemaId,
    pub schema: Schema,
    /// Of a Protobuf schema. The default is its first.
    message: Option<String>,
}

/// Why a text does not fit a schema.
#[derive(Debug)]
pub struct Mismatch {
    /// The number of line ends before the mistake.
    pub line_ends: usize,
    pub why: String,
}

impl Encoding {
    pub async fn of_subject(
        registry: &Registry,
        subject: &str,
        version: Version,
        message: Option<String>,
    ) -> Result<Encoding, Failure> {
        let found = subjects::version(registry, subject, version, false).await?;
        let schema = registry.parse(&found.definition).await;
        Ok(Encoding {
            id: SchemaId::Id(found.id),
            schema: schema.doing(&format!("reading the schema of {subject}"))?,
            message,
        })
    }

    pub async fn of_id(
        registry: &Registry,
        id: SchemaId,
        message: Option<String>,
    ) -> Result<Encoding, Failure> {
        let schema = registry.schema(id).await;
        Ok(Encoding {
            id,
            schema: schema.doing(&format!("fetching schema {id}"))?,
            message,
        })
    }

    /// Replaces the JSON in a part of `record` with its encoding. An id stands before the data, and a GUID in a header.
    ///
    /// A null stays a null, so that it deletes its key in a compacted topic.
    pub fn apply(&self, part: Part, record: &mut ProducerRecord) -> Result<(), Mismatch> {
        let (data, header) = match part {
            Part::Key => (&mut record.key, KEY_HEADER),
            Part::Value => (&mut record.value, VALUE_HEADER),
        };
        let Some(data) = data else {
            return Ok(());
        };
        let payload = self.payload(data)?;
        // Readers believe the header, which a copy of a record may still have from its original.
        record.headers.retain(|it| it.key != header);
        *data = Bytes::from(match self.id {
            SchemaId::Id(id) => wire::frame(id, &payload),
            SchemaId::Guid(guid) => {
                let (name, data) = wire::frame_in_header(guid, self.schema.format(), &payload)
                    .expect("the schema has written this payload");
                record.headers.push(Header::new(header, Some(name.into())));
                data
            }
        });
        Ok(())
    }

    fn payload(&self, json: &[u8]) -> Result<Vec<u8>, Mismatch> {
        let json = std::str::from_utf8(json).map_err(|_| Mismatch {
            line_ends: 0,
            why: "it is not UTF-8".to_owned(),
        })?;
        let payload = self.schema.from_json(json, self.message.as_deref());
        payload.map_err(|error| match serde_json::from_str::<IgnoredAny>(json) {
            Ok(_) => Mismatch {
                line_ends: error.line_in(json),
                why: error.to_string(),
            },
            Err(syntax) => {
                // Its position counts from the start of the value, and not of the input.
                let text = syntax.to_string();
                let why = text.split(" at line ").next().unwrap_or_default();
                Mismatch {
                    line_ends: syntax.line().saturating_sub(1),
                    why: format!("it is not JSON: {why}"),
                }
            }
        })
    }
}
