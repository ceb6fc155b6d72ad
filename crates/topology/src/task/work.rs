//! All that operators change in a task, with a log to undo the changes of one record.

use std::collections::btree_map::Entry;
use std::sync::Arc;

use bytes::Bytes;
use client::producer::partitioner::partition_of_key;
use client::{Header, Offset, ProducerRecord, Str, TimestampMs};

use super::cache::{Cache, Cached};
use super::calls::Call;
use super::topics::{Known, Shape, TopicFacts, Topics};
use crate::counters::Dropped;
use crate::error::{Fault, Flow, guarded};
use crate::formats::moment::Moment;
use crate::graph::plan::Plan;
use crate::graph::{NodeId, SlotId};
use crate::partitioner::Partitioner;
use crate::state::buffer::{Buffer, View, Write};
use crate::state::{State, StoreId};

/// A record for a sink topic, a repartition topic, or the topic of late records or dead letters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Output {
    /// The record. Its partition is set unless Java's default partitioner chooses it.
    pub record: ProducerRecord,
    /// The bytes that choose the partition, if they are not the whole key. All windows of a key go
    /// to one partition.
    pub partition_key: Option<Bytes>,
}

impl Output {
    /// The partition that Java chooses among `partitions`. `None` for a record without a key.
    #[must_use]
    pub fn partition(&self, partitions: i32) -> Option<i32> {
        let key = self.partition_key.as_ref().or(self.record.key.as_ref());
        let chosen = || key.map(|key| partition_of_key(key, partitions));
        self.record.partition.or_else(chosen)
    }

    pub(crate) fn place(&mut self, partitioner: &Partitioner, partitions: i32) -> Flow {
        let key = self.partition_key.as_ref().or(self.record.key.as_ref());
        // The producer does the default itself, and knows the current number of partitions.
        let is_default = *partitioner == Partitioner::Murmur2 && self.partition_key.is_none();
        if let Some(key) = key.filter(|_| self.record.partition.is_none() && !is_default) {
            let partition = partitioner.partition(key, partitions);
            if !(0..partitions).contains(&partition) {
                return Err(Fault::new(format_args!(
                    "the partitioner has chosen partition {partition}, but topic {} has {partitions} partitions",
                    self.record.topic
                )));
            }
            self.record.partition = Some(partition);
        }
        Ok(())
    }
}

/// What an operator gets with each record.
pub(crate) struct Cx<'a> {
    pub state: &'a dyn State,
    pub work: &'a mut Work,
}

pub(crate) struct Work {
    pub plan: Plan,
    pub subtopology: usize,
    pub partition: i32,
    pub dead_letters: Option<Str>,
    pub topics: Option<Arc<dyn Topics>>,
    /// What passes these limits needs no look at its topic.
    pub strictest: TopicFacts,
    /// The wall clock.
    pub now: i64,
    /// The input and the offset of the current record. A timer has none.
    pub origin: Option<(usize, Offset)>,
    /// The time of the current record at its source, or -1.
    pub source_time: i64,
    /// Whether a source only finds the time of a record, and sends it nowhere.
    pub is_probing: bool,
    /// The time of each lane. It is empty with Java's time.
    pub times: Vec<i64>,
    /// The lane of the current record, if the record's time is its time.
    pub simple_lane: Option<usize>,
    /// The timestamp with which the application has written the current record.
    pub written_time: Option<i64>,
    /// The rank of the current record's moment. The results of a timer rank by their timestamps.
    pub rank: Option<i64>,
    /// Whether an operator has changed the timestamp of the current record.
    pub has_shift: bool,
    /// For each clock that is a timer, no deadline is earlier.
    pub dues: Vec<i64>,
    /// The feeds whose readers sort, each with the moment of its last record.
    pub sorted_feeds: Vec<(usize, Moment)>,
    /// The timestamp of the current record.
    pub timestamp: i64,
    /// The largest timestamp that a record can have.
    pub time_max: i64,
    /// The largest timestamp that a clock accepts.
    pub future_max: i64,
    /// The largest timestamp that raises the time of a lane.
    pub trusted_max: i64,
    /// The headers of the current record.
    pub headers: Vec<Header>,
    pub outputs: Vec<Output>,
    /// The calls that the current record wants, each with the number of its `map_async`.
    pub calls: Vec<(usize, Call)>,
    pub buffers: Vec<Buffer>,
    pub buffered_bytes: usize,
    pub slots: Vec<i64>,
    pub dropped: Vec<[u64; Dropped::ALL.len()]>,
    pub caches: Vec<Cache>,
    /// How many dead letters the outputs have had.
    pub letters: u64,
    /// The operator, the timestamp and the origin of the last late record.
    pub late: Option<(NodeId, i64, Option<(usize, Offset)>)>,
    /// Whether a write of the current record is beyond the strictest limits.
    has_suspect_write: bool,
    /// Whether an output of the current record has a changed timestamp.
    has_shifted_output: bool,
    pub undo: Vec<Undo>,
}

