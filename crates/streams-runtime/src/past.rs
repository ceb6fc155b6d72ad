//! What the brokers know about earlier runs of an application.

use std::collections::BTreeSet;
use std::time::Duration;

use client::consumer::Start;
use client::{Client, Cluster, Consumer, Error, Offset, OffsetSpec, Str, TopicPartition, Topics};
use env::Env;
use topology::Plan;
use topology::runtime::InputOffset;

use crate::lookup::{input_offset, offsets};
use crate::topics::Sizes;

const FETCH_WAIT: Duration = Duration::from_millis(100);

/// The offsets of the group name them. Those of Java or of a tool do not, so the changelogs do.
pub(crate) async fn known_stores<E: Env>(
    client: &Client<E>,
    cluster: &mut Cluster<E>,
    plan: &Plan,
) -> Result<BTreeSet<String>, Error> {
    let all = all_offsets(cluster, plan, false).await?;
    let known = InputOffset::stores(&all);
    if all.is_empty() || !known.is_empty() {
        return Ok(known);
    }
    cluster.refresh(Topics::All, cluster.deadline()).await?;
    // `shop-eu-sums-changelog` can belong to `shop` or to `shop-eu`.
    let (own, groups) = (
        plan.application(),
        client.admin().list_groups(&[], &[]).await?,
    );
    let longer = groups.iter().map(|it| &*it.group_id);
    let longer = Vec::from_iter(longer.filter(|it| it.len() > own.len()));
    let store = |topic: &str| {
        let name = store_of(topic, own)?;
        let is_foreign = longer.iter().any(|it| store_of(topic, it).is_some());
        (!is_foreign || plan.store(name).is_some()).then(|| name.to_owned())
    };
    let changelogs = (cluster.metadata().topics()).filter(|it| store(&it.name).is_some());
    let partitions = changelogs.flat_map(|it| partitions(&it.name, it.partitions.len() as i32));
    let partitions = Vec::from_iter(partitions);
    let ends = offsets(cluster, &partitions, OffsetSpec::Latest).await?;
    let written = (partitions.iter().zip(ends)).filter(|(_, end)| *end > Offset(0));
    Ok(written.filter_map(|(at, _)| store(&at.topic)).collect())
}

/// A changelog with committed records, if the group has no offsets. One transaction writes both, so
/// the offsets have expired or were deleted.
pub(crate) async fn without_offsets<E: Env>(
    client: &Client<E>,
    cluster: &mut Cluster<E>,
    plan: &Plan,
    sizes: &Sizes,
) -> Result<Option<Str>, Error> {
    let stores = plan.stores().iter().filter(|it| it.subtopology.is_some());
    let all = Vec::from_iter(stores.flat_map(|it| partitions(&it.topic, sizes[&it.topic])));
    if all.is_empty() || !all_offsets(cluster, plan, false).await?.is_empty() {
        return Ok(None);
    }
    let ends = offsets(cluster, &all, OffsetSpec::Latest).await?;
    let written = (all.into_iter().zip(ends)).filter(|(_, end)| *end > Offset(0));
    let Some(topic) = first_committed(client, written.map(|(at, _)| at).collect()).await? else {
        return Ok(None);
    };
    // Another instance may have made the application's first commit meanwhile.
    Ok(all_offsets(cluster, plan, true)
        .await?
        .is_empty()
        .then_some(topic))
}

/// The topic of the first committed record that comes from these partitions.
async fn first_committed<E: Env>(
    client: &Client<E>,
    mut open: Vec<TopicPartition>,
) -> Result<Option<Str>, Error> {
    let config = client.config().clone();
    let mut consumer = Consumer::new(client.env(), config.client, config.consumer);
    let from_start = |at: &TopicPartition| (at.clone(), Start::Place(OffsetSpec::Earliest));
    consumer.assign(open.iter().map(from_start));
    while !open.is_empty() {
        if let Some(record) = consumer.poll_once(FETCH_WAIT).await?.pop() {
            return Ok(Some(record.at.topic));
        }
        open.retain(|at| consumer.lag(at) != Some(0));
    }
    Ok(None)
}

async fn all_offsets<E: Env>(
    cluster: &mut Cluster<E>,
    plan: &Plan,
    are_stable: bool,
) -> Result<Vec<InputOffset>, Error> {
    let (group, deadline) = (Str::from(plan.application()), cluster.deadline());
    let all = (cluster.fetch_offsets(&group, None, are_stable, deadline)).await?;
    let offset = |(at, it): (_, &Result<_, _>)| Some(input_offset(at, it.as_ref().ok()?));
    Ok(all.iter().filter_map(offset).collect())
}

fn store_of<'a>(topic: &'a str, application: &str) -> Option<&'a str> {
    let name = topic.strip_prefix(application)?.strip_prefix('-')?;
    name.strip_suffix("-changelog")
}

fn partitions(topic: &Str, size: i32) -> impl Iterator<Item = TopicPartition> {
    (0..size).map(|it| TopicPartition::new(topic.clone(), it))
}
