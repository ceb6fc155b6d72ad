//! Moves a group to this cluster when it has ended at the source.
//!
//! ```text
//! Held --- a member waits here, or an operator asks; the source has none ---> Sealed
//! Sealed --- the last stable offsets are committed here ---> Moved
//! ```
//!
//! A member that comes back at the source meets a fence, if the source can have one.

use std::collections::BTreeMap;

use metadata::Image;
use metadata::links::{GroupStep, ItemKind, ItemState, Link};
use protocol::Str;
use security::acl::{Acl, Resource};
use types::{ErrorCode, mutant};

use super::groups::{Offsets, SourceGroup};
use super::offsets;
use super::survey::{Survey, apply_to_groups};
use crate::fence;
use crate::site::{Site, some};
use crate::source::{Client, failed};

/// The most groups that one round forgets.
const FORGOTTEN_MAX: usize = 100;
/// How long this broker may take to learn of a step.
const STEP_MS: i64 = 1_000;

/// The groups at the source.
pub(super) struct Listed<'a> {
    pub groups: &'a BTreeMap<Str, SourceGroup>,
    pub is_whole: bool,
}

/// Takes each group as far as it can go. Returns whether one is half moved.
pub(super) async fn advance(
    site: &Site,
    client: &mut Client,
    survey: &Survey,
    listed: Listed<'_>,
    warnings: &mut Vec<String>,
) -> Result<bool, String> {
    let (image, link) = site.look().await;
    let (mut ended, mut gone, mut twice) = (Vec::new(), Vec::new(), Vec::new());
    for (name, state) in image.links().items_of(link.id, ItemKind::Group) {
        let group = listed.groups.get(name);
        let has_members = group.map_or(!listed.is_whole, |it| it.has_members);
        let is_awaited = survey.waiting_groups.contains(name) && may_move(&image, &link, group);
        match state {
            ItemState::Moved if has_members && group.is_some() => twice.push(name),
            ItemState::Moved | ItemState::Sealed => {}
            _ if has_members && !mutant!("link-moves-a-group-that-still-runs") => {}
            _ if is_awaited || state == ItemState::Wanted => ended.push(name),
            _ if group.is_none() && gone.len() < FORGOTTEN_MAX => gone.push(name),
            _ => {}
        }
    }
    if !twice.is_empty() {
        warnings.push(format!(
            "the group {} has moved here, but has members at the source; stop them",
            some(twice)
        ));
    }
    if !ended.is_empty() {
        fence_groups(client, &ended).await?;
        let sealed = ended
            .iter()
            .map(|it| link.item(ItemKind::Group, it, Some(ItemState::Sealed)));
        site.propose(&Vec::from_iter(sealed)).await?;
        let is_sealed = |image: &Image| {
            (image.links().item(ItemKind::Group, ended[0]))
                .is_none_or(|(_, it)| it >= ItemState::Sealed)
        };
        site.await_image(STEP_MS, is_sealed).await;
    }
    let (image, mut is_moving) = (site.host.image(), false);
    let groups = image.links().items_of(link.id, ItemKind::Group);
    for name in Vec::from_iter(
        groups
            .filter(|(_, it)| *it == ItemState::Sealed)
            .map(|(name, _)| name),
    ) {
        match finish(site, client, &link, name).await {
            Ok(is_moved) => is_moving |= !is_moved,
            Err(why) => warnings.push(why),
        }
    }
    for name in gone {
        forget(site, client, &link, name).await?;
    }
    Ok(is_moving)
}

/// Without forwarding, a consumer that starts here too early must not end its group at the source.
fn may_move(image: &Image, link: &Link, group: Option<&SourceGroup>) -> bool {
    let mut partitions = group.into_iter().flat_map(|it| it.offsets.keys());
    link.definition.forwards
        || partitions
            .all(|at| offsets::find(image, at).is_none_or(|(_, it)| it.topic.phase.is_switched()))
}

/// A group without ACLs gets no fence, because that would end `allow.everyone.if.no.acl.found` for the link, too.
async fn fence_groups(client: &mut Client, groups: &[&Str]) -> Result<(), String> {
    let acls = fence::list_acls(client).await?.unwrap_or_default();
    let guarded = groups
        .iter()
        .filter(|it| fence::has_acl(&acls, Resource::Group, it));
    let fences: Vec<Acl> = guarded.map(|it| fence::of_group(it)).collect();
    match fences.is_empty() {
        true => Ok(()),
        false => (client.create_acls(&fences).await)
            .map_err(failed("create the ACL that fences a group")),
    }
}

/// Returns whether the group has moved.
async fn finish(site: &Site, client: &mut Client, link: &Link, name: &Str) -> Result<bool, String> {
    // A member can have joined just before the fence.
    let described = client
        .describe_groups(std::slice::from_ref(name))
        .await
        .pop();
    match described.map(|(_, it)| it).transpose() {
        Ok(Some(it))
            if !it.members.is_empty() && !mutant!("link-moves-a-group-that-still-runs") =>
        {
            return Err(format!(
                "the group {name} is being moved, but has members at the source again; stop them"
            ));
        }
        Err(error) if error.code() != Some(ErrorCode::GROUP_ID_NOT_FOUND) => {
            return Err(failed(&format!("describe the group {name}"))(error));
        }
        _ => {}
    }
    let (mut last, image) = (stable_offsets(client, name).await?, site.host.image());
    offsets::keep_linked(&mut last, client.cluster().metadata(), &image, link);
    // A consumer that is ahead of a copy waits for it.
    let group = (
        name.clone(),
        offsets::to_apply(&image, &last, |_, _| i64::MAX),
    );
    tracing::debug!(group = %name, offsets = ?last, "the last offsets of a group");
    let has_all = group.1.len() == last.len();
    if !has_all || apply_to_groups(site, GroupStep::Finish, vec![group]).await != [ErrorCode::NONE]
    {
        return Ok(false);
    }
    site.propose(&[link.item(ItemKind::Group, name, Some(ItemState::Moved))])
        .await?;
    tracing::info!(event = "link_group_moved", link = %link.name, group = %name, "a group has moved to this cluster");
    Ok(true)
}

/// It waits for the transactions that have offsets of the group.
async fn stable_offsets(client: &mut Client, name: &Str) -> Result<Offsets, String> {
    let (what, deadline) = (
        format!("read the last offsets of the group {name}"),
        client.cluster().deadline(),
    );
    let found = client
        .cluster()
        .fetch_offsets(name, None, true, deadline)
        .await;
    let offset = |(at, result): (_, client::Result<client::CommittedOffset>)| {
        result.map(|it| (at, (it.offset, it.metadata)))
    };
    (found.and_then(|it| it.into_iter().map(offset).collect())).map_err(failed(&what))
}

/// A list also lacks the groups whose coordinator has no leader. So only that coordinator can say that one is gone.
async fn forget(site: &Site, client: &mut Client, link: &Link, name: &Str) -> Result<(), String> {
    if stable_offsets(client, name).await?.is_empty()
        && apply_to_groups(site, GroupStep::Forget, vec![(name.clone(), Vec::new())]).await
            == [ErrorCode::NONE]
    {
        site.propose(&[link.item(ItemKind::Group, name, None)])
            .await?;
    }
    Ok(())
}
