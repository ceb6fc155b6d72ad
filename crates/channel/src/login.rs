//! The client's side of SASL.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use env::{Clock, Entropy, Env, Mutex};
use protocol::{
    Request, SaslAuthenticateRequest, SaslHandshakeRequest, decode_response, encode_request,
};
use rand_core::Rng;
use security::Secret;
use security::sasl::scram::{self, Hash, Salt};
use security::sasl::{Mechanism, oauthbearer, plain};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use types::{ErrorCode, Mono};

use crate::tokens::TokenSource;

/// Of both requests. Kafka has it since 2.2.
const VERSION: i16 = 1;
const ANSWER_BYTES_MAX: u32 = 64 * 1024;

/// What a client logs in with.
#[derive(Debug)]
pub struct Credentials {
    pub mechanism: Mechanism,
    /// OAUTHBEARER does not use it.
    pub user: String,
    /// The password, or a token of OAUTHBEARER that is never renewed.
    pub secret: Secret,
    /// Whether user and password are the id and the HMAC of a delegation token.
    pub is_delegated: bool,
    /// The last one, because it takes milliseconds to compute.
    salted_password: Mutex<Option<(Salt, Secret)>>,
    logins: AtomicU64,
    tokens: Option<TokenSource>,
}

impl Credentials {
    #[must_use]
    pub fn new(mechanism: Mechanism, user: &str, secret: Secret) -> Credentials {
        Credentials {
            mechanism,
            user: user.to_owned(),
            secret,
            is_delegated: false,
            salted_password: Mutex::default(),
            logins: AtomicU64::new(0),
            tokens: None,
        }
    }

    /// Logs in with OAUTHBEARER, and calls `fetch` for the token of each login. A connection logs in when it opens, and
    /// again after three quarters of its session, which ends with its token.
    ///
    /// A client has several connections, so `fetch` should keep a token that is expensive to get. It should replace it in
    /// the last quarter of its life at the latest. If `fetch` fails, the client tries again.
    #[must_use]
    pub fn oauth<F, E>(fetch: impl Fn() -> F + Send + Sync + 'static) -> Credentials
    where
        F: Future<Output = Result<String, E>> + Send + 'static,
        E: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        Credentials {
            tokens: Some(TokenSource::new(fetch)),
            ..Credentials::new(Mechanism::OAuthBearer, "", Secret::new(""))
        }
    }

    pub fn login<'a>(&'a self, env: &impl Env, client_id: &'a str) -> Login<'a> {
        let mut random = [0; 18];
        let count = self.logins.fetch_add(1, Ordering::Relaxed);
        env.entropy()
            .stream("client nonce", count)
            .fill_bytes(&mut random);
        Login {
            credentials: self,
            client_id,
            token: None,
            began: env.clock().mono(),
            awaited: Awaited::Handshake(random),
        }
    }

    fn salted_password(&self, hash: Hash, salt: &Salt) -> Secret {
        let mut last = self.salted_password.lock();
        last.take_if(|(known, _)| known != salt);
        let compute = || (salt.clone(), hash.salted_password(&self.secret, salt));
        last.get_or_insert_with(compute).1.clone()
    }
}

/// One login. Its errors are [`io::ErrorKind::PermissionDenied`] if a side does not accept the other.
#[derive(Debug)]
pub struct Login<'a> {
    credentials: &'a Credentials,
    client_id: &'a str,
    token: Option<Secret>,
    began: Mono,
    awaited: Awaited,
}

#[derive(Debug)]
enum Awaited {
    Handshake([u8; 18]),
    Challenge(Hash, scram::Client),
    /// The last message of the broker must be this.
    Last(Secret),
}

pub enum Progress {
    /// Send this frame, and pass its answer to [`Login::receive`].
    Send(Vec<Bytes>),
    /// The next login is due then.
    Done(Option<Mono>),
}

