//! Limits the memory in which the logs of a shard keep their newest batches.
//!
//! The logs that have such batches stand in a queue. While the memory is above the limit, the first
//! one drops the older half of its batches, and goes to the end if it has more. So a few busy logs
//! keep their newest batches, and of thousands of logs the ones that wrote last do.

use std::collections::{BTreeMap, VecDeque};

use types::TopicPartition;

/// When a consumer or a follower last fetched from a log. Without any, the log keeps no batches for readers.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Demand {
    /// Since the last check of retention.
    Recent,
    /// In the interval before.
    Earlier,
    None,
}

impl Demand {
    /// The same after one more check.
    pub fn older(self) -> Demand {
        match self {
            Demand::Recent => Demand::Earlier,
            Demand::Earlier | Demand::None => Demand::None,
        }
    }
}

pub(crate) struct Tails {
    bytes_max: usize,
    /// The sum of `counted`.
    bytes: usize,
    /// The memory of each log in the queue. A log can have less by now, or be gone.
    counted: BTreeMap<TopicPartition, usize>,
    queue: VecDeque<TopicPartition>,
}

impl Tails {
    pub fn new(bytes_max: usize) -> Tails {
        Tails {
            bytes_max,
            bytes: 0,
            counted: BTreeMap::new(),
            queue: VecDeque::new(),
        }
    }

    /// A log has `bytes` in memory.
    pub fn note(&mut self, partition: TopicPartition, bytes: usize) {
        if let Some(counted) = self.counted.get_mut(&partition) {
            self.bytes -= std::mem::replace(counted, bytes);
        } else if bytes > 0 {
            self.counted.insert(partition, bytes);
            self.queue.push_back(partition);
        }
        self.bytes += bytes;
    }

    /// Forgets the logs that are gone. Below the limit, nothing else does.
    pub fn retain(&mut self, exists: impl Fn(&TopicPartition) -> bool) {
        self.queue.retain(&exists);
        self.counted.retain(|partition, _| exists(partition));
        self.bytes = self.counted.values().sum();
    }

    /// Keeps the limit. `shrink` reduces a log to at most some bytes, and returns what it has left.
    pub fn trim(&mut self, mut shrink: impl FnMut(TopicPartition, usize) -> usize) {
        while self.bytes > self.bytes_max {
            let partition = self.queue.pop_front().expect("some log has the memory");
            let bytes = self.counted.remove(&partition).expect("it was counted");
            self.bytes -= bytes;
            self.note(partition, shrink(partition, bytes / 2));
        }
    }
}

#[cfg(test)]
mod tests {
    use types::Uuid;

    use super::*;

    fn log(number: i32) -> TopicPartition {
        TopicPartition::new(Uuid::ZERO, number)
    }

    /// Each of `writes` adds 10 bytes to a log. Returns what the logs keep.
    fn kept(bytes_max: usize, writes: impl Iterator<Item = i32>) -> BTreeMap<i32, usize> {
        let (mut tails, mut logs) = (Tails::new(bytes_max), BTreeMap::new());
        for number in writes {
            *logs.entry(number).or_default() += 10;
            tails.note(log(number), logs[&number]);
            tails.trim(|id, bytes| {
                logs.insert(id.partition.0, bytes / 10 * 10);
                logs[&id.partition.0]
            });
            assert!(logs.values().sum::<usize>() <= bytes_max);
        }
        logs.retain(|_, bytes| *bytes > 0);
        logs
    }

    #[test]
    fn of_many_logs_the_last_writers_keep_their_batches() {
        let kept = kept(30, (0..100).chain(0..50));
        assert_eq!(kept, BTreeMap::from([(47, 10), (48, 10), (49, 10)]));
    }

    #[test]
    fn deleted_logs_are_forgotten() {
        let mut tails = Tails::new(100);
        (0..9).for_each(|number| tails.note(log(number), 10));
        tails.retain(|it| *it == log(4));
        assert_eq!((tails.bytes, tails.counted.len()), (10, 1));
        assert_eq!(tails.queue, [log(4)]);
    }

    #[test]
    fn a_few_busy_logs_share_the_memory() {
        let kept = kept(1_000, (0..4).cycle().take(4_000));
        assert_eq!(kept.len(), 4);
        assert!(kept.values().all(|bytes| *bytes >= 100), "{kept:?}");
    }
}
