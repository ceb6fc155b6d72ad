//! Moves a group to this cluster when it has ended at the source.
//!
//! ```text
//! Held --- a member waits here, or an operator asks; the source has none ---> Sealed
//! Sealed --- the last stable offsets are committed here ---> Moved
//! ```
//!
//! A member that comes back at the source meets a lockout, if the source can have one. The metadata name
//! that lockout before the source has it, so the link can always lift it.

use std::collections::BTreeMap;

use metadata::Image;
use metadata::links::{GroupStep, ItemKind, ItemState, Link, LinkedTopic, Phase};
use protocol::Str;
use protocol::ottla_apply_link_request::AppliedOffset;
use types::{ErrorCode, sometimes};

use super::groups::{Offsets, SourceGroup, share_starts};
use super::offsets;
use super::survey::{Survey, apply_to_groups};
use crate::lockout::{self, GroupLockouts, LockedGroup};
use crate::site::{Site, some};
use crate::source::{Client, failed};

/// The most groups that one round forgets.
const FORGOTTEN_MAX: usize = 100;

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
    if link.has_failed_over {
        return Ok(true);
    }
    let (mut ended, mut gone, mut twice) = (Vec::new(), Vec::new(), Vec::new());
    for (name, state) in image.links().items_of(link.id, ItemKind::Group) {
        let group = listed.groups.get(name);
        let has_members = group.map_or(!listed.is_whole, |it| it.has_members);
        let is_awaited = survey.waiting_groups.contains(name) && may_move(&image, &link, group);
        let is_rehearsed = is_rehearsed(&image, &link, group);
        match state {
            ItemState::Moved if has_members && group.is_some() && !is_rehearsed => twice.push(name),
            ItemState::Moved | ItemState::Sealed | ItemState::Returning => {}
            _ if is_rehearsed && survey.waiting_groups.contains(name) => ended.push(name),
            _ if has_members => {}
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
        let (lockouts, mut records) = (GroupLockouts::of(client).await?, Vec::new());
        for name in &ended {
            let is_unfenced = link.definition.leaves_groups_unfenced
                || topics_of(&image, &link, listed.groups.get(*name))
                    .any(|it| it.terms.is_unfenced && it.phase.is_switched());
            let kind = lockouts.kind(name).filter(|_| !is_unfenced);
            records.extend(kind.map(|it| link.item(it, name, Some(ItemState::Held))));
            records.push(link.item(ItemKind::Group, name, Some(ItemState::Sealed)));
        }
        let is_sealed = |image: &Image| {
            (image.links().item(ItemKind::Group, ended[0]))
                .is_none_or(|(_, it)| it >= ItemState::Sealed)
        };
        site.store(&records, is_sealed).await?;
        sometimes!(Rare: "a group is sealed, and not yet locked out");
    }
    let (image, mut is_moving) = (site.host.image(), false);
    let groups = image.links().items_of(link.id, ItemKind::Group);
    for name in Vec::from_iter(
        groups
            .filter(|(_, it)| *it == ItemState::Sealed)
            .map(|(name, _)| name),
    ) {
        let group = listed.groups.get(name);
        let moved =
            match is_rehearsed(&image, &link, group) && lockout_of(&image, &link, name).is_none() {
                true => hand_over(site, &image, &link, name).await,
                false => {
                    finish(
                        site,
                        client,
                        &link,
                        name,
                        group.is_some_and(|it| it.is_share),
                    )
                    .await
                }
            };
        match moved {
            Ok(is_moved) => is_moving |= !is_moved,
            Err(why) => warnings.push(why),
        }
    }
    for name in gone {
        forget(site, client, &link, name).await?;
    }
    Ok(is_moving)
}

/// The topics that a group reads. One without offsets can work with any of the link's topics.
fn topics_of<'a>(
    image: &'a Image,
    link: &'a Link,
    group: Option<&'a SourceGroup>,
) -> impl Iterator<Item = &'a LinkedTopic> {
    let offsets = group.map(|it| &it.offsets).filter(|it| !it.is_empty());
    let read = offsets
        .into_iter()
        .flat_map(|it| it.keys())
        .filter_map(|at| offsets::find(image, at));
    let all = offsets
        .is_none()
        .then(|| image.topics_of_link(link.id))
        .into_iter()
        .flatten();
    let topics = read.map(|(_, it)| &*it.topic).chain(all.map(|(_, it)| it));
    topics.filter(|it| !it.is_gone)
}

/// A group that takes part in a rehearsal runs in both clusters.
fn is_rehearsed(image: &Image, link: &Link, group: Option<&SourceGroup>) -> bool {
    topics_of(image, link, group).any(|it| it.phase == Phase::FailedOver && it.terms.is_unfenced)
}

/// Without forwarding, a consumer that starts here too early must not end its group at the source.
fn may_move(image: &Image, link: &Link, group: Option<&SourceGroup>) -> bool {
    let mut switches = topics_of(image, link, group).map(|it| it.phase.is_switched());
    link.definition.forwards
        || match group.is_some_and(|it| !it.offsets.is_empty()) {
            true => switches.all(|it| it),
            false => switches.any(|it| it),
        }
}

