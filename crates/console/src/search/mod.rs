//! `POST search`: streams the records of a topic that match a filter.
//!
//! A request ends after a page of records, or when its time is over. Each line of the answer has a cursor with the
//! offsets that are left, and the next request goes on from there. So the node keeps nothing between requests.
//!
//! | Module | Contents |
//! |---|---|
//! | `filter` | the language of filters |
//! | `marks` | finds the places that made a record match |
//! | `merge` | puts the records of partitions in the order of their timestamps |
//! | `reader` | reads a range of offsets |
//! | `shown` | a record as the browser gets it |

pub(super) mod filter;
mod marks;
mod merge;
pub(super) mod reader;
pub(super) mod shown;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::rc::Rc;
use std::time::{Duration, Instant};

use admin::exit::Failure;
use admin::range::{self, Point};
use admin::topic::partitions_of;
use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use client::{Admin, Isolation, TopicPartition};
use env::{Either, race};
use env_tokio::TokioEnv;
use futures_util::{StreamExt as _, stream};
use jiff::Timestamp;
use registry::Registry;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::time::sleep;

use self::filter::Filter;
use self::merge::{Merge, Step};
use self::reader::Reader;
use super::api::find_topic;
use super::problem::Problem;
use super::sessions::Session;

const RECORDS_MAX: usize = 500;
/// The time of one request.
const BUDGET: Duration = Duration::from_secs(10);
const REPORT_PERIOD: Duration = Duration::from_millis(100);
const TAIL_PERIOD: Duration = Duration::from_millis(250);
/// What a live tail has not read after this time is skipped.
const TAIL_BUDGET: Duration = Duration::from_secs(1);
/// A transaction that ends within this time is not reported as open.
const COMMIT_PATIENCE: Duration = Duration::from_millis(250);

