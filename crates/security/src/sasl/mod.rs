//! SASL as Kafka uses it. [`Session`] is the broker's side of one connection. Each mechanism has a
//! file with both of its sides.

pub mod oauthbearer;
pub mod plain;
pub mod scram;

mod decoys;
mod session;

use protocol::Str;
use types::Wall;

use self::scram::{Credential, Hash, Salt};
use crate::{Principal, Secret};

pub use decoys::Decoys;
pub use session::{Login, Refusal, Session, Step};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mechanism {
    Plain,
    Scram(Hash),
    OAuthBearer,
}

impl Mechanism {
    pub const ALL: [Mechanism; 4] = [
        Mechanism::Plain,
        Mechanism::Scram(Hash::Sha256),
        Mechanism::Scram(Hash::Sha512),
        Mechanism::OAuthBearer,
    ];

    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Mechanism::Plain => "PLAIN",
            Mechanism::Scram(Hash::Sha256) => "SCRAM-SHA-256",
            Mechanism::Scram(Hash::Sha512) => "SCRAM-SHA-512",
            Mechanism::OAuthBearer => "OAUTHBEARER",
        }
    }

    /// # Errors
    /// Ottla has no such mechanism.
    pub fn parse(name: &str) -> Result<Mechanism, String> {
        let found = (Mechanism::ALL.into_iter()).find(|it| it.name().eq_ignore_ascii_case(name));
        found.ok_or_else(|| {
            let names = Mechanism::ALL.map(Mechanism::name).join(", ");
            format!("the mechanism {name} is not supported; use one of {names}")
        })
    }
}

/// What a listener knows about those who may log in.
pub trait Accounts {
    /// The password of a user of PLAIN.
    fn password(&self, user: &str) -> Option<&Secret>;

    /// The password of a user of SCRAM that the node has in its settings. It counts before a stored credential.
    fn configured_password(&self, _hash: Hash, _user: &str) -> Option<&Secret> {
        None
    }

    /// The stored credential of a user of SCRAM.
    fn credential(&self, hash: Hash, user: &str) -> Option<&Credential>;

    /// The password of a delegation token, and whom it stands for.
    fn delegation_token(&self, id: &str) -> Option<(Secret, Grant)>;

    /// Hashes a configured password, or that of a delegation token. That takes milliseconds, so a broker keeps the result.
    fn hashed(&self, hash: Hash, salt: Salt, password: &Secret) -> Credential {
        Credential::from_password(hash, salt, password)
    }

    /// Checks a token of OAUTHBEARER.
    ///
    /// # Errors
    /// What is wrong with it.
    fn bearer(&self, token: &str) -> Result<Grant, &'static str>;

    /// The salts of all names that have no stored credential.
    fn decoys(&self) -> &Decoys;
}

/// What a client has proved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    pub principal: Principal,
    pub expires: Option<Wall>,
    /// Whether the proof was a delegation token.
    pub is_delegated: bool,
    /// `None` if no change of the metadata can end the session.
    pub basis: Option<Basis>,
}

/// The part of the metadata with which a client has logged in. The session ends when that is taken away.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Basis {
    /// The stored credential of a user.
    Password(Str, Hash),
    /// The id of a delegation token.
    Token(Str),
}

impl Grant {
    #[must_use]
    pub fn user(name: &str) -> Grant {
        Grant {
            principal: Principal::user(name),
            expires: None,
            is_delegated: false,
            basis: None,
        }
    }
}

/// Why a login has failed. Only the audit log gets it, and it contains no secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// Only a user that exists. Another name may be a password in the wrong field.
    pub user: Option<String>,
    pub why: &'static str,
}

impl From<&'static str> for Failure {
    fn from(why: &'static str) -> Failure {
        Failure { user: None, why }
    }
}

impl Failure {
    fn wrong_password(user: &str, exists: bool) -> Failure {
        match exists {
            true => Failure {
                user: Some(user.to_owned()),
                why: "wrong password",
            },
            false => "unknown user".into(),
        }
    }
}

const MALFORMED: &str = "a message does not have the form of its mechanism";
const ACTS_FOR_OTHER: &str = "the client wants to act for another user";

/// Splits off the header of RFC 5801, and returns the user that it names, if any. As in Kafka, there
/// is no channel binding.
fn split_gs2_header(message: &str) -> Option<(Option<String>, &str)> {
    let rest = message.strip_prefix("n,").or(message.strip_prefix("y,"))?;
    match rest.split_once(',')? {
        ("" | "a=", rest) => Some((None, rest)),
        (name, rest) => Some((Some(unescape(name.strip_prefix("a=")?)?), rest)),
    }
}

fn escape(name: &str) -> String {
    name.replace('=', "=3D").replace(',', "=2C")
}

fn unescape(text: &str) -> Option<String> {
    let name = text.replace("=2C", ",").replace("=3D", "=");
    (!name.is_empty() && escape(&name) == text).then_some(name)
}
