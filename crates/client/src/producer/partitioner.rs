//! Chooses partitions for records.
//!
//! A [`Partitioner`] places records with a key, by default as the Java client does.
//! Records without a key go to one partition until a batch is full, and then to another random one
//! (KIP-794), because large batches are cheaper.

use std::collections::BTreeMap;
use std::fmt;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;

use crc_fast::CrcAlgorithm;
use env::entropy::ChaCha8Rng;
use protocol::Str;
use rand_core::Rng;

use crate::metadata::Topic;

/// Chooses the partition of a key from its bytes. Clients differ in their default, and all producers of a topic must
/// agree.
///
/// ```
/// use ottla_client::{Config, Partitioner};
///
/// // Keys stay in the partitions into which rdkafka has put them.
/// let mut config = Config::new("localhost:9092")?;
/// config.producer.partitioner = Partitioner::Crc32;
/// assert_eq!(config.producer.partitioner.partition(b"123456789", 10), 2);
/// # Ok::<(), ottla_client::Error>(())
/// ```
#[derive(Clone, Default)]
#[non_exhaustive]
pub enum Partitioner {
    /// The default of Java's client and of Ottla's.
    #[default]
    Murmur2,
    /// The default of librdkafka, and so of kcat and of Confluent's clients for Python, Go and .NET.
    Crc32,
    /// The default of Sarama, and `fnv1a` in librdkafka.
    Fnv1a,
    /// See [`Partitioner::custom`].
    Custom(Arc<dyn Fn(&[u8], i32) -> i32 + Send + Sync>),
}

// The result of a custom function depends only on its arguments, so a panic leaves no broken state.
impl UnwindSafe for Partitioner {}
impl RefUnwindSafe for Partitioner {}

impl Partitioner {
    /// `choose` gets the bytes of a key and the number of partitions. Topics that are joined need
    /// clones of the same partitioner.
    pub fn custom(choose: impl Fn(&[u8], i32) -> i32 + Send + Sync + 'static) -> Partitioner {
        Partitioner::Custom(Arc::new(choose))
    }

    /// The partition of `key` among `partitions`.
    ///
    /// # Panics
    /// If `partitions` is not positive.
    #[must_use]
    pub fn partition(&self, key: &[u8], partitions: i32) -> i32 {
        assert!(partitions > 0, "a topic has a partition");
        let among = |hash: u32| (hash % partitions as u32) as i32;
        match self {
            Partitioner::Murmur2 => partition_of_key(key, partitions),
            Partitioner::Crc32 => among(crc_fast::checksum(CrcAlgorithm::Crc32IsoHdlc, key) as u32),
            Partitioner::Fnv1a => {
                let add =
                    |hash: u32, byte: &u8| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193);
                among((key.iter().fold(0x811c_9dc5, add) as i32).unsigned_abs())
            }
            Partitioner::Custom(choose) => choose(key, partitions),
        }
    }
}

impl PartialEq for Partitioner {
    fn eq(&self, other: &Partitioner) -> bool {
        match (self, other) {
            (Partitioner::Custom(one), Partitioner::Custom(other)) => Arc::ptr_eq(one, other),
            _ => std::mem::discriminant(self) == std::mem::discriminant(other),
        }
    }
}

impl Eq for Partitioner {}

impl fmt::Debug for Partitioner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Partitioner::Murmur2 => "Murmur2",
            Partitioner::Crc32 => "Crc32",
            Partitioner::Fnv1a => "Fnv1a",
            Partitioner::Custom(_) => "Custom",
        })
    }
}

/// Kafka's hash of keys: MurmurHash2 with 32 bits and Kafka's seed.
#[must_use]
pub fn murmur2(data: &[u8]) -> u32 {
    const M: u32 = 0x5bd1_e995;
    const R: u32 = 24;
    let mut hash = 0x9747_b28c ^ data.len() as u32;
    let (chunks, rest) = data.as_chunks();
    for &chunk in chunks {
        let mut k = u32::from_le_bytes(chunk);
        k = k.wrapping_mul(M);
        k ^= k >> R;
        hash = hash.wrapping_mul(M) ^ k.wrapping_mul(M);
    }
    if !rest.is_empty() {
        for (i, byte) in rest.iter().enumerate() {
            hash ^= u32::from(*byte) << (8 * i);
        }
        hash = hash.wrapping_mul(M);
    }
    hash ^= hash >> 13;
    hash = hash.wrapping_mul(M);
    hash ^ (hash >> 15)
}

