//! The settings of a run: which faults happen, how often, and how time passes.
//!
//! [`Profile::calm`] has no faults. [`Profile::swarm`] switches each kind of fault on or off at
//! random, with a random rate, so that runs differ.

use std::ops::Range;

use crate::executor::Schedule;
use crate::faults::Damage;
use crate::seed::{ChaCha8Rng, Draw, Mixer};

/// The settings of a run. Chances are in millionths.
#[derive(Clone, Debug)]
pub struct Profile {
    /// How to choose the next task.
    pub schedule: Schedule,
    /// The chance that a task without a reason is polled next.
    pub spurious_poll_ppm: u32,
    /// The longest time of a poll.
    pub poll_cost_ns_max: u64,
    /// The longest delay of a timer.
    pub timer_slack_ns_max: u64,
    /// Whether [`env::Env::buggify`] makes rare code paths frequent.
    pub buggify: bool,
    /// The largest error in the speed of a node's clocks, in millionths.
    pub clock_rate_ppm_max: u32,
    /// The largest error of a node's wall clock.
    pub wall_offset_ms_max: u64,
    /// The network.
    pub network: NetworkProfile,
    /// All disks.
    pub disk: DiskProfile,
    /// When a run counts as hanging.
    pub limits: Limits,
}

/// When a run counts as hanging.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The highest number of polls.
    pub polls_max: u64,
    /// The highest number of polls without progress of the time.
    pub polls_at_one_moment_max: u64,
}

/// The behaviour of the network. Unless stated otherwise, chances are for each connection.
#[derive(Clone, Debug)]
pub struct NetworkProfile {
    /// The range of the base delay between two nodes. The delay of each part varies around it, and
    /// is sometimes much longer.
    pub delay_ns: Range<u64>,
    /// The range of the window of a connection, in bytes.
    pub window: Range<u64>,
    /// The chance that a write is split.
    pub cut_ppm: u32,
    /// The chance that a write is joined to the previous one.
    pub glue_ppm: u32,
    /// The chance that a write accepts only a part.
    pub short_write_ppm: u32,
    /// The chance that a read returns only a part.
    pub short_read_ppm: u32,
    /// The chance for each direction of a reset after some byte.
    pub reset_ppm: u32,
    /// The chance for each direction of a stall after some byte.
    pub stall_ppm: u32,
    /// The longest stall.
    pub stall_ns_max: u64,
    /// The chance for each direction that nothing arrives after some byte.
    pub silent_ppm: u32,
    /// These faults happen within this number of bytes.
    pub fate_bytes_max: u64,
    /// The chance that a connection is refused.
    pub refuse_ppm: u32,
    /// The chance that a connection gets no answer.
    pub blackhole_ppm: u32,
    /// The chance for each attempt that the backlog counts as full.
    pub backlog_full_ppm: u32,
    /// The chance that accepting a connection fails.
    pub accept_error_ppm: u32,
    /// How many connections can wait to be accepted.
    pub backlog: usize,
    /// How long a client waits for a connection.
    pub connect_timeout_ns: u64,
    /// The range of the time after which a sender without an answer breaks the connection.
    pub retransmit_ns: Range<u64>,
}

/// The behaviour of a disk. Chances are for each call.
#[derive(Clone, Debug)]
pub struct DiskProfile {
    /// The size of the disk.
    pub capacity_bytes: u64,
    /// Whether a quota limits the space. Then a full disk returns `EDQUOT` instead of `ENOSPC`.
    pub has_quota: bool,
    /// The base time of a read.
    pub read_ns: u64,
    /// The base time of a write.
    pub write_ns: u64,
    /// The base time of a sync.
    pub sync_ns: u64,
    /// The base time of a change of names or lengths.
    pub meta_ns: u64,
    /// The time for each KiB.
    pub kib_ns: u64,
    /// The chance that a call other than a sync is done when it is first polled, unless the disk is
    /// slow. Such a call needs much less work of the simulator.
    pub at_once_ppm: u32,
    /// The chance that the disk becomes slow for a while.
    pub slow_ppm: u32,
    /// The chance that the disk stalls.
    pub stall_ppm: u32,
    /// The chance that the first part of a write is visible before the rest.
    pub split_write_ppm: u32,
    /// The chance that a read fails.
    pub read_error_ppm: u32,
    /// The chance that a write fails.
    pub write_error_ppm: u32,
    /// The chance that a failed range fails from then on.
    pub sticky_error_ppm: u32,
    /// The chance that a sync fails.
    pub sync_error_ppm: u32,
    /// The chance that the disk counts as full, for writes and new names.
    pub no_space_ppm: u32,
    /// The chance that a write goes to a wrong place. This is damage.
    pub misdirect_ppm: u32,
    /// The chance that reads return old data after a write. This is damage.
    pub stale_ppm: u32,
    /// The chance that a sector that was written again becomes garbage at a power loss. This is
    /// damage.
    pub tail_garbage_ppm: u32,
    /// Whether torn new sectors can contain garbage after a power loss. This is not damage, because
    /// they had no data.
    pub garbage_in_new_sectors: bool,
    /// Which disks can be damaged (see [`crate::faults::atlas`]).
    pub damage: Damage,
}

