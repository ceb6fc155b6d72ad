//! Writes new segments without the damage, and replays the producers of the whole new log.

use std::io;

use bytes::{Bytes, BytesMut};
use env::{Disk, File, OpenOptions, SyncKind};
use partition::{LogState, ProducerState};
use records::layout::{self, Attributes};
use records::{BatchHeader, EndTransactionMarker, TransactionResult};
use types::{
    LeaderEpoch, Mono, NextOffset, Offset, ProducerEpoch, ProducerId, Sequence, TimestampMs,
};

use crate::error::StorageError;
use crate::format::state::FaultyRange;
use crate::format::{batch_meta, names};
use crate::tools::salvage::Salvage;
use crate::tools::salvage::outcomes::Outcomes;
use crate::tools::salvage::survey::{Piece, Surveyed, batch_at};
use crate::upkeep::compaction::pass::NewSegment;
use crate::upkeep::compaction::{Draft, Limits, Replacement};

const WRITE_BYTES: usize = 1 << 20;

/// What the new log has up to some batch.
struct Replay {
    state: LogState,
    expired_end: NextOffset,
    /// Only the open transactions, for the indexes.
    transactions: ProducerState,
    epoch: LeaderEpoch,
}

/// A segment of the new log.
struct Output<F> {
    draft: Draft,
    /// `None` if the old segment stays.
    file: Option<F>,
    written: u64,
    unwritten: BytesMut,
}

impl<D: Disk> Salvage<'_, D> {
    /// Returns the new segments, which are durable under other names, and the producers after them.
    pub(super) async fn rewrite(
        &self,
        segments: &[Surveyed],
        outcomes: &Outcomes,
        old: &LogState,
    ) -> Result<(Vec<Replacement<D>>, ProducerState), StorageError> {
        let deleted =
            (old.producers).rows_before(self.contents.segments.first_offset(0), usize::MAX / 4);
        let mut replay = Replay {
            state: LogState {
                epochs: old.epochs.clone(),
                producers: ProducerState::from_rows(Mono::default(), deleted),
            },
            expired_end: self.upkeep.aging.ages.expired_end,
            transactions: ProducerState::default(),
            epoch: LeaderEpoch(0),
        };
        let mut replacements = Vec::new();
        for segment in segments {
            let replacement = self.rewrite_segment(segment, outcomes, &mut replay).await;
            if replacement.is_err() {
                // The disk may be full. If this fails too, the next start removes the file.
                let _ = (self.contents.dir)
                    .remove(&names::unfinished(segment.row.base))
                    .await;
            }
            replacements.extend(replacement?);
        }
        Ok((replacements, replay.state.producers))
    }

    async fn rewrite_segment(
        &self,
        segment: &Surveyed,
        outcomes: &Outcomes,
        replay: &mut Replay,
    ) -> Result<Option<Replacement<D>>, StorageError> {
        let (disk, base) = (self.contents.dir.disk(), segment.row.base);
        let path = self.contents.dir.file(&names::unfinished(base));
        let io = || StorageError::io(&path);
        let limits = Limits {
            segment_bytes: u32::MAX,
            index_bytes: u32::MAX,
            index_interval_bytes: self.contents.config.index_interval_bytes,
            span_ms: i64::MAX,
        };
        let mut output = Output {
            draft: Draft::new(
                base,
                self.contents.dir.seed(),
                &limits,
                &replay.transactions,
            ),
            file: match outcomes.changes(segment) {
                true => Some((disk.open(&path, OpenOptions::CREATE_NEW).await).map_err(io())?),
                false => None,
            },
            written: 0,
            unwritten: BytesMut::new(),
        };
        let mut source = self.contents.source(base).await?;
        for piece in &segment.pieces {
            match piece {
                Piece::Intact { bytes, .. } => {
                    let mut at = bytes.start;
                    while at < bytes.end {
                        let batch = batch_at(&mut source, at).await;
                        let (header, batch) = batch.ok_or_else(|| self.unreliable_disk())?;
                        at += batch.len() as u64;
                        let (from, to) = (header.base_offset, header.next_offset());
                        let batch = match outcomes.removes(&header) {
                            true => empty_batch(FaultyRange { from, to }, header.leader_epoch),
                            false => batch,
                        };
                        output.add(&batch, replay).await.map_err(io())?;
                    }
                }
                Piece::Hole(hole) => {
                    for batch in fill(hole.offsets, outcomes, replay) {
                        output.add(&batch, replay).await.map_err(io())?;
                    }
                }
                Piece::Undecided(_) => unreachable!("such a log is not changed"),
            }
        }
        output.write().await.map_err(io())?;
        let Some(file) = output.file else {
            return Ok(None);
        };
        let (row, index) = output.draft.finish(&[segment.row]);
        if row.size == 0 {
            self.contents.dir.remove(&names::unfinished(base)).await?;
        } else {
            file.sync(SyncKind::All).await.map_err(io())?;
            let finished = self.contents.dir.file(&names::of_compacted(&row));
            disk.rename(&path, &finished).await.map_err(io())?;
        }
        Ok(Some(Replacement {
            read_from: self.contents.dir_for_reads.clone(),
            sources: vec![segment.row],
            segment: (row.size > 0).then_some(NewSegment { row, index, file }),
        }))
    }
}

