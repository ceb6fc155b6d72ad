//! Compares the replicas of each partition with one register of what was committed.
//!
//! A batch is committed when the high watermark of a leader passes it. The metadata log is
//! checked in the same way.

mod copy;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ops::Range;

use env::{BrokerSet, Seen};
use types::{BrokerId, TopicPartition, Uuid};

pub(crate) use self::copy::LogCopy;
use self::copy::{Batch, Batches};
use super::Judge;
use super::log::show;
use crate::oracles::about;

/// What is promised for a partition, and which faults the reporting node has had.
#[derive(Clone, Copy, Debug, Default)]
pub struct Terms {
    /// Whether a record is committed only when it is durable.
    pub synced: bool,
    /// Whether compaction can change batches.
    pub compacted: bool,
    /// How many replicas must have a record before it is committed.
    pub copies_min: usize,
    /// The node's files of this partition were damaged.
    pub is_damaged: bool,
    /// The node may be unable to open its log, and then replaces it.
    pub io_may_fail: bool,
    /// The node may have lost records that it had not synced.
    pub may_lose_unsynced: bool,
    /// There were more faults than the promise covers: this node may lead without all committed
    /// records.
    pub may_lose_committed: bool,
}

/// What an event means for the answers that clients have got, or will get.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Consequences {
    /// Offsets of uncommitted batches that the newest leader lacks. `acks=1` does not protect them.
    pub abandoned: Vec<Range<i64>>,
    /// Offsets of committed records that were lost within the terms.
    pub lost: Option<Range<i64>>,
    /// The log end of a new leader.
    pub led_from: Option<i64>,
}

/// A batch as its leader appended it.
#[derive(Clone, Copy, Debug)]
struct Original {
    next: i64,
    crc: u32,
    is_copied: bool,
}

/// The newest state of a partition that a replica has learned.
#[derive(Clone, Copy, Debug)]
struct Members {
    partition_epoch: i32,
    leader: BrokerId,
    /// Without those that a reassignment is adding.
    replicas: usize,
    isr: BrokerSet,
    elr: BrokerSet,
}

/// All replicas of one partition.
#[derive(Clone, Debug)]
pub struct Register {
    at: TopicPartition,
    copies: BTreeMap<BrokerId, LogCopy>,
    /// The node and the process that led each epoch.
    leaders: BTreeMap<i32, (BrokerId, u32)>,
    /// How often a replica has begun to lead in the newest epoch so far.
    terms: u32,
    /// By first offset and epoch.
    originals: BTreeMap<(i64, i32), Original>,
    committed: Batches,
    members: Option<Members>,
    /// The last epoch that began with a loss, and the end of all offsets that were lost.
    loss: Option<(i32, i64)>,
    /// The batches that were committed before a loss, or by a replaced leader that did not know of it.
    given_up: Vec<(i64, Batch)>,
    /// The bucket has the records before this offset, so no replica needs them.
    pub(crate) tiered_end: i64,
}

impl Register {
    /// A partition that has no replica yet.
    #[must_use]
    pub fn new(at: TopicPartition) -> Register {
        Register {
            at,
            copies: BTreeMap::new(),
            leaders: BTreeMap::new(),
            terms: 0,
            originals: BTreeMap::new(),
            committed: Batches::new(),
            members: None,
            loss: None,
            given_up: Vec::new(),
            tiered_end: 0,
        }
    }

    /// The end of the committed records.
    #[must_use]
    pub fn committed_end(&self) -> i64 {
        self.committed
            .last_key_value()
            .map_or(0, |(_, batch)| batch.next)
    }

    /// The leader epoch of the committed batch that begins at `base`.
    #[must_use]
    pub fn committed_epoch(&self, base: i64) -> Option<i32> {
        self.committed.get(&base).map(|it| it.epoch)
    }

