//! How far groups are behind, and the transactions that hold them back.
//!
//! A partition that a member holds without a committed offset counts with all its records. Otherwise a consumer that is
//! stuck at its first record would look as if it had caught up.

use std::collections::BTreeMap;

use admin::group::list;
use admin::group::reading::{self, EMPTY, Reading};
use admin::group::share::SHARE;
use admin::group::show::{DescribedGroup, GroupPartition};
use admin::range::Ends;
use admin::topic::offsets::Partitions;
use admin::{topic, txn};
use client::TopicPartition;
use protocol::Str;
use serde_json::{Value, json};
use types::Uuid;

use super::{Answer, Call};
use crate::problem::Attempt as _;

/// For each topic: the lag, if it is known, and the number of partitions that it includes.
type Lags<'a> = BTreeMap<&'a str, (Option<i64>, usize)>;

/// Consumer groups with members are asked. The lags of the others are those of the last survey.
pub(super) async fn list(Call { admin, node, .. }: Call<'_>) -> Answer {
    let groups = list::groups(admin, &[], &[]).await?;
    let hidden = list::hidden(admin, &groups).await?;
    let topics = topic::list(admin).await?;
    let partitions = Partitions::of(&topics);
    let is_asked = |it: &&list::ListedGroup| {
        it.state != EMPTY && it.group_type != SHARE && !hidden.contains(&it.group)
    };
    let readings = Reading::of_each(admin, groups.iter().filter(is_asked), &partitions).await;
    let ends = reading::ends(admin, &readings, &partitions).await;
    let names = BTreeMap::from_iter(topics.iter().map(|it| (it.id, it.name.as_str())));
    let sizes = BTreeMap::from_iter(
        topics
            .iter()
            .map(|it| (it.name.as_str(), it.partitions.len())),
    );
    let history = node.history.read().await;
    let surveyed = |group: &str| {
        let id = Str::from(group);
        let lags = history.last_lags.range((id.clone(), Uuid::ZERO)..);
        Lags::from_iter(
            lags.take_while(|(key, _)| key.0 == id)
                .filter_map(|(key, lag)| {
                    let committed = history.last_committed.get(key).copied().unwrap_or(0);
                    Some((*names.get(&key.1)?, (*lag, committed)))
                }),
        )
    };
    let rows = groups.iter().map(|group| {
        let (is_hidden, reading) = (hidden.contains(&group.group), readings.get(&group.group));
        let lags = match reading {
            _ if is_hidden => Lags::new(),
            Some(reading) => lags_of(reading, &ends),
            None => surveyed(&group.group),
        };
        let left_out = lags
            .iter()
            .map(|(name, it)| (*name, sizes[name].saturating_sub(it.1)));
        let left_out = BTreeMap::from_iter(left_out);
        let is_unasked = is_hidden || (is_asked(&group) && reading.is_none());
        let mut row = json!(group);
        row["lags"] = Value::from_iter(lags.iter().map(|(name, it)| (*name, it.0)));
        row["has_whole_lag"] = json!(!is_unasked && lags.values().all(|it| it.0.is_some()));
        row["uncommitted"] = json!(left_out.values().sum::<usize>());
        row["uncommitted_by_topic"] = json!(left_out);
        row
    });
    Ok(rows.collect())
}

fn lags_of<'a>(reading: &'a Reading, ends: &BTreeMap<TopicPartition, Ends>) -> Lags<'a> {
    let mut lags = Lags::new();
    for (at, position) in &reading.positions {
        let lag = ends.get(at).map(|it| it.lag(position.unwrap_or(0)));
        let (sum, partitions) = lags.entry(at.topic.as_str()).or_insert((Some(0), 0));
        *sum = sum.zip(lag).map(|(sum, lag)| sum.saturating_add(lag));
        *partitions += 1;
    }
    lags
}

/// Gives the description of a group the lags of the [`list()`]. A sum that would leave out a partition becomes null.
pub(super) fn complete(group: &DescribedGroup, answer: &mut Value) {
    let is_unstarted = |it: &GroupPartition| it.committed.is_none() && it.member.is_some();
    let mut total = Some(0_i64);
    for (index, it) in group.partitions.iter().enumerate() {
        let mut lag = it.lag;
        if is_unstarted(it) {
            lag = it.end.zip(it.start).map(|(end, start)| end - start);
            answer["partitions"][index]["lag"] = json!(lag);
        }
        if is_unstarted(it) || it.committed.is_some() {
            total = total.zip(lag).map(|(sum, lag)| sum.saturating_add(lag));
        }
    }
    let unstarted = group
        .partitions
        .iter()
        .filter(|it| is_unstarted(it))
        .count();
    let uncommitted = answer["uncommitted"].as_u64().unwrap_or(0);
    answer["lag"] = json!(total);
    answer["unstarted"] = json!(unstarted);
    answer["uncommitted"] = json!(uncommitted.saturating_sub(unstarted as u64));
}

/// The transactions at which a consumer group waits, if it reads only committed records.
pub(super) async fn blockers(call: Call<'_>) -> Answer {
    let group = Str::from(call.text("group")?);
    let partitions = Partitions::ask(call.admin).await?;
    let reading = Reading::of(call.admin, &group, true, &partitions).await;
    let reading = reading.when(&format!("group {group}"))?;
    let mut read = partitions.led;
    read.retain(|at| reading.positions.contains_key(at));
    let (mut blockers, _) = txn::blockers::find(call.admin, &read).await?;
    blockers.retain(|it| reading.waits_for(it));
    Ok(json!(blockers))
}
