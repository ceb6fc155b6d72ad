//! Asks the brokers where newly assigned tasks start, and how far their stores must be restored.
//!
//! The order matters. Stable offsets come only when the last transaction of the previous owner has
//! ended. The high watermarks after that cover all that it has committed.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use client::{
    Client, Cluster, CommittedOffset, Error, ErrorCode, Isolation, Offset, OffsetSpec, Str,
    TopicPartition, Uuid,
};
use env::Env;
use topology::Plan;
use topology::runtime::{Changelog, InputOffset, StoreSpec, TaskId};

use crate::limits::Settings;
use crate::past;
use crate::topics::{self, Sizes};

/// Kafka's default, for an application that may not read the settings of its topics.
const DELETE_RETENTION_MS: i64 = 24 * 60 * 60 * 1000;

/// Whom a store is read for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Role {
    /// All global stores.
    Global,
    Active(TaskId),
    Standby(TaskId),
}

impl Role {
    pub fn task(self) -> Option<TaskId> {
        match self {
            Role::Global => None,
            Role::Active(id) | Role::Standby(id) => Some(id),
        }
    }

    pub fn stores(self, plan: &Plan) -> impl Iterator<Item = &StoreSpec> {
        let subtopology = self.task().map(|id| id.subtopology);
        (plan.stores().iter()).filter(move |store| store.subtopology == subtopology)
    }

    /// The partitions of the topic of one of its stores.
    pub fn partitions(self, store: &StoreSpec, sizes: &Sizes) -> Vec<TopicPartition> {
        let indexes = match self.task() {
            Some(id) => id.partition..id.partition + 1,
            None => 0..sizes[&store.topic],
        };
        let at = |index| TopicPartition::new(store.topic.clone(), index);
        indexes.map(at).collect()
    }
}

#[derive(Debug, Default)]
pub(crate) struct Found {
    pub roles: Vec<Role>,
    pub survey: Survey,
    pub committed: BTreeMap<TopicPartition, CommittedOffset>,
    /// From the log start offset to the high watermark, for inputs and the topics of stores.
    pub logs: BTreeMap<TopicPartition, Range<Offset>>,
    /// For the topics of stores.
    pub topic_ids: BTreeMap<Str, Uuid>,
    /// For the inputs that start at their end: the partitions that they had at the first start.
    pub first_sizes: Sizes,
    /// The names of the stores that the application has had.
    pub known_stores: BTreeSet<String>,
    /// A changelog that has state although the group has no offsets.
    pub without_offsets: Option<Str>,
    pub cluster_id: String,
}

impl Found {
    /// The upper half of its mark stands for the cluster, and the lower one for the topic.
    pub fn changelog(&self, store: &StoreSpec, id: TaskId) -> Changelog {
        let hash = |text: &str| i64::from(types::fnv1a(text) as u32);
        let at = TopicPartition::new(store.topic.clone(), id.partition);
        Changelog {
            store: store.id,
            mark: hash(&self.cluster_id) << 32 | hash(&self.topic_ids[&store.topic].to_string()),
            has_records: self.logs[&at].end > Offset(0),
        }
    }
}

/// What can change while tasks run.
#[derive(Debug, Default)]
pub(crate) struct Survey {
    /// Of all topics of the topology, and of the dead letters.
    pub sizes: Sizes,
    pub settings: Settings,
    /// The offsets that the owners of the standby tasks have committed.
    pub of_standbys: Vec<InputOffset>,
}

impl Survey {
    pub fn delete_retention_ms(&self, topic: &str) -> i64 {
        (self.settings.number(topic, "delete.retention.ms")).unwrap_or(DELETE_RETENTION_MS)
    }
}

pub(crate) fn input_offset(at: &TopicPartition, committed: &CommittedOffset) -> InputOffset {
    InputOffset {
        at: at.clone(),
        offset: committed.offset,
        metadata: committed.metadata.to_string(),
    }
}

pub(crate) fn connect<E: Env>(client: &Client<E>) -> Cluster<E> {
    let mut cluster = Cluster::new(client.env(), client.config().client.clone());
    cluster.require_current_offsets();
    cluster
}

pub(crate) async fn survey<E: Env>(
    client: &Client<E>,
    cluster: &mut Cluster<E>,
    plan: &Plan,
    dead_letters: Option<Str>,
    roles: &[Role],
) -> Result<Survey, Error> {
    let mut names = topics::all(plan);
    names.extend(dead_letters.filter(|it| !names.contains(it)));
    let sizes = topics::sizes(cluster, &names).await?;
    if let Some(name) = names.iter().find(|name| !sizes.contains_key(*name)) {
        return Err(unknown(name));
    }
    let standbys = roles
        .iter()
        .filter(|it| matches!(it, Role::Standby(_)))
        .filter_map(|it| it.task());
    let read: Vec<_> = standbys.flat_map(|id| inputs(plan, id, &sizes)).collect();
    Ok(Survey {
        of_standbys: committed(cluster, plan, &read).await?,
        settings: Settings::read(client, plan, &names).await?,
        sizes,
    })
}

