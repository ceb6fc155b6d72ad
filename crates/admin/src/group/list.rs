//! Lists the groups of a cluster.

use std::collections::BTreeSet;

use anyhow::Result;
use client::{Admin, Repeat};
use env_tokio::TokioEnv;
use protocol::{FindCoordinatorRequest, Str};
use types::ErrorCode;

use super::lag::Lag;
use crate::exit::Failure;
use crate::output::rows;

rows! {
    /// A group of the list.
    struct ListedGroup {
        /// Name of the group.
        group: String => "GROUP",
        /// `classic`, `consumer`, `share` or `streams`.
        group_type: String => "TYPE",
        /// State of the group.
        state: String => "STATE",
        /// Total lag of the partitions with a committed offset; null if there are none, or if it is not known.
        lag: Option<Lag> => "LAG",
        /// Protocol type: `consumer` for consumers.
        protocol: String => "PROTOCOL",
        /// Number of partitions of the group's topics that the lag leaves out, because they have no committed offset.
        uncommitted: Option<usize>,
    }
}

/// The groups without their lag.
pub async fn groups(
    admin: &mut Admin<TokioEnv>,
    states: &[String],
    types: &[String],
) -> Result<Vec<ListedGroup>> {
    Ok(listed(admin, states, types).await?)
}

async fn listed(
    admin: &mut Admin<TokioEnv>,
    states: &[String],
    types: &[String],
) -> Result<Vec<ListedGroup>, Failure> {
    let texts = |texts: &[String]| texts.iter().map(Str::from).collect::<Vec<Str>>();
    let groups = admin
        .list_groups(&texts(states), &texts(types))
        .await
        .map_err(|error| Failure::client("listing groups", &error))?;
    let rows = groups
        .iter()
        .map(|group| ListedGroup {
            group: group.group_id.to_string(),
            group_type: group.group_type.to_string(),
            state: group.group_state.to_string(),
            lag: None,
            protocol: group.protocol_type.to_string(),
            uncommitted: None,
        })
        .collect();
    Ok(rows)
}

/// The groups whose offsets the user may read.
pub async fn visible(admin: &mut Admin<TokioEnv>) -> Result<Vec<ListedGroup>, Failure> {
    let mut all = listed(admin, &[], &[]).await?;
    let hidden = hidden(admin, &all).await?;
    all.retain(|it| !hidden.contains(&it.group));
    Ok(all)
}

/// The groups whose offsets the user may not read: the permission to describe the cluster lists them, too.
/// Any broker can tell, for all groups at once.
pub async fn hidden(
    admin: &mut Admin<TokioEnv>,
    groups: &[ListedGroup],
) -> Result<BTreeSet<String>, Failure> {
    if groups.is_empty() {
        return Ok(BTreeSet::new());
    }
    let build = |_| FindCoordinatorRequest {
        coordinator_keys: groups.iter().map(|it| Str::from(&it.group)).collect(),
        ..Default::default()
    };
    let deadline = admin.cluster().deadline();
    let call = (admin.cluster()).call_any(Repeat::Always, deadline, build, |_| Ok(()));
    let response = (call.await).map_err(|error| Failure::client("listing groups", &error))?;
    let refused = (response.coordinators.into_iter())
        .filter(|it| it.error_code == ErrorCode::GROUP_AUTHORIZATION_FAILED.0);
    Ok(refused.map(|it| it.key.to_string()).collect())
}
