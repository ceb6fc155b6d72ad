//! Limits how long a task computes before others go first.

use std::time::Duration;

use env::{Clock, Env, Spawner};
use types::Mono;

const SLICE: Duration = Duration::from_millis(1);

/// Adds up the costly steps of a task that also waits, or does other work between them.
#[derive(Default)]
pub(crate) struct Slice {
    used: Duration,
    was_over: bool,
}

impl Slice {
    pub fn spend(&mut self, time: Duration) {
        self.used = self.used.saturating_add(time);
    }

    /// Whether further steps can follow. If not, a new slice begins.
    pub fn lasts(&mut self) -> bool {
        let is_over = self.used >= SLICE;
        if is_over {
            (self.used, self.was_over) = (Duration::ZERO, true);
        }
        !is_over
    }

    /// Returns whether a slice was used up since the last call.
    pub fn end_turn(&mut self) -> bool {
        let Slice { used, was_over } = std::mem::take(self);
        was_over || used >= SLICE
    }
}

/// Shares a thread with other tasks during one long computation.
pub(crate) struct TimeSlice<'a, E> {
    env: &'a E,
    began: Mono,
    /// The length of the earlier slices, without the time of other tasks between them.
    pub used: Duration,
}

impl<'a, E: Env> TimeSlice<'a, E> {
    pub fn new(env: &'a E) -> Self {
        TimeSlice {
            env,
            began: env.clock().mono(),
            used: Duration::ZERO,
        }
    }

    /// Runs a step that cannot pause on another thread. The wait for that thread does not count.
    pub async fn offload<T: Send + 'static>(
        &mut self,
        name: &'static str,
        step: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        let clock = self.env.clock().clone();
        self.used += clock.mono().since(self.began);
        let timed = move || {
            let began = clock.mono();
            (step(), clock.mono().since(began))
        };
        let (result, took) = self.env.spawner().offload(name, timed).await;
        self.used += took;
        self.began = self.env.clock().mono();
        result
    }
}

impl<E: Env> storage::Yield for TimeSlice<'_, E> {
    async fn yield_if_due(&mut self) {
        let env = self.env;
        let used = env.clock().mono().since(self.began);
        if used >= SLICE || env.buggify("time slice is over") {
            self.used += used;
            env.spawner().give_way().await;
            self.began = env.clock().mono();
        }
    }
}
