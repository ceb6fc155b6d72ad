//! Decodes the records that have a schema, if a registry is named. What cannot be decoded keeps its bytes, and is counted.

use admin::formats::{Coding, Piece};
use admin::output::{counted, printable};
use admin::schemas::{Decoder, Framed, failure};
use anyhow::Result;
use bytes::Bytes;
use client::ConsumerRecord;
use registry::Registry;
use serde::Serialize;
use serde_json::value::RawValue;

pub(super) struct Schemas {
    decoder: Decoder,
    /// Number of keys and values that were not decoded, and the first reason.
    failed: Option<(u64, String)>,
}

/// The parts of a record that were decoded. They stay text, so that numbers keep their digits.
#[derive(Serialize)]
pub(super) struct Fields {
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<Box<RawValue>>,
}

impl Schemas {
    pub(super) fn new(registry: Registry) -> Schemas {
        Schemas {
            decoder: Decoder::new(registry),
            failed: None,
        }
    }

    /// Fetches the schemas of a record. It fails if the registry does not answer, so that no group commits a record that
    /// was printed as bytes for that reason.
    pub(super) async fn fetch(&mut self, record: &ConsumerRecord) -> Result<()> {
        for framed in parts(record).into_iter().flatten() {
            if let Err(error) = self.decoder.fetch(framed.id).await {
                return Err(failure(&format!("fetching schema {}", framed.id), &error).into());
            }
        }
        Ok(())
    }

    pub(super) fn decode(&mut self, record: &ConsumerRecord) -> Option<Fields> {
        let [key, value] = parts(record).map(|framed| {
            let json = self.decoder.json(framed?);
            let json =
                json.and_then(|it| RawValue::from_string(it).map_err(|error| error.to_string()));
            json.map_err(|why| {
                let first = || {
                    (
                        0,
                        format!("offset {} of {}: {why}", record.offset, record.at),
                    )
                };
                self.failed.get_or_insert_with(first).0 += 1;
            })
            .ok()
        });
        (key.is_some() || value.is_some()).then_some(Fields { key, value })
    }

    pub(super) fn warning(&self) -> Option<String> {
        let (count, first) = self.failed.as_ref()?;
        Some(format!(
            "{} with a schema id could not be decoded; the first is at {}",
            counted(*count, "field"),
            printable(first)
        ))
    }
}

impl Fields {
    /// The record with JSON in the place of its decoded parts.
    pub(super) fn apply(&self, record: &ConsumerRecord) -> ConsumerRecord {
        let text = |json: &RawValue| Bytes::copy_from_slice(json.get().as_bytes());
        let mut record = record.clone();
        record.key = self.key.as_deref().map(text).or(record.key);
        record.value = self.value.as_deref().map(text).or(record.value);
        record
    }
}

/// Whether a format is meant to keep the stored bytes: it has their size, or encodes them.
pub(super) fn keeps_bytes(pieces: &[Piece]) -> bool {
    pieces.iter().any(|piece| match piece {
        Piece::Key(coding) | Piece::Value(coding) => matches!(coding, Coding::Hex | Coding::Base64),
        other => matches!(other, Piece::KeySize(_) | Piece::ValueSize(_)),
    })
}

pub(super) fn seems_to_have_schema(record: &ConsumerRecord) -> bool {
    let [_, value] = parts(record);
    !record.at.topic.starts_with("__") && value.is_some_and(|it| it.is_plausible())
}

fn parts(record: &ConsumerRecord) -> [Option<Framed<'_>>; 2] {
    let headers = record
        .headers
        .iter()
        .map(|it| (&it.key[..], it.value.as_deref()));
    Framed::parts(record.key.as_deref(), record.value.as_deref(), headers)
}