    /// Whether this batch is committed, with the checksum that its leader has reported.
    #[must_use]
    pub fn has_committed(&self, header: &records::BatchHeader) -> bool {
        let (base, epoch) = (header.base_offset.0, header.leader_epoch.0);
        self.committed_epoch(base) == Some(epoch)
            && (self.originals.get(&(base, epoch))).is_some_and(|it| it.crc == header.crc)
    }

    /// Whether `other` has the committed batch that follows the log of `node`, which has only committed ones.
    #[must_use]
    pub fn is_prefix_of(&self, node: BrokerId, other: BrokerId) -> bool {
        let (Some(copy), Some(other)) = (self.copies.get(&node), self.copies.get(&other)) else {
            return false;
        };
        let mut before = self.committed.range(..copy.end);
        before
            .next_back()
            .is_none_or(|(base, it)| copy.has(*base, *it))
            && self
                .committed
                .get(&copy.end)
                .is_some_and(|it| other.has(copy.end, *it))
    }

    /// The first offset of the node's batch that has records before `offset`, and from it on.
    #[must_use]
    pub fn batch_around(&self, node: BrokerId, offset: i64) -> Option<i64> {
        let (base, batch) = self
            .copies
            .get(&node)?
            .batches
            .range(..offset)
            .next_back()?;
        (offset < batch.next).then_some(*base)
    }

    /// The highest log start offset of the replicas.
    #[must_use]
    pub fn log_start(&self) -> i64 {
        self.copies.values().map(|it| it.start).max().unwrap_or(0)
    }

    /// The leader of the newest epoch.
    #[must_use]
    pub fn leader(&self) -> Option<BrokerId> {
        self.leaders.last_key_value().map(|(_, (node, _))| *node)
    }

    /// The number of the newest term, its epoch and its leader. A restart begins a term, but not always an epoch.
    #[must_use]
    pub fn newest_leader(&self) -> Option<(u32, i32, BrokerId)> {
        let (epoch, (node, _)) = self.leaders.last_key_value()?;
        Some((self.terms, *epoch, *node))
    }

    /// The nodes that have or had a replica.
    pub fn nodes(&self) -> impl ExactSizeIterator<Item = BrokerId> {
        self.copies.keys().copied()
    }

    /// Whether the node has no record of a partition with several replicas.
    #[must_use]
    pub fn is_blank(&self, node: BrokerId) -> bool {
        (self.copies.keys().any(|id| *id != node) || self.members.is_some_and(|it| it.replicas > 1))
            && self.copies.get(&node).is_none_or(|copy| copy.end == 0)
    }

    /// The offsets that the node has appended and not synced, if there are any.
    #[must_use]
    pub fn unsynced(&self, node: BrokerId) -> Option<Range<i64>> {
        let copy = self.copies.get(&node)?;
        (copy.durable < copy.end).then_some(copy.durable..copy.end)
    }

    /// Whether all replicas lack the last committed batch.
    #[must_use]
    pub fn has_no_complete_copy(&self) -> bool {
        let last = self.committed.last_key_value();
        last.is_some_and(|(base, batch)| !self.copies.values().any(|it| it.has(*base, *batch)))
    }

    /// Whether the node's log is at least as long as one that a fault has shortened.
    #[must_use]
    pub fn equals_a_shortened_log(&self, node: BrokerId) -> bool {
        let end = self.copies.get(&node).map_or(0, |it| it.end);
        self.copies
            .values()
            .any(|it| it.is_suspect && it.end <= end)
    }

    /// Whether no other replica can be elected cleanly.
    #[must_use]
    pub fn depends_on(&self, node: BrokerId) -> bool {
        self.members
            .is_some_and(|it| it.isr.iter().chain(it.elr.iter()).all(|id| id == node))
    }

    /// Whether the partition has or had several replicas, even if only one has opened its log.
    #[must_use]
    pub fn is_replicated(&self) -> bool {
        self.copies.len() > 1 || self.members.is_some_and(|it| it.replicas > 1)
    }

