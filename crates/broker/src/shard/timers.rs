//! The timers of a shard.

use std::collections::BTreeMap;

use types::{Mono, TopicPartition};

/// What to do when a timer fires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Timer {
    /// Start fetches from leaders.
    Fetchers,
    /// Look for followers that lag, and for replicas with a defect.
    Replicas,
    /// Step a coordinator.
    Coordinator(TopicPartition),
    /// Check waiting readers.
    Parked,
    /// Check the deadlines of a partition: for syncs, requests and pauses.
    Partition(TopicPartition),
    /// Try again to open a log.
    Open(TopicPartition),
    /// Delete old records and producers.
    Housekeeping,
    /// Let the next slow log write a checkpoint.
    Checkpoint,
    /// Look for logs to compact.
    Compaction,
}

/// Avoids setting the same timer several times. It is set again only for an earlier time.
#[derive(Debug, Default)]
pub(crate) struct Alarm(Option<Mono>);

impl Alarm {
    /// One of its timers has fired.
    pub fn rang(&mut self, now: Mono) {
        self.0.take_if(|at| *at <= now);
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
            && alarm.0.is_none_or(|set| set > at)
        {
            alarm.0 = Some(at);
            self.add(at, timer);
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
