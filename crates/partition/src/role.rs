//! The role that the metadata gives a replica, and how far the controller relies on it.
//!
//! The host applies new metadata in this order: stricter settings ([`Replica::takes_settings_first`]),
//! the role ([`Assignment::role`]), all other settings, and then [`Condition::review`].

use types::{BrokerId, LeaderEpoch, PartitionEpoch};

use crate::condition::Condition;
use crate::defect::{Membership, Standing};
use crate::input::Input;
use crate::replica::Replica;

/// What the controller has decided about a partition. The fields are those of its registration.
#[derive(Clone, Copy, Debug)]
pub struct Assignment<'a> {
    pub leader: BrokerId,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: PartitionEpoch,
    pub replicas: &'a [BrokerId],
    pub adding_replicas: &'a [BrokerId],
    pub isr: &'a [BrokerId],
    pub elr: &'a [BrokerId],
    pub last_known_elr: &'a [BrokerId],
    pub uncompared: &'a [BrokerId],
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewRole {
    pub leads: bool,
    /// Whether the host must forget what it knows of the last leader epoch.
    pub is_new_epoch: bool,
    /// Step the replica with it.
    pub input: Input,
}

impl Assignment<'_> {
    /// `None` if the replica must wait for a later leader epoch.
    #[must_use]
    pub fn role(&self, replica: &Replica, condition: &Condition) -> Option<NewRole> {
        if !condition.allows_role_in(self.leader_epoch) {
            return None;
        }
        let leads = self.leader == replica.config.me;
        let input = match leads {
            true => Input::BecomeLeader {
                leader_epoch: self.leader_epoch,
                partition_epoch: self.partition_epoch,
                isr: self.isr.to_vec(),
                replicas: self.replicas.to_vec(),
                adding: self.adding_replicas.to_vec(),
                eligible: [self.elr, self.last_known_elr].concat(),
            },
            false => Input::BecomeFollower {
                leader: self.leader,
                leader_epoch: self.leader_epoch,
                partition_epoch: self.partition_epoch,
            },
        };
        Some(NewRole {
            leads,
            is_new_epoch: self.leader_epoch > replica.leader_epoch,
            input,
        })
    }

    /// What this says about the replica `me`. The functions are asked about the other replicas.
    pub fn membership(
        &self,
        me: BrokerId,
        is_active: impl Fn(BrokerId) -> bool,
        may_have_log: impl Fn(BrokerId) -> bool,
    ) -> Membership {
        let eligible = || self.isr.iter().chain(self.elr).copied();
        let standing = if eligible().any(|id| id == me) {
            Standing::Eligible
        } else if self.last_known_elr.contains(&me) {
            Standing::LastKnown
        } else {
            Standing::Outside
        };
        Membership {
            leader: self.leader,
            leader_epoch: self.leader_epoch,
            partition_epoch: self.partition_epoch,
            standing,
            has_other_copy: (self.replicas.iter()).any(|id| *id != me && may_have_log(*id)),
            has_successor: eligible().any(|id| id != me && is_active(id)),
            is_uncompared: self.uncompared.contains(&me),
        }
    }
}

impl Replica {
    /// Whether settings with this minimum come before the role that arrives with them. The settings and the ISR
    /// are one change of the metadata. In between, the stricter minimum must apply.
    #[must_use]
    pub fn takes_settings_first(&self, min_insync_replicas: i32) -> bool {
        min_insync_replicas >= self.config.min_insync_replicas
    }
}
