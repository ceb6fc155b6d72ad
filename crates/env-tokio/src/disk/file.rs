//! Reading and writing an open file.

use std::future::Future;
use std::io::{self, IoSlice};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Instant;

use bytes::Bytes;
use env::{Allocation, File, IoClass, Mutex, OpenMode, SyncKind};
use flow::device::{IoSchedule, STEP_UNIT_BYTES};
use rustix::io::Errno;

use super::Shared;
use super::buffers::Block;
use super::locks::Tenure;
use super::sync::{self, Volume, Waiters};
use crate::pool::Pool;

/// The highest number of buffers in a system call (`IOV_MAX`).
const VECTOR_MAX: usize = 1024;

/// For larger reads, check the length of the file first, so that a wrong length does not allocate
/// too much memory.
const UNCHECKED_READ_MAX: usize = 1 << 20;
/// The first large read of a file counts as cold.
const UNREAD: u32 = 1 << 31;

#[derive(Clone, Debug)]
pub struct TokioFile {
    file: Arc<OpenFile>,
    class: IoClass,
}

/// The shared part of all clones of a [`TokioFile`].
#[derive(Debug)]
pub(super) struct OpenFile {
    /// `None` only while it is dropped.
    fd: Option<OwnedFd>,
    volume: Arc<Volume>,
    direct: bool,
    writable: bool,
    tenure: Tenure,
    /// Set after a failed sync, and never cleared.
    dead: AtomicBool,
    /// Cleared if the file system cannot read from the page cache alone.
    nowait: AtomicBool,
    /// A bit for each of the last large reads: whether the page cache lacked some of it. It is [`UNREAD`] at first.
    misses: AtomicU32,
    pub(super) waiters: Mutex<Waiters>,
    /// The threads that cut and close the file.
    pool: Pool,
    shared: Arc<Shared>,
}

impl OpenFile {
    pub(super) fn new(
        fd: OwnedFd,
        volume: Arc<Volume>,
        direct: bool,
        writable: bool,
        tenure: Tenure,
        pool: Pool,
        shared: Arc<Shared>,
    ) -> OpenFile {
        shared.open_files.fetch_add(1, Ordering::Relaxed);
        OpenFile {
            fd: Some(fd),
            volume,
            direct,
            writable,
            tenure,
            dead: AtomicBool::new(false),
            nowait: AtomicBool::new(true),
            misses: AtomicU32::new(UNREAD),
            waiters: Mutex::default(),
            pool,
            shared,
        }
    }

