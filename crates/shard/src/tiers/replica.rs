//! What a head means for a replica.
//!
//! **The bucket has one history, and it wins.** A leader whose log ends before the bucket's records, or
//! has other ones, starts anew after them. That follows an unclean election, a lost disk or a restore. Its
//! followers then compare their logs with it as they always do.

use std::ops::Range;
use std::sync::Arc;

use env::Env;
use metadata::bucket::Head;
use metadata::{Image, TopicConfig};
use partition::{Isolation, ProducerRow};
use tier::{LocalRetention, Miss, Part};
use tokio::sync::oneshot;
use types::{ErrorCode, LeaderEpoch, NextOffset, Offset, TopicPartition, sometimes};

use super::Order;
use super::heads::Deletion;
use crate::diskless::replica::Pointed;
use crate::maintain::retention::waits_for_dead_letters;
use crate::message::{DeleteRecords, FetchPartition};
use crate::state::PartitionState;
use crate::write::copies::uploadable;

/// What the leader of a tiered partition has that the bucket lacks.
#[derive(Clone, Debug)]
pub struct Backlog {
    pub(crate) partition: TopicPartition,
    pub(crate) leader_epoch: LeaderEpoch,
    pub(crate) head: Head,
    pub(crate) config: Arc<TopicConfig>,
    /// With the deletions that are under way.
    pub(crate) local_start: Offset,
    pub(crate) stable_end: NextOffset,
    pub(crate) log_end: NextOffset,
    /// About the size of the records from the next upload on.
    pub(crate) bytes: u64,
    /// The same up to `stable_end`.
    pub(crate) stable_bytes: u64,
    /// Both lack the records of pointers from before the start of this process.
    pub(crate) has_uncounted_pointers: bool,
    /// The records from the next upload on have at least this size.
    pub(crate) bytes_min: u64,
    /// An earlier process or leader has appended the next record, so nobody knows how long it has waited.
    pub(crate) is_inherited: bool,
    /// Each replica has the records from here on.
    pub(crate) common_start: Offset,
    /// The pointers whose objects are lost, and that an operator has given up.
    pub(crate) skipped: Vec<Range<Offset>>,
}

impl Backlog {
    /// `next_start` is the start to which the log will move in its turn.
    pub(crate) fn of<E: Env>(
        state: &PartitionState<E>,
        pointed: &Pointed,
        next_start: Option<Offset>,
    ) -> Option<Backlog> {
        let head = *state
            .head()
            .filter(|_| state.replica.is_leader() && state.cut.is_none())?;
        let log = &state.driver.log;
        let local_start = log.requested_start().max(next_start.unwrap_or_default());
        let from = head.next_upload(local_start).unwrap_or(local_start);
        let stable_end = uploadable(state, state.replica.end_for(UPLOAD_ISOLATION.into()));
        let bytes_from = |offset| log.contents().bytes_from(offset) + pointed.bytes_from(offset);
        let bytes = bytes_from(from);
        Some(Backlog {
            partition: state.id,
            leader_epoch: state.replica.leader_epoch(),
            head,
            config: state.config.clone(),
            local_start,
            stable_end,
            log_end: state.replica.log_end(),
            bytes,
            stable_bytes: bytes.saturating_sub(bytes_from(stable_end.position())),
            has_uncounted_pointers: pointed.has_uncounted_pointers(state, from),
            bytes_min: log.contents().bytes_min_from(from) + pointed.bytes_min_from(from),
            is_inherited: pointed.is_from_earlier_process(from)
                || (state.replica.epochs().epoch_at(from))
                    .is_some_and(|it| it < state.replica.leader_epoch()),
            common_start: (state.replica.highest_log_start())
                .max(local_start)
                .max(head.compacted),
            skipped: Vec::new(),
        })
    }

    pub(crate) fn uploads(&self) -> bool {
        self.config.tiering.is_some_and(|it| it.uploads)
    }

    /// What turning tiering off would leave. A topic that has been diskless stays tiered.
    pub(crate) fn local_retention(&self) -> LocalRetention {
        let tiering = self.config.tiering.filter(|_| self.head.floor.is_none());
        tiering.map_or(LocalRetention::default(), |it| LocalRetention {
            ms: it.local_retention_ms,
            bytes: it.local_retention_bytes,
            start: self.common_start,
        })
    }

