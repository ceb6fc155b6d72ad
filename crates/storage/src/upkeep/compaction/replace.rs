//! The log's part of compaction: starts a pass, and replaces old segments with new ones.
//!
//! A new segment is written and synced under a temporary name, which contains its row in
//! `log-state`. Upkeep replaces the old segments. After a crash at any step the log is
//! complete:
//!
//! 1. Sync the directory, so that the new name is durable. Durably delete the old tags, because the
//!    old indexes do not fit the new segment.
//! 2. Replace `log-state`. It now names the new segment. After a crash before this step, the start
//!    deletes the new file. After a crash later, it continues with step 3.
//! 3. Rename the new file over the old one, durably.
//! 4. Delete the other old segments.
//!
//! In memory the new segment is used at once, with its open file. Reads that were planned before
//! must be planned again, unless they have already opened the old file.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use env::{Disk, Wall};
use partition::ProducerState;
use types::{NextOffset, Offset, sometimes};

use super::CompactionError;
use super::draft::Limits;
use super::filter::Filter;
use super::pass::{OldSegment, Pass, Replacement, SOURCES_MAX, Stats};
use super::rewriter::Rewriter;
use super::schedule::{CompactionConfig, Dirt};
use crate::error::StorageError;
use crate::format::names;
use crate::format::state::{SegmentRow, StateFile};
use crate::log::{Health, Log};
use crate::recovery::listing::Listing;
use crate::segment::Segment;
use crate::upkeep::round::Swap;

/// Records with old timestamps are overdue when they arrive. Their segment stays open for this long, or for
/// `max.compaction.lag.ms`. Otherwise each pass would end with a new overdue segment, and start the next pass.
const AGE_MS_MIN: i64 = 600_000;

/// The input for a pass.
#[derive(Clone, Debug)]
pub struct CompactionOrder {
    pub config: CompactionConfig,
    pub now: Wall,
    /// All records before this offset are committed, and their transactions have ended.
    pub stable: NextOffset,
    /// Whether all replicas are in sync. Otherwise tombstones and markers stay.
    pub is_fully_replicated: bool,
    /// The producers. The last batch of each is kept.
    pub producers: ProducerState,
    /// The memory limit for keys.
    pub key_bytes_max: usize,
    /// How full the map of keys may get.
    pub key_load: f64,
    /// The secret for the hashes of keys.
    pub secret: [u64; 2],
    /// The size of a read.
    pub piece_bytes: usize,
    /// The largest decompressed size of a batch.
    pub unpacked_max: usize,
}

/// How far the log is compacted.
#[derive(Debug, Default)]
pub(crate) struct Compacted {
    /// All records before this offset are compacted.
    to: Offset,
    /// There can be gaps before this offset.
    gaps_to: NextOffset,
    /// The segment at which the last pass failed. A read error can pass.
    suspect: Option<i64>,
    /// Segments that two passes in a row found damaged, or that have records with an unknown outcome. They
    /// are not changed.
    damaged: BTreeSet<i64>,
}

impl Compacted {
    pub(crate) fn new(to: Offset, gaps_to: NextOffset) -> Compacted {
        Compacted {
            to,
            gaps_to,
            ..Compacted::default()
        }
    }

    pub(crate) fn gaps_to(&self) -> NextOffset {
        self.gaps_to
    }
}

impl<D: Disk> Log<D> {
    /// A batch from a compacted leader leaves a gap up to `to` in the segment at `base`.
    pub(crate) fn allow_gap(&mut self, base: i64, to: NextOffset) {
        // Recovery allows gaps for whole segments, so only the first gap of each costs a write.
        if self.compacted.gaps_to.0 <= base {
            self.upkeep.new_gap();
        }
        self.compacted.gaps_to = self.compacted.gaps_to.max(to);
    }

    /// Passes do not read the keys of a damaged segment, and do not change it.
    fn is_skipped(&self, row: &SegmentRow) -> bool {
        self.damage.meets(row) || self.compacted.damaged.contains(&row.base)
    }

