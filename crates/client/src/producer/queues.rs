//! The batches and sequence numbers of each partition. No I/O: it gets events and says what to
//! send.
//!
//! How an idempotent producer keeps the order and prevents duplicates:
//! * A batch gets its sequence when it is first sent, and keeps it in all tries, so the broker
//!   recognises it. At most five batches of a partition are in flight, because a broker remembers
//!   only five.
//! * The first batch of an epoch is in flight alone. A broker that does not know the producer accepts any sequence. If
//!   it refused the first batch, because it has not loaded a new partition yet, it could accept the second one.
//! * After a temporary error, the partition sends nothing until no batch is in flight. Then the
//!   failed batches are sent again in their old order.
//! * If a batch fails permanently, its sequence is missing, and the broker would refuse all later
//!   batches. So the partition waits until no batch is in flight, and continues with the next
//!   producer epoch from sequence 0. A batch that may already be written is not sent again with the
//!   new epoch, because this could write it twice. It fails with an unknown outcome.
//!
//! Each partition has its own producer epoch. Brokers allow this, because they compare epochs per
//! partition. In a transaction, the coordinator chooses the epoch, and nothing is sent after a
//! permanent failure.

use std::collections::{BTreeMap, VecDeque};

use bytes::{Bytes, BytesMut};
use records::layout::{CRC_AT, compute_crc};
use records::{BatchBuilder, BatchHeader, Codec};
use types::{ErrorCode, Mono, Offset, ProducerEpoch, ProducerId, Sequence, TimestampMs};

use super::delivery::{Fate, Waiters};
use super::{Accepted, Acks, Delivery, DeliveryError, Failure, ProducerOptions};
use crate::metadata::TopicPartition;
use crate::metrics::ProducerMetrics;
use crate::{Error, Outcome};

/// So many of the next batches of a partition are compressed ahead.
const COMPRESSED_AHEAD: usize = 5;

/// The producer id, epoch and sequence with which a batch was first sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Stamp {
    id: ProducerId,
    epoch: ProducerEpoch,
    sequence: Sequence,
}

#[derive(Debug)]
struct Batch {
    /// The number of the batch in its partition.
    number: u64,
    /// The records until they are compressed or first sent. Then they are in `bytes`.
    builder: Option<BatchBuilder>,
    bytes: Bytes,
    waiters: Waiters,
    deadline: Mono,
    stamp: Option<Stamp>,
    /// Whether one of the tries may have written it.
    maybe_written: bool,
    failed: Option<Error>,
}

#[derive(Debug)]
struct Open {
    builder: BatchBuilder,
    waiters: Waiters,
    due: Mono,
    deadline: Mono,
}

#[derive(Debug, Default)]
struct Queue {
    open: Option<Open>,
    /// Full batches and batches to send again, sorted by number.
    ready: VecDeque<Batch>,
    /// Sorted by number.
    in_flight: VecDeque<Batch>,
    in_flight_at: i32,
    identity: Option<(ProducerId, ProducerEpoch)>,
    next_sequence: i32,
    next_number: u64,
    /// The size of the last batch before compression. The next one reserves as much.
    last_bytes: usize,
    /// A batch must be sent again, after all batches in flight have a result.
    draining: bool,
    /// A sequence is missing, so the partition needs a new epoch.
    broken: bool,
    /// Whether a batch was written with this epoch.
    has_written: bool,
    not_before: Mono,
    tries: u32,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Outgoing {
    pub number: u64,
    pub bytes: Bytes,
}

/// What happens with a failed batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Failed {
    Again,
    ForGood,
}

/// All partitions of a producer.
#[derive(Debug)]
pub(super) struct Queues {
    options: ProducerOptions,
    pub metrics: ProducerMetrics,
    /// Whether a batch was opened or closed since [`Queues::take_news`].
    has_news: bool,
    identity: Option<ProducerId>,
    /// Set if the producer is transactional.
    transaction_epoch: Option<ProducerEpoch>,
    transaction_failure: Option<Failure>,
    partitions: BTreeMap<TopicPartition, Queue>,
    /// Records without a result.
    pending: usize,
    last_served: Option<TopicPartition>,
    was_throttled: bool,
    /// The timeouts stand still until then.
    paused_until: Mono,
}

impl Queues {
    pub fn new(options: ProducerOptions) -> Queues {
        Queues {
            options,
            metrics: ProducerMetrics::default(),
            has_news: false,
            transaction_failure: None,
            identity: None,
            transaction_epoch: None,
            partitions: BTreeMap::new(),
            pending: 0,
            last_served: None,
            was_throttled: false,
            paused_until: Mono(0),
        }
    }

