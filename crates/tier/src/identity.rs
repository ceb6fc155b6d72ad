//! Tells the cluster's bucket from another store, such as that of a mistyped URL or of a folder that is no
//! longer mounted. Records that went there would be out of reach as soon as the mistake is corrected.
//!
//! **A store is the cluster's bucket if it has the controller's newest heartbeat.** Each node checks that before
//! its uploads, where the result holds for a few seconds, and again before it commits a manifest.
//! The controller leaves a heartbeat in another store only if that has the cluster's records, or if the cluster has none.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use env::{Clock, Mutex};
use metadata::Image;
use metadata::custody::Doubt;
use types::{Mono, Uuid};

use crate::format::Manifest;
use crate::key::{self, HeartbeatKey, Key};
use crate::{Bucket, Part, TierError};

const LACKS_HEARTBEAT: &str = "lacks the newest heartbeat of the controller, so nothing is uploaded: check that all nodes have \
    the same ottla.objects.url and endpoint";
const LACKS_RECORDS: &str = "lacks what this cluster has uploaded to it, so nothing is uploaded: check ottla.objects.url and the \
    endpoint, or run `ottla objects claim` if the records are lost for good";

pub(crate) struct Identity {
    image: Box<dyn Fn() -> Arc<Image> + Send + Sync>,
    now: Box<dyn Fn() -> Mono + Send + Sync>,
    confirmed_at: Mutex<Option<Mono>>,
    /// The newest heartbeat of the last listing.
    heartbeat: Mutex<Option<HeartbeatKey>>,
    /// Many uploads share one listing.
    turn: tokio::sync::Mutex<()>,
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.confirmed_at.fmt(f)
    }
}

impl Identity {
    fn is_confirmed(&self, within_ms: i64) -> bool {
        let at = *self.confirmed_at.lock();
        at.is_some_and(|it| (self.now)() < it.after_ms(within_ms))
    }
}

impl Bucket {
    /// From now on, uploads go only to the bucket of the cluster with these metadata.
    pub fn belongs_to(
        &self,
        clock: impl Clock,
        image: impl Fn() -> Arc<Image> + Send + Sync + 'static,
    ) {
        self.identity.get_or_init(|| Identity {
            image: Box::new(image),
            now: Box::new(move || clock.mono()),
            confirmed_at: Mutex::new(None),
            heartbeat: Mutex::new(None),
            turn: tokio::sync::Mutex::new(()),
        });
    }

    pub(crate) async fn confirm(&self) -> Result<(), TierError> {
        self.confirm_within(1).await
    }

    /// Checks the store before the last check runs out, so that no upload waits for that.
    ///
    /// # Errors
    /// The store fails, is not the cluster's bucket, or another cluster has adopted it.
    pub async fn confirm_early(&self) -> Result<(), TierError> {
        self.confirm_within(3).await
    }

    /// Checks that the store is still the cluster's bucket, so that what was just read back came from there.
    ///
    /// # Errors
    /// As for [`Bucket::confirm_early`].
    pub async fn confirm_now(&self) -> Result<(), TierError> {
        let known = (self.identity.get()).and_then(|it| *it.heartbeat.lock());
        // A read costs a tenth of a listing.
        if let Some(key) = known.map(|it| it.to_string()) {
            let is_there = |it: Bytes| (it == key.as_bytes()).then_some(());
            if self
                .read_checked(key.clone(), 0..key.len() as u64, is_there)
                .await
                .is_ok()
            {
                return self.confirm().await;
            }
        }
        self.confirm_within(i64::MAX).await
    }

