//! Reads the status of connectors from the REST API of their workers, for the console and the health of a cluster.
//!
//! It can also restart, pause and resume a connector, and never asks for a configuration. It needs a tokio runtime.

#![allow(
    clippy::disallowed_methods,
    reason = "native: this crate uses the operating system"
)]

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use reqwest::{Method, Response, StatusCode, Url};
use serde::{Deserialize, Serialize};

/// The variable with the URLs of the workers.
pub const URL_VARIABLE: &str = "OTTLA_CONNECT_URL";
/// The variable with a PEM file of the authorities to trust.
pub const AUTHORITIES_VARIABLE: &str = "OTTLA_CONNECT_CA";

/// For each worker.
const TIMEOUT: Duration = Duration::from_secs(5);
const RESPONSE_BYTES_MAX: usize = 16 << 20;

/// The workers of one group. Each of them knows all connectors.
pub struct Workers {
    client: reqwest::Client,
    /// The client sends the user and the password in a URL as HTTP Basic.
    urls: Vec<Url>,
}

#[derive(Debug, Deserialize, Serialize)]
pub struct Connector {
    pub name: String,
    /// `source` or `sink`.
    #[serde(rename = "type")]
    pub kind: String,
    pub connector: Target,
    pub tasks: Vec<Task>,
}

#[derive(Debug, Deserialize, Serialize)]
pub struct Target {
    pub state: String,
}

/// Java's workers have only the first four fields.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct Task {
    pub id: u32,
    pub state: String,
    pub worker_id: String,
    /// Why the task does not run.
    #[serde(skip_serializing)]
    pub trace: Option<String>,
    pub restarts: Option<u64>,
    pub last_error: Option<String>,
    pub last_error_ms: Option<i64>,
    /// The records that a sink has not read yet.
    pub lag: Option<i64>,
    pub lag_ms: Option<u64>,
    pub gauges: BTreeMap<String, i64>,
    /// What keeps a task that runs from doing its work. Stalls come first.
    pub troubles: Vec<Trouble>,
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Trouble {
    /// Whether records that should move do not.
    pub is_stall: bool,
    pub subject: String,
    pub cause: String,
    pub remedy: String,
}

/// What a user can do to a connector.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Action {
    /// Restarts all its tasks.
    Restart,
    Pause,
    Resume,
}

impl Workers {
    /// `urls` is like `https://user:password@a:8083,https://user:password@b:8083`. This does not connect yet.
    ///
    /// # Errors
    /// A URL is not valid, or the authorities cannot be read. No error quotes a password.
    pub fn new(urls: &str, authorities: Option<&Path>) -> Result<Workers> {
        let urls = urls.split(',').map(|it| status_url(it.trim()));
        let urls = urls.collect::<Option<_>>().context(
            "the URL of a worker is not valid; write it as http://HOST:PORT or https://USER:PASSWORD@HOST:PORT, \
             and escape special characters in the password",
        )?;
        let client = pki::web::client(authorities)?.timeout(TIMEOUT).build()?;
        Ok(Workers { client, urls })
    }

    /// The workers that [`URL_VARIABLE`] names.
    ///
    /// # Errors
    /// As [`Workers::new`].
    pub fn of_variables() -> Result<Option<Workers>> {
        let variable = |name| std::env::var_os(name).filter(|it| !it.is_empty());
        let authorities = variable(AUTHORITIES_VARIABLE).map(PathBuf::from);
        let urls = variable(URL_VARIABLE);
        let workers = urls.map(|it| Workers::new(&it.to_string_lossy(), authorities.as_deref()));
        workers.transpose().context(URL_VARIABLE)
    }

