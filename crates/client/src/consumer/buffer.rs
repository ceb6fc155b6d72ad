//! The batches of a partition that were fetched and not returned yet.
//!
//! They stay as they arrived until their records are asked for. So the budget for fetching ahead counts the real memory,
//! however well the records compress.

use std::collections::VecDeque;
use std::iter::Peekable;

use records::{Batch, BatchError, BatchHeader, RecordIter};
use types::{LeaderEpoch, Offset};

use super::{ConsumerOptions, ConsumerRecord};
use crate::TopicPartition;

/// An offset, and the epoch of the record before it.
pub(crate) type Position = (Offset, Option<LeaderEpoch>);

#[derive(Debug, Default)]
pub(super) struct Buffer {
    /// The batch that is being read.
    open: Option<(BatchHeader, Peekable<RecordIter>)>,
    batches: VecDeque<Batch>,
    bytes: usize,
    /// The position after the batches, and after the markers that follow them. `None` if there are no batches.
    end: Option<Position>,
}

impl Buffer {
    pub fn is_empty(&self) -> bool {
        self.end.is_none()
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn end(&self) -> Option<Position> {
        self.end
    }

    pub fn extend(&mut self, batches: Vec<Batch>, end: Position) {
        self.bytes += batches.iter().map(|it| it.bytes().len()).sum::<usize>();
        self.batches.extend(batches);
        self.end = Some(end);
    }

    /// The next record from `position` on, which it moves. After an error, the buffer must be dropped.
    #[inline]
    pub fn next(
        &mut self,
        at: &TopicPartition,
        position: &mut Position,
        options: &ConsumerOptions,
    ) -> Result<Option<ConsumerRecord>, BatchError> {
        loop {
            let Some((header, records)) = &mut self.open else {
                let Some(batch) = self.batches.pop_front() else {
                    return Ok(None);
                };
                if options.check_crc {
                    batch.verify_crc()?;
                }
                let records = batch.records(options.decompressed_bytes_max)?;
                self.open = Some((*batch.header(), records.peekable()));
                continue;
            };
            let record = records.next().transpose()?;
            let record = record.filter(|it| it.offset >= position.0);
            let record = record.map(|it| ConsumerRecord::new(at, header, it));
            if let Some(record) = &record {
                *position = record.next_position();
            }
            if records.peek().is_none() {
                self.bytes -= header.total_size();
                self.open = None;
                if let Some(end) = self.end.take_if(|_| self.batches.is_empty()) {
                    *position = end;
                }
            }
            if record.is_some() {
                return Ok(record);
            }
        }
    }
}
