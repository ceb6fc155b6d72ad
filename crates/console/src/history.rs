//! The lag of groups and the rates of topics over the last day. They are in memory, and begin with the node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use broker::monitor::Survey;
use broker_tokio::Monitor;
use env::race;
use metadata::Image;
use protocol::Str;
use serde::Serialize;
use tokio::sync::{Mutex, MutexGuard, Notify};
use tokio::time::sleep;
use types::{TopicPartition, Uuid};

const PERIOD: Duration = Duration::from_secs(15);
/// While somebody uses the console.
const PERIOD_VISITED: Duration = Duration::from_secs(2);
/// A survey takes some microseconds for each partition and offset. This pause keeps it near 1 % of a core.
const PAUSE_PER_ITEM: Duration = Duration::from_micros(500);
const DAY_MS: i64 = 24 * 3600 * 1000;
/// Of rates, and again of lags. A series takes at most 8 KiB.
const SERIES_MAX: usize = 2_000;
const POINTS_MAX: usize = 512;
/// When a series is thinned, points are this part of their age apart.
const AGE_PARTS: i64 = 48;

#[derive(Default)]
pub(super) struct History {
    recorded: Mutex<Recorded>,
    visited: Notify,
}

#[derive(Default)]
pub(super) struct Recorded {
    /// Records per second, of the topics that have had any.
    pub rates: BTreeMap<Uuid, Series>,
    /// By group and topic.
    pub lags: BTreeMap<(Str, Uuid), Series>,
    /// The same of the last survey. They are complete even if there are too many for a series each.
    pub last_rates: BTreeMap<Uuid, f64>,
    pub last_lags: BTreeMap<(Str, Uuid), Option<i64>>,
    /// False if a leader has not answered. Its topics then have no rate, and the total has no point.
    pub has_all_rates: bool,
    /// By group and topic: the number of partitions with a committed offset.
    pub last_committed: BTreeMap<(Str, Uuid), usize>,
    /// The times of all surveys, each with the sum of the rates of topics that are not internal.
    pub total: Series,
    last: Option<(Instant, Arc<Image>, BTreeMap<TopicPartition, i64>)>,
}

/// Milliseconds since 1970, and a value.
#[derive(Clone, Default, Serialize)]
pub(super) struct Series(pub Vec<(i64, f64)>);

impl History {
    /// The lock is asynchronous, because no thread of the broker may wait for that of the console.
    pub async fn read(&self) -> MutexGuard<'_, Recorded> {
        self.recorded.lock().await
    }

    pub fn note_visit(&self) {
        self.visited.notify_one();
    }

    pub async fn record(self: Arc<History>, monitor: Arc<dyn Monitor>) {
        let mut pause = Duration::ZERO;
        loop {
            race(self.visited.notified(), sleep(PERIOD - pause.min(PERIOD))).await;
            if monitor.has_started() {
                let survey = monitor.survey().await;
                let size = u32::try_from(survey.size).unwrap_or(u32::MAX);
                pause = PERIOD_VISITED.max(PAUSE_PER_ITEM * size);
                self.read()
                    .await
                    .add(jiff::Timestamp::now().as_millisecond(), survey);
                sleep(pause).await;
            }
        }
    }
}

impl Recorded {
    fn add(&mut self, now_ms: i64, survey: Survey) {
        let Survey {
            image,
            ends,
            lags,
            committed,
            ..
        } = survey;
        self.last_rates.clear();
        if let Some((then, old, before)) = &self.last {
            let seconds = then.elapsed().as_secs_f64();
            for (id, end) in &ends {
                // All records of a new topic are new. Otherwise the leader has not answered the last time.
                let unknown = old.topic_by_id(id.topic_id).map_or(0, |_| *end);
                let added = (end - before.get(id).unwrap_or(&unknown)).max(0);
                *self.last_rates.entry(id.topic_id).or_default() += added as f64 / seconds;
            }
            let is_of_users =
                |id: &Uuid| image.topic_by_id(*id).is_some_and(|it| !it.is_internal());
            // A partition without a leader takes no records, so its rate is known.
            let unknown = image.topics().filter(|topic| {
                let mut partitions = topic.partitions.iter();
                partitions
                    .any(|(index, it)| it.has_leader() && !ends.contains_key(&topic.id_of(*index)))
            });
            self.has_all_rates = true;
            for topic in unknown {
                self.last_rates.remove(&topic.id);
                self.has_all_rates &= topic.is_internal();
            }
            if self.has_all_rates {
                let of_users = self.last_rates.iter().filter(|(id, _)| is_of_users(id));
                self.total.add(now_ms, of_users.map(|(_, rate)| rate).sum());
            }
        }
        self.last = Some((Instant::now(), image.clone(), ends));
        let is_current = |topic: Uuid, series: &Series| {
            image.topic_by_id(topic).is_some()
                && series.0.last().is_some_and(|it| now_ms - it.0 < DAY_MS)
        };
        self.rates
            .retain(|topic, series| is_current(*topic, series));
        self.lags
            .retain(|(_, topic), series| is_current(*topic, series));
        for (id, rate) in &self.last_rates {
            if self.rates.contains_key(id) || (*rate > 0.0 && self.rates.len() < SERIES_MAX) {
                self.rates.entry(*id).or_default().add(now_ms, *rate);
            }
        }
        if self.lags.len() >= SERIES_MAX {
            // Groups that are gone make room for new ones.
            self.lags
                .retain(|key, _| lags.contains_key(key) || self.last_lags.contains_key(key));
        }
        for (key, lag) in &lags {
            if let Some(lag) = lag
                && (self.lags.contains_key(key) || self.lags.len() < SERIES_MAX)
            {
                self.lags
                    .entry(key.clone())
                    .or_default()
                    .add(now_ms, *lag as f64);
            }
        }
        (self.last_lags, self.last_committed) = (lags, committed);
    }
}

impl Series {
    fn add(&mut self, now_ms: i64, value: f64) {
        // The clock may have been set back.
        self.0.truncate(self.0.partition_point(|it| it.0 < now_ms));
        if self.0.len() >= POINTS_MAX {
            self.thin(now_ms);
        }
        self.0.push((now_ms, (value * 100.0).round() / 100.0));
    }

    /// Of points that are merged, the highest value stays, so that no peak disappears.
    fn thin(&mut self, now_ms: i64) {
        self.0.retain(|it| now_ms - it.0 < DAY_MS);
        self.0.dedup_by(|later, kept| {
            let is_close = later.0 - kept.0 < (now_ms - later.0) / AGE_PARTS;
            if is_close {
                kept.1 = kept.1.max(later.1);
            }
            is_close
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_series_keeps_a_day_and_its_peaks_in_bounded_memory() {
        let (mut series, end) = (Series::default(), 2 * DAY_MS);
        for now in (0..=end).step_by(2_000) {
            series.add(now, if now == end - DAY_MS / 2 { 9.0 } else { 1.0 });
            assert!(series.0.len() <= POINTS_MAX);
        }
        let age = end - series.0[0].0;
        assert!((DAY_MS * 9 / 10..DAY_MS * 11 / 10).contains(&age), "{age}");
        assert_eq!(series.0.iter().filter(|it| it.1 == 9.0).count(), 1);
    }
}