    /// The current head, unless the partition has another leader epoch by now.
    pub(crate) fn head_in(&self, image: &Image) -> Option<Head> {
        let id = self.partition;
        let partition = image.registration(id)?;
        let head = partition.head.as_deref().copied();
        head.filter(|_| partition.leader_epoch == self.leader_epoch)
    }
}

/// Applies `retention.ms` and `retention.bytes` to the records that wait for their upload. That needs no
/// bucket, so an outage keeps none of them on the disks.
pub(crate) fn expire_backlog<E: Env>(state: &PartitionState<E>) {
    let applies = state.replica.is_leader() && state.config.deletes() && state.cut.is_none();
    let (Some(head), Some(tiers), true) = (state.head(), &state.node.config.tiers, applies) else {
        return;
    };
    let (log, now) = (&state.driver.log, state.node.now().wall);
    // Records go in the order of their offsets.
    let has_expired_bucket = |ms: &i64| {
        let newest = head.max_timestamp.0;
        !head.has_records() || (newest >= 0 && now.0.saturating_sub(newest) > *ms)
    };
    let limits = (
        state
            .config
            .retention_ms
            .map(|ms| ms.saturating_add(state.node.clock_lead_ms(ms)))
            .filter(has_expired_bucket)
            .unwrap_or(-1),
        state.config.retention_bytes.map_or(-1, u64::cast_signed),
    );
    let mut before =
        log.contents()
            .start_after_retention(limits, state.replica.high_watermark(), now);
    let first = head.settled_end().max(log.requested_start());
    if before > first && waits_for_dead_letters(state) {
        let led = (state.id, state.replica.leader_epoch());
        before = (state.node.config.holds).limit(led, before, state.node.now().mono);
    }
    if before > first {
        sometimes!(Uncommon: "retention deletes records that wait for their upload");
        tiers.order(Order::Delete(Deletion {
            partition: state.id,
            leader_epoch: state.replica.leader_epoch(),
            before,
            timeout_ms: 0,
            reply: oneshot::channel().0,
        }));
    }
}

/// The end of the records that retention may take from the leader's disk.
pub(crate) fn deletable_end<E: Env>(state: &PartitionState<E>) -> NextOffset {
    let committed = state.replica.high_watermark();
    match (state.config.tiering, state.head()) {
        (None, None) => committed,
        // Without uploads, the log is all that is left once the bucket's records have expired.
        (Some(tiering), Some(head)) if !tiering.uploads && !head.has_records() => committed,
        (_, head) => committed.min(head.map_or(NextOffset(0), |it| it.settled_end().end_before())),
    }
}

/// The start that takes a leader's log past the deleted, the compacted and the merged records, unless it is there.
pub(crate) fn start_after_head<E: Env>(state: &PartitionState<E>) -> Option<Offset> {
    let head = state.head().filter(|_| state.replica.is_leader())?;
    let to = (head.local_start_min()).min(state.replica.high_watermark().position());
    (to > state.driver.log.requested_start()).then_some(to)
}

/// Whether a leader's log still has records that the bucket has deleted or compacted.
pub(crate) fn has_outdated_records<E: Env>(state: &PartitionState<E>) -> bool {
    let head = state.head().filter(|_| state.replica.is_leader());
    head.is_some_and(|it| state.replica.log_start() < it.start.max(it.compacted))
}

/// DeleteRecords moves the start of the head, which needs no upload. The logs follow.
pub(crate) fn delete_records<E: Env>(state: &PartitionState<E>, order: DeleteRecords) {
    let committed = state.replica.high_watermark().position();
    let before = if order.before == Offset(-1) {
        committed
    } else {
        order.before
    };
    let is_valid = (Offset(0)..=committed.max(state.log_start())).contains(&before);
    let checked = (state.replica.check_leader(None))
        .and_then(|()| is_valid.then_some(()).ok_or(ErrorCode::OFFSET_OUT_OF_RANGE))
        .and_then(|()| {
            state
                .node
                .config
                .tiers
                .as_ref()
                .ok_or(ErrorCode::KAFKA_STORAGE_ERROR)
        });
    match checked {
        Ok(tiers) => tiers.order(Order::Delete(Deletion {
            partition: state.id,
            leader_epoch: state.replica.leader_epoch(),
            before: before.max(state.log_start()),
            timeout_ms: order.timeout_ms,
            reply: order.reply,
        })),
        Err(error) => drop(order.reply.send(Err(error))),
    }
}

