//! The leader: elections, appends and commits.
//!
//! A batch is checked in Kafka's order: leader, epoch, number of in-sync replicas, duplicates,
//! producer epoch, sequence, transaction. After all checks, the producer state, the log end and the
//! list of waiting requests change together. [`Input::AppendFailed`](crate::Input::AppendFailed)
//! undoes this.

use types::{
    ErrorCode, LeaderEpoch, LogPosition, Mono, Offset, PartitionEpoch, TimestampMs, sometimes,
};

use crate::batch::{Acks, BatchMeta, Origin};
use crate::effect::{Appended, Effect, OfflineReason};
use crate::isr::InSync;
use crate::producer_entry::BatchSpan;
use crate::producer_state::Verdict;
use crate::replica::{LastAppend, Replica, Role};
use crate::waiting::Until;

impl Replica {
    pub(crate) fn become_leader(
        &mut self,
        leader_epoch: LeaderEpoch,
        partition_epoch: PartitionEpoch,
        members: InSync,
        out: &mut Vec<Effect>,
    ) {
        let stale = (leader_epoch, partition_epoch) <= self.registration();
        if self.has_ended() || stale {
            return;
        }
        let new_epoch = leader_epoch != self.leader_epoch || !self.is_leader();
        sometimes!(Common: "a leader gets a new epoch without a pause"
            if new_epoch && self.is_leader());
        sometimes!(Common: "a follower is elected with unsynced records"
            if self.is_follower() && self.durable_end < self.log_end);
        self.role = Role::Leader;
        self.agreed = None;
        self.leader_epoch = leader_epoch;
        self.partition_epoch = partition_epoch;
        // In a new epoch, a follower may have truncated its log. In the same epoch it can only have
        // more. Forget replicas that were removed.
        let mut followers = std::mem::take(&mut self.in_sync.followers);
        followers.retain(|broker, _| !new_epoch && members.replicas.contains(broker));
        self.in_sync = InSync {
            required: self.in_sync.required.filter(|_| !new_epoch),
            followers,
            ..members
        };
        if new_epoch {
            sometimes!(Common: "a new leader has uncommitted records"
                if self.high_watermark < self.log_end);
            sometimes!(Common: "a new leader has an open transaction"
                if self.last_stable_offset() < self.high_watermark);
            self.epoch_start = self.log_end;
            let start = self.log_end.position();
            self.log.epochs.assign(leader_epoch, start);
        }
        self.after_config_or_isr(out);
    }

    /// The high watermark may advance now, or it can no longer advance.
    pub(crate) fn after_config_or_isr(&mut self, out: &mut Vec<Effect>) {
        if self.is_follower() {
            self.want_sync(out);
        }
        if !self.is_leader() {
            return;
        }
        if !self.has_min_isr() {
            sometimes!(Common: "the ISR gets too small while requests wait"
                if self.waiting.len() > 0);
            // The high watermark cannot advance, so these requests would time out (as in Kafka).
            // Instead, answer now that the outcome is unknown.
            let error = ErrorCode::NOT_ENOUGH_REPLICAS_AFTER_APPEND;
            self.waiting.refuse_uncommitted(error, out);
        }
        self.want_sync(out);
        self.advance_high_watermark(out);
        self.answer_deleted(out);
    }

