//! The faults of a scenario, and the code that makes them happen.

pub mod ambush;
mod apply;
mod disks;
mod files;
mod founding;
mod links;
pub mod process;
pub mod supervisor;
mod words;

pub use apply::apply;
pub use disks::{Spares, prepare_disks};
pub use founding::found_again;

use serde::{Deserialize, Serialize};

/// A fault and its time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Planned {
    /// Simulated milliseconds after the start of the faults.
    pub at_ms: u64,
    /// The nodes that it hits.
    #[serde(default)]
    pub on: Target,
    /// The fault.
    pub fault: Fault,
}

/// The nodes that a fault hits.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Target {
    /// The node whose disk can be damaged.
    #[default]
    Fragile,
    /// The nodes with these ids.
    Nodes(Vec<i32>),
    /// All nodes.
    All,
    /// The leader of the quorum at that time.
    Controller,
    /// The leader, at that time, of the partition with this number among all partitions.
    Leader(usize),
}

/// A fault.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[allow(
    missing_docs,
    reason = "the fields are what the names say: ms are milliseconds of simulated time"
)]
pub enum Fault {
    /// The node is killed and started again.
    Kill { down_ms: u64 },
    /// The node's machine loses power and is started again.
    PowerLoss { down_ms: u64 },
    /// The same, and all unsynced writes reach the disk except a few sectors. A random power loss
    /// mostly leaves so little that recovery cannot overlook it.
    LostSectors { down_ms: u64 },
    /// The same, and all unsynced writes reach the disk, but no unsynced change of a directory.
    LostNames { down_ms: u64 },
    /// The node crashes several times, each time soon after its start.
    CrashLoop { times: u32, up_ms: u64, power: bool },
    /// The node is stopped cleanly and started again.
    CleanRestart { down_ms: u64, patience_ms: i64 },
    /// The node is paused.
    Pause { ms: u64, clock_goes_on: bool },
    /// A client is killed and started again.
    KillClient { client: usize, down_ms: u64 },
    /// A client is paused.
    PauseClient { client: usize, ms: u64 },
    /// The next sync fails.
    FailSync { after: AfterSync },
    /// The next reads and writes fail.
    IoErrors { reads: u32, writes: u32 },
    /// The next calls fail that need disk space.
    NoSpace { calls: u32 },
    /// The disk is full for a while.
    DiskFull { ms: u64, bytes_left: u64 },
    /// The disk is full for the rest of the run, and only deletions free space. This happens when
    /// there is enough data to delete.
    DiskFullForGood { bytes_left: u64 },
    /// The disk is slow for a while.
    SlowDisk { factor: u64, ms: u64 },
    /// No disk operation ends for a while.
    StallDisk { ms: u64 },
    /// The connection between the node and a client is interrupted.
    Partition {
        client: usize,
        ms: u64,
        to_broker: bool,
        from_broker: bool,
    },
    /// The node's wall clock jumps.
    WallJump { by_ms: i64 },
    /// The speed of the node's clocks changes.
    ClockRate { ppm: i64 },
    /// A bit of the node's disk flips.
    BitRot,
    /// A sector of the node's disk cannot be read.
    LatentSector,
    /// The next write of the node goes to a wrong place.
    Misdirect,
    /// Reads return old data for a while after the next write.
    StaleReads,
    /// The node crashes, and while it is down, a bit flips near the end of a log, in the records
    /// of the last sync. Or that sector becomes unreadable.
    DamagedEnd {
        power: bool,
        #[serde(default)]
        unreadable: bool,
        down_ms: u64,
        log: usize,
        back: u64,
    },
    /// The node's machine loses power, and its disk is slow after the next start.
    SlowBoot { down_ms: u64, factor: u64, ms: u64 },
    /// The node's machine restarts with a disk of another owner, and gets its own back later.
    ForeignDisk { whose: Whose, ms: u64 },
    /// The same with an empty disk. Clients cannot connect meanwhile.
    EmptyDisk { ms: u64 },
    /// The node's machine restarts with an empty disk, and the old one is gone.
    ReplaceDisk { down_ms: u64 },
    /// The node is killed, and the directory of a partition vanishes while it is down.
    LoseLog { down_ms: u64, log: usize },
    /// The node's machine and its disk are gone for good.
    LoseNode,
    /// The nodes are cut off from the other nodes, and perhaps from the clients.
    Isolate {
        ms: u64,
        direction: Direction,
        from_clients: bool,
    },
    /// The node is cut off from one other node. The rest are a bridge between them.
    CutLink {
        ms: u64,
        direction: Direction,
        peer: usize,
    },
    /// The nodes are cut off from the other nodes again and again.
    Flap {
        times: u32,
        down_ms: u64,
        up_ms: u64,
    },
    /// What the node sends is held back until a partition has another leader.
    MuteUntilReplaced,
    /// Messages on the node's connections are held back, while new connections work.
    HoldBack { ms: u64 },
    /// The nodes are restarted cleanly, each as soon as the one before serves again.
    RollingRestart { down_ms: u64 },
    /// A fault that waits for a step of a protocol.
    Ambush(ambush::Ambush),
    /// The next write to a segment of a topic whose name begins so finds no space.
    NoSpaceIn { topic: String },
    /// The node crashes. While it is down, the newest file of one kind is damaged in some directory.
    DamagedFile {
        ending: String,
        unreadable: bool,
        down_ms: u64,
    },
    /// The node loses power, and all unsynced writes reach the disk. While it is down, a bit flips in the
    /// leader epoch of a batch that was never synced.
    DamagedEpoch { down_ms: u64 },
    /// The node crashes. While it is down, a log loses its snapshots of producers, and a closed segment
    /// is damaged.
    DamagedReplay { unreadable: bool, down_ms: u64 },
    /// The node loses power. While it is down, a block of one log lands in another.
    MisplacedBlock { down_ms: u64 },
    /// The first sectors of a segment land in the segment with the same name in another log. Their
    /// batches have valid checksums and the expected offsets. A log that has synced nothing gets the
    /// start of the metadata log.
    MisplacedStart,
    /// The `log-state` of one topic lands in that of another.
    MisplacedState,
}

