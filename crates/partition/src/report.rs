//! What a replica tells the controller about its own log.
//!
//! A report of a defect is a resignation. A report of a sound log ends one. While a partition has no
//! leader, all its replicas report, so that the controller can compare their logs.

use types::{LeaderEpoch, PartitionEpoch};

use crate::extent::Extent;

/// The numbers are those on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Health {
    Sound = 1,
    /// The log cannot be written now. It has lost nothing that was synced. With an [`Extent`], it has
    /// lost nothing that was written, and only needs a new leader epoch.
    Unusable = 2,
    /// Some records cannot be read. The replica will cut them off.
    Damaged = 3,
    /// The log is gone.
    Lost = 4,
    /// The log has records that the leader lacks, and the two were never compared. It asks for that comparison.
    Diverged = 5,
}

impl Health {
    #[must_use]
    pub fn from_number(number: i8) -> Option<Health> {
        let all = [
            Health::Sound,
            Health::Unusable,
            Health::Damaged,
            Health::Lost,
            Health::Diverged,
        ];
        all.into_iter().find(|it| *it as i8 == number)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Report {
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: PartitionEpoch,
    pub health: Health,
    /// `None` if the replica cannot lead with this log.
    pub extent: Option<Extent>,
}
