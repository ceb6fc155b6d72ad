//! The history of a test's own records, and the check that the brokers have kept them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use client::{
    ConsumerRecord, Delivered, Isolation, LeaderEpoch, OffsetSpec, ProducerRecord, TimestampType,
    TopicPartition,
};

use super::Rig;
use super::search::ASSERTION;
use super::sent::{Sent, contents, place};

/// What was acknowledged and what was processed in a run, in order. Give a clone to a service.
/// It is outside the simulation, so it survives when the service is killed.
#[derive(Clone, Debug, Default)]
pub struct RecordHistory(Arc<Mutex<Notes>>);

#[derive(Debug, Default)]
struct Notes {
    acknowledged: Vec<ConsumerRecord>,
    processed: Vec<ConsumerRecord>,
}

impl RecordHistory {
    /// Notes that a record was acknowledged with `acks=all`. Note a record of a transaction only
    /// after the commit. [`Rig::heal_and_drain`] checks that the brokers still have it.
    ///
    /// # Panics
    /// If it has no offset, as with `acks=0`.
    pub fn note_acknowledged(&self, record: ProducerRecord, delivered: &Delivered) {
        let record = as_stored(record, delivered);
        self.notes().acknowledged.push(record);
    }

    /// Notes that a service has done its work for a record, such as a write to a database.
    pub fn note_processed(&self, record: &ConsumerRecord) {
        self.notes().processed.push(record.clone());
    }

    /// The acknowledged records of a topic, with those of [`Rig::produce`].
    #[must_use]
    pub fn acknowledged(&self, topic: &str) -> Sent {
        Sent(of_topic(&self.notes().acknowledged, topic))
    }

    /// The processed records of a topic. Compare them with [`unchanged`](super::unchanged).
    #[must_use]
    pub fn processed(&self, topic: &str) -> Vec<ConsumerRecord> {
        of_topic(&self.notes().processed, topic)
    }

    fn notes(&self) -> MutexGuard<'_, Notes> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn of_topic(records: &[ConsumerRecord], topic: &str) -> Vec<ConsumerRecord> {
    let records = records.iter().filter(|it| it.at.topic == topic);
    records.cloned().collect()
}

/// An acknowledgement tells neither the leader epoch nor who has set the timestamp.
pub(super) fn as_stored(record: ProducerRecord, delivered: &Delivered) -> ConsumerRecord {
    ConsumerRecord {
        at: TopicPartition::new(record.topic, delivered.partition),
        offset: (delivered.offset).expect("with `acks=0` nothing is acknowledged; use `acks=all`"),
        timestamp: delivered.timestamp,
        timestamp_type: TimestampType::CreateTime,
        leader_epoch: LeaderEpoch::NONE,
        key: record.key,
        value: record.value,
        headers: record.headers,
    }
}

/// Checks that each acknowledged record is at its offset, unless it can have been deleted.
pub(super) fn judge(rig: &mut Rig) {
    let acknowledged = rig.history.notes().acknowledged.clone();
    let names: BTreeSet<_> = acknowledged.iter().map(|it| &it.at.topic).collect();
    for name in names {
        let topic = rig.checks.lock().catalog.image.topic(name).cloned();
        let Some(topic) = topic.filter(|it| !it.config.compacts()) else {
            continue;
        };
        let starts = rig.offsets(name, OffsetSpec::Earliest, Isolation::ReadUncommitted);
        let stored = rig.read(name, Isolation::ReadUncommitted);
        let stored: BTreeMap<_, _> = stored.iter().map(|it| ((&it.at, it.offset), it)).collect();
        for record in acknowledged.iter().filter(|it| it.at.topic == *name) {
            let found = stored.get(&(&record.at, record.offset));
            let is_kept = found.is_some_and(|it| it.key == record.key && it.value == record.value)
                || (starts.get(&record.at)).is_some_and(|start| Some(record.offset) < *start);
            let mut inner = rig.checks.lock();
            let at = topic.id_of(record.at.partition);
            let (invariant, remark) = match found {
                _ if inner.ledger.is_lost(&at, record.offset.0) => (ASSERTION, ALLOWED_LOSS),
                Some(_) => ("P9", ", and another record is there"),
                None => ("R10", ", and is gone"),
            };
            inner.judge.check(invariant, is_kept, || {
                let (place, contents) = (
                    place(record),
                    contents(record.key.as_ref(), record.value.as_ref()),
                );
                format!("{place} was acknowledged for {contents}{remark}")
            });
        }
    }
}

const ALLOWED_LOSS: &str = ", and is lost. The topic's settings allow that after these faults; \
    set ottla.durability=synced and unclean.leader.election.enable=false, or leave the faults out";
