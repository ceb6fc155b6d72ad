//! The producer writes records.
//!
//! A [`Producer`] adds records to batches, and a background task sends these. Each record has a [`Delivery`] that returns
//! its result. The module `queues` decides which batches can be sent and in which order. The module `sender` sends them.
//!
//! ```no_run
//! use std::time::Duration;
//!
//! use ottla_client::{Client, Env, ProducerRecord};
//!
//! async fn order(client: Client<impl Env>) -> Result<(), Box<dyn std::error::Error>> {
//!     let producer = client.producer()?;
//!     let record = ProducerRecord::new("orders", "two coffees").key("alice");
//!     // The first wait is for room in the buffer, and the second one for the broker.
//!     let delivered = producer.send(record).await?.await?;
//!     println!("partition {}, offset {:?}", delivered.partition, delivered.offset);
//!     Ok(producer.close(Duration::from_secs(10)).await?)
//! }
//! ```

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::{Clock, Env, Spawner};
use futures_util::FutureExt;
use protocol::Str;
use records::{Codec, Header};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use types::{ErrorCode, Mono, TimestampMs};

use crate::any_env::AnyEnv;
use crate::metrics::ProducerMetrics;
use crate::options::{ClientOptions, TimeLimit};
use crate::{Error, Outcome, Result};

mod delivery;
pub mod partitioner;
mod queues;
mod sender;
mod transaction;

pub use delivery::{Delivered, Delivery, DeliveryError};
pub use partitioner::Partitioner;
use sender::Handle;
pub(crate) use transaction::AbortSignal;
use transaction::{Failure, Open, Written};
pub use transaction::{
    Transaction, TransactionError, TransactionOptions, TransactionProtocol, TransactionalProducer,
};

/// Which acknowledgement the producer waits for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Acks {
    /// None. A record counts as delivered when it is written to the socket. It is never sent twice.
    None = 0,
    /// That of the leader.
    Leader = 1,
    /// That of all in-sync replicas.
    #[default]
    All = -1,
}

/// Options of a producer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProducerOptions {
    /// Which acknowledgement to wait for. Default: all.
    pub acks: Acks,
    /// Whether to prevent duplicates and changes of the order. Needs [`Acks::All`]. Default: true.
    pub idempotent: bool,
    /// Chooses the partition of a record with a key. Default: as in Java.
    pub partitioner: Partitioner,
    /// The compression of batches. Default: none.
    pub codec: Codec,
    /// The compression level. `None` for the default of the codec.
    pub compression_level: Option<i32>,
    /// How long a batch waits for more records. Zero sends it as soon as possible. Default: 5 ms.
    pub linger: Duration,
    /// The size at which a batch is full, before compression. Default: 64 KiB.
    pub batch_bytes: usize,
    /// The largest size of all batches in a request. Also the largest size of a record.
    /// Default: 1 MiB.
    pub request_bytes_max: usize,
    /// The largest size of all records that are not delivered yet. Beyond it, [`Producer::send`]
    /// waits, and [`Producer::try_send`] fails. Default: 32 MiB.
    pub buffer_bytes: usize,
    /// The largest number of requests in flight to a broker: 1 to 5. Without idempotence, more than
    /// one can change the order of records. Default: 5.
    pub in_flight_max: usize,
    /// How long it can take from [`Producer::send`] to the result. Default: 2 min.
    pub delivery_timeout: Duration,
    /// Whether only time without progress counts. The delivery timeout then starts again when a batch of
    /// the partition is written, and all timeouts stand still while a broker makes this producer wait for its
    /// quota. Default: false, as in Java.
    pub is_patient: bool,
    /// Whether brokers may create missing topics. Default: true.
    pub allow_auto_create: bool,
}

impl Default for ProducerOptions {
    fn default() -> Self {
        ProducerOptions {
            acks: Acks::All,
            idempotent: true,
            partitioner: Partitioner::Murmur2,
            codec: Codec::None,
            compression_level: None,
            linger: Duration::from_millis(5),
            batch_bytes: 64 * 1024,
            request_bytes_max: 1024 * 1024,
            buffer_bytes: 32 * 1024 * 1024,
            in_flight_max: 5,
            delivery_timeout: Duration::from_secs(120),
            is_patient: false,
            allow_auto_create: true,
        }
    }
}

/// A record to be written.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProducerRecord {
    /// The topic.
    pub topic: Str,
    /// The partition. `None` lets the producer choose, by the key if there is one.
    pub partition: Option<i32>,
    /// The timestamp. `None` for the current time.
    pub timestamp: Option<TimestampMs>,
    /// The key.
    pub key: Option<Bytes>,
    /// The value; `None` is a tombstone on a compacted topic.
    pub value: Option<Bytes>,
    /// The headers.
    pub headers: Vec<Header>,
}

