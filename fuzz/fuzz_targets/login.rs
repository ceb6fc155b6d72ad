//! A connection before and between its logins: right and wrong steps in any order, while time passes.
//! A request is admitted exactly if the last steps were a whole login of the connection's only user.
//!
//! Input: lines. The first byte chooses the step, the second is its argument, the rest is a frame.
#![no_main]

use std::sync::LazyLock;

use bytes::Bytes;
use ottla_fuzz::sasl::{ACCOUNTS, NONCE, NOW, USERS, jwt, proof};
use protocol::{
    ApiKey, Message, Reader, SaslAuthenticateRequest, SaslHandshakeRequest, decode_request_header,
};
use security::sasl::{Mechanism, Session};
use types::{Mono, Now};

const SESSION_MS: i64 = 200;

static BEARER: LazyLock<String> = LazyLock::new(|| {
    let claims = br#"{"iss":"idp","aud":"ottla","sub":"ann","exp":2000}"#;
    format!(
        "n,,\x01auth=Bearer {}\x01\x01",
        jwt(0, br#"{"alg":"EdDSA"}"#, claims)
    )
});

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let mut it = Connection {
        session: Session::new(SESSION_MS),
        now: NOW,
        chosen: None,
        challenge: String::new(),
        owner: None,
        open_until: None,
        has_failed: false,
    };
    for line in data.split(|byte| *byte == b'\n').take(16) {
        let [step, argument, rest @ ..] = line else {
            continue;
        };
        let mechanism = Mechanism::ALL[usize::from(argument % 4)];
        match step % 5 {
            0 => it.handshake(mechanism.name(), (argument / 4 % 2).into()),
            1 => it.right_message(mechanism, USERS[usize::from(argument / 4 % 2)]),
            2 => it.message(rest, None),
            3 => drop(it.frame(rest)),
            _ => it.now.mono = it.now.mono.after_ms((*argument).into()),
        }
        it.check(ApiKey::METADATA);
    }
});

/// A session, and what must be true of it.
struct Connection {
    session: Session,
    now: Now,
    chosen: Option<Mechanism>,
    challenge: String,
    owner: Option<(Mechanism, &'static str)>,
    open_until: Option<Mono>,
    has_failed: bool,
}

impl Connection {
    fn check(&self, key: ApiKey) {
        let is_admitted = self.session.admit(key, self.now.mono).is_ok();
        match key {
            ApiKey::API_VERSIONS | ApiKey::SASL_HANDSHAKE | ApiKey::SASL_AUTHENTICATE => {
                assert!(!(is_admitted && self.has_failed));
            }
            _ => assert_eq!(is_admitted, self.open_until > Some(self.now.mono)),
        }
    }

    fn frame(&mut self, bytes: &[u8]) -> Option<()> {
        let reader = &mut Reader::new(Bytes::copy_from_slice(bytes));
        let header = decode_request_header(reader).ok()?;
        self.check(header.api_key);
        match (header.api_key, header.api_version) {
            (ApiKey::SASL_HANDSHAKE, version) => {
                self.handshake(
                    &SaslHandshakeRequest::decode(reader, version)
                        .ok()?
                        .mechanism,
                    version,
                );
            }
            (ApiKey::SASL_AUTHENTICATE, version) => {
                self.message(
                    &SaslAuthenticateRequest::decode(reader, version)
                        .ok()?
                        .auth_bytes,
                    None,
                );
            }
            _ => {}
        }
        Some(())
    }

    fn handshake(&mut self, name: &str, version: i16) {
        self.has_failed |= self
            .session
            .handshake(name, version, &Mechanism::ALL)
            .is_err();
        (self.chosen, self.open_until) = (Mechanism::parse(name).ok(), None);
    }

    fn right_message(&mut self, mechanism: Mechanism, user: &'static str) {
        match mechanism {
            Mechanism::Plain => self.message(format!("\0{user}\0{user}").as_bytes(), None),
            Mechanism::OAuthBearer => self.message(BEARER.as_bytes(), Some((mechanism, "ann"))),
            Mechanism::Scram(_) if self.challenge.is_empty() => self.message(b"n,,n=ann,r=A", None),
            Mechanism::Scram(hash) => {
                let transcript = format!("n=ann,r=A,{},c=biws,r=AB", self.challenge);
                let message = format!(
                    "c=biws,r=AB,p={}",
                    proof(hash, user.as_bytes(), transcript.as_bytes())
                );
                self.message(message.as_bytes(), Some((mechanism, user)));
            }
        }
    }

    /// `signed` says whose signature the message has. The fuzzer can find a password by itself.
    fn message(&mut self, message: &[u8], signed: Option<(Mechanism, &'static str)>) {
        self.open_until = None;
        let Ok(step) = self
            .session
            .authenticate(self.now, message, NONCE, &*ACCOUNTS)
        else {
            self.has_failed = true;
            return;
        };
        assert!(!self.has_failed, "a second guess");
        self.challenge = step.answer;
        let Some(login) = step.login else { return };
        let knows = USERS
            .into_iter()
            .find(|it| message.ends_with(format!("\0{it}\0{it}").as_bytes()));
        let proved = signed
            .or(knows.map(|it| (Mechanism::Plain, it)))
            .expect("a stranger got in");
        assert_eq!(self.chosen.take(), Some(proved.0));
        assert_eq!(login.grant.principal.name(), proved.1);
        assert_eq!(*self.owner.get_or_insert(proved), proved);
        self.challenge.clear();
        self.open_until = Some(self.now.mono.after_ms(SESSION_MS));
    }
}
