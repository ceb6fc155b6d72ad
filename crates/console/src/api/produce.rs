//! Writes one record, and finds out how the readers of a topic expect it.

use admin::exit::Failure;
use admin::formats::from_base64;
use admin::range;
use admin::schemas::subjects::SubjectVersion;
use admin::schemas::{Encoding, Part, failure};
use admin::topic::{find_again, partitions_of};
use axum::http::StatusCode;
use bytes::Bytes;
use client::{Admin, Isolation, Partitioner, Producer, ProducerOptions, ProducerRecord, Topic};
use env_tokio::TokioEnv;
use records::Header;
use registry::{Registry, SchemaId, Version};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{Answer, Call};
use crate::problem::{Attempt as _, Problem};
use crate::search::filter::Filter;
use crate::search::integer;
use crate::search::reader::Reader;
use crate::search::shown::{Limits, Shown};

const SAMPLE_PARTITIONS: usize = 8;
/// Of each partition.
const SAMPLE_RECORDS: i64 = 8;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Draft {
    topic: String,
    /// The id that the screen has shown.
    topic_id: String,
    partition: Option<i32>,
    /// Places a record that names no partition.
    #[serde(default)]
    partitioner: Hash,
    key: Option<Data>,
    value: Option<Data>,
    #[serde(default)]
    headers: Vec<(String, Option<Data>)>,
}

/// Numbers are text here, because a browser would round them.
#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Data {
    Text(String),
    Base64(String),
    Integer(String),
    Schema {
        /// An id or a GUID.
        id: String,
        message: Option<String>,
        json: String,
    },
}

#[derive(Clone, Copy, Default, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
enum Hash {
    #[default]
    Murmur2,
    Crc32,
    Fnv1a,
}

/// The last records of a few partitions.
#[derive(Default)]
struct Sample {
    /// With its timestamp. It is no tombstone.
    newest: Option<(i64, Value)>,
    /// Whether its key and its value seem to name a schema.
    is_framed: [bool; 2],
    /// For each record with a key, whether each hash leads to its partition.
    fits: Vec<[bool; Hash::ALL.len()]>,
}

pub(super) async fn write(call: Call<'_>) -> Answer {
    let draft = Draft::deserialize(&call.input).map_err(Problem::invalid)?;
    let id = draft.topic_id.parse().map_err(Problem::invalid)?;
    let topic = find_again(call.admin, &draft.topic, id).await?;
    partitions_of(&topic, draft.partition.as_slice())?;
    let record = draft.record(call.schemas.as_ref().map(|it| &it.registry));
    let record = record.await?;
    let cluster = call.admin.cluster();
    let (client, what) = (
        cluster.options().clone(),
        format!("producing to {}", topic.name),
    );
    let options = ProducerOptions {
        allow_auto_create: false,
        delivery_timeout: client.timeout,
        partitioner: draft.partitioner.partitioner(),
        // The topic's limit decides.
        request_bytes_max: 4 << 20,
        ..ProducerOptions::default()
    };
    let producer = Producer::new(cluster.env(), client, options).when(&what)?;
    let delivered = producer
        .send(record)
        .await
        .when(&what)?
        .await
        .map_err(|error| Failure {
            message: format!("{what}: {error}"),
            ..Failure::client(&what, &error.error)
        })?;
    Ok(json!({ "partition": delivered.partition, "offset": delivered.offset.map(|it| it.0) }))
}

/// The subjects of a topic, its newest record, and the hash that has placed its keys.
///
/// A part has a `doubt` if it may have a schema that this user cannot get.
pub(super) async fn conventions(call: Call<'_>) -> Answer {
    let name = call.text("topic")?;
    let topic = super::find_topic(call.admin, &name).await?;
    let registry = call.schemas.map(|it| it.registry);
    let sample = Sample::read(call.admin, &topic, registry.clone()).await?;
    let newest = sample.newest.as_ref().map_or(&Value::Null, |it| &it.1);
    let mut answer = json!({ "newest": newest, "partitioner": sample.hash() });
    for (part, is_framed) in ["key", "value"].into_iter().zip(sample.is_framed) {
        let subject = format!("{name}-{part}");
        let latest = match &registry {
            Some(registry) => Some(registry.version(&subject, Version::Latest, false).await),
            None => None,
        };
        let why = newest["schemas"][part]["error"].as_str();
        let why = why.or(registry
            .is_none()
            .then_some("this node has no schema registry"));
        answer[part] = match (latest, why) {
            (Some(Ok(latest)), _) => json!({ "subject": SubjectVersion::from(&latest) }),
            (Some(Err(error)), _) if !error.is_not_found() => {
                json!({ "doubt": failure(&format!("reading {subject}"), &error).message })
            }
            (_, Some(why)) if is_framed => {
                json!({ "doubt": format!("the newest {part} seems to have a schema, but {why}") })
            }
            _ => json!({}),
        };
    }
    Ok(answer)
}

