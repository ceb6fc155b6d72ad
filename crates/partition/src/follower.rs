//! The follower: copies the log of the leader.
//!
//! ```text
//! fetch at the log end --> the logs agree  --> append       --> fetch again, and sync meanwhile
//!                      --> the logs differ --> cut the log  --> a new replica fetches again
//!                      --> the leader has deleted that place --> start anew at its log start
//! ```
//!
//! A follower keeps only what the leader could compare. When it starts anew, the leader's producers
//! replace its own ([`Replica::producers_for_restart`]).
//!
//! A fetch also says how far the follower *holds* its log: as safely as the topic's durability demands.
//! Only that part counts for the leader. A follower that has more is *ahead* of its disk. It cuts
//! its log only while it is not.
//!
//! **Source** KIP-101, KIP-279, KIP-320; the check of the last fetched epoch is from KIP-595.

use types::{
    BrokerId, ErrorCode, LeaderEpoch, LogPosition, Mono, NextOffset, Offset, PartitionEpoch,
    sometimes,
};

use crate::batch::BatchMeta;
use crate::effect::{Cut, Effect};
use crate::epoch_cache::EpochEnd;
use crate::isr::InSync;
use crate::replica::{Replica, Role};

/// The token of appends that copy the leader. Nobody waits for them.
const NO_TOKEN: u64 = u64::MAX;

/// What a follower says about its log in a fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FetchPosition {
    /// The current leader epoch, as the follower knows it.
    pub leader_epoch: LeaderEpoch,
    pub log_start: Offset,
    pub log_end: NextOffset,
    /// The end of the records that count as copied. It is at most `log_end`.
    pub held_end: NextOffset,
    /// The epoch of the last record. `None` if the log is empty.
    pub last_epoch: Option<LeaderEpoch>,
}

impl FetchPosition {
    /// A fetch that only reads. It does not say that the follower has the log before `from`.
    #[must_use]
    pub fn without_claim(leader_epoch: LeaderEpoch, from: NextOffset) -> FetchPosition {
        FetchPosition {
            leader_epoch,
            log_start: Offset(-1),
            log_end: from,
            held_end: from,
            last_epoch: None,
        }
    }

    /// Whether some of its records still wait for the disk.
    #[must_use]
    pub fn is_ahead(&self) -> bool {
        self.held_end < self.log_end
    }

    /// Whether both fetches read the same. They can differ in what the disk has.
    #[must_use]
    pub fn reads_like(&self, other: &FetchPosition) -> bool {
        let held_end = self.held_end;
        *self == FetchPosition { held_end, ..*other }
    }

    pub(crate) fn is_claim(&self) -> bool {
        self.log_start >= Offset(0)
    }
}