impl Login<'_> {
    pub const CORRELATION_ID: i32 = -2;

    /// Logs in on a connection that has no open requests. Returns when the next login is due.
    pub async fn run(
        mut self,
        reader: &mut (dyn AsyncRead + Unpin + Send),
        writer: &mut (dyn AsyncWrite + Unpin + Send),
    ) -> io::Result<Option<Mono>> {
        self.fetch_token().await?;
        let mut progress = self.begin()?;
        loop {
            match progress {
                Progress::Send(frame) => writer.write_all(&frame.concat()).await?,
                Progress::Done(due) => return Ok(due),
            }
            writer.flush().await?;
            let size = reader.read_u32().await?;
            if size > ANSWER_BYTES_MAX {
                return Err(invalid(
                    "the answer is not Kafka's protocol; the listener may need TLS",
                ));
            }
            let mut answer = vec![0; size as usize];
            reader.read_exact(&mut answer).await?;
            progress = self.receive(answer.into())?;
        }
    }

    /// Gets a new token, if the credentials have a source for them. It comes before [`Login::begin`].
    pub async fn fetch_token(&mut self) -> io::Result<()> {
        if let Some(tokens) = &self.credentials.tokens {
            self.token = Some(tokens.fetch().await?);
        }
        Ok(())
    }

    pub fn begin(&self) -> io::Result<Progress> {
        self.send(&SaslHandshakeRequest {
            mechanism: self.credentials.mechanism.name().into(),
        })
    }

    /// Takes an answer without its size.
    pub fn receive(&mut self, frame: Bytes) -> io::Result<Progress> {
        let credentials = self.credentials;
        let (awaited, message) = match &self.awaited {
            Awaited::Handshake(random) => {
                check_handshake(frame)?;
                self.first_message(*random)
            }
            Awaited::Challenge(hash, client) => {
                let salted = |salt: &Salt| credentials.salted_password(*hash, salt);
                let (message, last) = client.prove(&accepted(frame)?.0, salted).map_err(denied)?;
                (Awaited::Last(last), message.into())
            }
            Awaited::Last(expected) => {
                let (message, lifetime_ms) = accepted(frame)?;
                if Secret::new(message) != *expected {
                    return Err(denied("the broker has not confirmed the credentials"));
                }
                let due = (lifetime_ms > 0).then(|| self.began.after_ms(lifetime_ms / 4 * 3));
                return Ok(Progress::Done(due));
            }
        };
        self.awaited = awaited;
        self.send(&SaslAuthenticateRequest {
            auth_bytes: message.into(),
        })
    }

    fn first_message(&self, random: [u8; 18]) -> (Awaited, Vec<u8>) {
        let (it, nothing) = (self.credentials, Awaited::Last(Secret::new("")));
        match it.mechanism {
            Mechanism::Plain => (nothing, plain::message(&it.user, &it.secret)),
            Mechanism::OAuthBearer => {
                let token = self.token.as_ref().unwrap_or(&it.secret);
                (nothing, oauthbearer::message(token))
            }
            Mechanism::Scram(hash) => {
                let (client, message) =
                    scram::Client::begin(hash, &it.user, it.is_delegated, scram::nonce(random));
                (Awaited::Challenge(hash, client), message.into())
            }
        }
    }

    fn send(&self, request: &impl Request) -> io::Result<Progress> {
        let frame = encode_request(
            Login::CORRELATION_ID,
            Some(self.client_id),
            request,
            VERSION,
        );
        frame.map(Progress::Send).map_err(invalid)
    }
}

fn check_handshake(frame: Bytes) -> io::Result<()> {
    let (_, response) = decode_response::<SaslHandshakeRequest>(frame, VERSION).map_err(invalid)?;
    match ErrorCode(response.error_code) {
        ErrorCode::NONE => Ok(()),
        ErrorCode::UNSUPPORTED_SASL_MECHANISM => Err(denied(&format!(
            "the listener has only these SASL mechanisms: {}",
            response.mechanisms.join(", ")
        ))),
        _ => Err(denied("the listener does not use SASL")),
    }
}

/// The message of the broker, and the lifetime of the session.
fn accepted(frame: Bytes) -> io::Result<(Bytes, i64)> {
    let (_, response) =
        decode_response::<SaslAuthenticateRequest>(frame, VERSION).map_err(invalid)?;
    match ErrorCode(response.error_code) {
        ErrorCode::NONE => Ok((response.auth_bytes, response.session_lifetime_ms)),
        error => Err(denied(
            response.error_message.as_deref().unwrap_or(error.message()),
        )),
    }
}

fn denied(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, why)
}

fn invalid(why: impl ToString) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why.to_string())
}