    /// Whether the node knows of everything that is committed.
    #[must_use]
    pub fn is_up_to_date(&self, node: BrokerId) -> bool {
        let copy = self.copies.get(&node);
        copy.is_some_and(|copy| copy.high_watermark >= self.committed_end())
    }

    /// Whether the node is in the ISR and has the last committed batch.
    #[must_use]
    pub fn has_caught_up(&self, node: BrokerId) -> bool {
        let last = self.copies.get(&node).zip(self.committed.last_key_value());
        (self.members).is_some_and(|it| it.isr.iter().any(|id| id == node))
            && last.is_some_and(|(copy, (base, batch))| copy.has(*base, *batch))
    }

    /// Whether a node believes that it leads, although another one has taken over.
    #[must_use]
    pub fn has_stale_leader(&self) -> bool {
        let mut copies = self.copies.iter();
        copies.any(|(node, copy)| copy.leads.is_some() && Some(*node) != self.leader())
    }

    /// The process of a node has ended.
    pub fn stopped(&mut self, node: BrokerId) {
        let epoch = self.epoch();
        if let Some(copy) = self.copies.get_mut(&node) {
            copy.closed_in.get_or_insert(epoch);
            (copy.leads, copy.high_watermark) = (None, 0);
        }
    }

    /// A node's replica was destroyed.
    pub fn wiped(&mut self, node: BrokerId) {
        if let Some(copy) = self.copies.get_mut(&node) {
            *copy = LogCopy {
                is_suspect: true,
                ..LogCopy::default()
            };
        }
    }

    pub(crate) fn copy_of(&self, node: BrokerId) -> Option<LogCopy> {
        self.copies.get(&node).cloned()
    }

    /// A node's replica has gone back to an earlier state, or to a time when it did not exist.
    pub(crate) fn restored(&mut self, node: BrokerId, earlier: Option<LogCopy>) {
        if let Some(copy) = self.copies.get_mut(&node) {
            *copy = LogCopy {
                is_suspect: true,
                is_old: true,
                ..earlier.unwrap_or_default()
            };
        }
    }

    pub(crate) fn is_old(&self, node: BrokerId) -> bool {
        self.copies.get(&node).is_some_and(|it| it.is_old)
    }

    pub(crate) fn has_old_copy(&self) -> bool {
        self.copies.values().any(|it| it.is_old)
    }

    pub(crate) fn start_of(&self, node: BrokerId) -> i64 {
        self.copies.get(&node).map_or(0, |it| it.start)
    }

    /// Whether these nodes have synced every batch that any node has.
    pub(crate) fn are_level(&self, nodes: &[BrokerId]) -> bool {
        let end = self.copies.values().map(|it| it.end).max();
        let terms = Terms {
            synced: true,
            ..Terms::default()
        };
        let is_level = |id: &BrokerId| {
            let copy = self.copies.get(id).filter(|it| !it.is_suspect);
            copy.map(|it| it.durable) == end && self.is_complete(*id, terms)
        };
        nodes.iter().all(is_level)
    }

