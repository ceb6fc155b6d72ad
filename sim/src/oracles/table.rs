//! Checks reads of a table in a compacted topic.
//!
//! | Id | Check |
//! |---|---|
//! | X1 | the newest acknowledged update of each key is there, or a newer one |
//! | X2 | the offsets increase, and all records were written |
//! | X3 | deleted keys do not return, and tombstones stay for `delete.retention.ms` from their first compaction |
//! | X6 | records stay for `min.compaction.lag.ms` |
//! | X7 | the last batch of each producer stays |
//!
//! A read that takes longer than `delete.retention.ms` can find a value without its deletion. The
//! next read must not.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use records::Batch;
use types::{Offset, TimestampMs};

use super::Judge;

/// So long that it does not pass during a run, even if clocks jump.
pub const YEAR_MS: u64 = 365 * 24 * 3_600_000;

/// A record of a table.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Update {
    /// The key.
    pub key: Bytes,
    /// The number in the value. `None` for a tombstone.
    pub number: Option<u64>,
}

impl Update {
    /// The update in a record.
    #[must_use]
    pub fn of(key: Option<Bytes>, value: Option<Bytes>) -> Update {
        let number = value.map(|it| it.first_chunk().map_or(0, |it| u64::from_be_bytes(*it)));
        Update {
            key: key.unwrap_or_default(),
            number,
        }
    }
}

/// What a read may lack.
#[derive(Clone, Copy, Debug, Default)]
pub struct Terms {
    /// Retention may have deleted the records before this offset.
    pub log_start: Offset,
    /// Whether tombstones can expire during the run.
    pub tombstones_expire: bool,
    /// Whether they can have expired during the read.
    pub is_slow: bool,
    /// Whether producers have expired, so that a retry can have been written again.
    pub may_repeat: bool,
}

/// What was written to a table.
#[derive(Debug, Default)]
pub struct Rows {
    /// How often each update was sent without a known result. It may still arrive.
    adrift: BTreeMap<Update, u32>,
    acked: BTreeMap<Offset, Update>,
    /// Records that are too young for compaction during the whole run.
    pub young: Vec<Offset>,
    /// The last offset of each producer whose last update was acknowledged, until it expires.
    pub last_offsets: Vec<Offset>,
    horizons: BTreeMap<(u64, Offset), TimestampMs>,
    /// The last read was slow, and found these values without their deletions.
    outdated: BTreeSet<Offset>,
}

impl Rows {
    /// An update is about to be sent.
    pub fn sending(&mut self, update: Update) {
        *self.adrift.entry(update).or_default() += 1;
    }

    /// An update is at this offset, or with `None` certainly not in the log.
    pub fn settled(&mut self, update: Update, offset: Option<Offset>) {
        *self.adrift.get_mut(&update).expect("it was sent") -= 1;
        self.acked.extend(offset.map(|offset| (offset, update)));
    }

    /// The acknowledged updates in a range of offsets.
    pub(crate) fn acked_in(
        &self,
        offsets: std::ops::Range<Offset>,
    ) -> impl Iterator<Item = (&Offset, &Update)> {
        self.acked.range(offsets)
    }

    /// The last acknowledged offset.
    #[must_use]
    pub fn last_acked(&self) -> Option<Offset> {
        self.acked.keys().next_back().copied()
    }

    /// Checks the batches of a whole read. Replicas compact at different times, and a crash can undo a
    /// pass. So delete horizons are compared only within one `life` of the only replica.
    pub fn judge_batches(
        &mut self,
        batches: &[Batch],
        log_start: Offset,
        life: Option<u64>,
        judge: &mut Judge,
    ) {
        for last in self.last_offsets.iter().filter(|it| **it >= log_start) {
            let is_kept = batches.iter().any(|it| it.header().last_offset() == *last);
            judge.check("X7", is_kept, || {
                format!("the last batch of a producer ended at {last}, and is gone")
            });
        }
        for header in batches
            .iter()
            .map(Batch::header)
            .filter(|it| it.records_count > 0)
        {
            if let Some((life, horizon)) = life.zip(header.delete_horizon()) {
                let first = *self
                    .horizons
                    .entry((life, header.base_offset))
                    .or_insert(horizon);
                judge.check("X3", first == horizon, || {
                    format!(
                        "the delete horizon at {} has moved from {first:?} to {horizon:?}",
                        header.base_offset
                    )
                });
            }
        }
    }

    /// Checks the records of a whole read.
    pub fn judge(&mut self, records: &[(Offset, Update)], terms: Terms, judge: &mut Judge) {
        judge.check("X2", records.is_sorted_by(|a, b| a.0 < b.0), || {
            format!("the offsets do not increase: {records:?}")
        });
        let repeated = BTreeSet::from_iter(self.acked.values().filter(|_| terms.may_repeat));
        let is_adrift =
            |update: &Update| self.adrift.get(update) > Some(&0) || repeated.contains(update);
        for (offset, update) in records {
            let is_known = self
                .acked
                .get(offset)
                .map_or_else(|| is_adrift(update), |it| it == update);
            judge.check("X2", is_known, || {
                format!("{update:?} was not written at {offset}")
            });
        }
        for young in &self.young {
            judge.check(
                "X6",
                records.iter().any(|(offset, _)| offset == young),
                || format!("{young} is gone before min.compaction.lag.ms"),
            );
        }
        let found: BTreeMap<_, _> = records
            .iter()
            .map(|(offset, it)| (&it.key, (*offset, it.number)))
            .collect();
        let newest: BTreeMap<_, _> = self
            .acked
            .range(terms.log_start..)
            .map(|(offset, it)| (&it.key, (*offset, it.number)))
            .collect();
        let before = std::mem::take(&mut self.outdated);
        for (key, (due, number)) in newest {
            let may_be_gone = terms.tombstones_expire
                && (number.is_none()
                    || is_adrift(&Update {
                        key: key.clone(),
                        number: None,
                    }));
            let is_right = match found.get(key) {
                Some((offset, _)) if *offset >= due => true,
                Some((offset, Some(_))) => {
                    self.outdated.insert(*offset);
                    may_be_gone && terms.is_slow && !before.contains(offset)
                }
                Some((_, None)) | None => may_be_gone,
            };
            judge.check(if number.is_some() { "X1" } else { "X3" }, is_right, || {
                format!(
                    "{key:?} is {:?}, and {number:?} was acknowledged at {due}",
                    found.get(key)
                )
            });
        }
    }
}

/// A record up to `last` that compaction has yet to remove.
#[must_use]
pub fn superfluous(
    records: &[(Offset, Update)],
    last: Option<Offset>,
    tombstones_expire: bool,
) -> Option<Offset> {
    let mut keys = BTreeSet::new();
    let mut old = records
        .iter()
        .rev()
        .filter(|(offset, _)| Some(*offset) <= last);
    old.find(|(_, it)| !keys.insert(&it.key) || (tombstones_expire && it.number.is_none()))
        .map(|(offset, _)| *offset)
}
