//! The timers of a shard.

use std::collections::BTreeMap;

use types::{Mono, TopicPartition};

use super::chores::queue::Chore;

/// What to do when a timer fires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Timer {
    /// Start fetches from leaders.
    Fetchers,
    /// Look for followers that lag, and for replicas with a defect.
    Replicas,
    /// Step a coordinator.
    Coordinator(TopicPartition),
    /// Only wake the shard. It always checks waiting readers.
    Wake,
    /// Check the deadlines of a partition: for syncs, requests and pauses.
    Partition(TopicPartition),
    /// Try again to open a log.
    Open(TopicPartition),
    /// Delete old records and producers.
    Housekeeping,
    /// Go on making room.
    Room,
    /// Give the next logs their turn.
    Maintenance(Chore),
}

/// Has one timer at most, which only an earlier one replaces.
#[derive(Debug, Default)]
pub(crate) struct Alarm(Option<(Mono, u64)>);

impl Alarm {
    /// Its timer has fired.
    pub fn rang(&mut self, now: Mono) {
        self.0.take_if(|(at, _)| *at <= now);
    }
}

/// All timers, sorted by time. Timers with the same time fire in the order in which they were
/// added.
#[derive(Debug, Default)]
pub(crate) struct Timers {
    due: BTreeMap<(Mono, u64), Timer>,
    added: u64,
}

impl Timers {
    /// Adds a timer.
    pub fn add(&mut self, at: Mono, timer: Timer) {
        self.added += 1;
        self.due.insert((at, self.added), timer);
    }

    /// Adds a timer, unless `alarm` already has an earlier one.
    pub fn set(&mut self, alarm: &mut Alarm, at: Option<Mono>, timer: Timer) {
        if let Some(at) = at
            && alarm.0.is_none_or(|(set, _)| set > at)
        {
            self.add(at, timer);
            if let Some(later) = alarm.0.replace((at, self.added)) {
                self.due.remove(&later);
            }
        }
    }

    /// The time of the next timer.
    pub fn next(&self) -> Option<Mono> {
        self.due.first_key_value().map(|((at, _), _)| *at)
    }

    /// Removes and returns a timer that is due.
    pub fn due(&mut self, now: Mono) -> Option<Timer> {
        let entry = self.due.first_entry()?;
        (entry.key().0 <= now).then(|| entry.remove())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A client can ask for a timeout of 24 days.
    #[test]
    fn a_far_deadline_leaves_no_timers_behind() {
        let (mut timers, mut alarm) = (Timers::default(), Alarm::default());
        for now in (1..100).map(Mono) {
            for at in [Mono(1_000), now] {
                timers.set(&mut alarm, Some(at), Timer::Wake);
            }
            assert_eq!(timers.due(now), Some(Timer::Wake));
            alarm.rang(now);
        }
        assert_eq!(timers.next(), None);
    }
}
