//! In any period, a user gets no more than its quota, its burst and one request (Q1).

use std::time::Duration;

use types::Mono;

use super::Judge;

/// The clock of a node runs at most so many times as fast as that of a client, or as slowly.
/// A fault changes its rate by up to 20 %, and that of a client is off by up to 5 %.
pub const CLOCK_RATIO_MAX: f64 = 1.32;

/// What one process of a node has served to a user that sends one request at a time.
#[derive(Debug)]
pub struct Usage {
    bytes_per_second: f64,
    burst_seconds: f64,
    /// When each request was sent, and its bytes.
    served: Vec<(Mono, usize)>,
}

impl Usage {
    /// Nothing is served yet.
    #[must_use]
    pub fn new(bytes_per_second: u64, burst_seconds: usize) -> Usage {
        Usage {
            bytes_per_second: bytes_per_second as f64,
            burst_seconds: burst_seconds as f64,
            served: Vec::new(),
        }
    }

    /// A request is answered. All earlier ones must be paid for.
    pub fn add(&mut self, sent: Mono, answered: Mono, bytes: usize, judge: &mut Judge) {
        let mut sum = 0;
        for (since, bytes) in self.served.iter().rev() {
            sum += bytes;
            let period = answered.since(*since);
            let seconds = period.as_secs_f64() * CLOCK_RATIO_MAX + self.burst_seconds;
            judge.check("Q1", sum as f64 <= seconds * self.bytes_per_second, || {
                format!(
                    "{sum} bytes and another request in {period:?}, with a quota of {} a second",
                    self.bytes_per_second
                )
            });
        }
        self.served.push((sent, bytes));
    }
}

/// A throttled answer is sent at once, and then the connection is muted (KIP-219). If the next answer comes
/// sooner, the node has not muted it, or has held the first answer back and makes the client wait twice.
pub fn judge_wait(throttle_ms: i32, next_answer: Duration, judge: &mut Judge) {
    const TRANSIT_MS_MAX: f64 = 100.0;
    let waited_ms = next_answer.as_secs_f64() * 1_000.0 * CLOCK_RATIO_MAX + TRANSIT_MS_MAX;
    judge.check("Q1", f64::from(throttle_ms) <= waited_ms, || {
        format!("a fetch is told to wait for {throttle_ms} ms, and the next answer comes after {next_answer:?}")
    });
}