    /// Records without a result.
    pub fn pending(&self) -> usize {
        self.pending
    }

    /// Whether a producer id is needed before anything can be sent.
    pub fn wants_identity(&self) -> bool {
        self.options.idempotent && self.identity.is_none() && self.pending > 0
    }

    pub fn set_identity(&mut self, id: ProducerId) {
        self.identity = Some(id);
    }

    /// Records belong to a transaction from now on. With a new epoch, sequences start from 0.
    pub fn begin(&mut self, id: ProducerId, epoch: ProducerEpoch, failure: Failure) {
        self.transaction_failure = Some(failure);
        assert_eq!(self.pending, 0, "the transaction before has ended");
        if (self.identity, self.transaction_epoch) != (Some(id), Some(epoch)) {
            self.partitions.clear();
        }
        (self.identity, self.transaction_epoch) = (Some(id), Some(epoch));
    }

    /// The partitions that have batches to send or in flight.
    pub fn partitions(&self) -> impl Iterator<Item = &TopicPartition> {
        let busy = |q: &Queue| q.open.is_some() || !q.ready.is_empty() || !q.in_flight.is_empty();
        self.partitions
            .iter()
            .filter(move |(_, q)| busy(q))
            .map(|(at, _)| at)
    }

    pub fn take_news(&mut self) -> bool {
        std::mem::take(&mut self.has_news)
    }

    pub fn push(&mut self, partition: i32, accepted: Accepted) -> Delivery {
        let Accepted {
            record,
            timestamp,
            room,
            at,
        } = accepted;
        let queue = self
            .partitions
            .entry(TopicPartition::new(record.topic, partition))
            .or_default();
        let (key, value) = (record.key.as_deref(), record.value.as_deref());
        let size = |open: &Open| (open.builder).size_with(timestamp, key, value, &record.headers);
        if queue
            .open
            .as_ref()
            .is_some_and(|open| size(open) > self.options.batch_bytes)
        {
            queue.seal();
        }
        self.has_news |= queue.open.is_none();
        let capacity = queue.last_bytes.min(self.options.batch_bytes);
        let open = queue.open.get_or_insert_with(|| Open {
            builder: BatchBuilder::with_capacity(self.options.codec, capacity)
                .level(self.options.compression_level)
                .transactional(self.transaction_epoch.is_some()),
            waiters: Waiters::new(self.transaction_failure.clone()),
            due: at.after(self.options.linger),
            deadline: (at.max(self.paused_until)).after(self.options.delivery_timeout),
        });
        open.builder.append(timestamp, key, value, &record.headers);
        let delivery = open.waiters.add(timestamp, room);
        if open.builder.size() >= self.options.batch_bytes {
            queue.seal();
            self.has_news = true;
        }
        self.pending += 1;
        delivery
    }

    /// Takes the records of the full batches that are sent next, by partition and number of the batch. Until
    /// [`Queues::put_compressed`] has got each, only `push` may be called.
    pub fn take_uncompressed(&mut self) -> Vec<(TopicPartition, u64, BatchBuilder)> {
        let mut taken = Vec::new();
        if self.options.codec != Codec::None {
            for (at, queue) in &mut self.partitions {
                let next = queue.ready.iter_mut().take(COMPRESSED_AHEAD);
                taken.extend(
                    next.filter_map(|it| Some((at.clone(), it.number, it.builder.take()?))),
                );
            }
        }
        taken
    }

    pub fn put_compressed(&mut self, at: &TopicPartition, number: u64, bytes: Bytes) {
        let queue = self.partitions.get_mut(at).expect("it has a batch");
        let batch = queue.ready.iter_mut().find(|it| it.number == number);
        batch.expect("the batch has not moved").bytes = bytes;
    }

    /// The partitions that can send a batch now. Those that waited longest come first. With
    /// `flush`, batches need not be full.
    pub fn sendable(&mut self, now: Mono, flush: bool) -> Vec<TopicPartition> {
        let idempotent = self.options.idempotent;
        if idempotent && self.identity.is_none() {
            return Vec::new();
        }
        let mut found = Vec::new();
        let mut settled = 0;
        for (at, queue) in &mut self.partitions {
            if queue.in_flight.is_empty() {
                settled += queue.settle(self.identity, &mut self.metrics);
            }
            if queue.draining || now < queue.not_before {
                continue;
            }
            let due = |open: &Open| flush || open.due <= now;
            if !queue.ready.is_empty() || queue.open.as_ref().is_some_and(due) {
                found.push(at.clone());
            }
        }
        self.pending -= settled;
        if let Some(last) = &self.last_served {
            let start = found.partition_point(|at| at <= last);
            found.rotate_left(start);
        }
        found
    }

