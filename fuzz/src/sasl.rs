//! The accounts of the SASL targets. A fuzzer never guesses a signature, so the targets can sign what
//! it has made. They do that with ring, and without Ottla's client.

use std::num::NonZero;
use std::sync::LazyLock;

use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD as URL_SAFE, Engine};
use pki::{JwtVerifier, Properties};
use ring::signature::{Ed25519KeyPair, KeyPair};
use ring::{digest, hmac, pbkdf2};
use security::Secret;
use security::sasl::oauthbearer::BearerVerifier;
use security::sasl::scram::{Credential, Hash, Salt};
use security::sasl::{Accounts, Decoys, Grant, Mechanism, Session, Step};
use serde_json::json;
use types::{Mono, Now, Wall};

/// Second 1,000.
pub const NOW: Now = Now {
    mono: Mono(0),
    wall: Wall(1_000_000),
};
/// The broker's part of each nonce.
pub const NONCE: &str = "B";
/// Each name is also the password, and the salted password of SCRAM.
pub const USERS: [&str; 2] = ["ann", "b,=n"];
/// The id and the password of a delegation token of the first user.
pub const TOKEN: &str = "token";

/// The key of the identity provider, and another one.
static KEYS: LazyLock<[Ed25519KeyPair; 2]> = LazyLock::new(|| {
    [1, 2].map(|it| Ed25519KeyPair::from_seed_unchecked(&[it; 32]).expect("a seed has 32 bytes"))
});

pub struct Known {
    passwords: [Secret; 2],
    credentials: [[Credential; 2]; 2],
    verifier: JwtVerifier,
}

pub static ACCOUNTS: LazyLock<Known> = LazyLock::new(|| {
    let credential =
        |user, hash| Credential::new(hash, Salt::derive(b"", hash, user), &Secret::new(user));
    Known {
        passwords: USERS.map(Secret::new),
        credentials: USERS.map(|user| Hash::ALL.map(|hash| credential(user, hash))),
        verifier: verifier(),
    }
});

fn verifier() -> JwtVerifier {
    let number = |bytes| URL_SAFE.encode(vec![0xc5; bytes]);
    let keys = json!({"keys": [
        {"kid": "k", "kty": "OKP", "crv": "Ed25519", "x": URL_SAFE.encode(KEYS[0].public_key())},
        {"kid": "r", "kty": "RSA", "e": "AQAB", "n": number(256)},
        {"kid": "e", "kty": "EC", "crv": "P-256", "alg": "ES256", "x": number(32), "y": number(32)},
    ]});
    let path = std::env::temp_dir().join(format!("ottla-fuzz-{}.jwks", std::process::id()));
    std::fs::write(&path, keys.to_string()).expect("the directory for temporary files is writable");
    let verifier = JwtVerifier::new(&Properties::new([
        (
            "sasl.oauthbearer.jwks.endpoint.url",
            &*format!("file:{}", path.display()),
        ),
        ("sasl.oauthbearer.expected.issuer", "idp"),
        ("sasl.oauthbearer.expected.audience", "ottla"),
        ("sasl.oauthbearer.clock.skew.seconds", "0"),
    ]));
    std::fs::remove_file(path).expect("it was just written");
    verifier.expect("the settings are valid")
}

impl Accounts for Known {
    fn password(&self, user: &str) -> Option<&Secret> {
        Some(&self.passwords[USERS.iter().position(|it| *it == user)?])
    }

    fn credential(&self, hash: Hash, user: &str) -> Option<&Credential> {
        let both = &self.credentials[USERS.iter().position(|it| *it == user)?];
        both.iter().find(|it| it.hash == hash)
    }

    fn delegation_token(&self, id: &str) -> Option<(Secret, Grant)> {
        let grant = Grant {
            is_delegated: true,
            ..Grant::user(USERS[0])
        };
        (id == TOKEN).then(|| (Secret::new(TOKEN), grant))
    }

    fn bearer(&self, token: &str) -> Result<Grant, &'static str> {
        self.verifier.verify(token, NOW.wall)
    }

    fn decoys(&self) -> &Decoys {
        static DECOYS: LazyLock<Decoys> = LazyLock::new(|| Decoys::new(b"key"));
        &DECOYS
    }
}

/// A session after its handshake.
pub fn begin(mechanism: Mechanism) -> Session {
    let mut session = Session::new(0);
    let chosen = session.handshake(mechanism.name(), 1, &Mechanism::ALL);
    chosen.expect("all mechanisms are enabled");
    session
}

/// `None` if the message is refused.
pub fn send(session: &mut Session, message: &[u8]) -> Option<Step> {
    let step = session.authenticate(NOW, message, NONCE, &*ACCOUNTS).ok();
    assert_eq!(
        session.is_open(),
        step.as_ref().is_some_and(|it| it.login.is_some())
    );
    step
}

/// A signed token. `signer` is 0 for the identity provider.
pub fn jwt(signer: usize, header: &[u8], claims: &[u8]) -> String {
    let signed = format!("{}.{}", URL_SAFE.encode(header), URL_SAFE.encode(claims));
    format!(
        "{signed}.{}",
        URL_SAFE.encode(KEYS[signer].sign(signed.as_bytes()))
    )
}

/// The attribute `p` of SCRAM.
pub fn proof(hash: Hash, salted_password: &[u8], transcript: &[u8]) -> String {
    let algorithm = [hmac::HMAC_SHA256, hmac::HMAC_SHA512][hash as usize - 1];
    let sign = |key: &[u8], data| hmac::sign(&hmac::Key::new(algorithm, key), data);
    let client_key = sign(salted_password, &b"Client Key"[..]);
    let stored_key = digest::digest(algorithm.digest_algorithm(), client_key.as_ref());
    let signature = sign(stored_key.as_ref(), transcript);
    let pairs = client_key.as_ref().iter().zip(signature.as_ref());
    BASE64_STANDARD.encode(pairs.map(|(a, b)| a ^ b).collect::<Vec<_>>())
}

/// The salted password of [`TOKEN`].
pub fn salted_token(hash: Hash) -> Vec<u8> {
    let first = format!("n,,n={TOKEN},r=A,tokenauth=true");
    let step = send(&mut begin(Mechanism::Scram(hash)), first.as_bytes()).expect("it is valid");
    let salt = step
        .answer
        .split(',')
        .find_map(|it| BASE64_STANDARD.decode(it.strip_prefix("s=")?).ok());
    let mut salted = vec![0; hash.bytes()];
    pbkdf2::derive(
        [pbkdf2::PBKDF2_HMAC_SHA256, pbkdf2::PBKDF2_HMAC_SHA512][hash as usize - 1],
        NonZero::new(4096).expect("it is not zero"),
        &salt.expect("a challenge has a salt"),
        TOKEN.as_bytes(),
        &mut salted,
    );
    salted
}