/// Which direction of a link is interrupted, as the node that is hit sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Direction {
    /// It neither receives nor sends.
    Both,
    /// It does not receive.
    In,
    /// It cannot send.
    Out,
}

/// What happens to the unsynced data after a failed sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum AfterSync {
    /// It is lost.
    Dropped,
    /// It is visible until it is evicted from the page cache, then lost.
    Kept,
    /// It remains, and the next sync tries again.
    Dirty,
}

/// The owner of another disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Whose {
    /// Another node of the same cluster.
    OtherNode,
    /// The same node of another cluster.
    OtherCluster,
    /// It has logs, but no `meta.properties`.
    Nobody,
}

impl Fault {
    /// The name in reports.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Fault::Kill { .. } => "kill",
            Fault::PowerLoss { .. } | Fault::LostNames { .. } => "power-loss",
            Fault::LostSectors { .. } => "lost-sectors",
            Fault::CrashLoop { .. } => "crash-loop",
            Fault::CleanRestart { .. } => "clean-restart",
            Fault::Pause { .. } => "pause",
            Fault::KillClient { .. } => "kill-client",
            Fault::PauseClient { .. } => "pause-client",
            Fault::FailSync { .. } => "fail-sync",
            Fault::IoErrors { .. } => "io-errors",
            Fault::NoSpace { .. } => "no-space",
            Fault::DiskFull { .. } => "disk-full",
            Fault::SlowDisk { .. } => "slow-disk",
            Fault::StallDisk { .. } => "stall-disk",
            Fault::Partition { .. } => "partition",
            Fault::WallJump { .. } => "wall-jump",
            Fault::ClockRate { .. } => "clock-rate",
            Fault::BitRot => "bit-rot",
            Fault::LatentSector => "latent-sector",
            Fault::Misdirect => "misdirect",
            Fault::StaleReads => "stale-reads",
            Fault::DamagedEnd { .. } => "damaged-end",
            Fault::DamagedEpoch { .. } => "damaged-epoch",
            Fault::SlowBoot { .. } => "slow-boot",
            Fault::ForeignDisk { .. } => "foreign-disk",
            Fault::EmptyDisk { .. } => "empty-disk",
            Fault::DiskFullForGood { .. } => "disk-full-for-good",
            Fault::ReplaceDisk { .. } => "replace-disk",
            Fault::LoseLog { .. } => "lose-log",
            Fault::LoseNode => "lose-node",
            Fault::Isolate { .. } => "isolate",
            Fault::CutLink { .. } => "cut-link",
            Fault::Flap { .. } => "flap",
            Fault::MuteUntilReplaced => "mute-until-replaced",
            Fault::HoldBack { .. } => "hold-back",
            Fault::RollingRestart { .. } => "rolling-restart",
            Fault::Ambush(_) => "ambush",
            Fault::NoSpaceIn { .. } => "no-space-in",
            Fault::DamagedFile { .. } => "damaged-file",
            Fault::DamagedReplay { .. } => "damaged-replay",
            Fault::MisplacedBlock { .. } | Fault::MisplacedState => "misplaced-block",
            Fault::MisplacedStart => "misplaced-start",
        }
    }

    /// Whether it only stops, delays or cuts off. Every cluster must survive any number of these.
    #[must_use]
    pub fn keeps_data(&self) -> bool {
        match self {
            Fault::Ambush(ambush) => ambush.fault.as_deref().is_none_or(Fault::keeps_data),
            Fault::Kill { .. }
            | Fault::PowerLoss { .. }
            | Fault::LostSectors { .. }
            | Fault::LostNames { .. }
            | Fault::CrashLoop { .. }
            | Fault::CleanRestart { .. }
            | Fault::RollingRestart { .. }
            | Fault::SlowBoot { .. }
            | Fault::Pause { .. }
            | Fault::KillClient { .. }
            | Fault::PauseClient { .. }
            | Fault::SlowDisk { .. }
            | Fault::StallDisk { .. }
            | Fault::Partition { .. }
            | Fault::Isolate { .. }
            | Fault::CutLink { .. }
            | Fault::Flap { .. }
            | Fault::MuteUntilReplaced
            | Fault::HoldBack { .. } => true,
            _ => false,
        }
    }

    /// The names of all faults.
    pub const NAMES: [&'static str; 42] = [
        "ambush",
        "no-space-in",
        "damaged-file",
        "damaged-epoch",
        "damaged-replay",
        "misplaced-block",
        "misplaced-start",
        "lose-log",
        "replace-disk",
        "lose-node",
        "isolate",
        "cut-link",
        "flap",
        "mute-until-replaced",
        "hold-back",
        "rolling-restart",
        "kill",
        "power-loss",
        "lost-sectors",
        "crash-loop",
        "clean-restart",
        "pause",
        "kill-client",
        "pause-client",
        "fail-sync",
        "io-errors",
        "no-space",
        "disk-full",
        "slow-disk",
        "stall-disk",
        "partition",
        "wall-jump",
        "clock-rate",
        "bit-rot",
        "latent-sector",
        "misdirect",
        "stale-reads",
        "damaged-end",
        "slow-boot",
        "foreign-disk",
        "empty-disk",
        "disk-full-for-good",
    ];

    /// Faults that are counted when they are applied, because they have an immediate effect on a
    /// running process. The others are counted in [`world::STRIKES`].
    pub const ACTED: [&'static str; 47] = [
        "ambush",
        "damaged-file",
        "damaged-epoch",
        "damaged-replay",
        "misplaced-block",
        "misplaced-start",
        "all-disks-but-one",
        "odd-request-answered",
        "lose-log",
        "replace-disk",
        "lose-node",
        "isolate",
        "cut-link",
        "flap",
        "mute-until-replaced",
        "hold-back",
        "rolling-restart",
        "kill",
        "power-loss",
        "lost-sectors",
        "crash-loop",
        "clean-restart",
        "pause",
        "kill-client",
        "pause-client",
        "partition",
        "wall-jump-forward",
        "wall-jump-back",
        "slow-boot",
        "foreign-disk",
        "empty-disk",
        "disk-full-for-good",
        "damaged-end",
        // What happened with other disks.
        "foreign-disk-refused",
        "empty-disk-is-new",
        // What the faults must lead to.
        "leader-changed",
        "controller-changed",
        "log-truncated",
        "batch-compared-on-disk",
        "metadata-truncated",
        "damaged-log-truncated",
        // What the operator does.
        "reassigned",
        "leadership-passed-around",
        "drained",
        "log-dir-changed",
        "voters-changed",
        "replication-setting-changed",
    ];
}
