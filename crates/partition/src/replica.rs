//! The state of a replica, its roles, and its `step` function.
//!
//! Changes of the role: the controller makes a replica `Leader` or `Follower`, each time with a
//! higher leader epoch. [`Input::Stop`] makes it `Idle`. A disk error or a mistake of the host
//! makes it `Offline` for ever, and a log that differs from the leader's makes it `Cutting`. Then
//! the host reopens the log and creates a new replica with another [`Fence`].

use types::{
    BrokerId, ErrorCode, LeaderEpoch, LogPosition, Mono, NextOffset, Offset, PartitionEpoch,
    TopicPartition, sometimes,
};

use crate::batch::BatchMeta;
use crate::effect::{Effect, OfflineReason};
use crate::epoch_cache::EpochCache;
use crate::follower::LeaderOffsets;
use crate::input::{Fence, Input};
use crate::isr::InSync;
use crate::log_state::{Applied, LogState};
use crate::producer_state::ProducerState;
use crate::waiting::{Until, Waiting};

/// When a replica counts as having a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Durability {
    /// When it is synced to disk. It then survives a power loss. This is the default.
    Synced,
    /// When it is written to the operating system, as in Kafka.
    Replicated,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReplicaConfig {
    pub me: BrokerId,
    pub partition: TopicPartition,
    pub durability: Durability,
    pub min_insync_replicas: i32,
}

/// The state of the log when it was opened.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Recovered {
    /// See [`Fence`].
    pub fence: Fence,
    pub log_start: Offset,
    pub log_end: NextOffset,
    pub durable_end: NextOffset,
    /// The stored high watermark, if there is one. The real one can be higher.
    pub high_watermark: Option<NextOffset>,
    pub log: LogState,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Role {
    /// Has no role yet, or was stopped.
    Idle,
    Leader,
    Follower {
        leader: BrokerId,
    },
    /// The replica has ended with [`Effect::Cut`].
    Cutting,
    /// The replica has failed.
    Offline {
        reason: OfflineReason,
    },
}

/// How to undo the last append.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct LastAppend {
    pub(crate) token: u64,
    pub(crate) log_end_before: NextOffset,
    pub(crate) applied: Applied,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Replica {
    pub(crate) config: ReplicaConfig,
    pub(crate) fence: Fence,
    pub(crate) role: Role,
    pub(crate) leader_epoch: LeaderEpoch,
    pub(crate) partition_epoch: PartitionEpoch,
    /// The log end when this replica became leader in this epoch.
    pub(crate) epoch_start: NextOffset,
    pub(crate) in_sync: InSync,
    /// The leader's last answer, once it has found in this epoch that the logs agree.
    pub(crate) agreed: Option<LeaderOffsets>,
    pub(crate) log_start: Offset,
    /// The highest log start offset that an admin client or the leader requested.
    pub(crate) log_start_asked: Offset,
    pub(crate) log_end: NextOffset,
    pub(crate) written_end: NextOffset,
    pub(crate) durable_end: NextOffset,
    pub(crate) high_watermark: NextOffset,
    /// The end of the batches that were acknowledged with `acks=1`.
    pub(crate) acknowledged: NextOffset,
    pub(crate) log: LogState,
    pub(crate) waiting: Waiting,
    pub(crate) last_append: Option<LastAppend>,
    pub(crate) expired_end: NextOffset,
}

