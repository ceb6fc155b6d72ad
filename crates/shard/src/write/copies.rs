//! The batches of a link, and what a linked or sealed partition refuses.
//!
//! Handlers and links act on an image that can be old. So the partition itself checks who may append.

use env::Env;
use partition::{Cut, ProducerState};
use records::{Batch, BatchHeader};
use storage::format::batch_meta;
use tokio::sync::oneshot;
use types::{ErrorCode, LeaderEpoch, NextOffset, Offset, TopicPartition};

use crate::message::Reply;
use crate::state::PartitionState;

pub struct CopyOrder {
    pub partition: TopicPartition,
    pub leader_epoch: LeaderEpoch,
    /// The batches are refused unless the log ends here.
    pub from: NextOffset,
    /// Each keeps its offset. Without any, the order only looks at the log.
    pub batches: Vec<Batch>,
    /// Whether the link has made the batches to end a copy in a failover.
    pub ends_failover: bool,
    pub reply: Reply<Copied>,
}

pub struct Copied {
    /// The log after the batches.
    pub state: CopyState,
    /// It tells when the last batch is committed.
    pub committed: Option<oneshot::Receiver<Result<(), ErrorCode>>>,
}

#[derive(Clone, Debug)]
pub struct CopyState {
    pub log_start: Offset,
    pub log_end: NextOffset,
    pub high_watermark: NextOffset,
    pub producers: ProducerState,
}

impl CopyState {
    pub(crate) fn of<E: Env>(state: &PartitionState<E>) -> CopyState {
        CopyState {
            log_start: state.log_start(),
            log_end: state.replica.log_end(),
            high_watermark: state.replica.high_watermark(),
            producers: state.replica.producers().clone(),
        }
    }

    /// The last stable offset, once the whole log is committed.
    #[must_use]
    pub fn stable_end(&self) -> NextOffset {
        let oldest = self.producers.open_transactions().next();
        oldest.map_or(self.log_end, |(first, _)| first.end_before())
    }
}

/// Checks the batches of a link.
pub(crate) fn admit<E: Env>(state: &PartitionState<E>, order: &CopyOrder) -> Result<(), ErrorCode> {
    let linked = state.registration.linked.as_deref();
    if !linked.is_some_and(|it| it.takes(order.ends_failover)) {
        return Err(ErrorCode::INVALID_UPDATE_VERSION);
    }
    if state.lacks_room() {
        return Err(ErrorCode::KAFKA_STORAGE_ERROR);
    }
    (order.from == state.replica.log_end()).ok_or(ErrorCode::OPERATION_NOT_ATTEMPTED)
}

/// Why a linked or sealed partition refuses the batch of a producer.
pub(crate) fn refusal<E: Env>(
    state: &PartitionState<E>,
    header: &BatchHeader,
) -> Option<ErrorCode> {
    let registration = &state.registration;
    if registration.is_sealed {
        return Some(ErrorCode::POLICY_VIOLATION);
    }
    if !registration.linked.as_ref()?.topic.phase.is_switched() {
        return Some(ErrorCode::NOT_ENOUGH_REPLICAS);
    }
    let has_twin = (state.replica.producers()).has_twin(&batch_meta::of_header(header));
    has_twin.then_some(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER)
}

/// The cut with which this replica carries out the [`Discard`](metadata::links::Discard) of a link.
pub(crate) fn cut_of_discarded<E: Env>(state: &PartitionState<E>) -> Option<Cut> {
    let (registration, replica) = (&state.registration, &state.replica);
    let discard = registration.linked.as_ref()?.progress.discard?;
    let last_epoch = replica.epochs().epoch_at(Offset(replica.log_end().0 - 1))?;
    let is_due = registration.leader_epoch >= discard.epoch
        && last_epoch < discard.epoch
        && discard.from < replica.log_end()
        && !replica.is_offline();
    is_due.then_some(Cut::Truncate { to: discard.from })
}

/// Lowers `end` to the records that no failover can discard. Only those may be compacted.
pub(crate) fn settled<E: Env>(state: &PartitionState<E>, end: NextOffset) -> NextOffset {
    match (state.registration.copy()).and_then(|it| it.progress.commits_from) {
        Some(first) => {
            let settled = state.node.config.replication.image().settled_end(state.id);
            end.min(settled.unwrap_or(first.end_before()))
        }
        None => end,
    }
}

/// The same for uploads. The backlog of a new copy does not wait, because it can be larger than the disk.
pub(crate) fn uploadable<E: Env>(state: &PartitionState<E>, end: NextOffset) -> NextOffset {
    match (state.registration.copy()).is_some_and(|it| it.progress.may_skip) {
        true => end,
        false => settled(state, end),
    }
}
