//! Accounts, and a stranger who sends any bytes.

use std::sync::LazyLock;

use base64::prelude::{BASE64_STANDARD, Engine};
use ottla_security::Secret;
use ottla_security::sasl::scram::{Credential, Hash, Salt};
use ottla_security::sasl::{Accounts, Decoys, Grant, Mechanism, Session};
use protocol::ApiKey;
use types::{Mono, Now, Wall};

pub const NOW: Now = Now {
    mono: Mono(0),
    wall: Wall(0),
};

/// The user `user`. For SCRAM it has the password and the salt of RFC 7677.
pub struct OneUser([Credential; 2], Secret, Decoys);

pub static ACCOUNTS: LazyLock<OneUser> = LazyLock::new(|| {
    let bytes = BASE64_STANDARD
        .decode("W22ZaJ0SNY7soEsUEjb6gQ==")
        .expect("it is base64");
    let salt = Salt {
        bytes: bytes.into(),
        iterations: 4096,
    };
    let credential = |hash| Credential::from_password(hash, salt.clone(), &Secret::new("pencil"));
    OneUser(
        Hash::ALL.map(credential),
        Secret::new("what no stranger guesses"),
        Decoys::new(b"key"),
    )
});

impl Accounts for OneUser {
    fn password(&self, user: &str) -> Option<&Secret> {
        (user == "user").then_some(&self.1)
    }

    fn credential(&self, hash: Hash, user: &str) -> Option<&Credential> {
        self.0.iter().find(|it| it.hash == hash && user == "user")
    }

    fn delegation_token(&self, _: &str) -> Option<(Secret, Grant)> {
        None
    }

    fn bearer(&self, token: &str) -> Result<Grant, &'static str> {
        (Secret::new(token) == self.1)
            .then(|| Grant::user("user"))
            .ok_or("wrong")
    }

    fn decoys(&self) -> &Decoys {
        &self.2
    }
}

/// Each line is a handshake if it names a mechanism, and else a message. None may open the session.
pub fn stranger(lines: &[u8]) {
    let mut session = Session::new(1_000);
    for line in lines.split(|byte| *byte == b'\n') {
        match Mechanism::ALL
            .iter()
            .find(|it| it.name().as_bytes() == line)
        {
            Some(it) => drop(session.handshake(it.name(), 1, &Mechanism::ALL)),
            None => drop(session.authenticate(NOW, line, "B", &*ACCOUNTS)),
        }
        assert!(
            session.admit(ApiKey::METADATA, NOW.mono).is_err(),
            "a stranger got in"
        );
    }
}
