//! Makes the topics of a source take its records: it creates them, and adapts to their settings or adapts those.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use client::admin::{ConfigChange, NewTopic, Resource};
use client::{ErrorCode, ProducerRecord};
use env::{Clock, Env};

use super::of_client;
use crate::pipeline::TRUNCATION_HEADER;
use crate::plan::TopicCreation;
use crate::worker::Shared;
use crate::{Bytes, Error, Result, Str};

/// A topic with the default settings takes a batch of this size.
const USUAL_BYTES_MAX: usize = 1 << 20;
const SIZE_LIMIT: &str = "max.message.bytes";
/// The `config_source` of a setting that the topic has itself.
const OWN_SETTING: i8 = 1;
/// How long the brokers get to learn of a new topic or setting, and how often the task looks.
const PAUSE: Duration = Duration::from_millis(200);
const LOOKS_MAX: u32 = 25;

pub(super) struct Topics<'a, E: Env> {
    shared: &'a Shared<E>,
    creation: TopicCreation,
    existing: BTreeSet<Str>,
    /// The size limits that are known.
    limits: BTreeMap<Str, usize>,
}

impl<'a, E: Env> Topics<'a, E> {
    pub fn new(shared: &'a Shared<E>, creation: TopicCreation) -> Self {
        Topics {
            shared,
            creation,
            existing: BTreeSet::new(),
            limits: BTreeMap::new(),
        }
    }

    /// Creates a topic if the connector has settings for it. Otherwise the brokers do.
    pub async fn provide(&mut self, name: &Str) -> Result<()> {
        match self
            .creation
            .of(name)
            .filter(|_| !self.existing.contains(name))
        {
            Some(topic) => self.ensure(topic).await,
            None => Ok(()),
        }
    }

    pub async fn ensure(&mut self, topic: NewTopic) -> Result<()> {
        if !self.existing.contains(&topic.name) {
            let created = self.shared.ensure_topic(&topic).await;
            created.map_err(|it| {
                of_client(it).context(format!("cannot create the topic {}", topic.name))
            })?;
            self.existing.insert(topic.name);
        }
        Ok(())
    }

    /// Whether a record whose batch has `bytes` needs [`Topics::fit`].
    pub fn may_refuse(record: &ProducerRecord, bytes: usize) -> bool {
        bytes > USUAL_BYTES_MAX || is_truncation(record)
    }

    /// Makes a topic take the record. Its size limit becomes `bytes_max`, unless somebody has given it one.
    ///
    /// # Errors
    /// A bad record if the topic's limit stays too low.
    pub async fn fit(
        &mut self,
        record: &mut ProducerRecord,
        bytes: usize,
        bytes_max: usize,
    ) -> Result<()> {
        let name = record.topic.clone();
        self.provide(&name).await?;
        // A compacted topic refuses a record without a key.
        if is_truncation(record) && self.is_compacted(&name).await? {
            record.key = Some(Bytes::new());
        }
        if bytes > USUAL_BYTES_MAX && self.limits.get(&name).is_none_or(|it| *it < bytes) {
            let limit = self.raise_limit(&name, bytes, bytes_max).await?;
            self.limits.insert(name.detached(), limit);
        }
        Ok(())
    }

    /// A topic that the brokers are about to create gets their default, which cannot be told from here.
    async fn is_compacted(&self, name: &Str) -> Result<bool> {
        let policy = self.setting(name, "cleanup.policy").await?;
        Ok(policy.is_ok_and(|(it, _)| it.contains("compact")))
    }

    /// Returns a limit of at least `bytes`.
    async fn raise_limit(&mut self, name: &Str, bytes: usize, bytes_max: usize) -> Result<usize> {
        let refusal = |why: &dyn std::fmt::Display| {
            Error::bad_record(format!(
                "it has {bytes} bytes; raise {SIZE_LIMIT} of the topic {name}, which {why}"
            ))
        };
        let created = self.ensure(NewTopic::new(name.detached())).await;
        let (clock, mut has_altered) = (self.shared.env.clock(), false);
        for _ in 0..LOOKS_MAX {
            let found = self.setting(name, SIZE_LIMIT).await?;
            match found.map(|(value, is_own)| (value.parse().unwrap_or(0), is_own)) {
                Ok((limit, _)) if limit >= bytes => return Ok(limit),
                Ok((limit, true)) => return Err(refusal(&format_args!("is {limit}"))),
                Ok(_) if !has_altered => {
                    let change = vec![(
                        SIZE_LIMIT.to_owned(),
                        ConfigChange::Set(bytes_max.to_string()),
                    )];
                    let (mut admin, changes) = (
                        self.shared.client.admin(),
                        [(Resource::topic(name.clone()), change)],
                    );
                    if let Some((_, Err(error))) = admin
                        .alter_configs(&changes, false)
                        .await
                        .map_err(of_client)?
                        .pop()
                    {
                        return Err(refusal(&format_args!("the worker cannot do: {error}")));
                    }
                    tracing::info!(
                        topic = name.as_str(),
                        bytes_max,
                        "raised max.message.bytes for a large record"
                    );
                    has_altered = true;
                }
                Ok(_) => {}
                Err(error) if error.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => {
                    created.clone()?
                }
                // The worker may not read the limit, so the brokers decide.
                Err(_) => return Ok(usize::MAX),
            }
            clock.sleep_until(clock.mono().after(PAUSE)).await;
        }
        Err(Error::retriable(format!(
            "the brokers do not show the new {SIZE_LIMIT} of the topic {name}"
        )))
    }

    /// The value of a setting, and whether the topic has it itself. The inner error is the topic's.
    async fn setting(&self, name: &Str, key: &'static str) -> Result<client::Result<(Str, bool)>> {
        let (mut admin, resources, keys) = (
            self.shared.client.admin(),
            [Resource::topic(name.clone())],
            [key.into()],
        );
        let described = admin
            .describe_configs(&resources, Some(&keys), false, false)
            .await;
        let entries = described
            .map_err(of_client)?
            .pop()
            .map_or(Ok(Vec::new()), |(_, it)| it);
        Ok(entries.map(|mut it| {
            let entry = it.pop().unwrap_or_default();
            (
                entry.value.unwrap_or_default(),
                entry.config_source == OWN_SETTING,
            )
        }))
    }
}

fn is_truncation(record: &ProducerRecord) -> bool {
    record.key.is_none() && record.headers.iter().any(|it| it.key == TRUNCATION_HEADER)
}
