//! When a client may miss a time limit (docs/internals/resource-limits.md).
//!
//! Many clients touch their connections only when their application polls, and some have slow links.
//! So the short limits for handshakes, logins, requests and answers count only while others may need
//! the connection's slot or its memory.

use std::net::IpAddr;

use env::{Clock, Either, Env, race};
use flow::memory::Memory;
use flow::wait::pause;
use types::Mono;

use super::Admission;

/// It also counts if `connections.max.idle.ms` is higher.
const MS_MAX: i64 = 600_000;
const CHECK_MS: i64 = 1_000;
/// A connection beyond the limits has only so long for the handshake, and for its login.
const NODE_LOGIN_MS: i64 = 1_000;

/// The patience with one connection.
pub(crate) struct Patience<'a, E: Env> {
    pub admission: &'a Admission<E>,
    pub client: IpAddr,
    /// It has a slot that is reserved for nodes.
    pub must_be_node: bool,
}

impl<E: Env> Patience<'_, E> {
    /// Whether a slow step that `began` then may go on. `pool` is the one that the connection uses.
    pub fn lasts(&self, began: Mono, pool: Option<&Memory>) -> bool {
        let (admission, limits) = (self.admission, &self.admission.cluster.config.limits);
        let has_room = !self.must_be_node
            && admission.free_connections() > Some(admission.connections_max() / 2)
            && admission.per_address.of(self.client)
                <= admission.connections_max_of(self.client) / 2
            && pool.is_none_or(Memory::is_mostly_free);
        has_room
            && admission.cluster.env.clock().mono()
                < began.after_ms(limits.connection_idle_ms_max.min(MS_MAX))
    }

    /// The short limit for a handshake or a login.
    pub fn limit_ms(&self, client_ms: i64) -> i64 {
        if self.must_be_node {
            NODE_LOGIN_MS
        } else {
            client_ms
        }
    }

    /// The result of `step`, or `None` if both its limit and the patience have ended.
    pub async fn within<T>(
        &self,
        client_ms: i64,
        pool: Option<&Memory>,
        step: impl Future<Output = T>,
    ) -> Option<T> {
        let env = &self.admission.cluster.env;
        let began = env.clock().mono();
        let too_long = async {
            pause(env, self.limit_ms(client_ms)).await;
            while self.lasts(began, pool) {
                pause(env, CHECK_MS).await;
            }
        };
        match race(step, too_long).await {
            Either::First(result) => Some(result),
            Either::Second(()) => None,
        }
    }
}
