//! Appends and deletions in a partition, and their answers.

use env::{Clock, Env, Seen};
use flow::memory::SharedHeld;
use partition::{Acks, Appended, Input, Origin};
use records::BatchHeader;
use state_machine::{Proposal, Refused};
use storage::batch_meta;
use storage::error::AppendError;
use types::{ErrorCode, Mono, NextOffset, Offset};

use super::first_batches::FirstBatches;
use crate::Credit;
use crate::message::{DeleteRecords, Produce, Produced};
use crate::partition::Partition;
use crate::partition::waiting::Request;
use crate::task::work::Work;

const LOGGER: &str = "ottla_broker::shard::appends";

/// As in Kafka, `acks=1` and `acks=0` have no timeout. But a disk that hangs must not keep shared memory for ever.
const WRITE_PATIENCE_MS: i64 = 30_000;

/// A batch that holds credit or the memory of its frame until it is written.
pub(crate) struct Unwritten {
    end: NextOffset,
    token: u64,
    overdue_at: Mono,
    _credit: Option<Credit>,
}

impl<E: Env> Partition<E> {
    /// Why a leader takes no batches now.
    pub fn refusal(&self, work: &Work<E>) -> Option<ErrorCode> {
        if self.is_cut_off(work) {
            return Some(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        }
        // Batches that have timed out are still in memory, and no longer counted.
        let oldest = self.unwritten.front().filter(|_| self.replica.is_leader());
        if oldest.is_some_and(|it| it.overdue_at <= work.env.clock().mono()) {
            return Some(ErrorCode::KAFKA_STORAGE_ERROR);
        }
        // They would keep the memory that the partitions on other disks need.
        (self.hangs(work) && self.replica.is_leader() && !types::mutant!("OWN-hung-disk/h"))
            .then_some(ErrorCode::KAFKA_STORAGE_ERROR)
    }

    pub fn produce(&mut self, work: &mut Work<E>, mut produce: Produce, mut origin: Origin) {
        // Later batches can have overtaken this one, and append times must not go back.
        if produce.batch.log_append_time.is_some() && !types::mutant!("WIR-append-time") {
            produce.batch.renew_append_time(work.now().wall.into());
        }
        if produce.stored.is_some() {
            self.point_to_bucket(work, &mut produce);
        }
        let (topic, index, header) = (self.id.topic_id, self.id.partition, produce.batch.header);
        // Damage can hide a producer's last batch, so that its retry would be stored again.
        if self.condition.is_damaged()
            && header.producer_id.0 >= 0
            && work.membership(&self.registration).has_successor
            && !types::mutant!("OWN-ca")
        {
            return produce.refuse(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        }
        let producer = self.replica.producers().producer(header.producer_id);
        let first_batches = &work.config.first_batches;
        if producer.is_none()
            && first_batches.would_overtake(work.env.clock(), topic, index, &header)
        {
            origin = Origin::ClientFromZero;
        }
        let Produce {
            batch, acks, reply, ..
        } = produce;
        let holds_records = produce.held.as_ref().is_some_and(SharedHeld::has_records);
        let uses_pool = produce.held.as_ref().is_some_and(SharedHeld::uses_pool);
        let is_watched = produce.credit.is_some() || holds_records || uses_pool;
        let overdue_at = is_watched.then(|| work.deadline(WRITE_PATIENCE_MS));
        let deadline = match acks {
            Acks::All => Some(work.deadline(produce.timeout_ms.into())),
            _ => overdue_at.filter(|_| uses_pool && !types::mutant!("OWN-frames/b")),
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
        let end = self.replica.log_end();
        self.step(work, input, Some((&batch.bytes, &header)));
        if let Some(overdue_at) = overdue_at.filter(|_| self.replica.log_end() > end) {
            self.unwritten.push_back(Unwritten {
                end: self.replica.log_end(),
                token,
                overdue_at,
                _credit: produce.credit,
            });
        } else if holds_records {
            // A duplicate only waits for the commit.
            self.requests.release_records(token);
        }
        if let Some(key) = first_batch
            && (self.replica.producers().producer(header.producer_id)).is_some()
            && types::mutant!("OWN-195c2")
        {
            work.config.first_batches.acknowledged(key);
        }
    }

    /// Appends records of a coordinator. The coordinator checks itself when they are committed.
    pub fn propose(
        &mut self,
        work: &mut Work<E>,
        proposal: Proposal,
    ) -> Result<NextOffset, Refused> {
        let header = BatchHeader::parse(&proposal.batch).expect("it was built just now");
        let input = Input::Append {
            token: self.requests.token(),
            batch: batch_meta::of_batch(&header, &proposal.batch),
            acks: Acks::All,
            origin: Origin::Coordinator,
            expected: Some(proposal.at),
        };
        self.step(work, input, Some((&proposal.batch, &header)));
        let end = self.replica.log_end();
        (end > proposal.at.log_end).then_some(end).ok_or(Refused)
    }

    /// Advances the start of the log for a DeleteRecords request.
    pub fn delete_records(&mut self, work: &mut Work<E>, order: DeleteRecords) {
        if self.head().is_some() {
            return self.delete_tiered_records(work, order);
        }
        let has_followers = self.registration.replicas.len() > 1;
        let deadline = has_followers.then(|| work.deadline(order.timeout_ms.into()));
        let token = self.requests.add(Request::Deletion(order.reply), deadline);
        let before = order.before;
        self.step(work, Input::DeleteRecords { token, before }, None);
    }

    /// Gives back the credit and the memory of the batches that are written, or never will be.
    pub fn release_written(&mut self) {
        let (written, is_sound) = (self.driver.log.written_end(), self.driver.is_sound());
        while let Some(batch) = (self.unwritten).pop_front_if(|it| it.end <= written || !is_sound) {
            self.requests.release_records(batch.token);
        }
    }

    /// The log has refused a batch, because too much waits for its disk.
    pub fn report_overload(&self, work: &mut Work<E>) {
        let now = work.now().mono;
        if work.overload_warning.rings(now) {
            tracing::warn!(
                target: LOGGER,
                event = "log_overloaded",
                topic = &*self.topic,
                partition = self.id.partition.0,
                waiting_bytes = self.driver.log.pending_bytes(),
                "the disk does not keep up with a log: appends are refused"
            );
        }
    }

    /// The replica has the result of an append.
    pub fn appended(
        &mut self,
        work: &mut Work<E>,
        token: u64,
        result: Result<Appended, ErrorCode>,
    ) {
        let (acks, reply) = match self.requests.take(token) {
            Some(Request::Produce {
                acks,
                reply,
                first_batch,
                ..
            }) => {
                if let Some(key) = first_batch.filter(|_| result.is_ok()) {
                    work.config.first_batches.acknowledged(key);
                }
                (acks, reply)
            }
            Some(Request::Marker(reply)) => {
                let _ = reply.send(result.map(drop));
                return;
            }
            Some(Request::Deletion(_)) | None => return,
        };
        if let Ok(appended) = &result {
            if acks != Acks::All {
                work.ahead.insert(self.id);
            }
            work.env.observe(Seen::Acked {
                partition: self.id,
                base_offset: appended.base_offset,
                next_offset: appended.next_offset,
                acks: match acks {
                    Acks::None => 0,
                    Acks::Leader => 1,
                    Acks::All => -1,
                },
            });
        }
        let log_start = self.log_start();
        let _ = reply.send(result.map(|appended| Produced {
            appended,
            log_start,
        }));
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
