//! Transactions: records and offsets that become visible together, or not at all.
//!
//! A [`Transaction`] passes records to the task of an ordinary producer. Everything else goes to a
//! second task (`driver`), which sends one request at a time to the coordinators (`requests`). So
//! a call that is cancelled leaves nothing half done, and a guard can abort when it is dropped.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use env::{Env, Spawner};
use futures_util::future::BoxFuture;
use protocol::Str;
use tokio::sync::{mpsc, oneshot};
use types::{ProducerEpoch, ProducerId};

use super::{Delivery, Handle, Producer, ProducerOptions, ProducerRecord, producer_ended};
use crate::any_env::AnyEnv;
use crate::metrics::ProducerMetrics;
use crate::options::TimeLimit;
use crate::{ClientOptions, CommittedOffset, Error, GroupConsumer, GroupMetadata, TopicPartition};

mod aborts;
mod driver;
mod open;
mod requests;

pub(crate) use aborts::AbortSignal;
use aborts::Aborts;
use driver::{Driver, Order};
pub(super) use open::{Open, Written};
use requests::{Coordinators, Identity};

/// Options of a transactional producer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionOptions {
    /// Names the producer across restarts. A new producer with this id fences the old one.
    pub transactional_id: Str,
    /// After this time, the coordinator aborts an open transaction. Default: 60 s.
    pub timeout: Duration,
    /// Default: [`TransactionProtocol::Newest`].
    pub protocol: TransactionProtocol,
}

impl TransactionOptions {
    /// The defaults.
    #[must_use]
    pub fn new(transactional_id: impl Into<Str>) -> TransactionOptions {
        TransactionOptions {
            transactional_id: transactional_id.into(),
            timeout: Duration::from_secs(60),
            protocol: TransactionProtocol::Newest,
        }
    }
}

/// Which version of the transaction protocol a producer uses (KIP-890).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TransactionProtocol {
    /// Version 2 if the cluster's `transaction.version` allows it. Then each transaction has its
    /// own producer epoch, and brokers add partitions to it.
    #[default]
    Newest,
    /// The protocol of Kafka before 4.0, in which the producer adds partitions.
    V1,
}

/// What became of a transaction that failed, and why.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransactionError {
    /// The transaction will never commit. Do its work again in a new one.
    #[error("the transaction was aborted: {0}")]
    Aborted(Error),
    /// The transaction will never commit, and the producer cannot be used any more. Another
    /// producer has its transactional id, or the id has expired. Apache Kafka also fences a
    /// producer whose transaction of version 1 has timed out.
    #[error("the producer was fenced: {0}")]
    Fenced(Error),
    /// All of the transaction commits or none of it, but the producer does not know which. Only
    /// [`Transaction::commit`] returns this. Offsets that were sent with it tell the outcome: see
    /// [`crate::GroupConsumer::rewind_to_committed`].
    #[error("the transaction may have been committed: {0}")]
    Unknown(Error),
    /// The transaction before could not be ended. Only [`TransactionalProducer::begin`] returns
    /// this, and it can be called again.
    #[error("the transaction could not begin: {0}")]
    NotBegun(Error),
}

impl TransactionError {
    /// The error that led to this.
    #[must_use]
    pub fn cause(&self) -> &Error {
        let (Self::Aborted(cause)
        | Self::Fenced(cause)
        | Self::Unknown(cause)
        | Self::NotBegun(cause)) = self;
        cause
    }
}

/// Gets the identity of the producer, and starts the task that runs its transactions.
fn start(
    env: AnyEnv,
    client: ClientOptions,
    options: TransactionOptions,
    sender: Handle,
) -> BoxFuture<'static, Result<mpsc::UnboundedSender<Order>, Error>> {
    Box::pin(async move {
        let mut coordinators = Coordinators::new(&env, client, options);
        let identity = coordinators.init(None).await?;
        let (orders, inbox) = mpsc::unbounded_channel();
        let driver = Driver::new(coordinators, identity, sender);
        env.spawner().spawn("transactions", driver.run(inbox));
        Ok(orders)
    })
}

/// The first error of a transaction. A transaction that has one sends nothing more.
pub(super) type Failure = Arc<OnceLock<Error>>;

/// Writes records in transactions, one transaction at a time.
pub struct TransactionalProducer<E: Env> {
    producer: Producer<E>,
    orders: mpsc::UnboundedSender<Order>,
    aborts: Aborts,
}

