//! What the simulation tells the history about its nodes, and asks about their partitions.

use std::collections::BTreeSet;

use broker::QuorumError;
use env::Seen;
use types::{BrokerId, NextOffset, TopicPartition};
use world::{HarmLog, SeenAt};

use super::History;
use super::nodes::METADATA;
use crate::oracles::about;
use crate::oracles::log::partition_in;
use crate::oracles::replicas::Register;
use crate::scenario::node_id;

impl History {
    /// Names the only node whose disk can be damaged, and its log of damage.
    pub fn follow_damage(&self, node: BrokerId, log: HarmLog) {
        let mut inner = self.lock();
        inner.fragile = Some(node);
        inner.damage.has_journal_copies = inner.redundancy.has_journal_copies;
        inner.damage.follow(log);
    }

    /// The journal of the only node has vanished.
    pub fn lost_journal(&self) {
        self.lock().damage.note_lost_journal();
    }

    /// Whether the node may need a restart to get its logs back. After a full disk it must not.
    #[must_use]
    pub fn may_need_restart(&self, node: BrokerId) -> bool {
        let mut inner = self.lock();
        inner.nodes.entry(node).or_default().disk.may_fail_now()
            || (inner.fragile == Some(node) && inner.has_damage())
    }

    /// The node's machine lost power.
    pub fn power_lost(&self, node: BrokerId) {
        self.lock().nodes.entry(node).or_default().has_lost_power = true;
    }

    /// The power loss has left garbage in a sector that was written for the first time.
    pub fn garbage_left(&self, node: BrokerId) {
        let inner = &mut *self.lock();
        let unsynced =
            (inner.registers.iter()).filter_map(|(at, it)| Some((*at, it.unsynced(node)?)));
        inner
            .nodes
            .entry(node)
            .or_default()
            .garbled
            .extend(unsynced);
    }

    /// The node's process has ended.
    pub fn stopped(&self, node: BrokerId, is_clean: bool) {
        let mut inner = self.lock();
        inner.catalog.policies.stopped(node);
        inner.queue.stopped(node.0);
        inner.effects.stopped(node);
        (inner.old_disks.owed_copies).retain(|(id, _), _| *id != node);
        let is_healed = inner.draining;
        let known = inner.nodes.entry(node).or_default();
        if !is_clean {
            known.has_crashed = true;
            known.caught_up.clear();
        }
        if is_healed {
            known.disk.heal();
        }
        for register in inner.registers.values_mut() {
            register.stopped(node);
        }
    }

    /// The node's process has ended with an error. Only its disk may be the reason, or voters that have gone on without it.
    pub fn gave_up(&self, node: BrokerId, was_serving: bool, error: &str) {
        let _about = about::node(node);
        let mut inner = self.lock();
        // It cannot tell the topics that were deleted meanwhile from those that such voters have forgotten.
        let was_passed_over = error.ends_with(&QuorumError::Recovered.to_string())
            && inner.catalog.image.position().1.0 >= raft::EPOCHS_SKIPPED_MIN;
        let disk = &inner.nodes.entry(node).or_default().disk;
        // A full disk, or an error in any file, can prevent a start. Only the metadata log may end a node.
        let id = if disk.was_full() { "V19" } else { "V1" };
        let is_explained = (disk.has_failed() && !was_serving)
            || inner.io_may_fail(node, METADATA)
            || inner.has_damaged_log(node, METADATA)
            || was_passed_over;
        inner.judge.check(id, is_explained, || {
            format!(
                "node {} ended, and its disk had not failed: {error}",
                node.0
            )
        });
    }

    /// Permits an unclean election if the partition has had faults that need one. Returns whether it has.
    #[must_use]
    pub fn permit_unclean_election(&self, at: TopicPartition) -> bool {
        let inner = &mut *self.lock();
        let is_needed =
            inner.has_double_fault(at) || inner.is_misplaced(at) || inner.never_began(at);
        inner.unclean.extend(is_needed.then_some(at));
        let is_back = (inner.survivor).is_some_and(|id| inner.catalog.image.is_active(id));
        inner.meant_for_survivor.extend(is_back.then_some(at));
        is_needed || is_back
    }

