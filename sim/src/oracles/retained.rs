//! Checks the start of a partition as clients see it: it stays after the records whose deletion was confirmed (X15),
//! and before those that retention must keep (X16). [`super::starts`] has the second check for tiered partitions.
//!
//! Only topics of the load are judged, because nobody changes their limits.

use std::collections::BTreeMap;
use std::ops::Range;

use env::Seen;
use types::{BrokerId, TopicPartition};

use super::about;
use super::log::show;
use crate::history::Inner;
use crate::scenario::{DISKLESS, TIERED};

/// The checks read the clocks of the nodes every 50 ms, and a clock can be fast.
const CLOCK_LAG_MS: i64 = 200;

#[derive(Debug, Default)]
pub(crate) struct Retained {
    deletions: BTreeMap<TopicPartition, Deletions>,
    /// The offsets and the timestamp of each batch that a leader has appended to a topic with retention.
    batches: BTreeMap<TopicPartition, Vec<(Range<i64>, i64)>>,
}

/// A deletion binds the replicas that a clean election can choose. Another one can bring the records back.
#[derive(Debug, Default)]
struct Deletions {
    /// The leader must not serve the records before this offset.
    before: i64,
    /// For each replica, the last deletion that binds it.
    owed: BTreeMap<BrokerId, i64>,
}

/// What a client has read from the start of a partition on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Kept {
    pub bytes: u64,
    pub end: i64,
}

impl Inner {
    /// The ISR and the ELR by the committed metadata.
    pub(crate) fn electable(&self, at: TopicPartition) -> Vec<BrokerId> {
        let topic = self.catalog.image.topic_by_id(at.topic_id);
        let partition = topic.and_then(|it| it.partition(at.partition.0));
        partition.map_or(Vec::new(), |it| {
            it.isr.iter().chain(&it.elr).copied().collect()
        })
    }

    /// A client was told that the records before `offset` are deleted. `electable` is from before its request.
    pub(crate) fn deletion_confirmed(
        &mut self,
        at: TopicPartition,
        offset: i64,
        electable: &[BrokerId],
    ) {
        let bound = self
            .electable(at)
            .into_iter()
            .filter(|it| electable.contains(it));
        let deletions = self.retained.deletions.entry(at).or_default();
        deletions.before = deletions.before.max(offset);
        for id in bound {
            let owed = deletions.owed.entry(id).or_default();
            *owed = offset.max(*owed);
        }
        if let Some(leader) = self.registers.get(&at).and_then(|it| it.leader()) {
            self.lower_to_leader(leader, at);
        }
    }

    pub(crate) fn follow_deletions(&mut self, id: BrokerId, at: TopicPartition, seen: &Seen) {
        match (*seen, self.retained.deletions.get_mut(&at)) {
            // L6 judges whether the replica may have lost its log.
            (Seen::LogOpened { log_end, .. }, Some(deletions)) if log_end.0 == 0 => {
                deletions.owed.remove(&id);
            }
            (Seen::BecameLeader { .. }, Some(_)) => self.lower_to_leader(id, at),
            _ => {}
        }
    }

    fn lower_to_leader(&mut self, id: BrokerId, at: TopicPartition) {
        // Damage can take the start of a log.
        let (start, is_damaged) = (self.reported_start(id, at), self.has_damaged_log(id, at));
        let deletions = self.retained.deletions.entry(at).or_default();
        let owed = deletions.owed.get(&id).filter(|_| !is_damaged);
        deletions.before = deletions.before.min(start.max(*owed.unwrap_or(&0)));
    }

    /// No leader may serve the records before this offset. A replaced leader knows nothing of later deletions.
    pub(crate) fn deleted_for_sure(&self, at: TopicPartition) -> i64 {
        let is_split = (self.registers.get(&at)).is_none_or(|it| it.has_stale_leader());
        let deletions = self.retained.deletions.get(&at);
        let deletions = deletions.filter(|_| !is_split && !self.ledger.has_lost(&at));
        deletions.map_or(0, |it| it.before)
    }

