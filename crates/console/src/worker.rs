//! The thread of the API.
//!
//! It has a runtime of its own and a low priority. So whatever browsers ask for takes at most one core, and that
//! only if the broker does not need it.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use axum::http::header::{ORIGIN, SET_COOKIE};
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse as _, Response};
use broker::config::address;
use broker_tokio::Monitor;
use bytes::Bytes;
use client::ClientOptions;
use env::{Either, race};
use env_tokio::{Runtime, RuntimeOptions, TokioEnv, Workers};
use http::Peer;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::task::{LocalSet, spawn_local};
use tokio::time::sleep;

use super::api::{self, Call};
use super::changes::Changes;
use super::gate::Reach;
use super::history::History;
use super::problem::Problem;
use super::schemas::Schemas;
use super::sessions::{self, Session, Sessions};
use super::user::User;
use super::{API, Console, ConsoleConfig, search};

const NICENESS: i32 = 5;
const CLIENT_ID: &str = "ottla-console";
const CLIENT_TIMEOUT: Duration = Duration::from_secs(15);
/// Further calls wait.
const CALLS_MAX: usize = 8;
/// Further logins wait. The brokers delay each refusal, so this limits the rate of guesses.
const LOGINS_MAX: usize = 2;
/// Further searches are refused. A live tail counts as one.
const SEARCHES_MAX: usize = 8;
const EXPIRY_PERIOD: Duration = Duration::from_secs(30);

type Reply = oneshot::Sender<Result<Response, Problem>>;

pub(super) struct Handle(mpsc::Sender<(Job, Reply)>);

/// A call that has passed the gate, with its whole body.
pub(super) struct Job {
    pub peer: Peer,
    pub reach: Reach,
    pub head: Parts,
    pub body: Bytes,
}

impl Job {
    /// The path without the prefix of the API.
    fn name(&self) -> &str {
        &self.head.uri.path()[API.len()..]
    }

    pub fn is_post(&self) -> bool {
        self.head.method == Method::POST
    }
}

/// The parts of the node that the API uses.
pub(super) struct Node {
    pub host: crate::Host,
    pub monitor: Arc<dyn Monitor>,
    pub history: Arc<History>,
    pub changes: Arc<Changes>,
    pub config: Arc<ConsoleConfig>,
}

struct Worker {
    env: TokioEnv,
    node: Node,
    sessions: Sessions,
    /// It has no credentials. If the console has a login, it only gives its options to other sessions.
    anonymous: Result<Rc<Session>, String>,
    calls: Semaphore,
    logins: Semaphore,
    searches: Arc<Semaphore>,
}

impl Handle {
    pub fn start(console: &Console, monitor: &Arc<dyn Monitor>) -> Handle {
        let node = Node {
            host: console.host.clone(),
            monitor: monitor.clone(),
            history: console.history.clone(),
            changes: console.changes.clone(),
            config: console.config.clone(),
        };
        let (sender, jobs) = mpsc::channel(CALLS_MAX);
        let report = |error| tracing::error!(target: "ottla::http::console::worker", %error, "the console cannot start");
        let thread = std::thread::Builder::new().name("ottla-console".to_owned());
        let started = thread.spawn(move || run(node, jobs).unwrap_or_else(report));
        started.map(drop).unwrap_or_else(report);
        Handle(sender)
    }

    pub async fn ask(&self, job: Job) -> Result<Response, Problem> {
        let (reply, answer) = oneshot::channel();
        // If the thread has ended, the reply is dropped.
        let _ = self.0.send((job, reply)).await;
        answer.await.unwrap_or_else(|_| {
            Err(
                Problem::new(StatusCode::SERVICE_UNAVAILABLE, "the console has failed")
                    .next("the node's log says why"),
            )
        })
    }
}

