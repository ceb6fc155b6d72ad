//! How much of a log is written and how much is durable, and the data for the next claim.
//!
//! Invariant: *durable* <= *written* <= log end. Both only advance while the log is open. A
//! [deferred](crate::write::deferred) write counts as written, except in [`Progress::outlives_process`].

use std::borrow::Cow;

use bytes::Bytes;
use types::NextOffset;

use crate::config::LogConfig;
use crate::format::claims::{Claim, Unsynced};
use crate::format::proof::{Waypoint, Waypoints};
use crate::format::state::{Mark, Place};
use crate::write::tail::Chunk;

pub(crate) struct Progress {
    written: Place,
    /// The start of the last block, up to `written`.
    written_carry: Bytes,
    /// The end of the last write that was not deferred.
    in_file: NextOffset,
    durable: Mark,
    next_claim: u64,
    /// What was written since the durable mark.
    unsynced: Unsynced,
    /// The ends of some writes to the segment of `written`.
    waypoints: Waypoints,
}

impl Progress {
    /// Everything up to `place` is durable. `carry` is the start of its block.
    pub(crate) fn new(place: Place, carry: Bytes, next_claim: u64) -> Progress {
        let mut unsynced = Unsynced::default();
        unsynced.ends_at(place.mark.position, &carry);
        Progress {
            written: place,
            written_carry: carry,
            in_file: place.mark.offset,
            durable: place.mark,
            next_claim,
            unsynced,
            waypoints: Waypoints::default(),
        }
    }

    /// Sets the waypoints of the batches that the segment had when the log was opened.
    pub(crate) fn set_waypoints(&mut self, waypoints: Waypoints) {
        self.waypoints = waypoints;
    }

    pub(crate) fn waypoints_before(&self, mark: Mark) -> Vec<Waypoint> {
        if mark.segment != self.written.mark.segment {
            return Vec::new();
        }
        self.waypoints.before(mark.position)
    }

    pub(crate) fn written(&self) -> Place {
        self.written
    }

    /// The start of the last block, up to [`Progress::written`].
    pub(crate) fn written_carry(&self) -> &Bytes {
        &self.written_carry
    }

    /// The end of the records that survive `kill -9`.
    pub(crate) fn outlives_process(&self) -> NextOffset {
        self.in_file.max(self.durable.offset)
    }

    /// The file has everything that counts as written.
    pub(crate) fn reached_file(&mut self) {
        self.in_file = self.written.mark.offset;
    }

    /// The end of the data that survives a power loss.
    pub(crate) fn durable(&self) -> Mark {
        self.durable
    }

    /// The number of the newest claim.
    pub(crate) fn last_claim(&self) -> u64 {
        self.next_claim - 1
    }

    /// Bytes of the active segment that are written but not durable.
    pub(crate) fn unsynced_bytes(&self) -> u32 {
        let written = self.written.mark.position;
        written.saturating_sub(self.durable.position)
    }

    /// What was written since the durable mark.
    pub(crate) fn unsynced(&self) -> &Unsynced {
        &self.unsynced
    }

    /// The claim for a sync up to `intended`. `chunks` are the writes that are still missing.
    pub(crate) fn claim(
        &self,
        confirmed: Mark,
        intended: Mark,
        chunks: &[Chunk],
        config: &LogConfig,
    ) -> Claim {
        assert_eq!(
            confirmed.segment, intended.segment,
            "closed segments need no claim"
        );
        let mut unsynced = if confirmed == self.durable {
            Cow::Borrowed(&self.unsynced)
        } else {
            Cow::default()
        };
        for chunk in chunks {
            if chunk.segment == intended.segment {
                chunk.note(unsynced.to_mut());
            }
        }
        Claim {
            waypoints: self.waypoints_before(intended),
            ..unsynced.claim(
                self.next_claim,
                confirmed,
                intended,
                config.claim_digests_max,
            )
        }
    }

    /// A segment was closed and is durable.
    pub(crate) fn segment_closed(&mut self) {
        self.unsynced = Unsynced::default();
        self.waypoints = Waypoints::default();
    }

    /// A write up to `place` is done. `carry` is the start of the last block.
    pub(crate) fn set_written(&mut self, place: Place, carry: Bytes) {
        assert!(
            place.mark.offset >= self.written.mark.offset,
            "what is written stays"
        );
        self.written = place;
        self.written_carry = carry;
    }

    pub(crate) fn note_written<'a>(&mut self, chunks: impl Iterator<Item = &'a Chunk>) {
        for chunk in chunks {
            if chunk.segment == self.written.mark.segment {
                chunk.note(&mut self.unsynced);
                self.waypoints.note(chunk.place.mark.into());
            }
        }
    }

    /// The rest of a failed write was cut off.
    pub(crate) fn cut(&mut self) {
        let end = self.written.mark.position;
        self.unsynced.ends_at(end, &self.written_carry);
    }

    /// Everything up to `mark` is durable.
    pub(crate) fn set_durable(&mut self, mark: Mark) {
        assert!(
            (self.durable.segment, self.durable.position) <= (mark.segment, mark.position),
            "what is durable stays"
        );
        self.durable = mark;
    }

    /// A sync up to `mark` is done, so the next claim does not need this part.
    pub(crate) fn forget_digests_before(&mut self, mark: Mark) {
        self.unsynced.forget_before(mark.position);
    }

    /// A claim was written. The number of a failed one is used again.
    pub(crate) fn claimed(&mut self, number: u64) {
        self.next_claim = number + 1;
    }
}
