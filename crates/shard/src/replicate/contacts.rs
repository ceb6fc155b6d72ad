//! When this broker last heard from the controller and its followers (docs/internals/replication.md).
//!
//! A broker that is cut off from the other nodes never learns of its successors, while clients may still reach it.
//! Both kinds of contact end before its session does. That is no proof, and no commit relies on it.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use metadata::{Image, PartitionRegistration};
use types::{BrokerId, Mono};

/// Until when each contact lasts.
#[derive(Default)]
pub struct Contacts {
    controller: AtomicU64,
    followers: Mutex<BTreeMap<BrokerId, Mono>>,
    has_missed_an_election: AtomicBool,
}

impl Contacts {
    /// The controller has accepted a request that renews the session.
    pub fn controller_answered(&self, asked_at: Mono, image: &Image) {
        // A controller that is cut off with this broker goes on answering for a while.
        let interval_ms = image.broker_config().broker_heartbeat_interval_ms;
        let until = asked_at.after_ms((session_ms(image) * 2 / 3).max(interval_ms * 3 / 2));
        self.controller.store(until.0, Ordering::Relaxed);
        self.has_missed_an_election.store(false, Ordering::Relaxed);
    }

    /// A leader has refused a fetch of this broker for its old leader epoch.
    pub fn epoch_was_fenced(&self, now: Mono) {
        if self.lacks_controller(now) {
            self.has_missed_an_election.store(true, Ordering::Relaxed);
        }
    }

    pub fn has_missed_an_election(&self) -> bool {
        self.has_missed_an_election.load(Ordering::Relaxed)
    }

    /// A follower has sent a fetch, which can wait here until `deadline`.
    pub fn follower_fetches(&self, follower: BrokerId, deadline: Mono, image: &Image) {
        let mut followers = self.followers();
        let until = followers.entry(follower).or_default();
        *until = deadline.after_ms(session_ms(image) / 2).max(*until);
    }

    pub fn lacks_controller(&self, now: Mono) -> bool {
        now.0 >= self.controller.load(Ordering::Relaxed)
    }

    /// Whether the controller, if there is one, has fenced this broker by now.
    pub fn has_lost_session(&self, now: Mono, image: &Image) -> bool {
        now >= Mono(self.controller.load(Ordering::Relaxed)).after_ms(session_ms(image) / 3)
    }

    /// Whether the contact with a follower ended at least `ms` ago.
    pub fn is_silent(&self, follower: BrokerId, now: Mono, ms: i64) -> bool {
        (self.followers().get(&follower)).is_none_or(|until| now >= until.after_ms(ms))
    }

    /// Whether a partition of this broker may have a new leader. If all candidates fetch, only the controller is down.
    pub fn may_be_replaced(&self, now: Mono, led: &PartitionRegistration) -> bool {
        let mut eligible = led.isr.iter().chain(&led.elr);
        self.lacks_controller(now)
            && eligible.any(|id| *id != led.leader && self.is_silent(*id, now, 0))
    }

    fn followers(&self) -> MutexGuard<'_, BTreeMap<BrokerId, Mono>> {
        self.followers
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

fn session_ms(image: &Image) -> i64 {
    image.broker_config().broker_session_timeout_ms
}
