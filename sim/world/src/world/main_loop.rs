//! The main loop: fires timers, polls tasks, and notices runs that hang.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use super::processes::Rule;
use super::{Failure, World};
use crate::env::SimEnv;
use crate::executor::Due;
use crate::executor::task::Polling;
use crate::node::{NodeId, Stop};
use crate::seed::Draw;
use crate::shared::Core;
use crate::tap::Tapped;
use crate::trace::{Event, begin_moment, end_moment};
use crate::tripwire;

/// The highest number of events between two polls.
const QUIET_MAX: u64 = 10_000_000;

enum Step {
    Polled,
    /// No more events before the limit.
    Idle,
    /// Timers fire again and again, but no task is woken.
    Spins,
    Act(u32),
}

impl World {
    /// Starts a task in the process on a node.
    ///
    /// # Panics
    /// If no process is running there.
    pub fn spawn(
        &mut self,
        node: NodeId,
        name: &'static str,
        future: impl Future<Output = ()> + Send + 'static,
    ) {
        let mut core = self.core();
        let core = &mut *core;
        assert!(core.nodes[node.index()].is_running(), "a process runs");
        let key = core
            .tasks
            .spawn(node.0, name, Box::pin(future), &self.shared.queue);
        core.trace(
            node.0,
            Event::Spawned {
                task: key.slot,
                name,
            },
        );
    }

    /// Runs a future in the process on a node until it ends.
    ///
    /// # Errors
    /// The run fails, the process ends, or no more events are possible.
    pub fn block_on<T: Send + 'static>(
        &mut self,
        node: NodeId,
        future: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, Failure> {
        let result: Arc<Mutex<Option<T>>> = Arc::default();
        let slot = result.clone();
        let lock =
            |slot: &Mutex<Option<T>>| slot.lock().unwrap_or_else(PoisonError::into_inner).take();
        self.spawn(node, "block-on", async move {
            let value = future.await;
            *slot.lock().unwrap_or_else(PoisonError::into_inner) = Some(value);
        });
        loop {
            let step = self.step(u64::MAX)?;
            if let Some(value) = lock(&result) {
                return Ok(value);
            }
            if !self.is_running(node) {
                return Err(Failure::Stopped(
                    self.last_stop(node).unwrap_or(Stop::Exited),
                ));
            }
            if let Step::Idle = step {
                return Err(self.deadlock());
            }
        }
    }

