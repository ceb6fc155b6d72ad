//! The plugins and the options of a worker, and the handle of one that runs.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use client::admin::NewTopic;
use client::table::{Table, TableError, TableOptions};
use client::{Client, Producer};
use connect_data::settings::{Note, suggestion};
use connect_data::{Converter, Part, Plugin, Plugins, Predicate, Transform};
use env::{Clock, Either, Env, Mutex, Spawner, Task, race, watch};
use tokio::sync::Notify;

use crate::connectors::{FileSink, FileSource, Generator};
use crate::kind::Kind;
use crate::plan::{Layout, Plan, secret_files, secrets};
use crate::run::progress::Progress;
use crate::store::{Configs, SourceOffsets, Statuses, Stored, TaskId};
use crate::{Access, Config, Loggers, Mistakes, Resources, Response, Sink, Source, Str, rest, run};

/// A worker loads each of its topics when it starts, and only closed segments are compacted.
const SEGMENT_BYTES: u32 = 4 << 20;
const IN_CLEAR_TEXT: &str = "This secret is in the topic of configurations in clear text. Change the connector, or \
                             start all workers with the same --key-file.";

/// The connectors and other plugins that a worker has.
#[must_use]
pub struct Worker<E: Env> {
    pub(crate) kinds: Vec<Kind<E>>,
    pub(crate) plugins: Plugins,
    pub(crate) resources: Resources,
    pub(crate) access: Access,
    pub(crate) loggers: Loggers,
}

/// How a worker takes part in its cluster.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Options {
    /// The brokers, and how to log in to them.
    pub client: client::ClientOptions,
    /// The name of this worker in the status of its tasks.
    pub worker_id: String,
    /// Workers with the same group share their connectors. The names of their topics and their
    /// transactional ids start with it. Default: `ottla-connect`.
    pub group: String,
    /// The replicas of the group's topics. By default the brokers decide.
    pub replication_factor: Option<i16>,
    /// After this time without a heartbeat, other workers take over the tasks. Default: 10 s.
    pub session_timeout: Duration,
}

/// A worker that runs. Clones share it.
#[derive(Clone)]
pub struct Running<E: Env> {
    shared: Arc<Shared<E>>,
    stop: Arc<watch::Sender<bool>>,
    has_ended: watch::Receiver<bool>,
}

/// What the REST handlers and the tasks of a worker share.
pub(crate) struct Shared<E: Env> {
    pub env: E,
    pub worker: Worker<E>,
    pub options: Options,
    pub client: Client<E>,
    pub configs: Table<E, Configs>,
    pub offsets: Table<E, SourceOffsets>,
    pub statuses: Table<E, Statuses>,
    pub status_producer: Producer<E>,
    /// The tasks that run here.
    pub local: Mutex<BTreeMap<TaskId, Arc<Progress>>>,
    /// Wakes the publisher of statuses.
    pub status_changed: Arc<Notify>,
}

impl<E: Env> Default for Worker<E> {
    fn default() -> Self {
        let empty = Worker {
            kinds: Vec::new(),
            plugins: Plugins::standard(),
            resources: Resources::default(),
            access: Access::default(),
            loggers: Loggers::default(),
        };
        (empty.source::<FileSource<E>>())
            .sink::<FileSink<E>>()
            .source::<Generator<E>>()
    }
}

impl<E: Env> Worker<E> {
    /// A worker with the file connectors, the generator, and the plugins of `ottla-connect-data`.
    pub fn new() -> Worker<E> {
        Worker::default()
    }

    /// Adds a kind of source.
    pub fn source<S: Source<E>>(mut self) -> Self {
        self.kinds.extend(Kind::source::<S>());
        self
    }

    /// Adds a kind of sink.
    pub fn sink<S: Sink<E>>(mut self) -> Self {
        self.kinds.extend(Kind::sink::<S>());
        self
    }

    /// Adds a converter.
    pub fn converter(mut self, plugin: Plugin<dyn Converter, Part>) -> Self {
        self.plugins.converters.push(plugin);
        self
    }

    /// Adds a transform.
    pub fn transform(mut self, plugin: Plugin<dyn Transform>) -> Self {
        self.plugins.transforms.push(plugin);
        self
    }

    /// Adds a predicate.
    pub fn predicate(mut self, plugin: Plugin<dyn Predicate>) -> Self {
        self.plugins.predicates.push(plugin);
        self
    }

    /// Gives connectors a value: see [`Context::resource`](crate::Context::resource).
    pub fn provide<T: Any + Clone + Send + Sync>(mut self, value: T) -> Self {
        self.resources = self.resources.with(value);
        self
    }

    /// Sets the paths, variables and hosts that connectors may use.
    pub fn access(mut self, access: Access) -> Self {
        self.access = access;
        self
    }

    /// Sets the loggers whose levels the REST API shows and changes.
    pub fn loggers(mut self, loggers: Loggers) -> Self {
        self.loggers = loggers;
        self
    }