impl ProducerRecord {
    /// A record with a value and without a key.
    #[must_use]
    pub fn new(topic: impl Into<Str>, value: impl Into<Bytes>) -> ProducerRecord {
        ProducerRecord {
            topic: topic.into(),
            value: Some(value.into()),
            ..ProducerRecord::default()
        }
    }

    /// Sets the key.
    #[must_use]
    pub fn key(mut self, key: impl Into<Bytes>) -> ProducerRecord {
        self.key = Some(key.into());
        self
    }

    /// Sets the partition.
    #[must_use]
    pub fn partition(mut self, partition: i32) -> ProducerRecord {
        self.partition = Some(partition);
        self
    }

    /// An upper bound of the size of a batch with only this record.
    fn bytes(&self) -> usize {
        let len = |b: &Option<Bytes>| b.as_ref().map_or(0, Bytes::len);
        let headers = self
            .headers
            .iter()
            .map(|h| h.key.len() + len(&h.value) + 10);
        records::HEADER_SIZE + 40 + len(&self.key) + len(&self.value) + headers.sum::<usize>()
    }
}

/// Why [`Producer::try_send`] has not accepted a record. The record will not be written.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TrySendError {
    /// The buffer has no room at this moment. The caller gets the record back.
    #[error("the producer's buffer is full")]
    Full(Box<ProducerRecord>),
    /// As the errors of [`Producer::send`].
    #[error(transparent)]
    Refused(#[from] Error),
}

/// A record that was accepted by [`Producer::send`].
#[derive(Debug)]
struct Accepted {
    record: ProducerRecord,
    timestamp: TimestampMs,
    /// Its share of the buffer. The last record of a group has that of all.
    room: Option<OwnedSemaphorePermit>,
    at: Mono,
}

#[derive(Debug)]
enum Command {
    Flush(oneshot::Sender<()>),
    Begin(Box<Open>),
    /// Fails the records of the transaction that were not sent, and waits for the others.
    End(oneshot::Sender<Written>),
    /// No more records will come.
    Close,
}

/// Writes records. If it is dropped, accepted records are still delivered in the background.
/// [`Producer::close`] waits for that.
pub struct Producer<E: Env> {
    env: E,
    sender: Handle,
    room: Arc<Semaphore>,
    room_total: usize,
    request_bytes_max: usize,
    task: <E::Spawner as Spawner>::Task,
}

/// The size of the records for which [`Transaction::send_all`] reserves room at once.
const GROUP_BYTES: usize = 64 * 1024;

impl<E: Env> Producer<E> {
    /// Connects with the first record.
    ///
    /// # Errors
    /// [`Error::Invalid`] if options contradict each other.
    pub fn new(env: &E, client: ClientOptions, options: ProducerOptions) -> Result<Producer<E>> {
        let invalid = |text: &str| Err(Error::Invalid(text.to_owned()));
        if options.idempotent && options.acks != Acks::All {
            return invalid("an idempotent producer needs acks=all");
        }
        if !(1..=5).contains(&options.in_flight_max) {
            return invalid("in_flight_max must be 1 to 5");
        }
        if options.batch_bytes == 0 || options.request_bytes_max < records::HEADER_SIZE + 40 {
            return invalid("batch_bytes and request_bytes_max must have room for a record");
        }
        if options.buffer_bytes < options.request_bytes_max {
            return invalid("buffer_bytes must be at least request_bytes_max");
        }
        let room_total = options
            .buffer_bytes
            .min(Semaphore::MAX_PERMITS)
            .min(u32::MAX as usize);
        let request_bytes_max = options.request_bytes_max;
        let (sender, sending) = Handle::new(AnyEnv::of(env), client, options);
        let task = env.spawner().spawn("producer", sending);
        Ok(Producer {
            env: env.clone(),
            sender,
            room: Arc::new(Semaphore::new(room_total)),
            room_total,
            request_bytes_max,
            task,
        })
    }

    /// Accepts a record. Waits if the buffer is full. Records of a partition are written in the
    /// order in which they were accepted. If the call is cancelled, the record is not accepted.
    ///
    /// # Errors
    /// The record is too large, or the task has ended. The record will not be written.
    pub async fn send(&self, record: ProducerRecord) -> Result<Delivery> {
        let room = self.reserve(self.size_of(&record)?).await;
        self.accept(record, room)
    }

    /// As [`Producer::send`], but fails if the buffer is full.
    ///
    /// ```no_run
    /// use ottla_client::{Env, Producer, ProducerRecord, Result, TrySendError};
    ///
    /// /// A web server would rather lose a click than delay a page.
    /// fn note_click(producer: &Producer<impl Env>, page: String) -> Result<()> {
    ///     match producer.try_send(ProducerRecord::new("clicks", page)) {
    ///         Ok(_delivery) => {}
    ///         Err(TrySendError::Full(_record)) => eprintln!("a click is lost"),
    ///         Err(TrySendError::Refused(error)) => return Err(error),
    ///     }
    ///     Ok(())
    /// }
    /// ```
    ///
    /// # Errors
    /// [`TrySendError`].
    pub fn try_send(&self, record: ProducerRecord) -> std::result::Result<Delivery, TrySendError> {
        let permits = self.permits(self.size_of(&record)?);
        match self.room.clone().try_acquire_many_owned(permits) {
            Ok(room) => Ok(self.accept(record, Some(room))?),
            Err(_) => Err(TrySendError::Full(Box::new(record))),
        }
    }

