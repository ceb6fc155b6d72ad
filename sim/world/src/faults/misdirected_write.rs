//! Writes to a wrong place, in the same file or in another one.

use crate::disk::image::SECTOR;
use crate::disk::tree::{Ino, Tree};
use crate::faults::{Harm, HarmKind, HarmLog};
use crate::profile::DiskProfile;
use crate::seed::{ChaCha8Rng, Draw};

pub(crate) struct MisdirectedWrite {
    ppm: u32,
    armed: bool,
    permitted: bool,
}

impl MisdirectedWrite {
    pub(crate) fn new(profile: &DiskProfile) -> MisdirectedWrite {
        MisdirectedWrite {
            ppm: profile.misdirect_ppm,
            armed: false,
            permitted: false,
        }
    }

    pub(crate) fn permit(&mut self, permitted: bool) {
        self.permitted = permitted;
    }

    /// Misdirects the next write.
    pub(crate) fn arm(&mut self) {
        self.armed = true;
    }

    pub(crate) fn heal(&mut self) {
        (self.ppm, self.armed) = (0, false);
    }

    /// The wrong place, if this write is misdirected.
    pub(crate) fn redirect(
        &mut self,
        rng: &mut ChaCha8Rng,
        tree: &Tree,
        harms: &HarmLog,
        ino: Ino,
        offset: u64,
        len: u64,
    ) -> Option<(Ino, u64)> {
        let armed = std::mem::take(&mut self.armed);
        if !self.permitted || len == 0 || !(armed || rng.chance(self.ppm)) {
            return None;
        }
        // The wrong place has the same alignment and is inside an existing file.
        let others: Vec<(Ino, u64)> = tree
            .files()
            .filter(|(_, file)| file.durable.len() >= len)
            .map(|(ino, file)| (ino, file.durable.len()))
            .collect();
        if others.is_empty() {
            return None;
        }
        let (other, room) = others[rng.index(others.len())];
        let sectors = (room - len) / SECTOR + 1;
        let at = rng.below(sectors) * SECTOR + offset % SECTOR;
        // Records that wait for their sync have no proof, so no broker can tell a foreign batch from
        // one of them (`docs/internals/storage.md`).
        let is_unsynced = tree.file(other).is_some_and(|it| it.awaits_sync(at, len));
        if (other == ino && at == offset) || at + len > room || is_unsynced {
            return None;
        }
        for (ino, offset, kind) in [
            (ino, offset, HarmKind::MisdirectedAway),
            (other, at, HarmKind::MisdirectedHere),
        ] {
            let path = tree.path_of(ino).unwrap_or_default();
            harms.push(Harm {
                path,
                offset,
                len,
                kind,
            });
        }
        Some((other, at))
    }
}
