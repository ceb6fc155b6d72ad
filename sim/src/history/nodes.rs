//! Checks the events that nodes report, and keeps the faults that each node has had.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use env::Seen;
use refinement::Fault;
use types::{BrokerId, NextOffset, PartitionIndex, TopicPartition, Uuid};
use world::SeenAt;

use super::Inner;
use super::disks::Disk;
use crate::damage::{Damage, Hidden, Marks};
use crate::oracles::about;
use crate::oracles::log::{Expected, LogOracle, show};
use crate::oracles::replicas::{Register, Terms};

/// The metadata log.
pub const METADATA: TopicPartition = TopicPartition {
    topic_id: Uuid::METADATA_TOPIC,
    partition: PartitionIndex(0),
};

/// How many copies the cluster keeps, at least.
#[derive(Clone, Copy, Debug, Default)]
pub struct Redundancy {
    /// Of a committed record.
    pub min_isr: usize,
    /// Of committed metadata.
    pub majority: usize,
    /// Whether other nodes have everything that is on the fragile node.
    pub covers_damage: bool,
    /// Whether nodes have several log directories.
    pub has_log_dirs: bool,
    /// Whether journals have each group twice.
    pub has_journal_copies: bool,
}

#[derive(Debug, Default)]
pub(super) struct Node {
    pub(super) logs: LogOracle,
    pub(super) disk: Disk,
    /// The logs that have met an error. A full disk harms no others.
    pub(super) troubled: BTreeSet<TopicPartition>,
    pub(super) has_lost_power: bool,
    pub(super) was_wiped: bool,
    /// The logs that were destroyed. Each may open once without what it had.
    pub(super) wiped_logs: BTreeSet<TopicPartition>,
    /// The cuts that may be in a gap of compaction, until their replicas are open again. Such a log
    /// ends before the gap. `watch::recovery` checks in its files that it loses no more.
    pub(super) cuts_in_gaps: BTreeMap<TopicPartition, NextOffset>,
    /// A process has ended without a clean stop.
    pub(super) has_crashed: bool,
    /// The partitions in whose ISR it was since then, with all committed records.
    pub(super) caught_up: BTreeSet<TopicPartition>,
    /// The offsets that were not synced when a power loss left garbage in a new sector.
    pub(super) garbled: BTreeMap<TopicPartition, Range<i64>>,
    /// The logs in which recovery took such garbage for damage.
    false_alarms: BTreeSet<TopicPartition>,
    /// The open logs whose replicas have met an error of the disk, until they report that.
    pub(super) failing: BTreeSet<TopicPartition>,
    /// The logs that it could not open at some time. Nobody can know that they are complete.
    pub(super) unopened: BTreeSet<TopicPartition>,
}

impl Inner {
    /// Whether several nodes have or had the partition.
    #[must_use]
    pub fn is_shared(&self, at: TopicPartition) -> bool {
        self.registers
            .get(&at)
            .is_some_and(|it| it.nodes().len() > 1)
    }

    /// Whether the node's disk has neither failed nor been destroyed.
    #[must_use]
    pub fn has_good_disk(&self, id: BrokerId) -> bool {
        !self.was_wiped(id) && self.nodes.get(&id).is_none_or(|it| !it.disk.has_failed())
    }

    /// Whether the node's disk was never full or destroyed, and no other error has hit this log.
    pub(crate) fn has_good_files(&self, id: BrokerId, at: TopicPartition) -> bool {
        !self.was_wiped(id) && !self.may_have_failed(id, at)
    }

    /// The same for the log in this directory. If the catalog does not know it, the whole disk must be good.
    pub(crate) fn has_good_files_in(&self, id: BrokerId, dir: Option<&std::path::Path>) -> bool {
        let at = || {
            let (topic, index) = dir?.file_name()?.to_str()?.rsplit_once('-')?;
            Some(self.catalog.image.topic(topic)?.id_of(index.parse().ok()?))
        };
        self.has_good_disk(id) || at().is_some_and(|at| self.has_good_files(id, at))
    }