impl Replica {
    /// Has no role yet.
    #[must_use]
    pub fn new(config: ReplicaConfig, recovered: Recovered) -> Replica {
        let Recovered {
            fence,
            log_start,
            log_end,
            durable_end,
            high_watermark,
            mut log,
        } = recovered;
        assert!(
            log_start.end_before() <= log_end,
            "a log starts before it ends"
        );
        if let Some(checkpointed) = high_watermark
            && checkpointed > log_end
        {
            sometimes!(Rare: "a log opens below its stored high watermark");
            tracing::error!(
                event = "committed_records_lost",
                partition = ?config.partition,
                high_watermark = checkpointed.0,
                log_end = log_end.0,
                "the log has lost committed records at its end"
            );
        }
        // The epochs can be newer than the log, because they are stored before the first record of
        // an epoch.
        log.epochs.truncate_from_start(log_start);
        log.epochs.truncate_from_end(log_end);
        let high_watermark = high_watermark
            .unwrap_or(log_start.end_before())
            .clamp(log_start.end_before(), log_end);
        log.producers.committed_upto(high_watermark);
        let replica = Replica {
            config,
            fence,
            role: Role::Idle,
            leader_epoch: LeaderEpoch::NONE,
            partition_epoch: PartitionEpoch(-1),
            epoch_start: log_end,
            in_sync: InSync::default(),
            agreed: None,
            log_start,
            log_start_asked: log_start,
            log_end,
            // It was read from the log, so it is written.
            written_end: log_end,
            durable_end: durable_end.min(log_end),
            high_watermark,
            acknowledged: NextOffset(0),
            log,
            waiting: Waiting::default(),
            last_append: None,
            expired_end: NextOffset(0),
        };
        replica.check();
        replica
    }

    /// Handles one input and adds the resulting effects to `out`. No input causes a panic, except
    /// for a token that is already in use.
    pub fn step(&mut self, now: Mono, input: Input, out: &mut Vec<Effect>) {
        let last_append = self.last_append.take();
        match input {
            Input::BecomeLeader {
                leader_epoch,
                partition_epoch,
                isr,
                replicas,
                adding,
                eligible,
            } => {
                let members = InSync::of(isr, replicas, &adding, eligible);
                self.become_leader(leader_epoch, partition_epoch, members, out);
            }
            Input::BecomeFollower {
                leader,
                leader_epoch,
                partition_epoch,
            } => self.become_follower(leader, leader_epoch, partition_epoch, out),
            Input::IsrChangeFailed { partition_epoch } => {
                self.isr_change_failed(partition_epoch, out)
            }
            Input::CheckFollowers { required } => self.check_followers(required, out),
            Input::Stop => self.stop(out),
            Input::Append {
                token,
                batch,
                acks,
                origin,
                expected,
            } => self.append(now, token, &batch, acks, origin, expected, out),
            Input::AppendFailed { token, error } => {
                self.append_failed(last_append, token, error, out);
            }
            Input::Written { fence, upto } => self.written(fence, upto, out),
            Input::Synced { fence, upto } => self.synced(fence, upto, out),
            Input::IoFailed { fence, reason } => {
                if fence == self.fence {
                    self.go_offline(OfflineReason::Io(reason), out);
                }
            }
            Input::DeleteRecords { token, before } => self.delete_records(token, before, out),
            Input::LogStartMoved { fence, to } => self.log_start_moved(fence, to, out),
            Input::ConfigChanged {
                durability,
                min_insync_replicas,
            } => {
                self.config.durability = durability;
                self.config.min_insync_replicas = min_insync_replicas;
                self.after_config_or_isr(out);
            }
            Input::FollowerFetched { follower, at } => self.follower_fetched(follower, at, out),
            Input::LeaderAnswered { asked, answer } => self.leader_answered(asked, answer, out),
            Input::Replicate {
                at,
                leader_epoch,
                base_offset,
                batch,
            } => self.replicate(now, at, (leader_epoch, base_offset), &batch, out),
            Input::TimedOut { token } => {
                sometimes!(Common: "a request times out in a replica");
                let error = ErrorCode::REQUEST_TIMED_OUT;
                self.waiting.refuse(token, error, out);
            }
            Input::ExpireProducers {
                from,
                after_ms,
                old,
            } => {
                self.expired_before(old.map_or(NextOffset(0), |it| it.end));
                let end = self.log.producers.expire(now, from, after_ms, old);
                self.expired_before(end);
            }
            Input::CopiedExpired { batch } => {
                self.log.producers.forget_expired(&batch);
                self.expired_end = self.log_end;
            }
            Input::ExpiredBefore { end } => self.expired_before(end),
            Input::DamageDeleted { end } => self.damage_deleted(end, out),
        }
        self.check();
    }

