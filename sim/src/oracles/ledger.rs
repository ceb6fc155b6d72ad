//! Checks all written records: what their writers were told, and whether they are there.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use types::{NextOffset, TopicPartition, Uuid};

use super::log::show;
use super::{Judge, about};
use crate::payload::Stamp;

/// What an acknowledgement guarantees.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Promise {
    /// `acks=all`. The record survives all faults that the topic's settings cover.
    Committed,
    /// `acks=1`. The record survives the end of the leader's process. Until it is committed, a
    /// power loss, a disk failure or another leader can take it.
    Written,
}

/// A producer. After a restart it counts as a new one.
#[derive(Clone, Copy, Debug)]
pub struct Writer {
    /// The topic id.
    pub topic: Uuid,
    /// Whether its records must be in the log once and in order.
    pub exactly_once: bool,
    /// How many records it has tried to write.
    pub attempted: u32,
}

#[derive(Clone, Copy, Debug)]
struct Ack {
    stamp: Stamp,
    promise: Promise,
}

/// All written records.
#[derive(Clone, Debug, Default)]
pub struct Ledger {
    writers: Vec<Writer>,
    acked: BTreeMap<TopicPartition, BTreeMap<i64, Ack>>,
    /// The place where each record of such a writer was acknowledged.
    places: BTreeMap<Stamp, (TopicPartition, i64)>,
    refused: BTreeSet<Stamp>,
    /// Records in batches that were broken on purpose.
    broken: BTreeSet<Stamp>,
    /// Offsets at which [`Promise::Written`] does not count.
    abandoned: BTreeMap<TopicPartition, Vec<Range<i64>>>,
    /// Offsets of committed records that were allowed to disappear. They can be used again, and old
    /// acknowledgements can still arrive.
    lost: BTreeMap<TopicPartition, Vec<Range<i64>>>,
    /// How many records each writer had tried to write at the last loss of a partition.
    attempted_at_loss: BTreeMap<TopicPartition, Vec<u32>>,
    /// Records that were first sent after the last loss, and committed at lost offsets.
    reused: BTreeMap<TopicPartition, BTreeMap<i64, Stamp>>,
    /// Offsets of records that the broker reported as damaged, or whose producers it may have forgotten.
    /// Their batches can be sent and appended again.
    damaged: BTreeMap<TopicPartition, Vec<Range<i64>>>,
    /// The first offset that a damaged leader without a successor has appended.
    repeats_from: BTreeMap<TopicPartition, i64>,
    /// The end of the log when producers first expired that may still send.
    expired_at: BTreeMap<TopicPartition, i64>,
}

impl Ledger {
    /// Nothing is written yet.
    #[must_use]
    pub fn new() -> Ledger {
        Ledger::default()
    }

    /// Records at these offsets have disappeared, which is allowed.
    pub fn lost(&mut self, at: TopicPartition, offsets: Range<i64>) {
        let attempted = self.writers.iter().map(|it| it.attempted).collect();
        self.attempted_at_loss.insert(at, attempted);
        let reused = self.reused.entry(at).or_default();
        reused.retain(|offset, _| !offsets.contains(offset));
        self.lost.entry(at).or_default().push(offsets);
    }

    /// The broker reported the records at these offsets as damaged.
    pub fn damaged(&mut self, at: TopicPartition, offsets: Range<i64>) {
        self.damaged.entry(at).or_default().push(offsets);
    }

    /// Whether a leader may have lost the producer's state of the batch at this offset.
    pub(crate) fn may_forget(&self, at: &TopicPartition, offset: i64) -> bool {
        holds(&self.damaged, at, offset)
    }

    /// A damaged leader without a successor has appended at this offset.
    pub fn appended_by_a_damaged_leader(&mut self, at: TopicPartition, offset: i64) {
        let from = self.repeats_from.entry(at).or_insert(offset);
        *from = offset.min(*from);
    }

    /// The producers of batches before `end` have expired, although they may still send. From `log_end` on, the
    /// broker takes any sequence number from them.
    pub(crate) fn producers_expired(&mut self, at: TopicPartition, end: i64, log_end: i64) {
        if !holds(&self.damaged, &at, end - 1) {
            self.damaged(at, 0..end);
        }
        for first in [&mut self.repeats_from, &mut self.expired_at] {
            let from = first.entry(at).or_insert(log_end);
            *from = log_end.min(*from);
        }
    }

