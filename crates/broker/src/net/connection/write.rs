//! Writes answers in the order of their requests.
//!
//! A client that takes no answers is disconnected after seconds if others wait for their memory. Otherwise it has
//! one to two minutes, or the node's [`Patience`].

use std::future::Future;
use std::io::IoSlice;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use bytes::Bytes;
use env::{Clock, Either, Env, race};
use flow::memory::{Account, OVER_LIMIT_MS_MAX};
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc;
use types::{Mono, knob};

use super::{End, Patience, Pending, len};
use crate::guard::rejections::{Closing, Reason};
use crate::net::answer::{Outcome, Reply};

/// How many bytes a client has to take in each interval.
const INTERVAL_MS: i64 = 60_000;
const INTERVAL_BYTES_MIN: usize = 64 * 1024;
/// The same while others wait for the memory of its answers.
const BLOCKING_INTERVAL_MS: i64 = 2_000;
const BLOCKING_INTERVAL_BYTES_MIN: usize = 256 * 1024;
/// Answers that are ready are written together, up to about so many bytes.
const GATHER_BYTES_MAX: usize = 1024 * 1024;
/// Chunks in one write.
const CHUNKS_MAX: usize = 64;

pub(super) async fn write_loop<E: Env>(
    patience: &Patience<'_, E>,
    mut writer: channel::Writer<E>,
    mut queue: mpsc::Receiver<Box<Pending>>,
    account: Arc<Account>,
) -> End {
    let clock = patience.admission.cluster.env.clock();
    let mut head: Option<Box<Pending>> = None;
    loop {
        let mut pending = match head.take() {
            Some(pending) => pending,
            None => match queue.recv().await {
                Some(pending) => pending,
                None => {
                    let _ = writer.shutdown().await;
                    return End::Eof;
                }
            },
        };
        let mut out: Vec<Bytes> = Vec::new();
        let mut close = None;
        match resolve(&mut pending.reply).await {
            Outcome::Frame(chunks) => {
                pending.held.resize(len(&chunks)).await;
                out = chunks;
            }
            Outcome::Held(chunks, held) => (out, pending.held) = (chunks, held),
            Outcome::Nothing => {}
            Outcome::Close(reason) => close = Some(reason),
        }
        let is_over_limit = pending.held.is_over_limit();
        let deadline = is_over_limit.then(|| clock.mono().after_ms(OVER_LIMIT_MS_MAX));
        let mut gathered = Vec::new();
        let mut bytes = len(&out);
        while close.is_none() && out.len() < CHUNKS_MAX && bytes < GATHER_BYTES_MAX {
            let Ok(mut next) = queue.try_recv() else {
                break;
            };
            match ready(&mut next.reply).await {
                Some(Outcome::Frame(chunks)) if next.held.try_grow(len(&chunks)) => {
                    bytes += len(&chunks);
                    out.extend(chunks);
                    gathered.push(next);
                }
                // It waits for memory, or is large. It is written next.
                Some(outcome @ (Outcome::Frame(_) | Outcome::Held(..))) => {
                    next.reply = Reply::Now(outcome);
                    head = Some(next);
                    break;
                }
                Some(Outcome::Nothing) => {}
                Some(Outcome::Close(reason)) => close = Some(reason),
                None => {
                    head = Some(next);
                    break;
                }
            }
        }
        if let Err(end) = write_all(patience, &mut writer, out, deadline, &account).await {
            return end;
        }
        for span in [&pending]
            .into_iter()
            .chain(&gathered)
            .flat_map(|it| &it.span)
        {
            span.sent();
        }
        if let Some(reason) = close {
            return End::Closed(reason);
        }
    }
}

/// Waits for the outcome of a reply.
async fn resolve(reply: &mut Reply) -> Outcome {
    match reply {
        Reply::Now(outcome) => std::mem::replace(outcome, Outcome::Nothing),
        Reply::Later(future) | Reply::InTurn(future) => future.as_mut().await,
    }
}

/// The outcome of a reply, if it is known now.
async fn ready(reply: &mut Reply) -> Option<Outcome> {
    if let Reply::InTurn(_) = reply {
        return None;
    }
    let mut resolving = pin!(resolve(reply));
    std::future::poll_fn(|cx| match resolving.as_mut().poll(cx) {
        Poll::Ready(outcome) => Poll::Ready(Some(outcome)),
        Poll::Pending => Poll::Ready(None),
    })
    .await
}

