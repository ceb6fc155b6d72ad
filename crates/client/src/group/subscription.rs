//! A member of a group as a source of batches, or as a stream of records.

use std::ops::Deref;
use std::time::Duration;

use env::{Either, Env, race};
use futures_util::Stream;

use super::commits::forgive_rebalance;
use super::{GroupConsumer, Polled, Progress};
use crate::metrics::GroupMetrics;
use crate::options::TimeLimit;
use crate::{
    ConsumerRecord, Error, ErrorCode, Result, TopicPartition, Transaction, TransactionError,
};

/// Automatic commits happen between two polls.
const POLL: Duration = Duration::from_secs(1);

/// Learns about changes of the assignment. The member waits for each call, and returns its error
/// instead of the next records. A call that is cancelled is made again, and a commit in it continues where it was.
/// [`Subscription::stream`] keeps a call alive while only its `next` is cancelled, which suits a slow listener.
#[allow(unused_variables, reason = "the names are documentation")]
pub trait RebalanceListener<E: Env>: Send {
    /// The member has got these partitions, and has returned none of their records yet. The list is
    /// empty if it has joined without partitions.
    fn assigned(
        &mut self,
        member: &mut GroupConsumer<E>,
        partitions: &[TopicPartition],
    ) -> impl Future<Output = Result<()>> + Send {
        async { Ok(()) }
    }

    /// The member gives up these partitions after this call. It can still commit their offsets.
    fn revoked(
        &mut self,
        member: &mut GroupConsumer<E>,
        partitions: &[TopicPartition],
    ) -> impl Future<Output = Result<()>> + Send {
        async { Ok(()) }
    }

    /// Other members may already have these partitions.
    fn lost(&mut self, partitions: &[TopicPartition]) -> impl Future<Output = Result<()>> + Send {
        async { Ok(()) }
    }
}

impl<E: Env> RebalanceListener<E> for () {}

/// Polls a [`GroupConsumer`] until it has records, and passes changes of its assignment to a
/// listener. [`crate::Client::group`] makes one.
pub struct Subscription<E: Env, L = ()> {
    member: GroupConsumer<E>,
    listener: L,
    /// The change that the listener has not finished yet.
    change: Option<Polled>,
}

impl<E: Env> Subscription<E> {
    /// Has no listener.
    #[must_use]
    pub fn new(member: GroupConsumer<E>) -> Subscription<E> {
        Subscription {
            member,
            listener: (),
            change: None,
        }
    }

    /// Sets the listener.
    #[must_use]
    pub fn on_rebalance<L: RebalanceListener<E>>(self, listener: L) -> Subscription<E, L> {
        Subscription {
            member: self.member,
            listener,
            change: self.change,
        }
    }
}

