//! How a client gets in, from the settings of Kafka's clients.

use std::sync::Arc;

use anyhow::{Context as _, Error, Result, bail};
use channel::{Credentials, Dialer};
use security::Secret;
use security::sasl::Mechanism;

use crate::{Connector, Jaas, Properties};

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

/// Reads `security.protocol`, `ssl.*` and `sasl.*`, and ignores other settings.
///
/// # Errors
/// One of them is missing, is not valid, or would have no effect.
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
    if let Some(key) = properties
        .unread()
        .find(|it| it.starts_with("ssl.") || it.starts_with("sasl."))
    {
        match key {
            "ssl.ca.location" => bail!("{key} is librdkafka's name: write ssl.truststore.location"),
            "ssl.certificate.location" | "ssl.key.location" => bail!(
                "{key} is librdkafka's name: write ssl.keystore.location, with key and certificate in one file"
            ),
            _ => bail!("{key} is unknown, or has no effect with security.protocol={name}"),
        }
    }
    Ok(dialer)
}

/// Takes user and password from `sasl.jaas.config`, or from librdkafka's settings.
pub fn credentials(mechanism: Mechanism, properties: &Properties) -> Result<Credentials> {
    let Jaas(options) = Jaas::of(properties)?;
    if mechanism == Mechanism::OAuthBearer {
        let url = properties.required("sasl.oauthbearer.token.endpoint.url")?;
        let path = crate::jwks::file_path(url).context(
            "sasl.oauthbearer.token.endpoint.url must name a file with a token: file:/PATH",
        )?;
        let token = std::fs::read(path).with_context(|| format!("cannot read {path}"))?;
        return Ok(Credentials::new(
            mechanism,
            "",
            Secret::new(token.trim_ascii()),
        ));
    }
    let option = |name: &str| {
        let found = options
            .get(name)
            .map(String::as_str)
            .or_else(|| properties.get(&format!("sasl.{name}")));
        found.filter(|it| !it.is_empty()).with_context(|| {
            format!(
                "{} needs a {name}",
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
