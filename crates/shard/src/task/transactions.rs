//! Transactional writes and markers of a partition. Its `partition::Gate` decides on both.

use env::Env;
use partition::{Acks, Admission, Input, Origin};
use records::control::end_transaction_batch;
use records::{BatchHeader, EndTransactionMarker, TransactionResult};
use storage::format::batch_meta;
use txn::Producer;
use types::{ErrorCode, sometimes};

use super::slots::Hosted;
use super::work::Work;
use crate::coordinator::{Event, Question};
use crate::errands::Errand;
use crate::message::Produce;
use crate::write::producer_claims;
use crate::write::requests::Request;
use crate::{Verification, WriteMarker, Writer};

/// A write in a transaction.
#[allow(clippy::large_enum_variant, reason = "nearly all writes are batches")]
pub(crate) enum Write {
    Batch(Box<Writer>, Produce),
    /// A request for which the coordinator on this partition writes records.
    Question(Box<Writer>, Box<dyn Question>),
}

impl Write {
    pub fn refuse(self, error: ErrorCode) {
        match self {
            Write::Batch(writer, produce) => produce.refuse(writer.error(error)),
            Write::Question(writer, question) => question.refuse(writer.error(error)),
        }
    }
}

impl<E: Env> Hosted<E> {
    pub fn produce(&mut self, work: &mut Work<E>, mut produce: Produce) {
        if let Some(error) = self.partition.appends.refusal(&self.partition.state) {
            return produce.refuse(error);
        }
        if let Err(error) = producer_claims::admit(&self.partition.state, &mut produce) {
            return produce.refuse(error);
        }
        match produce.writer.take() {
            Some(writer) => self.admit(work, Write::Batch(writer, produce)),
            None => self.partition.produce(work, produce, Origin::Client),
        }
    }

    pub fn ask(&mut self, work: &mut Work<E>, mut question: Box<dyn Question>) {
        if self
            .coordinator
            .as_ref()
            .is_some_and(|it| it.is_worth_waiting_for())
        {
            sometimes!(Common: "a request waits for a coordinator that loads");
            return self.questions.keep(work, self.partition.state.id, question);
        }
        match question.take_writer() {
            Some(writer) => self.admit(work, Write::Question(writer, question)),
            None => self.tell_coordinator(work, Event::Asked(question)),
        }
    }

    fn admit(&mut self, work: &mut Work<E>, write: Write) {
        let (Write::Batch(writer, _) | Write::Question(writer, _)) = &write;
        let (writer, partition) = (Writer::clone(writer), &mut self.partition);
        let image = work.node.config.replication.image();
        let must_verify = writer.adds
            || image
                .broker_config()
                .transaction_partition_verification_enable;
        let Producer { id, epoch } = writer.producer;
        match partition
            .gate
            .admit(&partition.state.replica, id, epoch, must_verify, write)
        {
            Admission::Pass(write) => self.write(work, write),
            Admission::Refuse(write, error) => write.refuse(error),
            Admission::Verify => work.node.config.errands.add(Errand::Verify(Verification {
                writer,
                partition: partition.state.id,
                topic: partition.state.topic.clone(),
                fence: partition.state.replica.fence(),
            })),
            Admission::Wait => {}
        }
    }

    pub fn verified(
        &mut self,
        work: &mut Work<E>,
        asked: Verification,
        answer: Result<(), ErrorCode>,
    ) {
        let partition = &mut self.partition;
        if asked.fence != partition.state.replica.fence() {
            sometimes!(Rare: "a verification arrives after the log was opened again");
            return;
        }
        let Producer { id, epoch } = asked.writer.producer;
        let (writes, verdict) =
            partition
                .gate
                .verified(&partition.state.replica, id, epoch, answer);
        for write in writes {
            match verdict {
                Ok(()) => self.write(work, write),
                Err(error) => write.refuse(error),
            }
        }
    }

    fn write(&mut self, work: &mut Work<E>, write: Write) {
        match write {
            // In version 2 each transaction starts with sequence 0.
            Write::Batch(writer, produce) if writer.adds => {
                self.partition
                    .produce(work, produce, Origin::ClientFromZero)
            }
            Write::Batch(_, produce) => self.partition.produce(work, produce, Origin::Client),
            Write::Question(_, question) => self.tell_coordinator(work, Event::Asked(question)),
        }
    }

    pub fn write_marker(&mut self, work: &mut Work<E>, order: WriteMarker) {
        let partition = &mut self.partition;
        if partition.state.registration.copy().is_some() {
            // A producer can add a copy to its transaction, but has written nothing to it.
            let _ = order.reply.send(partition.state.replica.check_leader(None));
            return;
        }
        let Producer { id, epoch } = order.producer;
        if let Err(error) =
            partition
                .gate
                .admit_marker(&partition.state.replica, id, epoch, order.is_bumped)
        {
            sometimes!(Uncommon: "a leader refuses a marker");
            let _ = order.reply.send(Err(error));
            return;
        }
        let marker = EndTransactionMarker {
            result: match order.committed {
                true => TransactionResult::Commit,
                false => TransactionResult::Abort,
            },
            coordinator_epoch: order.coordinator_epoch,
        };
        let time = order.decided_at.unwrap_or(work.node.now().wall.into());
        let batch = end_transaction_batch(id, epoch, marker, time);
        let header = BatchHeader::parse(&batch).expect("it was built just now");
        let deadline = Some(work.node.deadline(order.timeout_ms));
        let input = Input::Append {
            token: partition
                .appends
                .requests
                .add(Request::Marker(order.reply), deadline),
            batch: batch_meta::of_batch(&header, &batch),
            acks: Acks::All,
            origin: Origin::Coordinator,
            expected: None,
        };
        let end = partition.state.replica.log_end();
        partition.step(work, input, Some((&batch, &header)));
        if partition.state.replica.log_end() > end {
            self.tell_coordinator(
                work,
                Event::Marker {
                    producer_id: id,
                    committed: order.committed,
                },
            );
        }
    }
}
