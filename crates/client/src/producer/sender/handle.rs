//! Shares the [`Sender`] between the producer's task and its callers.
//!
//! A caller copies its record into a batch under the lock, while the record is still in its cache. The task sends
//! the batches. It compresses and waits without the lock.

use std::ops::ControlFlow;
use std::sync::Arc;

use env::{Clock, Either3, Env, Mutex, race3};
use futures_util::future::{BoxFuture, FutureExt};
use futures_util::stream::{FuturesUnordered, StreamExt};
use tokio::sync::Notify;
use types::knob;

use super::Sender;
use crate::any_env::AnyEnv;
use crate::metrics::ProducerMetrics;
use crate::producer::{Accepted, Command, Delivery, producer_ended};
use crate::{ClientOptions, ProducerOptions, Result};

/// How many finished requests the task handles before it sends again.
const EVENTS_AT_ONCE: usize = 64;

/// When all clones are dropped, the task delivers the remaining records and ends.
#[derive(Clone)]
pub(crate) struct Handle(Arc<Callers>);

struct Callers(Arc<Shared>);

struct Shared {
    /// `None` after the task has ended.
    sender: Mutex<Option<Sender>>,
    wake_task: Notify,
}

impl Handle {
    /// Also returns the task.
    pub fn new(
        env: AnyEnv,
        client: ClientOptions,
        options: ProducerOptions,
    ) -> (Handle, BoxFuture<'static, ()>) {
        let shared = Arc::new(Shared {
            sender: Mutex::new(Some(Sender::new(&env, client, options))),
            wake_task: Notify::new(),
        });
        let task = Box::pin(Task(shared.clone()).run(env));
        (Handle(Arc::new(Callers(shared))), task)
    }

    pub fn accept(&self, record: Accepted) -> Result<Delivery> {
        self.0.0.call(|sender| sender.accept(record))
    }

    /// Returns the delivery of the last record.
    pub fn accept_all(
        &self,
        records: &mut dyn Iterator<Item = Accepted>,
    ) -> Result<Option<Delivery>> {
        (self.0.0).call(|sender| records.fold(None, |_, it| Some(sender.accept(it))))
    }

    pub fn command(&self, command: Command) -> Result<()> {
        self.0.0.call(|sender| sender.on_command(command))
    }

    pub fn metrics(&self) -> ProducerMetrics {
        (self.0.0.call(|sender| sender.queues.metrics)).unwrap_or_default()
    }
}

impl Drop for Callers {
    fn drop(&mut self) {
        let _has_ended = self.0.call(|sender| sender.on_command(Command::Close));
    }
}

impl Shared {
    fn call<T>(&self, call: impl FnOnce(&mut Sender) -> T) -> Result<T> {
        let mut guard = self.sender.lock();
        let sender = guard.as_mut().ok_or_else(|| producer_ended(false))?;
        let (result, has_news) = (call(sender), sender.take_news());
        drop(guard);
        if has_news {
            self.wake_task.notify_one();
        }
        Ok(result)
    }
}

/// When it is dropped, all records without a result fail.
struct Task(Arc<Shared>);

impl Task {
    async fn run(self, env: AnyEnv) {
        let mut work = FuturesUnordered::new();
        loop {
            self.compress();
            let turn = self.with(|sender| {
                let turn = sender.take_turn();
                work.extend(sender.work.drain(..));
                turn
            });
            let ControlFlow::Continue(wake) = turn else {
                return;
            };
            let event = async {
                match work.next().await {
                    Some(event) => event,
                    None => std::future::pending().await,
                }
            };
            let timer = async {
                match wake {
                    Some(at) => env.clock().sleep_until(at).await,
                    None => std::future::pending().await,
                }
            };
            if let Either3::First(event) = race3(event, self.0.wake_task.notified(), timer).await {
                self.with(|sender| sender.on_event(event));
                for _ in 1..knob!("commands of a producer in a turn": EVENTS_AT_ONCE) {
                    let Some(event) = work.next().now_or_never().flatten() else {
                        break;
                    };
                    self.with(|sender| sender.on_event(event));
                }
            }
        }
    }

    fn compress(&self) {
        for (at, number, builder) in self.with(|sender| sender.queues.take_uncompressed()) {
            let bytes = builder.build();
            self.with(|sender| sender.queues.put_compressed(&at, number, bytes));
        }
    }

    fn with<T>(&self, work: impl FnOnce(&mut Sender) -> T) -> T {
        work(self.0.sender.lock().as_mut().expect("the task runs"))
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        let sender = self.0.sender.lock().take();
        drop(sender);
    }
}