    pub(super) fn fd(&self) -> BorrowedFd<'_> {
        self.fd.as_ref().expect("open until it is dropped").as_fd()
    }

    pub(super) fn volume(&self) -> &Arc<Volume> {
        &self.volume
    }

    pub(super) fn kill(&self) {
        self.dead.store(true, Ordering::Release);
    }

    pub(super) fn is_dead(&self) -> bool {
        self.dead.load(Ordering::Acquire)
    }

    /// Fails if a sync of this file has failed.
    pub(super) fn alive(&self) -> io::Result<()> {
        if self.is_dead() {
            return Err(io::Error::other(
                "an earlier sync of this file failed: what it holds is unknown until it is opened anew \
                 and checked",
            ));
        }
        Ok(())
    }

    /// Checks that the file can be changed.
    fn may_change(&self) -> io::Result<()> {
        if !self.writable {
            return Err(io::Error::new(
                io::ErrorKind::PermissionDenied,
                "the file is open for reading only",
            ));
        }
        self.alive()
    }

    fn len(&self) -> io::Result<u64> {
        let stat = rustix::fs::fstat(self.fd())?;
        Ok(u64::try_from(stat.st_size).expect("a file's size is not negative"))
    }

    /// Fills `room`, starting after `filled` bytes. Returns how many bytes are filled. Stops at the end
    /// of the file.
    fn read_blocking(&self, offset: u64, room: &mut [u8], mut filled: usize) -> io::Result<usize> {
        while filled < room.len() {
            let at = offset.saturating_add(filled as u64);
            match rustix::io::pread(self.fd(), &mut room[filled..], at) {
                Ok(0) => break,
                Ok(n) => filled += n,
                Err(Errno::INTR) => continue,
                Err(errno) => return Err(errno.into()),
            }
            if self.direct && !filled.is_multiple_of(OpenMode::ALIGNMENT) {
                // A direct read ends inside a block only at the end of the file.
                break;
            }
        }
        Ok(filled)
    }

    /// Fills `block`, and takes steps for what it needs from the device.
    fn read_large(&self, class: IoClass, offset: u64, block: &mut Block) -> io::Result<usize> {
        let mut filled = 0;
        if !self.direct {
            if self.misses.load(Ordering::Relaxed) == UNREAD {
                // Otherwise the kernel would read megabytes ahead, at its own pace.
                self.shared.calls.advise_random_reads(self.fd());
            }
            let cached = self.read_cached(offset, block)?;
            // Threads can overwrite each other's bits. That only changes who waits.
            let misses = self.misses.load(Ordering::Relaxed) << 1 | u32::from(cached.is_err());
            self.misses.store(misses, Ordering::Relaxed);
            match cached {
                Ok(all) => return Ok(all),
                Err(part) => filled = part,
            }
        }
        let room = block.as_mut();
        let mut end = filled;
        // A step that ends early has found the end of the file.
        while filled == end && end < room.len() {
            filled = self.volume.steps.run(class, room.len() - end, |bytes| {
                end += bytes;
                self.read_blocking(offset, &mut room[..end], filled)
            })?;
        }
        Ok(filled)
    }

    /// Fills `block` from the page cache. Returns `Ok` with the number of bytes if it is complete,
    /// or `Err` with the number of bytes if the rest must be read from the disk.
    fn read_cached(&self, offset: u64, block: &mut Block) -> io::Result<Result<usize, usize>> {
        let room = block.as_mut();
        let mut filled = 0;
        while filled < room.len() {
            let at = offset.saturating_add(filled as u64);
            // The kernel starts to read all that is missing of this part.
            let end = room.len().min(filled + STEP_UNIT_BYTES);
            let part = &mut room[filled..end];
            match self.shared.calls.read_cached(self.fd(), part, at) {
                Ok(0) if at >= self.len()? => break,
                // Linux 5.9 and 5.10 can say this before the end of the file (readv(2)).
                Ok(0) => return Ok(Err(filled)),
                Ok(n) => filled += n,
                Err(Errno::INTR) => {}
                Err(Errno::AGAIN) => return Ok(Err(filled)),
                Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL) => {
                    self.nowait.store(false, Ordering::Relaxed);
                    return Ok(Err(filled));
                }
                Err(errno) => return Err(errno.into()),
            }
        }
        Ok(Ok(filled))
    }

    /// Checks and counts a write. Returns its size.
    fn admit_write(&self, offset: u64, buffers: &[Bytes]) -> io::Result<u64> {
        self.may_change()?;
        let mut len = 0u64;
        for buffer in buffers {
            len = len.saturating_add(buffer.len() as u64);
            let address = buffer.as_ptr() as usize as u64;
            if self.direct && !(is_aligned(buffer.len() as u64) && is_aligned(address)) {
                return Err(unaligned());
            }
        }
        if self.direct && !is_aligned(offset) {
            return Err(unaligned());
        }
        if offset
            .checked_add(len)
            .is_none_or(|end| i64::try_from(end).is_err())
        {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        self.volume.steps.note_written(len);
        Ok(len)
    }

    fn write_blocking(&self, mut offset: u64, buffers: &[Bytes]) -> io::Result<()> {
        let _held = self.tenure.hold()?;
        for chunk in buffers.chunks(VECTOR_MAX) {
            let mut slices: Vec<IoSlice<'_>> = chunk.iter().map(|b| IoSlice::new(b)).collect();
            let mut left = &mut slices[..];
            // Remove empty slices at the start. Otherwise a finished write would look as if it made
            // no progress.
            IoSlice::advance_slices(&mut left, 0);
            while !left.is_empty() {
                let written = match rustix::io::pwritev(self.fd(), left, offset) {
                    Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                    Ok(written) => written,
                    Err(Errno::INTR) => continue,
                    Err(errno) => return Err(errno.into()),
                };
                if self.direct && !written.is_multiple_of(OpenMode::ALIGNMENT) {
                    // The rest is not aligned. A direct write is cut short only if the disk is
                    // full.
                    return Err(io::Error::new(
                        io::ErrorKind::StorageFull,
                        "a direct write was cut short",
                    ));
                }
                offset += written as u64;
                IoSlice::advance_slices(&mut left, written);
            }
        }
        Ok(())
    }
}

