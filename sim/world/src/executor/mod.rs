//! Runs tasks and timers.
//!
//! There is one thread. Time is simulated, in nanoseconds. It advances only when no task is ready
//! (with some seeds, also a little with each poll; see also [`crate::World::meter_cpu`]). The seed decides which ready task is polled
//! next. When a process ends, all its tasks are dropped.
//!
//! This module has the parts. [`crate::World`] has the loop.

pub(crate) mod ready;
pub(crate) mod task;
pub(crate) mod timers;

pub use ready::Schedule;
pub(crate) use ready::{ReadyQueue, Scheduler};
pub(crate) use task::{TaskKey, Tasks};
pub(crate) use timers::{Due, TimerId, Timers};
