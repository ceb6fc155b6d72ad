//! Finds the aborted transactions of a closed segment again, after its index files are lost.
//!
//! The result depends on each marker of the segment, and on the earlier segments in which its transactions begin.
//! If one of those is unreadable and the old files do not confirm the result, some records have an *unknown outcome*.
//! They count as damaged for `read_committed` consumers and for compaction.

use std::io;

use bytes::Bytes;
use env::{Disk, File, IoClass, OpenOptions};
use partition::{AbortedTransaction, BatchMeta, Control, Marker, ProducerState};
use records::BatchHeader;
use types::{NextOffset, Offset};

use crate::error::StorageError;
use crate::format::forward_reader::ForwardReader;
use crate::format::index::{self, SegmentIndex, decode_txns, seed_of_tags, txns_crc_of_tags};
use crate::format::names;
use crate::format::state::{FaultyRange, SegmentRow};
use crate::segment::closed_segments::each_batch;
use crate::write::directory::Directory;

#[derive(Default)]
pub(crate) struct AbortSearch {
    open: ProducerState,
    /// The transactions whose markers are unreadable.
    unknown: Vec<FaultyRange>,
    /// An earlier segment may have had other batches than the search has found.
    lacks_earlier: bool,
    /// The end of the last marker that is not known to be a commit.
    last_abort: NextOffset,
}

impl AbortSearch {
    /// Reads the segments among `before` in which the transactions of `row` begin.
    ///
    /// # Errors
    /// The disk fails.
    pub(crate) async fn at_start<D: Disk>(
        dir: &Directory<D>,
        before: &[SegmentRow],
        row: &SegmentRow,
    ) -> io::Result<AbortSearch> {
        let (mut search, mut lacks_earlier) = (AbortSearch::default(), false);
        for earlier in before {
            if earlier.next <= row.unstable || earlier.base >= row.base {
                continue;
            }
            let path = dir.segment_file(earlier.base, names::LOG);
            let file = match dir.disk().open(&path, OpenOptions::READ).await {
                Ok(file) => file,
                // The segment was deleted, together with the start of the transaction.
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                Err(error) => return Err(error),
            };
            let len = file.len().await?.min(u64::from(earlier.size));
            let (mut source, mut chain) = (
                ForwardReader::<D>::new(Some(file), len, IoClass::Read),
                dir.seed(),
            );
            each_batch(&mut source, earlier, |_, header, meta, _| {
                chain = index::chain(chain, header);
                // Transactions that started before this offset have ended before the segment.
                if header.base_offset.0 >= row.unstable {
                    search.add(header, meta);
                }
            })
            .await?;
            lacks_earlier |= chain != earlier.chain;
        }
        Ok(AbortSearch {
            open: search.open,
            lacks_earlier,
            ..AbortSearch::default()
        })
    }

    /// Adds the next batch. Returns the transaction that it aborts.
    pub(crate) fn add(
        &mut self,
        header: &BatchHeader,
        meta: &BatchMeta,
    ) -> Option<AbortedTransaction> {
        let (mut meta, end) = (meta.clone(), header.next_offset());
        match meta.control {
            Some(Control::EndTransaction {
                marker: Marker::Abort,
                ..
            }) => self.last_abort = end,
            // Compaction empties a marker only after the records of its transaction.
            Some(Control::Other) if meta.transactional && header.records_count > 0 => {
                self.last_abort = end;
                let first = (self.open.producer(meta.producer_id))
                    .and_then(|it| it.current_txn_first_offset);
                self.unknown
                    .extend(first.map(|from| FaultyRange { from, to: end }));
                // The next transaction of this producer begins after it, whatever it says.
                meta.control = Some(Control::EndTransaction {
                    marker: Marker::Commit,
                    coordinator_epoch: -1,
                });
            }
            _ => {}
        }
        self.open.apply_transaction(&meta, header.base_offset)
    }

    /// The result after the last batch of `row`. `is_proven` says whether the search has got all its batches.
    pub(crate) fn unknown_outcomes(
        mut self,
        row: &SegmentRow,
        is_proven: bool,
    ) -> Vec<FaultyRange> {
        let to = match is_proven {
            false => NextOffset(row.next),
            true if self.lacks_earlier => self.last_abort,
            true => return self.unknown,
        };
        let from = Offset(row.unstable);
        if from.0 < row.base && from.is_before(to) {
            self.unknown.push(FaultyRange { from, to });
        }
        self.unknown
    }
}

/// Returns whether the old files confirm the aborted transactions of a rebuilt index, and takes them
/// from there if it can. The chain does not prove them: a rebuild can miss a marker, or an earlier segment.
///
/// # Errors
/// They are not confirmed, and one of the files cannot be read.
pub(crate) async fn confirm_aborts<D: Disk>(
    dir: &Directory<D>,
    row: &SegmentRow,
    index: &mut SegmentIndex,
) -> Result<bool, StorageError> {
    let read = async |suffix| {
        let file = dir.read(&names::segment_file(row.base, suffix)).await;
        file.map(Option::unwrap_or_default)
    };
    let (tags, old) = (read(names::TAGS).await, read(names::TXN_INDEX).await);
    let is_of_segment = |tags: &&Bytes| seed_of_tags(tags) == Some(dir.index_seed(row.chain));
    let own_tags = tags.as_ref().ok().filter(is_of_segment);
    let is_confirmed = match own_tags.and_then(|it| txns_crc_of_tags(it)) {
        // A missing file says nothing about a marker that the rebuild has missed.
        None => old.as_ref().is_ok_and(|it| {
            *it == index.encode_txns() && (!it.is_empty() || index.unknown_outcomes.is_empty())
        }),
        Some(crc) => {
            let sound = old.as_ref().ok().filter(|it| records::crc32c(it) == crc);
            if let Some(txns) = sound.and_then(|it| decode_txns(it)) {
                index.txns = txns;
            }
            records::crc32c(&index.encode_txns()) == crc
        }
    };
    if is_confirmed {
        index.unknown_outcomes.clear();
    }
    match tags.and(old) {
        Err(error) if !is_confirmed => Err(error),
        _ => Ok(is_confirmed),
    }
}
