//! `POST search`: streams the records of a topic that match a filter.
//!
//! A request ends after a page of records, or when its time is over. Each line of the answer has a cursor with the
//! offsets that are left, and the next request goes on from there. So the node keeps nothing between requests.
//!
//! | Module | Contents |
//! |---|---|
//! | `filter` | the language of filters |
//! | `integer` | data that are integers of 8 bytes |
//! | `marks` | finds the places that made a record match |
//! | `merge` | puts the records of partitions in the order of their timestamps |
//! | `ranges` | decides which offsets are read |
//! | `reader` | reads a range of offsets |
//! | `shown` | a record as the browser gets it |

pub(super) mod filter;
pub(super) mod integer;
mod marks;
mod merge;
mod ranges;
pub(super) mod reader;
pub(super) mod shown;

use std::convert::Infallible;
use std::rc::Rc;
use std::time::{Duration, Instant};

use admin::topic::partitions_of;
use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use client::{Admin, Isolation, TopicPartition};
use env::{Either, race};
use env_tokio::TokioEnv;
use futures_util::{StreamExt as _, stream};
use registry::Registry;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::time::sleep;

use self::filter::Filter;
use self::merge::{Merge, Step};
use self::ranges::{Bounds, Cursor, Ranges, UNKNOWN, count};
use self::reader::Reader;
use super::api::find_topic;
use super::problem::Problem;
use super::sessions::Session;

