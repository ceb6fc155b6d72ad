//! Keeps transactional writes out of the log until their coordinator knows of this partition (KIP-890).
//!
//! Without this, a batch that arrives after its marker would open a transaction that nobody ends.
//! The first write of a transaction waits here while the host asks the coordinator. Later writes of
//! the producer wait behind it, so their order stays.
//!
//! The coordinator's "yes" can be out of date when it arrives. A marker with a new epoch fences the
//! writes by itself. After any other marker, or another leader, the writes are refused with a
//! retriable code. A second question could get the "yes" of the next transaction.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use types::{ErrorCode, LeaderEpoch, ProducerEpoch, ProducerId, sometimes};

use crate::replica::Replica;

/// The waiting writes of one replica. A write is whatever the host needs to append it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Gate<W> {
    waiting: BTreeMap<(ProducerId, ProducerEpoch), Queue<W>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Queue<W> {
    writes: Vec<W>,
    /// The leader epoch in which the coordinator was asked. `None` after a marker.
    guard: Option<LeaderEpoch>,
}

/// What the host must do with a write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Admission<T> {
    /// Append at once.
    Pass(T),
    Refuse(T, ErrorCode),
    /// Ask the coordinator, and call [`Gate::verified`] exactly once.
    Verify,
    Wait,
}

impl<W> Default for Gate<W> {
    fn default() -> Self {
        Gate {
            waiting: BTreeMap::new(),
        }
    }
}

impl<W> Gate<W> {
    /// `must_verify` is false if `transaction.partition.verification.enable` allows that.
    pub fn admit(
        &mut self,
        replica: &Replica,
        id: ProducerId,
        epoch: ProducerEpoch,
        must_verify: bool,
        write: W,
    ) -> Admission<W> {
        if let Err(error) = check(replica, id, epoch) {
            sometimes!(Common: "a transactional write is refused at once");
            return Admission::Refuse(write, error);
        }
        let is_open = open_epoch(replica, id) == Some(epoch);
        match self.waiting.entry((id, epoch)) {
            Entry::Occupied(queue) => {
                sometimes!(Common: "a second write waits for a verification");
                queue.into_mut().writes.push(write);
                Admission::Wait
            }
            Entry::Vacant(_) if is_open || !must_verify => Admission::Pass(write),
            Entry::Vacant(place) => {
                place.insert(Queue {
                    writes: vec![write],
                    guard: Some(replica.leader_epoch()),
                });
                Admission::Verify
            }
        }
    }

    /// The coordinator has answered, or cannot be reached. Returns the writes that have waited, and
    /// whether to append them.
    pub fn verified(
        &mut self,
        replica: &Replica,
        id: ProducerId,
        epoch: ProducerEpoch,
        answer: Result<(), ErrorCode>,
    ) -> (Vec<W>, Result<(), ErrorCode>) {
        let Some(Queue { writes, guard }) = self.waiting.remove(&(id, epoch)) else {
            return (Vec::new(), answer);
        };
        let is_outdated = match answer {
            Ok(()) => guard != Some(replica.leader_epoch()),
            // The producer may have added the partition after the first write, and before the others.
            Err(error) => error == ErrorCode::TRANSACTION_ABORTABLE && writes.len() > 1,
        };
        sometimes!(Uncommon: "a verification is outdated when it arrives" if is_outdated);
        sometimes!(Uncommon: "a verification is from an earlier leader epoch"
            if guard.is_some_and(|it| it != replica.leader_epoch()));
        let answer = if is_outdated {
            Err(ErrorCode::CONCURRENT_TRANSACTIONS)
        } else {
            answer
        };
        (writes, check(replica, id, epoch).and(answer))
    }

