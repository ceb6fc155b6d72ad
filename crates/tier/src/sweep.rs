//! The active controller uploads snapshots of the metadata, and deletes the objects that nothing needs.
//!
//! An object goes only if [`Spaces::is_garbage`] says so **both for the oldest kept snapshot and for the
//! committed metadata**. Each verdict is final, however old its state is. So a replaced controller, a stale
//! listing and a delete that arrives late all do no harm. The snapshot keeps what a restore or a slow reader
//! needs. The metadata protect the records even if somebody has put a wrong snapshot there.
//!
//! A copy of a cluster's disks has the same space, but another history. So no sweep runs while somebody else
//! uploads snapshots there, or if one of them is ahead of the metadata.
//!
//! Clocks only decide how long snapshots are kept.

use std::collections::BTreeMap;
use std::sync::Arc;

use env::{Clock, Entropy, Env, Spawner};
use flow::reminder::Reminder;
use flow::wait::pause;
use metadata::Image;
use metadata::bucket::{ObjectId, Spaces};
use rand_core::Rng;
use types::{Mono, TopicPartition, mutant, sometimes};

use crate::format::snapshot;
use crate::inventory::Inventory;
use crate::key::{self, Key, ObjectKey, SnapshotKey};
use crate::{Bucket, TierError};

const LOGGER: &str = "ottla_broker::objects";

/// How often a node looks whether it has become the active controller, or its settings have changed.
const CHECK_MS: i64 = 1_000;
/// Stores list in the order of the keys, so a sweep needs the inventory of one partition at a time.
const INVENTORIES_MAX: usize = 16;
/// For the oldest snapshot, the offsets of so many intervals stay. A node can have missed an upload.
const OFFSETS_KEPT: i64 = 5;
/// Changes of the controller can explain fewer skipped sweeps in a row.
const SKIPPED_TO_REPORT: u64 = 3;
/// The shortest time that a snapshot gets to arrive.
const WATCH_MS_MIN: i64 = 30_000;

/// Runs until the task is aborted. `image` returns the committed metadata if this node is the active
/// controller. A long sweep does not delay the snapshots.
pub async fn run<E: Env>(env: &E, bucket: &Bucket, image: impl Fn() -> Option<Arc<Image>> + Sync) {
    let image = || image().filter(|it| it.spaces().is_some());
    // All snapshots of this process have it. With the same offset, they also have the same bytes.
    let nonce = env.entropy().stream("snapshots", 0).next_u64();
    futures_util::future::join(
        upload_snapshots(env, bucket, &image, nonce),
        sweep_often(env, bucket, &image, nonce),
    )
    .await;
}

/// Lets the meter show if the controller's snapshots do not arrive in this node's bucket. With a folder on
/// each machine, uploaded records would have only one copy. It never returns.
pub async fn watch_snapshots<E: Env>(env: &E, bucket: &Bucket, image: impl Fn() -> Arc<Image>) {
    loop {
        let (space, end, interval_ms) = {
            let image = image();
            let interval_ms = image.broker_config().objects.snapshot_interval_ms;
            (
                image.spaces().map(|it| it.own),
                image.position().0,
                interval_ms,
            )
        };
        let Some(space) = space else {
            pause(env, WATCH_MS_MIN).await;
            continue;
        };
        pause(env, interval_ms.saturating_mul(3).max(WATCH_MS_MIN)).await;
        let folder = key::snapshots_of(space);
        // The meter has the error of a store that fails.
        let Ok(snapshots) = bucket.snapshots(&folder).await else {
            continue;
        };
        if snapshots.iter().any(|it| it.end >= end) {
            bucket.meter.note_sound(&folder);
            continue;
        }
        let why = "lacks the newest metadata: check that all nodes share one bucket, and that the controller can write to it";
        tracing::error!(target: LOGGER, event = "object_broken", "the folder {folder} {why}");
        bucket.meter.note_broken(&folder, why);
    }
}

