//! The appends and deletions that wait in a partition, and their answers.

use std::collections::VecDeque;

use env::{Clock, Env, Seen};
use flow::memory::SharedHeld;
use partition::{Acks, Appended, Input, Origin};
use records::Validated;
use storage::error::AppendError;
use storage::format::batch_meta;
use types::{ErrorCode, Mono, NextOffset, Offset};

use super::first_batches::FirstBatches;
use super::requests::{Request, Requests};
use crate::Credit;
use crate::message::{DeleteRecords, Produce, Produced};
use crate::state::PartitionState;

/// As in Kafka, `acks=1` and `acks=0` have no timeout. But a disk that hangs must not keep shared memory for ever.
const WRITE_PATIENCE_MS: i64 = 30_000;

#[derive(Default)]
pub(crate) struct Appends {
    pub requests: Requests,
    unwritten: VecDeque<Unwritten>,
}

/// A batch that holds credit or the memory of its frame until it is written.
struct Unwritten {
    end: NextOffset,
    token: u64,
    overdue_at: Mono,
    _credit: Option<Credit>,
}

/// A batch on its way to the replica.
pub(crate) struct Offered {
    pub batch: Validated,
    token: u64,
    /// The end of the log before the batch.
    from: NextOffset,
    /// Set if the batch holds credit or memory.
    overdue_at: Option<Mono>,
    holds_records: bool,
    credit: Option<Credit>,
}