    fn expired_before(&mut self, end: NextOffset) {
        self.expired_end = self.expired_end.max(end.min(self.log_end));
    }

    fn damage_deleted(&mut self, end: NextOffset, out: &mut Vec<Effect>) {
        let before = self.last_stable_offset();
        (self.log.producers).drop_transactions_before(end.min(self.log_start.end_before()));
        if before < self.last_stable_offset() {
            out.push(Effect::HighWatermarkMoved {
                high_watermark: self.high_watermark,
                last_stable_offset: self.last_stable_offset(),
            });
        }
    }

    /// Puts a batch at the end of the log.
    pub(crate) fn place(
        &mut self,
        now: Mono,
        token: u64,
        leader_epoch: LeaderEpoch,
        base_offset: Offset,
        batch: &BatchMeta,
        out: &mut Vec<Effect>,
    ) {
        let applied = self.log.apply(now, leader_epoch, base_offset, batch);
        self.last_append = Some(LastAppend {
            token,
            log_end_before: self.log_end,
            applied,
        });
        self.log_end = batch.last_offset(base_offset).next();
        out.push(Effect::Append {
            token,
            base_offset,
            leader_epoch,
            fence: self.fence,
            aborted: applied.aborted,
        });
    }

    pub(crate) fn want_sync(&mut self, out: &mut Vec<Effect>) {
        if self.config.durability == Durability::Synced && self.durable_end < self.log_end {
            out.push(Effect::Sync {
                upto: self.log_end,
                fence: self.fence,
            });
        }
    }

    /// The end of the records that are as safe on this replica as the topic demands.
    #[must_use]
    pub fn held_end(&self) -> NextOffset {
        match self.config.durability {
            Durability::Synced => self.durable_end,
            Durability::Replicated => self.written_end,
        }
    }

    /// Advances the high watermark, and answers those who waited for it.
    pub(crate) fn commit(&mut self, upto: NextOffset, out: &mut Vec<Effect>) {
        if upto <= self.high_watermark {
            return;
        }
        self.high_watermark = upto;
        self.log.producers.committed_upto(upto);
        out.push(Effect::HighWatermarkMoved {
            high_watermark: upto,
            last_stable_offset: self.last_stable_offset(),
        });
        while let Some((token, appended)) = self.waiting.next_due(Until::Committed, upto) {
            let result = Ok(appended);
            out.push(Effect::Appended { token, result });
        }
    }

    pub(crate) fn move_log_start(&mut self, to: Offset, out: &mut Vec<Effect>) {
        if to > self.log_start_asked.max(self.log_start) {
            self.log_start_asked = to;
            let fence = self.fence;
            out.push(Effect::MoveLogStart { to, fence });
        }
    }

    fn stop(&mut self, out: &mut Vec<Effect>) {
        if !self.has_ended() {
            self.role = Role::Idle;
            self.in_sync = InSync::default();
            sometimes!(Uncommon: "a replica stops while requests wait" if self.waiting.len() > 0);
            // The batches are in the log and will be written. So do not report that they are
            // missing.
            self.waiting.refuse_all(ErrorCode::REQUEST_TIMED_OUT, out);
        }
    }

    fn written(&mut self, fence: Fence, upto: NextOffset, out: &mut Vec<Effect>) {
        if !self.heeds(fence) || self.claims_past_end(upto, out) {
            sometimes!(Rare: "a finished write is from before a cut" if fence != self.fence);
            return;
        }
        self.written_end = self.written_end.max(upto);
        self.answer_written(out);
        self.advance_high_watermark(out);
        self.follow_offsets(out);
    }

