//! Limits the copied bytes that wait for a follower's disk (docs/decisions/0084-followers-fetch-ahead.md).
//!
//! A network is often faster than a disk. Each sync that a producer needs would wait behind these bytes.

use std::time::Duration;

use types::{Mono, mutant};

/// A partition, and all partitions together, fetch on while so many full answers wait.
const ANSWERS_AHEAD: usize = 2;
/// A partition with so few waiting bytes fetches on, however many the others have.
const FEW_BYTES: usize = 64 << 10;
/// Partitions that catch up get so much more for each millisecond of a round trip.
const BYTES_PER_MS: usize = 512 << 10;
/// They get an answer after this time anyway. The waiting bytes can be for another disk, which is stuck.
const PATIENCE_MS: i64 = 1_000;

/// The copied bytes of one partition that wait for the disk.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Waiting {
    pub bytes: usize,
    pub is_outside_isr: bool,
}

/// The waiting bytes of all partitions of a fetcher.
#[derive(Default)]
pub(super) struct DiskQueue {
    bytes: usize,
    catch_up_bytes: usize,
    /// `replica.fetch.max.bytes`
    pub partition_bytes_max: usize,
    /// `replica.fetch.response.max.bytes`
    pub answer_bytes_max: usize,
    shortest_fetch: Option<Duration>,
    closed_since: Option<Mono>,
}

impl DiskQueue {
    pub fn replace(&mut self, before: Waiting, now: Waiting) {
        let catch_up = |it: Waiting| if it.is_outside_isr { it.bytes } else { 0 };
        self.bytes = self.bytes + now.bytes - before.bytes;
        self.catch_up_bytes = self.catch_up_bytes + catch_up(now) - catch_up(before);
    }

    pub fn fetch_took(&mut self, time: Duration) {
        self.shortest_fetch = Some(self.shortest_fetch.map_or(time, |it| it.min(time)));
    }

    /// Whether a partition may fetch ahead of its disk.
    pub fn has_room_for(&self, own: Waiting) -> bool {
        let fits_all =
            own.bytes <= FEW_BYTES || self.bytes <= ANSWERS_AHEAD * self.answer_bytes_max;
        (fits_all && own.bytes <= ANSWERS_AHEAD * self.partition_bytes_max)
            || mutant!("REP-ahead/f")
    }

    /// How many bytes the next answer may have for partitions that catch up.
    pub fn grant(&mut self, now: Mono) -> usize {
        let room = self.catch_up_room();
        if room.is_none() && now < self.closed_since.get_or_insert(now).after_ms(PATIENCE_MS) {
            return 0;
        }
        self.closed_since = None;
        room.unwrap_or(0) + self.partition_bytes_max.max(1)
    }

    /// Whether the last grant was nothing, and there is room now.
    pub fn has_reopened(&self) -> bool {
        self.closed_since.is_some() && self.catch_up_room().is_some()
    }

    fn catch_up_room(&self) -> Option<usize> {
        let round_trip_ms = self.shortest_fetch.unwrap_or_default().as_millis() as usize;
        let limit = ANSWERS_AHEAD * self.partition_bytes_max + round_trip_ms * BYTES_PER_MS;
        let used = if mutant!("REP-catch-up") {
            0
        } else {
            self.catch_up_bytes
        };
        limit
            .min(ANSWERS_AHEAD * self.answer_bytes_max)
            .checked_sub(used)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    fn waiting(mib: usize, is_outside_isr: bool) -> Waiting {
        Waiting {
            bytes: mib * MIB,
            is_outside_isr,
        }
    }

    fn queue() -> DiskQueue {
        DiskQueue {
            partition_bytes_max: MIB,
            answer_bytes_max: 10 * MIB,
            ..DiskQueue::default()
        }
    }

    #[test]
    fn a_full_queue_gets_one_answer_a_second() {
        let mut queue = queue();
        queue.replace(Waiting::default(), waiting(3, true));
        let grants = [0, 999, 1_000, 1_001].map(|ms| queue.grant(Mono(0).after_ms(ms)));
        assert_eq!(grants, [0, 0, MIB, 0]);
        assert!(!queue.has_reopened());
        queue.replace(waiting(3, true), waiting(3, false));
        assert!(queue.has_reopened(), "the partition has joined the ISR");
    }

    #[test]
    fn a_distant_leader_may_send_more() {
        let mut queue = queue();
        let grants = [500, 10, 500, 0].map(|ms| {
            queue.fetch_took(Duration::from_millis(ms));
            queue.grant(Mono(0)) / MIB
        });
        assert_eq!(grants, [21, 8, 8, 3]);
    }
}
