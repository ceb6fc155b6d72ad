//! Brokers that ask to be fenced while they serve, because their disks hang
//! (docs/internals/replication.md).
//!
//! If most brokers ask, they probably share their storage. While none is sound, fencing would only
//! shrink each ISR, and leave all partitions to the last broker. An idle broker does not know that its
//! disk hangs. So it counts as sound only if it has stored a record that is newer than the request.

use std::collections::BTreeMap;

use metadata::BrokerRegistration;
use protocol::NoOpRecord;
use types::{BrokerId, Mono};

use crate::draft::Draft;

#[derive(Clone, Debug, Default)]
pub(crate) struct Stalls {
    stalls: BTreeMap<BrokerId, Stall>,
    /// The last metadata offset that each broker has reported.
    applied: BTreeMap<BrokerId, i64>,
}

/// It counts for a session after its last request, because disks return one by one.
#[derive(Clone, Debug)]
struct Stall {
    broker_epoch: i64,
    first_at: Mono,
    last_at: Mono,
    /// The end of the metadata log at the first request.
    first_offset: i64,
}

impl Stalls {
    pub fn note_progress(&mut self, id: BrokerId, metadata_offset: i64) {
        self.applied.insert(id, metadata_offset);
    }

    /// Notes that a broker wants to be fenced. Returns whether it should be.
    pub fn ask(
        &mut self,
        draft: &mut Draft,
        next_offset: i64,
        broker: &BrokerRegistration,
        now: Mono,
    ) -> bool {
        let image = draft.image();
        let is_recent =
            |at: Mono| now < at.after_ms(image.broker_config().broker_session_timeout_ms);
        self.stalls.retain(|id, stall| {
            is_recent(stall.last_at)
                && image
                    .broker(*id)
                    .is_some_and(|it| it.epoch == stall.broker_epoch)
        });
        // It is still starting.
        if !broker.is_active() && !self.stalls.contains_key(&broker.id) {
            return true;
        }
        let is_new = !self.stalls.contains_key(&broker.id);
        let stall = self.stalls.entry(broker.id).or_insert(Stall {
            broker_epoch: broker.epoch,
            first_at: now,
            last_at: now,
            first_offset: next_offset,
        });
        stall.last_at = now;
        let (first_at, first_offset) = (stall.first_at, stall.first_offset);
        let sound = image.brokers().filter(|it| it.is_active()).map(|it| it.id);
        let sound = Vec::from_iter(sound.filter(|id| !self.stalls.contains_key(id)));
        // Fenced brokers count, because a new controller does not know whether they hang.
        let running = image.brokers().filter(|it| !it.in_controlled_shutdown);
        let unsound = running.count() - sound.len();
        // A broker that is still sound after a session has other storage.
        let has_stored = |id| self.applied.get(id) >= Some(&first_offset);
        let is_granted =
            unsound <= sound.len().max(1) || (sound.iter().any(has_stored) && !is_recent(first_at));
        if is_new && !is_granted {
            draft.push(NoOpRecord::default().into());
        }
        is_granted
    }
}
