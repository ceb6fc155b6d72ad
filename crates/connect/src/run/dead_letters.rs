//! Decides what becomes of a bad record, and builds its dead letter.

use std::collections::BTreeMap;

use client::admin::NewTopic;
use client::{ProducerRecord, TimestampMs};
use connect_data::RawHeader;
use env::Env;

use crate::pipeline::Failure;
use crate::plain::Plain;
use crate::plan::secrets::Redactor;
use crate::store::{Skipped, TaskId};
use crate::worker::Shared;
use crate::{Bytes, ConsumerRecord, Context, Error, ErrorKind, Record, Result, Settings, Str};

const MESSAGE_BYTES_MAX: usize = 2048;
const LOGGED_BYTES_MAX: usize = 200;
/// More than the headers that explain a dead letter, and the framing of a record in its batch.
const OVERHEAD_BYTES: usize = 4096;

pub(crate) struct DeadLetters {
    connector: String,
    task: usize,
    is_tolerant: bool,
    /// `None` if bad records fail the task, or are dropped.
    pub topic: Option<NewTopic>,
    has_headers: bool,
    logs: bool,
    logs_content: bool,
    redactor: Redactor,
    /// By topic, what [`DeadLetters::note_skipped`] has not stored yet.
    skipped: BTreeMap<String, Skipped>,
}

/// A record as it came from a source or a topic.
pub(crate) struct Original {
    topic: Str,
    /// The partition and the offset of a sink's record.
    place: Option<(i32, i64)>,
    timestamp: Option<TimestampMs>,
    key: Option<Bytes>,
    value: Option<Bytes>,
    headers: Vec<RawHeader>,
}

impl DeadLetters {
    pub fn new<E: Env>(context: &Context<E>, redactor: &Redactor) -> DeadLetters {
        let settings = context.settings();
        let is_tolerant = settings.string("errors.tolerance") == "all";
        let replicas = settings.optional_int("errors.deadletterqueue.topic.replication.factor");
        let topic = NewTopic {
            replication_factor: replicas.filter(|it| *it >= 0).map(|it| it as i16),
            ..NewTopic::new(topic_name(settings))
        };
        DeadLetters {
            connector: context.name().to_owned(),
            task: context.task(),
            is_tolerant,
            topic: (is_tolerant && !topic.name.is_empty()).then_some(topic),
            has_headers: settings.boolean("errors.deadletterqueue.context.headers.enable"),
            logs: settings.boolean("errors.log.enable"),
            logs_content: settings.boolean("errors.log.include.messages"),
            redactor: redactor.clone(),
            skipped: BTreeMap::new(),
        }
    }

    pub fn is_tolerant(&self) -> bool {
        self.is_tolerant
    }

    /// The dead letter for a failure, or `None` if the record is only dropped. A dead letter has at most
    /// `bytes_max`, and loses its content if that is too large.
    ///
    /// # Errors
    /// The failure is not the record's fault, or bad records are not tolerated.
    pub fn handle(
        &mut self,
        original: Original,
        failure: Failure,
        bytes_max: usize,
    ) -> Result<Option<ProducerRecord>> {
        let what = match original.place {
            Some((partition, offset)) => format!(
                "the record at offset {offset} of topic {}, partition {partition}",
                original.topic
            ),
            None => format!("a record for topic {}", original.topic),
        };
        if failure.error.kind() != ErrorKind::BadRecord {
            return Err(failure.error.context(what));
        }
        let mut message = self.redactor.text(failure.error.message());
        message.truncate(message.floor_char_boundary(MESSAGE_BYTES_MAX));
        if !self.is_tolerant {
            let message = message.trim_end_matches('.');
            return Err(Error::fatal(format!(
                "{what}: {message}. With errors.tolerance=all, it becomes a dead letter."
            )));
        }
        let skipped = self.skipped.entry(original.topic.to_string()).or_default();
        skipped.count += 1;
        skipped.last = format!("{what}: {}", message.trim_end_matches('.'));
        skipped.kept_in = self.topic.as_ref().map(|it| it.name.to_string());
        if self.logs {
            let start = |bytes: &Option<Bytes>| {
                let bytes = bytes.as_ref().filter(|_| self.logs_content)?;
                Some(self.redactor.text(&String::from_utf8_lossy(
                    &bytes[..bytes.len().min(LOGGED_BYTES_MAX)],
                )))
            };
            let (key, value) = (start(&original.key), start(&original.value));
            tracing::warn!(
                connector = self.connector,
                task = self.task,
                error = message,
                key,
                value,
                "skipping {what}"
            );
        }
        Ok((self.topic.as_ref())
            .map(|topic| self.letter(&topic.name, original, &failure, message, bytes_max)))
    }

