//! Keeps a reserve of disk space, in the file `disk-reserve`, and finds the [`Pressure`] on a disk.
//!
//! On a full disk, even deleting needs space: a new `log-state` must be durable before a segment is
//! deleted. A start must write, too. So the node keeps a file, and makes it smaller when the disk
//! is full. It does the same with [inodes](super::spare_inodes).
//!
//! | From | To | When | The file |
//! |---|---|---|---|
//! | `None` | `Full` | a write fails for lack of space, or less than the margin is free | loses half of its size |
//! | `Full` | `Exhausted` | less than the margin is left of that half, or many writes fail | |
//! | `Exhausted` | `Full` | twice the margin is free besides the other half | has that half again |
//! | `Full` | `None` | twice the margin is free besides the whole reserve | has its whole size again |
//!
//! The second half is only lent. While the disk is `Exhausted`, each failed write frees one step of
//! it, and the file takes back what is free beyond the margin. Nothing that keeps its space is
//! written then, so the loan does not run out. Another program can take it, so only a start gets
//! the last sixteenth.
//!
//! A quota does not show in the free space, so the pressure falls only after an allocation has
//! succeeded. If the file system cannot allocate space in advance, only the free space counts.

use std::io;
use std::path::{Path, PathBuf};

use env::{Allocation, Disk, File, OpenOptions};

use crate::dirs::spare_inodes::SpareInodes;
use crate::error::is_full;
use crate::format::files;
use crate::write::space::Pressure;

pub const FILE: &str = "disk-reserve";
/// Older programs kept a part of the reserve in this file.
const OLD_FILE: &str = "start-reserve";
/// After so many failed writes, space that shows as free does not count.
const FAILURES_MAX: u64 = 16;
/// A reserve of at least this size has so many inodes.
const BYTES_WITH_INODES: u64 = 16 << 20;
const INODES: usize = 64;
/// With less free space, XFS creates no file, although it has inodes.
const BYTES_FOR_A_FILE: u64 = 1 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Room {
    /// Free bytes, without the reserve.
    pub free: u64,
    pub pressure: Pressure,
}

impl Room {
    /// Whether to refuse appends of clients.
    #[must_use]
    pub fn is_low(self) -> bool {
        self.pressure != Pressure::None
    }
}

/// The reserve in one directory.
#[derive(Debug)]
pub struct Reserve<D> {
    disk: D,
    dir: PathBuf,
    bytes: u64,
    /// The size of the file.
    held: u64,
    is_exhausted: bool,
    /// Failed writes since the pressure has last changed.
    failures: u64,
    can_allocate: bool,
    inodes: SpareInodes<D>,
    room: Room,
}

impl<D: Disk> Reserve<D> {
    /// Opens or creates the reserve of `dir` with `bytes`. Zero means no reserve. Errors are logged,
    /// and the next [`Reserve::look`] tries again.
    pub async fn open(disk: D, dir: &Path, bytes: u64) -> Reserve<D> {
        let inodes = if bytes < BYTES_WITH_INODES { 0 } else { INODES };
        let mut reserve = Reserve {
            inodes: SpareInodes::new(disk.clone(), dir, inodes),
            disk,
            dir: dir.to_path_buf(),
            bytes,
            held: 0,
            is_exhausted: false,
            failures: 0,
            can_allocate: true,
            room: Room {
                free: u64::MAX,
                pressure: Pressure::None,
            },
        };
        if let Err(error) = reserve.start().await {
            tracing::warn!(event = "disk_reserve_failed",
                path = %reserve.path().display(), %error, "cannot reserve disk space: trying again");
        }
        reserve
    }

