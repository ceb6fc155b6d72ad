//! An instance of an application: its options, and the start and end of its run.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use client::{Client, Str};
use env::{Either, Env, race};
use topology::{Plan, TaskOptions};

use crate::backend::{Backend, Memory};
use crate::error::{Result, StreamsError};
use crate::handle::{Endpoint, Handle};
use crate::instance::Instance;
use crate::job::blocking;
use crate::observer::Observer;
use crate::settings::configure;
use crate::view::Local;

/// Runs a topology, exactly once. Start it in as many processes as you like: they share the work.
///
/// It takes its connections and timeouts from the [`Client`]. It always reads only committed
/// records. It reads a new input from its start, unless [`Source::start_at_end`](topology::Source::start_at_end)
/// says otherwise, so it refuses the property `auto.offset.reset=latest`.
/// With `auto.offset.reset=none`, a missing offset stops the application. It refuses the settings
/// of a consumer group that it cannot follow.
#[must_use = "`run` starts the application"]
pub struct Streams<E: Env> {
    client: Client<E>,
    plan: Plan,
    options: Options,
    backend: Box<dyn Backend>,
    handle: Handle,
}

#[derive(Clone)]
pub(crate) struct Options {
    pub task: TaskOptions,
    pub commit_interval: Duration,
    pub buffer_bytes: usize,
    pub transaction_timeout: Option<Duration>,
    pub has_javas_time: bool,
    pub skips_global_rows: bool,
    /// Whether an input without a valid committed offset is an error.
    pub needs_offsets: bool,
    pub start_timeout: Duration,
    pub purge_interval: Duration,
    pub cleanup_delay: Duration,
    pub close_when_idle: Option<Duration>,
    pub standbys: Option<u16>,
    pub endpoint: Option<Endpoint>,
    pub observer: Option<Arc<dyn Observer>>,
}

impl<E: Env> Streams<E> {
    /// An instance with the default options. It does not connect yet.
    pub fn new(client: Client<E>, plan: Plan) -> Streams<E> {
        Streams {
            client,
            options: Options {
                task: TaskOptions::default(),
                commit_interval: Duration::from_millis(100),
                buffer_bytes: 8 << 20,
                transaction_timeout: None,
                has_javas_time: false,
                skips_global_rows: false,
                needs_offsets: false,
                start_timeout: Duration::from_secs(120),
                purge_interval: Duration::from_secs(30),
                cleanup_delay: Duration::from_secs(600),
                close_when_idle: None,
                standbys: None,
                endpoint: None,
                observer: None,
            },
            backend: Box::new(Memory::default()),
            handle: Handle::new(&plan),
            plan,
        }
    }

    /// Where to keep the stores. Default: in memory, so that each start restores them.
    ///
    /// A backend with files also keeps the identity of the instance. After a crash, the instance
    /// gets its tasks back without waiting for a session timeout. A copy of its directory
    /// keeps the state, and gets another identity.
    pub fn state(mut self, backend: impl Backend) -> Self {
        self.backend = Box::new(backend);
        self
    }

    /// Writes records that cannot be processed to this topic, in the same transaction as the
    /// results. Default: such a record stops the application.
    pub fn dead_letters(mut self, topic: impl Into<Str>) -> Self {
        self.options.task.dead_letters = Some(topic.into());
        self
    }

    /// Logs, counts and skips a record that a global table cannot read. Its key keeps the row before.
    /// Default: such a record stops the application, also with dead letters.
    pub fn skip_unreadable_global_rows(mut self) -> Self {
        self.options.skips_global_rows = true;
        self
    }

    /// Processes records as they arrive, and lets each operator follow the largest timestamp that it
    /// has seen, as Kafka Streams does. The results then depend on lag and crashes. Default: time and
    /// records wait for the earlier input that the application has not processed.
    pub fn time_as_in_java(mut self) -> Self {
        self.options.has_javas_time = true;
        self
    }

    /// Treats a record as bad if its timestamp is further ahead of the clock. Default: 15 min, but only
    /// for a record that reaches a window, a join of streams, a suppression or an expiring store.
    ///
    /// It also repairs the committed time after such a record: the windows that it has closed open
    /// again.
    pub fn future_max(mut self, time: Duration) -> Self {
        self.options.task.future_max = Some(time);
        self
    }

    /// Lets stream time follow the clock once a task has had no input and no lag for `time`. So
    /// the last windows of a quiet topic close. Default: only records advance stream time.
    pub fn close_when_idle(mut self, time: Duration) -> Self {
        self.options.close_when_idle = Some(time);
        self
    }

