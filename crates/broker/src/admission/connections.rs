//! The limits of connections that are in effect. A value that was set at runtime replaces the one in
//! [`crate::Limits`]. As in Kafka, a lower limit closes no connection.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use env::{Env, Mutex};
use flow::permit::Permits;
use flow::wait::pause;
use metadata::configs::runtime::MAX_CONNECTIONS;
use security::quota::Rate;

use super::Admission;

/// How often a connection that waits checks whether the limit allows it.
const CHECK_MS: i64 = 50;

impl<E: Env> Admission<E> {
    pub fn connections_max_of(&self, client: IpAddr) -> usize {
        let (image, limits) = (self.cluster.image.borrow(), &self.cluster.config.limits);
        let runtime = &image.broker_config().connection_limits;
        let overrides = runtime.per_ip_overrides.as_ref();
        let overrides = overrides.unwrap_or(&limits.connections_per_ip_overrides);
        let own = overrides.get(&client.to_canonical()).copied();
        own.or(runtime.per_ip)
            .unwrap_or(limits.connections_per_ip_max)
    }

    pub fn connection_rate_max(&self) -> Option<Rate> {
        let rate = self
            .cluster
            .image
            .borrow()
            .broker_config()
            .connection_limits
            .rate;
        let rate = rate.and_then(|it| Rate::new(it as f64));
        rate.or(self.cluster.config.limits.connection_rate_max)
    }

    /// How many more connections `max.connections` allows. `None` if there are too many.
    pub fn free_connections(&self) -> Option<usize> {
        let unusable = self.slot_count() - self.connections_max();
        (self.connection_slots.available()).checked_sub(unusable)
    }

    pub fn connections_max(&self) -> usize {
        let total = self
            .cluster
            .image
            .borrow()
            .broker_config()
            .connection_limits
            .total;
        total.unwrap_or(usize::MAX).min(self.slot_count())
    }

    pub fn try_connection_slot(&self, client: IpAddr) -> Option<Permits> {
        let slot = self.connection_slots.try_acquire(client, 1);
        slot.filter(|_| self.free_connections().is_some())
    }

    pub async fn connection_slot(&self, client: IpAddr) -> Permits {
        loop {
            let slot = self.connection_slots.acquire(client, 1).await;
            if self.free_connections().is_some() {
                return slot;
            }
            drop(slot);
            pause(&self.cluster.env, CHECK_MS).await;
        }
    }

    /// Refuses a new `max.connections` that this node has no file descriptors for.
    pub fn check_connections_max(&self, name: &str, value: Option<&str>) -> Result<(), String> {
        let value = value.filter(|_| name == MAX_CONNECTIONS);
        let (me, slots) = (self.cluster.config.node_id, self.slot_count());
        match value.and_then(|it| it.trim().parse::<usize>().ok()) {
            // Kafka's default means no limit.
            Some(wanted) if wanted > slots && wanted < i32::MAX as usize => Err(format!(
                "Broker {me} has set aside file descriptors for {slots} connections at its start. For more, \
                 raise {MAX_CONNECTIONS} in its configuration and `ulimit -Hn`, and restart it."
            )),
            _ => Ok(()),
        }
    }

    fn slot_count(&self) -> usize {
        self.connection_slots.permits()
    }
}

/// How many connections beyond `max.connections` are reserved for other nodes. Each shard of a follower
/// has one or two to each leader, and other nodes are probably as large as this one.
pub(crate) fn reserved_for_nodes(shards: usize) -> usize {
    ADDRESSES * (3 * shards).max(64)
}

/// So many addresses are needed to take all reserved connections.
pub(crate) const ADDRESSES: usize = 4;

/// Counts the connections of each client address, over all listeners.
#[derive(Clone, Default)]
pub(crate) struct PerAddress(Arc<Mutex<BTreeMap<IpAddr, usize>>>);

/// Counts one connection until it is dropped.
pub(crate) struct Counted {
    counts: PerAddress,
    ip: IpAddr,
}

impl PerAddress {
    pub fn of(&self, ip: IpAddr) -> usize {
        let counts = self.0.lock();
        counts.get(&ip).copied().unwrap_or(0)
    }

    pub fn count(&self, ip: IpAddr, max: usize) -> Option<Counted> {
        let mut counts = self.0.lock();
        if counts.get(&ip).unwrap_or(&0) >= &max {
            return None;
        }
        *counts.entry(ip).or_default() += 1;
        Some(Counted {
            counts: self.clone(),
            ip,
        })
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        let mut counts = self.counts.0.lock();
        if let Some(count) = counts.get_mut(&self.ip) {
            *count -= 1;
            if *count == 0 {
                counts.remove(&self.ip);
            }
        }
    }
}
