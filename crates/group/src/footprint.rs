//! Estimates the memory of groups, for the budget of the node.
//!
//! The stored part of a group is counted while its records are replayed, so a commit costs no walk over the group.
//! `crates/broker/tests/hostile/client_state.rs` compares the estimates with the heap.

use protocol::{
    ConsumerGroupMemberMetadataValue, ConsumerGroupRegularExpressionValue,
    ShareGroupMemberMetadataValue, ShareGroupStatePartitionMetadataValue, Str,
    StreamsGroupMemberMetadataValue, StreamsGroupTopologyValue,
};
use state_machine::{Demand, Footprint, entry_bytes, text_bytes};
use types::ProducerId;

use crate::coordinator::{GroupCoordinator, Soft};
use crate::incremental::{Change, Current, Group, Live, Protocol};
use crate::record::{GroupMetadata, OffsetAndMetadata, Record};
use crate::requests::Request;
use crate::stored::StoredGroup;

/// The soft state of a group with members: its entry, the first nodes of its maps, and its timers.
pub(crate) const LIVE_GROUP_BYTES: usize = 2_600;
/// The same for a classic group, whose maps have larger entries.
pub(crate) const LIVE_CLASSIC_GROUP_BYTES: usize = 5_600;
/// The entries of a member in the maps of its group, and its timer.
pub(crate) const MEMBER_BYTES: usize = 700;
/// A member id that has not joined yet, and its timer.
pub(crate) const PENDING_MEMBER_BYTES: usize = 260;
/// What a share coordinator stores for a partition without records in flight. It counts for the group, because
/// only the group's coordinator knows the client.
pub(crate) const SHARE_PARTITION_BYTES: usize = 360;
/// The empty maps of a consumer, share or streams group.
const INCREMENTAL_GROUP_BYTES: usize = 700;
/// A B-tree allocates room for so many entries at once.
const NODE_ENTRIES: usize = 11;

impl Footprint for GroupCoordinator {
    fn stored_bytes(&self) -> usize {
        self.stored_bytes
    }

    fn keys(&self) -> impl Iterator<Item = &str> {
        let ids = self.groups.keys().chain(self.pending.group_ids());
        ids.map(Str::as_str)
    }

    fn bytes_of(&self, soft: &Soft, group_id: &str) -> usize {
        let stored = self.groups.get(group_id);
        let classic = soft.groups.get(group_id);
        stored.map_or(0, |it| group_bytes(group_id) + it.bytes)
            + classic.map_or(0, |it| it.soft_bytes())
            + (soft.live.get(group_id)).map_or(0, |it| live_bytes(group_id, it))
            + self.pending.bytes_of(group_id)
    }

    fn resized<'a>(soft: &'a Soft, records: &'a [Record]) -> impl Iterator<Item = &'a str> {
        let ids = records.iter().map(Record::group_id).chain(&soft.touched);
        ids.map(Str::as_str)
    }

    fn keys_in_transaction(&self, producer_id: ProducerId) -> Vec<Box<str>> {
        let mut ids = Vec::from_iter(self.pending.groups_of(producer_id));
        ids.dedup();
        ids.into_iter().map(|it| it.as_str().into()).collect()
    }

    fn demand<'a>(&self, soft: &Soft, request: &'a Request) -> Option<Demand<'a>> {
        crate::demand::of(self, soft, request)
    }
}

/// A group without anything in it.
pub(crate) fn group_bytes(group_id: &str) -> usize {
    entry_bytes::<(Str, StoredGroup)>() + text_bytes(group_id.len())
}

/// The place of a topic among the offsets of a group.
pub(crate) fn topic_bytes(topic: &str) -> usize {
    entry_bytes::<(Str, [usize; 3])>() + 160 + text_bytes(topic.len())
}

pub(crate) fn offset_bytes(metadata: &str) -> usize {
    size_of::<OffsetAndMetadata>() + 32 + text_bytes(metadata.len())
}

/// An offset in an open transaction. It has its own copies of the names, in two maps.
pub(crate) fn pending_offset_bytes(group_id: &str, topic: &str, metadata: &str) -> usize {
    720 + text_bytes(group_id.len()) + text_bytes(topic.len()) + text_bytes(metadata.len())
}

/// The last generation of a classic group. The soft state has a second copy of the assignments.
pub(crate) fn generation_bytes(generation: &GroupMetadata) -> usize {
    let members = generation.members.iter().map(|it| {
        size_of_val(it)
            + texts([&it.member_id, &it.client_id, &it.client_host])
            + texts(&it.group_instance_id)
            + text_bytes(it.subscription.len())
            + 2 * text_bytes(it.assignment.len())
    });
    texts([&generation.protocol_type])
        + texts(generation.protocol.iter().chain(&generation.leader))
        + members.sum::<usize>()
}

fn live_bytes(group_id: &str, live: &Live) -> usize {
    let progress = live.notes.streams.progress.values();
    let reported: usize = progress
        .map(|it| it.offsets.len() + it.end_offsets.len())
        .sum();
    LIVE_GROUP_BYTES + text_bytes(group_id.len()) + task_offsets_bytes(reported)
}

pub(crate) fn task_offsets_bytes(count: usize) -> usize {
    count * 96
}

/// A unit in the target of a member, in its assignment, and in the index of owners.
pub(crate) const fn unit_bytes<P: Protocol>() -> usize {
    target_unit_bytes::<P>() + owned_unit_bytes::<P>()
}

const fn target_unit_bytes<P: Protocol>() -> usize {
    entry_bytes::<P::Unit>()
}

const fn owned_unit_bytes<P: Protocol>() -> usize {
    entry_bytes::<(P::Unit, i32)>() + entry_bytes::<(P::Unit, Str)>()
}

