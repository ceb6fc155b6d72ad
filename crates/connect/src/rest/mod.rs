//! The REST API of Kafka Connect 4.3, without HTTP: the program and the simulator call [`handle`].
//!
//! Any worker answers any request by itself. Responses never contain a secret.

mod connectors;
mod loggers;
mod metrics;
mod offsets;
mod plugins;
mod skipped;
mod status;

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use client::table::TableError;
use env::Env;
use futures_util::FutureExt;
use serde::de::DeserializeOwned;

use crate::store::{Stored, Target};
use crate::worker::Shared;
use crate::{Config, Json, Mistakes, json};

/// The largest body of a request.
pub const BODY_BYTES_MAX: usize = 1 << 20;
/// The release of Kafka whose API this is. Clients choose their requests by it.
const API_VERSION: &str = "4.3.1";
const VERSION: &str = env!("CARGO_PKG_VERSION");
const HEALTH_LIMIT: Duration = Duration::from_secs(5);

/// The response to a request of the REST API.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Response {
    /// The status code of HTTP.
    pub status: u16,
    /// The content.
    pub body: Body,
    /// The methods that the path has, if the status is 405.
    pub allow: Option<&'static str>,
}

/// The content of a [`Response`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Body {
    /// No content.
    Empty,
    /// JSON.
    Json(Json),
    /// Metrics in the text format of Prometheus.
    Metrics(String),
}

/// A refusal is a response, too. This type only lets handlers return early.
type Handled<T = Response> = Result<T, Response>;

impl Response {
    /// An error in the format of Kafka Connect.
    pub fn error(status: u16, message: impl Display) -> Response {
        Response::json(
            status,
            json!({"error_code": status, "message": message.to_string()}),
        )
    }

    fn json(status: u16, body: Json) -> Response {
        let (body, allow) = (Body::Json(body), None);
        Response {
            status,
            body,
            allow,
        }
    }

    fn empty(status: u16) -> Response {
        let (body, allow) = (Body::Empty, None);
        Response {
            status,
            body,
            allow,
        }
    }
}

impl From<TableError> for Response {
    fn from(error: TableError) -> Response {
        match error {
            TableError::NotDone(error) => Response::error(
                503,
                format!("The brokers cannot be used, and nothing was changed: {error}"),
            ),
            TableError::Unknown(_) | TableError::Unfit(_) => Response::error(500, error),
        }
    }
}

impl From<Mistakes> for Response {
    fn from(mistakes: Mistakes) -> Response {
        let count = mistakes.0.len();
        Response::error(
            400,
            format!(
                "Connector configuration is invalid and contains the following {count} error(s):\n{mistakes}"
            ),
        )
    }
}

pub(crate) async fn handle<E: Env>(
    shared: &Shared<E>,
    method: &str,
    target: &str,
    body: &[u8],
) -> Response {
    if body.len() > BODY_BYTES_MAX {
        return Response::error(413, "The body is larger than 1 MiB.");
    }
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let segments: Option<Vec<String>> = path
        .split('/')
        .filter(|it| !it.is_empty())
        .map(unescape)
        .collect();
    let Some(segments) = segments else {
        return Response::error(400, "The path has an invalid percent escape.");
    };
    let segments: Vec<&str> = segments.iter().map(String::as_str).collect();
    let handled = route(shared, method, &segments, Query(query), body).await;
    handled.unwrap_or_else(|refusal| refusal)
}

