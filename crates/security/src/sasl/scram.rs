//! SCRAM (RFC 5802, KIP-84): both sides prove that they know the password, and neither sends it.
//!
//! A user that does not exist gets a challenge, too ([`super::Decoys`]), and fails like a wrong password. As in Kafka,
//! names and passwords are not normalised.

use std::ops::RangeInclusive;

use base64::prelude::{BASE64_STANDARD as BASE64, Engine};
use bytes::Bytes;
use hmac::{Hmac, KeyInit, Mac};
use protocol::UserScramCredentialRecord;
use sha2::{Digest, Sha256, Sha512};

use super::{
    ACTS_FOR_OTHER, Accounts, Basis, Failure, Grant, MALFORMED, escape, split_gs2_header, unescape,
};
use crate::Secret;

pub const ITERATIONS_DEFAULT: i32 = 4096;
/// What Kafka accepts.
pub const ITERATIONS: RangeInclusive<i32> = ITERATIONS_DEFAULT..=16_384;
/// The extension by which the name is the id of a delegation token.
const DELEGATED: &str = "tokenauth=true";

/// The numbers are those of Kafka's protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(i8)]
pub enum Hash {
    Sha256 = 1,
    Sha512 = 2,
}

impl Hash {
    pub const ALL: [Hash; 2] = [Hash::Sha256, Hash::Sha512];

    #[must_use]
    pub fn from_code(code: i8) -> Option<Hash> {
        Hash::ALL.into_iter().find(|it| *it as i8 == code)
    }

    #[must_use]
    pub fn bytes(self) -> usize {
        match self {
            Hash::Sha256 => 32,
            Hash::Sha512 => 64,
        }
    }

    /// Takes milliseconds.
    #[must_use]
    pub fn salted_password(self, password: &Secret, salt: &Salt) -> Secret {
        let derive = match self {
            Hash::Sha256 => pbkdf2::pbkdf2_hmac::<Sha256>,
            Hash::Sha512 => pbkdf2::pbkdf2_hmac::<Sha512>,
        };
        let mut salted = vec![0; self.bytes()];
        derive(
            password.expose(),
            &salt.bytes,
            salt.iterations.unsigned_abs(),
            &mut salted,
        );
        Secret::new(salted)
    }

    pub(crate) fn hmac(self, key: &[u8], data: &[u8]) -> Vec<u8> {
        fn with<M: Mac + KeyInit>(key: &[u8], data: &[u8]) -> Vec<u8> {
            let mac = M::new_from_slice(key).expect("HMAC takes keys of any length");
            mac.chain_update(data).finalize().into_bytes().to_vec()
        }
        match self {
            Hash::Sha256 => with::<Hmac<Sha256>>(key, data),
            Hash::Sha512 => with::<Hmac<Sha512>>(key, data),
        }
    }

    fn digest(self, data: &[u8]) -> Secret {
        match self {
            Hash::Sha256 => Secret::new(Sha256::digest(data)),
            Hash::Sha512 => Secret::new(Sha512::digest(data)),
        }
    }

    fn client_key(self, salted_password: &Secret) -> Vec<u8> {
        self.hmac(salted_password.expose(), b"Client Key")
    }
}

/// How a password is hashed. Everybody who asks learns it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Salt {
    pub bytes: Bytes,
    pub iterations: i32,
}

impl Salt {
    /// A salt like those of Kafka's tools: 25 digits of base 36.
    #[must_use]
    pub fn derive(key: &[u8], hash: Hash, user: &str) -> Salt {
        let digit = |byte: &u8| b"0123456789abcdefghijklmnopqrstuvwxyz"[usize::from(byte % 36)];
        Salt {
            bytes: hash.hmac(key, user.as_bytes())[..25]
                .iter()
                .map(digit)
                .collect(),
            iterations: ITERATIONS_DEFAULT,
        }
    }
}

/// What the cluster stores of a password. It is not enough to log in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Credential {
    pub hash: Hash,
    pub salt: Salt,
    stored_key: Secret,
    pub(super) server_key: Secret,
}

impl Credential {
    #[must_use]
    pub fn new(hash: Hash, salt: Salt, salted_password: &Secret) -> Credential {
        Credential {
            hash,
            salt,
            stored_key: hash.digest(&hash.client_key(salted_password)),
            server_key: Secret::new(hash.hmac(salted_password.expose(), b"Server Key")),
        }
    }

