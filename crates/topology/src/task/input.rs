//! One input of a task: its waiting records, and what is known about those that have yet to come.

use std::collections::VecDeque;

use client::{ConsumerRecord, Offset, TimestampMs};

use super::keys::Placement;
use super::sorter::{Sorter, Taken, key_of};

/// A task that is far behind keeps so many promises for each input.
const PROMISES_MAX: usize = 4096;

/// What the runtime knows about the records from the offset `end` of an input on.
#[derive(Clone, Debug)]
pub struct Promise {
    /// The offset from which it holds.
    pub end: Offset,
    /// No record is earlier than this time.
    pub time: TimestampMs,
    /// No record is earlier than one before these offsets. It is empty, or has one for each input.
    pub after: Vec<Offset>,
    /// `after` holds only up to this time.
    pub time_max: TimestampMs,
}

pub(super) struct Input {
    /// Has the records unless there is a sorter.
    queue: VecDeque<ConsumerRecord>,
    sorter: Option<Sorter>,
    pub is_sorted: bool,
    pub taken: Taken,
    /// The offset after all that was pushed.
    position: Option<Offset>,
    pub has_lag: bool,
    /// The largest timestamp that was processed, or -1.
    pub time: i64,
    /// The time of the first record in the queue, once it is known to be valid.
    pub head_time: Option<i64>,
    /// No earlier record will come, if records are written in the order of their times.
    pub bound: i64,
    /// Their ends rise.
    promises: VecDeque<Promise>,
    /// The last promise with `after` that holds.
    kept: Option<Promise>,
    pub placement: Placement,
    /// See [`InputOffset::first_size`](super::entries::InputOffset::first_size).
    pub first_size: Option<i32>,
}

impl Input {
    pub fn new() -> Input {
        Input {
            queue: VecDeque::new(),
            sorter: None,
            is_sorted: false,
            taken: Taken::default(),
            position: None,
            has_lag: true,
            time: -1,
            head_time: None,
            bound: -1,
            promises: VecDeque::new(),
            kept: None,
            placement: Placement::default(),
            first_size: None,
        }
    }

    pub fn push(&mut self, record: ConsumerRecord) {
        if let Some(sorter) = &mut self.sorter {
            return sorter.push(record, &self.taken);
        }
        self.position = Some(record.offset.plus(1));
        if !self.taken.contains(&record) {
            self.queue.push_back(record);
        }
    }

    /// Returns whether it has passed offsets.
    pub fn set_position(&mut self, position: Offset) -> bool {
        if let Some(sorter) = &mut self.sorter {
            sorter.pushed_to(position, &self.taken);
        }
        let has_moved = self.position.is_some_and(|known| known < position);
        self.position = self.position.max(Some(position));
        has_moved
    }

    pub fn start_sorting(&mut self) {
        self.sorter = self.position.map(|it| Sorter::new(it, &self.taken));
        self.is_sorted = self.sorter.is_some();
    }

    /// The offset from which it wants records. A queue wants them below `records_max`.
    pub fn seek(&mut self, records_max: usize, bytes_max: usize) -> Option<Offset> {
        let wanted_end = self.promises.front().map(|it| it.end);
        match &mut self.sorter {
            Some(sorter) => sorter.seek(&self.taken, bytes_max, self.bound, wanted_end),
            None => self.position.filter(|_| self.queue.len() < records_max),
        }
    }

    pub fn sorter(&self) -> Option<&Sorter> {
        self.sorter.as_ref()
    }

    pub fn head(&self) -> Option<&ConsumerRecord> {
        self.sorter
            .as_ref()
            .map_or(self.queue.front(), Sorter::head)
    }

    /// Removes the next record. [`Input::finish`] or [`Input::put_back`] follows.
    pub fn pop(&mut self) -> Option<ConsumerRecord> {
        self.head_time = None;
        match &mut self.sorter {
            Some(sorter) => sorter.pop(),
            None => self.queue.pop_front(),
        }
    }

    pub fn put_back(&mut self, record: ConsumerRecord) {
        match &mut self.sorter {
            Some(sorter) => sorter.push(record, &self.taken),
            None => self.queue.push_front(record),
        }
    }

    pub fn finish(&mut self, record: &ConsumerRecord) {
        if let Some(sorter) = &self.sorter {
            sorter.finish(key_of(record), &mut self.taken);
        }
    }

    pub fn len(&self) -> usize {
        self.sorter.as_ref().map_or(self.queue.len(), Sorter::len)
    }

    /// The offset before which all records are taken.
    pub fn next_offset(&self) -> Option<Offset> {
        match &self.sorter {
            Some(sorter) => Some(sorter.next_offset()),
            None => self.queue.front().map(|it| it.offset).or(self.position),
        }
    }

    pub fn promise(&mut self, promise: Promise) {
        let known = self.promises.back().map_or(self.bound, |it| it.time.0);
        if promise.time.0 > known || !promise.after.is_empty() {
            self.promises.truncate(PROMISES_MAX - 1);
            self.promises.push_back(promise);
        }
    }

    /// Raises the bound by the promises whose ends it has reached.
    pub fn keep_promises(&mut self) {
        while let Some(promise) = self.promises.front() {
            let read = self.sorter.as_ref().map(Sorter::scanned);
            if read.or_else(|| self.next_offset()) < Some(promise.end) {
                return;
            }
            self.bound = self.bound.max(promise.time.0);
            let promise = self.promises.pop_front().filter(|it| !it.after.is_empty());
            self.kept = promise.or(self.kept.take());
        }
    }

    /// Raises the bound to the time of a record of some input, if a promise covers that record.
    pub fn follow(&mut self, input: usize, offset: Offset, time: i64) {
        if let Some(promise) = self.kept.as_ref().filter(|it| offset < it.after[input]) {
            self.bound = self.bound.max(time.min(promise.time_max.0));
        }
    }
}