/// The offsets that are left in each partition: the first, and the end.
type Cursor = BTreeMap<i32, (i64, i64)>;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Search {
    topic: String,
    /// Empty means all.
    #[serde(default)]
    partitions: Vec<i32>,
    order: Order,
    /// The first record, as in `ottla consume -o`.
    from: Option<String>,
    #[serde(default)]
    filter: String,
    /// The default is true.
    read_committed: Option<bool>,
    limit: usize,
    cursor: Option<Cursor>,
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Order {
    Newest,
    Oldest,
    /// Records that arrive from now on.
    Live,
}

struct Running {
    search: Search,
    filter: Filter,
    registry: Option<Registry>,
    partitions: Vec<TopicPartition>,
    /// The offset at which an open transaction ends the search, for each partition that has one.
    held: BTreeMap<i32, i64>,
    lines: mpsc::Sender<Bytes>,
}

pub(super) async fn start(
    session: Rc<Session>,
    mut admin: Admin<TokioEnv>,
    registry: Option<Registry>,
    input: Value,
    turn: OwnedSemaphorePermit,
) -> Result<Response, Problem> {
    let search: Search = serde_json::from_value(input).map_err(Problem::invalid)?;
    if !(1..=RECORDS_MAX).contains(&search.limit) {
        return Err(Problem::invalid(format!(
            "`limit` must be 1 to {RECORDS_MAX}"
        )));
    }
    let filter = Filter::parse(&search.filter).map_err(Problem::invalid)?;
    let partitions = partitions_of(
        &find_topic(&mut admin, &search.topic).await?,
        &search.partitions,
    )?;
    let (lines, mut body) = mpsc::channel(1);
    let mut running = Running {
        search,
        filter,
        registry,
        partitions,
        held: BTreeMap::new(),
        lines: lines.clone(),
    };
    tokio::task::spawn_local(async move {
        let ended = race(lines.closed(), running.run(&mut admin)).await;
        match ended {
            Either::First(()) => {}
            Either::Second(Ok(())) => session.keep(admin),
            Either::Second(Err(problem)) => running.send(&problem.json()).await,
        }
        drop(turn);
    });
    let body = stream::poll_fn(move |cx| body.poll_recv(cx)).map(Ok::<_, Infallible>);
    // The second header keeps nginx from holding the lines back.
    let headers = [
        ("content-type", "application/x-ndjson"),
        ("x-accel-buffering", "no"),
    ];
    Ok((headers, Body::from_stream(body)).into_response())
}

impl Running {
    fn isolation(&self) -> Isolation {
        match self.search.read_committed {
            None | Some(true) => Isolation::ReadCommitted,
            Some(false) => Isolation::ReadUncommitted,
        }
    }

    fn reader<'a>(&self, admin: &'a mut Admin<TokioEnv>, budget: Duration) -> Reader<'a> {
        let has_filter = !self.search.filter.trim().is_empty();
        let reader = Reader::new(admin, self.isolation()).until(Instant::now() + budget);
        reader.decoding(self.registry.clone(), has_filter)
    }

    async fn run(&mut self, admin: &mut Admin<TokioEnv>) -> Result<(), Problem> {
        let deadline = Instant::now() + BUDGET;
        if self.search.order != Order::Live {
            let (cursor, missing) = self.ranges(admin).await?;
            return self.page(admin, cursor, &missing).await;
        }
        while Instant::now() < deadline {
            self.tail(admin).await?;
            sleep(TAIL_PERIOD).await;
        }
        self.send(&json!({ "end": "time" })).await;
        Ok(())
    }

    /// The offsets to read, and the partitions that do not answer. Those keep their place in the cursor.
    async fn ranges(&mut self, admin: &mut Admin<TokioEnv>) -> Result<(Cursor, Vec<i32>), Problem> {
        let (
            Search {
                order,
                from,
                cursor,
                ..
            },
            isolation,
        ) = (&self.search, self.isolation());
        let range::Found { mut found, errors } =
            range::ends_of_each(admin, &self.partitions, Isolation::ReadUncommitted).await;
        if let Some((at, error)) = errors.first_key_value().filter(|_| found.is_empty()) {
            return Err(Failure::client(&format!("reading {at}"), error).into());
        }
        if isolation == Isolation::ReadCommitted {
            let stable = range::stable(admin, &found, COMMIT_PATIENCE).await?;
            let held = stable.iter().filter(|(at, it)| found[*at] != **it);
            self.held = held.map(|(at, it)| (at.partition, it.end)).collect();
            found = stable;
        }
        let mut first = BTreeMap::new();
        if let (Some(text), None) = (from, cursor) {
            let point = match (
                Point::parse(text, Timestamp::now()).map_err(Problem::invalid)?,
                order,
            ) {
                // Backwards, the range ends behind the first record.
                (Point::Offset(offset), Order::Newest) => Point::Offset(offset.saturating_add(1)),
                (Point::Time(ms), Order::Newest) => Point::Time(ms.saturating_add(1)),
                (point, _) => point,
            };
            first = range::resolve(admin, &found, point, isolation).await?;
        }
        let ranges = found.iter().filter_map(|(at, ends)| {
            let first = first.get(at).copied();
            let left = cursor.as_ref().map(|it| it.get(&at.partition).copied());
            let (from, until) = match (order, left) {
                (Order::Live, left) => (left.flatten().map_or(ends.end, |it| it.0), ends.end),
                (_, Some(left)) => left?,
                (Order::Oldest, None) => (first.unwrap_or(ends.start), ends.end),
                (Order::Newest, None) => (ends.start, first.unwrap_or(ends.end)),
            };
            let from = from.max(ends.start).min(ends.end);
            Some((at.partition, (from, until.min(ends.end).max(from))))
        });
        Ok((
            ranges.collect(),
            errors.keys().map(|at| at.partition).collect(),
        ))
    }

    /// `cursor` with the old places of the partitions that were not read.
    fn completed(&self, mut cursor: Cursor, missing: &[i32]) -> Cursor {
        let old = self.search.cursor.iter().flatten();
        cursor.extend(old.filter(|(partition, _)| missing.contains(partition)));
        cursor
    }

    async fn page(
        &self,
        admin: &mut Admin<TokioEnv>,
        cursor: Cursor,
        missing: &[i32],
    ) -> Result<(), Problem> {
        let mut reader = self.reader(admin, BUDGET);
        let mut merge = Merge::new(&self.search, &cursor);
        let (mut records, mut found, mut reported) = (Vec::new(), 0, Instant::now());
        loop {
            let end = match merge.step(&mut reader, &self.filter).await? {
                Step::Found(record) => {
                    records.push(record);
                    found += 1;
                    (found == self.search.limit).then_some("page")
                }
                Step::Read => None,
                Step::OutOfTime => Some("time"),
                Step::Done => Some("done"),
            };
            if end.is_some() || reported.elapsed() >= REPORT_PERIOD {
                let line = json!({
                    "records": std::mem::take(&mut records),
                    "cursor": self.completed(merge.cursor(), missing),
                    "searched": count(&cursor) - count(&merge.cursor()),
                    "left": count(&merge.cursor()),
                    "bytes": reader.bytes,
                    "missing": missing,
                    "held": self.held,
                    "end": end,
                });
                self.send(&line).await;
                reported = Instant::now();
            }
            if end.is_some() {
                return Ok(());
            }
        }
    }

    /// Sends the newest of the records that have arrived since the last look.
    async fn tail(&mut self, admin: &mut Admin<TokioEnv>) -> Result<(), Problem> {
        let (cursor, missing) = self.ranges(admin).await?;
        let mut reader = self.reader(admin, TAIL_BUDGET);
        let (mut merge, mut records) = (Merge::new(&self.search, &cursor), Vec::new());
        while records.len() < self.search.limit {
            match merge.step(&mut reader, &self.filter).await? {
                Step::Found(record) => records.push(record),
                Step::Read => {}
                Step::OutOfTime | Step::Done => break,
            }
        }
        let ends = cursor
            .iter()
            .map(|(partition, (_, end))| (*partition, (*end, *end)));
        self.search.cursor = Some(self.completed(ends.collect(), &missing));
        let skipped = count(&merge.cursor());
        let line = json!({
            "records": records,
            "cursor": self.search.cursor,
            "searched": count(&cursor) - skipped,
            "skipped": skipped,
            "bytes": reader.bytes,
            "missing": missing,
            "held": self.held,
        });
        self.send(&line).await;
        Ok(())
    }

    async fn send(&self, line: &Value) {
        // If the browser has gone, the search is cancelled.
        let _ = self.lines.send(format!("{line}\n").into()).await;
    }
}

fn count(cursor: &Cursor) -> i64 {
    cursor.values().map(|(from, until)| until - from).sum()
}
