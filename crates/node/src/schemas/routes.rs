//! Translates between HTTP and the requests of the registry, which has the paths.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::Router;
use axum::body::Body;
use axum::extract::State;
use axum::http::header::{CONTENT_TYPE, ORIGIN, WWW_AUTHENTICATE};
use axum::http::{self as web, HeaderMap, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use env::Mutex;
use env_tokio::TokioEnv;
use futures_util::TryStreamExt as _;
use http::Peer;
use registry::schema::SCHEMA_BYTES_MAX;
use registry::service::{BODY_BYTES_MAX, Service};
use registry::{Method, Request};
use security::Principal;
use serde_json::json;

use super::login::Logins;

/// Strangers and ordinary users must not be able to fill the disk with the audit log.
const AUDIT_LINES_PER_SECOND_MAX: u32 = 20;
const LOGGED_BYTES_MAX: usize = 256;

struct Port {
    service: Service<TokioEnv>,
    logins: Logins,
    /// The start of the current second, and the audit lines in it.
    audited: Mutex<(Instant, u32)>,
}

pub(super) fn all(service: Service<TokioEnv>, logins: Logins) -> Router {
    let audited = Mutex::new((Instant::now(), 0));
    Router::new().fallback(answer).with_state(Arc::new(Port {
        service,
        logins,
        audited,
    }))
}

async fn answer(
    State(port): State<Arc<Port>>,
    peer: Peer,
    method: web::Method,
    uri: Uri,
    headers: HeaderMap,
    body: Body,
) -> Response {
    let method = match method {
        web::Method::GET | web::Method::HEAD => Method::Get,
        web::Method::POST => Method::Post,
        web::Method::PUT => Method::Put,
        web::Method::DELETE => Method::Delete,
        _ => return refusal(405, 405, "The registry takes GET, POST, PUT and DELETE"),
    };
    // Any web page can make a browser send a POST, also to localhost, and with a saved password.
    if method != Method::Get && headers.contains_key(ORIGIN) {
        return refusal(403, 40301, "The registry takes no changes from web pages");
    }
    let address = peer.sender(&headers);
    let mut caller = match port.logins.caller(&peer, &headers).await {
        Ok(caller) => caller,
        Err(why) => return port.refuse_login(address, why),
    };
    let body = match read(body).await {
        Ok(Some(body)) => body,
        Ok(None) => {
            let why = format!(
                "Invalid schema: the request has more than {BODY_BYTES_MAX} bytes, and a schema \
                 can have {SCHEMA_BYTES_MAX}; split it with references"
            );
            return refusal(422, 42201, &why);
        }
        Err(error) => return refusal(400, 400, &format!("The body is incomplete: {error}")),
    };
    // A sender can take a minute for its body. Its password and its rights count as they are now.
    if !body.is_empty() {
        caller = match port.logins.caller(&peer, &headers).await {
            Ok(caller) => caller,
            Err(why) => return port.refuse_login(address, why),
        };
    }
    let target = uri.path_and_query().map_or("/", |it| it.as_str());
    let request = Request {
        method,
        target: target.to_owned(),
        body,
    };
    let response = port.service.handle(&request, &caller).await;
    let is_registration = uri.path().starts_with("/subjects/") && uri.path().ends_with("/versions");
    let is_change = method != Method::Get && (method != Method::Post || is_registration);
    let is_of_user = caller.principal != Principal::ANONYMOUS;
    let is_audited = response.status == 403 || (is_change && is_of_user && response.status == 200);
    // Each producer registers its schema at its start. Other changes are rare, and always logged.
    let is_rare = response.status == 200 && !is_registration;
    if is_audited && (is_rare || port.may_audit()) {
        tracing::info!(
            target: "audit",
            principal = caller.principal.as_str(),
            %address,
            status = response.status,
            "schema registry: {} {}",
            method.name(),
            &target[..target.floor_char_boundary(LOGGED_BYTES_MAX)]
        );
    }
    respond(response.status, response.body)
}

/// `None` if the body is too large. It is read to its end, or its sender would miss the response.
async fn read(body: Body) -> Result<Option<Bytes>, axum::Error> {
    let (mut chunks, mut kept) = (body.into_data_stream(), Some(Vec::new()));
    while let Some(chunk) = chunks.try_next().await? {
        kept.take_if(|it| it.len() + chunk.len() > BODY_BYTES_MAX);
        if let Some(kept) = &mut kept {
            kept.extend_from_slice(&chunk);
        }
    }
    Ok(kept.map(Bytes::from))
}

impl Port {
    fn refuse_login(&self, address: IpAddr, why: &str) -> Response {
        if self.may_audit() {
            tracing::info!(target: "audit", %address, why, "login to the schema registry failed");
        }
        let challenge = [(
            WWW_AUTHENTICATE,
            "Basic realm=\"schemas\", charset=\"UTF-8\"",
        )];
        (challenge, refusal(401, 40101, why)).into_response()
    }

    fn may_audit(&self) -> bool {
        let mut audited = self.audited.lock();
        if audited.0.elapsed() >= Duration::from_secs(1) {
            *audited = (Instant::now(), 0);
        }
        audited.1 += 1;
        audited.1 <= AUDIT_LINES_PER_SECOND_MAX
    }
}

fn refusal(status: u16, code: u16, message: &str) -> Response {
    let body = json!({ "error_code": code, "message": message });
    respond(status, body.to_string().into())
}

fn respond(status: u16, body: Bytes) -> Response {
    let status = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    (status, [(CONTENT_TYPE, registry::CONTENT_TYPE)], body).into_response()
}
