//! Offsets that wait for the end of their transaction.
//!
//! Of two commits for a partition, the later one *in the log* wins, whenever their transactions end.
//! Compaction keeps that one, too, so every replay has the same result. A pending offset that can no
//! longer win loses its value. As in Kafka, its partition stays unstable until the marker.
//!
//! **Source**: KIP-98, KIP-447.

use std::collections::{BTreeMap, BTreeSet};

use protocol::Str;
use types::{ProducerId, sometimes};

use crate::footprint::pending_offset_bytes;
use crate::record::{OffsetAndMetadata, Record};

/// A group, a topic and a partition.
type Key = (Str, Str, i32);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PendingOffsets {
    /// In the order of the log, with one offset of each producer. No list is empty. Those without a
    /// value come first.
    offsets: BTreeMap<Key, Vec<(ProducerId, Option<OffsetAndMetadata>)>>,
    by_producer: BTreeMap<ProducerId, BTreeSet<Key>>,
}

impl PendingOffsets {
    /// Replays a record of a transaction.
    pub fn stage(&mut self, producer: ProducerId, record: &Record) {
        let Record::OffsetCommit {
            group_id,
            topic,
            partition,
            value: Some(value),
        } = record
        else {
            return;
        };
        let key = (group_id.detached(), topic.detached(), *partition);
        self.by_producer
            .entry(producer)
            .or_default()
            .insert(key.clone());
        let staged = self.offsets.entry(key).or_default();
        sometimes!(Rare: "two transactions have an offset for one partition"
            if staged.iter().any(|it| it.0 != producer));
        staged.retain(|(other, _)| *other != producer);
        let metadata = value.metadata.detached();
        staged.push((
            producer,
            Some(OffsetAndMetadata {
                metadata,
                ..value.clone()
            }),
        ));
    }

    /// Replays a record outside a transaction. It replaces the pending offsets with its key.
    pub fn supersede(&mut self, record: &Record) {
        if let Record::OffsetCommit {
            group_id,
            topic,
            partition,
            value,
        } = record
            && !self.offsets.is_empty()
        {
            let key = (group_id.clone(), topic.clone(), *partition);
            sometimes!(Uncommon: "a plain commit overtakes a pending offset"
                if self.offsets.contains_key(&key));
            match (value, self.offsets.get_mut(&key)) {
                (Some(_), Some(staged)) => staged.iter_mut().for_each(|(_, it)| *it = None),
                _ => self.forget(&key, ..),
            }
        }
    }

    /// Replays a marker. Returns the commits that take effect.
    pub fn end(&mut self, producer: ProducerId, is_commit: bool) -> Vec<Record> {
        let mut committed = Vec::new();
        for key in self.by_producer.remove(&producer).unwrap_or_default() {
            let staged = self.offsets.get_mut(&key).expect("the index lists it");
            let at = staged.iter().position(|(other, _)| *other == producer);
            let at = at.expect("the index lists only staged offsets");
            sometimes!(Uncommon: "a transaction commits an overtaken offset"
                if is_commit && staged[at].1.is_none());
            sometimes!(Common: "a pending offset is aborted" if !is_commit);
            if is_commit && staged[at].1.is_some() {
                let value = staged[at].1.take();
                staged[..at].iter_mut().for_each(|(_, it)| *it = None);
                self.forget(&key, at..=at);
                let (group_id, topic, partition) = key;
                committed.push(Record::OffsetCommit {
                    group_id,
                    topic,
                    partition,
                    value,
                });
            } else {
                self.forget(&key, at..=at);
            }
        }
        committed
    }

    /// Whether an open transaction has written an offset for the partition.
    pub fn is_unstable(&self, group_id: &Str, topic: &Str, partition: i32) -> bool {
        !self.offsets.is_empty()
            && self
                .offsets
                .contains_key(&(group_id.clone(), topic.clone(), partition))
    }

    /// Whether such an offset can still win.
    pub fn contains(&self, group_id: &Str, topic: &Str, partition: i32) -> bool {
        let staged = self
            .offsets
            .get(&(group_id.clone(), topic.clone(), partition));
        staged
            .and_then(|it| it.last())
            .is_some_and(|(_, it)| it.is_some())
    }

    /// The topics and partitions in which a group has pending offsets.
    pub fn of_group<'a>(&'a self, group_id: &'a Str) -> impl Iterator<Item = (&'a Str, i32)> {
        let from = self
            .offsets
            .range((group_id.clone(), Str::new(), i32::MIN)..);
        from.map_while(move |((id, topic, partition), _)| {
            (id == group_id).then_some((topic, *partition))
        })
    }

    /// The memory of the pending offsets of a group.
    pub fn bytes_of(&self, group_id: &str) -> usize {
        if self.offsets.is_empty() {
            return 0;
        }
        let from = (self.offsets).range((Str::from(group_id), Str::new(), i32::MIN)..);
        let own = from.take_while(|((id, ..), _)| id.as_str() == group_id);
        let bytes = own.flat_map(|((_, topic, _), staged)| {
            staged.iter().map(|(_, value)| {
                let metadata = value.as_ref().map_or("", |it| it.metadata.as_str());
                pending_offset_bytes(group_id, topic, metadata)
            })
        });
        bytes.sum()
    }

    /// The groups in which a producer has pending offsets, sorted. One can appear several times.
    pub fn groups_of(&self, producer: ProducerId) -> impl Iterator<Item = &Str> {
        let keys = self.by_producer.get(&producer).into_iter().flatten();
        keys.map(|(group_id, ..)| group_id)
    }

    /// The groups with pending offsets. One can appear several times.
    pub fn group_ids(&self) -> impl Iterator<Item = &Str> {
        self.offsets.keys().map(|(group_id, ..)| group_id)
    }

    /// The newest pending offset of each partition of each group.
    pub fn newest(&self) -> impl Iterator<Item = (&Key, &OffsetAndMetadata)> {
        self.offsets
            .iter()
            .filter_map(|(key, staged)| Some((key, staged.last()?.1.as_ref()?)))
    }

    fn forget(&mut self, key: &Key, range: impl std::ops::RangeBounds<usize>) {
        let Some(staged) = self.offsets.get_mut(key) else {
            return;
        };
        for (producer, _) in staged.drain(range) {
            if let Some(keys) = self.by_producer.get_mut(&producer)
                && keys.remove(key)
                && keys.is_empty()
            {
                self.by_producer.remove(&producer);
            }
        }
        if staged.is_empty() {
            self.offsets.remove(key);
        }
    }
}
