//! Names the actions that commit and delete offsets. They are judged in the state before their step.

use group::{GroupState, MemberMetadata, Record, Request, Response};
use protocol::{ConsumerProtocolSubscription, Message, OffsetCommitRequest, Reader, Str};

use super::{Groups, Turn};
use crate::Breach;
use crate::groups::spec::offsets::{Action, Usage};
use crate::groups::spec::{classic, incremental};

impl Groups {
    pub(super) fn step_offsets(&mut self, turn: &Turn<'_>) -> Result<(), Breach> {
        let mut written = Vec::new();
        for record in &turn.decision.records {
            // The record that proves a coordinator's leadership has no topic.
            if let Record::OffsetCommit {
                group_id,
                topic,
                partition,
                value,
            } = record
                && !(topic.is_empty() && value.is_none())
            {
                let key = (group_id.clone(), topic.clone(), *partition);
                match value {
                    Some(value) => written.push((group_id, topic, *partition, value.offset.0)),
                    None => self.delete(&key, turn)?,
                }
                match turn.decision.transaction {
                    Some(producer) => drop(self.pending.insert((key, producer.id))),
                    None => self.pending.retain(|it| it.0 != key),
                }
            }
        }
        let commit = match (turn.request, turn.response) {
            (Some(Request::OffsetCommit(it)), Some(Response::OffsetCommit(answer))) => {
                Some((&it.request, answer))
            }
            (Some(Request::TxnOffsetCommit(it)), Some(Response::TxnOffsetCommit(answer))) => {
                Some((&it.request, answer))
            }
            _ => None,
        };
        let mut confirmed = Vec::new();
        if let Some((request, answer)) = commit {
            for (topic, answers) in request.topics.iter().zip(&answer.topics) {
                let pairs = topic.partitions.iter().zip(&answers.partitions);
                let accepted = pairs.filter(|(_, answer)| answer.error_code == 0);
                confirmed.extend(accepted.map(|(it, _)| {
                    (
                        &request.group_id,
                        &topic.name,
                        it.partition_index,
                        it.committed_offset,
                    )
                }));
            }
        }
        if written != confirmed {
            let name = written
                .iter()
                .chain(&confirmed)
                .map(|it| it.0)
                .next()
                .cloned();
            let guard = format!("the answer confirms {confirmed:?}");
            return Err(Breach::of(
                &name.unwrap_or_default(),
                &format_args!("Write {written:?}"),
                guard,
            ));
        }
        match commit {
            Some((request, _)) if !written.is_empty() => self.commit(request, turn),
            _ => Ok(()),
        }
    }

    fn commit(&mut self, request: &OffsetCommitRequest, turn: &Turn<'_>) -> Result<(), Breach> {
        let (name, member, epoch) = (
            &request.group_id,
            &request.member_id,
            request.generation_id_or_member_epoch,
        );
        let (instance, now) = (request.group_instance_id.as_ref(), turn.now.mono);
        let is_in_transaction = turn.decision.transaction.is_some();
        // Before KIP-447, only the producer epoch fences a transaction.
        let is_anonymous = is_in_transaction && member.is_empty() && instance.is_none();
        if epoch < 0 && (is_anonymous || !self.has_members(name)) {
            return Ok(());
        }
        if let Some(group) = self.incremental.get_mut(name) {
            let topics = request
                .topics
                .iter()
                .filter(|_| group.protocol == "consumer");
            let units = Vec::from_iter(topics.flat_map(|topic| {
                topic
                    .partitions
                    .iter()
                    .map(|it| (topic.topic_id, it.partition_index))
            }));
            let action = incremental::Action::Commit {
                member,
                epoch,
                units: &units,
            };
            return group
                .apply(&action, now)
                .map_err(|guard| Breach::of(name, &action, guard));
        }
        let action = classic::Action::Hear {
            member,
            instance,
            generation: epoch,
        };
        let result = match self.classic.get_mut(name) {
            None => Err("the group has no members".to_owned()),
            Some(it) if it.state == GroupState::CompletingRebalance && !is_in_transaction => {
                Err("the generation has no assignment yet".to_owned())
            }
            Some(it) => it.apply(&action, now),
        };
        result.map_err(|guard| Breach::of(name, &format_args!("Commit after {action:?}"), guard))
    }