    /// The node's copy of one log is gone for good.
    pub(super) fn forget_log(&mut self, id: BrokerId, at: TopicPartition) {
        let node = self.nodes.entry(id).or_default();
        node.logs.forget(&at);
        node.wiped_logs.insert(at);
        if let Some(register) = self.registers.get_mut(&at) {
            register.wiped(id);
        }
    }

    fn was_wiped(&self, id: BrokerId) -> bool {
        self.nodes.get(&id).is_some_and(|it| it.was_wiped)
    }

    /// Whether neither errors of the disk nor a wipe can have hit the node's log.
    pub(super) fn has_good_log(&self, id: BrokerId, at: TopicPartition) -> bool {
        !self.was_wiped(id) && !self.may_have_errors(id, at)
    }

    /// The same, and its files have no damage.
    pub(crate) fn has_sound_log(&mut self, id: BrokerId, at: TopicPartition) -> bool {
        self.has_good_log(id, at) && !self.has_damaged_log(id, at)
    }

    pub(crate) fn has_damaged_log(&mut self, id: BrokerId, at: TopicPartition) -> bool {
        self.fragile == Some(id) && self.damage_of(at).any
    }

    /// Whether the files of the fragile node that `part` selects have damage.
    pub(crate) fn is_damaged(&mut self, part: impl FnOnce(&Damage) -> Marks) -> bool {
        self.damage.refresh();
        part(&self.damage).any
    }

    pub(crate) fn log_end(&self, id: BrokerId, at: TopicPartition) -> Option<i64> {
        Some(self.nodes.get(&id)?.logs.end(&at)?.0)
    }

    pub(crate) fn reported_start(&self, id: BrokerId, at: TopicPartition) -> i64 {
        self.nodes.get(&id).map_or(0, |it| it.logs.start(&at).0)
    }

    /// Whether the operator can have made the node delete its replica, or copy it to another directory.
    fn may_have_dropped(&self, id: BrokerId, at: TopicPartition) -> bool {
        self.moved.contains(&at)
            && (self.redundancy.has_log_dirs || self.removed.contains(&(id, at)))
    }

    /// Whether an unclean election has lost records of one of these topics.
    pub(crate) fn has_lost_in(&self, is_wanted: impl Fn(&str) -> bool) -> bool {
        (self.losers()).any(|at| self.is_in(at, &is_wanted) && self.ledger.has_lost(&at))
    }

    /// Whether the partition is in one of these topics, or in one that the catalog does not know.
    pub(super) fn is_in(&self, at: TopicPartition, is_wanted: impl Fn(&str) -> bool) -> bool {
        self.may_hold_groups(at) && self.catalog.name(at.topic_id).is_none_or(is_wanted)
    }

    /// Where the node is cutting its log, if that may be in a gap of compaction.
    pub(crate) fn cut_in_gap(&self, id: BrokerId, at: TopicPartition) -> Option<NextOffset> {
        self.nodes.get(&id)?.cuts_in_gaps.get(&at).copied()
    }

    /// Whether consumers must see a record as soon as it is acknowledged with `acks=1`.
    pub(super) fn shows_written_records(&self, at: TopicPartition) -> bool {
        let is_sound =
            |(id, it): (&BrokerId, &Node)| self.has_good_files(*id, at) && !it.has_crashed;
        self.nodes.len() == 1 && self.nodes.iter().all(is_sound) && !self.ledger.has_lost(&at)
    }

    /// Whether the disk of the fragile node was damaged.
    pub fn has_damage(&mut self) -> bool {
        self.damage.refresh();
        self.damage.of_all().any
    }

