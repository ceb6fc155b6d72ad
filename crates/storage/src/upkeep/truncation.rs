//! Removes the end of a log, or all of it. A follower does this when it differs from its leader.
//!
//! Recovery reports missing durable records as damage. So a truncation changes `log-state` before
//! it changes a segment:
//!
//! 1. Write and sync all appends, and find the new end in its segment. Save the producers of deleted
//!    segments, if only later snapshots have them.
//! 2. Replace `log-state`. It has the new end as its recovery point, outdates all claims, and says
//!    that a truncation is unfinished. After a crash before this step, the log is complete.
//! 3. Open the log. Recovery deletes everything after the new end, and continues as after a crash.
//!    Its `log-state` no longer mentions the truncation.
//!
//! A start after a crash runs the same step 3. Indexes, leader epochs and producers are rebuilt by
//! recovery, so no other code has to take them back. Recovery reads the last segment from
//! its checkpoint on. Step 1 writes a recent one, if the log has one before the new end.

use env::Disk;
use partition::ProducerRow;
use types::{NextOffset, Offset, sometimes};

use crate::contents::Contents;
use crate::error::StorageError;
use crate::format::index;
use crate::format::proof::{Waypoint, Waypoints};
use crate::format::state::{Mark, SegmentRow, StateFile, Truncation};
use crate::upkeep::Upkeep;

/// What a truncation removes.
pub(crate) enum Cut {
    To(NextOffset),
    All {
        start: Offset,
        producers: Vec<ProducerRow>,
    },
}

/// Finds the `log-state` that a truncation stores. It changes nothing.
pub(crate) struct Truncator<'a, D: Disk> {
    pub(crate) contents: &'a Contents<D>,
    pub(crate) upkeep: &'a Upkeep,
}

impl<D: Disk> Truncator<'_, D> {
    pub(crate) async fn state_after(&self, cut: &Cut) -> Result<StateFile, StorageError> {
        let to = match cut {
            Cut::To(to) => *to,
            Cut::All { start, producers } => {
                return Ok(self.state_after_restart(*start, producers.clone()));
            }
        };
        let (end, waypoints) = self.find_end(to.min(self.contents.end())).await?;
        let start = self.contents.start.offset();
        if end.offset < start.end_before() {
            sometimes!(Rare: "a truncation ends before the log start");
            return Ok(self.state_after_restart(start.min(to.position()), Vec::new()));
        }
        sometimes!(Common: "a truncation reaches into a closed segment"
            if end.segment < self.contents.segments.active().base());
        Ok(self.state_after_truncation(end, waypoints))
    }

    /// The end of the log without the batches that have records at or after `to`.
    async fn find_end(&self, to: NextOffset) -> Result<(Mark, Vec<Waypoint>), StorageError> {
        let number = self.contents.segments.number_of(to.position());
        let row = match self.contents.segments.closed().get(number) {
            Some(segment) => *segment.row(),
            None => (self.contents.segments)
                .active()
                .row(self.contents.tail.mark()),
        };
        if row.base < to.0 {
            let skipped = self.waypoints_to_skip(&row, to);
            let mut found = self.find_end_in(&row, to, &skipped).await?;
            if found.is_none() {
                sometimes!(Rare: "a truncation finds only damage after a waypoint");
                found = self.find_end_in(&row, to, &[]).await?;
            }
            let (end, waypoints) = found.expect("a search from the start has a result");
            if end.position > 0 {
                return Ok((end, waypoints));
            }
        }
        sometimes!(Common: "a truncation ends at the start of a segment");
        // The log must not end in a gap between segments, because no reader could reach its end.
        let before = self.contents.segments.rows().take(number).last();
        let first = row.base.min(to.0).min(self.contents.start.offset().0);
        let base = before.map_or(first, |before| before.next);
        Ok((self.contents.segment_start(base).mark, Vec::new()))
    }

    /// The waypoints of an undamaged active segment that lie before a batch that stays.
    fn waypoints_to_skip(&self, row: &SegmentRow, to: NextOffset) -> Vec<Waypoint> {
        let active = self.contents.segments.active();
        if row.base != active.base() || !self.contents.damage.ranges().is_empty() {
            return Vec::new();
        }
        let position = active.builder().index().position(to.0 - 1 - row.base);
        let mut waypoints = self.contents.progress.waypoints_before(Mark {
            position,
            ..self.contents.tail.mark()
        });
        let nearer = waypoints.last().map_or(0, |it| it.position) + 1..position;
        let mut recent = (self.upkeep.checkpoints)
            .recent_checkpoints(self.contents.tail.mark())
            .map(Waypoint::from);
        waypoints.extend(recent.find(|it| nearer.contains(&it.position)));
        waypoints
    }

    /// The new chain has only proven batches, so recovery refuses the stretches with other bytes.
    /// The search starts at the last of `skipped`. Returns `None` if no batch stays after that.
    async fn find_end_in(
        &self,
        row: &SegmentRow,
        to: NextOffset,
        skipped: &[Waypoint],
    ) -> Result<Option<(Mark, Vec<Waypoint>)>, StorageError> {
        let mut end = self.contents.segment_start(row.base).mark;
        if let Some(last) = skipped.last() {
            (end.position, end.chain) = (last.position, last.chain);
        }
        let (from, mut first_removed) = (end.position, None);
        let mut waypoints = Waypoints::from_iter(skipped.iter().copied());
        let walked = self
            .contents
            .each_proven_batch(row, from, |position, header, _| {
                if header.next_offset() > to {
                    first_removed.get_or_insert(position);
                    return;
                }
                let chain = end.chain;
                waypoints.note(Waypoint { position, chain });
                end.offset = header.next_offset();
                end.position = position + header.total_size() as u32;
                end.chain = index::chain(chain, header);
                waypoints.note(end.into());
            });
        walked.await?;
        if from > 0 && end.position == from {
            return Ok(None);
        }
        let mut waypoints = waypoints.before(end.position);
        if end.offset < to && first_removed != Some(end.position) {
            sometimes!(Rare: "a truncation ends inside damage");
            // The records just before `to` are damaged, and damage never makes a log shorter.
            // Their bytes stay for a repair. At position 0, recovery would delete the segment.
            waypoints.push(end.into());
            end.position = first_removed.unwrap_or(row.size).max(1);
            end.offset = to;
        }
        Ok(Some((end, waypoints)))
    }

    fn state_after_truncation(&self, end: Mark, waypoints: Vec<Waypoint>) -> StateFile {
        let epochs = self.contents.segments.active().start().epochs.clone();
        let mut state = self.upkeep.state_file(self.contents, end, epochs);
        state.waypoints = waypoints;
        state.truncation = Some(Truncation::End);
        (state.epochs).retain(|entry| entry.start.is_before(end.offset));
        state.faulty.retain_mut(|range| {
            sometimes!(Uncommon: "a truncation cuts off damage" if range.to > end.offset);
            range.to = range.to.min(end.offset);
            range.from.is_before(range.to)
        });
        (state.losses.records).take_if(|range| !range.from.is_before(end.offset));
        state.compacted = state.compacted.min(end.offset.position());
        state
    }

    fn state_after_restart(&self, start: Offset, producers: Vec<ProducerRow>) -> StateFile {
        StateFile {
            log_start: start,
            recovery: self.contents.segment_start(start.0).mark,
            // A sync that failed can have written one more claim.
            claims_floor: self.contents.progress.last_claim() + 1,
            truncation: Some(Truncation::All),
            producers,
            ..StateFile::empty(self.contents.dir.identity().clone())
        }
    }
}