    /// Checks an event of a node's process.
    pub fn seen(
        &mut self,
        (node, process): (BrokerId, u32),
        seen: &Seen,
        terms: Terms,
        judge: &mut Judge,
    ) -> Consequences {
        let _about = about::partition(self.at);
        let mut lost = None;
        // A leader of the quorum reports itself only when its first record is committed.
        if let Seen::Appended { leader_epoch, .. } = *seen
            && self.at.topic_id == Uuid::METADATA_TOPIC
            && !self.leaders.contains_key(&leader_epoch.0)
        {
            lost = self
                .leads((node, process), leader_epoch.0, terms, judge)
                .lost;
        }
        let epoch = self.epoch();
        let copy = self.copies.entry(node).or_default();
        match *seen {
            Seen::LogOpened {
                log_start, log_end, ..
            } => {
                let may_shrink = terms.is_damaged || (terms.may_lose_unsynced && !terms.synced);
                copy.is_suspect |= may_shrink && log_end.0 < copy.end;
                let mut next = copy.end;
                copy.opened(log_start.0, log_end.0, epoch);
                // A stale read can hide the last batches of a sole replica from one recovery, and not from the next.
                while terms.is_damaged
                    && self.members.is_some_and(|it| it.replicas == 1)
                    && let Some(((_, epoch), it)) =
                        self.originals.range((next, 0)..(next + 1, 0)).next_back()
                    && it.next <= log_end.0
                    && !copy.batches.contains_key(&next)
                {
                    copy.batches.insert(
                        next,
                        Batch {
                            epoch: *epoch,
                            next: it.next,
                        },
                    );
                    next = it.next;
                }
            }
            Seen::Synced { upto, .. } => copy.durable = upto.0,
            Seen::LogStart { log_start, .. } => copy.starts_at(log_start.0, epoch),
            Seen::Truncated { to, .. } => self.truncates(node, to.0, terms, judge),
            Seen::HighWatermark { high_watermark, .. } => {
                lost = self.commits_in_vain(node, high_watermark.0, terms);
                self.gives_up_late_commits(node, high_watermark.0);
                self.advances(node, high_watermark.0, terms, judge)
            }
            Seen::Assigned {
                partition_epoch,
                leader,
                replicas,
                isr,
                elr,
                ..
            } => {
                copy.leads = copy.leads.filter(|_| leader == node);
                self.assigned(
                    Members {
                        partition_epoch,
                        leader,
                        replicas,
                        isr,
                        elr,
                    },
                    terms,
                    judge,
                );
            }
            Seen::Appended {
                leader_epoch,
                base_offset,
                next_offset,
                crc,
                ..
            } => {
                let (base, epoch, next) = (base_offset.0, leader_epoch.0, next_offset.0);
                copy.batches.insert(base, Batch { epoch, next });
                copy.end = next;
                let is_copied = copy.leads != Some(epoch);
                self.appends(
                    node,
                    (base, epoch),
                    Original {
                        next,
                        crc,
                        is_copied,
                    },
                    terms,
                    judge,
                );
                let is_stale = !is_copied && epoch < self.epoch();
                return Consequences {
                    abandoned: is_stale.then_some(base..next).into_iter().collect(),
                    lost,
                    led_from: None,
                };
            }
            Seen::Acked {
                next_offset,
                acks: -1,
                ..
            } if self.loss.is_none_or(|(epoch, _)| copy.leads >= Some(epoch)) => {
                self.regains(node, next_offset.0);
                let end = self.committed_end();
                judge.check("R10", next_offset.0 <= end, || {
                    let _about = about::record(self.at, next_offset.0 - 1);
                    format!(
                        "{} acknowledges up to {next_offset:?}, committed is {end}",
                        self.on(node)
                    )
                });
            }
            // A leader from before the loss has answered, and its records are lost, too.
            Seen::Acked {
                base_offset,
                next_offset,
                acks: -1,
                ..
            } => {
                return Consequences {
                    lost: Some(base_offset.0..next_offset.0),
                    ..Consequences::default()
                };
            }
            Seen::BecameLeader { leader_epoch, .. } => {
                return self.leads((node, process), leader_epoch.0, terms, judge);
            }
            _ => {}
        }
        Consequences {
            lost,
            ..Consequences::default()
        }
    }

