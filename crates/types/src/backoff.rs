//! Pauses that double after each failure.

/// `first_ms`, doubled so many times, but at most `max_ms`. It never overflows.
#[must_use]
pub fn backoff_ms(first_ms: i64, doublings: u32, max_ms: i64) -> i64 {
    (first_ms.saturating_mul(2_i64.saturating_pow(doublings))).min(max_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_doubles_up_to_its_limit() {
        let pauses = [0, 1, 2, 3, u32::MAX].map(|it| backoff_ms(50, it, 300));
        assert_eq!(pauses, [50, 100, 200, 300, 300]);
    }
}
