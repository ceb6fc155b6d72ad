//! What handlers count: once for each request, login or connection, and never for a record.
//!
//! A node without a monitor counts nothing. Only topics that exist have counts, so clients cannot
//! make the node remember names.

use std::collections::BTreeMap;
use std::sync::{MutexGuard, OnceLock};
use std::time::Duration;

use env::{Clock, Env, Mutex};
use metadata::Image;
use protocol::{FetchResponse, ProduceResponse, Records, ShareFetchResponse};
use records::BatchHeader;
use types::{Mono, Uuid};

use crate::cluster::ClusterView;

#[derive(Default)]
pub(crate) struct Counters(OnceLock<Mutex<Counts>>);

/// Counts since the start of the node.
#[derive(Clone, Debug, Default)]
pub struct Counts {
    pub topics: BTreeMap<Uuid, TopicCounts>,
    /// In the order of the configuration.
    pub listeners: Vec<ListenerCounts>,
    pub replication_bytes_out: u64,
    pub produce_latencies: Latencies,
    /// How long produce requests have waited for credit.
    pub backpressure: Duration,
}

/// As in Kafka, a request counts once for each of its partitions.
#[derive(Clone, Copy, Debug, Default)]
pub struct TopicCounts {
    pub bytes_in: u64,
    pub records_in: u64,
    pub bytes_out: u64,
    pub produces: u64,
    pub failed_produces: u64,
    pub fetches: u64,
    pub failed_fetches: u64,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct ListenerCounts {
    pub opened: u64,
    pub closed: u64,
    pub logins: u64,
    pub failed_logins: u64,
}

/// A histogram.
#[derive(Clone, Debug, Default)]
pub struct Latencies {
    /// How many were within each bound and above the one before. The last are above all bounds.
    pub counts: [u64; Latencies::BOUNDS_SECONDS.len() + 1],
    pub sum: Duration,
}

impl Latencies {
    pub const BOUNDS_SECONDS: [f64; 14] = [
        0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 5.0, 30.0,
    ];

    fn add(&mut self, took: Duration) {
        self.counts[Self::BOUNDS_SECONDS.partition_point(|it| *it < took.as_secs_f64())] += 1;
        self.sum += took;
    }
}

/// A produce request that is not answered yet.
pub(crate) struct Producing {
    began: Mono,
    /// The place in the response, the bytes and the records of each valid batch.
    batches: Vec<((usize, usize), u64, u64)>,
}

impl Producing {
    pub fn add(&mut self, place: (usize, usize), bytes: usize, header: &BatchHeader) {
        self.batches
            .push((place, bytes as u64, header.records_count as u64));
    }

    pub fn finish<E: Env>(
        self,
        counters: &Counters,
        cluster: &ClusterView<E>,
        response: &ProduceResponse,
    ) {
        let (took, image) = (
            cluster.env.clock().mono().since(self.began),
            cluster.image(),
        );
        let Some(mut counts) = counters.lock() else {
            return;
        };
        counts.produce_latencies.add(took);
        for (place, topic) in response.responses.iter().enumerate() {
            let Some(counts) = counts.topic(&image, topic.topic_id, &topic.name) else {
                continue;
            };
            for (index, partition) in topic.partition_responses.iter().enumerate() {
                counts.produces += 1;
                match self
                    .batches
                    .binary_search_by_key(&(place, index), |it| it.0)
                {
                    Ok(found) if partition.error_code == 0 => {
                        let (_, bytes, records) = self.batches[found];
                        counts.bytes_in += bytes;
                        counts.records_in += records;
                    }
                    _ => counts.failed_produces += 1,
                }
            }
        }
    }
}

impl Counters {
    pub(super) fn start(&self, listeners: usize) {
        let listeners = vec![ListenerCounts::default(); listeners];
        self.0.get_or_init(|| {
            Mutex::new(Counts {
                listeners,
                ..Counts::default()
            })
        });
    }

    pub(super) fn read(&self) -> Counts {
        self.lock().map(|it| it.clone()).unwrap_or_default()
    }

    /// In the order of the configuration. Empty without a monitor.
    pub fn listeners(&self) -> Vec<ListenerCounts> {
        (self.lock().map(|it| it.listeners.clone())).unwrap_or_default()
    }

    pub fn on_listener(&self, index: usize, count: impl FnOnce(&mut ListenerCounts)) {
        if let Some(mut counts) = self.lock() {
            count(&mut counts.listeners[index]);
        }
    }

    pub fn begin_produce(&self, clock: &impl Clock) -> Option<Producing> {
        self.0.get().map(|_| Producing {
            began: clock.mono(),
            batches: Vec::new(),
        })
    }

    pub fn waited_for_credit(&self, time: Duration) {
        if let Some(mut counts) = self.lock() {
            counts.backpressure += time;
        }
    }

    pub fn sent_to_node(&self, bytes: usize) {
        if let Some(mut counts) = self.lock() {
            counts.replication_bytes_out += bytes as u64;
        }
    }

    pub fn sent_to_consumer(&self, image: &Image, response: &FetchResponse) {
        let Some(mut counts) = self.lock() else {
            return;
        };
        for topic in &response.responses {
            if let Some(counts) = counts.topic(image, topic.topic_id, &topic.topic) {
                for partition in &topic.partitions {
                    counts.fetched(partition.error_code, partition.records.as_ref());
                }
            }
        }
    }

    pub fn sent_to_share_consumer(&self, image: &Image, response: &ShareFetchResponse) {
        let Some(mut counts) = self.lock() else {
            return;
        };
        for topic in &response.responses {
            if let Some(counts) = counts.topic(image, topic.topic_id, "") {
                for partition in &topic.partitions {
                    counts.fetched(partition.error_code, partition.records.as_ref());
                }
            }
        }
    }

    fn lock(&self) -> Option<MutexGuard<'_, Counts>> {
        Some(self.0.get()?.lock())
    }
}

impl TopicCounts {
    fn fetched(&mut self, error_code: i16, records: Option<&Records>) {
        self.fetches += 1;
        self.failed_fetches += u64::from(error_code != 0);
        self.bytes_out += records.map_or(0, Records::len) as u64;
    }
}

impl Counts {
    /// A request has either the id or the name.
    fn topic(&mut self, image: &Image, id: Uuid, name: &str) -> Option<&mut TopicCounts> {
        // All requests wait for this lock, and a search in the image compares names.
        if self.topics.contains_key(&id) {
            return self.topics.get_mut(&id);
        }
        let id = image.topic_by_id(id).or_else(|| image.topic(name))?.id;
        // At least half of the entries belong to deleted topics.
        if self.topics.len() > 2 * image.partition_count() {
            self.topics.retain(|id, _| image.topic_by_id(*id).is_some());
        }
        Some(self.topics.entry(id).or_default())
    }
}
