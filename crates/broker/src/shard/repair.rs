//! Replicas with a defect: they resign, and repair themselves from the leader.
//!
//! `partition::Defect` decides when. A repair cuts the log at the damage, and with it good records
//! that may be damaged at the leader. So a *trial* comes first: the replica fetches all that it
//! would cut, and throws it away. If the leader cannot read it, nothing is cut.

use bytes::Bytes;
use env::{Env, Seen};
use metadata::PartitionRegistration;
use partition::{Cut, Defect, FetchPosition, IsrChange, LeaderAnswer, Membership, Remedy};
use records::Batches;
use storage::error::ReadError;
use types::{BrokerId, ErrorCode, LeaderEpoch, NextOffset, Offset, TopicPartition};

use super::partition::Partition;
use super::work::Work;

/// After so many disk errors at one offset, the records there count as damaged.
const READ_FAILURES_MAX: u32 = 3;

#[derive(Clone, Copy)]
pub(crate) struct Damage {
    from: Offset,
    found_in: LeaderEpoch,
    /// The epoch of the leader on trial, and how far it has sent the log.
    trial: Option<(LeaderEpoch, NextOffset)>,
}

impl<E: Env> Work<E> {
    /// Resigns if that is the remedy for `defect`. The periodic check repeats it if it gets lost.
    pub fn treat(
        &self,
        partition: TopicPartition,
        registration: &PartitionRegistration,
        defect: Defect,
    ) -> Remedy {
        let (me, image) = (self.config.me, self.config.replication.image());
        let electable = || registration.isr.iter().chain(&registration.elr);
        let is_other = |id: &BrokerId| *id != me;
        let remedy = defect.remedy(Membership {
            leader: registration.leader,
            leader_epoch: registration.leader_epoch,
            is_electable: registration.candidates().any(|id| id == me),
            has_other_copy: (registration.replicas.iter())
                .any(|id| is_other(id) && !image.lacks_directory(registration, *id)),
            has_successor: electable().any(|id| is_other(id) && image.is_active(*id)),
        });
        if remedy == Remedy::Resign {
            let change = IsrChange {
                leader_epoch: registration.leader_epoch,
                partition_epoch: registration.partition_epoch,
                staying: registration.isr.iter().copied().filter(is_other).collect(),
                joining: None,
                log_is_lost: defect == Defect::Lost,
            };
            self.config.replication.isr_changes.add(partition, change);
        }
        remedy
    }
}

impl<E: Env> Partition<E> {
    pub fn read_failed(&mut self, work: &mut Work<E>, error: &ReadError) {
        match *error {
            ReadError::Faulty { from, to, .. } => {
                self.driver.log.mark_faulty(from, to);
                let partition = self.id;
                work.env.observe(Seen::Faulty {
                    partition,
                    from,
                    to,
                });
                work.dirty.push(self.id);
            }
            ReadError::Io { from, .. } if self.damage.is_none() => {
                let before = self.unreadable.filter(|(at, _)| *at == from);
                self.unreadable = Some((from, before.map_or(1, |(_, failures)| failures + 1)));
            }
            _ => return,
        }
        self.treat_defects(work);
    }

    pub fn treat_defects(&mut self, work: &mut Work<E>) {
        if self.replica.is_offline() {
            work.treat(self.id, &self.registration, Defect::Unusable);
            return;
        }
        if let Some(epoch) = self.dropped_appends_in {
            work.treat(self.id, &self.registration, Defect::DroppedAppends(epoch));
        }
        let epoch = self.registration.leader_epoch;
        let before = self.damage.take();
        self.damage = self.first_damaged().map(|from| {
            let found_in = before.map_or(epoch, |before| before.found_in);
            let remedy = work.treat(self.id, &self.registration, Defect::Damaged(found_in));
            let running = before.filter(|it| it.from == from).and_then(|it| it.trial);
            let running = running.filter(|(of, _)| *of == epoch);
            let trial = running.unwrap_or((epoch, from.end_before()));
            Damage {
                from,
                found_in,
                trial: (remedy == Remedy::Repair).then_some(trial),
            }
        });
        if before.or(self.damage).is_some() {
            work.dirty.push(self.id);
        }
    }

    /// Whether the last record before `end` is damaged.
    pub fn is_damaged_before(&self, end: NextOffset) -> bool {
        let mut faulty = self.driver.log.faulty().iter();
        faulty.any(|range| range.from.is_before(end) && end <= range.to)
            && !types::mutant!("OTT-hidden-epoch")
    }

    fn first_damaged(&self) -> Option<Offset> {
        let start = self.replica.log_start();
        let unreadable = (self.unreadable)
            .filter(|(at, failures)| *failures >= READ_FAILURES_MAX && *at >= start);
        let faulty = self
            .driver
            .log
            .faulty()
            .first()
            .map(|it| it.from.max(start));
        faulty.into_iter().chain(unreadable.map(|(at, _)| at)).min()
    }

    pub fn trial_position(&self) -> Option<FetchPosition> {
        let (leader_epoch, log_end) = self.damage?.trial.filter(|_| self.cut.is_none())?;
        Some(FetchPosition::without_claim(leader_epoch, log_end))
    }

    pub fn trial_answered(
        &mut self,
        asked: FetchPosition,
        answer: LeaderAnswer,
        records: Bytes,
    ) -> Result<(), ErrorCode> {
        let is_current = self.trial_position() == Some(asked);
        let Some(damage) = self.damage.as_mut().filter(|_| is_current) else {
            return Ok(());
        };
        let last = Batches::new(records).last().transpose();
        let last = last.map_err(|_| ErrorCode::CORRUPT_MESSAGE)?;
        let reached = (last.as_ref()).map_or(asked.log_end, |last| last.header().next_offset());
        damage.trial = Some((asked.leader_epoch, reached));
        let leader_has_more = match answer {
            LeaderAnswer::Agreed(leader) => last.is_some() || reached < leader.high_watermark,
            LeaderAnswer::Diverging(_) | LeaderAnswer::OutOfRange { .. } => false,
        };
        if !leader_has_more || reached >= self.replica.log_end() {
            tracing::warn!(
                topic = &*self.topic,
                partition = self.id.partition.0,
                from = damage.from.0,
                "repairing a damaged log: the records from this offset on are copied from the leader again"
            );
            let to = damage.from.end_before();
            self.cut = Some(Cut::Truncate { to });
        }
        Ok(())
    }
}