/// The partition of a key among `partitions`, with [`Partitioner::Murmur2`].
///
/// # Panics
/// If `partitions` is not positive.
#[must_use]
pub fn partition_of_key(key: &[u8], partitions: i32) -> i32 {
    assert!(partitions > 0, "a topic has a partition");
    (murmur2(key) & 0x7fff_ffff) as i32 % partitions
}

/// The current partition of each topic for records without a key.
#[derive(Debug)]
pub(super) struct Sticky {
    rng: ChaCha8Rng,
    /// The number of bytes after which to change the partition.
    bytes_max: usize,
    topics: BTreeMap<Str, (i32, usize)>,
}

impl Sticky {
    pub fn new(rng: ChaCha8Rng, bytes_max: usize) -> Sticky {
        Sticky {
            rng,
            bytes_max,
            topics: BTreeMap::new(),
        }
    }

    /// Chooses a partition for a record without a key. Prefers partitions with a leader.
    pub fn choose(&mut self, topic: &Topic, bytes: usize) -> i32 {
        let usable = |id: i32| topic.partitions.get(&id).is_some_and(|p| p.leader >= 0);
        if let Some((partition, filled)) = self.topics.get_mut(&topic.name)
            && usable(*partition)
            && *filled < self.bytes_max
        {
            *filled += bytes;
            return *partition;
        }
        let mut choices: Vec<i32> = topic.partitions.keys().copied().collect();
        if choices.iter().any(|id| usable(*id)) {
            choices.retain(|id| usable(*id));
        }
        let last = self
            .topics
            .get(&topic.name)
            .map(|(partition, _)| *partition);
        if choices.len() > 1 {
            choices.retain(|id| Some(*id) != last);
        }
        let partition = choices[self.rng.next_u32() as usize % choices.len()];
        self.topics.insert(topic.name.clone(), (partition, bytes));
        partition
    }
}

#[cfg(test)]
mod tests {
    use rand_core::SeedableRng;
    use types::{ErrorCode, Uuid};

    use super::*;
    use crate::metadata::Partition;

    /// The values of Kafka's own test (UtilsTest.testMurmur2).
    #[test]
    fn murmur2_is_that_of_the_java_client() {
        for (key, expected) in [
            ("21", -973_932_308),
            ("foobar", -790_332_482),
            ("a-little-bit-long-string", -985_981_536),
            ("a-little-bit-longer-string", -1_486_304_829),
            (
                "lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8",
                -58_897_971,
            ),
            ("abc", 479_470_107),
        ] {
            assert_eq!(murmur2(key.as_bytes()) as i32, expected, "{key}");
        }
    }

    #[test]
    fn keys_have_fixed_partitions() {
        // (-973932308 & 0x7fffffff) % 12 and so on.
        assert_eq!(partition_of_key(b"21", 12), 1_173_551_340 % 12);
        assert_eq!(partition_of_key(b"abc", 7), 479_470_107 % 7);
        assert_eq!(partition_of_key(b"", 1), 0);
    }

    #[test]
    fn keyless_records_stick_and_then_move() {
        let partition = |leader| Partition {
            error: ErrorCode::NONE,
            leader,
            leader_epoch: 0,
            replicas: vec![],
            isr: vec![],
            offline: vec![],
        };
        let mut topic = Topic {
            name: Str::from("t"),
            id: Uuid::ZERO,
            internal: false,
            partitions: [(0, partition(1)), (1, partition(-1)), (2, partition(1))].into(),
        };
        let mut sticky = Sticky::new(ChaCha8Rng::seed_from_u64(1), 100);
        let first = sticky.choose(&topic, 60);
        assert_eq!(sticky.choose(&topic, 60), first);
        let second = sticky.choose(&topic, 60);
        assert_ne!(second, first);
        assert_ne!(second, 1, "partition 1 has no leader");
        topic.partitions.insert(second, partition(-1));
        assert_eq!(
            sticky.choose(&topic, 1),
            first,
            "the second partition lost its leader"
        );
        topic.partitions.insert(first, partition(-1));
        // If no partition has a leader, any partition can be chosen.
        let anywhere = sticky.choose(&topic, 1);
        assert!((0..3).contains(&anywhere));
    }
}
