//! Serves the REST API over HTTP, and decides who may use it.

use std::path::Path;
use std::sync::Arc;

use admin::connect::target::shown_key;
use admin::exit::{self, Failure};
use anyhow::{Context as _, Result};
use axum::Router;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use connect::{Body, Running};
use env_tokio::TokioEnv;
use http::{Basic, Hosts, Peer, Tls};
use security::Secret;

use crate::arguments::Run;
use crate::machine;

/// Probes have no password, and any `Host`.
const PROBE: &str = "/health";
/// The password of the user `admin`, where a file is hard to provide.
pub(crate) const PASSWORD_VARIABLE: &str = "OTTLA_CONNECT_PASSWORD";

/// Who may use the API.
pub(crate) enum Guard {
    /// Programs on this machine.
    Local,
    Everybody,
    Users(Vec<(String, Secret)>),
}

struct Api {
    worker: Running<TokioEnv>,
    guard: Guard,
}

pub(crate) fn router(worker: Running<TokioEnv>, guard: Guard) -> Router {
    Router::new()
        .fallback(handle)
        .with_state(Arc::new(Api { worker, guard }))
}

pub(crate) fn options(arguments: &Run, guard: &Guard) -> Result<http::Options> {
    let mut options = http::Options {
        hosts: hosts(arguments, guard),
        ..http::Options::default()
    };
    options.limits.connections_max = 256;
    options.limits.body_bytes_max = connect::BODY_BYTES_MAX as u64;
    if let Some(path) = &arguments.tls_config {
        let properties = pki::Properties::new(admin::settings_file::read_file(path)?);
        let acceptor = pki::Acceptor::new(&properties, false, None)
            .with_context(|| path.display().to_string());
        options.tls = Tls::Required(Arc::new(acceptor.map_err(exit::configuration)?));
        if let Some(key) = properties.unread().next() {
            let key = shown_key(key, properties.get(key).unwrap_or_default());
            let message = format!(
                "{}: {key} is no setting of a listener's TLS",
                path.display()
            );
            return Err(Failure::usage(message).into());
        }
    }
    Ok(options)
}

fn hosts(arguments: &Run, guard: &Guard) -> Hosts {
    if matches!(guard, Guard::Users(_)) {
        return Hosts::any();
    }
    Hosts::named_by("--api-host")
        .with_probes(&[PROBE])
        .with_names(&arguments.api_host)
        .with_names([&arguments.listen.0])
        .with_names(machine::host_name().filter(|_| arguments.allow_anonymous))
}

impl Guard {
    pub fn new(arguments: &Run) -> Result<Guard> {
        let password = std::env::var(PASSWORD_VARIABLE).ok();
        match (
            &arguments.password_file,
            password.filter(|it| !it.is_empty()),
        ) {
            (Some(path), _) => read_users(path).map(Guard::Users),
            (None, Some(it)) => Ok(Guard::Users(vec![("admin".to_owned(), Secret::new(it))])),
            (None, None) if arguments.allow_anonymous => Ok(Guard::Everybody),
            (None, None) => Ok(Guard::Local),
        }
    }

    fn refusal(&self, peer: &Peer, headers: &HeaderMap) -> Option<connect::Response> {
        // A page of any site can make a browser send a request here, also with a saved password.
        if headers.contains_key(header::ORIGIN) {
            return Some(connect::Response::error(
                403,
                "Pages in a browser cannot use this API.",
            ));
        }
        match self {
            Guard::Everybody => None,
            Guard::Local => (!peer.is_direct(headers)).then(|| {
                let message = "Use localhost without a proxy, or start the worker with --password-file or --allow-anonymous.";
                connect::Response::error(403, message)
            }),
            Guard::Users(users) => {
                let is_known = |login: Basic| users.iter().any(|(user, password)| (*password == login.password) & (*user == login.user));
                (!Basic::of(headers).ok().flatten().is_some_and(is_known))
                    .then(|| connect::Response::error(401, "This API needs a user and a password."))
            }
        }
    }
}

fn read_users(path: &Path) -> Result<Vec<(String, Secret)>> {
    let wrong = |why: String| Failure::usage(format!("{}: {why}", path.display()));
    let mut users = Vec::new();
    for (index, line) in admin::text_file::read(path)?
        .lines()
        .map(str::trim)
        .enumerate()
    {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let parts = line
            .split_once(['=', ':'])
            .map(|(user, password)| (user.trim(), password.trim()));
        let (user, password) = (parts
            .filter(|(user, password)| !user.is_empty() && !password.is_empty()))
        .ok_or_else(|| wrong(format!("line {} must be USER=PASSWORD", index + 1)))?;
        users.push((user.to_owned(), Secret::new(password)));
    }
    if users.is_empty() {
        return Err(wrong("the file has no user".to_owned()).into());
    }
    Ok(users)
}

async fn handle(
    State(api): State<Arc<Api>>,
    peer: Peer,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    if uri.path() != PROBE
        && let Some(refusal) = api.guard.refusal(&peer, &headers)
    {
        return to_http(refusal);
    }
    let method = if method == Method::HEAD {
        Method::GET
    } else {
        method
    };
    let target = uri.path_and_query().map_or("/", |it| it.as_str());
    to_http(api.worker.handle(method.as_str(), target, &body).await)
}

fn to_http(response: connect::Response) -> Response {
    let status = StatusCode::from_u16(response.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let mut http = match response.body {
        Body::Empty => status.into_response(),
        Body::Json(json) => http::json(status, &json),
        Body::Metrics(text) => (
            status,
            [(header::CONTENT_TYPE, "text/plain; version=0.0.4")],
            text,
        )
            .into_response(),
    };
    if let Some(methods) = response.allow {
        http.headers_mut()
            .insert(header::ALLOW, HeaderValue::from_static(methods));
    }
    if status == StatusCode::UNAUTHORIZED {
        let challenge = HeaderValue::from_static("Basic realm=\"ottla-connect\"");
        http.headers_mut()
            .insert(header::WWW_AUTHENTICATE, challenge);
    }
    http
}
