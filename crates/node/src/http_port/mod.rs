//! The HTTP port of a node.
//!
//! | Module | Contents |
//! |---|---|
//! | `port` | where the node listens |
//! | `access` | the names of the port, and the token for the metrics |
//! | `routes` | the paths of the port, and who sees the metrics |
//! | `probes` | `/livez`, `/startupz`, `/readyz` |
//! | `aside` | the threads of the port |
//!
//! The crate `http` serves the routes. `/` and `/api/v1` come from the crate `console`.

pub(crate) mod access;
pub(crate) mod aside;
pub(crate) mod port;
pub(crate) mod probes;

mod routes;

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use anyhow::{Context as _, Result};
use broker_tokio::Monitor;
use console::overview::Overview;
use console::{Console, ConsoleConfig, Host};
use env::{Env as _, Listener as _};
use env_tokio::TokioEnv;
use http::{Options, Recent, Tls};

use crate::metrics::{Metrics, Scrape};
use crate::schemas::Schemas;

pub(crate) use self::access::Access;
pub(crate) use self::port::Port;
pub(crate) use self::probes::is_behind;

/// With it, `ottla doctor connect` recognises this port and names the right one.
pub const BOOTSTRAP_HEADER: &str = "Ottla-Bootstrap";

pub(crate) struct Http {
    pub address: SocketAddr,
    access: Access,
    monitor: OnceLock<Arc<dyn Monitor>>,
    is_stopping: AtomicBool,
    has_caught_up: AtomicBool,
    metrics: Arc<Metrics>,
    scrape: Recent<Arc<Scrape>>,
    overview: Arc<Recent<Arc<Overview>>>,
    console: Option<Arc<Console>>,
}

impl Http {
    /// Serves until the process ends. `None` if the node has no HTTP port.
    pub async fn start(
        env: &TokioEnv,
        port: &Port,
        access: Access,
        console: Option<ConsoleConfig>,
        schemas: Option<Arc<Schemas>>,
    ) -> Result<Option<Arc<Http>>> {
        let Some(listener) = port.listen(env).await? else {
            return Ok(None);
        };
        // The first thread walks all partitions and committed offsets. Probes on the second do not wait for that.
        let aside = aside::start("ottla-monitor").context("cannot start the thread for metrics")?;
        let serving = aside::start("ottla-http").context("cannot start the thread for HTTP")?;
        let (address, overview) = (listener.local_addr(), Arc::new(Recent::new(&aside)));
        let source = match (&schemas, &console) {
            (Some(own), _) => Some(console::SchemaSource::Own(own.clone())),
            (None, Some(_)) => console::SchemaSource::of_variable()?,
            (None, None) => None,
        };
        let host = Host {
            spawner: env.spawner().clone(),
            aside: aside.clone(),
            port: address.port(),
            overview: overview.clone(),
            schemas: source,
        };
        let hosts = (access.hosts.clone().with_probes(routes::PROBES))
            .with_names(port.host())
            .with_names(console.iter().flat_map(|it| &it.hosts));
        let console = console.map(|config| Arc::new(Console::new(config, host)));
        let certificate = console.as_deref().and_then(Console::certificate);
        let certificate = certificate.or(access.certificate.clone());
        let options = Options {
            tls: certificate.map_or(Tls::Off, Tls::Optional),
            hosts,
            ..Options::default()
        };
        let http = Arc::new(Http {
            address,
            access,
            monitor: OnceLock::new(),
            is_stopping: AtomicBool::new(false),
            has_caught_up: AtomicBool::new(false),
            metrics: Arc::new(Metrics::new(options.counters.clone(), schemas)),
            scrape: Recent::new(&aside),
            overview,
            console,
        });
        http::serve(&serving, listener, routes::all(&http), options);
        Ok(Some(http))
    }

    pub fn show(&self, monitor: Arc<dyn Monitor>) {
        let monitor = self.monitor.get_or_init(|| monitor);
        if let Some(console) = &self.console {
            console.show(monitor.clone());
        }
    }

    pub fn set_stopping(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
    }
}