impl Drop for OpenFile {
    /// Closes the descriptor on a disk thread. Closing the last descriptor of a deleted file frees
    /// its blocks, which takes milliseconds for a large file.
    fn drop(&mut self) {
        let (fd, open_files) = (self.fd.take(), Arc::clone(&self.shared.open_files));
        self.pool.push(Box::new(move || {
            drop(fd);
            open_files.fetch_sub(1, Ordering::Relaxed);
        }));
    }
}

impl TokioFile {
    pub(super) fn new(file: OpenFile) -> TokioFile {
        TokioFile {
            file: Arc::new(file),
            class: IoClass::default(),
        }
    }

    #[cfg(test)]
    pub(super) fn open_file(&self) -> &OpenFile {
        &self.file
    }

    fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&OpenFile) -> io::Result<T> + Send + 'static,
    ) -> impl Future<Output = io::Result<T>> + Send + 'static {
        let file = Arc::clone(&self.file);
        self.file.pool.run(move || work(&file))
    }
}

fn is_aligned(n: u64) -> bool {
    n.is_multiple_of(OpenMode::ALIGNMENT as u64)
}

fn unaligned() -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidInput,
        format!(
            "a direct read or write must be aligned to {} bytes",
            OpenMode::ALIGNMENT
        ),
    )
}

impl File for TokioFile {
    fn for_class(&self, class: IoClass) -> TokioFile {
        let file = Arc::clone(&self.file);
        TokioFile { file, class }
    }

