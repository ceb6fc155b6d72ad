//! Chooses the records for a member, and locks them.

use std::collections::BTreeSet;
use std::ops::Range;

use protocol::Str;
use types::{Now, Offset, sometimes};

use super::window::{Lock, Run, State, Stored, Wait};
use super::{Content, LogBatch, LogRead, NEVER, RecordFacts, SharePartition};
use crate::Cause;

/// A batch is admitted whole unless it exceeds the window by more. Each unfinished record can split the
/// stored state, and the coordinator limits its size.
const BEYOND_WINDOW_MAX: i64 = 5_000;

/// Records are scattered if at most so many of the next [`NEARBY`] offsets wait for a delivery.
const SCATTERED_MAX: i64 = 8;
const NEARBY: i64 = 512;

/// What a member asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Demand {
    pub member: Str,
    /// The end of the records that the response already has, or 0. Earlier ones are left to others.
    pub from: Offset,
    pub records_max: i64,
    /// Whether `records_max` may cut a batch (`record_limit`). Otherwise the last batch may exceed it.
    pub is_exact: bool,
    /// A [`Delivery`] with so many records ends with its batch.
    pub batch_size: i64,
    pub bytes_max: usize,
    /// Whether the response is empty so far. Then the first batch may exceed `bytes_max`.
    pub min_one: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Acquired {
    pub deliveries: Vec<Delivery>,
    /// The places in the read of the batches that have these records. They can have others, too.
    pub batches: Vec<usize>,
    pub records: i64,
    pub bytes: usize,
    /// Whether the response must get no further records, because these or the next have failed often.
    pub must_stay_alone: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delivery {
    pub offsets: Range<i64>,
    /// 1 for the first delivery.
    pub count: i16,
}

impl SharePartition {
    /// The offset from which to read for a demand. `None` if no read can give it a record.
    #[must_use]
    pub fn next_offset(&self, from: Offset) -> Option<Offset> {
        if self.confirmed != Stored::Yes {
            return None;
        }
        let mut keys = Keys::new(self);
        for run in self.window.runs() {
            if self.lacks_inspection(run) {
                // Its keys are unknown, so no later record may pass it.
                return (run.first >= from.0 && !keys.has_unknown).then_some(Offset(run.first));
            }
            if keys.is_ready(run) && run.end > from.0 {
                return Some(from.max(Offset(run.first)));
            }
        }
        let end = Offset(self.window.end());
        (self.has_room() && end >= from && !keys.has_unknown).then_some(end)
    }

    /// Whether the record at `offset` was read before.
    #[must_use]
    pub fn has_begun(&self, offset: Offset) -> bool {
        offset.0 < self.window.end()
    }

    /// Whether a long read at `from` would be wasted, as for one retry among finished records.
    #[must_use]
    pub fn is_scattered(&self, from: Offset) -> bool {
        let end = from.0.saturating_add(NEARBY);
        let nearby = self.window.overlapping(from.0..end).iter();
        let needed = nearby.filter(|run| matches!(run.state, State::Available(_)));
        end <= self.window.end() && needed.map(Run::len).sum::<i64>() <= SCATTERED_MAX
    }

    pub(super) fn lock_records(&mut self, now: Now, demand: &Demand, read: &LogRead) -> Acquired {
        let mut acquired = Acquired::default();
        let Some(Offset(mut at)) = self.next_offset(demand.from).filter(|it| read.has(*it)) else {
            return acquired;
        };
        let mut keys = Keys::new(self);
        let earlier = self.window.overlapping(i64::MIN..at);
        keys.seen.extend(earlier.iter().filter_map(|run| run.key));
        let mut limit = Limit {
            records_max: demand.records_max,
            is_exact: demand.is_exact,
            is_throttled: false,
            follows_others: demand.from.0 > 0 || !demand.min_one,
        };
        let skipped = read.batches.partition_point(|it| it.offsets.end <= at);
        for (place, batch) in read.batches.iter().enumerate().skip(skipped) {
            let is_first = demand.min_one && acquired.records == 0;
            let fits = is_first || acquired.bytes + batch.bytes.len() <= demand.bytes_max;
            if acquired.records >= limit.records_max || !fits {
                break;
            }
            // Compaction has removed what lies between two batches.
            self.skip_gap(at..batch.offsets.start);
            self.admit(now, batch, at.max(batch.offsets.start)..batch.offsets.end);
            let offsets = at..batch.offsets.end;
            let chosen = self.choose(batch, offsets, &mut keys, &mut limit, &acquired);
            if !chosen.is_empty() {
                acquired.batches.push(place);
                acquired.bytes += batch.bytes.len();
            }
            for delivery in chosen {
                self.window.update(delivery.offsets.clone(), |run| {
                    sometimes!(Uncommon: "a shared record is delivered again"
                        if delivery.count > 1);
                    run.count = delivery.count;
                    run.state = State::Acquired(Lock {
                        member: demand.member.clone(),
                        since: now.mono,
                        until: now.mono.after_ms(self.settings.lock_ms),
                    });
                });
                let starts_batch = delivery.offsets.start == batch.offsets.start;
                acquired.add(delivery, starts_batch.then_some(demand.batch_size));
            }
            at = batch.offsets.end;
            if self.window.end() < at {
                sometimes!(Rare: "the window of a share partition ends inside a batch");
                break;
            }
        }
        acquired.must_stay_alone = limit.is_throttled;
        acquired
    }

    /// The records to take from `offsets`, which end with `batch`.
    fn choose(
        &self,
        batch: &LogBatch,
        offsets: Range<i64>,
        keys: &mut Keys,
        limit: &mut Limit,
        acquired: &Acquired,
    ) -> Vec<Delivery> {
        let (mut chosen, mut records) = (Vec::<Delivery>::new(), acquired.records);
        for run in self.window.overlapping(offsets.clone()) {
            if !keys.is_ready(run) {
                continue;
            }
            let count = run.count + 1;
            let size = run.len().max(batch.offsets.end - batch.offsets.start);
            let last = chosen.last().or(acquired.deliveries.last());
            match last.map(|it| it.count) {
                None if !limit.follows_others => limit.throttle(self.throttled(count, size)),
                Some(last) if last == count => {}
                // Records that have failed often are not mixed with others.
                last => {
                    if self.throttled(last.unwrap_or(0).max(count), size).is_some() {
                        sometimes!(Rare: "a record with many deliveries is kept apart");
                        limit.throttle(Some(0));
                    }
                }
            }
            let first = run.first.max(offsets.start);
            let mut end = run.end.min(offsets.end);
            if limit.is_exact {
                end = end.min(first.saturating_add(limit.records_max - records));
            }
            if end <= first {
                break;
            }
            records += end - first;
            let offsets = first..end;
            chosen.push(Delivery { offsets, count });
        }
        chosen
    }

    /// How many of `size` records get their `count`-th delivery together, if there is a limit.
    ///
    /// One record that kills its consumer should not take its neighbours with it. So from half of the
    /// delivery limit on, each delivery has half as many records, and the last has one, as in Kafka.
    fn throttled(&self, count: i16, size: i64) -> Option<i64> {
        let limit = self.settings.delivery_limit;
        let halvings = count - (limit - limit / 2).max(2);
        match halvings {
            ..=0 => None,
            _ if count >= limit => Some(1),
            _ => Some((size >> halvings.min(63)).max(1)),
        }
    }

    /// Adds `offsets` of `batch` to the window as far as there is room, and applies the rules to them.
    fn admit(&mut self, now: Now, batch: &LogBatch, offsets: Range<i64>) {
        match &batch.content {
            Content::Nothing => self.skip(offsets, None),
            Content::Removed => self.skip_gap(offsets),
            Content::Unread => {
                if self.has_room() {
                    let end_max = self.window.end() + self.room() + BEYOND_WINDOW_MAX;
                    self.window.extend(offsets.end.min(end_max));
                }
                if self.settings.rules.need_records() {
                    self.window.update(offsets, |run| run.is_inspected = true);
                }
            }
            Content::Records(records) => self.inspect(now, records, offsets),
        }
    }

    fn inspect(&mut self, now: Now, records: &[RecordFacts], offsets: Range<i64>) {
        let known = self.window.overlapping(offsets.clone());
        let unknown = known.iter().find(|run| self.lacks_inspection(run));
        let first = unknown.map_or(self.window.end(), |run| run.first);
        let mut at = first.max(offsets.start);
        for record in &records[records.partition_point(|it| it.offset < at)..] {
            self.skip_gap(at..record.offset);
            if record.offset >= self.window.end() && !self.has_room() {
                sometimes!(Rare: "the window fills while records are inspected");
                return;
            }
            at = record.offset + 1;
            self.window.extend(at);
            // An update would split a run of finished records, and join it again.
            let runs = self.window.overlapping(record.offset..at);
            if !runs.iter().any(is_uninspected) {
                continue;
            }
            self.window.update(record.offset..at, |run| {
                (run.key, run.is_inspected) = (record.key, true);
                if record.not_before == NEVER && run.count == 0 && self.settings.has_dead_letters {
                    run.give_up(&self.settings, Cause::UnreadableDelay);
                } else if record.not_before > now.wall && run.count == 0 {
                    sometimes!(Uncommon: "a shared record is delayed");
                    run.state = State::Available(Some(Wait::Date(record.not_before)));
                }
            });
        }
        self.skip_gap(at..offsets.end);
    }

    /// Whether further records can be begun.
    #[must_use]
    pub fn has_room(&self) -> bool {
        self.room() > 0
    }

    fn room(&self) -> i64 {
        self.settings.unfinished_max - (self.window.unfinished() - self.extra_room)
    }

    fn lacks_inspection(&self, run: &Run) -> bool {
        is_uninspected(run) && self.settings.rules.need_records()
    }
}

fn is_uninspected(run: &Run) -> bool {
    !run.is_inspected && matches!(run.state, State::Available(_))
}

/// How many records one acquisition may take.
struct Limit {
    records_max: i64,
    is_exact: bool,
    is_throttled: bool,
    /// Whether the response has records from an earlier acquisition.
    follows_others: bool,
}

impl Limit {
    fn throttle(&mut self, records_max: Option<i64>) {
        if let Some(records_max) = records_max {
            self.records_max = self.records_max.min(records_max);
            (self.is_exact, self.is_throttled) = (true, true);
        }
    }
}

/// The keys of the unfinished records that a pass over the window has seen.
struct Keys {
    is_ordered: bool,
    seen: BTreeSet<u64>,
    /// A record was delivered before the order was switched on. It may have any key.
    has_unknown: bool,
}

impl Keys {
    fn new(partition: &SharePartition) -> Keys {
        Keys {
            is_ordered: partition.settings.rules.is_ordered_by_key,
            seen: BTreeSet::new(),
            has_unknown: false,
        }
    }

    /// Whether `run` can be acquired. Call it for each run, in their order.
    fn is_ready(&mut self, run: &Run) -> bool {
        let is_out = matches!(run.state, State::Acquired(_)) || run.stored != Stored::Yes;
        self.has_unknown |= self.is_ordered && !run.is_inspected && run.count > 0 && is_out;
        let is_first_of_key = !self.has_unknown && run.key.is_none_or(|key| self.seen.insert(key));
        is_first_of_key && run.state == State::Available(None) && run.stored == Stored::Yes
    }
}

impl Acquired {
    /// Prolongs the last delivery if possible, unless it has `records_max` records.
    fn add(&mut self, next: Delivery, records_max: Option<i64>) {
        self.records += next.offsets.end - next.offsets.start;
        match self.deliveries.last_mut() {
            Some(Delivery { offsets, count })
                if (offsets.end, *count) == (next.offsets.start, next.count)
                    && records_max.is_none_or(|max| offsets.end - offsets.start < max) =>
            {
                offsets.end = next.offsets.end;
            }
            _ => self.deliveries.push(next),
        }
    }
}
