//! The topics and partitions of the cluster metadata.

use std::sync::Arc;

use protocol::{PartitionChangeRecord, PartitionRecord, Str};
use types::{BrokerId, LeaderEpoch, PartitionEpoch, SharedMap, TopicPartition, Uuid};

use crate::bucket::Head;
use crate::configs::topic::TopicConfig;
use crate::links::Linked;
use crate::names;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicImage {
    pub name: Str,
    /// Ids are never reused.
    pub id: Uuid,
    pub partitions: SharedMap<i32, Arc<PartitionRegistration>>,
    /// The final settings of the topic on the node that uses this image.
    pub config: Arc<TopicConfig>,
}

impl TopicImage {
    #[must_use]
    pub fn partition(&self, index: i32) -> Option<&Arc<PartitionRegistration>> {
        self.partitions.get(&index)
    }

    /// The id of a partition. The partition need not exist.
    #[must_use]
    pub fn id_of(&self, index: i32) -> TopicPartition {
        TopicPartition::new(self.id, index)
    }

    /// The size of its records in the bucket.
    #[must_use]
    pub fn remote_bytes(&self) -> u64 {
        let heads = self.partitions.values().filter_map(|it| it.head.as_ref());
        heads.map(|it| it.bytes).sum()
    }

    /// Whether this is an internal topic of Kafka.
    #[must_use]
    pub fn is_internal(&self) -> bool {
        names::is_internal(&self.name)
    }

    /// The number of replicas of the first partition, after its reassignment. 0 if there are no
    /// partitions.
    #[must_use]
    pub fn replication_factor(&self) -> usize {
        let first = self.partitions.values().next();
        first.map_or(0, |partition| partition.target_replicas().count())
    }
}

/// Whether a partition's leader can miss committed records after an unclean election.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum LeaderRecoveryState {
    /// The leader has recovered.
    #[default]
    Recovered,
    /// The leader was elected uncleanly and has not recovered yet.
    Recovering,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct PartitionRegistration {
    /// The replicas. The first is the preferred leader.
    pub replicas: Vec<BrokerId>,
    /// The log directory of each replica, or a reserved id.
    pub directories: Vec<Uuid>,
    pub isr: Vec<BrokerId>,
    /// Replicas that a reassignment removes.
    pub removing_replicas: Vec<BrokerId>,
    /// Replicas that a reassignment adds.
    pub adding_replicas: Vec<BrokerId>,
    /// Eligible leader replicas (KIP-966).
    pub elr: Vec<BrokerId>,
    /// Replicas that would be in `elr`, but may have lost records.
    pub last_known_elr: Vec<BrokerId>,
    /// Replicas outside the ISR whose logs were not compared with the leader's since one of them restarted. A disk can
    /// return from a snapshot, so either log can lack committed records.
    pub uncompared: Vec<BrokerId>,
    /// Replicas that have not been in the ISR since an unclean election, which has given up what only they have.
    pub given_up: Vec<BrokerId>,
    /// The leader, or [`BrokerId::NONE`].
    pub leader: BrokerId,
    pub leader_recovery_state: LeaderRecoveryState,
    /// Grows with every election.
    pub leader_epoch: LeaderEpoch,
    /// Grows by one with every change.
    pub partition_epoch: PartitionEpoch,
    /// What the bucket has of a tiered partition. It changes without a new partition epoch.
    pub head: Option<Arc<Head>>,
    /// Set if a link copies this partition, or has done so. It changes without a new partition epoch.
    pub linked: Option<Arc<Linked>>,
    /// Whether its topic has a value of [`crate::links::SEALED_BY`].
    pub is_sealed: bool,
}

/// The directory of the replica is unknown.
pub const DIRECTORY_MIGRATING: Uuid = Uuid::ZERO;
/// The broker has not chosen a directory yet.
pub const DIRECTORY_UNASSIGNED: Uuid = Uuid([0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1]);
/// The replica may have been in a directory that has failed.
pub const DIRECTORY_LOST: Uuid = Uuid([0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 2]);

/// The first hundred ids are reserved.
#[must_use]
pub fn is_reserved_directory(id: Uuid) -> bool {
    id.0[..15] == [0; 15] && id.0[15] < 100
}

/// In a [`PartitionChangeRecord`]: the leader does not change.
pub const NO_LEADER_CHANGE: i32 = -2;

#[must_use]
pub fn ids(ids: &[i32]) -> Vec<BrokerId> {
    ids.iter().map(|id| BrokerId(*id)).collect()
}

#[must_use]
pub fn numbers(ids: &[BrokerId]) -> Vec<i32> {
    ids.iter().map(|id| id.0).collect()
}

