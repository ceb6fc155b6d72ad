//! Who else has written to the cluster's spaces, and for how long nobody has.
//!
//! A *neighbour* is a cluster whose objects a sweep of this one would take for garbage: a copy of the disks in
//! the own space, or the origin or another restored cluster in an earlier one. A cluster that was restored from
//! this one is an *heir*. It raises no doubt, but it reads this one's records, so these stay until it is silent.
//!
//! A listing counts only if it has this controller's last heartbeat, because it can be stale. Silence counts
//! only while listings succeed, because a neighbour cannot write during an outage either.

use std::collections::BTreeMap;
use std::sync::Arc;

use env::{Clock, Env};
use metadata::Image;
use metadata::bucket::Spaces;
use metadata::custody::{Custody, Doubt};
use types::{LeaderEpoch, Mono, NextOffset, Uuid};

use super::Keeper;
use crate::TierError;
use crate::key::{self, HeartbeatKey, SnapshotKey};

/// A neighbour counts as gone after so many of its intervals without a sign.
const SILENT_INTERVALS: i64 = 5;
/// One new sign can be a late write of a cluster that has stopped.
const SIGNS_OF_LIFE: u32 = 2;
/// The longest interval that the snapshots of an older version are believed to have.
const GUESSED_INTERVAL_MS_MAX: i64 = 3_600_000;

/// What this node has seen since it became the active controller.
#[derive(Default)]
pub(super) struct Term {
    pub epoch: Option<LeaderEpoch>,
    /// Its last heartbeat in each space.
    pub written: BTreeMap<Uuid, HeartbeatKey>,
    pub own: Silence,
    pub earlier: Silence,
    pub heirs: Silence,
}

#[derive(Default)]
pub(super) struct Silence {
    /// The doubt under which it is measured.
    doubt: Option<Doubt>,
    /// The newest sign of each writer.
    newest: BTreeMap<(Uuid, u64), NextOffset>,
    newest_times: BTreeMap<(Uuid, u64), i64>,
    /// The longest interval of a writer.
    interval_ms: i64,
    last_look: Option<Mono>,
    silent_ms: i64,
    /// How many looks have found a new sign since the last whole silence.
    signs: u32,
}

/// The listings of one space.
pub(super) struct Look {
    pub space: Uuid,
    /// See [`HeartbeatKey::via`].
    pub via: Uuid,
    pub heartbeats: Vec<HeartbeatKey>,
    pub snapshots: Vec<SnapshotKey>,
    is_fresh: bool,
}

/// The proof that no neighbour has written for several intervals, up to `at`.
pub(crate) struct Clearance {
    pub at: Mono,
    pub image: Arc<Image>,
    /// Those of the own space, the oldest first.
    pub snapshots: Vec<SnapshotKey>,
    /// It covers the earlier spaces, too, and they have their markers.
    pub adopts: bool,
    /// A restored cluster may still run, so no object with records may go.
    pub has_heir: bool,
}

impl<E: Env> Keeper<E> {
    /// `None` while a sweep must not delete anything.
    pub(crate) async fn clearance(&self) -> Result<Option<Clearance>, TierError> {
        let (Some(image), at) = (self.image(), self.env.clock().mono()) else {
            return Ok(None);
        };
        let (own, earlier) = self.look(&image).await?;
        let Some(image) = self.image() else {
            return Ok(None);
        };
        let (is_silent, are_silent) = self.hear(&image, &own, &earlier);
        let is_clear = is_silent
            && image.doubt().is_none()
            && !own.has_other_history(&image)
            && !own.has_marker();
        let is_adopted = are_silent && earlier.iter().all(Look::has_own_marker);
        let interval_ms = image.broker_config().objects.snapshot_interval_ms;
        Ok(is_clear.then(|| Clearance {
            at,
            adopts: is_adopted,
            has_heir: own.heirs().next().is_some()
                && !self.term(&image).heirs.is_whole(interval_ms),
            snapshots: own.snapshots,
            image,
        }))
    }

    /// Lists the own space, and the earlier ones if the cluster is to adopt them.
    pub(super) async fn look(&self, image: &Image) -> Result<(Look, Vec<Look>), TierError> {
        let spaces = image.spaces().expect("the cluster has a space");
        let mut earlier = Vec::new();
        for (space, via) in earlier_spaces(spaces).filter(|_| image.adopts_objects()) {
            earlier.push(self.look_at(image, space, via).await?);
        }
        Ok((self.look_at(image, spaces.own, spaces.own).await?, earlier))
    }

    async fn look_at(&self, image: &Image, space: Uuid, via: Uuid) -> Result<Look, TierError> {
        let written = self.term(image).written.get(&space).copied();
        let heartbeats = self.bucket.heartbeats(space).await?;
        Ok(Look {
            space,
            via,
            snapshots: self.bucket.snapshots(&key::snapshots_of(space)).await?,
            is_fresh: written.is_some_and(|it| heartbeats.contains(&it)),
            heartbeats,
        })
    }

    /// Returns whether the own space is silent, and whether the earlier ones are. `image` must be newer than
    /// the listings.
    pub(super) fn hear(&self, image: &Image, own: &Look, earlier: &[Look]) -> (bool, bool) {
        let (custody, now) = (image.custody(), self.env.clock().mono());
        let interval_ms = image.broker_config().objects.snapshot_interval_ms;
        let mut term = self.term(image);
        if own.is_fresh {
            let has_news = term.heirs.take(own.heirs());
            term.heirs.count(has_news, now, interval_ms);
            self.bucket.meter.note_heir(term.heirs.shows_life());
        }
        term.own.begin_anew_unless(image.doubt());
        let is_silent = (term.own).hear(std::slice::from_ref(own), custody, now, interval_ms);
        let is_in_use = custody.doubts.values().any(|it| *it == Doubt::InUse);
        if earlier.is_empty() || is_in_use || !image.adopts_objects() {
            term.earlier = Silence::default();
            return (is_silent, false);
        }
        (
            is_silent,
            term.earlier.hear(earlier, custody, now, interval_ms),
        )
    }
}