impl<E: Env, L: RebalanceListener<E>> Subscription<E, L> {
    /// Waits for records, also while no broker answers: see [`Subscription::trouble`].
    ///
    /// Cancel safe: joins, fetches and commits go on, so it can be a branch of a busy `select!` loop.
    ///
    /// ```no_run
    /// use ottla_client::{Client, Env, Result};
    /// use tokio::sync::mpsc::Receiver;
    ///
    /// async fn count(client: Client<impl Env>, mut questions: Receiver<()>) -> Result<()> {
    ///     let mut orders = client.group("counter").from_earliest().subscribe(["orders"])?;
    ///     let mut count = 0;
    ///     loop {
    ///         tokio::select! {
    ///             batch = orders.next() => count += batch?.len(),
    ///             question = questions.recv() => match question {
    ///                 Some(()) => println!("{count} orders so far"),
    ///                 None => break,
    ///             },
    ///         }
    ///     }
    ///     orders.close().await
    /// }
    /// ```
    ///
    /// # Errors
    /// As [`GroupConsumer::poll`], or an error of the listener.
    pub async fn next(&mut self) -> Result<Batch<'_, E>> {
        let records_max = self.member.consumer.options().poll_records_max;
        let records = self.records(records_max).await?;
        Ok(Batch {
            member: &mut self.member,
            records,
        })
    }

    /// The same, but returns `None` when `stop` is ready. Cancel safe.
    ///
    /// `stop` is dropped when records arrive. If it must not miss an event between two calls, as
    /// `tokio::signal::ctrl_c` can, pin it once and pass `&mut stop`.
    ///
    /// # Errors
    /// As [`Subscription::next`].
    pub async fn next_until(&mut self, stop: impl Future) -> Result<Option<Batch<'_, E>>> {
        match race(stop, self.next()).await {
            Either::First(_) => Ok(None),
            Either::Second(batch) => batch.map(Some),
        }
    }

    /// The records one by one. The stream never ends, not after an error either. The positions are always behind the
    /// last record that it has returned, and nothing that was fetched is lost when it is dropped.
    ///
    /// The stream borrows the subscription. To commit meanwhile, call [`Subscription::track_progress`] first:
    ///
    /// ```no_run
    /// use futures_util::TryStreamExt;
    /// use ottla_client::{Client, Env, Result};
    ///
    /// async fn print_orders(client: Client<impl Env>) -> Result<()> {
    ///     let mut orders = client.group("printer").manual_commit().subscribe(["orders"])?;
    ///     let progress = orders.track_progress();
    ///     let mut records = orders.stream();
    ///     while let Some(order) = records.try_next().await? {
    ///         println!("{:?}", order.value);
    ///         progress.finish(&order);
    ///         progress.commit().await?;
    ///     }
    ///     Ok(())
    /// }
    /// ```
    pub fn stream(&mut self) -> impl Stream<Item = Result<ConsumerRecord>> + Send + Unpin {
        Box::pin(futures_util::stream::unfold(self, |it| async move {
            let record = match it.member.next_buffered().transpose() {
                Some(buffered) => buffered,
                // In a box, so that the future for a buffered record is small.
                None => Box::pin(it.records(1)).await.map(|mut one| one.remove(0)),
            };
            Some((record, it))
        }))
    }

    /// From this call on, a returned record is unfinished until [`Progress::finish`] gets it, or its [`Batch`] commits.
    pub fn track_progress(&mut self) -> Progress {
        self.member.track_progress()
    }

    /// What the member has done so far, and how far it is behind.
    #[must_use]
    pub fn metrics(&self) -> GroupMetrics {
        self.member.metrics()
    }

    /// Why no records arrive: see [`GroupConsumer::trouble`].
    #[must_use]
    pub fn trouble(&self) -> Option<Error> {
        self.member.trouble()
    }

    /// The member, for commits, positions, pauses and seeks. Do not poll it.
    pub fn member(&mut self) -> &mut GroupConsumer<E> {
        &mut self.member
    }

    /// The listener.
    pub fn listener(&mut self) -> &mut L {
        &mut self.listener
    }

    /// Revokes all partitions and leaves the group.
    ///
    /// # Errors
    /// As [`GroupConsumer::close`], or an error of the listener.
    pub async fn close(mut self) -> Result<()> {
        self.member.step = None;
        let mut told = self.tell_listener().await;
        self.member.give_up_revoked();
        while let Some(change) = self.member.events.pop_front() {
            // Partitions that wait to be revoked are still assigned, and are revoked below.
            self.change = Some(change).filter(|change| !matches!(change, Polled::Revoked(_)));
            told = told.and(self.tell_listener().await);
        }
        let owned: Vec<TopicPartition> = self.member.consumer.assignment().cloned().collect();
        if !owned.is_empty() {
            told = told.and(self.listener.revoked(&mut self.member, &owned).await);
        }
        told.and(self.member.close().await)
    }

    /// As [`Subscription::close`], but gives up after `timeout`.
    ///
    /// # Errors
    /// As [`Subscription::close`], or [`Error::Timeout`].
    pub async fn close_within(self, timeout: Duration) -> Result<()> {
        let limit = TimeLimit::after(&self.member.env, timeout);
        limit.on("closing the consumer", self.close()).await
    }

    async fn records(&mut self, records_max: usize) -> Result<Vec<ConsumerRecord>> {
        loop {
            self.tell_listener().await?;
            match self.member.poll_up_to(records_max, POLL).await? {
                Polled::Records(records) if records.is_empty() => {}
                Polled::Records(records) => return Ok(records),
                change => self.change = Some(change),
            }
        }
    }

    async fn tell_listener(&mut self) -> Result<()> {
        let (listener, member) = (&mut self.listener, &mut self.member);
        let result = match &self.change {
            Some(Polled::Assigned(partitions)) => listener.assigned(member, partitions).await,
            Some(Polled::Revoked(partitions)) => listener.revoked(member, partitions).await,
            Some(Polled::Lost(partitions)) => listener.lost(partitions).await,
            Some(Polled::Records(_)) | None => Ok(()),
        };
        self.change = None;
        result
    }
}

