//! What recovery knows about a segment before it reads it: from the claims, from `log-state`, and
//! from the next segment.

use records::BatchHeader;
use types::{LeaderEpoch, NextOffset, Offset};

use crate::format::claims::{Claim, Claims};
use crate::format::epoch_note::EpochNote;
use crate::format::proof::Waypoint;
use crate::format::state::Mark;
use crate::recovery::torn_tail::Claimed;

pub(crate) struct Expectation<'a> {
    pub(crate) base: i64,
    pub(crate) log_start: Offset,
    pub(crate) seed: u32,
    pub(crate) is_metadata: bool,
    pub(crate) interval: u32,
    pub(crate) claims: &'a Claims,
    /// Everything up to here was durable and checked when `log-state` was written.
    pub(crate) recovery: Mark,
    /// The last leader epoch before the segment.
    pub(crate) epoch: LeaderEpoch,
    /// No leader has had a newer epoch.
    pub(crate) epoch_max: Option<LeaderEpoch>,
    pub(crate) epoch_note: &'a EpochNote,
    /// The batches before this offset bring no producer back.
    pub(crate) expired_end: NextOffset,
    /// Whether offsets have no gaps.
    pub(crate) dense: bool,
    /// The base offset of the next segment.
    pub(crate) next_base: Option<i64>,
    /// Stored values of the chain, beside those of the claims.
    pub(crate) waypoints: &'a [Waypoint],
    pub(crate) trust: Trust,
    /// Whether the log has a checkpoint, which may be of this segment.
    pub(crate) has_checkpoint: bool,
}

/// Which batches beside damage count as part of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Trust {
    /// Those with a proof.
    Proof,
    /// All that have a correct CRC and fitting offsets: Kafka wrote the log, or an operator says so.
    Checksums,
}

impl Expectation<'_> {
    pub(crate) fn claim(&self) -> Option<&Claim> {
        match self.claims {
            Claims::Intact(claim) => claim.as_ref(),
            Claims::Damaged => None,
        }
    }

    /// What the claims say about `offset`.
    pub(crate) fn claimed(&self, offset: NextOffset) -> Claimed {
        let confirmed = self
            .claim()
            .map_or(NextOffset(0), |claim| claim.confirmed.offset);
        if offset < self.recovery.offset.max(confirmed) {
            return match self.claims {
                Claims::Damaged => Claimed::ConfirmedLast,
                Claims::Intact(_) => Claimed::Confirmed,
            };
        }
        match self.claims {
            Claims::Damaged => Claimed::Unknown,
            Claims::Intact(Some(claim)) if offset < claim.intended.offset => Claimed::Intended,
            Claims::Intact(_) => Claimed::Absent,
        }
    }

    /// The lowest possible end of the log, if damage starts at `from` and no valid batch follows.
    pub(crate) fn claimed_end(&self, from: NextOffset, header: Option<BatchHeader>) -> NextOffset {
        let claimed = self
            .claim()
            .map_or(NextOffset(0), |claim| claim.intended.offset);
        let claimed = claimed.max(self.recovery.offset);
        if from < claimed {
            return claimed;
        }
        // The claims are damaged, too. Use the header if it looks valid.
        match header {
            _ if self.next_base.is_some() => NextOffset(self.next_base.unwrap_or_default()),
            Some(header) if header.base_offset == from.position() => header.next_offset(),
            _ => from.position().next(),
        }
    }

    /// The stored values of the chain in order, from the start of the segment on.
    pub(crate) fn all_waypoints(&self) -> Vec<Waypoint> {
        let start = Waypoint {
            position: 0,
            chain: self.seed,
        };
        let mut all = vec![start, self.recovery.into()];
        all.extend(self.waypoints);
        if let Some(claim) = self.claim().filter(|it| it.intended.segment == self.base) {
            all.extend(&claim.waypoints);
            all.extend([claim.confirmed, claim.intended].map(Waypoint::from));
        }
        all.sort_unstable();
        all.dedup_by_key(|point| point.position);
        all
    }

    /// Whether `mark` is a waypoint, or the chain from it can be compared with a later one.
    pub(crate) fn can_prove(&self, mark: Mark) -> bool {
        let mut waypoints = self.all_waypoints().into_iter();
        let next = waypoints.find(|it| it.position >= mark.position);
        mark.segment == self.base
            && *self.claims != Claims::Damaged
            && next.is_some_and(|next| next.position > mark.position || next == mark.into())
    }

    /// Whether the batch has a control record of the quorum, and this is another log. The metadata
    /// log begins with such a batch, at the same position and offset as every other log.
    pub(crate) fn is_stray_metadata(&self, header: &BatchHeader) -> bool {
        let is_of_quorum = header.attributes.is_control() && !header.attributes.is_transactional();
        is_of_quorum && !self.is_metadata
    }

    /// Whether the batch at `offset` can have this leader epoch, after one with the epoch `last`. The checksum
    /// of a batch does not cover its epoch, and the chain proves it only after a sync, and with its claim.
    pub(crate) fn can_have_epoch(
        &self,
        offset: NextOffset,
        epoch: LeaderEpoch,
        last: LeaderEpoch,
    ) -> bool {
        let is_plausible = epoch == last || self.epoch_max.is_none_or(|max| epoch <= max);
        let is_noted =
            || (self.epoch_note.epoch_at(offset.position())).is_none_or(|it| it == epoch);
        epoch >= last
            && match self.claimed(offset) {
                Claimed::Absent => is_plausible && is_noted(),
                Claimed::Unknown => is_plausible,
                _ => true,
            }
    }

    /// Whether the offsets of the batch can be in this segment. The checksum does not cover them.
    pub(crate) fn can_hold(&self, header: &BatchHeader) -> bool {
        let distance = header.base_offset.0.checked_sub(self.base);
        let furthest = i64::from(i32::MAX) - i64::from(header.last_offset_delta.max(0));
        distance.is_some_and(|distance| (0..=furthest).contains(&distance))
            && (self.next_base).is_none_or(|next| header.next_offset().0 <= next)
    }
}
