//! The TLS handshakes of clients take turns.
//!
//! Those that have begun do not wait behind new ones, and a new one begins only while it has time to end.
//! Otherwise a crowd of clients could each get a signature, and then all time out.

use std::io::{self, Cursor, ErrorKind};
use std::sync::Arc;

use channel::{Half, Reader, TlsAcceptor, Writer};
use env::{Clock, Connection, Either, Env, Network, race};
use flow::permit::FairSemaphore;
use security::Principal;
use tokio::io::AsyncReadExt;

use super::patience::Patience;

const HANDSHAKE_MS: i64 = 10_000;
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
    pub(crate) async fn accept<E: Env>(
        &self,
        patience: &Patience<'_, E>,
        connection: <E::Network as Network>::Connection,
        tls: Option<Arc<dyn TlsAcceptor>>,
    ) -> io::Result<(Reader<E>, Writer<E>, Principal)> {
        let (mut reader, writer) = connection.split();
        let Some(tls) = tls else {
            return Ok((
                Half::Plain(reader),
                Half::Plain(writer),
                Principal::ANONYMOUS,
            ));
        };
        let (env, limit_ms) = (
            &patience.admission.cluster.env,
            patience.limit_ms(HANDSHAKE_MS),
        );
        let (accepted_at, mut is_first) = (env.clock().mono(), true);
        let turn = move || {
            // Patience is for slow clients. One that waits here for long has probably left.
            let since = match patience.lasts(accepted_at, None) {
                true => env.clock().mono(),
                false => accepted_at,
            };
            let (steps, wait_ms) = match std::mem::take(&mut is_first) {
                true => (&self.first_steps, limit_ms * 3 / 4),
                false => (&self.later_steps, limit_ms),
            };
            async move {
                let late = env.clock().sleep_until(since.after_ms(wait_ms));
                match race(steps.acquire(patience.client, 1), late).await {
                    Either::First(turn) => Ok(turn),
                    Either::Second(()) => Err(io::Error::new(ErrorKind::TimedOut, CROWDED)),
                }
            }
        };
        let handshake = async {
            // The first step must be the one that answers the client's first message.
            let reader = Cursor::new([reader.read_u8().await?]).chain(reader);
            channel::shake_hands(env.spawner(), tls, reader, writer, turn).await
        };
        let accepted = patience.within(HANDSHAKE_MS, None, handshake).await;
        let (stream, principal) = accepted.ok_or(ErrorKind::TimedOut)??;
        let (reader, writer) = tokio::io::split(stream);
        Ok((Half::Tls(reader), Half::Tls(writer), principal))
    }
}
