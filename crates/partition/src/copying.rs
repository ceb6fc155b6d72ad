//! What a follower does with an answer of its leader.
//!
//! [`Condition::treat`] says whether the replica gets the answer. If the logs agree, [`Copying`] then
//! leads through its batches. `fetching` decides what the next fetch asks for.

use types::{LeaderEpoch, LogPosition, NextOffset, Offset, sometimes};

use crate::batch::BatchMeta;
use crate::condition::Condition;
use crate::defect::Membership;
use crate::follower::{FetchPosition, LeaderAnswer};
use crate::input::Input;
use crate::replica::Replica;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Treatment {
    /// Step the replica with [`Input::LeaderAnswered`].
    Apply,
    /// The log is damaged, so the answer is only for [`Condition::trial_answered`].
    Trial,
    /// The leader may have an old disk. [`Condition::review`] asks the controller for a comparison.
    Dispute,
}

impl Condition {
    /// `committed` is the high watermark in the answer.
    pub fn treat(
        &mut self,
        asked: FetchPosition,
        answer: LeaderAnswer,
        committed: NextOffset,
        now: impl FnOnce() -> Membership,
    ) -> Treatment {
        if self.is_damaged() {
            Treatment::Trial
        } else if matches!(answer, LeaderAnswer::Diverging(_))
            && self.disputes(asked, answer, committed, now())
        {
            Treatment::Dispute
        } else {
            Treatment::Apply
        }
    }
}

/// The way through the batches of one answer.
#[derive(Clone, Copy, Debug)]
pub struct Copying {
    /// Where the next batch belongs.
    at: LogPosition,
    /// The replica's log end before the last batch.
    end_before: NextOffset,
    /// The leader's [`Replica::expired_end`].
    expired_end: NextOffset,
}

/// What has become of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Offered {
    Taken,
    /// It is in the log, and [`Input::CopiedExpired`] must follow. Otherwise a new replica would remember each
    /// producer in the log for another day.
    Expired,
    /// The rest of the answer is useless.
    Refused,
}

impl Copying {
    /// `None` if the logs do not agree.
    #[must_use]
    pub fn of(
        asked: FetchPosition,
        answer: LeaderAnswer,
        expired_end: NextOffset,
    ) -> Option<Copying> {
        matches!(answer, LeaderAnswer::Agreed(_)).then_some(Copying {
            at: LogPosition {
                leader_epoch: asked.leader_epoch,
                log_end: asked.log_end,
            },
            end_before: asked.log_end,
            expired_end,
        })
    }

    /// The input for the next batch. Step the replica, carry out its effects, and then call [`Copying::offered`].
    pub fn offer(
        &mut self,
        replica: &Replica,
        leader_epoch: LeaderEpoch,
        base_offset: Offset,
        batch: BatchMeta,
    ) -> Input {
        self.end_before = replica.log_end;
        Input::Replicate {
            at: self.at,
            leader_epoch,
            base_offset,
            batch,
        }
    }

    pub fn offered(&mut self, replica: &Replica) -> Offered {
        self.at.log_end = replica.log_end;
        if self.at.log_end == self.end_before {
            sometimes!(Common: "a follower's log does not take a fetched batch");
            Offered::Refused
        } else if self.at.log_end <= self.expired_end {
            Offered::Expired
        } else {
            Offered::Taken
        }
    }

    /// The end for [`Input::ExpiredBefore`]. A late answer says nothing about the batches of a later leader.
    #[must_use]
    pub fn finish(self, replica: &Replica) -> Option<NextOffset> {
        (self.at == replica.position()).then_some(self.expired_end)
    }
}
