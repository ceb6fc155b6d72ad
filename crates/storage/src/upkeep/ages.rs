//! What `log-state` remembers about the expiry of producers.
//!
//! A replica measures how long a producer has been idle on its monotonic clock, which ends with the process. So the
//! log notes its end from time to time, and counts for how long it has been open since. The time in which it is closed
//! does not count, because no producer can retry then.

use env::{Disk, Wall};
use partition::AgeMark;
use types::{NextOffset, TimestampMs};

use crate::format::state::Ages;
use crate::upkeep::Maintenance;

/// A log has about so many marks, and stores their ages so often within the expiration.
const STEPS: i64 = 16;

/// The ages of an open log.
#[derive(Default)]
pub(crate) struct Aging {
    pub(crate) ages: Ages,
    /// A crash would lose so much of the ages.
    unstored_ms: i64,
    /// Whether they differ from those with which the log was opened.
    pub(crate) has_changed: bool,
}

impl<D: Disk> Maintenance<'_, D> {
    /// Adds `elapsed_ms` to the age of the batches. Returns whether upkeep has to store that now.
    pub fn age(
        &mut self,
        elapsed_ms: i64,
        expiration_ms: i64,
        has_producers: bool,
        now: Wall,
    ) -> bool {
        let (end, step_ms) = (self.contents.end(), expiration_ms / STEPS);
        let Aging {
            ages,
            unstored_ms,
            has_changed,
        } = &mut self.upkeep.aging;
        for (_, age_ms) in ages.marks.iter_mut().filter(|it| it.1 < expiration_ms) {
            *age_ms = age_ms.saturating_add(elapsed_ms);
            *has_changed = true;
        }
        let expired = ages.marks.partition_point(|it| it.1 >= expiration_ms);
        ages.marks.drain(..expired.saturating_sub(1));
        // A gap can hide the last batch of a producer that is long forgotten.
        let is_needed = has_producers || ages.expired_end < self.upkeep.compacted.gaps_to();
        let newest = ages.marks.last();
        if is_needed && newest.is_none_or(|(mark, age_ms)| mark.end < end && *age_ms >= step_ms) {
            let time = TimestampMs(now.0);
            ages.marks.push((AgeMark { end, time }, 0));
            *has_changed = true;
        }
        if ages.marks.len() > expired.min(1) {
            *unstored_ms = unstored_ms.saturating_add(elapsed_ms);
        }
        let is_due = *unstored_ms > step_ms;
        if is_due {
            *unstored_ms = 0;
            self.upkeep.state_changed();
        }
        is_due
    }

    /// The next `log-state` has this end. So it is durable before a later pass removes the last batch of a producer.
    pub fn set_expired_end(&mut self, end: NextOffset) {
        self.upkeep.aging.has_changed |= end > self.upkeep.aging.ages.expired_end;
        self.upkeep.aging.ages.expired_end = end.max(self.upkeep.aging.ages.expired_end);
    }

    /// Lets upkeep store the expired end, if the log has gaps. A follower gets them without a pass of its own.
    pub fn store_expired_end(&mut self) {
        if self.upkeep.compacted.gaps_to() > self.contents.start.offset().end_before() {
            self.upkeep.state_changed();
        }
    }
}
