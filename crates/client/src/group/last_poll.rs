//! When the application was last in a poll. The heartbeats leave the group if that is too long ago.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use env::{Clock, Either, Mutex, race};
use types::Mono;

#[derive(Clone, Debug, Default)]
pub(super) struct LastPoll(Arc<Mutex<Mono>>);

impl LastPoll {
    pub fn age(&self, now: Mono) -> Duration {
        now.since(*self.0.lock())
    }

    /// Keeps the age below `age_max` while `poll` runs, because a poll can wait long for a broker.
    /// A flag would not do: an application can hold this future and never drive it again.
    pub async fn during<T>(
        &self,
        clock: &impl Clock,
        age_max: Duration,
        poll: impl Future<Output = T>,
    ) -> T {
        let Either::Second(result) = race(self.renew(clock, age_max / 2), poll).await;
        *self.0.lock() = clock.mono();
        result
    }

    async fn renew(&self, clock: &impl Clock, interval: Duration) -> Infallible {
        loop {
            let now = clock.mono();
            *self.0.lock() = now;
            clock.sleep_until(now.after(interval).after_ms(1)).await;
        }
    }
}
