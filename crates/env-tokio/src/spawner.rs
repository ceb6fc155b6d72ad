//! Tasks on a tokio runtime.

use std::collections::BTreeMap;
use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use env::{Mutex, Spawner, Task};
use futures_util::FutureExt;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::disk::RELEASE;
use crate::pool::Pool;
use crate::repoll::{give_way, repoll};

/// Offloaded work that may be queued before callers wait.
const OFFLOAD_QUEUE_MAX: usize = 256;

/// Starts tasks on one runtime.
#[derive(Clone, Debug)]
pub struct TokioSpawner {
    handle: Handle,
    cores: usize,
    /// The threads for each name of offloaded work.
    pools: Arc<Mutex<BTreeMap<&'static str, Pool>>>,
    /// Each name once.
    panicked: Arc<watch::Sender<Vec<&'static str>>>,
}

impl TokioSpawner {
    /// A spawner for the runtime of `handle`.
    #[must_use]
    pub fn new(handle: Handle) -> TokioSpawner {
        let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
        TokioSpawner {
            handle,
            cores,
            pools: Arc::default(),
            panicked: Arc::new(watch::Sender::new(Vec::new())),
        }
    }

    /// Ends unused threads from time to time, until the spawner is dropped.
    pub(crate) fn release_threads(&self) -> impl Future<Output = ()> + Send + 'static {
        let pools = Arc::downgrade(&self.pools);
        async move {
            while let Some(pools) = pools.upgrade() {
                (pools.lock().values()).for_each(Pool::release_unused);
                drop(pools);
                tokio::time::sleep(RELEASE).await;
            }
        }
    }

    /// Waits for the first task that panics and whose name is not in `ignored`. Returns that name.
    pub fn panicked(
        &self,
        ignored: &'static [&'static str],
    ) -> impl Future<Output = &'static str> + Send + 'static {
        let mut seen = self.panicked.subscribe();
        // This clone keeps the sender alive. Without it, waiting would fail when all spawners are dropped.
        let spawner = self.clone();
        async move {
            let first =
                |names: &[&'static str]| names.iter().copied().find(|it| !ignored.contains(it));
            let names = seen
                .wait_for(|names| first(names).is_some())
                .await
                .expect("the sender is kept alive");
            drop(spawner);
            first(&names).expect("waited for")
        }
    }
}

impl Spawner for TokioSpawner {
    type Task = TokioTask;

    fn spawn(
        &self,
        name: &'static str,
        future: impl Future<Output = ()> + Send + 'static,
    ) -> TokioTask {
        let panicked = Arc::clone(&self.panicked);
        // An `async` block would reserve memory for the future twice.
        let guarded = AssertUnwindSafe(future).catch_unwind().map(move |ended| {
            if let Err(panic) = ended {
                tracing::error!(
                    event = "internal_error",
                    task = name,
                    message = message(&*panic),
                    "a task panicked"
                );
                panicked.send_if_modified(|names| {
                    let is_new = !names.contains(&name);
                    names.extend(is_new.then_some(name));
                    is_new
                });
            }
        });
        TokioTask {
            handle: self.handle.spawn(repoll(guarded)),
        }
    }

    fn offload<T: Send + 'static>(
        &self,
        name: &'static str,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> impl Future<Output = T> + Send + 'static {
        let new = || Pool::new("ottla-offload", self.cores, OFFLOAD_QUEUE_MAX);
        let handle = self.handle.clone();
        // The work can then make and poll tokio's timers and sockets.
        let work = move || {
            let _entered = handle.enter();
            work()
        };
        let mut pools = self.pools.lock();
        pools.entry(name).or_insert_with(new).run(work)
    }

    fn yield_now(&self) -> impl Future<Output = ()> + Send + 'static {
        tokio::task::yield_now()
    }

    fn give_way(&self) -> impl Future<Output = ()> + Send + 'static {
        give_way()
    }
}

/// The message of a panic.
fn message(panic: &(dyn std::any::Any + Send)) -> &str {
    panic
        .downcast_ref::<&'static str>()
        .copied()
        .or_else(|| panic.downcast_ref::<String>().map(String::as_str))
        .unwrap_or("(no message)")
}

/// A task on the runtime.
#[derive(Debug)]
pub struct TokioTask {
    handle: JoinHandle<()>,
}

impl Task for TokioTask {
    fn abort(&self) {
        self.handle.abort();
    }

    async fn ended(self) {
        // An error means that the task was aborted. Its future is dropped then, too.
        let _ = self.handle.await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_panic_is_reported_by_the_first_name_and_others_go_on() {
        let spawner = TokioSpawner::new(Handle::current());
        let panicked = spawner.panicked(&[]);
        spawner
            .spawn("first", async { panic!("as planned") })
            .ended()
            .await;
        spawner
            .spawn("second", async { panic!("{}", "as planned") })
            .ended()
            .await;
        assert_eq!(panicked.await, "first");
        assert_eq!(spawner.panicked(&["first"]).await, "second");
        let (done, seen) = tokio::sync::oneshot::channel();
        spawner.spawn(
            "third",
            async move { done.send(3).expect("the test listens") },
        );
        assert_eq!(seen.await, Ok(3));
    }

    #[tokio::test]
    async fn offloaded_work_waits_only_for_work_of_its_name() {
        let spawner = TokioSpawner::new(Handle::current());
        let all = Arc::new(std::sync::Barrier::new(spawner.cores + 1));
        let names = std::iter::repeat_n("codec", spawner.cores).chain(["handshake"]);
        let meetings = names.map(|name| {
            let all = all.clone();
            spawner.offload(name, move || all.wait())
        });
        let all_met = futures_util::future::join_all(meetings);
        let patience = std::time::Duration::from_secs(600);
        tokio::time::timeout(patience, all_met).await.unwrap();
    }

    #[tokio::test]
    async fn an_aborted_task_has_dropped_its_future_when_it_has_ended() {
        let spawner = TokioSpawner::new(Handle::current());
        let held = Arc::new(());
        let inside = Arc::clone(&held);
        let task = spawner.spawn("held", async move {
            std::future::pending::<()>().await;
            drop(inside);
        });
        spawner.yield_now().await;
        task.abort();
        task.ended().await;
        assert_eq!(Arc::strong_count(&held), 1);
    }
}
