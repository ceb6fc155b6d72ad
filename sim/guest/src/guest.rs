//! The traits of `env` on top of another simulator.

use std::task::Poll;
use std::time::Duration;

use env::entropy::ChaCha8Rng;
use env::{Clock, Entropy, Env, Mono, Network, Spawner, Task, Wall};
use futures_util::future::{AbortHandle, abortable};
use rand_core::SeedableRng;
use tokio::sync::oneshot;

use crate::MemoryDisk;

/// The wall clock at the start of a simulation: 2026-01-01.
const START_MS: i64 = 1_767_225_600_000;

/// What a simulator provides beside its network.
pub trait Host: Network {
    /// The time since the start of the simulation.
    fn elapsed(&self) -> Duration;
    /// Completes when [`Host::elapsed`] has reached `elapsed`.
    fn sleep_until(&self, elapsed: Duration) -> impl Future<Output = ()> + Send + 'static;
    /// Starts a task that ends when its machine is killed.
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static);
}

/// The environment of one process in the simulator `H`.
#[derive(Clone, Debug)]
pub struct Guest<H> {
    host: H,
    disk: MemoryDisk,
    seed: u64,
    started: Duration,
}

impl<H: Host> Guest<H> {
    /// Each machine needs its own `seed`. After a restart, pass the same seed and disk.
    pub fn new(host: H, disk: MemoryDisk, seed: u64) -> Guest<H> {
        Guest {
            started: host.elapsed(),
            host,
            disk,
            seed,
        }
    }
}

impl<H: Host> Env for Guest<H> {
    type Clock = Self;
    type Entropy = Self;
    type Network = H;
    type Disk = MemoryDisk;
    type Spawner = Self;

    // The code runs as in production, without the hooks of our own simulator.
    const SIM: bool = false;

    fn clock(&self) -> &Self {
        self
    }

    fn entropy(&self) -> &Self {
        self
    }

    fn network(&self) -> &H {
        &self.host
    }

    fn disk(&self) -> &MemoryDisk {
        &self.disk
    }

    fn spawner(&self) -> &Self {
        self
    }
}

impl<H: Host> Clock for Guest<H> {
    fn mono(&self) -> Mono {
        Mono(0).after(self.host.elapsed())
    }

    fn wall(&self) -> Wall {
        Wall(START_MS + self.host.elapsed().as_millis() as i64)
    }

    fn sleep_until(&self, at: Mono) -> impl Future<Output = ()> + Send + 'static {
        self.host.sleep_until(Duration::from_nanos(at.0))
    }
}

impl<H: Host> Entropy for Guest<H> {
    fn stream(&self, label: &'static str, id: u64) -> ChaCha8Rng {
        // A restarted process must not draw the ids of the one before it.
        let parts = [
            self.seed,
            self.started.as_nanos() as u64,
            types::fnv1a(label),
            id,
        ];
        let mut seed = [0; 32];
        seed.copy_from_slice(parts.map(u64::to_le_bytes).as_flattened());
        ChaCha8Rng::from_seed(seed)
    }
}

impl<H: Host> Spawner for Guest<H> {
    type Task = GuestTask;

    fn spawn(
        &self,
        _name: &'static str,
        future: impl Future<Output = ()> + Send + 'static,
    ) -> GuestTask {
        let (future, abort) = abortable(Box::pin(future));
        let (running, ended) = oneshot::channel();
        self.host.spawn(async move {
            let _ = future.await;
            drop(running);
        });
        GuestTask { abort, ended }
    }

    fn offload<T: Send + 'static>(
        &self,
        _name: &'static str,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> impl Future<Output = T> + Send + 'static {
        std::future::ready(work())
    }

    fn yield_now(&self) -> impl Future<Output = ()> + Send + 'static {
        let mut has_yielded = false;
        std::future::poll_fn(move |context| {
            if std::mem::replace(&mut has_yielded, true) {
                return Poll::Ready(());
            }
            context.waker().wake_by_ref();
            Poll::Pending
        })
    }
}

#[derive(Debug)]
pub struct GuestTask {
    abort: AbortHandle,
    ended: oneshot::Receiver<()>,
}

impl Task for GuestTask {
    fn abort(&self) {
        self.abort.abort();
    }

    async fn ended(self) {
        let _ = self.ended.await;
    }
}