    fn synced(&mut self, fence: Fence, upto: NextOffset, out: &mut Vec<Effect>) {
        if !self.heeds(fence) || self.claims_past_end(upto, out) {
            sometimes!(Rare: "a finished sync is from before a cut" if fence != self.fence);
            return;
        }
        // Syncs can finish in another order than they started.
        self.durable_end = self.durable_end.max(upto);
        self.written_end = self.written_end.max(upto);
        self.answer_written(out);
        self.advance_high_watermark(out);
        self.follow_offsets(out);
    }

    fn heeds(&self, fence: Fence) -> bool {
        fence == self.fence && !self.is_offline()
    }

    fn claims_past_end(&mut self, claimed: NextOffset, out: &mut Vec<Effect>) -> bool {
        let past = claimed > self.log_end;
        if past {
            let log_end = self.log_end;
            self.go_offline(OfflineReason::ClaimPastEnd { claimed, log_end }, out);
        }
        past
    }

    fn answer_written(&mut self, out: &mut Vec<Effect>) {
        while let Some((token, appended)) = self.waiting.next_due(Until::Written, self.written_end)
        {
            self.acknowledge_written(token, appended, out);
        }
    }

    fn log_start_moved(&mut self, fence: Fence, to: Offset, out: &mut Vec<Effect>) {
        if fence != self.fence || self.is_offline() || to <= self.log_start {
            return;
        }
        if to.end_before() > self.high_watermark {
            let high_watermark = self.high_watermark;
            let reason = OfflineReason::LogStartPastHighWatermark {
                log_start: to,
                high_watermark,
            };
            self.go_offline(reason, out);
            return;
        }
        sometimes!(Common: "the log start of a follower moves" if self.is_follower());
        self.log_start = to;
        self.log.epochs.truncate_from_start(to);
        out.push(Effect::LogStartMoved {
            to,
            by_request: self.is_leader() && to <= self.log_start_asked,
        });
        self.answer_deleted(out);
    }

    pub(crate) fn go_offline(&mut self, reason: OfflineReason, out: &mut Vec<Effect>) {
        if self.is_offline() {
            return;
        }
        sometimes!(Common: "a leader goes offline" if self.is_leader());
        sometimes!(Common: "a replica goes offline while requests wait"
            if self.waiting.len() > 0);
        tracing::error!(event = "replica_offline",
            partition = ?self.config.partition, %reason, "the replica goes offline");
        self.role = Role::Offline {
            reason: reason.clone(),
        };
        self.in_sync = InSync::default();
        self.waiting.refuse_all(ErrorCode::KAFKA_STORAGE_ERROR, out);
        out.push(Effect::WentOffline { reason });
    }

    pub(crate) fn registration(&self) -> (LeaderEpoch, PartitionEpoch) {
        (self.leader_epoch, self.partition_epoch)
    }

    #[must_use]
    pub fn partition(&self) -> TopicPartition {
        self.config.partition
    }

    #[must_use]
    pub fn config(&self) -> &ReplicaConfig {
        &self.config
    }

    #[must_use]
    pub fn role(&self) -> &Role {
        &self.role
    }

    #[must_use]
    pub fn is_leader(&self) -> bool {
        self.role == Role::Leader
    }

    #[must_use]
    pub fn is_follower(&self) -> bool {
        matches!(self.role, Role::Follower { .. })
    }

    /// Whether it can never get a role again.
    pub(crate) fn has_ended(&self) -> bool {
        matches!(self.role, Role::Cutting | Role::Offline { .. })
    }

    #[must_use]
    pub fn is_offline(&self) -> bool {
        matches!(self.role, Role::Offline { .. })
    }

    #[must_use]
    pub fn fence(&self) -> Fence {
        self.fence
    }