/// Each with its [`HeartbeatKey::via`].
pub(super) fn earlier_spaces(spaces: &Spaces) -> impl Iterator<Item = (Uuid, Uuid)> {
    spaces.earlier.iter().copied().zip(spaces.all().skip(1))
}

impl Silence {
    pub fn shows_life(&self) -> bool {
        self.signs >= SIGNS_OF_LIFE
    }

    fn begin_anew_unless(&mut self, doubt: Option<Doubt>) {
        // The end of a claim has had its silence.
        if std::mem::replace(&mut self.doubt, doubt) != doubt && doubt.is_some() {
            (self.silent_ms, self.signs) = (0, 0);
        }
    }

    /// Returns whether the listings are fresh, and complete a silence.
    fn hear(&mut self, looks: &[Look], custody: &Custody, now: Mono, interval_ms: i64) -> bool {
        if !looks.iter().all(|it| it.is_fresh) {
            return false;
        }
        let mut has_news = false;
        for look in looks {
            has_news |= self.take(look.foreign_heartbeats(custody));
            let snapshots = Vec::from_iter(look.foreign_snapshots(custody));
            for it in &snapshots {
                has_news |= raise(
                    &mut self.newest_times,
                    (it.space, it.nonce),
                    it.written_at.0,
                );
            }
            // An older version leaves no heartbeats.
            if let [.., before, last] = &snapshots[..]
                && before.nonce == last.nonce
                && look.heartbeats.iter().all(|it| it.nonce != last.nonce)
            {
                let ms = last.written_at.0.saturating_sub(before.written_at.0);
                self.interval_ms = self.interval_ms.max(ms.min(GUESSED_INTERVAL_MS_MAX));
            }
        }
        self.count(has_news, now, interval_ms)
    }

    /// Returns whether one of them is new.
    fn take<'a>(&mut self, heartbeats: impl Iterator<Item = &'a HeartbeatKey>) -> bool {
        let mut has_news = false;
        for it in heartbeats {
            has_news |= raise(&mut self.newest, (it.space, it.nonce), it.end);
            self.interval_ms = self.interval_ms.max(it.interval_ms);
        }
        has_news
    }

    /// Counts the time since the last look. Returns whether the silence is whole.
    fn count(&mut self, has_news: bool, now: Mono, interval_ms: i64) -> bool {
        match self.last_look.replace(now) {
            None => {}
            Some(_) if has_news => (self.silent_ms, self.signs) = (0, self.signs + 1),
            Some(last) => {
                let ms = now.since(last).as_millis() as i64;
                self.silent_ms += ms.min(interval_ms.saturating_add(interval_ms / 2));
            }
        }
        let is_silent = self.is_whole(interval_ms);
        if is_silent {
            self.signs = 0;
        }
        is_silent
    }

    fn is_whole(&self, interval_ms: i64) -> bool {
        self.silent_ms >= SILENT_INTERVALS.saturating_mul(interval_ms.max(self.interval_ms))
    }
}

/// Returns whether `value` is new.
fn raise<K: Ord, V: Ord + Copy>(newest: &mut BTreeMap<K, V>, key: K, value: V) -> bool {
    let is_new = newest.get(&key) < Some(&value);
    if is_new {
        newest.insert(key, value);
    }
    is_new
}

impl Look {
    fn is_own(&self) -> bool {
        self.via == self.space
    }

    /// Those of neighbours. A restored cluster becomes one with its marker.
    pub fn foreign_heartbeats(&self, custody: &Custody) -> impl Iterator<Item = &HeartbeatKey> {
        (self.heartbeats.iter()).filter(|it| match self.is_own() {
            true if it.via == self.via => it.is_marker || !custody.knows(it.nonce, it.end),
            true => self.has_marker_via(it.via),
            false => it.via != self.via,
        })
    }

    /// In the own space: the heartbeats of the clusters that were restored from this one.
    fn heirs(&self) -> impl Iterator<Item = &HeartbeatKey> {
        self.heartbeats.iter().filter(|it| it.via != self.space)
    }

    /// In the own space, they include those of controllers of an older version.
    pub fn foreign_snapshots(&self, custody: &Custody) -> impl Iterator<Item = &SnapshotKey> {
        (self.snapshots.iter()).filter(|it| !self.is_own() || !custody.knows(it.nonce, it.end))
    }

    /// Whether the own space proves that these metadata are not its only history.
    pub fn has_other_history(&self, image: &Image) -> bool {
        let custody = image.custody();
        self.foreign_heartbeats(custody).any(|it| !it.is_marker)
            || (self.snapshots.iter()).any(|it| it.end > image.position().0)
    }

    pub fn has_marker(&self) -> bool {
        self.heartbeats.iter().any(|it| it.is_marker)
    }

    pub fn has_own_marker(&self) -> bool {
        self.has_marker_via(self.via)
    }

    fn has_marker_via(&self, via: Uuid) -> bool {
        (self.heartbeats.iter()).any(|it| it.is_marker && it.via == via)
    }
}
