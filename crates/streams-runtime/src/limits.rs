//! Asks the brokers what the topics accept, so that a task can refuse a result before it is sent.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use client::admin::{ConfigChange, Resource};
use client::{Client, Cluster, Codec, Error, ErrorCode, Str};
use env::{Clock, Env, Mono, Mutex};
use topology::Plan;
use topology::runtime::{Known, TopicFacts, Topics};

use crate::topics::{self, Sizes};

const SETTINGS: [&str; 7] = [
    "cleanup.policy",
    "delete.retention.ms",
    "max.message.bytes",
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
    "message.timestamp.type",
    "retention.ms",
];
/// The producer counts up to so many bytes more for a record than a broker does.
const ESTIMATE_BYTES: usize = 40;
/// A topic that a record names gets so long to be created. Then it counts as missing for as long.
const MISSING_TIME: Duration = Duration::from_secs(2);
const CREATION_PAUSE_MS: i64 = 100;

/// The settings of topics. A topic has none if the application may not read them.
#[derive(Debug, Default)]
pub(crate) struct Settings(BTreeMap<Str, BTreeMap<String, String>>);

impl Settings {
    /// Reads the settings that limit records, and those that the user has chosen for changelogs.
    pub async fn read<E: Env>(
        client: &Client<E>,
        plan: &Plan,
        topics: &[Str],
    ) -> Result<Settings, Error> {
        let resources: Vec<Resource> = topics.iter().cloned().map(Resource::topic).collect();
        let chosen = plan
            .stores()
            .iter()
            .flat_map(|it| plan.changelog_settings(&it.name));
        let keys: Vec<Str> = chosen
            .map(|(key, _)| key.into())
            .chain(SETTINGS.map(Str::from))
            .collect();
        let (mut found, mut admin) = (Settings::default(), client.admin());
        for (topic, entries) in admin
            .describe_configs(&resources, Some(&keys), false, false)
            .await?
        {
            let entries = match entries {
                Err(error) if error.code() == Some(ErrorCode::TOPIC_AUTHORIZATION_FAILED) => {
                    continue;
                }
                entries => entries?,
            };
            let entries = entries
                .iter()
                .filter_map(|it| Some((it.name.to_string(), it.value.as_ref()?.to_string())));
            found.0.insert(topic.name, entries.collect());
        }
        Ok(found)
    }

    /// Gives the changelogs the settings that the user has chosen. The brokers do that only when
    /// they create a topic.
    pub async fn apply<E: Env>(&mut self, client: &Client<E>, plan: &Plan) -> Result<(), Error> {
        let mut changes = Vec::new();
        for store in plan.stores() {
            let known = self.0.entry(store.topic.clone()).or_default();
            let mut chosen: Vec<_> = plan.changelog_settings(&store.name).collect();
            chosen.retain(|(key, value)| {
                known.insert((*key).clone(), (*value).clone()).as_ref() != Some(value)
            });
            if !chosen.is_empty() {
                let set = |(key, value): (&String, &String)| {
                    (key.clone(), ConfigChange::Set(value.clone()))
                };
                changes.push((
                    Resource::topic(store.topic.clone()),
                    chosen.into_iter().map(set).collect(),
                ));
            }
        }
        if !changes.is_empty() {
            for (topic, result) in client.admin().alter_configs(&changes, false).await? {
                result.map_err(|error| match error.code() {
                    Some(code) => Error::server_with(
                        code,
                        Some(&format!(
                            "cannot apply the settings of {}: {error}",
                            topic.name
                        )),
                    ),
                    None => error,
                })?;
            }
        }
        Ok(())
    }

    /// Ends the retention of each changelog with windows that has one, unless the topology chooses it.
    /// The application purges it itself.
    pub async fn lift_retention<E: Env>(
        &self,
        client: &Client<E>,
        plan: &Plan,
    ) -> Result<(), Error> {
        let is_chosen = |name| {
            plan.changelog_settings(name)
                .any(|(key, _)| key == "retention.ms")
        };
        let stores = (plan.stores().iter()).filter(|it| it.has_windows() && !is_chosen(&it.name));
        let limited = stores.filter(|it| self.number(&it.topic, "retention.ms") >= Some(0));
        let lift = || {
            vec![(
                "retention.ms".to_owned(),
                ConfigChange::Set("-1".to_owned()),
            )]
        };
        let changes = Vec::from_iter(limited.map(|it| (Resource::topic(it.topic.clone()), lift())));
        if !changes.is_empty() {
            for (topic, result) in client.admin().alter_configs(&changes, false).await? {
                if let Err(error) = result {
                    tracing::warn!(topic = %topic.name, %error, "the changelog loses open windows during a long stop; give it retention.ms=-1");
                }
            }
        }
        Ok(())
    }

    pub fn number(&self, topic: &str, name: &str) -> Option<i64> {
        self.text(topic, name)?.parse().ok()
    }

    fn text(&self, topic: &str, name: &str) -> Option<&str> {
        Some(self.0.get(topic)?.get(name)?)
    }
}