    fn leads(
        &mut self,
        (node, process): (BrokerId, u32),
        epoch: i32,
        terms: Terms,
        judge: &mut Judge,
    ) -> Consequences {
        self.copies.entry(node).or_default().leads = Some(epoch);
        let first = *self.leaders.entry(epoch).or_insert((node, process));
        // The only replica keeps its epoch over a restart: nobody has seen what it may have lost.
        let is_alone = terms.synced
            && (self.copies.iter()).all(|(id, copy)| *id == node || copy.end == 0)
            && self.members.is_some_and(|it| it.replicas == 1);
        judge.check(
            self.id("R4", "K1"),
            first == (node, process) || is_alone,
            || {
                format!(
                    "{} leads epoch {epoch} in process {process}, and so did process {} of node {}",
                    self.on(node),
                    first.1,
                    first.0.0
                )
            },
        );
        if epoch == self.epoch() {
            self.terms += 1;
            return self.takes_over(node, terms, judge);
        }
        Consequences::default()
    }

    fn appends(
        &mut self,
        node: BrokerId,
        key: (i64, i32),
        batch: Original,
        terms: Terms,
        judge: &mut Judge,
    ) {
        let known = self.originals.get(&key).copied();
        let is_right = if batch.is_copied {
            self.originals
                .entry(key)
                .and_modify(|known| known.is_copied = true);
            known.is_some_and(|known| {
                known.next == batch.next && (known.crc == batch.crc || terms.compacted)
            })
        } else {
            self.originals.insert(key, batch);
            // A full disk takes appends back. That is safe as long as no follower has them.
            known.is_none_or(|known| !known.is_copied)
        };
        judge.check(self.id("R1", "K4"), is_right, || {
            let (base, epoch) = key;
            format!(
                "{} appends {batch:?} at {base} in epoch {epoch}, whose leader wrote {known:?}",
                self.on(node)
            )
        });
    }

    /// An unclean election can bring back what an earlier one has lost. The leader's stored high watermark
    /// is already past those batches, so only its answer to a retry shows that.
    fn regains(&mut self, node: BrokerId, to: i64) {
        let later = self.copies[&node]
            .batches
            .range(self.committed_end().min(to)..to);
        let regained = later.take_while(|(base, it)| self.given_up.contains(&(**base, **it)));
        self.committed.extend(regained);
    }

    /// Such batches can also show first in an upload that ends at `to`.
    pub(crate) fn regains_by_upload(&mut self, to: i64) {
        if let Some(leader) = self.leader() {
            self.regains(leader, to);
        }
    }

    /// A leader can go on until it learns of an unclean election. Returns what it commits and its
    /// successor lacks.
    fn commits_in_vain(&mut self, node: BrokerId, to: i64, terms: Terms) -> Option<Range<i64>> {
        let (copy, epoch) = (&self.copies[&node], self.epoch());
        let is_replaced = copy.leads.is_some_and(|it| it < epoch);
        let successor = self
            .leader()
            .filter(|_| is_replaced && terms.may_lose_committed)?;
        let mut fresh = copy.batches.range(copy.high_watermark.min(to)..to);
        let (from, _) = fresh.find(|(base, it)| !self.copies[&successor].has(**base, **it))?;
        self.loss = Some((epoch, self.loss.map_or(to, |(_, end)| end.max(to))));
        Some(*from..to)
    }

    /// What a leader from before a loss commits does not count. But it stores its high watermark, so it
    /// serves and uploads those batches if another unclean election chooses it.
    fn gives_up_late_commits(&mut self, node: BrokerId, to: i64) {
        let copy = &self.copies[&node];
        if (copy.leads.zip(self.loss)).is_some_and(|(epoch, (loss_epoch, _))| epoch < loss_epoch) {
            let late = copy.batches.range(copy.high_watermark.min(to)..to);
            self.given_up.extend(late.map(|(base, it)| (*base, *it)));
        }
    }

