//! A full disk.

use crate::profile::DiskProfile;
use crate::seed::{ChaCha8Rng, Draw};
use crate::strikes::Strikes;

pub(crate) struct NoSpace {
    ppm: u32,
    armed: u32,
    full_until: u64,
    /// The next write to a file whose path has both of these parts fails.
    aim: Option<[String; 2]>,
}

impl NoSpace {
    pub(crate) fn new(profile: &DiskProfile) -> NoSpace {
        NoSpace {
            ppm: profile.no_space_ppm,
            armed: 0,
            full_until: 0,
            aim: None,
        }
    }

    /// Makes the next calls fail that need space.
    pub(crate) fn arm(&mut self, calls: u32) {
        self.armed += calls;
    }

    pub(crate) fn aim(&mut self, parts: [&str; 2]) {
        self.aim = Some(parts.map(str::to_owned));
    }

    /// Whether a write to this file fails.
    pub(crate) fn is_aimed_at(&mut self, path: impl FnOnce() -> Option<String>) -> bool {
        let is_hit = |parts: &mut [String; 2]| {
            path().is_some_and(|path| parts.iter().all(|part| path.contains(part)))
        };
        self.aim.take_if(is_hit).is_some()
    }

    pub(crate) fn heal(&mut self) {
        self.aim = None;
        (self.ppm, self.armed, self.full_until) = (0, 0, 0);
    }

    /// Whether a call that needs space fails.
    pub(crate) fn strikes(&mut self, rng: &mut ChaCha8Rng, now: u64, told: &mut Strikes) -> bool {
        if self.armed > 0 {
            self.armed -= 1;
            told.hit_and_tell("disk-no-space");
            return true;
        }
        if rng.chance(self.ppm) {
            // Files of other programs fill the disk for a while.
            self.full_until = now + rng.magnitude(1, 10_000_000_000);
        }
        let full = now < self.full_until;
        if full {
            told.hit_and_tell("disk-no-space");
        }
        full
    }
}
