//! Appends and deletions in a partition, and their answers.

use env::{Env, Seen};
use partition::{Acks, Appended, Input, Origin};
use records::BatchHeader;
use state_machine::{Proposal, Refused};
use storage::batch_meta;
use storage::error::AppendError;
use types::{ErrorCode, NextOffset, Offset};

use super::message::{DeleteRecords, Produce, Produced};
use super::partition::Partition;
use super::waiting::Request;
use super::work::Work;
use crate::first_batches::FirstBatches;

/// How often a shard logs that its disk is too slow.
const REPORT_MS: i64 = 60_000;

impl<E: Env> Partition<E> {
    /// Why a leader takes no batches now.
    pub fn refusal(&self, work: &Work<E>) -> Option<ErrorCode> {
        if self.is_cut_off(work) {
            return Some(ErrorCode::NOT_LEADER_OR_FOLLOWER);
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
        let deadline = (acks == Acks::All).then(|| work.deadline(produce.timeout_ms.into()));
        let first_batch = FirstBatches::key_of(topic, index, &header);
        let request = Request::Produce {
            acks,
            reply,
            first_batch,
            _held: produce.held,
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
        if let Some(credit) = produce.credit
            && self.replica.log_end() > end
        {
            self.credits.push_back((self.replica.log_end(), credit));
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
        let has_followers = self.registration.replicas.len() > 1;
        let deadline = has_followers.then(|| work.deadline(order.timeout_ms.into()));
        let token = self.requests.add(Request::Deletion(order.reply), deadline);
        let before = order.before;
        self.step(work, Input::DeleteRecords { token, before }, None);
    }

    /// Gives back the credit of the batches that are written, or never will be.
    pub fn return_credits(&mut self) {
        let (written, is_sound) = (self.driver.log.written_end(), self.driver.is_sound());
        let count = (self.credits).partition_point(|(end, _)| *end <= written || !is_sound);
        self.credits.drain(..count);
    }

    /// The log has refused a batch, because too much waits for its disk.
    pub fn report_overload(&self, work: &mut Work<E>) {
        let now = work.now().mono;
        if now >= work.next_overload_report {
            work.next_overload_report = now.after_ms(REPORT_MS);
            tracing::warn!(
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
        let log_start = self.replica.log_start();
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

pub(super) fn append_error(error: &AppendError) -> ErrorCode {
    match error {
        AppendError::TooLarge { .. } => ErrorCode::RECORD_LIST_TOO_LARGE,
        // These can be temporary, so the client tries again.
        AppendError::Offline | AppendError::Full | AppendError::Busy => {
            ErrorCode::KAFKA_STORAGE_ERROR
        }
        AppendError::OutOfOrder { .. } => ErrorCode::NOT_LEADER_OR_FOLLOWER,
    }
}
