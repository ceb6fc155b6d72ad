//! Offsets and ranges of offsets as rpk writes them: the values of `consume -o`, `group seek --to` and others.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use client::{Admin, FoundOffset, Isolation, OffsetSpec, TopicPartition};
use env::{Clock as _, Env as _};
use env_tokio::TokioEnv;
use jiff::Timestamp;
use types::{ErrorCode, Offset, TimestampMs};

use crate::exit::{Failure, Tally};
use crate::{connect, when};

/// A partition that may not answer gets at least this part of the timeout.
const TIMEOUT_PARTS: u32 = 5;

pub const HELP: &str = "\
Offsets and ranges (-o):
  start  end        the first record, the end of the partition
  100               offset 100
  +10  -10          10 records after the start, 10 before the end
  @2026-01-31       the first record of that time or later
  100:200           a range: offsets 100 to 199
  :end              everything that is there now
  @-1h:@-30m        from one hour ago to half an hour ago
Times: RFC 3339, 2026-01-31 (UTC), -48h, now, seconds or milliseconds since 1970.";

/// A position that can be looked up in every partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Point {
    Start,
    End,
    Offset(i64),
    AfterStart(i64),
    BeforeEnd(i64),
    /// The first record with this timestamp, in milliseconds, or a later one.
    Time(i64),
}

impl Point {
    pub fn parse(text: &str, now: Timestamp) -> Result<Point, String> {
        let bad = || {
            format!(
                "`{text}` is not an offset: write start, end, 100, +10, -10, @2026-01-31 or @-1h"
            )
        };
        let number = |text: &str| {
            let digits = !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
            text.parse::<i64>().ok().filter(|_| digits).ok_or_else(bad)
        };
        Ok(match text {
            "start" | "beginning" | "earliest" | "oldest" => Point::Start,
            "end" | "latest" | "newest" => Point::End,
            _ => {
                if let Some(time) = text.strip_prefix('@') {
                    Point::Time(when::timestamp_ms(time, now)?)
                } else if let Some(text) = text.strip_prefix('+') {
                    Point::AfterStart(number(text)?)
                } else if let Some(text) = text.strip_prefix('-') {
                    Point::BeforeEnd(number(text)?)
                } else {
                    Point::Offset(number(text)?)
                }
            }
        })
    }
}

/// Starts at `from` and ends before `until`. Without `until` it never ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Range {
    pub from: Point,
    pub until: Option<Point>,
}

impl Range {
    pub fn parse(text: &str, now: Timestamp) -> Result<Range, String> {
        let whole = match Point::parse(text, now) {
            Ok(from) => return Ok(Range { from, until: None }),
            Err(error) => error,
        };
        // Times contain colons, too. The separator is the first colon with valid text on both sides.
        for (at, _) in text.match_indices(':') {
            let (from, until) = (&text[..at], &text[at + 1..]);
            let from = match from {
                "" => Ok(Point::Start),
                from => Point::parse(from, now),
            };
            let until = match until {
                "" => Ok(None),
                // In `@-1h:-30m` the second time needs no `@`.
                until if matches!(from, Ok(Point::Time(_))) && !until.starts_with('@') => {
                    Point::parse(&format!("@{until}"), now)
                        .map(Some)
                        .or_else(|_| Point::parse(until, now).map(Some))
                }
                until => Point::parse(until, now).map(Some),
            };
            if let (Ok(from), Ok(until)) = (from, until) {
                let is_backwards = match (from, until) {
                    (Point::Offset(from), Some(Point::Offset(until)))
                    | (Point::Time(from), Some(Point::Time(until))) => until < from,
                    _ => false,
                };
                return match is_backwards {
                    true => Err(format!("`{text}` ends before it starts")),
                    false => Ok(Range { from, until }),
                };
            }
        }
        Err(whole)
    }
}

/// The log start offset and the end offset of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ends {
    pub start: i64,
    pub end: i64,
}

impl Ends {
    /// The lag of a group that has committed `offset`.
    pub fn lag(&self, offset: i64) -> i64 {
        self.end.saturating_sub(offset.max(self.start)).max(0)
    }
}

/// The answers of partitions, and the errors of those that did not answer.
pub struct Found<T> {
    pub found: BTreeMap<TopicPartition, T>,
    pub errors: BTreeMap<TopicPartition, client::Error>,
}

impl<T> Found<T> {
    /// All answers, or the first error.
    fn all(self) -> Result<BTreeMap<TopicPartition, T>> {
        match self.errors.into_iter().next() {
            None => Ok(self.found),
            Some((at, error)) => Err(failure(&at, &error).into()),
        }
    }

    /// The answers. The errors are printed and counted.
    pub fn count_errors(self, tally: &mut Tally) -> BTreeMap<TopicPartition, T> {
        let failures = self.errors.iter().map(|(at, error)| failure(at, error));
        tally.failed_partitions(failures.collect());
        self.found
    }
}

fn failure(at: &TopicPartition, error: &client::Error) -> Failure {
    Failure::client(&format!("looking up an offset of {at}"), error)
}

