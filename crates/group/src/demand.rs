//! What a request of a client would add to a group. The host asks before it passes the request on.
//!
//! Requests that only read, remove or overwrite state demand nothing, so they work at any budget. Neither do the
//! offsets that a link copies.

use protocol::{OffsetCommitRequest, Str};
use state_machine::{Demand, Need, text_bytes};
use types::ErrorCode;

use crate::consumer::Consumer;
use crate::coordinator::{GroupCoordinator, Soft};
use crate::footprint::{
    HeapBytes, LIVE_CLASSIC_GROUP_BYTES, LIVE_GROUP_BYTES, MEMBER_BYTES, SHARE_PARTITION_BYTES,
    group_bytes, names, offset_bytes, pending_offset_bytes, task_offsets_bytes, texts, topic_bytes,
    topology_bytes, unit_bytes,
};
use crate::incremental::{JOIN_EPOCH, Protocol};
use crate::requests::{
    AlterShareOffsets, Commit, ConsumerGroupHeartbeat, JoinGroup, Request, ShareGroupHeartbeat,
    StreamsGroupHeartbeat, SyncGroup,
};
use crate::share::Share;
use crate::streams::Streams;

/// Clients report these errors to the application, and keep their assignments and their committed offsets.
const MEMBER_REFUSED: ErrorCode = ErrorCode::GROUP_MAX_SIZE_REACHED;
const OFFSETS_REFUSED: ErrorCode = ErrorCode::INVALID_COMMIT_OFFSET_SIZE;

/// The message for an error of the host, in the responses that have one.
pub(crate) fn explain(error: ErrorCode) -> Option<Str> {
    (error == MEMBER_REFUSED).then_some(Str::from_static(state_machine::NO_ROOM))
}

pub(crate) fn of<'a>(
    core: &GroupCoordinator,
    soft: &Soft,
    request: &'a Request,
) -> Option<Demand<'a>> {
    let groups = Groups { core, soft };
    let demand = match request {
        Request::OffsetCommit(it) => groups.commit(&it.request, Commit::Version(it.version)),
        Request::TxnOffsetCommit(it) => {
            groups.commit(&it.request, Commit::InTransaction(it.version))
        }
        Request::JoinGroup(it) => groups.join(it),
        Request::SyncGroup(it) => groups.sync(it),
        Request::ConsumerGroupHeartbeat(it) => groups.consumer(it),
        Request::ShareGroupHeartbeat(it) => groups.share(it),
        Request::StreamsGroupHeartbeat(it) => groups.streams(it),
        Request::AlterShareOffsets(it) => groups.share_offsets(it),
        _ => None,
    };
    demand.filter(|it| it.bytes > 0)
}

struct Groups<'a> {
    core: &'a GroupCoordinator,
    soft: &'a Soft,
}

/// What a heartbeat says about its member.
struct Sent<'a> {
    group_id: &'a Str,
    member_id: &'a Str,
    instance_id: Option<&'a Str>,
    epoch: i32,
    /// The memory of the fields that it has.
    bytes: usize,
}