const RECORDS_MAX: usize = 500;
/// The time of one request.
const BUDGET: Duration = Duration::from_secs(10);
const REPORT_PERIOD: Duration = Duration::from_millis(100);
const TAIL_PERIOD: Duration = Duration::from_millis(250);
/// What a live tail has not read after this time is skipped, if more records have arrived than its limit.
const TAIL_BUDGET: Duration = Duration::from_secs(1);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Search {
    topic: String,
    /// Empty means all.
    #[serde(default)]
    partitions: Vec<i32>,
    order: Order,
    /// The first and the last record of the range, as in `ottla consume -o`.
    from: Option<String>,
    to: Option<String>,
    #[serde(default)]
    filter: String,
    /// The default is true.
    read_committed: Option<bool>,
    limit: usize,
    cursor: Option<Cursor>,
    #[serde(default)]
    later: Cursor,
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
    bounds: Bounds,
    registry: Option<Registry>,
    partitions: Vec<TopicPartition>,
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
    let bounds = Bounds::parse(&search).map_err(Problem::invalid)?;
    let partitions = partitions_of(
        &find_topic(&mut admin, &search.topic).await?,
        &search.partitions,
    )?;
    let (lines, mut body) = mpsc::channel(1);
    let mut running = Running {
        search,
        filter,
        bounds,
        registry,
        partitions,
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

impl Search {
    fn isolation(&self) -> Isolation {
        match self.read_committed {
            None | Some(true) => Isolation::ReadCommitted,
            Some(false) => Isolation::ReadUncommitted,
        }
    }
}

impl Running {
    async fn run(&mut self, admin: &mut Admin<TokioEnv>) -> Result<(), Problem> {
        let deadline = Instant::now() + BUDGET;
        if self.search.order != Order::Live {
            return self.page(admin).await;
        }
        loop {
            self.tail(admin).await?;
            sleep(TAIL_PERIOD).await;
            if Instant::now() >= deadline {
                self.send(&json!({ "end": "time" })).await;
                return Ok(());
            }
            let topic = find_topic(admin, &self.search.topic).await?;
            self.partitions = partitions_of(&topic, &self.search.partitions)?;
        }
    }

    async fn page(&self, admin: &mut Admin<TokioEnv>) -> Result<(), Problem> {
        let search = &self.search;
        let ranges = Ranges::find(admin, search, self.bounds, &self.partitions).await?;
        let mut reader = self.reader(admin, BUDGET);
        let mut merge = self.merge(&ranges.cursor, search.order == Order::Oldest);
        // Most records that come late are close behind their time.
        let mut later = self.merge(&ranges.later, true);
        let (mut records, mut found, mut reported) = (Vec::new(), 0, Instant::now());
        loop {
            let step = match merge.step(&mut reader, &self.filter).await? {
                Step::Done => later.step(&mut reader, &self.filter).await?,
                step => step,
            };
            let end = match step {
                Step::Found(record) => {
                    records.push(record);
                    found += 1;
                    (found == search.limit).then_some("page")
                }
                Step::Read => None,
                Step::OutOfTime => Some("time"),
                Step::Done => Some("done"),
            };
            if end.is_some() || reported.elapsed() >= REPORT_PERIOD {
                let (cursor, later) = (merge.cursor(), later.cursor());
                let left = count(&cursor) + count(&later);
                let progress = json!({
                    "records": std::mem::take(&mut records),
                    "searched": count(&ranges.cursor) + count(&ranges.later) - left,
                    "left": left,
                    "is_range_read": count(&cursor) == 0,
                    "cursor": ranges.completed(cursor, search.cursor.as_ref()),
                    "later": ranges.completed(later, Some(&search.later)),
                    "bytes": reader.bytes,
                    "end": end,
                });
                self.report(progress, &ranges).await;
                reported = Instant::now();
            }
            if end.is_some() {
                return Ok(());
            }
        }
    }

    /// Sends the newest of the records that have arrived since the last look.
    async fn tail(&mut self, admin: &mut Admin<TokioEnv>) -> Result<(), Problem> {
        let ranges = Ranges::find(admin, &self.search, self.bounds, &self.partitions).await?;
        let (arrived, limit) = (count(&ranges.cursor), self.search.limit);
        let budget = if arrived > limit as i64 {
            TAIL_BUDGET
        } else {
            BUDGET
        };
        let mut reader = self.reader(admin, budget);
        let (mut merge, mut records) = (self.merge(&ranges.cursor, false), Vec::new());
        while records.len() < limit {
            match merge.step(&mut reader, &self.filter).await? {
                Step::Found(record) => records.push(record),
                Step::Read => {}
                Step::OutOfTime | Step::Done => break,
            }
        }
        let ends = (ranges.cursor.iter()).map(|(partition, (_, end))| (*partition, (*end, *end)));
        let unknown = || ranges.missing.iter().map(|it| (*it, UNKNOWN)).collect();
        let old = self.search.cursor.take().unwrap_or_else(unknown);
        self.search.cursor = Some(ranges.completed(ends.collect(), Some(&old)));
        let skipped = count(&merge.cursor());
        let progress = json!({
            "records": records,
            "cursor": self.search.cursor,
            "searched": arrived - skipped,
            "skipped": skipped,
            "bytes": reader.bytes,
        });
        self.report(progress, &ranges).await;
        Ok(())
    }

    fn reader<'a>(&self, admin: &'a mut Admin<TokioEnv>, budget: Duration) -> Reader<'a> {
        let has_filter = !self.search.filter.trim().is_empty();
        let reader = Reader::new(admin, self.search.isolation()).until(Instant::now() + budget);
        reader.decoding(self.registry.clone(), has_filter)
    }

    fn merge(&self, cursor: &Cursor, is_forward: bool) -> Merge {
        Merge::new(&self.search, cursor, self.bounds.times(), is_forward)
    }

    /// Sends the progress, with all reasons why records may be missing.
    async fn report(&self, mut line: Value, ranges: &Ranges) {
        line["missing"] = json!(ranges.missing);
        line["held"] = json!(ranges.held);
        line["trimmed"] = json!(ranges.trimmed);
        line["fields"] = json!(self.filter.fields());
        self.send(&line).await;
    }

    async fn send(&self, line: &Value) {
        // If the browser has gone, the search is cancelled.
        let _ = self.lines.send(format!("{line}\n").into()).await;
    }
}