    /// Whether that has happened.
    pub(crate) fn has_expired_producers(&self, at: &TopicPartition) -> bool {
        self.expired_at.contains_key(at)
    }

    /// Whether a damaged batch can be at this offset again. A repeated batch sets the sequence number of its
    /// producer back on all replicas, so a later leader can repeat the next one.
    #[must_use]
    pub fn may_repeat(&self, at: &TopicPartition, offset: i64) -> bool {
        (self.repeats_from.get(at)).is_some_and(|from| offset >= *from)
    }

    /// Whether the record at this offset was allowed to disappear.
    #[must_use]
    pub fn is_lost(&self, at: &TopicPartition, offset: i64) -> bool {
        holds(&self.lost, at, offset)
    }

    /// Adds a writer.
    pub fn new_writer(&mut self, topic: Uuid, exactly_once: bool) -> u32 {
        self.writers.push(Writer {
            topic,
            exactly_once,
            attempted: 0,
        });
        u32::try_from(self.writers.len() - 1).expect("few writers")
    }

    /// The next record of a writer.
    pub fn attempt(&mut self, writer: u32) -> Stamp {
        let known = &mut self.writers[writer as usize];
        known.attempted += 1;
        Stamp {
            writer,
            seq: known.attempted - 1,
        }
    }

    /// A record was acknowledged.
    pub fn acked(
        &mut self,
        at: TopicPartition,
        offset: i64,
        stamp: Stamp,
        promise: Promise,
        judge: &mut Judge,
    ) {
        let _about = about::record(at, offset);
        if promise == Promise::Written && holds(&self.abandoned, &at, offset) {
            return;
        }
        if self.is_lost(&at, offset) {
            let there = self.acked.entry(at).or_default();
            there.insert(offset, Ack { stamp, promise });
            let attempted = self.attempted_at_loss[&at].get(stamp.writer as usize);
            if promise == Promise::Committed && attempted.is_none_or(|count| stamp.seq >= *count) {
                self.reused.entry(at).or_default().insert(offset, stamp);
            }
            return;
        }
        if self.writers[stamp.writer as usize].exactly_once {
            let place = *self.places.entry(stamp).or_insert((at, offset));
            let is_there = |(at, offset): (TopicPartition, i64)| {
                !self.is_lost(&at, offset) && !holds(&self.damaged, &at, offset)
            };
            let is_again = place != (at, offset) && is_there(place) && is_there((at, offset));
            judge.check("P3", !is_again, || {
                format!("{stamp} was acknowledged at {place:?} and at {offset}")
            });
        }
        let there = self.acked.entry(at).or_default();
        let known = there.entry(offset).or_insert(Ack { stamp, promise });
        judge.check("P9", known.stamp == stamp, || {
            format!(
                "{} offset {offset} was acknowledged for {stamp} and for {}",
                show(at),
                known.stamp
            )
        });
    }

    /// A record was refused. It must never be in a log.
    pub fn refused(&mut self, stamp: Stamp) {
        self.refused.insert(stamp);
    }

    /// The batch of this record was broken before it was sent. It must be refused and must not be
    /// in a log.
    pub fn broken(&mut self, stamp: Stamp) {
        self.broken.insert(stamp);
    }

    /// The acknowledged offsets before `end` that must not be lost.
    pub fn promised(&self, at: &TopicPartition, end: i64) -> impl Iterator<Item = i64> {
        let acks = self.acked.get(at).into_iter();
        let acks = acks.flat_map(move |acks| acks.range(..end));
        acks.filter(|(_, ack)| ack.promise == Promise::Committed)
            .map(|(offset, _)| *offset)
            .filter(|offset| !self.is_lost(at, *offset))
    }

    /// The newest leader lacks uncommitted records at these offsets. Their acknowledgements can
    /// still arrive.
    pub fn abandoned(&mut self, at: TopicPartition, offsets: Range<i64>) {
        if let Some(acks) = self.acked.get_mut(&at) {
            acks.retain(|offset, ack| {
                ack.promise == Promise::Committed || !offsets.contains(offset)
            });
        }
        self.abandoned.entry(at).or_default().push(offsets);
    }