/// The records of one poll; never empty. A batch that is only dropped counts as processed, so a
/// later commit includes it. There are two exceptions: the member [tracks progress](Subscription::track_progress), or a
/// transaction [has aborted](crate::TransactionalProducer::attach).
pub struct Batch<'a, E: Env> {
    member: &'a mut GroupConsumer<E>,
    records: Vec<ConsumerRecord>,
}

impl<E: Env> Deref for Batch<'_, E> {
    type Target = [ConsumerRecord];

    fn deref(&self) -> &[ConsumerRecord] {
        &self.records
    }
}

impl<E: Env> Batch<'_, E> {
    /// Commits these records and all before them. If it is cancelled, the commit goes on.
    ///
    /// A rebalance that prevents the commit is not an error: the next owner reads the records
    /// again. [`GroupConsumer::commit_positions`] reports it.
    ///
    /// # Errors
    /// The coordinator does not answer, or refuses for another reason.
    pub async fn commit(self) -> Result<()> {
        self.finish();
        self.member.open_batches = 0;
        forgive_rebalance(self.member.commit_positions().await)
    }

    /// Commits `transaction` together with the offsets of these records. If that fails or is
    /// cancelled, the member [goes back](GroupConsumer::rewind_to_committed), so that each record
    /// is in exactly one committed transaction. The member must not commit automatically.
    ///
    /// It also fails if an earlier batch was dropped without a commit and a transaction has aborted since, because
    /// these offsets would skip that batch.
    ///
    /// # Errors
    /// As [`Transaction::commit`].
    pub async fn commit_in(
        self,
        transaction: Transaction<'_, E>,
    ) -> std::result::Result<(), TransactionError> {
        self.finish();
        let offsets = self.member.positions();
        self.member.rewind_to_committed();
        if self.member.options.auto_commit.is_some() {
            let text = "a member whose offsets are committed in transactions needs `manual_commit`";
            return Err(TransactionError::Aborted(Error::Invalid(text.to_owned())));
        }
        transaction.owner().attach(self.member);
        if self.member.aborts.take() && self.member.open_batches > 1 {
            let text = "The records before this batch were in a transaction that was aborted.";
            let error = Error::server_with(ErrorCode::TRANSACTION_ABORTABLE, Some(text));
            return Err(TransactionError::Aborted(error));
        }
        // After an error the commit aborts, and finds out whether the producer is fenced.
        let _ = transaction
            .send_offsets(&offsets, &self.member.metadata())
            .await;
        transaction.commit().await?;
        (self.member.is_rewinding, self.member.open_batches) = (false, 0);
        Ok(())
    }

    /// Goes back, so that these records are returned again, and no commit skips them.
    pub fn retry(self) {
        self.member.rewind(&self.records);
        self.member.open_batches = self.member.open_batches.saturating_sub(1);
    }

    /// Takes the records.
    #[must_use]
    pub fn into_records(self) -> Vec<ConsumerRecord> {
        self.records
    }

    fn finish(&self) {
        if let Some(tracked) = &self.member.progress {
            self.records.iter().for_each(|it| tracked.0.finish(it));
        }
    }
}