/// The leader's answer to a fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum LeaderAnswer {
    /// The logs agree. Each batch follows as [`Input::Replicate`](crate::Input::Replicate).
    Agreed(LeaderOffsets),
    Diverging(EpochEnd),
    /// The leader's log does not contain the offset.
    OutOfRange {
        log_start: Offset,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LeaderOffsets {
    pub log_start: Offset,
    pub high_watermark: NextOffset,
}

impl Replica {
    /// What to fetch next. `None` if this is no follower, or if it waits for its disk before its first
    /// fetch from a leader.
    #[must_use]
    pub fn fetch_position(&self) -> Option<FetchPosition> {
        // Producers must not wait for the disk twice, or while the start moves. But a new leader can
        // demand a cut, so the first fetch from it waits.
        let has_end = !self.is_ahead() || self.agreed.is_some();
        let may_move = self.agreed.is_some();
        let has_start = self.log_start >= self.log_start_asked || may_move;
        let is_ready = self.is_follower() && has_end && has_start;
        is_ready.then(|| FetchPosition {
            leader_epoch: self.leader_epoch,
            log_start: self.log_start,
            log_end: self.log_end,
            held_end: self.held_end(),
            last_epoch: self.last_epoch(),
        })
    }

    /// The high watermark that this follower will have when its disk is done.
    ///
    /// It is -1 until the leader has agreed, so that the leader responds even without news. Its fetch
    /// session may have told everything already, before this log was opened again.
    #[must_use]
    pub fn told_high_watermark(&self) -> NextOffset {
        let told = self
            .agreed
            .map(|leader| leader.high_watermark.min(self.log_end));
        told.map_or(NextOffset(-1), |told| told.max(self.high_watermark))
    }

    fn is_ahead(&self) -> bool {
        self.held_end() < self.log_end
    }

    /// Whether this follower has all that was committed when its leader last answered.
    #[must_use]
    pub fn has_committed(&self) -> bool {
        (self.agreed).is_some_and(|leader| leader.high_watermark <= self.log_end)
    }

    /// Whether this cut, which the leader's log demands, takes records that this replica knows to be committed.
    #[must_use]
    pub fn cuts_committed(&self, cut: Cut) -> bool {
        cut.end().max(self.log_start.end_before()) < self.high_watermark
    }

    pub(crate) fn last_epoch(&self) -> Option<LeaderEpoch> {
        self.log.epochs.epoch_at(Offset(self.log_end.0 - 1))
    }

    pub(crate) fn is_empty(&self) -> bool {
        !self.log_start.is_before(self.log_end)
    }

    pub(crate) fn become_follower(
        &mut self,
        leader: BrokerId,
        leader_epoch: LeaderEpoch,
        partition_epoch: PartitionEpoch,
        out: &mut Vec<Effect>,
    ) {
        if self.has_ended() || (leader_epoch, partition_epoch) <= self.registration() {
            return;
        }
        sometimes!(Common: "a leader steps down while requests wait" if self.waiting.len() > 0);
        sometimes!(Common: "a leader steps down during a change of the ISR"
            if self.in_sync.is_changing);
        sometimes!(Common: "a leader steps down without a record in its epoch"
            if self.is_leader() && self.epoch_start == self.log_end);
        if leader_epoch != self.leader_epoch {
            self.agreed = None;
        }
        self.role = Role::Follower { leader };
        self.leader_epoch = leader_epoch;
        self.partition_epoch = partition_epoch;
        self.in_sync = InSync::default();
        // It may have led an epoch without records.
        self.log.epochs.truncate_from_end(self.log_end);
        // The new leader may have these batches, so the error must leave the outcome open.
        self.waiting.refuse_all(ErrorCode::REQUEST_TIMED_OUT, out);
        self.want_sync(out);
    }

    pub(crate) fn leader_answered(
        &mut self,
        asked: FetchPosition,
        answer: LeaderAnswer,
        out: &mut Vec<Effect>,
    ) {
        let is_current = self
            .fetch_position()
            .is_some_and(|at| at.reads_like(&asked));
        if !is_current {
            sometimes!(Common: "a follower drops an outdated answer of its leader");
            return;
        }
        match answer {
            LeaderAnswer::Agreed(offsets) if self.has_unchecked_end(offsets) => {
                sometimes!(Uncommon: "a follower's log ends where its leader's starts");
                let at = offsets.log_start;
                self.end_with(Cut::Restart { at }, out);
            }
            LeaderAnswer::Agreed(offsets) => {
                self.agreed = Some(offsets);
                self.follow_offsets(out);
            }
            _ if self.is_ahead() => sometimes!(Rare: "a follower's cut waits for its disk"),
            LeaderAnswer::Diverging(leader) => {
                let own = self.log.epochs.end_offset_for(leader.epoch, self.log_end);
                let to = own.map_or(leader.end, |own| own.end.min(leader.end));
                if (NextOffset(0)..self.log_end).contains(&to) {
                    sometimes!(Common: "a follower's log differs from its leader's");
                    sometimes!(Uncommon: "a follower cuts before the leader's end of the epoch"
                        if to < leader.end);
                    self.cut(to, out);
                }
            }
            LeaderAnswer::OutOfRange { log_start } => {
                // An empty log can end after the leader's, if the election was unclean.
                let is_useless = self.log_end.position() < log_start || self.is_empty();
                let is_news = log_start >= Offset(0) && log_start != self.log_start;
                if is_useless && is_news {
                    sometimes!(Uncommon: "a follower is out of the leader's range and starts anew");
                    self.end_with(Cut::Restart { at: log_start }, out);
                }
            }
        }
    }

    /// Whether this log may end with batches that the leader never had. A leader that has deleted
    /// these offsets agrees with any older epoch. Nobody would read such batches, but their
    /// sequence numbers and open transactions would stay. The follower's high watermark proves
    /// nothing, because an unclean election may have replaced committed batches.
    fn has_unchecked_end(&self, leader: LeaderOffsets) -> bool {
        self.agreed.is_none()
            && self.log_end.position() == leader.log_start
            && !self.is_empty()
            && self.last_epoch() != Some(self.leader_epoch)
    }

    pub(crate) fn replicate(
        &mut self,
        now: Mono,
        at: LogPosition,
        (leader_epoch, base_offset): (LeaderEpoch, Offset),
        batch: &BatchMeta,
        out: &mut Vec<Effect>,
    ) {
        let is_next = self.is_follower() && at == self.position();
        let Some(leader) = self.agreed.filter(|_| is_next) else {
            return;
        };
        let epochs = self.last_epoch().unwrap_or(LeaderEpoch::NONE)..=self.leader_epoch;
        if !epochs.contains(&leader_epoch) || !batch.fits_at(base_offset) {
            sometimes!(Rare: "a follower refuses a batch for its epoch or offset");
            return;
        }
        // The leader's log can start inside its first batch.
        let start = base_offset.min(leader.log_start);
        let (overlaps, is_after_gap) = (
            base_offset.is_before(self.log_end),
            self.log_end.position() < start,
        );
        if (overlaps || is_after_gap) && self.is_ahead() {
            return;
        }
        if overlaps {
            sometimes!(Uncommon: "a batch of the leader overlaps the follower's end");
            self.cut(base_offset.end_before(), out);
        } else if is_after_gap {
            sometimes!(Uncommon: "the first batch of the leader is after a gap");
            self.end_with(Cut::Restart { at: start }, out);
        } else {
            sometimes!(Uncommon: "a follower copies a gap of a compacted log"
                if self.log_end.position() < base_offset);
            self.place(now, NO_TOKEN, leader_epoch, base_offset, batch, out);
            self.want_sync(out);
        }
    }

    /// Takes over the leader's high watermark and log start, as far as this log has the records.
    pub(crate) fn follow_offsets(&mut self, out: &mut Vec<Effect>) {
        let Some(leader) = self.agreed.filter(|_| self.is_follower()) else {
            return;
        };
        self.commit(leader.high_watermark.min(self.held_end()), out);
        self.move_log_start(leader.log_start.min(self.high_watermark.position()), out);
    }

    fn cut(&mut self, to: NextOffset, out: &mut Vec<Effect>) {
        sometimes!(Uncommon: "a follower drops committed records" if to < self.high_watermark);
        sometimes!(Uncommon: "a follower cuts before its log start"
            if to.position() < self.log_start);
        let cut = match to.position() < self.log_start {
            true => Cut::Restart { at: to.position() },
            false => Cut::Truncate { to },
        };
        self.end_with(cut, out);
    }

    fn end_with(&mut self, cut: Cut, out: &mut Vec<Effect>) {
        self.role = Role::Cutting;
        out.push(Effect::Cut(cut));
    }
}
