//! Builds the tokio runtime and its environment, and shuts them down.

use std::future::Future;
use std::io;
use std::time::Duration;

use tokio::signal::unix::{SignalKind, signal};

use crate::{DiskOptions, Seed, SocketBuffers, TokioEnv};

/// How many threads poll tasks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Workers {
    /// As many as the machine has cores.
    Cores,
    /// This many.
    Count(usize),
    /// None: the thread that calls [`Runtime::block_on`] polls them. For tests and for counting instructions.
    Caller,
}

/// What to build.
#[derive(Clone, Debug)]
pub struct RuntimeOptions {
    /// Threads that poll tasks.
    pub workers: Workers,
    /// Threads and thresholds of the disk.
    pub disk: DiskOptions,
    pub sockets: SocketBuffers,
    /// Where randomness comes from.
    pub seed: Seed,
}

impl Default for RuntimeOptions {
    fn default() -> Self {
        RuntimeOptions {
            workers: Workers::Cores,
            disk: DiskOptions::default(),
            sockets: SocketBuffers::default(),
            seed: Seed::OperatingSystem,
        }
    }
}

/// A tokio runtime and its environment.
#[derive(Debug)]
pub struct Runtime {
    tokio: tokio::runtime::Runtime,
    env: TokioEnv,
}

impl Runtime {
    /// Starts the threads.
    ///
    /// # Errors
    /// The operating system refuses threads, the poller or a seed.
    pub fn new(options: &RuntimeOptions) -> io::Result<Runtime> {
        let mut builder = match options.workers {
            Workers::Caller => tokio::runtime::Builder::new_current_thread(),
            Workers::Cores => tokio::runtime::Builder::new_multi_thread(),
            Workers::Count(count) => {
                let mut builder = tokio::runtime::Builder::new_multi_thread();
                builder.worker_threads(count.max(1));
                builder
            }
        };
        let tokio = builder.enable_all().thread_name("ottla-worker").build()?;
        let env = TokioEnv::new(
            tokio.handle().clone(),
            options.seed,
            options.disk.clone(),
            options.sockets,
        )?;
        Ok(Runtime { tokio, env })
    }

    /// The environment.
    #[must_use]
    pub fn env(&self) -> &TokioEnv {
        &self.env
    }

    /// Runs `future` to its end.
    pub fn block_on<F: Future>(&self, future: F) -> F::Output {
        // Tokio's function is large, so all callers share one copy of it.
        let mut output = None;
        let run = Box::pin(async { output = Some(future.await) });
        (self.tokio).block_on::<std::pin::Pin<Box<dyn Future<Output = ()> + '_>>>(run);
        output.expect("the future has ended")
    }

    /// Drops all tasks at their next suspension point, and waits up to `grace` for work that cannot be dropped. Then releases
    /// the locks of directories, and waits as long for changes that are under way. Files are
    /// not synced: the program shuts the node down before.
    pub fn shutdown(self, grace: Duration) {
        let Runtime { tokio, env } = self;
        tokio.shutdown_timeout(grace);
        env::Env::disk(&env).unlock_all(grace);
    }
}

/// A signal that asks the process to end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signal {
    /// SIGINT: Ctrl-C.
    Interrupt,
    /// SIGTERM: a supervisor.
    Terminate,
    /// SIGHUP: the terminal was closed.
    Hangup,
}

/// Receives SIGINT, SIGTERM and SIGHUP. Signals that arrive between two calls of [`Signals::next`] are kept; several of
/// one kind count as one.
#[derive(Debug)]
pub struct Signals {
    interrupt: tokio::signal::unix::Signal,
    terminate: tokio::signal::unix::Signal,
    /// `None` under `nohup`, where the process should survive its terminal.
    hangup: Option<tokio::signal::unix::Signal>,
}

impl Signals {
    /// Receives signals from this call on. They no longer end the process by themselves, even if this value is dropped.
    ///
    /// # Errors
    /// The handlers cannot be installed.
    ///
    /// # Panics
    /// Outside a [`Runtime`].
    pub fn listen() -> io::Result<Signals> {
        let hangup = match crate::os::is_hangup_ignored() {
            true => None,
            false => Some(signal(SignalKind::hangup())?),
        };
        Ok(Signals {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
            hangup,
        })
    }

    /// Waits for the next signal.
    pub async fn next(&mut self) -> Signal {
        let hangup = async {
            match &mut self.hangup {
                Some(hangup) => hangup.recv().await,
                None => std::future::pending().await,
            }
        };
        match env::race3(self.interrupt.recv(), self.terminate.recv(), hangup).await {
            env::Either3::First(_) => Signal::Interrupt,
            env::Either3::Second(_) => Signal::Terminate,
            env::Either3::Third(_) => Signal::Hangup,
        }
    }
}

#[cfg(test)]
mod tests {
    use env::{Clock, Env, Spawner, Task};

    use super::*;

    #[test]
    fn every_kind_of_runtime_runs_tasks_and_ends() {
        for workers in [Workers::Cores, Workers::Count(3), Workers::Caller] {
            let runtime = Runtime::new(&RuntimeOptions {
                workers,
                ..RuntimeOptions::default()
            })
            .unwrap();
            let env = runtime.env().clone();
            runtime.block_on(async {
                let clock = *env.clock();
                let start = clock.mono();
                env.spawner()
                    .spawn("sleeper", clock.sleep_until(start.after_ms(5)))
                    .ended()
                    .await;
                assert!(clock.mono() >= start.after_ms(5));
                assert_eq!(env.spawner().offload("sum", || 2 + 2).await, 4);
            });
            env.spawner().spawn("endless", std::future::pending());
            runtime.shutdown(Duration::from_secs(5));
        }
    }

    #[test]
    fn a_signal_that_comes_while_nobody_asks_is_told() {
        let runtime = Runtime::new(&RuntimeOptions::default()).unwrap();
        let seen = runtime.block_on(async {
            let mut signals = Signals::listen().unwrap();
            let mut others = Signals::listen().unwrap();
            let me = rustix::process::getpid();
            rustix::process::kill_process(me, rustix::process::Signal::TERM).unwrap();
            // The signal has arrived by now.
            let heard = others.next().await;
            (heard, signals.next().await)
        });
        assert_eq!(seen, (Signal::Terminate, Signal::Terminate));
    }
}