    /// X15: a leader has served `offset`, or named it as the start. `deleted` is [`Inner::deleted_for_sure`] from
    /// before the request.
    pub(crate) fn check_deleted(&mut self, at: TopicPartition, offset: i64, deleted: i64) {
        let deleted = deleted.min(self.deleted_for_sure(at));
        if deleted > 0 {
            self.judge.check("X15", offset >= deleted, || {
                let _about = about::record(at, offset);
                let at = show(at);
                format!(
                    "{at} has offset {offset}, although the deletion before {deleted} was confirmed"
                )
            });
        }
    }

    /// A leader appends a batch.
    pub(crate) fn note_batch(&mut self, at: TopicPartition, offsets: Range<i64>, timestamp: i64) {
        if self.topics.get(&at.topic_id).is_none_or(|it| it.retention) {
            let batches = self.retained.batches.entry(at).or_default();
            batches.push((offsets, timestamp));
        }
    }

    /// Whether the scenario can make this topic of the load tiered.
    pub(crate) fn may_be_tiered(&self, at: TopicPartition) -> Option<bool> {
        let (scenario, name) = (
            self.scenario.as_ref()?,
            &self.topics.get(&at.topic_id)?.name,
        );
        let own = &scenario.topics.iter().find(|it| it.name == *name)?.configs;
        Some((scenario.bucket).is_some_and(|it| {
            it.switches || own.contains_key(TIERED) || own.contains_key(DISKLESS)
        }))
    }

    /// `retention.ms` and `retention.bytes`, if they and clients alone move the start of the partition.
    fn local_limits(&mut self, at: TopicPartition) -> Option<(Option<i64>, Option<u64>)> {
        let scenario = self.scenario.clone()?;
        self.topics.get(&at.topic_id).filter(|it| it.retention)?;
        // The catalog does not know the files of the nodes.
        let is_default = |key: &String| key.starts_with("log.retention.") && !key.contains("check");
        let is_plain = !self.may_be_tiered(at)?
            && !scenario.cluster.configs.keys().any(is_default)
            && !self.ledger.has_lost(&at)
            && !self.harmed(at).any;
        let config = &self.catalog.image.topic_by_id(at.topic_id)?.config;
        (is_plain && !config.compacts()).then_some((config.retention_ms, config.retention_bytes))
    }

    /// X16: a client was told that the partition starts at `start`.
    pub(crate) fn check_retained(&mut self, at: TopicPartition, start: i64, kept: Option<Kept>) {
        if start <= self.deleted_before.get(&at).copied().unwrap_or(0) {
            return;
        }
        let Some(((ms, bytes), batches)) =
            self.local_limits(at).zip(self.retained.batches.get(&at))
        else {
            return;
        };
        // Another leader can use an offset again.
        let last = batches.iter().filter(|it| it.0.contains(&(start - 1)));
        let Some(timestamp) = last.map(|it| it.1).min() else {
            return;
        };
        let now = self.wall_ms_max;
        // Without a timestamp, the time of the file counts.
        let is_old = ms.is_some_and(|ms| timestamp < 0 || now + CLOCK_LAG_MS - timestamp > ms);
        // Retention also counts batches that are never committed, and no client knows their size.
        let later = Vec::from_iter(
            batches
                .iter()
                .map(|it| &it.0)
                .filter(|it| it.start >= start),
        );
        let is_complete = |kept: &Kept| {
            later.is_sorted_by(|a, b| a.end <= b.start)
                && later.last().is_none_or(|it| it.end <= kept.end)
        };
        let size = match later.is_empty() {
            true => Some(0),
            false => kept.filter(is_complete).map(|it| it.bytes),
        };
        let is_surplus = bytes.is_some_and(|limit| size.is_none_or(|size| size >= limit));
        self.judge.check("X16", is_old || is_surplus, || {
            let _about = about::record(at, start - 1);
            format!(
                "{} starts at offset {start}, with {size:?} bytes left of retention.bytes={bytes:?}; the batch before \
                 it is from {timestamp}, the time is {now}, and the topic has retention.ms={ms:?}",
                show(at)
            )
        });
    }
}
