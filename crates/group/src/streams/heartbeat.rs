//! The heartbeat of a stream thread: it joins with its topology, gets its tasks, or leaves.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::streams_group_describe_response::TaskOffset;
use protocol::streams_group_heartbeat_response::{
    Endpoint, EndpointToPartitions, TaskIds, TopicPartition,
};
use protocol::{
    Str, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
    streams_group_heartbeat_request as sent, streams_group_member_metadata_value as logged,
};

use super::layout::{INPUT_PARTITIONS_MAX, SHUTDOWN_APPLICATION, status};
use super::{Member, Role, Streams, Task, Topology, assignor, by_role, topology};
use crate::incremental::{Caller, Change, Draft, Fingerprint, JOIN_EPOCH, Refusal, Units, require};
use crate::requests::{StreamsAnswer, StreamsGroupHeartbeat};

impl Draft<'_, Streams> {
    pub fn heartbeat(
        &mut self,
        heartbeat: &StreamsGroupHeartbeat,
    ) -> Result<StreamsAnswer, Refusal> {
        let request = &heartbeat.request;
        let member_id = &request.member_id;
        let caller = Caller {
            member_id,
            instance_id: None,
            epoch: request.member_epoch,
        };
        let owned = validate(request)?;
        caller.validate(
            self.group_id,
            request.rack_id.as_ref(),
            request.rebalance_timeout_ms,
        )?;
        self.open(caller.epoch == JOIN_EPOCH)?;
        let mut answer = StreamsAnswer::from(StreamsGroupHeartbeatResponse {
            member_id: member_id.clone(),
            member_epoch: caller.epoch,
            status: Some(Vec::new()),
            ..Default::default()
        });
        if caller.epoch < JOIN_EPOCH {
            self.leave(caller)?;
            self.note_shutdown(request);
            return Ok(answer);
        }
        let old = self.admit(caller, owned.as_ref())?;
        if let Some(sent) = &request.topology {
            self.set_topology(topology::from_request(sent)?)?;
        }
        self.store(old.as_deref(), heartbeat)?;
        self.note_progress(request)?;
        self.note_shutdown(request);
        self.update_targets();
        let has_changed = self.reconcile(member_id, owned.as_ref());

        let (current, notes, response) = (
            self.group.current(member_id),
            &self.notes.streams,
            &mut answer.response,
        );
        let lacks_tasks = owned.is_some_and(|owned| !owned.iter().eq(current.assigned.keys()));
        if has_changed || lacks_tasks || caller.epoch != current.epoch {
            let lists = by_role(current.assigned.keys(), |_, subtopology_id, partitions| {
                TaskIds {
                    subtopology_id,
                    partitions,
                }
            });
            [
                response.active_tasks,
                response.standby_tasks,
                response.warmup_tasks,
            ] = lists.map(Some);
        }
        response.member_epoch = current.epoch;
        response.heartbeat_interval_ms = self.heartbeat_interval_ms(member_id, false);
        response.endpoint_information_epoch = self.group.assignment_epoch();
        if caller.epoch == JOIN_EPOCH
            || request.endpoint_information_epoch != self.group.assignment_epoch()
        {
            response.partitions_by_user_endpoint = Some(self.endpoints());
        }
        let shutdown = (notes.stopped_by.iter()).map(|id| {
            status(
                SHUTDOWN_APPLICATION,
                &format!("Member {id} had a fatal error and asked the application to stop."),
            )
        });
        response.status = Some(
            notes
                .layout
                .obstacle
                .iter()
                .cloned()
                .chain(shutdown)
                .collect(),
        );
        answer.missing_topics = notes.layout.missing.clone();
        Ok(answer)
    }

    fn set_topology(&mut self, topology: Topology) -> Result<(), Refusal> {
        if self.group.topology() != Some(&topology) {
            let message = "The group runs another topology. Stop all its members before you change the topology.";
            require(self.group.members.is_empty(), message)?;
            self.write(Change::Shared(Str::new(), Some(Arc::new(topology))));
        }
        Ok(())
    }

    fn store(
        &mut self,
        old: Option<&Member>,
        heartbeat: &StreamsGroupHeartbeat,
    ) -> Result<(), Refusal> {
        if self.group.members.is_empty() {
            let delay_ms = self.settings.int("initial.rebalance.delay.ms");
            self.notes.assign_from = self.now.mono.after_ms(delay_ms.into());
        }
        let blank = Member {
            rack_id: None,
            user_endpoint: None,
            ..Member::default()
        };
        let new = updated(old.cloned().unwrap_or(blank), heartbeat);
        require(
            old.is_none_or(|old| old.process_id == new.process_id),
            "A member cannot change its ProcessId.",
        )?;
        let changed = old
            .filter(|old| old.user_endpoint != new.user_endpoint)
            .map(|_| "endpoint");
        self.update(
            &heartbeat.request.member_id,
            &heartbeat.client_id,
            new,
            changed,
        );
        Ok(())
    }

    /// A heartbeat leaves out a list that has not changed.
    fn note_progress(&mut self, request: &StreamsGroupHeartbeatRequest) -> Result<(), Refusal> {
        if request.task_offsets.is_none() && request.task_end_offsets.is_none() {
            return Ok(());
        }
        let all = &mut self.notes.streams.progress;
        let mut progress = all.get(&request.member_id).cloned().unwrap_or_default();
        if let Some(sent) = &request.task_offsets {
            progress.offsets = task_offsets(sent)?;
        }
        if let Some(sent) = &request.task_end_offsets {
            progress.end_offsets = task_offsets(sent)?;
        }
        all.insert(request.member_id.detached(), progress);
        Ok(())
    }

    fn note_shutdown(&mut self, request: &StreamsGroupHeartbeatRequest) {
        if request.shutdown_application {
            self.notes
                .streams
                .stopped_by
                .get_or_insert_with(|| request.member_id.detached());
        }
    }

    /// Looks for changes of the topics and the settings, and assigns if necessary.
    fn update_targets(&mut self) {
        let standbys = usize::try_from(self.settings.int("num.standby.replicas")).unwrap_or(0);
        if self.needs_refresh() {
            let layout = self.group.layout(&self.core.image);
            let mut hash = Fingerprint::new();
            hash.add_count(standbys);
            for topic in layout.tasks.values().flat_map(|tasks| &tasks.inputs) {
                hash.add(&layout.sizes[topic].to_be_bytes());
            }
            self.notes.streams.layout = Arc::new(layout);
            self.refresh(hash.finish());
        }
        self.assign(|draft| assignor::assign(&draft.group, &draft.notes.streams.layout, standbys));
    }

    /// Where the state of each partition is, for interactive queries. It follows the targets, so it
    /// changes only with the assignment epoch.
    fn endpoints(&self) -> Vec<EndpointToPartitions> {
        let layout = &self.notes.streams.layout;
        let mut hosted: BTreeMap<(&Str, u16), Units<Streams>> = BTreeMap::new();
        for (id, member) in self.group.members.iter() {
            if let Some(at) = &member.user_endpoint {
                hosted
                    .entry((&at.host, at.port))
                    .or_default()
                    .extend(self.group.target(id).iter().cloned());
            }
        }
        let partitions = |_, subtopology: Str, tasks: Vec<i32>| -> Vec<TopicPartition> {
            let inputs = layout
                .tasks
                .get(&subtopology)
                .into_iter()
                .flat_map(|it| &it.inputs);
            let topics = inputs.map(|topic| TopicPartition {
                topic: topic.clone(),
                partitions: tasks
                    .iter()
                    .copied()
                    .filter(|index| *index < layout.sizes[topic])
                    .collect(),
            });
            topics.collect()
        };
        let endpoints = hosted.into_iter().map(|((host, port), tasks)| {
            let [active, standby, _] = by_role(tasks.iter(), partitions);
            EndpointToPartitions {
                user_endpoint: Endpoint {
                    host: host.clone(),
                    port,
                },
                active_partitions: active.concat(),
                standby_partitions: standby.concat(),
            }
        });
        endpoints.collect()
    }
}

