//! Which job of a partition is due.
//!
//! A partition has one job that writes objects at a time, and the kinds take turns, so that none starves another.
//! Retention writes none. It runs between them, and beside one that takes long.

use std::ops::Range;

use metadata::ObjectsConfig;
use tier::LocalRetention;
use tier::rewrite::Rewritten;
use tokio::sync::oneshot;
use types::{Mono, NextOffset, Offset};

use super::repair::{Repair, Unreadable};
use super::replica::Backlog;
use super::upload::Failure;
use crate::maintain::compaction::settings;

/// The first and the longest pause of a partition after a failure.
const RETRY_MS: [i64; 2] = [200, 10_000];
/// The same for a repair that nobody has ordered. It lists the partition's objects.
const REPAIR_MS: [i64; 2] = [1_000, 600_000];
/// After this time, a job no longer keeps retention waiting, or retention a job.
const OVERLAP_MS: i64 = 3_000;
/// A lower `local.retention.bytes` does not make chunks smaller. It is the smallest `segment.bytes`.
const CHUNK_BYTES_MIN: u64 = 1 << 20;

pub(super) enum Job {
    /// With the size of a chunk, and whether even a smaller one is due.
    Upload(u64, bool),
    Replace(Box<Replacement>),
    /// Without an order, it only replaces the objects that reads have found lost.
    Repair(Option<Box<RepairOrder>>),
}

pub(super) struct Replacement {
    pub new: Rewritten,
    pub compacted: Offset,
    pub reply: oneshot::Sender<Result<(), Failure>>,
}

pub(super) struct RepairOrder {
    pub repair: Repair,
    pub reply: oneshot::Sender<Result<Vec<Unreadable>, Failure>>,
}

/// Pauses that double.
#[derive(Default)]
struct Backoff {
    failures: u32,
    not_before: Mono,
}

#[derive(Default)]
pub(super) struct Progress {
    /// When the running job and the running retention have begun.
    job_since: Option<Mono>,
    retention_since: Option<Mono>,
    /// The end of the records that wait for their upload, and since when they all have.
    waiting: Option<(NextOffset, Mono)>,
    /// The records before it wait no longer.
    flush_end: NextOffset,
    pub due_since: Option<Mono>,
    next_retention: Mono,
    /// What the last retention has counted the records at stake for, and the count that it has found in the head.
    counted: Option<(LocalRetention, i64)>,
    pub replacement: Option<Box<Replacement>>,
    pub repair: Option<Box<RepairOrder>>,
    needs_repair: bool,
    /// See [`Backlog::skipped`].
    pub skipped: Vec<Range<Offset>>,
    /// The kind of job that comes first next time.
    turn: usize,
    /// Other work was due beside the running job.
    has_more: bool,
    jobs: Backoff,
    repairs: Backoff,
    /// Why its uploads cannot go on.
    pub stuck: Option<String>,
}

impl Progress {
    pub fn is_busy(&self) -> bool {
        self.job_since.is_some() || self.retention_since.is_some()
    }

    pub fn has_job(&self) -> bool {
        self.job_since.is_some()
    }

    pub fn flush(&mut self, backlog: &Backlog) {
        self.flush_end = backlog.stable_end;
    }

    /// Whether a flush waits for this partition.
    pub fn is_flushing(&self, backlog: &Backlog) -> bool {
        let from = backlog.head.next_upload(backlog.local_start);
        let end = self.flush_end.min(backlog.stable_end);
        backlog.uploads() && self.stuck.is_none() && from.is_some_and(|it| it.is_before(end))
    }

    /// Returns whether retention is due, and counts it as begun.
    pub fn begins_retention(&mut self, now: Mono, backlog: &Backlog, interval_ms: i64) -> bool {
        let counted = Some((backlog.local_retention(), backlog.head.at_stake));
        let is_due =
            backlog.head.has_records() && (now >= self.next_retention || self.counted != counted);
        if !is_due || self.retention_since.is_some() {
            return false;
        }
        if !leaves_room(self.job_since, now) {
            self.has_more = true;
            return false;
        }
        (self.retention_since, self.counted) = (Some(now), counted);
        self.next_retention = now.after_ms(interval_ms);
        true
    }