    #[allow(
        clippy::too_many_arguments,
        reason = "these are the fields of one input"
    )]
    pub(crate) fn append(
        &mut self,
        now: Mono,
        token: u64,
        batch: &BatchMeta,
        acks: Acks,
        origin: Origin,
        expected: Option<LogPosition>,
        out: &mut Vec<Effect>,
    ) {
        match self.judge(batch, acks, origin, expected) {
            Err(error) => out.push(Effect::Appended {
                token,
                result: Err(error),
            }),
            Ok(Verdict::Duplicate(span)) => self.repeat(token, span, acks, out),
            Ok(Verdict::New) => self.accept(now, token, batch, acks, origin, out),
        }
    }

    fn judge(
        &self,
        batch: &BatchMeta,
        acks: Acks,
        origin: Origin,
        expected: Option<LogPosition>,
    ) -> Result<Verdict, ErrorCode> {
        self.check_leader(expected.map(|expected| expected.leader_epoch))?;
        if expected.is_some_and(|expected| expected.log_end != self.log_end) {
            sometimes!(Rare: "a coordinator appends at an outdated position");
            // Another record was appended since the decision, so it may be wrong now.
            return Err(ErrorCode::OPERATION_NOT_ATTEMPTED);
        }
        let base_offset = self.offset_for(origin);
        if !batch.fits_at(base_offset) || base_offset.is_before(self.log_end) {
            return Err(ErrorCode::INVALID_RECORD);
        }
        let producers = &self.log.producers;
        let verdict = match producers.check(batch, origin) {
            // A replica that has forgotten this producer would take the batch, too.
            Err(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER)
                if origin == Origin::Client
                    && producers.may_be_outdated(batch.producer_id, self.expired_end) =>
            {
                Ok(Verdict::New)
            }
            verdict => verdict,
        };
        if acks == Acks::All && !self.has_min_isr() {
            sometimes!(Common: "a write is refused because the ISR is too small");
            return Err(ErrorCode::NOT_ENOUGH_REPLICAS);
        }
        verdict
    }

    fn offset_for(&self, origin: Origin) -> Offset {
        match origin {
            Origin::Link(base_offset) => base_offset,
            _ => self.log_end.position(),
        }
    }

    /// Answers a duplicate with the position of the original, when the original is as safe as
    /// `acks` requires.
    fn repeat(&mut self, token: u64, span: BatchSpan, acks: Acks, out: &mut Vec<Effect>) {
        sometimes!(Common: "a retry finds its batch committed"
            if span.last_offset.is_before(self.high_watermark));
        sometimes!(Common: "a retry finds its batch uncommitted"
            if !span.last_offset.is_before(self.high_watermark));
        sometimes!(Common: "a retry finds its batch in an earlier epoch"
            if span.last_offset.is_before(self.epoch_start));
        sometimes!(Uncommon: "a retry finds its batch deleted"
            if span.last_offset < self.log_start);
        let base_offset = span.base_offset();
        self.answer(
            token,
            acks,
            Appended {
                base_offset,
                next_offset: span.last_offset.next(),
                log_append_time: span.timestamp,
                duplicate: true,
            },
            out,
        );
    }

    fn accept(
        &mut self,
        now: Mono,
        token: u64,
        batch: &BatchMeta,
        acks: Acks,
        origin: Origin,
        out: &mut Vec<Effect>,
    ) {
        let base_offset = self.offset_for(origin);
        self.place(now, token, self.leader_epoch, base_offset, batch, out);
        let log_append_time = if batch.log_append_time {
            batch.max_timestamp
        } else {
            TimestampMs::NONE
        };
        self.answer(
            token,
            acks,
            Appended {
                base_offset,
                next_offset: self.log_end,
                log_append_time,
                duplicate: false,
            },
            out,
        );
        self.want_sync(out);
    }

    /// Answers now or later, depending on `acks`.
    fn answer(&mut self, token: u64, acks: Acks, appended: Appended, out: &mut Vec<Effect>) {
        let (until, reached) = match acks {
            Acks::None | Acks::Leader => (Until::Written, self.written_end),
            Acks::All => (Until::Committed, self.high_watermark),
        };
        if appended.next_offset > reached {
            self.waiting.produce(token, until, appended);
        } else if until == Until::Written {
            self.acknowledge_written(token, appended, out);
        } else {
            let result = Ok(appended);
            out.push(Effect::Appended { token, result });
        }
    }

    pub(crate) fn acknowledge_written(
        &mut self,
        token: u64,
        appended: Appended,
        out: &mut Vec<Effect>,
    ) {
        self.acknowledged = self.acknowledged.max(appended.next_offset);
        let result = Ok(appended);
        out.push(Effect::Appended { token, result });
    }

    pub(crate) fn append_failed(
        &mut self,
        last_append: Option<LastAppend>,
        token: u64,
        error: ErrorCode,
        out: &mut Vec<Effect>,
    ) {
        if self.is_offline() {
            return;
        }
        let Some(last) = last_append.filter(|last| last.token == token) else {
            self.go_offline(OfflineReason::AppendOutOfTurn, out);
            return;
        };
        sometimes!(Common: "the log refuses an append, and it is taken back");
        self.log.take_back(last.applied);
        self.log_end = last.log_end_before;
        self.waiting.refuse(token, error, out);
    }

    /// Commits everything that all replicas in the ISR have, if the ISR is large enough (KIP-966).
    pub(crate) fn advance_high_watermark(&mut self, out: &mut Vec<Effect>) {
        if !self.is_leader() || !self.has_min_isr() {
            return;
        }
        if let Some(held) = self.in_sync.held_by_all(self.config.me, self.held_end()) {
            self.commit(held, out);
        }
    }

    pub(crate) fn delete_records(&mut self, token: u64, before: Offset, out: &mut Vec<Effect>) {
        let refuse = |error| Effect::Deleted {
            token,
            result: Err(error),
        };
        if let Err(error) = self.check_leader(None) {
            return out.push(refuse(error));
        }
        let to = if before == Offset(-1) {
            self.high_watermark.position()
        } else {
            before
        };
        if to < Offset(0) || to.end_before() > self.high_watermark {
            sometimes!(Uncommon: "records beyond the high watermark are to be deleted");
            return out.push(refuse(ErrorCode::OFFSET_OUT_OF_RANGE));
        }
        self.waiting.delete(token, to);
        self.move_log_start(to, out);
        self.answer_deleted(out);
    }

    /// Answers the deletions that all replicas in the ISR have carried out, if the ISR is large enough.
    ///
    /// Below min ISR, the controller can elect a replica outside the ISR, which still has the records.
    /// The leader deletes them all the same: followers with a full disk need that to return.
    pub(crate) fn answer_deleted(&mut self, out: &mut Vec<Effect>) {
        if !self.has_min_isr() {
            return;
        }
        let Some(low) = self.in_sync.low_watermark(self.config.me, self.log_start) else {
            return;
        };
        while let Some(token) = self.waiting.next_deleted(low) {
            let result = Ok(low);
            out.push(Effect::Deleted { token, result });
        }
    }
}
