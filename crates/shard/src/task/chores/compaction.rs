//! Compaction of a shard's logs: chooses the next log, and runs its pass.
//!
//! The shard looks for the dirtiest log that is due after each pass, and every
//! `log.cleaner.backoff.ms`. A pass runs beside the shard, which only puts the new segments in
//! place. The pass stops early if its log is closed, opened again or deleted.

use std::ops::Bound;

use env::Env;
use futures_util::FutureExt;
use types::{TopicPartition, knob};

use super::queue::Chore::Compaction;
use super::queue::Turn;
use crate::Shard;
use crate::maintain::cleaner::{Place, Ticket};
use crate::maintain::compaction::{Next, Running, Step, dirt, roll_if_overdue};
use crate::task::slots::Slot;
use crate::task::work::{Job, JobFuture};

/// The shortest time between two checks. A shard that waits for a place checks so often, too: the
/// end of a pass calls only one shard, and the number of places can change.
const BACKOFF_MS_MIN: i64 = 100;
/// How many overdue logs one check rolls. Each needs several syncs, and those of producers wait behind them.
const ROLLS_AT_ONCE: usize = 4;
/// How long to wait after a failed pass.
const REST_MS: i64 = 60_000;

/// What the search for a log to compact remembers.
#[derive(Default)]
pub(crate) struct Compactions {
    /// A log is due, and the shard waits for a place.
    ticket: Option<Ticket>,
    /// The last check for overdue logs has stopped at this one.
    last_rolled: Option<TopicPartition>,
}

impl Compactions {
    pub fn leave_queue(&mut self) {
        self.ticket = None;
    }
}

impl<E: Env> Shard<E> {
    /// Starts passes for the dirtiest logs that are due, as long as the node allows more.
    pub(crate) fn look_for_dirt(&mut self) {
        while self.stopped.is_none()
            && let Some(place) = self.take_place()
        {
            let Some(partition) = self.dirtiest() else {
                break;
            };
            let Some(Slot::Open(hosted)) = self.slots.get_mut(&partition) else {
                break;
            };
            let Some(pass) = hosted
                .partition
                .compaction
                .start(&mut hosted.partition.state, place)
            else {
                break;
            };
            let line = self.work.maintenance.line_mut(Compaction);
            line.turns.push(Turn {
                partition,
                log_start: None,
                deadline: None,
            });
            self.work.jobs.push(job(pass));
        }
        self.look_for_dirt_later();
    }

    /// A place for a pass, if a log is due and it is this shard's turn.
    fn take_place(&mut self) -> Option<Place> {
        let mut called = None;
        if self.compactions.ticket.is_none() {
            self.roll_overdue_logs();
            self.dirtiest()?;
            self.compactions.ticket = self.work.node.config.cleaner.line_up();
            called = self.compactions.ticket.as_ref().map(Ticket::called);
        }
        let place = (self.work.node.config.cleaner).take_place(self.compactions.ticket.as_ref()?);
        if place.is_some() {
            self.compactions.leave_queue();
        } else if let Some(called) = called {
            (self.work.jobs).push(Box::pin(called.map(|()| Job::CompactionTurn)));
        }
        place
    }

    fn roll_overdue_logs(&mut self) {
        let after = self.compactions.last_rolled.take();
        let after = after.map_or(Bound::Unbounded, Bound::Excluded);
        let mut rolls = 0;
        for (id, slot) in self.slots.range_mut((after, Bound::Unbounded)) {
            if let Slot::Open(hosted) = slot
                && roll_if_overdue(&mut hosted.partition.state)
            {
                self.work.dirty.push(*id);
                rolls += 1;
            }
            if rolls == knob!("overdue logs rolled at once": ROLLS_AT_ONCE, 1..=1) {
                self.compactions.last_rolled = Some(*id);
                return;
            }
        }
    }

    /// Sets the timer for the next check.
    pub(crate) fn look_for_dirt_later(&mut self) {
        let backoff_ms =
            match self.compactions.ticket.is_some() || self.compactions.last_rolled.is_some() {
                true => 0,
                false => self.work.node.config.cleaner.config().backoff_ms,
            };
        let at = self
            .work
            .node
            .now()
            .mono
            .after_ms(backoff_ms.max(BACKOFF_MS_MIN));
        (self.work.maintenance).wake_at(&mut self.work.timers, Compaction, Some(at));
    }

    fn dirtiest(&self) -> Option<TopicPartition> {
        let now = self.work.node.now();
        let line = self.work.maintenance.line(Compaction);
        let mut best: Option<(f64, TopicPartition)> = None;
        for (partition, slot) in &self.slots {
            let Slot::Open(hosted) = slot else { continue };
            if !line.is_ready(partition, now.mono) {
                continue;
            }
            let dirt = dirt(&hosted.partition.state);
            if let Some(ratio) = dirt.map(|dirt| dirt.ratio())
                && best.is_none_or(|(best, _)| ratio > best)
            {
                best = Some((ratio, *partition));
            }
        }
        best.map(|(_, partition)| partition)
    }

    /// Applies the result of a pass, and lets it continue.
    pub(crate) fn compacted(&mut self, step: Step<E>) {
        let partition = step.running.partition;
        let next = match self.slots.get_mut(&partition) {
            // The load may have read a value whose tombstone or marker would go.
            Some(Slot::Open(hosted))
                if step.replaces_segments()
                    && (hosted.coordinator.as_ref()).is_some_and(|it| it.is_loading()) =>
            {
                let env = self.work.node.env.clone();
                return self.work.jobs.push(Box::pin(async move {
                    flow::wait::pause(&env, BACKOFF_MS_MIN).await;
                    Job::Compacted(Box::new(step))
                }));
            }
            Some(Slot::Open(hosted)) if hosted.partition.compaction.is_running() => {
                self.work.dirty.push(partition);
                (hosted.partition.compaction).take_over(&mut hosted.partition.state, step)
            }
            // The log was closed, opened again or deleted meanwhile.
            _ => Next::Done,
        };
        let retry_at = match next {
            Next::Step(pass) => return self.work.jobs.push(job(*pass)),
            Next::Done => None,
            Next::Failed(check) => {
                if let Some((fence, read)) = check {
                    let checked =
                        async move { Job::Checked(partition, fence, read.run().await.err()) };
                    self.work.jobs.push(Box::pin(checked));
                }
                Some(self.work.node.now().mono.after_ms(REST_MS))
            }
        };
        let line = self.work.maintenance.line_mut(Compaction);
        line.end_turn(partition, retry_at);
        self.look_for_dirt();
    }
}

fn job<E: Env>(pass: Running<E>) -> JobFuture<E> {
    Box::pin(async move { Job::Compacted(Box::new(pass.next().await)) })
}
