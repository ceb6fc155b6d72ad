//! What a follower asks its leader for, and whether that may bring it into the ISR.
//!
//! The host owns the clocks and the throttles, and says what they demand in [`Obstacles`].
//! `copying` takes the answer.

use types::NextOffset;

use crate::condition::Condition;
use crate::follower::FetchPosition;
use crate::replica::Replica;

/// Producers wait for a follower that has just caught up. So it does not count as behind for so many answers.
const GRACE_ANSWERS: u8 = 3;

/// What a fetch says about one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ask {
    pub at: FetchPosition,
    pub high_watermark: NextOffset,
    /// Whether the fetch may count for the ISR. If not, it names no log start.
    pub counts_as_copied: bool,
}

impl Ask {
    /// Whether both get the same answer. They can differ in what the disk has.
    #[must_use]
    pub fn reads_like(&self, other: &Ask) -> bool {
        let at = self.at;
        at.reads_like(&other.at) && *self == Ask { at, ..*other }
    }
}

/// The ISR as a follower sees it.
#[derive(Clone, Copy, Debug)]
pub struct IsrView {
    pub has_me: bool,
    pub size: usize,
    pub min_size: usize,
}

impl IsrView {
    /// A partition that has too few replicas in sync, or only one, needs this one at once.
    #[must_use]
    pub fn can_wait(self) -> bool {
        self.size >= self.min_size.max(2)
    }
}

/// What the host has against a fetch. By default, nothing.
#[derive(Clone, Copy, Debug, Default)]
pub struct Obstacles {
    /// After a failure, or for a throttle.
    pub is_paused: bool,
    /// The replica shall not join the ISR yet.
    pub delays_join: bool,
    /// A cut of the log is under way.
    pub is_cutting: bool,
    /// What waits for the disk will not reach it.
    pub has_failed_disk: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Fetching {
    /// Whether the last answers have left it behind the leader's high watermark.
    is_behind: bool,
    /// So many more such answers do not count.
    grace: u8,
    stays_out: bool,
    /// The leader may have proposed it for the ISR. Producers wait for it then, so its fetches must count.
    may_be_joining: bool,
}

impl Fetching {
    /// Decides whether the replica stays out of the ISR, because its disk is full or hangs. An idle partition
    /// would take it back, and elect it.
    pub fn check_disk(&mut self, isr: IsrView, is_full_or_hangs: impl FnOnce() -> bool) {
        self.stays_out = !isr.has_me && isr.size >= isr.min_size && is_full_or_hangs();
    }

    /// The next fetch, if there is one now.
    #[must_use]
    pub fn ask(&self, replica: &Replica, condition: &Condition, host: Obstacles) -> Option<Ask> {
        // Only a fetch that counts tells an empty log to start anew. Such a log has nothing to free.
        let is_empty = replica.is_empty();
        if host.is_paused || (is_empty && self.stays_out) {
            return None;
        }
        let (at, high_watermark) = if condition.is_damaged() {
            // A trial needs an answer even if there are no records, so it names no high watermark.
            let trial = condition.trial().filter(|_| !host.is_cutting)?;
            (trial, NextOffset(-1))
        } else {
            (replica.fetch_position()?, replica.told_high_watermark())
        };
        (!at.is_ahead() || !host.has_failed_disk).then_some(Ask {
            at,
            high_watermark,
            counts_as_copied: is_empty || (!self.stays_out && !host.delays_join),
        })
    }

    /// The host will send `ask`. `is_active` says whether the metadata lets this broker join an ISR.
    pub fn asked(&mut self, ask: Option<Ask>, isr: IsrView, is_active: impl FnOnce() -> bool) {
        self.may_be_joining |=
            !isr.has_me && ask.is_some_and(|it| it.counts_as_copied) && is_active();
    }

    /// The replica has taken the answer to `asked`, which has the high watermark `committed`.
    pub fn answered(&mut self, replica: &Replica, asked: FetchPosition, committed: NextOffset) {
        let is_behind = replica.log_end < committed;
        self.is_behind = is_behind && self.grace == 0;
        self.grace = match is_behind {
            true => self.grace.saturating_sub(1),
            false => GRACE_ANSWERS,
        };
        self.may_be_joining &= committed <= asked.log_end;
    }

    /// See [`Fetching::check_disk`].
    #[must_use]
    pub fn stays_out(&self) -> bool {
        self.stays_out
    }

    /// Whether it is outside the ISR, and no producer can be waiting for it.
    #[must_use]
    pub fn is_unawaited(&self, isr: IsrView) -> bool {
        !isr.has_me && !self.may_be_joining
    }

    /// Whether it is on its way into the ISR.
    #[must_use]
    pub fn catches_up(&self, isr: IsrView) -> bool {
        !isr.has_me && !self.stays_out
    }

    /// Whether it copies old records on that way.
    #[must_use]
    pub fn has_backlog(&self, isr: IsrView) -> bool {
        self.catches_up(isr) && self.is_behind
    }
}