/// How long to wait for a partition.
#[derive(Clone, Copy, Debug)]
enum Wait {
    /// The whole time of the command: it cannot do without the answer.
    Whole,
    /// The time that the command has left: it goes on without the answer. The console, and a partition on a failed
    /// disk, get only a part of the timeout.
    Part,
}

/// The ends of all partitions, or the first error.
pub async fn ends(
    admin: &mut Admin<TokioEnv>,
    partitions: &[TopicPartition],
    isolation: Isolation,
) -> Result<BTreeMap<TopicPartition, Ends>> {
    let ends = look_up_ends(admin, partitions, isolation, Wait::Whole).await;
    ends.all()
}

/// The ends of those partitions that answer.
pub async fn ends_of_each(
    admin: &mut Admin<TokioEnv>,
    partitions: &[TopicPartition],
    isolation: Isolation,
) -> Found<Ends> {
    look_up_ends(admin, partitions, isolation, Wait::Part).await
}

/// The ends for a reader of committed records, given those of all records. An end is lower if a transaction is open.
///
/// A commit is answered before its markers are written. So this waits up to `patience` for transactions to end.
pub async fn stable(
    admin: &mut Admin<TokioEnv>,
    all: &BTreeMap<TopicPartition, Ends>,
    patience: Duration,
) -> Result<BTreeMap<TopicPartition, Ends>> {
    const PAUSE: Duration = Duration::from_millis(25);
    let clock = *admin.cluster().env().clock();
    let (late, mut stable) = (clock.mono().after(patience), all.clone());
    let mut open = Vec::from_iter(all.keys().cloned());
    loop {
        let (place, isolation) = (OffsetSpec::Latest, Isolation::ReadCommitted);
        for (at, found) in look_up(admin, &open, place, isolation, Wait::Whole)
            .await
            .all()?
        {
            let Ends { start, end } = all[&at];
            let end = found.offset.map_or(end, |it| it.0.max(start).min(end));
            stable.insert(at, Ends { start, end });
        }
        open.retain(|at| stable[at] != all[at]);
        if open.is_empty() || clock.mono() >= late {
            return Ok(stable);
        }
        clock.sleep_until(clock.mono().after(PAUSE)).await;
    }
}

async fn look_up_ends(
    admin: &mut Admin<TokioEnv>,
    partitions: &[TopicPartition],
    isolation: Isolation,
    wait: Wait,
) -> Found<Ends> {
    let starts = look_up(admin, partitions, OffsetSpec::Earliest, isolation, wait).await;
    // Partitions that did not answer are not asked again.
    let answered: Vec<TopicPartition> = starts.found.keys().cloned().collect();
    let ends = look_up(admin, &answered, OffsetSpec::Latest, isolation, wait).await;
    let mut errors = starts.errors;
    errors.extend(ends.errors);
    let offset = |found: FoundOffset| found.offset.map_or(0, |offset: Offset| offset.0);
    let both = |(at, end): (TopicPartition, FoundOffset)| {
        let start = starts.found.get(&at).copied().map_or(0, offset);
        let end = offset(end);
        (at, Ends { start, end })
    };
    Found {
        found: ends.found.into_iter().map(both).collect(),
        errors,
    }
}

async fn look_up(
    admin: &mut Admin<TokioEnv>,
    partitions: &[TopicPartition],
    place: OffsetSpec,
    isolation: Isolation,
    wait: Wait,
) -> Found<FoundOffset> {
    let cluster = admin.cluster();
    let deadline = match wait {
        Wait::Whole => cluster.deadline(),
        Wait::Part => cluster
            .now()
            .after(cluster.options().timeout / TIMEOUT_PARTS),
    };
    let places = partitions.iter().map(|at| (at.clone(), place)).collect();
    let mut results = cluster.list_offsets(places, isolation, deadline).await;
    // A new partition or a new leader can take long, but a disk does not recover by itself.
    let can_recover = |error: &client::Error| {
        error.is_retriable() && error.code() != Some(ErrorCode::KAFKA_STORAGE_ERROR)
    };
    let late = (results.iter()).filter(|(_, result)| result.as_ref().is_err_and(can_recover));
    let late = BTreeMap::from_iter(late.map(|(at, _)| (at.clone(), place)));
    if matches!(wait, Wait::Part) && !late.is_empty() {
        let retry = |until| cluster.list_offsets(late, isolation, until);
        let mut retried = connect::retry_to_the_end(retry).await.unwrap_or_default();
        // The error of the first try says at least as much as a timeout.
        retried.retain(|_, result| !matches!(result, Err(client::Error::Timeout { .. })));
        results.extend(retried);
    }
    let (mut found, mut errors) = (BTreeMap::new(), BTreeMap::new());
    for (at, result) in results {
        match result {
            Ok(offset) => drop(found.insert(at, offset)),
            Err(error) => drop(errors.insert(at, error)),
        }
    }
    Found { found, errors }
}

