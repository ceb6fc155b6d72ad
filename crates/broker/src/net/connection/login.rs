//! The beginning of a connection, until it is known who has opened it.
//!
//! A stranger gets little: a few small requests, within [`LOGIN_MS`]. It gets what is reserved for
//! nodes only after it has shown that it may act as one.

use std::sync::Arc;

use env::Env;
use flow::memory::{Account, Held};
use flow::wait::within;
use security::sasl::Mechanism;
use tokio::sync::mpsc;

use super::read::Frames;
use super::{End, Pending, QuotaVerdict};
use crate::api::sasl;
use crate::context::Context;
use crate::guard::rejections::{Closing, Reason};
use crate::guard::{Access, Meter};
use crate::net::answer::{Outcome, Reply};
use crate::net::dispatch::dispatch;
use crate::net::fetch_session::Sessions;
use crate::net::peer::Peer;

const LOGIN_MS: i64 = 15_000;
const TOO_LONG: &str = "the login took too long";
/// How long a connection beyond the limits has to claim that it comes from a node.
const CLAIM_MS: i64 = 250;
/// A login needs at most five.
const REQUESTS_MAX: usize = 8;
/// Only tokens of OAUTHBEARER may be larger. Frames of this size never wait for memory.
const FRAME_BYTES_MAX: usize = 8 * 1024;

pub(super) async fn admit<E: Env>(
    context: &Arc<Context<E>>,
    frames: &mut Frames<'_, E>,
    peer: &mut Peer,
    account: &Arc<Account>,
    replies: &mpsc::Sender<Box<Pending>>,
) -> Result<(), End> {
    if peer.is_logged_in() {
        peer.claims_node = claims_node(context, frames, peer).await?;
    } else {
        let patience = frames.patience;
        let login = async {
            peer.claims_node = claims_node(context, frames, peer).await?;
            log_in(context, frames, peer, account, replies).await
        };
        match Box::pin(patience.within(LOGIN_MS, Some(&context.guard.login_memory), login)).await {
            Some(result) => result?,
            None => return Err(refuse(context, peer, TOO_LONG).await),
        }
    }
    if peer.claims_node {
        if !Access::is_of_node(&context.guard, &context.cluster, &peer.identity) {
            let why = "it may not act as a node; if it is one, add it to super.users";
            let _ = context.telemetry.rejections.count(Reason::Unauthorized);
            peer.audit_failed_login(&context.guard, &context.config, None, why);
            return Err(End::Refused);
        }
        peer.is_node = true;
        context.guard.logins.admit_node(peer.id);
        peer.sessions = Sessions::new(context.admission.node_session_slots.clone());
        account.use_pool(&context.admission.node_memory);
    }
    Ok(())
}

async fn claims_node<E: Env>(
    context: &Context<E>,
    frames: &mut Frames<'_, E>,
    peer: &Peer,
) -> Result<bool, End> {
    if !context
        .config
        .serves_nodes(&context.config.listeners[peer.listener])
    {
        return Ok(false);
    }
    let must_be_node = frames.patience.must_be_node;
    let claim = frames.is_from_node();
    if !must_be_node {
        return claim.await;
    }
    if Box::pin(within(&context.env, CLAIM_MS, claim))
        .await
        .transpose()?
        == Some(true)
    {
        return Ok(true);
    }
    let why =
        "too many connections (max.connections, max.connections.per.ip, or a rate of connections)";
    Err(End::Closed(Closing::new(Reason::Connections, why)))
}

async fn log_in<E: Env>(
    context: &Arc<Context<E>>,
    frames: &mut Frames<'_, E>,
    peer: &mut Peer,
    account: &Arc<Account>,
    replies: &mpsc::Sender<Box<Pending>>,
) -> Result<(), End> {
    let configured = peer
        .sasl_config(&context.config)
        .map_or(0, |it| it.message_bytes_max);
    let as_stranger = Account::new(&context.guard.login_memory, peer.addr.ip());
    for _ in 0..REQUESTS_MAX {
        let Some(session) = peer.sasl.as_deref().filter(|it| !it.is_open()) else {
            return Ok(());
        };
        let is_raw = session.expects_raw_message();
        let bytes_max = match session.mechanism() {
            Some(Mechanism::OAuthBearer) => configured,
            _ => configured.min(FRAME_BYTES_MAX),
        };
        let size = if is_raw {
            frames.raw_size().await?
        } else {
            frames.size().await?
        };
        if size > bytes_max {
            return Err(refuse(context, peer, "a message is too large for a login").await);
        }
        let (frame, mut held) = frames.body(size, &as_stranger).await?;
        let admission = QuotaVerdict::Served(Meter::NONE);
        let step = async {
            match is_raw {
                true => sasl::raw_message(context, peer, frame).await,
                false => Box::pin(dispatch(context, peer, frame, &mut held, admission)).await,
            }
        };
        // After wrong passwords, the logins of an address wait in line. Their clients may have left.
        let Some(reply) = within(&context.env, LOGIN_MS, step).await else {
            return Err(refuse(context, peer, TOO_LONG).await);
        };
        if let Reply::Now(Outcome::Close(closing)) = reply {
            return Err(End::Closed(closing));
        }
        // A stranger that does not read its answer must not keep the memory.
        held = Held::new(account);
        // If the answers cannot be written, the connection ends anyway.
        let _ = replies
            .send(Box::new(Pending {
                reply,
                held,
                span: None,
                _budgets: (None, None),
            }))
            .await;
        if peer.is_refused {
            return Err(End::Refused);
        }
    }
    Err(refuse(context, peer, "too many requests came before the login").await)
}

async fn refuse<E: Env>(context: &Context<E>, peer: &mut Peer, why: &'static str) -> End {
    sasl::fail(context, peer, why.into()).await;
    End::Refused
}
