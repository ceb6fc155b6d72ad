//! The heartbeat of a consumer: it joins, subscribes, confirms, gets its assignment, or leaves.

use protocol::consumer_group_heartbeat_response::{Assignment, TopicPartitions};
use protocol::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, Str};
use types::{ErrorCode, sometimes};

use super::assignor::Assignor;
use super::{Consumer, Member, patterns, racks, topic_names};
use crate::incremental::codec::runs;
use crate::incremental::{
    Caller, Draft, Fingerprint, JOIN_EPOCH, Protocol, Refusal, Units, refuse, require,
};
use crate::requests::ConsumerGroupHeartbeat;

impl Draft<'_, Consumer> {
    pub fn heartbeat(
        &mut self,
        heartbeat: &ConsumerGroupHeartbeat,
    ) -> Result<ConsumerGroupHeartbeatResponse, Refusal> {
        let request = &heartbeat.request;
        let member_id = &request.member_id;
        let caller = Caller {
            member_id,
            instance_id: request.instance_id.as_ref(),
            epoch: request.member_epoch,
        };
        caller.validate(
            self.group_id,
            request.rack_id.as_ref(),
            request.rebalance_timeout_ms,
        )?;
        self.validate(request)?;
        if caller.epoch == JOIN_EPOCH {
            self.upgrade()?;
        }
        self.open(caller.epoch == JOIN_EPOCH)?;
        let mut response = ConsumerGroupHeartbeatResponse {
            member_id: Some(member_id.clone()),
            member_epoch: caller.epoch,
            ..Default::default()
        };
        if caller.epoch < JOIN_EPOCH {
            return self.leave(caller).map(|()| response);
        }
        let owned: Option<Units<Consumer>> = request.topic_partitions.as_ref().map(|topics| {
            let topics = topics.iter();
            topics
                .flat_map(|topic| {
                    topic
                        .partitions
                        .iter()
                        .map(|index| (topic.topic_id, *index))
                })
                .collect()
        });
        let old = self.admit(caller, owned.as_ref())?;
        let new = updated(old.as_deref(), heartbeat);
        let pattern = Consumer::shared_key(&new).cloned();
        let mut names_come_first = false;
        if let Some(pattern) = &pattern
            && old.as_deref().and_then(Consumer::shared_key) != Some(pattern)
        {
            sometimes!(Uncommon: "a member subscribes to a regular expression");
            patterns::compile(pattern)?;
            // Kafka matches in the background, so named topics are assigned first. librdkafka's
            // tests rely on that order.
            names_come_first = !new.subscribed_topic_names.is_empty();
        }
        self.subscribe(member_id, old.as_deref(), new);
        let is_scanning = self.resolve(member_id, &heartbeat.may_describe, names_come_first);
        self.update_targets();
        let is_behind = caller.epoch != self.group.current(member_id).epoch;
        sometimes!(Uncommon: "a member has missed the answer with its epoch"
            if is_behind && caller.epoch != JOIN_EPOCH);
        let has_changed = self.reconcile(member_id, owned.as_ref());
        let current = self.group.current(member_id);
        // A client sends all fields after an error, because it may have missed an answer.
        let is_full = request.rebalance_timeout_ms != -1 && owned.is_some() && subscribes(request);
        if has_changed || is_full || is_behind {
            let topics = runs(current.assigned.keys().copied());
            let topic_partitions = topics
                .map(|(topic_id, partitions)| TopicPartitions {
                    topic_id,
                    partitions,
                })
                .collect();
            response.assignment = Some(Assignment { topic_partitions });
        }
        response.member_epoch = current.epoch;
        response.heartbeat_interval_ms = self.heartbeat_interval_ms(member_id, is_scanning);
        Ok(response)
    }

    fn validate(&self, request: &ConsumerGroupHeartbeatRequest) -> Result<(), Refusal> {
        if request.member_epoch == JOIN_EPOCH {
            let owns_nothing = request.topic_partitions.as_ref().is_some_and(Vec::is_empty);
            require(
                owns_nothing,
                "TopicPartitions must be empty when (re-)joining.",
            )?;
            require(
                subscribes(request),
                "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining.",
            )?;
        }
        if let Some(name) = &request.server_assignor {
            let names: Vec<&str> = Assignor::enabled(self.settings)
                .into_iter()
                .map(Assignor::name)
                .collect();
            if !names.contains(&name.as_str()) {
                let message = format!(
                    "ServerAssignor {name} is not supported. Supported assignors: {}.",
                    names.join(", ")
                );
                return refuse(ErrorCode::UNSUPPORTED_ASSIGNOR, message);
            }
        }
        Ok(())
    }

    /// Stores a member, and rebalances if the assignor must know.
    pub(super) fn subscribe(&mut self, member_id: &Str, old: Option<&Member>, new: Member) {
        let has_other_pattern = old.and_then(Consumer::shared_key) != Consumer::shared_key(&new);
        let changed = match old {
            Some(old)
                if has_other_pattern
                    || old.subscribed_topic_names != new.subscribed_topic_names =>
            {
                Some("subscription")
            }
            Some(old) if old.server_assignor != new.server_assignor => Some("assignor"),
            Some(old) if old.rack_id != new.rack_id => Some("rack"),
            _ => None,
        };
        self.update(member_id, &new.client_id.clone(), new, changed);
        if has_other_pattern {
            self.release_shared(old);
        }
    }

    /// Looks for changes of the subscribed topics, and assigns if necessary.
    pub(super) fn update_targets(&mut self) {
        let image = &self.core.image;
        if self.needs_refresh() {
            let has_racks = self
                .group
                .members
                .values()
                .any(|member| member.rack_id.is_some());
            let mut hash = Fingerprint::new();
            for topic in self
                .group
                .known_topics()
                .into_iter()
                .filter_map(|name| image.topic(name))
            {
                hash.add(&topic.id.0);
                hash.add_count(topic.partitions.len());
                for index in topic.partitions.keys().take_while(|_| has_racks) {
                    let racks = racks::of_partition(image, (topic.id, *index));
                    hash.add_count(racks.len());
                    racks.iter().for_each(|rack| hash.add(rack.as_bytes()));
                }
            }
            self.refresh(hash.finish());
        }
        self.assign(|draft| {
            draft
                .group
                .assignor(draft.settings)
                .assign(&draft.group, image)
        });
    }
}

