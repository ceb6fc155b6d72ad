//! Brokers that ask to be fenced while they serve, because their disks hang
//! (docs/internals/replication.md).
//!
//! If most brokers ask, they probably share their storage. While none is sound, fencing would only
//! shrink each ISR, and leave all partitions to the last broker.

use std::collections::BTreeMap;

use metadata::{BrokerRegistration, Image};
use types::{BrokerId, Mono, mutant};

#[derive(Clone, Debug, Default)]
pub(crate) struct Stalls(BTreeMap<BrokerId, Stall>);

/// It counts for a session after its last request, because disks return one by one.
#[derive(Clone, Debug)]
struct Stall {
    broker_epoch: i64,
    first_at: Mono,
    last_at: Mono,
}

impl Stalls {
    /// Notes that a broker wants to be fenced. Returns whether it should be.
    pub fn ask(&mut self, image: &Image, broker: &BrokerRegistration, now: Mono) -> bool {
        let is_recent =
            |at: Mono| now < at.after_ms(image.broker_config().broker_session_timeout_ms);
        self.0.retain(|id, stall| {
            is_recent(stall.last_at)
                && image
                    .broker(*id)
                    .is_some_and(|it| it.epoch == stall.broker_epoch)
        });
        let first_at = match self.0.get(&broker.id) {
            Some(stall) => stall.first_at,
            None if broker.is_active() => now,
            // It is still starting.
            None => return true,
        };
        self.0.insert(
            broker.id,
            Stall {
                broker_epoch: broker.epoch,
                first_at,
                last_at: now,
            },
        );
        let sound = image
            .brokers()
            .filter(|it| it.is_active() && !self.0.contains_key(&it.id))
            .count();
        // Fenced brokers count, because a new controller does not know whether they hang.
        let unsound = image
            .brokers()
            .filter(|it| !it.in_controlled_shutdown)
            .count()
            - sound;
        // A broker that is still sound after a session has other storage.
        unsound <= sound.max(1)
            || (sound > 0 && !is_recent(first_at))
            || mutant!("OWN-hung-disk/all")
    }
}
