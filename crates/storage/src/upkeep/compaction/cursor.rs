//! Reads a closed segment in pieces and checks that its batches are the ones that were written.
//!
//! The pass computes a new checksum chain for the new segment. So it must check each batch, and the
//! old chain at the end of the segment. Otherwise it could accept a valid batch of another log.

use bytes::Bytes;
use env::Disk;
use records::layout::{HEADER_SIZE, verify_crc};
use records::{Batch, BatchHeader};
use types::Offset;

use crate::error::is_starved;
use crate::format::forward_reader::ForwardReader;
use crate::format::index;
use crate::format::state::SegmentRow;
use crate::upkeep::compaction::CompactionError;

/// A position in a segment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cursor {
    row: SegmentRow,
    position: u32,
    next: Offset,
    chain: u32,
}

impl Cursor {
    pub(crate) fn start(row: &SegmentRow, seed: u32) -> Cursor {
        Cursor {
            row: *row,
            position: 0,
            next: Offset(row.base),
            chain: seed,
        }
    }

    /// Reads about `len` bytes, at least one whole batch. Returns `None` at the end of the segment.
    ///
    /// # Errors
    /// [`CompactionError::Damaged`], or the disk fails.
    pub(crate) async fn read<D: Disk>(
        &self,
        source: &mut ForwardReader<D>,
        len: usize,
    ) -> Result<Option<Bytes>, CompactionError> {
        let rest = (self.row.size - self.position) as usize;
        if rest == 0 {
            let is_proven = self.chain == self.row.chain;
            let error = self.damaged("its batches are not those that were written");
            return is_proven.then_some(None).ok_or(error);
        }
        let bytes = self.bytes(source, len.max(HEADER_SIZE).min(rest)).await?;
        let header = BatchHeader::parse(&bytes);
        let header = header.map_err(|error| self.damaged(error))?;
        let size = header.total_size();
        if size <= bytes.len() {
            return Ok(Some(bytes));
        }
        if size > rest {
            return Err(self.damaged("a batch declares more bytes than there are"));
        }
        self.bytes(source, size).await.map(Some)
    }

    async fn bytes<D: Disk>(
        &self,
        source: &mut ForwardReader<D>,
        len: usize,
    ) -> Result<Bytes, CompactionError> {
        match source.bytes(u64::from(self.position), len).await {
            Ok(bytes) if bytes.len() == len => Ok(bytes),
            Ok(_) => Err(self.damaged("the file is shorter than it was")),
            Err(error) if is_starved(&error) => Err(CompactionError::Disk(error)),
            Err(error) => Err(self.damaged(error)),
        }
    }

    /// Calls `visit` for each whole batch at the start of `bytes`, and advances the position.
    ///
    /// # Errors
    /// [`CompactionError::Damaged`].
    pub(crate) fn each_batch(
        &mut self,
        mut bytes: Bytes,
        mut visit: impl FnMut(&Batch),
    ) -> Result<(), CompactionError> {
        while bytes.len() >= HEADER_SIZE {
            let header = BatchHeader::parse(&bytes);
            let header = header.map_err(|error| self.damaged(error))?;
            if header.total_size() > bytes.len() {
                break;
            }
            let bytes = bytes.split_to(header.total_size());
            verify_crc(&bytes).map_err(|error| self.damaged(error))?;
            if header.base_offset < self.next || header.next_offset().0 > self.row.next {
                return Err(self.damaged("a batch has an offset of another place"));
            }
            let batch = Batch::parse(&bytes);
            visit(&batch.map_err(|error| self.damaged(error))?);
            self.position += bytes.len() as u32;
            self.next = header.next_offset().position();
            self.chain = index::chain(self.chain, &header);
        }
        Ok(())
    }

    fn damaged(&self, reason: impl ToString) -> CompactionError {
        CompactionError::Damaged {
            segment: self.row.base,
            offset: self.next,
            reason: reason.to_string(),
        }
    }
}
