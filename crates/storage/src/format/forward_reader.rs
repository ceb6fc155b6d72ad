//! Reads the file of a segment forward, and can continue after unreadable parts.

use std::io;

use bytes::{Bytes, BytesMut};
use env::{Disk, File, IoClass, OpenMode};
use futures_util::FutureExt;
use futures_util::future::{self, BoxFuture};
use records::BatchHeader;
use records::layout::{self, HEADER_SIZE, MAGIC_AT};
use types::Offset;

const WINDOW: usize = 1 << 20;
const BLOCK: u64 = OpenMode::ALIGNMENT as u64;

/// A file that is read forward in windows.
pub(crate) struct ForwardReader<D: Disk> {
    file: Option<D::File>,
    len: u64,
    window: Bytes,
    start: u64,
    reads_ahead: bool,
    /// The window that ends at `start`, if this one was read ahead.
    previous: Bytes,
    /// The running read of the next window.
    next: Option<BoxFuture<'static, io::Result<Bytes>>>,
}

impl<D: Disk> ForwardReader<D> {
    /// Reads `file` of `len` bytes. Without a file, it is empty.
    pub(crate) fn new(file: Option<D::File>, len: u64, class: IoClass) -> ForwardReader<D> {
        let len = if file.is_some() { len } else { 0 };
        ForwardReader {
            file: file.map(|it| it.for_class(class)),
            len,
            window: Bytes::new(),
            start: 0,
            reads_ahead: false,
            previous: Bytes::new(),
            next: None,
        }
    }

    /// The disk reads the next window while the caller works on this one, and reads no byte twice.
    pub(crate) fn reading_ahead(mut self) -> ForwardReader<D> {
        self.reads_ahead = true;
        self
    }

    pub(crate) fn len(&self) -> u64 {
        self.len
    }

    /// Returns `len` bytes from `from` on, fewer only at the end of the file.
    ///
    /// # Errors
    /// These bytes, or their blocks, cannot be read.
    pub(crate) async fn bytes(&mut self, from: u64, len: usize) -> io::Result<Bytes> {
        let end = (from + len as u64).min(self.len);
        if from >= end {
            return Ok(Bytes::new());
        }
        if end > self.window_end()
            && let Some(next) = self.next.take()
            // After an error, the read below finds the blocks that can be read.
            && let Ok(next) = next.await
        {
            self.start = self.window_end();
            self.previous = std::mem::replace(&mut self.window, next);
        }
        if from + (self.previous.len() as u64) < self.start || end > self.window_end() {
            self.read_window(from, end).await?;
        }
        self.read_ahead();
        let part = |window: &Bytes, start: u64| {
            let at = |position: u64| (position.saturating_sub(start) as usize).min(window.len());
            window.slice(at(from)..at(end))
        };
        let head = part(&self.previous, self.start - self.previous.len() as u64);
        let rest = part(&self.window, self.start);
        Ok(match head.is_empty() {
            true => rest,
            false => [head, rest].concat().into(),
        })
    }

    fn window_end(&self) -> u64 {
        self.start + self.window.len() as u64
    }

    async fn read_window(&mut self, from: u64, end: u64) -> io::Result<()> {
        let file = self.file.as_ref().expect("without a file, it is empty");
        let start = from - from % BLOCK;
        let want = (end - start).max(WINDOW as u64).next_multiple_of(BLOCK);
        self.window = match file.read_at(start, want as usize).await {
            Ok(bytes) => bytes,
            // Some block in the window is unreadable. Read only the blocks that are needed.
            Err(_) => {
                let mut bytes = BytesMut::new();
                for at in (start..end).step_by(BLOCK as usize) {
                    bytes.extend_from_slice(&file.read_at(at, BLOCK as usize).await?);
                }
                bytes.freeze()
            }
        };
        (self.start, self.previous, self.next) = (start, Bytes::new(), None);
        Ok(())
    }

