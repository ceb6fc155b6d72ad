//! Limits the bytes per second of a transfer, such as the copy that a replica outside the ISR makes.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use types::Mono;

const SECOND_NS: u64 = 1_000_000_000;

/// A token bucket that holds the bytes of one second.
#[derive(Default)]
pub struct Throttle {
    /// When the bytes so far are paid for.
    paid_at: AtomicU64,
}

impl Throttle {
    /// When more bytes may be copied, if not now.
    pub fn closed_until(&self, now: Mono) -> Option<Mono> {
        Some(Mono(self.paid_at.load(Ordering::Relaxed))).filter(|at| *at > now)
    }

    pub fn charge(&self, now: Mono, bytes: usize, bytes_per_second: u64) {
        (self.paid_at).fetch_max(now.0.saturating_sub(SECOND_NS), Ordering::Relaxed);
        (self.paid_at).fetch_add(cost_ns(bytes, bytes_per_second), Ordering::Relaxed);
    }

    /// Charges what a read is expected to return. Only the read of a file learns the true size.
    pub fn charge_ahead(
        self: &Arc<Self>,
        now: Mono,
        bytes: usize,
        bytes_per_second: u64,
    ) -> Deposit {
        self.charge(now, bytes, bytes_per_second);
        Deposit {
            throttle: self.clone(),
            bytes,
            bytes_per_second,
        }
    }
}

/// What a throttle has charged for a read that has not run yet.
pub struct Deposit {
    throttle: Arc<Throttle>,
    bytes: usize,
    bytes_per_second: u64,
}

impl Deposit {
    /// The read has returned so many bytes. That can be more, because its first batch comes whole.
    pub fn settle(self, bytes: usize) {
        let [paid, due] = [self.bytes, bytes].map(|it| cost_ns(it, self.bytes_per_second));
        let paid_at = &self.throttle.paid_at;
        if due > paid {
            paid_at.fetch_add(due - paid, Ordering::Relaxed);
        } else if due < paid {
            paid_at.fetch_sub(paid - due, Ordering::Relaxed);
        }
    }
}

fn cost_ns(bytes: usize, bytes_per_second: u64) -> u64 {
    // With a tiny rate, one batch would keep the throttle closed long after the rate is raised.
    const COST_NS_MAX: u64 = 10 * SECOND_NS;
    ((bytes as u64).saturating_mul(SECOND_NS) / bytes_per_second.max(1)).min(COST_NS_MAX)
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
