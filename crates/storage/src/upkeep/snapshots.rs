//! The producer snapshots of a log.
//!
//! Recovery needs a snapshot from before the active segment. Two are kept, because the newest can
//! be damaged. A later one, from a clean stop, saves the next start from reading the active
//! segment.
//!
//! A snapshot is written after its segment is closed. Until it is durable, recovery needs the batches
//! of that segment, even if all its records are deleted. So code that closes a segment must ask for
//! a snapshot after it.
//!
//! A truncation, or a recovery without `log-state`, can go back before both snapshots. It first saves what they know of deleted
//! segments, because no replay brings that back.

use std::path::PathBuf;

use env::{Disk, Wall};
use partition::{DELETED_BATCHES_MAX, LogState, ProducerState};
use types::{NextOffset, Offset, sometimes};

use crate::contents::Contents;
use crate::error::StorageError;
use crate::format::state::FaultyRange;
use crate::format::{names, producer_snapshot};
use crate::upkeep::Upkeep;

/// The number of snapshots to keep from before the active segment.
const KEPT: usize = 2;

#[derive(Default)]
pub(crate) struct Snapshots {
    /// Snapshots to be written, oldest first: the offset, the path and the content.
    waiting: Vec<(NextOffset, PathBuf, ProducerState)>,
    kept: Vec<NextOffset>,
}

impl Snapshots {
    pub(crate) fn new(mut kept: Vec<NextOffset>) -> Snapshots {
        kept.sort_unstable();
        Snapshots {
            waiting: Vec::new(),
            kept,
        }
    }

    pub(crate) fn put(&mut self, at: NextOffset, path: PathBuf, contents: ProducerState) {
        self.waiting.push((at, path, contents));
    }

    /// Whether there is a snapshot at `at`.
    pub(crate) fn has(&self, at: NextOffset) -> bool {
        self.kept.contains(&at)
    }

    pub(crate) fn kept(&self) -> &[NextOffset] {
        &self.kept
    }

    /// The offset of the newest written snapshot that is not after `end`, or 0.
    pub(crate) fn newest_up_to(&self, end: NextOffset) -> NextOffset {
        let newest = self.kept.iter().rfind(|at| **at <= end);
        newest.copied().unwrap_or_default()
    }

    /// Whether `log-state` will name a waiting snapshot, if the active segment starts at `active`.
    pub(crate) fn waits_for_state(&self, active: NextOffset) -> bool {
        active > NextOffset(0) && self.waiting.iter().any(|(at, _, _)| *at <= active)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// The first offset whose segment must stay if the log starts at `log_start`.
    pub(crate) fn needed_from(&self, log_start: Offset) -> Offset {
        let newest = self.kept.last().copied().unwrap_or_default().position();
        if !self.waiting.is_empty() && newest < log_start {
            return newest;
        }
        log_start
    }

    /// The snapshots to write when the log is written up to `end`. A snapshot is never written
    /// before its batches.
    pub(crate) fn due(&self, end: NextOffset) -> Vec<(PathBuf, ProducerState)> {
        let due = self.waiting.iter().take_while(|(at, _, _)| *at <= end);
        due.map(|(_, path, contents)| (path.clone(), contents.clone()))
            .collect()
    }

    /// The first `count` waiting snapshots are written. `active` is the start of the active
    /// segment. Returns the snapshots that can be deleted.
    pub(crate) fn written(&mut self, count: usize, active: NextOffset) -> Vec<NextOffset> {
        if count == 0 {
            return Vec::new();
        }
        let written = self.waiting.drain(..count).map(|(at, _, _)| at);
        self.kept.extend(written);
        self.kept.sort_unstable();
        self.kept.dedup();
        let before = self.kept.partition_point(|at| *at <= active);
        let later = self.kept.len().saturating_sub(1).max(before);
        let mut surplus: Vec<_> = self.kept.drain(before..later).collect();
        surplus.extend(self.kept.drain(..before.saturating_sub(KEPT)));
        surplus
    }

    /// The log was rolled back to `end`. Removes later snapshots.
    pub(crate) fn roll_back(&mut self, end: NextOffset) {
        self.waiting.retain(|(at, _, _)| *at <= end);
    }
}

impl Upkeep {
    /// Starts a new segment, and asks for the snapshot after the old one.
    pub(crate) fn roll<D: Disk>(
        &mut self,
        contents: &mut Contents<D>,
        state: &LogState,
        now: Wall,
    ) {
        contents.close_active(state, now);
        self.keep_snapshot(contents, contents.segments.active().base(), state);
    }

    pub(crate) fn lost_producers<D: Disk>(&self, contents: &Contents<D>) -> Option<FaultyRange> {
        // The log would have forgotten expired producers anyway.
        (contents.damage.losses.producers).filter(|it| it.to > self.aging.ages.expired_end)
    }

    /// The next upkeep writes a producer snapshot for `at`, unless there is one.
    pub(crate) fn keep_snapshot<D: Disk>(
        &mut self,
        contents: &Contents<D>,
        at: i64,
        state: &LogState,
    ) {
        if !self.snapshots.has(NextOffset(at)) {
            let path = contents.dir.segment_file(at, names::SNAPSHOT);
            self.snapshots
                .put(NextOffset(at), path, state.producers.clone());
        }
    }

    /// Prepares a recovery whose first segment starts at `first`, and that can use no snapshot after
    /// `usable`. If there is none between them, this writes one with the remembered batches of the
    /// deleted segments. No snapshot may be waiting.
    pub(crate) async fn save_deleted_producers<D: Disk>(
        &self,
        contents: &Contents<D>,
        first: NextOffset,
        usable: NextOffset,
    ) -> Result<(), StorageError> {
        if first == NextOffset(0) {
            return Ok(());
        }
        // The oldest snapshot remembers the most of them.
        for at in self.snapshots.kept.iter().filter(|at| **at >= first) {
            if *at <= usable {
                break;
            }
            let Some(producers) = contents.read_snapshot(*at).await? else {
                continue;
            };
            let rows = producers.rows_before(first.position(), DELETED_BATCHES_MAX);
            if !rows.is_empty() {
                sometimes!(Rare: "a log goes back before its snapshots, and has deleted batches");
                let name = names::segment_file(first.0, names::SNAPSHOT);
                let snapshot = producer_snapshot::encode(rows.iter().copied());
                contents.dir.replace_durably(&name, snapshot).await?;
            }
            break;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_from_before_the_active_segment_and_the_newest_are_kept() {
        let mut snapshots = Snapshots::default();
        let mut write = |at: i64, active: i64| {
            snapshots.put(NextOffset(at), PathBuf::new(), ProducerState::default());
            let surplus = snapshots.written(1, NextOffset(active));
            surplus.into_iter().map(|at| at.0).collect::<Vec<_>>()
        };
        assert_eq!(write(10, 10), []);
        assert_eq!(write(20, 20), []);
        assert_eq!(write(23, 20), []);
        assert_eq!(write(25, 20), [23]);
        assert_eq!(write(25, 20), []);
        assert_eq!(write(30, 30), [10, 20]);
        assert_eq!(write(40, 40), [25]);
    }
}