impl PartitionRegistration {
    /// A new partition. The first broker in `isr` is the leader.
    #[must_use]
    pub fn new(
        replicas: Vec<BrokerId>,
        directories: Vec<Uuid>,
        isr: Vec<BrokerId>,
    ) -> PartitionRegistration {
        PartitionRegistration {
            leader: isr.first().copied().unwrap_or(BrokerId::NONE),
            leader_epoch: LeaderEpoch(0),
            partition_epoch: PartitionEpoch(0),
            replicas,
            directories,
            isr,
            ..Default::default()
        }
    }

    #[must_use]
    pub fn has_leader(&self) -> bool {
        self.leader != BrokerId::NONE
    }

    /// Its link, as long as only that appends to it.
    #[must_use]
    pub fn copy(&self) -> Option<&Linked> {
        (self.linked.as_deref()).filter(|it| !it.topic.phase.is_switched())
    }

    #[must_use]
    pub fn is_reassigning(&self) -> bool {
        !self.adding_replicas.is_empty() || !self.removing_replicas.is_empty()
    }

    /// The replicas that the controller may elect without being asked for an unclean election.
    pub fn candidates(&self) -> impl Iterator<Item = BrokerId> {
        self.isr
            .iter()
            .chain(&self.elr)
            .chain(&self.last_known_elr)
            .copied()
    }

    /// Whether this replica has all committed records if its broker gets its old disk back.
    #[must_use]
    pub fn awaits_disk_of(&self, broker: BrokerId) -> bool {
        self.last_known_elr.contains(&broker) && self.directory(broker).is_some()
    }

    /// The number of replicas, without those that a reassignment is adding. It limits
    /// `min.insync.replicas`, so a partition takes records while it gets its second replica.
    #[must_use]
    pub fn replication_factor(&self) -> usize {
        let replicas = self.replicas.iter();
        replicas
            .filter(|id| !self.adding_replicas.contains(id))
            .count()
    }

    /// The replicas that remain when the reassignment is complete.
    pub fn target_replicas(&self) -> impl Iterator<Item = BrokerId> {
        let replicas = self.replicas.iter().copied();
        replicas.filter(|id| !self.removing_replicas.contains(id))
    }

    /// Whether the replica on `broker` is in none of `log_dirs`, the broker's working directories.
    #[must_use]
    pub fn lacks_directory(&self, broker: BrokerId, log_dirs: &[Uuid]) -> bool {
        let is_gone = |dir: Uuid| {
            dir == DIRECTORY_LOST || !is_reserved_directory(dir) && !log_dirs.contains(&dir)
        };
        let mut replicas = self.replicas.iter().zip(&self.directories);
        replicas.any(|(id, dir)| *id == broker && is_gone(*dir))
    }

    /// The log directory of a replica. `None` if there is no such replica, or its directory is
    /// unknown.
    #[must_use]
    pub fn directory(&self, broker: BrokerId) -> Option<Uuid> {
        let place = self
            .replicas
            .iter()
            .position(|replica| *replica == broker)?;
        self.directories
            .get(place)
            .copied()
            .filter(|id| !is_reserved_directory(*id))
    }

    #[must_use]
    pub fn to_record(&self, topic_id: Uuid, partition_id: i32) -> PartitionRecord {
        let optional = |ids: &[BrokerId]| (!ids.is_empty()).then(|| numbers(ids));
        PartitionRecord {
            partition_id,
            topic_id,
            replicas: numbers(&self.replicas),
            isr: numbers(&self.isr),
            removing_replicas: numbers(&self.removing_replicas),
            adding_replicas: numbers(&self.adding_replicas),
            leader: self.leader.0,
            leader_recovery_state: recovery_number(self.leader_recovery_state),
            leader_epoch: self.leader_epoch.0,
            partition_epoch: self.partition_epoch.0,
            directories: self.directories.clone(),
            eligible_leader_replicas: optional(&self.elr),
            last_known_elr: optional(&self.last_known_elr),
            ottla_uncompared: optional(&self.uncompared),
            ottla_given_up: optional(&self.given_up),
        }
    }

    /// # Errors
    /// The record is inconsistent.
    pub fn from_record(record: &PartitionRecord) -> Result<PartitionRegistration, String> {
        let registration = PartitionRegistration {
            replicas: ids(&record.replicas),
            directories: directories(&record.directories, record.replicas.len()),
            isr: ids(&record.isr),
            removing_replicas: ids(&record.removing_replicas),
            adding_replicas: ids(&record.adding_replicas),
            elr: ids(record
                .eligible_leader_replicas
                .as_deref()
                .unwrap_or_default()),
            last_known_elr: ids(record.last_known_elr.as_deref().unwrap_or_default()),
            uncompared: ids(record.ottla_uncompared.as_deref().unwrap_or_default()),
            given_up: ids(record.ottla_given_up.as_deref().unwrap_or_default()),
            leader: BrokerId(record.leader),
            leader_recovery_state: recovery_state(record.leader_recovery_state)?,
            leader_epoch: LeaderEpoch(record.leader_epoch),
            partition_epoch: PartitionEpoch(record.partition_epoch),
            ..PartitionRegistration::default()
        };
        registration.check()?;
        Ok(registration)
    }