    /// Whether an unclean election has lost records that may be offsets of groups or rows of a table.
    #[must_use]
    pub fn has_lost_compacted_records(&self) -> bool {
        (self.losers()).any(|at| self.may_hold_groups(at) && self.ledger.has_lost(&at))
    }

    /// The partitions whose records an operator may have given up.
    fn losers(&self) -> impl Iterator<Item = TopicPartition> {
        self.unclean.iter().copied().chain(self.skippers())
    }

    /// How often a replica was opened, truncated, or had records deleted.
    pub(crate) fn changes(&self, at: TopicPartition) -> u64 {
        self.nodes.values().map(|node| node.logs.changes(&at)).sum()
    }

    /// Events name topics by id, and only those of the load are known.
    pub(super) fn may_hold_groups(&self, at: TopicPartition) -> bool {
        at != METADATA && !self.topics.contains_key(&at.topic_id)
    }

    /// Whether the operator or the topic's settings allow an unclean election.
    pub(super) fn may_be_unclean(&self, at: TopicPartition) -> bool {
        let topic = self.catalog.image.topic_by_id(at.topic_id);
        self.unclean.contains(&at)
            || topic.is_some_and(|it| it.config.unclean_leader_election_enable)
    }

    /// Whether the last replica that could lead was destroyed, after a fault had disqualified another.
    pub(super) fn has_double_fault(&self, at: TopicPartition) -> bool {
        (self.nodes.values().any(|it| it.was_wiped) || self.absences.has_hit(at))
            && self.depends_on_fragile(at)
    }

    /// Whether only the fragile node can lead, because faults have disqualified other replicas.
    pub(super) fn depends_on_fragile(&self, at: TopicPartition) -> bool {
        let (Some(register), Some(fragile)) = (self.registers.get(&at), self.fragile) else {
            return false;
        };
        let synced = self.topics.get(&at.topic_id).is_none_or(|it| it.synced);
        let mut others = register.nodes().filter(|id| *id != fragile);
        register.depends_on(fragile)
            && (self.degraded.contains(&at)
                || others.any(|id| {
                    self.may_have_failed(id, at) || (self.nodes[&id].has_crashed && !synced)
                }))
    }

    /// If a log directory fails before the controller knows where a new replica is, that replica
    /// counts as lost (`docs/operating/disks.md`). Whether this can have hit the last candidate.
    pub(super) fn is_misplaced(&self, at: TopicPartition) -> bool {
        let topic = self.catalog.image.topic_by_id(at.topic_id);
        let assigned = topic.and_then(|it| it.partition(at.partition.0));
        // A sole replica needs no operator: it counts again when its directory is back.
        self.redundancy.has_log_dirs
            && assigned.is_none_or(|it| it.replicas.len() > 1)
            && self.registers.get(&at).is_some_and(|it| {
                it.depends_on(BrokerId::NONE)
                    && it.nodes().any(|id| self.nodes[&id].disk.has_failed())
            })
    }

    /// Whether the only replica crashed before it had made its log, and said so while a reassignment
    /// gave it other replicas. The controller cannot know that the partition had no records.
    pub(super) fn never_began(&self, at: TopicPartition) -> bool {
        let topic = self.catalog.image.topic_by_id(at.topic_id);
        let assigned = topic.and_then(|it| it.partition(at.partition.0));
        assigned.is_some_and(|it| it.directories == [metadata::topic::DIRECTORY_LOST])
            && self.moved.contains(&at)
            && (self.registers.get(&at)).is_none_or(|it| it.committed_end() == 0)
    }