    /// Where the dirty part starts after a restart. A skipped segment may be readable then. If it
    /// counted as clean, its tombstones would expire without having deleted anything.
    pub(crate) fn compacted_for_state(&self) -> Offset {
        let skipped = self.segments.rows().find(|row| self.is_skipped(row));
        self.compacted
            .to
            .min(Offset(skipped.map_or(i64::MAX, |row| row.base)))
    }

    /// What a pass would do now. Records before `stable` are committed, and their transactions have
    /// ended.
    #[must_use]
    pub fn dirt(&self, stable: NextOffset, now: Wall, config: &CompactionConfig) -> Dirt {
        let closed = self.segments.closed().iter();
        let on_disk = closed.take_while(|segment| !segment.is_waiting());
        let from = self.compacted.to.max(self.start.wanted());
        Dirt::find(on_disk.map(Segment::row), from, stable, now, config)
    }

    /// Whether the active segment must be closed, so that `max.compaction.lag.ms` holds without
    /// further appends.
    #[must_use]
    pub fn is_overdue(&self, now: Wall, config: &CompactionConfig) -> bool {
        let active = self.segments.active();
        let first = active.first_timestamp();
        let is_young = now.0.saturating_sub(active.created().0) < config.lag_ms_max.min(AGE_MS_MIN);
        let is_late = first >= 0 && now.0.saturating_sub(first) > config.lag_ms_max;
        self.can_roll() && is_late && !is_young
    }

    /// Whether the disk has space, and the result of the last pass is in place.
    #[must_use]
    pub fn can_compact(&self) -> bool {
        self.health == Health::Online && self.upkeep.swaps().is_empty()
    }

    /// Starts a pass if there is something to compact. Only one pass can run at a time.
    #[must_use]
    pub fn start_compaction(&self, order: CompactionOrder) -> Option<Pass<D>> {
        let dirt = self.dirt(order.stable, order.now, &order.config);
        if dirt.dirty_bytes == 0 || !self.can_compact() {
            return None;
        }
        let sources = self.sources_before(dirt.end);
        let mut filter = Filter::new(&order, dirt.from, dirt.end);
        filter.log_start = self.start.wanted();
        Some(Pass {
            dir: self.dir.clone(),
            dir_for_reads: self.dir_for_reads.clone(),
            limits: Limits {
                segment_bytes: self.config.segment_bytes,
                index_bytes: self.config.index_max_bytes,
                index_interval_bytes: self.config.index_interval_bytes,
                span_ms: match self.config.retention_ms {
                    ..0 => i64::MAX,
                    _ => self.config.segment_ms,
                },
            },
            piece_bytes: order.piece_bytes,
            needed: sources.front()?.row.base,
            sources,
            sources_max: SOURCES_MAX,
            from: dirt.from,
            has_keys: false,
            aborted: Some(self.aborted_between(dirt.from, dirt.end)),
            rewriter: Some(Box::new(Rewriter::new(filter))),
            stats: Stats::default(),
        })
    }

    fn sources_before(&self, end: NextOffset) -> VecDeque<OldSegment> {
        let rows = self.segments.rows().take_while(|row| row.next <= end.0);
        let sources = rows.map(|row| OldSegment {
            row: *row,
            is_damaged: self.is_skipped(row),
        });
        sources.collect()
    }

    /// The last step of `pass` has failed, or its result was refused. Returns true if the reason is that
    /// the start of the log has moved past it. The pass can then go on.
    pub fn resume_compaction(&self, pass: &mut Pass<D>) -> bool {
        let is_overtaken =
            pass.needed < self.segments.first_offset(0).0 && !pass.dir_for_reads.is_outdated();
        if is_overtaken {
            let end = pass.filter().end;
            pass.rewind(self.sources_before(end));
            pass.aborted = (!pass.has_keys).then(|| self.aborted_between(pass.from, end));
        }
        is_overtaken
    }