    fn advances(&mut self, node: BrokerId, to: i64, terms: Terms, judge: &mut Judge) {
        let _about = about::record(self.at, to - 1);
        let end = self.committed_end();
        let (loss_epoch, loss_end) = self.loss.unwrap_or_default();
        // A follower cannot compare what the leader has deleted. It serves none of it, and R3 checks that
        // it deletes it, too, before it joins the ISR.
        let is_metadata = self.at.topic_id == Uuid::METADATA_TOPIC;
        let starts = self
            .copies
            .values()
            .filter(|_| !is_metadata)
            .map(|copy| copy.start);
        let comparable = starts.fold(loss_end, i64::max);
        let copy = self.copies.entry(node).or_default();
        let from = std::mem::replace(&mut copy.high_watermark, to).max(comparable);
        let copy = &self.copies[&node];
        let mut below = self
            .committed
            .range(from..)
            .take_while(|(_, batch)| batch.next <= to);
        let other = below.find(|(base, batch)| !copy.has(**base, **batch));
        judge.check(self.id("R13", "K6"), other.is_none(), || {
            format!(
                "{} has high watermark {to}, but not the committed {other:?}",
                self.on(node)
            )
        });
        if to <= end {
            return;
        }
        // Nodes report the high watermark of the metadata when they apply it, and a follower can be
        // the first.
        let Some(epoch) = copy.leads.or(is_metadata.then_some(loss_epoch)) else {
            // A replica learns of a loss only from the leader.
            return judge.check("R13", self.loss.is_some() || terms.is_damaged, || {
                format!(
                    "{} follows with high watermark {to}, committed is {end}",
                    self.on(node)
                )
            });
        };
        if epoch < loss_epoch {
            return;
        }
        let fresh = copy
            .batches
            .range(end..to)
            .filter(|(_, batch)| batch.next <= to);
        self.committed.extend(fresh);
        if self.committed_end() == end {
            return;
        }
        let holders = self
            .nodes()
            .filter(|node| self.is_complete(*node, terms))
            .count();
        let needed = terms
            .copies_min
            .min(self.members.map_or(usize::MAX, |it| it.replicas));
        judge.check(self.id("R7", "K10"), holders >= needed, || {
            format!(
                "{} commits up to {to} with {holders} of {needed} copies",
                self.on(node)
            )
        });
        // After an unclean election, the ISR has nothing to do with the one that this leader knows.
        let is_known =
            |it: &&Members| !terms.may_lose_committed || it.isr.iter().any(|id| id == node);
        for member in self
            .members
            .iter()
            .filter(is_known)
            .flat_map(|it| it.isr.iter())
        {
            judge.check("R5", self.is_complete(member, terms), || {
                format!(
                    "{} commits up to {to} without node {} of {:?}",
                    self.on(node),
                    member.0,
                    self.members
                )
            });
        }
    }

    /// Whether the node has the last committed batch, unless a fault has taken it.
    fn is_complete(&self, node: BrokerId, terms: Terms) -> bool {
        let Some((base, batch)) = self.committed.last_key_value() else {
            return true;
        };
        self.copies.get(&node).is_some_and(|copy| {
            let is_safe = copy.durable >= batch.next || !terms.synced;
            copy.is_suspect || (copy.has(*base, *batch) && is_safe)
        })
    }

    fn assigned(&mut self, members: Members, terms: Terms, judge: &mut Judge) {
        let before = self.members;
        if before.is_some_and(|before| before.partition_epoch >= members.partition_epoch) {
            return;
        }
        self.members = Some(members);
        // The candidates from before a loss can lack what was committed at the lost offsets.
        let is_in_loss = self
            .loss
            .is_some_and(|(_, end)| self.committed_end() <= end);
        for node in members.isr.iter().chain(members.elr.iter()) {
            let _about = (
                about::record(self.at, self.committed_end() - 1),
                about::node(node),
            );
            judge.check(
                "R3",
                self.is_complete(node, terms) || is_in_loss || terms.may_lose_committed,
                || {
                    format!(
                        "{} could be elected ({members:?}), but lacks records before {}",
                        self.on(node),
                        self.committed_end()
                    )
                },
            );
        }
        let end = self.committed_end();
        let was_out =
            |node: &BrokerId| before.is_some_and(|before| before.isr.iter().all(|it| it != *node));
        for node in members.isr.iter().filter(was_out) {
            self.joins(node, members.leader, judge);
            let is_whole = self.loss.is_none() && self.has_caught_up(node);
            self.copies.entry(node).and_modify(|copy| {
                copy.is_suspect &= copy.high_watermark < end.max(1);
                copy.is_old &= !is_whole;
            });
        }
    }