    /// All connectors in the order of their names, from the first worker that responds.
    ///
    /// # Errors
    /// What went wrong with each worker.
    pub async fn connectors(&self) -> Result<Vec<Connector>> {
        let mut failures = Vec::new();
        for url in &self.urls {
            match self.ask(url).await {
                Ok(connectors) => return Ok(connectors),
                Err(error) => {
                    failures.push(format!("{}: {error}", url.origin().ascii_serialization()))
                }
            }
        }
        bail!(
            "no worker of Connect gives the status: {}",
            failures.join("; ")
        )
    }

    /// Asks the first worker that responds. Returns false if there is no such connector.
    ///
    /// # Errors
    /// What went wrong with each worker.
    pub async fn change(&self, name: &str, action: Action) -> Result<bool> {
        let (method, verb) = match action {
            Action::Restart => (Method::POST, "restart"),
            Action::Pause => (Method::PUT, "pause"),
            Action::Resume => (Method::PUT, "resume"),
        };
        // A URL cannot have such a segment.
        if matches!(name, "" | "." | "..") {
            return Ok(false);
        }
        let mut failures = Vec::new();
        for url in &self.urls {
            let mut target = url.clone();
            target.set_query(matches!(action, Action::Restart).then_some("includeTasks=true"));
            (target.path_segments_mut().expect("an HTTP URL has a path")).extend([name, verb]);
            let response = self.client.request(method.clone(), target).send().await;
            match response.map_err(explain) {
                Ok(response) if response.status() == StatusCode::NOT_FOUND => return Ok(false),
                other => match other.and_then(check) {
                    Ok(_) => return Ok(true),
                    Err(error) => {
                        failures.push(format!("{}: {error}", url.origin().ascii_serialization()))
                    }
                },
            }
        }
        bail!(
            "no worker of Connect can {verb} the connector: {}",
            failures.join("; ")
        )
    }

    async fn ask(&self, url: &Url) -> Result<Vec<Connector>> {
        #[derive(Deserialize)]
        struct Expanded {
            status: Connector,
        }
        let mut response = check(self.client.get(url.clone()).send().await.map_err(explain)?)?;
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(explain)? {
            body.extend_from_slice(&chunk);
            ensure!(
                body.len() <= RESPONSE_BYTES_MAX,
                "its response is larger than 16 MiB"
            );
        }
        let expanded = serde_json::from_slice::<BTreeMap<String, Expanded>>(&body).ok();
        let expanded = expanded.context("its response is not that of a worker")?;
        let mut connectors: Vec<_> = expanded.into_values().map(|it| it.status).collect();
        for task in connectors.iter_mut().flat_map(|it| &mut it.tasks) {
            task.last_error = (task.last_error.take())
                .or_else(|| task.trace.clone().filter(|_| task.troubles.is_empty()));
        }
        Ok(connectors)
    }
}

fn check(response: Response) -> Result<Response> {
    match response.status() {
        status if status.is_success() => Ok(response),
        StatusCode::UNAUTHORIZED => {
            bail!("the URL needs a user and a password of its --password-file")
        }
        StatusCode::FORBIDDEN => {
            bail!("it accepts only local requests; start it with --password-file")
        }
        StatusCode::SERVICE_UNAVAILABLE => bail!("it cannot use the brokers"),
        other => bail!("it responds with {other}"),
    }
}

fn status_url(text: &str) -> Option<Url> {
    let mut url = match text.contains("://") {
        true => Url::parse(text).ok()?,
        false => Url::parse(&format!("http://{text}")).ok()?,
    };
    let has_extras = url.query().is_some() || url.fragment().is_some() || url.path().contains('@');
    if !matches!(url.scheme(), "http" | "https") || has_extras {
        return None;
    }
    url.path_segments_mut()
        .ok()?
        .pop_if_empty()
        .push("connectors");
    url.set_query(Some("expand=status"));
    Some(url)
}

fn explain(error: reqwest::Error) -> anyhow::Error {
    let error = error.without_url();
    let tls = pki::web::explain_tls(&error, AUTHORITIES_VARIABLE);
    anyhow::Error::msg(tls.unwrap_or_else(|| pki::web::root_cause(&error).to_string()))
}