fn run(node: Node, mut jobs: mpsc::Receiver<(Job, Reply)>) -> std::io::Result<()> {
    env_tokio::os::lower_thread_priority(NICENESS);
    let runtime = Runtime::new(&RuntimeOptions {
        workers: Workers::Caller,
        ..RuntimeOptions::default()
    })?;
    runtime.block_on(LocalSet::new().run_until(async {
        let worker = Rc::new(Worker::new(runtime.env(), node));
        spawn_local(worker.clone().expire());
        while let Some((job, mut reply)) = jobs.recv().await {
            let worker = worker.clone();
            spawn_local(async move {
                let turns = match job.name() == "login" {
                    true => &worker.logins,
                    false => &worker.calls,
                };
                // Work that has begun is finished, so that no change is left half done.
                if let Either::Second(_turn) = race(reply.closed(), turns.acquire()).await {
                    let _ = reply.send(worker.answer(&job).await);
                }
            });
        }
    }));
    Ok(())
}

impl Worker {
    fn new(env: &TokioEnv, node: Node) -> Worker {
        let image = node.monitor.image();
        let anonymous = options(&node).map(|it| Rc::new(Session::new(env, it, &image).0));
        Worker {
            env: env.clone(),
            sessions: Sessions::new(node.host.port),
            anonymous: anonymous.map_err(|error| format!("{error:#}")),
            node,
            calls: Semaphore::new(CALLS_MAX),
            logins: Semaphore::new(LOGINS_MAX),
            searches: Arc::new(Semaphore::new(SEARCHES_MAX)),
        }
    }

    async fn expire(self: Rc<Worker>) {
        loop {
            sleep(EXPIRY_PERIOD).await;
            self.sessions.expire(&self.node.monitor.image());
            self.anonymous.iter().for_each(|it| it.close_idle());
        }
    }

    async fn answer(&self, job: &Job) -> Result<Response, Problem> {
        let (name, is_post) = (job.name(), job.is_post());
        match (name, is_post) {
            ("session", false) => {
                return Ok(http::json(StatusCode::OK, &self.describe(job)));
            }
            ("login", true) => return self.log_in(job).await,
            _ => {}
        }
        let session = self.session(job)?;
        if (name, is_post) == ("logout", true) {
            self.sessions.remove(&session);
            return Ok(self.with_cookie(job, &json!({}), "", Duration::ZERO));
        }
        if job.reach == Reach::Remote {
            session.check_remote(&self.node.monitor.image())?;
        }
        let is_search = (name, is_post) == ("search", true);
        if is_post && !is_search && self.node.config.is_read_only {
            let text = "this console is read-only (ottla.console.mode)";
            return Err(Problem::new(StatusCode::FORBIDDEN, text));
        }
        self.node.history.note_visit();
        let mut admin = session.connect(&self.env).await?;
        let input = api::input(job)?;
        let user = self.user(&session, job);
        let schemas = self
            .node
            .host
            .schemas
            .as_ref()
            .map(|it| Schemas::new(it, user.clone()));
        if is_search {
            let turn = self.searches.clone().try_acquire_owned().map_err(|_| {
                Problem::new(
                    StatusCode::TOO_MANY_REQUESTS,
                    format!("{SEARCHES_MAX} searches and live tails run on this node"),
                )
                .next("stop one, or use the console of another node")
            })?;
            return search::start(session, admin, schemas.map(|it| it.registry), input, turn).await;
        }
        let call = Call {
            admin: &mut admin,
            node: &self.node,
            user,
            schemas,
            input,
        };
        let result = api::answer(name, is_post, call).await;
        if !matches!(&result, Err(it) if it.status == StatusCode::SERVICE_UNAVAILABLE) {
            session.keep(admin);
        }
        Ok(http::json(StatusCode::OK, &result?))
    }

    fn user(&self, session: &Session, job: &Job) -> User {
        User {
            principal: session.principal(),
            address: job.peer.address.ip().to_canonical(),
            monitor: self.node.monitor.clone(),
        }
    }

    fn anonymous(&self) -> Result<&Rc<Session>, Problem> {
        (self.anonymous.as_ref()).map_err(|why| Problem::new(StatusCode::FORBIDDEN, why))
    }

    fn session(&self, job: &Job) -> Result<Rc<Session>, Problem> {
        if !self.node.config.has_login() {
            return self.anonymous().cloned();
        }
        let found = self
            .sessions
            .find(&job.head.headers, &self.node.monitor.image());
        found.ok_or_else(|| Problem::new(StatusCode::UNAUTHORIZED, "log in first"))
    }