    /// `has_alarm` says that a read has found an object of the partition lost.
    pub fn next_job(
        &mut self,
        now: Mono,
        backlog: &Backlog,
        config: &ObjectsConfig,
        has_alarm: bool,
    ) -> Option<Job> {
        let upload = self
            .due_upload(now, backlog, config)
            .filter(|_| now >= self.jobs.not_before);
        self.replacement.take_if(|it| it.reply.is_closed());
        self.repair.take_if(|it| it.reply.is_closed());
        self.skipped
            .retain(|it| backlog.head.settled_end() < it.end);
        if !has_alarm && !self.needs_repair && self.stuck.is_none() {
            self.repairs = Backoff::default();
        }
        let repairs = (has_alarm || self.needs_repair) && now >= self.repairs.not_before;
        let is_due = [
            repairs || self.repair.is_some(),
            upload.is_some(),
            self.replacement.is_some() && now >= self.jobs.not_before,
        ];
        let mut kinds = (0..is_due.len()).map(|it| (self.turn + it) % is_due.len());
        let kind = kinds.find(|it| is_due[*it])?;
        if !leaves_room(self.retention_since, now) {
            self.has_more = true;
            return None;
        }
        self.has_more = is_due.iter().filter(|it| **it).count() > 1;
        (self.turn, self.job_since) = (kind + 1, Some(now));
        match kind {
            0 => {
                self.needs_repair = false;
                self.repairs.fail(now, REPAIR_MS);
                Some(Job::Repair(self.repair.take()))
            }
            1 => upload,
            _ => self.replacement.take().map(Job::Replace),
        }
    }

    /// Returns whether the partition has other work.
    pub fn finish_job(&mut self, now: Mono, is_upload: bool, result: &Result<(), Failure>) -> bool {
        self.job_since = None;
        match result {
            Ok(()) if is_upload => (self.jobs, self.stuck) = (Backoff::default(), None),
            Ok(()) => {}
            Err(failure) => {
                self.jobs.fail(now, RETRY_MS);
                self.note(failure);
            }
        }
        let is_flushing = is_upload && self.waiting.is_some_and(|it| it.0 <= self.flush_end);
        self.has_more
            || self.needs_repair
            || (result.is_ok() && (is_flushing || self.replacement.is_some()))
    }

    /// Returns whether the partition has other work.
    pub fn finish_retention(&mut self, now: Mono, result: &Result<(), Failure>) -> bool {
        self.retention_since = None;
        match result {
            Ok(()) if self.due_since.is_none() => self.stuck = None,
            Ok(()) => {}
            Err(failure) => {
                let pause_ms = RETRY_MS[usize::from(matches!(failure, Failure::Lasting(_)))];
                self.next_retention = self.next_retention.min(now.after_ms(pause_ms));
                self.note(failure);
            }
        }
        std::mem::take(&mut self.has_more) || self.needs_repair
    }

    /// A repair has changed the head, so what has failed can work.
    pub fn repaired(&mut self, now: Mono) {
        (self.jobs, self.repairs, self.stuck) = (Backoff::default(), Backoff::default(), None);
        (self.next_retention, self.has_more) = (now, true);
    }

    fn note(&mut self, failure: &Failure) {
        if let Failure::Lasting(why) = failure {
            (self.stuck, self.needs_repair) = (Some(why.clone()), true);
        }
    }

    fn due_upload(&mut self, now: Mono, backlog: &Backlog, config: &ObjectsConfig) -> Option<Job> {
        // After a gap, the job says what is wrong.
        let from =
            (backlog.head.next_upload(backlog.local_start)).unwrap_or(backlog.head.end.position());
        let tiering =
            (backlog.config.tiering).filter(|it| it.uploads && from.is_before(backlog.stable_end));
        // A deletion of the first of them does not begin the wait of the others again.
        self.waiting = (self.waiting).filter(|(end, _)| from.is_before(*end) && tiering.is_some());
        self.due_since = self.due_since.filter(|_| self.waiting.is_some());
        if tiering.is_none() && !backlog.head.has_records() {
            self.stuck = None;
        }
        let tiering = tiering?;
        let (_, since) = *self.waiting.get_or_insert((backlog.stable_end, now));
        // Local retention frees only what is uploaded, and Kafka's users expect closed segments to move.
        let local_bytes = tiering.local_retention_bytes.unwrap_or(u64::MAX);
        let segment_bytes = u64::from(backlog.config.segment_bytes.cast_unsigned());
        let bytes = (config.chunk_bytes.cast_unsigned())
            .min(segment_bytes)
            .min(local_bytes.max(CHUNK_BYTES_MIN));
        let local_ms = tiering.local_retention_ms.unwrap_or(i64::MAX);
        let ms = config.chunk_ms.min(backlog.config.segment_ms).min(local_ms);
        let ms = settings(&backlog.config).map_or(ms, |it| ms.min(it.lag_ms_max));
        let is_overdue = now >= since.after_ms(ms)
            || backlog.is_inherited
            || from.is_before(self.flush_end)
            || !self.skipped.is_empty();
        (is_overdue || backlog.stable_bytes >= bytes).then(|| {
            self.due_since.get_or_insert(now);
            Job::Upload(bytes, is_overdue)
        })
    }
}

/// Whether other work may begin beside that which runs `since`.
fn leaves_room(since: Option<Mono>, now: Mono) -> bool {
    since.is_none_or(|it| now >= it.after_ms(OVERLAP_MS))
}

impl Backoff {
    fn fail(&mut self, now: Mono, [first_ms, longest_ms]: [i64; 2]) {
        self.not_before = now.after_ms(types::backoff_ms(first_ms, self.failures, longest_ms));
        self.failures = self.failures.saturating_add(1);
    }
}
