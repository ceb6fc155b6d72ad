//! How a client gets in, from the settings of Kafka's clients.

use std::sync::Arc;

use anyhow::{Context as _, Error, Result, bail};
use channel::{Credentials, Dialer};
use security::Secret;
use security::sasl::Mechanism;

use crate::{Connector, Jaas, Properties};

/// The starts of settings of Java's clients that protect nothing by themselves. Usual files have them.
const HARMLESS: &[&str] = &[
    "ssl.cipher.suites",
    "ssl.client.auth",
    "ssl.enabled.protocols",
    "ssl.endpoint.identification.algorithm",
    "ssl.key.password",
    "ssl.keymanager.algorithm",
    "ssl.keystore.password",
    "ssl.keystore.type",
    "ssl.protocol",
    "ssl.provider",
    "ssl.secure.random.implementation",
    "ssl.trustmanager.algorithm",
    "ssl.truststore.password",
    "ssl.truststore.type",
    "sasl.kerberos.",
    "sasl.login.connect.timeout.ms",
    "sasl.login.read.timeout.ms",
    "sasl.login.refresh.",
    "sasl.login.retry.",
    "sasl.oauthbearer.clock.skew.seconds",
    "sasl.oauthbearer.expected.",
    "sasl.oauthbearer.header.urlencode",
    "sasl.oauthbearer.jwks.",
    "sasl.oauthbearer.scope.claim.name",
    "sasl.oauthbearer.sub.claim.name",
];

/// Settings that ask for what a client does anyway, and Java's default mechanism where no login is used.
const IMPLIED: &[(&str, &str)] = &[
    ("ssl.protocol", "TLSv1.3"),
    ("ssl.protocol", "TLS"),
    ("sasl.mechanism", "GSSAPI"),
    (
        "sasl.login.callback.handler.class",
        "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler",
    ),
];

/// A security protocol.
#[derive(Clone, Copy, Debug, Default)]
pub struct Protocol {
    pub has_tls: bool,
    pub has_sasl: bool,
}

impl Protocol {
    pub fn parse(name: &str) -> Result<Protocol> {
        let (has_tls, has_sasl) = match &*name.trim().to_uppercase() {
            "PLAINTEXT" => (false, false),
            "SSL" => (true, false),
            "SASL_PLAINTEXT" => (false, true),
            "SASL_SSL" => (true, true),
            _ => bail!("{name} is not one of PLAINTEXT, SSL, SASL_PLAINTEXT and SASL_SSL"),
        };
        Ok(Protocol { has_tls, has_sasl })
    }
}

/// Reads `security.protocol`, `ssl.*` and `sasl.*`, and ignores other settings. A login without a
/// user in them comes from the section `KafkaClient` of the JAAS file in `KAFKA_OPTS`.
///
/// OAUTHBEARER reads the file `sasl.oauthbearer.token.endpoint.url` at each login, so another program can renew the token.
///
/// # Errors
/// One of them is missing, is not valid, or promises protection and would have no effect.
pub fn dialer(properties: &Properties) -> Result<Dialer> {
    let name = properties.get("security.protocol").unwrap_or("PLAINTEXT");
    let protocol = Protocol::parse(name).context("security.protocol")?;
    let mut dialer = Dialer::default();
    if protocol.has_tls {
        dialer.tls = Some(Arc::new(Connector::new(properties)?));
    }
    if protocol.has_sasl {
        let mechanism =
            Mechanism::parse(properties.required("sasl.mechanism")?).map_err(Error::msg)?;
        dialer.sasl = Some(Arc::new(credentials(mechanism, properties)?));
    }
    check_unread(properties, name)?;
    Ok(dialer)
}

pub(crate) fn check_unread(properties: &Properties, protocol: &str) -> Result<()> {
    for key in (properties.unread()).filter(|it| it.starts_with("ssl.") || it.starts_with("sasl."))
    {
        let value = properties.exactly(key).unwrap_or_default();
        match key {
            "ssl.ca.location" => bail!("{key} is librdkafka's name: write ssl.truststore.location"),
            "ssl.certificate.location" | "ssl.key.location" => bail!(
                "{key} is librdkafka's name: write ssl.keystore.location, with key and certificate in one file"
            ),
            _ if value.is_empty() || IMPLIED.contains(&(key, value)) => {}
            _ if HARMLESS
                .iter()
                .any(|it| key == *it || (it.ends_with('.') && key.starts_with(it))) =>
            {
                tracing::warn!(
                    event = "config_warning",
                    "{key} has no effect here, and is ignored"
                );
            }
            _ => bail!(
                "{key} is unknown, or has no effect with security.protocol={protocol}: correct one of the two, or remove the key"
            ),
        }
    }
    Ok(())
}

/// Takes user and password from `sasl.jaas.config`, from librdkafka's settings, or from the JAAS file.
pub fn credentials(mechanism: Mechanism, properties: &Properties) -> Result<Credentials> {
    let has_user =
        properties.get("sasl.jaas.config").is_none() && properties.get("sasl.username").is_some();
    let jaas = match has_user || mechanism == Mechanism::OAuthBearer {
        true => Jaas::of(properties)?,
        false => Jaas::of_client(properties, mechanism)?,
    };
    login(mechanism, properties, jaas)
}

/// How a node logs in at `listener` of the other nodes.
pub fn node_credentials(
    mechanism: Mechanism,
    properties: &Properties,
    listener: &str,
) -> Result<Credentials> {
    login(
        mechanism,
        properties,
        Jaas::of_listener(properties, listener, mechanism)?,
    )
}

fn read_token(path: &str) -> Result<String> {
    let read = || anyhow::Ok(text::decode(&std::fs::read(path)?)?);
    read().with_context(|| format!("cannot read {path}"))
}

fn login(
    mechanism: Mechanism,
    properties: &Properties,
    Jaas(options): Jaas,
) -> Result<Credentials> {
    if mechanism == Mechanism::OAuthBearer {
        let url = properties.required("sasl.oauthbearer.token.endpoint.url")?;
        let path = crate::jwks::file_path(url).context(
            "sasl.oauthbearer.token.endpoint.url must name a file with a token: file:/PATH",
        )?;
        let path = path.to_owned();
        read_token(&path)?;
        return Ok(Credentials::oauth(move || {
            std::future::ready(read_token(&path))
        }));
    }
    let option = |name: &str| {
        let found = options
            .get(name)
            .map(String::as_str)
            .or_else(|| properties.get(&format!("sasl.{name}")));
        found.filter(|it| !it.is_empty()).with_context(|| {
            format!(
                "{} needs a {name}, unless the JAAS file of KAFKA_OPTS has the login",
                properties.full_name("sasl.jaas.config")
            )
        })
    };
    let mut credentials = Credentials::new(
        mechanism,
        option("username")?,
        Secret::new(option("password")?),
    );
    credentials.is_delegated = options
        .get("tokenauth")
        .is_some_and(|it| it.eq_ignore_ascii_case("true"));
    Ok(credentials)
}
