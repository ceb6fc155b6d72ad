//! The main loop of an instance. Each turn does whatever can be done without waiting for a broker.
//!
//! ```text
//! assigned --lookup--> restoring --stores and globals at their ends--> running
//! ```
//!
//! | Module | Part of a turn |
//! |---|---|
//! | `group` | joins, follows the assignment, and gives up tasks |
//! | `adopt`, `state_checks` | checks the local state of new tasks, and starts those that are restored |
//! | `restore` | reads changelogs and global topics into the backend |
//! | `process`, `running` | feeds the running tasks, and lets them work |
//! | `watch` | tells a task how far the tasks before it have got |
//! | `commit` | starts a transaction, and applies it to the backend when it is committed |
//! | `refusals`, `report` | finds a record that a broker refuses; counts and logs committed work |
//! | `purge` | deletes the records of internal topics that no task needs |
//! | `upkeep` | does the work that can wait, such as deleting unused state |
//!
//! There is one way to recover from every temporary error: drop all tasks and the producer, and
//! adopt the assignment again. Only this loop changes the catalog and the stores.

mod group;

mod adopt;
mod restore;
mod state_checks;

mod commit;
mod process;
mod running;
mod watch;

mod refusals;
mod report;

mod purge;
mod upkeep;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use client::group::streams::StreamsMember;
use client::{Client, Consumer, TimestampMs, TransactionalProducer};
use env::entropy::fresh_id;
use env::{Clock, Entropy, Env, Mono, Spawner, race3};
use topology::Plan;

use crate::backend::Write;
use crate::catalog::Catalog;
use crate::error::{Result, StreamsError, is_temporary};
use crate::fetcher::Fetcher;
use crate::handle::Handle;
use crate::job::{Job, blocking};
use crate::limits::Limits;
use crate::lookup::{Found, Role};
use crate::observer::Event;
use crate::streams::Options;
use crate::topics::Sizes;
use crate::view::{Local, Spaces, View};
use commit::InFlight;
use refusals::Refusals;
use report::Report;
use restore::Restoring;
use running::Running;
use upkeep::Upkeep;
use watch::Watching;

type ClientJob<E, T> = Option<Job<E, client::Result<T>>>;

pub(crate) struct Instance<E: Env> {
    env: E,
    client: Client<E>,
    plan: Plan,
    options: Options,
    handle: Handle,
    local: Arc<Local>,
    catalog: Catalog,

    /// The check of the user's topics, which comes before the first join.
    preparing: ClientJob<E, Option<String>>,
    is_prepared: bool,
    member: Option<StreamsMember<E>>,
    has_ever_joined: bool,
    /// The assignment, and [`Role::Global`] if the topology has global stores.
    wanted: BTreeSet<Role>,
    /// Whether the coordinator waits to hear that tasks were given up.
    owes_release: bool,
    /// What keeps the application from starting, and since when.
    obstacle: Option<(Mono, String)>,

    lookup: ClientJob<E, Found>,
    sizes: Arc<Sizes>,
    limits: Limits<E>,
    restoring: BTreeMap<Role, Restoring>,
    running: BTreeMap<Role, Running>,
    inputs: Fetcher<E>,
    changelogs: Fetcher<E>,
    watching: Watching<E>,
    /// Counts the calls of `process`.
    turns: u64,

    starting_producer: ClientJob<E, TransactionalProducer<E>>,
    /// `None` while a commit has it.
    producer: Option<TransactionalProducer<E>>,
    in_flight: Option<InFlight<E>>,
    commit_at: Mono,
    /// The size of the batches of the producer.
    batch_bytes: usize,
    refusals: Refusals,
    report: Report,

    upkeep: Upkeep<E>,
    /// The last temporary error, until the instance has overcome it.
    failure: Option<String>,
    failures: u32,
    /// No request is started again before this time.
    retry_at: Mono,
    /// When a clean stop gives up its last commit.
    stop_by: Option<Mono>,
}

impl<E: Env> Instance<E> {
    pub async fn run(
        client: Client<E>,
        plan: Plan,
        options: Options,
        local: Arc<Local>,
        handle: Handle,
    ) -> Result<()> {
        let env = client.env().clone();
        let catalog = load_catalog(&env, &plan, &local).await?;
        let fetcher = |is_input: bool| {
            let config = client.config().clone();
            let mut consumer = config.consumer;
            if is_input {
                let share = i32::try_from(options.buffer_bytes / 32).unwrap_or(i32::MAX);
                consumer.partition_bytes_max = consumer.partition_bytes_max.min(share);
            }
            let bytes_max = i32::try_from(options.buffer_bytes).unwrap_or(i32::MAX);
            consumer.fetch_bytes_max = consumer.fetch_bytes_max.min(bytes_max);
            let consumer = Consumer::new(&env, config.client, consumer);
            Fetcher::start(&env, consumer, handle.wake())
        };
        let now = env.clock().mono();
        let mut instance = Instance {
            inputs: fetcher(true),
            changelogs: fetcher(false),
            preparing: None,
            is_prepared: false,
            member: None,
            has_ever_joined: false,
            wanted: BTreeSet::new(),
            owes_release: false,
            obstacle: None,
            lookup: None,
            sizes: Arc::default(),
            restoring: BTreeMap::new(),
            running: BTreeMap::new(),
            starting_producer: None,
            producer: None,
            in_flight: None,
            commit_at: now,
            batch_bytes: client.config().producer.batch_bytes,
            refusals: Refusals::default(),
            report: Report::default(),
            limits: Limits::new(&client, &plan),
            watching: Watching::new(),
            turns: 0,
            upkeep: Upkeep::new(now, env.clock().wall().0, &options),
            failure: None,
            failures: 0,
            retry_at: now,
            stop_by: None,
            env,
            client,
            plan,
            options,
            handle,
            local,
            catalog,
        };
        let result = instance.work().await;
        instance.leave().await;
        instance.finish_emptying().await;
        result
    }