/// Returns the tasks that the member owns, if it reports them.
fn validate(request: &StreamsGroupHeartbeatRequest) -> Result<Option<Units<Streams>>, Refusal> {
    require(
        request.instance_id.is_none(),
        "Static membership is not yet supported.",
    )?;
    let owned: Option<Units<Streams>> = match [
        &request.active_tasks,
        &request.standby_tasks,
        &request.warmup_tasks,
    ] {
        [Some(active), Some(standby), Some(warmup)] => {
            require(warmup.is_empty(), "WarmupTasks are not supported yet.")?;
            Some(tasks([active, standby, warmup])?)
        }
        lists => {
            require(
                lists.iter().all(|it| it.is_none()),
                "If one task-type is non-null, all must be non-null.",
            )?;
            None
        }
    };
    let joins = request.member_epoch == JOIN_EPOCH;
    require(
        !joins || owned.as_ref().is_some_and(|it| it.is_empty()),
        "The tasks must be empty when (re-)joining.",
    )?;
    require(
        joins == request.topology.is_some(),
        "Topology must be sent when (re-)joining, and only then.",
    )?;
    Ok(owned)
}

/// Refuses lists that no topology can have, before it sorts them.
fn tasks(lists: [&Vec<sent::TaskIds>; 3]) -> Result<Units<Streams>, Refusal> {
    let (mut tasks, mut count) = (Vec::new(), 0);
    for (role, ids) in Role::label(lists) {
        let id = &ids.subtopology_id;
        count += ids.partitions.len() as i64;
        require(
            id.len() <= topology::ID_BYTES_MAX && count <= INPUT_PARTITIONS_MAX,
            "The member reports more than 100000 tasks, or a subtopology id with more than 255 bytes.",
        )?;
        tasks.extend(ids.partitions.iter().map(|it| Task::new(role, id, *it)));
    }
    Ok(tasks.into_iter().collect())
}

