//! Where a consumer group is in each partition that it reads, also in those in which it has never committed.

use std::collections::BTreeMap;

use client::{Admin, Isolation, OffsetSpec, TopicPartition};
use env_tokio::TokioEnv;
use protocol::Str;
use types::ErrorCode;

use super::list::ListedGroup;
use crate::cluster::if_answered_within;
use crate::range::Ends;
use crate::topic::offsets::{Partitions, offsets};
use crate::txn::blockers::Blocker;

/// The state of a group without members.
pub const EMPTY: &str = "Empty";
/// All groups together get this part of the client's timeout.
const TIMEOUT_PARTS: u32 = 4;

#[derive(Default)]
pub struct Reading {
    pub members: usize,
    /// The committed offsets. `None` in a partition that a member holds without one.
    pub positions: BTreeMap<TopicPartition, Option<i64>>,
}

impl Reading {
    /// Leaves out what `partitions` lacks: topics that are deleted, or that the user may not see.
    pub async fn of(
        admin: &mut Admin<TokioEnv>,
        group: &Str,
        may_have_members: bool,
        partitions: &Partitions,
    ) -> client::Result<Reading> {
        let mut reading = Reading::default();
        if may_have_members {
            for (_, described) in admin.describe_groups(std::slice::from_ref(group)).await {
                let members = described?.members;
                reading.members = members.len();
                let assigned = members.into_iter().flat_map(|it| it.assignment);
                reading.positions.extend(assigned.map(|at| (at, None)));
            }
        }
        for (at, committed) in admin.group_offsets(group, None).await? {
            reading.positions.insert(at, Some(committed?.offset.0));
        }
        reading.positions.retain(|at, _| partitions.contains(at));
        Ok(reading)
    }

    /// Leaves out the groups that are refused, or for which no time is left. Those with members come first.
    pub async fn of_each(
        admin: &mut Admin<TokioEnv>,
        groups: impl IntoIterator<Item = &ListedGroup>,
        partitions: &Partitions,
    ) -> BTreeMap<String, Reading> {
        let mut groups = Vec::from_iter(groups);
        groups.sort_by_key(|it| it.state == EMPTY);
        let patience = admin.cluster().options().timeout / TIMEOUT_PARTS;
        let mut readings = BTreeMap::new();
        if_answered_within(admin, patience, async |admin| {
            for it in groups {
                let id = Str::from(&it.group);
                let reading = match Reading::of(admin, &id, it.state != EMPTY, partitions).await {
                    Ok(reading) => reading,
                    Err(error) if error.code() == Some(ErrorCode::GROUP_ID_NOT_FOUND) => {
                        Reading::default()
                    }
                    Err(_) => continue,
                };
                readings.insert(it.group.clone(), reading);
            }
            Ok(())
        })
        .await;
        readings
    }

    /// A group that has passed the transaction reads uncommitted records. Brokers do not know that of the others.
    pub fn waits_for(&self, blocker: &Blocker) -> bool {
        let position = self.positions.get(&blocker.at());
        position.is_some_and(|it| it.unwrap_or(0) <= blocker.offset)
    }
}

/// The ends of the partitions that these groups read, as far as they answer.
pub async fn ends(
    admin: &mut Admin<TokioEnv>,
    readings: &BTreeMap<String, Reading>,
    partitions: &Partitions,
) -> BTreeMap<TopicPartition, Ends> {
    let read = readings.values().flat_map(|it| it.positions.keys());
    let read = read.filter(|at| partitions.led.contains(at));
    let all = Isolation::ReadUncommitted;
    let starts = offsets(admin, read, OffsetSpec::Earliest, all).await;
    let ends = offsets(admin, starts.keys(), OffsetSpec::Latest, all).await;
    let both = ends.into_iter().filter_map(|(at, end)| {
        let start = *starts.get(&at)?;
        Some((at, Ends { start, end }))
    });
    both.collect()
}
