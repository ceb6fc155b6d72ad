//! The node's schema registry. The crate `registry` answers the requests.
//!
//! | Module | Contents |
//! |---|---|
//! | `config` | `ottla.schemas.listener` |
//! | `routes` | translates between HTTP and the registry's requests |
//! | `login` | finds out who the sender is, and what the ACLs allow |
//!
//! The registry has a thread of its own, so producers never wait for it. It reaches the cluster as
//! a client of this node's inter-broker listener, with the node's own login.

pub(crate) mod config;
mod login;
mod routes;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use admin::address::is_wildcard;
use admin::exit::{Exit, Failure};
use anyhow::{Context as _, Result};
use broker::config::address;
use broker::program::{InvalidRecords, SchemaValidator};
use broker_tokio::Monitor;
use client::{Client, Config};
use env::{Env as _, Listener as _, Network as _, Spawner as _};
use env_tokio::net::TokioListener;
use env_tokio::{DiskOptions, Seed, SocketBuffers, TokioEnv};
use futures_util::future::BoxFuture;
use http::{Hosts, Limits, Options, Tls};
use metadata::configs::SAFE_REPLICAS;
use records::RecordViews;
use registry::service::{BODY_BYTES_MAX, Service, ServiceOptions, Status};

use self::config::KEY;
pub use self::config::SchemasConfig;
use self::login::Logins;
use crate::http_port::aside;

/// Confluent's clients give up after 15 s, and should get the reason before that.
const CLUSTER_TIMEOUT: Duration = Duration::from_secs(10);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);
/// Each producer and consumer can keep one. Idle ones give way to new ones.
const CONNECTIONS_MAX: usize = 256;
/// Up to this size, a body that is too large gets the error of the API.
const DISCARDED_BYTES_MAX: u64 = 16 * BODY_BYTES_MAX as u64;
pub(crate) const STOP_GRACE: Duration = Duration::from_secs(2);

/// The registry, from the time when its port is bound.
pub(crate) struct Schemas {
    pub url: String,
    pub http: Arc<http::Counters>,
    env: TokioEnv,
    tls: Tls,
    hosts: Hosts,
    /// It starts when the node serves clients.
    service: OnceLock<Service<TokioEnv>>,
}

impl Schemas {
    /// Binds the port, so that a node fails early if it is taken. Connections wait until [`Schemas::serve`].
    pub async fn bind(config: SchemasConfig) -> Result<(Arc<Schemas>, TokioListener)> {
        let runtime = aside::start_runtime("ottla-schemas");
        let env = runtime.and_then(|handle| {
            let (disk, sockets) = (DiskOptions::default(), SocketBuffers::default());
            TokioEnv::new(handle, Seed::OperatingSystem, disk, sockets)
        });
        let env = env.context("cannot start the thread of the schema registry")?;
        let listener = env.network().listen(&config.host, config.port).await;
        let listener = listener.map_err(|error| {
            let at = address(&config.host, config.port);
            let text = format!("the schema registry cannot listen on {at}: {error}");
            Failure::new(Exit::Failed, text)
                .next(format!("choose another port with --schemas or {KEY}"))
        })?;
        let scheme = if config.tls.is_some() {
            "https"
        } else {
            "http"
        };
        let at = address(&config.host, listener.local_addr().port());
        let schemas = Schemas {
            url: format!("{scheme}://{at}"),
            http: Arc::default(),
            env,
            tls: config.tls.map_or(Tls::Off, Tls::Required),
            hosts: config.hosts,
            service: OnceLock::new(),
        };
        Ok((Arc::new(schemas), listener))
    }

    /// Starts the registry of a node that serves clients.
    pub fn serve(
        &self,
        listener: TokioListener,
        monitor: Arc<dyn Monitor>,
    ) -> Result<http::Server> {
        let client = Client::with_config(&self.env, client_config(&*monitor)?);
        let service = Service::start(&client, service_options(&*monitor));
        let service = self.service.get_or_init(|| service).clone();
        let spawner = self.env.spawner();
        spawner.spawn("schemas", report_first_load(service.clone()));
        let options = Options {
            limits: Limits {
                connections_max: CONNECTIONS_MAX,
                body_bytes_max: DISCARDED_BYTES_MAX,
                ..Limits::default()
            },
            tls: self.tls.clone(),
            hosts: self.hosts.clone(),
            counters: self.http.clone(),
        };
        let routes = routes::all(service, Logins::new(self.env.clone(), monitor));
        Ok(http::serve(spawner, listener, routes, options))
    }

