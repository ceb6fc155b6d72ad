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

use std::io;

use bytes::Bytes;
use env::{Disk, Wall};
use partition::ProducerRow;
use types::{NextOffset, Offset, sometimes};

use crate::error::StorageError;
use crate::format::index;
use crate::format::names;
use crate::format::producer_snapshot;
use crate::format::proof::{Waypoint, Waypoints};
use crate::format::state::{Losses, Mark, SegmentRow, StateFile, Truncation};
use crate::log::{Health, Log};
use crate::recovery::listing::Listing;
use crate::recovery::open::Recovered;
use crate::upkeep::ages::Ages;

/// If the disk misplaces the new `log-state`, recovery reads the whole log, and finds the old
/// records. So the result of a truncation is checked. This is the number of tries.
const TRIES: usize = 3;

/// What a truncation removes.
enum Cut {
    To(NextOffset),
    All {
        start: Offset,
        producers: Vec<ProducerRow>,
    },
}

impl<D: Disk> Log<D> {
    /// Removes all batches with records at or after `to`, also damaged ones. The log ends before
    /// `to` if that is inside a batch or a gap. If `to` is before the start, the log restarts there.
    ///
    /// The result is like a log that was just opened. Planned reads of files fail with
    /// [`crate::ReadError::Replaced`], and a compaction pass stops.
    ///
    /// # Errors
    /// The disk fails. Open the log again: it is truncated completely or not at all.
    ///
    /// # Panics
    /// If a job, a sync or upkeep is running.
    pub async fn truncate(
        self,
        to: NextOffset,
        now: Wall,
    ) -> Result<(Log<D>, Recovered), StorageError> {
        let dir = self.dir.clone();
        let _turn = dir.turn().await;
        let log = self.match_files(now).await?;
        let written = log.write_checkpoint_before(to).await;
        written.map_err(|it| it.at(log.dir()))?;
        log.cut_until_stored(&Cut::To(to), now).await
    }

    /// Removes all records. The empty log starts at `start`, which can be any offset. It knows only the
    /// batches of `producers` that are before `start`.
    ///
    /// # Errors
    /// As for [`Log::truncate`].
    ///
    /// # Panics
    /// If a job, a sync or upkeep is running.
    pub async fn restart_at(
        self,
        start: Offset,
        mut producers: Vec<ProducerRow>,
        now: Wall,
    ) -> Result<(Log<D>, Recovered), StorageError> {
        assert!(self.schedule.is_idle(), "no job or sync is running");
        let dir = self.dir.clone();
        let _turn = dir.turn().await;
        self.dir_for_reads.outdate();
        producers.retain(|row| row.last_offset < start);
        self.cut_until_stored(&Cut::All { start, producers }, now)
            .await
    }

    async fn cut_until_stored(
        mut self,
        cut: &Cut,
        now: Wall,
    ) -> Result<(Log<D>, Recovered), StorageError> {
        for _ in 0..TRIES {
            let state = self.state_after(cut).await?;
            if state.truncation == Some(Truncation::End) {
                let last = NextOffset(state.recovery.segment);
                let first = (state.segments.first()).map_or(last, |row| NextOffset(row.base));
                self.save_deleted_producers(first, last).await?;
            }
            let found;
            (self, found) = self.reopen_with(&state, now).await?;
            let end = self.log_end_offset();
            let is_stored = match *cut {
                Cut::To(to) => end <= to,
                Cut::All { start, .. } => {
                    self.log_start_offset() == start && end == start.end_before()
                }
            };
            if is_stored {
                return Ok((self, found));
            }
            sometimes!(Rare: "the disk loses the state of a truncation");
        }
        let why =
            "a truncation has no effect, so the disk does not store what it is given: replace it";
        Err(StorageError::io(self.dir())(io::Error::other(why)))
    }

    async fn state_after(&self, cut: &Cut) -> Result<StateFile, StorageError> {
        let to = match cut {
            Cut::To(to) => *to,
            Cut::All { start, producers } => {
                return Ok(self.state_after_restart(*start, producers.clone()));
            }
        };
        let (end, waypoints) = self.find_end(to.min(self.log_end_offset())).await?;
        let start = self.log_start_offset();
        if end.offset < start.end_before() {
            sometimes!(Rare: "a truncation ends before the log start");
            return Ok(self.state_after_restart(start.min(to.position()), Vec::new()));
        }
        sometimes!(Common: "a truncation reaches into a closed segment"
            if end.segment < self.segments.active().base());
        Ok(self.state_after_truncation(end, waypoints))
    }

