//! Turns settings into the security of a node. A setting that would not protect what it seems to
//! protect is an error.

pub(crate) mod exposure;
pub(crate) mod first_users;
mod nodes;

use std::collections::BTreeMap;
use std::sync::Arc;

use admin::output::{Lines, lines};
use anyhow::{Context as _, Error, Result, bail, ensure};
use broker::{BrokerConfig, ListenerSecurity, SaslConfig};
use metadata::configs::validate::base_name;
use metadata::configs::{self, Scope};
use pki::{Acceptor, Jaas, JwtVerifier, Properties, Protocol};
use security::Secret;
use security::authorizer::Authorizer;
use security::sasl::Mechanism;

use super::{Settings, cluster};
use crate::schemas::SchemasConfig;

pub use exposure::keep_new_files_private;
pub(crate) use exposure::securing_lines;

const AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
const TOKEN_VALIDATOR: &str =
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler";
const TOKEN_KEY_BYTES_MIN: usize = 16;

/// Settings that promise protection, and when they give it.
const PROMISES: &[(&str, &str)] = &[
    ("super.users", "authorizer.class.name"),
    ("allow.everyone.", "authorizer.class.name"),
    (
        "ssl.client.auth",
        "a listener with SSL; for SASL_SSL, write listener.name.NAME. in front",
    ),
    ("ssl.keystore.", "a listener with SSL or SASL_SSL"),
    ("ssl.key.password", "a listener with SSL or SASL_SSL"),
    (
        "sasl.enabled.mechanisms",
        "a listener with SASL_SSL or SASL_PLAINTEXT",
    ),
    (
        "connections.max.reauth.ms",
        "a listener with SASL, and counts for all of its mechanisms",
    ),
    (
        "sasl.mechanism.",
        "SASL on the listener that nodes use for this",
    ),
    (
        "sasl.oauthbearer.jwks.endpoint.url",
        "OAUTHBEARER in sasl.enabled.mechanisms",
    ),
];

/// Reads keys and certificates, and sets `config.security`. Returns the listener of the schema registry, which
/// shares those keys.
pub(crate) fn configure(
    settings: &Settings,
    config: &mut BrokerConfig,
) -> Result<Option<SchemasConfig>> {
    let properties = Properties::new(settings.effective());
    config.security.authorizer = authorizer(&properties)?;
    config.security.secrets.first_users = first_users::load(&config.log_dir)?;
    if let Some(key) = properties.get("delegation.token.secret.key") {
        ensure!(
            key.len() >= TOKEN_KEY_BYTES_MIN,
            "delegation.token.secret.key needs {TOKEN_KEY_BYTES_MIN} characters or more: whoever has a token can try to guess it"
        );
        config.security.secrets.token_key = Some(Secret::new(key));
    }
    let mut acceptors = BTreeMap::new();
    for it in &config.listeners {
        let (name, host) = (
            &it.name,
            config.advertised(it, it.port).map(|(host, _)| host),
        );
        let (protocol, own) = (protocol_of(settings, name)?, of_listener(&properties, name));
        let context = || format!("listener {name}");
        let mut listener = ListenerSecurity::default();
        if protocol.has_tls {
            let acceptor =
                Arc::new(Acceptor::new(&own, protocol.has_sasl, host).with_context(context)?);
            acceptors.insert(name.clone(), acceptor.clone());
            listener.tls = Some(acceptor);
        }
        if protocol.has_sasl {
            listener.sasl = Some(sasl(name, &own).with_context(context)?);
        }
        config.security.listeners.insert(name.clone(), listener);
    }
    let logins = nodes::Logins {
        settings,
        properties: &properties,
        config,
        acceptors,
    };
    (config.security.to_controllers, config.security.to_brokers) = logins.dialers()?;
    let schemas = SchemasConfig::of(&properties, config)?;
    check_unread(settings, &properties, config)?;
    exposure::check(
        settings,
        config,
        schemas.as_ref(),
        properties.parsed_or("ottla.security.strict", false)?,
    )?;
    Ok(schemas)
}

/// Whether a key is about security, even if it is misspelt further on.
pub(super) fn is_security_key(key: &str) -> bool {
    let starts = [
        "ssl.",
        "sasl.",
        "authori",
        "super.",
        "allow.everyone",
        "security.",
        "ottla.security",
        "listener.name.",
    ];
    starts.iter().any(|start| key.starts_with(start))
}

pub fn is_secret(key: &str) -> bool {
    configs::find(Scope::Broker, base_name(key)).is_some_and(|it| it.is_sensitive())
}

fn of_listener(properties: &Properties, name: &str) -> Properties {
    properties.under(&format!("listener.name.{name}"))
}

