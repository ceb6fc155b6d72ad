//! What remains on a disk after a power loss.
//!
//! Any subset of the changes after the last sync remains, and any subset of the sectors of a write.
//! But some power losses keep nothing, everything, or everything up to some time. Real machines do
//! that, too, and some bugs show only then.
//! machines do that too, and code that expects chaos may fail on order.

use bytes::Bytes;

use crate::disk::DiskState;
use crate::disk::calls::Request;
use crate::disk::file::{Change, FileNode};
use crate::disk::image::{Image, SECTOR};
use crate::executor::TimerId;
use crate::faults::{Harm, HarmKind};
use crate::profile::DiskProfile;
use crate::seed::{ChaCha8Rng, Draw};
use crate::strikes::Strikes;

/// What remains of changes that are not durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Leaves {
    /// Nothing.
    Nothing,
    /// Everything.
    Everything,
    /// The first changes of each file, and of the names.
    Prefix,
    /// A random subset. Each change remains with this chance in millionths. Writes can be torn.
    Any(u32),
}

/// A part of the changes that are not durable. It remains completely or not at all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Piece<'a> {
    /// A name was created, deleted or renamed.
    Name {
        /// The name in its directory.
        name: &'a str,
    },
    /// The length of a file changed.
    Length {
        /// The number of the file, among files with such changes.
        file: u64,
        /// The new length.
        len: u64,
    },
    /// A sector, or the written part of it.
    Sector {
        /// The number of the file, among files with such changes.
        file: u64,
        /// The number of the sector in the file.
        sector: u64,
    },
}

