//! Reads what changes while a backup begins: which topics and groups there are, and where the partitions end.

use std::collections::BTreeMap;
use std::time::Duration;

use admin::exit::Failure;
use admin::output::{some, tell};
use anyhow::Result;
use client::cluster::Backoff;
use client::{Admin, Error, Isolation, Lane, OffsetSpec, Topic, TopicPartition};
use env::{Clock, Env as _};
use env_tokio::TokioEnv;
use metadata::names::OFFSETS_TOPIC;
use protocol::list_groups_response::ListedGroup;
use protocol::{FindCoordinatorRequest, Str};
use types::{ErrorCode, Mono};

use super::{leader, visible};

const PAUSE: Duration = Duration::from_millis(250);
/// Most transactions end before that.
const QUIET_WAIT: Duration = Duration::from_secs(1);

/// The offsets topic has 50 partitions by default.
const PROBED_PARTITIONS: u32 = 1_000;

/// Lists the topics but the internal ones, from a broker that knows all topics and leaders that the others know.
///
/// A broker that is cut off from the controller goes on answering, also as the leader that it was. Its ends would be
/// older than the offsets of the groups.
pub(super) async fn topics(admin: &mut Admin<TokioEnv>) -> Result<Vec<Topic>> {
    let failed = |error| Failure::client("comparing the topics of all brokers", &error);
    let mut backoff = Backoff::new(admin.cluster().deadline());
    loop {
        let error = match topics_unless_behind(admin).await {
            Ok(topics) => return Ok(topics),
            Err(error) if error.is_retriable() => error,
            Err(error) => return Err(failed(error).into()),
        };
        let paused = admin.cluster().pause(&mut backoff, error).await;
        paused.map_err(failed)?;
    }
}

async fn topics_unless_behind(admin: &mut Admin<TokioEnv>) -> client::Result<Vec<Topic>> {
    let others = leader::topics_of_all_brokers(admin).await?;
    let mut topics = admin.list_topics().await?;
    let cluster = admin.cluster();
    for other in others.into_iter().flatten() {
        let name = other.name.unwrap_or_default();
        let own = cluster.metadata().topic(&name);
        let own = own.filter(|own| own.id == other.topic_id);
        let is_known = other.partitions.iter().all(|it| {
            let own = own.and_then(|own| own.partitions.get(&it.partition_index));
            own.is_some_and(|own| own.leader_epoch >= it.leader_epoch)
        });
        if !is_known {
            cluster.change_broker();
            let why = format!("The brokers disagree about topic {name}.");
            let code = ErrorCode::LEADER_NOT_AVAILABLE;
            return Err(Error::server_with(code, Some(&why)));
        }
    }
    topics.retain(|it| !it.internal);
    Ok(topics)
}

/// Lists all groups, or fails.
///
/// Each broker lists the groups that it coordinates at that moment. No broker reports an error for a group whose
/// coordinator is missing, moves while the brokers are asked, or does not know yet that it is the coordinator.
pub(super) async fn groups(admin: &mut Admin<TokioEnv>) -> client::Result<Vec<ListedGroup>> {
    let is_hidden = visible::is_hidden(admin, OFFSETS_TOPIC).await?;
    let mut backoff = Backoff::new(admin.cluster().deadline());
    loop {
        match groups_unless_moving(admin, is_hidden).await {
            Err(error) if error.is_retriable() => {
                admin.cluster().pause(&mut backoff, error).await?
            }
            listed => return listed,
        }
    }
}

async fn groups_unless_moving(
    admin: &mut Admin<TokioEnv>,
    is_hidden: bool,
) -> client::Result<Vec<ListedGroup>> {
    let coordinators = async |admin: &mut Admin<TokioEnv>| match is_hidden {
        true => coordinators_of_probes(admin).await,
        false => coordinators(admin).await,
    };
    let before = coordinators(admin).await?;
    let do_all_agree = before.iter().all(|it| *it == before[0]);
    if do_all_agree && before.iter().flatten().all(|(_, (leader, _))| *leader >= 0) {
        let groups = admin.list_groups(&[], &[]).await?;
        if coordinators(admin).await? == before {
            return Ok(groups);
        }
    }
    let why = "A coordinator is missing, or the brokers disagree about it.";
    Err(Error::server_with(
        ErrorCode::COORDINATOR_NOT_AVAILABLE,
        Some(why),
    ))
}

/// The leader of each partition of the offsets topic with its epoch, as each broker knows them.
async fn coordinators(
    admin: &mut Admin<TokioEnv>,
) -> client::Result<Vec<BTreeMap<i32, (i32, i32)>>> {
    let mut views = Vec::new();
    for topics in leader::topics_of_all_brokers(admin).await? {
        let offsets = topics
            .iter()
            .filter(|it| it.name.as_deref() == Some(OFFSETS_TOPIC));
        let partitions = offsets.flat_map(|it| &it.partitions);
        views.push(
            partitions
                .map(|it| (it.partition_index, (it.leader_id, it.leader_epoch)))
                .collect(),
        );
    }
    Ok(views)
}