    pub fn status(&self) -> Status {
        self.service.get().map(Service::status).unwrap_or_default()
    }
}

impl console::OwnRegistry for Schemas {
    fn handle<'a>(
        &'a self,
        request: &'a registry::Request,
        rights: &'a dyn registry::service::Rights,
    ) -> BoxFuture<'a, Result<registry::Response, String>> {
        Box::pin(async move {
            let service = self
                .service
                .get()
                .ok_or_else(|| "it is starting".to_owned())?;
            Ok(service.handle(request, rights).await)
        })
    }
}

impl SchemaValidator for Schemas {
    fn check(
        &self,
        topic: &str,
        checks_payload: bool,
        records: RecordViews<'_>,
    ) -> Result<(), InvalidRecords> {
        let service = self.service.get().ok_or_else(|| InvalidRecords {
            records: vec![(0, "the schema registry is starting".to_owned())],
            is_schema_unknown: true,
        })?;
        let checked = service.check_values(topic, checks_payload, records);
        checked.map_err(|rejection| InvalidRecords {
            records: rejection.records,
            is_schema_unknown: rejection.is_schema_unknown,
        })
    }

    fn catch_up(&self) -> BoxFuture<'_, bool> {
        Box::pin(async {
            match self.service.get() {
                Some(service) => service.catch_up().await.is_ok(),
                None => false,
            }
        })
    }

    fn admits_foreign(&self, keys: Vec<Vec<u8>>) -> BoxFuture<'_, Option<bool>> {
        Box::pin(async move { self.service.get()?.admits_foreign(&keys).await })
    }
}

fn client_config(monitor: &dyn Monitor) -> Result<Config> {
    let node = monitor.config();
    let mut listeners = node.listeners.iter().zip(monitor.ports());
    let own = listeners.find(|(it, _)| it.name == node.inter_broker_listener());
    let (listener, port) = own.context("the schema registry needs the inter-broker listener")?;
    let dialer = node.security.to_brokers.clone();
    let mut config = Config::new(&match node.advertised(listener, *port) {
        // The certificate has this name.
        Some((host, port)) if dialer.tls.is_some() => address(&host, port),
        _ if is_wildcard(&listener.host) => address("localhost", *port),
        _ => address(&listener.host, *port),
    })?;
    let client_id = format!("ottla-schemas-{}", node.node_id);
    config.client = (config.client.timeout(REQUEST_TIMEOUT)).client_id(client_id);
    config.client.timeout = CLUSTER_TIMEOUT;
    config.client.security = dialer;
    Ok(config)
}

/// The topic is as safe as the committed offsets, even if other topics have one replica by default.
fn service_options(monitor: &dyn Monitor) -> ServiceOptions {
    const REPLICAS: &str = "offsets.topic.replication.factor";
    let (image, mut options) = (monitor.image(), ServiceOptions::default());
    if image.layers().is_set(REPLICAS) {
        options.replication_factor = i16::try_from(image.layers().int(REPLICAS)).ok();
    } else if image.layers().is_set("default.replication.factor") {
        // Voters announce brokers that may not have registered yet.
        let voters = monitor.config().cluster.voters.len();
        let nodes = (image.brokers().count()).max(voters.max(image.controllers().count()));
        options.replication_factor = i16::try_from(nodes.clamp(1, SAFE_REPLICAS)).ok();
    }
    options
}

async fn report_first_load(service: Service<TokioEnv>) {
    if let Err(error) = service.catch_up().await {
        tracing::warn!(
            target: "ottla::schemas",
            event = "schemas_unavailable",
            %error,
            "the schema registry cannot read its topic yet, and keeps trying"
        );
    }
}
