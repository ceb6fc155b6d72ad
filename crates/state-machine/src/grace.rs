//! Holds back the timers of a core after its process has stood still.
//!
//! The heartbeats of that time still wait in the sockets. If the timers came first, the core would
//! fence brokers, remove members and abort transactions for its own fault.

use std::time::Duration;

use types::{Mono, mutant, sometimes};

/// A timer that is later than this shows that the core could not run.
const LATE: Duration = Duration::from_millis(100);
/// The timers wait as long as the first was late, up to this. A client may have to connect again.
const GRACE_MAX: Duration = Duration::from_secs(5);
/// A process that swaps stops again and again. But no timer may be put off for ever.
const GRACES_MAX: u8 = 3;

#[derive(Default)]
pub(crate) struct Grace {
    awake_at: Mono,
    until: Mono,
    /// How often the first timer has waited.
    graces: u8,
}

impl Grace {
    pub fn new(now: Mono) -> Grace {
        Grace {
            awake_at: now,
            ..Grace::default()
        }
    }

    /// Call it before the core does anything. `deadline` is that of its first timer.
    pub fn awake(&mut self, now: Mono, deadline: impl FnOnce() -> Option<Mono>) {
        let away = now.since(std::mem::replace(&mut self.awake_at, now));
        if away < LATE || mutant!("OWN-paused") {
            return;
        }
        let Some(deadline) = deadline() else { return };
        if deadline > self.until {
            self.graces = 0;
        }
        let late = now.since(self.delay(deadline)).min(away);
        if late >= LATE && self.graces < GRACES_MAX {
            sometimes!(Uncommon: "a coordinator holds back its timers after a pause");
            self.until = now.after(late.min(GRACE_MAX));
            self.graces += 1;
        }
    }

    /// When a timer fires.
    pub fn delay(&self, deadline: Mono) -> Mono {
        deadline.max(self.until)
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
    fn a_timer_waits_three_times_at_most() {
        assert_eq!(fires_at(&[2_000, 2_500, 3_000]), 3_000);
        assert_eq!(fires_at(&[2_000, 10_000, 20_000, 30_000]), 25_000);
    }

    #[test]
    fn a_core_that_is_busy_with_its_timers_goes_on() {
        assert_eq!(fires_at(&[1_000, 1_090, 1_180, 1_270]), 1_000);
    }
}