/// The same for a user who may not describe the offsets topic, without the epochs. It asks for the coordinators of
/// made-up groups. Their names have consecutive hash codes, so each partition has one of them.
async fn coordinators_of_probes(
    admin: &mut Admin<TokioEnv>,
) -> client::Result<Vec<BTreeMap<i32, (i32, i32)>>> {
    let name = |number: u32| {
        let digits = [number / 31, number % 31].map(|it| char::from(b'0' + it as u8));
        Str::from(format!("ottla-backup-probe-{}", String::from_iter(digits)))
    };
    let request = FindCoordinatorRequest {
        coordinator_keys: (0..PROBED_PARTITIONS).map(name).collect(),
        ..FindCoordinatorRequest::default()
    };
    let (cluster, mut views) = (admin.cluster(), Vec::new());
    let deadline = cluster.deadline();
    cluster.refresh(client::Topics::None, deadline).await?;
    for id in Vec::from_iter(cluster.metadata().nodes().map(|it| it.id)) {
        let limit = deadline.min(cluster.now().after(cluster.options().request_timeout));
        let connection = cluster.node(Lane::Main, id, limit).await?;
        let version = connection.version::<FindCoordinatorRequest>(4, i16::MAX)?;
        let mut found = connection.send(&request, version)?.answer(limit).await?;
        found.coordinators.sort_by(|a, b| a.key.cmp(&b.key));
        let mut view = BTreeMap::new();
        for (it, number) in found.coordinators.iter().zip(0..) {
            let why = format!(
                "To prove that no group is missing, the user needs Describe on all groups or on {OFFSETS_TOPIC}."
            );
            let is_refused = it.error_code == ErrorCode::GROUP_AUTHORIZATION_FAILED.0;
            Error::check(it.error_code, is_refused.then_some(&*why))?;
            view.insert(number, (it.node_id, 0));
        }
        views.push(view);
    }
    Ok(views)
}

/// A topic that is deleted meanwhile is left out.
pub(super) async fn starts(
    admin: &mut Admin<TokioEnv>,
    mut topics: Vec<&Topic>,
) -> Result<BTreeMap<TopicPartition, i64>> {
    offsets(
        admin,
        &mut topics,
        OffsetSpec::Earliest,
        Isolation::ReadUncommitted,
    )
    .await
}

/// The last stable offsets, once they include all records that the topics have now. The partitions for which that has
/// not happened by `until` are added to `held_back`. A topic that is deleted meanwhile is left out.
///
/// An application has written its results and stored its position. Another producer's open transaction lies before
/// these results. A backup without them but with the position would lose them: the application does not make them again.
pub(super) async fn ends(
    admin: &mut Admin<TokioEnv>,
    mut topics: Vec<&Topic>,
    until: Mono,
    held_back: &mut Vec<String>,
) -> Result<BTreeMap<TopicPartition, i64>> {
    let clock = *admin.cluster().env().clock();
    let (started, mut has_told) = (clock.mono(), false);
    let wanted = offsets(
        admin,
        &mut topics,
        OffsetSpec::Latest,
        Isolation::ReadUncommitted,
    )
    .await?;
    loop {
        // All are asked again, so that the ends are from one time.
        let ends = offsets(
            admin,
            &mut topics,
            OffsetSpec::Latest,
            Isolation::ReadCommitted,
        )
        .await?;
        let open = ends.iter().filter(|(at, end)| **end < wanted[at]);
        let open: Vec<_> = open.map(|(at, _)| at.to_string()).collect();
        if open.is_empty() || clock.mono() >= until {
            held_back.extend(open);
            return Ok(ends);
        }
        if clock.mono().since(started) >= QUIET_WAIT && !std::mem::replace(&mut has_told, true) {
            tell!("waiting for open transactions in {}", some(&open));
        }
        clock.sleep_until(clock.mono().after(PAUSE)).await;
    }
}

/// Takes deleted topics out of `topics`.
async fn offsets(
    admin: &mut Admin<TokioEnv>,
    topics: &mut Vec<&Topic>,
    place: OffsetSpec,
    isolation: Isolation,
) -> Result<BTreeMap<TopicPartition, i64>> {
    loop {
        let partitions = topics.iter().flat_map(|topic| {
            let numbers = topic.partitions.keys();
            numbers.map(|number| TopicPartition::new(topic.name.clone(), *number))
        });
        let found = leader::offsets(admin, partitions.collect(), place, isolation).await;
        let count = topics.len();
        if found.is_err() {
            let left = self::topics(admin).await?;
            topics.retain(|topic| left.iter().any(|it| it.id == topic.id));
        }
        if topics.len() == count {
            return found;
        }
    }
}