    /// Takes over the result of a pass. Upkeep puts the new segment in place. Returns false
    /// if some of the old segments do not exist any more, or if the log was truncated.
    pub fn replace_segments(&mut self, replacement: Replacement<D>) -> bool {
        let Replacement {
            read_from,
            sources,
            segment,
        } = replacement;
        let row = segment.as_ref().map(|segment| segment.row);
        let index = segment
            .as_ref()
            .map(|segment| Arc::new(segment.index.clone()));
        let new = segment.map(|new| Segment::compacted(new.row, new.index, new.file));
        // A truncation can have removed the records that made older ones obsolete.
        let is_current = !read_from.is_outdated();
        let is_done = is_current && self.segments.replace(&sources, new);
        if !is_done {
            sometimes!(Rare: "a log changes under a compaction pass");
            let unused = row.map(|row| self.dir.file(&names::of_compacted(&row)));
            self.upkeep.remove_soon(unused);
            return false;
        }
        let gone = sources.iter().skip(usize::from(row.is_some()));
        for old in gone {
            sometimes!(Common: "compaction merges or drops segments");
            let files = names::SEGMENT_FILES.map(|suffix| self.dir.segment_file(old.base, suffix));
            self.upkeep.remove_soon(files);
        }
        if let (Some(row), Some(index)) = (row, index) {
            self.upkeep.place(Swap { row, index });
        }
        self.upkeep.state_changed();
        let end = sources.last().map_or(0, |row| row.next);
        // Otherwise a reader could get a removed value from memory, and miss its expired tombstone.
        self.tail.forget_before(end);
        self.compacted.gaps_to = self.compacted.gaps_to.max(NextOffset(end));
        true
    }

    /// A pass has ended. All records before the offset are compacted.
    pub fn finish_compaction(&mut self, ended: Result<Offset, &CompactionError>) {
        let suspect = self.compacted.suspect.take();
        match ended {
            Ok(upto) => {
                self.compacted.to = upto;
                self.upkeep.state_changed();
            }
            Err(CompactionError::Damaged { segment, .. }) if suspect == Some(*segment) => {
                sometimes!(Rare: "compaction gives up a damaged segment");
                self.compacted.damaged.insert(*segment);
            }
            Err(CompactionError::Damaged { segment, .. }) => {
                self.compacted.suspect = Some(*segment)
            }
            Err(CompactionError::UnknownOutcome(range)) => {
                let rows = self.segments.rows().filter(|row| range.meets(row));
                self.compacted.damaged.extend(rows.map(|row| row.base));
            }
            Err(CompactionError::Stopped | CompactionError::Disk(_)) => {}
        }
    }

    /// At a start: continues after a crash. New segments that `log-state` names are put in place,
    /// others are deleted.
    pub(crate) async fn place_compacted(
        &self,
        listing: &Listing,
        state: Option<&StateFile>,
    ) -> Result<(), StorageError> {
        if listing.compacted.is_empty() {
            return Ok(());
        }
        // After a kill, `log-state` may not be durable yet. The old one needs the old segments.
        self.dir.sync().await?;
        let rows = state.map_or(&[][..], |state| &state.segments);
        for name in &listing.compacted {
            let row = rows.iter().find(|row| names::of_compacted(row) == *name);
            let Some(SegmentRow { base, .. }) = row else {
                sometimes!(Uncommon: "recovery deletes an unfinished compacted segment");
                self.dir.remove(name).await?;
                continue;
            };
            sometimes!(Rare: "recovery moves a compacted segment into place");
            let (from, to) = (
                self.dir.file(name),
                self.dir.segment_file(*base, names::LOG),
            );
            let renamed = self.dir.disk().rename(&from, &to).await;
            renamed.map_err(StorageError::io(&from))?;
        }
        self.dir.sync().await
    }
}