    async fn start(&mut self) -> io::Result<()> {
        self.held = match self.disk.open(&self.path(), OpenOptions::READ).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
            file => file?.len().await?,
        };
        files::remove(&self.disk, &self.dir.join(OLD_FILE)).await?;
        self.shrink_to(self.bytes).await?;
        let mut free = self.free().await?;
        if free < self.margin() && self.held == 0 {
            // A power loss can leave the file its blocks without its length.
            files::remove(&self.disk, &self.path()).await?;
            free = self.free().await?;
        }
        if free < self.margin() && self.held <= self.half() {
            self.is_exhausted = true;
            let loan = self.margin().min(self.held.div_ceil(2));
            self.shrink_to(self.held - loan).await?;
        } else {
            self.resize(free, false).await?;
        }
        let inodes = self.inodes.start().await;
        self.note_room(self.free().await?, false);
        inodes
    }

    /// Whether the reserve has its whole size.
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.held == self.bytes
    }

    /// What the start or the last look has found.
    #[must_use]
    pub fn room(&self) -> Room {
        self.room
    }

    /// Checks the free space and changes the size of the reserve. `ran_out` means that a write
    /// failed because the disk is full. This can happen with free space, for example with a quota.
    ///
    /// # Errors
    /// The disk fails. The next call tries again.
    pub async fn look(&mut self, ran_out: bool) -> io::Result<Room> {
        let (held, mut free) = (self.held, self.free().await?);
        let lacked_inodes = free >= BYTES_FOR_A_FILE && self.look_at_inodes(ran_out).await;
        if !lacked_inodes && self.can_allocate {
            self.resize(free, ran_out).await?;
        }
        if self.held != held {
            free = self.free().await?;
        }
        self.note_room(free, ran_out);
        Ok(self.room)
    }

    /// An error here must not keep the bytes of the reserve from the node.
    async fn look_at_inodes(&mut self, ran_out: bool) -> bool {
        self.inodes.look(ran_out).await.unwrap_or_else(|error| {
            tracing::debug!(dir = %self.dir.display(), %error, "cannot reserve inodes");
            false
        })
    }

    fn note_room(&mut self, free: u64, ran_out: bool) {
        let (is_full, is_exhausted) = match self.can_allocate {
            true => (!self.is_held(), self.is_exhausted),
            false => (ran_out || free < self.bytes, free < self.half()),
        };
        let pressure = if is_exhausted {
            Pressure::Exhausted
        } else if self.inodes.is_short() {
            Pressure::NoInodes
        } else if is_full {
            Pressure::Full
        } else {
            Pressure::None
        };
        self.room = Room { free, pressure };
    }

    async fn resize(&mut self, free: u64, ran_out: bool) -> io::Result<()> {
        let (half, margin) = (self.half(), self.margin());
        if self.held > half && (ran_out || free < margin) {
            self.failures = 0;
            return self.shrink_to(half).await;
        }
        if self.is_held() {
            return Ok(());
        }
        self.failures += u64::from(ran_out);
        let total = free.saturating_add(self.held);
        let was_exhausted = self.is_exhausted;
        self.is_exhausted |= total < half + margin || self.failures >= FAILURES_MAX;
        if ran_out || self.is_exhausted != was_exhausted {
            let is_needed = ran_out || free < self.step();
            if self.is_exhausted && is_needed {
                let kept = self.held.saturating_sub(self.step());
                self.shrink_to(kept.max(self.bytes / 16)).await?;
            }
        } else if total >= self.bytes + 2 * margin && self.grow_to(self.bytes).await? {
            (self.is_exhausted, self.failures) = (false, 0);
        } else if self.is_exhausted
            && total >= half + 2 * margin
            && self.grow_to(half + margin).await?
        {
            self.shrink_to(half).await?;
            (self.is_exhausted, self.failures) = (false, 0);
        } else {
            self.grow_to(total.saturating_sub(margin).min(half)).await?;
        }
        Ok(())
    }

    fn half(&self) -> u64 {
        self.bytes / 2
    }

    /// The space that must be free besides the reserve.
    fn margin(&self) -> u64 {
        self.bytes / 8
    }

    fn step(&self) -> u64 {
        self.bytes / 16
    }

    fn path(&self) -> PathBuf {
        self.dir.join(FILE)
    }

    async fn free(&self) -> io::Result<u64> {
        self.disk.free_bytes(&self.dir).await
    }

    /// Returns whether the file has this size. Too little space is not an error.
    async fn grow_to(&mut self, bytes: u64) -> io::Result<bool> {
        if bytes <= self.held || !self.can_allocate {
            return Ok(self.can_allocate);
        }
        let file = match self.disk.open(&self.path(), OpenOptions::CREATE).await {
            Err(error) if is_full(&error) => return Ok(false),
            file => file?,
        };
        // XFS wants free space for the whole range, even for a part that is allocated.
        let from = file.len().await?.min(self.held);
        // Not synced, because the next start checks the reserve.
        match file.allocate(from, bytes - from, Allocation::Extend).await {
            Ok(()) => self.held = bytes,
            // ext4 keeps the blocks that it has found.
            Err(error) if is_full(&error) => file.set_len(from).await?,
            Err(error) if error.kind() == io::ErrorKind::Unsupported => {
                files::remove(&self.disk, &self.path()).await?;
                (self.held, self.can_allocate) = (0, false);
            }
            Err(error) => return Err(error),
        }
        Ok(self.held == bytes)
    }

    async fn shrink_to(&mut self, bytes: u64) -> io::Result<()> {
        if bytes >= self.held {
            return Ok(());
        }
        if bytes == 0 {
            files::remove(&self.disk, &self.path()).await?;
        } else {
            let file = self.disk.open(&self.path(), OpenOptions::CREATE).await?;
            file.set_len(bytes).await?;
        }
        self.held = bytes;
        Ok(())
    }
}