fn task_offsets(sent: &[sent::TaskOffset]) -> Result<Arc<[TaskOffset]>, Refusal> {
    let has_short_id = |it: &sent::TaskOffset| it.subtopology_id.len() <= topology::ID_BYTES_MAX;
    require(
        sent.len() as i64 <= INPUT_PARTITIONS_MAX && sent.iter().all(has_short_id),
        "The member reports more than 100000 task offsets, or a subtopology id with more than 255 bytes.",
    )?;
    let offsets = sent.iter().map(|it| TaskOffset {
        subtopology_id: it.subtopology_id.detached(),
        partition: it.partition,
        offset: it.offset,
    });
    Ok(offsets.collect())
}

/// A heartbeat leaves out what has not changed.
fn updated(kept: Member, heartbeat: &StreamsGroupHeartbeat) -> Member {
    let request = &heartbeat.request;
    let endpoint = request.user_endpoint.as_ref().map(|it| logged::Endpoint {
        host: it.host.detached(),
        port: it.port,
    });
    let tags = request.client_tags.as_ref().map(|tags| {
        tags.iter()
            .map(|it| logged::KeyValue {
                key: it.key.detached(),
                value: it.value.detached(),
            })
            .collect()
    });
    Member {
        instance_id: None,
        rack_id: request.rack_id.as_ref().map(Str::detached).or(kept.rack_id),
        client_id: heartbeat.client_id.detached(),
        client_host: heartbeat.client_host.clone(),
        rebalance_timeout_ms: match request.rebalance_timeout_ms {
            ..0 => kept.rebalance_timeout_ms,
            timeout_ms => timeout_ms,
        },
        topology_epoch: request
            .topology
            .as_ref()
            .map_or(kept.topology_epoch, |it| it.epoch),
        process_id: request
            .process_id
            .as_ref()
            .map_or(kept.process_id, Str::detached),
        user_endpoint: endpoint.or(kept.user_endpoint),
        client_tags: tags.unwrap_or(kept.client_tags),
    }
}
