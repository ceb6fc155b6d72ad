//! What the partitions of a shard know of their node.

use env::{Clock, Env};
use metadata::Image;
use storage::Logs;
use types::{Mono, Now};

use crate::ShardConfig;

/// The timeout of a request is meant for other replicas. The sync of the own disk gets at least this
/// time. Otherwise a timeout of 0 would fail here, but not in Kafka, which does not sync.
const SYNC_PATIENCE_MS: i64 = 1_000;

pub(crate) struct Node<E: Env> {
    pub env: E,
    pub logs: Logs<E::Disk>,
    pub config: ShardConfig,
}

impl<E: Env> Node<E> {
    /// The time of both clocks.
    pub fn now(&self) -> Now {
        let clock = self.env.clock();
        Now {
            mono: clock.mono(),
            wall: clock.wall(),
        }
    }

    /// By how much jumps of the wall clock lengthen a time limit. Read the wall clock first.
    pub fn clock_lead_ms(&self, limit_ms: i64) -> i64 {
        (self.logs.clock_jumps()).lead_ms(self.env.clock(), limit_ms)
    }

    /// When a request with this timeout has waited too long.
    pub fn deadline(&self, timeout_ms: i64) -> Mono {
        let now = self.env.clock().mono();
        now.after_ms(timeout_ms.max(SYNC_PATIENCE_MS))
    }
}

/// The epoch of this node's registration, or -1.
pub(crate) fn broker_epoch(image: &Image) -> i64 {
    image.broker(image.node_id()).map_or(-1, |me| me.epoch)
}
