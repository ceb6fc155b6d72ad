//! Keeps a reserve of disk space, in the file `disk-reserve`.
//!
//! On a full disk, even deleting needs space: a new `log-state` must be durable before a segment is
//! deleted. So a file of fixed size is kept, and deleted when the disk is full. Then appends are
//! refused, but deletions, checkpoints, committed offsets and metadata use the freed space. The
//! file is created again when there is enough space for it and more.
//!
//! Another program can take the freed space, and a node cannot start without writing. So a second,
//! small file `start-reserve` stays. Each start on a full disk frees half of it.
//!
//! States:
//!
//! * *held*: becomes *given back* when a write fails because the disk is full, or when less than
//!   [`Reserve::margin`] is free.
//! * *given back*: becomes *held* when the reserve and twice the margin are free. So creating the
//!   file does not lead straight back.
//! * *impossible*: the file system cannot allocate space in advance. Then only the free space
//!   counts.

use std::io;
use std::path::{Path, PathBuf};

use env::{Allocation, Disk, File, OpenOptions};

use crate::files;
use crate::job::is_full;

pub const FILE: &str = "disk-reserve";
const START_FILE: &str = "start-reserve";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Holding {
    Held,
    GivenBack,
    Impossible,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Room {
    /// Free bytes, without the reserve.
    pub free: u64,
    /// Whether to refuse appends of clients.
    pub is_low: bool,
}

/// The reserve in one directory.
#[derive(Debug)]
pub struct Reserve<D> {
    disk: D,
    dir: PathBuf,
    bytes: u64,
    holding: Holding,
}

impl<D: Disk> Reserve<D> {
    /// Opens or creates the reserve of `dir` with `bytes`. Zero means no reserve. If the disk is
    /// nearly full, an existing reserve is given back at once, because the start needs space.
    /// Errors are logged, and the next [`Reserve::look`] tries again.
    pub async fn open(disk: D, dir: &Path, bytes: u64) -> Reserve<D> {
        let mut reserve = Reserve {
            disk,
            dir: dir.to_path_buf(),
            bytes,
            holding: Holding::GivenBack,
        };
        let taken = match reserve.adopt_file().await {
            Ok(()) => reserve.look(false).await,
            Err(error) => Err(error),
        };
        if let Err(error) = taken {
            tracing::warn!(path = %reserve.path().display(), %error, "no room is kept back for now");
        }
        if let Err(error) = reserve.free_space_for_start().await {
            tracing::warn!(%error, "cannot use the disk space that is reserved for a start");
        }
        reserve
    }

    async fn free_space_for_start(&self) -> io::Result<()> {
        if self.is_held() {
            return Ok(());
        }
        let options = OpenOptions {
            write: true,
            ..OpenOptions::READ
        };
        let file = match self.disk.open(&self.dir.join(START_FILE), options).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            opened => opened?,
        };
        let half = file.len().await? / 2;
        if self.disk.free_bytes(&self.dir).await? < half / 2 {
            file.set_len(half).await?;
        }
        Ok(())
    }

    /// Uses the file of an earlier process.
    async fn adopt_file(&mut self) -> io::Result<()> {
        let path = self.path();
        match self.disk.open(&path, OpenOptions::READ).await {
            Ok(file) => {
                if self.bytes > 0 && file.len().await? == self.bytes {
                    self.holding = Holding::Held;
                    return Ok(());
                }
                // It has another size.
                self.remove().await
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// The space that must be free besides the reserve.
    #[must_use]
    pub fn margin(&self) -> u64 {
        self.bytes / 8
    }

    /// Whether the reserve exists.
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.holding == Holding::Held
    }

    /// Checks the free space and deletes or creates the reserve. `ran_out` means that a write
    /// failed because the disk is full. This can happen with free space, for example with a quota.
    ///
    /// # Errors
    /// The disk fails. The next call tries again.
    pub async fn look(&mut self, ran_out: bool) -> io::Result<Room> {
        if self.bytes == 0 {
            let free = self.disk.free_bytes(&self.dir).await?;
            return Ok(Room {
                free,
                is_low: false,
            });
        }
        if ran_out && self.holding == Holding::Held {
            self.remove().await?;
            let free = self.disk.free_bytes(&self.dir).await?;
            return Ok(Room { free, is_low: true });
        }
        let mut free = self.disk.free_bytes(&self.dir).await?;
        let is_low = match self.holding {
            Holding::Held if free < self.margin() => {
                self.remove().await?;
                free = self.disk.free_bytes(&self.dir).await?;
                true
            }
            Holding::Held => false,
            Holding::GivenBack if ran_out || free < self.bytes + 2 * self.margin() => true,
            Holding::GivenBack => {
                self.take().await?;
                free = self.disk.free_bytes(&self.dir).await?;
                self.holding == Holding::GivenBack
            }
            Holding::Impossible => ran_out || free < self.bytes,
        };
        Ok(Room { free, is_low })
    }

    fn path(&self) -> PathBuf {
        self.dir.join(FILE)
    }

    /// Tries to create the reserve. Too little space is not an error.
    async fn take(&mut self) -> io::Result<()> {
        match self.allocate().await {
            Ok(()) => self.holding = Holding::Held,
            Err(error) if is_full(&error) => self.remove().await?,
            Err(error) if error.kind() == io::ErrorKind::Unsupported => {
                self.remove().await?;
                self.holding = Holding::Impossible;
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    async fn allocate(&self) -> io::Result<()> {
        for (name, bytes) in [(FILE, self.bytes), (START_FILE, self.bytes.div_ceil(16))] {
            let file = self
                .disk
                .open(&self.dir.join(name), OpenOptions::CREATE)
                .await?;
            // Not synced, because the next start checks the reserve.
            file.allocate(0, bytes, Allocation::Extend).await?;
        }
        Ok(())
    }

    async fn remove(&mut self) -> io::Result<()> {
        files::remove(&self.disk, &self.path()).await?;
        self.holding = Holding::GivenBack;
        Ok(())
    }
}