    #[must_use]
    pub fn from_password(hash: Hash, salt: Salt, password: &Secret) -> Credential {
        let salted_password = hash.salted_password(password, &salt);
        Credential::new(hash, salt, &salted_password)
    }

    /// `None` if the mechanism is unknown.
    #[must_use]
    pub fn from_record(record: &UserScramCredentialRecord) -> Option<Credential> {
        Some(Credential {
            hash: Hash::from_code(record.mechanism)?,
            salt: Salt {
                bytes: Bytes::copy_from_slice(&record.salt),
                iterations: record.iterations,
            },
            stored_key: Secret::new(&record.stored_key),
            server_key: Secret::new(&record.server_key),
        })
    }

    #[must_use]
    pub fn to_record(&self, user: &str) -> UserScramCredentialRecord {
        UserScramCredentialRecord {
            name: user.into(),
            mechanism: self.hash as i8,
            salt: self.salt.bytes.clone(),
            stored_key: Bytes::copy_from_slice(self.stored_key.expose()),
            server_key: Bytes::copy_from_slice(self.server_key.expose()),
            iterations: self.salt.iterations,
        }
    }

    /// Turns the client's key into its proof, and back.
    fn mask(&self, transcript: &str, bytes: &[u8]) -> Vec<u8> {
        let signature = self
            .hash
            .hmac(self.stored_key.expose(), transcript.as_bytes());
        bytes.iter().zip(signature).map(|(a, b)| a ^ b).collect()
    }

    fn server_final(&self, transcript: &str) -> String {
        let signature = self
            .hash
            .hmac(self.server_key.expose(), transcript.as_bytes());
        format!("v={}", BASE64.encode(signature))
    }
}

/// A nonce from random bytes.
#[must_use]
pub fn nonce(random: [u8; 18]) -> String {
    BASE64.encode(random)
}

/// The broker, while it waits for the proof.
#[derive(Debug)]
pub(super) struct Server {
    hash: Hash,
    user: String,
    is_delegated: bool,
    /// That of the challenge.
    salt: Salt,
    /// The header of the first message, as the second one must repeat it.
    binding: String,
    client_nonce: String,
    nonce: String,
    transcript: String,
}

impl Server {
    /// Answers the first message.
    pub fn challenge(
        hash: Hash,
        message: &str,
        own_nonce: &str,
        accounts: &dyn Accounts,
    ) -> Result<(Server, String), Failure> {
        let (acts_for, bare) = split_gs2_header(message).ok_or(MALFORMED)?;
        let mut parts = bare.split(',');
        let user = unescape(field(&mut parts, "n=")?).ok_or(MALFORMED)?;
        let client_nonce = field(&mut parts, "r=")?.to_owned();
        let is_delegated = parts.any(|it| it.eq_ignore_ascii_case(DELEGATED));
        if acts_for.is_some_and(|name| name != user) {
            return Err(ACTS_FOR_OTHER.into());
        }
        let decoy = match is_delegated {
            true => accounts.decoys().salt_of_token(hash, &user),
            false => accounts.decoys().salt_of_user(hash, &user),
        };
        let is_stored = !is_delegated && accounts.configured_password(hash, &user).is_none();
        let stored = accounts.credential(hash, &user).filter(|_| is_stored);
        let salt = stored.map_or(decoy, |it| it.salt.clone());
        let nonce = format!("{client_nonce}{own_nonce}");
        let challenge = format!(
            "r={nonce},s={},i={}",
            BASE64.encode(&salt.bytes),
            salt.iterations
        );
        let server = Server {
            hash,
            user,
            is_delegated,
            salt,
            binding: BASE64.encode(&message[..message.len() - bare.len()]),
            client_nonce,
            nonce,
            transcript: format!("{bare},{challenge}"),
        };
        Ok((server, challenge))
    }

