//! After the switch: fences a source that comes back, and finds records that only the source has.

use std::collections::BTreeMap;

use client::{Isolation, OffsetSpec};
use futures_util::future::BoxFuture;
use metadata::links::{Fence, Phase, Progress};
use protocol::MetadataRecord;

use super::{Job, Round, offsets};
use crate::fence::{self, Fenced};
use crate::site::some;

#[derive(Default)]
pub(super) struct Aftermath;

impl Job for Aftermath {
    const NAME: &'static str = "aftermath";
    const REST_MS: i64 = 3_000;

    fn run<'a>(&'a mut self, round: &'a mut Round<'_>) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(watch(round))
    }
}

async fn watch(round: &mut Round<'_>) -> Result<(), String> {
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
    let mut topics: Vec<Fenced> = switched
        .map(|(topic, it)| (topic.name.clone(), it.clone()))
        .collect();
    if topics.is_empty() {
        return Ok(());
    }
    let (site, names) = (
        &desk.site,
        Vec::from_iter(topics.iter().map(|(name, _)| name.clone())),
    );
    let client = source
        .open(site, link, client::Topics::Named(&names))
        .await?;
    let (mut places, mut grown) = (BTreeMap::new(), Vec::new());
    topics.retain(|(name, linked)| {
        let original = client
            .cluster()
            .metadata()
            .topic(name)
            .filter(|it| it.id == linked.source_id);
        for index in original.into_iter().flat_map(|it| it.partitions.keys()) {
            places.insert(
                client::TopicPartition::new(name.clone(), *index),
                OffsetSpec::Latest,
            );
        }
        original.is_some()
            && linked.phase == Phase::FailedOver
            && linked.fence == Fence::None
            && !linked.terms.is_unfenced
    });
    let mut records = Vec::new();
    if !topics.is_empty() {
        match fence::choose(client, &mut topics).await? {
            Ok(()) => {
                fence::place(client, &topics).await?;
                let fenced = topics.iter().filter_map(|(name, it)| Some(it.to_record(image.topic(name)?.id)));
                records.extend(fenced.map(MetadataRecord::from));
            }
            Err(_) => warnings.push("the source is back, and the link cannot fence it, for lack of ACLs or of permission; keep producers away from it".to_owned()),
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
