//! The public keys of an identity provider (RFC 7517).
//!
//! Only asymmetric algorithms are known. So no token can choose `none`, or use a public key as the
//! secret of an HMAC.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use ring::signature::{
    self as algorithms, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm,
};
use serde_json::Value;

use crate::web::{is_local, web_client};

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
}

impl Key {
    /// Leaves out keys of other kinds and for other uses. None is left if the provider has withdrawn all.
    pub fn parse_all(json: &[u8]) -> Result<Vec<Key>> {
        let set: Value = serde_json::from_slice(json)?;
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

pub(crate) fn fetch(url: &str) -> Result<Vec<u8>> {
    if let Some(path) = file_path(url) {
        return std::fs::read(path).with_context(|| format!("cannot read {path}"));
    }
    let uri: ureq::http::Uri = url.parse()?;
    ensure!(
        is_local(&uri) || uri.scheme_str() == Some("https"),
        "use https: whoever can change the keys on their way can log in as anybody"
    );
    let mut response = web_client(&uri, TIMEOUT).get(uri).call()?;
    ensure!(
        response.status().is_success(),
        "the answer is {}",
        response.status()
    );
    Ok(response
        .body_mut()
        .with_config()
        .limit(BYTES_MAX)
        .read_to_vec()?)
}