    /// Ends all reads. Returns a log whose state in memory is the durable state of its files.
    pub(crate) async fn match_files(mut self, now: Wall) -> Result<Log<D>, StorageError> {
        assert!(self.schedule.is_idle(), "no job or sync is running");
        self.dir_for_reads.outdate();
        if self.health != Health::Online {
            sometimes!(Rare: "a log that is full or offline is truncated");
            return Ok(self.reopen(now).await?.0);
        }
        self.flush().await?;
        self.dir.settle().await.map_err(|it| it.at(self.dir()))?;
        Ok(self)
    }

    /// The end of the log without the batches that have records at or after `to`.
    async fn find_end(&self, to: NextOffset) -> Result<(Mark, Vec<Waypoint>), StorageError> {
        let number = self.segments.number_of(to.position());
        let row = match self.segments.closed().get(number) {
            Some(segment) => *segment.row(),
            None => self.segments.active().row(self.tail.mark()),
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
        let before = self.segments.rows().take(number).last();
        let first = row.base.min(to.0).min(self.log_start_offset().0);
        let base = before.map_or(first, |before| before.next);
        Ok((self.segment_start(base).mark, Vec::new()))
    }

    /// The waypoints of an undamaged active segment that lie before a batch that stays.
    fn waypoints_to_skip(&self, row: &SegmentRow, to: NextOffset) -> Vec<Waypoint> {
        let active = self.segments.active();
        if row.base != active.base() || !self.faulty().is_empty() {
            return Vec::new();
        }
        let position = active.builder().index().position(to.0 - 1 - row.base);
        let mut waypoints = self.progress.waypoints_before(Mark {
            position,
            ..self.tail.mark()
        });
        let nearer = waypoints.last().map_or(0, |it| it.position) + 1..position;
        let mut recent = self.recent_checkpoints().map(Waypoint::from);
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
        let mut end = self.segment_start(row.base).mark;
        if let Some(last) = skipped.last() {
            (end.position, end.chain) = (last.position, last.chain);
        }
        let (from, mut first_removed) = (end.position, None);
        let mut waypoints = Waypoints::from_iter(skipped.iter().copied());
        let walked = self.each_proven_batch(row, from, |position, header, _| {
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
        let epochs = self.segments.active().start().epochs.clone();
        let mut state = self.state_file(end, epochs);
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
            identity: self.identity().clone(),
            log_start: start,
            recovery: self.segment_start(start.0).mark,
            waypoints: Vec::new(),
            // A sync that failed can have written one more claim.
            claims_floor: self.progress.last_claim() + 1,
            segments: Vec::new(),
            epochs: Vec::new(),
            faulty: Vec::new(),
            deleted_damage_end: NextOffset(0),
            losses: Losses::default(),
            snapshot: NextOffset(0),
            ages: Ages::default(),
            compacted: Offset(0),
            gaps_to: NextOffset(0),
            high_watermark: None,
            truncation: Some(Truncation::All),
            producers,
        }
    }

    async fn reopen_with(
        self,
        state: &StateFile,
        now: Wall,
    ) -> Result<(Log<D>, Recovered), StorageError> {
        self.dir.settle().await.map_err(|it| it.at(self.dir()))?;
        let state = Bytes::from(state.encode());
        self.dir.replace(names::STATE, state).await?;
        self.reopen(now).await
    }

    async fn reopen(self, now: Wall) -> Result<(Log<D>, Recovered), StorageError> {
        let mut config = self.config.clone();
        // The limit held for the first opening. Later leaders have had newer epochs.
        config.leader_epoch_max = None;
        Box::pin(Log::open_in(self.into_directory(), config, now)).await
    }

    /// Durably deletes everything after the recovery point of `state`.
    pub(crate) async fn finish_truncation(
        &self,
        listing: &Listing,
        state: &StateFile,
    ) -> Result<(), StorageError> {
        // The new `log-state` must be durable before any record is gone.
        self.dir.sync().await?;
        let (end, is_all) = (state.recovery, state.truncation == Some(Truncation::All));
        self.dir.remove(names::CLEAN).await?;
        let last = names::segment_file(end.segment, names::LOG);
        for (base, name) in listing.side_files.iter().rev() {
            if *name == last && end.position > 0 {
                self.trim(&self.dir.file(name), end.position).await?;
            } else if is_all || *base >= end.segment {
                self.dir.remove(name).await?;
            }
        }
        for at in &listing.snapshots {
            if is_all || *at > end.offset.0 {
                sometimes!(Common: "a truncation deletes a snapshot of producers");
                let name = names::segment_file(*at, names::SNAPSHOT);
                self.dir.remove(&name).await?;
            }
        }
        if !state.producers.is_empty() {
            sometimes!(Uncommon: "a log starts anew with its leader's producers");
            let name = names::segment_file(end.offset.0, names::SNAPSHOT);
            let snapshot = producer_snapshot::encode(state.producers.iter().copied());
            self.dir.replace(&name, snapshot).await?;
        }
        self.dir.sync().await
    }
}
