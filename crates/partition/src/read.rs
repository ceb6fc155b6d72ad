//! Checks which records a reader can read.

use types::{ErrorCode, LeaderEpoch, NextOffset, Offset, sometimes};

use crate::epoch_cache::EpochEnd;
use crate::producer_state::ProducerRow;
use crate::replica::{Durability, Replica, Role};

/// How many deleted batches a follower is told of. Producers retry only their newest batches.
pub const DELETED_BATCHES_MAX: usize = 4096;

/// Which records a reader can see.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Isolation {
    /// All records: for followers.
    LogEnd,
    /// Committed records: `read_uncommitted`.
    HighWatermark,
    /// Committed records without open transactions: `read_committed`.
    LastStable,
}

/// The result of a fetch before records are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Readable {
    /// The reader can read up to here. If this is its position, there are no new records.
    UpTo(NextOffset),
    /// The log of the reader differs (KIP-595). It must truncate its log to this offset.
    Diverging(EpochEnd),
}

impl Replica {
    /// Checks that this replica is the leader in the expected epoch.
    ///
    /// **Errors**: 56 if it is offline, 74 if the expected epoch is old, 75 if the epoch of this
    /// replica is old, 6 if another replica is the leader.
    pub fn check_leader(&self, expected_epoch: Option<LeaderEpoch>) -> Result<(), ErrorCode> {
        match &self.role {
            Role::Offline { .. } => return Err(ErrorCode::KAFKA_STORAGE_ERROR),
            Role::Idle | Role::Cutting => return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER),
            Role::Leader | Role::Follower { .. } => {}
        }
        if let Some(expected) = expected_epoch.filter(|epoch| *epoch != LeaderEpoch::NONE) {
            if expected < self.leader_epoch {
                sometimes!(Common: "a request has an old leader epoch");
                return Err(ErrorCode::FENCED_LEADER_EPOCH);
            }
            if expected > self.leader_epoch {
                sometimes!(Common: "a request has a later leader epoch than the replica");
                return Err(ErrorCode::UNKNOWN_LEADER_EPOCH);
            }
        }
        if self.is_leader() {
            Ok(())
        } else {
            Err(ErrorCode::NOT_LEADER_OR_FOLLOWER)
        }
    }

    /// The end of what a reader at `from` can read.
    ///
    /// **Errors**: as [`Replica::check_leader`], and 1 if `from` is not in the log or the epoch of
    /// the reader is unknown.
    pub fn readable(
        &self,
        isolation: Isolation,
        current_leader_epoch: Option<LeaderEpoch>,
        last_fetched_epoch: Option<LeaderEpoch>,
        from: Offset,
    ) -> Result<Readable, ErrorCode> {
        self.check_leader(current_leader_epoch)?;
        if let Some(epoch) = last_fetched_epoch.filter(|epoch| *epoch != LeaderEpoch::NONE) {
            if self
                .log
                .epochs
                .end_offset_for(epoch, self.log_end)
                .is_none()
            {
                sometimes!(Rare: "a fetch names an epoch that the leader does not know");
                return Err(ErrorCode::OFFSET_OUT_OF_RANGE);
            }
            if let Some(end) = self.divergence(Some(epoch), from) {
                sometimes!(Rare: "a consumer learns of a truncation"
                    if isolation != Isolation::LogEnd);
                return Ok(Readable::Diverging(end));
            }
        }
        let end = self.log_end;
        // A follower with an empty log gets the first batch, which can begin before the log start.
        let gets_first = isolation == Isolation::LogEnd
            && last_fetched_epoch.is_none()
            && self.log_start.is_before(end);
        if (from < self.log_start && !gets_first) || from > end.position() {
            return Err(ErrorCode::OFFSET_OUT_OF_RANGE);
        }
        Ok(Readable::UpTo(self.end_for(isolation)))
    }

    /// The producers' batches before the log start, unless a follower at `from` continues this log.
    /// If it starts anew, it cannot copy them, but must recognise their retries when it leads.
    #[must_use]
    pub fn producers_for_restart(&self, from: Offset) -> Vec<ProducerRow> {
        let continues_log = self.log_start < from && from <= self.log_end.position();
        if continues_log {
            return Vec::new();
        }
        self.producers_before(self.log_start)
    }

    /// The highest log start of this leader and its followers, as far as they have fetched.
    #[must_use]
    pub fn highest_log_start(&self) -> Offset {
        self.in_sync.log_starts().fold(self.log_start, Offset::max)
    }

    /// Like [`Replica::producers_for_restart`], for a follower that starts anew at `start`.
    #[must_use]
    pub fn producers_before(&self, start: Offset) -> Vec<ProducerRow> {
        (self.log.producers).rows_before(start, DELETED_BATCHES_MAX)
    }

    /// The end of what a consumer at `from` can read on this follower (KIP-392). `None` if it must
    /// ask the leader.
    #[must_use]
    pub fn readable_on_follower(
        &self,
        isolation: Isolation,
        current_leader_epoch: Option<LeaderEpoch>,
        from: Offset,
    ) -> Option<NextOffset> {
        let leader = self.agreed.filter(|_| self.is_follower())?;
        let offsets = self.log_start.max(leader.log_start)..=self.log_end.position();
        let is_current = current_leader_epoch.is_none_or(|epoch| epoch == self.leader_epoch);
        (is_current && offsets.contains(&from)).then(|| self.end_for(isolation))
    }

    #[must_use]
    pub fn end_for(&self, isolation: Isolation) -> NextOffset {
        match isolation {
            Isolation::LogEnd => self.log_end,
            Isolation::HighWatermark => self.high_watermark,
            Isolation::LastStable => self.last_stable_offset(),
        }
    }

    /// The offset up to which producers with `acks=1` got an acknowledgement, if it is not synced
    /// yet. A single Kafka broker shows such records at once, and people rely on this. Here readers
    /// get only synced records, so a reader should wait until [`Replica::durable_end`] has reached
    /// this offset.
    #[must_use]
    pub fn owed_to_readers(&self) -> Option<NextOffset> {
        let is_owed = self.is_leader()
            && self.config.durability == Durability::Synced
            && self.acknowledged > self.durable_end;
        is_owed.then_some(self.acknowledged)
    }

    /// The latest offset for ListOffsets.
    ///
    /// **Errors**: as [`Replica::check_leader`], and 78 for clients as long as the high watermark
    /// of a new leader may be lower than that of the old one.
    pub fn latest_offset(
        &self,
        isolation: Isolation,
        current_leader_epoch: Option<LeaderEpoch>,
    ) -> Result<NextOffset, ErrorCode> {
        self.check_leader(current_leader_epoch)?;
        if isolation != Isolation::LogEnd && self.high_watermark < self.epoch_start {
            sometimes!(Uncommon: "a new leader does not know the latest offset yet");
            return Err(ErrorCode::OFFSET_NOT_AVAILABLE);
        }
        Ok(self.end_for(isolation))
    }

    /// The end of the largest epoch that is not larger than `asked`. `None` if `asked` is larger
    /// than all epochs.
    ///
    /// **Errors**: as [`Replica::check_leader`].
    pub fn end_offset_for_leader_epoch(
        &self,
        current_leader_epoch: Option<LeaderEpoch>,
        asked: LeaderEpoch,
    ) -> Result<Option<EpochEnd>, ErrorCode> {
        self.check_leader(current_leader_epoch)?;
        Ok(self.log.epochs.end_offset_for(asked, self.log_end))
    }

    /// Where the log of a reader differs from this one: it has an epoch that is missing here, or
    /// more records of an epoch.
    pub(crate) fn divergence(
        &self,
        last_fetched_epoch: Option<LeaderEpoch>,
        fetch_offset: Offset,
    ) -> Option<EpochEnd> {
        let fetched = last_fetched_epoch.filter(|epoch| *epoch != LeaderEpoch::NONE)?;
        let known = self.log.epochs.end_offset_for(fetched, self.log_end)?;
        (known.epoch < fetched || known.end < fetch_offset.end_before()).then_some(known)
    }
}