    /// Asks the store, unless the last check has used less than one of so many `parts` of its time.
    async fn confirm_within(&self, parts: i64) -> Result<(), TierError> {
        let Some(identity) = self.identity.get() else {
            return Ok(());
        };
        let image = (identity.image)();
        let Some(space) = image.spaces().map(|it| it.own) else {
            return Ok(());
        };
        let (custody, folder) = (image.custody(), key::heartbeats_of(space));
        let refuse = |why| Err(unconfirmed(space, why));
        let doubt = custody.doubts.get(&space).copied();
        if doubt == Some(Doubt::Adopted) {
            return refuse(Doubt::Adopted.what());
        }
        let within_ms = image.broker_config().objects.diskless.timeout_ms / parts;
        if identity.is_confirmed(within_ms) {
            return Ok(());
        }
        let _turn = identity.turn.lock().await;
        if identity.is_confirmed(within_ms) {
            return Ok(());
        }
        let began = (identity.now)();
        let heartbeats = self.heartbeats(space).await?;
        if heartbeats.iter().any(|it| it.is_marker) && doubt != Some(Doubt::Claimed) {
            return refuse(Doubt::Adopted.what());
        }
        // A controller of an older version leaves only snapshots.
        let is_confirmed = has_newest(&heartbeats, &image)
            || (custody.stored_end.is_none()
                && !self.snapshots(&key::snapshots_of(space)).await?.is_empty());
        let newest = heartbeats
            .iter()
            .filter(|it| it.via == space)
            .max_by_key(|it| it.end);
        *identity.heartbeat.lock() = newest.copied().filter(|_| is_confirmed);
        *identity.confirmed_at.lock() = is_confirmed.then_some(began);
        if !is_confirmed {
            // The first heartbeat can be on its way.
            if custody.stored_end.is_some() {
                self.meter.note_broken(&folder, LACKS_HEARTBEAT);
            }
            return refuse(LACKS_HEARTBEAT);
        }
        self.meter.note_sound(&folder);
        Ok(())
    }

    /// Whether the active controller may write to this store, whose listing has `heartbeats`.
    pub(crate) async fn confirm_for_controller(
        &self,
        image: &Image,
        space: Uuid,
        heartbeats: &[HeartbeatKey],
    ) -> Result<(), TierError> {
        let folder = key::heartbeats_of(space);
        let is_confirmed = has_newest(heartbeats, image)
            || image.doubt() == Some(Doubt::Claimed)
            || match self.has_records_of(image, space).await {
                Err(TierError::Store(error)) if crate::mounted::is_absent(&error) => false,
                has_records => has_records?,
            };
        if !is_confirmed {
            self.meter.note_broken(&folder, LACKS_RECORDS);
            return Err(unconfirmed(space, LACKS_RECORDS));
        }
        self.meter.note_sound(&folder);
        Ok(())
    }

    async fn has_records_of(&self, image: &Image, space: Uuid) -> Result<bool, TierError> {
        let has_beaten = image.custody().stored_end.is_some();
        let manifests = (image.heads()).filter_map(|(id, it)| Some((it.version, id, it.manifest?)));
        let newest = manifests.max();
        let may_have_pointers = has_beaten && image.heads().any(|it| it.1.open_floor().is_some());
        let folder = match newest {
            None if !may_have_pointers => return Ok(true),
            None => key::folder_of(space),
            Some((_, partition, manifest)) => {
                let part = Part::manifest(partition, manifest);
                match self.read(part, Manifest::decode).await {
                    Err(TierError::Broken { .. }) => key::folder_of(manifest.id.space),
                    read => return read.map(|_| true),
                }
            }
        };
        // Before the first heartbeat, any of the cluster's objects counts.
        let mut cursor = (!has_beaten).then_some(None);
        while let Some(page) = self.list_page(&folder, &mut cursor).await? {
            if page.iter().any(|it| Key::parse(&it.key).is_some()) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The heartbeats and the markers in a space.
    ///
    /// # Errors
    /// The store fails.
    pub async fn heartbeats(&self, space: Uuid) -> Result<Vec<HeartbeatKey>, TierError> {
        let select = |key, _| match key {
            Key::Heartbeat(key) => Some(key),
            _ => None,
        };
        self.list(&key::heartbeats_of(space), select).await
    }
}

/// A node whose metadata are behind finds a later heartbeat.
fn has_newest(heartbeats: &[HeartbeatKey], image: &Image) -> bool {
    let stored_end = image.custody().stored_end;
    (heartbeats.iter()).any(|it| it.via == it.space && Some(it.end) >= stored_end)
}

fn unconfirmed(space: Uuid, why: &'static str) -> TierError {
    let folder = key::folder_of(space);
    TierError::Unconfirmed { folder, why }
}
