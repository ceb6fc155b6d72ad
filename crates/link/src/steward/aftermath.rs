//! After the switch: locks clients out of a source that comes back, and finds records that only the source has.

use std::collections::{BTreeMap, BTreeSet};

use client::{Isolation, OffsetSpec};
use futures_util::future::BoxFuture;
use metadata::Image;
use metadata::links::{ItemKind, ItemState, Link, LinkedTopic, Lockout, Phase, Progress};
use protocol::{MetadataRecord, Str};

use super::{Job, Round, offsets, returns};
use crate::lockout::{self, GroupLockouts, LockedTopic};
use crate::site::{Site, some};
use crate::source::Client;
use crate::vet;

#[derive(Default)]
pub(super) struct Aftermath {
    /// The topics with `--unfenced` at whose source this steward has looked for a lockout.
    cleared: BTreeSet<Str>,
}

impl Job for Aftermath {
    const NAME: &'static str = "aftermath";
    const REST_MS: i64 = 3_000;

    fn run<'a>(&'a mut self, round: &'a mut Round<'_>) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(watch(round, &mut self.cleared))
    }

    fn is_woken(before: &Image, now: &Image, link: &Link) -> bool {
        let terms = |image: &Image| {
            let switched = image
                .topics_of_link(link.id)
                .filter(|(_, it)| it.phase.is_switched());
            Vec::from_iter(switched.map(|(_, it)| it.terms))
        };
        before.links().get(link.id) != now.links().get(link.id) || terms(before) != terms(now)
    }
}

/// After a failover, the groups run here. Their members at the source must not go on when that comes back.
async fn lock_out_groups(
    site: &Site,
    client: &mut Client,
    image: &Image,
    link: &Link,
) -> Result<(), String> {
    if !link.has_failed_over
        || link.definition.leaves_groups_unfenced
        || !image.has_link_level()
        || !vet::may_alter_cluster(client).await?
    {
        return Ok(());
    }
    let lockouts = GroupLockouts::of(client).await?;
    let groups = image.links().items_of(link.id, ItemKind::Group);
    let groups =
        Vec::from_iter(groups.filter_map(|(name, _)| Some((name.clone(), lockouts.kind(name)?))));
    let records = Vec::from_iter(
        groups
            .iter()
            .map(|(name, kind)| link.item(*kind, name, Some(ItemState::Held))),
    );
    let knows_them = |image: &Image| {
        groups
            .iter()
            .all(|(name, kind)| image.links().has_item(link.id, *kind, name))
    };
    match site.store(&records, knows_them).await? {
        true => lockout::place_for_groups(client, link, &groups).await,
        false => {
            Err("the controller of this cluster has not stored the lockouts of groups".to_owned())
        }
    }
}

async fn watch(round: &mut Round<'_>, cleared: &mut BTreeSet<Str>) -> Result<(), String> {
    let Round {
        desk,
        source,
        image,
        link,
        warnings,
        ..
    } = round;
    let switched = image
        .topics_of_link(link.id)
        .filter(|(_, it)| it.phase.is_switched());
    let mut topics: Vec<LockedTopic> = switched
        .map(|(topic, it)| (topic.name.clone(), it.clone()))
        .collect();
    // A failover releases the groups with its last topic. Their lockouts must come after that.
    let is_half_done = link.has_failed_over && topics.len() < image.topics_of_link(link.id).count();
    if topics.is_empty() || is_half_done {
        return Ok(());
    }
    let (site, names) = (
        &desk.site,
        Vec::from_iter(topics.iter().map(|(name, _)| name.clone())),
    );
    let client = source
        .open(site, link, client::Topics::Named(&names))
        .await?;
    let (mut places, mut grown, mut records) = (BTreeMap::new(), Vec::new(), Vec::new());
    let to_record = |(name, topic): &LockedTopic| {
        Some(MetadataRecord::from(topic.to_record(image.topic(name)?.id)))
    };
    let unfenced = topics.iter().filter(|(name, it)| {
        it.terms.is_unfenced && (it.lockout != Lockout::None || !cleared.contains(name))
    });
    let unfenced = Vec::from_iter(unfenced.cloned());
    lockout::lift(client, link, &unfenced).await?;
    cleared.extend(unfenced.iter().map(|(name, _)| name.clone()));
    let lifted = unfenced
        .into_iter()
        .filter(|(_, it)| it.lockout != Lockout::None);
    records.extend(lifted.filter_map(|(name, it)| {
        to_record(&(
            name,
            LinkedTopic {
                lockout: Lockout::None,
                ..it
            },
        ))
    }));
    if link.has_failed_over {
        returns::lift_needless_lockouts(site, client, image, link).await?;
    }
    topics.retain(|(name, linked)| {
        let original = client
            .cluster()
            .metadata()
            .topic(name)
            .filter(|it| it.id == linked.source_id)
            // After `ottla link reverse`, the source copies from here, in still higher epochs.
            .filter(|it| {
                it.partitions
                    .values()
                    .all(|it| it.leader_epoch < linked.first_epoch.0)
            });
        for index in original.into_iter().flat_map(|it| it.partitions.keys()) {
            places.insert(
                client::TopicPartition::new(name.clone(), *index),
                OffsetSpec::Latest,
            );
        }
        original.is_some()
            && linked.phase == Phase::FailedOver
            && linked.lockout == Lockout::None
            && !linked.terms.is_unfenced
    });
    if !topics.is_empty() {
        match lockout::choose(client, &mut topics).await? {
            Ok(()) => {
                lock_out_groups(site, client, image, link).await?;
                lockout::place(client, &topics).await?;
                records.extend(topics.iter().filter_map(to_record));
            }
            Err(_) => warnings.push("the source is back, and the link cannot lock clients out of it, for lack of ACLs or of permission; keep producers away from it".to_owned()),
        }
    }
    for (at, found) in client
        .list_offsets(places, Isolation::ReadUncommitted)
        .await
    {
        let Some(end) = found
            .ok()
            .and_then(|it| it.offset)
            .map(types::Offset::end_before)
        else {
            continue;
        };
        match offsets::find(image, &at) {
            Some((id, linked)) if Some(end) > linked.progress.source_end => {
                let progress = Progress {
                    source_end: Some(end),
                    ..linked.progress.next()
                };
                if Some(end) > progress.end {
                    tracing::warn!(event = "link_records_left", link = %link.name, partition = %at,
                        from = progress.end.map(|it| it.0), to = end.0, "the source has records that this cluster lacks");
                }
                records.push(progress.to_record(id).into());
            }
            None if end.0 > 0 => grown.push(at),
            _ => {}
        }
    }
    if !grown.is_empty() {
        warnings.push(format!(
            "the source has records in {}, which it has added after the switch",
            some(grown)
        ));
    }
    site.propose(&records).await.map(drop)
}