    /// Whether committed records of the partition were allowed to disappear.
    #[must_use]
    pub fn has_lost(&self, at: &TopicPartition) -> bool {
        self.lost.contains_key(at)
    }

    /// The last offset that was acknowledged.
    #[must_use]
    pub fn last_acked(&self, at: &TopicPartition) -> Option<i64> {
        let (offset, _) = self.acked.get(at)?.last_key_value()?;
        Some(*offset)
    }

    /// The last acknowledged offset that must not be lost.
    #[must_use]
    pub fn last_promised(&self, at: &TopicPartition) -> Option<i64> {
        let mut acks = self.acked.get(at)?.iter().rev();
        let (offset, _) = acks.find(|(offset, ack)| {
            ack.promise == Promise::Committed && !self.is_lost(at, **offset)
        })?;
        Some(*offset)
    }

    /// A new leader has opened its log. Checks that no acknowledged record is after its end.
    pub fn opened(&mut self, at: TopicPartition, end: NextOffset, judge: &mut Judge) {
        let Some(acks) = self.acked.get(&at) else {
            return;
        };
        let mut beyond = acks.range(end.0..);
        let lost = beyond.find(|(offset, _)| !self.is_lost(&at, **offset));
        judge.check("R10", lost.is_none(), || {
            let (offset, ack) = lost.expect("looked at just now");
            let _about = about::record(at, *offset);
            format!(
                "{} offset {offset} ({}, {:?}) was acknowledged, but the log ends at {}",
                show(at),
                ack.stamp,
                ack.promise,
                end.0
            )
        });
    }

    /// A record was read.
    pub fn read(&self, at: TopicPartition, offset: i64, stamp: Stamp, judge: &mut Judge) {
        let _about = about::record(at, offset);
        let writer = self.writers.get(stamp.writer as usize);
        let invented = writer.is_none_or(|writer| stamp.seq >= writer.attempted);
        judge.check("L11", !invented, || {
            format!("{} offset {offset}: nobody wrote {stamp}", show(at))
        });
        if let Some(writer) = writer {
            judge.check("L14", writer.topic == at.topic_id, || {
                format!(
                    "{} offset {offset}: {stamp} was written to another topic",
                    show(at)
                )
            });
        }
        let acks = self.acked.get(&at).filter(|_| !self.is_lost(&at, offset));
        if let Some(ack) = acks.and_then(|acks| acks.get(&offset)) {
            judge.check("P9", ack.stamp == stamp, || {
                format!(
                    "{} offset {offset} was acknowledged for {} and holds {stamp}",
                    show(at),
                    ack.stamp
                )
            });
        }
        judge.check("W3", !self.refused.contains(&stamp), || {
            format!("{} offset {offset}: {stamp} was refused for good", show(at))
        });
    }

