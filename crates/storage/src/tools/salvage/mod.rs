//! Gives up the damaged records of a log, and keeps all that is intact.
//!
//! | Module | Contents |
//! |---|---|
//! | `survey` | divides a segment into intact batches and holes |
//! | `outcomes` | decides about the transactions whose markers may have been in a hole |
//! | `rewrite` | writes the new segments, and replays the producers |
//!
//! A batch without records takes the place of each hole, as after compaction. So no offset changes, and readers
//! pass the hole. One `log-state` names all new segments, so a crash leaves the old log or the new one.
//!
//! Another replica may still have the records. So the log remembers the loss ([`Log::first_loss`]).

mod outcomes;
mod rewrite;
mod survey;

use std::io;

use env::{Disk, Wall};
use partition::{LogState, ProducerState};
use survey::{Piece, Surveyed};
use types::NextOffset;

use crate::contents::Contents;
use crate::error::StorageError;
use crate::format::state::FaultyRange;
use crate::format::{bad_sectors, names, producer_snapshot};
use crate::log::Log;
use crate::read::Reads;
use crate::read::late_readers::LateReaders;
use crate::upkeep::snapshots::Snapshots;
use crate::upkeep::{Maintenance, Upkeep};
use crate::write::schedule::WriteSchedule;

/// What a repair has given up.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GivenUp {
    /// The damaged records.
    pub records: Vec<FaultyRange>,
    /// Each range has the intact records of one transaction whose outcome is lost, among other records.
    pub transactions: Vec<FaultyRange>,
    /// Whether the producers of deleted batches are forgotten.
    pub producers: bool,
    /// These batches look intact, but nothing proves that they belong to the log. They may come from a good copy
    /// of the file, so no record was given up.
    pub undecided: Option<FaultyRange>,
}

/// Removes all damaged records. `state` is the current state of the log, and gets the new producers.
///
/// # Errors
/// The disk fails, or is full. The log must be opened again, and has lost nothing.
pub(crate) async fn salvage<D: Disk>(
    log: &mut Log<D>,
    state: &mut LogState,
    now: Wall,
) -> Result<GivenUp, StorageError> {
    if log.can_roll() {
        log.roll(state, now);
    }
    log.jobs().flush().await?;
    let jobs = log.jobs();
    let mut salvage = Salvage {
        contents: jobs.contents,
        upkeep: jobs.upkeep,
        schedule: jobs.schedule,
        late_readers: &jobs.write_files.late_readers,
    };
    let given_up = salvage.run(state).await?;
    if given_up.undecided.is_none() {
        log.jobs().flush().await?;
    }
    Ok(given_up)
}

/// Rewrites the damaged segments of a log whose appends are all durable.
struct Salvage<'a, D: Disk> {
    contents: &'a mut Contents<D>,
    upkeep: &'a mut Upkeep,
    schedule: &'a mut WriteSchedule,
    late_readers: &'a LateReaders,
}

impl<D: Disk> Salvage<'_, D> {
    async fn run(&mut self, state: &mut LogState) -> Result<GivenUp, StorageError> {
        let segments = self.survey(&state.epochs).await?;
        let pieces = || segments.iter().flat_map(|it| &it.pieces);
        if let Some(Piece::Undecided(range)) = pieces().find(|it| matches!(it, Piece::Undecided(_)))
        {
            return Ok(GivenUp {
                undecided: Some(*range),
                ..GivenUp::default()
            });
        }
        let mut given_up = GivenUp::default();
        if segments.iter().any(Surveyed::is_damaged) {
            self.check_survey(&segments, state).await?;
            let outcomes = self.find_outcomes(&segments, &state.producers).await?;
            let (replacements, producers) = self.rewrite(&segments, &outcomes, state).await?;
            // The old snapshots can have open transactions that nothing will end in the new segments.
            self.replace_snapshots(&producers).await?;
            state.producers = producers;
            for replacement in replacements {
                let is_done = self.maintenance().replace_segments(replacement);
                assert!(is_done, "nobody else has the log");
            }
            let holes = pieces().filter_map(Piece::hole).map(|it| it.offsets);
            given_up.records = self.not_deleted(holes);
            given_up.transactions = self.not_deleted(outcomes.lost.into_iter());
        }
        let lost = given_up.records.iter().chain(&given_up.transactions);
        self.contents.damage.give_up(lost.copied());
        self.upkeep.state_changed();
        Ok(given_up)
    }

    fn reads(&self) -> Reads<'_, D> {
        Reads {
            contents: self.contents,
            late_readers: self.late_readers,
            gaps_to: self.upkeep.compacted.gaps_to(),
        }
    }

    fn maintenance(&mut self) -> Maintenance<'_, D> {
        Maintenance {
            contents: self.contents,
            upkeep: self.upkeep,
            schedule: self.schedule,
        }
    }

    /// A read error that passes must cost no record.
    async fn check_survey(&self, first: &[Surveyed], state: &LogState) -> Result<(), StorageError> {
        let segment = self.contents.dir.segment_file(0, names::LOG);
        if self.survey(&state.epochs).await? == first
            && bad_sectors::disk_reads(self.contents.dir.disk(), &segment).await
        {
            return Ok(());
        }
        Err(self.unreliable_disk())
    }

    fn unreliable_disk(&self) -> StorageError {
        let why = "two reads of the log gave different results, so no record was given up: \
                   copy the directory to a good disk, and repair it there";
        StorageError::io(self.contents.dir.path())(io::Error::other(why))
    }

    /// Leaves one snapshot at each end of the closed segments.
    async fn replace_snapshots(&mut self, producers: &ProducerState) -> Result<(), StorageError> {
        let (first, end) = (self.contents.segments.first_offset(0), self.contents.end());
        let deleted = producers.rows_before(first, usize::MAX / 4);
        let kept = [
            (end, producer_snapshot::encode(producers.rows())),
            (
                first.end_before(),
                producer_snapshot::encode(deleted.into_iter()),
            ),
        ];
        let name = |at: NextOffset| names::segment_file(at.0, names::SNAPSHOT);
        let new = Snapshots::new(kept.iter().map(|it| it.0).collect());
        for (at, bytes) in kept {
            self.contents.dir.replace_durably(&name(at), bytes).await?;
        }
        let old = std::mem::replace(&mut self.upkeep.snapshots, new);
        for at in old
            .kept()
            .iter()
            .filter(|at| !self.upkeep.snapshots.has(**at))
        {
            self.contents.dir.remove(&name(*at)).await?;
        }
        Ok(())
    }

    /// The parts of `ranges` from the start of the log on. Neighbours become one.
    fn not_deleted(&self, ranges: impl Iterator<Item = FaultyRange>) -> Vec<FaultyRange> {
        let mut all: Vec<FaultyRange> = Vec::new();
        for FaultyRange { from, to } in ranges {
            let from = from.max(self.contents.start.offset());
            match all.last_mut() {
                _ if !from.is_before(to) => {}
                Some(last) if last.to == from.end_before() => last.to = to,
                _ => all.push(FaultyRange { from, to }),
            }
        }
        all
    }
}
