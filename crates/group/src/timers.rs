//! The timers of a coordinator in a sorted set.
//!
//! Starting and stopping a timer takes logarithmic time. The owner of a timer must remember its
//! time, because it is needed to stop it.

use std::collections::BTreeSet;

use protocol::Str;
use types::Mono;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Timer {
    /// The join phase of a rebalance ends.
    Join { group_id: Str },
    /// A session, or a member id that has not joined yet, expires.
    Session { group_id: Str, member_id: Str },
    /// The time for sending SyncGroup ends.
    Sync { group_id: Str },
    /// A member of a consumer group or a streams group misses a deadline.
    Member { group_id: Str, member_id: Str },
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Timers {
    armed: BTreeSet<(Mono, Timer)>,
}

impl Timers {
    pub fn arm(&mut self, at: Mono, timer: Timer) {
        let new = self.armed.insert((at, timer));
        debug_assert!(new, "a timer is armed twice");
    }

    pub fn disarm(&mut self, at: Mono, timer: Timer) {
        let was_armed = self.armed.remove(&(at, timer));
        debug_assert!(was_armed, "a timer that is not armed is disarmed");
    }

    pub fn next(&self) -> Option<Mono> {
        self.armed.first().map(|(at, _)| *at)
    }

    /// Removes and returns the earliest timer that is due.
    pub fn pop_due(&mut self, now: Mono) -> Option<Timer> {
        if self.next()? > now {
            return None;
        }
        self.armed.pop_first().map(|(_, timer)| timer)
    }

    pub fn len(&self) -> usize {
        self.armed.len()
    }
}