    /// Call this before a marker is appended. `is_bumped` says that the records of its transaction
    /// have a lower epoch.
    ///
    /// **Errors**: as [`Replica::check_leader`], and `INVALID_PRODUCER_EPOCH` for a marker of an
    /// earlier transaction.
    pub fn admit_marker(
        &mut self,
        replica: &Replica,
        id: ProducerId,
        epoch: ProducerEpoch,
        is_bumped: bool,
    ) -> Result<(), ErrorCode> {
        check(replica, id, epoch)?;
        if is_bumped {
            if open_epoch(replica, id) == Some(epoch) {
                sometimes!(Uncommon: "a late marker meets the next transaction");
                return Err(ErrorCode::INVALID_PRODUCER_EPOCH);
            }
        } else if let Some(queue) = self.waiting.get_mut(&(id, epoch)) {
            sometimes!(Uncommon: "a marker overtakes a verification");
            queue.guard = None;
        }
        Ok(())
    }

    /// Whether no write waits.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Removes all writes, because the replica ends.
    pub fn close(&mut self) -> impl Iterator<Item = W> + use<W> {
        std::mem::take(&mut self.waiting)
            .into_values()
            .flat_map(|queue| queue.writes)
    }
}

fn check(replica: &Replica, id: ProducerId, epoch: ProducerEpoch) -> Result<(), ErrorCode> {
    replica.check_leader(None)?;
    let known = replica.producers().producer(id);
    if id.0 < 0 {
        Err(ErrorCode::INVALID_PRODUCER_ID_MAPPING)
    } else if epoch < known.map_or(ProducerEpoch(0), |it| it.producer_epoch) {
        Err(ErrorCode::INVALID_PRODUCER_EPOCH)
    } else {
        Ok(())
    }
}

/// The epoch of the producer's open transaction.
fn open_epoch(replica: &Replica, id: ProducerId) -> Option<ProducerEpoch> {
    let entry = replica.producers().producer(id)?;
    entry
        .current_txn_first_offset
        .and(Some(entry.producer_epoch))
}

#[cfg(test)]
mod tests {
    use types::{
        BrokerId, Mono, NextOffset, Offset, PartitionEpoch, PartitionIndex, TopicPartition, Uuid,
    };

    use super::*;
    use crate::{Durability, Fence, Input, LogState, Recovered, ReplicaConfig};

    fn leader() -> Replica {
        let me = BrokerId(1);
        let config = ReplicaConfig {
            me,
            partition: TopicPartition {
                topic_id: Uuid::ZERO,
                partition: PartitionIndex(0),
            },
            durability: Durability::Synced,
            min_insync_replicas: 1,
        };
        let log = Recovered {
            fence: Fence(0),
            log_start: Offset(0),
            log_end: NextOffset(0),
            durable_end: NextOffset(0),
            high_watermark: None,
            log: LogState::default(),
        };
        let lead = Input::BecomeLeader {
            leader_epoch: LeaderEpoch(0),
            partition_epoch: PartitionEpoch(0),
            isr: vec![me],
            replicas: vec![me],
            adding: Vec::new(),
            eligible: Vec::new(),
        };
        let mut replica = Replica::new(config, log);
        replica.step(Mono(0), lead, &mut Vec::new());
        replica
    }

    #[test]
    fn an_answer_that_may_be_about_another_transaction_makes_the_producer_try_again() {
        let (replica, id, epoch) = (leader(), ProducerId(1), ProducerEpoch(0));
        let verdict = |writes, has_marker, answer| {
            let mut gate = Gate::default();
            for write in 0..writes {
                gate.admit(&replica, id, epoch, true, write);
            }
            if has_marker {
                gate.admit_marker(&replica, id, epoch, false)?;
            }
            gate.verified(&replica, id, epoch, answer).1
        };
        let (no, again) = (
            Err(ErrorCode::TRANSACTION_ABORTABLE),
            Err(ErrorCode::CONCURRENT_TRANSACTIONS),
        );
        assert_eq!(verdict(2, false, Ok(())), Ok(()));
        assert_eq!(verdict(1, true, Ok(())), again);
        assert_eq!(verdict(1, false, no), no);
        assert_eq!(verdict(2, false, no), again);
    }
}
