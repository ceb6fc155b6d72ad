//! Faults that scenarios request.

use std::collections::BTreeMap;
use std::path::Path;

use bytes::Bytes;

use crate::disk::DiskState;
use crate::disk::image::{PAGE, SECTOR};
use crate::faults::{AfterFailure, Harm, HarmKind, HarmLog};
use crate::node::NodeId;
use crate::seed::Draw;
use crate::shared::{Core, NOBODY};
use crate::trace::Event;
use crate::world::World;

impl DiskState {
    /// Sets whether the disk can be damaged.
    pub(crate) fn permit(&mut self, permitted: bool) {
        self.faults.permitted = permitted;
        self.faults.misdirected_write.permit(permitted);
        self.faults.stale_read.permit(permitted);
        self.faults.power_loss.permit(permitted);
    }
}

impl World {
    fn disk<T>(
        &mut self,
        node: NodeId,
        kind: &'static str,
        numbers: (u64, u64),
        act: impl FnOnce(&mut DiskState, u64) -> T,
    ) -> T {
        let mut core = self.core();
        let core: &mut Core = &mut core;
        core.trace(
            node.0,
            Event::Fault {
                kind,
                a: numbers.0,
                b: numbers.1,
            },
        );
        let now = core.now;
        let disk = core.disk_of(node.0);
        let done = act(disk, now);
        for kind in disk.faults.strikes.take_fresh() {
            core.trace(node.0, Event::Struck { kind });
        }
        done
    }

    /// A node's disk is never damaged from now on.
    pub fn protect_disk(&mut self, node: NodeId) {
        self.core().disk_of(node.0).permit(false);
    }

    /// Holds back, for a while, what is sent on about half of the directions of a node's
    /// connections. New connections work, so newer messages overtake the old ones.
    pub fn hold_back(&mut self, node: NodeId, for_ns: u64) {
        let core = &mut *self.core();
        core.trace(
            node.0,
            Event::Fault {
                kind: "hold-back",
                a: for_ns,
                b: 0,
            },
        );
        for key in core.network.keys() {
            let held = [core.network.rng.coin(), core.network.rng.coin()];
            let link = core
                .network
                .link(key)
                .filter(|link| link.ends.iter().any(|end| end.node == node.0));
            for (pipe, is_held) in link.into_iter().flat_map(|link| &mut link.pipes).zip(held) {
                if is_held {
                    pipe.last_moment = pipe.last_moment.max(core.now + for_ns);
                }
            }
        }
    }

    /// Makes the next sync of a node fail.
    pub fn fail_next_sync(&mut self, node: NodeId, after: AfterFailure) {
        self.disk(node, "fail-sync", (0, 0), |disk, _| {
            disk.faults.failed_sync.arm(after)
        });
    }

    /// Makes the next reads and writes of a node fail.
    pub fn fail_next_calls(&mut self, node: NodeId, reads: u32, writes: u32) {
        let numbers = (u64::from(reads), u64::from(writes));
        self.disk(node, "io-error", numbers, |disk, _| {
            disk.faults.io_error.arm(reads, writes)
        });
    }

    /// Makes the next calls fail that need disk space.
    pub fn deny_space(&mut self, node: NodeId, calls: u32) {
        let numbers = (u64::from(calls), 0);
        self.disk(node, "no-space", numbers, |disk, _| {
            disk.faults.no_space.arm(calls)
        });
    }

    /// The next write to a file whose path has both `parts` finds no space, even in an allocated
    /// range. File systems that copy on write behave so.
    pub fn deny_space_in(&mut self, node: NodeId, parts: [&str; 2]) {
        self.disk(node, "no-space", (0, 0), |disk, _| {
            disk.faults.no_space.aim(parts)
        });
    }

    /// Bytes that were meant for another place land in a file. Returns false if the disk must not be
    /// damaged, or the range is not durable.
    pub fn misplace(&mut self, node: NodeId, path: &Path, offset: u64, bytes: &[u8]) -> bool {
        let len = bytes.len() as u64;
        let done = self.disk(node, "misplace", (offset, len), |disk, _| {
            let ino = disk
                .tree
                .lookup(path)
                .ok()
                .filter(|_| disk.faults.permitted)?;
            let file = disk
                .tree
                .file_mut(ino)
                .filter(|it| it.pending.is_empty() && offset + len <= it.durable.len())?;
            file.durable.write(offset, bytes, file.sequence);
            file.visible.write(offset, bytes, file.sequence);
            disk.harm(ino, offset, len, HarmKind::MisdirectedHere);
            Some(())
        });
        done.is_some()
    }

    /// Sets the free space of a node's disk. Zero makes it full.
    pub fn set_free_bytes(&mut self, node: NodeId, bytes: u64) {
        self.disk(node, "free-bytes", (bytes, 0), |disk, _| {
            disk.capacity = disk.used + bytes / PAGE;
        });
    }

