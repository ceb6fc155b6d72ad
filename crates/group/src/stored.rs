//! The state of a group in the log.
//!
//! A group exists as long as it has metadata or an offset. Both are stored separately. So the state
//! after a replay does not depend on compaction: a tombstone deletes only what has the same key.

use std::collections::BTreeMap;

use bytes::Bytes;
use metadata::Image;
use protocol::Str;
use types::Uuid;

use crate::consumer::Consumer;
use crate::footprint::{generation_bytes, group_bytes};
use crate::incremental::{AnyGroup, Change, Group, Protocol};
use crate::offsets::Offsets;
use crate::record::{GroupMetadata, MemberMetadata, OffsetAndMetadata, Record, group_tombstone};
use crate::share::Share;
use crate::streams::Streams;

/// The state of a group in the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredGroup {
    /// The last completed generation of a classic group.
    pub metadata: Option<GroupMetadata>,
    pub consumer: Option<Box<Group<Consumer>>>,
    pub share: Option<Box<Group<Share>>>,
    pub streams: Option<Box<Group<Streams>>>,
    pub(crate) offsets: Offsets,
    /// The memory of all of that.
    pub(crate) bytes: usize,
}

impl StoredGroup {
    /// The offsets by topic, without those of an earlier topic with the same name. A coordinator
    /// that loads while a topic is deleted keeps those until they expire.
    pub(crate) fn current_offsets(
        &self,
        image: &Image,
    ) -> impl Iterator<Item = (&Str, Vec<(i32, &OffsetAndMetadata)>)> {
        self.offsets
            .topics()
            .iter()
            .filter_map(|(name, partitions)| {
                let id = image.topic(name).map_or(Uuid::ZERO, |topic| topic.id);
                let all = partitions.iter().map(|(index, offset)| (*index, &**offset));
                let current = Vec::from_iter(all.filter(|(_, offset)| offset.is_for(id)));
                (!current.is_empty()).then_some((name, current))
            })
    }

    #[must_use]
    pub fn offset(&self, topic: &str, partition: i32) -> Option<&OffsetAndMetadata> {
        self.offsets.get(topic, partition)
    }

    pub(crate) fn incremental(&self) -> Option<AnyGroup<'_>> {
        let consumer = self.consumer.as_deref().map(AnyGroup::Consumer);
        consumer
            .or(self.share.as_deref().map(AnyGroup::Share))
            .or(self.streams.as_deref().map(AnyGroup::Streams))
    }

    /// The records that delete the group, but not its offsets.
    pub(crate) fn deletion(&self, group_id: &Str) -> Vec<Record> {
        match self.incremental() {
            Some(group) => group.deletion(group_id),
            None => self
                .metadata
                .iter()
                .map(|_| group_tombstone(group_id))
                .collect(),
        }
    }

    pub(crate) fn is_nothing(&self) -> bool {
        self.incremental().is_none() && self.metadata.is_none() && self.offsets.topics().is_empty()
    }
}

/// `bytes` is the memory of all groups.
pub(crate) fn replay(groups: &mut BTreeMap<Str, StoredGroup>, bytes: &mut usize, record: &Record) {
    let group_id = record.group_id();
    if !groups.contains_key(group_id) {
        groups.insert(group_id.detached(), StoredGroup::default());
        *bytes += group_bytes(group_id);
    }
    let group = groups
        .get_mut(group_id)
        .expect("it was there or was inserted");
    let (freed, added) = match record {
        Record::Consumer { change, .. } => apply(&mut group.consumer, change),
        Record::Share { change, .. } => apply(&mut group.share, change),
        Record::Streams { change, .. } => apply(&mut group.streams, change),
        Record::GroupMetadata { value, .. } => {
            let freed = group.metadata.as_ref().map_or(0, generation_bytes);
            group.metadata = value.as_ref().map(detached_metadata);
            (freed, value.as_ref().map_or(0, generation_bytes))
        }
        Record::OffsetCommit {
            topic,
            partition,
            value,
            ..
        } => match value {
            Some(value) => group.offsets.insert(topic, *partition, value),
            None => (group.offsets.remove(topic, *partition), 0),
        },
    };
    group.bytes = group.bytes + added - freed;
    *bytes = *bytes + added - freed;
    if group.is_nothing() {
        groups.remove(group_id);
        *bytes -= group_bytes(group_id);
    }
}

/// Returns the memory that this frees, and the memory that it takes.
fn apply<P: Protocol>(group: &mut Option<Box<Group<P>>>, change: &Change<P>) -> (usize, usize) {
    let changed = group.get_or_insert_default();
    let bytes = changed.bytes_around(change);
    changed.apply(change);
    group.take_if(|group| group.is_nothing());
    bytes
}

/// Copies the data, so that the request or the log block can be freed.
fn detached_metadata(value: &GroupMetadata) -> GroupMetadata {
    GroupMetadata {
        protocol_type: value.protocol_type.detached(),
        generation_id: value.generation_id,
        protocol: value.protocol.as_ref().map(Str::detached),
        leader: value.leader.as_ref().map(Str::detached),
        current_state_timestamp: value.current_state_timestamp,
        members: value
            .members
            .iter()
            .map(|member| MemberMetadata {
                member_id: member.member_id.detached(),
                group_instance_id: member.group_instance_id.as_ref().map(Str::detached),
                client_id: member.client_id.detached(),
                client_host: member.client_host.detached(),
                rebalance_timeout_ms: member.rebalance_timeout_ms,
                session_timeout_ms: member.session_timeout_ms,
                subscription: Bytes::copy_from_slice(&member.subscription),
                assignment: Bytes::copy_from_slice(&member.assignment),
                is_absent: member.is_absent,
            })
            .collect(),
    }
}
