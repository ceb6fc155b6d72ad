//! Disks that are sometimes slow, stop for seconds, are slow for minutes, or end single calls late.

use std::path::PathBuf;

use crate::disk::calls::{Kind, Request};
use crate::disk::tree::Tree;
use crate::profile::DiskProfile;
use crate::seed::{ChaCha8Rng, Draw};
use crate::strikes::Strikes;

pub(crate) struct SlowDisk {
    profile: DiskProfile,
    slow_until: u64,
    slow_factor: u64,
    stalled_until: u64,
    stalled_directory: Option<(PathBuf, u64)>,
    late_until: u64,
    late_ppm: u32,
    on: bool,
}

impl SlowDisk {
    pub(crate) fn new(profile: &DiskProfile) -> SlowDisk {
        SlowDisk {
            profile: profile.clone(),
            slow_until: 0,
            slow_factor: 1,
            stalled_until: 0,
            stalled_directory: None,
            late_until: 0,
            late_ppm: 0,
            on: true,
        }
    }

    /// Makes the disk `factor` times slower until `until`.
    pub(crate) fn slow(&mut self, until: u64, factor: u64) {
        (self.slow_until, self.slow_factor) = (until, factor.max(1));
    }

    /// No call ends before `until`.
    pub(crate) fn stall(&mut self, until: u64) {
        self.stalled_until = self.stalled_until.max(until);
    }

    /// No call for something in this directory ends before `until`.
    pub(crate) fn stall_directory(&mut self, directory: PathBuf, until: u64) {
        self.stalled_directory = Some((directory, until));
    }

    /// How long a call waits for a stalled directory.
    pub(crate) fn directory_wait(&self, now: u64, request: &Request, tree: &Tree) -> u64 {
        let Some((directory, until)) = self.stalled_directory.as_ref().filter(|it| now < it.1)
        else {
            return 0;
        };
        let open = request
            .ino()
            .and_then(|it| tree.path_of(it))
            .map(PathBuf::from);
        let path = open.as_deref().or(request.path());
        (until - now) * u64::from(path.is_some_and(|it| it.starts_with(directory)))
    }

    /// With this chance, a call waits until a random time before `until`.
    pub(crate) fn delay(&mut self, until: u64, ppm: u32) {
        (self.late_until, self.late_ppm) = (until, ppm);
    }

    pub(crate) fn heal(&mut self) {
        (self.slow_until, self.stalled_until, self.late_until) = (0, 0, 0);
        (self.stalled_directory, self.on) = (None, false);
    }

    /// Whether a call takes no time.
    pub(crate) fn is_done_at_once(&self, rng: &mut ChaCha8Rng, now: u64, kind: Kind) -> bool {
        let ppm = match kind {
            Kind::Sync => 0,
            // Crashes must meet writes that are under way.
            Kind::Write => self.profile.at_once_ppm / 4 * 3,
            Kind::Read | Kind::Meta => self.profile.at_once_ppm,
        };
        let normal_from = self.slow_until.max(self.stalled_until).max(self.late_until);
        ppm > 0 && now >= normal_from && rng.chance(ppm)
    }

    /// How long a call takes.
    pub(crate) fn latency(
        &mut self,
        rng: &mut ChaCha8Rng,
        now: u64,
        kind: Kind,
        bytes: u64,
        strikes: &mut Strikes,
    ) -> u64 {
        if self.on && rng.chance(self.profile.slow_ppm) {
            let until = now + rng.magnitude(10_000_000, 300_000_000_000);
            self.slow(until, rng.magnitude(2, 100));
        }
        if self.on && rng.chance(self.profile.stall_ppm) {
            self.stall(now + rng.magnitude(10_000_000, 10_000_000_000));
        }
        let base = match kind {
            Kind::Read => self.profile.read_ns,
            Kind::Write => self.profile.write_ns,
            Kind::Sync => self.profile.sync_ns,
            Kind::Meta => self.profile.meta_ns,
        };
        let mut cost = rng.heavy_tail(base) + bytes / 1024 * self.profile.kib_ns;
        if now < self.slow_until {
            cost = cost.saturating_mul(self.slow_factor);
            strikes.hit("disk-slow");
        }
        if now < self.late_until && rng.chance(self.late_ppm) {
            cost = cost.saturating_add(rng.below(self.late_until - now));
            strikes.hit("disk-call-late");
        }
        if now < self.stalled_until {
            strikes.hit("disk-stalled");
        }
        // A call that is under way is not healed, so it must end well before liveness is checked.
        cost.min(5_000_000_000) + self.stalled_until.saturating_sub(now)
    }
}