    /// Makes a node's disk slower for a while.
    pub fn slow_disk(&mut self, node: NodeId, factor: u64, for_ns: u64) {
        self.disk(node, "slow-disk", (factor, for_ns), |disk, now| {
            disk.faults
                .slow_disk
                .slow(now.saturating_add(for_ns), factor);
        });
    }

    /// No disk operation of a node ends for a while.
    pub fn stall_disk(&mut self, node: NodeId, for_ns: u64) {
        self.disk(node, "stall-disk", (for_ns, 0), |disk, now| {
            disk.faults.slow_disk.stall(now.saturating_add(for_ns));
        });
    }

    /// The same for one directory, as if it had a disk of its own.
    pub fn stall_directory(&mut self, node: NodeId, directory: &std::path::Path, for_ns: u64) {
        self.disk(node, "stall-disk", (for_ns, 1), |disk, now| {
            (disk.faults.slow_disk).stall_directory(directory.into(), now.saturating_add(for_ns));
        });
    }

    /// For a while, a call of a node's disk ends late with this chance. The other calls pass it.
    pub fn delay_disk_calls(&mut self, node: NodeId, ppm: u32, for_ns: u64) {
        self.disk(node, "late-calls", (ppm.into(), for_ns), |disk, now| {
            disk.faults.slow_disk.delay(now.saturating_add(for_ns), ppm);
        });
    }

    /// Flips a random bit on a node's disk. Returns `None` if the disk must not be damaged.
    pub fn rot_a_bit(&mut self, node: NodeId) -> Option<Harm> {
        self.disk(node, "bit-rot", (0, 0), |disk, _| {
            if !disk.faults.permitted {
                return None;
            }
            let (ino, offset) = disk.choose_victim()?;
            disk.rot(ino, offset)
        })
    }

    /// Flips a bit of a certain byte, if the disk can be damaged.
    pub fn rot_at(&mut self, node: NodeId, path: &Path, offset: u64) -> Option<Harm> {
        self.disk(node, "bit-rot", (offset, 0), |disk, _| {
            if !disk.faults.permitted {
                return None;
            }
            let ino = disk.tree.lookup(path).ok()?;
            disk.rot(ino, offset)
        })
    }

    /// Makes a random sector on a node's disk unreadable until it is written again. Returns `None`
    /// if the disk must not be damaged.
    pub fn lose_a_sector(&mut self, node: NodeId) -> Option<Harm> {
        self.disk(node, "latent-sector", (0, 0), |disk, _| {
            if !disk.faults.permitted {
                return None;
            }
            let (ino, offset) = disk.choose_victim()?;
            disk.lose_sector(ino, offset / SECTOR)
        })
    }

    /// Makes a certain sector unreadable until it is written again, if the disk can be damaged.
    pub fn lose_sector_at(&mut self, node: NodeId, path: &Path, offset: u64) -> Option<Harm> {
        self.disk(node, "latent-sector", (offset, 0), |disk, _| {
            if !disk.faults.permitted {
                return None;
            }
            let ino = disk.tree.lookup(path).ok()?;
            disk.lose_sector(ino, offset / SECTOR)
        })
    }

    /// Misdirects the next write of a node, if the disk can be damaged.
    pub fn misdirect_next_write(&mut self, node: NodeId) {
        self.disk(node, "misdirect", (0, 0), |disk, _| {
            disk.faults.misdirected_write.arm()
        });
    }

    /// Makes reads return old data after the next write, if the disk can be damaged.
    pub fn stale_reads_after_next_write(&mut self, node: NodeId) {
        self.disk(node, "stale", (0, 0), |disk, _| {
            disk.faults.stale_read.arm()
        });
    }

    /// Replaces a node's disk by an empty one.
    ///
    /// # Panics
    /// If a process is running on the node.
    pub fn empty_disk(&mut self, node: NodeId) {
        assert!(
            !self.is_running(node),
            "disks are changed while nobody uses them"
        );
        self.disk(node, "empty-disk", (0, 0), |disk, _| disk.empty());
    }

    /// Takes a snapshot of a node's disk. The returned function puts it back, while no process runs there.
    ///
    /// # Panics
    /// If a process is running on the node.
    pub fn snapshot_disk(&mut self, node: NodeId) -> impl FnOnce(&mut World) + use<> {
        assert!(!self.is_running(node), "a snapshot has no open files");
        let tree = self.disk(node, "snapshot-disk", (0, 0), |disk, _| disk.tree.clone());
        move |world| {
            assert!(!world.is_running(node), "a snapshot has no open files");
            world.disk(node, "restore-disk", (0, 0), |disk, _| disk.replace(tree));
        }
    }

    /// Moves a directory to the root of the disk for good, as a file system check can. Returns
    /// whether it existed.
    pub fn lose_directory(&mut self, node: NodeId, path: &Path) -> bool {
        self.disk(node, "lose-directory", (0, 0), |disk, _| {
            let lost = format!("/lost-{}", disk.tree.sequence());
            let is_moved = disk.tree.rename(path, Path::new(&lost)).is_ok();
            disk.tree.sync_dir(crate::disk::tree::ROOT, u64::MAX);
            is_moved
        })
    }

