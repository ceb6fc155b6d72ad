//! The rounds of the active controller. In each one, also when the cluster is idle, it
//!
//! 1. lists the heartbeats and snapshots,
//! 2. announces its next heartbeat in the metadata log, which also proves that it is still active,
//! 3. stores a doubt if the listings show a neighbour,
//! 4. leaves the heartbeat in each of its spaces, and uploads the metadata.
//!
//! ```text
//! no doubt --- another history --> Shared or Behind --+
//!     |------- a marker ---------> Adopted -----------+-- `ottla objects claim` --> Claimed
//!     ^------------------------------- silence, and the neighbour's signs are deleted ---'
//! ```
//!
//! A cluster in doubt keeps leaving heartbeats, because its neighbour must stop deleting, too.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use env::objects::WHOLE;
use env::{Clock, Env, Spawner};
use flow::reminder::Reminder;
use flow::wait::{pause, within};
use metadata::Image;
use metadata::custody::{Doubt, Note};
use metadata::names::SCHEMAS_TOPIC;
use types::{Mono, Uuid, sometimes};

use super::Keeper;
use super::neighbours::{Look, earlier_spaces};
use crate::TierError;
use crate::format::snapshot;
use crate::key::{self, HeartbeatKey, Key, SnapshotKey};

/// How often a node looks whether it has become the active controller, and repeats a round that has failed.
const CHECK_MS: i64 = 1_000;

/// Why a round ends early.
enum Stop {
    Deposed,
    Failed(TierError),
}

impl From<TierError> for Stop {
    fn from(error: TierError) -> Stop {
        Stop::Failed(error)
    }
}

impl<E: Env> Keeper<E> {
    /// Uploads the metadata now, if this node is the active controller.
    pub async fn upload_metadata(&self) {
        // The meter shows a failure.
        let _ = self.round().await;
    }

    pub(super) async fn beat_often(&self) {
        let (mut warning, mut reminder) = (<Reminder>::default(), <Reminder>::default());
        let (mut last, mut heir_warning) = (None, <Reminder>::default());
        loop {
            let image = self.await_round(last.as_ref()).await;
            let (began, result) = (self.env.clock().mono(), self.round().await);
            let interval_ms = image.broker_config().objects.snapshot_interval_ms;
            match result {
                Ok(()) => last = Some(Round::of(&image, began)),
                Err(stop) => {
                    if let Stop::Failed(error) = stop
                        && warning.rings(self.env.clock().mono())
                    {
                        tracing::warn!(event = "bucket_failed", %error,
                            "the metadata cannot be uploaded: trying again");
                    }
                    pause(&self.env, interval_ms.min(CHECK_MS)).await;
                }
            }
            if self.bucket.meter.readings().has_heir && heir_warning.rings(self.env.clock().mono())
            {
                tracing::warn!(
                    event = "bucket_has_heir",
                    "a cluster that was restored from this one reads its objects, so those of deleted records stay in \
                     the bucket: stop one of the two clusters"
                );
            }
            let mut doubts = self.image().unwrap_or(image).custody().doubts.clone();
            doubts.retain(|_, it| *it != Doubt::Claimed);
            if !doubts.is_empty() && reminder.rings(self.env.clock().mono()) {
                for (space, doubt) in doubts {
                    tracing::error!(
                        event = "bucket_in_doubt",
                        "the folder {} {}: {}",
                        key::folder_of(space),
                        doubt.what(),
                        doubt.next()
                    );
                }
            }
        }
    }

    /// Waits until this node is the active controller, and a round is due after the `last` one.
    async fn await_round(&self, last: Option<&Round>) -> Arc<Image> {
        loop {
            let mut wait_ms = CHECK_MS;
            if let Some(image) = self.image() {
                let Some(Round { began, .. }) = last.filter(|it| it.covers(&image)) else {
                    return image;
                };
                let due = began.after_ms(image.broker_config().objects.snapshot_interval_ms);
                let now = self.env.clock().mono();
                if now >= due {
                    return image;
                }
                wait_ms = wait_ms.min(due.since(now).as_millis() as i64 + 1);
            } else {
                self.bucket.meter.note_heir(false);
            }
            within(&self.env, wait_ms, self.controller.changed()).await;
        }
    }

