//! Flips bits of stored data.

use std::collections::BTreeMap;

use crate::disk::DiskState;
use crate::disk::image::{PAGE, SECTOR};
use crate::disk::tree::Ino;
use crate::faults::{Harm, HarmKind};
use crate::seed::Draw;

/// How often to look for a place that can be damaged.
const TRIES: usize = 16;

impl DiskState {
    /// Flips a bit on the disk and in the cache. Returns `None` if the page has changes that are
    /// not durable.
    pub(crate) fn rot(&mut self, ino: Ino, offset: u64) -> Option<Harm> {
        let bit = self.rng.below(8);
        let file = self.tree.file_mut(ino)?;
        let (durable, visible) = (file.durable.read(offset, 1), file.visible.read(offset, 1));
        if durable.is_empty() || durable != visible {
            return None;
        }
        // If the last set bit of a sector goes, the sector can be as it was before its last write.
        // No program can tell that from a lost write, which is another fault.
        let rest = file
            .durable
            .read(offset + 1, (SECTOR - 1 - offset % SECTOR) as usize);
        let is_last = durable[0] == 1 << bit && rest.iter().all(|byte| *byte == 0);
        let flipped = [durable[0] ^ (1 << ((bit + u64::from(is_last)) % 8))];
        let sequence = file
            .visible
            .page(offset / PAGE)
            .map_or(0, |page| page.sequence);
        file.durable.write(offset, &flipped, sequence);
        file.visible.write(offset, &flipped, sequence);
        let path = self.tree.path_of(ino).unwrap_or_default();
        let harm = Harm {
            path,
            offset,
            len: 1,
            kind: HarmKind::BitRot,
        };
        self.faults.strikes.hit_and_tell("damage-bit-rot");
        self.faults.harms.push(harm.clone());
        Some(harm)
    }

    /// Makes a sector unreadable until it is written again.
    pub(crate) fn lose_sector(&mut self, ino: Ino, sector: u64) -> Option<Harm> {
        self.tree
            .file(ino)
            .filter(|file| sector * SECTOR < file.durable.len())?;
        self.faults.latent_sector.strike(ino, sector);
        let path = self.tree.path_of(ino).unwrap_or_default();
        let (offset, len) = (sector * SECTOR, SECTOR);
        let harm = Harm {
            path,
            offset,
            len,
            kind: HarmKind::LatentSector,
        };
        self.faults.harms.push(harm.clone());
        Some(harm)
    }

    /// Chooses a durable byte without newer changes.
    ///
    /// All kinds of files have the same chance, no matter how many there are. So a small file with
    /// a vote is damaged as often as a hundred segments. The kind is the extension, or the name if
    /// there is none. Within a file, these places are preferred: the start, the end, and the starts
    /// of used pages, where batches begin.
    pub(crate) fn choose_victim(&mut self) -> Option<(Ino, u64)> {
        let mut kinds: BTreeMap<String, Vec<(Ino, u64)>> = BTreeMap::new();
        for (path, ino, file) in self.tree.named_files() {
            if file.durable.page_indexes().next().is_none() {
                continue;
            }
            let (dir, name) = path.rsplit_once('/').unwrap_or(("", &path));
            let kind = name.rsplit_once('.').map_or(name, |(_, ending)| ending);
            let len = file.durable.len();
            kinds.entry(kind.to_owned()).or_default().push((ino, len));
            // These directories, such as `__cluster_metadata`, count as another kind.
            if dir
                .rsplit('/')
                .next()
                .is_some_and(|dir| dir.starts_with("__"))
            {
                kinds
                    .entry(format!("__.{kind}"))
                    .or_default()
                    .push((ino, len));
            }
        }
        let count = kinds.len();
        if count == 0 {
            return None;
        }
        // A place with newer changes cannot be damaged, so try another one.
        for _ in 0..TRIES {
            let files = kinds.values().nth(self.rng.index(count))?;
            let (ino, len) = files[self.rng.index(files.len())];
            let pages: Vec<u64> = self.tree.file(ino)?.durable.page_indexes().collect();
            let page = pages[self.rng.index(pages.len())] * PAGE;
            let offset = match self.rng.below(4) {
                0 => self.rng.below(len.min(128)),
                1 => len - 1 - self.rng.below(len.min(4096)),
                2 => (page + self.rng.below(64)).min(len - 1),
                _ => (page + self.rng.below(PAGE)).min(len - 1),
            };
            let file = self.tree.file(ino)?;
            let (durable, visible) = (file.durable.read(offset, 1), file.visible.read(offset, 1));
            if !durable.is_empty() && durable == visible {
                return Some((ino, offset));
            }
        }
        None
    }
}
