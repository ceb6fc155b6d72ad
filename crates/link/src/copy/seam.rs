//! Compares the last batch of a copy with the source's, once for each connection.
//!
//! Leader epochs show most losses of the source. But a source that goes back to a snapshot uses its epochs again.

use records::{Batch, BatchHeader, Batches};
use types::{ErrorCode, LeaderEpoch, NextOffset, Offset};

use super::batches;
use super::fetches::Fetched;
use super::partition::{Halt, Leader};

pub(super) enum Seam {
    /// The next fetch begins with this batch of the copy, which has that epoch at the source.
    Open(BatchHeader, LeaderEpoch),
    /// The copy has no batch that could differ.
    Absent,
    /// It is compared, as far as that is possible, on the connection with this number.
    Closed(u64),
}

impl Leader {
    /// The log must be committed up to its `end`.
    pub(super) async fn seam(&self, end: NextOffset, epoch: LeaderEpoch) -> Seam {
        if end == NextOffset(0) {
            return Seam::Absent;
        }
        let host = &self.copy.site().host;
        let last = host.read(self.copy.id, Offset(end.0 - 1), 1).await;
        let last = last.ok().and_then(|it| BatchHeader::parse(&it).ok());
        last.map_or(Seam::Absent, |it| Seam::Open(it, epoch))
    }
}

impl Seam {
    pub fn fetch_offset(&self, end: NextOffset) -> Offset {
        match self {
            Seam::Open(last, _) => last.last_offset(),
            Seam::Absent | Seam::Closed(_) => end.position(),
        }
    }

    /// Returns whether the response counts as one for the end of the copy. If not, the copy must fetch again.
    pub fn admits(&mut self, fetched: &Fetched) -> Result<bool, Halt> {
        let closed = Seam::Closed(fetched.connection);
        let (last, epoch) = match *self {
            Seam::Closed(known) if known != fetched.connection => return Err(Halt::Again),
            Seam::Absent | Seam::Closed(_) => {
                *self = closed;
                return Ok(true);
            }
            Seam::Open(last, epoch) => (last, epoch),
        };
        let Some(data) = &fetched.data else {
            // The records of other partitions can have filled the response.
            let has_less = (fetched.high_watermark).is_some_and(|it| it < last.next_offset());
            if has_less || fetched.is_response_empty {
                *self = closed;
            }
            return Ok(false);
        };
        let records = data.records.clone().unwrap_or_default().into_bytes();
        let first = Batches::new(records).next().and_then(Result::ok);
        match (
            ErrorCode(data.error_code),
            first.as_ref().map(Batch::header),
        ) {
            (ErrorCode::NONE, _) if data.diverging_epoch.end_offset >= 0 => Ok(true),
            (ErrorCode::NONE, Some(first)) if differ(&last, first) => {
                Err(Halt::Stop(batches::diverged(last.next_offset())))
            }
            (ErrorCode::NONE, Some(first)) => {
                *self = closed;
                Ok(first.next_offset() == last.next_offset() && first.leader_epoch == epoch)
            }
            // The response ends inside its first batch.
            (ErrorCode::NONE, None) => Ok(false),
            (
                ErrorCode::OFFSET_OUT_OF_RANGE
                | ErrorCode::CORRUPT_MESSAGE
                | ErrorCode::KAFKA_STORAGE_ERROR,
                _,
            ) => {
                *self = closed;
                Ok(false)
            }
            _ => Ok(true),
        }
    }
}

/// Each cluster compacts by itself. That keeps the range and the producer of a batch, or removes it.
fn differ(own: &BatchHeader, source: &BatchHeader) -> bool {
    let origin = |it: &BatchHeader| (it.base_offset, it.last_offset_delta, it.producer_id);
    let is_as_written = |it: &BatchHeader| {
        it.records_count > it.last_offset_delta && !it.attributes.has_delete_horizon()
    };
    let can_compare = own.records_count > 0
        && source.records_count > 0
        && source.base_offset <= own.last_offset();
    let have_other_records = is_as_written(own) && is_as_written(source) && own.crc != source.crc;
    can_compare && (origin(own) != origin(source) || have_other_records)
}

#[cfg(test)]
mod tests {
    use records::filter::{Filtered, emptied, retain};
    use records::{BatchBuilder, Codec};
    use types::TimestampMs;

    use super::*;

    fn batch(base_offset: i64, values: &[Option<&[u8]>]) -> Batch {
        let mut builder = BatchBuilder::new(Codec::None).base_offset(Offset(base_offset));
        for value in values {
            builder.append(TimestampMs(1), Some(b"k"), *value, &[]);
        }
        Batch::parse(&builder.build()).unwrap()
    }

    #[test]
    fn other_records_differ_and_compacted_ones_do_not() {
        let own = batch(4, &[Some(b"a"), None]);
        let differs = |it: &Batch| differ(own.header(), it.header());
        assert!(differs(&batch(4, &[Some(b"b"), None])));
        assert!(differs(&batch(5, &[None])));
        assert!(!differs(&own));
        assert!(!differs(&batch(6, &[None])), "a later batch");
        assert!(!differs(&Batch::parse(&emptied(own.header())).unwrap()));
        for (horizon, first) in [(Some(TimestampMs(9)), 4), (None, 5)] {
            let kept = retain(&own, horizon, 1_000, |offset, _| offset.0 >= first);
            let Ok(Filtered::Rebuilt(bytes)) = kept else {
                panic!("the batch has changed");
            };
            let compacted = Batch::parse(&bytes).unwrap();
            assert!(!differs(&compacted) && !differ(compacted.header(), own.header()));
        }
    }
}
