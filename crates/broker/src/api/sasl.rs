//! SaslHandshake and SaslAuthenticate (keys 17, 36).
//!
//! A failed login is answered late, with one text for all reasons, and ends the connection. A listener
//! without SASL answers `ILLEGAL_SASL_STATE`, so that the client learns that it uses the wrong port.

use std::sync::Arc;

use bytes::Bytes;
use env::{Clock, Entropy, Env};
use protocol::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use rand_core::Rng;
use security::Principal;
use security::sasl::{Failure, Mechanism, Session, Step, scram};
use types::{ErrorCode, Now};

use super::Call;
use crate::answer::{Outcome, Reply};
use crate::connection::Peer;
use crate::context::Context;
use crate::guard::{AUDIT, Identity, ListenerAccounts, needs};
use crate::rejections::Reason;
use crate::wait::{pause, rare_pause};

needs!(SaslHandshakeRequest, SaslAuthenticateRequest: nothing);

pub(crate) async fn handshake<E: Env>(call: Call<'_, E>, request: SaslHandshakeRequest) -> Reply {
    let mut response = SaslHandshakeResponse::default();
    let (Some(sasl), Some(session)) = (call.context.sasl_of(call.peer), &mut call.peer.sasl) else {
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
    let (Some(sasl), Some(session)) = (context.sasl_of(peer), &mut peer.sasl) else {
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
        context.image_if_ready(),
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
    let mechanism = session.mechanism().map_or("", Mechanism::name);
    let step = match session.authenticate(now, message, &scram::nonce(random), &accounts) {
        Ok(step) => step,
        Err(refusal) => {
            context
                .guard
                .quotas
                .count_failed_logins(now.mono, address, 1);
            fail(context, peer, refusal.failure).await;
            return Err(refusal.code);
        }
    };
    if let Some(login) = &step.login {
        let (principal, is_delegated) = (login.grant.principal.clone(), login.grant.is_delegated);
        peer.identity = Arc::new(Identity {
            principal,
            address,
            is_delegated,
        });
        peer.identity.audit_login(listener, mechanism);
    }
    Ok(step)
}

/// Makes the connection end after the answer, if there is one.
pub(crate) async fn fail<E: Env>(
    context: &Context<E>,
    peer: &mut Peer,
    Failure { user, why }: Failure,
) {
    if context
        .rejections
        .count_of(Reason::Authentication, &peer.addr.ip().to_string())
    {
        let listener = &context.config.listeners[peer.listener].name;
        // Only a connection that has logged in before has one.
        let principal = Some(&peer.identity.principal)
            .filter(|it| **it != Principal::ANONYMOUS)
            .map(Principal::as_str);
        tracing::info!(target: AUDIT, user, principal, address = %peer.addr.ip(), listener, why, "login failed");
    }
    peer.is_refused = true;
    pause(
        &context.env,
        context.sasl_of(peer).map_or(0, |it| it.failure_delay_ms),
    )
    .await;
}