    /// Durably moves a directory, and creates the parents of `to`. Returns whether there was one.
    pub fn move_directory(&mut self, node: NodeId, from: &Path, to: &Path) -> bool {
        self.disk(node, "move-directory", (0, 0), |disk, _| {
            let parent = to.parent().unwrap_or(to);
            let is_moved =
                disk.tree.create_dir_all(parent).is_ok() && disk.tree.rename(from, to).is_ok();
            for dir in parent.ancestors() {
                if let Ok(dir) = disk.tree.lookup_dir(dir) {
                    disk.tree.sync_dir(dir, u64::MAX);
                }
            }
            is_moved
        })
    }

    /// Swaps the disks of two nodes.
    ///
    /// # Panics
    /// If a process is running on one of them.
    pub fn swap_disks(&mut self, a: NodeId, b: NodeId) {
        let idle = !self.is_running(a) && !self.is_running(b);
        assert!(idle, "disks are changed while nobody uses them");
        let mut core = self.core();
        let (first, second) = (core.nodes[a.index()].disk, core.nodes[b.index()].disk);
        core.nodes[a.index()].disk = second;
        core.nodes[b.index()].disk = first;
        for disk in [first, second] {
            core.disks[disk as usize].swapped();
        }
        let event = Event::Fault {
            kind: "swap-disks",
            a: u64::from(a.0),
            b: u64::from(b.0),
        };
        core.trace(NOBODY, event);
    }

    /// All damage of a node's disk so far.
    #[must_use]
    pub fn harms(&self, node: NodeId) -> Vec<Harm> {
        self.harm_log(node).after(0)
    }

    /// The log of damage of a node's disk. If the disk is moved to another node, the log moves with
    /// it.
    #[must_use]
    pub fn harm_log(&self, node: NodeId) -> HarmLog {
        self.core().disk_of(node.0).faults.harms.clone()
    }

    /// The files on a node's disk, and the disk space that each uses, in bytes.
    #[must_use]
    pub fn files(&self, node: NodeId) -> BTreeMap<String, u64> {
        let mut core = self.core();
        let disk = core.disk_of(node.0);
        let named = disk.tree.named_files().into_iter();
        named
            .map(|(path, _, file)| (path, file.pages_used() * PAGE))
            .collect()
    }

    /// The names in a directory, in order. Empty if it does not exist.
    #[must_use]
    pub fn list(&self, node: NodeId, dir: &Path) -> Vec<String> {
        let entries = self
            .core()
            .disk_of(node.0)
            .tree
            .list(dir)
            .unwrap_or_default();
        entries.into_iter().map(|entry| entry.name).collect()
    }

    /// The content of a file as processes see it, without the allocated space at its end. Empty if
    /// the file does not exist.
    #[must_use]
    pub fn written_bytes(&self, node: NodeId, path: &Path) -> Bytes {
        let mut core = self.core();
        let tree = &core.disk_of(node.0).tree;
        let Some(file) = tree.lookup(path).ok().and_then(|ino| tree.file(ino)) else {
            return Bytes::new();
        };
        let pages = file
            .visible
            .page_indexes()
            .last()
            .map_or(0, |last| last + 1);
        file.visible.read(0, (pages * PAGE) as usize)
    }

    /// The length of a file. It is zero if the file does not exist.
    #[must_use]
    pub fn file_len(&self, node: NodeId, path: &Path) -> u64 {
        let mut core = self.core();
        let tree = &core.disk_of(node.0).tree;
        let file = tree.lookup(path).ok().and_then(|ino| tree.file(ino));
        file.map_or(0, |it| it.visible.len())
    }

    /// The durable content of a file. Returns `None` if the file does not exist.
    #[must_use]
    pub fn durable_bytes(&self, node: NodeId, path: &Path) -> Option<Bytes> {
        let mut core = self.core();
        let disk = core.disk_of(node.0);
        let file = disk.tree.file(disk.tree.lookup(path).ok()?)?;
        Some(
            file.durable
                .read(0, usize::try_from(file.durable.len()).ok()?),
        )
    }

    /// The durable content of the file that had this name at the last sync of its directory.
    #[must_use]
    pub fn bytes_of_durable_name(&self, node: NodeId, path: &Path) -> Option<Bytes> {
        let mut core = self.core();
        let tree = &core.disk_of(node.0).tree;
        let content = &tree.file(tree.lookup_durable(path)?)?.durable;
        Some(content.read(0, usize::try_from(content.len()).ok()?))
    }

    /// The content of a file as processes see it. Returns `None` if the file does not exist.
    #[must_use]
    pub fn visible_bytes(&self, node: NodeId, path: &Path) -> Option<Bytes> {
        let mut core = self.core();
        let disk = core.disk_of(node.0);
        let file = disk.tree.file(disk.tree.lookup(path).ok()?)?;
        Some(
            file.visible
                .read(0, usize::try_from(file.visible.len()).ok()?),
        )
    }
}
