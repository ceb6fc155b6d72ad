//! Finds lost objects before a consumer does, while the log or the cache may still have what replaces them.
//!
//! As often as the controller sweeps, each leader compares a listing with what its partitions name. A listing can be
//! stale, so only a read raises the alarm.

use std::collections::BTreeSet;
use std::sync::Arc;

use env::Env;
use flow::wait::pause;
use metadata::Image;
use metadata::bucket::Head;
use types::{BrokerId, TopicPartition};

use crate::format::{Extent, Manifest, Page};
use crate::key::{self, Key};
use crate::{Bucket, Cache, Part, TierError};

/// Runs until the task is aborted.
pub async fn run<E: Env>(env: &E, cache: &Cache, node: BrokerId, image: impl Fn() -> Arc<Image>) {
    loop {
        pause(env, image().broker_config().objects.sweep_interval_ms).await;
        // The meter has the error of a store that fails.
        let _ = round(cache, node, &image).await;
    }
}

async fn round(
    cache: &Cache,
    node: BrokerId,
    image: &impl Fn() -> Arc<Image>,
) -> Result<(), TierError> {
    let (bucket, before) = (&*cache.bucket, image());
    let leads = |at: &TopicPartition| before.registration(*at).is_some_and(|it| it.leader == node);
    let led = Vec::from_iter((before.heads()).filter(|(at, it)| it.has_records() && leads(at)));
    let Some(spaces) = before.spaces().filter(|_| !led.is_empty()) else {
        return Ok(());
    };
    // In another store, every object would seem lost.
    bucket.confirm().await?;
    let mut listed = BTreeSet::new();
    for space in spaces.all() {
        let nonce = |key, _| match key {
            Key::Object(key) if leads(&key.partition) => Some(key.id.nonce),
            _ => None,
        };
        listed.extend(bucket.list(&key::folder_of(space), nonce).await?);
    }
    for (at, head) in led {
        let mut lost = Vec::new();
        for chunk in chunks(bucket, at, head, &mut lost).await {
            let part = Part::footer(at, &chunk);
            if !listed.contains(&part.key.id.nonce) {
                lost.extend(bucket.read(part, Some).await.err().map(|it| (part, it)));
            }
        }
        // A sweep can have deleted what an older head names.
        let state = |it: &Head| (it.version, it.start);
        if image().head(at).map(state) == Some(state(head)) {
            for (part, error) in lost {
                cache.report(part, &error);
            }
        }
    }
    Ok(())
}

/// The chunks that the readable indexes name. Adds the other indexes to `lost`.
async fn chunks(
    bucket: &Bucket,
    at: TopicPartition,
    head: &Head,
    lost: &mut Vec<(Part, TierError)>,
) -> Vec<Extent> {
    let mut chunks = Vec::new();
    let Some(part) = head.manifest.map(|it| Part::manifest(at, it)) else {
        return chunks;
    };
    let manifest = bucket.read(part, Manifest::decode).await;
    let manifest = (manifest.map_err(|it| lost.push((part, it)))).unwrap_or_default();
    for page in Extent::from_offset(&manifest.pages, head.start) {
        let part = Part::page(at, page);
        match bucket.read(part, Page::decode).await {
            Ok(page) => chunks.extend(Extent::from_offset(&page.chunks, head.start)),
            Err(error) => lost.push((part, error)),
        }
    }
    chunks.extend(Extent::from_offset(&manifest.chunks, head.start));
    chunks
}
