//! Which brokers are alive. The controller fences a broker when its session times out, or at once
//! if there is evidence that its process is gone.
//!
//! Fencing is safe at any time. A mistake costs a change of leaders and nothing else.

use std::collections::BTreeMap;

use metadata::BrokerRegistration;
use protocol::BrokerRegistrationChangeRecord;
use types::{BrokerId, Mono, sometimes};

use crate::Controller;
use crate::draft::Draft;
use crate::files::RollCall;
use crate::reports::Reports;
use crate::stalls::Stalls;
use crate::unreachable::Reachability;

/// Evidence that a process is gone: its connection was reset, and its listener refuses a new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BrokerGone {
    pub broker: BrokerId,
    pub epoch: i64,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Sessions {
    ends: BTreeMap<BrokerId, Mono>,
    /// The offset at which this controller last fenced each broker.
    fenced_at: BTreeMap<BrokerId, i64>,
    /// When this controller last unfenced each broker.
    unfenced_at: BTreeMap<BrokerId, Mono>,
    pub reports: Reports,
    pub reachability: Reachability,
    pub stalls: Stalls,
    pub roll_call: RollCall,
}

impl Sessions {
    /// A session lasts until its timer has fired. That timer waits after a pause of the controller.
    pub fn is_alive(&self, id: BrokerId) -> bool {
        self.ends.contains_key(&id)
    }

    /// Whether the broker runs, and has not been unfenced since it registered.
    pub fn is_starting(&self, broker: &BrokerRegistration) -> bool {
        let is_new = (self.fenced_at.get(&broker.id)).is_none_or(|at| *at < broker.epoch);
        broker.fenced && is_new && self.is_alive(broker.id)
    }

    pub fn unfenced_at(&self, id: BrokerId) -> Option<Mono> {
        self.unfenced_at.get(&id).copied()
    }

    pub fn end(&mut self, id: BrokerId) {
        self.ends.remove(&id);
    }

    pub fn deadline(&self) -> Option<Mono> {
        self.ends.values().copied().min()
    }

    /// Whether a broker that has applied the metadata up to `offset` knows of its registration, and
    /// that it was fenced. A late heartbeat of a dead process does not.
    pub fn is_caught_up(&self, broker: &BrokerRegistration, offset: i64) -> bool {
        offset >= broker.epoch
            && self
                .fenced_at
                .get(&broker.id)
                .is_none_or(|at| offset >= *at)
    }
}

impl Controller {
    pub(crate) fn renew_session(&self, sessions: &mut Sessions, id: BrokerId, now: Mono) {
        let timeout_ms = self.image.broker_config().broker_session_timeout_ms;
        sessions.ends.insert(id, now.after_ms(timeout_ms));
    }

    pub(crate) fn expire_sessions(&self, draft: &mut Draft, sessions: &mut Sessions, now: Mono) {
        let ended = sessions.ends.extract_if(.., |_, end| *end <= now);
        let mut expired: Vec<BrokerId> = ended.map(|(id, _)| id).collect();
        // A single node that was suspended does not fence itself.
        expired.retain(|id| !self.is_single_node(*id));
        sometimes!(Common: "the session of a broker expires" if !expired.is_empty());
        self.fence(
            draft,
            sessions,
            &expired,
            "no heartbeat came within broker.session.timeout.ms",
        );
    }

    pub(crate) fn broker_gone(
        &self,
        request: &BrokerGone,
        draft: &mut Draft,
        sessions: &mut Sessions,
        _now: Mono,
    ) {
        if self
            .check_broker_epoch(request.broker, request.epoch)
            .is_ok()
        {
            sometimes!(Common: "the controller has evidence that a broker is gone");
            sessions.end(request.broker);
            self.fence(draft, sessions, &[request.broker], "its process is gone");
        }
    }

    /// The broker can lead from now on, so its partitions without a leader may get one.
    pub(crate) fn unfence(
        &self,
        draft: &mut Draft,
        sessions: &mut Sessions,
        broker: &BrokerRegistration,
        now: Mono,
    ) {
        let record = BrokerRegistrationChangeRecord {
            fenced: -1,
            ..change_of(broker)
        };
        draft.push(record.into());
        sessions.unfenced_at.insert(broker.id, now);
        let image = draft.image().clone();
        for topic in image.topics() {
            for (index, partition) in topic.partitions.iter() {
                if !partition.has_leader() && partition.replicas.contains(&broker.id) {
                    let changed = draft.change(topic.id, *index, |change| {
                        sessions.recall(&image, (topic.id, *index), now, change);
                        Ok(())
                    });
                    changed.expect("the partition exists");
                }
            }
        }
    }

    /// Brokers that are fenced together leave an ISR together, so all of them can stay eligible.
    pub(crate) fn fence(
        &self,
        draft: &mut Draft,
        sessions: &mut Sessions,
        ids: &[BrokerId],
        reason: &str,
    ) {
        let brokers = ids.iter().filter_map(|id| self.image.broker(*id));
        let mut leaving = Vec::new();
        for broker in brokers.filter(|broker| !broker.fenced) {
            sessions.fenced_at.insert(broker.id, self.next_offset());
            let record = BrokerRegistrationChangeRecord {
                fenced: 1,
                ..change_of(broker)
            };
            draft.push(record.into());
            if !self.is_single_node(broker.id) {
                tracing::info!(
                    event = "broker_fenced",
                    broker = broker.id.0,
                    reason,
                    "a broker is fenced"
                );
                leaving.push(broker.id);
            }
        }
        sometimes!(Uncommon: "several brokers are fenced at once" if leaving.len() > 1);
        if !leaving.is_empty() {
            draft.change_all(|it| it.isr.iter().any(|id| leaving.contains(id)), |_| ());
        }
    }
}

/// A record for this registration that changes nothing yet.
pub(crate) fn change_of(broker: &BrokerRegistration) -> BrokerRegistrationChangeRecord {
    BrokerRegistrationChangeRecord {
        broker_id: broker.id.0,
        broker_epoch: broker.epoch,
        ..Default::default()
    }
}
