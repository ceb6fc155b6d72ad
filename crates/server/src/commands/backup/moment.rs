//! Reads what changes while a backup begins: which groups there are, and where the partitions end.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use client::cluster::Backoff;
use client::{Admin, Error, Isolation, OffsetSpec, TopicPartition};
use env::{Clock, Env as _};
use env_tokio::TokioEnv;
use metadata::names::OFFSETS_TOPIC;
use protocol::list_groups_response::ListedGroup;
use types::ErrorCode;

use super::leader;
use crate::output::{some, tell};

const PAUSE: Duration = Duration::from_millis(100);
/// Most transactions end before that.
const QUIET_WAIT: Duration = Duration::from_secs(1);

/// Lists all groups, or fails.
///
/// Each broker lists the groups that it coordinates at that moment. No broker reports an error for a group whose
/// coordinator is missing, or moves while the brokers are asked.
pub(super) async fn groups(admin: &mut Admin<TokioEnv>) -> client::Result<Vec<ListedGroup>> {
    let mut backoff = Backoff::new(admin.cluster().deadline());
    loop {
        let before = coordinators(admin).await?;
        if before.iter().all(|(leader, _)| *leader >= 0) {
            let groups = admin.list_groups(&[], &[]).await?;
            if coordinators(admin).await? == before {
                return Ok(groups);
            }
        }
        let error = Error::server(ErrorCode::COORDINATOR_NOT_AVAILABLE);
        admin.cluster().pause(&mut backoff, error).await?;
    }
}

/// The leader of each partition of the offsets topic, with its epoch.
async fn coordinators(admin: &mut Admin<TokioEnv>) -> client::Result<Vec<(i32, i32)>> {
    let topics = admin.list_topics().await?;
    let offsets = topics.iter().filter(|it| *it.name == *OFFSETS_TOPIC);
    let partitions = offsets.flat_map(|it| it.partitions.values());
    Ok(partitions.map(|it| (it.leader, it.leader_epoch)).collect())
}

/// The last stable offsets, once they include all records that the partitions have now. Also returns the partitions
/// for which that has not happened within `wait`.
///
/// A group has written its results and committed its offsets. Another producer's open transaction lies before these
/// results. A backup without them but with the offsets would lose them: the restored group does not make them again.
pub(super) async fn ends(
    admin: &mut Admin<TokioEnv>,
    partitions: Vec<TopicPartition>,
    wait: Duration,
) -> Result<(BTreeMap<TopicPartition, i64>, Vec<String>)> {
    let clock = *admin.cluster().env().clock();
    let (started, mut has_told) = (clock.mono(), false);
    let latest = OffsetSpec::Latest;
    let mut wanted = leader::offsets(admin, partitions, latest, Isolation::ReadUncommitted).await?;
    let mut ends = BTreeMap::new();
    loop {
        let asked = wanted.keys().cloned();
        ends.extend(leader::offsets(admin, asked, latest, Isolation::ReadCommitted).await?);
        wanted.retain(|at, high_watermark| ends[at] < *high_watermark);
        let held_back: Vec<_> = wanted.keys().map(ToString::to_string).collect();
        let waited = clock.mono().since(started);
        if held_back.is_empty() || waited >= wait {
            return Ok((ends, held_back));
        }
        if waited >= QUIET_WAIT && !std::mem::replace(&mut has_told, true) {
            tell!("waiting for open transactions in {}", some(&held_back));
        }
        clock.sleep_until(clock.mono().after(PAUSE)).await;
    }
}