const MS: u64 = 1_000_000;
const SECOND: u64 = 1_000 * MS;
const GIB: u64 = 1 << 30;

impl Profile {
    /// No faults. Delays still vary, and writes are still split and joined.
    #[must_use]
    pub fn calm() -> Profile {
        Profile {
            schedule: Schedule::Uniform,
            spurious_poll_ppm: 0,
            poll_cost_ns_max: 0,
            timer_slack_ns_max: 0,
            buggify: false,
            clock_rate_ppm_max: 0,
            wall_offset_ms_max: 0,
            network: NetworkProfile::calm(),
            disk: DiskProfile::calm(),
            limits: Limits {
                polls_max: 200_000_000,
                polls_at_one_moment_max: 1_000_000,
            },
        }
    }

    /// Random settings from `seed`. Each kind of fault is off in about half of all seeds.
    #[must_use]
    pub fn swarm(seed: u64, damage: Damage) -> Profile {
        Profile::draw(seed, damage, sometimes)
    }

    /// Random rates from `seed`, with every kind of fault on. For callers that switch faults off
    /// themselves.
    #[must_use]
    pub fn stormy(seed: u64, damage: Damage) -> Profile {
        Profile::draw(seed, damage, |rng, low, high| {
            rng.magnitude(low, high) as u32
        })
    }

    fn draw(seed: u64, damage: Damage, rate: Rate) -> Profile {
        let mut rng = Mixer::new(seed).with("swarm").stream();
        let rng = &mut rng;
        let schedule = match rng.below(10) {
            0..7 => Schedule::Uniform,
            _ => Schedule::Priorities {
                shuffle_every: rng.magnitude(100, 100_000),
            },
        };
        Profile {
            schedule,
            spurious_poll_ppm: rate(rng, 100, 50_000),
            poll_cost_ns_max: u64::from(rate(rng, 100, 50_000)),
            timer_slack_ns_max: u64::from(rate(rng, 1_000, 5_000_000)),
            buggify: rng.coin(),
            clock_rate_ppm_max: rate(rng, 10, 50_000),
            wall_offset_ms_max: u64::from(rate(rng, 1, 86_400_000)),
            network: NetworkProfile::draw(rng, rate),
            disk: DiskProfile::draw(rng, rate, damage),
            limits: Profile::calm().limits,
        }
    }
}

/// Draws the rate of a fault between two bounds.
type Rate = fn(&mut ChaCha8Rng, u64, u64) -> u32;

/// Zero half of the time, otherwise a random value with a random order of magnitude.
fn sometimes(rng: &mut ChaCha8Rng, low: u64, high: u64) -> u32 {
    let (on, value) = (rng.coin(), rng.magnitude(low, high));
    if on { value as u32 } else { 0 }
}

impl NetworkProfile {
    /// No faults.
    #[must_use]
    pub fn calm() -> NetworkProfile {
        NetworkProfile {
            delay_ns: 20_000..500_000,
            window: 65_536..1_048_576,
            cut_ppm: 50_000,
            glue_ppm: 300_000,
            short_write_ppm: 20_000,
            short_read_ppm: 20_000,
            reset_ppm: 0,
            stall_ppm: 0,
            stall_ns_max: 0,
            silent_ppm: 0,
            fate_bytes_max: 1 << 20,
            refuse_ppm: 0,
            blackhole_ppm: 0,
            backlog_full_ppm: 0,
            accept_error_ppm: 0,
            backlog: 1024,
            connect_timeout_ns: 130 * SECOND,
            retransmit_ns: 30 * SECOND..900 * SECOND,
        }
    }

