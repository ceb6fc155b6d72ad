//! `ottla.http.hosts` and `ottla.metrics.token`
//!
//! The token is a setting and no user of the cluster. So it also works on controllers, without a quorum, and in clusters
//! whose clients have certificates or OAuth.

use std::sync::Arc;

use anyhow::{Error, Result, ensure};
use axum::http::HeaderMap;
use broker::BrokerConfig;
use channel::TlsAcceptor;
use http::{Basic, Hosts};
use pki::Properties;
use security::Secret;

const HOSTS: &str = "ottla.http.hosts";
pub(crate) const TOKEN: &str = "ottla.metrics.token";
/// The port does not slow guesses down.
const TOKEN_BYTES_MIN: usize = 16;

/// Who gets what from the HTTP port.
pub struct Access {
    pub(super) hosts: Hosts,
    /// That of a listener, so that the token need not travel in the clear.
    pub(super) certificate: Option<Arc<dyn TlsAcceptor>>,
    token: Option<Secret>,
}

/// What a request has shown.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Shown {
    Nothing,
    Token,
    WrongToken,
}

impl Access {
    /// `config` must have its listeners' security.
    pub(crate) fn of(properties: &Properties, config: &BrokerConfig) -> Result<Access> {
        let token = properties.get(TOKEN);
        ensure!(
            token.is_none_or(
                |it| it.len() >= TOKEN_BYTES_MIN && it.bytes().all(|it| it.is_ascii_graphic())
            ),
            "{TOKEN} needs {TOKEN_BYTES_MIN} or more ASCII characters, without spaces: `openssl rand -hex 16` makes one"
        );
        let listeners = config.listeners.iter();
        let mut acceptors =
            listeners.filter_map(|it| config.security.listener(&it.name).tls.clone());
        Ok(Access {
            hosts: own_hosts(properties, config)?,
            certificate: acceptors.find(|it| !it.requires_certificate()),
            token: token.map(Secret::new),
        })
    }

    /// The token comes as a bearer token, or as the password of any user. A node without one takes every sender for a
    /// stranger, so that Prometheus can get the token before the last node has it.
    pub(super) fn shown(&self, headers: &HeaderMap) -> Shown {
        let password = || Some(Basic::of(headers).ok()??.password);
        let given = http::bearer_token(headers).map(Secret::new);
        match (&self.token, given.or_else(password)) {
            (Some(token), Some(given)) if *token == given => Shown::Token,
            (Some(_), Some(_)) => Shown::WrongToken,
            _ => Shown::Nothing,
        }
    }
}

/// The names that this node has in its settings, and that of its machine.
pub(crate) fn own_hosts(properties: &Properties, config: &BrokerConfig) -> Result<Hosts> {
    let parse = |name: &str| {
        Hosts::parse_name(name).map_err(|why| Error::msg(format!("{HOSTS} has `{name}`: {why}")))
    };
    let given: Result<Vec<_>> = properties.list(HOSTS).into_iter().map(parse).collect();
    let listeners = config.listeners.iter();
    let advertised = (listeners.clone()).filter_map(|it| it.advertised.as_ref());
    let as_voter = config.cluster.voters.get(&config.node_id);
    Ok(Hosts::named_by(HOSTS)
        .with_names(given?)
        .with_names(listeners.map(|it| &it.host))
        .with_names(advertised.chain(as_voter).map(|(host, _)| host))
        .with_names(&config.cluster.host_name))
}
