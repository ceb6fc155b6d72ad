//! Keeps a wall clock that jumps ahead from deleting anything early.
//!
//! A *jump* is time that the wall clock has gained on the monotonic clock. A machine that wakes from
//! sleep has one, too. A node cannot know whether its clock was wrong before the jump or is wrong after
//! it. So a jump lengthens each time limit, until that limit has passed on the monotonic clock.
//!
//! An example with a retention of 7 days, and a jump of a year on Monday: until the next Monday, the
//! retention is a year and 7 days. So the records from before the jump expire when they would have without
//! it. Then it is 7 days again, just when the first records from after the jump are that old. A jump back
//! cancels earlier jumps ahead.
//!
//! A start cannot tell a jump from the time in which the node was down. If the clock shows over an hour
//! more than the node last saw, that counts as a jump for the first hour. So there is time to correct the
//! clock, and a node that was really down for days keeps its records only one hour longer.

use bytes::{Buf, BufMut, Bytes};
use env::{Clock, Mutex};
use types::Now;

/// The two clocks are not read at the same instant.
const JUMP_MS_MIN: i64 = 100;
/// A shorter gap between two processes counts as time that has passed.
const DOWNTIME_MS_MAX: i64 = 3_600_000;
/// For so long, a longer gap counts as a jump.
const DOWNTIME_LIFETIME_MS: i64 = 3_600_000;
/// With so many, the stored form fits into a sector.
const JUMPS_MAX: usize = 16;
const STORED_BYTES: usize = 12 + 24 * JUMPS_MAX;

#[derive(Debug, Default)]
pub struct ClockJumps(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// The wall clock minus the monotonic clock, after the last jump.
    offset_ms: Option<i64>,
    /// The oldest first.
    jumps: Vec<Jump>,
    is_off: bool,
}

#[derive(Clone, Copy, Debug)]
struct Jump {
    ms: i64,
    /// On the monotonic clock. It is negative for a jump that an earlier process has seen.
    at_ms: i64,
    /// It lengthens no limit for longer than this.
    lifetime_ms: i64,
}

impl ClockJumps {
    /// By how much to lengthen a time limit of `limit_ms`. Read the wall clock before this call, so that
    /// no jump comes in between.
    pub fn lead_ms(&self, clock: &impl Clock, limit_ms: i64) -> i64 {
        let mut state = self.0.lock();
        state.lead_ms(read(clock), limit_ms)
    }

    /// `limit_ms` and its [`ClockJumps::lead_ms`].
    pub fn lengthen(&self, clock: &impl Clock, limit_ms: i64) -> i64 {
        limit_ms.saturating_add(self.lead_ms(clock, limit_ms))
    }

    /// From now on, the wall clock alone counts. A simulation lets days pass in this way.
    pub fn switch_off(&self) {
        self.0.lock().is_off = true;
    }

    /// What the next process needs for [`ClockJumps::restore`]. It always has the same length.
    pub fn encode(&self, clock: &impl Clock) -> Bytes {
        let mut state = self.0.lock();
        state.encode(read(clock))
    }

    /// Call this before the other methods. Damaged bytes are ignored.
    pub fn restore(&self, clock: &impl Clock, stored: &[u8]) {
        let mut state = self.0.lock();
        state.restore(read(clock), stored);
    }
}

/// A pause between the two calls looks like a jump ahead, which the next reading cancels.
fn read(clock: &impl Clock) -> Now {
    let mono = clock.mono();
    let wall = clock.wall();
    Now { mono, wall }
}

impl State {
    fn lead_ms(&mut self, now: Now, limit_ms: i64) -> i64 {
        let now_ms = self.observe(now);
        if self.is_off {
            return 0;
        }
        let counts = |it: &&Jump| now_ms.saturating_sub(it.at_ms) <= limit_ms.min(it.lifetime_ms);
        (self.jumps.iter().filter(counts)).fold(0, |sum, it| sum.saturating_add(it.ms))
    }

    /// Returns the monotonic time in milliseconds.
    fn observe(&mut self, now: Now) -> i64 {
        let now_ms = (now.mono.0 / 1_000_000).cast_signed();
        let offset_ms = now.wall.0.saturating_sub(now_ms);
        let by_ms = offset_ms.saturating_sub(*self.offset_ms.get_or_insert(offset_ms));
        if by_ms >= JUMP_MS_MIN {
            self.offset_ms = Some(offset_ms);
            self.add(by_ms, now_ms, i64::MAX);
        } else if by_ms <= -JUMP_MS_MIN {
            self.offset_ms = Some(offset_ms);
            self.cancel(by_ms.saturating_neg());
        }
        now_ms
    }

    fn add(&mut self, ms: i64, at_ms: i64, lifetime_ms: i64) {
        (self.jumps).retain(|it| at_ms.saturating_sub(it.at_ms) <= it.lifetime_ms);
        self.jumps.push(Jump {
            ms,
            at_ms,
            lifetime_ms,
        });
        if self.jumps.len() > JUMPS_MAX {
            // The jump that is nearest to the next one joins it, and so counts a little longer.
            let distance = |at: &usize| self.jumps[at + 1].at_ms - self.jumps[*at].at_ms;
            let at = (0..JUMPS_MAX).min_by_key(distance).unwrap_or(0);
            let earlier = self.jumps.remove(at);
            let later = &mut self.jumps[at];
            later.ms = later.ms.saturating_add(earlier.ms);
            later.lifetime_ms = later.lifetime_ms.max(earlier.lifetime_ms);
        }
    }