impl Draft {
    async fn record(&self, registry: Option<&Registry>) -> Result<ProducerRecord, Problem> {
        let bytes = |data: &Option<Data>, what: &str| {
            let bytes = data.as_ref().map(Data::bytes).transpose();
            bytes.map_err(|why| Problem::invalid(format!("the {what} {why}")))
        };
        let mut record = ProducerRecord {
            topic: self.topic.as_str().into(),
            partition: self.partition,
            key: bytes(&self.key, "key")?,
            value: bytes(&self.value, "value")?,
            ..ProducerRecord::default()
        };
        for (name, data) in &self.headers {
            if matches!(data, Some(Data::Schema { .. })) {
                return Err(Problem::invalid("a header cannot have a schema"));
            }
            let value = bytes(data, &format!("header {name}"))?;
            record.headers.push(Header::new(name.clone(), value));
        }
        for (part, data) in [(Part::Key, &self.key), (Part::Value, &self.value)] {
            let Some(Data::Schema { id, message, .. }) = data else {
                continue;
            };
            let registry = registry.ok_or_else(|| {
                Problem::new(StatusCode::CONFLICT, "this node has no schema registry")
            })?;
            let encoding = Encoding::of_id(registry, schema_id(id)?, message.clone()).await?;
            encoding.apply(part, &mut record).map_err(|it| {
                let (part, why) = (part.name(), it.why);
                Problem::invalid(format!("the {part} does not match schema {id}: {why}"))
            })?;
        }
        Ok(record)
    }
}

fn schema_id(text: &str) -> Result<SchemaId, Problem> {
    let guid = |_| text.parse().map(SchemaId::Guid);
    let id = text.parse().map(SchemaId::Id).or_else(guid);
    id.map_err(|_| Problem::invalid(format!("`{text}` is no id of a schema")))
}

impl Data {
    /// With a schema, they are still JSON.
    fn bytes(&self) -> Result<Bytes, String> {
        Ok(match self {
            Data::Text(text) | Data::Schema { json: text, .. } => text.clone().into(),
            Data::Base64(text) => from_base64(text.trim().as_bytes())?.into(),
            Data::Integer(text) => match text.trim().parse::<i64>() {
                Ok(number) => number.to_be_bytes().to_vec().into(),
                Err(_) => return Err(format!("is no integer from {} to {}", i64::MIN, i64::MAX)),
            },
        })
    }
}

impl Hash {
    /// Of those that fit equally well, the last is taken.
    const ALL: [Hash; 3] = [Hash::Fnv1a, Hash::Crc32, Hash::Murmur2];

    fn partitioner(self) -> Partitioner {
        match self {
            Hash::Murmur2 => Partitioner::Murmur2,
            Hash::Crc32 => Partitioner::Crc32,
            Hash::Fnv1a => Partitioner::Fnv1a,
        }
    }
}

impl Sample {
    /// It has what can be read: a user may write to a topic without the right to read it.
    async fn read(
        admin: &mut Admin<TokioEnv>,
        topic: &Topic,
        registry: Option<Registry>,
    ) -> Result<Sample, Problem> {
        let partitions = partitions_of(topic, &[])?;
        let ends = range::ends_of_each(admin, &partitions, Isolation::ReadUncommitted).await;
        let filled = ends.found.iter().filter(|(_, it)| it.start < it.end);
        let mut reader = Reader::new(admin, Isolation::ReadUncommitted).decoding(registry, false);
        let (mut sample, count) = (Sample::default(), partitions.len() as i32);
        for (at, ends) in filled.take(SAMPLE_PARTITIONS) {
            let last = ends.start.max(ends.end - SAMPLE_RECORDS)..ends.end;
            let read = reader
                .read(at, last, &mut |record| {
                    let (view, time) = (&record.view, record.timestamp);
                    let fits = |key| {
                        Hash::ALL.map(|it| it.partitioner().partition(key, count) == at.partition)
                    };
                    sample.fits.extend(view.key.map(fits));
                    if view.value.is_some() && sample.newest.as_ref().is_none_or(|it| it.0 <= time)
                    {
                        let shown = Shown::new(&at.topic, record);
                        let json = shown.json(at.partition, &Filter::everything(), Limits::PREVIEW);
                        sample.newest = Some((time, json));
                        let [key, value] = record.framed();
                        sample.is_framed =
                            [(key, view.key), (value, view.value)].map(|(framed, data)| {
                                framed.is_some_and(|it| it.is_plausible())
                                    && data.and_then(integer::read).is_none()
                            });
                    }
                    true
                })
                .await;
            if read.is_err() {
                break;
            }
        }
        Ok(sample)
    }

    /// The hash that explains the most keys.
    fn hash(&self) -> Hash {
        let fitting = |index: usize| self.fits.iter().filter(|it| it[index]).count();
        let all = Hash::ALL.into_iter().enumerate();
        all.max_by_key(|it| fitting(it.0))
            .map(|it| it.1)
            .unwrap_or_default()
    }
}
