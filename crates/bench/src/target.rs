//! The topic of a run, and where its leaders are.
//!
//! Leaders are looked up once. A run that followed them would measure the pauses of its client.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::ops::Range;

use admin::exit::{Exit, Failure};
use admin::output::{command, tell};
use anyhow::{Context as _, Result};
use client::admin::{NewTopic, TopicRef};
use client::{
    Admin, ClientOptions, Connection, CoordinatorKind, Isolation, Node, OffsetSpec, TopicPartition,
};
use env::{Entropy as _, Env as _};
use env_tokio::TokioEnv;
use protocol::{FindCoordinatorRequest, Request, Str};
use rand_core::Rng as _;

use super::link::Link;
use super::options::Common;

/// Brokers refuse to create 10,000 partitions at once.
const PARTITIONS_AT_ONCE: i32 = 5_000;

/// The name of the topic. Creates it, unless the options name one.
pub(super) async fn choose(
    admin: &mut Admin<TokioEnv>,
    common: &Common,
    partitions: i32,
) -> Result<Str> {
    if let Some(name) = &common.topic {
        let failure = |error| Failure::client(&format!("topic {name}"), &error);
        let found = admin.describe_topics(&[Str::from(name)]).await;
        for (_, topic) in found.map_err(failure)? {
            topic.map_err(failure)?;
        }
        return Ok(Str::from(name));
    }
    let partitions = common.partitions.unwrap_or(partitions);
    let topic = NewTopic {
        partitions: Some(partitions.min(PARTITIONS_AT_ONCE)),
        replication_factor: common.replication_factor,
        configs: common.config.iter().cloned().collect(),
        ..NewTopic::new(fresh_name(admin.cluster().env(), "topic"))
    };
    let name = topic.name.clone();
    let failure = |error| Failure::client(&format!("creating topic {name}"), &error);
    for (_, created) in admin
        .create_topics(&[topic], false)
        .await
        .map_err(failure)?
    {
        created.map_err(failure)?;
    }
    if let Err(error) = grow(admin, &name, partitions).await {
        clean_up(admin, common, &name).await;
        return Err(failure(error).into());
    }
    Ok(name)
}

/// Adds the partitions that the new topic still lacks.
async fn grow(admin: &mut Admin<TokioEnv>, topic: &Str, partitions: i32) -> client::Result<()> {
    let mut count = PARTITIONS_AT_ONCE;
    while count < partitions {
        count = partitions.min(count.saturating_add(PARTITIONS_AT_ONCE));
        admin.create_partitions(topic, count, &[], false).await?;
        let (cluster, last) = (
            admin.cluster(),
            TopicPartition::new(topic.clone(), count - 1),
        );
        cluster.leader(&last, cluster.deadline()).await?;
    }
    Ok(())
}

/// Deletes the topic that [`choose`] has created. The result of the run stands even if this fails.
pub(super) async fn clean_up(admin: &mut Admin<TokioEnv>, common: &Common, topic: &Str) {
    if common.keep {
        tell!("kept topic {topic}");
    } else if common.topic.is_none() {
        let deleted = admin.delete_topics(&[TopicRef::Name(topic.clone())]).await;
        if let Err(error) = deleted.and_then(|all| all.into_iter().try_for_each(|it| it.1)) {
            tell!(
                "ottla: topic {topic} is left: {error}\nnext: {}",
                command!("ottla topic delete {}", topic)
            );
        }
    }
}

/// All names have the same start, so that one prefixed ACL covers them.
fn fresh_name(env: &TokioEnv, purpose: &'static str) -> Str {
    let random = env.entropy().stream(purpose, 0).next_u32();
    Str::from(format!("ottla-bench-{random:08x}"))
}

pub(super) struct Target {
    env: TokioEnv,
    pub options: ClientOptions,
    /// It knows the versions and features of the cluster.
    any: Connection<TokioEnv>,
    pub cluster_id: Option<String>,
    pub brokers: Vec<Node>,
    pub topic: Str,
    pub replicas: usize,
    /// Whether an answer has named the wait of a quota.
    pub is_throttled: Cell<bool>,
    /// For each partition, the place of its leader in `brokers`.
    leaders: Vec<usize>,
}

impl Target {
    pub async fn find(admin: &mut Admin<TokioEnv>, topic: &Str) -> Result<Target> {
        let failure = |error| Failure::client(&format!("topic {topic}"), &error);
        let (cluster, first) = (admin.cluster(), TopicPartition::new(topic.clone(), 0));
        let deadline = cluster.deadline();
        cluster.leader(&first, deadline).await.map_err(failure)?;
        let any = cluster.any(deadline).await.map_err(failure)?;
        let known = cluster.metadata().topic(topic);
        let count = known.map_or(0, |it| it.partitions.len());
        // The leaders in the metadata may not know a new topic yet. This waits until they answer.
        offsets(admin, topic, count, OffsetSpec::Latest).await?;

        let cluster = admin.cluster();
        let metadata = cluster.metadata();
        let brokers: Vec<Node> = metadata.nodes().cloned().collect();
        let leader = |partition| {
            let at = TopicPartition::new(topic.clone(), partition);
            let (id, _) = metadata.leader(&at).map_err(failure)?;
            let place = brokers.iter().position(|broker| broker.id == id);
            place.with_context(|| format!("the leader of {at} has no address"))
        };
        Ok(Target {
            env: cluster.env().clone(),
            options: cluster.options().clone(),
            any,
            is_throttled: Cell::new(false),
            cluster_id: metadata.cluster_id.clone(),
            topic: topic.clone(),
            replicas: metadata.partition(&first).map_or(0, |it| it.replicas.len()),
            leaders: (0..).take(count).map(leader).collect::<Result<_>>()?,
            brokers,
        })
    }

