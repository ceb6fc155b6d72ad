//! The active controller deletes the objects that nothing needs.
//!
//! An object goes only if [`Spaces::is_garbage`] says so **both for the oldest kept snapshot and for the
//! committed metadata**. Each verdict is final, however old its state is. So a replaced controller, a stale
//! listing and a delete that arrives late all do no harm. The snapshot keeps what a restore or a slow reader
//! needs. The metadata protect the records even if somebody has put a wrong snapshot there.
//!
//! That holds within one history of the metadata. So **each deletion also needs a fresh [`Clearance`],** the
//! proof that no other history uses the space. While a cluster that was restored from this one leaves heartbeats
//! here, all objects with records stay.
//!
//! Clocks only decide how long snapshots are kept.

use std::collections::BTreeMap;
use std::sync::Arc;

use env::objects::{ErrorKind, ObjectError, Refusal};
use env::{Clock, Env};
use flow::reminder::Reminder;
use flow::wait::pause;
use metadata::Image;
use metadata::bucket::{ObjectId, Spaces};
use metadata::custody::Doubt;
use types::{Mono, TopicPartition, sometimes};

use crate::inventory::Inventory;
use crate::keeper::{Clearance, Keeper};
use crate::key::{self, HeartbeatKey, Key, ObjectKey, SnapshotKey};
use crate::{Bucket, TierError, copies};

/// How often a node looks whether it has become the active controller, or its settings have changed.
const CHECK_MS: i64 = 1_000;
/// A clearance holds for at most this time.
const CLEARANCE_MS: i64 = 1_000;
/// Stores list in the order of the keys, so a sweep needs the inventory of one partition at a time.
const INVENTORIES_MAX: usize = 16;
/// For the oldest snapshot, the offsets of so many intervals stay. A node can have missed an upload.
const OFFSETS_KEPT: i64 = 5;
/// So many of the cluster's heartbeats stay in each space.
const HEARTBEATS_KEPT: usize = 2;
/// The shortest time that a snapshot gets to arrive.
const WATCH_MS_MIN: i64 = 30_000;

/// Lets the meter show if the controller's snapshots do not arrive in this node's bucket. It never returns.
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
        // A doubt has an alarm of its own.
        if snapshots.iter().any(|it| it.end >= end)
            || image().doubt().is_some_and(Doubt::hides_history)
        {
            bucket.meter.note_sound(&folder);
            continue;
        }
        let why = "lacks the newest metadata: check that all nodes share one bucket, and that the controller can write to it";
        tracing::error!(event = "object_broken", "the folder {folder} {why}");
        bucket.meter.note_broken(&folder, why);
    }
}

impl<E: Env> Keeper<E> {
    pub(crate) async fn sweep_often(&self) {
        let (mut warning, mut first_seen) = (<Reminder>::default(), BTreeMap::new());
        loop {
            self.await_sweep().await;
            let mut kept = None;
            let swept = async {
                let Some(clearance) = self.clearance().await? else {
                    return Ok(());
                };
                let now = self.env.clock().mono();
                let seen = |key: &SnapshotKey| (*key, first_seen.get(key).copied().unwrap_or(now));
                first_seen = clearance.snapshots.iter().map(seen).collect();
                let mut sweep = Sweep {
                    keeper: self,
                    clearance,
                    kept: &mut kept,
                };
                sweep.run(&first_seen).await
            };
            let swept = swept.await.map_err(|error| error.to_string());
            let is_locked =
                |(_, it): &mut (_, ObjectError)| it.kind == ErrorKind::Refused(Refusal::Locked);
            let locked = kept
                .take_if(is_locked)
                .map(|(key, why)| (key, why.to_string()));
            let why = match (swept, kept, &locked) {
                (Err(why), ..) => Some(why),
                (_, Some((key, why)), _) => {
                    Some(format!("the object {key} cannot be deleted: {why}"))
                }
                (.., Some((key, why))) => Some(format!("the object {key} is locked: {why}")),
                _ => None,
            };
            self.bucket.meter.note_locked(locked);
            if let Some(why) = why.filter(|_| warning.rings(self.env.clock().mono())) {
                tracing::warn!(
                    event = "sweep_failed",
                    error = why,
                    "some objects of deleted records stay in the bucket for now"
                );
            }
        }
    }

    /// Waits until this node is the active controller, and an interval has passed.
    async fn await_sweep(&self) {
        let interval_ms = || Some(self.image()?.broker_config().objects.sweep_interval_ms);
        let (clock, since) = (self.env.clock(), self.env.clock().mono());
        loop {
            pause(
                &self.env,
                interval_ms().map_or(CHECK_MS, |it| it.clamp(1, CHECK_MS)),
            )
            .await;
            if interval_ms().is_some_and(|it| clock.mono() >= since.after_ms(it)) {
                return;
            }
        }
    }
}

struct Sweep<'a, E> {
    keeper: &'a Keeper<E>,
    clearance: Clearance,
    /// The first object that could not be deleted.
    kept: &'a mut Option<(String, ObjectError)>,
}