    /// Checks all records of a partition at the end of a run. `reported` says whether the broker
    /// has reported an offset as damaged.
    pub fn finish(
        &self,
        at: TopicPartition,
        log_start: i64,
        records: &BTreeMap<i64, Stamp>,
        reported: impl Fn(i64) -> bool,
        judge: &mut Judge,
    ) {
        let _about = about::partition(at);
        for (offset, ack) in self
            .acked
            .get(&at)
            .into_iter()
            .flat_map(|acks| acks.range(log_start..))
        {
            let kept =
                records.contains_key(offset) || reported(*offset) || self.is_lost(&at, *offset);
            judge.check("R10", kept, || {
                let _about = about::record(at, *offset);
                format!(
                    "{} offset {offset} ({}, {:?}) was acknowledged and is gone",
                    show(at),
                    ack.stamp,
                    ack.promise
                )
            });
        }
        let reused = self.reused.get(&at).into_iter();
        for (offset, stamp) in reused.flat_map(|it| it.range(log_start..)) {
            let found = records.get(offset);
            judge.check("R10", found == Some(stamp) || reported(*offset), || {
                let _about = about::record(at, *offset);
                format!(
                    "{} offset {offset} was acknowledged for {stamp} after a loss, and holds {found:?}",
                    show(at)
                )
            });
        }
        for stamp in &self.broken {
            let found = records.iter().find(|(_, other)| *other == stamp);
            judge.check("L13", found.is_none(), || {
                format!("{} holds {found:?} of a broken batch", show(at))
            });
        }
        let mut last: BTreeMap<u32, (u32, i64)> = BTreeMap::new();
        let mut met: BTreeMap<Stamp, i64> = BTreeMap::new();
        for (offset, stamp) in records {
            self.read(at, *offset, *stamp, judge);
            let writer = self.writers.get(stamp.writer as usize);
            if !writer.is_some_and(|writer| writer.exactly_once) {
                continue;
            }
            let first = *met.entry(*stamp).or_insert(*offset);
            if first < *offset && holds(&self.damaged, &at, first) && self.may_repeat(&at, *offset)
            {
                continue;
            }
            judge.check("P1", first == *offset, || {
                let _about = about::record(at, *offset);
                format!("{} holds {stamp} at {first} and at {offset}", show(at))
            });
            if let Some((before, there)) = last.insert(stamp.writer, (stamp.seq, *offset)) {
                let may_overtake = self.expired_at.get(&at).is_some_and(|from| offset >= from);
                judge.check("P4", before < stamp.seq || may_overtake, || {
                    let _about = about::record(at, *offset);
                    format!(
                        "{} holds {stamp} at {offset}, after its record {before} at {there}",
                        show(at)
                    )
                });
            }
        }
    }
}

