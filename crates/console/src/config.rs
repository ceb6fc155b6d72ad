//! `ottla.console.*`, and the listener that the console uses.

use std::collections::BTreeMap;

use admin::address::is_wildcard;
use anyhow::{Result, anyhow, ensure};
use broker::config::address;
use broker::{BrokerConfig, ListenerConfig, ListenerSecurity};
use connect_http::Workers;
use http::Hosts;
use pki::Properties;
use security::sasl::Mechanism;

const MODE: &str = "ottla.console.mode";
const HOSTS: &str = "ottla.console.hosts";

/// No key store is among them: with the node's certificate, a user would be the node.
const TRUST_KEYS: [&str; 7] = [
    "ssl.truststore.location",
    "ssl.truststore.certificates",
    "ssl.truststore.password",
    "ssl.truststore.type",
    "ssl.endpoint.identification.algorithm",
    "ssl.enabled.protocols",
    "ssl.cipher.suites",
];

pub struct ConsoleConfig {
    pub(super) is_read_only: bool,
    /// The settings that make the open listeners require a login.
    pub securing_lines: [String; 3],
    /// In lower case.
    pub hosts: Vec<String>,
    /// The error says why no listener fits.
    pub(super) entrance: Result<Entrance, &'static str>,
    pub(super) connect: Option<Workers>,
}

/// The listener through which the console gets into the cluster.
pub(super) struct Entrance {
    /// Its place among the listeners.
    pub index: usize,
    pub security: ListenerSecurity,
    /// The settings that a client needs for its TLS.
    pub trust: Vec<(&'static str, String)>,
}

impl ConsoleConfig {
    /// `None` if the console is off.
    pub fn of(
        settings: BTreeMap<String, String>,
        config: &BrokerConfig,
        securing_lines: [String; 3],
    ) -> Result<Option<ConsoleConfig>> {
        let mode = settings.get(MODE).map(|it| it.trim());
        if mode == Some("off") {
            return Ok(None);
        }
        let is_read_only = mode == Some("read-only");
        let properties = Properties::new(settings);
        let parse = |name: &str| {
            Hosts::parse_name(name).map_err(|why| anyhow!("{HOSTS} has `{name}`: {why}"))
        };
        let hosts = properties.list(HOSTS).into_iter().map(parse);
        let console = ConsoleConfig {
            is_read_only,
            securing_lines,
            hosts: hosts.collect::<Result<_>>()?,
            entrance: Entrance::choose(&properties, config),
            connect: Workers::of_variables()?,
        };
        ensure!(
            console.hosts.is_empty()
                || console.has_login()
                || !config.listeners.iter().any(|it| config.serves_clients(it)),
            "{HOSTS} opens the console to other machines, which needs a login: add a listener with SCRAM or PLAIN"
        );
        Ok(Some(console))
    }

    pub(super) fn has_login(&self) -> bool {
        (self.entrance.as_ref()).is_ok_and(|it| it.security.sasl.is_some())
    }
}

impl Entrance {
    /// If any listener for clients has a login, the console has one, too. An open listener beside it is usually meant
    /// for the nodes.
    fn choose(properties: &Properties, config: &BrokerConfig) -> Result<Entrance, &'static str> {
        let security = |it: &ListenerConfig| config.security.listener(&it.name);
        let mut listeners: Vec<_> = config.listeners.iter().enumerate().collect();
        listeners.retain(|(_, it)| config.serves_clients(it));
        if listeners.is_empty() {
            return Err("this node is only a controller: open the console of a broker");
        }
        if listeners.iter().any(|(_, it)| security(it).authenticates()) {
            listeners.retain(|(_, it)| takes_passwords(security(it)));
        }
        let is_of_nodes = |it: &ListenerConfig| it.name == config.inter_broker_listener();
        let best = listeners
            .into_iter()
            .min_by_key(|(_, it)| match security(it).sasl {
                Some(_) => is_of_nodes(it),
                // Addresses for the outside, such as those of containers, often do not work on the node.
                None => !is_of_nodes(it),
            });
        let (index, listener) = best.ok_or(
            "the console logs in with a password, and the listeners of this node need certificates or tokens: add a listener with SCRAM",
        )?;
        let own = properties.under(&format!("listener.name.{}", listener.name));
        let trust = TRUST_KEYS
            .into_iter()
            .filter_map(|key| Some((key, own.get(key)?.to_owned())));
        Ok(Entrance {
            index,
            security: security(listener).clone(),
            trust: trust.collect(),
        })
    }

    /// `ports` are those that the listeners are bound to.
    pub fn address(&self, config: &BrokerConfig, ports: &[u16]) -> String {
        let (listener, port) = (&config.listeners[self.index], ports[self.index]);
        match config.advertised(listener, port) {
            // The certificate has this name.
            Some((host, port)) if self.security.tls.is_some() => address(&host, port),
            _ if is_wildcard(&listener.host) => address("localhost", port),
            _ => address(&listener.host, port),
        }
    }
}

fn takes_passwords(security: &ListenerSecurity) -> bool {
    let mut mechanisms = security.sasl.iter().flat_map(|it| &it.mechanisms);
    mechanisms.any(|it| *it != Mechanism::OAuthBearer)
        && !(security.tls.as_ref()).is_some_and(|it| it.requires_certificate())
}