    /// The size of the next batch. If it is not compressed yet, the size before compression.
    pub fn next_size(&self, at: &TopicPartition) -> usize {
        self.partitions
            .get(at)
            .map_or(0, |queue| match queue.ready.front() {
                Some(batch) => {
                    (batch.builder.as_ref()).map_or(batch.bytes.len(), BatchBuilder::size)
                }
                None => queue.open.as_ref().map_or(0, |open| open.builder.size()),
            })
    }

    /// Returns the next batch of a partition, which is then in flight to `node`. `None` if there is
    /// none, or if batches are in flight to another node, because then the order would not be
    /// certain.
    pub fn start(&mut self, at: &TopicPartition, node: i32) -> Option<Outgoing> {
        let identity = self.identity;
        let queue = self.partitions.get_mut(at)?;
        let in_flight_max = match queue.has_written {
            true => self.options.in_flight_max,
            false => 1,
        };
        if !queue.in_flight.is_empty()
            && (queue.in_flight_at != node || queue.in_flight.len() >= in_flight_max)
        {
            return None;
        }
        if queue.ready.is_empty() {
            queue.seal();
        }
        let mut batch = queue.ready.pop_front()?;
        if self.options.idempotent && batch.stamp.is_none() {
            let id = identity.expect("nothing is sendable before the identity is known");
            let first_epoch = self.transaction_epoch.unwrap_or(ProducerEpoch(0));
            let (id, epoch) = *queue.identity.get_or_insert((id, first_epoch));
            let sequence = Sequence(queue.next_sequence);
            queue.next_sequence = sequence.plus(batch.waiters.count() as i32).0;
            let stamp = Stamp {
                id,
                epoch,
                sequence,
            };
            match &mut batch.builder {
                Some(builder) => builder.set_producer(id, epoch, sequence),
                None => batch.bytes = restamp(std::mem::take(&mut batch.bytes), stamp),
            }
            batch.stamp = Some(stamp);
        }
        if let Some(builder) = batch.builder.take() {
            batch.bytes = builder.build();
        }
        let outgoing = Outgoing {
            number: batch.number,
            bytes: batch.bytes.clone(),
        };
        queue.in_flight.push_back(batch);
        queue.in_flight_at = node;
        self.last_served = Some(at.clone());
        Some(outgoing)
    }

    /// A broker takes no request before `until`, because of a quota.
    pub fn throttled(&mut self, now: Mono, until: Mono) {
        self.was_throttled = true;
        self.metrics.throttle_time += until.since(now);
        let from = self.paused_until.max(now);
        if self.options.is_patient && until > from {
            self.paused_until = until;
            for deadline in self.partitions.values_mut().flat_map(Queue::deadlines) {
                *deadline = deadline.after(until.since(from));
            }
        }
    }

    /// A batch of this partition was written, so the others only wait for their turn.
    pub fn progressed(&mut self, at: &TopicPartition, now: Mono) {
        if self.options.is_patient
            && let Some(queue) = self.partitions.get_mut(at)
        {
            let earliest = now.after(self.options.delivery_timeout);
            for deadline in queue.deadlines() {
                *deadline = earliest.max(*deadline);
            }
        }
    }

    /// A batch was written. Some brokers do not report the offset or the append time.
    pub fn succeeded(
        &mut self,
        at: &TopicPartition,
        number: u64,
        base_offset: Option<Offset>,
        append_time: Option<TimestampMs>,
    ) {
        let Some((queue, batch)) = self.take_in_flight(at, number) else {
            return;
        };
        queue.tries = 0;
        queue.has_written = true;
        self.pending -= batch.waiters.count();
        self.metrics.delivered_records += batch.waiters.count() as u64;
        self.metrics.delivered_batches += 1;
        self.metrics.delivered_bytes += batch.bytes.len() as u64;
        batch.waiters.finish(Fate::Written {
            partition: at.partition,
            base_offset,
            append_time,
            was_throttled: self.was_throttled,
        });
    }

