//! Deletes expired offsets, groups without offsets, and groups and topics that somebody has
//! deleted.
//!
//! This can be a large number of records, but a decision is a batch of limited size. So each job
//! does a part of its work in every tick.
//!
//! **Source**: KIP-211, KIP-496; Kafka's `OffsetMetadataManager.cleanupExpiredOffsets`.

use std::collections::BTreeMap;
use std::ops::Bound;

use metadata::links::ItemKind;
use protocol::Str;
use protocol::delete_groups_response::DeletableGroupResult;
use state_machine::ReplyTo;
use tracing::{debug, info};
use types::{ErrorCode, Mono, Now, TimestampMs, Uuid, knob, sometimes};

use crate::classic::Turn;
use crate::coordinator::{GroupCoordinator, Soft};
use crate::incremental::Protocol;
use crate::record::{OffsetAndMetadata, Record, offset_tombstone};
use crate::requests::{DeleteGroup, DeleteTopics, Out, With};
use crate::share::{self, Share};
use crate::stored::StoredGroup;
use crate::usage::UnusedSince;

/// The number of groups, topics or offsets that a tick checks.
const EXAMINED_MAX: usize = 10_000;
/// The records of one step for deleted topics. All coordinators have this work at once, and producers
/// wait for each step.
const TOPICS_STEP_BYTES: usize = 128 * 1024;

/// The regular search for expired offsets.
#[derive(Clone, Debug)]
pub(crate) struct ExpiryPass {
    due: Mono,
    /// The next group, if the search is in progress.
    from: Option<Str>,
}

impl ExpiryPass {
    pub fn at(due: Mono) -> ExpiryPass {
        ExpiryPass { due, from: None }
    }

    pub fn due(&self) -> Mono {
        self.due
    }
}

/// A deletion in progress.
#[derive(Clone, Debug)]
pub(crate) enum Deletion {
    Group {
        to: ReplyTo<DeleteGroup>,
        group_id: Str,
        begun: bool,
    },
    Topics {
        to: ReplyTo<DeleteTopics>,
        topics: BTreeMap<Str, Uuid>,
        from: Option<Str>,
    },
}

impl GroupCoordinator {
    /// Continues the search for expired offsets, if it is due.
    pub(crate) fn continue_expiry(
        &self,
        soft: &mut Soft,
        now: Now,
        room: &mut usize,
        out: &mut Out,
    ) {
        let Some(pass) = &soft.expiry else {
            // The log is still being replayed. What seems to be the last commit can be an old one
            // (KAFKA-2163).
            return;
        };
        if pass.due > now.mono {
            return;
        }
        let mut examined = 0;
        let from = pass.from.as_ref().map_or(Bound::Unbounded, Bound::Included);
        let mut stopped_at = None;
        for (group_id, stored) in self.groups.range::<Str, _>((from, Bound::Unbounded)) {
            let done = examined < knob!("groups examined in a tick": EXAMINED_MAX)
                && self.expire_group(soft, now, group_id, stored, &mut examined, room, out);
            if !done {
                stopped_at = Some(group_id.clone());
                break;
            }
        }
        let interval_ms = self.config.offsets_retention_check_interval_ms.max(1);
        soft.expiry = Some(match stopped_at {
            Some(from) => ExpiryPass {
                due: now.mono,
                from: Some(from),
            },
            None => ExpiryPass::at(now.mono.after_ms(interval_ms)),
        });
    }