    /// Applies a change. Missing fields stay as they are. The partition epoch grows by one, and so
    /// does the leader epoch if the record contains a leader.
    ///
    /// # Errors
    /// The result is inconsistent, or an epoch cannot grow further.
    pub fn merge(&self, record: &PartitionChangeRecord) -> Result<PartitionRegistration, String> {
        let mut to = self.clone();
        let set = |field: &mut Vec<BrokerId>, new: &Option<Vec<i32>>| {
            if let Some(new) = new {
                *field = ids(new);
            }
        };
        set(&mut to.replicas, &record.replicas);
        set(&mut to.isr, &record.isr);
        set(&mut to.removing_replicas, &record.removing_replicas);
        set(&mut to.adding_replicas, &record.adding_replicas);
        set(&mut to.elr, &record.eligible_leader_replicas);
        set(&mut to.last_known_elr, &record.last_known_elr);
        set(&mut to.uncompared, &record.ottla_uncompared);
        set(&mut to.given_up, &record.ottla_given_up);
        to.unmark_in_sync();
        if let Some(new) = &record.directories {
            to.directories = directories(new, to.replicas.len());
        } else if record.replicas.is_some() {
            // Replicas that stay keep their directories.
            to.directories = (to.replicas.iter())
                .map(|replica| self.directory(*replica).unwrap_or(DIRECTORY_UNASSIGNED))
                .collect();
        }
        if record.leader_recovery_state != -1 {
            to.leader_recovery_state = recovery_state(record.leader_recovery_state)?;
        }
        if record.leader != NO_LEADER_CHANGE {
            to.leader = BrokerId(record.leader);
            let next = self
                .leader_epoch
                .0
                .checked_add(1)
                .ok_or("the leader epoch cannot grow further")?;
            to.leader_epoch = LeaderEpoch(next);
        }
        let next = self
            .partition_epoch
            .0
            .checked_add(1)
            .ok_or("the partition epoch cannot grow further")?;
        to.partition_epoch = PartitionEpoch(next);
        to.check()?;
        Ok(to)
    }

    /// Only replicas outside the ISR are uncompared or given up. This follows from each change, so it also holds with a
    /// controller that knows neither list.
    pub fn unmark_in_sync(&mut self) {
        for marked in [&mut self.uncompared, &mut self.given_up] {
            marked.retain(|id| self.replicas.contains(id) && !self.isr.contains(id));
        }
    }

    /// Checks that the registration is consistent. Invariant C4 adds the rules that depend on brokers and settings.
    ///
    /// # Errors
    /// The violated rule.
    pub fn check(&self) -> Result<(), String> {
        let broken = |what: &str| Err(format!("{what}: {self:?}"));
        if self.replicas.is_empty() {
            return broken("a partition without replicas");
        }
        if has_duplicates(&self.replicas) || has_duplicates(&self.isr) {
            return broken("a replica is named twice");
        }
        if self.directories.len() != self.replicas.len() {
            return broken("the numbers of directories and replicas differ");
        }
        if !self
            .isr
            .iter()
            .chain(&self.elr)
            .all(|id| self.replicas.contains(id))
        {
            return broken("isr or elr is not among the replicas");
        }
        if self.isr.iter().any(|id| self.elr.contains(id)) {
            return broken("isr and elr overlap");
        }
        if self.has_leader() && !self.isr.contains(&self.leader) {
            return broken("the leader is not in the isr");
        }
        if self.leader_epoch.0 < 0 || self.partition_epoch.0 < 0 {
            return broken("an epoch is negative");
        }
        Ok(())
    }
}

fn has_duplicates(ids: &[BrokerId]) -> bool {
    (1..ids.len()).any(|at| ids[..at].contains(&ids[at]))
}

/// Older records have no directories.
fn directories(directories: &[Uuid], replicas: usize) -> Vec<Uuid> {
    if directories.is_empty() {
        vec![DIRECTORY_MIGRATING; replicas]
    } else {
        directories.to_vec()
    }
}

fn recovery_number(state: LeaderRecoveryState) -> i8 {
    match state {
        LeaderRecoveryState::Recovered => 0,
        LeaderRecoveryState::Recovering => 1,
    }
}

fn recovery_state(number: i8) -> Result<LeaderRecoveryState, String> {
    match number {
        0 => Ok(LeaderRecoveryState::Recovered),
        1 => Ok(LeaderRecoveryState::Recovering),
        _ => Err(format!("leader recovery state {number} does not exist")),
    }
}