async fn route<E: Env>(
    shared: &Shared<E>,
    method: &str,
    path: &[&str],
    query: Query<'_>,
    body: &[u8],
) -> Handled {
    let ready = |handled| std::future::ready(handled).boxed();
    let handler = match (method, path) {
        ("GET", []) => root(shared).boxed(),
        ("GET", ["health"]) => health(shared).boxed(),
        ("GET", ["metrics"]) => ready(Ok(metrics::all(shared))),
        ("GET", ["connectors"]) => connectors::list(shared, query).boxed(),
        ("POST", ["connectors"]) => connectors::create(shared, body).boxed(),
        ("GET", ["connectors", name]) => connectors::show(shared, name, connectors::info).boxed(),
        ("DELETE", ["connectors", name]) => connectors::delete(shared, name).boxed(),
        ("GET", ["connectors", name, "config"]) => {
            connectors::show(shared, name, |_, it| json!(it.shown())).boxed()
        }
        ("PUT", ["connectors", name, "config"]) => connectors::put(shared, name, body).boxed(),
        ("PATCH", ["connectors", name, "config"]) => connectors::patch(shared, name, body).boxed(),
        ("GET", ["connectors", name, "tasks"]) => {
            connectors::show(shared, name, connectors::tasks).boxed()
        }
        ("PUT", ["connectors", name, "pause"]) => {
            connectors::aim(shared, name, Target::Paused).boxed()
        }
        ("PUT", ["connectors", name, "resume"]) => {
            connectors::aim(shared, name, Target::Running).boxed()
        }
        ("PUT", ["connectors", name, "stop"]) => {
            connectors::aim(shared, name, Target::Stopped).boxed()
        }
        ("GET", ["connectors", name, "status"]) => status::connector(shared, name).boxed(),
        ("POST", ["connectors", name, "restart"]) => status::restart(shared, name, query).boxed(),
        ("GET", ["connectors", name, "tasks", task, "status"]) => {
            status::task(shared, name, task).boxed()
        }
        ("POST", ["connectors", name, "tasks", task, "restart"]) => {
            status::restart_task(shared, name, task).boxed()
        }
        ("GET", ["connectors", name, "topics"]) => status::topics(shared, name).boxed(),
        ("PUT", ["connectors", name, "topics", "reset"]) => {
            status::reset_topics(shared, name).boxed()
        }
        ("DELETE", ["connectors", name, "skipped"]) => skipped::clear(shared, name).boxed(),
        ("GET", ["connectors", name, "offsets"]) => offsets::show(shared, name).boxed(),
        ("PATCH", ["connectors", name, "offsets"]) => offsets::alter(shared, name, body).boxed(),
        ("DELETE", ["connectors", name, "offsets"]) => offsets::reset(shared, name).boxed(),
        ("GET", ["connector-plugins"]) => ready(plugins::list(shared, query)),
        ("GET", ["connector-plugins", class, "config"]) => ready(plugins::settings(shared, class)),
        ("PUT", ["connector-plugins", class, "config", "validate"]) => {
            plugins::validate(shared, class, body).boxed()
        }
        ("GET", ["admin", "loggers"]) => ready(Ok(loggers::list(shared))),
        ("GET", ["admin", "loggers", name]) => ready(loggers::show(shared, name)),
        ("PUT", ["admin", "loggers", name]) => loggers::set(shared, name, query, body).boxed(),
        _ => ready(Err(refuse(path))),
    };
    handler.await
}

fn refuse(path: &[&str]) -> Response {
    let allow = match path {
        [] | ["health" | "metrics" | "connector-plugins"] | ["connector-plugins", _, "config"] => {
            "GET"
        }
        ["connectors", _, "tasks" | "status" | "topics"]
        | ["connectors", _, "tasks", _, "status"] => "GET",
        ["admin", "loggers"] => "GET",
        ["admin", "loggers", _] => "GET, PUT",
        ["connectors"] => "GET, POST",
        ["connectors", _] => "GET, DELETE",
        ["connectors", _, "config"] => "GET, PUT, PATCH",
        ["connectors", _, "skipped"] => "DELETE",
        ["connectors", _, "offsets"] => "GET, PATCH, DELETE",
        ["connectors", _, "restart"] | ["connectors", _, "tasks", _, "restart"] => "POST",
        ["connectors", _, "pause" | "resume" | "stop"] | ["connectors", _, "topics", "reset"] => {
            "PUT"
        }
        ["connector-plugins", _, "config", "validate"] => "PUT",
        _ => return Response::error(404, "HTTP 404 Not Found"),
    };
    Response {
        allow: Some(allow),
        ..Response::error(405, "HTTP 405 Method Not Allowed")
    }
}

