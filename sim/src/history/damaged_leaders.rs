//! Notes where a damaged leader has appended while no other replica could lead.
//!
//! The damage hides batches, so such a leader can store a retry again (`docs/guarantees.md`). With a
//! successor it must send the producer on, and nothing is excused.

use std::collections::BTreeMap;

use env::{BrokerSet, Seen};
use types::{BrokerId, TopicPartition};

use super::Inner;

pub(super) type Replicas = BTreeMap<(BrokerId, TopicPartition), Replica>;

/// What a replica knows of itself.
#[derive(Debug, Default)]
pub(super) struct Replica {
    is_damaged: bool,
    /// The ISR, if it leads.
    isr: Option<BrokerSet>,
}

impl Inner {
    pub(super) fn follow_damaged_leaders(&mut self, id: BrokerId, at: TopicPartition, seen: &Seen) {
        let replica = self.damaged_leaders.entry((id, at)).or_default();
        match *seen {
            Seen::LogOpened { .. } => replica.is_damaged = false,
            Seen::Faulty { .. } => replica.is_damaged = true,
            Seen::Assigned { leader, isr, .. } => replica.isr = (leader == id).then_some(isr),
            Seen::Appended { base_offset, .. } if replica.is_damaged => {
                let is_successor = |other| other != id && self.catalog.image.is_active(other);
                if replica.isr.is_some_and(|it| !it.iter().any(is_successor)) {
                    self.ledger.appended_by_a_damaged_leader(at, base_offset.0);
                }
            }
            _ => {}
        }
    }
}
