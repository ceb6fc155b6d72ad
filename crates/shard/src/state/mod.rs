//! What every concern of a partition needs: its replica, its log, and what the controller says about it.
//!
//! | Module | Contents |
//! |---|---|
//! | `node` | the clocks, disks and settings of the node |
//! | `cut_off` | whether a leader may have a successor |
//! | `defects` | full, hung and damaged logs, and their reports to the controller |

mod node;

mod cut_off;
mod defects;
mod losses;
mod room;

use std::ops::Range;
use std::sync::Arc;

use env::Env;
use metadata::bucket::Head;
use metadata::{PartitionRegistration, TopicConfig};
use partition::{Assignment, Condition, Cut, IsrView, Replica};
use protocol::Str;
use storage::log::driver::LogDriver;
use types::{LeaderEpoch, NextOffset, Offset, TopicPartition};

pub(crate) use self::node::{Node, broker_epoch};

/// A concern reads this state and can give work to the log. Only the partition steps the replica.
pub(crate) struct PartitionState<E: Env> {
    pub node: Arc<Node<E>>,
    pub id: TopicPartition,
    pub topic: Str,
    pub config: Arc<TopicConfig>,
    /// The last state from the controller.
    pub registration: Arc<PartitionRegistration>,
    pub replica: Replica,
    pub driver: LogDriver<E>,
    /// The log is cut as soon as none of its operations is running.
    pub cut: Option<Cut>,
    pub condition: Condition,
}

impl<E: Env> PartitionState<E> {
    pub fn head(&self) -> Option<&Head> {
        self.registration.head.as_deref()
    }

    /// Whether a consumer that names this leader epoch has read its last record at the source of a link.
    pub fn is_epoch_of_source(&self, epoch: LeaderEpoch) -> bool {
        let linked = self.registration.linked.as_ref();
        // A partition that was added after the switch has never been at the source.
        let first = linked
            .map(|it| it.topic.first_epoch)
            .filter(|it| *it <= self.registration.leader_epoch);
        first.is_some_and(|it| (LeaderEpoch(0)..it).contains(&epoch))
    }

    /// The first offset that clients can read.
    pub fn log_start(&self) -> Offset {
        let local = self.replica.log_start();
        self.head().map_or(local, |head| head.log_start(local))
    }

    /// The leader epoch, and the offsets that a consumer of committed records can read from this leader.
    pub fn stable_offsets(&self) -> Option<(LeaderEpoch, Range<Offset>)> {
        let offsets = self.log_start()..self.replica.last_stable_offset().position();
        (self.replica.is_leader()).then(|| (self.replica.leader_epoch(), offsets))
    }

    /// How far the log must be durable before readers see all acknowledged records (see
    /// [`partition::Replica::owed_to_readers`]). `None` if the disk is full or failed, so that
    /// nobody waits.
    pub fn owed_to_readers(&self) -> Option<NextOffset> {
        let owed = self.replica.owed_to_readers();
        owed.filter(|_| self.driver.is_sound())
    }

    pub fn min_isr(&self) -> usize {
        (self.config.min_insync_replicas as usize).min(self.registration.replication_factor())
    }

    pub fn isr(&self) -> IsrView {
        IsrView {
            has_me: self.registration.isr.contains(&self.node.config.me),
            size: self.registration.isr.len(),
            min_size: self.min_isr(),
        }
    }
}

pub(crate) fn assignment(it: &PartitionRegistration) -> Assignment<'_> {
    Assignment {
        leader: it.leader,
        leader_epoch: it.leader_epoch,
        partition_epoch: it.partition_epoch,
        replicas: &it.replicas,
        adding_replicas: &it.adding_replicas,
        isr: &it.isr,
        elr: &it.elr,
        last_known_elr: &it.last_known_elr,
        uncompared: &it.uncompared,
    }
}