    /// Whether the operator has tried to move a partition.
    #[must_use]
    pub fn was_moved(&self, topic: &str, index: i32) -> bool {
        self.lock().moved_names.contains(&(topic.to_owned(), index))
    }

    /// The node's replica of a partition was destroyed, or with `None` its whole disk.
    pub fn wiped(&self, node: BrokerId, only: Option<TopicPartition>) {
        let inner = &mut *self.lock();
        let known = inner.nodes.entry(node).or_default();
        known.was_wiped = true;
        for (at, register) in inner
            .registers
            .iter_mut()
            .filter(|(at, _)| only.is_none_or(|only| only == **at))
        {
            known.logs.forget(at);
            known.wiped_logs.insert(*at);
            register.wiped(node);
        }
    }

    /// A node has renamed its metadata log. It may crash before it reports that the log is empty.
    pub fn set_metadata_aside(&self, id: BrokerId) {
        let inner = &mut *self.lock();
        if inner.fragile == Some(id) && inner.damage_of(METADATA).any {
            inner.nodes.entry(id).or_default().logs.forget(&METADATA);
        }
    }

    /// The operator moves a partition, so nodes may delete their replicas.
    pub fn moving(&self, topic: &str, at: TopicPartition) {
        let mut inner = self.lock();
        inner.moved.insert(at);
        inner.moved_names.insert((topic.to_owned(), at.partition.0));
    }

    /// A node has this batch in its metadata log. The catalog takes it if it is the next committed one.
    pub fn found_metadata(&self, batch: &records::Batch) {
        let (inner, header) = (&mut *self.lock(), batch.header());
        let end = inner.catalog.end();
        let is_next = header.base_offset.0 == end
            && inner.registers[&METADATA].committed_epoch(end) == Some(header.leader_epoch.0);
        if is_next && !inner.ledger.has_lost(&METADATA) && batch.verify_crc().is_ok() {
            let replicas =
                (inner.registers.iter()).flat_map(|(at, it)| it.nodes().map(|id| (*at, id)));
            let bad =
                BTreeSet::from_iter(replicas.filter(|(at, id)| !inner.has_good_log(*id, *at)));
            let may_pass_over = |at, id| {
                inner.unclean.contains(&at)
                    || inner.registers.get(&at).is_none_or(|it| it.is_blank(id))
                    || bad.contains(&(at, id))
            };
            let before = inner.catalog.image.clone();
            inner.catalog.commit(batch, may_pass_over, &mut inner.judge);
            (inner.forward).committed(&inner.catalog.image, &mut inner.judge);
            inner.note_missed_survivor(&before);
            inner.check_unclean_elections(&before);
            inner.check_old_leaders(&before);
            inner.check_candidates(&before);
            inner.judge_decisions(&before);
            if !inner.draining {
                (inner.elections).decided(&before, &inner.catalog.image, &mut inner.judge);
            }
        }
    }

    /// The newest leader of a partition.
    #[must_use]
    pub fn leader(&self, at: TopicPartition) -> Option<BrokerId> {
        self.lock().registers.get(&at)?.leader()
    }

    /// The same, with its epoch.
    #[must_use]
    pub fn leader_and_epoch(&self, at: TopicPartition) -> Option<(BrokerId, i32)> {
        let (_, epoch, leader) = self.lock().registers.get(&at)?.newest_leader()?;
        Some((leader, epoch))
    }

    /// The end of the committed records.
    #[must_use]
    pub fn committed_end(&self, at: TopicPartition) -> i64 {
        self.lock()
            .registers
            .get(&at)
            .map_or(0, Register::committed_end)
    }

    /// How far the audit must read. A record with `acks=1` is committed after its acknowledgement.
    #[must_use]
    pub fn end_to_audit(&self, at: TopicPartition) -> i64 {
        let (leader, committed) = (self.leader(at), self.committed_end(at));
        let inner = self.lock();
        let end = leader.and_then(|id| inner.nodes.get(&id)?.logs.end(&at));
        let acked = inner
            .ledger
            .last_acked(&at)
            .filter(|last| end.is_some_and(|end| *last < end.0));
        committed.max(acked.map_or(0, |last| last + 1))
    }

    /// Whether all logs end at `end`, so that there are no records that consumers cannot see yet.
    #[must_use]
    pub fn ends_at(&self, at: TopicPartition, end: i64) -> bool {
        let inner = self.lock();
        let ends = inner.nodes.values().filter_map(|node| node.logs.end(&at));
        ends.max() == Some(NextOffset(end))
    }

