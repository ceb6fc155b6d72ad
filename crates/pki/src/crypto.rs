//! The algorithms of TLS: those of ring, and signatures with P-521, which ring lacks.

use std::sync::{Arc, LazyLock};

use anyhow::{Context as _, Result, bail, ensure};
use der::{Encode, Tag, Tagged};
use p521::ecdsa::signature::Signer as _;
use p521::ecdsa::signature::hazmat::PrehashVerifier;
use p521::ecdsa::{Signature, VerifyingKey};
use ring::digest;
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, PrivateKeyDer,
    SignatureVerificationAlgorithm, alg_id,
};
use rustls::sign::{CertifiedKey, Signer, SigningKey};
use rustls::{ProtocolVersion, SignatureAlgorithm, SignatureScheme, SupportedCipherSuite};

use crate::Properties;
use crate::certificate::{Certificate, constructed, elements, sequence, wrapped};

const MISMATCH: &str = "the private key does not belong to the first certificate of the key store: \
    put the key's own certificate first, and those of its authorities after it";
const UNSUPPORTED: &str = "the key store has a kind of key that Ottla cannot use: \
    make one with RSA of 2048 to 4096 bits, P-256, P-384, P-521 or Ed25519, such as with `keytool -genkeypair -keyalg EC`";

static P521_SHA256: P521 = P521(alg_id::ECDSA_SHA256, &digest::SHA256);
static P521_SHA384: P521 = P521(alg_id::ECDSA_SHA384, &digest::SHA384);
static P521_SHA512: P521 = P521(alg_id::ECDSA_SHA512, &digest::SHA512);

pub(crate) static ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> = LazyLock::new(|| {
    type List = &'static [&'static dyn SignatureVerificationAlgorithm];
    let joined = |first: List, more: &[&'static P521]| -> List {
        let more = more.iter().map(|it| *it as _);
        Vec::from_iter(first.iter().copied().chain(more)).leak()
    };
    let ring = ring_provider().signature_verification_algorithms;
    // In TLS 1.2 a scheme names only the hash. TLS 1.3 uses the first algorithm of a scheme.
    let mapping = ring.mapping.iter().map(|&(scheme, list)| match scheme {
        SignatureScheme::ECDSA_NISTP256_SHA256 => (scheme, joined(list, &[&P521_SHA256])),
        SignatureScheme::ECDSA_NISTP384_SHA384 => (scheme, joined(list, &[&P521_SHA384])),
        _ => (scheme, list),
    });
    // It comes last, because ring cannot verify SHA-512 with the smaller curves.
    let last = (P521Key::SCHEME, joined(&[], &[&P521_SHA512]));
    WebPkiSupportedAlgorithms {
        all: joined(ring.all, &[&P521_SHA256, &P521_SHA384, &P521_SHA512]),
        mapping: Vec::from_iter(mapping.chain([last])).leak(),
    }
});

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

/// Checks that `key` belongs to the first certificate of `chain`.
pub(crate) fn certified_key(
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<CertifiedKey> {
    const DAMAGED: &str = "the key store has a damaged certificate: export it again";
    let certificate = chain.first().and_then(|it| Certificate::parse(it));
    let public = certificate.context(DAMAGED)?.public_key();
    let Some(&[algorithm, bits]) = elements(public.value()).as_deref() else {
        bail!(DAMAGED);
    };
    let (algorithm, point) = (algorithm.value(), bits.value().get(1..).context(DAMAGED)?);
    let load = |key| ring_provider().key_provider.load_private_key(key).ok();
    let key: Arc<dyn SigningKey> = if algorithm == &*alg_id::ECDSA_P521 {
        let key = scalar(&key, point).and_then(|it| p521::ecdsa::SigningKey::from_slice(&it).ok());
        let public = VerifyingKey::from_sec1_bytes(point).ok();
        let key = key.filter(|it| Some(it.verifying_key()) == public.as_ref());
        Arc::new(P521Key(key.context(MISMATCH)?))
    } else if algorithm == &*alg_id::ECDSA_P256 || algorithm == &*alg_id::ECDSA_P384 {
        // Java leaves the public half out of a key. ring needs it, and checks that the halves match.
        let whole = || {
            let parts = [
                1u8.to_der().ok()?,
                wrapped(Tag::OctetString, &scalar(&key, point)?)?,
                wrapped(constructed(1), &bits.to_der().ok()?)?,
            ];
            wrapped(Tag::Sequence, &parts.concat())
        };
        let key = whole().and_then(|it| load(PrivateKeyDer::Sec1(it.into())));
        key.context(MISMATCH)?
    } else {
        let key = load(key).context(UNSUPPORTED)?;
        let own = key.public_key().map(|it| it.to_vec());
        ensure!(own == public.to_der().ok(), MISMATCH);
        key
    };
    Ok(CertifiedKey::new(chain, key))
}

/// The secret of an elliptic key (RFC 5915), as long as a coordinate of `point`.
fn scalar(key: &PrivateKeyDer<'_>, point: &[u8]) -> Option<Vec<u8>> {
    let sec1 = match key {
        PrivateKeyDer::Pkcs8(_) => sequence(key.secret_der())?.get(2)?.value(),
        _ => key.secret_der(),
    };
    let secret = *sequence(sec1)?.get(1)?;
    let digits = Vec::from_iter(secret.value().iter().copied().skip_while(|it| *it == 0));
    let zeros = vec![0; (point.len() / 2).checked_sub(digits.len())?];
    (secret.tag() == Tag::OctetString).then(|| [zeros, digits].concat())
}

/// ECDSA with P-521 and a hash.
#[derive(Debug)]
struct P521(AlgorithmIdentifier, &'static digest::Algorithm);

impl SignatureVerificationAlgorithm for P521 {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let verify = || {
            let hash = digest::digest(self.1, message);
            VerifyingKey::from_sec1_bytes(public_key)?
                .verify_prehash(hash.as_ref(), &Signature::from_der(signature)?)
        };
        verify().map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        alg_id::ECDSA_P521
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.0
    }
}

/// Its `Debug` does not show the key.
#[derive(Clone, Debug)]
struct P521Key(p521::ecdsa::SigningKey);

impl P521Key {
    const SCHEME: SignatureScheme = SignatureScheme::ECDSA_NISTP521_SHA512;
}

impl SigningKey for P521Key {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        (offered.contains(&Self::SCHEME)).then(|| Box::new(self.clone()) as _)
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }
}

impl Signer for P521Key {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rustls::Error> {
        let signature: Signature = (self.0.try_sign(message))
            .map_err(|_| rustls::Error::General("cannot sign with the P-521 key".into()))?;
        Ok(signature.to_der().as_bytes().to_vec())
    }

    fn scheme(&self) -> SignatureScheme {
        Self::SCHEME
    }
}
