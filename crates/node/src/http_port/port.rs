//! `ottla.http.listener`

use admin::address::parse_address;
use admin::exit::{Exit, Failure};
use anyhow::{Context as _, Result};
use broker::config::{address, is_local_host};
use broker::{BrokerConfig, ListenerConfig};
use env::{Env as _, Network as _};
use env_tokio::TokioEnv;
use env_tokio::net::TokioListener;

use crate::settings::Settings;

const KEY: &str = "ottla.http.listener";
/// Strimzi's Kafka has its metrics on the first of them.
const DEFAULT_PORTS: std::ops::Range<u16> = 9404..9504;

pub enum Port {
    Off,
    Chosen(String, u16),
    /// On loopback. A node does not fail for a port that nobody has asked for.
    FirstFree(Vec<u16>),
}

impl Port {
    /// `place` counts the nodes before this one that have the same settings.
    pub fn of(settings: &Settings, config: &BrokerConfig, place: u16) -> Result<Port> {
        match settings.get(KEY).map(str::trim) {
            Some("off") => Ok(Port::Off),
            Some(text) => parse_address(text)
                .and_then(|(host, port)| match port {
                    0 => Some(Port::Chosen(host, 0)),
                    _ => Some(Port::Chosen(host, port.checked_add(place)?)),
                })
                .with_context(|| {
                    format!("{KEY}={text}: write HOST:PORT, such as 127.0.0.1:9404, or `off`")
                }),
            None => {
                let is_unused = |port: &u16| {
                    config.listeners.iter().all(|it| it.port != *port)
                        && config.cluster.voters.values().all(|(_, it)| it != port)
                };
                Ok(Port::FirstFree(
                    DEFAULT_PORTS.skip(place.into()).filter(is_unused).collect(),
                ))
            }
        }
    }

    /// The host that the operator has chosen.
    pub(super) fn host(&self) -> Option<&str> {
        match self {
            Port::Chosen(host, _) => Some(host),
            Port::Off | Port::FirstFree(_) => None,
        }
    }

    /// Warns if the network reads the names that every local client can see.
    pub(crate) fn warn_of_exposure(&self, config: &BrokerConfig) {
        let has_login = |it: &ListenerConfig| config.security.listener(&it.name).authenticates();
        if let Port::Chosen(host, port) = self
            && !is_local_host(host)
            && !config.listeners.iter().any(has_login)
        {
            tracing::warn!(
                target: "ottla::http::port",
                event = "config_warning",
                "clients need no login, so whoever can reach {} reads the names of topics and groups in the metrics: \
                 let only your monitoring reach it",
                address(host, *port)
            );
        }
    }

    pub(super) async fn listen(&self, env: &TokioEnv) -> Result<Option<TokioListener>> {
        match self {
            Port::Off => Ok(None),
            Port::Chosen(host, port) => {
                let at = address(host, *port);
                let listener = env.network().listen(host, *port).await.map_err(|error| {
                    Failure::new(
                        Exit::Failed,
                        format!("cannot listen for HTTP on {at}: {error}"),
                    )
                    .next(format!("set {KEY} to another HOST:PORT, or to `off`"))
                })?;
                Ok(Some(listener))
            }
            Port::FirstFree(ports) => {
                for port in ports {
                    if let Ok(listener) = env.network().listen("127.0.0.1", *port).await {
                        return Ok(Some(listener));
                    }
                }
                tracing::warn!(
                    target: "ottla::http::port",
                    event = "config_warning",
                    "this node has no metrics, because no port in {DEFAULT_PORTS:?} is free: set {KEY}"
                );
                Ok(None)
            }
        }
    }
}