    /// The damage of a node's log. If a power loss leaves a claim, and garbage but no missing sector,
    /// recovery must assume that the sync had finished (docs/internals/storage.md). From its report on, that
    /// garbage counts as damage.
    pub(super) fn damage_on(&mut self, id: BrokerId, at: TopicPartition, seen: &Seen) -> Marks {
        let is_fragile = self.fragile == Some(id);
        let node = self.nodes.entry(id).or_default();
        if let Seen::Faulty { to, .. } = seen
            && node
                .garbled
                .get(&at)
                .is_some_and(|it| it.contains(&(to.0 - 1)))
        {
            node.false_alarms.insert(at);
            let topic = match at == METADATA {
                true => Some(metadata::names::METADATA_TOPIC),
                false => self.catalog.name(at.topic_id),
            };
            if let Some(topic) = topic.filter(|_| is_fragile) {
                self.damage.note_garbage(topic, at.partition.0);
            }
        }
        let any = node.false_alarms.contains(&at);
        match is_fragile {
            true => self.damage_of(at),
            false => Marks {
                any,
                ..Marks::default()
            },
        }
    }

    pub(super) fn check_log(
        &mut self,
        id: BrokerId,
        at: TopicPartition,
        event: &SeenAt,
        harmed: Marks,
    ) {
        let _about = about::partition(at);
        // With damaged metadata, the catalog can lack a head that the nodes act on.
        let may_have_unknown_head = self.may_be_tiered(at) == Some(true) && !self.knows_heads();
        let topic = self.topics.get(&at.topic_id);
        let expected = Expected {
            synced: topic.is_none_or(|topic| topic.synced),
            // O1 judges the local start of a tiered partition.
            retention: topic.is_none_or(|topic| topic.retention)
                || self.catalog.image.head(at).is_some()
                || may_have_unknown_head,
            deleted_before: self.deleted_before.get(&at).copied().unwrap_or(0),
            harmed,
            is_shared: self.is_shared(at),
            has_gaps: self.is_shared(at) && self.may_hold_groups(at),
            cut_batch: match (event.seen, self.registers.get(&at)) {
                (Seen::Truncated { to, .. }, Some(it)) => it.batch_around(id, to.0).map(NextOffset),
                _ => None,
            },
        };
        // A replica cannot tell a log that it never made, or deleted in a move, from a lost one.
        let may_be_missing =
            self.moved.contains(&at) || self.registers.get(&at).is_some_and(|it| it.is_blank(id));
        // Nobody reports damage before the log start, but it still takes the state of producers.
        if let Seen::LogOpened { log_start, .. } = event.seen
            && harmed.any
        {
            self.ledger.damaged(at, 0..log_start.0);
        }
        let may_have_dropped = self.may_have_dropped(id, at);
        let may_have_failed = self.may_have_failed(id, at);
        let node = self.nodes.entry(id).or_default();
        if matches!(event.seen, Seen::WentOffline { .. }) {
            node.troubled.insert(at);
        }
        if matches!(event.seen, Seen::WentOffline { .. }) && !node.failing.remove(&at) {
            node.unopened.insert(at);
        }
        match event.seen {
            Seen::LogOpened {
                log_end: NextOffset(0),
                ..
            } if may_have_dropped => node.logs.forget(&at),
            Seen::WentOffline { .. } => self.judge.check(
                "V1",
                may_be_missing || harmed.any || may_have_failed,
                || {
                    format!(
                        "{} went offline, and nothing was wrong with its files",
                        show(at)
                    )
                },
            ),
            Seen::Faulty { from, to, .. } => {
                self.faulty.entry(at).or_default().push((from.0, to.0));
                self.ledger.damaged(at, from.0..to.0);
                self.judge.check("L6", harmed.any, || {
                    format!(
                        "{} has a broken range {from:?} to {to:?}, and nothing was damaged",
                        show(at)
                    )
                });
            }
            _ => {}
        }
        (node.logs).seen(
            event.incarnation,
            &event.seen,
            |_| expected,
            &mut self.judge,
        );
    }

