//! `--schema` and `--key-schema`: reads keys and values as JSON, and encodes them.

use std::cell::RefCell;
use std::io::BufRead;
use std::sync::mpsc;

use admin::connect::Connect;
use admin::exit::{Exit, Failure};
use admin::formats::read::Reader;
use admin::input::ReadRecord;
use admin::schemas::options::RegistryOptions;
use admin::schemas::{Encoding, Mismatch, Part};
use anyhow::Result;
use bytes::Bytes;
use clap::Args;
use client::ProducerRecord;
use registry::Version;

use super::values::Values;

#[derive(Debug, Args)]
pub(super) struct SchemaOptions {
    /// Read each value as JSON, and encode it with a schema of this subject. Values can span lines, or be the items of an array.
    #[arg(long, value_name = "SUBJECT")]
    schema: Option<String>,
    /// The version of that schema [default: latest].
    #[arg(long, value_name = "VERSION", requires = "schema")]
    schema_version: Option<Version>,
    /// The message of a Protobuf schema [default: its first].
    #[arg(long, value_name = "NAME", requires = "schema")]
    schema_message: Option<String>,
    /// Read each key as JSON, and encode it with the latest schema of this subject.
    #[arg(long, value_name = "SUBJECT")]
    key_schema: Option<String>,
    #[command(flatten)]
    registry: RegistryOptions,
}

/// Leaves a key or a value as it is if no schema is named for it.
#[derive(Default)]
pub(super) struct Encoder {
    key: Option<Encoding>,
    value: Option<Encoding>,
    /// The first line of each record that was read, or 0 if the format has no lines.
    lines: Option<mpsc::Receiver<u64>>,
}

impl Encoder {
    pub(super) async fn fetch(options: &SchemaOptions, connect: &Connect) -> Result<Encoder> {
        let mut encoder = Encoder::default();
        if options.schema.is_none() && options.key_schema.is_none() {
            return match options.registry.schemas.is_some() || options.registry.schemas_ca.is_some()
            {
                true => Err(Failure::usage(
                    "--schemas needs --schema SUBJECT or --key-schema SUBJECT",
                )
                .into()),
                false => Ok(encoder),
            };
        }
        let registry = options
            .registry
            .required(&connect.target, connect.timeout)?;
        if let Some(subject) = &options.key_schema {
            encoder.key =
                Some(Encoding::of_subject(&registry, subject, Version::Latest, None).await?);
        }
        if let Some(subject) = &options.schema {
            let version = options.schema_version.unwrap_or(Version::Latest);
            let message = options.schema_message.clone();
            encoder.value = Some(Encoding::of_subject(&registry, subject, version, message).await?);
        }
        Ok(encoder)
    }

    /// Returns what reads the records. With the default format, a schema's values end where their JSON does.
    pub(super) fn reader(
        &mut self,
        format: Reader,
        has_tombstones: bool,
    ) -> impl ReadRecord + Send + use<> {
        let is_default = Reader::new(super::FORMAT).is_ok_and(|it| it == format);
        let schema = self
            .value
            .as_ref()
            .map(|it| &it.schema)
            .filter(|_| is_default);
        let values = schema.map(|it| RefCell::new(Values::new(!it.takes_arrays(), has_tombstones)));
        let sender = (self.key.is_some() || self.value.is_some()).then(|| {
            let (sender, receiver) = mpsc::channel();
            self.lines = Some(receiver);
            sender
        });
        move |mut input: &mut dyn BufRead, lines: &mut u64| {
            let record = match &values {
                None => format.next(&mut input, lines)?,
                Some(values) => values.borrow_mut().next(input)?.map(|(value, line)| {
                    *lines = line;
                    ProducerRecord {
                        value: Some(value.into()),
                        ..ProducerRecord::default()
                    }
                }),
            };
            // Without a receiver the command has ended.
            _ = sender.as_ref().map(|it| it.send(*lines));
            Ok(record)
        }
    }

    /// The line of the next record. It is called once for each record of [`Self::reader`].
    pub(super) fn next_line(&self) -> Option<u64> {
        self.lines.as_ref()?.try_recv().ok().filter(|it| *it > 0)
    }

    /// Whether the record is a blank line between lines of JSON.
    pub(super) fn skips(&self, record: &ProducerRecord) -> bool {
        let is_blank = |it: &Bytes| it.trim_ascii().is_empty();
        self.value.is_some() && record.key.is_none() && record.value.as_ref().is_some_and(is_blank)
    }

    pub(super) fn encode(
        &self,
        mut record: ProducerRecord,
        line: Option<u64>,
    ) -> Result<ProducerRecord, Failure> {
        for (part, encoding) in [(Part::Key, &self.key), (Part::Value, &self.value)] {
            let Some(encoding) = encoding else {
                continue;
            };
            let applied = encoding.apply(part, &mut record);
            applied.map_err(|Mismatch { line_ends, why }| {
                let (id, part) = (encoding.id, part.name());
                let what = match (line, line_ends as u64) {
                    (None, _) => format!("the {part} of the next record"),
                    (Some(line), 0) => format!("line {line}: the {part}"),
                    (Some(line), offset) => format!(
                        "line {}: the {part} that starts in line {line}",
                        line + offset
                    ),
                };
                Failure::new(
                    Exit::Failed,
                    format!("{what} does not match schema {id}: {why}"),
                )
                .next(format!("`ottla schema show --id {id}` prints the schema"))
            })?;
        }
        Ok(record)
    }
}