impl<E: Env> TransactionalProducer<E> {
    /// Fences older producers with the same transactional id, and ends their open transaction.
    ///
    /// # Errors
    /// The options are invalid, or the coordinator does not answer or refuses.
    pub async fn init(
        env: &E,
        client: ClientOptions,
        producer: ProducerOptions,
        options: TransactionOptions,
    ) -> Result<TransactionalProducer<E>, Error> {
        let invalid = |text: &str| Err(Error::Invalid(text.to_owned()));
        if options.transactional_id.is_empty() {
            return invalid("a transactional id cannot be empty");
        }
        if !producer.idempotent {
            return invalid("transactions need an idempotent producer");
        }
        let producer = Producer::new(env, client.clone(), producer)?;
        let orders = start(AnyEnv::of(env), client, options, producer.sender.clone()).await?;
        Ok(TransactionalProducer {
            producer,
            orders,
            aborts: Aborts::default(),
        })
    }

    /// Says that this producer processes the records of `member`. After each transaction that is aborted or dropped,
    /// or whose commit fails, the member's next poll [goes back](GroupConsumer::rewind_to_committed).
    ///
    /// [`Batch::commit_in`](crate::Batch::commit_in) and [`Transaction::send_offsets`] attach their member too. This
    /// call also covers a transaction that aborts before the first of those.
    ///
    /// ```no_run
    /// use ottla_client::{Client, Env, ProducerRecord};
    /// # fn price(order: &[u8]) -> Option<Vec<u8>> { None }
    ///
    /// async fn bill(client: Client<impl Env>) -> Result<(), Box<dyn std::error::Error>> {
    ///     let mut orders = client.group("billing").manual_commit().subscribe(["orders"])?;
    ///     let mut out = client.transactional_producer("billing-1").await?;
    ///     out.attach(orders.member());
    ///     'batches: loop {
    ///         let batch = orders.next().await?;
    ///         let transaction = out.begin().await?;
    ///         for order in batch.iter().filter_map(|order| order.value.as_deref()) {
    ///             let Some(bill) = price(order) else {
    ///                 transaction.abort().await?;
    ///                 continue 'batches; // These orders come again.
    ///             };
    ///             transaction.send(ProducerRecord::new("bills", bill)).await?;
    ///         }
    ///         batch.commit_in(transaction).await?;
    ///     }
    /// }
    /// ```
    pub fn attach(&self, member: &GroupConsumer<E>) {
        self.attach_group(&member.metadata());
    }

    fn attach_group(&self, group: &GroupMetadata) {
        if let Some(signal) = &group.aborts {
            self.aborts.attach(signal);
        }
    }

    /// Begins a transaction. First ends the one before, if it was dropped or its outcome is
    /// unknown. Cancel safe.
    ///
    /// # Errors
    /// [`TransactionError::Fenced`] or [`TransactionError::NotBegun`].
    pub async fn begin(&mut self) -> Result<Transaction<'_, E>, TransactionError> {
        let begun = self.order(|done| Order::Begin(self.orders.downgrade(), done));
        let (identity, failure) = begun.await.map_err(TransactionError::NotBegun)??;
        Ok(Transaction {
            owner: self,
            identity,
            failure,
            is_ended: false,
            is_committed: false,
        })
    }

    /// As [`Producer::metrics`]. The records of aborted transactions count, too.
    #[must_use]
    pub fn metrics(&self) -> ProducerMetrics {
        self.producer.metrics()
    }

    /// Waits until the last transaction has ended. Without this, a process that exits may leave a
    /// dropped transaction open until its timeout.
    ///
    /// # Errors
    /// The coordinator did not confirm the end.
    pub async fn close(self) -> Result<(), Error> {
        self.order(Order::Abort).await?
    }

    /// As [`TransactionalProducer::close`], but stops waiting after `timeout`.
    ///
    /// # Errors
    /// As [`TransactionalProducer::close`], or [`Error::Timeout`].
    pub async fn close_within(self, timeout: Duration) -> Result<(), Error> {
        let limit = TimeLimit::after(&self.producer.env, timeout);
        limit.on("closing the producer", self.close()).await
    }

    async fn order<T>(&self, order: impl FnOnce(oneshot::Sender<T>) -> Order) -> Result<T, Error> {
        let (done, result) = oneshot::channel();
        self.orders.send(order(done)).map_err(|_| task_ended())?;
        result.await.map_err(|_| task_ended())
    }
}