    /// A try failed. `pause_ms` returns the pause before the next one, for a number of tries.
    pub fn failed(
        &mut self,
        at: &TopicPartition,
        number: u64,
        error: Error,
        now: Mono,
        pause_ms: impl FnOnce(u32) -> i64,
    ) -> Failed {
        if error.code() == Some(ErrorCode::DUPLICATE_SEQUENCE_NUMBER) {
            // The batch is already in the log, but the broker no longer knows the offset.
            self.succeeded(at, number, None, None);
            return Failed::ForGood;
        }
        let idempotent = self.options.idempotent;
        let acks = self.options.acks;
        let Some((queue, mut batch)) = self.take_in_flight(at, number) else {
            return Failed::ForGood;
        };
        batch.maybe_written |= maybe_written(&error, acks == Acks::All);
        let sequence_error = matches!(
            error.code(),
            Some(
                ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER
                    | ErrorCode::UNKNOWN_PRODUCER_ID
                    | ErrorCode::INVALID_PRODUCER_EPOCH
            )
        );
        let again = if idempotent && sequence_error {
            // This error follows from the failure of an earlier batch. Without an earlier failure,
            // the log differs from what this producer expects, and the caller must know.
            let earlier = |b: &Batch| b.number < number;
            queue.broken || queue.in_flight.iter().any(earlier) || queue.ready.iter().any(earlier)
        } else {
            error.is_retriable() && !(acks == Acks::None && batch.maybe_written)
        };
        if again && now < batch.deadline {
            batch.failed = Some(error);
            queue.draining = true;
            let pause = pause_ms(queue.tries);
            queue.tries += 1;
            queue.not_before = now.after_ms(pause);
            queue.requeue(batch);
            self.metrics.retries += 1;
            return Failed::Again;
        }
        queue.broken |= batch.stamp.is_some();
        self.pending -= batch.waiters.count();
        fail(&mut self.metrics, batch, error);
        Failed::ForGood
    }

    /// The new leader is known, so the next try need not wait (KIP-951).
    pub fn end_pause(&mut self, at: &TopicPartition) {
        if let Some(queue) = self.partitions.get_mut(at) {
            queue.not_before = Mono(0);
        }
    }

    /// The broker refused a batch because of some of its records. `messages` has its message for
    /// each of these, by their index. The other records are not written either.
    pub fn refused(
        &mut self,
        at: &TopicPartition,
        number: u64,
        code: ErrorCode,
        messages: &BTreeMap<u32, String>,
    ) {
        let Some((queue, batch)) = self.take_in_flight(at, number) else {
            return;
        };
        queue.broken |= batch.stamp.is_some();
        self.pending -= batch.waiters.count();
        let error = |message: &str| Error::server_with(code, Some(message));
        let own = messages
            .iter()
            .map(|(index, message)| (*index, error(message)));
        let others = error("The broker refused another record of the same batch.");
        fail_each(&mut self.metrics, batch, others, own.collect());
    }

    fn take_in_flight(&mut self, at: &TopicPartition, number: u64) -> Option<(&mut Queue, Batch)> {
        let queue = self.partitions.get_mut(at)?;
        let i = queue.in_flight.iter().position(|b| b.number == number)?;
        let batch = queue.in_flight.remove(i)?;
        Some((queue, batch))
    }

    /// Fails batches that have waited too long and are not in flight.
    pub fn expire(&mut self, now: Mono) {
        for (at, queue) in &mut self.partitions {
            if queue.open.as_ref().is_some_and(|open| open.deadline <= now) {
                queue.seal();
            }
            while queue.ready.iter().any(|b| b.deadline <= now) {
                let i = queue.ready.iter().position(|b| b.deadline <= now);
                let Some(batch) = i.and_then(|i| queue.ready.remove(i)) else {
                    break;
                };
                queue.broken |= batch.stamp.is_some();
                self.pending -= batch.waiters.count();
                let late = || Error::timeout(format!("delivery to {at}"), false);
                let error = batch.failed.clone().unwrap_or_else(late);
                fail(&mut self.metrics, batch, error);
            }
        }
    }

    /// Fails all batches that are not in flight, of one topic or of all.
    pub fn fail_waiting(&mut self, topic: Option<&str>, error: &Error) {
        for (at, queue) in &mut self.partitions {
            if topic.is_some_and(|topic| at.topic != *topic) {
                continue;
            }
            queue.seal();
            for batch in std::mem::take(&mut queue.ready) {
                queue.broken |= batch.stamp.is_some();
                self.pending -= batch.waiters.count();
                fail(&mut self.metrics, batch, error.clone());
            }
        }
    }

    /// The next time at which something must be done without a response: a batch is due, a pause
    /// ends, or a record expires.
    pub fn wake(&self, now: Mono) -> Option<Mono> {
        let mut wake: Option<Mono> = None;
        let mut at = |mono: Mono| wake = Some(wake.map_or(mono, |w| w.min(mono)));
        for queue in self.partitions.values() {
            if let Some(open) = &queue.open {
                at(open.deadline);
                if open.due > now {
                    at(open.due);
                }
            }
            for batch in &queue.ready {
                at(batch.deadline);
            }
            if !queue.ready.is_empty() && queue.not_before > now {
                at(queue.not_before);
            }
        }
        wake
    }
}

