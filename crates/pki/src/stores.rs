//! What both sides of TLS read from the settings `ssl.*`: keys, certificates, versions and ciphers.

use std::io;
use std::sync::Arc;

use anyhow::{Context as _, Result, bail, ensure};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ProtocolVersion, RootCertStore, SupportedCipherSuite};

use crate::Properties;
use crate::reloading::{PAUSE, Reloading};

/// The contents of the key store and of the trust store.
#[derive(PartialEq)]
pub(crate) struct Stores {
    keys: Option<Vec<u8>>,
    trusted: Option<Vec<u8>>,
}

impl Stores {
    /// Builds a value from the stores, and again whenever their files change.
    pub fn follow<T: Send + Sync + 'static>(
        properties: &Properties,
        build: impl Fn(&Stores) -> Result<T> + Send + 'static,
    ) -> Result<Reloading<T>> {
        let keys = source(properties, "ssl.keystore", &["key", "certificate.chain"])?;
        let trusted = source(properties, "ssl.truststore", &["certificates"])?;
        let read = move || {
            Ok(Stores {
                keys: keys.read()?.inspect(|pem| crate::expiry::warn(pem)),
                trusted: trusted.read()?,
            })
        };
        Reloading::new("certificates", PAUSE, read, build)
    }

    pub fn identity(
        &self,
    ) -> Result<Option<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>)>> {
        let Some(pem) = &self.keys else {
            return Ok(None);
        };
        // The error of the parser can contain a line of the key.
        let key = PrivateKeyDer::from_pem_slice(pem).ok();
        let key = key.context("the key store has no private key in PEM without a password; it needs the key and the certificates in one file")?;
        Ok(Some((certificates(pem, "key store")?, key)))
    }

    pub fn roots(&self) -> Result<Option<RootCertStore>> {
        let Some(pem) = &self.trusted else {
            return Ok(None);
        };
        let mut roots = RootCertStore::empty();
        for certificate in certificates(pem, "trust store")? {
            roots.add(certificate).context("the trust store")?;
        }
        Ok(Some(roots))
    }
}

fn certificates(pem: &[u8], store: &str) -> Result<Vec<CertificateDer<'static>>> {
    let all: Option<Vec<_>> = CertificateDer::pem_slice_iter(pem)
        .map(Result::ok)
        .collect();
    all.filter(|all| !all.is_empty())
        .with_context(|| format!("the {store} has no valid certificate in PEM"))
}

enum Source {
    File(String),
    Inline(Option<Vec<u8>>),
}

impl Source {
    fn read(&self) -> Result<Option<Vec<u8>>> {
        match self {
            Source::File(path) => std::fs::read(path)
                .map(Some)
                .with_context(|| format!("cannot read {path}")),
            Source::Inline(pem) => Ok(pem.clone()),
        }
    }
}

fn source(properties: &Properties, store: &str, inline_keys: &[&str]) -> Result<Source> {
    let get = |key: &str| properties.get(&format!("{store}.{key}"));
    if let Some(kind) = get("type").filter(|it| !it.eq_ignore_ascii_case("PEM")) {
        bail!(
            "{store}.type={kind}: only PEM is supported; `openssl pkcs12 -in STORE -nodes` converts PKCS12"
        );
    }
    let inline: String = inline_keys
        .iter()
        .filter_map(|key| get(key))
        .map(with_lines)
        .collect();
    Ok(match (get("location"), inline.is_empty()) {
        (Some(path), true) => Source::File(path.to_owned()),
        (Some(_), false) => bail!(
            "set {store}.location or {store}.{}, not both",
            inline_keys[0]
        ),
        (None, is_empty) => Source::Inline((!is_empty).then(|| inline.into())),
    })
}

/// A properties file joins the lines of a value.
fn with_lines(pem: &str) -> String {
    let line = |part: &str| match part.starts_with("BEGIN ") || part.starts_with("END ") {
        true => format!("-----{part}-----\n"),
        false => part.split_whitespace().chain(["\n"]).collect(),
    };
    pem.split("-----").map(line).collect()
}

#[allow(
    deprecated,
    reason = "ring has no post-quantum key exchange; see docs/internals/design-notes.md"
)]
pub(crate) fn ring_provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}

/// A version of TLS is enabled if the provider has a cipher suite for it.
pub(crate) fn provider(properties: &Properties) -> Result<Arc<CryptoProvider>> {
    let mut provider = ring_provider();
    let mut keep = |key: &str, name_of: fn(&SupportedCipherSuite) -> String| {
        let wanted = properties.list(key);
        let mut known: Vec<_> = provider.cipher_suites.iter().map(name_of).collect();
        known.dedup();
        provider
            .cipher_suites
            .retain(|it| wanted.is_empty() || wanted.contains(&&*name_of(it)));
        ensure!(
            !provider.cipher_suites.is_empty(),
            "{key} must contain one of {}",
            known.join(", ")
        );
        Ok(())
    };
    keep("ssl.enabled.protocols", |it| match it.version().version {
        ProtocolVersion::TLSv1_2 => "TLSv1.2".into(),
        _ => "TLSv1.3".into(),
    })?;
    keep("ssl.cipher.suites", |it| {
        format!("{:?}", it.suite()).replace("TLS13_", "TLS_")
    })?;
    Ok(Arc::new(provider))
}

/// Tells a refusal from a failure of the network, as [`channel::Handshake`] promises.
pub(crate) fn handshake_error(error: io::Error) -> io::Error {
    let why = match error.get_ref().and_then(|it| it.downcast_ref()) {
        Some(rustls::Error::InvalidMessage(_)) => "the other side does not speak TLS".to_owned(),
        Some(other) => other.to_string(),
        None => return error,
    };
    io::Error::new(io::ErrorKind::PermissionDenied, why)
}