/// The head, if this log cannot lead with it, and must start anew.
pub(crate) fn contradicted_head<E: Env>(state: &PartitionState<E>) -> Option<Head> {
    state.head().copied().filter(|it| contradicts(state, it))
}

fn contradicts<E: Env>(state: &PartitionState<E>, head: &Head) -> bool {
    if state.replica.is_offline() {
        return false;
    }
    if state.replica.log_end() < head.end.max(head.start.end_before()) {
        return true;
    }
    // Damage can hide the start of an epoch.
    if !head.has_records() || !state.driver.log.faulty().is_empty() {
        return false;
    }
    let epoch_at = |offset| state.replica.epochs().epoch_at(offset);
    let next = head.end.position();
    epoch_at(next.plus(-1)).is_some_and(|it| it != head.last_epoch)
        || epoch_at(next).is_some_and(|it| it < head.last_epoch)
}

/// Where a leader starts anew, and with which producers. `None` until the manifest with those is here.
pub(crate) fn start_anew<E: Env>(
    state: &PartitionState<E>,
    head: &Head,
) -> Option<(Offset, Vec<ProducerRow>)> {
    let manifest = match (head.manifest, &state.node.config.tiers) {
        (Some(index), Some(tiers)) => tiers.cache.manifest(Part::manifest(state.id, index), None),
        _ => Ok(Arc::default()),
    };
    let producers = match manifest {
        Ok(manifest) => manifest.producers.clone(),
        Err(Miss::Pending) => return None,
        // Without its manifest, the partition can at least take new records.
        Err(Miss::Broken(_)) => Vec::new(),
    };
    sometimes!(Rare: "a leader starts anew after the records in the bucket");
    let at = head.start.max(head.end.position());
    tracing::warn!(
        event = "log_follows_bucket",
        topic = &*state.topic,
        partition = state.id.partition.0,
        log_end = state.replica.log_end().0,
        bucket_end = at.0,
        "the new leader lacks records that the bucket has, so its log starts anew after them"
    );
    Some((at, producers))
}

/// Where a follower starts anew if it has none of this log's records. It need not copy what the
/// bucket has.
pub(crate) fn start_for_new_follower<E: Env>(
    state: &PartitionState<E>,
    wanted: &FetchPartition,
) -> Option<Offset> {
    let (start, end) = (state.replica.log_start(), state.head()?.end.position());
    let is_current = state
        .replica
        .check_leader(wanted.current_leader_epoch)
        .is_ok();
    // The trial of a damaged log names no start.
    let is_new = (Offset(0)..=start).contains(&wanted.log_start) && wanted.offset <= start;
    // A new leader can have a lower high watermark than the one that made the last upload.
    let is_stable = end.end_before() <= state.replica.end_for(Isolation::LastStable);
    let skips = is_current && is_new && start < end && is_stable;
    sometimes!(Uncommon: "a new follower starts after the records in the bucket" if skips);
    skips.then_some(end)
}

/// An empty follower has the records before its start in the bucket. So they need no comparison, and
/// it counts as if it had copied them.
pub(crate) fn follower_start<E: Env>(state: &PartitionState<E>, wanted: &FetchPartition) -> Offset {
    let is_tiered = state
        .head()
        .is_some_and(|it| wanted.log_start.end_before() <= it.end);
    match is_tiered && wanted.log_start == wanted.offset {
        true => wanted.log_start.min(state.replica.log_start()),
        false => wanted.log_start,
    }
}

/// Only records of decided transactions are uploaded, so each footer knows their outcomes.
pub(super) const UPLOAD_ISOLATION: crate::Isolation = crate::Isolation::Committed;
