//! The console: an application in the browser, and the API that it uses (docs/internals/design-notes.md).
//!
//! The API is a Kafka client of this node's cluster, with the credentials of the browser's user. So the brokers decide
//! what the user may do, as for any other client.
//!
//! | Module | Contents |
//! |---|---|
//! | `config` | settings, and the listener that the console uses |
//! | `routes` | the paths of the files and of the API |
//! | `gate` | which browsers may open the console |
//! | `files` | the application, from `crates/console/web` |
//! | `worker` | the thread of the API, and its limits |
//! | `sessions` | logins |
//! | `user` | the ACLs of a user, for what the brokers do not serve |
//! | `rights` | the permissions that each call needs |
//! | `api` | one file for each screen |
//! | `search` | reads and filters records |
//! | `schemas` | the schema registry, with the rights of a user |
//! | `overview` | what the node knows for the health of the cluster, also for `/healthz/cluster` |
//! | `history`, `changes` | what the node remembers for the charts and the timeline |

#![allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    reason = "native: this crate uses the operating system"
)]

mod config;
mod files;
mod gate;
mod routes;

mod problem;
mod rights;
mod sessions;
mod user;
mod worker;

mod api;
mod schemas;
mod search;

mod changes;
mod history;
pub mod overview;

use std::sync::{Arc, OnceLock};

use broker_tokio::Monitor;
use channel::TlsAcceptor;
use env::Spawner as _;
use env_tokio::TokioSpawner;
use http::{Recent, TASK};

use self::changes::Changes;
use self::history::History;
use self::overview::Overview;
use self::worker::Handle;

pub use self::config::ConsoleConfig;
pub use self::routes::routes;
pub use self::schemas::{OwnRegistry, SchemaSource};

const API: &str = "/api/v1/";

/// What the console gets from the HTTP port of its node.
#[derive(Clone)]
pub struct Host {
    pub spawner: TokioSpawner,
    /// Runs work that walks all partitions, on a thread that the broker does not use.
    pub aside: TokioSpawner,
    pub port: u16,
    pub overview: Arc<Recent<Arc<Overview>>>,
    pub schemas: Option<SchemaSource>,
}

pub struct Console {
    host: Host,
    config: Arc<ConsoleConfig>,
    history: Arc<History>,
    changes: Arc<Changes>,
    /// A node has none before it listens.
    monitor: OnceLock<Arc<dyn Monitor>>,
    /// It starts with the first request to the API.
    worker: OnceLock<Handle>,
}

impl Console {
    pub fn new(config: ConsoleConfig, host: Host) -> Console {
        Console {
            host,
            config: Arc::new(config),
            history: Arc::default(),
            changes: Arc::default(),
            monitor: OnceLock::new(),
            worker: OnceLock::new(),
        }
    }

    pub fn certificate(&self) -> Option<Arc<dyn TlsAcceptor>> {
        self.config.entrance.as_ref().ok()?.security.tls.clone()
    }

    /// Opens the API, and begins to remember what the charts and the timeline show.
    pub fn show(&self, monitor: Arc<dyn Monitor>) {
        let monitor = self.monitor.get_or_init(|| monitor);
        if self.config.entrance.is_ok() {
            (self.host.aside).spawn(TASK, self.history.clone().record(monitor.clone()));
            // It notes the time of each change, so it must not wait for a survey.
            (self.host.spawner).spawn(TASK, self.changes.clone().record(monitor.clone()));
        }
    }
}
