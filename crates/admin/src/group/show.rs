//! Describes a group, with its members, offsets and lag.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use client::group::admin::{GroupDescription, MemberDescription};
use client::group::share_admin::ShareOffset;
use client::{Admin, CommittedOffset, Isolation, TopicPartition};
use env_tokio::TokioEnv;
use protocol::Str;
use types::ErrorCode;

use super::lag;
use super::share::{RecordsGivenUp, SHARE, given_up};
use crate::exit::{Failure, Tally};
use crate::output::rows;
use crate::range;

rows! {
    /// A group.
    struct DescribedGroup {
        /// Name of the group.
        group: String,
        /// `classic`, `consumer`, `share` or `streams`.
        group_type: String,
        /// State of the group.
        state: String,
        /// The assignor that distributes the partitions.
        assignor: Option<String>,
        /// Id of the broker that coordinates the group.
        coordinator: Option<i32>,
        /// When and why the group has last rebalanced, if its coordinator knows.
        last_rebalance: Option<String>,
        /// Total lag of the partitions whose lag is known.
        lag: i64,
        /// The members.
        members: Vec<Member>,
        /// The partitions that have a committed offset or are assigned to a member.
        partitions: Vec<GroupPartition>,
        /// The records that a share group has passed, although no worker has accepted them. Apache Kafka does not tell them.
        given_up: Vec<RecordsGivenUp>,
    }
    /// A member of a group.
    struct Member {
        /// Member id.
        id: String => "MEMBER",
        /// Group instance id of a static member.
        instance: Option<String> => "INSTANCE",
        /// Client id.
        client: String => "CLIENT",
        /// Address of the client.
        host: String => "HOST",
        /// Number of assigned partitions.
        partitions: usize => "PARTITIONS",
    }
    /// A partition that a group reads.
    struct GroupPartition {
        /// Name of the topic.
        topic: String => "TOPIC",
        /// Number of the partition.
        partition: i32 => "PARTITION",
        /// Committed offset: that of the next record to read. In a share group: that of the first unfinished record.
        committed: Option<i64> => "COMMITTED",
        /// Log start offset.
        start: Option<i64>,
        /// End offset.
        end: Option<i64> => "END",
        /// Number of records that the group has yet to read.
        lag: Option<i64> => "LAG",
        /// Id of the member that reads the partition.
        member: Option<String> => "MEMBER",
        /// Metadata committed with the offset.
        metadata: Option<String>,
    }
}

/// How many partitions of the group's topics have no committed offset.
pub async fn uncommitted(admin: &mut Admin<TokioEnv>, group: &DescribedGroup) -> usize {
    let at = |it: &GroupPartition| TopicPartition::new(it.topic.as_str(), it.partition);
    let all = Vec::from_iter(group.partitions.iter().map(at));
    let committed = group.partitions.iter().filter(|it| it.committed.is_some());
    lag::uncommitted(admin, &Vec::from_iter(committed.map(at)), &all).await
}

pub async fn share_offsets(
    admin: &mut Admin<TokioEnv>,
    group: &Str,
) -> Result<BTreeMap<TopicPartition, ShareOffset>> {
    let found = admin.share_offsets(group).await;
    Ok(found.map_err(|error| offsets_unread(group, &error))?)
}

pub(super) fn offsets_unread(group: &Str, error: &client::Error) -> Failure {
    Failure::client(&format!("reading the offsets of group {group}"), error)
}

fn as_committed(
    offsets: &BTreeMap<TopicPartition, ShareOffset>,
) -> BTreeMap<TopicPartition, CommittedOffset> {
    let offsets = offsets.iter();
    (offsets.filter_map(|(at, it)| Some((at.clone(), CommittedOffset::new(it.start?, None)))))
        .collect()
}

/// The committed offsets of a group. For a share group these are its start offsets.
pub async fn committed(
    admin: &mut Admin<TokioEnv>,
    group: &Str,
    is_share: bool,
) -> Result<BTreeMap<TopicPartition, CommittedOffset>> {
    if is_share {
        return Ok(as_committed(&share_offsets(admin, group).await?));
    }
    let failed = |error: &client::Error| offsets_unread(group, error);
    let found = admin
        .group_offsets(group, None)
        .await
        .map_err(|error| failed(&error))?;
    let mut offsets = BTreeMap::new();
    for (at, result) in found {
        offsets.insert(at, result.map_err(|error| failed(&error))?);
    }
    Ok(offsets)
}

pub async fn describe_one(
    admin: &mut Admin<TokioEnv>,
    group: &GroupDescription,
    tally: &mut Tally,
) -> Result<DescribedGroup> {
    let (offsets, shared) = match group.group_type == SHARE {
        true => share_offsets(admin, &group.id)
            .await
            .map(|it| (as_committed(&it), Some(it)))?,
        false => (committed(admin, &group.id, false).await?, None),
    };
    let mut readers: BTreeMap<&TopicPartition, &str> = BTreeMap::new();
    for member in &group.members {
        for at in &member.assignment {
            readers.insert(at, &member.id);
        }
    }
    let all: BTreeSet<&TopicPartition> = offsets.keys().chain(readers.keys().copied()).collect();
    let wanted: Vec<TopicPartition> = all.iter().copied().cloned().collect();
    let mut ends = range::ends_of_each(admin, &wanted, Isolation::ReadUncommitted).await;
    // The offsets of a deleted topic stay for a while. They have no lag, and that is no failure.
    let deleted = Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    ends.errors.retain(|_, error| error.code() != deleted);
    let ends = ends.count_errors(tally);
    let partitions: Vec<GroupPartition> = all
        .iter()
        .map(|at| {
            let committed = offsets.get(*at);
            let ends = ends.get(*at);
            let (start, end) = (ends.map(|ends| ends.start), ends.map(|ends| ends.end));
            let lag = committed.zip(ends).map(|(it, ends)| ends.lag(it.offset.0));
            let metadata = committed.map(|committed| committed.metadata.to_string());
            GroupPartition {
                topic: at.topic.to_string(),
                partition: at.partition,
                committed: committed.map(|committed| committed.offset.0),
                start,
                end,
                // A share group may have finished later records, and has several readers.
                lag: shared.as_ref().map_or(lag, |it| it.get(*at)?.lag),
                member: (readers.get(*at).filter(|_| shared.is_none())).map(|id| (*id).to_owned()),
                metadata: metadata.filter(|metadata| !metadata.is_empty()),
            }
        })
        .collect();
    Ok(DescribedGroup {
        group: group.id.to_string(),
        group_type: group.group_type.to_string(),
        state: group.state.to_string(),
        assignor: Some(group.assignor.to_string()).filter(|name| !name.is_empty()),
        coordinator: group.coordinator,
        last_rebalance: group.last_rebalance.as_ref().map(ToString::to_string),
        lag: partitions
            .iter()
            .filter_map(|partition| partition.lag)
            .sum(),
        members: group.members.iter().map(member).collect(),
        partitions,
        given_up: match shared {
            Some(_) => given_up(admin, &group.id).await?,
            None => Vec::new(),
        },
    })
}

pub fn member(member: &MemberDescription) -> Member {
    Member {
        id: member.id.to_string(),
        instance: member.instance_id.as_ref().map(ToString::to_string),
        client: member.client_id.to_string(),
        host: member.host.to_string(),
        partitions: member.assignment.len(),
    }
}
