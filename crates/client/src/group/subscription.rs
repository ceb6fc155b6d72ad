//! A member of a group as a source of batches, or as a stream of records.

use std::ops::Deref;
use std::time::Duration;

use env::{Either, Env, race};
use futures_util::Stream;

use super::{GroupConsumer, Polled};
use crate::{ConsumerRecord, Error, Result, TopicPartition, Transaction, TransactionError};

/// Automatic commits happen between two polls.
const POLL: Duration = Duration::from_secs(1);

/// Learns about changes of the assignment. The member waits for each call, and returns its error
/// instead of the next records. A call that is cancelled is made again.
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
    /// Waits for records, also while no broker answers: see [`Subscription::trouble`]. Cancel safe.
    ///
    /// # Errors
    /// As [`GroupConsumer::poll`], or an error of the listener.
    pub async fn next(&mut self) -> Result<Batch<'_, E>> {
        let records = self.records().await?;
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

    /// The records one by one. The stream never ends, not after an error either. If it is dropped,
    /// the positions are behind the last record that it has returned.
    pub fn stream(&mut self) -> impl Stream<Item = Result<ConsumerRecord>> + Send + Unpin {
        let rest = Rest {
            subscription: self,
            records: Vec::new().into_iter(),
        };
        Box::pin(futures_util::stream::unfold(rest, |mut rest| async move {
            Some((rest.next().await, rest))
        }))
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

    async fn records(&mut self) -> Result<Vec<ConsumerRecord>> {
        loop {
            self.tell_listener().await?;
            match self.member.poll(POLL).await? {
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
/// later commit includes it.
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
    /// Commits these records and all before them. If it is cancelled, they may still be committed.
    ///
    /// A rebalance that prevents the commit is not an error: the next owner reads the records
    /// again. [`GroupConsumer::commit_positions`] reports it.
    ///
    /// # Errors
    /// The coordinator does not answer, or refuses for another reason.
    pub async fn commit(self) -> Result<()> {
        match self.member.commit_positions().await {
            Err(error) if error.is_rebalance() => {
                tracing::info!(%error, "a rebalance prevented a commit");
                Ok(())
            }
            result => result,
        }
    }

    /// Commits `transaction` together with the offsets of these records. If that fails or is
    /// cancelled, the member [goes back](GroupConsumer::rewind_to_committed), so that each record
    /// is in exactly one committed transaction. The member must not commit automatically.
    ///
    /// # Errors
    /// As [`Transaction::commit`].
    pub async fn commit_in(
        self,
        transaction: Transaction<'_, E>,
    ) -> std::result::Result<(), TransactionError> {
        let offsets = self.member.positions();
        self.member.rewind_to_committed();
        if self.member.options.auto_commit.is_some() {
            let text = "a member whose offsets are committed in transactions needs `manual_commit`";
            return Err(TransactionError::Aborted(Error::Invalid(text.to_owned())));
        }
        // After an error the commit aborts, and finds out whether the producer is fenced.
        let _ = transaction
            .send_offsets(&offsets, &self.member.metadata())
            .await;
        transaction.commit().await?;
        self.member.is_rewinding = false;
        Ok(())
    }

    /// Goes back, so that these records are returned again, and no commit skips them.
    pub fn retry(self) {
        self.member.rewind(&self.records);
    }

    /// Takes the records.
    #[must_use]
    pub fn into_records(self) -> Vec<ConsumerRecord> {
        self.records
    }
}

/// The records of a poll that a stream has not returned yet.
struct Rest<'a, E: Env, L> {
    subscription: &'a mut Subscription<E, L>,
    records: std::vec::IntoIter<ConsumerRecord>,
}

impl<E: Env, L: RebalanceListener<E>> Rest<'_, E, L> {
    async fn next(&mut self) -> Result<ConsumerRecord> {
        loop {
            if let Some(record) = self.records.next() {
                return Ok(record);
            }
            self.records = self.subscription.records().await?.into_iter();
        }
    }
}

impl<E: Env, L> Drop for Rest<'_, E, L> {
    fn drop(&mut self) {
        self.subscription.member.rewind(self.records.as_slice());
    }
}
