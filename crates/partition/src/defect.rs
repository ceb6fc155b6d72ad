//! What a replica does when its own log has a defect.
//!
//! It *resigns*: it asks the controller to take it out of the ISR and the ELR. The controller also
//! starts a new leader epoch, so no earlier fetch of this replica can bring it back into the ISR.
//! Only then may the replica cut off the damage and fetch the records again.

use types::{BrokerId, LeaderEpoch, mutant};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Defect {
    /// The leader of this epoch dropped appends, because its disk was full. Followers may have them,
    /// so it must not give their offsets to other records in the same epoch.
    DroppedAppends(LeaderEpoch),
    /// Records cannot be read. The replica has not fetched after this epoch.
    Damaged(LeaderEpoch),
    /// The log cannot be used at all.
    Unusable,
    /// The log was missing at the start. With an empty one, it would make the others cut theirs.
    Lost,
}

/// What the metadata says about a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Membership {
    pub leader: BrokerId,
    pub leader_epoch: LeaderEpoch,
    /// Whether the replica is in the ISR, the ELR or the last known ELR.
    pub is_electable: bool,
    /// Whether another replica may still have its log.
    pub has_other_copy: bool,
    /// Whether another replica in the ISR or the ELR is running.
    pub has_successor: bool,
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
        match self {
            Defect::DroppedAppends(epoch) if now.leader_epoch == epoch => Remedy::Resign,
            Defect::DroppedAppends(_) => Remedy::Wait,
            Defect::Lost if now.is_electable && now.has_other_copy => Remedy::Resign,
            Defect::Lost => Remedy::Repair,
            _ if !now.has_successor => Remedy::Wait,
            Defect::Damaged(_) if mutant!("OTT-repair") => Remedy::Repair,
            _ if now.is_electable => Remedy::Resign,
            Defect::Damaged(_) if now.leader == BrokerId::NONE => Remedy::Wait,
            Defect::Damaged(epoch) if now.leader_epoch == epoch => Remedy::Resign,
            Defect::Damaged(_) => Remedy::Repair,
            Defect::Unusable => Remedy::Wait,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn remedy(defect: Defect, epoch: i32, is_electable: bool, has_successor: bool) -> Remedy {
        defect.remedy(Membership {
            leader: BrokerId(1),
            leader_epoch: LeaderEpoch(epoch),
            is_electable,
            has_other_copy: true,
            has_successor,
        })
    }

    #[test]
    fn a_damaged_log_is_cut_only_outside_the_isr_and_in_a_later_epoch() {
        let damaged = Defect::Damaged(LeaderEpoch(3));
        assert_eq!(remedy(damaged, 4, true, true), Remedy::Resign);
        assert_eq!(remedy(damaged, 3, false, true), Remedy::Resign);
        assert_eq!(remedy(damaged, 4, false, true), Remedy::Repair);
        assert_eq!(remedy(damaged, 4, false, false), Remedy::Wait);
    }

    #[test]
    fn the_last_replica_resigns_only_to_get_a_new_epoch() {
        let dropped = Defect::DroppedAppends(LeaderEpoch(3));
        assert_eq!(remedy(dropped, 3, true, false), Remedy::Resign);
        assert_eq!(remedy(dropped, 4, true, false), Remedy::Wait);
        assert_eq!(remedy(Defect::Unusable, 3, true, false), Remedy::Wait);
    }
}