fn holds(
    ranges: &BTreeMap<TopicPartition, Vec<Range<i64>>>,
    at: &TopicPartition,
    offset: i64,
) -> bool {
    let ranges = ranges.get(at);
    ranges.is_some_and(|ranges| ranges.iter().any(|offsets| offsets.contains(&offset)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use types::PartitionIndex;

    const TOPIC: Uuid = Uuid([7; 16]);
    const AT: TopicPartition = TopicPartition {
        topic_id: TOPIC,
        partition: PartitionIndex(0),
    };

    /// A writer with three records. Two of them are acknowledged.
    fn ledger(promise: Promise) -> (Ledger, [Stamp; 3], Judge) {
        let (mut ledger, mut judge) = (Ledger::new(), Judge::default());
        let writer = ledger.new_writer(TOPIC, true);
        let stamps = [(); 3].map(|()| ledger.attempt(writer));
        ledger.acked(AT, 0, stamps[0], promise, &mut judge);
        ledger.acked(AT, 1, stamps[1], promise, &mut judge);
        (ledger, stamps, judge)
    }

    fn verdict(promise: Promise, records: &[(i64, usize)], start: i64) -> Option<&'static str> {
        let (ledger, stamps, mut judge) = ledger(promise);
        let records = records.iter().map(|(o, s)| (*o, stamps[*s])).collect();
        ledger.finish(AT, start, &records, |_| false, &mut judge);
        judge.violation.map(|violation| violation.invariant)
    }

    #[test]
    fn what_was_promised_is_demanded() {
        let synced = Promise::Committed;
        assert_eq!(verdict(synced, &[(0, 0), (1, 1)], 0), None);
        assert_eq!(verdict(synced, &[(0, 0), (1, 1), (2, 2)], 0), None);
        assert_eq!(verdict(synced, &[(1, 1)], 1), None);
        assert_eq!(verdict(synced, &[(0, 0)], 0), Some("R10"));
        assert_eq!(verdict(synced, &[(0, 0), (1, 2)], 0), Some("P9"));
        assert_eq!(verdict(synced, &[(0, 0), (1, 1), (2, 1)], 0), Some("P1"));
        assert_eq!(verdict(synced, &[(2, 1), (3, 0)], 2), Some("P4"));
    }

    #[test]
    fn only_a_damaged_leader_may_repeat_a_record_and_only_a_damaged_one() {
        for (damaged, appended, broken) in [
            (0..1, 2, None),
            (1..2, 2, Some("P1")),
            (0..1, 3, Some("P1")),
        ] {
            let (mut ledger, stamps, mut judge) = ledger(Promise::Committed);
            ledger.damaged(AT, damaged);
            ledger.appended_by_a_damaged_leader(AT, appended);
            let records = [(0, stamps[0]), (1, stamps[1]), (2, stamps[0])].into();
            ledger.finish(AT, 0, &records, |_| false, &mut judge);
            assert_eq!(judge.violation.map(|it| it.invariant), broken);
        }
    }

    #[test]
    fn power_voids_weak_promises_alone() {
        for (promise, lost) in [(Promise::Committed, Some("R10")), (Promise::Written, None)] {
            let (mut ledger, _, mut judge) = ledger(promise);
            ledger.abandoned(AT, 0..2);
            ledger.opened(AT, NextOffset(0), &mut judge);
            assert_eq!(judge.violation.map(|violation| violation.invariant), lost);
        }
        let (mut ledger, _, mut judge) = ledger(Promise::Written);
        ledger.opened(AT, NextOffset(1), &mut judge);
        assert!(judge.violation.is_some(), "a kill does not");
    }

    #[test]
    fn a_forgiven_loss_excuses_nothing_else() {
        let (mut ledger, stamps, mut judge) = ledger(Promise::Committed);
        ledger.lost(AT, 1..2);
        ledger.opened(AT, NextOffset(1), &mut judge);
        assert_eq!(ledger.last_promised(&AT), Some(0));
        // Its offset is used again, and the old acknowledgement arrives late.
        ledger.acked(AT, 1, stamps[2], Promise::Committed, &mut judge);
        ledger.acked(AT, 1, stamps[1], Promise::Committed, &mut judge);
        let records = BTreeMap::from([(0, stamps[0]), (1, stamps[2])]);
        ledger.finish(AT, 0, &records, |_| false, &mut judge);
        assert_eq!(judge.violation, None);
        ledger.opened(AT, NextOffset(0), &mut judge);
        assert_eq!(judge.violation.map(|v| v.invariant), Some("R10"));
    }

    #[test]
    fn a_new_record_at_a_lost_offset_is_demanded() {
        let (mut ledger, stamps, mut judge) = ledger(Promise::Committed);
        ledger.lost(AT, 1..2);
        let new = ledger.attempt(stamps[0].writer);
        ledger.acked(AT, 1, new, Promise::Committed, &mut judge);
        let verdict = |ledger: &Ledger, second| {
            let (records, mut judge) = ([(0, stamps[0]), (1, second)].into(), Judge::default());
            ledger.finish(AT, 0, &records, |_| false, &mut judge);
            judge.violation.map(|violation| violation.invariant)
        };
        assert_eq!(verdict(&ledger, new), None);
        assert_eq!(verdict(&ledger, stamps[1]), Some("R10"));
        ledger.lost(AT, 1..2);
        assert_eq!(verdict(&ledger, stamps[1]), None);
    }

    #[test]
    fn inventions_and_strays_are_seen() {
        let (mut ledger, stamps, judge) = ledger(Promise::Committed);
        let verdict = |ledger: &Ledger, at, stamp| {
            let mut judge = judge.clone();
            ledger.read(at, 2, stamp, &mut judge);
            judge.violation.map(|violation| violation.invariant)
        };
        let stamp = |writer, seq| Stamp { writer, seq };
        assert_eq!(verdict(&ledger, AT, stamp(0, 3)), Some("L11"));
        assert_eq!(verdict(&ledger, AT, stamp(1, 0)), Some("L11"));
        let other = TopicPartition {
            topic_id: Uuid([8; 16]),
            ..AT
        };
        assert_eq!(verdict(&ledger, other, stamps[0]), Some("L14"));
        ledger.refused(stamps[2]);
        assert_eq!(verdict(&ledger, AT, stamps[2]), Some("W3"));
        let mut again = judge.clone();
        ledger.acked(AT, 5, stamps[0], Promise::Committed, &mut again);
        assert_eq!(again.violation.map(|v| v.invariant), Some("P3"));
        // Damaged records can be sent again (found with seed 0x775).
        let mut again = judge.clone();
        ledger.damaged(AT, 0..1);
        ledger.acked(AT, 6, stamps[0], Promise::Committed, &mut again);
        assert_eq!(again.violation, None);
    }
}
