//! Changes of brokers at runtime that Kafka makes and Ottla refuses, with what Ottla does instead. Also
//! the limits of connections, which can change at runtime.

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::key::{Status, Value};
use super::resolve::Layers;
use super::validate::base_name;
use super::{Scope, find};

pub const MAX_CONNECTIONS: &str = "max.connections";
pub const MAX_CONNECTIONS_PER_IP: &str = "max.connections.per.ip";
pub const PER_IP_OVERRIDES: &str = "max.connections.per.ip.overrides";
pub const CONNECTION_RATE: &str = "max.connection.creation.rate";

/// The limits of connections that were set at runtime. The node resolves those of its file at the start,
/// because they can contain host names.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ConnectionLimits {
    pub total: Option<usize>,
    pub per_ip: Option<usize>,
    pub per_ip_overrides: Option<BTreeMap<IpAddr, usize>>,
    /// New connections in a second.
    pub rate: Option<usize>,
}

impl ConnectionLimits {
    pub(super) fn resolve(layers: &Layers<'_>) -> ConnectionLimits {
        let text =
            |name: &str| (layers.of_broker().get(name)).or(layers.of_all_brokers().get(name));
        let number = |name| text(name)?.trim().parse().ok();
        ConnectionLimits {
            total: number(MAX_CONNECTIONS),
            per_ip: number(MAX_CONNECTIONS_PER_IP),
            per_ip_overrides: text(PER_IP_OVERRIDES).and_then(|it| per_ip_overrides(it)),
            rate: number(CONNECTION_RATE),
        }
    }
}

/// What to do instead of changing this key at runtime.
pub(super) fn instead(name: &str) -> Option<&'static str> {
    const STORES: [&str; 3] = ["ssl.keystore.", "ssl.truststore.", "ssl.key."];
    Some(match base_name(name) {
        key if STORES.iter().any(|it| key.starts_with(it)) => {
            "To renew a key store or a trust store, replace its file: Ottla reads it again within seconds. \
             For other changes, edit the node's configuration and restart it."
        }
        "config.providers" => {
            "Ottla replaces placeholders only in the configuration of a node: edit that, and restart the node."
        }
        "sasl.jaas.config" => {
            "Ottla reads it at the start: edit the node's configuration and restart it. `ottla user` changes \
             SCRAM users at runtime."
        }
        key if key.starts_with("ssl.")
            || key.starts_with("sasl.")
            || ["listeners", "listener.security.protocol.map"].contains(&key) =>
        {
            "Ottla sets up its listeners at the start: edit the configuration, and restart one node after \
             the other."
        }
        _ => return None,
    })
}

/// Why a new value would be ignored, or would lock the operator out.
#[must_use]
pub fn refusal(name: &str, text: &str) -> Option<String> {
    let key = find(Scope::Broker, base_name(name))?;
    let value = key.parse(text).ok()?;
    let is_default = key.default.map(|it| key.parse(it)) == Some(Ok(value.clone()));
    let why = match (key.status, key.name) {
        _ if is_default => return None,
        (Status::NoEffect(why), _) => format!("It would have no effect. {why}"),
        (_, base) if base != name => format!("Only the whole node has this setting: use {base}."),
        (_, MAX_CONNECTIONS | CONNECTION_RATE) if value == Value::Integer(0) => {
            "Nobody could connect to undo this. Use a number above 0.".to_owned()
        }
        (_, PER_IP_OVERRIDES) if per_ip_overrides(text).is_none() => {
            "Write ADDRESS:NUMBER, with commas between them. Host names work only in the node's \
             configuration file."
                .to_owned()
        }
        _ => return None,
    };
    Some(format!("Configuration {name} cannot be changed. {why}"))
}

/// Parses a value of [`PER_IP_OVERRIDES`] that has no host names.
fn per_ip_overrides(text: &str) -> Option<BTreeMap<IpAddr, usize>> {
    let parse = |item: &str| {
        let (host, count) = item.rsplit_once(':')?;
        let address: IpAddr = host.trim().trim_matches(['[', ']']).parse().ok()?;
        Some((address.to_canonical(), count.trim().parse().ok()?))
    };
    let items = text.split(',').filter(|it| !it.trim().is_empty());
    items.map(parse).collect()
}
