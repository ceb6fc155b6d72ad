//! Connectors that write to another system.

use std::collections::BTreeMap;
use std::ops::Deref;

use env::Env;
use tokio::sync::{mpsc, oneshot};

use crate::{
    Assignment, Connector, ConsumerRecord, Context, Error, Event, Gap, Offset, Position, Record,
    Result, TopicPartition,
};

/// A task that writes the records of a fixed set of partitions to another system.
///
/// When the assignment changes, the worker flushes and closes the task, and opens a new one. After any
/// error the task is dropped. If the error is retriable, a new task is opened after a pause. A new task
/// starts at the committed offsets, so a task never has to repair its own state.
///
/// A sink that only implements `put` and `flush` stores each record at least once. There are two ways to
/// store it exactly once. Both must expect a zombie: an earlier task that still runs.
///
/// * Store [`Delivery::ends`] in the target, in the transaction that stores the records and compares the
///   previous ends. In `open`, pass them to [`Assignment::resume_at`].
/// * Choose [`Commits::BySink`]. Before each write, commit its description as the metadata of the offset. In
///   `open`, find it in [`Assignment::committed`], and repeat that same write.
pub trait Sink<E: Env>: Connector<E> {
    /// Who commits the offsets.
    const COMMITS: Commits = Commits::AfterFlush;

    /// Starts a task for the partitions in `assignment`, of which there is at least one.
    fn open(
        context: SinkContext<E>,
        assignment: &mut Assignment,
    ) -> impl Future<Output = Result<Self>> + Send;

    /// Stores or buffers records. Pass a record that can never be stored to [`SinkContext::reject`].
    fn put(&mut self, delivery: Delivery) -> impl Future<Output = Result<()>> + Send;

    /// Makes all records durable that `put` has got. It is called about once a second, and before `close`.
    fn flush(&mut self, reason: Flush) -> impl Future<Output = Result<()>> + Send;

    /// Decides whether the task goes on behind a gap. It is called behind `open`, or between two calls of `put`.
    /// After an error, the next task gets the same gap, until a user changes the offset.
    fn missed(&mut self, gap: &Gap) -> impl Future<Output = Result<()>> + Send {
        std::future::ready(gap.stop_at_loss())
    }

    /// Ends the task in an orderly way. It is not called after an error or a crash.
    fn close(self) -> impl Future<Output = ()> + Send {
        async {}
    }

    /// Runs before a user's change of offsets, while the connector is stopped. A sink that keeps offsets in
    /// its target changes them there. `None` removes an offset. An error refuses the request.
    fn alter_offsets(
        _context: &Context<E>,
        _offsets: &BTreeMap<TopicPartition, Option<Offset>>,
    ) -> impl Future<Output = Result<()>> + Send {
        async { Ok(()) }
    }
}

/// Who commits the offsets of a sink.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Commits {
    /// The worker commits all that it has delivered, after each `flush`.
    AfterFlush,
    /// The sink calls [`SinkContext::commit`]. Then `flush` only has to write what is due.
    BySink,
}

/// Why `flush` is called.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flush {
    /// Time has passed, with or without new records.
    Periodic,
    /// The task is about to be closed.
    Closing,
}

/// Records for a sink. Those of one partition are in order.
#[derive(Clone, Debug, Default)]
pub struct Delivery {
    /// It is empty if all records were dropped by transforms, or became dead letters.
    pub records: Vec<SinkRecord>,
    /// For each partition that has advanced, the offset behind all that has been delivered or left out.
    pub ends: BTreeMap<TopicPartition, Offset>,
}

/// A record for a sink.
#[derive(Clone, Debug)]
pub struct SinkRecord {
    /// The record after converters and transforms, which can change its topic.
    pub record: Record,
    /// The record as it is in its topic. `original.at` and `original.offset` identify it.
    pub original: ConsumerRecord,
    /// What the record was before the transforms.
    pub event: Event,
}

/// The [`Context`] of a sink's task. Its own methods work during `open`, `put` and `flush`.
#[derive(Clone)]
pub struct SinkContext<E: Env> {
    context: Context<E>,
    requests: mpsc::UnboundedSender<(SinkRequest, oneshot::Sender<Result<()>>)>,
}

/// What a sink asks of its worker.
#[derive(Debug)]
pub enum SinkRequest {
    /// See [`SinkContext::reject`].
    Reject(Box<ConsumerRecord>, Error),
    /// See [`SinkContext::commit`].
    Commit(BTreeMap<TopicPartition, Position>),
}

impl<E: Env> SinkContext<E> {
    /// A context, and the queue of its requests. Each request waits for its response. It is for tests.
    pub fn new(
        context: Context<E>,
    ) -> (
        SinkContext<E>,
        mpsc::UnboundedReceiver<(SinkRequest, oneshot::Sender<Result<()>>)>,
    ) {
        let (requests, queue) = mpsc::unbounded_channel();
        (SinkContext { context, requests }, queue)
    }

    /// Gives up a record that can never be stored. When this succeeds, its dead letter is durable, and the
    /// sink goes on without it. Never reject a record because the target is down or full.
    ///
    /// # Errors
    /// The connector tolerates no bad records, or the brokers fail. Return the error.
    pub async fn reject(&self, record: &SinkRecord, why: impl ToString) -> Result<()> {
        let error = Error::bad_record(why.to_string());
        let original = Box::new(record.original.clone());
        self.ask(SinkRequest::Reject(original, error)).await
    }

    /// Commits offsets, for a sink with [`Commits::BySink`]. It succeeds only while the group has not given
    /// the partitions to another task.
    ///
    /// # Errors
    /// The commit has failed, or its outcome is unknown. Return the error.
    pub async fn commit(
        &self,
        positions: impl IntoIterator<Item = (TopicPartition, Position)>,
    ) -> Result<()> {
        let positions = positions.into_iter().collect();
        self.ask(SinkRequest::Commit(positions)).await
    }

    async fn ask(&self, request: SinkRequest) -> Result<()> {
        let ended = || Error::retriable("the task has ended");
        let (respond, response) = oneshot::channel();
        self.requests
            .send((request, respond))
            .map_err(|_| ended())?;
        response.await.map_err(|_| ended())?
    }
}

impl<E: Env> Deref for SinkContext<E> {
    type Target = Context<E>;

    fn deref(&self) -> &Context<E> {
        &self.context
    }
}
