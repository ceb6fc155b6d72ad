//! Puts the matches of several partitions in the order of their timestamps. Within a partition, offsets decide.
//!
//! A partition is read in windows of offsets: small ones at first, and larger ones while there are few matches. For
//! the newest records first, the windows move backwards, and each of them is read forwards.

use std::collections::{BinaryHeap, VecDeque};
use std::ops::RangeInclusive;

use client::TopicPartition;
use serde_json::Value;

use super::Search;
use super::filter::{Filter, Scratch};
use super::ranges::Cursor;
use super::reader::Reader;
use super::shown::{Limits, Shown};
use crate::problem::Problem;

/// The matches of all partitions that wait for their turn.
const WAITING_MAX: usize = 2_000;
/// Windows stop growing when their records take about so many bytes.
const WINDOW_BYTES: i64 = 2 << 20;

pub(super) struct Merge {
    lanes: Vec<Lane>,
    /// The unfinished lanes, by the rank of their next match, or of the last record that was read.
    queue: BinaryHeap<(i64, usize)>,
    is_forward: bool,
    /// The timestamps that a match can have.
    times: RangeInclusive<i64>,
    /// How many matches a lane keeps of one window.
    keep: usize,
    scratch: Scratch,
}

struct Lane {
    at: TopicPartition,
    /// The offsets that are not read yet.
    from: i64,
    until: i64,
    window: i64,
    /// The next one comes first.
    matches: VecDeque<Match>,
    /// Of the last record that was read. A higher rank comes earlier.
    rank: i64,
}

struct Match {
    offset: i64,
    rank: i64,
    record: Value,
}

pub(super) enum Step {
    Found(Value),
    Read,
    OutOfTime,
    Done,
}

impl Merge {
    pub fn new(
        search: &Search,
        cursor: &Cursor,
        times: RangeInclusive<i64>,
        is_forward: bool,
    ) -> Merge {
        let count = cursor
            .values()
            .filter(|(from, until)| from < until)
            .count()
            .max(1);
        let lanes = cursor.iter().map(|(partition, (from, until))| Lane {
            at: TopicPartition::new(search.topic.as_str(), *partition),
            from: *from,
            until: *until,
            window: (search.limit / count + 1) as i64,
            matches: VecDeque::new(),
            rank: i64::MAX,
        });
        let mut merge = Merge {
            lanes: lanes.collect(),
            queue: BinaryHeap::new(),
            is_forward,
            times,
            keep: (WAITING_MAX / count).clamp(1, search.limit),
            scratch: Scratch::default(),
        };
        (0..merge.lanes.len()).for_each(|index| merge.enqueue(index));
        merge
    }

    /// Takes the next match, or reads a window if it is not known yet.
    pub async fn step(
        &mut self,
        reader: &mut Reader<'_>,
        filter: &Filter,
    ) -> Result<Step, Problem> {
        let Some((_, index)) = self.queue.pop() else {
            return Ok(Step::Done);
        };
        let step = match self.lanes[index].matches.pop_front() {
            Some(found) => Step::Found(found.record),
            None => self.read(index, reader, filter).await?,
        };
        self.enqueue(index);
        Ok(step)
    }

    /// What is not read, and the matches that were not taken.
    pub fn cursor(&self) -> Cursor {
        let left = |lane: &Lane| match lane.matches.front() {
            None => (lane.from, lane.until),
            Some(next) if self.is_forward => (next.offset, lane.until),
            Some(next) => (lane.from, next.offset + 1),
        };
        self.lanes
            .iter()
            .map(|it| (it.at.partition, left(it)))
            .collect()
    }

    fn enqueue(&mut self, index: usize) {
        let lane = &self.lanes[index];
        match lane.matches.front() {
            Some(next) => self.queue.push((next.rank, index)),
            None if lane.from < lane.until => self.queue.push((lane.rank, index)),
            None => {}
        }
    }

    async fn read(
        &mut self,
        index: usize,
        reader: &mut Reader<'_>,
        filter: &Filter,
    ) -> Result<Step, Problem> {
        let (lane, scratch, is_forward, keep) = (
            &mut self.lanes[index],
            &mut self.scratch,
            self.is_forward,
            self.keep,
        );
        let size = lane.window.min(lane.until - lane.from);
        let window = match is_forward {
            true => lane.from..lane.from + size,
            false => lane.until - size..lane.until,
        };
        let (mut matches, mut last_rank, bytes_before) =
            (VecDeque::<Match>::new(), None, reader.bytes);
        let (partition, times) = (lane.at.partition, &self.times);
        let is_complete = reader
            .read(&lane.at, window.clone(), &mut |record| {
                let rank = if is_forward {
                    !record.timestamp
                } else {
                    record.timestamp
                };
                if is_forward || last_rank.is_none() {
                    last_rank = Some(rank);
                }
                if !times.contains(&record.timestamp) {
                    return true;
                }
                let shown = Shown::new(&lane.at.topic, record);
                if filter.matches(&shown.subject(), scratch) {
                    let found = Match {
                        offset: record.offset,
                        rank,
                        record: shown.json(partition, filter, Limits::PREVIEW),
                    };
                    if is_forward {
                        matches.push_back(found);
                        return matches.len() < keep;
                    }
                    matches.push_front(found);
                    matches.truncate(keep);
                }
                true
            })
            .await?;
        if !is_complete {
            return Ok(Step::OutOfTime);
        }
        let records = matches.iter_mut().map(|it| (it.offset, &mut it.record));
        reader.add_outcomes(&lane.at, records.collect()).await?;
        // Matches beyond those that are kept are read again later.
        let last_kept = matches.back().filter(|_| matches.len() == keep);
        match is_forward {
            true => lane.from = last_kept.map_or(window.end, |it| it.offset + 1),
            false => lane.until = last_kept.map_or(window.start, |it| it.offset),
        }
        lane.rank = last_kept
            .map(|it| it.rank)
            .or(last_rank)
            .unwrap_or(lane.rank);
        if last_kept.is_none() {
            let fitting = size.saturating_mul(WINDOW_BYTES) / (reader.bytes - bytes_before).max(1);
            lane.window = size.saturating_mul(4).min(fitting).max(1);
        }
        lane.matches = matches;
        Ok(Step::Read)
    }
}