    fn read_at(
        &self,
        offset: u64,
        len: usize,
    ) -> impl Future<Output = io::Result<Bytes>> + Send + 'static {
        self.read_then(offset, len, |bytes| bytes)
    }

    fn read_then<T: Send + 'static>(
        &self,
        offset: u64,
        len: usize,
        check: impl FnOnce(Bytes) -> T + Send + 'static,
    ) -> impl Future<Output = io::Result<T>> + Send + 'static {
        let this = self.clone();
        async move {
            let (shared, file, class) = (&this.file.shared, &this.file, this.class);
            if file.direct && !(is_aligned(offset) && is_aligned(len as u64)) {
                return Err(unaligned());
            }
            if len == 0 {
                return Ok(check(Bytes::new()));
            }
            if i64::try_from(offset).is_err() {
                return Err(io::ErrorKind::InvalidInput.into());
            }
            let mut len = len;
            if len > UNCHECKED_READ_MAX {
                let rest = file.len()?.saturating_sub(offset);
                len = len.min(usize::try_from(rest).unwrap_or(usize::MAX));
                if len == 0 {
                    return Ok(check(Bytes::new()));
                }
                if file.direct {
                    len = len.next_multiple_of(OpenMode::ALIGNMENT);
                }
            }
            let mut begun = None;
            if !file.direct
                && len <= shared.options.inline_read_bytes_max
                && file.nowait.load(Ordering::Relaxed)
            {
                let mut block = shared.buffers.take(len, false);
                match file.read_cached(offset, &mut block)? {
                    Ok(filled) => return Ok(check(block.freeze(filled))),
                    Err(filled) => begun = Some((block, filled)),
                }
            }
            let is_large = IoSchedule::takes_steps(class, len)
                && (file.direct || file.nowait.load(Ordering::Relaxed));
            let is_cold = file.direct || file.misses.load(Ordering::Relaxed) != 0;
            let threads = match is_large && is_cold {
                true => &file.volume.stepping,
                false => &file.volume.readers,
            };
            let (file, buffers) = (Arc::clone(file), Arc::clone(&shared.buffers));
            let read = move || {
                // New memory can take milliseconds, so the caller's thread does not get it.
                let (mut block, filled) =
                    begun.unwrap_or_else(|| (buffers.take(len, file.direct), 0));
                let filled = match is_large {
                    true => file.read_large(class, offset, &mut block)?,
                    false => file.read_blocking(offset, block.as_mut(), filled)?,
                };
                Ok(block.freeze(filled))
            };
            threads.run(|| read().map(check)).await
        }
    }

    fn write_at(
        &self,
        offset: u64,
        buffers: Vec<Bytes>,
    ) -> impl Future<Output = io::Result<()>> + Send + 'static {
        let this = self.clone();
        async move {
            let file = &this.file;
            let len = file.admit_write(offset, &buffers)?;
            if !file.direct && len <= file.shared.options.inline_write_bytes_max as u64 {
                return file.write_blocking(offset, &buffers);
            }
            let (volume, class) = (Arc::clone(&file.volume), this.class);
            let write = move || {
                let file = &this.file;
                let write = |offset, buffers: &[Bytes]| file.write_blocking(offset, buffers);
                // A buffered write does not reach the device.
                match file.direct && IoSchedule::takes_steps(class, len as usize) {
                    true => file.volume.steps.write(class, offset, buffers, write),
                    false => write(offset, &buffers),
                }
            };
            match class {
                IoClass::Commit => volume.writers.run(write).await,
                _ => volume.copiers.run(write).await,
            }
        }
    }

    fn sync(&self, kind: SyncKind) -> impl Future<Output = io::Result<()>> + Send + 'static {
        sync::sync(Arc::clone(&self.file), self.class, kind)
    }

    fn write_durably(
        &self,
        offset: u64,
        buffers: Vec<Bytes>,
    ) -> impl Future<Output = io::Result<()>> + Send + 'static {
        let file = Arc::clone(&self.file);
        self.file.volume.urgent.run(move || {
            let began = Instant::now();
            file.admit_write(offset, &buffers)?;
            file.write_blocking(offset, &buffers)?;
            file.volume.sync_here(&file, began)
        })
    }

    fn allocate(
        &self,
        offset: u64,
        len: u64,
        allocation: Allocation,
    ) -> impl Future<Output = io::Result<()>> + Send + 'static {
        let file = Arc::clone(&self.file);
        self.file.volume.writers.run(move || {
            file.may_change()?;
            let _held = file.tenure.hold()?;
            if len == 0 {
                return Ok(());
            }
            let calls = file.shared.calls;
            loop {
                return match calls.allocate(file.fd(), offset, len, allocation) {
                    Err(Errno::INTR) => continue,
                    Err(Errno::OPNOTSUPP | Errno::NOSYS) => Err(io::ErrorKind::Unsupported.into()),
                    done => Ok(done?),
                };
            }
        })
    }

    fn set_len(&self, len: u64) -> impl Future<Output = io::Result<()>> + Send + 'static {
        self.run(move |file| {
            file.may_change()?;
            let _held = file.tenure.hold()?;
            loop {
                return match rustix::fs::ftruncate(file.fd(), len) {
                    Err(Errno::INTR) => continue,
                    done => Ok(done?),
                };
            }
        })
    }

    fn len(&self) -> impl Future<Output = io::Result<u64>> + Send + 'static {
        // The inode is in memory while the file is open.
        std::future::ready(self.file.len())
    }
}