    #[must_use]
    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.leader_epoch
    }

    #[must_use]
    pub fn partition_epoch(&self) -> PartitionEpoch {
        self.partition_epoch
    }

    #[must_use]
    pub fn log_start(&self) -> Offset {
        self.log_start
    }

    #[must_use]
    pub fn log_end(&self) -> NextOffset {
        self.log_end
    }

    /// The position of the next append.
    #[must_use]
    pub fn position(&self) -> LogPosition {
        LogPosition {
            leader_epoch: self.leader_epoch,
            log_end: self.log_end,
        }
    }

    #[must_use]
    pub fn written_end(&self) -> NextOffset {
        self.written_end
    }

    /// Whether a write without a sync can answer a request or move the high watermark.
    #[must_use]
    pub fn is_write_awaited(&self) -> bool {
        self.config.durability == Durability::Replicated || self.waiting.awaits_write()
    }

    #[must_use]
    pub fn durable_end(&self) -> NextOffset {
        self.durable_end
    }

    #[must_use]
    pub fn high_watermark(&self) -> NextOffset {
        self.high_watermark
    }

    /// The end of the committed records that are in no open transaction.
    #[must_use]
    pub fn last_stable_offset(&self) -> NextOffset {
        let unstable = self.log.producers.first_unstable_offset();
        unstable.map_or(self.high_watermark, |first| {
            first
                .max(self.log_start)
                .end_before()
                .min(self.high_watermark)
        })
    }

    #[must_use]
    pub fn epochs(&self) -> &EpochCache {
        &self.log.epochs
    }

    /// All batches before this offset are older than `producer.id.expiration.ms`. Compaction can remove the
    /// last batch of a producer there, so their sequences bind nobody.
    #[must_use]
    pub fn expired_end(&self) -> NextOffset {
        self.expired_end
    }

    #[must_use]
    pub fn producers(&self) -> &ProducerState {
        &self.log.producers
    }

    /// The derived state. Storage writes it to files at the end of a segment and at a clean stop.
    #[must_use]
    pub fn log_state(&self) -> &LogState {
        &self.log
    }

    /// The number of waiting requests.
    #[must_use]
    pub fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// Checks the invariants and panics if one is broken. Runs after every step, in release builds,
    /// too.
    pub fn check(&self) {
        let stable = self.last_stable_offset();
        assert!(
            self.log_start.end_before() <= stable,
            "log start <= LSO: {self:?}"
        );
        assert!(stable <= self.high_watermark, "LSO <= HW: {self:?}");
        assert!(
            self.high_watermark <= self.log_end,
            "HW <= log end: {self:?}"
        );
        assert!(
            self.durable_end <= self.written_end,
            "durable <= written: {self:?}"
        );
        assert!(
            self.written_end <= self.log_end,
            "written <= log end: {self:?}"
        );
        if self.is_leader() {
            let latest = self.log.epochs.latest();
            assert!(
                latest.is_some_and(|entry| entry.epoch == self.leader_epoch
                    && entry.start.end_before() <= self.log_end),
                "the newest epoch is the leader's: {self:?}"
            );
        } else {
            assert!(
                self.waiting.len() == 0,
                "only a leader has waiting requests: {self:?}"
            );
        }
        self.waiting.check(self.written_end, self.high_watermark);
    }

    /// Like [`Replica::check`], with more expensive checks.
    pub fn check_all(&self) {
        self.check();
        self.log.epochs.check_all();
        self.log.producers.check_all();
        self.waiting.check_all();
        if let Some(first) = self.log.epochs.entries().first() {
            assert!(
                first.start >= self.log_start,
                "epochs start in the log: {self:?}"
            );
        }
        if let Some((_, span)) = self
            .log
            .producers
            .producers()
            .filter_map(|(id, entry)| Some((id, entry.last()?)))
            .max_by_key(|(_, span)| span.last_offset)
        {
            assert!(
                span.last_offset.is_before(self.log_end),
                "producers wrote what is in the log: {self:?}"
            );
        }
    }
}
