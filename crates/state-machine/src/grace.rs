//! Holds back the timers of a core after its process has stood still.
//!
//! The heartbeats of that time still wait in the sockets. If the timers came first, the core would
//! fence brokers, remove members and abort transactions for its own fault.
//!
//! A pause shows as a timer that is late. One that ends just at a deadline would not show. So the host
//! also wakes the core halfway to each deadline.

use std::time::Duration;

use types::{Mono, sometimes};

/// A timer that is later than this shows that the core could not run.
const LATE: Duration = Duration::from_millis(100);
/// The timers wait as long as the first was late, up to this. A client may have to connect again.
const GRACE_MAX: Duration = Duration::from_secs(5);
/// A process that swaps stops again and again. But no timer may be put off for ever.
const GRACES_MAX: u8 = 3;

#[derive(Debug, Default)]
pub struct Grace {
    awake_at: Mono,
    /// When the host has promised to wake the core.
    wake_at: Option<Mono>,
    until: Mono,
    /// How often the first timer has waited.
    graces: u8,
}

impl Grace {
    #[must_use]
    pub fn new(now: Mono) -> Grace {
        Grace {
            awake_at: now,
            ..Grace::default()
        }
    }

    /// Call it before the core does anything. `deadline` is that of its first timer. Returns the end of
    /// the grace, if one begins.
    pub fn awake(&mut self, now: Mono, deadline: impl FnOnce() -> Option<Mono>) -> Option<Mono> {
        let away = now.since(std::mem::replace(&mut self.awake_at, now));
        let wake_at = self.wake_at.take();
        if away < LATE {
            return None;
        }
        let deadline = deadline()?;
        if deadline > self.until {
            self.graces = 0;
        }
        let due = self.delay(deadline);
        let late = now.since(wake_at.map_or(due, |at| at.min(due))).min(away);
        (late >= LATE && self.graces < GRACES_MAX).then(|| {
            sometimes!(Uncommon: "a coordinator holds back its timers after a pause");
            self.until = now.after(late.min(GRACE_MAX)).max(self.until);
            self.graces += 1;
            self.until
        })
    }

    /// When a timer fires.
    #[must_use]
    pub fn delay(&self, deadline: Mono) -> Mono {
        deadline.max(self.until)
    }

    /// When the host must wake a core that has work at `deadline`. Call it after each step.
    pub fn wake_before(&mut self, deadline: Mono) -> Mono {
        let half = deadline.since(self.awake_at) / 2;
        *self.wake_at.insert(match half >= LATE {
            true => self.awake_at.after(half),
            false => deadline,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// When a timer for 1,000 ms fires, if the core runs at these times.
    fn fires_at(times_ms: &[i64]) -> u128 {
        let (mut grace, timer) = (Grace::default(), Mono(0).after_ms(1_000));
        for ms in times_ms {
            grace.awake(Mono(0).after_ms(*ms), || Some(timer));
        }
        grace.delay(timer).since(Mono(0)).as_millis()
    }

    #[test]
    fn a_timer_waits_as_long_as_it_was_late() {
        assert_eq!(fires_at(&[1_099]), 1_000);
        assert_eq!(fires_at(&[1_300]), 1_600);
        assert_eq!(fires_at(&[60_000]), 65_000);
    }

    #[test]
    fn a_pause_that_ends_at_a_deadline_is_noticed() {
        let (mut grace, timer) = (Grace::default(), Mono(0).after_ms(1_000));
        assert_eq!(grace.wake_before(timer), Mono(0).after_ms(500));
        let until = grace.awake(timer, || Some(timer));
        assert_eq!(until, Some(Mono(0).after_ms(1_500)));
    }

    #[test]
    fn a_timer_waits_three_times_at_most() {
        assert_eq!(fires_at(&[2_000, 2_500, 3_000]), 3_000);
        assert_eq!(fires_at(&[2_000, 10_000, 20_000, 30_000]), 25_000);
    }

    #[test]
    fn a_core_that_is_busy_with_its_timers_goes_on() {
        assert_eq!(fires_at(&[1_000, 1_090, 1_180, 1_270]), 1_000);
    }
}