/// What the tasks of an instance know about topics. Clones share it.
#[derive(Clone)]
pub(crate) struct Limits<E: Env> {
    client: Client<E>,
    plan: Plan,
    table: Arc<Mutex<Table>>,
}

struct Table {
    facts: BTreeMap<Str, TopicFacts>,
    /// Why a topic cannot be written, and until when that counts.
    unusable: BTreeMap<Str, (String, Mono)>,
    strictest: TopicFacts,
    batch_bytes_max: usize,
}

impl<E: Env> Limits<E> {
    pub fn new(client: &Client<E>, plan: &Plan) -> Limits<E> {
        let table = Table {
            facts: BTreeMap::new(),
            unusable: BTreeMap::new(),
            strictest: TopicFacts::unlimited(1),
            batch_bytes_max: client.config().producer.batch_bytes,
        };
        Limits {
            client: client.clone(),
            plan: plan.clone(),
            table: Arc::new(Mutex::new(table)),
        }
    }

    /// Replaces what is known. The topics that records have named are looked up again.
    pub fn update(&self, sizes: &Sizes, settings: &Settings) {
        let table = &mut *self.table.lock();
        table.facts.clear();
        let written = topics::written(&self.plan);
        for (topic, size) in sizes {
            self.add(table, topic, *size, settings, written.contains(topic));
        }
        let written = written.iter().filter_map(|it| table.facts.get(it));
        table.strictest = written.fold(TopicFacts::unlimited(1), TopicFacts::stricter);
    }

    /// The size of the largest batch that every topic accepts.
    pub fn batch_bytes_max(&self) -> usize {
        self.table.lock().batch_bytes_max
    }

    pub fn known(&self) -> BTreeMap<Str, TopicFacts> {
        self.table.lock().facts.clone()
    }

    fn add(
        &self,
        table: &mut Table,
        topic: &Str,
        partitions: i32,
        settings: &Settings,
        is_written: bool,
    ) {
        let (mut facts, producer) = (
            TopicFacts::unlimited(partitions),
            &self.client.config().producer,
        );
        facts.record_bytes_max = producer.request_bytes_max;
        if let Some(bytes) = settings
            .number(topic, "max.message.bytes")
            .map(|it| it.max(1) as usize)
        {
            if is_written {
                table.batch_bytes_max = table.batch_bytes_max.min(bytes);
            }
            // The limit is for compressed bytes, which only the producer learns.
            if producer.codec == Codec::None {
                facts.record_bytes_max = facts.record_bytes_max.min(bytes + ESTIMATE_BYTES);
            }
        }
        if settings.text(topic, "message.timestamp.type") == Some("CreateTime") {
            let limit = |name| settings.number(topic, name).unwrap_or(i64::MAX);
            facts.after_ms_max = limit("message.timestamp.after.max.ms");
            facts.before_ms_max = limit("message.timestamp.before.max.ms");
        }
        facts.needs_key = settings
            .text(topic, "cleanup.policy")
            .is_some_and(|it| it.contains("compact"));
        table.facts.insert(topic.clone(), facts);
    }

    /// Finds a topic that a record has named.
    async fn discover(self, topic: Str) -> Result<(), Error> {
        let (config, clock) = (self.client.config(), self.client.env().clock().clone());
        let mut cluster = Cluster::new(self.client.env(), config.client.clone());
        cluster.set_allow_auto_create(config.producer.allow_auto_create);
        let (names, until) = (
            std::slice::from_ref(&topic),
            clock.mono().after(MISSING_TIME),
        );
        let why = loop {
            match topics::sizes(&mut cluster, names)
                .await
                .map(|it| it.get(&topic).copied())
            {
                Ok(Some(size)) => {
                    let settings = Settings::read(&self.client, &self.plan, names).await?;
                    self.add(&mut self.table.lock(), &topic, size, &settings, true);
                    return Ok(());
                }
                Ok(None) if config.producer.allow_auto_create && clock.mono() < until => {
                    clock
                        .sleep_until(clock.mono().after_ms(CREATION_PAUSE_MS))
                        .await;
                }
                Ok(None) => break format!("the topic {topic} does not exist"),
                Err(error) if error.code().is_some_and(|it| !it.is_retriable()) => {
                    break error.to_string();
                }
                Err(error) => return Err(error),
            }
        };
        let (now, unusable) = (clock.mono(), &mut self.table.lock().unusable);
        unusable.retain(|_, (_, until)| *until > now);
        unusable.insert(topic, (why, now.after(MISSING_TIME)));
        Ok(())
    }
}

impl<E: Env> Topics for Limits<E> {
    fn look_up(&self, topic: &Str) -> Known {
        let table = self.table.lock();
        if let Some(facts) = table.facts.get(topic) {
            return Known::Facts(*facts);
        }
        match table.unusable.get(topic) {
            Some((why, until)) if self.client.env().clock().mono() < *until => {
                Known::Unusable(why.clone())
            }
            _ => Known::Later(Box::pin(self.clone().discover(topic.clone()))),
        }
    }

    fn strictest(&self) -> TopicFacts {
        self.table.lock().strictest
    }
}