    /// A number that changes when a group coordinator may have been loaded. `None` while a replaced
    /// coordinator may still answer: as in Kafka, its reads are stale.
    #[must_use]
    pub fn coordinator_load(&self) -> Option<u32> {
        let inner = self.lock();
        let mut all = inner.registers.iter();
        let is_split = all.any(|(at, it)| it.has_stale_leader() && inner.may_hold_groups(*at));
        (!is_split).then(|| inner.groups.last_load())
    }

    /// Whether no replaced coordinator can have answered since [`History::coordinator_load`]
    /// returned `load`.
    #[must_use]
    pub fn coordinator_was_current(&self, load: Option<u32>) -> bool {
        let is_alone = self.lock().nodes.len() == 1;
        is_alone || (load.is_some() && load == self.coordinator_load())
    }

    /// Checks an event of a single node on a borrowed empty disk. It must not know partitions of
    /// its own disk.
    ///
    /// # Errors
    /// An invariant is broken.
    pub fn seen_on_an_empty_disk(&self, event: &SeenAt) -> Result<(), String> {
        let mut inner = self.lock();
        let known =
            partition_in(&event.seen).is_some_and(|at| inner.topics.contains_key(&at.topic_id));
        inner.judge.check("L14", !known, || {
            format!("on an empty disk the node reports {:?}", event.seen)
        });
        inner.verdict()
    }

    /// Checks an event of a node.
    ///
    /// # Errors
    /// An invariant is broken.
    pub fn seen(&self, event: &SeenAt) -> Result<(), String> {
        let Some(at) = partition_in(&event.seen) else {
            return Ok(());
        };
        let (inner, id) = (&mut *self.lock(), node_id(event.node.index()));
        inner.old_disks.now_ns = event.now_ns;
        inner.follow_absences(id, at, &event.seen);
        let harmed = inner.damage_on(id, at, &event.seen);
        // Only a snapshot knows the producers of deleted batches. Its loss excuses their retries, and nothing else.
        if let Seen::Faulty { from, to, .. } = event.seen
            && inner.fragile == Some(id)
            && to.0 <= inner.reported_start(id, at)
            && (inner.catalog.name(at.topic_id))
                .is_some_and(|topic| inner.damage.has_hit_snapshot(topic, at.partition.0))
        {
            inner.ledger.damaged(at, from.0..to.0);
            inner.follow_damaged_leaders(id, at, &event.seen);
            return Ok(());
        }
        // A failed sync can drop pages whose records are in the journal, and a read can come before the
        // log goes offline. This excuses no loss: the next start must have the records.
        if matches!(event.seen, Seen::Faulty { .. }) && inner.io_may_fail(id, at) && !harmed.any {
            return Ok(());
        }
        if matches!(event.seen, Seen::BecameLeader { .. }) && inner.may_hold_groups(at) {
            inner.groups.load(inner.groups.last_load() + 1);
        }
        if matches!(event.seen, Seen::WentOffline { .. }) && inner.fragile != Some(id) {
            inner.degraded.insert(at);
        }
        // If the last candidate misses its log, the controller elects another replica unasked.
        if matches!(event.seen, Seen::WentOffline { .. }) && inner.has_double_fault(at) {
            inner.unclean.insert(at);
        }
        // After an unclean election a cut can fall into a gap of compaction. Then the log ends before the gap.
        if let Seen::Truncated { to, .. } = event.seen
            && inner.may_hold_groups(at)
            && inner.ledger.has_lost(&at)
        {
            let node = inner.nodes.entry(id).or_default();
            node.cuts_in_gaps.insert(at, to);
        }
        inner.effects.seen(id, at, &event.seen);
        inner.follow_damaged_leaders(id, at, &event.seen);
        inner.check_tiered_log(id, at, &event.seen);
        inner.check_log(id, at, event, harmed);
        inner.check_replicas(id, at, event, harmed);
        inner.follow_deletions(id, at, &event.seen);
        if harmed.any && inner.fragile == Some(id) && inner.depends_on_fragile(at) {
            inner.unrepairable.insert(at);
        }
        inner.verdict()
    }
}
