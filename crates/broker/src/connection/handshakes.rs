//! The TLS handshakes of clients take turns.
//!
//! Those that have begun do not wait behind new ones, and a new one begins only while it has time to end.
//! Otherwise a crowd of clients could each get a signature, and then all time out.

use std::io::{self, Cursor, ErrorKind};
use std::sync::Arc;

use channel::{Half, Reader, TlsAcceptor, Writer};
use env::{Clock, Connection, Either, Env, Network, race};
use security::Principal;
use tokio::io::AsyncReadExt;
use types::mutant;

use crate::fair_semaphore::FairSemaphore;
use crate::wait::within;

const CROWDED: &str = "too many clients connect at the same time";

pub(crate) struct Handshakes {
    first_steps: Arc<FairSemaphore>,
    later_steps: Arc<FairSemaphore>,
}

impl Handshakes {
    pub fn new(shards: usize) -> Handshakes {
        let turns = || FairSemaphore::new(shards as u32, shards as u32);
        Handshakes {
            first_steps: turns(),
            later_steps: turns(),
        }
    }

    /// Prepares a connection that a listener has accepted.
    pub(super) async fn accept<E: Env>(
        &self,
        env: &E,
        connection: <E::Network as Network>::Connection,
        tls: Option<Arc<dyn TlsAcceptor>>,
        limit_ms: i64,
    ) -> io::Result<(Reader<E>, Writer<E>, Principal)> {
        let client = connection.peer_addr().ip();
        let (mut reader, writer) = connection.split();
        let Some(tls) = tls else {
            return Ok((
                Half::Plain(reader),
                Half::Plain(writer),
                Principal::ANONYMOUS,
            ));
        };
        let mut begin_by = Some(env.clock().mono().after_ms(limit_ms * 3 / 4));
        let turn = move || {
            let begin_by = begin_by.take().filter(|_| !mutant!("TLS-crowd"));
            async move {
                let Some(begin_by) = begin_by else {
                    return Ok(self.later_steps.acquire(client, 1).await);
                };
                let late = env.clock().sleep_until(begin_by);
                match race(self.first_steps.acquire(client, 1), late).await {
                    Either::First(turn) => Ok(turn),
                    Either::Second(()) => Err(io::Error::new(ErrorKind::TimedOut, CROWDED)),
                }
            }
        };
        let handshake = async {
            // The first step must be the one that answers the client's first message.
            let reader = Cursor::new([reader.read_u8().await?]).chain(reader);
            match mutant!("TLS-inline") {
                true => tls.accept(Box::new(tokio::io::join(reader, writer))).await,
                false => channel::shake_hands(env.spawner(), tls, reader, writer, turn).await,
            }
        };
        let accepted = within(env, limit_ms, handshake).await;
        let (stream, principal) = accepted.ok_or(ErrorKind::TimedOut)??;
        let (reader, writer) = tokio::io::split(stream);
        Ok((Half::Tls(reader), Half::Tls(writer), principal))
    }
}
