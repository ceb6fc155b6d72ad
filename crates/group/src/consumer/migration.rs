//! A group changes its protocol while its members go on reading.
//!
//! The first member of the new protocol makes a classic group a consumer group. When only classic
//! members are left, and they have shared out all partitions, it becomes a classic group again.
//! Each change is one batch.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::{ConsumerProtocolAssignment, ConsumerProtocolSubscription, Str};
use state_machine::With;
use types::{ErrorCode, sometimes};

use super::Consumer;
use super::classic_members::{by_id, convert, protocols};
use crate::classic::ClassicGroup;
use crate::coordinator::GroupCoordinator;
use crate::incremental::{
    Change, Current, Draft, JOIN_EPOCH, MemberState, Protocol, Rebalance, Refusal, Units, refuse,
};
use crate::record::{GroupMetadata, MemberMetadata, Record};
use crate::subscription::{CONSUMER, embedded};

/// Their members need nothing but partitions, although librdkafka adds user data to the assignment.
const PLAIN_ASSIGNORS: [&str; 4] = ["range", "roundrobin", "sticky", "cooperative-sticky"];

const DOWNGRADE_PAUSE_MS: i64 = 5_000;

impl Draft<'_, Consumer> {
    /// Takes over the members of a classic group, if there are any.
    pub(super) fn upgrade(&mut self) -> Result<(), Refusal> {
        let Some(classic) = self.classic.clone().filter(|classic| classic.size() > 0) else {
            return Ok(());
        };
        let (image, group_id) = (&self.core.image, self.group_id);
        let cannot = |why: &str| {
            let message =
                format!("Cannot upgrade classic group {group_id} to consumer group because {why}.");
            refuse(ErrorCode::GROUP_ID_NOT_FOUND, message)
        };
        if !self.policy_allows("upgrade") {
            return cannot("group.consumer.migration.policy forbids it");
        }
        if classic.protocol_type().is_none_or(|it| *it != CONSUMER) {
            return cannot("its members are not consumers");
        }
        // During a rebalance, members still own what the last complete generation gave them.
        let logged = self
            .core
            .groups
            .get(group_id)
            .and_then(|it| it.metadata.as_ref());
        let logged_members: BTreeMap<_, _> = (logged.into_iter().flat_map(|it| &it.members))
            .map(|it| (it.group_instance_id.as_ref().unwrap_or(&it.member_id), it))
            .collect();
        let protocol = logged.and_then(|it| it.protocol.as_deref());
        let is_custom = protocol.is_some_and(|it| !PLAIN_ASSIGNORS.contains(&it));
        sometimes!(Uncommon: "a classic group becomes a consumer group");
        self.create();
        let epoch = classic.generation_id();
        let mut claims = Vec::new();
        for old in classic.members() {
            let id = &old.member_id;
            let logged = logged_members.get(old.group_instance_id.as_ref().unwrap_or(id));
            let bytes = logged.map(|it| &it.assignment).filter(|it| !it.is_empty());
            let assignment = bytes.map_or(Some(ConsumerProtocolAssignment::default()), |it| {
                embedded(it)
            });
            let (Some((member, mut claimed)), Some(assignment)) = (convert(image, old), assignment)
            else {
                return cannot("a subscription or an assignment is malformed");
            };
            if is_custom && assignment.user_data.is_some_and(|data| !data.is_empty()) {
                return cannot("its assignor sends data of its own to the members");
            }
            let topics = assignment.assigned_partitions.iter();
            let assigned = self.unowned(
                by_id(image, topics.map(|it| (&it.topic, &it.partitions))),
                epoch,
            );
            self.write(Change::Member(id.clone(), Some(Arc::new(member))));
            self.write(Change::Target(
                id.clone(),
                Some(Arc::new(assigned.keys().copied().collect())),
            ));
            // An absent member can have the same generation from an earlier coordinator, and with it
            // other partitions. So it must join before it can commit.
            let is_absent = old.is_absent;
            sometimes!(Rare: "a group is upgraded while a static member is absent" if is_absent);
            let member_epoch = if is_absent { JOIN_EPOCH } else { epoch };
            let current = Current {
                epoch: member_epoch,
                previous_epoch: member_epoch,
                assigned,
                ..Current::default()
            };
            self.write(Change::Current(id.clone(), Some(Arc::new(current))));
            self.keep_alive(id, Rebalance::Done);
            // It may have given up partitions since, but its generation could still commit for them.
            let before = logged.and_then(|it| embedded(&it.subscription));
            if let Some(ConsumerProtocolSubscription {
                owned_partitions, ..
            }) = before
            {
                let topics = owned_partitions.iter();
                claimed.extend(by_id(image, topics.map(|it| (&it.topic, &it.partitions))));
            }
            claims.push((id, claimed));
        }
        // Between the two rounds of a cooperative rebalance, a member owns more than it is assigned.
        for (id, claimed) in claims {
            let revoking = self.unowned(claimed, epoch);
            if !revoking.is_empty() {
                sometimes!(Uncommon: "a group is upgraded while a member gives up partitions");
                let current = Current {
                    state: MemberState::Unrevoked,
                    revoking,
                    ..(*self.group.current(id)).clone()
                };
                self.write(Change::Current(id.clone(), Some(Arc::new(current))));
            }
        }
        self.rebalance("the first member of the consumer protocol joined");
        Ok(())
    }

    fn unowned(
        &self,
        partitions: Units<Consumer>,
        epoch: i32,
    ) -> BTreeMap<<Consumer as Protocol>::Unit, i32> {
        let free = partitions
            .into_iter()
            .filter(|it| self.group.owners(*it).next().is_none());
        free.map(|partition| (partition, epoch)).collect()
    }

    /// Replaces the group by a classic one, if it is ready for that.
    ///
    /// Kafka does this as soon as the last new member has left. We wait until the group is stable:
    /// the next coordinator takes a classic group in the log for complete, and would never assign
    /// the partitions of that member.
    fn downgrade(&mut self) -> Option<GroupMetadata> {
        let group = &self.group;
        let is_ready = group
            .members
            .values()
            .all(|it| it.classic_member_metadata.is_some())
            && group.is_stable()
            && group.members.len() <= self.core.config.size_max
            && self.policy_allows("downgrade");
        let (leader, first) = group.members.iter().next().filter(|_| is_ready)?;
        let protocol = group.common_protocol(first)?;
        let members = group.members.iter().map(|(id, member)| {
            Some(MemberMetadata {
                member_id: id.clone(),
                group_instance_id: member.instance_id.clone(),
                client_id: member.client_id.clone(),
                client_host: member.client_host.clone(),
                rebalance_timeout_ms: member.rebalance_timeout_ms,
                session_timeout_ms: Consumer::classic_session_timeout_ms(member)?,
                subscription: protocols(member)
                    .iter()
                    .find(|it| it.name == *protocol)?
                    .metadata
                    .clone(),
                assignment: self.classic_assignment(id),
                is_absent: false,
            })
        });
        let metadata = GroupMetadata {
            protocol: Some(protocol.clone()),
            leader: Some(leader.clone()),
            members: members.collect::<Option<_>>()?,
            ..GroupMetadata::empty(group.epoch(), self.now)
        };
        for tombstone in self.group.tombstones().collect::<Vec<_>>() {
            self.write(tombstone);
        }
        self.records.push(Record::GroupMetadata {
            group_id: self.group_id.clone(),
            value: Some(metadata.clone()),
        });
        Some(metadata)
    }

    fn policy_allows(&self, direction: &str) -> bool {
        let policy = self
            .settings
            .words("migration.policy")
            .concat()
            .to_ascii_lowercase();
        policy == direction || policy == "bidirectional"
    }
}

impl Consumer {
    /// Makes a consumer group a classic group if it is ready. Returns whether it has.
    pub(crate) fn try_downgrade(with: &mut With<'_, GroupCoordinator>, group_id: &Str) -> bool {
        let now = with.now.mono;
        if (with.soft.live.get(group_id)).is_some_and(|it| now < it.downgrade_from) {
            return false;
        }
        let decided = Draft::<Consumer>::decide(with, group_id, |draft| Ok(draft.downgrade()));
        if decided.is_err()
            && let Some(live) = with.soft.live.get_mut(group_id)
        {
            live.downgrade_from = now.after_ms(DOWNGRADE_PAUSE_MS);
        }
        let Ok(Some(metadata)) = decided else {
            return false;
        };
        sometimes!(Uncommon: "a consumer group becomes a classic group");
        let group = ClassicGroup::from_log(group_id.detached(), Some(&metadata));
        with.soft.groups.insert(group_id.detached(), group);
        with.core
            .with_classic(with.soft, with.now, group_id, with.out, |group, turn| {
                group.start_sessions(turn);
                // The leader must learn that it is the leader.
                group.prepare_rebalance(turn, "the last member of the consumer protocol left");
            });
        true
    }
}
