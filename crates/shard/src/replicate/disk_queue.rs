//! Limits the copied bytes that wait for a follower's disk (docs/internals/replication.md).
//!
//! A network is often faster than a disk. Each sync that a producer needs would wait behind these bytes.

use std::sync::Arc;
use std::time::Duration;

use types::Mono;

/// A partition, and all partitions together, fetch on while so many full answers wait.
const ANSWERS_AHEAD: usize = 2;
/// A partition with so few waiting bytes fetches on, however many the others have.
const FEW_BYTES: usize = 64 << 10;
/// Partitions that catch up get so much more for each millisecond of a round trip.
const BYTES_PER_MS: usize = 512 << 10;
/// They get an answer after this time anyway. The waiting bytes can be for another disk, which is stuck.
const PATIENCE_MS: i64 = 1_000;

/// So many queues for each log directory catch up with their full limit. More of them share it.
const FULL_SHARES: usize = 4;
/// With a smaller part of the limit, the disk would get too many small writes.
const PARTS_MAX: usize = 16;

/// Counts the queues of a node in which partitions catch up. Each holds a clone.
pub(super) struct CatchUp {
    pub log_dirs: usize,
}

/// The copied bytes of one partition that wait for the disk.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Waiting {
    pub bytes: usize,
    /// It is outside the ISR, and tries to get in.
    pub catches_up: bool,
}

/// The waiting bytes of the partitions that a shard copies from one leader.
#[derive(Default)]
pub(super) struct DiskQueue {
    bytes: usize,
    catch_up_bytes: usize,
    catching_up: usize,
    catch_up: Option<Arc<CatchUp>>,
    /// `replica.fetch.max.bytes`
    pub partition_bytes_max: usize,
    /// `replica.fetch.response.max.bytes`
    pub answer_bytes_max: usize,
    shortest_fetch: Option<Duration>,
}

/// Since when a fetcher has been granted nothing.
#[derive(Default)]
pub(super) struct Refusal(Option<Mono>);

impl DiskQueue {
    pub fn replace(&mut self, before: Waiting, now: Waiting) {
        let catch_up = |it: Waiting| if it.catches_up { it.bytes } else { 0 };
        self.bytes = self.bytes + now.bytes - before.bytes;
        self.catch_up_bytes = self.catch_up_bytes + catch_up(now) - catch_up(before);
        self.catching_up += usize::from(now.catches_up);
        self.catching_up -= usize::from(before.catches_up);
    }

    pub fn any_catches_up(&self) -> bool {
        self.catching_up > 0
    }

    pub fn fetch_took(&mut self, time: Duration) {
        self.shortest_fetch = Some(self.shortest_fetch.map_or(time, |it| it.min(time)));
    }

    /// Whether a partition may fetch ahead of its disk.
    pub fn has_room_for(&self, own: Waiting) -> bool {
        let fits_all =
            own.bytes <= FEW_BYTES || self.bytes <= ANSWERS_AHEAD * self.answer_bytes_max;
        fits_all && own.bytes <= ANSWERS_AHEAD * self.partition_bytes_max
    }

    /// How many bytes the next answer may have for partitions that catch up.
    pub fn grant(&mut self, now: Mono, all: &Arc<CatchUp>, refusal: &mut Refusal) -> usize {
        self.catch_up = self.any_catches_up().then(|| all.clone());
        let room = self.catch_up_room();
        if room.is_none() && now < refusal.0.get_or_insert(now).after_ms(PATIENCE_MS) {
            return 0;
        }
        refusal.0 = None;
        room.unwrap_or(0) + self.share_of(self.partition_bytes_max).max(1)
    }

    /// Whether the last grant was nothing, and there is room now.
    pub fn has_reopened(&self, refusal: &Refusal) -> bool {
        refusal.0.is_some() && self.catch_up_room().is_some()
    }

    fn catch_up_room(&self) -> Option<usize> {
        let round_trip_ms = self.shortest_fetch.unwrap_or_default().as_millis() as usize;
        let limit = ANSWERS_AHEAD * self.partition_bytes_max + round_trip_ms * BYTES_PER_MS;
        self.share_of(limit.min(ANSWERS_AHEAD * self.answer_bytes_max))
            .checked_sub(self.catch_up_bytes)
    }

    fn share_of(&self, bytes: usize) -> usize {
        self.catch_up.as_ref().map_or(bytes, |all| {
            let (queues, full) = (Arc::strong_count(all) - 1, FULL_SHARES * all.log_dirs);
            bytes * full / queues.clamp(full, full * PARTS_MAX)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    fn waiting(mib: usize, catches_up: bool) -> Waiting {
        Waiting {
            bytes: mib * MIB,
            catches_up,
        }
    }

    fn queue() -> DiskQueue {
        DiskQueue {
            partition_bytes_max: MIB,
            answer_bytes_max: 10 * MIB,
            ..DiskQueue::default()
        }
    }

    fn one_disk() -> Arc<CatchUp> {
        Arc::new(CatchUp { log_dirs: 1 })
    }

    #[test]
    fn many_fetchers_share_the_limit() {
        let (all, behind) = (one_disk(), waiting(0, true));
        let mut queues = [(); 32].map(|()| queue());
        for queue in &mut queues {
            queue.replace(Waiting::default(), behind);
            queue.grant(Mono(0), &all, &mut Refusal::default());
        }
        let grants = queues
            .iter_mut()
            .map(|it| it.grant(Mono(0), &all, &mut Refusal::default()));
        assert_eq!(grants.sum::<usize>(), 12 * MIB);
        for queue in &mut queues[4..] {
            queue.replace(behind, Waiting::default());
            queue.grant(Mono(0), &all, &mut Refusal::default());
        }
        assert_eq!(
            queues[0].grant(Mono(0), &all, &mut Refusal::default()),
            3 * MIB
        );
    }

    #[test]
    fn a_full_queue_gets_one_answer_a_second() {
        let (mut queue, all, mut refusal) = (queue(), one_disk(), Refusal::default());
        queue.replace(Waiting::default(), waiting(3, true));
        let grants =
            [0, 999, 1_000, 1_001].map(|ms| queue.grant(Mono(0).after_ms(ms), &all, &mut refusal));
        assert_eq!(grants, [0, 0, MIB, 0]);
        assert!(!queue.has_reopened(&refusal));
        queue.replace(waiting(3, true), waiting(3, false));
        assert!(
            queue.has_reopened(&refusal),
            "the partition has joined the ISR"
        );
    }

    #[test]
    fn a_distant_leader_may_send_more() {
        let mut queue = queue();
        let grants = [500, 10, 500, 0].map(|ms| {
            queue.fetch_took(Duration::from_millis(ms));
            queue.grant(Mono(0), &one_disk(), &mut Refusal::default()) / MIB
        });
        assert_eq!(grants, [21, 8, 8, 3]);
    }
}
