//! The list of all kinds of faults. Each has a file, and implements [`Kind`].

pub(super) mod absent_directory;
mod bit_rot;
mod bucket_outage;
mod clean_restart;
mod clock_rate;
mod crash_loop;
mod cut_link;
mod damaged_end;
mod damaged_epoch;
mod damaged_file;
mod damaged_replay;
mod disk_full;
mod disk_full_for_good;
mod empty_disk;
mod expire_object;
mod fail_sync;
mod flap;
mod foreign_disk;
mod hold_back;
mod hollow_store;
mod io_errors;
mod isolate;
mod kill;
mod kill_client;
mod late_calls;
mod latent_sector;
mod lose_journal;
mod lose_log;
mod lose_node;
mod lose_object;
mod lost_names;
mod lost_sectors;
mod misdirect;
mod misplaced_block;
mod misplaced_start;
mod misplaced_state;
mod mute_until_replaced;
mod no_space;
mod no_space_in;
mod old_disk;
mod partition;
mod pause;
mod pause_client;
mod power_loss;
mod replace_disk;
mod rolling_restart;
mod second_cluster;
mod slow_boot;
mod slow_disk;
mod slow_links;
mod stale_reads;
mod stall_disk;
pub(crate) mod stay_broken;
mod wall_jump;

use std::fmt::{self, Debug, Display, Formatter};

use serde::{Deserialize, Serialize};

pub use self::absent_directory::AbsentDirectory;
pub use self::bit_rot::BitRot;
pub use self::bucket_outage::BucketOutage;
pub use self::clean_restart::CleanRestart;
pub use self::clock_rate::ClockRate;
pub use self::crash_loop::CrashLoop;
pub use self::cut_link::CutLink;
pub use self::damaged_end::DamagedEnd;
pub use self::damaged_epoch::DamagedEpoch;
pub use self::damaged_file::DamagedFile;
pub use self::damaged_replay::DamagedReplay;
pub use self::disk_full::DiskFull;
pub use self::disk_full_for_good::DiskFullForGood;
pub use self::empty_disk::EmptyDisk;
pub use self::expire_object::ExpireObject;
pub use self::fail_sync::{AfterSync, FailSync};
pub use self::flap::Flap;
pub use self::foreign_disk::{ForeignDisk, Whose};
pub use self::hold_back::HoldBack;
pub use self::hollow_store::{HollowReads, HollowStore};
pub use self::io_errors::IoErrors;
pub use self::isolate::Isolate;
pub use self::kill::Kill;
pub use self::kill_client::KillClient;
pub use self::late_calls::LateCalls;
pub use self::latent_sector::LatentSector;
pub use self::lose_journal::LoseJournal;
pub use self::lose_log::LoseLog;
pub use self::lose_node::LoseNode;
pub use self::lose_object::LoseObject;
pub use self::lost_names::LostNames;
pub use self::lost_sectors::LostSectors;
pub use self::misdirect::Misdirect;
pub use self::misplaced_block::MisplacedBlock;
pub use self::misplaced_start::MisplacedStart;
pub use self::misplaced_state::MisplacedState;
pub use self::mute_until_replaced::MuteUntilReplaced;
pub use self::no_space::NoSpace;
pub use self::no_space_in::NoSpaceIn;
pub use self::old_disk::OldDisk;
pub use self::partition::Partition;
pub use self::pause::Pause;
pub use self::pause_client::PauseClient;
pub use self::power_loss::PowerLoss;
pub use self::replace_disk::ReplaceDisk;
pub use self::rolling_restart::RollingRestart;
pub use self::second_cluster::{Origin, SecondCluster};
pub use self::slow_boot::SlowBoot;
pub use self::slow_disk::SlowDisk;
pub use self::slow_links::SlowLinks;
pub use self::stale_reads::StaleReads;
pub use self::stall_disk::StallDisk;
pub use self::stay_broken::{Broken, StayBroken};
pub use self::wall_jump::WallJump;
use super::ambush::Ambush;
use super::kind::{Kind, Strike, Subject, faults, value};
use crate::swarm::faults::Planner;

// The swarm draws the faults of a class in this order.
faults! {
    Kill(Kill),
    PowerLoss(PowerLoss),
    LostSectors(LostSectors),
    LostNames(LostNames),
    CrashLoop(CrashLoop),
    CleanRestart(CleanRestart),
    SlowBoot(SlowBoot),
    Pause(Pause),
    WallJump(WallJump),
    ClockRate(ClockRate),
    KillClient(KillClient),
    PauseClient(PauseClient),
    Partition(Partition),
    FailSync(FailSync),
    DamagedFile(DamagedFile),
    BitRot,
    LatentSector,
    IoErrors(IoErrors),
    DamagedEnd(DamagedEnd),
    NoSpace(NoSpace),
    NoSpaceIn(NoSpaceIn),
    DiskFull(DiskFull),
    DiskFullForGood(DiskFullForGood),
    SlowDisk(SlowDisk),
    StallDisk(StallDisk),
    LateCalls(LateCalls),
    Misdirect,
    StaleReads,
    MisplacedBlock(MisplacedBlock),
    MisplacedStart,
    MisplacedState,
    DamagedEpoch(DamagedEpoch),
    DamagedReplay(DamagedReplay),
    ForeignDisk(ForeignDisk),
    EmptyDisk(EmptyDisk),
    Isolate(Isolate),
    CutLink(CutLink),
    SlowLinks(SlowLinks),
    Flap(Flap),
    MuteUntilReplaced,
    HoldBack(HoldBack),
    RollingRestart(RollingRestart),
    LoseJournal(LoseJournal),
    LoseLog(LoseLog),
    AbsentDirectory(AbsentDirectory),
    ReplaceDisk(ReplaceDisk),
    OldDisk(OldDisk),
    LoseNode,
    Ambush(Ambush),
    BucketOutage(BucketOutage),
    LoseObject(LoseObject),
    ExpireObject(ExpireObject),
    HollowStore(HollowStore),
    SecondCluster(SecondCluster),
    StayBroken(StayBroken),
}
