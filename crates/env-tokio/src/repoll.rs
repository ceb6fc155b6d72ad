//! Polls a task again at once if it was woken while it ran.
//!
//! Tasks often wake themselves: the reading half of a connection hands an answer to the writing
//! half, and `FuturesUnordered` asks for another poll. Tokio takes that for a yield. It queues the
//! task and wakes an idle thread, which costs more than a small request.
//!
//! Tokio delivers the wake-up of a real yield after the poll. So a yield lets other tasks run,
//! unless the task was also woken in that poll (docs/internals/resource-limits.md). [`give_way`]
//! has no such exception.

use std::cell::Cell;
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures_util::task::AtomicWaker;

/// After so many polls in a row, other tasks go first.
const POLLS_MAX: usize = 4;

const RUNNING: u8 = 1;
const WOKEN: u8 = 2;

thread_local! {
    /// Whether the running poll has called [`give_way`].
    static GIVES_WAY: Cell<bool> = const { Cell::new(false) };
}

pub(crate) async fn give_way() {
    GIVES_WAY.set(true);
    tokio::task::yield_now().await;
}

pub(crate) fn repoll<F: Future>(future: F) -> impl Future<Output = F::Output> {
    let mut future = Box::pin(future);
    let relay = Arc::new(Relay::default());
    let waker = Waker::from(Arc::clone(&relay));
    poll_fn(move |cx| {
        relay.task.register(cx.waker());
        for _ in 0..POLLS_MAX {
            relay.state.swap(RUNNING, Ordering::AcqRel);
            let polled = future.as_mut().poll(&mut Context::from_waker(&waker));
            let gives_way = GIVES_WAY.take();
            if polled.is_ready() || relay.state.swap(0, Ordering::AcqRel) & WOKEN == 0 {
                return polled;
            }
            if gives_way {
                // The part that has yielded may be dropped by now, so the task needs its own wake-up.
                let _ = pin!(tokio::task::yield_now()).poll(cx);
                return Poll::Pending;
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
}

/// Passes wake-ups on to tokio, unless the task is running.
#[derive(Default)]
struct Relay {
    state: AtomicU8,
    task: AtomicWaker,
}

impl Wake for Relay {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.state.fetch_or(WOKEN, Ordering::AcqRel) & RUNNING == 0 {
            self.task.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::Notify;

    use super::*;

    #[derive(Default)]
    struct Wakes(AtomicU8);

    impl Wake for Wakes {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Runs a task that wakes itself so many times. Returns its polls, and the wake-ups that the
    /// runtime has got before and after one more from outside.
    fn run(self_wakes: usize) -> (usize, u8, u8) {
        let wakes = Arc::new(Wakes::default());
        let runtime = Waker::from(Arc::clone(&wakes));
        let mut wakers = Vec::new();
        let task = repoll(poll_fn(|cx| {
            if wakers.len() < self_wakes {
                cx.waker().wake_by_ref();
            }
            wakers.push(cx.waker().clone());
            Poll::<()>::Pending
        }));
        let polled = pin!(task).poll(&mut Context::from_waker(&runtime));
        assert!(polled.is_pending());
        let before = wakes.0.load(Ordering::Relaxed);
        wakers[0].wake_by_ref();
        (wakers.len(), before, wakes.0.load(Ordering::Relaxed))
    }

    #[test]
    fn only_a_wake_up_after_the_poll_reaches_the_runtime() {
        assert_eq!(run(0), (1, 0, 1));
        assert_eq!(run(2), (3, 0, 1));
    }

    #[test]
    fn a_task_that_always_wakes_itself_lets_others_run() {
        assert_eq!(run(usize::MAX), (POLLS_MAX, 1, 2));
    }

    /// As the two halves of a connection do, one part of the task wakes the other.
    #[tokio::test]
    async fn a_task_gives_way_although_it_has_woken_itself() {
        let task = tokio::spawn(repoll(async {
            let (other, answered) = (tokio::spawn(async {}), Notify::new());
            let reading = async {
                answered.notify_one();
                give_way().await;
                other.is_finished()
            };
            futures_util::future::join(answered.notified(), reading)
                .await
                .1
        }));
        assert!(task.await.unwrap());
    }
}
