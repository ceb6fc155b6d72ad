//! Reads the file of a segment forward, and can continue after unreadable parts.

use std::io;

use bytes::{Bytes, BytesMut};
use env::{Disk, File, OpenMode};
use records::BatchHeader;
use records::layout::{self, HEADER_SIZE, MAGIC_AT};
use types::Offset;

const WINDOW: usize = 1 << 20;
const BLOCK: u64 = OpenMode::ALIGNMENT as u64;

/// A file that is read forward in windows.
pub(crate) struct Source<D: Disk> {
    file: Option<D::File>,
    len: u64,
    window: Bytes,
    start: u64,
}

impl<D: Disk> Source<D> {
    /// Reads `file` of `len` bytes. Without a file, it is empty.
    pub(crate) fn new(file: Option<D::File>, len: u64) -> Source<D> {
        let len = if file.is_some() { len } else { 0 };
        Source {
            file,
            len,
            window: Bytes::new(),
            start: 0,
        }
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
        let Some(file) = &self.file else {
            return Ok(Bytes::new());
        };
        let window_end = self.start + self.window.len() as u64;
        if from < self.start || end > window_end {
            let start = from - from % BLOCK;
            let want = (end - start).max(WINDOW as u64).next_multiple_of(BLOCK);
            let read = file.read_at(start, want as usize).await;
            self.window = match read {
                Ok(bytes) => bytes,
                // Some block in the window is unreadable. Read only the blocks that are needed.
                Err(_) => {
                    let mut bytes = BytesMut::new();
                    let mut at = start;
                    while at < end {
                        bytes.extend_from_slice(&file.read_at(at, BLOCK as usize).await?);
                        at += BLOCK;
                    }
                    bytes.freeze()
                }
            };
            self.start = start;
        }
        let at = (from - self.start) as usize;
        let to = ((end - self.start) as usize).min(self.window.len());
        Ok(self.window.slice(at.min(to)..to))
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
        let mut at = from;
        while at + HEADER_SIZE as u64 <= self.len {
            let Ok(bytes) = self.bytes(at, WINDOW / 2).await else {
                at = (at + 1).next_multiple_of(BLOCK);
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