    /// What the producer has done so far, and how full its buffer is.
    #[must_use]
    pub fn metrics(&self) -> ProducerMetrics {
        ProducerMetrics {
            buffered_bytes: self.room_total - self.room.available_permits(),
            ..self.sender.metrics()
        }
    }

    /// Sends records and waits for all their results, which are in the order of the records. If the
    /// call is cancelled, the records that it has accepted are still written.
    ///
    /// # Errors
    /// The error of the first record that failed. Other records may have been written.
    pub async fn send_all(
        &self,
        records: impl IntoIterator<Item = ProducerRecord>,
    ) -> std::result::Result<Vec<Delivered>, DeliveryError> {
        let mut deliveries = Vec::new();
        let mut refused = None;
        for record in records {
            match self.send(record).await {
                Ok(delivery) => deliveries.push(delivery),
                Err(error) => {
                    let outcome = Outcome::NotDone;
                    refused = Some(Err(DeliveryError { outcome, error }));
                    break;
                }
            }
        }
        let mut results = Vec::with_capacity(deliveries.len());
        for delivery in deliveries {
            results.push(delivery.await);
        }
        results.into_iter().chain(refused).collect()
    }

    fn accept(
        &self,
        record: ProducerRecord,
        room: Option<OwnedSemaphorePermit>,
    ) -> Result<Delivery> {
        let clock = self.env.clock();
        self.sender.accept(Accepted {
            timestamp: record.timestamp.unwrap_or_else(|| clock.wall().into()),
            record,
            room,
            at: clock.mono(),
        })
    }

    /// Accepts the records in groups. Returns the delivery of the last one.
    async fn accept_all(&self, records: Vec<ProducerRecord>) -> Result<Option<Delivery>> {
        let mut records = records.into_iter();
        let mut delivery = None;
        while records.len() > 0 {
            let (mut count, mut bytes) = (0, 0);
            for record in records.as_slice() {
                bytes += self.size_of(record)?;
                count += 1;
                if bytes >= GROUP_BYTES {
                    break;
                }
            }
            let mut room = self.reserve(bytes).await;
            let (at, now) = (self.env.clock().mono(), self.env.clock().wall().into());
            let accept = |(number, record): (usize, ProducerRecord)| Accepted {
                timestamp: record.timestamp.unwrap_or(now),
                record,
                room: room.take_if(|_| number == count),
                at,
            };
            let mut group = (1..=count).zip(records.by_ref()).map(accept);
            delivery = self.sender.accept_all(&mut group)?;
        }
        Ok(delivery)
    }

    fn size_of(&self, record: &ProducerRecord) -> Result<usize> {
        let bytes = record.bytes();
        if bytes > self.request_bytes_max {
            return Err(Error::server_with(
                ErrorCode::MESSAGE_TOO_LARGE,
                Some(&format!(
                    "The record takes up to {bytes} bytes. This producer sends at most {}.",
                    self.request_bytes_max
                )),
            ));
        }
        Ok(bytes)
    }

    async fn reserve(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        self.room
            .clone()
            .acquire_many_owned(self.permits(bytes))
            .await
            .ok()
    }

    fn permits(&self, bytes: usize) -> u32 {
        bytes.min(self.room_total) as u32
    }

    /// Sends all accepted records without lingering, and waits for their results. Cancel safe.
    ///
    /// # Errors
    /// [`Error::Timeout`] if this takes longer than `timeout`. The records are still delivered.
    pub async fn flush(&self, timeout: Duration) -> Result<()> {
        let limit = TimeLimit::after(&self.env, timeout);
        limit
            .on("flushing the producer", self.flushed().map(Ok))
            .await
    }

    async fn flushed(&self) {
        let (done, wait) = oneshot::channel();
        if self.sender.command(Command::Flush(done)).is_ok() {
            // The task ends only when all records have a result.
            let _ = wait.await;
        }
    }

    /// Flushes and ends the task. After `timeout` the task is aborted, and pending records fail
    /// with [`Outcome::Unknown`].
    ///
    /// # Errors
    /// [`Error::Timeout`] if there were pending records after `timeout`.
    pub async fn close(self, timeout: Duration) -> Result<()> {
        use env::Task;
        let flushed = self.flush(timeout).await;
        drop(self.sender);
        if flushed.is_err() {
            self.task.abort();
        }
        self.task.ended().await;
        flushed
    }
}

/// The producer's task was aborted, or the runtime is shutting down.
fn producer_ended(sent: bool) -> Error {
    Error::closed("the producer", sent)
}