    async fn work(&mut self) -> Result<()> {
        // The identity is stored before the brokers learn it.
        self.store(Vec::new()).await?;
        loop {
            let began = self.now();
            let is_busy = match self.turn().await {
                Err(StreamsError::Client(error)) if is_temporary(&error) => {
                    self.recover(&error);
                    true
                }
                turned => turned?,
            };
            self.publish();
            if self.has_stopped() {
                return Ok(());
            }
            match is_busy {
                true => self.env.spawner().yield_now().await,
                false => self.wait(began).await,
            }
        }
    }

    /// Returns whether the next turn may have work at once.
    async fn turn(&mut self) -> Result<bool> {
        if self.handle.is_stopping() && self.stop_by.is_none() {
            self.stop_by = Some(self.now().after(self.client.config().client.timeout));
        }
        self.inputs.check()?;
        self.changelogs.check()?;
        self.finish_commit().await?;
        self.follow_group().await?;
        self.keep_producer()?;
        self.adopt().await?;
        let has_restored = self.restore().await?;
        self.start_restored()?;
        self.watch()?;
        let has_processed = self.process().await?;
        let has_sealed = self.start_commit().await?;
        self.keep_up().await?;
        self.report.log(self.now());
        Ok(has_restored || has_processed || has_sealed)
    }

    /// `began` is the start of the last turn, which has dealt with all earlier deadlines.
    async fn wait(&mut self, began: Mono) {
        let obstacle = self.obstacle.as_ref();
        let deadlines = [
            Some(self.retry_at),
            self.has_uncommitted().then_some(self.commit_at),
            self.next_punctuation(),
            self.next_watch(),
            self.running
                .values()
                .filter_map(Running::retry_at)
                .filter(|at| *at > began)
                .min(),
            obstacle.map(|(since, _)| since.after(self.options.start_timeout)),
            self.stop_by,
        ];
        let deadlines = deadlines.into_iter().flatten().filter(|at| *at > began);
        let until = deadlines.fold(self.upkeep.due, Mono::min);
        let member = self.member.as_ref();
        let heartbeat = async {
            match member {
                Some(member) => member.changed().await,
                None => std::future::pending().await,
            }
        };
        let timer = self.env.clock().sleep_until(until);
        race3(self.handle.wake().notified(), heartbeat, timer).await;
    }

    /// Drops all uncommitted work. The next producer aborts the transaction if it is still open.
    fn recover(&mut self, error: &client::Error) {
        tracing::warn!(%error, "going on from the last commit");
        self.drop_work();
        self.handle.status().metrics.recoveries += 1;
        self.retry_later(error.to_string());
    }

    fn drop_work(&mut self) {
        for role in self.roles() {
            self.drop_role(role);
        }
        (self.lookup, self.in_flight) = (None, None);
        (self.starting_producer, self.producer) = (None, None);
    }

    fn retry_later(&mut self, why: String) {
        self.failure = Some(why);
        self.retry_at = self
            .now()
            .after_ms(types::backoff_ms(25, self.failures, 1600));
        self.failures = self.failures.saturating_add(1);
    }

    /// Whether a request that has failed may be started again.
    fn may_ask(&self) -> bool {
        self.stop_by.is_none() && self.now() >= self.retry_at
    }

    fn has_stopped(&self) -> bool {
        let is_done = !self.has_uncommitted() && self.in_flight.is_none();
        self.stop_by.is_some_and(|by| is_done || self.now() >= by)
    }

    fn roles(&self) -> Vec<Role> {
        let roles = self.restoring.keys().chain(self.running.keys());
        roles.copied().collect()
    }

    fn drop_role(&mut self, role: Role) {
        if let Some(view) = self.handle.status().views.get_mut(&role) {
            *view = None;
        }
        for at in self
            .restoring
            .remove(&role)
            .iter()
            .flat_map(|it| it.partitions())
        {
            self.changelogs.unassign(at);
        }
        for input in self.running.remove(&role).iter().flat_map(|it| &it.inputs) {
            self.inputs.unassign(&input.at);
        }
    }

