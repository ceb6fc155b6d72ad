//! Opens a log without `log-state`: Kafka wrote it, or the file was lost. All segments are read,
//! and nothing counts as torn. The claims and the tags still prove the batches.

use bytes::Bytes;
use env::{Disk, Wall};
use partition::{EpochCache, LogState};
use types::{LeaderEpoch, NextOffset, Offset};

use crate::error::StorageError;
use crate::format::claims::{Claim, Claims};
use crate::format::epoch_note::EpochNote;
use crate::format::index::seed_of_tags;
use crate::format::listing::{Listing, list};
use crate::format::log_start::LogStart;
use crate::format::names::{self, segment_file};
use crate::format::proof::Waypoint;
use crate::format::state::{FaultyRange, Mark};
use crate::recovery::Recovery;
use crate::recovery::expectation::{Expectation, Trust};
use crate::recovery::scan::damage;
use crate::upkeep::Maintenance;
use crate::upkeep::compaction::Compacted;
use crate::upkeep::snapshots::Snapshots;
use crate::write::journal::first_claim;

impl<D: Disk> Recovery<'_, D> {
    pub(crate) async fn import(
        &mut self,
        listing: &Listing,
        claims: &Claims,
        trust: Trust,
        now: Wall,
        alarms: &mut Vec<String>,
    ) -> Result<LogState, StorageError> {
        let first = listing.segments.first().copied().unwrap_or(0);
        let is_ours = listing.claims || listing.state;
        let trust = if is_ours { trust } else { Trust::Checksums };
        let claim = match claims {
            Claims::Intact(claim) => claim.as_ref(),
            Claims::Damaged => None,
        };
        let (log_start, gaps_to) = self.start_without_state(first, is_ours, alarms).await?;
        let last_claim = claim.map_or(first_claim(now), |it| it.number);
        // Compaction may have replaced the segment of the claim. Then only its offset still holds.
        let outdated = claim
            .map(|it| it.intended)
            .filter(|end| NextOffset(end.segment) < gaps_to && end.offset <= gaps_to);
        let claim = claim.filter(|_| outdated.is_none());
        // Without a segment, the log is empty.
        let start = listing.segments.first().copied().unwrap_or(log_start.0);
        self.contents.start = LogStart::new(Offset(start));
        self.contents
            .start_at(self.contents.segment_start(start), Bytes::new());
        let mut state = self
            .rebuild_state(
                listing,
                EpochCache::default(),
                NextOffset(start),
                None,
                NextOffset(0),
                alarms,
            )
            .await?;
        (self.contents.segments).set_active(self.contents.new_active(start, &state, now));
        for (i, base) in listing.segments.iter().copied().enumerate() {
            if NextOffset(base) < self.contents.end() {
                let path = self.dir.segment_file(base, names::LOG);
                return Err(StorageError::damaged(
                    &path,
                    "overlaps the segment before it",
                ));
            }
            let last = i + 1 == listing.segments.len();
            if last {
                self.upkeep.keep_snapshot(self.contents, base, &state);
                // Offsets are never used twice, even if the log ends before its start.
                self.contents.start = LogStart::new(log_start);
            }
            // The segment of the claim has no file until its first write.
            let claimed = claim.map(|it| it.intended.segment).filter(|it| *it > base);
            let next_base = listing.segments.get(i + 1).copied().or(claimed);
            let claim =
                claim.filter(|it| trust == Trust::Proof && last && it.intended.segment == base);
            let waypoints = match trust {
                Trust::Proof => {
                    self.find_waypoints(base, next_base.is_some(), claim)
                        .await?
                }
                Trust::Checksums => Vec::new(),
            };
            let end_min = claimed.or(outdated.map(|end| end.offset.0.max(base)));
            let reached = Mark {
                offset: NextOffset(end_min.filter(|_| last).unwrap_or(base)),
                ..self.contents.segment_start(base).mark
            };
            let expected = Expectation {
                base,
                log_start,
                seed: self.dir.seed(),
                is_metadata: self.dir.identity().is_metadata(),
                interval: self.contents.config.index_interval_bytes,
                claims: &Claims::Damaged,
                recovery: claim.map_or(reached, |it| it.intended),
                epoch: (state.epochs.latest()).map_or(LeaderEpoch::NONE, |latest| latest.epoch),
                // The log can be from another cluster.
                epoch_max: None,
                epoch_note: &EpochNote::default(),
                expired_end: NextOffset(0),
                dense: NextOffset(base) >= gaps_to,
                next_base,
                waypoints: &waypoints,
                trust,
                has_checkpoint: false,
            };
            (state, _) = self.recover_segment(&expected, state, now, alarms).await?;
            let next = listing.segments.get(i + 1).map(|base| NextOffset(*base));
            let end = self.contents.end();
            if let Some(next) = next.filter(|next| *next > gaps_to && end < *next) {
                let (from, to) = (end.position(), next);
                let path = self.dir.segment_file(base, names::LOG);
                let range = FaultyRange { from, to };
                alarms.push(damage(&range, &format!("{} ends early", path.display())));
                self.contents.damage.add(range);
            }
            if !last && self.contents.tail.mark().position > 0 {
                let size = self.contents.tail.mark().position;
                self.contents.close_active(&state, now);
                self.contents.segments.closed_on_disk(1);
                let path = self.dir.segment_file(base, names::LOG);
                self.trim(&path, size).await?;
                self.contents.write_index(base).await?;
            }
        }
        let gaps_to = gaps_to.min(self.contents.end());
        self.upkeep.compacted = Compacted::new(Offset(0), gaps_to);
        // The segments before the start stay until the snapshot is written. Then retention deletes them.
        self.contents.start = LogStart::new(Offset(start));
        self.maintenance().move_start(log_start);
        if !listing.segments.is_empty() {
            tracing::info!(dir = %self.dir.path().display(), segments = listing.segments.len(),
                log_start = log_start.0, "took a log over that has no state");
        }
        self.finish_recovery(last_claim, claims, &state.epochs)
            .await?;
        Ok(state)
    }

    /// The import replays the log from its first segment, and deletes the later snapshots. Only those know the
    /// producers of deleted segments.
    pub(crate) async fn prepare_import(
        &mut self,
        listing: &mut Listing,
    ) -> Result<(), StorageError> {
        let first = NextOffset(listing.segments.first().copied().unwrap_or(0));
        if first > NextOffset(0) && (listing.claims || listing.state) {
            self.upkeep.snapshots =
                Snapshots::new(listing.snapshots.iter().copied().map(NextOffset).collect());
            self.upkeep
                .save_deleted_producers(self.contents, first, first)
                .await?;
            listing.snapshots = list(self.dir.disk(), self.dir.path()).await?.snapshots;
        }
        Ok(())
    }

    fn maintenance(&mut self) -> Maintenance<'_, D> {
        Maintenance {
            contents: self.contents,
            upkeep: self.upkeep,
            schedule: self.schedule,
        }
    }

    /// The stored values of a segment's chain. `claim` is the last claim, if it is for this segment.
    async fn find_waypoints(
        &self,
        base: i64,
        is_closed: bool,
        claim: Option<&Claim>,
    ) -> Result<Vec<Waypoint>, StorageError> {
        if !is_closed {
            return Ok(claim.map(|it| it.waypoints.clone()).unwrap_or_default());
        }
        let tags = match self.dir.read(&segment_file(base, names::TAGS)).await {
            Err(error) if error.is_starved() => return Err(error),
            read => read.ok().flatten(),
        };
        let position = u32::try_from(self.contents.source(base).await?.len()).unwrap_or(u32::MAX);
        let seed = tags
            .and_then(|tags| seed_of_tags(&tags))
            .filter(|_| position > 0);
        let chain = seed.map(|seed| self.dir.chain_of_index_seed(seed));
        Ok(Vec::from_iter(
            chain.map(|chain| Waypoint { position, chain }),
        ))
    }
}
