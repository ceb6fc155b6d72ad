//! `ottla objects restore-groups`

use std::collections::BTreeMap;

use admin::connect::Connect;
use admin::exit::{Exit, Failure, Tally};
use admin::output::{self, Output, printable, rows};
use admin::topic;
use anyhow::Result;
use clap::Args;
use client::{Admin, CommittedOffset, Isolation, OffsetSpec, TopicPartition};
use env_tokio::TokioEnv;
use protocol::Str;
use tier::offsets::GroupKind;
use types::{ErrorCode, Offset};

use super::{Location, failure, open};

/// Give the consumer groups and share groups of a restored cluster their positions from the bucket.
///
/// Run it after `ottla objects restore` and the start of the node, and before the consumers. The positions are one
/// interval of uploads older than the metadata, so a group repeats the work whose results are lost, unless their upload
/// was late or their topic is local. Positions that a group already has stay.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla objects restore-groups s3://acme-events/production
  ottla objects restore-groups --config server.properties")]
pub(super) struct RestoreGroups {
    #[command(flatten)]
    location: Location,
    #[command(flatten)]
    connect: Connect,
}

rows! {
    /// The offsets of a group.
    struct RestoredGroup {
        /// Id of the group.
        group: String => "GROUP",
        /// Number of partitions that have got an offset.
        restored: usize => "RESTORED",
        /// Number of partitions that already had one.
        kept: usize => "KEPT",
    }
}

pub(super) fn run(args: &RestoreGroups, output: Output) -> Result<Exit> {
    let (settings, mut tally) = (args.location.settings(&[])?, Tally::default());
    let rows = args.connect.stream(async |env, options| {
        let (bucket, admin) = (open(&env, &settings)?, &mut Admin::new(&env, options));
        let topics = topic::list(admin).await?;
        let own = admin.cluster().metadata().cluster_id.clone();
        let (key, old) = args.location.newest(&bucket, own.as_deref()).await?;
        // A restore keeps the ids of topics. In another topic with the same name, the offsets mean nothing.
        let is_restored = |name: &Str| {
            let id = old.topic(name).map(|it| it.id);
            topics
                .iter()
                .any(|it| it.name == *name && Some(it.id) == id)
        };
        let saved = tier::offsets::for_restore(&bucket, key, &old).await;
        let mut groups: BTreeMap<_, BTreeMap<TopicPartition, Offset>> = BTreeMap::new();
        for ((group, topic), offsets) in saved.map_err(failure)? {
            if !is_restored(&topic) {
                let what = format!("topic {topic} of this cluster is not the one in the bucket");
                let next = "name the cluster that `ottla objects restore` has founded";
                tally.failed(&Failure::new(Exit::Precondition, what).next(next));
                continue;
            }
            let at = |(index, offset)| (TopicPartition::new(topic.clone(), index), offset);
            (groups.entry(group).or_default()).extend(offsets.into_iter().map(at));
        }
        let mut rows = Vec::new();
        for ((group, kind), offsets) in groups {
            match restore(admin, &group, kind, offsets).await {
                Ok(row) => {
                    tally.done();
                    rows.push(row);
                }
                Err(error) => tally.failed(&Failure::client(
                    &format!("group {}", printable(&group)),
                    &error,
                )),
            }
        }
        Ok(rows)
    })?;
    output::list(output, &rows)?;
    Ok(tally.exit())
}

async fn restore(
    admin: &mut Admin<TokioEnv>,
    group: &Str,
    kind: GroupKind,
    mut offsets: BTreeMap<TopicPartition, Offset>,
) -> client::Result<RestoredGroup> {
    let partitions = Vec::from_iter(offsets.keys().cloned());
    for at in with_position(admin, group, kind, &partitions).await? {
        offsets.remove(&at);
    }
    // A position beyond the restored records lies in the gap, and skips no new record. A linked copy has no gap.
    for spec in [OffsetSpec::Earliest, OffsetSpec::Latest] {
        let asked = offsets.keys().map(|at| (at.clone(), spec)).collect();
        for (at, found) in admin.list_offsets(asked, Isolation::ReadUncommitted).await {
            let limit = found?.offset.unwrap_or_default();
            offsets.entry(at).and_modify(|it| match spec {
                OffsetSpec::Earliest => *it = limit.max(*it),
                _ => *it = limit.min(*it),
            });
        }
    }
    let committed = |(at, offset): (&TopicPartition, &Offset)| {
        let committed = CommittedOffset {
            offset: *offset,
            leader_epoch: None,
            metadata: Str::new(),
        };
        (at.clone(), committed)
    };
    let results = match kind {
        _ if offsets.is_empty() => BTreeMap::new(),
        GroupKind::Share => admin.alter_share_offsets(group, &offsets).await?,
        GroupKind::Consumer => {
            let wanted = offsets.iter().map(committed).collect();
            admin.alter_group_offsets(group, &wanted).await?
        }
    };
    results.into_values().try_for_each(|it| it)?;
    Ok(RestoredGroup {
        group: group.to_string(),
        restored: offsets.len(),
        kept: partitions.len() - offsets.len(),
    })
}

/// The partitions in which the group already has a position.
async fn with_position(
    admin: &mut Admin<TokioEnv>,
    group: &Str,
    kind: GroupKind,
    partitions: &[TopicPartition],
) -> client::Result<Vec<TopicPartition>> {
    if kind == GroupKind::Consumer {
        let present = admin.group_offsets(group, Some(partitions)).await?;
        return present.into_iter().map(|(at, it)| it.map(|_| at)).collect();
    }
    let present = match admin.share_offsets(group).await {
        Err(error) if error.code() == Some(ErrorCode::GROUP_ID_NOT_FOUND) => BTreeMap::new(),
        present => present?,
    };
    let started = present.into_iter().filter(|(_, it)| it.start.is_some());
    Ok(started.map(|(at, _)| at).collect())
}
