//! Decides when the copy of a partition has all that its locked source will ever acknowledge.

use types::{LeaderEpoch, Mono, NextOffset};

/// What the leader at the source has said.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct SourceEnd {
    pub leader_epoch: LeaderEpoch,
    /// Whether it knew of the lockout before it named its end. Then every later leader knows of it, too.
    pub has_lockout: bool,
    /// The high watermark would hide records that were acknowledged with `acks=1`.
    pub log_end: NextOffset,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct CopyEnd {
    /// All its records are committed.
    pub end: NextOffset,
    /// The leader epoch in which the source has found that the logs agree up to `end`.
    pub agreed_in: LeaderEpoch,
    /// Whether a transaction is open, or a forwarded batch is on its way.
    pub expects_more: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Drain {
    complete: Option<(CopyEnd, Mono)>,
}

impl Drain {
    /// Returns whether the copy has been complete for `stand_ms`. A lockout that is not exact needs that time
    /// for the requests that have passed it already.
    pub fn observe(&mut self, now: Mono, source: SourceEnd, copy: CopyEnd, stand_ms: i64) -> bool {
        let is_equal = source.log_end == copy.end;
        let agrees = source.leader_epoch == copy.agreed_in;
        if !source.has_lockout || !is_equal || !agrees || copy.expects_more {
            self.complete = None;
            return false;
        }
        self.complete.take_if(|(earlier, _)| *earlier != copy);
        let (_, since) = self.complete.get_or_insert((copy, now));
        now >= since.after_ms(stand_ms)
    }
}