    async fn round(&self) -> Result<(), Stop> {
        let _turn = self.turn.lock().await;
        let state = self.image().ok_or(Stop::Deposed)?;
        if state.doubt() == Some(Doubt::Adopted) {
            return Ok(());
        }
        let (own, earlier) = self.look(&state).await?;
        if !own.has_marker() {
            (self
                .bucket
                .confirm_for_controller(&state, own.space, &own.heartbeats))
            .await?;
        }
        // The snapshot is from before its announcement, so the metadata know every part of it.
        let state = self.image().ok_or(Stop::Deposed)?;
        let stored_end = self.term(&state).written.get(&own.space).map(|it| it.end);
        let (nonce, end) = (self.nonce, state.position().0);
        let image = (self.note(Note::Heartbeat {
            nonce,
            end,
            stored_end,
        }))
        .await?;
        let (is_silent, are_silent) = self.hear(&image, &own, &earlier);
        let image = self.judge(image, &own, &earlier).await?;
        let doubt = image.doubt();
        if doubt == Some(Doubt::Adopted) {
            return Ok(());
        }
        let key = HeartbeatKey {
            space: own.space,
            via: own.space,
            end,
            interval_ms: image.broker_config().objects.snapshot_interval_ms,
            nonce,
            is_marker: false,
        };
        self.leave(&image, key).await?;
        let heir = self.beat_as_heir(&image, key).await;
        let (before, mut flushes) = (state.custody(), 0);
        if !doubt.is_some_and(Doubt::hides_history) {
            self.upload_snapshot(state.clone()).await?;
            flushes = before.flushes_asked;
        }
        if before.stored_end.is_none() || before.flushes_done < flushes {
            self.note(Note::Stored { end, flushes }).await?;
        }
        match doubt {
            Some(Doubt::Claimed) if is_silent => self.end_claim(&image, &own).await?,
            None if are_silent => self.adopt(&image, key, &earlier).await?,
            _ => {}
        }
        if let Err(error) = heir {
            tracing::debug!(%error, "an earlier space takes no heartbeat");
        }
        Ok(())
    }

    /// Returns the metadata with the note.
    async fn note(&self, note: Note) -> Result<Arc<Image>, Stop> {
        let is_committed = self.controller.note(note).await;
        self.image().filter(|_| is_committed).ok_or(Stop::Deposed)
    }

    /// Stores the doubts that the listings raise.
    async fn judge(
        &self,
        mut image: Arc<Image>,
        own: &Look,
        earlier: &[Look],
    ) -> Result<Arc<Image>, Stop> {
        let (shows_life, is_in_use, has_beaten) = {
            let term = self.term(&image);
            let has_beaten = term.written.contains_key(&own.space);
            (term.own.shows_life(), term.earlier.shows_life(), has_beaten)
        };
        let from = image.doubt();
        let to = match from {
            Some(Doubt::Claimed) if !shows_life => from,
            _ if own.has_marker() => Some(Doubt::Adopted),
            Some(Doubt::Claimed) => Some(Doubt::Shared),
            None if own.has_other_history(&image) && !has_beaten => Some(Doubt::Behind),
            None if own.has_other_history(&image) || shows_life => Some(Doubt::Shared),
            _ => from,
        };
        if to != from {
            sometimes!(Uncommon: "the controller finds another cluster in its space");
            let space = own.space;
            image = self.note(Note::Doubt { space, from, to }).await?;
        }
        if let Some(last) = earlier.last().filter(|_| is_in_use) {
            sometimes!(Rare: "an adoption finds another cluster");
            let (space, from, to) = (last.space, None, Some(Doubt::InUse));
            image = self.note(Note::Doubt { space, from, to }).await?;
        }
        Ok(image)
    }

    /// Uploads a heartbeat or a marker, and reads it back.
    async fn leave(&self, image: &Image, key: HeartbeatKey) -> Result<(), TierError> {
        let name = key.to_string();
        let content = Bytes::from(name.clone());
        self.bucket.put_anywhere(&name, content.clone()).await?;
        let is_same = |it: Bytes| (it == content).then_some(it);
        let read = self.bucket.read_checked(name, WHOLE, is_same).await;
        self.bucket.judge_read_back(key.space, read)?;
        if !key.is_marker {
            self.term(image).written.insert(key.space, key);
        }
        Ok(())
    }

    /// Shows the origin and other restored clusters that this one needs the earlier spaces.
    async fn beat_as_heir(&self, image: &Image, key: HeartbeatKey) -> Result<(), TierError> {
        let spaces = image.spaces().expect("the cluster has a space");
        for (space, via) in earlier_spaces(spaces) {
            self.leave(image, HeartbeatKey { space, via, ..key })
                .await?;
        }
        Ok(())
    }