    /// Gives the writes and the changes of the catalog to the backend, as one batch.
    async fn store(&mut self, mut batch: Vec<Write>) -> Result<()> {
        let changed = self.catalog.write_changes(&mut batch);
        if batch.is_empty() {
            return Ok(());
        }
        let local = self.local.clone();
        let apply = move || Ok(local.backend.apply(&batch)?);
        blocking(&self.env, "the backend", apply).await?;
        self.local.backend.flush().await?;
        let Some(observer) = &self.options.observer else {
            return Ok(());
        };
        for key in changed {
            if let (Some(spec), Some(entry)) = (self.plan.store(&key.0), self.catalog.get(&key)) {
                let space = Some(crate::backend::Space(entry.space));
                let view = View::new(&self.local, &vec![space; spec.id.0 + 1].into());
                observer.observe(Event::Stored(spec, &entry.positions, &view));
            }
        }
        Ok(())
    }

    /// Tells the handle how things stand.
    fn publish(&mut self) {
        let view = |spaces: &Spaces| View::new(&self.local, spaces);
        let mut views = BTreeMap::new();
        for role in self
            .wanted
            .iter()
            .filter(|it| !matches!(it, Role::Standby(_)))
        {
            let is_global = *role == Role::Global;
            let global = (self.restoring.get(role)).filter(|it| is_global && it.is_restored());
            let running = self.running.get(role).map(|it| &it.spaces);
            views.insert(*role, running.or(global.map(|it| &it.spaces)).map(view));
        }
        let count = |is: fn(&Role) -> bool| self.wanted.iter().filter(|role| is(role)).count();
        let active = count(|role| matches!(role, Role::Active(_)));
        let has_producer = self.producer.is_some() || self.in_flight.is_some();
        if has_producer && self.lookup.is_none() && self.roles().len() >= self.wanted.len() {
            self.failure = None;
        }
        let member = self.member.as_ref();
        let trouble = (self.obstacle.as_ref().map(|(_, why)| why.clone()))
            .or_else(|| self.failure.clone())
            .or_else(|| Some(format!("cannot reach the group: {}", member?.trouble()?)))
            .or_else(|| self.running.values().find_map(|it| it.trouble(self.now())))
            .or_else(|| self.watching.trouble.clone())
            .or_else(|| self.inputs.trouble())
            .or_else(|| self.changelogs.trouble());
        let status = &mut *self.handle.status();
        (status.views, status.trouble) = (views, trouble);
        status.has_assignment = self.is_admitted() && !self.sizes.is_empty();
        status.sizes = self.sizes.clone();
        status.endpoints = member.map(StreamsMember::endpoints).unwrap_or_default();
        let metrics = &mut status.metrics;
        metrics.running_tasks = self.running.len();
        metrics.restoring_tasks = active.saturating_sub(self.running.len());
        metrics.standby_tasks = count(|role| matches!(role, Role::Standby(_)));
        let lags = self.running.values().flat_map(|it| it.lags(&self.inputs));
        metrics.lag = lags.collect();
        let held = self
            .running
            .values()
            .filter_map(|it| Some(it.watch.as_ref()?.held_for(self.now())));
        metrics.time_held = held.max().unwrap_or_default();
        let restored = self.restoring.values().flat_map(Restoring::partitions);
        metrics.restore_lag = restored.filter_map(|at| self.changelogs.lag(at)).sum();
    }

    fn observe(&self, event: Event<'_>) {
        if let Some(observer) = &self.options.observer {
            observer.observe(event);
        }
    }

    fn now(&self) -> Mono {
        self.env.clock().mono()
    }

    fn wall(&self) -> TimestampMs {
        self.env.clock().wall().into()
    }

    /// The wall time of the next punctuator, as a deadline.
    fn next_punctuation(&self) -> Option<Mono> {
        let is_open = self.is_open_for_input();
        let tasks = self
            .running
            .iter()
            .filter(|(role, _)| is_open && self.wanted.contains(role));
        let next = tasks
            .filter_map(|(_, it)| it.task.next_punctuation())
            .min()?;
        let wait_ms = next.0.saturating_sub(self.wall().0).max(1);
        Some(self.now().after(Duration::from_millis(wait_ms as u64)))
    }
}

impl<E: Env> Drop for Instance<E> {
    /// Queries end with the run, also if its future is dropped.
    fn drop(&mut self) {
        let mut status = self.handle.status();
        status.views.clear();
        status.has_assignment = false;
    }
}

async fn load_catalog<E: Env>(env: &E, plan: &Plan, local: &Arc<Local>) -> Result<Catalog> {
    let (application, local) = (plan.application().to_owned(), local.clone());
    // In the simulator, instances in one process differ only in their application and the time.
    let name = types::fnv1a(&application) ^ env.clock().mono().0;
    let process_id = fresh_id(&mut env.entropy().stream("process id", name)).to_string();
    let load = move || Catalog::load(&*local.backend, &application, process_id);
    blocking(env, "the backend", load).await
}
