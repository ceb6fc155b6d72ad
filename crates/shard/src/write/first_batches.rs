//! Keeps the second batch of a new producer from overtaking its first.
//!
//! A partition accepts any sequence from a producer that it does not know, because it may have
//! forgotten the producer. A producer sends several batches without waiting. So if its first batch
//! is refused for a passing reason (this broker is not the leader yet, the disk is busy), the second
//! could be appended, and the first never. The same holds if the first batch is appended, and then
//! truncated after a change of the leader.

use std::collections::BTreeMap;

use env::{Clock, Mutex};
use records::BatchHeader;
use types::{Mono, PartitionIndex, ProducerEpoch, ProducerId, Sequence, Uuid};

/// Beyond this number, the older half of the batches is forgotten.
const BATCHES_MAX: usize = 16_384;
/// A first batch is remembered at least so long. The node's own waits for credit and uploads take less.
pub const KEEP_MS: i64 = 30_000;

/// The topic id is zero if this node did not know the topic yet.
pub type Key = (ProducerId, ProducerEpoch, PartitionIndex, Uuid);

/// The batches with sequence 0 that have reached this node, and that it has not acknowledged.
#[derive(Default)]
pub struct FirstBatches(Mutex<BTreeMap<Key, Mono>>);

impl FirstBatches {
    /// The next batch can queue for any time, behind a quota or in the network. So a first batch is
    /// remembered while its producer cannot have written elsewhere and expired, with a margin.
    pub fn arrived(
        &self,
        clock: &impl Clock,
        producer_expiration_ms: i64,
        topic: Uuid,
        index: PartitionIndex,
        batch: &BatchHeader,
    ) {
        if batch.base_sequence == Sequence(0) {
            let (mut missing, keep_ms) = (self.0.lock(), KEEP_MS.max(producer_expiration_ms / 2));
            missing.insert(key(topic, index, batch), clock.mono().after_ms(keep_ms));
            if missing.len() > BATCHES_MAX {
                // By age, because clients choose the keys.
                let mut ends: Vec<Mono> = missing.values().copied().collect();
                let median = *ends.select_nth_unstable(BATCHES_MAX / 2).1;
                missing.retain(|_, end| *end > median);
            }
        }
    }

    /// `None` unless `batch` is the first of its producer.
    pub fn key_of(topic: Uuid, index: PartitionIndex, batch: &BatchHeader) -> Option<Key> {
        (batch.base_sequence == Sequence(0)).then(|| key(topic, index, batch))
    }

    pub fn acknowledged(&self, (producer, epoch, index, topic): Key) {
        for topic in [topic, Uuid::ZERO] {
            self.0.lock().remove(&(producer, epoch, index, topic));
        }
    }

    /// Whether `batch` was sent behind a first batch that is still missing.
    pub fn would_overtake(
        &self,
        clock: &impl Clock,
        topic: Uuid,
        index: PartitionIndex,
        batch: &BatchHeader,
    ) -> bool {
        let is_missing = |topic| self.0.lock().get(&key(topic, index, batch)) > Some(&clock.mono());
        batch.base_sequence > Sequence(0) && (is_missing(topic) || is_missing(Uuid::ZERO))
    }
}

fn key(topic: Uuid, index: PartitionIndex, batch: &BatchHeader) -> Key {
    (batch.producer_id, batch.producer_epoch, index, topic)
}
