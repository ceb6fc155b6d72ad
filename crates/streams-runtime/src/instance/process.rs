//! Lets the running tasks work, each on a thread of its own, also while a commit is in flight.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use env::{Clock, Either, Env, race};
use futures_util::future::join_all;

use super::Instance;
use super::running::{Running, Slice};
use crate::error::Result;
use crate::job::blocking;
use crate::view::View;

/// The tasks return to the main loop after the commit interval, within these limits.
const SLICE_MIN: Duration = Duration::from_millis(10);
const SLICE_MAX: Duration = Duration::from_millis(100);
/// The records that wait for their turn take so many times `buffer_bytes`.
const SORTED_BUFFERS: usize = 4;

impl<E: Env> Instance<E> {
    /// Returns whether a task has worked.
    pub(super) async fn process(&mut self) -> Result<bool> {
        let (is_open, flushes) = (self.is_open_for_input(), self.is_commit_due());
        let (now, mono, mut due) = (self.wall(), self.now(), Vec::new());
        let sorted: usize = self.running.values().map(Running::sorted_inputs).sum();
        let buffer_bytes = self.options.buffer_bytes;
        let sorted_bytes =
            (buffer_bytes.saturating_mul(SORTED_BUFFERS) / sorted.max(1)).max(buffer_bytes / 8);
        for (role, running) in &mut self.running {
            let may_step = is_open && self.wanted.contains(role);
            running.retry_if_due(mono);
            if may_step {
                running.feed(&mut self.inputs, sorted_bytes, self.options.close_when_idle);
            }
            if running.has_work(may_step, flushes, now) {
                due.push((running.last_turn, *role, may_step));
            }
        }
        if due.is_empty() {
            return Ok(false);
        }
        // The tasks for which the last slice had no time go first.
        due.sort_unstable();
        let records_max = self.records_left();
        if self.refusals.records_max.is_some() {
            due.truncate(1);
        }
        self.turns += 1;
        let room = self.options.buffer_bytes.saturating_sub(self.buffered()) / due.len();
        let sealed = self.in_flight.as_ref().map(|it| it.writes.clone());
        let (is_over, mut slices) = (Arc::new(AtomicBool::new(false)), Vec::new());
        for (_, role, may_step) in due {
            let mut running = self.running.remove(&role).expect("the task runs");
            let slice = Slice {
                view: View {
                    local: self.local.clone(),
                    spaces: running.spaces.clone(),
                    sealed: sealed.clone().unwrap_or_default(),
                },
                sizes: self.sizes.clone(),
                now,
                may_step,
                flushes,
                bytes_max: running.bytes() + room,
                records_max,
                is_over: is_over.clone(),
            };
            let (place, turn, is_first) = (
                format!("task {}", running.task.id()),
                self.turns,
                slices.is_empty(),
            );
            slices.push(blocking(&self.env, place, move || {
                if is_first || !slice.is_over.load(Ordering::Relaxed) {
                    running.last_turn = turn;
                    running.work(&slice)?;
                }
                Ok((role, running))
            }));
        }
        let mut all = std::pin::pin!(join_all(slices));
        let end = mono.after(self.options.commit_interval.clamp(SLICE_MIN, SLICE_MAX));
        let results = match race(&mut all, self.env.clock().sleep_until(end)).await {
            Either::First(results) => results,
            Either::Second(()) => {
                is_over.store(true, Ordering::Relaxed);
                all.await
            }
        };
        for result in results {
            let (role, mut running) = result?;
            running.note_stall(self.now());
            self.running.insert(role, running);
        }
        Ok(true)
    }

    /// Tasks take no records while the buffers are full, or while a commit waits for their calls and
    /// caches.
    pub(super) fn is_open_for_input(&self) -> bool {
        let is_awaited = self.is_commit_due() && self.has_unfinished();
        let has_room = self.buffered() < self.options.buffer_bytes && self.records_left() > 0;
        self.stop_by.is_none() && !is_awaited && has_room
    }

    /// How many more input records the next transaction may have.
    pub(super) fn records_left(&self) -> usize {
        self.refusals.records_max.map_or(usize::MAX, |records_max| {
            let tasks = self.running.values().filter(|it| it.has_uncommitted());
            records_max.saturating_sub(tasks.map(|it| it.task.processed()).sum()) as usize
        })
    }

    pub(super) fn buffered(&self) -> usize {
        self.running.values().map(Running::bytes).sum()
    }

    pub(super) fn has_unfinished(&self) -> bool {
        (self.running.values()).any(|it| it.task.has_unfinished() && it.has_uncommitted())
    }

    pub(super) fn has_uncommitted(&self) -> bool {
        self.running.values().any(Running::has_uncommitted)
    }
}