    fn read_ahead(&mut self) {
        let is_due = self.reads_ahead && self.next.is_none() && self.window_end() < self.len;
        if let Some(file) = self.file.as_ref().filter(|_| is_due) {
            let len = self.window.len().max(WINDOW);
            let mut read = file.read_at(self.window_end(), len).boxed();
            // A read starts with its first poll.
            let done = (&mut read).now_or_never();
            self.next = Some(done.map_or(read, |done| future::ready(done).boxed()));
        }
    }

    /// The header at `at`. `None` if the bytes there are not a header.
    pub(crate) async fn header(&mut self, at: u64) -> io::Result<Option<BatchHeader>> {
        Ok(BatchHeader::parse(&self.bytes(at, HEADER_SIZE).await?).ok())
    }

    /// The batch at `at`, which has `header`. `None` if it is incomplete or fails its checksum.
    pub(crate) async fn valid_batch(
        &mut self,
        at: u64,
        header: &BatchHeader,
    ) -> io::Result<Option<Bytes>> {
        let size = header.total_size();
        if at + size as u64 > self.len {
            return Ok(None);
        }
        let batch = self.bytes(at, size).await?;
        Ok((batch.len() == size && layout::verify_crc(&batch).is_ok()).then_some(batch))
    }

    /// Whether all bytes from `from` to `end` are zero.
    pub(crate) async fn is_zero(&mut self, from: u64, end: u64) -> io::Result<bool> {
        let mut at = from;
        while at < end.min(self.len) {
            let len = (end.min(self.len) - at).min(WINDOW as u64 / 2) as usize;
            let bytes = self.bytes(at, len).await?;
            if bytes.is_empty() {
                break;
            }
            if !is_zero(&bytes) {
                return Ok(false);
            }
            at += bytes.len() as u64;
        }
        Ok(true)
    }

    /// Finds the next valid batch from the position `from` on whose base offset is after `after`.
    pub(crate) async fn find_batch(
        &mut self,
        from: u64,
        after: Offset,
    ) -> Option<(u64, BatchHeader)> {
        let (mut at, mut careful_to) = (from, 0);
        while at + HEADER_SIZE as u64 <= self.len {
            // Near an unreadable block, the search takes the headers that begin in one block at a time.
            let block_end = (at + 1).next_multiple_of(BLOCK);
            let mut read = Err(io::ErrorKind::Other.into());
            if at >= careful_to {
                read = self.bytes(at, WINDOW / 2).await;
                careful_to = if read.is_ok() {
                    0
                } else {
                    at + WINDOW as u64 / 2
                };
            }
            let rest = (block_end - at) as usize;
            for len in [rest + HEADER_SIZE - 1, rest] {
                if read.is_err() && len >= HEADER_SIZE {
                    read = self.bytes(at, len).await;
                }
            }
            let Ok(bytes) = read else {
                at = block_end;
                continue;
            };
            if bytes.len() < HEADER_SIZE {
                return None;
            }
            for i in 0..=bytes.len() - HEADER_SIZE {
                if bytes[i + MAGIC_AT] != 2 {
                    continue;
                }
                let Ok(header) = BatchHeader::parse(&bytes[i..i + HEADER_SIZE]) else {
                    continue;
                };
                let distance = header.base_offset.0.checked_sub(after.0);
                if distance.is_some_and(|distance| (1..=i64::from(i32::MAX)).contains(&distance))
                    && let Ok(Some(_)) = self.valid_batch(at + i as u64, &header).await
                {
                    return Some((at + i as u64, header));
                }
            }
            at += (bytes.len() - HEADER_SIZE + 1) as u64;
        }
        None
    }
}

/// Compares 4 KiB at a time, which is faster than a loop over the bytes.
pub(crate) fn is_zero(bytes: &[u8]) -> bool {
    const ZEROS: [u8; 4096] = [0; 4096];
    bytes
        .chunks(ZEROS.len())
        .all(|piece| *piece == ZEROS[..piece.len()])
}