impl Queue {
    fn deadlines(&mut self) -> impl Iterator<Item = &mut Mono> {
        let batches = self.ready.iter_mut().chain(&mut self.in_flight);
        let open = self.open.as_mut().map(|open| &mut open.deadline);
        batches.map(|batch| &mut batch.deadline).chain(open)
    }

    /// Closes the open batch.
    fn seal(&mut self) {
        let Some(open) = self.open.take() else {
            return;
        };
        let number = self.next_number;
        self.next_number += 1;
        self.last_bytes = open.builder.size();
        self.ready.push_back(Batch {
            number,
            builder: Some(open.builder),
            bytes: Bytes::new(),
            waiters: open.waiters,
            deadline: open.deadline,
            stamp: None,
            maybe_written: false,
            failed: None,
        });
    }

    fn requeue(&mut self, batch: Batch) {
        let at = self.ready.partition_point(|b| b.number < batch.number);
        self.ready.insert(at, batch);
    }

    /// Called when no batch is in flight. Starts a new epoch if one is needed. Returns the number
    /// of failed records.
    fn settle(&mut self, producer_id: Option<ProducerId>, metrics: &mut ProducerMetrics) -> usize {
        self.draining = false;
        if !self.broken {
            return 0;
        }
        (self.broken, self.has_written) = (false, false);
        self.identity = match self.identity {
            Some((id, epoch)) if epoch.0 < i16::MAX => Some((id, ProducerEpoch(epoch.0 + 1))),
            // The epochs are used up, after 32,767 refused batches. Start with a new producer id,
            // if there is one. Otherwise keep the last epoch.
            Some((id, epoch)) => producer_id
                .filter(|other| *other != id)
                .map(|other| (other, ProducerEpoch(0)))
                .or(Some((id, epoch))),
            None => None,
        };
        self.next_sequence = 0;
        let mut failed = 0;
        for mut batch in std::mem::take(&mut self.ready) {
            if batch.maybe_written {
                failed += batch.waiters.count();
                let unknown = || Error::server(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER);
                let error = batch.failed.clone().unwrap_or_else(unknown);
                fail(metrics, batch, error);
            } else {
                batch.stamp = None;
                self.ready.push_back(batch);
            }
        }
        failed
    }
}

/// Whether a failed try may have written the batch.
fn maybe_written(error: &Error, acks_all: bool) -> bool {
    let Some(code) = error.code() else {
        return error.outcome() == Outcome::Unknown;
    };
    // With acks=all, the leader appends the records and then waits for the replicas. These errors
    // can occur during that wait, when the records are already in the log.
    let while_waiting = matches!(
        code,
        ErrorCode::NOT_LEADER_OR_FOLLOWER
            | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
            | ErrorCode::UNKNOWN_TOPIC_ID
            | ErrorCode::KAFKA_STORAGE_ERROR
            | ErrorCode::FENCED_LEADER_EPOCH
    );
    error.outcome() == Outcome::Unknown
        || code == ErrorCode::KAFKA_STORAGE_ERROR
        || (acks_all && while_waiting)
}

fn fail(metrics: &mut ProducerMetrics, batch: Batch, error: Error) {
    fail_each(metrics, batch, error, BTreeMap::new());
}

/// `own` has the errors of single records, by their index. The others get `error`.
fn fail_each(metrics: &mut ProducerMetrics, batch: Batch, error: Error, own: BTreeMap<u32, Error>) {
    metrics.failed_records += batch.waiters.count() as u64;
    let outcome = if batch.maybe_written {
        Outcome::Unknown
    } else {
        Outcome::NotDone
    };
    (batch.waiters).finish(Fate::Failed(DeliveryError { outcome, error }, own));
}

/// The same batch with another producer id, epoch and sequence.
fn restamp(batch: Bytes, stamp: Stamp) -> Bytes {
    let mut header = BatchHeader::parse(&batch).expect("a batch that this process built");
    header.producer_id = stamp.id;
    header.producer_epoch = stamp.epoch;
    header.base_sequence = stamp.sequence;
    let mut bytes = BytesMut::from(batch);
    header.write(&mut bytes);
    let crc = compute_crc(&bytes);
    bytes[CRC_AT..CRC_AT + 4].copy_from_slice(&crc.to_be_bytes());
    bytes.freeze()
}

#[cfg(test)]
#[path = "queues_tests.rs"]
mod tests;
