//! The public keys of an identity provider (RFC 7517).
//!
//! Only asymmetric algorithms are known. So no token can choose `none`, or use a public key as the
//! secret of an HMAC.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use p521::ecdsa::signature::Verifier;
use ring::signature::{
    self as algorithms, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm,
};
use rustls::CertificateError;
use serde_json::Value;
use ureq::http::Uri;

use crate::web::{self, Refusal, Tls, is_local};
use crate::{Connector, Jaas, Properties, login};

const TIMEOUT: Duration = Duration::from_secs(10);
const BYTES_MAX: u64 = 1024 * 1024;

pub(crate) struct Key {
    pub id: Value,
    /// Null if the key does not name one.
    algorithm: Value,
    public: Public,
}

enum Public {
    Rsa(RsaPublicKeyComponents<Vec<u8>>),
    /// With the only algorithm of its curve.
    Curve(&'static str, UnparsedPublicKey<Vec<u8>>),
    P521(p521::ecdsa::VerifyingKey),
}

impl Key {
    /// Leaves out keys of other kinds and for other uses. None is left if the provider has withdrawn all.
    pub fn parse_all(json: &[u8]) -> Result<Vec<Key>> {
        let set: Value =
            serde_json::from_str(&text::decode(json)?).context("the keys are not JSON")?;
        let keys = set["keys"].as_array().context("there is no list `keys`")?;
        Ok(keys.iter().filter_map(Key::parse).collect())
    }

    fn parse(key: &Value) -> Option<Key> {
        let number = |name: &str| decode(key[name].as_str()?.trim_end_matches('='));
        let unpadded = |name| {
            Some(
                number(name)?
                    .into_iter()
                    .skip_while(|byte| *byte == 0)
                    .collect(),
            )
        };
        let point = || Some([vec![4], number("x")?, number("y")?].concat());
        let curve = |name, algorithm: &'static dyn VerificationAlgorithm, bytes| {
            Public::Curve(name, UnparsedPublicKey::new(algorithm, bytes))
        };
        let public = match (key["kty"].as_str()?, key["crv"].as_str()) {
            ("RSA", _) => Public::Rsa(RsaPublicKeyComponents {
                n: unpadded("n")?,
                e: unpadded("e")?,
            }),
            ("EC", Some("P-256")) => curve("ES256", &algorithms::ECDSA_P256_SHA256_FIXED, point()?),
            ("EC", Some("P-384")) => curve("ES384", &algorithms::ECDSA_P384_SHA384_FIXED, point()?),
            ("EC", Some("P-521")) => {
                Public::P521(p521::ecdsa::VerifyingKey::from_sec1_bytes(&point()?).ok()?)
            }
            ("OKP", Some("Ed25519")) => curve("EdDSA", &algorithms::ED25519, number("x")?),
            _ => return None,
        };
        (key["use"].is_null() || key["use"] == "sig").then(|| Key {
            id: key["kid"].clone(),
            algorithm: key["alg"].clone(),
            public,
        })
    }

    pub fn has_signed(&self, algorithm: &str, message: &[u8], signature: &[u8]) -> bool {
        match &self.public {
            _ if !self.algorithm.is_null() && self.algorithm != algorithm => false,
            Public::Curve(name, key) => {
                *name == algorithm && key.verify(message, signature).is_ok()
            }
            Public::P521(key) => {
                let signature = p521::ecdsa::Signature::from_slice(signature);
                algorithm == "ES512" && signature.is_ok_and(|it| key.verify(message, &it).is_ok())
            }
            Public::Rsa(key) => {
                let parameters = match algorithm {
                    "RS256" => &algorithms::RSA_PKCS1_2048_8192_SHA256,
                    "RS384" => &algorithms::RSA_PKCS1_2048_8192_SHA384,
                    "RS512" => &algorithms::RSA_PKCS1_2048_8192_SHA512,
                    "PS256" => &algorithms::RSA_PSS_2048_8192_SHA256,
                    "PS384" => &algorithms::RSA_PSS_2048_8192_SHA384,
                    "PS512" => &algorithms::RSA_PSS_2048_8192_SHA512,
                    _ => return false,
                };
                key.verify(parameters, message, signature).is_ok()
            }
        }
    }
}

