//! Gives groups back to the source, and lifts the lockouts of groups that are not here.
//!
//! ```text
//! Moved --- an operator abandons the move ---> Returning --- no members here; the source has its offsets ---> Held
//! ```

use std::collections::BTreeMap;

use client::CommittedOffset;
use metadata::Image;
use metadata::links::{ItemKind, ItemState, Link};
use protocol::Str;
use types::ErrorCode;

use super::groups::SourceGroup;
use super::moves::lockout_of;
use super::offsets::keep_linked;
use super::survey::describe_groups;
use crate::lockout;
use crate::site::Site;
use crate::source::{Client, failed, is_forbidden};

/// How often a commit that the source forbids is repeated, and after which pause.
const TRIES: usize = 8;
const RETRY_MS: i64 = 250;

/// Returns whether a group is on its way back. The client must have the metadata of the link's topics.
pub(super) async fn advance(
    site: &Site,
    client: &mut Client,
    image: &Image,
    link: &Link,
    warnings: &mut Vec<String>,
) -> Result<bool, String> {
    lift_needless_lockouts(site, client, image, link).await?;
    let groups = image.links().items_of(link.id, ItemKind::Group);
    let names = Vec::from_iter(
        groups
            .filter(|(_, it)| *it == ItemState::Returning)
            .map(|(name, _)| name.clone()),
    );
    for (name, mut group) in describe_groups(site, &names).await {
        if group.has_members {
            warnings.push(format!("the group {name} goes back to the source when its members here have left; stop them"));
            continue;
        }
        keep_linked(&mut group.offsets, client.cluster().metadata(), image, link);
        // A seal lets offsets pass, and an ACL does not.
        let lockout = Vec::from_iter(lockout_of(image, link, &name));
        if lockout.iter().any(|(_, it)| *it == ItemKind::GroupAcl) {
            lockout::lift_for_groups(client, link, &lockout).await?;
        }
        let mut committed = commit(client, &name, &group).await;
        // The coordinator can learn of the deleted ACL a moment later than the broker that has deleted it.
        for _ in 0..TRIES {
            if committed.as_ref().is_err_and(is_forbidden) {
                site.pause(RETRY_MS).await;
                committed = commit(client, &name, &group).await;
            }
        }
        match committed {
            Err(error) if is_forbidden(&error) || error.code().is_some_and(is_in_use) => {
                tracing::warn!(event = "link_offsets_not_returned", link = %link.name, group = %name,
                    "a group goes back to the source without its offsets, so it reads records again: {error}");
            }
            committed => {
                committed.map_err(failed(&format!("commit the offsets of the group {name}")))?
            }
        }
        let is_held = |image: &Image| {
            image.links().item(ItemKind::Group, &name) != Some((link.id, ItemState::Returning))
        };
        site.store(
            &[link.item(ItemKind::Group, &name, Some(ItemState::Held))],
            is_held,
        )
        .await?;
    }
    Ok(!names.is_empty())
}

fn is_in_use(error: ErrorCode) -> bool {
    [
        ErrorCode::UNKNOWN_MEMBER_ID,
        ErrorCode::NON_EMPTY_GROUP,
        ErrorCode::REBALANCE_IN_PROGRESS,
    ]
    .contains(&error)
}

async fn commit(client: &mut Client, name: &Str, group: &SourceGroup) -> client::Result<()> {
    let offsets = group.offsets.clone().into_iter();
    let results = match (offsets.len(), group.is_share) {
        (0, _) => BTreeMap::new(),
        (_, true) => {
            let starts = BTreeMap::from_iter(offsets.map(|(at, it)| (at, it.0)));
            client.alter_share_offsets(name, &starts).await?
        }
        (_, false) => {
            let offsets = offsets.map(|(at, (offset, metadata))| {
                (
                    at,
                    CommittedOffset {
                        metadata,
                        ..CommittedOffset::new(offset, None)
                    },
                )
            });
            let offsets = BTreeMap::from_iter(offsets);
            client.alter_group_offsets(name, &offsets).await?
        }
    };
    results.into_values().collect()
}

/// Lifts the lockouts of the groups that are not here, and all if the operator wants none.
pub(super) async fn lift_needless_lockouts(
    site: &Site,
    client: &mut Client,
    image: &Image,
    link: &Link,
) -> Result<(), String> {
    let is_here = |group: &Str| {
        (image.links().item(ItemKind::Group, group)).is_some_and(|(_, it)| it >= ItemState::Sealed)
    };
    let lockouts = [ItemKind::GroupSeal, ItemKind::GroupAcl]
        .into_iter()
        .flat_map(|kind| {
            (image.links().items_of(link.id, kind)).map(move |(group, _)| (group.clone(), kind))
        });
    let needless = Vec::from_iter(
        lockouts.filter(|(group, _)| link.definition.leaves_groups_unfenced || !is_here(group)),
    );
    lockout::lift_for_groups(client, link, &needless).await?;
    let records = Vec::from_iter(
        needless
            .iter()
            .map(|(group, kind)| link.item(*kind, group, None)),
    );
    let is_lifted = |image: &Image| {
        needless
            .iter()
            .all(|(group, kind)| !image.links().has_item(link.id, *kind, group))
    };
    site.store(&records, is_lifted).await.map(drop)
}