    /// Runs a future on a new node until it ends. For tests.
    ///
    /// # Errors
    /// As for [`World::block_on`].
    pub fn run<T: Send + 'static, F>(
        &mut self,
        name: &str,
        body: impl FnOnce(SimEnv) -> F,
    ) -> Result<T, Failure>
    where
        F: Future<Output = T> + Send + 'static,
    {
        let node = self.start_node(name, |_| std::future::pending());
        let future = body(self.env(node));
        self.block_on(node, future)
    }

    /// Runs until `done` returns true, but not longer than `limit`.
    ///
    /// # Errors
    /// The run fails, or ends with [`Failure::TimedOut`] or [`Failure::Deadlock`].
    pub fn run_until(
        &mut self,
        limit: Duration,
        mut done: impl FnMut(&mut World) -> bool,
    ) -> Result<(), Failure> {
        let until = self.until(limit);
        loop {
            if done(self) {
                return Ok(());
            }
            if let Step::Idle = self.step(until)? {
                let over = self.now_ns() >= until;
                return Err(if over {
                    Failure::TimedOut
                } else {
                    self.deadlock()
                });
            }
        }
    }

    /// Runs for some simulated time.
    ///
    /// # Errors
    /// The run fails.
    pub fn run_for(&mut self, time: Duration) -> Result<(), Failure> {
        let until = self.until(time);
        while !matches!(self.step(until)?, Step::Idle) {}
        let mut core = self.core();
        core.now = core.now.max(until);
        Ok(())
    }

    fn until(&self, time: Duration) -> u64 {
        self.now_ns()
            .saturating_add(u64::try_from(time.as_nanos()).unwrap_or(u64::MAX))
    }

    /// Runs until no more events are possible.
    ///
    /// # Errors
    /// The run fails.
    pub fn run_until_idle(&mut self) -> Result<(), Failure> {
        while !matches!(self.step(u64::MAX)?, Step::Idle) {}
        Ok(())
    }

    fn deadlock(&self) -> Failure {
        let core = self.core();
        let names: Vec<String> = core
            .tasks
            .names()
            .take(32)
            .map(|(node, task)| format!("{}/{task}", core.nodes[node as usize].name))
            .collect();
        Failure::Deadlock {
            report: names.join(", "),
        }
    }

    /// Polls one task or runs one planned action, if something is due before `until`.
    fn step(&mut self, until: u64) -> Result<Step, Failure> {
        if let Some(failure) = &self.failure {
            return Err(failure.clone());
        }
        end_moment();
        let polling = match self.next_poll(until) {
            Ok(polling) => polling,
            Err(Step::Spins) => {
                let report = "events without end, and none of them wakes a task".to_owned();
                let failure = Failure::Hangs { report };
                self.failure = Some(failure.clone());
                return Err(failure);
            }
            Err(step) => {
                if let Step::Act(action) = step
                    && let Some(action) = self.actions[action as usize].take()
                {
                    action(self);
                }
                return Ok(step);
            }
        };
        self.poll(polling)
            .inspect_err(|failure| self.failure = Some(failure.clone()))?;
        Ok(Step::Polled)
    }

    /// Fires timers, advances the time, and returns the next task.
    fn next_poll(&mut self, until: u64) -> Result<Polling, Step> {
        let mut core = self.shared.lock();
        let core = &mut *core;
        let mut quiet = 0u64;
        loop {
            while let Some(due) = core.timers.pop_due(core.now) {
                quiet += 1;
                if quiet > QUIET_MAX {
                    return Err(Step::Spins);
                }
                match due {
                    Due::Wake(waker) => waker.wake(),
                    Due::Disk { disk, op, part } => core.disk_due(disk, op, part),
                    Due::Network(arrival) => core.network_due(arrival),
                    Due::Action(action) => return Err(Step::Act(action)),
                    Due::Resume { node } => core.resume(node),
                }
            }
            while let Some(key) = core.scheduler.next() {
                let Some(node) = core.tasks.node_of(key) else {
                    continue;
                };
                let state = &mut core.nodes[node as usize];
                if state.paused {
                    state.parked.push(key);
                    continue;
                }
                if let Some(polling) = core.tasks.begin_poll(key) {
                    begin_moment(core.now, core.trace.events(), node);
                    core.start_meter(node);
                    return Ok(polling);
                }
            }
            match core.timers.next_at() {
                Some(at) if at <= until => core.now = core.now.max(at),
                Some(_) => {
                    core.now = core.now.max(until);
                    return Err(Step::Idle);
                }
                None => return Err(Step::Idle),
            }
        }
    }

    fn poll(&mut self, polling: Polling) -> Result<(), Failure> {
        let Polling {
            key,
            node,
            name,
            mut future,
            waker,
            aborted,
        } = polling;

        let polled = if aborted {
            Ok(Poll::Ready(()))
        } else {
            let _armed = tripwire::Armed::new();
            catch_unwind(AssertUnwindSafe(|| {
                future.as_mut().poll(&mut Context::from_waker(&waker))
            }))
        };
        drop(waker);
        let tripped = tripwire::take();
        let done = !matches!(polled, Ok(Poll::Pending));
        // Drop the future of a finished task before others learn of its end, and without the lock.
        let mut rest = Some(future);
        if done {
            let future = rest.take();
            let dropped = catch_unwind(AssertUnwindSafe(|| drop(future)));
            if dropped.is_err() && polled.is_ok() {
                return Err(self.panicked(node, name, "a destructor panicked".to_owned()));
            }
        }
        let (main_ended, unwanted, tapped) = {
            let mut core = self.shared.lock();
            let core = &mut *core;
            core.stop_meter();
            core.trace(
                node,
                Event::Polled {
                    task: key.slot,
                    name,
                    done,
                },
            );
            let mut main_ended = false;
            let unwanted = match rest {
                Some(future) => core.tasks.end_poll(key, future),
                None => {
                    let state = &core.nodes[node as usize];
                    main_ended = state.main_task == Some(key);
                    for waker in core.tasks.finish(key) {
                        waker.wake();
                    }
                    None
                }
            };
            core.now += core.jitter(self.profile.poll_cost_ns_max);
            if core.scheduler.rng_chance(self.profile.spurious_poll_ppm) {
                let Core {
                    tasks, scheduler, ..
                } = core;
                tasks.wake_spuriously(|count| scheduler.rng().index(count));
                core.strikes.hit("poll-spurious");
            }
            self.polls += 1;
            if self.moment.0 == core.now {
                self.moment.1 += 1;
            } else {
                self.moment = (core.now, 0);
            }
            (main_ended, unwanted, std::mem::take(&mut core.tapped))
        };
        drop(unwanted);
        if let Err(panic) = polled {
            return Err(self.panicked(node, name, panic_message(&*panic)));
        }
        if let Some(call) = tripped {
            let node = self.core().nodes[node as usize].name.to_string();
            return Err(Failure::Tripwire {
                node,
                task: name,
                call,
            });
        }
        self.check_limits(node, name)?;
        if !tapped.is_empty() {
            self.tell_observers(tapped)?;
        }
        self.tell_client_tap(name);
        if let Some(mut after) = self.after_poll.take() {
            after(self, NodeId(node));
            self.after_poll = Some(after);
        }
        if main_ended {
            self.stop(NodeId(node), Stop::Exited, Rule::Drawn);
        }
        Ok(())
    }

    fn panicked(&self, node: u32, task: &'static str, message: String) -> Failure {
        let node = self.core().nodes[node as usize].name.to_string();
        Failure::Panic {
            node,
            task,
            message,
        }
    }

    fn check_limits(&mut self, node: u32, name: &'static str) -> Result<(), Failure> {
        let limits = self.profile.limits;
        let over = if self.polls >= limits.polls_max {
            "too many polls"
        } else if self.moment.1 >= limits.polls_at_one_moment_max {
            "the time stands still"
        } else {
            return Ok(());
        };
        if self.recent.len() < 8 {
            // Run a few more tasks, so that the report has all tasks of an endless loop.
            self.recent.push_back((node, name));
            return Ok(());
        }
        let core = self.core();
        let who: Vec<String> = self
            .recent
            .iter()
            .map(|(node, task)| format!("{}/{task}", core.nodes[*node as usize].name))
            .collect();
        Err(Failure::Hangs {
            report: format!("{over}; polled last: {}", who.join(", ")),
        })
    }

    fn tell_observers(&mut self, tapped: Vec<Tapped>) -> Result<(), Failure> {
        for tapped in tapped {
            if let Tapped::Reported(seen) = &tapped {
                for observer in &mut self.observers {
                    observer.seen(seen).map_err(Failure::Violation)?;
                }
            }
            if let Some(mut tap) = self.tap.take() {
                tap(self, tapped);
                self.tap = Some(tap);
            }
        }
        Ok(())
    }
}

/// The text of a caught panic.
#[must_use]
pub fn panic_message(panic: &(dyn std::any::Any + Send)) -> String {
    if let Some(message) = panic.downcast_ref::<&str>() {
        (*message).to_owned()
    } else if let Some(message) = panic.downcast_ref::<String>() {
        message.clone()
    } else {
        "a panic without a message".to_owned()
    }
}