fn subscribes(request: &ConsumerGroupHeartbeatRequest) -> bool {
    request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some()
}

/// A heartbeat leaves out what has not changed. One that joins has the whole subscription.
fn updated(old: Option<&Member>, heartbeat: &ConsumerGroupHeartbeat) -> Member {
    let request = &heartbeat.request;
    let mut kept = old.cloned().unwrap_or(Member {
        instance_id: None,
        rack_id: None,
        server_assignor: None,
        ..Member::default()
    });
    if request.member_epoch == JOIN_EPOCH {
        (kept.subscribed_topic_names, kept.subscribed_topic_regex) = (Vec::new(), Some(Str::new()));
    }
    let regex = request.subscribed_topic_regex.as_ref();
    if regex.or(kept.subscribed_topic_regex.as_ref()) != old.and_then(Consumer::shared_key) {
        kept.ottla_hidden_topics.clear();
    }
    let copy = |text: &Option<Str>| text.as_ref().map(Str::detached);
    Member {
        instance_id: copy(&request.instance_id).or(kept.instance_id),
        rack_id: copy(&request.rack_id).or(kept.rack_id),
        client_id: heartbeat.client_id.detached(),
        client_host: heartbeat.client_host.clone(),
        subscribed_topic_names: (request.subscribed_topic_names.as_deref())
            .map_or(kept.subscribed_topic_names, topic_names),
        subscribed_topic_regex: copy(&request.subscribed_topic_regex)
            .or(kept.subscribed_topic_regex),
        rebalance_timeout_ms: match request.rebalance_timeout_ms {
            ..0 => kept.rebalance_timeout_ms,
            timeout_ms => timeout_ms,
        },
        server_assignor: copy(&request.server_assignor).or(kept.server_assignor),
        classic_member_metadata: None,
        ottla_hidden_topics: kept.ottla_hidden_topics,
    }
}
