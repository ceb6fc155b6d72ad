//! When the shared objects of diskless topics are garbage (docs/internals/diskless.md).
//!
//! A shared object has a *stamp*: the highest version of any head that its writer knew. Each partition that
//! is or was diskless has a [`Floor`]: **no pointer that a leader still needs has a lower stamp.**
//!
//! A leader stops appending pointers below some stamp, and notes the end of its log. When the bucket has the
//! records up to there, it asks for that stamp as the floor. Another replica can still have older pointers
//! that were never committed. Those are from earlier leader epochs, and it cuts them off before it leads.
//! `specs/metadata/src/floors.rs` checks these rules.

use protocol::OttlaHeadRecord;
use types::{LeaderEpoch, NextOffset, Offset};

use crate::bucket::{Head, ObjectId, Spaces};

/// The value in a record for what a head does not have.
const NONE: i64 = -1;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Floor {
    /// 0 after a restore or a recovery of the quorum, as long as pointers can name an earlier space.
    pub stamp: i64,
    /// The leader epoch in which it has last risen. The bucket has all committed records of earlier ones.
    pub epoch: LeaderEpoch,
    pub phase: Phase,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Phase {
    /// The topic is diskless.
    Open,
    /// It stopped being diskless at this version, and pointers can wait for their upload.
    Closing { since: i64 },
    /// All pointers are before this offset, and the bucket has their records.
    Closed { end: Offset },
}

/// A leader's request for a higher floor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Rise {
    pub stamp: i64,
    pub epoch: LeaderEpoch,
    /// The end of its log when it had stopped appending pointers with lower stamps.
    pub log_end: NextOffset,
}

impl Head {
    /// The records before it are uploaded or deleted.
    #[must_use]
    pub fn settled_end(&self) -> Offset {
        self.start.max(self.end.position())
    }

    /// The floor, if the partition can need shared objects.
    #[must_use]
    pub fn open_floor(&self) -> Option<Floor> {
        self.floor
            .filter(|it| !matches!(it.phase, Phase::Closed { .. }))
    }

    /// A log can have pointers before this offset whose objects are gone.
    #[must_use]
    pub fn merged_end(&self) -> Offset {
        match self.floor.map(|it| it.phase) {
            None => Offset(0),
            Some(Phase::Closed { end }) => end,
            Some(_) => self.end.position(),
        }
    }

    /// Whether a leader may append a pointer. Its node has promised to append none below `promised`.
    #[must_use]
    pub fn takes_pointer(&self, stamp: i64, promised: i64) -> bool {
        self.floor
            .is_some_and(|it| it.phase == Phase::Open && stamp >= it.stamp && stamp >= promised)
    }

    /// Whether a new leader must cut off its batches from [`Head::settled_end`] on, if the first of them
    /// has this epoch.
    #[must_use]
    pub fn outdates(&self, epoch: LeaderEpoch) -> bool {
        self.floor.is_some_and(|it| epoch < it.epoch)
    }

    /// The head after `diskless.enable` has changed, or `None` if it has not. `version` was never used.
    #[must_use]
    pub fn switched(&self, is_diskless: bool, version: i64) -> Option<Head> {
        if self.floor.is_some_and(|it| it.phase == Phase::Open) == is_diskless {
            return None;
        }
        let floor = Floor {
            stamp: self.open_floor().map_or(version, |it| it.stamp),
            epoch: self.floor.map_or(LeaderEpoch::NONE, |it| it.epoch),
            phase: match is_diskless {
                true => Phase::Open,
                false => Phase::Closing { since: version },
            },
        };
        Some(Head {
            version,
            floor: Some(floor),
            ..*self
        })
    }

    /// `None` if the request is early or outdated.
    pub(crate) fn risen(&self, rise: Rise, next_version: i64) -> Option<Head> {
        let end = self.settled_end();
        let is_merged = rise.log_end.position() <= end;
        let old = self.open_floor()?;
        if !is_merged || !(old.stamp + 1..next_version).contains(&rise.stamp) {
            return None;
        }
        let floor = Floor {
            stamp: rise.stamp,
            epoch: rise.epoch,
            phase: match old.phase {
                Phase::Closing { since } if since <= rise.stamp => Phase::Closed { end },
                phase => phase,
            },
        };
        Some(Head {
            floor: Some(floor),
            ..*self
        })
    }
}

impl Spaces {
    /// The lowest floor of `heads`, which are all heads in the same state as `self`. A partition that
    /// becomes diskless later begins with a new version as its floor.
    #[must_use]
    pub fn lowest_floor<'a>(&self, heads: impl Iterator<Item = &'a Head>) -> i64 {
        let floors = heads.filter_map(Head::open_floor).map(|it| it.stamp);
        floors.fold(self.last_version + 1, i64::min)
    }

    /// Whether no later state of the metadata can need a shared object.
    #[must_use]
    pub fn is_shared_garbage(&self, id: ObjectId, lowest_floor: i64, adopts: bool) -> bool {
        match id.space == self.own {
            true => id.stamp < lowest_floor,
            false => adopts && self.earlier.contains(&id.space) && lowest_floor > 0,
        }
    }
}

impl Floor {
    /// A record that has only the fields of a floor.
    pub(crate) fn to_record(floor: Option<Floor>) -> OttlaHeadRecord {
        let (diskless_until, pointers_end) = match floor.map(|it| it.phase) {
            None | Some(Phase::Open) => (NONE, NONE),
            Some(Phase::Closing { since }) => (since, NONE),
            Some(Phase::Closed { end }) => (NONE, end.0),
        };
        OttlaHeadRecord {
            floor: floor.map_or(NONE, |it| it.stamp),
            floor_epoch: floor.map_or(LeaderEpoch::NONE, |it| it.epoch).0,
            diskless_until,
            pointers_end,
            ..OttlaHeadRecord::default()
        }
    }

    pub(crate) fn from_record(record: &OttlaHeadRecord) -> Option<Floor> {
        (record.floor != NONE).then_some(Floor {
            stamp: record.floor,
            epoch: LeaderEpoch(record.floor_epoch),
            phase: match (record.diskless_until, record.pointers_end) {
                (NONE, NONE) => Phase::Open,
                (since, NONE) => Phase::Closing { since },
                (_, end) => Phase::Closed { end: Offset(end) },
            },
        })
    }
}
