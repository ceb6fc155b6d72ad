//! Ends the alarm about an object that is back, or that nothing needs any more. Nobody may ever read it again,
//! so a read cannot do that.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use env::{Entropy, Env};
use flow::wait::pause;
use metadata::Image;
use metadata::bucket::{Head, ObjectId};
use rand_core::Rng;

use crate::inventory::Inventory;
use crate::key::{self, Kind, ObjectKey};
use crate::{Bucket, Cache, Part, TierError};

const CHECK_MS_MAX: i64 = 10_000;
const CHECK_MS_MIN: i64 = 1_000;

/// Runs until the task is aborted.
pub async fn review<E: Env>(env: &E, cache: &Cache, image: impl Fn() -> Arc<Image>) {
    let (bucket, mut random) = (&*cache.bucket, env.entropy().stream("alarms", 0));
    // The head that was last found to need each object.
    let mut needed_by = BTreeMap::new();
    loop {
        let interval_ms = image().broker_config().objects.snapshot_interval_ms;
        pause(env, interval_ms.clamp(CHECK_MS_MIN, CHECK_MS_MAX)).await;
        let before = std::mem::take(&mut needed_by);
        for part in cache.alarms() {
            let image = image();
            let head = image.head(part.key.partition).copied();
            let is_known = head.is_some() && before.get(&part.key) == Some(&head);
            let is_needed = is_known || is_needed(bucket, &image, part.key, head).await;
            if !is_needed || bucket.read(part, Some).await.is_ok() {
                cache.end_alarm(part.key);
            }
            needed_by.insert(part.key, head.filter(|_| is_needed));
        }
        let Some(spaces) = image().spaces().cloned() else {
            continue;
        };
        let broken = bucket.meter.readings().broken;
        // Both checks end their own alarms.
        if broken.contains_key(&key::heartbeats_of(spaces.own)) {
            let _ = bucket.confirm_early().await;
        }
        if broken.contains_key(&key::folder_of(spaces.own)) {
            let _ = bucket.probe_with(spaces.new_id(random.next_u64())).await;
        }
    }
}

async fn is_needed(bucket: &Bucket, image: &Image, key: ObjectKey, head: Option<Head>) -> bool {
    match (key.kind, head) {
        (Kind::Shared, _) => image.spaces().is_some_and(|spaces| {
            let floor = spaces.lowest_floor(image.heads().map(|it| it.1));
            !spaces.is_shared_garbage(key.id, floor, true)
        }),
        (_, None) => false,
        (Kind::Manifest, Some(head)) => {
            head.has_records() && head.manifest.is_some_and(|it| it.id == key.id)
        }
        (_, Some(head)) => {
            let inventory = Inventory::of(bucket, key.partition, &head).await;
            inventory.map_or(true, |it| it.keys.contains(&key))
        }
    }
}

impl Bucket {
    /// Writes a small shared object with a new `id`, and reads it back. No pointer names it, so it is swept.
    ///
    /// # Errors
    /// As for [`Bucket::store`].
    pub async fn probe_with(&self, id: ObjectId) -> Result<(), TierError> {
        let key = ObjectKey::shared(id);
        let content = Bytes::from(key.to_string());
        self.store(Part::whole(key, &content), content).await
    }
}
