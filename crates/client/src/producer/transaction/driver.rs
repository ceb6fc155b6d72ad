//! The task that begins and ends transactions.
//!
//! ```text
//! Ready --begin--> Open --commit or abort--> Ending --answered--> Ready
//!                                              +--> Stale --new epoch--> Ready
//! ```
//!
//! A commit that was certainly refused goes from Stale back to Ending, as an abort.
//!
//! Invariants:
//! * The result of a transaction is chosen once. A commit that may have arrived is never followed
//!   by an abort.
//! * No request of one transaction can take effect in the next. Version 2 gives each transaction an
//!   epoch. With version 1, the producer takes a new epoch after a request without a response: a
//!   late EndTxn would otherwise commit a part of the next transaction (KAFKA-17754).

use std::collections::BTreeMap;

use tokio::sync::{mpsc, oneshot};
use types::{ErrorCode, sometimes};

use super::requests::{Coordinators, Identity};
use super::{Failure, Open, TransactionError, task_ended};
use crate::producer::{Command, Handle};
use crate::{CommittedOffset, Error, GroupMetadata, TopicPartition};

type Done<T, E> = oneshot::Sender<Result<T, E>>;

pub(super) enum Order {
    Begin(
        mpsc::WeakUnboundedSender<Order>,
        Done<(Identity, Failure), TransactionError>,
    ),
    /// An error is stored in the failure.
    AddPartitions(Vec<TopicPartition>, Failure, oneshot::Sender<()>),
    SendOffsets(
        BTreeMap<TopicPartition, CommittedOffset>,
        GroupMetadata,
        Done<(), Error>,
    ),
    Commit(Done<(), TransactionError>),
    /// Aborts the open transaction, or goes on to end the last one.
    Abort(Done<(), Error>),
}

enum State {
    Ready,
    Open,
    Ending {
        commit: bool,
    },
    /// No transaction is open, but the epoch must not be used again.
    Stale,
    Fenced(Error),
}

pub(super) struct Driver {
    coordinators: Coordinators,
    sender: Handle,
    identity: Identity,
    state: State,
    failure: Failure,
    /// Whether the coordinator may know the transaction.
    is_started: bool,
    /// Whether a sequence number may be missing, or a batch can still arrive.
    has_lost_batch: bool,
    /// [`Coordinators::doubts`] when the transaction began.
    old_doubts: u64,
}

impl Driver {
    pub fn new(coordinators: Coordinators, identity: Identity, sender: Handle) -> Driver {
        Driver {
            coordinators,
            sender,
            identity,
            state: State::Ready,
            failure: Failure::default(),
            is_started: false,
            has_lost_batch: false,
            old_doubts: 0,
        }
    }

    pub async fn run(mut self, mut inbox: mpsc::UnboundedReceiver<Order>) {
        while let Some(order) = inbox.recv().await {
            // The caller may have stopped waiting.
            match order {
                Order::Begin(orders, done) => drop(done.send(self.begin(orders).await)),
                Order::AddPartitions(partitions, failure, done) => {
                    self.add_partitions(&partitions, &failure).await;
                    let _ = done.send(());
                }
                Order::SendOffsets(offsets, group, done) => {
                    let sent = self.send_offsets(&offsets, &group).await;
                    drop(
                        done.send(sent.map_err(|error| self.failure.get_or_init(|| error).clone())),
                    );
                }
                Order::Commit(done) => drop(done.send(self.commit().await)),
                Order::Abort(done) => drop(done.send(self.abort().await)),
            }
            // Readers wait for the end, and so does an application that rewinds its input.
            while matches!(self.state, State::Ending { .. })
                && inbox.is_empty()
                && !inbox.is_closed()
            {
                if let Err(error) = self.end().await {
                    tracing::warn!(%error, "cannot end the transaction");
                }
            }
        }
    }

    async fn begin(
        &mut self,
        orders: mpsc::WeakUnboundedSender<Order>,
    ) -> Result<(Identity, Failure), TransactionError> {
        let mut ready = self.abort().await;
        if matches!(self.state, State::Stale) {
            sometimes!(Uncommon: "a producer renews its epoch before a transaction");
            ready = self.renew().await;
        }
        ready.map_err(|error| self.unless_fenced(TransactionError::NotBegun(error)))?;
        self.state = State::Open;
        self.failure = Failure::default();
        self.is_started = false;
        self.old_doubts = self.coordinators.doubts();
        let id = self.coordinators.transactional_id().clone();
        let open = Open::new(id, self.identity, self.failure.clone(), orders);
        let sent = self.sender.command(Command::Begin(Box::new(open)));
        sent.map_err(|_| TransactionError::NotBegun(task_ended()))?;
        Ok((self.identity, self.failure.clone()))
    }