    /// Deletes the expired offsets of a group, and the group if it has no other offsets. Returns
    /// false if there was not enough room.
    fn expire_group(
        &self,
        soft: &Soft,
        now: Now,
        group_id: &Str,
        stored: &StoredGroup,
        examined: &mut usize,
        room: &mut usize,
        out: &mut Out,
    ) -> bool {
        *examined += 1;
        // A link's groups wait for their members, which can take longer than the retention.
        let is_linked = self.image.links().item(ItemKind::Group, group_id).is_some();
        if stored.share.is_some() || is_linked {
            return true;
        }
        let group = self.usage(soft, group_id).expect("the group is in the log");
        let unused_since = group.unused_since();
        let mut is_left_with_none = self.pending.of_group(group_id).next().is_none();
        for (topic, partitions) in stored.offsets.topics() {
            if matches!(unused_since, UnusedSince::Never) || group.may_be_subscribed_to(topic) {
                is_left_with_none = false;
                continue;
            }
            for (partition, offset) in partitions {
                *examined += 1;
                let is_pending = self.pending.contains(group_id, topic, *partition);
                sometimes!(Uncommon: "a pending offset is kept from expiry" if is_pending);
                if is_pending || !self.is_expired(offset, &unused_since, now) {
                    is_left_with_none = false;
                } else if !write(offset_tombstone(group_id, topic, *partition), room, out) {
                    return false;
                }
            }
        }
        if is_left_with_none && !group.has_members() && !soft.groups.contains_key(group_id) {
            sometimes!(Uncommon: "an unused group expires");
            info!(%group_id, "a group without members and offsets is removed");
            return write_all(stored.deletion(group_id), room, out);
        }
        true
    }

    fn is_expired(&self, offset: &OffsetAndMetadata, since: &UnusedSince, now: Now) -> bool {
        let now_ms = now.wall.0.saturating_sub(self.clock_lead_ms);
        if offset.expire_timestamp != TimestampMs::NONE {
            return now_ms >= offset.expire_timestamp.0;
        }
        let since = match since {
            UnusedSince::Never => return false,
            UnusedSince::Commit => offset.commit_timestamp,
            UnusedSince::Moment(moment) => *moment,
            UnusedSince::CommitOr(moment) => offset.commit_timestamp.max(*moment),
        };
        now_ms.saturating_sub(since.0) >= self.config.offsets_retention_ms
    }

    /// Adds a deletion, and starts it if there is no other.
    pub(crate) fn delete(&self, soft: &mut Soft, now: Now, deletion: Deletion, out: &mut Out) {
        soft.deletions.push_back(deletion);
        if soft.deletions.len() == 1 {
            let mut room = self.config.batch_bytes_max / 2;
            self.continue_deletions(soft, now, &mut room, out);
        }
    }

    /// Continues the first deletion.
    pub(crate) fn continue_deletions(
        &self,
        soft: &mut Soft,
        now: Now,
        room: &mut usize,
        out: &mut Out,
    ) {
        // Only one per decision, because the next one must see the result.
        let Some(deletion) = soft.deletions.pop_front() else {
            return;
        };
        let unfinished = match deletion {
            Deletion::Group {
                to,
                group_id,
                begun,
            } => self.continue_group(soft, now, to, group_id, begun, room, out),
            Deletion::Topics { to, topics, from } => {
                *room = TOPICS_STEP_BYTES.min(*room);
                self.continue_topics(to, topics, from, room, out)
            }
        };
        if let Some(deletion) = unfinished {
            soft.deletions.push_front(deletion);
        }
    }

    fn continue_group(
        &self,
        soft: &mut Soft,
        now: Now,
        to: ReplyTo<DeleteGroup>,
        group_id: Str,
        begun: bool,
        room: &mut usize,
        out: &mut Out,
    ) -> Option<Deletion> {
        if self.is_share_group(&group_id) {
            let core = self;
            share::delete_group(
                &mut With {
                    core,
                    soft,
                    now,
                    out,
                },
                &group_id,
                Some(to),
            );
            return None;
        }
        let error = match self.usage(soft, &group_id).map(|group| group.has_members()) {
            None if begun => ErrorCode::NONE,
            None => ErrorCode::GROUP_ID_NOT_FOUND,
            // A member may have joined since the deletion began.
            Some(false) => {
                if let Some(mut group) = soft.groups.remove(&group_id) {
                    let timers = &mut soft.timers;
                    let mut turn = Turn {
                        config: &self.config,
                        now,
                        timers,
                        out,
                    };
                    group.remove_all_pending(&mut turn);
                    soft.touched.push(group.group_id().clone());
                }
                if !self.write_group_tombstones(&group_id, room, out) {
                    return Some(Deletion::Group {
                        to,
                        group_id,
                        begun: true,
                    });
                }
                sometimes!(Uncommon: "a group is deleted");
                info!(%group_id, "a group is deleted");
                ErrorCode::NONE
            }
            Some(true) => ErrorCode::NON_EMPTY_GROUP,
        };
        let result = DeletableGroupResult {
            group_id,
            error_code: error.0,
            ..Default::default()
        };
        out.answer(to, result);
        None
    }

