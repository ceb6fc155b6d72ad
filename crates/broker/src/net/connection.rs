//! One client connection: reads requests, and writes answers in the order of their requests.
//!
//! Requests are handled one after another: a handler has handed its work to the shards before the next request is decoded.
//! So the produce requests of one connection reach a partition in the order they were sent. While a handler waits for a
//! sync or for new records, later requests are handled already.
//!
//! The module before: `listener`. The module after: `dispatch`.

mod login;
mod quota;
mod read;
mod write;

use std::future::poll_fn;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Poll;

use bytes::Bytes;
use env::{Clock, Connection, Either, Env, Network, race};
use flow::memory::{Account, Held};
use security::Principal;
use security::sasl::Session;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use types::Mono;

use super::peer::Peer;
use crate::admission::patience::Patience;
use crate::context::Context;
use crate::guard::rejections::{Closing, Reason};
use crate::guard::{Identity, Throttle};
use crate::monitor::Recording;
use crate::net::answer::Reply;
use crate::net::farewell::Farewell;
use crate::net::fetch_session::Sessions;

pub(crate) use self::quota::QuotaVerdict;

/// How long answers may still be written after the client has stopped sending. The client may be gone, which a node
/// notices only when it writes.
const LAST_ANSWERS_MS: i64 = 60_000;

/// So many more answers can wait if they wait for an upload. Some clients send one request for each partition, and
/// one upload must be able to take them all. The buffer for uploads limits their memory.
const UPLOAD_ANSWERS_MAX: usize = 8_192;

/// An answer that waits until all answers before it are written.
struct Pending {
    reply: Reply,
    /// Memory of the request, and then of its answer.
    held: Held,
    span: Option<Recording>,
    /// Parts of the connection's own budgets, for requests and for answers.
    _budgets: (Option<OwnedSemaphorePermit>, Option<OwnedSemaphorePermit>),
}

/// Serves a connection until it ends.
pub(crate) async fn serve<E: Env>(
    context: Arc<Context<E>>,
    connection: <E::Network as Network>::Connection,
    id: u64,
    listener: usize,
    must_be_node: bool,
) {
    let (addr, local) = (connection.peer_addr(), connection.local_addr());
    let name = &context.config.listeners[listener].name;
    let security = context.config.security.listener(name);
    let patience = Patience {
        admission: &context.admission,
        client: addr.ip(),
        must_be_node,
    };
    let tls = security.tls.clone();
    let accepted = Box::pin((context.admission.handshakes).accept(&patience, connection, tls));
    let (reader, writer, principal) = match accepted.await {
        Ok(accepted) => accepted,
        // Health checks connect and leave.
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => return,
        Err(error) => {
            context
                .telemetry
                .counters
                .on_listener(listener, |it| it.failed_logins += 1);
            let detail = format!("the TLS handshake failed: {error}");
            let _ = context.telemetry.rejections.count(Reason::Tls);
            let audit = &context.guard.audit;
            return audit.login_failed(addr.ip(), &Principal::ANONYMOUS, None, name, &detail);
        }
    };
    let identity = Arc::new(Identity {
        principal,
        address: addr.ip(),
        is_delegated: false,
    });
    if identity.principal != Principal::ANONYMOUS && security.sasl.is_none() {
        context
            .guard
            .audit
            .logged_in(&identity, name, "certificate", true);
        context
            .telemetry
            .counters
            .on_listener(listener, |it| it.logins += 1);
    }
    let peer = Peer {
        id,
        addr,
        local,
        identity,
        sasl: (security.sasl.as_ref()).map(|it| Box::new(Session::new(it.session_ms_max))),
        is_refused: false,
        has_produced: false,
        client: std::sync::OnceLock::new(),
        awaits_upload: false,
        next_notice: Mono(0),
        began_without_users: false,
        throttle: Throttle::default(),
        claims_node: false,
        farewell: Farewell::default(),
        listener,
        sessions: Sessions::new(context.admission.fetch_session_slots.clone()),
        fetch_turns: Arc::default(),
        share_sessions: None,
        is_node: false,
        software: None,
        span: None,
    };
    let account = Account::new(&context.admission.memory, addr.ip());
    // Boxed, because the queue reserves room for dozens of answers, and most connections never have more than one.
    let (replies, queue) =
        mpsc::channel::<Box<Pending>>(context.config.limits.in_flight_max + UPLOAD_ANSWERS_MAX);
    let writing = write::write_loop(&patience, writer, queue, account.clone());
    let mut writing = pin!(writing);
    let mut revocation = (security.sasl.is_some()).then(|| context.guard.logins.watch(id));
    // This is polled before each step of the connection. So a revoked session gets no further byte, and no request is read.
    let mut writing = poll_fn(|cx| {
        if (revocation.as_mut()).is_some_and(|it| Pin::new(&mut it.ended).poll(cx).is_ready()) {
            let why = "the password or the token of its login was changed or deleted";
            return Poll::Ready(End::Closed(Closing::new(Reason::Revoked, why)));
        }
        writing.as_mut().poll(cx)
    });
    let reading = read::read_loop(
        context.clone(),
        reader,
        peer,
        account.clone(),
        replies,
        &patience,
    );
    let end = match race(&mut writing, reading).await {
        Either::First(end) => end,
        // Earlier requests are still answered: they were carried out, and a client without an answer would repeat them.
        Either::Second(end) if end.lets_answers_go() => {
            account.close();
            let clock = context.env.clock();
            let deadline = clock.sleep_until(clock.mono().after_ms(LAST_ANSWERS_MS));
            match race(writing, deadline).await {
                Either::First(End::Eof) | Either::Second(()) => end,
                Either::First(sooner) => sooner,
            }
        }
        Either::Second(end) => end,
    };
    end.log(&context, id, addr);
}

/// Why a connection ended.
enum End {
    /// The client closed it.
    Eof,
    Io(std::io::Error),
    /// The node closed it.
    Closed(Closing),
    /// The node closed it after a failed login, which is in the audit log.
    Refused,
}

impl End {
    fn log<E: Env>(self, context: &Context<E>, id: u64, addr: SocketAddr) {
        match self {
            End::Eof => {
                tracing::debug!(connection = id, %addr, "closed by the client")
            }
            End::Io(error) => {
                tracing::debug!(connection = id, %addr, %error, "connection lost")
            }
            End::Closed(Closing { reason, detail }) => {
                if context.telemetry.rejections.count(reason) {
                    let reason = reason.label();
                    tracing::info!(connection = id, %addr, reason, detail, "connection closed");
                }
            }
            End::Refused => {}
        }
    }

    /// Whether answers to earlier requests are still written. Not if others wait for their memory.
    fn lets_answers_go(&self) -> bool {
        match self {
            End::Eof | End::Refused => true,
            End::Io(_) => false,
            End::Closed(closing) => {
                !matches!(closing.reason, Reason::RequestMemory | Reason::Internal)
            }
        }
    }
}

/// Bytes of an answer.
fn len(chunks: &[Bytes]) -> usize {
    chunks.iter().map(Bytes::len).sum()
}
