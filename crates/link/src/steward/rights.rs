//! Follows ACLs, users and quotas, while the link has topics to copy. It changes only those that it has brought.

use std::collections::BTreeMap;

use futures_util::future::BoxFuture;
use metadata::Image;
use metadata::links::{ItemKind, Link, Part, quota_key};
use protocol::{MetadataRecord, Str};
use security::quota::{Entity, Kind, Rate};

use super::{Job, Objections, Round, acls, users};
use crate::site::some;
use crate::source::{Client, failed};

/// What differs between the clusters, each with whether it stands in the way of a switch.
pub(crate) type Differences = Result<Vec<(bool, String)>, String>;

/// The most records in one request to the controller.
const RECORDS_MAX: usize = 1_000;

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
    if image.links().is_finished(link) {
        desk.object(Rights::NAME, Objections::new());
        return Ok(());
    }
    let (site, began) = (&desk.site, desk.site.now());
    let client = source.open(site, link, client::Topics::None).await?;
    let exposure = acls::exposure(client, site, &link.definition).await?;
    desk.object(
        Rights::NAME,
        exposure.into_iter().map(|it| (Str::new(), it)).collect(),
    );
    let changes = acls::changes(site, client, link).await;
    let has_acls = changes.is_ok();
    let mut records = changes
        .map_err(|why| warnings.push(why))
        .unwrap_or_default();
    match users::changes(site, client, link).await {
        Ok(changes) => records.extend(changes),
        Err(why) => warnings.push(why),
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
    if has_acls {
        desk.board.lock().rights_at = Some(began);
    }
    Ok(())
}

pub(crate) async fn quota_differences(
    client: &mut Client,
    image: &Image,
    link: &Link,
) -> Differences {
    if !link.definition.copies(Part::Quotas) {
        return Ok(Vec::new());
    }
    let at_source = client
        .list_quotas()
        .await
        .map_err(failed("describe the quotas"))?;
    let differing = at_source.iter().filter(|(quota, value)| {
        image.security().quotas.get(*quota).copied() != Rate::new(**value)
    });
    let names = Vec::from_iter(differing.map(|((entity, kind), _)| {
        let parts = entity
            .parts()
            .map(|(part, name)| format!("{part} {}", name.as_deref().unwrap_or("*")));
        format!("{} of {}", kind.key(), Vec::from_iter(parts).join(" and "))
    }));
    let text = (!names.is_empty()).then(|| {
        format!(
            "this cluster has another quota than the source for {}",
            some(names)
        )
    });
    Ok(Vec::from_iter(text.map(|it| (false, it))))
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
