//! SaslHandshake and SaslAuthenticate (keys 17, 36).
//!
//! A failed login is answered late, with one text for all reasons, and ends the connection. A listener
//! without SASL answers `ILLEGAL_SASL_STATE`, so that the client learns that it uses the wrong port.

use std::sync::Arc;

use bytes::Bytes;
use env::{Clock, Entropy, Env};
use flow::wait::{pause, rare_pause};
use protocol::metadata_response::MetadataResponseTopic;
use protocol::{
    ApiKey, ApiVersionsRequest, ApiVersionsResponse, Message, MetadataRequest, MetadataResponse,
    Reader, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
    SaslHandshakeResponse, decode_request_header,
};
use rand_core::Rng;
use security::Principal;
use security::sasl::{Failure, Mechanism, Session, Step, scram};
use types::{ErrorCode, Now};

use super::Call;
use crate::context::Context;
use crate::guard::rejections::Reason;
use crate::guard::{Identity, ListenerAccounts, needs};
use crate::net::answer::{Outcome, Reply, Responder};
use crate::net::peer::Peer;

needs!(SaslHandshakeRequest, SaslAuthenticateRequest: nothing);

/// No memory is reserved for decoding such a request.
const OUT_OF_TURN_BYTES_MAX: usize = 4 * 1024;

pub(crate) async fn handshake<E: Env>(call: Call<'_, E>, request: SaslHandshakeRequest) -> Reply {
    let mut response = SaslHandshakeResponse::default();
    let (Some(sasl), Some(session)) = (
        call.peer.sasl_config(&call.context.config),
        &mut call.peer.sasl,
    ) else {
        response.error_code = ErrorCode::ILLEGAL_SASL_STATE.0;
        return call.to.now(&response);
    };
    response.mechanisms = sasl.mechanisms.iter().map(|it| it.name().into()).collect();
    if let Err(refusal) = session.handshake(&request.mechanism, call.to.version, &sasl.mechanisms) {
        response.error_code = refusal.code.0;
        fail(call.context, call.peer, refusal.failure).await;
    }
    call.to.now(&response)
}

pub(crate) async fn authenticate<E: Env>(
    call: Call<'_, E>,
    request: SaslAuthenticateRequest,
) -> Reply {
    let mechanism = call.peer.sasl.as_deref().and_then(Session::mechanism);
    call.to.now(
        &match step(call.context, call.peer, &request.auth_bytes).await {
            Ok(step) => SaslAuthenticateResponse {
                auth_bytes: step.answer.into(),
                session_lifetime_ms: step.login.map_or(0, |it| it.lifetime_ms),
                ..Default::default()
            },
            Err(ErrorCode::BROKER_NOT_AVAILABLE) => return Reply::Now(Outcome::Nothing),
            Err(error) => SaslAuthenticateResponse {
                error_code: error.0,
                error_message: Some(match mechanism {
                    Some(it) => format!(
                        "Authentication failed: the credentials are not valid for {}",
                        it.name()
                    )
                    .into(),
                    None => {
                        "SaslAuthenticate request received after successful authentication".into()
                    }
                }),
                ..Default::default()
            },
        },
    )
}

/// The answer to a request that is not admitted. In the middle of a login, Kafka answers each API with
/// `ILLEGAL_SASL_STATE`. Ottla answers the two with which clients begin, and keeps strangers away from
/// all other decoders.
pub(crate) fn out_of_turn(session: &Session, to: Responder, frame: Bytes) -> Option<Reply> {
    session
        .mechanism()
        .filter(|_| frame.len() <= OUT_OF_TURN_BYTES_MAX)?;
    let (error_code, body) = (ErrorCode::ILLEGAL_SASL_STATE.0, &mut Reader::new(frame));
    decode_request_header(body).ok()?;
    match to.key {
        ApiKey::API_VERSIONS => {
            ApiVersionsRequest::decode(body, to.version).ok()?;
            Some(to.now(&ApiVersionsResponse {
                error_code,
                ..Default::default()
            }))
        }
        ApiKey::METADATA => {
            let asked = MetadataRequest::decode(body, to.version).ok()?.topics;
            let topics = asked.into_iter().flatten().map(|it| MetadataResponseTopic {
                error_code,
                name: Some(it.name.unwrap_or_default()),
                topic_id: it.topic_id,
                ..Default::default()
            });
            Some(to.now(&MetadataResponse {
                topics: topics.collect(),
                error_code,
                ..Default::default()
            }))
        }
        _ => None,
    }
}