    /// How often to commit. Results become visible with their commit. Default: 100 ms.
    pub fn commit_interval(mut self, interval: Duration) -> Self {
        self.options.commit_interval = interval;
        self
    }

    /// Commits early when outputs and state changes take this much memory. One such buffer fills
    /// while the one before is committed. A fetch takes a 32nd of it from each input. The records that
    /// wait for their turn take four times as much, or an eighth for each input if that is more.
    /// Default: 8 MiB.
    pub fn buffer_bytes(mut self, bytes: usize) -> Self {
        self.options.buffer_bytes = bytes;
        self
    }

    /// How long a commit may take. An instance that dies in a commit delays readers for so long,
    /// unless it restarts. Default: the client's `transaction.timeout.ms` if that is changed, or 10 s.
    pub fn transaction_timeout(mut self, timeout: Duration) -> Self {
        self.options.transaction_timeout = Some(timeout);
        self
    }

    /// How long to wait for brokers at the start, for missing topics, and for members with another
    /// topology to leave. Default: 2 min.
    pub fn start_timeout(mut self, timeout: Duration) -> Self {
        self.options.start_timeout = timeout;
        self
    }

    /// How often to delete processed records from repartition topics. Default: 30 s.
    pub fn purge_interval(mut self, interval: Duration) -> Self {
        self.options.purge_interval = interval;
        self
    }

    /// How long to keep the local state of a task that has moved away, or of a store that the
    /// topology has lost. Default: 10 min.
    pub fn cleanup_delay(mut self, delay: Duration) -> Self {
        self.options.cleanup_delay = delay;
        self
    }

    /// Has other instances keep so many copies of each task's state. This sets
    /// `streams.num.standby.replicas` of the group, and needs the permission for that. Default: the
    /// group keeps its setting, which starts as 0.
    pub fn standbys(mut self, count: u16) -> Self {
        self.options.standbys = Some(count);
        self
    }

    /// The address at which your application answers queries, for [`Handle::owner_of`].
    pub fn endpoint(mut self, host: impl Into<String>, port: u16) -> Self {
        let host = host.into();
        self.options.endpoint = Some(Endpoint { host, port });
        self
    }

    #[doc(hidden)]
    pub fn observer(mut self, observer: Arc<dyn Observer>) -> Self {
        self.options.observer = Some(observer);
        self
    }

    /// For queries, metrics and stopping, from any thread.
    #[must_use]
    pub fn handle(&self) -> Handle {
        self.handle.clone()
    }

    /// Runs until [`Handle::stop`]. Then it commits, leaves the group and closes the state.
    ///
    /// Failed brokers, lost connections and rebalances do not end it: see [`Handle::trouble`]. To
    /// drop the future is as safe as a crash.
    ///
    /// # Errors
    /// See [`StreamsError`].
    pub async fn run(self) -> Result<()> {
        let (backend, is_damaged) = (self.backend, AtomicBool::new(false));
        let local = Arc::new(Local {
            backend,
            is_damaged,
        });
        let mut options = self.options;
        let result = async {
            let client = configure(&self.client, &self.plan, &mut options)?;
            let run = || {
                let (client, plan, options) = (client.clone(), self.plan.clone(), options.clone());
                let (local, handle) = (local.clone(), self.handle.clone());
                Box::pin(Instance::run(client, plan, options, local, handle))
            };
            match run().await {
                Err(error) if is_damage(&error, &local) => {
                    tracing::warn!(%error, "the local state is damaged; restoring it");
                    let local = local.clone();
                    let reset = move || Ok(local.backend.reset()?);
                    blocking(client.env(), "the backend", reset).await?;
                    run().await
                }
                result => result,
            }
        };
        let result = result.await;
        let closed = local.backend.close().await;
        result.and(closed.map_err(StreamsError::from))
    }

    /// As [`Streams::run`], and stops when `stop` completes, for example on a signal.
    ///
    /// # Errors
    /// See [`StreamsError`].
    pub async fn run_until(self, stop: impl Future) -> Result<()> {
        let handle = self.handle();
        let mut run = std::pin::pin!(self.run());
        if let Either::First(result) = race(&mut run, stop).await {
            return result;
        }
        handle.stop();
        run.await
    }
}

fn is_damage(error: &StreamsError, local: &Local) -> bool {
    matches!(error, StreamsError::State(error) if error.kind() == io::ErrorKind::InvalidData)
        || local.is_damaged.load(Ordering::Relaxed)
}