/// The committed offsets as they are, without waiting for open transactions.
pub(crate) async fn committed<E: Env>(
    cluster: &mut Cluster<E>,
    plan: &Plan,
    partitions: &[TopicPartition],
) -> Result<Vec<InputOffset>, Error> {
    if partitions.is_empty() {
        return Ok(Vec::new());
    }
    let (group, deadline) = (Str::from(plan.application()), cluster.deadline());
    let found = cluster
        .fetch_offsets(&group, Some(partitions), false, deadline)
        .await?;
    found
        .into_iter()
        .map(|(at, it)| Ok(input_offset(&at, &it?)))
        .collect()
}

/// The inputs of a task that exist. A merged topic can have fewer partitions than there are tasks.
pub(crate) fn inputs(plan: &Plan, id: TaskId, sizes: &Sizes) -> Vec<TopicPartition> {
    let topics = plan.subtopologies()[id.subtopology].inputs();
    let topics = topics.filter(|topic| id.partition < sizes[*topic]);
    (topics.map(|topic| TopicPartition::new(topic, id.partition))).collect()
}

pub(crate) async fn look_up<E: Env>(
    client: Client<E>,
    plan: Plan,
    dead_letters: Option<Str>,
    roles: Vec<Role>,
    is_first: bool,
) -> Result<Found, Error> {
    let mut cluster = connect(&client);
    let mut survey = survey(&client, &mut cluster, &plan, dead_letters, &roles).await?;
    survey.settings.apply(&client, &plan).await?;
    if is_first {
        survey.settings.lift_retention(&client, &plan).await?;
    }
    let sizes = survey.sizes.clone();
    let (mut found, mut read, mut restored) = (Found::default(), Vec::new(), Vec::new());
    for role in &roles {
        if let Role::Active(id) = *role {
            // The broker that has responded may not know yet of added partitions.
            let inputs = inputs(&plan, id, &sizes);
            if inputs.is_empty() {
                return Err(unknown(format_args!("the input of task {id}")));
            }
            read.extend(inputs);
        }
        for store in role.stores(&plan) {
            restored.extend(role.partitions(store, &sizes));
            let topic = cluster.metadata().topic(&store.topic);
            let id = topic.ok_or_else(|| unknown(&store.topic))?.id;
            found.topic_ids.insert(store.topic.clone(), id);
        }
    }
    if is_first {
        found.without_offsets = past::without_offsets(&client, &mut cluster, &plan, &sizes).await?;
    }
    if !read.is_empty() {
        let (group, deadline) = (Str::from(plan.application()), cluster.deadline());
        for (at, offset) in (cluster.fetch_offsets(&group, Some(&read), true, deadline)).await? {
            found.committed.insert(at, offset?);
        }
        found.cluster_id = cluster
            .metadata()
            .cluster_id
            .as_deref()
            .unwrap_or_default()
            .to_owned();
        found.known_stores = past::known_stores(&client, &mut cluster, &plan).await?;
    }
    for at in read.iter().filter(|it| plan.starts_at_end(&it.topic)) {
        if !found.first_sizes.contains_key(&at.topic) {
            let size = first_size(&mut cluster, &plan, &at.topic, sizes[&at.topic]).await?;
            found.first_sizes.insert(at.topic.clone(), size);
        }
    }
    read.extend(restored);
    let starts = offsets(&mut cluster, &read, OffsetSpec::Earliest).await?;
    let ends = offsets(&mut cluster, &read, OffsetSpec::Latest).await?;
    let logs = starts.into_iter().zip(ends).map(|(start, end)| start..end);
    found.logs = read.into_iter().zip(logs).collect();
    Ok(Found {
        roles,
        survey,
        ..found
    })
}

/// The offset of any partition can say it. Without one, this is the first start.
async fn first_size<E: Env>(
    cluster: &mut Cluster<E>,
    plan: &Plan,
    topic: &Str,
    size: i32,
) -> Result<i32, Error> {
    let partitions = Vec::from_iter((0..size).map(|it| TopicPartition::new(topic.clone(), it)));
    let offsets = committed(cluster, plan, &partitions).await?;
    Ok((offsets.iter().filter_map(InputOffset::first_size)).fold(size, i32::min))
}

pub(crate) async fn offsets<E: Env>(
    cluster: &mut Cluster<E>,
    partitions: &[TopicPartition],
    spec: OffsetSpec,
) -> Result<Vec<Offset>, Error> {
    let places = partitions.iter().map(|at| (at.clone(), spec)).collect();
    let deadline = cluster.deadline();
    let found = (cluster.list_offsets(places, Isolation::ReadUncommitted, deadline)).await;
    let offset = |at: &TopicPartition| {
        let found = found.get(at).cloned().transpose()?;
        found.and_then(|it| it.offset).ok_or_else(|| unknown(at))
    };
    partitions.iter().map(offset).collect()
}

fn unknown(what: impl std::fmt::Display) -> Error {
    let text = format!("The broker does not know {what}.");
    Error::server_with(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, Some(&text))
}