    /// What a page needs before anybody has logged in.
    fn describe(&self, job: &Job) -> Value {
        let config = self.node.monitor.config();
        let open = config
            .listeners
            .iter()
            .filter(|it| job.reach == Reach::Local && config.is_open(it));
        let open: Vec<_> = open
            .map(|it| json!({ "name": it.name, "address": address(&it.host, it.port) }))
            .collect();
        let session = self.session(job).ok();
        json!({
            "node": config.node_id.0,
            "version": env!("CARGO_PKG_VERSION"),
            "has_schemas": self.node.host.schemas.is_some(),
            "has_connectors": self.node.config.connect.is_some(),
            "has_links": self.node.monitor.image().links().all().next().is_some(),
            "has_controller": self.node.monitor.knows_controller(),
            "read_only": self.node.config.is_read_only,
            "closed": self.anonymous.as_ref().err(),
            "needs_login": session.is_none(),
            "ended": session.is_none().then(|| self.sessions.why_ended(&job.head.headers)),
            "user": session.as_ref().and_then(|it| it.user()),
            "may": session.as_ref().map(|it| self.user(it, job).cluster_offers()),
            "securing_lines": (!open.is_empty()).then_some(&self.node.config.securing_lines),
            "open_listeners": open,
        })
    }

    async fn log_in(&self, job: &Job) -> Result<Response, Problem> {
        #[derive(Deserialize)]
        struct Login {
            user: String,
            password: String,
        }
        let entrance = self.node.config.entrance.as_ref().ok();
        let sasl = entrance.and_then(|it| it.security.sasl.as_ref());
        let sasl = sasl.ok_or_else(|| Problem::invalid("this console has no login"))?;
        let Login { user, password } =
            serde_json::from_slice(&job.body).map_err(Problem::invalid)?;
        // With a NUL, PLAIN would read a name that differs from the one of the session.
        if user.len() + password.len() > 4096
            || [&user, &password].iter().any(|it| it.contains('\0'))
        {
            return Err(Problem::invalid(
                "this cannot be a user name and a password",
            ));
        }
        let (mut options, image) = (self.anonymous()?.options.clone(), self.node.monitor.image());
        options.security.sasl = Some(Arc::new(sessions::credentials(
            sasl, &image, &user, &password,
        )));
        let (session, [cookie, token]) = Session::new(&self.env, options, &image);
        let address = job.peer.sender(&job.head.headers);
        // The broker's own line has the address of this node.
        let connected = session.connect(&self.env).await.inspect_err(|_| {
            tracing::info!(target: "audit", %address, "login to the console failed");
        });
        session.keep(connected?);
        if job.reach == Reach::Remote {
            session.check_remote(&image)?;
        }
        tracing::info!(target: "audit", user, %address, "logged in to the console");
        self.sessions.add(Rc::new(session));
        Ok(self.with_cookie(job, &json!({ "token": token }), &cookie, sessions::LIFETIME))
    }

    fn with_cookie(&self, job: &Job, body: &Value, value: &str, age: Duration) -> Response {
        let origin = job.head.headers.get(ORIGIN);
        let is_secure =
            job.peer.is_encrypted || origin.is_some_and(|it| it.as_bytes().starts_with(b"https:"));
        let cookie = format!(
            "{}={value}; Max-Age={}; HttpOnly; SameSite=Strict{}",
            self.sessions.cookie_name,
            age.as_secs(),
            if is_secure { "; Secure" } else { "" }
        );
        ([(SET_COOKIE, cookie)], http::json(StatusCode::OK, body)).into_response()
    }
}

/// The options of a client without credentials.
fn options(node: &Node) -> anyhow::Result<ClientOptions> {
    let entrance = node
        .config
        .entrance
        .as_ref()
        .map_err(|why| anyhow::Error::msg(*why))?;
    let options =
        ClientOptions::new(&entrance.address(node.monitor.config(), node.monitor.ports()))?;
    let mut options = options.client_id(CLIENT_ID).timeout(CLIENT_TIMEOUT);
    options.accepts_stale_offsets = true;
    if entrance.security.tls.is_some() {
        let connector = pki::Connector::new(&pki::Properties::new(entrance.trust.clone()));
        options.security.tls = Some(Arc::new(connector.context("the console cannot use TLS")?));
    }
    Ok(options)
}
