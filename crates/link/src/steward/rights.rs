//! Follows ACLs and quotas, while the link has topics to copy. It changes only those that it has brought.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::BoxFuture;
use metadata::Image;
use metadata::links::{Fence, ItemKind, ItemState, Link, Part, Phase, quota_key};
use protocol::{MetadataRecord, RemoveAccessControlEntryRecord, Str};
use security::acl::{Acl, Resource};
use security::quota::{Entity, Kind, Rate};
use types::Uuid;

use super::{Job, Round};
use crate::fence;
use crate::site::some;
use crate::source::failed;

/// The most records in one request to the controller.
const RECORDS_MAX: usize = 1_000;

pub(crate) const NO_AUTHORIZER: &str = "the source has ACLs, but this cluster has no authorizer, so it lets everybody in; set authorizer.class.name, or skip acls";

#[derive(Default)]
pub(super) struct Rights;

impl Job for Rights {
    const NAME: &'static str = "rights";
    const REST_MS: i64 = 3_000;

    fn run<'a>(&'a mut self, round: &'a mut Round<'_>) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(follow(round))
    }

    fn is_woken(before: &Image, now: &Image, link: &Link) -> bool {
        before.partition_count() != now.partition_count()
            || before.links().get(link.id) != now.links().get(link.id)
    }
}

async fn follow(round: &mut Round<'_>) -> Result<(), String> {
    let Round {
        desk,
        source,
        image,
        link,
        warnings,
        ..
    } = round;
    // Whoever takes a source down deletes its ACLs, and must not delete those here.
    if link.has_failed_over
        || image
            .topics_of_link(link.id)
            .all(|(_, it)| it.phase.is_switched())
    {
        return Ok(());
    }
    let (site, mut records) = (&desk.site, Vec::new());
    let client = source.open(site, link, client::Topics::None).await?;
    if link.definition.copies(Part::Acls) {
        match fence::list_acls(client).await {
            Ok(Some(acls)) => {
                let now = site.host.image();
                let steps = |image: &Image| {
                    Vec::from_iter(
                        image
                            .topics_of_link(link.id)
                            .map(|(_, it)| (it.attempt, it.phase)),
                    )
                };
                let is_calm = steps(image) == steps(&now);
                records = acl_changes(&now, link, &acls, is_calm, warnings);
                if !records.is_empty() && !site.host.has_authorizer() {
                    records.clear();
                    warnings.push(NO_AUTHORIZER.to_owned());
                }
            }
            Ok(None) => {}
            Err(why) => warnings.push(format!("{why}, or skip acls")),
        }
    }
    if link.definition.copies(Part::Quotas) {
        match client
            .list_quotas()
            .await
            .map_err(failed("describe the quotas"))
        {
            Ok(quotas) => records.extend(quota_changes(image, link, quotas)),
            Err(why) => warnings.push(format!("{why}, or skip quotas")),
        }
    }
    for records in records.chunks(RECORDS_MAX) {
        warnings.extend(site.propose(records).await?.into_iter().map(String::from));
    }
    Ok(())
}

/// ACLs on the cluster, on users and on tokens stay behind. They could lock the nodes of this cluster out.
pub(crate) fn is_of_clients(acl: &Acl) -> bool {
    matches!(
        acl.resource,
        Resource::Topic | Resource::Group | Resource::TransactionalId
    )
}

/// Sorted names, to find those that an ACL covers.
#[derive(Default)]
struct Names<'a>(BTreeSet<&'a str>);

impl Names<'_> {
    fn has_any_of(&self, acl: &Acl) -> bool {
        let mut candidates = self.0.first().into_iter().chain(
            self.0
                .range::<str, _>((
                    std::ops::Bound::Included(&*acl.name),
                    std::ops::Bound::Unbounded,
                ))
                .next(),
        );
        candidates.any(|it| acl.covers(it))
    }
}

/// `is_calm` says that no promotion has made a step since the source was asked.
fn acl_changes(
    image: &Image,
    link: &Link,
    at_source: &[Acl],
    is_calm: bool,
    warnings: &mut Vec<String>,
) -> Vec<MetadataRecord> {
    let (mut linked, mut switched, mut moved) =
        (Names::default(), Names::default(), Names::default());
    let mut fences = BTreeSet::new();
    for (topic, it) in image.topics_of_link(link.id) {
        linked.0.insert(&topic.name);
        switched
            .0
            .extend(it.phase.is_switched().then_some(&*topic.name));
        // The list can be older or newer than the metadata, so it must tell by itself which ACLs are a fence.
        if at_source
            .binary_search(&fence::of_topic(&topic.name))
            .is_err()
        {
            continue;
        }
        fences.extend(fence::acls(&topic.name, Fence::OpeningAcl));
        if it.phase == Phase::Copying && is_calm {
            warnings.push(format!(
                "the source denies everybody Write on {}; the link takes that ACL for a fence, and does not copy it",
                topic.name
            ));
        }
    }
    for (group, state) in image.links().items_of(link.id, ItemKind::Group) {
        fences.insert(fence::of_group(group));
        moved
            .0
            .extend((state == ItemState::Moved).then_some(&**group));
    }
    let is_wanted = |acl: &&Acl| {
        is_of_clients(acl)
            && !fences.contains(*acl)
            && (acl.resource != Resource::Topic || linked.has_any_of(acl))
    };
    // Operators change these at the source to drive clients away from it.
    let is_settled = |acl: &Acl| match acl.resource {
        Resource::Topic => switched.has_any_of(acl),
        Resource::Group => moved.has_any_of(acl),
        _ => false,
    };
    let wanted = BTreeSet::from_iter(at_source.iter().filter(is_wanted));
    let here = BTreeMap::from_iter(image.security().acls.iter());
    let existing = BTreeSet::from_iter(here.values().copied());
    let (mut records, mut settled) = (Vec::new(), Vec::new());
    for acl in wanted.difference(&existing) {
        match is_settled(acl) {
            true => settled.push(*acl),
            false => records.push(acl.to_record(Uuid::ZERO).into()),
        }
    }
    for id in (image.links().items_of(link.id, ItemKind::Acl))
        .filter_map(|(key, _)| key.parse::<Uuid>().ok())
    {
        match here.get(&id) {
            Some(acl) if at_source.binary_search(acl).is_ok() => {}
            Some(acl) if is_settled(acl) => settled.push(acl),
            _ => records.push(RemoveAccessControlEntryRecord { id }.into()),
        }
    }
    if !settled.is_empty() {
        let acls = some(settled);
        warnings.push(format!("these ACLs differ at the source, but concern what has moved here, so they are not followed: {acls}"));
    }
    records
}

fn quota_changes(
    image: &Image,
    link: &Link,
    at_source: BTreeMap<(Entity, Kind), f64>,
) -> Vec<MetadataRecord> {
    let here = &image.security().quotas;
    let is_brought = |key: &Str| {
        image
            .links()
            .item(ItemKind::Quota, key)
            .is_some_and(|(it, _)| it == link.id)
    };
    let mut records = Vec::new();
    for (quota @ (entity, kind), _) in here.iter() {
        if !at_source.contains_key(quota) && is_brought(&quota_key(entity, *kind)) {
            records.push(metadata::quota_record(entity, *kind, None));
        }
    }
    for (quota @ (entity, kind), value) in &at_source {
        let (old, new) = (here.get(quota).copied(), Rate::new(*value));
        if old != new && (old.is_none() || is_brought(&quota_key(entity, *kind))) {
            records.push(metadata::quota_record(entity, *kind, new));
        }
    }
    records
}
