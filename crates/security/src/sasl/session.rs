//! The broker's side of SASL on one connection (KIP-43, KIP-152, KIP-368).
//!
//! ```text
//! New --handshake--> Chosen --message--> (Challenged --message-->) Open
//!                      ^------------------- handshake --------------+
//! ```
//!
//! Every refusal leads to `Failed`, which admits nothing. Only `Open` admits requests that are not
//! part of a login. A second login must have the mechanism and the principal of the first.

use protocol::ApiKey;
use types::{ErrorCode, Mono, Now};

use super::{Accounts, Failure, Grant, MALFORMED, Mechanism, oauthbearer, plain, scram};
use crate::Principal;

#[derive(Debug)]
pub struct Session {
    state: State,
    /// `connections.max.reauth.ms`. Zero means no limit.
    lifetime_ms_max: i64,
    first_login: Option<(Mechanism, Principal)>,
    is_raw: bool,
}

#[derive(Debug)]
enum State {
    New,
    Chosen(Mechanism),
    Challenged(Mechanism, scram::Server),
    Open { until: Option<Mono> },
    Failed,
}

/// The result of a message that was not refused.
#[derive(Debug, PartialEq, Eq)]
pub struct Step {
    pub answer: String,
    /// `None` if the client has to send another message.
    pub login: Option<Login>,
}

#[derive(Debug, PartialEq, Eq)]
pub struct Login {
    pub grant: Grant,
    /// Zero means no limit.
    pub lifetime_ms: i64,
}

/// The client gets the code, and then its connection is closed.
#[derive(Debug, PartialEq, Eq)]
pub struct Refusal {
    pub code: ErrorCode,
    pub failure: Failure,
}

impl Session {
    #[must_use]
    pub fn new(lifetime_ms_max: i64) -> Session {
        Session {
            state: State::New,
            lifetime_ms_max,
            first_login: None,
            is_raw: false,
        }
    }

    /// Whether a login is complete, and no other one has begun.
    #[must_use]
    pub fn is_open(&self) -> bool {
        matches!(self.state, State::Open { .. })
    }

    /// When the open session ends, unless the client logs in again.
    #[must_use]
    pub fn end(&self) -> Option<Mono> {
        match self.state {
            State::Open { until } => until,
            _ => None,
        }
    }

    /// The mechanism of the login that is under way.
    #[must_use]
    pub fn mechanism(&self) -> Option<Mechanism> {
        match self.state {
            State::Chosen(mechanism) | State::Challenged(mechanism, _) => Some(mechanism),
            _ => None,
        }
    }

    /// Whether the next frame is a message of the mechanism without a request around it, as after
    /// version 0 of SaslHandshake.
    #[must_use]
    pub fn expects_raw_message(&self) -> bool {
        self.is_raw && self.mechanism().is_some()
    }

