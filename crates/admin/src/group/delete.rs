//! What is lost with a group.

use client::Admin;
use client::group::admin::GroupDescription;
use env_tokio::TokioEnv;

use super::share::SHARE;
use super::show::{committed, share_offsets};
use crate::effect::Effect;
use crate::output::counted;

/// Adds the deletion of a group to `effect`, and returns the number of its offsets, if they can be read.
///
/// A group has no id besides its name. So its offsets tell whether it has worked since the plan, or is a new one.
pub async fn plan(
    admin: &mut Admin<TokioEnv>,
    group: &GroupDescription,
    effect: &mut Effect,
) -> Option<usize> {
    let (id, is_share) = (&group.id, group.group_type == SHARE);
    let offsets = committed(admin, id, is_share).await.ok();
    let each = offsets.iter().flatten();
    let each = Vec::from_iter(each.map(|(at, it)| format!("{at}@{}", it.offset.0)));
    effect.object(
        format!("group {id}"),
        format!("{} {}", group.group_type, each.join(" ")),
        format!("the offsets of group {id} have changed since the plan"),
    );
    offsets.map(|it| it.len())
}

/// The tasks that a share group leaves behind, in words, and added to `effect`. A new group of its name skips them by
/// default. `None` for other groups.
pub async fn unfinished(
    admin: &mut Admin<TokioEnv>,
    group: &GroupDescription,
    effect: &mut Effect,
) -> Option<String> {
    if group.group_type != SHARE {
        return None;
    }
    let offsets = share_offsets(admin, &group.id).await.ok();
    let count = offsets.and_then(|all| {
        let started = all.values().filter(|it| it.start.is_some());
        started.map(|it| it.lag).sum::<Option<i64>>()
    });
    effect.count(format!("unfinished records of group {}", group.id), count);
    Some(match count {
        Some(count) => counted(count, "unfinished record"),
        None => "an unknown number of unfinished records".to_owned(),
    })
}