impl<F: File> Output<F> {
    async fn add(&mut self, batch: &Bytes, replay: &mut Replay) -> io::Result<()> {
        let header = BatchHeader::parse(batch).expect("the batch was checked or built");
        let meta = batch_meta::of_batch(&header, batch);
        self.draft.add(&header, &meta, &mut replay.transactions);
        replay.epoch = header.leader_epoch;
        (replay.state).apply(Mono::default(), replay.epoch, header.base_offset, &meta);
        if header.next_offset() <= replay.expired_end {
            replay.state.producers.forget_expired(&meta);
        }
        if self.file.is_some() {
            self.unwritten.extend_from_slice(batch);
        }
        match self.unwritten.len() < WRITE_BYTES {
            true => Ok(()),
            false => self.write().await,
        }
    }

    async fn write(&mut self) -> io::Result<()> {
        let bytes = self.unwritten.split().freeze();
        let at = self.written;
        self.written += bytes.len() as u64;
        match &self.file {
            Some(file) if !bytes.is_empty() => file.write_at(at, vec![bytes]).await,
            _ => Ok(()),
        }
    }
}

/// The batches that take the place of a hole.
fn fill(hole: FaultyRange, outcomes: &Outcomes, replay: &Replay) -> Vec<Bytes> {
    let known = replay.state.epochs.epoch_at(hole.from);
    let epoch = known.map_or(replay.epoch, |it| it.max(replay.epoch));
    let commits = (outcomes.commits.get(&hole.from)).filter(|_| hole.from.is_before(hole.to));
    let commits = commits.into_iter().flatten().zip(hole.from.0..);
    let mut batches = Vec::from_iter(commits.map(|(last, at)| commit(last, Offset(at), epoch)));
    let from = hole.from.plus(batches.len() as i64);
    if from.is_before(hole.to) {
        batches.push(empty_batch(FaultyRange { from, to: hole.to }, epoch));
    }
    batches
}

/// The marker that commits the transaction of the batch `last`.
fn commit(last: &BatchHeader, at: Offset, epoch: LeaderEpoch) -> Bytes {
    let marker = EndTransactionMarker {
        result: TransactionResult::Commit,
        coordinator_epoch: 0,
    };
    let (id, time) = (last.producer_id, last.max_timestamp);
    let mut batch =
        records::control::end_transaction_batch(id, last.producer_epoch, marker, time).to_vec();
    layout::set_base_offset(&mut batch, at);
    layout::set_leader_epoch(&mut batch, epoch);
    batch.into()
}

fn empty_batch(offsets: FaultyRange, leader_epoch: LeaderEpoch) -> Bytes {
    let delta = offsets.to.0 - 1 - offsets.from.0;
    records::filter::emptied(&BatchHeader {
        base_offset: offsets.from,
        batch_length: 0,
        leader_epoch,
        magic: layout::MAGIC,
        crc: 0,
        attributes: Attributes(0),
        last_offset_delta: i32::try_from(delta).expect("the offsets are those of one segment"),
        base_timestamp: TimestampMs::NONE,
        max_timestamp: TimestampMs::NONE,
        producer_id: ProducerId::NONE,
        producer_epoch: ProducerEpoch::NONE,
        base_sequence: Sequence::NONE,
        records_count: 0,
    })
}