/// What the operators after a call must know about the record that has made it.
pub(crate) struct Cause {
    pub times: Vec<i64>,
    timestamp: i64,
    rank: Option<i64>,
    has_shift: bool,
    headers: Vec<Header>,
}

/// How much had been done at some point of a record.
pub(crate) struct Savepoint {
    outputs: usize,
    calls: usize,
    undo: usize,
    buffered_bytes: usize,
    letters: u64,
}

pub(crate) enum Undo {
    Cached(usize, Bytes, Option<Box<Cached>>),
    Write(StoreId, Bytes, Option<Write>),
    Slot(SlotId, i64),
    Dropped(NodeId, Dropped),
}

/// What an entry of a buffer costs besides its key and its value.
const ENTRY_BYTES: usize = size_of::<(Bytes, Write)>();

impl Work {
    pub fn new(
        plan: &Plan,
        subtopology: usize,
        partition: i32,
        dead_letters: Option<Str>,
        now: i64,
    ) -> Work {
        let graph = plan.graph();
        Work {
            plan: plan.clone(),
            subtopology,
            partition,
            dead_letters,
            topics: None,
            strictest: TopicFacts::unlimited(1),
            now,
            origin: None,
            source_time: -1,
            is_probing: false,
            times: Vec::new(),
            simple_lane: None,
            written_time: None,
            rank: None,
            has_shift: false,
            dues: vec![i64::MAX; graph.clocks.len()],
            sorted_feeds: Vec::new(),
            future_max: i64::MAX,
            trusted_max: i64::MAX,
            caches: graph.caches.iter().map(|_| Cache::default()).collect(),
            letters: 0,
            late: None,
            has_suspect_write: false,
            has_shifted_output: false,
            timestamp: 0,
            time_max: i64::MAX,
            headers: Vec::new(),
            outputs: Vec::new(),
            calls: Vec::new(),
            buffers: graph.stores.iter().map(|_| Buffer::new()).collect(),
            buffered_bytes: 0,
            slots: graph.slots.iter().map(|slot| slot.initial).collect(),
            dropped: vec![Default::default(); graph.nodes.len()],
            undo: Vec::new(),
        }
    }