/// A message of the mechanism that comes without a request. There is no way to tell an error.
pub(crate) async fn raw_message<E: Env>(
    context: &Context<E>,
    peer: &mut Peer,
    message: Bytes,
) -> Reply {
    Reply::Now(match step(context, peer, &message).await {
        Ok(Step { answer, .. }) => {
            let size = (answer.len() as u32).to_be_bytes();
            Outcome::Frame(vec![Bytes::copy_from_slice(&size), answer.into()])
        }
        Err(_) => Outcome::Nothing,
    })
}

async fn step<E: Env>(
    context: &Context<E>,
    peer: &mut Peer,
    message: &[u8],
) -> Result<Step, ErrorCode> {
    let (Some(sasl), Some(session)) = (peer.sasl_config(&context.config), &mut peer.sasl) else {
        return Err(ErrorCode::ILLEGAL_SASL_STATE);
    };
    let (env, clock, address) = (&context.env, context.env.clock(), peer.addr.ip());
    rare_pause(env, "login is late", 20).await;
    // Before the password is looked at: otherwise a late answer would tell that it was wrong.
    while let wait_ms @ 1.. = context
        .guard
        .quotas
        .count_failed_logins(clock.mono(), address, 0)
    {
        pause(env, wait_ms.into()).await;
    }
    let now = Now {
        mono: clock.mono(),
        wall: clock.wall(),
    };
    let (image, listener) = (
        context.guard.image_if_ready(&context.cluster),
        &context.config.listeners[peer.listener].name,
    );
    let accounts = ListenerAccounts {
        guard: &context.guard,
        listener,
        sasl,
        metadata: image.as_deref().map(metadata::Image::security),
        token_key: context.config.security.secrets.token_key.as_ref(),
        now: now.wall,
    };
    let mut random = [0; 18];
    env.entropy()
        .stream("server nonce", peer.id ^ now.mono.0)
        .fill_bytes(&mut random);
    // Such a challenge has the salt of an unknown user, so no proof fits when the users have come.
    peer.began_without_users |= image.is_none();
    let lacks_users = peer.began_without_users
        && !peer.claims_node
        && matches!(session.mechanism(), Some(Mechanism::Scram(_)));
    let mechanism = session.mechanism().map_or("", Mechanism::name);
    let step = match session.authenticate(now, message, &scram::nonce(random), &accounts) {
        Ok(step) => step,
        Err(refusal) => {
            context
                .guard
                .quotas
                .count_failed_logins(now.mono, address, 1);
            if lacks_users {
                // Clients try again after a closed connection, but not after a wrong password.
                fail(
                    context,
                    peer,
                    "this node has not loaded the users yet".into(),
                )
                .await;
                return Err(ErrorCode::BROKER_NOT_AVAILABLE);
            }
            fail(context, peer, refusal.failure).await;
            return Err(refusal.code);
        }
    };
    if let Some(login) = &step.login {
        peer.began_without_users = false;
        let basis = login.grant.basis.clone();
        (context.guard.logins).logged_in(peer.id, basis, accounts.metadata);
        let (principal, is_delegated) = (login.grant.principal.clone(), login.grant.is_delegated);
        let is_first = peer.identity.principal == Principal::ANONYMOUS;
        peer.identity = Arc::new(Identity {
            principal,
            address,
            is_delegated,
        });
        context
            .guard
            .audit
            .logged_in(&peer.identity, listener, mechanism, is_first);
        context
            .telemetry
            .counters
            .on_listener(peer.listener, |it| it.logins += 1);
    }
    Ok(step)
}

/// Makes the connection end after the answer, if there is one.
pub(crate) async fn fail<E: Env>(
    context: &Context<E>,
    peer: &mut Peer,
    Failure { user, why }: Failure,
) {
    let _ = context.telemetry.rejections.count(Reason::Authentication);
    peer.audit_failed_login(&context.guard, &context.config, user.as_deref(), why);
    context
        .telemetry
        .counters
        .on_listener(peer.listener, |it| it.failed_logins += 1);
    peer.is_refused = true;
    pause(
        &context.env,
        peer.sasl_config(&context.config)
            .map_or(0, |it| it.failure_delay_ms),
    )
    .await;
}
