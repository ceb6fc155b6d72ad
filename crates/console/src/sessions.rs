//! Logins.
//!
//! A session has two secrets. Scripts cannot read the cookie. But browsers send it to all ports of a host, so each
//! request also needs the token, which only the page that has logged in knows.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use admin::ids::fresh;
use axum::http::header::COOKIE;
use axum::http::{HeaderMap, StatusCode};
use broker::SaslConfig;
use client::{Admin, ClientOptions, Credentials};
use env_tokio::TokioEnv;
use metadata::Image;
use security::sasl::Mechanism;
use security::sasl::scram::Credential;
use security::{Principal, Secret};

use super::gate::TOKEN_HEADER;
use super::problem::{Attempt as _, Problem};
use super::user::has_rule_with_address;

pub(super) const LIFETIME: Duration = Duration::from_secs(12 * 3600);
/// What a page sends before a login, and after a logout.
const NO_TOKEN: &str = "none";
const SESSIONS_MAX: usize = 256;
const SESSIONS_OF_USER_MAX: usize = 8;
/// Each login is a line in the audit log, so a session keeps some connections.
const IDLE_MAX: usize = 2;
const IDLE_TIME: Duration = Duration::from_secs(60);

pub(super) struct Session {
    pub options: ClientOptions,
    began: Instant,
    cookie: Secret,
    token: Secret,
    /// What the cluster stored of the password at the login. A new password ends the session.
    stored: Option<Arc<Credential>>,
    idle: RefCell<Vec<(Instant, Admin<TokioEnv>)>>,
}

impl Session {
    /// Also returns the cookie and the token.
    pub fn new(env: &TokioEnv, options: ClientOptions, image: &Image) -> (Session, [String; 2]) {
        let secrets = fresh::<2>(env).map(|it| it.to_string());
        let session = Session {
            stored: stored(&options, image),
            options,
            began: Instant::now(),
            cookie: Secret::new(&secrets[0]),
            token: Secret::new(&secrets[1]),
            idle: RefCell::default(),
        };
        (session, secrets)
    }

    pub fn user(&self) -> Option<&str> {
        Some(&self.options.security.sasl.as_ref()?.user)
    }

    pub fn principal(&self) -> Principal {
        self.user().map_or(Principal::ANONYMOUS, Principal::user)
    }

    /// Why the session cannot go on.
    fn end(&self, image: &Image) -> Option<&'static str> {
        match stored(&self.options, image) {
            _ if self.began.elapsed() >= LIFETIME => Some("a session lasts 12 hours"),
            now if now == self.stored => None,
            Some(_) => Some("your user has got a new password"),
            None => Some("your user was deleted"),
        }
    }

    /// A client that has logged in.
    pub async fn connect(&self, env: &TokioEnv) -> Result<Admin<TokioEnv>, Problem> {
        let idle = self.idle.borrow_mut().pop();
        let mut admin = idle.map_or_else(|| Admin::new(env, self.options.clone()), |it| it.1);
        match admin.api_versions().await {
            Err(client::Error::Denied { why, .. }) if why.contains("certificate") => {
                let text =
                    format!("the console does not trust the certificate of the listener: {why}");
                Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, text).next(
                    "set ssl.truststore.location on this node to the authority of its certificate",
                ))
            }
            Err(client::Error::Denied { .. }) => Err(Problem::new(
                StatusCode::UNAUTHORIZED,
                "the user name or the password is wrong",
            )),
            connected => connected.map(|_| admin).when("connecting to the cluster"),
        }
    }

    /// Takes back a client that waits for no answer.
    pub fn keep(&self, admin: Admin<TokioEnv>) {
        let mut idle = self.idle.borrow_mut();
        if idle.len() < IDLE_MAX {
            idle.push((Instant::now(), admin));
        }
    }

    pub fn close_idle(&self) {
        self.idle
            .borrow_mut()
            .retain(|(since, _)| since.elapsed() < IDLE_TIME);
    }

    /// The brokers see the node's address, and not that of the browser. So they would apply the wrong rules.
    pub fn check_remote(&self, image: &Image) -> Result<(), Problem> {
        match has_rule_with_address(image, &self.principal()) {
            false => Ok(()),
            true => Err(Problem::new(
                StatusCode::FORBIDDEN,
                "a rule for this user depends on the client's address, which the console cannot pass on",
            )
            .next("use the console on the node's machine, or the command line")),
        }
    }
}

