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

use crate::contents::Contents;
use crate::format::names;
use crate::format::state::SegmentRow;
use crate::read::Reads;
use crate::segment::Segment;
use crate::upkeep::compaction::CompactionError;
use crate::upkeep::compaction::draft::Limits;
use crate::upkeep::compaction::filter::Filter;
use crate::upkeep::compaction::pass::{OldSegment, Pass, Replacement, SOURCES_MAX, Stats};
use crate::upkeep::compaction::rewriter::Rewriter;
use crate::upkeep::compaction::schedule::{CompactionConfig, Dirt};
use crate::upkeep::{Maintenance, Upkeep};
use crate::write::round::Swap;
use crate::write::schedule::Health;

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

impl Upkeep {
    /// A batch from a compacted leader leaves a gap up to `to` in the segment at `base`.
    pub(crate) fn allow_gap(&mut self, base: i64, to: NextOffset) {
        // Recovery allows gaps for whole segments, so only the first gap of each costs a write.
        if self.compacted.gaps_to.0 <= base {
            self.new_gap();
        }
        self.compacted.gaps_to = self.compacted.gaps_to.max(to);
    }

    /// Passes do not read the keys of a damaged segment, and do not change it.
    pub(crate) fn is_skipped<D: Disk>(&self, contents: &Contents<D>, row: &SegmentRow) -> bool {
        contents.damage.meets(row) || self.compacted.damaged.contains(&row.base)
    }

    /// Where the dirty part starts after a restart. A skipped segment may be readable then. If it
    /// counted as clean, its tombstones would expire without having deleted anything.
    pub(crate) fn compacted_for_state<D: Disk>(&self, contents: &Contents<D>) -> Offset {
        let skipped = contents
            .segments
            .rows()
            .find(|row| self.is_skipped(contents, row));
        self.compacted
            .to
            .min(Offset(skipped.map_or(i64::MAX, |row| row.base)))
    }
}

/// Plans the compaction of a log. It changes nothing.
pub struct Compaction<'a, D: Disk> {
    pub(crate) contents: &'a Contents<D>,
    pub(crate) upkeep: &'a Upkeep,
    pub(crate) reads: Reads<'a, D>,
}

impl<D: Disk> Compaction<'_, D> {
    /// What a pass would do now. Records before `stable` are committed, and their transactions have
    /// ended.
    #[must_use]
    pub fn dirt(&self, stable: NextOffset, now: Wall, config: &CompactionConfig) -> Dirt {
        let closed = self.contents.segments.closed().iter();
        let on_disk = closed.take_while(|segment| !segment.is_waiting());
        let from = self.upkeep.compacted.to.max(self.contents.start.wanted());
        Dirt::find(on_disk.map(Segment::row), from, stable, now, config)
    }

    /// Whether the active segment must be closed, so that `max.compaction.lag.ms` holds without
    /// further appends.
    #[must_use]
    pub fn is_overdue(&self, now: Wall, config: &CompactionConfig) -> bool {
        let active = self.contents.segments.active();
        let first = active.first_timestamp();
        let is_young = now.0.saturating_sub(active.created().0) < config.lag_ms_max.min(AGE_MS_MIN);
        let is_late = first >= 0 && now.0.saturating_sub(first) > config.lag_ms_max;
        self.contents.can_roll() && is_late && !is_young
    }

    /// Whether the disk has space, and the result of the last pass is in place.
    #[must_use]
    pub fn can_compact(&self) -> bool {
        self.contents.health == Health::Online && self.upkeep.swaps().is_empty()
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
        filter.log_start = self.contents.start.wanted();
        Some(Pass {
            dir: self.contents.dir.clone(),
            dir_for_reads: self.contents.dir_for_reads.clone(),
            limits: Limits {
                segment_bytes: self.contents.config.segment_bytes,
                index_bytes: self.contents.config.index_max_bytes,
                index_interval_bytes: self.contents.config.index_interval_bytes,
                span_ms: match self.contents.config.retention_ms {
                    ..0 => i64::MAX,
                    _ => self.contents.config.segment_ms,
                },
            },
            piece_bytes: order.piece_bytes,
            needed: sources.front()?.row.base,
            sources,
            sources_max: SOURCES_MAX,
            from: dirt.from,
            has_keys: false,
            aborted: Some(self.reads.aborted_between(dirt.from, dirt.end)),
            rewriter: Some(Box::new(Rewriter::new(filter))),
            stats: Stats::default(),
        })
    }

    fn sources_before(&self, end: NextOffset) -> VecDeque<OldSegment> {
        let rows = (self.contents.segments)
            .rows()
            .take_while(|row| row.next <= end.0);
        let sources = rows.map(|row| OldSegment {
            row: *row,
            is_damaged: self.upkeep.is_skipped(self.contents, row),
        });
        sources.collect()
    }

    /// The last step of `pass` has failed, or its result was refused. Returns true if the reason is that
    /// the start of the log has moved past it. The pass can then go on.
    pub fn resume_compaction(&self, pass: &mut Pass<D>) -> bool {
        let is_overtaken = pass.needed < self.contents.segments.first_offset(0).0
            && !pass.dir_for_reads.is_outdated();
        if is_overtaken {
            let end = pass.filter().end;
            pass.rewind(self.sources_before(end));
            pass.aborted = (!pass.has_keys).then(|| self.reads.aborted_between(pass.from, end));
        }
        is_overtaken
    }
}

impl<D: Disk> Maintenance<'_, D> {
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
        let is_done = is_current && self.contents.segments.replace(&sources, new);
        if !is_done {
            sometimes!(Rare: "a log changes under a compaction pass");
            let unused = row.map(|row| self.contents.dir.file(&names::of_compacted(&row)));
            self.upkeep.remove_soon(unused);
            return false;
        }
        let gone = sources.iter().skip(usize::from(row.is_some()));
        for old in gone {
            sometimes!(Common: "compaction merges or drops segments");
            let files =
                names::SEGMENT_FILES.map(|suffix| self.contents.dir.segment_file(old.base, suffix));
            self.upkeep.remove_soon(files);
        }
        if let (Some(row), Some(index)) = (row, index) {
            self.upkeep.place(Swap { row, index });
        }
        self.upkeep.state_changed();
        let end = sources.last().map_or(0, |row| row.next);
        // Otherwise a reader could get a removed value from memory, and miss its expired tombstone.
        self.contents.tail.forget_before(end);
        self.upkeep.compacted.gaps_to = self.upkeep.compacted.gaps_to.max(NextOffset(end));
        true
    }

    /// A pass has ended. All records before the offset are compacted.
    pub fn finish_compaction(&mut self, ended: Result<Offset, &CompactionError>) {
        let suspect = self.upkeep.compacted.suspect.take();
        match ended {
            Ok(upto) => {
                self.upkeep.compacted.to = upto;
                self.upkeep.state_changed();
            }
            Err(CompactionError::Damaged { segment, .. }) if suspect == Some(*segment) => {
                sometimes!(Rare: "compaction gives up a damaged segment");
                self.upkeep.compacted.damaged.insert(*segment);
            }
            Err(CompactionError::Damaged { segment, .. }) => {
                self.upkeep.compacted.suspect = Some(*segment)
            }
            Err(CompactionError::UnknownOutcome(range)) => {
                let rows = self.contents.segments.rows().filter(|row| range.meets(row));
                (self.upkeep.compacted)
                    .damaged
                    .extend(rows.map(|row| row.base));
            }
            Err(CompactionError::Stopped | CompactionError::Disk(_)) => {}
        }
    }
}
