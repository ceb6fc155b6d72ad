//! The HTTP port of a node. It only reads, and has no login.
//!
//! | Module | Contents |
//! |---|---|
//! | `port` | where the node listens |
//! | `server` | connections and their limits |
//! | `probes` | `/livez`, `/startupz`, `/readyz` |
//! | `metrics` | `/metrics` |
//! | `overview` | the state of the cluster, for `/healthz/cluster` and the console |
//! | `console` | `/` |
//!
//! This file decides who sees what (docs/decisions/0034-monitoring.md).

mod port;
mod server;

mod console;
mod metrics;
mod overview;
mod probes;

mod recent;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use anyhow::Result;
use bytes::Bytes;
use env::{Env as _, Listener as _, Spawner as _};
use env_tokio::TokioEnv;
use serde_json::json;

use self::metrics::Metrics;
use self::overview::Overview;
use self::recent::Recent;
use self::server::{Request, Response, Status};
use crate::commands::cluster::health::BROKEN;
use crate::settings::cluster::parse_address;

pub(crate) use self::port::Port;

type Monitor = broker::monitor::Monitor<TokioEnv>;

/// The name of all tasks of the port. The node goes on if one of them panics.
pub(crate) const TASK: &str = "http";

pub(crate) struct Http {
    env: TokioEnv,
    pub address: SocketAddr,
    /// Whether the operator has chosen the address.
    is_chosen: bool,
    monitor: OnceLock<Arc<Monitor>>,
    is_stopping: AtomicBool,
    metrics: Arc<Metrics>,
    scrape: Recent<Bytes>,
    overview: Recent<Arc<Overview>>,
}

impl Http {
    /// Serves until the runtime ends. `None` if the node has no HTTP port.
    pub async fn start(env: &TokioEnv, port: &Port) -> Result<Option<Arc<Http>>> {
        let Some(listener) = port.listen(env).await? else {
            return Ok(None);
        };
        let http = Arc::new(Http {
            env: env.clone(),
            address: listener.local_addr(),
            is_chosen: matches!(port, Port::Chosen(..)),
            monitor: OnceLock::new(),
            is_stopping: AtomicBool::new(false),
            metrics: Arc::new(Metrics::new()),
            scrape: Recent::new(env),
            overview: Recent::new(env),
        });
        env.spawner()
            .spawn(TASK, server::accept_loop(http.clone(), listener));
        Ok(Some(http))
    }

    pub fn show(&self, monitor: Monitor) {
        self.monitor.get_or_init(|| Arc::new(monitor));
    }

    pub fn set_stopping(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
    }

    async fn answer(&self, request: &Request) -> Response {
        let monitor = self.monitor.get();
        let is_stopping = self.is_stopping.load(Ordering::Relaxed);
        match (request.path.as_str(), monitor) {
            ("/livez", _) => probes::live(monitor, is_stopping).await,
            ("/startupz", _) => probes::started(monitor).await,
            ("/readyz", _) => probes::ready(monitor, is_stopping),
            ("/console.css", _) => console::style(),
            ("/console.js", _) => console::script(),
            ("/", _) if !is_local(request) => only_local(),
            ("/metrics", _) if self.address.ip().is_loopback() && !is_local(request) => {
                only_local()
            }
            ("/", Some(monitor)) if monitor.has_started() => self.console(monitor, request).await,
            ("/metrics", Some(monitor)) => self.scrape(monitor).await,
            ("/healthz/cluster", Some(monitor)) if monitor.has_started() => {
                self.health(monitor, request).await
            }
            ("/" | "/metrics" | "/healthz/cluster", _) => probes::started(monitor).await,
            _ => Response::text(
                Status::NotFound,
                "There are /, /metrics, /livez, /readyz, /startupz and /healthz/cluster.",
            ),
        }
    }

    async fn scrape(&self, monitor: &Arc<Monitor>) -> Response {
        let (env, metrics, monitor) = (self.env.clone(), self.metrics.clone(), monitor.clone());
        let is_chosen = self.is_chosen;
        let scrape = self.scrape.get(async move {
            let sample = monitor.sample().await;
            let write = move || {
                let has_names = is_chosen || monitor.is_visible_to(Ipv4Addr::LOCALHOST.into());
                metrics.write(monitor.config(), &sample, has_names).into()
            };
            env.spawner().offload(TASK, write).await
        });
        Response::new(Status::Ok, metrics::CONTENT_TYPE, scrape.await)
    }

    async fn health(&self, monitor: &Arc<Monitor>, request: &Request) -> Response {
        let health = &self
            .overview
            .get(Overview::of(monitor.clone()))
            .await
            .health;
        let body = match is_local(request) && monitor.is_visible_to(request.peer) {
            true => json!(health),
            false => json!({ "status": health.status }),
        };
        Response::check(health.status != BROKEN, &body)
    }

    async fn console(&self, monitor: &Arc<Monitor>, request: &Request) -> Response {
        let overview = self.overview.get(Overview::of(monitor.clone())).await;
        console::page(
            monitor.config(),
            &overview,
            monitor.is_visible_to(request.peer),
        )
    }
}

/// Whether a request comes from this machine, and not from a foreign page in a browser there. Such a page
/// can make its own name resolve to 127.0.0.1 (DNS rebinding).
fn is_local(request: &Request) -> bool {
    let host = parse_address(&request.host).map_or(request.host.clone(), |(host, _)| host);
    let is_address = host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
    request.peer.is_loopback() && (is_address || host.eq_ignore_ascii_case("localhost"))
}

fn only_local() -> Response {
    let text = "This page has no login. Open it as localhost on the node's machine, or through a tunnel (ssh -L).";
    Response::text(Status::Forbidden, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_the_peer_and_the_name_must_be_local() {
        for (peer, host, expected) in [
            ("127.0.0.1", "localhost:9404", true),
            ("::1", "[::1]", true),
            ("127.0.0.1", "localhost.example.org:9404", false),
            ("127.0.0.1", "", false),
            ("10.0.0.7", "localhost:9404", false),
        ] {
            let request = Request {
                peer: peer.parse().unwrap(),
                host: host.into(),
                path: "/".into(),
                wants_body: true,
            };
            assert_eq!(is_local(&request), expected, "{peer} {host}");
        }
    }
}
