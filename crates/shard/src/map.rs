//! Which shard owns a partition. That is fixed for the life of the process.
//!
//! The partitions of a topic go round the shards, and their leaders go round the brokers. With twelve
//! of both, all leaders of a broker would meet in one shard. So the round moves on by one shard whenever
//! that pattern would repeat.

use std::sync::OnceLock;

use types::TopicPartition;

pub struct ShardMap {
    shards: usize,
    /// After how many partitions the pattern repeats, if it leaves shards out.
    period: OnceLock<Option<usize>>,
}

impl ShardMap {
    pub fn new(shards: usize) -> ShardMap {
        ShardMap {
            shards,
            period: OnceLock::new(),
        }
    }

    /// Call it before a shard gets a partition. Only the first call has an effect.
    pub fn fix(&self, brokers: impl FnOnce() -> usize) {
        self.period.get_or_init(|| {
            let brokers = brokers().max(1);
            let mut rounds = (1..self.shards).map(|it| it * brokers);
            rounds.find(|it| it.is_multiple_of(self.shards))
        });
    }

    pub fn shard_of(&self, partition: &TopicPartition) -> usize {
        let place = place_among(partition, self.shards);
        match self.period.get() {
            Some(Some(period)) => {
                (place + partition.partition.0.unsigned_abs() as usize / period) % self.shards
            }
            _ => place,
        }
    }
}

/// Spreads the partitions of each topic evenly over so many places.
pub fn place_among(partition: &TopicPartition, places: usize) -> usize {
    let id = u128::from_be_bytes(partition.topic_id.0);
    let folded = (id as u64) ^ ((id >> 64) as u64);
    (folded.wrapping_add(partition.partition.0 as u64) % places as u64) as usize
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use types::Uuid;

    use super::*;

    #[test]
    fn the_leaders_of_each_broker_use_all_shards() {
        for (brokers, shards) in
            (1..=12).flat_map(|it| [1, 2, 8, 12, 48].map(|shards| (it, shards)))
        {
            let map = ShardMap::new(shards);
            map.fix(|| brokers);
            map.fix(|| brokers + 1);
            for first in 0..brokers {
                let led = (first..).step_by(brokers).take(shards);
                let used =
                    BTreeSet::from_iter(led.map(|index| {
                        map.shard_of(&TopicPartition::new(Uuid([7; 16]), index as i32))
                    }));
                assert_eq!(used.len(), shards, "{brokers} brokers");
            }
        }
    }
}
