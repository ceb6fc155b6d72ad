//! The settings that say how a node finds its cluster.

use std::collections::BTreeMap;

use admin::address::{is_loopback, is_wildcard, parse_address};
use anyhow::{Context as _, Result, bail};
use broker::{ClusterConfig, ListenerConfig, Roles};
use types::BrokerId;

use super::security::protocol_of;
use super::{Settings, machine};

pub const VOTERS: &str = "controller.quorum.voters";
pub(crate) const BOOTSTRAP_SERVERS: &str = "controller.quorum.bootstrap.servers";
pub(crate) const AUTO_JOIN: &str = "controller.quorum.auto.join.enable";
pub(super) const CONTROLLER_LISTENERS: &str = "controller.listener.names";

/// # Errors
/// A value is invalid, or values contradict each other.
pub(super) fn config(
    settings: &Settings,
    node: BrokerId,
    listeners: &[ListenerConfig],
) -> Result<ClusterConfig> {
    let roles = roles(settings)?;
    let voters = voters(settings)?;
    let name = controller_listener(settings);
    let separate = listeners.iter().find(|listener| listener.name == name);
    let for_clients = || listeners.iter().filter(|listener| listener.name != name);
    if roles != Roles::Controller && for_clients().next().is_none() {
        bail!("listeners: {name} is for controllers; add a listener for clients");
    }
    // Kafka's default is the listener PLAINTEXT, wherever it stands. It replaces no secure one, and not that of the quorum.
    let is_plain =
        |name: &str| protocol_of(settings, name).is_ok_and(|it| !it.has_tls && !it.has_sasl);
    // On `localhost`, it replaces none that other machines can reach.
    let is_local = |it: &ListenerConfig| {
        is_loopback(it.advertised.as_ref().map_or(&it.host, |(host, _)| host))
    };
    let default = for_clients().find(|it| it.name == "PLAINTEXT");
    let default = default.filter(|it| {
        let replaces =
            |first: &ListenerConfig| is_plain(&first.name) && (is_local(first) || !is_local(it));
        settings.get(CONTROLLER_LISTENERS).is_some()
            && (separate.is_some() || roles == Roles::Broker)
            && for_clients().take(1).all(replaces)
    });
    let inter_broker_listener = inter_broker_listener(settings)?
        .or(default.map(|it| it.name.clone()))
        .filter(|_| roles != Roles::Controller);
    if let Some(name) = &inter_broker_listener
        && !for_clients().any(|listener| listener.name == *name)
    {
        bail!("inter.broker.listener.name={name}: name one of the listeners for clients");
    }
    let mut bootstrap_servers = bootstrap_servers(settings)?;
    // Kafka's sample file names only the node itself, on an address that no other machine can use.
    if let ([(host, port)], Some(own)) = (&bootstrap_servers[..], separate)
        && is_loopback(host)
        && *port == own.port
    {
        bootstrap_servers.clear();
    }
    if roles == Roles::Broker {
        if voters.is_empty() && bootstrap_servers.is_empty() {
            bail!(
                "process.roles=broker needs controllers: set {BOOTSTRAP_SERVERS}, or use `--join HOST:PORT`"
            );
        }
        if voters.contains_key(&node) {
            bail!(
                "node.id={node} is in {VOTERS}, but process.roles=broker: choose another node.id"
            );
        }
    }
    // A broker has no such listener itself, but finds the controllers by its name.
    let is_named = roles == Roles::Broker && settings.get(CONTROLLER_LISTENERS).is_some();
    // Brokers cannot use a node that tells them to connect to `localhost`.
    let is_reachable = listeners
        .iter()
        .filter(|it| roles == Roles::Controller || it.name != name)
        .any(|it| !is_local(it));
    Ok(ClusterConfig {
        is_reachable,
        roles,
        voters,
        bootstrap_servers,
        auto_join: (settings.get(AUTO_JOIN))
            .is_some_and(|text| text.trim().eq_ignore_ascii_case("true")),
        controller_listener: (separate.is_some() || is_named).then_some(name),
        inter_broker_listener,
        host_name: Some(machine::host_name()).filter(|name| !name.is_empty()),
    })
}

/// The listener for other brokers, if the settings name one.
pub(super) fn inter_broker_listener(settings: &Settings) -> Result<Option<String>> {
    let name = |key| settings.get(key).map(|name| name.trim().to_uppercase());
    match (
        name("inter.broker.listener.name"),
        name("security.inter.broker.protocol").filter(|it| it != "PLAINTEXT"),
    ) {
        (Some(_), Some(_)) => {
            bail!("set inter.broker.listener.name or security.inter.broker.protocol, not both")
        }
        (name, protocol) => Ok(name.or(protocol)),
    }
}

/// The name of the listener for controllers, whether the node has one or not.
pub(super) fn controller_listener(settings: &Settings) -> String {
    let first = list(settings, CONTROLLER_LISTENERS).next();
    first.unwrap_or("CONTROLLER").to_uppercase()
}

pub(super) fn list<'a>(settings: &'a Settings, key: &str) -> impl Iterator<Item = &'a str> {
    let items = settings.get(key).unwrap_or_default().split(',');
    items.map(str::trim).filter(|item| !item.is_empty())
}

fn roles(settings: &Settings) -> Result<Roles> {
    let mut roles: Vec<&str> = list(settings, "process.roles").collect();
    roles.sort_unstable();
    Ok(match roles[..] {
        [] | ["broker", "controller"] => Roles::Combined,
        ["broker"] => Roles::Broker,
        ["controller"] => Roles::Controller,
        _ => bail!(
            "process.roles={}: write broker, controller, or both",
            roles.join(",")
        ),
    })
}

pub(super) fn voters(settings: &Settings) -> Result<BTreeMap<BrokerId, (String, u16)>> {
    let mut voters = BTreeMap::new();
    for text in list(settings, VOTERS) {
        let parsed = text.split_once('@').and_then(|(id, address)| {
            let id = id.parse().ok().filter(|id| *id >= 0)?;
            Some((BrokerId(id), reachable(address)?))
        });
        let (id, address) = parsed.with_context(|| {
            format!("{VOTERS}: `{text}` is not a voter: write ID@HOST:PORT, with a host that the others can reach")
        })?;
        if voters.insert(id, address).is_some() {
            bail!("{VOTERS} names node {id} twice: give each voter its own id");
        }
    }
    Ok(voters)
}

fn bootstrap_servers(settings: &Settings) -> Result<Vec<(String, u16)>> {
    let parse = |text| {
        reachable(text).with_context(|| {
            format!("{BOOTSTRAP_SERVERS}: `{text}` is not an address: write HOST:PORT")
        })
    };
    list(settings, BOOTSTRAP_SERVERS).map(parse).collect()
}

fn reachable(text: &str) -> Option<(String, u16)> {
    parse_address(text).filter(|(host, _)| !is_wildcard(host))
}