fn stored(options: &ClientOptions, image: &Image) -> Option<Arc<Credential>> {
    let login = options.security.sasl.as_ref()?;
    let Mechanism::Scram(hash) = login.mechanism else {
        return None;
    };
    let key = (login.user.as_str().into(), hash);
    image.security().credentials.get(&key).cloned()
}

/// Credentials for a mechanism in which the password is right, or else for the first one.
///
/// So each wrong login takes the same steps here and in the broker, and its time does not tell whether the user exists.
pub(super) fn credentials(
    sasl: &SaslConfig,
    image: &Image,
    user: &str,
    password: &str,
) -> Credentials {
    let password = Secret::new(password);
    let is_right = |mechanism: &Mechanism| match mechanism {
        Mechanism::Scram(hash) => (image.security())
            .check_password(user, &password, &[*hash])
            .is_some(),
        _ => sasl.passwords.get(user) == Some(&password),
    };
    let usable = sasl
        .mechanisms
        .iter()
        .filter(|it| **it != Mechanism::OAuthBearer);
    let best = usable.min_by_key(|it| !is_right(it));
    let mechanism = best.expect("the console uses a listener that takes passwords");
    Credentials::new(*mechanism, user, password)
}

pub(super) struct Sessions {
    /// It has the port, because the nodes of one machine share their cookies.
    pub cookie_name: String,
    /// The oldest comes first.
    all: RefCell<Vec<Rc<Session>>>,
    /// The tokens of the sessions that have ended last, with the reasons.
    ended: RefCell<VecDeque<(Secret, &'static str)>>,
}

impl Sessions {
    pub fn new(port: u16) -> Sessions {
        Sessions {
            cookie_name: format!("ottla-{port}"),
            all: RefCell::default(),
            ended: RefCell::default(),
        }
    }

    pub fn add(&self, session: Rc<Session>) {
        let mut all = self.all.borrow_mut();
        let own: Vec<usize> = (0..all.len())
            .filter(|it| all[*it].user() == session.user())
            .collect();
        if own.len() >= SESSIONS_OF_USER_MAX {
            self.note_end(
                &all.remove(own[0]),
                "your user has too many newer sessions on this node",
            );
        } else if all.len() >= SESSIONS_MAX {
            self.note_end(&all.remove(0), "this node has too many newer sessions");
        }
        all.push(session);
    }

    pub fn find(&self, headers: &HeaderMap, image: &Image) -> Option<Rc<Session>> {
        self.expire(image);
        let token = Secret::new(headers.get(TOKEN_HEADER)?.to_str().ok()?);
        // The cookies of other programs on this host can have any bytes.
        let cookies = String::from_utf8_lossy(headers.get(COOKIE)?.as_bytes());
        let mut cookies = cookies
            .split(';')
            .filter_map(|it| it.trim().split_once('='));
        let cookie = Secret::new(cookies.find(|(name, _)| *name == self.cookie_name)?.1);
        let all = self.all.borrow();
        all.iter()
            .find(|it| it.token == token && it.cookie == cookie)
            .cloned()
    }

    pub fn remove(&self, session: &Rc<Session>) {
        self.all.borrow_mut().retain(|it| !Rc::ptr_eq(it, session));
    }

    pub fn expire(&self, image: &Image) {
        self.all.borrow_mut().retain(|it| {
            it.close_idle();
            let end = it.end(image).inspect(|why| self.note_end(it, why));
            end.is_none()
        });
    }

    fn note_end(&self, session: &Session, why: &'static str) {
        let mut ended = self.ended.borrow_mut();
        ended.push_front((session.token.clone(), why));
        ended.truncate(SESSIONS_MAX);
    }

    /// Why a request has no session. `None` if its page has not logged in.
    pub fn why_ended(&self, headers: &HeaderMap) -> Option<&'static str> {
        let token = headers.get(TOKEN_HEADER)?.to_str().ok();
        let token = Secret::new(token.filter(|it| *it != NO_TOKEN)?);
        let ended = self.ended.borrow();
        Some(match ended.iter().find(|it| it.0 == token) {
            Some((_, why)) => why,
            None if self.all.borrow().iter().any(|it| it.token == token) => {
                "the browser no longer has its cookie"
            }
            None => "the node has restarted, or the session is very old",
        })
    }
}