    fn cancel(&mut self, mut ms: i64) {
        while ms > 0
            && let Some(last) = self.jumps.last_mut()
        {
            let taken = ms.min(last.ms);
            (last.ms, ms) = (last.ms - taken, ms - taken);
            self.jumps.pop_if(|it| it.ms < JUMP_MS_MIN);
        }
    }

    /// The wall clock; for each jump its size, its age and its `lifetime_ms`; zeros; a checksum.
    fn encode(&mut self, now: Now) -> Bytes {
        let (now_ms, mut bytes) = (self.observe(now), Vec::with_capacity(STORED_BYTES));
        bytes.put_i64(now.wall.0);
        for jump in &self.jumps {
            bytes.put_i64(jump.ms);
            bytes.put_i64(now_ms.saturating_sub(jump.at_ms));
            bytes.put_i64(jump.lifetime_ms);
        }
        bytes.resize(STORED_BYTES - 4, 0);
        bytes.put_u32(records::crc32c(&bytes));
        bytes.into()
    }

    fn restore(&mut self, now: Now, stored: &[u8]) {
        let now_ms = self.observe(now);
        let Some((mut body, crc)) = stored.split_last_chunk() else {
            return;
        };
        if stored.len() != STORED_BYTES || records::crc32c(body) != u32::from_be_bytes(*crc) {
            return;
        }
        let gap_ms = now.wall.0.saturating_sub(body.get_i64());
        let passed_ms = match gap_ms {
            0..=DOWNTIME_MS_MAX => gap_ms,
            _ => 0,
        };
        while body.has_remaining() {
            let [ms, age_ms, lifetime_ms] = [(); 3].map(|()| body.get_i64());
            let at_ms = now_ms.saturating_sub(age_ms.saturating_add(passed_ms));
            if ms > 0 {
                self.add(ms, at_ms, lifetime_ms);
            }
        }
        if gap_ms > DOWNTIME_MS_MAX {
            self.add(gap_ms, now_ms, DOWNTIME_LIFETIME_MS);
        }
        self.cancel(gap_ms.saturating_neg());
    }
}

#[cfg(test)]
mod tests {
    use types::{Mono, Wall};

    use super::*;

    const HOUR: i64 = 3_600_000;
    const DAY: i64 = 24 * HOUR;
    const YEAR: i64 = 365 * DAY;

    fn at(mono_ms: i64, wall_ms: i64) -> Now {
        let (mono, wall) = (Mono(0).after_ms(mono_ms), Wall(wall_ms));
        Now { mono, wall }
    }

    fn after_a_jump_on_the_first_day() -> State {
        let mut state = State::default();
        assert_eq!(state.lead_ms(at(0, 0), DAY), 0);
        assert_eq!(state.lead_ms(at(DAY, DAY + YEAR), DAY), YEAR);
        state
    }

    #[test]
    fn a_jump_counts_until_the_limit_has_passed() {
        let mut state = after_a_jump_on_the_first_day();
        let now = at(3 * DAY, 3 * DAY + YEAR);
        let leads = [DAY, 2 * DAY, 7 * DAY].map(|limit| state.lead_ms(now, limit));
        assert_eq!(leads, [0, YEAR, YEAR]);
        let corrected = at(3 * DAY, 3 * DAY + 7);
        assert_eq!(state.lead_ms(corrected, 7 * DAY), 0);
    }

    #[test]
    fn many_jumps_are_all_kept() {
        let mut state = State::default();
        let leads = (0..100).map(|n| state.lead_ms(at(n * HOUR, n * DAY), YEAR));
        assert!(leads.eq((0..100).map(|n| n * (DAY - HOUR))));
        assert_eq!(state.encode(at(99 * HOUR, 99 * DAY)).len(), STORED_BYTES);
    }

    #[test]
    fn a_restart_remembers_jumps_and_distrusts_a_long_gap_for_an_hour() {
        let last = 2 * DAY + YEAR;
        let stored = after_a_jump_on_the_first_day().encode(at(2 * DAY, last));
        let leads = |wall, stored: &[u8]| {
            let mut state = State::default();
            state.restore(at(0, wall), stored);
            [0, 2 * HOUR, 7 * DAY].map(|ms| state.lead_ms(at(ms, wall + ms), 7 * DAY))
        };
        assert_eq!(leads(last + HOUR, &stored), [YEAR, YEAR, 0]);
        assert_eq!(leads(last + YEAR, &stored), [2 * YEAR, YEAR, 0]);
        assert_eq!(leads(2 * DAY, &stored), [0; 3], "the clock is right again");
        let mut damaged = stored.to_vec();
        damaged[9] ^= 1;
        assert_eq!(leads(last, &damaged), [0; 3]);
        assert_eq!(leads(last, &stored[..3]), [0; 3]);
    }
}