/// Decides whether each part remains. It is called in the order of the changes, for names first.
pub type Keep<'a> = &'a mut dyn FnMut(Piece<'_>) -> bool;

pub(crate) struct PowerLoss {
    tail_garbage_ppm: u32,
    garbage_in_new_sectors: bool,
    permitted: bool,
}

impl PowerLoss {
    pub(crate) fn new(profile: &DiskProfile) -> PowerLoss {
        PowerLoss {
            tail_garbage_ppm: profile.tail_garbage_ppm,
            garbage_in_new_sectors: profile.garbage_in_new_sectors,
            permitted: false,
        }
    }

    pub(crate) fn permit(&mut self, permitted: bool) {
        self.permitted = permitted;
    }
}

impl Leaves {
    /// Chooses one at random.
    pub(crate) fn draw(rng: &mut ChaCha8Rng) -> Leaves {
        match rng.below(10) {
            0 => Leaves::Nothing,
            1 => Leaves::Everything,
            2..4 => Leaves::Prefix,
            _ => Leaves::Any(rng.between(50_000, 950_000) as u32),
        }
    }
}

impl DiskState {
    /// Ends the process and drops changes that are not durable. Returns the timers to cancel.
    pub(crate) fn lose_power(&mut self, now: u64, leaves: Leaves) -> Vec<TimerId> {
        // A call in progress may have made a change, but not a durable one.
        let calls = self.calls.take_all();
        let mut timers = Vec::new();
        for call in calls {
            timers.extend(call.timers.into_iter().flatten());
            let durable_at_once =
                matches!(call.request, Request::Sync { .. } | Request::SyncDir { .. });
            if call.result.is_none()
                && call.request.changes()
                && !durable_at_once
                && self.rng.coin()
            {
                let _ = self.execute(now, &call.request);
            }
        }
        let changes = std::mem::take(&mut self.tree.changes);
        let mut left = self.rng.index(changes.len() + 1);
        let (rng, strikes) = (&mut self.rng, &mut self.faults.strikes);
        self.tree.settle(changes, |_| {
            let keep = match leaves {
                Leaves::Nothing => false,
                Leaves::Everything => true,
                Leaves::Prefix => {
                    let keep = left > 0;
                    left = left.saturating_sub(1);
                    keep
                }
                Leaves::Any(ppm) => rng.chance(ppm),
            };
            if !keep {
                strikes.hit("crash-name-lost");
            }
            keep
        });
        self.tree.remount();
        let inos: Vec<u64> = self.tree.files().map(|(ino, _)| ino).collect();
        for ino in inos {
            let Some(file) = self.tree.file_mut(ino) else {
                continue;
            };
            let faults = &mut self.faults;
            let garbled = lose(
                &mut self.rng,
                &faults.power_loss,
                &mut faults.strikes,
                file,
                leaves,
            );
            for (offset, len) in garbled {
                let path = self.tree.path_of(ino).unwrap_or_default();
                self.faults.harms.push(Harm {
                    path,
                    offset,
                    len,
                    kind: HarmKind::TailGarbage,
                });
            }
        }
        self.process_died();
        timers
    }
}

impl DiskState {
    /// Ends the process and keeps exactly those changes that `keep` accepts. Calls in progress
    /// count as done.
    pub(crate) fn lose_power_keeping(&mut self, now: u64, keep: Keep<'_>) -> Vec<TimerId> {
        let mut timers = Vec::new();
        for call in self.calls.take_all() {
            timers.extend(call.timers.into_iter().flatten());
            let durable_at_once =
                matches!(call.request, Request::Sync { .. } | Request::SyncDir { .. });
            if call.result.is_none() && call.request.changes() && !durable_at_once {
                let _ = self.execute(now, &call.request);
            }
        }
        let changes = std::mem::take(&mut self.tree.changes);
        self.tree
            .settle(changes, |change| keep(Piece::Name { name: &change.name }));
        self.tree.remount();
        let inos: Vec<u64> = self.tree.files().map(|(ino, _)| ino).collect();
        for ino in inos {
            let Some(file) = self.tree.file_mut(ino) else {
                continue;
            };
            for change in std::mem::take(&mut file.pending) {
                match change.change {
                    Change::SetLen(len) => {
                        if keep(Piece::Length { file: ino, len }) {
                            file.durable.set_len(len, change.sequence);
                        }
                    }
                    Change::Write { offset, data } => {
                        let end = offset + data.len() as u64;
                        for sector in offset / SECTOR..end.div_ceil(SECTOR) {
                            if keep(Piece::Sector { file: ino, sector }) {
                                let from = offset.max(sector * SECTOR);
                                let until = end.min((sector + 1) * SECTOR);
                                let part = (from - offset) as usize..(until - offset) as usize;
                                file.durable.write(from, &data[part], change.sequence);
                            }
                        }
                    }
                }
            }
            file.visible = file.durable.clone();
            file.phantom.clear();
        }
        self.process_died();
        timers
    }
}

/// Drops changes of a file that are not durable. Returns the sectors that contain garbage now.
fn lose(
    rng: &mut ChaCha8Rng,
    fault: &PowerLoss,
    strikes: &mut Strikes,
    file: &mut FileNode,
    leaves: Leaves,
) -> Vec<(u64, u64)> {
    let before = if file.pending.is_empty() {
        Image::default()
    } else {
        file.durable.clone()
    };
    let pending = std::mem::take(&mut file.pending);
    let mut left = rng.index(pending.len() + 1);
    let mut garbled = Vec::new();
    for change in &pending {
        let whole = match leaves {
            Leaves::Nothing => false,
            Leaves::Everything => true,
            Leaves::Prefix => {
                let keep = left > 0;
                left = left.saturating_sub(1);
                if left == 0
                    && keep
                    && let Change::Write { offset, data } = &change.change
                {
                    // The last write ends at a sector boundary.
                    let sectors = (data.len() as u64).div_ceil(SECTOR);
                    let end =
                        ((offset / SECTOR + rng.below(sectors + 1)) * SECTOR).max(*offset) - offset;
                    let part = data.slice(..(end as usize).min(data.len()));
                    if part.len() < data.len() {
                        strikes.hit("crash-write-torn");
                    }
                    file.durable.write(*offset, &part, change.sequence);
                    continue;
                }
                keep
            }
            Leaves::Any(ppm) => rng.chance(ppm),
        };
        match &change.change {
            Change::SetLen(len) if whole => {
                file.durable.set_len(*len, change.sequence);
            }
            Change::SetLen(_) => {}
            Change::Write { offset, data } if whole => {
                file.durable.write(*offset, data, change.sequence);
            }
            Change::Write { offset, data } => {
                if !matches!(leaves, Leaves::Any(_)) {
                    strikes.hit("crash-write-lost");
                } else {
                    tear(
                        rng,
                        fault,
                        strikes,
                        file,
                        *offset,
                        data,
                        change.sequence,
                        &mut garbled,
                        &before,
                    );
                }
            }
        }
    }
    file.visible = file.durable.clone();
    file.phantom.clear();
    garbled
}

/// Writes any subset of the sectors of a write.
fn tear(
    rng: &mut ChaCha8Rng,
    fault: &PowerLoss,
    strikes: &mut Strikes,
    file: &mut FileNode,
    offset: u64,
    data: &Bytes,
    sequence: u64,
    garbled: &mut Vec<(u64, u64)>,
    before: &Image,
) {
    let end = offset + data.len() as u64;
    // The new length can remain without the bytes.
    if rng.below(4) == 0 {
        if file.durable.len() < end {
            strikes.hit("crash-length-without-bytes");
        }
        file.durable.grow(end);
    }
    if rng.coin() {
        strikes.hit("crash-write-lost");
        return;
    }
    let keep_ppm = rng.between(1, 999_999) as u32;
    let mut lost = 0;
    for sector in offset / SECTOR..end.div_ceil(SECTOR) {
        let from = offset.max(sector * SECTOR);
        let until = end.min((sector + 1) * SECTOR);
        let is_new = !before.has_sector(sector);
        let garbage = if is_new {
            fault.garbage_in_new_sectors && rng.chance(50_000)
        } else {
            fault.permitted && rng.chance(fault.tail_garbage_ppm)
        };
        if garbage {
            let mut noise = [0u8; SECTOR as usize];
            for chunk in noise.as_chunks_mut().0 {
                *chunk = rng.word().to_le_bytes();
            }
            lost += 1;
            strikes.hit_and_tell(if is_new {
                "crash-garbage-in-new-sector"
            } else {
                "damage-tail-garbage"
            });
            if is_new {
                let part = &noise[(from % SECTOR) as usize..][..(until - from) as usize];
                file.durable.write(from, part, sequence);
            } else {
                let until = ((sector + 1) * SECTOR).min(file.durable.len().max(until));
                let len = until - sector * SECTOR;
                file.durable
                    .write(sector * SECTOR, &noise[..len as usize], sequence);
                garbled.push((sector * SECTOR, len));
            }
        } else if rng.chance(keep_ppm) {
            let part = &data[(from - offset) as usize..(until - offset) as usize];
            file.durable.write(from, part, sequence);
        } else {
            lost += 1;
        }
    }
    if lost > 0 {
        strikes.hit("crash-write-torn");
    }
}