    fn terms(&self, id: BrokerId, at: TopicPartition, harmed: Marks) -> Terms {
        let Redundancy {
            min_isr, majority, ..
        } = self.redundancy;
        let synced = self
            .topics
            .get(&at.topic_id)
            .is_none_or(|topic| topic.synced);
        let node = &self.nodes[&id];
        let may_lose_unsynced = node.has_lost_power || !self.has_good_log(id, at) || harmed.any;
        // KIP-966: without syncs, a partition survives `min.insync.replicas - 1` unclean stops.
        // A stop counts until its replica has caught up.
        let replicas = self
            .registers
            .get(&at)
            .into_iter()
            .flat_map(Register::nodes);
        let unclean = replicas.filter(|id| {
            let node = &self.nodes[id];
            (node.has_crashed && !node.caught_up.contains(&at)) || self.may_have_errors(*id, at)
        });
        // Then the longest log wins, even on a node that has lost nothing itself.
        let is_gone = || {
            self.registers
                .get(&at)
                .is_some_and(|it| it.has_no_complete_copy() || it.equals_a_shortened_log(id))
        };
        Terms {
            synced,
            compacted: self.may_hold_groups(at),
            copies_min: if at == METADATA { majority } else { min_isr },
            is_damaged: harmed.any,
            io_may_fail: self.io_may_fail(id, at),
            may_lose_unsynced,
            may_lose_committed: harmed.hides > Hidden::Nothing
                || self.may_be_unclean(at)
                || (at != METADATA && self.registers.get(&at).is_some_and(Register::has_old_copy))
                || (!synced && unclean.count() >= min_isr && (may_lose_unsynced || is_gone())),
        }
    }

    pub(super) fn check_replicas(
        &mut self,
        id: BrokerId,
        at: TopicPartition,
        event: &SeenAt,
        harmed: Marks,
    ) {
        let terms = self.terms(id, at, harmed);
        let register = self
            .registers
            .entry(at)
            .or_insert_with(|| Register::new(at));
        register.tiered_end = self.catalog.image.head(at).map_or(0, |it| it.end.0);
        let leader = register.leader();
        let found = register.seen((id, event.incarnation), &event.seen, terms, &mut self.judge);
        let is_replaced = leader.is_some() && leader != register.leader();
        if matches!(event.seen, Seen::HighWatermark { .. }) && register.has_caught_up(id) {
            self.nodes.entry(id).or_default().caught_up.insert(at);
        }
        let mut count = |what| *self.exercised.entry(what).or_default() += 1;
        match (event.seen, at == METADATA) {
            (_, true) if is_replaced => count("controller-changed"),
            (_, false) if is_replaced => count("leader-changed"),
            (Seen::Truncated { .. }, true) => count("metadata-truncated"),
            (Seen::Truncated { .. }, false) if harmed.any => count("damaged-log-truncated"),
            (Seen::Truncated { .. }, false) => count("log-truncated"),
            _ => {}
        }
        if let Seen::Truncated { to, .. } = event.seen
            && let Some(partition) = (self.catalog.image.topic_by_id(at.topic_id))
                .and_then(|it| it.partition(at.partition.0))
            && let Some(head) = partition.head.as_deref().filter(|_| partition.leader == id)
            && to == head.start.end_before()
            && head.end < to
        {
            // This leader starts anew, and no manifest has the producers of records that were deleted before their upload.
            self.ledger.damaged(at, head.end.0..to.0);
        }
        for offsets in found.abandoned {
            self.ledger.abandoned(at, offsets);
        }
        if let Some(offsets) = found.lost {
            count("loss-beyond-the-promise");
            self.reads.lost(&at, offsets.start);
            self.ledger.lost(at, offsets);
        }
        if let Some(end) = found.led_from.map(NextOffset) {
            self.ledger.opened(at, end, &mut self.judge);
            self.reads.opened(at, end, &mut self.judge);
        }
    }