    /// # Errors
    /// Why a request of this API may not come now.
    pub fn admit(&self, key: ApiKey, now: Mono) -> Result<(), &'static str> {
        match (&self.state, key) {
            (State::Failed, _) => Err("the login has failed"),
            (_, ApiKey::SASL_HANDSHAKE) | (State::New, ApiKey::API_VERSIONS) => Ok(()),
            (State::New, _) => Err("this listener needs SASL, and the client has not logged in"),
            (State::Chosen(_) | State::Challenged(..), ApiKey::SASL_AUTHENTICATE) => Ok(()),
            (State::Chosen(_) | State::Challenged(..), _) => Err("the login is not complete"),
            (State::Open { until: Some(until) }, _) if now >= *until => {
                Err("the session has expired, and the client has not logged in again")
            }
            (State::Open { .. }, _) => Ok(()),
        }
    }

    /// Begins a login.
    ///
    /// # Errors
    /// The mechanism is not enabled, or no login can begin now.
    pub fn handshake(
        &mut self,
        name: &str,
        version: i16,
        enabled: &[Mechanism],
    ) -> Result<(), Refusal> {
        let refusal = |code, why: &'static str| Refusal {
            code,
            failure: why.into(),
        };
        match (std::mem::replace(&mut self.state, State::Failed), version) {
            (State::New, _) | (State::Open { .. }, 1..) => {}
            _ => {
                return Err(refusal(
                    ErrorCode::ILLEGAL_SASL_STATE,
                    "a handshake is not expected",
                ));
            }
        }
        let Some(mechanism) = enabled.iter().find(|it| it.name() == name) else {
            return Err(refusal(
                ErrorCode::UNSUPPORTED_SASL_MECHANISM,
                "the mechanism is not enabled",
            ));
        };
        (self.state, self.is_raw) = (State::Chosen(*mechanism), version == 0);
        Ok(())
    }

    /// Takes the next message of the mechanism. `nonce` must be new and random.
    ///
    /// # Errors
    /// The login has failed.
    pub fn authenticate(
        &mut self,
        now: Now,
        message: &[u8],
        nonce: &str,
        accounts: &dyn Accounts,
    ) -> Result<Step, Refusal> {
        let code = match self.mechanism() {
            Some(_) => ErrorCode::SASL_AUTHENTICATION_FAILED,
            None => ErrorCode::ILLEGAL_SASL_STATE,
        };
        self.step(now, message, nonce, accounts)
            .map_err(|failure| Refusal { code, failure })
    }

    fn step(
        &mut self,
        now: Now,
        message: &[u8],
        nonce: &str,
        accounts: &dyn Accounts,
    ) -> Result<Step, Failure> {
        let state = std::mem::replace(&mut self.state, State::Failed);
        let message = str::from_utf8(message).map_err(|_| MALFORMED)?;
        if let (State::Chosen(chosen), Some((first, _))) = (&state, &self.first_login)
            && chosen != first
        {
            return Err("the connection belongs to another mechanism".into());
        }
        let (mechanism, (grant, answer)) = match state {
            State::Chosen(it @ Mechanism::Plain) => {
                (it, (plain::verify(message, accounts)?, String::new()))
            }
            State::Chosen(it @ Mechanism::OAuthBearer) => {
                (it, (oauthbearer::verify(message, accounts)?, String::new()))
            }
            State::Chosen(it @ Mechanism::Scram(hash)) => {
                let (server, answer) = scram::Server::challenge(hash, message, nonce, accounts)?;
                self.state = State::Challenged(it, server);
                return Ok(Step {
                    answer,
                    login: None,
                });
            }
            State::Challenged(it, server) => (it, server.verify(message, accounts)?),
            State::New | State::Open { .. } | State::Failed => {
                return Err("no login is under way".into());
            }
        };
        let login = Some(self.open(now, mechanism, grant)?);
        Ok(Step { answer, login })
    }

    fn open(&mut self, now: Now, mechanism: Mechanism, grant: Grant) -> Result<Login, Failure> {
        let failure = |why| Failure {
            user: Some(grant.principal.name().to_owned()),
            why,
        };
        let login = (mechanism, grant.principal.clone());
        if *self.first_login.get_or_insert_with(|| login.clone()) != login {
            return Err(failure(
                "the connection belongs to another principal or mechanism",
            ));
        }
        let left_ms = grant.expires.map(|at| at.0.saturating_sub(now.wall.0));
        if left_ms.is_some_and(|ms| ms <= 0) {
            return Err(failure("the token has expired"));
        }
        // As in Kafka, the earlier one of the two limits counts.
        let limit_ms = Some(self.lifetime_ms_max).filter(|ms| *ms > 0);
        let lifetime_ms = left_ms.into_iter().chain(limit_ms).min().unwrap_or(0);
        let until = (lifetime_ms > 0).then(|| now.mono.after_ms(lifetime_ms));
        self.state = State::Open { until };
        Ok(Login { grant, lifetime_ms })
    }
}
