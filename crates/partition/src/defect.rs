//! What a replica does when its own log has a defect.
//!
//! It *resigns*: it reports the defect, and the controller takes it out of the ISR and the ELR. The
//! controller also starts a new leader epoch, so no earlier fetch of this replica can bring it back
//! into the ISR. Only then may the replica cut off damage and fetch the records again.

use types::{BrokerId, LeaderEpoch, PartitionEpoch};

use crate::extent::Extent;
use crate::report::{Health, Report};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Defect {
    /// The leader dropped appends in this epoch, because its disk was full or its log has moved. Followers
    /// may have them, so it must not give their offsets to other records in the same epoch.
    DroppedAppends,
    /// Records cannot be read. The replica has not fetched after this epoch.
    Damaged(LeaderEpoch),
    /// The log cannot be used now.
    Unusable,
    /// The log was missing at the start. With an empty one, it would make the others cut theirs.
    Lost,
}

/// How far the controller relies on a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// In the ISR or the ELR.
    Eligible,
    /// In the last known ELR.
    LastKnown,
    Outside,
}

/// What the metadata says about a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Membership {
    pub leader: BrokerId,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: PartitionEpoch,
    pub standing: Standing,
    /// Whether another replica may still have its log.
    pub has_other_copy: bool,
    /// Whether another replica in the ISR or the ELR is running.
    pub has_successor: bool,
    /// Whether the leader may have been elected without a look at this log.
    pub is_uncompared: bool,
}

impl Membership {
    pub(crate) fn report(self, health: Health, extent: Option<Extent>) -> Report {
        Report {
            leader_epoch: self.leader_epoch,
            partition_epoch: self.partition_epoch,
            health,
            extent,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remedy {
    Resign,
    /// Cut off the damage, and fetch from the leader.
    Repair,
    /// Nobody can help now. A leader goes on serving what it can read.
    Wait,
}

impl Defect {
    #[must_use]
    pub fn remedy(self, now: Membership) -> Remedy {
        let is_relied_on = now.standing != Standing::Outside;
        match self {
            Defect::DroppedAppends => Remedy::Resign,
            Defect::Lost if is_relied_on && now.has_other_copy => Remedy::Resign,
            Defect::Lost => Remedy::Repair,
            _ if !now.has_successor => Remedy::Wait,
            Defect::Unusable if now.standing == Standing::Eligible => Remedy::Resign,
            Defect::Unusable => Remedy::Wait,
            Defect::Damaged(_) if is_relied_on => Remedy::Resign,
            Defect::Damaged(_) if now.leader == BrokerId::NONE => Remedy::Wait,
            Defect::Damaged(epoch) if now.leader_epoch == epoch => Remedy::Resign,
            Defect::Damaged(_) => Remedy::Repair,
        }
    }

    /// What the controller must hear of this defect now.
    #[must_use]
    pub fn report(self, now: Membership, extent: Option<Extent>) -> Option<Report> {
        let health = match self {
            Defect::DroppedAppends | Defect::Unusable => Health::Unusable,
            Defect::Damaged(_) => Health::Damaged,
            Defect::Lost => Health::Lost,
        };
        let is_due = self.remedy(now) == Remedy::Resign || now.leader == BrokerId::NONE;
        is_due.then(|| now.report(health, extent))
    }
}

#[cfg(test)]
mod tests {
    use super::Standing::{Eligible, LastKnown, Outside};
    use super::*;

    fn remedy(defect: Defect, epoch: i32, standing: Standing, has_successor: bool) -> Remedy {
        defect.remedy(Membership {
            leader: BrokerId(1),
            leader_epoch: LeaderEpoch(epoch),
            partition_epoch: PartitionEpoch(epoch),
            standing,
            has_other_copy: true,
            has_successor,
            is_uncompared: false,
        })
    }

    #[test]
    fn a_damaged_log_is_cut_only_outside_the_isr_and_in_a_later_epoch() {
        let damaged = Defect::Damaged(LeaderEpoch(3));
        assert_eq!(remedy(damaged, 4, Eligible, true), Remedy::Resign);
        assert_eq!(remedy(damaged, 4, LastKnown, true), Remedy::Resign);
        assert_eq!(remedy(damaged, 3, Outside, true), Remedy::Resign);
        assert_eq!(remedy(damaged, 4, Outside, true), Remedy::Repair);
        assert_eq!(remedy(damaged, 4, Outside, false), Remedy::Wait);
    }

    #[test]
    fn the_last_replica_resigns_only_to_get_a_new_epoch() {
        assert_eq!(
            remedy(Defect::DroppedAppends, 3, Eligible, false),
            Remedy::Resign
        );
        assert_eq!(remedy(Defect::Unusable, 3, Eligible, false), Remedy::Wait);
    }

    #[test]
    fn an_unusable_replica_resigns_once() {
        assert_eq!(remedy(Defect::Unusable, 3, Eligible, true), Remedy::Resign);
        assert_eq!(remedy(Defect::Unusable, 4, LastKnown, true), Remedy::Wait);
    }
}
