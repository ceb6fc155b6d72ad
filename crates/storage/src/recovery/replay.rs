//! Gives a log its newest batches back from the [`crate::write::journal`].

use std::collections::BTreeSet;

use env::Disk;
use types::sometimes;

use crate::error::{StorageError, is_starved};
use crate::format::claims::{Claim, Claims};
use crate::format::names;
use crate::format::proof::{Waypoint, Waypoints};
use crate::format::state::{Mark, StateFile};
use crate::recovery::Recovery;
use crate::write::journal::reader::read_pieces;
use crate::write::journal::replay::{edges_of_holes, is_needed, write_again};

impl<D: Disk> Recovery<'_, D> {
    /// Writes the log's batches from the journal to its segment again. Returns the claims with what
    /// the entries prove. `state` is `None` if `log-state` is damaged.
    pub(crate) async fn replay_journal(
        &self,
        state: Option<&StateFile>,
        claims: Claims,
    ) -> Result<Claims, StorageError> {
        let Some(journal) = self.dir.journal() else {
            return Ok(claims);
        };
        let newest = match &claims {
            Claims::Intact(claim) => claim.clone(),
            Claims::Damaged if state.is_some() => None,
            Claims::Damaged => self.readable_claim().await?,
        };
        let newest = newest.as_ref();
        // A truncation writes both slots. So the entries after either claim are not outdated.
        let known = (state.map(|it| (it.claims_floor, it.recovery)))
            .or(newest.map(|it| (it.number, it.confirmed)));
        let mut entries = journal
            .old_entries(self.dir.disk(), self.dir.path())
            .await?;
        journal.check_not_held(self.dir.path())?;
        let topic_id = self.dir.identity().topic_id;
        entries.retain(|(entry, _)| known.is_some_and(|it| is_needed(entry, topic_id, it)));
        let Some((last, _)) = entries.last() else {
            return Ok(claims);
        };
        let is_from_one_slot = state.is_none() && claims == Claims::Damaged;
        if is_from_one_slot && self.may_be_compacted(last.end).await? {
            return Ok(claims);
        }
        sometimes!(Common: "recovery replays the journal");
        write_again(self.dir.disk(), self.dir.path(), &entries).await?;
        // Damaged claims may have proved more than the entries do.
        if claims == Claims::Damaged || newest.is_some_and(|it| it.number > last.claim) {
            return Ok(claims);
        }
        let newest = newest.filter(|it| it.intended.segment == last.end.segment);
        let known = (newest.into_iter()).flat_map(|it| it.waypoints.iter().copied());
        let ends = entries.iter().map(|(entry, _)| Waypoint::from(entry.end));
        let waypoints: Waypoints = BTreeSet::from_iter(known.chain(ends)).into_iter().collect();
        let mut waypoints = waypoints.before(last.end.position);
        if journal.has_holes() {
            waypoints.extend(newest.map(|it| Waypoint::from(it.intended)));
            waypoints.extend(edges_of_holes(&entries));
        }
        Ok(Claims::Intact(Some(Claim::confirming(
            last.claim, last.end, waypoints,
        ))))
    }

    /// Whether the segment of `end` may have been closed, and replaced by one with the same name.
    async fn may_be_compacted(&self, end: Mark) -> Result<bool, StorageError> {
        match self.read_start().await {
            Ok(Some((_, gaps_to))) => Ok(end.offset <= gaps_to),
            Err(error) if error.is_starved() => Err(error),
            Ok(None) | Err(_) => Ok(false),
        }
    }

    /// A claim from a file that cannot be read as a whole. It need not be the newest.
    async fn readable_claim(&self) -> Result<Option<Claim>, StorageError> {
        let (path, mut bytes) = (self.dir.file(names::CLAIMS), Vec::new());
        match read_pieces(self.dir.disk(), &path, |it| bytes.extend_from_slice(it)).await {
            Ok(_) => Ok(Claim::newest(&bytes, self.dir.seed())),
            Err(error) if is_starved(&error) => Err(StorageError::io(&path)(error)),
            Err(_) => Ok(None),
        }
    }
}
