//! Chooses the brokers for the replicas of a partition.
//!
//! The active brokers form a ring in which racks alternate. Leaders go round the ring, from one topic
//! to the next. Followers come from the racks that the partition uses least. Their distance from the
//! leader changes with each round, so that the load of a failed broker spreads over all others.
//! Drained and fenced brokers are used only if brokers or racks would be missing without them.

use std::collections::BTreeMap;

use metadata::topic::DIRECTORY_UNASSIGNED;
use metadata::{BrokerRegistration, Image, PartitionRegistration};
use types::{BrokerId, ErrorCode};

use crate::Controller;
use crate::brokers::{Brokers, Status};
use crate::error::Refused;

/// Places the new partitions of one request.
pub(crate) struct Placer<'a> {
    brokers: Brokers,
    /// The brokers with the best status.
    ring: Vec<&'a BrokerRegistration>,
    /// The other brokers.
    spare: Vec<&'a BrokerRegistration>,
    /// The number of partitions that were placed before.
    turn: usize,
}

impl<'a> Placer<'a> {
    pub fn new(image: &'a Image) -> Placer<'a> {
        let brokers = Brokers::of(image);
        let mut in_rack = BTreeMap::new();
        let mut sorted = BTreeMap::new();
        for broker in image.brokers() {
            let status = brokers.status(broker.id);
            let rank: &mut usize = in_rack.entry((status, &broker.rack)).or_default();
            *rank += 1;
            sorted.insert((status, *rank, &broker.rack), &**broker);
        }
        let best = sorted.keys().next().map(|(status, ..)| *status);
        let best = best.filter(|status| *status != Status::Fenced);
        let (ring, spare) = sorted
            .into_values()
            .partition(|it| Some(brokers.status(it.id)) == best);
        Placer {
            brokers,
            ring,
            spare,
            turn: image.partition_count(),
        }
    }

    /// Chooses replicas for `count` partitions.
    pub fn place(
        &mut self,
        count: i32,
        replication_factor: i16,
    ) -> Result<Vec<PartitionRegistration>, Refused> {
        let failed = |why: &str| {
            Err(Refused::new(
                ErrorCode::INVALID_REPLICATION_FACTOR,
                format!("Unable to replicate the partition {replication_factor} time(s): {why}"),
            ))
        };
        let registered = self.ring.len() + self.spare.len();
        let Ok(wanted @ 1..) = usize::try_from(replication_factor) else {
            return failed("The replication factor must be positive.");
        };
        if wanted > registered {
            return failed(&format!(
                "The target replication factor of {replication_factor} cannot be reached because \
                 only {registered} broker(s) are registered or some brokers have all their log \
                 directories cordoned."
            ));
        }
        if self.ring.is_empty() {
            return failed("All brokers are currently fenced or in controlled shutdown.");
        }
        Ok((0..count).map(|_| self.place_one(wanted)).collect())
    }

    fn place_one(&mut self, wanted: usize) -> PartitionRegistration {
        let chosen = choose_replicas(&self.ring, &self.spare, |it| &it.rack, self.turn, wanted);
        self.turn += 1;
        self.registration(chosen.iter().map(|it| it.id).collect())
    }

    /// A new partition with these replicas. Those that are not fenced are its ISR.
    pub fn registration(&self, replicas: Vec<BrokerId>) -> PartitionRegistration {
        let mut isr = replicas.clone();
        isr.retain(|id| !self.brokers.is_fenced(*id));
        isr.sort_by_key(|id| self.brokers.status(*id));
        let directories = replicas
            .iter()
            .map(|id| self.brokers.directory_for_new(*id))
            .collect();
        PartitionRegistration::new(replicas, directories, isr)
    }
}

/// The brokers for the partition with this `turn`, the leader first. Racks should alternate in `ring`.
///
/// # Panics
/// The ring is empty, or there are fewer brokers than `wanted`.
pub fn choose_replicas<B: Copy, R: PartialEq>(
    ring: &[B],
    spare: &[B],
    rack: impl Fn(B) -> R,
    turn: usize,
    wanted: usize,
) -> Vec<B> {
    let (size, mut candidates) = (ring.len(), ring.to_vec());
    candidates.rotate_left(turn % size);
    candidates[1..].rotate_left(turn / size % (size - 1).max(1));
    candidates.extend(spare);
    let mut chosen = Vec::with_capacity(wanted);
    while chosen.len() < wanted {
        let in_same_rack = |at: &usize| {
            chosen
                .iter()
                .filter(|it| rack(**it) == rack(candidates[*at]))
                .count()
        };
        let next = (0..candidates.len()).min_by_key(in_same_rack);
        chosen.push(candidates.remove(next.expect("there are enough brokers")));
    }
    chosen
}

/// If a new partition starts below its min ISR, it commits nothing, so its fenced replicas are eligible.
pub(crate) fn add_elr(partition: &mut PartitionRegistration, min_insync_replicas: i32) {
    if partition.isr.len() as i32 >= min_insync_replicas {
        return;
    }
    for (id, directory) in partition.replicas.iter().zip(&mut partition.directories) {
        if !partition.isr.contains(id) {
            partition.elr.push(*id);
            // This tells the broker that it has not lost the log.
            *directory = DIRECTORY_UNASSIGNED;
        }
    }
}

impl Controller {
    /// Checks the replicas that a request contains.
    pub(crate) fn check_assignment(
        &self,
        broker_ids: &[i32],
        replication_factor: Option<usize>,
    ) -> Result<(), Refused> {
        let refused = |why: String| Err(Refused::new(ErrorCode::INVALID_REPLICA_ASSIGNMENT, why));
        if broker_ids.is_empty() {
            return refused(
                "The manual partition assignment includes an empty replica list.".into(),
            );
        }
        let mut sorted = broker_ids.to_vec();
        sorted.sort_unstable();
        let mut previous = None;
        for id in sorted {
            if self.image.broker(BrokerId(id)).is_none() {
                return refused(format!(
                    "The manual partition assignment includes broker {id}, but no such broker is \
                     registered."
                ));
            }
            if previous == Some(id) {
                return refused(format!(
                    "The manual partition assignment includes the broker {id} more than once."
                ));
            }
            previous = Some(id);
        }
        match replication_factor {
            Some(wanted) if wanted != broker_ids.len() => refused(format!(
                "The manual partition assignment includes a partition with {} replica(s), but this \
                 is not consistent with previous partitions, which have {wanted} replica(s).",
                broker_ids.len()
            )),
            _ => Ok(()),
        }
    }
}