impl Appends {
    /// Why a leader takes no batches now.
    pub fn refusal<E: Env>(&self, state: &PartitionState<E>) -> Option<ErrorCode> {
        if state.is_cut_off() {
            return Some(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        }
        // Batches that have timed out are still in memory, and no longer counted.
        let oldest = self.unwritten.front().filter(|_| state.replica.is_leader());
        if oldest.is_some_and(|it| it.overdue_at <= state.node.env.clock().mono()) {
            return Some(ErrorCode::KAFKA_STORAGE_ERROR);
        }
        // They would keep the memory that the partitions on other disks need.
        (state.hangs() && state.replica.is_leader()).then_some(ErrorCode::KAFKA_STORAGE_ERROR)
    }

    /// Makes the request wait, and returns the input that appends its batch. `None` if it is refused.
    pub fn offer<E: Env>(
        &mut self,
        state: &PartitionState<E>,
        produce: Produce,
        mut origin: Origin,
    ) -> Option<(Input, Offered)> {
        let (topic, index, header) = (state.id.topic_id, state.id.partition, produce.batch.header);
        // Damage can hide a producer's last batch, so that its retry would be stored again.
        if (state.condition.is_damaged() || state.driver.log.lost_producers().is_some())
            && header.producer_id.0 >= 0
            && state.node.membership(&state.registration).has_successor
        {
            produce.refuse(ErrorCode::NOT_LEADER_OR_FOLLOWER);
            return None;
        }
        let producer = state.replica.producers().producer(header.producer_id);
        let first_batches = &state.node.config.first_batches;
        if producer.is_none()
            && first_batches.would_overtake(state.node.env.clock(), topic, index, &header)
        {
            origin = Origin::ClientFromZero;
        }
        let Produce {
            batch, acks, reply, ..
        } = produce;
        let holds_records = produce.held.as_ref().is_some_and(SharedHeld::has_records);
        let uses_pool = produce.held.as_ref().is_some_and(SharedHeld::uses_pool);
        let is_watched = produce.credit.is_some() || holds_records || uses_pool;
        let overdue_at = is_watched.then(|| state.node.deadline(WRITE_PATIENCE_MS));
        let deadline = match acks {
            Acks::All => Some(state.node.deadline(produce.timeout_ms.into())),
            _ => overdue_at.filter(|_| uses_pool),
        };
        let first_batch = FirstBatches::key_of(topic, index, &header);
        let request = Request::Produce {
            acks,
            reply,
            first_batch,
            held: produce.held,
        };
        let token = self.requests.add(request, deadline);
        let input = Input::Append {
            token,
            batch: batch_meta::of_batch(&batch.header, &batch.bytes),
            acks,
            origin,
            expected: None,
        };
        let offered = Offered {
            batch,
            token,
            from: state.replica.log_end(),
            overdue_at,
            holds_records,
            credit: produce.credit,
        };
        Some((input, offered))
    }

    /// The replica has appended the batch, or will not.
    pub fn decided<E: Env>(&mut self, state: &PartitionState<E>, offered: Offered) {
        let (token, end) = (offered.token, state.replica.log_end());
        if let Some(overdue_at) = offered.overdue_at.filter(|_| end > offered.from) {
            self.unwritten.push_back(Unwritten {
                end,
                token,
                overdue_at,
                _credit: offered.credit,
            });
        } else if offered.holds_records {
            // A duplicate only waits for the commit.
            self.requests.release_records(token);
        }
    }

    /// Makes a DeleteRecords request wait, and returns the input that advances the start of the log.
    pub fn delete<E: Env>(&mut self, state: &PartitionState<E>, order: DeleteRecords) -> Input {
        let has_followers = state.registration.replicas.len() > 1;
        let deadline = has_followers.then(|| state.node.deadline(order.timeout_ms.into()));
        let token = self.requests.add(Request::Deletion(order.reply), deadline);
        let before = order.before;
        Input::DeleteRecords { token, before }
    }

    /// Gives back the credit and the memory of the batches that are written, or never will be.
    pub fn release_written<E: Env>(&mut self, state: &PartitionState<E>) {
        let (written, is_sound) = (state.driver.log.written_end(), state.driver.is_sound());
        while let Some(batch) = (self.unwritten).pop_front_if(|it| it.end <= written || !is_sound) {
            self.requests.release_records(batch.token);
        }
    }

    /// The replica has the result of an append. Returns whether that acknowledges records that readers may not see yet.
    pub fn appended<E: Env>(
        &mut self,
        state: &PartitionState<E>,
        token: u64,
        result: Result<Appended, ErrorCode>,
    ) -> bool {
        let (acks, reply) = match self.requests.take(token) {
            Some(Request::Produce {
                acks,
                reply,
                first_batch,
                ..
            }) => {
                if let Some(key) = first_batch.filter(|_| result.is_ok()) {
                    state.node.config.first_batches.acknowledged(key);
                }
                (acks, reply)
            }
            Some(Request::Marker(reply)) => {
                let _ = reply.send(result.map(drop));
                return false;
            }
            Some(Request::Deletion(_)) | None => return false,
        };
        if let Ok(appended) = &result {
            state.node.env.observe(Seen::Acked {
                partition: state.id,
                base_offset: appended.base_offset,
                next_offset: appended.next_offset,
                acks: match acks {
                    Acks::None => 0,
                    Acks::Leader => 1,
                    Acks::All => -1,
                },
            });
        }
        let is_ahead = result.is_ok() && acks != Acks::All;
        let log_start = state.log_start();
        let _ = reply.send(result.map(|appended| Produced {
            appended,
            log_start,
        }));
        is_ahead
    }

    /// The replica has the result of a deletion.
    pub fn deleted(&mut self, token: u64, result: Result<Offset, ErrorCode>) {
        if let Some(Request::Deletion(reply)) = self.requests.take(token) {
            let _ = reply.send(result);
        }
    }
}

pub(crate) fn append_error(error: &AppendError) -> ErrorCode {
    match error {
        AppendError::TooLarge { .. } => ErrorCode::RECORD_LIST_TOO_LARGE,
        // These can be temporary, so the client tries again.
        AppendError::Offline | AppendError::Full | AppendError::Busy => {
            ErrorCode::KAFKA_STORAGE_ERROR
        }
        AppendError::OutOfOrder { .. } => ErrorCode::NOT_LEADER_OR_FOLLOWER,
    }
}
