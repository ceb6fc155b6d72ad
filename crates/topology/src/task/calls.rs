//! The calls of `map_async` that a task has started. Their results go on in the order of the calls.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use client::ConsumerRecord;
use futures_util::StreamExt;
use futures_util::stream::FuturesOrdered;

use super::Task;
use super::failure::Subject;
use super::work::{Cause, Cx};
use crate::error::{Flow, TaskError};
use crate::state::State;

type Boxed<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// Runs the operators after a call. It can run again after the task has waited for a format.
pub(crate) type Resume = Box<dyn Fn(&mut Cx<'_>) -> Flow + Send>;

/// A call that has not started. It starts only if its record succeeds.
pub(crate) struct Call {
    pub future: Boxed<Resume>,
    pub cause: Cause,
}

struct Finished {
    resume: Resume,
    cause: Cause,
    /// The input record, for a dead letter. A call from a punctuator has none.
    origin: Option<Arc<ConsumerRecord>>,
}

pub(super) struct Calls {
    queues: Vec<Queue>,
    /// A result whose operators wait for a format.
    held: Option<Finished>,
}

/// The calls of one `map_async`. One record can make more calls than the limit allows at once.
struct Queue {
    limit: usize,
    running: FuturesOrdered<Boxed<Finished>>,
    waiting: VecDeque<Boxed<Finished>>,
}

impl Calls {
    pub fn new(limits: &[usize]) -> Calls {
        let queue = |&limit| Queue {
            limit,
            running: FuturesOrdered::new(),
            waiting: VecDeque::new(),
        };
        Calls {
            queues: limits.iter().map(queue).collect(),
            held: None,
        }
    }

    pub fn is_full(&self) -> bool {
        self.queues.iter().any(|queue| queue.len() >= queue.limit)
    }

    pub fn is_empty(&self) -> bool {
        self.held.is_none() && self.queues.iter().all(|queue| queue.len() == 0)
    }

    fn next(&mut self, cx: &mut Context<'_>) -> Option<Finished> {
        let finished = |queue: &mut Queue| {
            while queue.running.len() < queue.limit
                && let Some(call) = queue.waiting.pop_front()
            {
                queue.running.push_back(call);
            }
            match queue.running.poll_next_unpin(cx) {
                Poll::Ready(finished) => finished,
                Poll::Pending => None,
            }
        };
        self.held
            .take()
            .or_else(|| self.queues.iter_mut().find_map(finished))
    }
}

impl Queue {
    fn len(&self) -> usize {
        self.running.len() + self.waiting.len()
    }
}

impl Task {
    /// Whether calls of `map_async` or fetches of a format are unfinished.
    #[must_use]
    pub fn has_calls(&self) -> bool {
        self.waiting.is_waiting() || !self.calls.is_empty()
    }

    /// Polls the calls, and runs the operators after those that have finished.
    ///
    /// It is ready if something has finished. It is pending if nothing has, or if there are no
    /// calls. New calls start only here.
    ///
    /// # Errors
    /// As [`Task::step`], or a format cannot fetch what it needs.
    pub fn poll_calls(
        &mut self,
        state: &dyn State,
        cx: &mut Context<'_>,
    ) -> Poll<Result<(), TaskError>> {
        let mut has_progress = ready!(self.waiting.poll(cx))?;
        while !self.waiting.is_waiting()
            && let Some(finished) = self.calls.next(cx)
        {
            has_progress = true;
            self.needs_commit = true;
            // The operators after the call see the time at which it was made.
            let times = std::mem::replace(&mut self.work.times, finished.cause.times.clone());
            let result = self.resume(state, finished);
            self.work.times = times;
            result?;
        }
        if has_progress {
            Poll::Ready(Ok(()))
        } else {
            Poll::Pending
        }
    }

    fn resume(&mut self, state: &dyn State, finished: Finished) -> Result<(), TaskError> {
        self.catch_up_with_call(state)?;
        if !self.waiting.is_waiting() {
            self.work.return_to(&finished.cause);
            self.work.origin = finished.origin.as_ref().and_then(|record| {
                let input = self.partitions.iter().position(|at| *at == record.at)?;
                Some((input, record.offset))
            });
            match self.work.atomically(state, &finished.resume) {
                Ok(_) => self.succeed(Subject::Result, || finished.origin.clone()),
                Err(fault) => self.fail(fault, Subject::Result, finished.origin.as_deref())?,
            }
        }
        self.calls.held = self.waiting.is_waiting().then_some(finished);
        Ok(())
    }

    /// Queues the calls that the operators have asked for.
    pub(super) fn succeed(
        &mut self,
        subject: Subject,
        origin: impl FnOnce() -> Option<Arc<ConsumerRecord>>,
    ) {
        self.waiting.take_verdict(subject);
        self.waiting.has_failed = false;
        if self.work.calls.is_empty() {
            return;
        }
        let origin = origin();
        for (queue, Call { future, cause }) in self.work.calls.drain(..) {
            let origin = origin.clone();
            self.calls.queues[queue]
                .waiting
                .push_back(Box::pin(async move {
                    Finished {
                        resume: future.await,
                        cause,
                        origin,
                    }
                }));
        }
    }
}