    async fn add_partitions(&mut self, partitions: &[TopicPartition], failure: &Failure) {
        // This also skips orders of an earlier transaction: its waiting records have failed.
        if failure.get().is_some() {
            return;
        }
        self.is_started = true;
        if let Err(error) = self
            .coordinators
            .add_partitions(self.identity, partitions)
            .await
        {
            sometimes!(Uncommon: "a producer cannot add partitions");
            failure.get_or_init(|| error);
        }
    }

    async fn send_offsets(
        &mut self,
        offsets: &BTreeMap<TopicPartition, CommittedOffset>,
        group: &GroupMetadata,
    ) -> Result<(), Error> {
        if let Some(error) = self.failure.get() {
            return Err(error.clone());
        }
        group.check()?;
        if offsets.is_empty() {
            return Ok(());
        }
        self.is_started = true;
        self.coordinators
            .commit_offsets(self.identity, offsets, group)
            .await
    }

    async fn commit(&mut self) -> Result<(), TransactionError> {
        self.stop_writing(true).await;
        let doubts = self.coordinators.doubts();
        let cause = match self.failure.get().cloned() {
            Some(cause) => cause,
            None => match self.end().await {
                Ok(()) => return Ok(()),
                // An `Ending` transaction is tried again, so it can still commit.
                Err(error) if self.coordinators.doubts() > doubts || error.is_retriable() => {
                    sometimes!(Uncommon: "the outcome of a commit is unknown");
                    return Err(TransactionError::Unknown(error));
                }
                Err(error) => {
                    if matches!(self.state, State::Stale) {
                        self.state = State::Ending { commit: false };
                    }
                    error
                }
            },
        };
        sometimes!(Common: "a commit turns into an abort");
        // If this fails, it is tried again in the background.
        let _ = self.end().await;
        Err(self.unless_fenced(TransactionError::Aborted(cause)))
    }

    async fn abort(&mut self) -> Result<(), Error> {
        if matches!(self.state, State::Open) {
            self.stop_writing(false).await;
        }
        self.end().await
    }

    /// Waits until no batch is in flight, and chooses the result.
    async fn stop_writing(&mut self, wants_commit: bool) {
        let (done, written) = oneshot::channel();
        // A command that is dropped fails below.
        let _ = self.sender.command(Command::End(done));
        let written = written.await.unwrap_or_else(|_| {
            self.failure.get_or_init(task_ended);
            super::Written {
                any: true,
                unanswered: true,
            }
        });
        let has_failed = self.failure.get().is_some();
        self.has_lost_batch = written.unanswered || (written.any && has_failed);
        self.state = if self.is_started || written.any {
            State::Ending {
                commit: wants_commit && !has_failed,
            }
        } else {
            State::Ready
        };
    }

    /// Tells the coordinator the result, if there is one to tell.
    async fn end(&mut self) -> Result<(), Error> {
        let commit = match &self.state {
            State::Ending { commit } => *commit,
            State::Fenced(error) => return Err(error.clone()),
            State::Ready | State::Open | State::Stale => return Ok(()),
        };
        match self.coordinators.end(self.identity, commit).await {
            Ok(next) => {
                let is_spent = self.has_lost_batch || self.coordinators.doubts() > self.old_doubts;
                self.state = if is_spent && next == self.identity {
                    sometimes!(Uncommon: "a transaction ends with a request in doubt");
                    State::Stale
                } else {
                    State::Ready
                };
                self.identity = next;
                Ok(())
            }
            Err(error) if error.is_retriable() => Err(error),
            Err(error) => {
                self.state = State::Stale;
                match error.code() {
                    // The id has expired, and a successor may have used it meanwhile.
                    Some(ErrorCode::INVALID_PRODUCER_ID_MAPPING) => Err(self.note(error)),
                    _ if commit => Err(error),
                    // The transaction has timed out, it never reached the coordinator, or there is
                    // a successor. Only a successor prevents a new epoch.
                    _ => self.renew().await,
                }
            }
        }
    }

    /// Takes a new epoch. The request names the old one, so it cannot fence a successor (KIP-360).
    async fn renew(&mut self) -> Result<(), Error> {
        let renewed = self.coordinators.init(Some(self.identity)).await;
        self.identity = renewed.map_err(|error| self.note(error))?;
        self.state = State::Ready;
        Ok(())
    }

    /// Notes whether an error of the transaction coordinator fences the producer.
    fn note(&mut self, error: Error) -> Error {
        if let Some(
            ErrorCode::PRODUCER_FENCED
            | ErrorCode::INVALID_PRODUCER_EPOCH
            | ErrorCode::INVALID_PRODUCER_ID_MAPPING,
        ) = error.code()
        {
            sometimes!(Uncommon: "a producer learns that it is fenced");
            self.state = State::Fenced(error.clone());
        }
        error
    }

    fn unless_fenced(&self, error: TransactionError) -> TransactionError {
        match &self.state {
            State::Fenced(cause) => TransactionError::Fenced(cause.clone()),
            _ => error,
        }
    }
}
