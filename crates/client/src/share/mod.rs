//! A consumer for share groups (KIP-932), in which many workers read the same partitions.
//!
//! The broker locks each record for one worker, which accepts, releases or rejects it. A record
//! is processed at least once: if its lock ends before the commit, the broker delivers it again.
//!
//! ```
//! use ottla_client::share::{Acknowledgement, ShareConsumer, ShareOptions};
//! use ottla_client::{ClientOptions, Env, Result};
//!
//! async fn work(env: &impl Env, client: ClientOptions) -> Result<()> {
//!     let mut worker = ShareConsumer::new(env, client, ShareOptions::new("mailers"), ["mails"])?;
//!     loop {
//!         for task in worker.poll(10).await? {
//!             let outcome = match task.record.value {
//!                 Some(_) => Acknowledgement::Accept,
//!                 None => Acknowledgement::Reject,
//!             };
//!             worker.acknowledge(&task, outcome)?;
//!         }
//!         worker.commit().await?;
//!     }
//! }
//! ```
//!
//! The consumer asks one broker at a time and fetches nothing ahead, so it locks only the records
//! that a poll returns. It does not renew locks. The group's settings on the broker decide where a
//! new group starts, and whether it reads aborted transactions.

mod fetcher;
mod membership;
mod session;

use std::future::poll_fn;
use std::time::Duration;

use env::{Clock, Env, Mutex, race};
use futures_util::future::BoxFuture;
use protocol::Str;

use self::fetcher::Fetcher;
use self::membership::Membership;
use crate::cluster::Cluster;
use crate::options::TimeLimit;
use crate::{ClientOptions, ConsumerRecord, Error, Result};

/// Options of a share consumer.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShareOptions {
    /// The id of the group.
    pub group_id: Str,
    /// How long a poll waits for records. Several leaders share this time. Default: 500 ms.
    pub fetch_wait: Duration,
    /// The largest size of a response. A single batch can exceed it. Default: 50 MiB.
    pub fetch_bytes_max: i32,
    /// The largest size of a batch after decompression. Default: 128 MiB.
    pub decompressed_bytes_max: usize,
}

impl ShareOptions {
    /// The defaults.
    #[must_use]
    pub fn new(group_id: impl Into<Str>) -> ShareOptions {
        ShareOptions {
            group_id: group_id.into(),
            fetch_wait: Duration::from_millis(500),
            fetch_bytes_max: 50 * 1024 * 1024,
            decompressed_bytes_max: 128 * 1024 * 1024,
        }
    }
}

/// A record that the broker has locked for this consumer.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShareRecord {
    /// The record.
    pub record: ConsumerRecord,
    /// How often the group has got the record: 1 for the first delivery.
    pub delivery_count: i16,
}

/// The outcome of the work on a record. The numbers are those of Kafka's protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acknowledgement {
    /// The record is finished.
    Accept = 1,
    /// The broker delivers the record again, unless it has reached the group's delivery limit.
    Release = 2,
    /// The broker gives the record up, and writes a dead letter if the group has a topic for them.
    Reject = 3,
}

/// A member of a share group.
pub struct ShareConsumer<E: Env> {
    cluster: Cluster<E>,
    fetch_wait: Duration,
    membership: Membership,
    /// Empty while a commit or a fetch has it. These are kept, so that the next call continues a cancelled one.
    fetcher: Option<Box<Fetcher<E>>>,
    commit: Option<Running<E, ()>>,
    fetch: Option<Running<E, Vec<ShareRecord>>>,
    trouble: Option<Error>,
}

/// The mutex only makes the consumer `Sync`.
type Running<E, T> = Mutex<BoxFuture<'static, (Box<Fetcher<E>>, Result<T>)>>;

impl<E: Env> ShareConsumer<E> {
    /// Joins the group in a background task.
    ///
    /// # Errors
    /// The group id is empty, or there is no topic.
    pub fn new(
        env: &E,
        client: ClientOptions,
        options: ShareOptions,
        topics: impl IntoIterator<Item = impl Into<Str>>,
    ) -> Result<ShareConsumer<E>> {
        let topics: Vec<Str> = topics.into_iter().map(Into::into).collect();
        if options.group_id.is_empty() || topics.is_empty() {
            let text = "a share consumer needs a group id and at least one topic";
            return Err(Error::Invalid(text.to_owned()));
        }
        let (cluster, fetch_wait) = (Cluster::new(env, client.clone()), options.fetch_wait);
        let membership = Membership::join(cluster.fork(), options.group_id.clone(), topics.clone());
        let member_id = membership.member_id().clone();
        let fetcher = Fetcher::new(Cluster::new(env, client), options, topics, member_id);
        Ok(ShareConsumer {
            cluster,
            fetch_wait,
            membership,
            fetcher: Some(Box::new(fetcher)),
            commit: None,
            fetch: None,
            trouble: None,
        })
    }