    /// Connections that are made from now on have no faults.
    pub(crate) fn heal(&mut self) {
        for chance in [
            &mut self.reset_ppm,
            &mut self.stall_ppm,
            &mut self.silent_ppm,
            &mut self.refuse_ppm,
            &mut self.blackhole_ppm,
            &mut self.backlog_full_ppm,
            &mut self.accept_error_ppm,
        ] {
            *chance = 0;
        }
    }

    fn draw(rng: &mut ChaCha8Rng, rate: Rate) -> NetworkProfile {
        let slowest = rng.magnitude(50_000, 50 * MS);
        let window = rng.magnitude(1, 1 << 20);
        NetworkProfile {
            delay_ns: slowest / 10..slowest,
            window: window / 16 + 1..window + 1,
            cut_ppm: rng.magnitude(1_000, 900_000) as u32,
            glue_ppm: rng.magnitude(1_000, 900_000) as u32,
            short_write_ppm: rate(rng, 1_000, 500_000),
            short_read_ppm: rate(rng, 1_000, 500_000),
            reset_ppm: rate(rng, 1_000, 500_000),
            stall_ppm: rate(rng, 1_000, 500_000),
            stall_ns_max: rng.magnitude(10 * MS, 60 * SECOND),
            silent_ppm: rate(rng, 1_000, 200_000),
            fate_bytes_max: rng.magnitude(64, 1 << 24),
            refuse_ppm: rate(rng, 1_000, 300_000),
            blackhole_ppm: rate(rng, 1_000, 100_000),
            backlog_full_ppm: rate(rng, 1_000, 100_000),
            accept_error_ppm: rate(rng, 1_000, 100_000),
            backlog: rng.magnitude(1, 1024) as usize,
            connect_timeout_ns: rng.magnitude(SECOND, 130 * SECOND),
            retransmit_ns: 5 * SECOND..rng.magnitude(10 * SECOND, 900 * SECOND),
        }
    }
}

impl DiskProfile {
    /// No faults.
    #[must_use]
    pub fn calm() -> DiskProfile {
        DiskProfile {
            capacity_bytes: 64 * GIB,
            has_quota: false,
            read_ns: 20_000,
            write_ns: 10_000,
            sync_ns: 300_000,
            meta_ns: 5_000,
            kib_ns: 300,
            at_once_ppm: 0,
            slow_ppm: 0,
            stall_ppm: 0,
            split_write_ppm: 10_000,
            read_error_ppm: 0,
            write_error_ppm: 0,
            sticky_error_ppm: 0,
            sync_error_ppm: 0,
            no_space_ppm: 0,
            misdirect_ppm: 0,
            stale_ppm: 0,
            tail_garbage_ppm: 0,
            garbage_in_new_sectors: true,
            damage: Damage::None,
        }
    }

    fn draw(rng: &mut ChaCha8Rng, rate: Rate, damage: Damage) -> DiskProfile {
        DiskProfile {
            read_ns: rng.magnitude(1_000, MS),
            write_ns: rng.magnitude(1_000, MS),
            sync_ns: rng.magnitude(10_000, 20 * MS),
            meta_ns: rng.magnitude(1_000, MS),
            kib_ns: rng.magnitude(50, 20_000),
            slow_ppm: rate(rng, 10, 10_000),
            stall_ppm: rate(rng, 10, 10_000),
            split_write_ppm: rate(rng, 1_000, 500_000),
            read_error_ppm: rate(rng, 10, 5_000),
            write_error_ppm: rate(rng, 10, 5_000),
            sticky_error_ppm: rate(rng, 10_000, 500_000),
            sync_error_ppm: rate(rng, 10, 5_000),
            no_space_ppm: rate(rng, 10, 5_000),
            misdirect_ppm: rate(rng, 10, 5_000),
            stale_ppm: rate(rng, 10, 5_000),
            tail_garbage_ppm: rate(rng, 1_000, 300_000),
            garbage_in_new_sectors: rng.coin(),
            damage,
            ..DiskProfile::calm()
        }
    }
}