async fn root<E: Env>(shared: &Shared<E>) -> Handled {
    let cluster = shared.client.admin().describe_cluster(false).await;
    let id = cluster.map_err(TableError::NotDone)?.cluster_id;
    let commit = format!("ottla-{VERSION}");
    Ok(Response::json(
        200,
        json!({"version": API_VERSION, "commit": commit, "kafka_cluster_id": id}),
    ))
}

async fn health<E: Env>(shared: &Shared<E>) -> Handled {
    let is_loaded = shared.configs.position().borrow().is_some();
    let (status, word, message) = if !is_loaded {
        (503, "starting", "Worker is still starting up.")
    } else if let Some(Ok(())) = shared.within(HEALTH_LIMIT, shared.configs.catch_up()).await {
        (
            200,
            "healthy",
            "Worker has completed startup and is ready to handle requests.",
        )
    } else {
        (500, "unhealthy", "Worker cannot reach the brokers.")
    };
    Ok(Response::json(
        status,
        json!({"status": word, "message": message}),
    ))
}

/// A connector, with every change that was acknowledged before this call.
async fn find<E: Env>(shared: &Shared<E>, name: &str) -> Handled<Option<Arc<Stored>>> {
    shared.configs.catch_up().await?;
    Ok(shared.configs.read(|it| it.connectors.get(name).cloned()))
}

fn not_found(name: &str) -> Response {
    Response::error(404, format!("Connector {name} not found"))
}

/// Serde's own message can quote a value, which could be a secret.
fn parse<T: DeserializeOwned>(body: &[u8], expected: &str) -> Handled<T> {
    let body = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body);
    serde_json::from_slice(body).map_err(|error| {
        let problem = if error.is_data() {
            "has another form"
        } else {
            "is not valid JSON"
        };
        let (line, column) = (error.line(), error.column());
        Response::error(
            400,
            format!("The body {problem} at line {line}, column {column}. It must be {expected}."),
        )
    })
}

type Object = serde_json::Map<String, Json>;

/// Applies settings in JSON to `config`. Numbers and booleans count as their text, and a null removes.
fn apply(mut config: Config, changes: &Object) -> Handled<Config> {
    let mut mistakes = Mistakes::default();
    for (name, value) in changes {
        match value {
            Json::Null => drop(config.remove(name)),
            Json::String(text) => drop(config.insert(name.clone(), text.clone())),
            Json::Bool(_) | Json::Number(_) => drop(config.insert(name.clone(), value.to_string())),
            Json::Array(_) | Json::Object(_) => mistakes.add(
                name,
                "The value must be a string. Write a list with commas.",
            ),
        }
    }
    Ok(mistakes.or(config)?)
}

#[derive(Clone, Copy)]
struct Query<'a>(&'a str);

impl Query<'_> {
    fn values(&self, name: &str) -> impl Iterator<Item = &str> {
        let pairs = self.0.split('&').filter_map(|it| it.split_once('='));
        pairs
            .filter(move |(key, _)| *key == name)
            .map(|(_, value)| value)
    }

    fn flag(&self, name: &str, default: bool) -> Handled<bool> {
        let Some(value) = self.values(name).last() else {
            return Ok(default);
        };
        (value.to_ascii_lowercase().parse()).map_err(|_| {
            Response::error(400, format!("The parameter {name} must be true or false."))
        })
    }
}

/// `percent_encoding` passes on an invalid escape such as `%zz`, which this API refuses.
fn unescape(segment: &str) -> Option<String> {
    let mut parts = segment.split('%');
    let mut bytes = parts.next()?.as_bytes().to_vec();
    for part in parts {
        let (digits, rest) = part.split_at_checked(2)?;
        bytes.push(u8::from_str_radix(digits, 16).ok()?);
        bytes.extend(rest.as_bytes());
    }
    String::from_utf8(bytes).ok()
}
