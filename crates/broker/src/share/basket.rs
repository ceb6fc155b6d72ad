//! Collects records for one ShareFetch.
//!
//! The fetch hands its basket to the tasks of all its partitions, and each puts in what it has, within
//! the limits that are left. So a new record wakes one fetch, however many wait.

use std::collections::BTreeMap;
use std::sync::MutexGuard;

use env::Mutex;
use flow::memory::Held;
use protocol::{Records, Str};
use share::partition::{Acquired, Delivery, Demand, LogRead, Refusal};
use tokio::sync::Notify;
use types::{Mono, Offset, TopicPartition};

pub(crate) struct Basket {
    pub member: Str,
    /// `None` when the fetch has taken it.
    content: Mutex<Option<Content>>,
    pub changed: Notify,
}

pub(crate) struct Content {
    /// What is left of the limits.
    demand: Demand,
    pub parts: BTreeMap<TopicPartition, Part>,
    pub bytes: usize,
    /// The memory of the request and of these records.
    pub held: Held,
    request_bytes: usize,
    bytes_min: usize,
    /// See [`Basket::stop_at_min_bytes`].
    stops_at_min_bytes: bool,
    /// The fetch must wait for so much memory in all before it can get a record.
    pub missing_bytes: Option<usize>,
    /// Whether the fetch must be answered, whatever `min_bytes` says.
    pub is_complete: bool,
    /// The locks run while the fetch waits for `min_bytes`. So it waits only until then.
    pub answer_by: Option<Mono>,
}

#[derive(Default)]
pub(crate) struct Part {
    pub refusal: Option<Refusal>,
    pub records: Records,
    pub deliveries: Vec<Delivery>,
    /// The first offset of the last batch in `records`.
    last_batch: Option<i64>,
}

impl Basket {
    pub fn new(demand: Demand, held: Held, request_bytes: usize, bytes_min: usize) -> Basket {
        Basket {
            member: demand.member.clone(),
            content: Mutex::new(Some(Content {
                demand,
                parts: BTreeMap::new(),
                bytes: 0,
                request_bytes,
                bytes_min,
                stops_at_min_bytes: false,
                held,
                missing_bytes: None,
                is_complete: false,
                answer_by: None,
            })),
            changed: Notify::new(),
        }
    }

    pub fn lock(&self) -> MutexGuard<'_, Option<Content>> {
        self.content.lock()
    }

    /// The first offset of `partition` that the fetch can use. `None` if it takes no more.
    pub(super) fn wants(&self, partition: &TopicPartition) -> Option<Offset> {
        let content = self.lock();
        let content = content.as_ref().filter(|it| !it.is_complete)?;
        Some(content.next_offset(partition))
    }

    /// Whether the fetch still waits, and has no records.
    pub(super) fn is_empty(&self) -> bool {
        self.lock().as_ref().is_some_and(|it| it.bytes == 0)
    }

    /// One of the partitions is still being loaded. As in Kafka, the first that has enough then answers
    /// the fetch alone. librdkafka's tests rely on that.
    pub(super) fn stop_at_min_bytes(&self) {
        if let Some(content) = &mut *self.lock() {
            content.stops_at_min_bytes = true;
        }
    }

    pub(super) fn refuse(&self, partition: TopicPartition, refusal: Refusal) {
        if let Some(content) = &mut *self.lock() {
            let part = content.parts.entry(partition).or_default();
            // Acquired records must reach their member. The next fetch gets the error.
            part.refusal = part.deliveries.is_empty().then_some(refusal);
            content.is_complete = true;
        }
        self.changed.notify_one();
    }

    /// Reserves memory for the batches of `read` from `offset` on, and adds what `acquire` takes of them.
    pub(super) fn fill(
        &self,
        partition: TopicPartition,
        (read, offset): (&LogRead, Offset),
        answer_by: Mono,
        acquire: impl FnOnce(&Demand) -> Acquired,
    ) {
        let mut content = self.lock();
        let Some(content) = content.as_mut().filter(|it| !it.is_complete) else {
            return;
        };
        let Some(bytes_max) = content.reserve(read, offset) else {
            content.is_complete = true;
            return self.changed.notify_one();
        };
        let demand = Demand {
            from: content.next_offset(&partition),
            bytes_max,
            ..content.demand.clone()
        };
        let acquired = acquire(&demand);
        content.is_complete = acquired.must_stay_alone;
        if acquired.records > 0 {
            content.answer_by.get_or_insert(answer_by);
            content.add(partition, read, acquired);
        }
        self.changed.notify_one();
    }
}

impl Part {
    pub fn refused(refusal: Refusal) -> Part {
        Part {
            refusal: Some(refusal),
            ..Part::default()
        }
    }
}

impl Content {
    fn next_offset(&self, partition: &TopicPartition) -> Offset {
        let last = (self.parts.get(partition)).and_then(|it| it.deliveries.last());
        Offset(last.map_or(0, |it| it.offsets.end))
    }

    /// Returns how many bytes may be added, or `None` if not even the next batch may.
    fn reserve(&mut self, read: &LogRead, offset: Offset) -> Option<usize> {
        let skipped = (read.batches).partition_point(|it| it.offsets.end <= offset.0);
        let first = read.batches.get(skipped)?.bytes.len();
        if first > self.demand.bytes_max && !self.demand.min_one {
            return None;
        }
        let used = self.request_bytes + self.bytes;
        let most = read.bytes().min(self.demand.bytes_max).max(first);
        if self.held.try_grow_for_records(used + most) {
            return Some(most);
        }
        self.missing_bytes = (self.bytes == 0).then_some(used + most);
        None
    }

    fn add(&mut self, partition: TopicPartition, read: &LogRead, acquired: Acquired) {
        let part = self.parts.entry(partition).or_default();
        for batch in acquired.batches.iter().map(|place| &read.batches[*place]) {
            if part.last_batch.replace(batch.offsets.start) != Some(batch.offsets.start) {
                part.records.push(batch.bytes.clone());
            }
        }
        part.deliveries.extend(acquired.deliveries);
        self.bytes += acquired.bytes;
        self.demand.min_one = false;
        self.demand.records_max -= acquired.records;
        self.demand.bytes_max = self.demand.bytes_max.saturating_sub(acquired.bytes);
        self.is_complete |= self.demand.records_max <= 0
            || (self.stops_at_min_bytes && self.bytes >= self.bytes_min);
    }
}
