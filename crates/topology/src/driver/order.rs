//! The order in which the test driver processes the records that wait in several topics.
//!
//! The queue whose first record is the oldest goes first. Among equal timestamps, the order is that
//! of a binary heap in an array, as in Java's `TopologyTestDriver`. So a test that is ported from
//! Java keeps its expected results. Before them come the results of timers, in the order of their
//! moments.

use std::collections::{BTreeMap, VecDeque};

use client::{ConsumerRecord, TopicPartition};

use crate::formats::moment::Moment;

#[derive(Default)]
pub(super) struct Pending {
    queues: BTreeMap<TopicPartition, VecDeque<ConsumerRecord>>,
    /// The queues that have records, each with its first timestamp.
    heap: Vec<(i64, TopicPartition)>,
    of_timers: BTreeMap<Moment, VecDeque<ConsumerRecord>>,
}

impl Pending {
    pub fn push(&mut self, record: ConsumerRecord) {
        let (moment, _) = Moment::read(&record);
        if moment != Moment::of_record(moment.time) {
            return self.of_timers.entry(moment).or_default().push_back(record);
        }
        let head = (record.timestamp.0, record.at.clone());
        let queue = self.queues.entry(record.at.clone()).or_default();
        queue.push_back(record);
        if queue.len() == 1 {
            self.insert(head);
        }
    }

    pub fn pop(&mut self) -> Option<ConsumerRecord> {
        if let Some(mut first) = self.of_timers.first_entry() {
            let record = first.get_mut().pop_front();
            if first.get().is_empty() {
                first.remove();
            }
            return record;
        }
        let (_, at) = self.remove_first()?;
        let queue = self.queues.get_mut(&at)?;
        let record = queue.pop_front();
        if let Some(time) = queue.front().map(|next| next.timestamp.0) {
            self.insert((time, at));
        }
        record
    }

    fn insert(&mut self, head: (i64, TopicPartition)) {
        let mut index = self.heap.len();
        self.heap.push(head);
        while index > 0 && self.heap[index].0 < self.heap[(index - 1) / 2].0 {
            self.heap.swap(index, (index - 1) / 2);
            index = (index - 1) / 2;
        }
    }

    fn remove_first(&mut self) -> Option<(i64, TopicPartition)> {
        let first = (!self.heap.is_empty()).then(|| self.heap.swap_remove(0))?;
        let mut index = 0;
        loop {
            let children = (2 * index + 1..self.heap.len()).take(2);
            match children.min_by_key(|child| self.heap[*child].0) {
                Some(child) if self.heap[child].0 < self.heap[index].0 => {
                    self.heap.swap(index, child);
                    index = child;
                }
                _ => return Some(first),
            }
        }
    }
}
