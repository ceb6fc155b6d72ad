//! Checks what the members of a share group get (SH).
//!
//! `deliveries` judges each response at once. `audit` judges at the end why the group has passed each
//! record. docs/internals/simulator.md says what the checks may assume.

mod audit;
mod deliveries;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

pub use self::audit::{Cause, Letter};
pub use self::deliveries::{Answer, BACKOFF_MS_MAX, Delivery, Verdict};
use self::deliveries::{Fetch, Said};
use super::{Judge, about};

/// A partition of the queue, and an offset.
pub type Place = (i32, i64);
/// The simulated time in nanoseconds. The clocks of clients drift and stand still.
pub type Time = u64;

fn about_task((partition, offset): Place) -> about::Guard {
    about::record((crate::workloads::queue::TASKS, partition), offset)
}

/// The settings that the checks depend on.
#[derive(Clone, Copy, Debug, Default)]
#[allow(missing_docs, reason = "the fields are those of the workload")]
pub struct Rules {
    pub delivery_limit: i16,
    pub lock_ms: u64,
    pub backoff_ms: u64,
    pub delay_ms: u64,
    pub by_key: bool,
    pub dead_letters: bool,
    pub latest: bool,
    pub compacts: bool,
    /// Whether nothing delays a message between a member and a node, or a task of either.
    pub is_prompt: bool,
}

/// What the clients of the queue did and saw.
#[derive(Debug, Default)]
pub struct Queue {
    /// The settings.
    pub rules: Rules,
    /// Whether no fault stops a clock, or changes its rate.
    pub(crate) has_steady_clocks: bool,
    /// Rises when a reset of the group begins, and when it ends. So it is odd during a reset.
    generation: u32,
    /// The index is the number in the value of the record.
    written: Vec<Written>,
    tasks: BTreeMap<Place, Task>,
    /// For each generation and partition: the group must pass no record from here on without a reason.
    floors: BTreeMap<(u32, i32), i64>,
    /// For each partition: where the last reset has put the group.
    sought: BTreeMap<i32, i64>,
    /// For each partition: the highest start offset in this generation.
    starts: BTreeMap<i32, i64>,
    /// For each partition: records before this offset may be deleted.
    deleted: BTreeMap<i32, i64>,
    /// What an operator has asked to release, and when that was over.
    taken: Vec<(Range<Place>, Time)>,
    /// The fetches that have no answer, by their numbers.
    unanswered: BTreeMap<u64, Fetch>,
    fetches: u64,
    /// For each node: how many of its processes have ended.
    stops: BTreeMap<i32, u32>,
    /// The ids that members have had.
    pub members: BTreeSet<String>,
    /// The partitions that any member was assigned in this generation.
    pub assigned: BTreeSet<i32>,
    /// The ends of the partitions, once the group has reached them.
    pub ends: Option<BTreeMap<i32, i64>>,
}

/// A record that the dispatcher has sent.
#[derive(Debug)]
struct Written {
    partition: i32,
    key: u8,
    sent: Time,
    offset: Option<i64>,
    /// False until its producer asks to commit.
    may_be_read: bool,
}

/// What is known of an offset.
#[derive(Debug, Default)]
struct Task {
    /// `None` if nobody has seen the record.
    number: Option<usize>,
    deliveries: Vec<Delivery>,
    /// The acknowledgements that were not refused.
    said: Vec<Said>,
    /// For each generation: when the start offset was first seen beyond it. `None` if the record may
    /// have left the log by then.
    passed: BTreeMap<u32, Option<Time>>,
    letters: usize,
}

/// The key of a record, and the number in its value.
pub type Content = (u8, usize);

impl Queue {
    /// The dispatcher is about to send a record. Returns its number.
    pub fn writing(&mut self, partition: i32, key: u8, is_transactional: bool, now: Time) -> usize {
        self.written.push(Written {
            partition,
            key,
            sent: now,
            offset: None,
            may_be_read: !is_transactional,
        });
        self.written.len() - 1
    }

    /// The dispatcher is about to commit a record.
    pub fn committing(&mut self, number: usize) {
        self.written[number].may_be_read = true;
    }

    /// The record is in the log for good.
    pub fn produced(&mut self, number: usize, offset: i64, judge: &mut Judge) {
        let Written { partition, key, .. } = self.written[number];
        self.found((partition, offset), Some((key, number)), judge);
    }