    pub fn note_throttle_time(&self, ms: i32) {
        self.is_throttled.update(|it| it || ms > 0);
    }

    pub fn admin(&self) -> Admin<TokioEnv> {
        Admin::new(&self.env, self.options.clone())
    }

    pub fn fresh_name(&self, purpose: &'static str) -> Str {
        fresh_name(&self.env, purpose)
    }

    pub fn partitions(&self) -> usize {
        self.leaders.len()
    }

    /// The highest version of a request from `min` to `max` that the cluster has.
    pub fn version<R: Request>(&self, min: i16, max: i16) -> Result<i16> {
        let version = self.any.version::<R>(min, max);
        Ok(version.map_err(|error| Failure::client("this workload", &error))?)
    }

    pub fn feature(&self, name: &str) -> i16 {
        let features = self.any.versions().features();
        features.get(name).copied().unwrap_or(0)
    }

    /// The offsets that each partition has now.
    pub async fn offsets(&self) -> Result<Vec<Range<i64>>> {
        let (mut admin, count) = (self.admin(), self.partitions());
        let starts = offsets(&mut admin, &self.topic, count, OffsetSpec::Earliest).await?;
        let ends = offsets(&mut admin, &self.topic, count, OffsetSpec::Latest).await?;
        Ok(starts.into_iter().zip(ends).map(|(a, b)| a..b).collect())
    }

    /// The partitions of each connection, if `connections` serve those of `wanted`.
    pub fn divide(&self, connections: usize, wanted: impl Fn(usize) -> bool) -> Vec<Vec<usize>> {
        let leaders = self.leaders.iter().copied().enumerate();
        divide(leaders.filter(|it| wanted(it.0)).collect(), connections)
    }

    pub async fn connect(&self, broker: &Node) -> Result<Link> {
        Link::open(&self.env, &self.options, &broker.host, broker.port).await
    }

    pub async fn connect_to_leader(&self, partition: usize) -> Result<Link> {
        self.connect(&self.brokers[self.leaders[partition]]).await
    }

    pub async fn connect_to_coordinator(&self, kind: CoordinatorKind, key: &Str) -> Result<Link> {
        let request = FindCoordinatorRequest {
            key: key.clone(),
            key_type: kind as i8,
            ..Default::default()
        };
        let version = self.version::<FindCoordinatorRequest>(1, 3)?;
        let mut any = self.connect_to_leader(0).await?;
        let found = any.call(&request, version, |it| it.error_code).await?;
        let port = u16::try_from(found.port).context("the port of the coordinator")?;
        Link::open(&self.env, &self.options, &found.host, port).await
    }
}

async fn offsets(
    admin: &mut Admin<TokioEnv>,
    topic: &Str,
    partitions: usize,
    spec: OffsetSpec,
) -> Result<Vec<i64>> {
    let all = (0..).take(partitions);
    let places = all.map(|partition| (TopicPartition::new(topic.clone(), partition), spec));
    let found = admin.list_offsets(places.collect(), Isolation::ReadUncommitted);
    let mut offsets = Vec::new();
    for (at, found) in found.await {
        let found = found.map_err(|error| Failure::client(&format!("partition {at}"), &error))?;
        let missing = || Failure::new(Exit::Failed, format!("partition {at} has no offset"));
        offsets.push(found.offset.ok_or_else(missing)?.0);
    }
    Ok(offsets)
}

/// Divides partitions, given with their leaders. A connection has one leader, and each partition gets a connection. So
/// there can be more connections than were asked for.
fn divide(partitions: Vec<(usize, usize)>, connections: usize) -> Vec<Vec<usize>> {
    if connections >= partitions.len() {
        let in_turn = partitions.iter().cycle().take(connections);
        return in_turn.map(|(partition, _)| vec![*partition]).collect();
    }
    // For each leader, its partitions and its number of connections.
    let mut leaders: BTreeMap<usize, (Vec<usize>, usize)> = BTreeMap::new();
    for (partition, leader) in partitions {
        let (led, _) = leaders.entry(leader).or_insert((Vec::new(), 1));
        led.push(partition);
    }
    for _ in leaders.len()..connections {
        let busiest = leaders
            .values_mut()
            .max_by_key(|(led, count)| led.len().div_ceil(*count));
        busiest
            .expect("there are more partitions than connections")
            .1 += 1;
    }
    let parts = leaders.values().flat_map(|(led, count)| {
        (0..*count).map(|first| led.iter().skip(first).step_by(*count).copied().collect())
    });
    parts.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_partition_gets_a_connection_to_its_leader() {
        let leaders = [0, 1, 0, 0, 2, 0, 1];
        for wanted in 1..20 {
            let parts = divide(leaders.into_iter().enumerate().collect(), wanted);
            assert_eq!(parts.len(), wanted.max(3));
            for part in &parts {
                let leader = leaders[part[0]];
                assert!(part.iter().all(|it| leaders[*it] == leader), "{parts:?}");
            }
            let mut served = parts.concat();
            assert_eq!(served.len(), wanted.max(7));
            served.sort_unstable();
            served.dedup();
            assert_eq!(served.len(), 7, "{parts:?}");
        }
    }
}