/// The largest timestamp in each partition that answers, in milliseconds. Partitions without records have none.
pub async fn newest(admin: &mut Admin<TokioEnv>, partitions: &[TopicPartition]) -> Found<i64> {
    let place = OffsetSpec::MaxTimestamp;
    let isolation = Isolation::ReadUncommitted;
    let Found { found, errors } = look_up(admin, partitions, place, isolation, Wait::Part).await;
    let times = found.into_iter();
    Found {
        found: times
            .filter_map(|(at, found)| Some((at, found.timestamp?.0)))
            .collect(),
        errors,
    }
}

/// The offset of a point in each partition, within the partition's ends. The first error fails.
pub async fn resolve(
    admin: &mut Admin<TokioEnv>,
    ends: &BTreeMap<TopicPartition, Ends>,
    point: Point,
    isolation: Isolation,
) -> Result<BTreeMap<TopicPartition, i64>> {
    resolve_in(admin, ends, point, isolation, Wait::Whole)
        .await
        .all()
}

/// The offset of a point in those partitions that answer.
pub async fn resolve_in_each(
    admin: &mut Admin<TokioEnv>,
    ends: &BTreeMap<TopicPartition, Ends>,
    point: Point,
    isolation: Isolation,
) -> Found<i64> {
    resolve_in(admin, ends, point, isolation, Wait::Part).await
}

async fn resolve_in(
    admin: &mut Admin<TokioEnv>,
    ends: &BTreeMap<TopicPartition, Ends>,
    point: Point,
    isolation: Isolation,
    wait: Wait,
) -> Found<i64> {
    if let Point::Time(ms) = point {
        let partitions: Vec<TopicPartition> = ends.keys().cloned().collect();
        let place = OffsetSpec::Timestamp(TimestampMs(ms.max(0)));
        let Found { found, errors } = look_up(admin, &partitions, place, isolation, wait).await;
        let offset = |(at, found): (TopicPartition, FoundOffset)| {
            // No record has this timestamp or a later one.
            let end = ends.get(&at).map_or(0, |ends| ends.end);
            (at, found.offset.map_or(end, |offset| offset.0))
        };
        return Found {
            found: found.into_iter().map(offset).collect(),
            errors,
        };
    }
    let place = |(at, ends): (&TopicPartition, &Ends)| (at.clone(), within(point, *ends));
    Found {
        found: ends.iter().map(place).collect(),
        errors: BTreeMap::new(),
    }
}

fn within(point: Point, Ends { start, end }: Ends) -> i64 {
    let offset = match point {
        Point::Start => start,
        Point::End | Point::Time(_) => end,
        Point::Offset(offset) => offset,
        Point::AfterStart(count) => start.saturating_add(count),
        Point::BeforeEnd(count) => end.saturating_sub(count),
    };
    offset.clamp(start, end)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(text: &str) -> Result<Range, String> {
        Range::parse(text, "2026-02-03T04:05:06Z".parse().unwrap())
    }

    #[test]
    fn ranges() {
        let now = 1_770_091_506_000;
        let day = 1_770_076_800_000;
        for (text, from, until) in [
            ("start", Point::Start, None),
            ("end", Point::End, None),
            ("100", Point::Offset(100), None),
            ("+10", Point::AfterStart(10), None),
            ("-10", Point::BeforeEnd(10), None),
            ("100:200", Point::Offset(100), Some(Point::Offset(200))),
            (":end", Point::Start, Some(Point::End)),
            ("5:", Point::Offset(5), None),
            ("5:5", Point::Offset(5), Some(Point::Offset(5))),
            ("+1:-1", Point::AfterStart(1), Some(Point::BeforeEnd(1))),
            ("@2026-02-03", Point::Time(day), None),
            (
                "@2026-02-03T00:00:00Z:@now",
                Point::Time(day),
                Some(Point::Time(now)),
            ),
            (
                "@-1h:-30m",
                Point::Time(now - 3_600_000),
                Some(Point::Time(now - 1_800_000)),
            ),
            ("@-1h:end", Point::Time(now - 3_600_000), Some(Point::End)),
            (
                "@1770076800:1770091506",
                Point::Time(day),
                Some(Point::Time(now)),
            ),
        ] {
            assert_eq!(range(text), Ok(Range { from, until }), "{text}");
        }
        for bad in [
            "",
            "begins",
            "1:2:3",
            "+",
            "-",
            "--1",
            "@",
            "@then",
            "1.5",
            "end:begins",
            "2:1",
            "@-30m:@-1h",
        ] {
            assert!(range(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn offsets_stay_within_the_partition() {
        let ends = Ends { start: 10, end: 20 };
        for (point, offset) in [
            (Point::Start, 10),
            (Point::End, 20),
            (Point::Offset(3), 10),
            (Point::Offset(15), 15),
            (Point::Offset(99), 20),
            (Point::AfterStart(3), 13),
            (Point::BeforeEnd(3), 17),
            (Point::BeforeEnd(i64::MAX), 10),
            (Point::AfterStart(i64::MAX), 20),
        ] {
            assert_eq!(within(point, ends), offset, "{point:?}");
        }
    }
}