    /// The offset after the last record that is known.
    #[must_use]
    pub fn end(&self, partition: i32) -> i64 {
        let mut known = self.tasks.range((partition, 0)..(partition + 1, 0));
        known.next_back().map_or(0, |(place, _)| place.1 + 1)
    }

    /// A client asks to delete the records before `place`.
    pub fn deleting(&mut self, (partition, offset): Place) {
        let before = self.deleted.entry(partition).or_default();
        *before = offset.max(*before);
    }

    /// A client asks for a partition after the group has started. It must get all of its records.
    pub fn adding(&mut self, partition: i32) {
        self.floors.insert((self.generation, partition), 0);
    }

    /// The number of the present generation, unless the group is being reset.
    #[must_use]
    pub fn generation(&self) -> Option<u32> {
        self.generation.is_multiple_of(2).then_some(self.generation)
    }

    /// A reset begins, unless it has. Partitions without an offset follow `share.auto.offset.reset`.
    /// Returns the offsets of the first call: all attempts must ask for the same.
    pub fn resetting(&mut self, offsets: BTreeMap<i32, i64>) -> BTreeMap<i32, i64> {
        if self.generation().is_some() {
            (self.generation, self.sought) = (self.generation + 1, offsets);
            self.starts.clear();
            self.assigned.clear();
        }
        self.sought.clone()
    }

    /// The reset has succeeded.
    pub fn was_reset(&mut self) {
        self.generation += 1;
        self.starts.clone_from(&self.sought);
        for (partition, offset) in &self.sought {
            self.floors.insert((self.generation, *partition), *offset);
        }
    }

    /// A current share coordinator has told the start offset of this generation.
    pub fn starts_at(&mut self, (partition, start): Place, now: Time, judge: &mut Judge) {
        let _about = about_task((partition, start));
        let before = self.starts.insert(partition, start);
        judge.check("SH4", before <= Some(start), || {
            format!("the start offset of partition {partition} went from {before:?} to {start}")
        });
        self.has_reached((partition, start));
        let passed = self.tasks.range((partition, 0)..(partition, start));
        let passed: Vec<_> = passed.map(|(it, _)| (*it, self.may_be_gone(*it))).collect();
        for (place, may_be_gone) in passed {
            let passed = &mut self.tasks.entry(place).or_default().passed;
            (passed.entry(self.generation)).or_insert((!may_be_gone).then_some(now));
        }
    }

    /// The start offsets that were seen in this generation.
    #[must_use]
    pub fn starts(&self) -> &BTreeMap<i32, i64> {
        &self.starts
    }

    /// With `latest`, only this shows where the group has started.
    fn has_reached(&mut self, (partition, offset): Place) {
        let first = if self.rules.latest { offset } else { 0 };
        let floor = self.floors.entry((self.generation, partition));
        let floor = floor.or_insert(first);
        *floor = offset.min(*floor);
    }

    /// A client has seen what `place` holds. `None` if that is no record of the dispatcher.
    pub fn found(&mut self, place: Place, content: Option<Content>, judge: &mut Judge) {
        let _about = about_task(place);
        let task = self.tasks.entry(place).or_default();
        let known = content.and_then(|(key, number)| {
            let written = self.written.get_mut(number)?;
            let is_same = (written.partition, written.key) == (place.0, key)
                && *written.offset.get_or_insert(place.1) == place.1
                && *task.number.get_or_insert(number) == number;
            is_same.then_some(written.may_be_read)
        });
        judge.check("SH13", known.is_some(), || {
            let number = task.number;
            format!("{place:?} has the key and number {content:?}, but the number was {number:?}")
        });
        judge.check("SH13", known != Some(false), || {
            format!("{place:?} was read, and its transaction was open or aborted")
        });
    }

    /// Whether the record may be deleted. Then the group can pass it, whoever holds it.
    fn may_be_deleted(&self, (partition, offset): Place) -> bool {
        self.deleted.get(&partition).is_some_and(|it| offset < *it)
    }

    fn may_be_compacted(&self, place: Place) -> bool {
        let is_replaced = |own: &Written| {
            let mut same =
                (self.written.iter()).filter(|it| (it.partition, it.key) == (place.0, own.key));
            same.any(|it| it.offset.is_none_or(|offset| offset > place.1))
        };
        self.rules.compacts && self.written_at(place).is_none_or(is_replaced)
    }

    fn may_be_gone(&self, place: Place) -> bool {
        self.may_be_deleted(place) || self.may_be_compacted(place)
    }

    fn written_at(&self, place: Place) -> Option<&Written> {
        Some(&self.written[self.tasks.get(&place)?.number?])
    }
}
