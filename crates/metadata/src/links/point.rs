//! The recovery point of a link: how far the copied transactions are whole.
//!
//! Partitions are copied independently, so the commit of a transaction reaches some copies before others. Each
//! transaction with a marker before the point has all its markers before it, and so has each transaction whose
//! records it has read. A failover discards the commits after the point.

use protocol::ottla_link_point_record::{SettledEnd, SettledOffset, SourcePosition};
use protocol::{OttlaLinkPointRecord, Str};
use types::{NextOffset, Offset, SharedMap, TopicPartition, Uuid};

/// The most entries in one record of a snapshot.
const ENTRIES_MAX: usize = 100;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Point {
    /// It grows by one with each change, so a proposal that is late changes nothing.
    pub number: i64,
    /// Why a failover to this point may not be exact, or nothing.
    pub doubt: Str,
    pub ends: SharedMap<TopicPartition, NextOffset>,
    /// The offsets whose last commit before the point was part of a transaction. A failover gives them to their groups.
    pub offsets: SharedMap<(Str, TopicPartition), (Offset, Str)>,
    /// Where the steward goes on reading each partition of the source's `__consumer_offsets`.
    pub positions: SharedMap<i32, Offset>,
}

impl Point {
    pub fn offsets_of<'a>(
        &'a self,
        group: &'a Str,
    ) -> impl Iterator<Item = (TopicPartition, &'a (Offset, Str))> {
        let own = self.offsets.iter().filter(move |((it, _), _)| it == group);
        own.map(|((_, id), offset)| (*id, offset))
    }

    /// The point after this record.
    #[must_use]
    pub fn with(mut self, record: &OttlaLinkPointRecord) -> Point {
        (self.number, self.doubt) = (record.number, record.doubt.detached());
        for it in &record.ends {
            (self.ends).insert(
                TopicPartition::new(it.topic_id, it.partition),
                NextOffset(it.end),
            );
        }
        for it in &record.offsets {
            let key = (
                it.group_id.detached(),
                TopicPartition::new(it.topic_id, it.partition),
            );
            match it.offset {
                ..0 => self.offsets.remove(&key),
                offset => (self.offsets).insert(key, (Offset(offset), it.metadata.detached())),
            };
        }
        for it in &record.positions {
            self.positions.insert(it.partition, Offset(it.offset));
        }
        self
    }

    pub(super) fn forget_topic(&mut self, id: Uuid) {
        let ends = self.ends.keys().filter(|it| it.topic_id == id);
        for key in Vec::from_iter(ends.copied()) {
            self.ends.remove(&key);
        }
        let offsets = self.offsets.keys().filter(|(_, it)| it.topic_id == id);
        for key in Vec::from_iter(offsets.cloned()) {
            self.offsets.remove(&key);
        }
    }

    pub(super) fn to_records(&self, link_id: Uuid) -> Vec<OttlaLinkPointRecord> {
        let empty = || OttlaLinkPointRecord {
            link_id,
            number: self.number,
            doubt: self.doubt.clone(),
            ..Default::default()
        };
        let positions = self.positions.iter().map(|(index, it)| SourcePosition {
            partition: *index,
            offset: it.0,
        });
        let ends = Vec::from_iter(self.ends.iter().map(|(id, end)| SettledEnd {
            topic_id: id.topic_id,
            partition: id.partition.0,
            end: end.0,
        }));
        let offsets = Vec::from_iter(self.offsets.iter().map(|((group, id), it)| SettledOffset {
            group_id: group.clone(),
            topic_id: id.topic_id,
            partition: id.partition.0,
            offset: it.0.0,
            metadata: it.1.clone(),
        }));
        let mut records = vec![OttlaLinkPointRecord {
            positions: positions.collect(),
            ..empty()
        }];
        records.extend(ends.chunks(ENTRIES_MAX).map(|it| OttlaLinkPointRecord {
            ends: it.to_vec(),
            ..empty()
        }));
        records.extend(offsets.chunks(ENTRIES_MAX).map(|it| OttlaLinkPointRecord {
            offsets: it.to_vec(),
            ..empty()
        }));
        records
    }
}