    /// An unclean election chooses among the running replicas. The survivor can be fenced while the
    /// operator's request is on its way, and then the operator has caused the loss.
    pub(super) fn note_missed_survivor(&mut self, before: &metadata::Image) {
        let survivor = self.survivor.and_then(|id| before.broker(id));
        let is_missed = survivor.is_some_and(|it| it.fenced);
        let has_leader = |image: &metadata::Image, at: &TopicPartition| {
            let topic = image.topic_by_id(at.topic_id);
            (topic.and_then(|it| it.partition(at.partition.0))).is_some_and(|it| it.has_leader())
        };
        let elected = self.meant_for_survivor.extract_if(.., |at| {
            !has_leader(before, at) && has_leader(&self.catalog.image, at)
        });
        self.unclean.extend(elected.filter(|_| is_missed));
    }

    /// Even an unclean election must not prefer a shorter log to that of a running, undamaged replica.
    pub(super) fn check_unclean_elections(&mut self, before: &metadata::Image) {
        for at in &self.unclean {
            let find = |image: &metadata::Image| {
                let topic = image
                    .topic_by_id(at.topic_id)
                    .filter(|it| it.config.acks_all == metadata::Durability::Synced)?;
                topic.partition(at.partition.0).cloned()
            };
            let Some((_, new)) = find(before)
                .zip(find(&self.catalog.image))
                .filter(|(old, new)| !old.has_leader() && new.has_leader())
                // An eligible replica is elected before it can report that its log is gone.
                .filter(|(old, new)| !old.elr.contains(&new.leader))
            else {
                continue;
            };
            let is_better = |id: &&BrokerId| {
                Some(**id) != self.fragile
                    && before.is_active(**id)
                    && self.nodes.contains_key(id)
                    && !self.io_may_fail(**id, *at)
                    && self.registers[at].is_prefix_of(new.leader, **id)
            };
            let better = new.replicas.iter().find(is_better);
            self.judge.check("R2", better.is_none(), || {
                let _about = about::partition(*at);
                format!(
                    "{}: node {} is elected, although {better:?} has more committed records",
                    show(*at),
                    new.leader.0
                )
            });
        }
    }

    /// Whether the faults so far allow this action of the environment.
    pub(super) fn is_possible(
        &mut self,
        fault: Fault,
        id: Option<BrokerId>,
        at: TopicPartition,
    ) -> bool {
        match fault {
            Fault::LoseDurableState => {
                // The step of a replica can come before the event of its log.
                id.into_iter().for_each(|id| self.replace_absent(id, at));
                let is_damaged = id == self.fragile && self.damage_of(at).any;
                let io_may_fail = id.is_some_and(|id| self.io_may_fail(id, at));
                let node = id.and_then(|id| self.nodes.get_mut(&id));
                // A partition's log that cannot be opened is replaced. The metadata log is not.
                node.is_some_and(|it| {
                    it.wiped_logs.remove(&at)
                        || it.cuts_in_gaps.contains_key(&at)
                        || (io_may_fail && at != METADATA)
                        || it.false_alarms.contains(&at)
                }) || is_damaged
                    || id.is_some_and(|id| self.may_have_dropped(id, at))
            }
            Fault::ElectUncleanly => {
                // The last candidate can have stopped before it created the log.
                let is_empty = self.registers.get(&at).map_or(0, Register::committed_end) == 0;
                let topic = self.catalog.image.topic_by_id(at.topic_id);
                let assigned = topic.and_then(|it| it.partition(at.partition.0));
                let mut replicas = (assigned.into_iter())
                    .flat_map(|it| it.replicas.iter().copied())
                    .chain(
                        self.registers
                            .get(&at)
                            .into_iter()
                            .flat_map(Register::nodes),
                    );
                is_empty || self.may_be_unclean(at) || replicas.any(|id| !self.has_good_log(id, at))
            }
            Fault::HideDecision => self.damage_of(METADATA).any,
        }
    }

    pub(super) fn verdict(&self) -> Result<(), String> {
        (self.judge.violation.as_ref()).map_or(Ok(()), |violation| Err(violation.to_string()))
    }
}