    /// Puts the records that `handle` has left out into the status. No offset may pass them before that.
    pub async fn note_skipped<E: Env>(&mut self, shared: &Shared<E>) -> Result<()> {
        if self.skipped.is_empty() {
            return Ok(());
        }
        let id = TaskId::new(&self.connector, self.task);
        super::notes::add_skipped(shared, &id, std::mem::take(&mut self.skipped)).await
    }

    fn letter(
        &self,
        topic: &Str,
        original: Original,
        failure: &Failure,
        mut message: String,
        bytes_max: usize,
    ) -> ProducerRecord {
        let mut letter = ProducerRecord {
            topic: topic.clone(),
            partition: None,
            timestamp: original.timestamp,
            key: original.key,
            value: original.value,
            headers: original.headers,
        };
        let is_too_large = size(&letter) + OVERHEAD_BYTES > bytes_max;
        if is_too_large {
            message += &format!(
                " (the record has {} bytes, so this dead letter lacks its content)",
                size(&letter)
            );
            letter.key = letter.key.filter(|it| it.len() < OVERHEAD_BYTES);
            (letter.value, letter.headers) = (None, Vec::new());
        }
        if self.has_headers || is_too_large {
            let place = original.place.into_iter();
            let headers = [("topic", original.topic.to_string())]
                .into_iter()
                .chain(place.flat_map(|(partition, offset)| {
                    [
                        ("partition", partition.to_string()),
                        ("offset", offset.to_string()),
                    ]
                }))
                .chain([
                    ("connector.name", self.connector.clone()),
                    ("task.id", self.task.to_string()),
                    ("stage", failure.stage.to_owned()),
                    ("class.name", failure.class.to_owned()),
                    (
                        "exception.class.name",
                        "org.apache.kafka.connect.errors.DataException".to_owned(),
                    ),
                    ("exception.message", message),
                ]);
            let header = |(name, value): (&str, String)| {
                RawHeader::new(format!("__connect.errors.{name}"), Some(value.into()))
            };
            letter.headers.extend(headers.map(header));
        }
        letter
    }
}

/// It is empty if bad records are dropped.
pub(crate) fn topic_name(settings: &Settings) -> String {
    let default = || {
        let is_legal = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
        let name = settings.string("name").replace(|c| !is_legal(c), "_");
        format!("connect-{name}-dead-letters")
    };
    (settings.optional("errors.deadletterqueue.topic.name")).map_or_else(default, str::to_owned)
}

/// The bytes of a record's content, with a bound for the framing of each header.
pub(crate) fn size(record: &ProducerRecord) -> usize {
    let length = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
    let headers = record
        .headers
        .iter()
        .map(|it| 10 + it.key.len() + length(&it.value));
    length(&record.key) + length(&record.value) + headers.sum::<usize>()
}

impl Original {
    pub fn of_sink(record: ConsumerRecord) -> Original {
        Original {
            topic: record.at.topic,
            place: Some((record.at.partition, record.offset.0)),
            timestamp: Some(record.timestamp).filter(|it| it.0 >= 0),
            key: record.key,
            value: record.value,
            headers: record.headers,
        }
    }

    /// The connector's converters may be what has failed, so they are not used.
    pub fn of_source(record: &Record, plain: &mut Plain) -> Original {
        Original {
            topic: record.topic.clone(),
            place: None,
            timestamp: None,
            key: plain.bytes(&record.key),
            value: plain.bytes(&record.value),
            headers: (record.headers.iter())
                .map(|it| RawHeader::new(it.key.clone(), plain.bytes(&it.data)))
                .collect(),
        }
    }
}
