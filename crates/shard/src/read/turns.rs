//! The partitions of a consumer that is far behind take turns.
//!
//! Its fetch can ask for 50 MiB from files. The node would read them all before it sends a byte, and
//! the disk would rest while it sends. So an answer has only some of these files, and the node
//! reads the next ones meanwhile (docs/internals/storage.md).
//!
//! Of the partitions that fit into the limit of a request, the one that has waited longest goes first.

use std::collections::BTreeMap;

use types::{Mono, TopicPartition};

/// More files take no turns, because a connection would have to remember too many.
const FILES_MAX: usize = 128;
/// A connection forgets the oldest beyond so many. Its consumer has stopped asking for them.
const WAITING_MAX: usize = 2 * FILES_MAX;
/// After so long between two large fetches, answers are whole for a while. librdkafka pauses for a
/// second when its queue is full, so the size of an answer decides its rate.
const PAUSE_MS: i64 = 500;
const WHOLE_ANSWERS_MS: i64 = 5_000;

/// A read that a fetch would make.
#[derive(Clone, Copy)]
pub(crate) struct FileRead {
    pub partition: TopicPartition,
    pub bytes: usize,
    /// The first partition with records must get a batch (KIP-74).
    pub is_first: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Turn {
    Now,
    /// Probably with the next fetch.
    Next,
    Later,
}

/// The turns of one connection.
#[derive(Default)]
pub struct Turns {
    /// The partitions that were put off. A lower number has waited longer.
    waiting: BTreeMap<TopicPartition, u64>,
    numbers: u64,
    /// When a fetch last had more than one turn.
    last_large: Option<Mono>,
    whole_answers_until: Mono,
}

impl Turns {
    /// The turn of each read. A turn gets reads until it has `turn_bytes` or half of all bytes, and
    /// at least `bytes_min`.
    pub(super) fn assign(
        &mut self,
        now: Mono,
        reads: &[FileRead],
        turn_bytes: usize,
        bytes_min: usize,
    ) -> Vec<Turn> {
        let mut turns = vec![Turn::Now; reads.len()];
        let bytes: usize = reads.iter().map(|it| it.bytes).sum();
        if bytes <= turn_bytes || reads.len() > FILES_MAX || self.has_paused(now) {
            // Other fetches of the connection can ask for other partitions.
            for read in reads {
                self.waiting.remove(&read.partition);
            }
            return turns;
        }
        let turn_bytes = turn_bytes.min(bytes / 2).max(bytes_min);
        let mut in_order: Vec<_> = reads.iter().zip(&mut turns).collect();
        let number = |read: &FileRead| self.waiting.get(&read.partition).copied();
        in_order.sort_by_cached_key(|(read, _)| number(read).unwrap_or(u64::MAX));
        let (mut this, mut next) = (0, 0);
        for (read, turn) in in_order {
            if this < turn_bytes || read.is_first {
                this += read.bytes;
                self.waiting.remove(&read.partition);
                continue;
            }
            *turn = match next < turn_bytes {
                true => Turn::Next,
                false => Turn::Later,
            };
            next += read.bytes;
            self.waiting.entry(read.partition).or_insert_with(|| {
                self.numbers += 1;
                self.numbers
            });
        }
        if self.waiting.len() > WAITING_MAX {
            let oldest = self.numbers - WAITING_MAX as u64;
            self.waiting.retain(|_, number| *number > oldest);
        }
        turns
    }

    /// Notes a large fetch. Returns whether one has come after a pause lately.
    fn has_paused(&mut self, now: Mono) -> bool {
        let last = self.last_large.replace(now);
        if last.is_some_and(|last| now >= last.after_ms(PAUSE_MS)) {
            self.whole_answers_until = now.after_ms(WHOLE_ANSWERS_MS);
        }
        now < self.whole_answers_until
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use types::Uuid;

    use super::*;

    /// Each read has one byte. Returns the partitions of this turn and of the next one.
    fn fetch(turns: &mut Turns, partitions: &[i32], turn_bytes: usize) -> [Vec<i32>; 2] {
        let reads = partitions.iter().map(|index| FileRead {
            partition: TopicPartition::new(Uuid::ZERO, *index),
            bytes: 1,
            is_first: *index == partitions[0],
        });
        let assigned = turns.assign(Mono(0), &Vec::from_iter(reads), turn_bytes, 1);
        [Turn::Now, Turn::Next].map(|turn| {
            let all = partitions.iter().zip(&assigned);
            all.filter(|it| *it.1 == turn).map(|it| *it.0).collect()
        })
    }

    proptest! {
        #[test]
        fn no_order_of_the_requests_leaves_a_partition_out(
            orders in vec(Just(Vec::from_iter(0..12)).prop_shuffle(), 20),
        ) {
            let (mut turns, mut served, mut promised) = (Turns::default(), Vec::new(), Vec::new());
            for order in orders {
                let [now, next] = fetch(&mut turns, &order, 3);
                prop_assert!(now.len() <= 4 && now[0] == order[0] && next.len() == 3);
                prop_assert!(promised.iter().all(|it| now.contains(it)));
                fetch(&mut turns, &[100, 101], 3);
                promised = next;
                served.push(now);
            }
            for fetches in served.windows(5) {
                prop_assert!((0..12).all(|it| fetches.concat().contains(&it)));
            }
        }
    }

    #[test]
    fn few_bytes_and_very_many_files_take_no_turns() {
        for (files, now) in [(3, 3), (4, 2), (8, 3), (128, 3), (129, 129)] {
            let [served, _] = fetch(&mut Turns::default(), &Vec::from_iter(0..files), 3);
            assert_eq!(served.len(), now);
        }
    }

    #[test]
    fn a_pause_counts_for_five_seconds() {
        let mut turns = Turns::default();
        for ms in [9_000].into_iter().chain((10_000..20_000).step_by(100)) {
            assert_eq!(
                turns.has_paused(Mono(0).after_ms(ms)),
                (10_000..15_000).contains(&ms)
            );
        }
    }

    #[test]
    fn a_connection_remembers_few_partitions() {
        let mut turns = Turns::default();
        for first in (0..10_000).step_by(100) {
            fetch(&mut turns, &Vec::from_iter(first..first + 100), 3);
            assert!((97..=WAITING_MAX).contains(&turns.waiting.len()));
        }
    }
}
