//! Tasks.

use std::future::Future;

/// Starts tasks.
pub trait Spawner: Clone + Send + Sync + 'static {
    /// A handle on a task.
    type Task: Task;

    /// Runs `future` as a task of its own. Logs and traces show `name`. The task goes on when its handle is dropped.
    fn spawn(
        &self,
        name: &'static str,
        future: impl Future<Output = ()> + Send + 'static,
    ) -> Self::Task;

    /// Runs CPU-heavy `work` on a thread that runs no tasks. In the simulator, the seed decides when it runs.
    /// It waits only for other work with the same `name`.
    fn offload<T: Send + 'static>(
        &self,
        name: &'static str,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> impl Future<Output = T> + Send + 'static;

    /// Usually lets other tasks run first. The task can go on at once if it has other work.
    fn yield_now(&self) -> impl Future<Output = ()> + Send + 'static;

    /// Always lets other tasks run first, also those whose sockets have become ready. For a task that
    /// has computed for long.
    fn give_way(&self) -> impl Future<Output = ()> + Send + 'static {
        self.yield_now()
    }
}

/// A handle on a task.
pub trait Task: Send + Sync + 'static {
    /// Ends the task at its next suspension point; its future is dropped.
    fn abort(&self);

    /// Completes when the task has ended, by itself or by [`Task::abort`], and its future is dropped.
    fn ended(self) -> impl Future<Output = ()> + Send + 'static;
}
