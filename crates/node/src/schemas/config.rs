//! `ottla.schemas.listener`

use std::sync::Arc;

use admin::address::parse_address;
use anyhow::{Context as _, Result, ensure};
use broker::config::{address, is_local_host};
use broker::{BrokerConfig, ListenerConfig, ListenerSecurity, Roles};
use channel::TlsAcceptor;
use http::Hosts;
use pki::{Acceptor, Properties};

use crate::http_port::access::own_hosts;

pub(crate) const KEY: &str = "ottla.schemas.listener";

/// Where the schema registry listens.
pub struct SchemasConfig {
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) tls: Option<Arc<dyn TlsAcceptor>>,
    pub(super) hosts: Hosts,
}

impl SchemasConfig {
    /// `None` if the registry is off. `config` must have its listeners' security.
    pub(crate) fn of(properties: &Properties, config: &BrokerConfig) -> Result<Option<Self>> {
        let text = match properties.get(KEY).map(str::trim) {
            None | Some("off") => return Ok(None),
            Some(text) => text,
        };
        let with_tls = text.strip_prefix("https://");
        let at = with_tls.or(text.strip_prefix("http://")).unwrap_or(text);
        let parsed = parse_address(at).filter(|_| !at.contains('/'));
        let (host, port) = parsed.with_context(|| {
            format!("{KEY}={text}: write HOST:PORT, such as localhost:8081, or https://HOST:PORT, or `off`")
        })?;
        ensure!(
            config.cluster.roles != Roles::Controller,
            "{KEY} is set, but this node is only a controller: run the schema registry on the brokers"
        );
        let own = config.inter_broker_listener();
        ensure!(
            config.security.listener(own).sasl.is_none()
                || config.security.to_brokers.sasl.is_some(),
            "the schema registry ({KEY}) logs in to the listener {own} as this node: set \
             sasl.mechanism.inter.broker.protocol, and the node's user in sasl.jaas.config"
        );
        let has_sasl = client_listeners(config).any(|it| it.sasl.is_some());
        let tls = with_tls.map(|_| {
            let own = properties.under("listener.name.schemas");
            Acceptor::new(&own, has_sasl, None).with_context(|| format!("{KEY}={text}"))
        });
        let tls: Option<Arc<dyn TlsAcceptor>> = tls.transpose()?.map(|it| Arc::new(it) as _);
        let mut listeners = client_listeners(config);
        let needs_certificates = !has_sasl && listeners.any(ListenerSecurity::authenticates);
        ensure!(
            !needs_certificates || tls.as_ref().is_some_and(|it| it.requires_certificate()),
            "the clients of this node log in with certificates, so the schema registry must ask for \
             one: write {KEY}=https://{at} and listener.name.schemas.ssl.client.auth=required"
        );
        let hosts = match needs_login(config) {
            true => Hosts::any(),
            false => own_hosts(properties, config)?.with_names([&host]),
        };
        Ok(Some(SchemasConfig {
            host,
            port,
            tls,
            hosts,
        }))
    }

    /// Counts the port up for a node that has `place` others before it with the same settings.
    pub(crate) fn moved_by(mut self, place: u16) -> Result<SchemasConfig> {
        if self.port != 0 {
            let port = self.port.checked_add(place);
            self.port =
                port.with_context(|| format!("{KEY}: there is no port left for this node"))?;
        }
        Ok(self)
    }

    /// Says how this listener leaves the schemas open to the network, if it does.
    pub(crate) fn exposure(&self, config: &BrokerConfig) -> Option<String> {
        let at = address(&self.host, self.port);
        let needs_certificate = self
            .tls
            .as_ref()
            .is_some_and(|it| it.requires_certificate());
        if is_local_host(&self.host) {
            None
        } else if !needs_login(config) && !needs_certificate {
            Some(format!(
                "whoever can reach {at} changes schemas without a login. The schema registry requires \
                 one as soon as a listener for clients does"
            ))
        } else {
            self.tls.is_none().then(|| {
                format!("the schema registry has no TLS, so others on the network can read passwords: write {KEY}=https://{at}")
            })
        }
    }
}

/// If any listener for clients has a login, the registry has one, too.
pub(super) fn needs_login(config: &BrokerConfig) -> bool {
    client_listeners(config).any(ListenerSecurity::authenticates)
}

/// The passwords of the inter-broker listener stay there, unless no other listener has a login.
pub(super) fn client_listeners(config: &BrokerConfig) -> impl Iterator<Item = &ListenerSecurity> {
    let security = |it: &ListenerConfig| config.security.listener(&it.name);
    let is_of_nodes = |it: &ListenerConfig| it.name == config.inter_broker_listener();
    let all = config
        .listeners
        .iter()
        .filter(|it| config.serves_clients(it));
    let has_other = (all.clone()).any(|it| !is_of_nodes(it) && security(it).authenticates());
    all.filter(move |it| !(has_other && is_of_nodes(it)))
        .map(security)
}
