//! Counts and logs the committed work that an operator of the application should know about.

use std::collections::BTreeMap;
use std::time::Duration;

use client::{Offset, TopicPartition};
use env::Mono;
use topology::runtime::{LateRecord, Task};
use topology::{Counters, Dropped};

use crate::metrics::Metrics;

/// Each kind of warning is logged at most this often, with the count since the last time.
const LOG_PAUSE: Duration = Duration::from_secs(10);

/// What the tasks have done for one transaction.
#[derive(Default)]
pub(super) struct Counts {
    pub counters: Counters,
    pub written: u64,
    pub skipped: u64,
    pub last_record: Option<(TopicPartition, Offset)>,
    late: Option<LateRecord>,
    misplaced: Vec<(TopicPartition, u64, Offset)>,
}

impl Counts {
    pub fn take_from(&mut self, task: &mut Task) {
        let (counters, late) = (task.take_counters(), task.take_late());
        if counters.processed > 0 {
            self.last_record = task.last_record();
        }
        if counters.dropped_for(Dropped::Late) > 0 {
            self.late = late;
        }
        self.counters.add(&counters);
        self.misplaced.extend(task.take_misplaced());
    }
}

#[derive(Default)]
pub(super) struct Report {
    late: Warning<LateRecord>,
    /// By topic.
    misplaced: BTreeMap<String, Warning<(TopicPartition, Offset)>>,
}

struct Warning<T> {
    count: u64,
    example: Option<T>,
    logged_at: Option<Mono>,
}

impl<T> Default for Warning<T> {
    fn default() -> Warning<T> {
        Warning {
            count: 0,
            example: None,
            logged_at: None,
        }
    }
}

impl<T> Warning<T> {
    fn add(&mut self, count: u64, example: T) {
        (self.count, self.example) = (self.count + count, Some(example));
    }

    fn take_if_due(&mut self, now: Mono) -> Option<(u64, T)> {
        let is_due = self.logged_at.is_none_or(|at| now.since(at) >= LOG_PAUSE);
        let example = self.example.take_if(|_| is_due)?;
        self.logged_at = Some(now);
        Some((std::mem::take(&mut self.count), example))
    }
}

impl Report {
    pub fn add(&mut self, counts: Counts, metrics: &mut Metrics) {
        metrics.counters.add(&counts.counters);
        metrics.written += counts.written;
        metrics.skipped += counts.skipped;
        if let Some(late) = counts.late {
            self.late
                .add(counts.counters.dropped_for(Dropped::Late), late);
        }
        for (at, count, offset) in counts.misplaced {
            *metrics.misplaced.entry(at.topic.to_string()).or_default() += count;
            self.misplaced
                .entry(at.topic.to_string())
                .or_default()
                .add(count, (at, offset));
        }
    }

    pub fn log(&mut self, now: Mono) {
        if let Some((count, late)) = self.late.take_if_due(now) {
            let record = late
                .origin
                .map(|(at, offset)| format!("offset {offset} of {at}"));
            tracing::warn!(
                count,
                operator = late.operator,
                timestamp = late.timestamp.0,
                record,
                "records were late, and are missing in their windows; raise the grace, or set `future_max` if a wrong clock has closed the windows"
            );
        }
        for (count, (at, offset)) in self
            .misplaced
            .values_mut()
            .filter_map(|it| it.take_if_due(now))
        {
            tracing::warn!(
                count,
                record = format!("offset {offset} of {at}"),
                "keys are in an unexpected partition, so joins and queries can miss them; give the source the partitioner of its producers (librdkafka has `Partitioner::Crc32`), or repartition it if its topic has got more partitions"
            );
        }
    }
}
