//! Stores in PEM (RFC 7468): at most one key, and certificates.

use anyhow::{Context as _, Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::{Entries, Key};

/// The errors of the parsers are left out, because they can contain a line of the key.
const DAMAGED: &str = "a block of PEM is damaged or cut off: copy the file again";

pub(super) fn parse(bytes: &[u8]) -> Result<Entries> {
    // Tools write names in any encoding between the blocks.
    let text = text::decode_properties(bytes).context("it is not PEM, JKS or PKCS12")?;
    ensure!(
        !text.contains("Proc-Type:"),
        "the key has OpenSSL's old encryption: convert it with `openssl pkcs8 -topk8 -in KEY`"
    );
    let certificates = CertificateDer::pem_slice_iter(text.as_bytes()).map(Result::ok);
    let trusted: Vec<_> = certificates.collect::<Option<_>>().context(DAMAGED)?;
    let key = match text.split_once("-----BEGIN ENCRYPTED PRIVATE KEY-----") {
        Some((_, rest)) => {
            let (body, _) = rest.split_once("-----END ").context(DAMAGED)?;
            let der = BASE64_STANDARD.decode(String::from_iter(body.split_whitespace()));
            Some(Key::Encrypted(der.ok().context(DAMAGED)?))
        }
        None => (PrivateKeyDer::from_pem_slice(text.as_bytes()).ok()).map(Key::Plain),
    };
    Ok(Entries {
        keys: Vec::from_iter(key.map(|key| (key, trusted.clone()))),
        trusted,
    })
}

/// A properties file joins the lines of a value.
pub(super) fn with_lines(pem: &str) -> String {
    let line = |part: &str| match part.starts_with("BEGIN ") || part.starts_with("END ") {
        true => format!("-----{part}-----\n"),
        false => part.split_whitespace().chain(["\n"]).collect(),
    };
    pem.split("-----").map(line).collect()
}
