//! The results of records. All records of a batch share one, so a record needs no allocation for it.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Waker, ready};

use env::Mutex;
use tokio::sync::{OwnedSemaphorePermit, oneshot};
use types::{Offset, TimestampMs};

use super::{Failure, producer_ended};
use crate::{Error, Outcome};

/// The position of a written record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Delivered {
    /// The partition.
    pub partition: i32,
    /// The offset; `None` with [`Acks::None`](super::Acks::None).
    pub offset: Option<Offset>,
    /// The timestamp: that of the record, or of the broker if the topic uses log append time.
    pub timestamp: TimestampMs,
    /// Whether a broker has made this producer wait for its quota, now or earlier.
    pub was_throttled: bool,
}

/// Why a record was not delivered, and whether it may still be in the log.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{error}{}", if *.outcome == Outcome::Unknown { " (the record may have been written)" } else { "" })]
pub struct DeliveryError {
    /// Whether the record may have been written.
    pub outcome: Outcome,
    /// The error of the last try.
    pub error: Error,
}

/// A future with the result of a record.
#[derive(Debug)]
pub struct Delivery(Stage);

#[derive(Debug)]
enum Stage {
    /// The record waits for the metadata of its topic.
    Unplaced(oneshot::Receiver<Delivery>),
    InBatch {
        receipt: Arc<Receipt>,
        index: u32,
        timestamp: TimestampMs,
        /// Where its waker is among those of the receipt.
        waker_index: Option<u32>,
    },
}

impl Delivery {
    /// Follows the delivery that the sender gets later.
    pub(super) fn unplaced() -> (oneshot::Sender<Delivery>, Delivery) {
        let (placed, receiver) = oneshot::channel();
        (placed, Delivery(Stage::Unplaced(receiver)))
    }
}

impl Future for Delivery {
    type Output = Result<Delivered, DeliveryError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        loop {
            match &mut self.0 {
                Stage::Unplaced(placed) => {
                    *self = ready!(Pin::new(placed).poll(cx)).map_err(|_| abandoned())?
                }
                Stage::InBatch {
                    receipt,
                    index,
                    timestamp,
                    waker_index,
                } => {
                    let fate = ready!(receipt.poll(cx, waker_index));
                    return Poll::Ready(fate.of_record(*index, *timestamp));
                }
            }
        }
    }
}

/// What became of a batch.
#[derive(Debug)]
pub(super) enum Fate {
    Written {
        partition: i32,
        base_offset: Option<Offset>,
        append_time: Option<TimestampMs>,
        was_throttled: bool,
    },
    /// Some records can have their own errors, by their index.
    Failed(DeliveryError, BTreeMap<u32, Error>),
}

impl Fate {
    fn of_record(&self, index: u32, timestamp: TimestampMs) -> Result<Delivered, DeliveryError> {
        match self {
            &Fate::Written {
                partition,
                base_offset,
                append_time,
                was_throttled,
            } => Ok(Delivered {
                partition,
                offset: base_offset.map(|base| base.plus(index.into())),
                timestamp: append_time.unwrap_or(timestamp),
                was_throttled,
            }),
            Fate::Failed(all, own) => Err(DeliveryError {
                outcome: all.outcome,
                error: own.get(&index).unwrap_or(&all.error).clone(),
            }),
        }
    }
}

#[derive(Debug, Default)]
struct Receipt {
    fate: OnceLock<Fate>,
    wakers: Mutex<Vec<Waker>>,
}

impl Receipt {
    fn poll(&self, cx: &Context<'_>, waker_index: &mut Option<u32>) -> Poll<&Fate> {
        if let Some(fate) = self.fate.get() {
            return Poll::Ready(fate);
        }
        let mut wakers = self.wakers.lock();
        // The fate is set before the wakers are taken.
        if let Some(fate) = self.fate.get() {
            return Poll::Ready(fate);
        }
        match *waker_index {
            Some(index) => wakers[index as usize].clone_from(cx.waker()),
            None => {
                *waker_index = Some(wakers.len() as u32);
                wakers.push(cx.waker().clone());
            }
        }
        Poll::Pending
    }
}

/// The records of a batch that wait for its result. If it is dropped, they fail with an unknown outcome.
#[derive(Debug)]
pub(super) struct Waiters {
    receipt: Arc<Receipt>,
    count: u32,
    /// Their share of the producer's buffer.
    room: Option<OwnedSemaphorePermit>,
    /// A record that fails makes its transaction fail.
    transaction: Option<Failure>,
}

impl Waiters {
    pub fn new(transaction: Option<Failure>) -> Waiters {
        Waiters {
            receipt: Arc::default(),
            count: 0,
            room: None,
            transaction,
        }
    }

    pub fn count(&self) -> usize {
        self.count as usize
    }

    pub fn add(&mut self, timestamp: TimestampMs, room: Option<OwnedSemaphorePermit>) -> Delivery {
        match (&mut self.room, room) {
            (Some(all), Some(room)) => all.merge(room),
            (all @ None, room) => *all = room,
            (Some(_), None) => {}
        }
        self.count += 1;
        Delivery(Stage::InBatch {
            receipt: self.receipt.clone(),
            index: self.count - 1,
            timestamp,
            waker_index: None,
        })
    }

    pub fn finish(mut self, fate: Fate) {
        if let (Fate::Failed(all, own), Some(failure)) = (&fate, &self.transaction) {
            failure.get_or_init(|| own.values().next().unwrap_or(&all.error).clone());
        }
        // Whoever has a result also finds the room.
        self.room = None;
        self.receipt.fate.get_or_init(|| fate);
    }
}

impl Drop for Waiters {
    fn drop(&mut self) {
        (self.receipt.fate).get_or_init(|| Fate::Failed(abandoned(), BTreeMap::new()));
        let wakers = std::mem::take(&mut *self.receipt.wakers.lock());
        wakers.into_iter().for_each(Waker::wake);
    }
}

/// The task was aborted. Records in flight may have been written.
fn abandoned() -> DeliveryError {
    DeliveryError {
        outcome: Outcome::Unknown,
        error: producer_ended(true),
    }
}
