//! An HTTP client that checks certificates as the other connections do.
//!
//! It follows no redirects, and takes its proxy from `HTTPS_PROXY`, `HTTP_PROXY`, `ALL_PROXY` and `NO_PROXY`.

mod proxy;
#[cfg(test)]
mod tests;

use std::error::Error;
use std::io;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use reqwest::{ClientBuilder, StatusCode, Url};
use rustls::ClientConfig;

use crate::stores::{self, Stores};
use crate::trust::Trust;
use crate::{connector, crypto, failure};

/// Starts a client that trusts the certificates in the PEM file `authorities`, or else those of this machine.
/// The caller sets the timeouts.
pub fn client(authorities: Option<&Path>) -> Result<ClientBuilder> {
    let trust = authorities.map(|path| {
        let read = || Trust::new(stores::pem_certificates(&std::fs::read(path)?)?);
        read().with_context(|| format!("cannot read {}", path.display()))
    });
    Ok(client_with(tls_config(trust.transpose()?)))
}

/// Reads a URL within `timeout`. It blocks, and may be called on any thread.
pub fn get(url: &str, timeout: Duration, bytes_max: usize) -> Result<Vec<u8>> {
    let url = url.parse().context("the URL is not valid")?;
    Ok(get_with(url, tls_config(None), timeout, bytes_max)?)
}

/// Says why TLS refused a connection, if it did. `trust_store` says where the user can add an authority.
#[must_use]
pub fn explain_tls(error: &reqwest::Error, trust_store: &str) -> Option<String> {
    tls_cause(error).map(|cause| failure::explain(cause, trust_store))
}

/// The first cause of an error. The outer ones say little, and can quote a URL that has a secret.
#[must_use]
pub fn root_cause<'a>(error: &'a (dyn Error + 'static)) -> &'a (dyn Error + 'static) {
    causes(error).last().unwrap_or(error)
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum GetError {
    #[error("{}", root_cause(.0))]
    Transport(reqwest::Error),
    #[error("the response is {0}")]
    Status(StatusCode),
    #[error("the response has more than {0} bytes")]
    TooLarge(usize),
    #[error("cannot start the request: {0}")]
    Start(io::Error),
}

pub(crate) fn get_with(
    url: Url,
    tls: ClientConfig,
    timeout: Duration,
    bytes_max: usize,
) -> Result<Vec<u8>, GetError> {
    let transport = |error: reqwest::Error| GetError::Transport(error.without_url());
    let request = async move {
        let client = client_with(tls).timeout(timeout).build();
        let sent = client.map_err(transport)?.get(url).send();
        let mut response = sent.await.map_err(transport)?;
        if !response.status().is_success() {
            return Err(GetError::Status(response.status()));
        }
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(transport)? {
            if body.len() + chunk.len() > bytes_max {
                return Err(GetError::TooLarge(bytes_max));
            }
            body.extend_from_slice(&chunk);
        }
        Ok(body)
    };
    // The caller may be on a thread of tokio, where a second runtime cannot run.
    let thread = std::thread::Builder::new().name("web".into()).spawn(|| {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        let runtime = builder.enable_all().build().map_err(GetError::Start)?;
        let result = runtime.block_on(request);
        // A lookup of a name cannot be cancelled, and must not outlast the timeout.
        runtime.shutdown_background();
        result
    });
    let ended = thread.map_err(GetError::Start)?.join();
    ended.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

fn client_with(tls: ClientConfig) -> ClientBuilder {
    reqwest::Client::builder()
        .tls_backend_preconfigured(tls)
        .user_agent(concat!("ottla/", env!("CARGO_PKG_VERSION")))
        .redirect(reqwest::redirect::Policy::none())
        .proxy(reqwest::Proxy::custom(proxy::of_environment))
}

/// Without `trust`, it trusts the authorities of this machine.
pub(crate) fn tls_config(trust: Option<Trust>) -> ClientConfig {
    let stores = Stores {
        identity: None,
        trust,
    };
    connector::config(Arc::new(crypto::ring_provider()), stores, true)
        .expect("ring has ciphers for the default versions")
}

pub(crate) fn tls_cause(error: &reqwest::Error) -> Option<&rustls::Error> {
    causes(error).find_map(|it| it.downcast_ref())
}

/// `source` skips the error inside an [`io::Error`], and that is where rustls puts its own.
fn causes<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |&it| match it.downcast_ref::<io::Error>() {
        Some(io) => io.get_ref().map(|inner| inner as _),
        None => it.source(),
    })
}

fn host(url: &Url) -> &str {
    url.host_str().unwrap_or_default().trim_matches(['[', ']'])
}

pub(crate) fn is_local(url: &Url) -> bool {
    let host = host(url);
    host == "localhost" || host.parse().is_ok_and(|it: IpAddr| it.is_loopback())
}