    /// Runs operators. If they fail, nothing has changed. Returns whether something has.
    pub fn atomically(
        &mut self,
        state: &dyn State,
        run: impl FnOnce(&mut Cx<'_>) -> Flow,
    ) -> Result<bool, Fault> {
        let point = self.savepoint();
        (self.has_suspect_write, self.has_shifted_output) = (false, false);
        let result = guarded(|| {
            run(&mut Cx { state, work: self })?;
            self.add_moments(point.outputs);
            self.check_since(&point, state)
        });
        if let Err(fault) = result {
            self.roll_back(&point);
            return Err(fault);
        }
        let has_changed =
            !self.undo.is_empty() || self.outputs.len() > point.outputs || !self.calls.is_empty();
        self.undo.clear();
        Ok(has_changed)
    }

    /// Gives the outputs from `first` on a header if their reader cannot tell their moments otherwise.
    fn add_moments(&mut self, first: usize) {
        for number in 0..self.sorted_feeds.len() {
            let feed = &self.plan.feeds()[self.sorted_feeds[number].0];
            let (time, last) = (self.time_of(&feed.lanes), &mut self.sorted_feeds[number].1);
            let records = self.outputs[first..].iter_mut().map(|it| &mut it.record);
            for record in records.filter(|it| it.topic == feed.topic) {
                let timestamp = record.timestamp.map_or(self.now, |it| it.0);
                let rank = self.rank.unwrap_or(timestamp);
                // The reader must keep the order of this task's records.
                *last = Moment { time, rank }.max(*last);
                if *last != Moment::of_record(timestamp) || self.has_shifted_output {
                    record.headers.push(last.header(self.has_shifted_output));
                }
            }
        }
    }

    pub fn cause(&self) -> Cause {
        Cause {
            times: self.times.clone(),
            timestamp: self.timestamp,
            rank: self.rank,
            has_shift: self.has_shift,
            headers: self.headers.clone(),
        }
    }

    pub fn return_to(&mut self, cause: &Cause) {
        (self.timestamp, self.rank) = (cause.timestamp, cause.rank);
        self.has_shift = cause.has_shift;
        self.headers.clone_from(&cause.headers);
    }

    pub fn savepoint(&self) -> Savepoint {
        Savepoint {
            outputs: self.outputs.len(),
            calls: self.calls.len(),
            undo: self.undo.len(),
            buffered_bytes: self.buffered_bytes,
            letters: self.letters,
        }
    }

    /// Checks that the backend and the topics accept the new writes and outputs, and applies the
    /// partitioners.
    pub fn check_since(&mut self, point: &Savepoint, state: &dyn State) -> Flow {
        for undo in &self.undo[point.undo..] {
            if let Undo::Write(store, key, _) = undo {
                self.check_write(*store, key, state)?;
            }
        }
        let has_partitioners = !self.plan.graph().partitioners.is_empty();
        for index in point.outputs..self.outputs.len() {
            let record = &self.outputs[index].record;
            let shape = Shape::of(record, self.now);
            if (has_partitioners || !self.strictest.accepts(shape, self.now))
                && let Some(facts) = self.facts(&record.topic)
            {
                facts.check(&record.topic, shape, self.now)?;
                let partitioner = self.plan.graph().partitioner(&record.topic);
                self.outputs[index].place(partitioner, facts.partitions)?;
            }
        }
        Ok(())
    }

    fn check_write(&self, store: StoreId, key: &Bytes, state: &dyn State) -> Flow {
        if key.len() > state.key_bytes_max() {
            return Err(Fault::new(format_args!(
                "a key of a store has {} bytes, but the backend keeps at most {}",
                key.len(),
                state.key_bytes_max()
            )));
        }
        if self.has_suspect_write
            && let topic = &self.plan.stores()[store.0].topic
            && let Some(facts) = self.facts(topic)
        {
            let write = &self.buffers[store.0][key];
            facts.check(
                topic,
                Shape::of_write(key, &write.value, write.timestamp),
                self.now,
            )?;
        }
        Ok(())
    }

    pub fn facts(&self, topic: &Str) -> Option<TopicFacts> {
        match self.topics.as_ref()?.look_up(topic) {
            Known::Facts(facts) => Some(facts),
            Known::Unusable(_) | Known::Later(_) => None,
        }
    }

    pub fn roll_back(&mut self, point: &Savepoint) {
        self.outputs.truncate(point.outputs);
        self.calls.truncate(point.calls);
        (self.buffered_bytes, self.letters) = (point.buffered_bytes, point.letters);
        for undo in self.undo.drain(point.undo..).rev() {
            match undo {
                Undo::Cached(cache, key, entry) => drop(self.caches[cache].set(key, entry)),
                Undo::Write(store, key, Some(write)) => {
                    drop(self.buffers[store.0].insert(key, write))
                }
                Undo::Write(store, key, None) => drop(self.buffers[store.0].remove(&key)),
                Undo::Slot(slot, value) => self.slots[slot.0] = value,
                Undo::Dropped(node, why) => self.dropped[node][why as usize] -= 1,
            }
        }
    }
}

impl Cx<'_> {
    pub fn timestamp(&self) -> i64 {
        self.work.timestamp
    }