impl Groups<'_> {
    /// So many bytes for a group, and the group itself if it is new.
    fn growth<'a>(&self, group_id: &'a Str, bytes: usize, refusal: ErrorCode) -> Demand<'a> {
        let exists = self.core.groups.contains_key(group_id)
            || self.soft.groups.contains_key(group_id)
            || self.core.pending.of_group(group_id).next().is_some();
        Demand {
            key: group_id,
            need: if exists { Need::Growth } else { Need::New },
            bytes: bytes + if exists { 0 } else { group_bytes(group_id) },
            refusal,
        }
    }

    fn commit<'a>(&self, request: &'a OffsetCommitRequest, commit: Commit) -> Option<Demand<'a>> {
        let (group_id, stored) = (&request.group_id, self.core.groups.get(&request.group_id));
        let is_transactional = matches!(commit, Commit::InTransaction(_));
        let (mut added, mut freed, mut pending, mut has_new_partition) = (0, 0, 0, false);
        for topic in &request.topics {
            if stored.is_none_or(|it| !it.offsets.has_topic(&topic.name)) {
                added += topic_bytes(&topic.name);
            }
            for partition in &topic.partitions {
                let metadata = partition.committed_metadata.as_deref().unwrap_or_default();
                let old = stored.and_then(|it| it.offset(&topic.name, partition.partition_index));
                has_new_partition |= old.is_none();
                added += offset_bytes(metadata);
                freed += old.map_or(0, |it| offset_bytes(&it.metadata));
                if is_transactional {
                    pending += pending_offset_bytes(group_id, &topic.name, metadata);
                }
            }
        }
        let bytes = added.saturating_sub(freed).max(pending);
        // A member of an earlier generation must hear that instead.
        let is_invalid = || {
            !is_transactional && (self.core.validate_commit(self.soft, commit, request)).is_err()
        };
        if bytes == 0 || is_invalid() {
            return None;
        }
        Some(match has_new_partition {
            true => self.growth(group_id, bytes, OFFSETS_REFUSED),
            false => work(group_id, bytes, OFFSETS_REFUSED),
        })
    }

    fn join<'a>(&self, join: &'a JoinGroup) -> Option<Demand<'a>> {
        let request = &join.request;
        let (group_id, instance_id) = (&request.group_id, request.group_instance_id.as_ref());
        let protocols = request.protocols.iter();
        let sent = Sent {
            group_id,
            member_id: &request.member_id,
            instance_id,
            epoch: JOIN_EPOCH,
            bytes: texts([&join.client_id, &join.client_host])
                + protocols
                    .map(|it| names([&it.name]) + text_bytes(it.metadata.len()))
                    .sum::<usize>(),
        };
        if self.core.is_consumer_group(group_id) {
            return self.member::<Consumer>(&sent, || 0);
        }
        let group = self.soft.groups.get(group_id);
        if let Some(old) = group.and_then(|it| it.member_bytes(&request.member_id, instance_id)) {
            let bytes = sent.bytes.saturating_sub(old);
            return Some(work(group_id, bytes, MEMBER_REFUSED));
        }
        let is_pending = group.is_some_and(|it| it.is_pending(&request.member_id));
        // A member with another id is told that it is unknown, and then gives up its partitions.
        (request.member_id.is_empty() || is_pending).then(|| {
            let live = group.map_or(LIVE_CLASSIC_GROUP_BYTES, |_| 0);
            let bytes = live + MEMBER_BYTES + 2 * sent.bytes;
            self.growth(group_id, bytes, MEMBER_REFUSED)
        })
    }

    /// The leader of a classic group sends the assignments of all members.
    fn sync<'a>(&self, sync: &'a SyncGroup) -> Option<Demand<'a>> {
        let request = &sync.request;
        let sent = request.assignments.iter().map(|it| it.assignment.len());
        let sent = Some(sent.sum::<usize>()).filter(|it| *it > 0)?;
        self.soft.groups.get(&request.group_id)?;
        let stored = self.core.groups.get(&request.group_id);
        let members = stored.iter().flat_map(|it| &it.metadata);
        let old = (members.flat_map(|it| &it.members)).map(|it| it.assignment.len());
        let bytes = 2 * sent.saturating_sub(old.sum());
        Some(work(&request.group_id, bytes, MEMBER_REFUSED))
    }

    fn consumer<'a>(&self, heartbeat: &'a ConsumerGroupHeartbeat) -> Option<Demand<'a>> {
        let request = &heartbeat.request;
        let topics = request.subscribed_topic_names.iter().flatten();
        let sent = Sent {
            group_id: &request.group_id,
            member_id: &request.member_id,
            instance_id: request.instance_id.as_ref(),
            epoch: request.member_epoch,
            bytes: texts([&heartbeat.client_id, &heartbeat.client_host])
                + texts(request.instance_id.iter().chain(&request.rack_id))
                + texts(&request.subscribed_topic_regex)
                + names(topics.clone()),
        };
        self.member::<Consumer>(&sent, || self.partitions(topics) * unit_bytes::<Consumer>())
    }

    fn share<'a>(&self, heartbeat: &'a ShareGroupHeartbeat) -> Option<Demand<'a>> {
        let request = &heartbeat.request;
        let topics = request.subscribed_topic_names.iter().flatten();
        let sent = Sent {
            group_id: &request.group_id,
            member_id: &request.member_id,
            instance_id: None,
            epoch: request.member_epoch,
            bytes: texts([&heartbeat.client_id, &heartbeat.client_host])
                + texts(&request.rack_id)
                + names(topics.clone()),
        };
        self.member::<Share>(&sent, || {
            self.partitions(topics) * (unit_bytes::<Share>() + SHARE_PARTITION_BYTES)
        })
    }

    fn streams<'a>(&self, heartbeat: &'a StreamsGroupHeartbeat) -> Option<Demand<'a>> {
        let request = &heartbeat.request;
        let tags = request.client_tags.iter().flatten();
        let sent = Sent {
            group_id: &request.group_id,
            member_id: &request.member_id,
            instance_id: None,
            epoch: request.member_epoch,
            bytes: texts([&heartbeat.client_id, &heartbeat.client_host])
                + texts(request.process_id.iter().chain(&request.rack_id))
                + texts(request.user_endpoint.iter().map(|it| &it.host))
                + names(tags.flat_map(|it| [&it.key, &it.value])),
        };
        let mut demand = self.member::<Streams>(&sent, || {
            request.topology.as_ref().map_or(0, |topology| {
                let subtopologies = topology.subtopologies.iter();
                let inputs = self.partitions(subtopologies.flat_map(|it| &it.source_topics));
                topology_bytes!(topology) + inputs * unit_bytes::<Streams>()
            })
        })?;
        let live = self.soft.live.get(&request.group_id);
        let known = live.and_then(|it| it.notes.streams.progress.get(&request.member_id));
        let known = known.map_or(0, |it| it.offsets.len() + it.end_offsets.len());
        let reported = request.task_offsets.iter().chain(&request.task_end_offsets);
        let reported: usize = reported.map(Vec::len).sum();
        demand.bytes += task_offsets_bytes(reported.saturating_sub(known));
        Some(demand)
    }

    fn share_offsets<'a>(&self, alter: &'a AlterShareOffsets) -> Option<Demand<'a>> {
        let request = &alter.0;
        let group = self.core.groups.get(&request.group_id).and_then(Share::of);
        let known = group.map(|it| it.state_topics()).unwrap_or_default();
        let is_new = |name: &&Str| {
            let topic = self.core.image.topic(name);
            topic.is_some_and(|it| !known.by_id.contains_key(&it.id))
        };
        let topics = request.topics.iter().map(|it| &it.topic_name);
        let bytes = self.partitions(topics.filter(is_new)) * SHARE_PARTITION_BYTES;
        Some(self.growth(&request.group_id, bytes, MEMBER_REFUSED))
    }

    /// `assignment` estimates what the first member of a group brings about.
    fn member<'a, P: Protocol>(
        &self,
        sent: &Sent<'a>,
        assignment: impl FnOnce() -> usize,
    ) -> Option<Demand<'a>> {
        if sent.epoch < JOIN_EPOCH {
            return None;
        }
        let group = self.core.groups.get(sent.group_id).and_then(P::of);
        let known = group.and_then(|group| {
            let replaced = || group.members.get(group.static_member(sent.instance_id?)?);
            group.members.get(sent.member_id).or_else(replaced)
        });
        if let Some(old) = known {
            let bytes = sent.bytes.saturating_sub(old.heap_bytes());
            return Some(work(sent.group_id, bytes, MEMBER_REFUSED));
        }
        (sent.epoch == JOIN_EPOCH).then(|| {
            let is_first = group.is_none_or(|it| it.members.is_empty());
            let live = is_first.then(|| LIVE_GROUP_BYTES + assignment());
            let member = MEMBER_BYTES + 4 * text_bytes(sent.member_id.len()) + sent.bytes;
            self.growth(sent.group_id, member + live.unwrap_or(0), MEMBER_REFUSED)
        })
    }

    fn partitions<'a>(&self, topics: impl Iterator<Item = &'a Str>) -> usize {
        let topics = topics.filter_map(|name| self.core.image.topic(name));
        topics.map(|it| it.partitions.len()).sum()
    }
}

fn work(group_id: &Str, bytes: usize, refusal: ErrorCode) -> Demand<'_> {
    Demand {
        key: group_id,
        need: Need::Work,
        bytes,
        refusal,
    }
}
