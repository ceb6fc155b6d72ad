//! The heartbeat of a share consumer: it joins, subscribes, gets its assignment, or leaves.

use std::sync::Arc;

use metadata::names::SHARE_MEMBER_ID_BYTES_MAX;
use protocol::share_group_heartbeat_response::{Assignment, TopicPartitions};
use protocol::{ShareGroupHeartbeatResponse, Str};
use types::ErrorCode;

use super::{Member, Share, StateWork, assignor, check_group_id};
use crate::consumer::topic_names;
use crate::incremental::codec::runs;
use crate::incremental::{
    Caller, Change, Current, Draft, Fingerprint, JOIN_EPOCH, Rebalance, Refusal, Units, refuse,
    require,
};
use crate::requests::ShareGroupHeartbeat;

impl Draft<'_, Share> {
    /// Returns the answer, and the work for partitions that have no state yet. `epoch_min` is `None`
    /// while the group has a job.
    pub fn heartbeat(
        &mut self,
        heartbeat: &ShareGroupHeartbeat,
        epoch_min: Option<i32>,
    ) -> Result<(ShareGroupHeartbeatResponse, Option<StateWork>), Refusal> {
        let request = &heartbeat.request;
        let (member_id, topics) = (&request.member_id, &request.subscribed_topic_names);
        let caller = Caller {
            member_id,
            instance_id: None,
            epoch: request.member_epoch,
        };
        require(
            (1..=SHARE_MEMBER_ID_BYTES_MAX).contains(&member_id.len()),
            "Invalid member id in the request.",
        )?;
        check_group_id(self.group_id)?;
        if caller.epoch < -1 {
            return refuse(ErrorCode::INVALID_REQUEST, "MemberEpoch is invalid.");
        }
        caller.validate(self.group_id, request.rack_id.as_ref(), 0)?;
        require(
            caller.epoch != JOIN_EPOCH || topics.as_ref().is_some_and(|it| !it.is_empty()),
            "SubscribedTopicNames must be set in first request.",
        )?;
        self.open(caller.epoch == JOIN_EPOCH)?;
        let mut response = ShareGroupHeartbeatResponse {
            member_id: Some(member_id.clone()),
            member_epoch: caller.epoch,
            ..Default::default()
        };
        if caller.epoch < JOIN_EPOCH {
            self.leave(caller)?;
            return Ok((response, None));
        }
        let old = self.admit(caller, Some(&Units::<Share>::new()))?;
        let new = Member {
            rack_id: (request.rack_id.as_ref().map(Str::detached))
                .or_else(|| old.as_ref()?.rack_id.clone()),
            client_id: heartbeat.client_id.detached(),
            client_host: heartbeat.client_host.clone(),
            subscribed_topic_names: (topics.as_deref().map(topic_names))
                .or_else(|| Some(old.as_ref()?.subscribed_topic_names.clone()))
                .unwrap_or_default(),
        };
        let changed = old
            .is_some_and(|old| old.subscribed_topic_names != new.subscribed_topic_names)
            .then_some("subscription");
        self.update(member_id, &heartbeat.client_id, new, changed);
        self.refresh_topics();
        self.assign(|draft| assignor::assign(&draft.group, &draft.core.image));
        let has_missed_answer = caller.epoch != self.group.current(member_id).epoch;
        let has_changed = self.take_target(member_id);
        let current = self.group.current(member_id);
        if has_changed || has_missed_answer || topics.is_some() {
            let topic_partitions = runs(current.assigned.keys().copied())
                .map(|(topic_id, partitions)| TopicPartitions {
                    topic_id,
                    partitions,
                })
                .collect();
            response.assignment = Some(Assignment { topic_partitions });
        }
        let steps = self.initializations();
        response.member_epoch = current.epoch;
        response.heartbeat_interval_ms = self.heartbeat_interval_ms(member_id, !steps.is_empty());
        Ok((response, epoch_min.map(|it| self.work(steps, it))))
    }

    /// Notes the partitions that need state, and rebalances if others have state than before.
    fn refresh_topics(&mut self) {
        if !self.needs_refresh() {
            return;
        }
        let (mut topics, mut hash) = (self.group.state_topics(), Fingerprint::new());
        let subscribed = self.group.subscribed_topics().into_iter();
        for topic in subscribed.filter_map(|name| self.core.image.topic(name)) {
            topics.want(topic);
            hash.add(&topic.id.0);
            hash.add_count(topics.initialized(topic.id).count());
        }
        self.write_topics(&topics);
        self.refresh(hash.finish());
    }

    /// Moves a member to the assignment epoch. Returns whether its partitions have changed.
    fn take_target(&mut self, member_id: &Str) -> bool {
        self.keep_alive(member_id, Rebalance::Done);
        let (old, epoch) = (self.group.current(member_id), self.group.assignment_epoch());
        if old.epoch == epoch {
            return false;
        }
        let target = self.group.target(member_id);
        let new = Current {
            epoch,
            previous_epoch: old.epoch,
            assigned: target.iter().map(|unit| (*unit, epoch)).collect(),
            ..Current::default()
        };
        self.write(Change::Current(member_id.clone(), Some(Arc::new(new))));
        !target.iter().eq(old.assigned.keys())
    }
}
