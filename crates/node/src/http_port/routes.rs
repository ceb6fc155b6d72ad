//! The routes of a node's HTTP port.
//!
//! This file decides who sees the metrics (docs/internals/design-notes.md). The console has rules of its own.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use admin::cluster::health::BROKEN;
use axum::Router;
use axum::extract::{RawQuery, State};
use axum::http::header::{ALLOW, CONTENT_TYPE, WWW_AUTHENTICATE};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, Uri};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use broker::config::address;
use broker_tokio::Monitor;
use console::overview::Overview;
use http::Peer;
use serde_json::json;

use super::access::{Shown, TOKEN};
use super::{BOOTSTRAP_HEADER, Http, probes};

pub(super) const PROBES: &[&str] = &["/livez", "/startupz", "/readyz", "/healthz/cluster"];

type Shared = State<Arc<Http>>;

pub(super) fn all(port: &Arc<Http>) -> Router {
    Router::new()
        .route("/livez", get(live))
        .route("/startupz", get(started))
        .route("/readyz", get(ready))
        .route("/metrics", get(metrics))
        .route("/healthz/cluster", get(health))
        .with_state(port.clone())
        .merge(
            port.console
                .clone()
                .map(console::routes)
                .unwrap_or_default(),
        )
        .method_not_allowed_fallback(|| async { method_not_allowed() })
        .fallback(unknown_path)
}

async fn live(State(port): Shared) -> Response {
    let monitor = port.monitor.get();
    let response = probes::live(monitor, port.is_stopping.load(Ordering::Relaxed)).await;
    let addresses = HeaderValue::try_from(monitor.map(bootstrap).unwrap_or_default());
    (addresses.ok().map(|it| [(BOOTSTRAP_HEADER, it)]), response).into_response()
}

/// The addresses that this node advertises to clients.
fn bootstrap(monitor: &Arc<dyn Monitor>) -> String {
    let (image, config) = (monitor.image(), monitor.config());
    let listeners = config
        .listeners
        .iter()
        .filter(|it| config.serves_clients(it));
    let endpoints = listeners.filter_map(|it| image.broker(config.node_id)?.endpoint(&it.name));
    let addresses: Vec<_> = endpoints.map(|it| address(&it.host, it.port)).collect();
    addresses.join(" or ")
}

async fn started(State(port): Shared) -> Response {
    probes::started(port.monitor.get()).await
}

async fn ready(State(port): Shared, RawQuery(query): RawQuery) -> Response {
    let is_stopping = port.is_stopping.load(Ordering::Relaxed);
    let has_caught_up = (query.as_deref() == Some("caught-up")).then_some(&port.has_caught_up);
    probes::ready(port.monitor.get(), is_stopping, has_caught_up)
}

/// The series with names go to the holder of the token, and to those who could see the names as an anonymous client.
async fn metrics(State(port): Shared, peer: Peer, headers: HeaderMap) -> Response {
    let shown = port.access.shown(&headers);
    if shown == Shown::WrongToken {
        let text = format!("This is not the node's {TOKEN}.");
        let refusal = http::text(StatusCode::UNAUTHORIZED, &text);
        return ([(WWW_AUTHENTICATE, "Bearer")], refusal).into_response();
    }
    if shown == Shown::Nothing && port.address.ip().is_loopback() && !peer.is_direct(&headers) {
        let text = format!(
            "The metrics are only for this machine. Open them without a proxy, send {TOKEN}, or set ottla.http.listener."
        );
        return http::text(StatusCode::FORBIDDEN, &text);
    }
    let Some(monitor) = port.monitor.get() else {
        return probes::started(None).await;
    };
    let (metrics, sampled) = (port.metrics.clone(), monitor.clone());
    let scrape = port.scrape.get(async move {
        let sample = sampled.sample().await;
        Arc::new(metrics.write(sampled.config(), &sample))
    });
    let (scrape, address) = (scrape.await, peer.address.ip().to_canonical());
    let text = match shown == Shown::Token || monitor.is_visible_to(address, &scrape.groups) {
        true => scrape.with_names.clone(),
        false => scrape.without_names.clone(),
    };
    ([(CONTENT_TYPE, crate::metrics::CONTENT_TYPE)], text).into_response()
}

async fn health(State(port): Shared, peer: Peer, headers: HeaderMap) -> Response {
    let monitor = match port.monitor.get() {
        Some(monitor) if monitor.has_started() => monitor,
        starting => return probes::started(starting).await,
    };
    let overview = port.overview.get(Overview::of(monitor.clone())).await;
    let health = &overview.health;
    let body = match peer.is_local(&headers) && monitor.is_visible_to(peer.address.ip(), &[]) {
        true => json!(health),
        false => json!({ "status": health.status }),
    };
    match health.status == BROKEN {
        true => http::json(StatusCode::SERVICE_UNAVAILABLE, &body),
        false => http::json(StatusCode::OK, &body),
    }
}

fn method_not_allowed() -> Response {
    http::text(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed")
}

/// Only the console's API takes a method that changes something.
async fn unknown_path(method: Method, uri: Uri) -> Response {
    let is_call = method == Method::POST && uri.path().starts_with("/api/");
    if !is_call && ![Method::GET, Method::HEAD, Method::OPTIONS].contains(&method) {
        return ([(ALLOW, "GET, HEAD")], method_not_allowed()).into_response();
    }
    let text = "There are /metrics, /livez, /readyz, /startupz and /healthz/cluster, and the console at / unless ottla.console.mode=off.";
    http::text(StatusCode::NOT_FOUND, text)
}