/// Waits until this node is the active controller, and `interval_ms` have passed.
async fn await_turn<E: Env>(
    env: &E,
    image: &impl Fn() -> Option<Arc<Image>>,
    interval_ms: impl Fn(&Image) -> i64,
) -> Arc<Image> {
    let since = env.clock().mono();
    loop {
        let pause_ms = image().map_or(CHECK_MS, |it| interval_ms(&it).clamp(1, CHECK_MS));
        pause(env, pause_ms).await;
        if let Some(image) =
            image().filter(|it| env.clock().mono() >= since.after_ms(interval_ms(it)))
        {
            return image;
        }
    }
}

async fn upload_snapshots<E: Env>(
    env: &E,
    bucket: &Bucket,
    image: &impl Fn() -> Option<Arc<Image>>,
    nonce: u64,
) {
    let mut warning: Reminder = Reminder::default();
    let mut is_first = true;
    loop {
        // The first snapshot comes at once, because the bucket is of no use without one.
        let interval_ms = |it: &Image| match is_first {
            true => it
                .broker_config()
                .objects
                .snapshot_interval_ms
                .min(CHECK_MS),
            false => it.broker_config().objects.snapshot_interval_ms,
        };
        let image = await_turn(env, image, interval_ms).await;
        // Also unchanged metadata go up, because their time decides which offsets a restore uses.
        let Some(spaces) = image.spaces() else {
            continue;
        };
        let key = SnapshotKey {
            space: spaces.own,
            end: image.position().0,
            written_at: env.clock().wall(),
            nonce,
        };
        let bytes = env
            .spawner()
            .offload("bucket snapshot", move || snapshot::encode(&image));
        match bucket.put(&key, bytes.await).await {
            Ok(()) => is_first = false,
            Err(error) if warning.rings(env.clock().mono()) => {
                tracing::warn!(target: LOGGER, event = "bucket_failed", %error,
                    "the metadata cannot be uploaded: trying again");
            }
            Err(_) => {}
        }
    }
}

async fn sweep_often<E: Env>(
    env: &E,
    bucket: &Bucket,
    image: &impl Fn() -> Option<Arc<Image>>,
    nonce: u64,
) {
    let (mut warning, mut first_seen) = (<Reminder>::default(), BTreeMap::new());
    let mut skipped = 0;
    loop {
        let before = await_turn(env, image, |it| {
            it.broker_config().objects.sweep_interval_ms
        })
        .await;
        let Some(space) = before.spaces().map(|it| it.own) else {
            continue;
        };
        let swept = async {
            let snapshots = bucket.snapshots(&key::snapshots_of(space)).await?;
            let Some(image) = image() else { return Ok(()) };
            let is_foreign = |it: &SnapshotKey| {
                it.end > image.position().0 || (it.nonce != nonce && !first_seen.contains_key(it))
            };
            // The first sweep of a new controller meets the snapshots of the last one.
            skipped = if snapshots.iter().any(is_foreign) {
                skipped + 1
            } else {
                0
            };
            let now = env.clock().mono();
            let seen = |key: SnapshotKey| (key, first_seen.get(&key).copied().unwrap_or(now));
            first_seen = snapshots.into_iter().map(seen).collect();
            match skipped {
                0 => sweep(env, bucket, &image, &first_seen).await,
                _ => Ok(()),
            }
        };
        let why = match swept.await {
            Err(error) => error.to_string(),
            Ok(()) if skipped >= SKIPPED_TO_REPORT => format!(
                "{} has snapshots of another history: stop the cluster that runs on a copy or an older state of the disks",
                key::snapshots_of(space)
            ),
            Ok(()) => continue,
        };
        if warning.rings(env.clock().mono()) {
            tracing::warn!(target: LOGGER, event = "sweep_failed", error = why,
                "objects of deleted records stay in the bucket for now");
        }
    }
}