    pub fn view(&self) -> View<'_> {
        View {
            state: self.state,
            buffers: &self.work.buffers,
        }
    }

    /// Writes with the timestamp of the current record.
    pub fn put(&mut self, store: StoreId, key: Bytes, value: Option<Bytes>) {
        self.put_at(store, key, value, self.timestamp());
    }

    pub fn put_at(&mut self, store: StoreId, key: Bytes, value: Option<Bytes>, timestamp: i64) {
        let work = &mut *self.work;
        let size = |write: &Write| write.value.as_ref().map_or(0, Bytes::len);
        work.has_suspect_write |= !work
            .strictest
            .accepts(Shape::of_write(&key, &value, timestamp), work.now);
        let write = Write { value, timestamp };
        work.buffered_bytes += size(&write);
        let undo = match work.buffers[store.0].entry(key) {
            Entry::Occupied(mut entry) => {
                work.buffered_bytes -= size(entry.get());
                Undo::Write(store, entry.key().clone(), Some(entry.insert(write)))
            }
            Entry::Vacant(entry) => {
                work.buffered_bytes += entry.key().len() + ENTRY_BYTES;
                Undo::Write(store, entry.insert_entry(write).key().clone(), None)
            }
        };
        work.undo.push(undo);
    }

    pub fn slot(&self, slot: SlotId) -> i64 {
        self.work.slots[slot.0]
    }

    pub fn set_slot(&mut self, slot: SlotId, value: i64) {
        let previous = std::mem::replace(&mut self.work.slots[slot.0], value);
        if previous != value {
            self.work.undo.push(Undo::Slot(slot, previous));
        }
    }

    /// Raises a slot to at least `value`, and returns what it is then.
    pub fn raise_slot(&mut self, slot: SlotId, value: i64) -> i64 {
        self.set_slot(slot, value.max(self.slot(slot)));
        self.slot(slot)
    }

    /// Takes `time` as the time of the current record at its source. Returns whether the record
    /// goes on.
    pub fn set_source_time(&mut self, time: i64) -> bool {
        let work = &mut *self.work;
        work.source_time = time;
        work.has_shift |= work.written_time.is_some_and(|it| it != time);
        if let Some(lane) = work
            .simple_lane
            .filter(|_| !work.is_probing && time <= work.trusted_max)
        {
            work.times[lane] = work.times[lane].max(time);
        }
        !self.work.is_probing
    }

    /// Counts the current record as dropped. Fails if it is late only because an earlier task was quiet.
    pub fn skip(&mut self, node: NodeId, why: Dropped) -> Flow {
        if self.work.is_probing {
            return Ok(());
        }
        if why == Dropped::Late {
            let work = &*self.work;
            let is_kept = work.plan.graph().behind_retimed_keeper.contains(&node);
            if is_kept && work.has_shift && !work.has_javas_time() {
                return Err(Fault::new(
                    "it is a result that an earlier window or join has kept back, and it is late. Time cannot wait for such results, because their timestamps were changed. Take the timestamp with `Source::with_timestamp`, give this operator a longer grace, or set `dead_letters`",
                ));
            }
            self.work.late = Some((node, self.timestamp(), self.work.origin));
        }
        self.work.dropped[node][why as usize] += 1;
        self.work.undo.push(Undo::Dropped(node, why));
        Ok(())
    }

    /// Adds an output with the timestamp and the headers of the current record.
    pub fn emit(&mut self, topic: &Str, key: Option<Bytes>, value: Option<Bytes>) -> &mut Output {
        let record = ProducerRecord {
            topic: topic.clone(),
            partition: None,
            timestamp: Some(TimestampMs(self.work.timestamp)),
            key,
            value,
            headers: self.work.headers.clone(),
        };
        self.work.has_shifted_output |= self.work.has_shift;
        let index = self.work.outputs.len();
        self.work.outputs.push(Output {
            record,
            partition_key: None,
        });
        &mut self.work.outputs[index]
    }
}
