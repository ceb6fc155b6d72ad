//! Accepts connections, within limits.

use std::io::ErrorKind;
use std::net::IpAddr;
use std::sync::Arc;

use env::{Clock, Connection, Env, Listener, Mono, Network, Spawner, race3};
use flow::permit::machine_of;
use flow::reminder::Reminder;
use flow::wait::pause;
use futures_util::FutureExt;

use crate::admission::connections::{ADDRESSES, PerAddress, reserved_for_nodes};
use crate::context::Context;
use crate::guard::rejections::Reason;
use crate::net::connection;

/// How long a listener pauses after a failed accept. The pause doubles with each further failure.
const PAUSE_MS_MIN: i64 = 50;
const PAUSE_MS_MAX: i64 = 1_000;

/// Accepts on `listener` until the task is aborted.
///
/// One connection beyond `max.connections` is accepted and then waits to be served, as in Kafka. Further ones stay in the
/// kernel's backlog. If listeners waited for a slot before they accept, each would reserve one that another could use.
///
/// Other nodes must not wait in that backlog. So in a cluster, their listeners go on accepting, and close the connections
/// of clients that exceed a limit.
pub(crate) async fn accept_loop<E: Env>(
    context: Arc<Context<E>>,
    mut listener: <E::Network as Network>::Listener,
    index: usize,
) {
    let admission = &context.admission;
    let mut failures = Failures::default();
    let reserved = PerAddress::default();
    loop {
        let connection = match listener.accept().await {
            Ok(connection) => connection,
            // The client is gone already. The next connection can be accepted at once.
            Err(error) if error.kind() == ErrorKind::ConnectionAborted => continue,
            Err(error) => {
                // The process has no descriptors or memory left, until other connections end. The new connection
                // stays in the backlog.
                let clock = context.env.clock();
                let pause_ms = failures.add(clock.mono(), &error);
                clock.sleep_until(clock.mono().after_ms(pause_ms)).await;
                continue;
            }
        };
        failures.end();
        let peer = connection.peer_addr();
        let is_for_nodes = || {
            context
                .config
                .serves_nodes(&context.config.listeners[index])
                && !context.cluster.is_alone()
        };
        let counted = match is_within_rates(&context, peer.ip(), is_for_nodes).await {
            true => (admission
                .per_address
                .count(peer.ip(), admission.connections_max_of(peer.ip())))
            .ok_or(Reason::ConnectionsPerIp),
            false => Err(Reason::ConnectionRate),
        };
        let free = counted
            .as_ref()
            .ok()
            .and_then(|_| admission.try_connection_slot(peer.ip()));
        let must_be_node = free.is_none() && is_for_nodes();
        // To wait for a reserved connection would stop the listener, also for clients within their limits.
        let free = match must_be_node {
            true => admission.node_slots.try_acquire(peer.ip(), 1),
            false => free,
        };
        let counted = match must_be_node {
            true => reserved
                .count(
                    machine_of(peer.ip()),
                    reserved_for_nodes(context.config.shards) / ADDRESSES,
                )
                .filter(|_| free.is_some())
                .ok_or(Reason::Connections),
            false => counted,
        };
        if let Err(reason) = counted {
            if context.telemetry.rejections.count(reason) {
                let reason = reason.label();
                tracing::info!(%peer, reason, "refused: too many connections from this address");
            }
            continue;
        }
        let slot = match free {
            Some(slot) => slot,
            None => admission.connection_slot(peer.ip()).await,
        };
        let id = admission.next_connection_id();
        let serving = connection::serve(context.clone(), connection, id, index, must_be_node);
        let served = race3(
            context.stopping.clone().wait(),
            context.cluster.withdrawal.next().wait(),
            serving,
        );
        context
            .telemetry
            .counters
            .on_listener(index, |it| it.opened += 1);
        let node = context.clone();
        // An `async` block would reserve memory for `served` twice.
        let served = served.map(move |_| {
            node.telemetry
                .counters
                .on_listener(index, |it| it.closed += 1);
            drop((slot, counted));
        });
        context.env.spawner().spawn("connection", served);
    }
}

/// Counts a new connection. Above the rate of the whole node, the listener pauses, unless other nodes need it:
/// then it admits only those.
async fn is_within_rates<E: Env>(
    context: &Context<E>,
    address: IpAddr,
    is_for_nodes: impl Fn() -> bool,
) -> bool {
    let (quotas, now) = (&context.guard.quotas, context.env.clock().mono());
    if quotas.count_connection(now, &context.image(), address) > 0 {
        return false;
    }
    if let Some(rate) = context.admission.connection_rate_max() {
        if is_for_nodes() {
            let has_room = quotas.count_accepted(now, rate, 0) == 0;
            quotas.count_accepted(now, rate, has_room.into());
            return has_room;
        }
        pause(&context.env, quotas.count_accepted(now, rate, 1).into()).await;
    }
    true
}

/// Failed accepts. The log gets a line for the first one, and then one each minute. It gets none when accepting works again:
/// while descriptors are scarce, that alternates quickly.
#[derive(Default)]
struct Failures {
    /// Since the last line in the log.
    count: u64,
    in_a_row: u32,
    warning: Reminder,
}

impl Failures {
    /// Counts a failure, and returns how long to pause.
    fn add(&mut self, now: Mono, error: &std::io::Error) -> i64 {
        self.count += 1;
        if self.warning.rings(now) {
            let failures = std::mem::take(&mut self.count);
            tracing::warn!(event = "accept_failed", %error, failures, "connections cannot be accepted");
        }
        self.in_a_row += 1;
        types::backoff_ms(PAUSE_MS_MIN, self.in_a_row - 1, PAUSE_MS_MAX)
    }

    /// A connection was accepted.
    fn end(&mut self) {
        self.in_a_row = 0;
    }
}
