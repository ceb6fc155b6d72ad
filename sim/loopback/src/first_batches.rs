//! Keeps the later batches of a new producer behind a first one that a hook has refused.
//!
//! A node does this for the batches that it refuses itself. It never sees those of a hook.

use std::collections::BTreeSet;

use protocol::{ProduceRequest, Str};
use records::BatchHeader;
use types::{ProducerEpoch, ProducerId, Sequence, Uuid};

/// A request names a topic by its name or by its id.
type Key = (ProducerId, ProducerEpoch, Str, Uuid, i32);

/// The batches with sequence 0 that the client of one connection must send again.
#[derive(Default)]
pub(crate) struct FirstBatches(BTreeSet<Key>);

impl FirstBatches {
    /// Whether the request has a batch that was sent behind a missing one.
    pub fn would_overtake(&self, request: &ProduceRequest) -> bool {
        batches(request).any(|(key, sequence)| sequence > Sequence(0) && self.0.contains(&key))
    }

    /// Notes whether the first batches in this request are missing from now on.
    pub fn note(&mut self, request: &ProduceRequest, are_missing: bool) {
        for (key, _) in batches(request).filter(|(_, sequence)| *sequence == Sequence(0)) {
            match are_missing {
                true => self.0.insert(key),
                false => self.0.remove(&key),
            };
        }
    }
}

fn batches(request: &ProduceRequest) -> impl Iterator<Item = (Key, Sequence)> {
    request.topic_data.iter().flat_map(|topic| {
        topic.partition_data.iter().filter_map(|partition| {
            let it = BatchHeader::parse(&partition.records.clone()?.into_bytes()).ok()?;
            let (name, id) = (topic.name.clone(), topic.topic_id);
            let key = (it.producer_id, it.producer_epoch, name, id, partition.index);
            Some((key, it.base_sequence))
        })
    })
}