    /// Also unchanged metadata go up, because their time decides which offsets a restore uses.
    async fn upload_snapshot(&self, image: Arc<Image>) -> Result<(), TierError> {
        let key = SnapshotKey {
            space: image.spaces().expect("the cluster has a space").own,
            end: image.position().0,
            written_at: self.env.clock().wall(),
            nonce: self.nonce,
        };
        let encode = move || snapshot::encode(&image);
        let bytes = self.env.spawner().offload("bucket snapshot", encode).await;
        self.bucket.put_anywhere(&key.to_string(), bytes).await
    }

    /// From its marker on, the origin of a space deletes and uploads nothing.
    async fn adopt(
        &self,
        image: &Image,
        key: HeartbeatKey,
        earlier: &[Look],
    ) -> Result<(), TierError> {
        for look in earlier.iter().filter(|it| !it.has_own_marker()) {
            let marker = HeartbeatKey {
                space: look.space,
                via: look.via,
                is_marker: true,
                ..key
            };
            self.leave(image, marker).await?;
            sometimes!(Rare: "a cluster adopts an earlier space");
            tracing::info!("adopted the folder {}", key::folder_of(look.space));
        }
        Ok(())
    }

    /// Deletes what would raise the doubt again, or lead a restore to the other history.
    async fn end_claim(&self, image: &Image, own: &Look) -> Result<(), Stop> {
        let (custody, space): (_, Uuid) = (image.custody(), own.space);
        let is_ahead = |key, _| match key {
            Key::Copy(key) => (key.end > image.position().0).then(|| key.to_string()),
            _ => None,
        };
        let mut keys = self.bucket.list(&key::copies_of(space), is_ahead).await?;
        keys.extend(own.foreign_snapshots(custody).map(ToString::to_string));
        keys.extend(own.foreign_heartbeats(custody).map(ToString::to_string));
        let mut kept = None;
        self.bucket.delete(&keys, &mut kept).await?;
        if let Some((key, error)) = kept {
            self.bucket
                .meter
                .note_locked(Some((key, error.to_string())));
            return Ok(());
        }
        let (from, to) = (Some(Doubt::Claimed), None);
        self.note(Note::Doubt { space, from, to }).await?;
        sometimes!(Rare: "a claim ends a doubt");
        tracing::info!(
            "no other cluster uses the folder {}: sweeps go on",
            key::folder_of(space)
        );
        Ok(())
    }
}

/// A round that has succeeded.
struct Round {
    began: Mono,
    occasion: Occasion,
    /// How many partitions each tiered topic has in its snapshot, at least.
    tiered: BTreeMap<Uuid, usize>,
}

impl Round {
    fn of(image: &Image, began: Mono) -> Round {
        let tiered = image.topics().filter(|it| it.config.tiering.is_some());
        Round {
            began,
            occasion: occasion(image),
            tiered: tiered.map(|it| (it.id, it.partitions.len())).collect(),
        }
    }

    /// Whether its snapshot gives a place to all that the bucket can have. A new tiered partition counts from its
    /// first chunk on, so that the creation of many topics causes no snapshots.
    fn covers(&self, image: &Image) -> bool {
        let mut tiered = image.topics().filter(|it| it.config.tiering.is_some());
        self.occasion == occasion(image)
            && tiered.all(|topic| {
                let known = self.tiered.get(&topic.id).copied().unwrap_or(0);
                let mut heads = (known..topic.partitions.len())
                    .filter_map(|index| image.head(topic.id_of(index as i32)));
                heads.all(|it| it.manifest.is_none())
            })
    }
}

/// When it changes, a round is due at once: a new controller, a request for a flush, a claim, or other topics that
/// a restore needs at once.
type Occasion = (types::LeaderEpoch, i64, bool, u64);

fn occasion(image: &Image) -> Occasion {
    let is_claimed = image.doubt() == Some(Doubt::Claimed);
    // The bucket has their records within a second, and a restore must know where those belong.
    let topics = (image.topics()).filter(|it| it.config.is_diskless() || it.name == SCHEMAS_TOPIC);
    let digest = topics.fold(0_u64, |sum, topic| {
        let id = u128::from_be_bytes(topic.id.0) as u64 | 1;
        sum.wrapping_add(id.wrapping_mul(topic.partitions.len() as u64))
    });
    (
        image.position().1,
        image.custody().flushes_asked,
        is_claimed,
        digest,
    )
}
