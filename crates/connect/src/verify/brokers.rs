//! What a comparison asks the brokers: the stored connectors, and how far they have come.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use client::table::Table;
use client::{Client, ErrorCode, Isolation, OffsetSpec, Start};
use env::{Clock, Env};

use crate::run::sink::{group_id, matching_topics};
use crate::run::{of_client, of_table};
use crate::store::{Configs, SourceOffsets, State, Statuses, Stored, Target, TaskId};
use crate::{
    ConsumerRecord, Error, Offset, Offsets, Options, Result, Settings, Str, TopicPartition,
};

const POLL: Duration = Duration::from_millis(50);

pub(super) type Positions = BTreeMap<TopicPartition, Offset>;

/// It connects at its first use, because equal tables need no broker.
pub(super) struct Brokers<E: Env> {
    env: E,
    options: Options,
    client: Client<E>,
    tables: Option<Tables<E>>,
}

struct Tables<E: Env> {
    configs: Table<E, Configs>,
    offsets: Table<E, SourceOffsets>,
    statuses: Table<E, Statuses>,
}

/// What a partition has from one offset up to another.
pub(super) enum Next {
    Record(ConsumerRecord),
    Nothing,
    Unknown,
}

impl<E: Env> Brokers<E> {
    pub fn new(env: &E, options: &Options) -> Brokers<E> {
        let mut config = options.client_config();
        config.consumer.isolation = Isolation::ReadCommitted;
        Brokers {
            env: env.clone(),
            options: options.clone(),
            client: Client::with_config(env, config),
            tables: None,
        }
    }

    pub async fn connector(&mut self, name: &str) -> Result<Option<Arc<Stored>>> {
        let configs = &self.tables().await?.configs;
        configs.catch_up().await.map_err(of_table)?;
        Ok(configs.read(|it| it.connectors.get(name).cloned()))
    }

    /// Why a connector will not move without an operator.
    pub async fn halt(&mut self, name: &str) -> Result<Option<String>> {
        let Some(stored) = self.connector(name).await? else {
            return Ok(Some(format!("the workers have no connector {name}")));
        };
        let statuses = &self.tables().await?.statuses;
        statuses.catch_up().await.map_err(of_table)?;
        let has_failed = |task| {
            let status = statuses.read(|it| it.tasks.get(&TaskId::new(name, task)).cloned());
            status.is_some_and(|it| {
                it.state == State::Failed && it.task_version >= stored.task_version(task)
            })
        };
        Ok(match stored.target {
            Target::Stopped => Some(format!("the connector {name} is stopped")),
            _ => {
                (stored.tasks().any(has_failed)).then(|| format!("the connector {name} has failed"))
            }
        })
    }

    pub async fn source_offsets(&mut self, name: &str) -> Result<Offsets> {
        let offsets = &self.tables().await?.offsets;
        offsets.catch_up().await.map_err(of_table)?;
        Ok(offsets.read(|it| it.of(name)))
    }

    pub async fn add_offsets(&self, source: &str, offsets: &Offsets) -> Result<()> {
        let producer = self.client.producer().map_err(of_client)?;
        let records = SourceOffsets::records(&self.options.topic("offsets"), source, offsets);
        (producer.send_all(records).await).map_err(|it| of_client(it.error))?;
        Ok(())
    }

    pub async fn sink_offsets(&self, name: &str) -> Result<Positions> {
        match self
            .client
            .admin()
            .group_offsets(&group_id(name), None)
            .await
        {
            Err(error) if error.code() == Some(ErrorCode::GROUP_ID_NOT_FOUND) => {
                Ok(Positions::new())
            }
            offsets => (offsets.map_err(of_client)?.into_iter())
                .map(|(at, committed)| Ok((at, committed.map_err(of_client)?.offset)))
                .collect(),
        }
    }

    pub async fn sink_topics(&self, settings: &Settings) -> Result<Vec<Str>> {
        let matching = matching_topics(&mut self.client.admin(), settings, &self.options).await?;
        Ok(
            matching
                .unwrap_or_else(|| settings.list("topics").into_iter().map(Str::from).collect()),
        )
    }

    /// The first offset and the end of each partition. The end is the high watermark, because a commit is acknowledged
    /// before its marker is written.
    pub async fn bounds(&self, topics: &[Str]) -> Result<BTreeMap<TopicPartition, [Offset; 2]>> {
        let (mut admin, mut bounds) = (self.client.admin(), BTreeMap::new());
        for (name, topic) in admin.describe_topics(topics).await.map_err(of_client)? {
            let unread = |partition| (TopicPartition::new(name.clone(), partition), [Offset(0); 2]);
            match topic {
                Ok(topic) => bounds.extend(topic.partitions.into_keys().map(unread)),
                Err(error) if error.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => {}
                Err(error) => return Err(of_client(error).context(format_args!("topic {name}"))),
            }
        }
        for (side, place) in [OffsetSpec::Earliest, OffsetSpec::Latest]
            .into_iter()
            .enumerate()
        {
            let places = bounds.keys().map(|at| (at.clone(), place)).collect();
            for (at, found) in admin.list_offsets(places, Isolation::ReadUncommitted).await {
                if let Some((bounds, offset)) =
                    bounds.get_mut(&at).zip(found.map_err(of_client)?.offset)
                {
                    bounds[side] = offset;
                }
            }
        }
        Ok(bounds)
    }

    /// The first committed record of each range. A sink's offset need not pass the markers and the aborted records
    /// behind its last record. An open transaction may hide a record for the time of `patience`.
    pub async fn next(
        &self,
        ranges: &BTreeMap<TopicPartition, [Offset; 2]>,
        patience: Duration,
    ) -> Result<BTreeMap<TopicPartition, Next>> {
        let (mut consumer, clock) = (self.client.consumer(), self.env.clock());
        let starts = ranges
            .iter()
            .map(|(at, [start, _])| (at.clone(), Start::Offset(*start, None)));
        consumer.assign(starts);
        let (mut found, mut news) = (BTreeMap::new(), clock.mono());
        while found.len() < ranges.len() && clock.mono().since(news) < patience {
            let count = found.len();
            for record in consumer.poll(POLL).await.map_err(of_client)? {
                if record.offset < ranges[&record.at][1] {
                    found
                        .entry(record.at.clone())
                        .or_insert(Next::Record(record));
                }
            }
            for (at, [_, end]) in ranges {
                if consumer
                    .position(at)
                    .is_some_and(|(position, _)| position >= *end)
                {
                    found.entry(at.clone()).or_insert(Next::Nothing);
                }
                if found.contains_key(at) {
                    consumer.unassign(at);
                }
            }
            if found.len() > count {
                news = clock.mono();
            }
        }
        for at in ranges.keys() {
            found.entry(at.clone()).or_insert(Next::Unknown);
        }
        Ok(found)
    }

    /// A table would create its topic, so a mistyped group is refused first.
    async fn tables(&mut self) -> Result<&Tables<E>> {
        if self.tables.is_none() {
            let topic = self.options.topic("configs");
            if self.bounds(std::slice::from_ref(&topic)).await?.is_empty() {
                return Err(Error::fatal(format_args!(
                    "these brokers have no topic {topic}. Name the workers' brokers and their --group"
                )));
            }
            self.tables = Some(Tables {
                configs: Table::open(&self.client, self.options.table("configs")),
                offsets: Table::open(&self.client, self.options.table("offsets")),
                statuses: Table::open(&self.client, self.options.table("status")),
            });
        }
        Ok(self.tables.as_ref().expect("they were just opened"))
    }
}
