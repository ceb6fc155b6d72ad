//! What a disk that returns from a snapshot excuses, and what must hold in spite of it (R24 and R26).
//!
//! It excuses a leader without committed records, until its replica is in sync again. That leader must have had no
//! running rival, and the replicas that it cuts must keep what they know to be committed.

use std::collections::BTreeMap;

use metadata::Image;
use partition::{Effect, Input, LeaderAnswer, Replica};
use types::{BrokerId, NextOffset, TopicPartition};

use super::{History, Inner, METADATA};
use crate::oracles::about;
use crate::oracles::log::show;
use crate::oracles::replicas::LogCopy;

/// The logs of a node at some moment.
pub(crate) type Snapshot = BTreeMap<TopicPartition, LogCopy>;

#[derive(Debug, Default)]
pub(super) struct OldDisks {
    /// The time of the last event.
    pub now_ns: u64,
    leaderless_since_ns: BTreeMap<TopicPartition, u64>,
    /// The cuts under way that take committed records.
    pub owed_copies: BTreeMap<(BrokerId, TopicPartition), NextOffset>,
}

impl History {
    pub(crate) fn snapshot(&self, node: BrokerId) -> Snapshot {
        let inner = self.lock();
        let copies = inner.registers.iter();
        copies
            .filter_map(|(at, it)| Some((*at, it.copy_of(node)?)))
            .collect()
    }

    /// The node's disk has gone back to the snapshot.
    pub(crate) fn restored(&self, node: BrokerId, mut snapshot: Snapshot) {
        self.wiped(node, None);
        self.roll_back_voter(node);
        for (at, register) in &mut self.lock().registers {
            register.restored(node, snapshot.remove(at));
        }
    }

    pub(crate) fn voter_changes(&self) -> usize {
        self.lock().catalog.voter_changes()
    }

    /// Whether there are three voters or more, and each has all metadata that any node has.
    pub(crate) fn voters_agree(&self) -> bool {
        let inner = self.lock();
        let voters = Vec::from_iter(inner.catalog.voter_ids());
        let is_voter = inner.fragile.is_some_and(|it| voters.contains(&it));
        !is_voter || voters.len() >= 3 && inner.registers[&METADATA].are_level(&voters)
    }

    /// Where the node had to copy its log from, if it has just been opened after such a cut.
    pub(crate) fn take_owed_copy(
        &self,
        node: BrokerId,
        at: TopicPartition,
        end: NextOffset,
    ) -> Option<NextOffset> {
        let owed = self.lock().old_disks.owed_copies.remove(&(node, at));
        owed.filter(|to| end <= *to)
    }
}

impl Inner {
    /// Notes a cut that the leader demands, and that takes records below the replica's high watermark.
    pub(super) fn note_cut(&mut self, replica: &Replica, input: &Input, effects: &[Effect]) {
        let (
            Input::LeaderAnswered {
                answer: LeaderAnswer::Diverging(_),
                ..
            },
            [Effect::Cut(cut)],
        ) = (input, effects)
        else {
            return;
        };
        let (me, at) = (replica.config().me, replica.partition());
        let topic = self.catalog.image.topic_by_id(at.topic_id);
        let assigned = topic.and_then(|it| it.partition(at.partition.0));
        let first = cut.end().max(replica.log_start().end_before());
        if first < replica.high_watermark() && assigned.is_some_and(|it| !it.given_up.contains(&me))
        {
            self.old_disks.owed_copies.insert((me, at), cut.end());
        }
    }

    /// An old log is not elected while a running replica has all of it, and a committed record more.
    pub(super) fn check_old_leaders(&mut self, before: &Image) {
        let (image, now_ns) = (self.catalog.image.clone(), self.old_disks.now_ns);
        for topic in image.topics() {
            for (index, new) in topic.partitions.iter() {
                let at = topic.id_of(*index);
                if !new.has_leader() {
                    self.old_disks
                        .leaderless_since_ns
                        .entry(at)
                        .or_insert(now_ns);
                    continue;
                }
                let since_ns = self.old_disks.leaderless_since_ns.remove(&at);
                let old = before
                    .topic_by_id(topic.id)
                    .and_then(|it| it.partition(*index));
                let Some(register) = (self.registers.get(&at)).filter(|it| {
                    it.is_old(new.leader) && old.is_some_and(|it| !it.isr.contains(&new.leader))
                }) else {
                    continue;
                };
                let is_late = since_ns.is_some_and(|it| now_ns - it >= self.patience_ns());
                let is_fuller = |id: &&BrokerId| {
                    before.is_active(**id)
                        && image.is_active(**id)
                        && self.has_good_files(**id, at)
                        && !new.given_up.contains(id)
                        && !(is_late && new.uncompared.contains(id))
                        && self.reported_start(**id, at) >= register.start_of(new.leader)
                        && register.is_prefix_of(new.leader, **id)
                };
                let fuller = new.replicas.iter().find(is_fuller);
                self.judge.check("R24", fuller.is_none(), || {
                    let _about = about::partition(at);
                    format!(
                        "{}: node {} is elected with an old disk, although {fuller:?} runs and has more committed records",
                        show(at),
                        new.leader.0
                    )
                });
            }
        }
    }

    /// How long an election waits for a silent replica at least. The controller's clock can run fast.
    fn patience_ns(&self) -> u64 {
        let lag_ms =
            (self.scenario.as_ref()).and_then(|it| it.cluster.number("replica.lag.time.max.ms"));
        lag_ms.unwrap_or(30_000) as u64 * 1_000_000 / 2
    }
}