    fn delete(&self, key: &(Str, Str, i32), turn: &Turn<'_>) -> Result<(), Breach> {
        let (name, topic, partition) = key;
        let usage = self.usage(key);
        let asked = turn.calls.values().filter_map(|call| match call {
            Request::DeleteGroup(it) if it.group_id == *name => Some(Action::DeleteGroup),
            Request::DeleteTopics(it) if it.topics.iter().any(|it| it.0 == *topic) => {
                Some(Action::DeleteTopic)
            }
            Request::OffsetDelete(it) if it.request.group_id == *name => {
                let topics = it.request.topics.iter().filter(|it| it.name == *topic);
                let mut partitions = topics.flat_map(|it| &it.partitions);
                partitions
                    .any(|it| it.partition_index == *partition)
                    .then_some(Action::DeleteOffset)
            }
            _ => None,
        });
        let retention_ms = turn.core.surroundings().0.offsets_retention_ms;
        let expiry = turn
            .request
            .is_none()
            .then_some(Action::Expire { retention_ms });
        let mut guard = "nobody has asked for it".to_owned();
        for action in asked.chain(expiry) {
            match usage.allows(&action, turn.now.wall.0) {
                Ok(()) => return Ok(()),
                Err(text) => guard = format!("as {action:?}, {text}"),
            }
        }
        Err(Breach::of(
            name,
            &format_args!("Delete the offset of {topic}-{partition}"),
            guard,
        ))
    }

    fn usage(&self, key: &(Str, Str, i32)) -> Usage<'_> {
        let (name, topic, partition) = key;
        let (stored, incremental) = (self.logged.get(name), self.incremental.get(name));
        let offset = stored.and_then(|it| it.offset(topic, *partition));
        let generation = stored.and_then(|it| it.metadata.as_ref());
        let state = self.classic.get(name).map(|it| it.state);
        let mut stable = (generation.iter())
            .filter(|it| state == Some(GroupState::Stable) && it.protocol_type == "consumer")
            .flat_map(|it| &it.members);
        let mut profiles = incremental
            .iter()
            .flat_map(|it| it.members.values())
            .map(|it| &it.profile);
        let (has_members, committed) = (
            self.has_members(name),
            offset.map(|it| it.commit_timestamp.0),
        );
        let emptied = generation
            .filter(|it| !it.protocol_type.is_empty())
            .map(|it| it.current_state_timestamp.0);
        Usage {
            offset,
            has_members,
            is_subscribed: stable.any(|it| subscribes(it, topic))
                || profiles.any(|it| it.topics.contains(topic)),
            is_rebalancing: state.is_some_and(|it| it != GroupState::Stable),
            is_pending: self.pending.iter().any(|it| it.0 == *key),
            unused_since: match incremental {
                _ if has_members => committed,
                Some(group) => committed.max(group.assigned_at),
                None => emptied.filter(|at| *at != -1).or(committed),
            },
        }
    }

    fn has_members(&self, name: &Str) -> bool {
        self.classic.contains_key(name)
            || self
                .incremental
                .get(name)
                .is_some_and(|it| !it.members.is_empty())
    }
}

fn subscribes(member: &MemberMetadata, topic: &Str) -> bool {
    let mut reader = Reader::new(member.subscription.clone());
    // All versions begin with the topics.
    reader.i16().is_ok_and(|version| version >= 0)
        && ConsumerProtocolSubscription::decode(&mut reader, 0)
            .is_ok_and(|it| it.topics.contains(topic))
}