    /// Validates a configuration that the operator has written, without a connection to any system.
    ///
    /// # Errors
    /// All mistakes.
    pub async fn check(&self, env: &E, options: &Options, config: &Config) -> Result<(), Mistakes> {
        Plan::new(env, self, options, config).await.map(drop)
    }

    /// Starts the worker in the background. It creates its topics, and waits for brokers that are down.
    ///
    /// # Errors
    /// The options are invalid.
    pub fn start(self, env: &E, options: Options) -> client::Result<Running<E>> {
        if let Err(why) = crate::plan::check_topic_name(&options.topic("placement")) {
            let message = format!("the group must be fit for the name of a topic. {why}");
            return Err(client::Error::Invalid(message));
        }
        let client = Client::with_config(env, options.client_config());
        let shared = Arc::new(Shared {
            env: env.clone(),
            worker: self,
            configs: Table::open(&client, options.table("configs")),
            offsets: Table::open(&client, options.table("offsets")),
            statuses: Table::open(&client, options.table("status")),
            status_producer: client.producer()?,
            client,
            options,
            local: Mutex::default(),
            status_changed: Arc::default(),
        });
        let (stop, is_stopping) = watch::channel(false);
        let (ended, has_ended) = watch::channel(false);
        let work = run::until_stopped(shared.clone(), is_stopping);
        let levels = crate::loggers::follow(shared.clone());
        let task = env.spawner().spawn("connect", async {
            race(work, levels).await;
        });
        env.spawner().spawn("connect", async move {
            task.ended().await;
            ended.send_replace(true);
        });
        Ok(Running {
            shared,
            stop: Arc::new(stop),
            has_ended,
        })
    }

    /// `None` if the connector has the current key, or cannot get it.
    fn sealed_anew(&self, stored: &Stored) -> Option<Stored> {
        let (keys, opened) = (self.access.keys()?, stored.open_to_run(&self.access).ok()?);
        if stored.seal.as_ref().is_some_and(|it| keys.is_current(it)) {
            return None;
        }
        let (layout, _) = Layout::of(self, &opened.config).ok()?;
        let mut new = stored.clone();
        new.masks.extend(secrets::masks(&layout, &opened.config));
        new.config = opened.config;
        new.close(&self.access, opened.author).ok()?;
        Some(new)
    }

    /// Finds a connector as Java does: by its class, without the package, or also without `Connector`.
    pub(crate) fn kind(&self, class: &str) -> Result<&Kind<E>, String> {
        let found = (self.kinds.iter()).rfind(|it| it.names().any(|name| name == class));
        found.ok_or_else(|| {
            let hint = suggestion(class, self.kinds.iter().flat_map(Kind::names));
            let mut all: Vec<_> = self.kinds.iter().map(Kind::short_name).collect();
            all.dedup();
            let all = all.join(", ");
            format!("There is no connector {class}.{hint} This worker has {all}, and cannot load Java's plugins.")
        })
    }
}

impl Options {
    /// The defaults.
    #[must_use]
    pub fn new(client: client::ClientOptions, worker_id: impl Into<String>) -> Options {
        Options {
            client,
            worker_id: worker_id.into(),
            group: "ottla-connect".to_owned(),
            replication_factor: None,
            session_timeout: Duration::from_secs(10),
        }
    }

    pub(crate) fn topic(&self, purpose: &str) -> Str {
        format!("{}-{purpose}", self.group).into()
    }

    /// Connectors must neither read these topics, which contain secrets, nor write them.
    pub(crate) fn is_own_topic(&self, topic: &str) -> bool {
        (topic.strip_prefix(&self.group))
            .is_some_and(|it| matches!(it, "-configs" | "-offsets" | "-status" | "-placement"))
    }

    pub(crate) fn new_topic(&self, topic: NewTopic) -> NewTopic {
        NewTopic {
            replication_factor: self.replication_factor,
            ..topic
        }
    }

    pub(crate) fn table(&self, purpose: &str) -> TableOptions {
        let mut table = TableOptions::new(self.topic(purpose), self.topic(purpose));
        table.topic =
            (self.new_topic(table.topic)).config("segment.bytes", SEGMENT_BYTES.to_string());
        table
    }

    /// The classic protocol lets a member choose its session timeout, so a takeover is quick.
    pub(crate) fn client_config(&self) -> client::Config {
        let mut group = client::GroupOptions::new(self.group.as_str());
        group.protocol = client::GroupProtocol::Classic;
        group.session_timeout = self.session_timeout;
        group.heartbeat_interval = self.session_timeout / 10;
        group.auto_commit = None;
        client::Config {
            client: self.client.clone(),
            producer: client::ProducerOptions {
                delivery_timeout: self.client.timeout,
                ..client::ProducerOptions::default()
            },
            transaction: client::TransactionOptions::new(""),
            consumer: client::ConsumerOptions::default(),
            group,
        }
    }
}

