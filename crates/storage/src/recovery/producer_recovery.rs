//! Restores the state of a log (leader epochs and producers) when it is opened. Uses the newest
//! valid producer snapshot and the batches after it.
//!
//! A batch that cannot be replayed is reported as damage, so that the replica resigns and repairs
//! its log. Until then it does not know what that batch did to its producer. Only a snapshot knows the
//! producers of deleted batches, so its loss is reported, too ([`crate::Log::lost_producers`]).

use env::Disk;
use partition::{EpochCache, LogState, ProducerState};
use types::{Mono, NextOffset, Offset, sometimes};

use crate::error::StorageError;
use crate::format::listing::Listing;
use crate::format::names::{self, segment_file};
use crate::format::state::{FaultyRange, SegmentRow};
use crate::recovery::Recovery;
use crate::recovery::scan::damage;
use crate::upkeep::snapshots::Snapshots;

impl<D: Disk> Recovery<'_, D> {
    /// The state at `end`. `epochs` are the known leader epochs. `active` is the part of the active
    /// segment before `end`, if any. `expected` is the snapshot that `log-state` names.
    ///
    /// # Errors
    /// The disk fails, except for single unreadable places.
    pub(crate) async fn rebuild_state(
        &mut self,
        listing: &Listing,
        epochs: EpochCache,
        end: NextOffset,
        active: Option<SegmentRow>,
        expected: NextOffset,
        alarms: &mut Vec<String>,
    ) -> Result<LogState, StorageError> {
        let (mut producers, from) = self.newest_snapshot(listing, end).await?;
        producers.drop_transactions_before(self.contents.deleted_damage_end());
        let mut state = LogState { epochs, producers };
        let closed = self.contents.segments.rows().copied();
        let rows: Vec<SegmentRow> = closed
            .filter(|row| NextOffset(row.next) <= end)
            .chain(active)
            .filter(|row| NextOffset(row.next) > from)
            .collect();
        let first = rows.first().map_or(end, |row| NextOffset(row.base));
        if from < first && from.position() < self.contents.start.offset() {
            state.producers.skip_deleted_batches();
            // A log that has started anew never had such a snapshot.
            let is_unusable = |at: &i64| from.0 < *at && *at <= end.0;
            if from < expected || listing.snapshots.iter().any(is_unusable) {
                let (from, to) = (
                    from.position(),
                    first.min(self.contents.start.offset().end_before()),
                );
                self.contents.damage.losses.producers = Some(FaultyRange { from, to });
                alarms.extend(
                    self.upkeep
                        .lost_producers(self.contents)
                        .map(lost_producers),
                );
            }
        }
        for row in rows {
            let path = self.dir.segment_file(row.base, names::LOG);
            for mut range in self.replay(&row, from, &mut state).await? {
                if from < range.to && range.to <= self.contents.start.offset().end_before() {
                    tracing::error!(event = "log_damaged",
                        path = %path.display(), "deleted batches are damaged, so a late retry of one \
                        can be appended again: check the disk");
                }
                range.from = range.from.max(self.contents.start.offset());
                if range.to > from && self.contents.damage.add(range) {
                    sometimes!(Uncommon: "the replay of producers meets damage");
                    let place = format!("{}: its producers cannot be restored", path.display());
                    alarms.push(damage(&range, &place));
                }
            }
        }
        Ok(state)
    }

    /// Applies the batches of a segment that end after `from`. Returns the damage in it.
    async fn replay(
        &self,
        row: &SegmentRow,
        from: NextOffset,
        state: &mut LogState,
    ) -> Result<Vec<FaultyRange>, StorageError> {
        let mut faulty = Vec::new();
        let lost = |state: &mut LogState, first, to| {
            if from < to && to <= self.contents.start.offset().end_before() {
                state.producers.skip_deleted_batches();
            }
            with_open_transactions(state, first, to)
        };
        let (mut next_position, mut next) = (0, Offset(row.base));
        let replayed = self
            .contents
            .each_proven_batch(row, 0, |position, header, meta| {
                let (base, to) = (header.base_offset, header.next_offset());
                if position > next_position {
                    faulty.push(lost(state, next, base.end_before()));
                }
                (next_position, next) = (position + header.total_size() as u32, to.position());
                match meta {
                    _ if to <= from => {}
                    Some(meta) => {
                        sometimes!(Common: "a batch is replayed for its producer");
                        state.apply(Mono::default(), header.leader_epoch, base, &meta);
                        if to <= self.upkeep.aging.ages.expired_end {
                            state.producers.forget_expired(&meta);
                        }
                    }
                    None if header.attributes.is_control() => {
                        sometimes!(Rare: "the replay of producers meets a damaged marker");
                        faulty.push(lost(state, base, to))
                    }
                    None => faulty.push(FaultyRange { from: base, to }),
                }
            });
        replayed.await?;
        if next_position < row.size {
            faulty.push(lost(state, next, NextOffset(row.next)));
        }
        Ok(faulty)
    }

    /// The newest valid snapshot that is not after `end`, and its offset. Without one, offset 0:
    /// the files can still have deleted batches, whose retries must be recognised.
    /// The first job deletes useless snapshots.
    async fn newest_snapshot(
        &mut self,
        listing: &Listing,
        end: NextOffset,
    ) -> Result<(ProducerState, NextOffset), StorageError> {
        let mut found = None;
        let mut kept = Vec::new();
        for at in listing.snapshots.iter().rev().copied().map(NextOffset) {
            let name = segment_file(at.0, names::SNAPSHOT);
            if found.is_none() && at <= end {
                found = (self.contents.read_snapshot(at).await?).map(|producers| (producers, at));
            }
            if found.is_some() {
                kept.push(at);
            } else {
                sometimes!(Common: "a snapshot of producers is after the log's end" if at > end);
                sometimes!(Uncommon: "a snapshot of producers is damaged" if at <= end);
                self.upkeep.remove([self.dir.file(&name)]);
            }
        }
        self.upkeep.snapshots = Snapshots::new(kept);
        Ok(found.unwrap_or_default())
    }
}

/// The message for deleted batches whose producers are forgotten.
pub(crate) fn lost_producers(range: FaultyRange) -> String {
    let (from, to) = (range.from, range.to);
    format!(
        "the producer snapshot of the deleted records {from} up to {to} (exclusive) is damaged or missing, so a late \
         retry of one of them can be appended twice. If another replica is in sync, the node copies the log from \
         there. Otherwise stop the node, and run `ottla log repair` to accept that"
    )
}

/// Damage that can hide a marker starts with the oldest open transaction, whose outcome is unknown.
fn with_open_transactions(state: &LogState, from: Offset, to: NextOffset) -> FaultyRange {
    let oldest = state.producers.open_transactions().next();
    let from = oldest.map_or(from, |(first, _)| first.min(from));
    FaultyRange { from, to }
}