    /// As a leader, a member of the ISR would delete on all replicas what lies before its log start.
    fn joins(&self, node: BrokerId, leader: BrokerId, judge: &mut Judge) {
        let copies = self.copies.get(&node).zip(self.copies.get(&leader));
        let Some((copy, leader)) = copies.filter(|_| self.leader() == Some(leader)) else {
            return;
        };
        let mut kept = self.committed.range(leader.start.max(self.tiered_end)..);
        let skipped = kept.find(|(_, batch)| copy.skips(**batch));
        judge.check("X10", skipped.is_none(), || {
            format!(
                "{} joins the ISR with log start {}, which is older than the committed {skipped:?}",
                self.on(node),
                copy.start
            )
        });
    }

    fn truncates(&self, node: BrokerId, to: i64, terms: Terms, judge: &mut Judge) {
        let copy = &self.copies[&node];
        let mut cut =
            (copy.batches.iter().rev()).take_while(|(_, batch)| batch.next > to.max(copy.start));
        let committed = cut.find(|(base, batch)| self.committed.get(base) == Some(batch));
        let is_candidate = (self.members)
            .is_some_and(|it| it.isr.iter().chain(it.elr.iter()).any(|id| id == node));
        let repairs = (terms.is_damaged || terms.io_may_fail) && !is_candidate;
        judge.check(self.id("R14", "K8"), committed.is_none() || repairs, || {
            format!(
                "{} is cut to {to}, and loses the committed {committed:?}",
                self.on(node)
            )
        });
    }

    fn takes_over(&mut self, node: BrokerId, terms: Terms, judge: &mut Judge) -> Consequences {
        let copy = &self.copies[&node];
        let mut consequences = Consequences {
            led_from: Some(copy.end),
            ..Consequences::default()
        };
        let missing = self.committed.iter().find(|(base, batch)| {
            let is_skipped = copy.skips(**batch) && batch.next > self.tiered_end;
            !copy.has(**base, **batch) || (terms.may_lose_committed && is_skipped)
        });
        judge.check(
            self.id("R2", "K5"),
            missing.is_none() || terms.may_lose_committed,
            || {
                format!(
                    "{} leads epoch {} with end {}, but without the committed {missing:?}",
                    self.on(node),
                    self.epoch(),
                    copy.end
                )
            },
        );
        let missing = missing.map(|(base, _)| *base);
        for (&(base, epoch), &Original { next, .. }) in
            self.originals.range((self.committed_end(), 0)..)
        {
            // What a node has acknowledged itself survives the end of its process.
            let is_own = self.leaders[&epoch].0 == node && !terms.may_lose_unsynced;
            if !is_own && !copy.has(base, Batch { epoch, next }) {
                consequences.abandoned.push(base..next);
            }
        }
        if let Some(from) = missing {
            let end = self
                .originals
                .values()
                .map(|it| it.next)
                .fold(from, i64::max);
            self.given_up.extend(self.committed.split_off(&from));
            self.loss = Some((self.epoch(), end));
            consequences.lost = Some(from..end);
        }
        consequences
    }

    fn epoch(&self) -> i32 {
        self.leaders
            .last_key_value()
            .map_or(-1, |(epoch, _)| *epoch)
    }

    fn id(&self, of_topics: &'static str, of_metadata: &'static str) -> &'static str {
        if self.at.topic_id == Uuid::METADATA_TOPIC {
            of_metadata
        } else {
            of_topics
        }
    }

    fn on(&self, node: BrokerId) -> String {
        format!("{} on node {}", show(self.at), node.0)
    }
}