impl<E: Env> Running<E> {
    /// Responds to a request of the REST API. `target` is the path with the query.
    pub async fn handle(&self, method: &str, target: &str, body: &[u8]) -> Response {
        rest::handle(&self.shared, method, target, body).await
    }

    /// Waits until the worker has read the connectors.
    ///
    /// # Errors
    /// The brokers do not respond in time, or refuse. The worker keeps trying. After
    /// [`TableError::Unfit`], stop it: it could lose the offsets of sources.
    pub async fn ready(&self) -> Result<(), TableError> {
        let shared = &*self.shared;
        let mut position = shared.configs.position();
        let loaded = position.wait_for(Option::is_some);
        let limit = shared.options.client.timeout / 6;
        if shared.within(limit, loaded).await.is_none() {
            shared.configs.catch_up().await?;
        }
        let mut admin = shared.client.admin();
        SourceOffsets::check_topic(&mut admin, shared.options.topic("offsets")).await
    }

    /// Encrypts and signs all stored connectors with the current key, if all workers share it. The tasks go on.
    /// A worker that needs signatures adds none.
    ///
    /// # Errors
    /// The brokers do not respond in time, or refuse.
    pub async fn seal_all(&self) -> Result<(), TableError> {
        let Shared {
            configs, worker, ..
        } = &*self.shared;
        if !worker.access.keys().is_some_and(|it| it.is_shared()) {
            return Ok(());
        }
        for (name, stored) in configs.read(|it| it.connectors.clone()) {
            if worker.sealed_anew(&stored).is_none() {
                continue;
            }
            let decide = || {
                std::future::ready(configs.read(|configs| {
                    let new = (configs.connectors.get(&name)).and_then(|it| worker.sealed_anew(it));
                    let entries = new.map(|it| configs.put(&name, Some(&it)));
                    (entries.unwrap_or_default(), ())
                }))
            };
            configs.update(decide).await?;
            tracing::info!(connector = name, "stored a connector with the current key");
        }
        Ok(())
    }

    /// Ends the tasks in an orderly way, and leaves the group.
    pub async fn stop(&self) {
        self.stop.send_replace(true);
        self.ended().await;
    }

    /// Completes when the worker has ended: after [`Running::stop`], or because of a bug.
    pub async fn ended(&self) {
        // The sender is dropped only after the end.
        let _ = self.has_ended.clone().wait_for(|it| *it).await;
    }
}

impl<E: Env> Shared<E> {
    /// Validates a stored connector on this worker.
    pub async fn plan(&self, stored: &Stored) -> Result<Plan<'_, E>, Mistakes> {
        let opened = stored.open_to_run(&self.worker.access)?;
        let (worker, options) = (&self.worker, &self.options);
        Plan::written_by(opened.author, &self.env, worker, options, &opened.config).await
    }

    /// As [`Shared::plan`], with the checks that depend on other connectors' secrets.
    pub async fn plan_task(&self, id: &TaskId, stored: &Stored) -> Result<Plan<'_, E>, Mistakes> {
        // The same version can have got another seal since the task was assigned.
        let newest = (self.configs).read(|it| it.connectors.get(&id.connector).cloned());
        let newest = newest.filter(|it| it.version == stored.version);
        let stored = newest.as_deref().unwrap_or(stored);
        let mut plan = self.plan(stored).await?;
        let config = stored.open(&self.worker.access)?;
        let exposed = secret_files::exposed_by(self, &id.connector, &config);
        plan.redactor.mistakes(exposed).or(())?;
        if stored.seal.is_none() && self.worker.access.keys().is_some() {
            let (layout, _) = Layout::of(&self.worker, &stored.config)?;
            let in_clear = secrets::masks(&layout, &stored.config).into_keys();
            plan.notes
                .extend(in_clear.map(|it| Note::new(it, IN_CLEAR_TEXT)));
        }
        Ok(plan)
    }

    pub async fn sleep(&self, duration: Duration) {
        let clock = self.env.clock();
        clock.sleep_until(clock.mono().after(duration)).await;
    }

    /// The result of `work`, unless it takes longer than `limit`.
    pub async fn within<T>(&self, limit: Duration, work: impl Future<Output = T>) -> Option<T> {
        match race(work, self.sleep(limit)).await {
            Either::First(result) => Some(result),
            Either::Second(()) => None,
        }
    }

    /// Creates a topic unless it exists. Who may not create topics can still use one that exists.
    pub async fn ensure_topic(&self, topic: &NewTopic) -> client::Result<()> {
        let mut admin = self.client.admin();
        let described = admin.describe_topics(std::slice::from_ref(&topic.name));
        if described.await?.iter().all(|(_, it)| it.is_ok()) {
            return Ok(());
        }
        match admin
            .create_topics(std::slice::from_ref(topic), false)
            .await?
            .pop()
        {
            Some((_, Err(error)))
                if error.code() != Some(client::ErrorCode::TOPIC_ALREADY_EXISTS) =>
            {
                Err(error)
            }
            _ => Ok(()),
        }
    }
}
