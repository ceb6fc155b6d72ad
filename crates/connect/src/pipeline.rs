//! The way of a record between a connector and a topic: transforms and converters.

use client::{ProducerRecord, TimestampMs};
use connect_data::{ConvertError, Converter, Header, Predicate, RawHeader, Transform};

use crate::{Bytes, ConsumerRecord, Data, Error, Record, Str};

/// A converter that is still not ready after this many preparations has a bug.
const PREPARATIONS_MAX: usize = 16;
/// Only the event of a truncation has this header.
pub(crate) const TRUNCATION_HEADER: &str = "__ottla.key";

pub(crate) struct Pipeline {
    pub key: Named<dyn Converter>,
    pub value: Named<dyn Converter>,
    pub header: Named<dyn Converter>,
    pub predicates: Vec<Named<dyn Predicate>>,
    pub steps: Vec<Step>,
}

pub(crate) struct Named<T: ?Sized> {
    /// The start of its settings, such as `transforms.mask`.
    pub name: String,
    pub class: &'static str,
    pub plugin: Box<T>,
}

pub(crate) struct Step {
    pub transform: Named<dyn Transform>,
    pub condition: Condition,
}

#[derive(Clone, Copy)]
pub(crate) enum Condition {
    Always,
    Predicate { index: usize, is_negated: bool },
}

/// An error about one record, and where it occurred.
pub(crate) struct Failure {
    /// Java's name of the stage, for the headers of a dead letter.
    pub stage: &'static str,
    pub class: &'static str,
    pub error: Error,
}

impl Pipeline {
    /// Applies all transforms. `None` if one drops the record.
    pub fn transform(&mut self, mut record: Record) -> Result<Option<Record>, Failure> {
        for step in 0..self.steps.len() {
            match self.apply(step, record)? {
                Some(changed) => record = changed,
                None => return Ok(None),
            }
        }
        Ok(Some(record))
    }

    pub fn apply(&mut self, step: usize, record: Record) -> Result<Option<Record>, Failure> {
        let Step {
            transform,
            condition,
        } = &mut self.steps[step];
        if let Condition::Predicate { index, is_negated } = *condition
            && self.predicates[index].plugin.test(&record) == is_negated
        {
            return Ok(Some(record));
        }
        (transform.plugin.apply(record)).map_err(|error| transform.failure("TRANSFORMATION", error))
    }

    pub async fn encode(&mut self, record: Record) -> Result<ProducerRecord, Failure> {
        let topic = &record.topic;
        let key = self
            .key
            .convert("KEY_CONVERTER", |it| it.encode(topic, &record.key))
            .await?;
        let value = self
            .value
            .convert("VALUE_CONVERTER", |it| it.encode(topic, &record.value))
            .await?;
        let mut headers = Vec::with_capacity(record.headers.len());
        for Header { key, data } in record.headers {
            let value = self
                .header
                .convert("HEADER_CONVERTER", |it| it.encode(topic, &data))
                .await?;
            headers.push(RawHeader::new(key, value));
        }
        Ok(ProducerRecord {
            topic: record.topic,
            partition: record.partition,
            timestamp: record.timestamp.map(TimestampMs),
            key,
            value,
            headers,
        })
    }

    pub async fn decode(&mut self, raw: &ConsumerRecord) -> Result<Record, Failure> {
        // In a compacted topic, the key of a truncation is empty instead of null.
        let is_truncation = || raw.headers.iter().any(|it| it.key == TRUNCATION_HEADER);
        let key = raw
            .key
            .as_ref()
            .filter(|it| !(it.is_empty() && is_truncation()));
        let key = self.key.decode("KEY_CONVERTER", raw, key).await?;
        let value = self
            .value
            .decode("VALUE_CONVERTER", raw, raw.value.as_ref())
            .await?;
        let mut headers = Vec::with_capacity(raw.headers.len());
        for RawHeader { key, value } in &raw.headers {
            headers.push(Header {
                key: Str::from_utf8(key.clone())
                    .unwrap_or_else(|_| String::from_utf8_lossy(key).as_ref().into()),
                data: self
                    .header
                    .decode("HEADER_CONVERTER", raw, value.as_ref())
                    .await?,
            });
        }
        Ok(Record {
            topic: raw.at.topic.clone(),
            partition: Some(raw.at.partition),
            offset: Some(raw.offset.0),
            timestamp: Some(raw.timestamp.0).filter(|it| *it >= 0),
            key,
            value,
            headers,
        })
    }
}

impl<T: ?Sized> Named<T> {
    fn failure(&self, stage: &'static str, error: Error) -> Failure {
        Failure {
            stage,
            class: self.class,
            error: error.context(&self.name),
        }
    }
}

impl Named<dyn Converter> {
    async fn convert<T>(
        &mut self,
        stage: &'static str,
        mut convert: impl FnMut(&mut dyn Converter) -> Result<T, ConvertError>,
    ) -> Result<T, Failure> {
        for _ in 0..PREPARATIONS_MAX {
            match convert(&mut *self.plugin) {
                Ok(result) => return Ok(result),
                Err(ConvertError::Failed(error)) => return Err(self.failure(stage, error)),
                Err(ConvertError::NotReady) => {}
            }
            if let Err(error) = self.plugin.prepare().await {
                return Err(self.failure(stage, error));
            }
        }
        Err(self.failure(stage, Error::fatal("the converter does not become ready")))
    }

    async fn decode(
        &mut self,
        stage: &'static str,
        raw: &ConsumerRecord,
        bytes: Option<&Bytes>,
    ) -> Result<Data, Failure> {
        let decoded = self
            .convert(stage, |it| it.decode(&raw.at.topic, bytes, &raw.headers))
            .await;
        decoded.map_err(|mut failure| {
            if let Some([0, a, b, c, d, ..]) = bytes.map(|it| &it[..])
                && !self.class.contains("Avro")
                && !failure.error.message().contains("looks like")
            {
                let id = u32::from_be_bytes([*a, *b, *c, *d]);
                let message = format!("{} (this looks like Avro with schema {id})", failure.error);
                failure.error = Error::new(failure.error.kind(), message);
            }
            failure
        })
    }
}