/// Deletes the snapshots that are too old, and then the objects that the others do not need.
///
/// # Errors
/// The store fails, or an index is missing or damaged. The other partitions are swept all the same.
async fn sweep<E: Env>(
    env: &E,
    bucket: &Bucket,
    image: &Image,
    first_seen: &BTreeMap<SnapshotKey, Mono>,
) -> Result<(), TierError> {
    let Some(spaces) = image.spaces() else {
        return Ok(());
    };
    let snapshots = Vec::from_iter(first_seen.keys().copied());
    let kept_ms = image.broker_config().objects.snapshot_retention_ms;
    let (now, wall) = (env.clock().mono(), env.clock().wall());
    // The clock of its writer can have been far ahead.
    let is_old = |it: &SnapshotKey| {
        wall.0.saturating_sub(it.written_at.0) >= kept_ms || now >= first_seen[it].after_ms(kept_ms)
    };
    // The newest of the old ones stays, because it was the state when the kept time began.
    let outdated = snapshots.iter().rposition(is_old).unwrap_or(0);
    let Some(oldest) = snapshots.get(outdated) else {
        return Ok(());
    };
    let interval_ms = image.broker_config().objects.snapshot_interval_ms;
    let offsets_from =
        (oldest.written_at.0).saturating_sub(interval_ms.saturating_mul(OFFSETS_KEPT));
    let oldest = bucket.read_snapshot(*oldest).await?;
    bucket
        .delete(&Vec::from_iter(
            snapshots[..outdated].iter().map(ToString::to_string),
        ))
        .await?;

    let adopts = image.adopts_objects();
    let mut judges = [&oldest, image].map(|image| Judge {
        bucket,
        image,
        adopts,
        lowest_floor: (image.spaces())
            .map_or(0, |it| it.lowest_floor(image.heads().map(|it| it.1))),
        inventories: BTreeMap::new(),
        error: None,
    });
    let first = usize::from(mutant!("OBJ-ignores-snapshots"));
    let adopted = spaces.earlier.iter().filter(|_| adopts);
    for space in std::iter::once(&spaces.own).chain(adopted) {
        let (folder, mut cursor) = (key::folder_of(*space), Some(None));
        while let Some(page) = bucket.list_page(&folder, &mut cursor).await? {
            let mut garbage = Vec::new();
            for object in page {
                let is_garbage = match Key::parse(&object.key) {
                    Some(Key::Object(key)) => {
                        judges[first].is_garbage(key).await && judges[1].is_garbage(key).await
                    }
                    Some(Key::Shared(id)) => judges.iter().all(|it| it.is_shared_garbage(id)),
                    Some(Key::Snapshot(key)) => adopts && spaces.earlier.contains(&key.space),
                    Some(Key::Offsets(key)) => {
                        key.space != spaces.own || key.valid_from.0 < offsets_from
                    }
                    None => mutant!("OBJ-sweeps-foreign-keys"),
                };
                garbage.extend(is_garbage.then_some(object.key));
            }
            sometimes!(Uncommon: "a sweep deletes objects" if !garbage.is_empty());
            if !mutant!("OBJ-keeps-garbage") {
                bucket.delete(&garbage).await?;
            }
        }
    }
    judges
        .into_iter()
        .find_map(|it| it.error)
        .map_or(Ok(()), Err)
}

/// Decides for one state of the metadata.
struct Judge<'a> {
    bucket: &'a Bucket,
    image: &'a Image,
    adopts: bool,
    lowest_floor: i64,
    /// `None` if it cannot be read.
    inventories: BTreeMap<TopicPartition, Option<Inventory>>,
    error: Option<TierError>,
}

impl Judge<'_> {
    fn is_shared_garbage(&self, id: ObjectId) -> bool {
        (self.image.spaces())
            .is_some_and(|it| it.is_shared_garbage(id, self.lowest_floor, self.adopts))
    }

    async fn is_garbage(&mut self, key: ObjectKey) -> bool {
        let (head, adopts) = (self.image.head(key.partition), self.adopts);
        let verdict = |spaces: &Spaces, is_named| spaces.is_garbage(key.id, head, is_named, adopts);
        let Some(spaces) = self.image.spaces().filter(|it| verdict(it, false)) else {
            return false;
        };
        let Some(head) = head else { return true };
        if !self.inventories.contains_key(&key.partition) {
            if self.inventories.len() == INVENTORIES_MAX {
                self.inventories.pop_first();
            }
            let read = Inventory::of(self.bucket, key.partition, head).await;
            let inventory = read.map_err(|error| self.error = Some(error)).ok();
            self.inventories.insert(key.partition, inventory);
        }
        let inventory = self.inventories[&key.partition].as_ref();
        inventory.is_some_and(|it| verdict(spaces, it.keys.contains(&key)))
    }
}