impl<E: Env> Sweep<'_, E> {
    /// Deletes the snapshots that are too old, and then the objects that the others do not need.
    ///
    /// # Errors
    /// The store fails, or an index is missing or damaged. The other partitions are swept all the same.
    async fn run(&mut self, first_seen: &BTreeMap<SnapshotKey, Mono>) -> Result<(), TierError> {
        let (bucket, image) = (&*self.keeper.bucket, self.clearance.image.clone());
        let spaces = image.spaces().expect("the cluster has a space");
        let Some((oldest, outdated)) = self.oldest_kept(first_seen) else {
            return Ok(());
        };
        let interval_ms = image.broker_config().objects.snapshot_interval_ms;
        let offsets_from =
            (oldest.written_at.0).saturating_sub(interval_ms.saturating_mul(OFFSETS_KEPT));
        let oldest = bucket.read_snapshot(oldest).await?;
        let mut garbage = Vec::from_iter(outdated.iter().map(ToString::to_string));
        garbage.extend(self.outdated_heartbeats(&image).await?);
        garbage.extend(copies::outdated(bucket, [&oldest, &image]).await?);
        if !self.delete(&garbage).await? {
            return Ok(());
        }

        let adopts = self.clearance.adopts;
        let mut judges = [&oldest, &*image].map(|image| Judge {
            bucket,
            image,
            adopts,
            lowest_floor: (image.spaces())
                .map_or(0, |it| it.lowest_floor(image.heads().map(|it| it.1))),
            inventories: BTreeMap::new(),
            error: None,
        });
        let adopted = spaces.earlier.iter().filter(|_| adopts);
        for space in std::iter::once(&spaces.own).chain(adopted) {
            let (folder, mut cursor) = (key::folder_of(*space), Some(None));
            let is_adopted = *space != spaces.own;
            while let Some(page) = bucket.list_page(&folder, &mut cursor).await? {
                let mut garbage = Vec::new();
                for object in page {
                    let is_garbage = match Key::parse(&object.key) {
                        Some(Key::Object(_) | Key::Shared(_)) if self.clearance.has_heir => false,
                        Some(Key::Object(key)) => {
                            judges[0].is_garbage(key).await && judges[1].is_garbage(key).await
                        }
                        Some(Key::Shared(id)) => judges.iter().all(|it| it.is_shared_garbage(id)),
                        Some(Key::Snapshot(_) | Key::Copy(_)) => is_adopted,
                        Some(Key::Offsets(key)) => is_adopted || key.valid_from.0 < offsets_from,
                        // Its owner reads the marker instead.
                        Some(Key::Heartbeat(key)) => is_adopted && key.via == key.space,
                        None => false,
                    };
                    garbage.extend(is_garbage.then_some(object.key));
                }
                sometimes!(Uncommon: "a sweep deletes objects" if !garbage.is_empty());
                if !self.delete(&garbage).await? {
                    return Ok(());
                }
            }
        }
        (judges.into_iter().find_map(|it| it.error)).map_or(Ok(()), Err)
    }

    /// Also returns the snapshots before it.
    fn oldest_kept(
        &self,
        first_seen: &BTreeMap<SnapshotKey, Mono>,
    ) -> Option<(SnapshotKey, Vec<SnapshotKey>)> {
        let (clock, snapshots) = (self.keeper.env.clock(), &self.clearance.snapshots);
        let kept_ms = self
            .clearance
            .image
            .broker_config()
            .objects
            .snapshot_retention_ms;
        let (now, wall) = (clock.mono(), clock.wall());
        let wall_ms = (wall.0).saturating_sub(self.keeper.controller.clock_lead_ms(kept_ms));
        // The clock of its writer can have been far ahead.
        let is_old = |it: &SnapshotKey| {
            wall_ms.saturating_sub(it.written_at.0) >= kept_ms
                || now >= first_seen[it].after_ms(kept_ms)
        };
        // The newest of the old ones stays, because it was the state when the kept time began.
        let outdated = snapshots.iter().rposition(is_old).unwrap_or(0);
        Some((*snapshots.get(outdated)?, snapshots[..outdated].to_vec()))
    }

    /// The cluster's own ones, in all its spaces. The one for which its nodes look stays.
    async fn outdated_heartbeats(&self, image: &Image) -> Result<Vec<String>, TierError> {
        let (custody, mut outdated) = (image.custody(), Vec::new());
        let spaces = image.spaces().expect("the cluster has a space");
        for space in spaces.all() {
            let mut all = self.keeper.bucket.heartbeats(space).await?;
            let is_own = |it: &HeartbeatKey| it.via == spaces.own || custody.has_writer(it.nonce);
            all.retain(|it| is_own(it) && !it.is_marker && custody.knows(it.nonce, it.end));
            all.sort_by_key(|it| it.end);
            all.truncate(all.len().saturating_sub(HEARTBEATS_KEPT));
            all.retain(|it| Some(it.end) < custody.stored_end);
            outdated.extend(all.iter().map(ToString::to_string));
        }
        Ok(outdated)
    }

    /// Returns whether the sweep may go on.
    async fn delete(&mut self, keys: &[String]) -> Result<bool, TierError> {
        if keys.is_empty() {
            return Ok(true);
        }
        let config = &self.clearance.image.broker_config().objects;
        let until = (self.clearance.at).after_ms(config.snapshot_interval_ms.min(CLEARANCE_MS));
        if self.keeper.env.clock().mono() >= until {
            // A stale listing is no reason to begin the sweep again.
            let renewed = match self.keeper.clearance().await? {
                None => self.keeper.clearance().await?,
                renewed => renewed,
            };
            let Clearance {
                adopts, has_heir, ..
            } = self.clearance;
            match renewed.filter(|it| (it.adopts || !adopts) && (has_heir || !it.has_heir)) {
                Some(renewed) => self.clearance.at = renewed.at,
                None => return Ok(false),
            }
        }
        self.keeper.bucket.delete(keys, self.kept).await?;
        Ok(true)
    }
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
