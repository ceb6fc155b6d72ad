//! Groups of Kafka Streams (KIP-1071). `incremental` has the epochs and the reconciliation; this
//! module has the topology, its internal topics, and the assignor of tasks.
//!
//! As in Kafka 4.3, there are no warm-up tasks, no static members, no source topics by regular
//! expression, and no change of the protocol or the topology while the group has members.

mod heartbeat;
pub(crate) mod topology;

mod assignor;
pub(crate) mod layout;

pub(crate) mod records;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use metadata::Image;
use protocol::offset_commit_request::OffsetCommitRequestTopic;
use protocol::streams_group_describe_response::TaskOffset;
use protocol::{
    Str, StreamsGroupMemberMetadataValue as Member, StreamsGroupTopologyValue as Topology,
};
use types::SharedMap;

use crate::incremental::codec::runs;
use crate::incremental::{Change, Group, Protocol};
use crate::record::Record;
use crate::stored::StoredGroup;
use layout::Layout;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Streams;

/// One partition of each input topic of a subtopology.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Task {
    pub role: Role,
    pub subtopology: Str,
    pub partition: i32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// Processes records.
    Active,
    /// Keeps a copy of the state.
    Standby,
    /// Only in records of other versions. It is revoked.
    Warmup,
}

/// The soft state that only a streams group has.
#[derive(Clone, Debug, Default)]
pub(crate) struct Notes {
    layout: Arc<Layout>,
    /// The member that has asked all to stop. The request holds until the group is empty.
    stopped_by: Option<Str>,
    /// What each member has reported last. Only StreamsGroupDescribe reads it.
    pub progress: SharedMap<Str, Progress>,
}

/// For each task of a member, the sum of the offsets in its changelogs, and of their end offsets.
#[derive(Clone, Debug, Default)]
pub(crate) struct Progress {
    pub offsets: Arc<[TaskOffset]>,
    pub end_offsets: Arc<[TaskOffset]>,
}

impl Protocol for Streams {
    const NAME: &'static str = "streams";

    type Unit = Task;
    type Member = Member;
    /// Its key is empty.
    type Shared = Topology;

    fn of(stored: &StoredGroup) -> Option<&Group<Streams>> {
        stored.streams.as_deref()
    }

    fn record(group_id: Str, change: Change<Streams>) -> Record {
        Record::Streams { group_id, change }
    }

    fn instance_id(member: &Member) -> Option<&Str> {
        member.instance_id.as_ref()
    }

    fn rebalance_timeout_ms(member: &Member) -> i32 {
        member.rebalance_timeout_ms
    }

    /// A task is active once in the group. A process has it in one role, because the threads of a
    /// process share a state directory.
    fn is_free(group: &Group<Streams>, member_id: &Str, task: &Task) -> bool {
        let process = |id: &Str| group.members.get(id).map(|member| &member.process_id);
        Role::ALL.into_iter().all(|role| {
            let are_active = role == Role::Active && task.role == Role::Active;
            let mut owners = group.owners(Task {
                role,
                ..task.clone()
            });
            owners.all(|owner| {
                owner == member_id || (!are_active && process(owner) != process(member_id))
            })
        })
    }

    fn committers(
        group: &Group<Streams>,
    ) -> impl Fn(&OffsetCommitRequestTopic, i32) -> Option<Task> {
        let subtopologies = group
            .topology()
            .into_iter()
            .flat_map(|it| &it.subtopologies);
        let readers: BTreeMap<&Str, &Str> = subtopologies
            .flat_map(|it| topology::inputs(it).map(|topic| (topic, &it.subtopology_id)))
            .collect();
        move |topic, partition| {
            Some(Task::new(
                Role::Active,
                readers.get(&topic.name)?,
                partition,
            ))
        }
    }

    fn topics(group: &Group<Streams>) -> Option<BTreeSet<&Str>> {
        let running = group.topology().filter(|_| !group.members.is_empty());
        Some(
            running
                .into_iter()
                .flat_map(|it| &it.subtopologies)
                .flat_map(topology::inputs)
                .collect(),
        )
    }
}

impl Group<Streams> {
    pub(crate) fn topology(&self) -> Option<&Topology> {
        self.shared.get("").map(|topology| &**topology)
    }

    pub(crate) fn layout(&self, image: &Image) -> Layout {
        self.topology()
            .map(|topology| Layout::of(topology, image))
            .unwrap_or_default()
    }
}

impl Task {
    fn new(role: Role, subtopology: &Str, partition: i32) -> Task {
        Task {
            role,
            subtopology: subtopology.clone(),
            partition,
        }
    }
}

impl Role {
    const ALL: [Role; 3] = [Role::Active, Role::Standby, Role::Warmup];

    /// Joins Kafka's three lists of tasks.
    fn label<T>(lists: [&Vec<T>; 3]) -> impl Iterator<Item = (Role, &T)> {
        Role::ALL
            .into_iter()
            .zip(lists)
            .flat_map(|(role, list)| list.iter().map(move |it| (role, it)))
    }
}

/// Splits sorted tasks into Kafka's three lists, with an entry for each subtopology.
pub(crate) fn by_role<'a, T>(
    tasks: impl Iterator<Item = &'a Task>,
    entry: impl Fn(Role, Str, Vec<i32>) -> T,
) -> [Vec<T>; 3] {
    let mut lists = [const { Vec::new() }; 3];
    for ((role, id), partitions) in runs(tasks.map(|it| ((it.role, &it.subtopology), it.partition)))
    {
        lists[role as usize].push(entry(role, id.clone(), partitions));
    }
    lists
}
