//! `ottla group list` and `ottla group share list`

use std::collections::{BTreeMap, BTreeSet};

use admin::exit::Exit;
use admin::group::lag::{Lag, PartitionCounts};
use admin::group::list::{ListedGroup, groups};
use admin::group::reading::EMPTY;
use admin::group::share::SHARE;
use admin::output::{self, Output, printable, some, tell};
use admin::range::{self, Ends, Found};
use anyhow::Result;
use clap::Args;
use client::{Admin, Isolation, TopicPartition};
use env::{Clock as _, Either, Env as _, race};
use env_tokio::TokioEnv;
use protocol::Str;
use types::{ErrorCode, Mono};

/// Committed offsets and members get this part of the command's time, so that a slow coordinator does not fail the list.
const TIMEOUT_PARTS: u32 = 3;

/// List groups with their lag.
///
/// A lag with `+` leaves out partitions without a committed offset.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla group list
  ottla group list --state Empty,Dead
  ottla group list --output jsonl | jq -r .group

Replaces: kafka-consumer-groups.sh --list, kafka-groups.sh --list")]
pub(super) struct List {
    /// Only groups in these states: Stable, Empty, PreparingRebalance, CompletingRebalance,
    /// Assigning, Reconciling, NotReady, Dead.
    #[arg(long, value_name = "STATE", value_delimiter = ',')]
    pub state: Vec<String>,
    /// Only groups of these types: classic, consumer, share, streams.
    #[arg(long = "type", value_name = "TYPE", value_delimiter = ',')]
    pub types: Vec<String>,
}

pub(super) async fn run(
    admin: &mut Admin<TokioEnv>,
    states: &[String],
    types: &[String],
    output: Output,
) -> Result<Exit> {
    let mut rows = groups(admin, states, types).await?;
    // Before the ends, so that no lag is too low.
    let cluster = admin.cluster();
    let deadline = cluster
        .now()
        .after(cluster.options().timeout / TIMEOUT_PARTS);
    let positions = positions(admin, &rows, deadline).await;
    let uncommitted = uncommitted(admin, &rows, &positions, deadline).await;
    let read = positions.values().flat_map(|it| match it {
        Position::Committed(offsets) => offsets.as_slice(),
        Position::Unfinished(_) => &[],
    });
    let read = Vec::from_iter(BTreeSet::from_iter(read.map(|(at, _)| at.clone())));
    let ends = range::ends_of_each(admin, &read, Isolation::ReadUncommitted).await;
    let mut unknown = Vec::new();
    for row in &mut rows {
        row.uncommitted = uncommitted.get(&row.group).copied();
        let is_partial = row.uncommitted > Some(0);
        match positions.get(&row.group).and_then(|it| it.lags(&ends)) {
            Some(lags) => {
                let records = lags.into_iter().reduce(i64::saturating_add);
                row.lag = records.map(|records| Lag {
                    records,
                    is_partial,
                });
            }
            None => unknown.push(printable(&row.group).to_string()),
        }
    }
    output::list(output, &rows)?;
    if output.is_text()
        && rows
            .iter()
            .any(|it| it.lag.is_some_and(|lag| lag.is_partial))
    {
        tell!(
            "{}; `ottla group describe GROUP` tells how many",
            Lag::LEGEND
        );
    }
    if !unknown.is_empty() {
        tell!(
            "the lag of {} is not known: `ottla group describe GROUP` says why, and `--timeout 60s` waits longer",
            some(&unknown)
        );
    }
    Ok(Exit::Ok)
}

/// How far a group is in each of its partitions.
enum Position {
    Committed(Vec<(TopicPartition, i64)>),
    /// The coordinator of a share group tells the lags itself.
    Unfinished(Vec<(TopicPartition, Option<i64>)>),
}

/// Leaves out the groups whose offsets are refused or late.
async fn positions(
    admin: &mut Admin<TokioEnv>,
    groups: &[ListedGroup],
    deadline: Mono,
) -> BTreeMap<String, Position> {
    let clock = *admin.cluster().env().clock();
    let mut found = BTreeMap::new();
    for group in groups {
        match race(Position::of(admin, group), clock.sleep_until(deadline)).await {
            Either::First(position) => {
                found.extend(position.ok().map(|it| (group.group.clone(), it)))
            }
            Either::Second(()) => break,
        }
    }
    found
}

/// How many partitions the lag of each group leaves out. If its members are not described in time, only the topics
/// with offsets count.
async fn uncommitted(
    admin: &mut Admin<TokioEnv>,
    groups: &[ListedGroup],
    positions: &BTreeMap<String, Position>,
    deadline: Mono,
) -> BTreeMap<String, usize> {
    let committed = positions.values().flat_map(Position::partitions);
    let mut topics: BTreeSet<Str> = committed.map(|at| at.topic.clone()).collect();
    let mut assigned = BTreeMap::new();
    let clock = *admin.cluster().env().clock();
    for group in groups.iter().filter(|it| it.state != EMPTY) {
        let ids = [Str::from(&group.group)];
        let Either::First(mut found) =
            race(admin.describe_groups(&ids), clock.sleep_until(deadline)).await
        else {
            break;
        };
        if let Some((_, Ok(found))) = found.pop() {
            let partitions = Vec::from_iter(found.members.into_iter().flat_map(|it| it.assignment));
            topics.extend(partitions.iter().map(|at| at.topic.clone()));
            assigned.insert(&group.group, partitions);
        }
    }
    let counts = PartitionCounts::of(admin, topics).await;
    let of_group = |(id, position): (&String, &Position)| {
        let assigned = assigned.get(id).into_iter().flatten();
        (
            id.clone(),
            counts.uncommitted(position.partitions(), assigned),
        )
    };
    positions.iter().map(of_group).collect()
}

impl Position {
    async fn of(admin: &mut Admin<TokioEnv>, group: &ListedGroup) -> Result<Position> {
        let id = Str::from(&group.group);
        if group.group_type == SHARE {
            let offsets = admin::group::show::share_offsets(admin, &id)
                .await?
                .into_iter();
            let started = offsets.filter(|(_, it)| it.start.is_some());
            return Ok(Position::Unfinished(
                started.map(|(at, it)| (at, it.lag)).collect(),
            ));
        }
        let offsets = admin::group::show::committed(admin, &id, false)
            .await?
            .into_iter();
        let offsets = offsets.map(|(at, it)| (at, it.offset.0));
        Ok(Position::Committed(offsets.collect()))
    }

    fn partitions(&self) -> Vec<&TopicPartition> {
        match self {
            Position::Committed(offsets) => offsets.iter().map(|(at, _)| at).collect(),
            Position::Unfinished(lags) => lags.iter().map(|(at, _)| at).collect(),
        }
    }

    /// `None` if the lag of a partition is not known.
    fn lags(&self, ends: &Found<Ends>) -> Option<Vec<i64>> {
        let offsets = match self {
            Position::Unfinished(lags) => return lags.iter().map(|(_, lag)| *lag).collect(),
            Position::Committed(offsets) => offsets.iter(),
        };
        // The offsets of a deleted topic stay for a while.
        let deleted = Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
        offsets
            .filter(|(at, _)| ends.errors.get(at).is_none_or(|it| it.code() != deleted))
            .map(|(at, offset)| Some(ends.found.get(at)?.lag(*offset)))
            .collect()
    }
}