/// The lockout that a group has at the source, or is about to get.
pub(super) fn lockout_of(image: &Image, link: &Link, group: &Str) -> Option<LockedGroup> {
    let mut kinds = [ItemKind::GroupSeal, ItemKind::GroupAcl].into_iter();
    let kind = kinds.find(|it| image.links().has_item(link.id, *it, group))?;
    Some((group.clone(), kind))
}

/// Returns whether no group waits for its offsets after a failover.
pub(super) async fn hand_over_all(site: &Site, image: &Image, link: &Link) -> Result<bool, String> {
    let (groups, mut has_all) = (image.links().items_of(link.id, ItemKind::Group), true);
    for name in Vec::from_iter(
        groups
            .filter(|(_, it)| *it == ItemState::Sealed)
            .map(|(name, _)| name),
    ) {
        has_all &= hand_over(site, image, link, name).await?;
    }
    Ok(has_all)
}

/// Gives a group the offsets that its transactions have committed up to the recovery point. Returns whether it has moved.
async fn hand_over(site: &Site, image: &Image, link: &Link, name: &Str) -> Result<bool, String> {
    let settled = image
        .links()
        .point(link.id)
        .into_iter()
        .flat_map(|it| it.offsets_of(name));
    let offsets = Vec::from_iter(settled.map(|(id, (offset, metadata))| AppliedOffset {
        topic_id: id.topic_id,
        partition: id.partition.0,
        offset: offset.0,
        metadata: metadata.clone(),
    }));
    tracing::debug!(group = %name, ?offsets, "the offsets of a group at the recovery point");
    release(site, link, name, false, offsets).await
}

/// Commits the last offsets of a group, and lets its members in. Returns whether that has worked.
async fn release(
    site: &Site,
    link: &Link,
    name: &Str,
    is_share: bool,
    offsets: Vec<AppliedOffset>,
) -> Result<bool, String> {
    if !offsets.is_empty()
        && apply_to_groups(
            site,
            GroupStep::Finish,
            vec![(name.clone(), is_share, offsets)],
        )
        .await
            != [ErrorCode::NONE]
    {
        return Ok(false);
    }
    sometimes!(Rare: "a group has its last offsets, and has not yet moved");
    // A failover since these offsets were chosen can have discarded the results before them.
    let moved = link.item(ItemKind::Group, name, Some(ItemState::Moved));
    site.propose(&[link.to_record().into(), moved]).await?;
    tracing::info!(event = "link_group_moved", link = %link.name, group = %name, "a group has moved to this cluster");
    Ok(true)
}

/// Returns whether the group has moved.
async fn finish(
    site: &Site,
    client: &mut Client,
    link: &Link,
    name: &Str,
    is_share: bool,
) -> Result<bool, String> {
    let lockout = Vec::from_iter(lockout_of(&site.host.image(), link, name));
    lockout::place_for_groups(client, link, &lockout).await?;
    sometimes!(Rare: "a moving group is locked out of its source");
    // A member can have joined just before the lockout.
    let described = client
        .describe_groups(std::slice::from_ref(name))
        .await
        .pop();
    let described = described.map(|(_, it)| it).transpose();
    let is_share = is_share || matches!(&described, Ok(Some(it)) if it.group_type == "share");
    match described {
        Ok(Some(it)) if !it.members.is_empty() => {
            return Err(format!(
                "the group {name} is being moved, but has members at the source again; stop them"
            ));
        }
        Err(error) if error.code() != Some(ErrorCode::GROUP_ID_NOT_FOUND) => {
            return Err(failed(&format!("describe the group {name}"))(error));
        }
        _ => {}
    }
    let mut last = match is_share {
        true => (share_starts(client, name).await)
            .map_err(failed(&format!("describe the share group {name}")))?,
        false => stable_offsets(client, name).await?,
    };
    let image = site.host.image();
    offsets::keep_linked(&mut last, client.cluster().metadata(), &image, link);
    // A consumer that is ahead of a copy waits for it.
    let applied = offsets::to_apply(&image, &last, |_, _| i64::MAX);
    tracing::debug!(group = %name, offsets = ?last, "the last offsets of a group");
    Ok(applied.len() == last.len() && release(site, link, name, is_share, applied).await?)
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
    let described = client.describe_groups(std::slice::from_ref(name)).await;
    let is_gone = described.into_iter().all(|(_, it)| match it {
        Ok(group) => group.state == "Dead",
        Err(error) => error.code() == Some(ErrorCode::GROUP_ID_NOT_FOUND),
    });
    if is_gone
        && stable_offsets(client, name).await?.is_empty()
        && apply_to_groups(
            site,
            GroupStep::Forget,
            vec![(name.clone(), false, Vec::new())],
        )
        .await
            == [ErrorCode::NONE]
    {
        site.propose(&[link.item(ItemKind::Group, name, None)])
            .await?;
    }
    Ok(())
}