/// An open transaction. It aborts in the background if it is dropped.
#[must_use = "a transaction aborts when it is dropped"]
pub struct Transaction<'a, E: Env> {
    owner: &'a mut TransactionalProducer<E>,
    identity: Identity,
    failure: Failure,
    is_ended: bool,
    is_committed: bool,
}

impl<E: Env> Transaction<'_, E> {
    /// The producer id and epoch of the records.
    #[must_use]
    pub fn producer(&self) -> (ProducerId, ProducerEpoch) {
        (self.identity.id, self.identity.epoch)
    }

    /// Accepts a record. There is no need to wait for the delivery: if it fails, the commit fails.
    /// If the call is cancelled, the record is not accepted.
    ///
    /// # Errors
    /// [`TransactionError::Aborted`] if the record is too large, or something else in the
    /// transaction has failed.
    pub async fn send(&self, record: ProducerRecord) -> Result<Delivery, TransactionError> {
        if let Some(error) = self.failure.get() {
            return Err(TransactionError::Aborted(error.clone()));
        }
        let accepted = self.owner.producer.send(record);
        accepted.await.map_err(|error| self.fail(error))
    }

    /// Accepts many records, with less work for each than [`Transaction::send`]. Returns the
    /// delivery of the last one. If the call is cancelled, the first records may be accepted.
    ///
    /// # Errors
    /// As [`Transaction::send`].
    pub async fn send_all(
        &self,
        records: Vec<ProducerRecord>,
    ) -> Result<Option<Delivery>, TransactionError> {
        if let Some(error) = self.failure.get() {
            return Err(TransactionError::Aborted(error.clone()));
        }
        let accepted = self.owner.producer.accept_all(records);
        accepted.await.map_err(|error| self.fail(error))
    }

    /// Commits offsets of a group as a part of the transaction. Take `group` from the consumer
    /// before it polls again: the coordinator then refuses a member that has lost its partitions.
    /// If the call is cancelled, the offsets are still sent. It [attaches](TransactionalProducer::attach) the member.
    ///
    /// # Errors
    /// [`TransactionError::Aborted`].
    pub async fn send_offsets(
        &self,
        offsets: &BTreeMap<TopicPartition, CommittedOffset>,
        group: &GroupMetadata,
    ) -> Result<(), TransactionError> {
        self.owner.attach_group(group);
        let order = |done| Order::SendOffsets(offsets.clone(), group.clone(), done);
        let sent = self.owner.order(order).await;
        sent.flatten().map_err(|error| self.fail(error))
    }

    /// Sends all accepted records without lingering, and waits for their results. Cancel safe.
    pub async fn flush(&self) {
        self.owner.producer.flushed().await;
    }

    /// Waits for all records and commits. If the call is cancelled, the outcome is unknown, but the
    /// producer can still be used.
    ///
    /// # Errors
    /// [`TransactionError`] tells what became of the transaction.
    pub async fn commit(mut self) -> Result<(), TransactionError> {
        self.flush().await;
        self.is_ended = true;
        let committed = self.owner.order(Order::Commit).await;
        self.is_committed = matches!(committed, Ok(Ok(())));
        committed.map_err(TransactionError::Unknown)?
    }

    /// Aborts, and waits for the coordinator. Cancel safe.
    ///
    /// # Errors
    /// The coordinator did not confirm it. The transaction still never commits.
    pub async fn abort(mut self) -> Result<(), Error> {
        self.is_ended = true;
        self.owner.order(Order::Abort).await?
    }

    pub(crate) fn owner(&self) -> &TransactionalProducer<E> {
        self.owner
    }

    fn fail(&self, error: Error) -> TransactionError {
        TransactionError::Aborted(self.failure.get_or_init(|| error).clone())
    }
}

impl<E: Env> Drop for Transaction<'_, E> {
    fn drop(&mut self) {
        if !self.is_committed {
            self.owner.aborts.raise();
        }
        if !self.is_ended {
            // If the task has ended, the coordinator aborts after the timeout.
            let _ = self.owner.orders.send(Order::Abort(oneshot::channel().0));
        }
    }
}

/// The runtime is shutting down.
fn task_ended() -> Error {
    producer_ended(true)
}