pub(super) fn protocol_of(settings: &Settings, listener: &str) -> Result<Protocol> {
    let map = settings
        .get("listener.security.protocol.map")
        .unwrap_or_default();
    let mapped = (map.split(',').filter_map(|pair| pair.split_once(':')))
        .find(|(name, _)| name.trim().eq_ignore_ascii_case(listener));
    // As in Kafka, the quorum is PLAINTEXT by default only where nothing else is secured.
    let all = format!("{map},{}", settings.get("listeners").unwrap_or_default()).to_uppercase();
    let is_plain = !all.contains("SSL") && !all.contains("SASL");
    match mapped {
        Some((_, protocol)) => Protocol::parse(protocol).context("listener.security.protocol.map"),
        None if is_plain && listener == cluster::controller_listener(settings) => {
            Ok(Protocol::default())
        }
        None => Protocol::parse(listener).with_context(|| {
            format!("add the listener {listener} to listener.security.protocol.map")
        }),
    }
}

fn authorizer(properties: &Properties) -> Result<Option<Authorizer>> {
    match properties.get("authorizer.class.name") {
        None | Some("") => return Ok(None),
        Some(AUTHORIZER) => {}
        Some(other) => {
            bail!("authorizer.class.name={other}: Ottla loads no Java classes; it has {AUTHORIZER}")
        }
    }
    let allows_everyone = properties.parsed_or("allow.everyone.if.no.acl.found", false)?;
    let authorizer = Authorizer::new(
        properties.get("super.users").unwrap_or_default(),
        allows_everyone,
    );
    authorizer
        .map(Some)
        .map_err(Error::msg)
        .context("super.users")
}

fn sasl(listener_name: &str, listener: &Properties) -> Result<SaslConfig> {
    let mut config = SaslConfig::new(&[]);
    for name in listener.list("sasl.enabled.mechanisms") {
        let mechanism = Mechanism::parse(name)
            .map_err(Error::msg)
            .context("sasl.enabled.mechanisms")?;
        let own = listener.under(name);
        let jaas = match mechanism {
            // Its users are in the cluster, so it needs no JAAS file.
            Mechanism::Scram(_) => Jaas::of(&own)?,
            _ => Jaas::of_listener(&own, listener_name, mechanism)?,
        };
        if let Some(class) = own.get("sasl.server.callback.handler.class") {
            ensure!(
                class == TOKEN_VALIDATOR,
                "sasl.server.callback.handler.class={class}: Ottla loads no Java classes"
            );
        }
        match mechanism {
            Mechanism::Plain => {
                let user = |(key, password): (&String, &String)| {
                    Some((key.strip_prefix("user_")?.to_owned(), Secret::new(password)))
                };
                config.passwords = jaas.0.iter().filter_map(user).collect();
                ensure!(
                    !config.passwords.is_empty(),
                    "PLAIN has no users: add user_NAME=\"PASSWORD\" to {}, or to the PlainLoginModule in the JAAS file of KAFKA_OPTS",
                    own.full_name("sasl.jaas.config")
                );
            }
            Mechanism::OAuthBearer => {
                config.bearer = Some(Arc::new(JwtVerifier::with_jaas(&own, &jaas)?))
            }
            Mechanism::Scram(_) => {}
        }
        config.mechanisms.push(mechanism);
    }
    ensure!(
        !config.mechanisms.is_empty(),
        "SASL needs sasl.enabled.mechanisms, such as SCRAM-SHA-512"
    );
    config.session_ms_max =
        listener.parsed_or("connections.max.reauth.ms", config.session_ms_max)?;
    config.message_bytes_max =
        listener.parsed_or("sasl.server.max.receive.size", config.message_bytes_max)?;
    config.failure_delay_ms = listener.parsed_or(
        "connection.failed.authentication.delay.ms",
        config.failure_delay_ms,
    )?;
    Ok(config)
}

fn check_unread(settings: &Settings, properties: &Properties, config: &BrokerConfig) -> Result<()> {
    let mut errors = String::new();
    for key in properties.unread() {
        let base = base_name(key);
        let promise = PROMISES.iter().find(|(start, _)| base.starts_with(start));
        let listener = key
            .strip_prefix("listener.name.")
            .and_then(|it| it.split('.').next());
        let is_own = |name: &str| {
            config
                .listeners
                .iter()
                .any(|it| it.name.eq_ignore_ascii_case(name))
        };
        let is_mapped = |name: &str| {
            let start = format!("{}:", name.to_uppercase());
            (properties.list("listener.security.protocol.map").iter())
                .any(|it| it.to_uppercase().starts_with(&start))
        };
        let default = configs::find(Scope::Broker, base).and_then(|it| it.default);
        let why = match (listener, promise) {
            // Nodes with different listeners can share a file.
            (Some(name), _) if !is_own(name) && is_mapped(name) => continue,
            (Some(name), _) if !is_own(name) || name != name.to_lowercase() => {
                "write the name of a listener, in lower case".to_owned()
            }
            (_, Some((_, needs))) if default != settings.get(key) => format!("it needs {needs}"),
            (Some(_), None) if base.starts_with("max.connection") => {
                "only the whole node has this limit".to_owned()
            }
            _ => continue,
        };
        errors += &lines!("\n  {key} would have no effect: {why}");
        if let Some(origin) = settings.origin(key) {
            errors += &format!(" (from {origin})");
        }
    }
    ensure!(
        errors.is_empty(),
        Lines(format!(
            "invalid configuration:{errors}\nnext: remove the key, or add what it needs; a node does not ignore a key that promises protection"
        ))
    );
    Ok(())
}
