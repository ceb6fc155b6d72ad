//! Limits the bytes per second that replicas outside the ISR copy.

use std::sync::atomic::{AtomicU64, Ordering};

use types::Mono;

const SECOND_NS: u64 = 1_000_000_000;

/// A token bucket that holds the bytes of one second.
#[derive(Default)]
pub(crate) struct Throttle {
    /// When the bytes so far are paid for.
    paid_at: AtomicU64,
}

impl Throttle {
    /// When more bytes may be copied, if not now.
    pub fn closed_until(&self, now: Mono) -> Option<Mono> {
        Some(Mono(self.paid_at.load(Ordering::Relaxed))).filter(|at| *at > now)
    }

    pub fn charge(&self, now: Mono, bytes: usize, bytes_per_second: u64) {
        // With a tiny rate, one batch would keep the throttle closed long after the rate is raised.
        const COST_NS_MAX: u64 = 10 * SECOND_NS;
        let cost = (bytes as u64).saturating_mul(SECOND_NS) / bytes_per_second.max(1);
        (self.paid_at).fetch_max(now.0.saturating_sub(SECOND_NS), Ordering::Relaxed);
        (self.paid_at).fetch_add(cost.min(COST_NS_MAX), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_idle_throttle_saves_one_second() {
        let (throttle, now) = (Throttle::default(), Mono(60 * SECOND_NS));
        throttle.charge(now, 1_000, 1_000);
        assert_eq!(throttle.closed_until(now), None);
        throttle.charge(now, 500, 1_000);
        assert_eq!(throttle.closed_until(now), Some(now.after_ms(500)));
    }
}