    /// Checks the proof against the credential of now, and returns the broker's own proof.
    pub fn verify(
        &self,
        message: &str,
        accounts: &dyn Accounts,
    ) -> Result<(Grant, String), Failure> {
        let (signed, proof) = message.rsplit_once(",p=").ok_or(MALFORMED)?;
        let proof = BASE64.decode(proof).map_err(|_| MALFORMED)?;
        let mut parts = signed.split(',');
        // franz-go always sends the header without an authorization id. That id can only be the user's name.
        let is_bound = [&*self.binding, "biws"].contains(&field(&mut parts, "c=")?);
        if !is_bound || proof.len() != self.hash.bytes() {
            return Err(MALFORMED.into());
        }
        // Before version 2.6.1, librdkafka sends its own nonce twice.
        let surplus = field(&mut parts, "r=")?.strip_suffix(&self.nonce);
        if !surplus.is_some_and(|it| it.is_empty() || it == self.client_nonce) {
            return Err("the nonce belongs to another login".into());
        }
        let decoy = Credential::new(self.hash, self.salt.clone(), &Secret::new(""));
        let (credential, grant) = self.account(accounts).unzip();
        let credential = credential.unwrap_or(decoy);
        let transcript = format!("{},{signed}", self.transcript);
        let is_proved =
            self.hash.digest(&credential.mask(&transcript, &proof)) == credential.stored_key;
        match grant {
            Some(grant) if is_proved => Ok((grant, credential.server_final(&transcript))),
            _ => Err(Failure::wrong_password(&self.user, grant.is_some())),
        }
    }

    /// The credential of the name, and what its owner gets.
    fn account(&self, accounts: &dyn Accounts) -> Option<(Credential, Grant)> {
        let (hash, name) = (self.hash, self.user.as_str());
        let hashed = |password: &Secret| accounts.hashed(hash, self.salt.clone(), password);
        if self.is_delegated {
            let (password, grant) = accounts.delegation_token(name)?;
            let basis = Some(Basis::Token(name.into()));
            return Some((hashed(&password), Grant { basis, ..grant }));
        }
        let grant = Grant::user(name);
        if let Some(password) = accounts.configured_password(hash, name) {
            return Some((hashed(password), grant));
        }
        let stored = accounts.credential(hash, name)?.clone();
        let basis = Some(Basis::Password(name.into(), hash));
        Some((stored, Grant { basis, ..grant }))
    }
}

/// The client, while it waits for the challenge.
#[derive(Debug)]
pub struct Client {
    hash: Hash,
    nonce: String,
    bare: String,
}

impl Client {
    /// Also returns the first message.
    #[must_use]
    pub fn begin(hash: Hash, user: &str, is_delegated: bool, nonce: String) -> (Client, String) {
        let mut bare = format!("n={},r={nonce}", escape(user));
        if is_delegated {
            bare = format!("{bare},{DELEGATED}");
        }
        let message = format!("n,,{bare}");
        (Client { hash, nonce, bare }, message)
    }

    /// Returns the second message, and the answer that a broker with the right credential gives.
    ///
    /// # Errors
    /// The challenge is not acceptable.
    pub fn prove(
        &self,
        challenge: &[u8],
        salted_password: impl FnOnce(&Salt) -> Secret,
    ) -> Result<(String, Secret), &'static str> {
        let challenge = str::from_utf8(challenge).map_err(|_| MALFORMED)?;
        let mut parts = challenge.split(',');
        let nonce = field(&mut parts, "r=")?;
        let salt = Salt {
            bytes: BASE64
                .decode(field(&mut parts, "s=")?)
                .map_err(|_| MALFORMED)?
                .into(),
            iterations: field(&mut parts, "i=")?.parse().map_err(|_| MALFORMED)?,
        };
        if !nonce.starts_with(&self.nonce) {
            return Err("the challenge belongs to another login");
        }
        if !ITERATIONS.contains(&salt.iterations) {
            return Err("the broker asks for too few or too many iterations");
        }
        let salted_password = salted_password(&salt);
        let credential = Credential::new(self.hash, salt, &salted_password);
        let signed = format!("c=biws,r={nonce}");
        let transcript = format!("{},{challenge},{signed}", self.bare);
        let proof = credential.mask(&transcript, &self.hash.client_key(&salted_password));
        let message = format!("{signed},p={}", BASE64.encode(proof));
        Ok((message, Secret::new(credential.server_final(&transcript))))
    }
}

fn field<'a>(
    parts: &mut impl Iterator<Item = &'a str>,
    key: &str,
) -> Result<&'a str, &'static str> {
    let value = parts.next().and_then(|it| it.strip_prefix(key));
    value.filter(|it| !it.is_empty()).ok_or(MALFORMED)
}
