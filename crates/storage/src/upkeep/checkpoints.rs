//! When a log notes a [checkpoint](crate::format::checkpoint).
//!
//! Producers wait while a replica truncates, and a truncation ends with a recovery. So a log also
//! keeps two recent checkpoints in memory, and a truncation writes the last one that stays.

use std::sync::Arc;

use bytes::BufMut;
use env::Disk;
use partition::LogState;
use types::{NextOffset, sometimes};

use crate::contents::Contents;
use crate::format::checkpoint::{Note, Unwritten, estimated_bytes};
use crate::format::producer_snapshot;
use crate::format::state::Mark;
use crate::upkeep::Maintenance;
use crate::write::failure::Failure;
use crate::write::round::write_checkpoint;
use crate::write::schedule::Health;

/// The newest checkpoint of a log.
#[derive(Default)]
pub(crate) struct Checkpoints {
    newest: Option<Mark>,
    /// Its content, until upkeep has taken it.
    waiting: Option<Arc<Unwritten>>,
    clean_start: Option<Mark>,
    /// For a truncation, the older first. It is not after the high watermark.
    recent: Vec<Note>,
}

impl Checkpoints {
    pub(crate) fn opened_clean(&mut self, end: Mark) {
        self.clean_start = Some(end);
    }

    /// Recovery has scanned the segment from the checkpoint at `mark` on.
    pub(crate) fn used(&mut self, mark: Mark) {
        self.newest = Some(mark);
    }

    pub(crate) fn is_near_clean_start(&self, end: Mark, distance: u32) -> bool {
        (self.clean_start)
            .is_some_and(|it| it.segment == end.segment && end.position - it.position < distance)
    }

    /// Whether upkeep can write the newest one, now that the log is durable up to `durable`.
    pub(crate) fn is_due(&self, durable: Mark) -> bool {
        let is_durable = |mark: Mark| mark.offset <= durable.offset;
        self.waiting.is_some() && self.newest.is_some_and(is_durable)
    }

    pub(crate) fn take_due(&mut self, durable: Mark) -> Option<Arc<Unwritten>> {
        self.is_due(durable).then(|| self.waiting.take())?
    }

    /// The places of those in the segment of `end`, the newer first.
    pub(crate) fn recent_checkpoints(&self, end: Mark) -> impl Iterator<Item = Mark> {
        let marks = self.recent.iter().map(|it| it.marker.end.mark);
        marks.rev().filter(move |it| it.segment == end.segment)
    }

    /// Writes the last checkpoint that a truncation to `to` leaves. The whole log must be durable.
    pub(crate) async fn write_checkpoint_before<D: Disk>(
        &self,
        contents: &Contents<D>,
        to: NextOffset,
    ) -> Result<(), Failure> {
        let stays = |mark: &Mark| mark.offset <= to;
        let written = self.newest.filter(stays).map(|it| it.offset);
        let best = self.recent_checkpoints(contents.tail.mark()).find(stays);
        let best = best.filter(|it| Some(it.offset) > written);
        match (self.recent.iter()).find(|it| Some(it.marker.end.mark) == best) {
            Some(note) => {
                sometimes!(Rare: "a truncation writes a checkpoint");
                write_checkpoint(note.clone().with_indexes(contents), &contents.dir).await
            }
            None => Ok(()),
        }
    }

    /// Whether recovery has used the checkpoint.
    pub(crate) fn has_checkpoint(&self) -> bool {
        self.newest.is_some()
    }
}

impl<D: Disk> Maintenance<'_, D> {
    /// Notes a checkpoint at the end of the log, if the last one is at least `distance` bytes back.
    /// Upkeep writes it when the log is durable up to there. `state` is the current state of the log.
    /// Returns whether it has noted one.
    pub fn checkpoint(&mut self, state: &LogState, distance: u32) -> bool {
        let end = self.contents.tail.mark();
        let last = (self.upkeep.checkpoints.newest).filter(|it| it.segment == end.segment);
        let since = end.position - last.map_or(0, |last| last.position);
        let is_closed = self.upkeep.has_clean_marker();
        if since < distance.max(1) || is_closed || self.contents.health != Health::Online {
            return false;
        }
        let checkpoints = &mut self.upkeep.checkpoints;
        checkpoints.waiting = Some(Note::new(self.contents, state).with_indexes(self.contents));
        (checkpoints.newest, checkpoints.clean_start) = (Some(end), None);
        true
    }

    /// Like [`Maintenance::checkpoint`], but only a truncation writes this one.
    pub fn checkpoint_in_memory(
        &mut self,
        state: &LogState,
        distance: u32,
        high_watermark: NextOffset,
    ) {
        let (checkpoints, end) = (&self.upkeep.checkpoints, self.contents.tail.mark());
        let last = checkpoints.recent_checkpoints(end).next();
        let file = checkpoints.newest.or(checkpoints.clean_start);
        let nearest = last.or(file.filter(|it| it.segment == end.segment));
        let since = end.position - nearest.map_or(0, |it| it.position);
        // Appends copy the producers that they share with it.
        if since < distance.max(1)
            || (distance > 0
                && (since as usize) < producer_snapshot::estimated_bytes(&state.producers))
            || last.is_some_and(|last| last.offset > high_watermark)
            || self.upkeep.has_clean_marker()
            || self.contents.health != Health::Online
        {
            return;
        }
        let (note, recent) = (
            Note::new(self.contents, state),
            &mut self.upkeep.checkpoints.recent,
        );
        *recent = recent.pop().into_iter().chain([note]).collect();
    }

    /// Otherwise a slow log would keep expired producers in memory.
    pub fn forget_checkpoints_in_memory(&mut self) {
        self.upkeep.checkpoints.recent = Vec::new();
    }
}

impl<D: Disk> Contents<D> {
    /// About the size that a checkpoint has now.
    #[must_use]
    pub fn checkpoint_bytes(&self, state: &LogState) -> usize {
        estimated_bytes(self.segments.active().builder().index(), &state.producers)
    }
}

impl Note {
    fn new<D: Disk>(contents: &Contents<D>, state: &LogState) -> Note {
        let marker = contents.marker();
        let end = marker.end.mark;
        let mut epochs = Vec::new();
        for entry in state.epochs.entries() {
            // A scan would not find an epoch without records.
            if entry.start.is_before(end.offset) {
                epochs.put_i32(entry.epoch.0);
                epochs.put_i64(entry.start.0);
            }
        }
        Note {
            block_crc: records::crc32c(contents.tail.last_block()),
            marker,
            epochs: epochs.into(),
            producers: state.producers.clone(),
        }
    }

    fn with_indexes<D: Disk>(self, contents: &Contents<D>) -> Arc<Unwritten> {
        let mut builder = contents.segments.active().builder().clone();
        builder.restore(self.marker.end.index);
        Arc::new(Unwritten {
            index: builder.into_index(),
            index_seed: contents.dir.index_seed(self.marker.end.mark.chain),
            note: self,
        })
    }
}