    /// Commits, and then fetches up to `records_max` records. Brokers before Kafka 4.2 can return
    /// more, because they do not cut a batch.
    ///
    /// An empty result does not mean that the queue is empty. The next poll asks the next leader,
    /// or tries again after a temporary error. If a poll is cancelled, the next one continues it, with the earlier
    /// `records_max`. Its records stay locked meanwhile.
    ///
    /// # Errors
    /// The commit failed, the consumer cannot join the group, or it cannot read a topic.
    pub async fn poll(&mut self, records_max: usize) -> Result<Vec<ShareRecord>> {
        self.commit().await?;
        let assigned = self.membership.assignment()?;
        if let Some(mut fetcher) = self.fetcher.take_if(|_| !assigned.is_empty()) {
            self.fetch = Some(Mutex::new(Box::pin(async move {
                let records = fetcher.poll(&assigned, records_max).await;
                (fetcher, records)
            })));
        }
        let Some(fetch) = &self.fetch else {
            let until = self.cluster.now().after(self.fetch_wait);
            let waited = self.cluster.env().clock().sleep_until(until);
            race(self.membership.changed(), waited).await;
            return Ok(Vec::new());
        };
        let (fetcher, records) = poll_fn(|cx| fetch.lock().as_mut().poll(cx)).await;
        self.trouble = fetcher.trouble.clone();
        (self.fetcher, self.fetch) = (Some(fetcher), None);
        records
    }

    /// Notes the outcome of a record of the last poll. The next commit sends it.
    ///
    /// # Errors
    /// The record is not of the last poll, or was committed.
    pub fn acknowledge(&mut self, record: &ShareRecord, outcome: Acknowledgement) -> Result<()> {
        let ConsumerRecord { at, offset, .. } = &record.record;
        match (self.fetcher.as_mut()).is_some_and(|it| it.acknowledge(&record.record, outcome)) {
            true => Ok(()),
            false => Err(Error::Invalid(format!(
                "the consumer does not hold offset {offset} of {at}"
            ))),
        }
    }

    /// Sends the acknowledgements, and waits until the broker has stored them. Releases the records
    /// that were not acknowledged. If it is cancelled, the next commit or poll continues it.
    ///
    /// # Errors
    /// A lock has ended, the leader has changed, or it does not answer. The broker can then deliver
    /// the records again. The consumer can still be used.
    pub async fn commit(&mut self) -> Result<()> {
        if let Some(mut fetcher) = self.fetcher.take() {
            self.commit = Some(Mutex::new(Box::pin(async move {
                let committed = fetcher.commit().await;
                (fetcher, committed)
            })));
        }
        // A fetch starts after a commit, so there is nothing to send while one runs.
        let Some(commit) = &self.commit else {
            return Ok(());
        };
        let (fetcher, committed) = poll_fn(|cx| commit.lock().as_mut().poll(cx)).await;
        (self.fetcher, self.commit) = (Some(fetcher), None);
        committed
    }

    /// The temporary error of the last poll, if it had one.
    #[must_use]
    pub fn trouble(&self) -> Option<&Error> {
        self.trouble.as_ref()
    }

    /// Commits, and leaves the group. If the consumer is only dropped, the broker releases its
    /// records at once, and removes the member after the session timeout.
    ///
    /// # Errors
    /// The commit failed, or the coordinator does not answer.
    pub async fn close(mut self) -> Result<()> {
        let committed = self.commit().await;
        (self.fetcher, self.fetch) = (None, None);
        committed.and(self.membership.leave(&mut self.cluster).await)
    }

    /// As [`ShareConsumer::close`], but gives up after `timeout`.
    ///
    /// # Errors
    /// As [`ShareConsumer::close`], or [`Error::Timeout`].
    pub async fn close_within(self, timeout: Duration) -> Result<()> {
        let limit = TimeLimit::after(self.cluster.env(), timeout);
        limit.on("closing the consumer", self.close()).await
    }
}
