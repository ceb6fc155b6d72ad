//! Decides which offsets a search reads.
//!
//! Producers choose timestamps, so a record of a range of times can come after any number of newer records. The search
//! first reads up to the first record that is too new, and then looks through the *later* ones.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use admin::exit::Failure;
use admin::range::{self, Ends, Point};
use client::{Admin, Isolation, TopicPartition};
use env_tokio::TokioEnv;
use jiff::Timestamp;

use super::{Order, Search};
use crate::problem::Problem;

/// A transaction that ends within this time is not reported as open.
const COMMIT_PATIENCE: Duration = Duration::from_millis(250);
/// Up to so many later records of a partition are read with the others, which keeps the matches in order.
const NEAR_MAX: i64 = 10_000;
/// The place of a partition that has not answered since a live tail began.
pub(super) const UNKNOWN: (i64, i64) = (-1, -1);

/// The offsets that are left in each partition: the first, and the end.
pub(super) type Cursor = BTreeMap<i32, (i64, i64)>;

/// The first and the last record of a search, in any order of its results.
#[derive(Clone, Copy)]
pub(super) struct Bounds {
    from: Option<Point>,
    to: Option<Point>,
}

#[derive(Default)]
pub(super) struct Ranges {
    pub cursor: Cursor,
    pub later: Cursor,
    /// The partitions that do not answer.
    pub missing: Vec<i32>,
    /// The offset at which an open transaction ends the search, for each partition that has one.
    pub held: BTreeMap<i32, i64>,
    /// The log start offset of each partition that has deleted records which the search asks for.
    pub trimmed: BTreeMap<i32, i64>,
}

impl Bounds {
    pub fn parse(search: &Search) -> Result<Bounds, String> {
        let now = Timestamp::now();
        let parse = |text: &Option<String>| text.as_ref().map(|it| Point::parse(it, now));
        let (from, to) = (
            parse(&search.from).transpose()?,
            parse(&search.to).transpose()?,
        );
        if search.order == Order::Live && from.or(to).is_some() {
            return Err("a live tail has no range".to_owned());
        }
        match from.zip(to) {
            Some(
                (Point::Offset(from), Point::Offset(to)) | (Point::Time(from), Point::Time(to)),
            ) if to < from => Err("the range ends before it starts".to_owned()),
            _ => Ok(Bounds { from, to }),
        }
    }

    pub fn times(self) -> RangeInclusive<i64> {
        let time = |point, default| match point {
            Some(Point::Time(ms)) => ms,
            _ => default,
        };
        time(self.from, i64::MIN)..=time(self.to, i64::MAX)
    }
}

impl Ranges {
    pub async fn find(
        admin: &mut Admin<TokioEnv>,
        search: &Search,
        bounds: Bounds,
        partitions: &[TopicPartition],
    ) -> Result<Ranges, Problem> {
        let range::Found { mut found, errors } =
            range::ends_of_each(admin, partitions, Isolation::ReadUncommitted).await;
        if let Some((at, error)) = errors.first_key_value().filter(|_| found.is_empty()) {
            return Err(Failure::client(&format!("reading {at}"), error).into());
        }
        let mut ranges = Ranges {
            missing: errors.keys().map(|at| at.partition).collect(),
            ..Ranges::default()
        };
        if search.isolation() == Isolation::ReadCommitted {
            let stable = range::stable(admin, &found, COMMIT_PATIENCE).await?;
            let held = stable.iter().filter(|(at, it)| found[*at] != **it);
            ranges.held = held.map(|(at, it)| (at.partition, it.end)).collect();
            found = stable;
        }
        match (&search.cursor, search.order) {
            (cursor, Order::Live) => ranges.follow(&found, cursor.as_ref()),
            (Some(cursor), _) => ranges.resume(&found, cursor, &search.later),
            (None, _) => (ranges.begin(admin, &found, bounds, search.isolation())).await?,
        }
        Ok(ranges)
    }

    async fn begin(
        &mut self,
        admin: &mut Admin<TokioEnv>,
        all: &BTreeMap<TopicPartition, Ends>,
        Bounds { from, to }: Bounds,
        isolation: Isolation,
    ) -> Result<(), Problem> {
        let until = match to {
            Some(Point::Offset(offset)) => Point::Offset(offset.saturating_add(1)),
            Some(Point::Time(ms)) => Point::Time(ms.saturating_add(1)),
            other => other.unwrap_or(Point::End),
        };
        let firsts = range::resolve(admin, all, from.unwrap_or(Point::Start), isolation).await?;
        let untils = range::resolve(admin, all, until, isolation).await?;
        for (at, ends) in all {
            let (first, mut until) = within(*ends, (firsts[at], untils[at]));
            if matches!(to, Some(Point::Time(_))) {
                match ends.end - until <= NEAR_MAX {
                    true => until = ends.end,
                    false => _ = self.later.insert(at.partition, (until, ends.end)),
                }
            }
            self.cursor.insert(at.partition, (first, until));
            if matches!(from.or(to), Some(Point::Offset(it)) if it < ends.start) {
                self.trimmed.insert(at.partition, ends.start);
            }
        }
        Ok(())
    }

    fn resume(&mut self, all: &BTreeMap<TopicPartition, Ends>, cursor: &Cursor, later: &Cursor) {
        for (at, ends) in all {
            for (old, new) in [(cursor, &mut self.cursor), (later, &mut self.later)] {
                let Some(&(from, until)) = old.get(&at.partition) else {
                    continue;
                };
                new.insert(at.partition, within(*ends, (from, until)));
                if from < until.min(ends.start) {
                    self.trimmed.insert(at.partition, ends.start);
                }
            }
        }
    }

    /// What has arrived since the last look.
    fn follow(&mut self, all: &BTreeMap<TopicPartition, Ends>, cursor: Option<&Cursor>) {
        for (at, ends) in all {
            let from = match cursor.map(|it| it.get(&at.partition).copied()) {
                None | Some(Some(UNKNOWN)) => ends.end,
                // The partition was added after the tail began.
                Some(None) => ends.start,
                Some(Some((from, _))) => from,
            };
            self.cursor
                .insert(at.partition, within(*ends, (from, ends.end)));
            if from < ends.start {
                self.trimmed.insert(at.partition, ends.start);
            }
        }
    }

    /// `new` with the `old` places of the partitions that were not read.
    pub fn completed(&self, mut new: Cursor, old: Option<&Cursor>) -> Cursor {
        let old = old.into_iter().flatten();
        new.extend(old.filter(|(partition, _)| self.missing.contains(partition)));
        new
    }
}

fn within(ends: Ends, (from, until): (i64, i64)) -> (i64, i64) {
    let from = from.max(ends.start).min(ends.end);
    (from, until.min(ends.end).max(from))
}

pub(super) fn count(cursor: &Cursor) -> i64 {
    cursor.values().map(|(from, until)| until - from).sum()
}