/// Writes all chunks, or says why the connection has to end. `deadline` is for answers over the memory limit.
async fn write_all<E: Env>(
    patience: &Patience<'_, E>,
    writer: &mut (impl AsyncWrite + Unpin),
    mut chunks: Vec<Bytes>,
    deadline: Option<Mono>,
    account: &Account,
) -> Result<(), End> {
    chunks.retain(|chunk| !chunk.is_empty());
    let mut slices: Vec<_> = chunks.iter().map(|chunk| IoSlice::new(chunk)).collect();
    let mut rest = &mut slices[..];
    let clock = patience.admission.cluster.env.clock();
    let mut pace = Pace::begin(clock.mono(), deadline);
    while !rest.is_empty() {
        let write = writer.write_vectored(
            &rest[..rest
                .len()
                .min(knob!("chunks in a write to a connection": CHUNKS_MAX))],
        );
        match race(write, clock.sleep_until(pace.next_check())).await {
            Either::First(Ok(0)) => return Err(End::Io(std::io::ErrorKind::WriteZero.into())),
            Either::First(Ok(written)) => {
                pace.took(written);
                IoSlice::advance_slices(&mut rest, written);
            }
            Either::First(Err(error)) => return Err(End::Io(error)),
            Either::Second(()) => pace.check(patience, account)?,
        }
    }
    loop {
        match race(writer.flush(), clock.sleep_until(pace.next_check())).await {
            Either::First(flushed) => return flushed.map_err(End::Io),
            Either::Second(()) => pace.check(patience, account)?,
        }
    }
}

const TAKES_NOTHING: &str = "the client does not take its answers";
const BLOCKS_OTHERS: &str =
    "the client takes its answers slowly, and other clients wait for their memory";

fn slow_reader(why: &str) -> End {
    End::Closed(Closing::new(Reason::SlowReader, why))
}

/// How fast a client takes its answers.
struct Pace {
    began: Mono,
    deadline: Option<Mono>,
    interval: Interval,
    /// For connections that block others.
    blocking_interval: Interval,
}

struct Interval {
    begin: Mono,
    /// What the client has taken since then.
    bytes: usize,
}

impl Pace {
    fn begin(now: Mono, deadline: Option<Mono>) -> Pace {
        let begin = || Interval {
            begin: now,
            bytes: 0,
        };
        Pace {
            began: now,
            deadline,
            interval: begin(),
            blocking_interval: begin(),
        }
    }

    fn took(&mut self, bytes: usize) {
        self.interval.bytes += bytes;
        self.blocking_interval.bytes += bytes;
    }

    fn next_check(&self) -> Mono {
        let slow = self.interval.begin.after_ms(INTERVAL_MS);
        let blocking = self.blocking_interval.begin.after_ms(BLOCKING_INTERVAL_MS);
        self.deadline.unwrap_or(slow).min(slow).min(blocking)
    }

    /// Judges the intervals that are over, and begins new ones.
    fn check<E: Env>(&mut self, patience: &Patience<'_, E>, account: &Account) -> Result<(), End> {
        let now = patience.admission.cluster.env.clock().mono();
        if self.deadline.is_some_and(|deadline| deadline <= now) {
            return Err(slow_reader(BLOCKS_OTHERS));
        }
        let blocking = &mut self.blocking_interval;
        if now >= blocking.begin.after_ms(BLOCKING_INTERVAL_MS) {
            if account.blocks_others() && blocking.bytes < BLOCKING_INTERVAL_BYTES_MIN {
                return Err(slow_reader(BLOCKS_OTHERS));
            }
            (blocking.begin, blocking.bytes) = (now, 0);
        }
        if now >= self.interval.begin.after_ms(INTERVAL_MS) {
            if self.interval.bytes < INTERVAL_BYTES_MIN
                && !patience.lasts(self.began, account.used_pool())
            {
                return Err(slow_reader(TAKES_NOTHING));
            }
            (self.interval.begin, self.interval.bytes) = (now, 0);
        }
        Ok(())
    }
}