impl<P: Protocol> Group<P> {
    /// The memory of the value that `change` would replace, and that of its own value.
    pub(crate) fn bytes_around(&self, change: &Change<P>) -> (usize, usize) {
        let node = NODE_ENTRIES * size_of::<(P::Unit, i32)>();
        match change {
            Change::Epoch(new) => {
                let bytes = |exists: bool| usize::from(exists) * INCREMENTAL_GROUP_BYTES;
                (bytes(self.has_epoch()), bytes(new.is_some()))
            }
            Change::AssignmentEpoch(_) => (0, 0),
            Change::Member(id, new) => around(self.members.get(id), new.as_ref(), |it| {
                MEMBER_BYTES + 4 * text_bytes(id.len()) + it.heap_bytes()
            }),
            Change::Target(id, new) => around(self.targets.get(id), new.as_ref(), |it| {
                node + it.len() * target_unit_bytes::<P>()
            }),
            Change::Current(id, new) => around(self.currents.get(id), new.as_ref(), |it| {
                let Current {
                    assigned, revoking, ..
                } = &**it;
                2 * node + (assigned.len() + revoking.len()) * owned_unit_bytes::<P>()
            }),
            Change::Shared(key, new) => around(self.shared.get(key), new.as_ref(), |it| {
                MEMBER_BYTES + 2 * text_bytes(key.len()) + it.heap_bytes()
            }),
        }
    }
}

fn around<T>(old: Option<&T>, new: Option<&T>, bytes: impl Fn(&T) -> usize) -> (usize, usize) {
    (old.map_or(0, &bytes), new.map_or(0, &bytes))
}

/// What a value has on the heap.
pub trait HeapBytes {
    fn heap_bytes(&self) -> usize;
}

/// Texts that are fields of a value.
pub(crate) fn texts<'a>(texts: impl IntoIterator<Item = &'a Str>) -> usize {
    texts.into_iter().map(|it| text_bytes(it.len())).sum()
}

/// Texts that are items of a list.
pub(crate) fn names<'a>(names: impl IntoIterator<Item = &'a Str>) -> usize {
    let bytes = |it: &Str| size_of::<Str>() + text_bytes(it.len());
    names.into_iter().map(bytes).sum()
}

impl HeapBytes for ConsumerGroupMemberMetadataValue {
    fn heap_bytes(&self) -> usize {
        let classic = self.classic_member_metadata.iter();
        let protocols = (classic.flat_map(|it| &it.supported_protocols))
            .map(|it| size_of_val(it) + text_bytes(it.name.len()) + text_bytes(it.metadata.len()));
        texts([&self.client_id, &self.client_host])
            + texts(self.instance_id.iter().chain(&self.rack_id))
            + texts(&self.subscribed_topic_regex)
            + names(&self.subscribed_topic_names)
            + names(&self.ottla_hidden_topics)
            + protocols.sum::<usize>()
    }
}

impl HeapBytes for ConsumerGroupRegularExpressionValue {
    fn heap_bytes(&self) -> usize {
        names(&self.topics)
    }
}

impl HeapBytes for ShareGroupMemberMetadataValue {
    fn heap_bytes(&self) -> usize {
        texts([&self.client_id, &self.client_host])
            + texts(&self.rack_id)
            + names(&self.subscribed_topic_names)
    }
}

impl HeapBytes for ShareGroupStatePartitionMetadataValue {
    fn heap_bytes(&self) -> usize {
        let topics = (self.initializing_topics.iter()).chain(&self.initialized_topics);
        let topics = topics.map(|it| {
            size_of_val(it)
                + text_bytes(it.topic_name.len())
                + it.partitions.len() * SHARE_PARTITION_BYTES
        });
        topics.sum::<usize>() + names(self.deleting_topics.iter().map(|it| &it.topic_name))
    }
}

impl HeapBytes for StreamsGroupMemberMetadataValue {
    fn heap_bytes(&self) -> usize {
        texts([&self.client_id, &self.client_host, &self.process_id])
            + texts(self.instance_id.iter().chain(&self.rack_id))
            + texts(self.user_endpoint.iter().map(|it| &it.host))
            + names(self.client_tags.iter().flat_map(|it| [&it.key, &it.value]))
    }
}

/// The memory of a topology in a request or in a record, which have the same fields.
macro_rules! topology_bytes {
    ($topology:expr) => {{
        let subtopologies = $topology.subtopologies.iter().map(|it| {
            let internal = (it.state_changelog_topics.iter()).chain(&it.repartition_source_topics);
            let internal = internal.map(|topic| {
                let configs = topic.topic_configs.iter();
                size_of_val(topic)
                    + names([&topic.name])
                    + names(configs.flat_map(|it| [&it.key, &it.value]))
            });
            let copartitioned = it.copartition_groups.iter().map(|it| {
                let indexes = [
                    &it.source_topics,
                    &it.source_topic_regex,
                    &it.repartition_source_topics,
                ];
                size_of_val(it) + indexes.iter().map(|it| 16 + 2 * it.len()).sum::<usize>()
            });
            size_of_val(it)
                + names([&it.subtopology_id])
                + names(it.source_topics.iter().chain(&it.source_topic_regex))
                + names(&it.repartition_sink_topics)
                + internal.chain(copartitioned).sum::<usize>()
        });
        // The layout that the group derives from it is about as large.
        2 * subtopologies.sum::<usize>()
    }};
}
pub(crate) use topology_bytes;

impl HeapBytes for StreamsGroupTopologyValue {
    fn heap_bytes(&self) -> usize {
        topology_bytes!(self)
    }
}