    pub(crate) fn write_group_tombstones(
        &self,
        group_id: &Str,
        room: &mut usize,
        out: &mut Out,
    ) -> bool {
        // Otherwise the end of a transaction would bring the group back.
        for (topic, partition) in self.pending.of_group(group_id) {
            sometimes!(Uncommon: "a deleted group has pending offsets");
            if !write(offset_tombstone(group_id, topic, partition), room, out) {
                return false;
            }
        }
        let Some(stored) = self.groups.get(group_id) else {
            return true;
        };
        for (topic, partitions) in stored.offsets.topics() {
            for partition in partitions.keys() {
                if !write(offset_tombstone(group_id, topic, *partition), room, out) {
                    return false;
                }
            }
        }
        write_all(stored.deletion(group_id), room, out)
    }

    fn continue_topics(
        &self,
        to: ReplyTo<DeleteTopics>,
        topics: BTreeMap<Str, Uuid>,
        from: Option<Str>,
        room: &mut usize,
        out: &mut Out,
    ) -> Option<Deletion> {
        for ((group_id, topic, partition), offset) in self.pending.newest() {
            if topics.get(topic).is_some_and(|id| offset.is_for(*id))
                && !write(offset_tombstone(group_id, topic, *partition), room, out)
            {
                return Some(Deletion::Topics { to, topics, from });
            }
        }
        let start = from.as_ref().map_or(Bound::Unbounded, Bound::Included);
        let mut examined = 0;
        for (group_id, stored) in self.groups.range::<Str, _>((start, Bound::Unbounded)) {
            if examined >= knob!("groups examined in a tick": EXAMINED_MAX) {
                let from = Some(group_id.clone());
                return Some(Deletion::Topics { to, topics, from });
            }
            examined += 1 + stored.offsets.topics().len();
            if let Some(change) =
                Share::of(stored).and_then(|it| it.without_topics(topics.values().copied()))
                && !write(Share::record(group_id.clone(), change), room, out)
            {
                let from = Some(group_id.clone());
                return Some(Deletion::Topics { to, topics, from });
            }
            for (topic, partitions) in stored.offsets.topics() {
                let Some(topic_id) = topics.get(topic) else {
                    continue;
                };
                for (partition, offset) in partitions {
                    // A pending offset is deleted above, or belongs to a new topic with this name.
                    if !offset.is_for(*topic_id)
                        || self.pending.contains(group_id, topic, *partition)
                    {
                        continue;
                    }
                    sometimes!(Rare: "the offset of a deleted topic is deleted");
                    debug!(%group_id, %topic, partition, "the offset of a deleted topic is deleted");
                    if !write(offset_tombstone(group_id, topic, *partition), room, out) {
                        let from = Some(group_id.clone());
                        return Some(Deletion::Topics { to, topics, from });
                    }
                }
            }
        }
        out.answer(to, Ok(()));
        None
    }
}

fn write(record: Record, room: &mut usize, out: &mut Out) -> bool {
    write_all(vec![record], room, out)
}

/// Adds all records if there is enough room. The first ones of a decision always fit.
fn write_all(records: Vec<Record>, room: &mut usize, out: &mut Out) -> bool {
    let bytes: usize = records.iter().map(Record::size_max).sum();
    if bytes > *room && !out.records.is_empty() {
        *room = 0;
        return false;
    }
    *room = room.saturating_sub(bytes);
    out.records.extend(records);
    true
}
