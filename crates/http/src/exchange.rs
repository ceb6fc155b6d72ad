//! What happens to each request before the router, and to each response after it.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use axum::Router;
use axum::body::HttpBody;
use axum::extract::DefaultBodyLimit;
use axum::http::header::{ALLOW, CONNECTION, CONTENT_ENCODING, HOST};
use axum::http::{HeaderValue, Method, Request, StatusCode};
use axum::response::{IntoResponse as _, Response};
use hyper::body::Incoming;
use hyper::service::Service as _;
use hyper_util::service::TowerToHyperService;
use tower_http::compression::{CompressionLayer, CompressionLevel, Predicate};

use crate::activity::Progress;
use crate::body::{RequestBody, ResponseBody};
use crate::server::Shared;
use crate::{Peer, Tls, text};

/// A smaller response fits into one packet anyway.
const GZIP_BYTES_MIN: u64 = 1024;

/// A response gets each of these that its handler has not set.
const SECURITY_HEADERS: [(&str, &str); 5] = [
    ("cache-control", "no-store"),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    (
        "content-security-policy",
        "default-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
         require-trusted-types-for 'script'",
    ),
];

pub(crate) fn with_layers(router: Router) -> Router {
    let gzip = CompressionLayer::new()
        .quality(CompressionLevel::Fastest)
        .compress_when(LargeAndComplete);
    // `RequestBody` has the limit. Without `with_state`, axum would build the layers again for each request.
    (router.layer(DefaultBodyLimit::disable()).layer(gzip)).with_state(())
}

/// A stream is not compressed, because the client must get each of its parts at once.
#[derive(Clone, Copy)]
struct LargeAndComplete;

impl Predicate for LargeAndComplete {
    fn should_compress<B: HttpBody>(&self, response: &Response<B>) -> bool {
        let bytes = response.body().size_hint().exact();
        bytes.is_some_and(|it| it >= GZIP_BYTES_MIN)
    }
}

pub(crate) async fn respond(
    shared: Arc<Shared>,
    peer: Peer,
    progress: Progress,
    request: Request<Incoming>,
) -> Response<ResponseBody> {
    let mut response = route(&shared, peer, &progress, request).await;
    for (name, value) in SECURITY_HEADERS {
        let entry = response.headers_mut().entry(name);
        entry.or_insert(HeaderValue::from_static(value));
    }
    let class = usize::from(response.status().as_u16() / 100).min(5);
    (shared.options.counters).update(|it| it.responses[class - 1] += 1);
    let is_compressed = response.headers().contains_key(CONTENT_ENCODING);
    response.map(|body| ResponseBody::new(body, progress, is_compressed))
}

async fn route(
    shared: &Shared,
    peer: Peer,
    progress: &Progress,
    mut request: Request<Incoming>,
) -> Response {
    if matches!(shared.options.tls, Tls::Required(_)) && !peer.is_encrypted {
        return refuse(StatusCode::BAD_REQUEST, "This port has TLS. Use https://.");
    }
    let is_options = request.method() == Method::OPTIONS;
    if is_options && request.uri() == "*" {
        return StatusCode::NO_CONTENT.into_response();
    }
    if let Some(host) = host_of_target(&request) {
        request.headers_mut().insert(HOST, host);
    }
    let hosts = &shared.options.hosts;
    if let Some(refusal) = hosts.refusal(request.uri().path(), request.headers()) {
        return ([(CONNECTION, "close")], refusal).into_response();
    }
    request.extensions_mut().insert(peer);
    let (head, body) = request.into_parts();
    let body = RequestBody::new(body, progress.clone(), shared.options.limits.body_bytes_max);
    let outcome = body.outcome.clone();

    let router = TowerToHyperService::new(shared.router.clone());
    let Ok(mut response) = router.call(Request::from_parts(head, body)).await;
    if outcome.is_too_large.load(Ordering::Relaxed) {
        return refuse(StatusCode::PAYLOAD_TOO_LARGE, "Content Too Large");
    }
    if is_options && response.status() == StatusCode::METHOD_NOT_ALLOWED {
        response = list_methods(&response);
    }
    // hyper closes the connection unless the whole body has arrived, and does not say so. The client's next request
    // would be lost, such as the one with the password after a 401.
    if outcome.is_unread.load(Ordering::Relaxed) {
        (response.headers_mut()).insert(CONNECTION, HeaderValue::from_static("close"));
    }
    response
}

/// A target in absolute form names the host, and the header `Host` does not count then (RFC 9112 §3.2.2).
fn host_of_target<B>(request: &Request<B>) -> Option<HeaderValue> {
    let authority = request.uri().authority()?.as_str();
    authority.rsplit('@').next()?.parse().ok()
}

/// Responds to OPTIONS with the methods that the router has named in its refusal. The response has no header of CORS,
/// so browsers let no foreign page use those methods.
fn list_methods(refusal: &Response) -> Response {
    let allowed = refusal.headers().get(ALLOW).and_then(|it| it.to_str().ok());
    let allowed = allowed.unwrap_or_default().split_terminator(',');
    let methods: Vec<_> = allowed.map(str::trim).chain(["OPTIONS"]).collect();
    (StatusCode::NO_CONTENT, [(ALLOW, methods.join(", "))]).into_response()
}

/// The connection ends after this response, because the rest of the request stays unread.
fn refuse(status: StatusCode, why: &str) -> Response {
    ([(CONNECTION, "close")], text(status, why)).into_response()
}