pub(crate) fn decode(text: &str) -> Option<Vec<u8>> {
    BASE64_URL_SAFE_NO_PAD.decode(text).ok()
}

pub(crate) fn file_path(url: &str) -> Option<&str> {
    url.strip_prefix("file://").or(url.strip_prefix("file:"))
}

/// Where the keys come from.
pub(crate) enum Provider {
    File(String),
    /// Without a connector, it trusts the authorities of the operating system.
    Web(Uri, Option<Connector>),
}

/// A failure that can end without a change of the settings.
#[derive(Debug, thiserror::Error)]
#[error("the identity provider is not available: {0}")]
pub(crate) struct Unavailable(String);

impl Provider {
    /// As in Kafka, the options `ssl.*` of the login module are for the connection to the provider.
    pub fn new(url: &str, Jaas(options): &Jaas) -> Result<Provider> {
        if let Some(path) = file_path(url) {
            return Ok(Provider::File(path.to_owned()));
        }
        let uri: Uri = url.parse()?;
        let is_https = uri.scheme_str() == Some("https");
        ensure!(
            is_https || (is_local(&uri) && uri.scheme_str() == Some("http")),
            "use https: whoever can change the keys on their way can log in as anybody"
        );
        let tls = Properties::new(options.iter().filter(|it| it.0.starts_with("ssl.")));
        if !is_https || tls.unread().next().is_none() {
            return Ok(Provider::Web(uri, None));
        }
        let connector =
            Connector::new(&tls).and_then(|it| login::check_unread(&tls, "SSL").map(|()| it));
        Ok(Provider::Web(
            uri,
            Some(connector.context("the options of the login module")?),
        ))
    }

    pub fn fetch(&self) -> Result<Vec<u8>> {
        let (uri, connector) = match self {
            Provider::File(path) => {
                return std::fs::read(path).with_context(|| format!("cannot read {path}"));
            }
            Provider::Web(uri, connector) => (uri, connector),
        };
        let trust_store = "the option ssl.truststore.location in sasl.jaas.config";
        let tls = match connector {
            Some(it) => Tls {
                config: it.config.get(),
                trust_store,
            },
            None => Tls::of_system(
                "the file that SSL_CERT_FILE names, or to the option ssl.truststore.location in sasl.jaas.config",
            ),
        };
        let mut response = web::client(uri, TIMEOUT, tls)
            .get(uri)
            .call()
            .map_err(classify)?;
        let status = response.status();
        match status.as_u16() {
            200..=299 => {}
            408 | 429 | 500.. => bail!(Unavailable(format!("its response is {status}"))),
            _ => bail!(
                "the response is {status}: use the jwks_uri of the provider's /.well-known/openid-configuration"
            ),
        }
        let body = response.body_mut().with_config().limit(BYTES_MAX);
        body.read_to_vec().map_err(classify)
    }
}

fn classify(error: ureq::Error) -> anyhow::Error {
    match &error {
        ureq::Error::Io(io) => match io.get_ref().and_then(|it| it.downcast_ref::<Refusal>()) {
            Some(refusal) if is_misconfigured(&refusal.cause) => anyhow!("{refusal}"),
            _ => Unavailable(io.to_string()).into(),
        },
        ureq::Error::BodyExceedsLimit(_) | ureq::Error::BadUri(_) => error.into(),
        _ => Unavailable(error.to_string()).into(),
    }
}

/// Whether the URL or the trust store is wrong. The provider fixes other failures, such as an expired certificate.
fn is_misconfigured(error: &rustls::Error) -> bool {
    matches!(
        error,
        rustls::Error::InvalidMessage(_)
            | rustls::Error::InvalidCertificate(
                CertificateError::UnknownIssuer
                    | CertificateError::BadSignature
                    | CertificateError::NotValidForNameContext { .. }
            )
    )
}
