//! Checks the start of a tiered partition across both tiers, as a client is told it (O12 and O13).
//!
//! Only topics of the load are judged, because nobody changes their limits.

use std::collections::BTreeMap;

use records::HEADER_SIZE;
use records::pointer::POINTER_SIZE;
use types::TopicPartition;

use super::about;
use super::log::show;
use crate::faults::Fault;
use crate::history::Inner;

/// So long after its time a chunk counts as overdue.
const OVERDUE_MS: i64 = 10_000;
/// The clocks of two machines differ by less, unless one has jumped.
const SKEW_MS: i64 = 1_000;

/// By partition and first offset: from when the age of a batch counts, at the earliest. `None` if that is the time of
/// a file or of an upload.
pub(super) type Births = BTreeMap<(TopicPartition, i64), Option<i64>>;

#[derive(Debug)]
struct Limits {
    ms: Option<i64>,
    bytes: Option<u64>,
}

impl Inner {
    /// A leader appends a batch.
    pub(crate) fn note_birth(&mut self, at: TopicPartition, base: i64, timestamp: i64) {
        if let Some(tiers) = &mut self.tiers {
            let birth = Some(timestamp).filter(|it| (0..=self.wall_ms_max).contains(it));
            // Another leader can use the offset again.
            let known = tiers.births.entry((at, base)).or_insert(birth);
            *known = birth.min(*known);
        }
    }

    /// `None` unless the partition is tiered, and only retention and clients move its start.
    fn limits(&mut self, at: TopicPartition) -> Option<Limits> {
        let topic = self.catalog.image.topic_by_id(at.topic_id)?.clone();
        let scenario = self.scenario.clone()?;
        // The catalog does not know the files of the nodes.
        let is_default = |key: &String| key.starts_with("log.retention.") && !key.contains("check");
        let is_plain = scenario.topics.iter().any(|it| *it.name == *topic.name)
            && !scenario.cluster.configs.keys().any(is_default)
            && self.catalog.image.head(at).is_some()
            && !topic.config.compacts()
            && self.knows_heads()
            && !self.ledger.has_lost(&at)
            && !self.harmed(at).any;
        is_plain.then(|| Limits {
            ms: topic.config.retention_ms,
            bytes: topic.config.retention_bytes,
        })
    }

    /// O12: a client was told that the partition starts at `start`.
    pub(crate) fn check_start(&mut self, at: TopicPartition, start: i64) {
        let is_trimmed = start <= self.deleted_before.get(&at).copied().unwrap_or(0);
        let Some(limits) = self.limits(at).filter(|_| !is_trimmed) else {
            return;
        };
        let tiers = self.tiers.as_ref().expect("the partition has a head");
        let last = tiers.births.range((at, 0)..(at, start)).next_back();
        let birth = last.and_then(|(_, it)| *it);
        let has_jumps = (self.scenario.as_ref()).is_some_and(|it| {
            it.last_jump_ms != 0 || it.plans(|it| matches!(it, Fault::WallJump(_)))
        });
        let is_old = limits.ms.is_some_and(|ms| {
            has_jumps || birth.is_none_or(|it| self.wall_ms_max + SKEW_MS - it > ms)
        });
        // The size is known only when all records are in the bucket.
        let end = tiers.births.range((at, 0)..(at, i64::MAX)).next_back();
        let end = end.map_or(0, |((_, base), _)| *base + 1);
        let chunks = self.chunks(at);
        let is_uploaded = chunks.last().is_some_and(|it| it.end.0 >= end)
            && chunks.first().is_some_and(|it| it.from.0 <= start);
        let kept = chunks.iter().filter(|it| it.end.0 > start);
        let mut bytes: u64 = kept.map(|it| it.bytes).sum();
        // Until its merge, a diskless batch has at least the size of its pointer.
        if (self.catalog.image.head(at)).is_some_and(|it| it.floor.is_some()) {
            let batches = tiers.births.range((at, start)..(at, i64::MAX)).count();
            bytes += (batches * (POINTER_SIZE - HEADER_SIZE)) as u64;
        }
        let is_surplus = (limits.bytes).is_some_and(|limit| !is_uploaded || bytes >= limit);
        let now = self.wall_ms_max;
        self.judge.check("O12", is_old || is_surplus, || {
            let _about = about::record(at, start - 1);
            format!(
                "{} starts at offset {start}, with {bytes} bytes left; the batch before it is from {birth:?}, \
                 the time is {now}, and the topic has {limits:?}",
                show(at)
            )
        });
    }

    /// O13: the partitions that keep records far beyond their limits. No node's clock is before `wall_ms`.
    pub(crate) fn overdue_chunks(&mut self, wall_ms: i64) -> Vec<String> {
        let mut left = Vec::new();
        for at in Vec::from_iter(self.catalog.image.heads().map(|it| it.0)) {
            let (Some(limits), chunks) = (self.limits(at), self.chunks(at)) else {
                continue;
            };
            let Some((first, later)) = chunks.split_first() else {
                continue;
            };
            let age_ms = wall_ms.saturating_sub(first.newest.0)
                - OVERDUE_MS
                - self.clock_jumps.delay_ms_max();
            let bytes: u64 = later.iter().map(|it| it.bytes).sum();
            if limits.ms.is_some_and(|ms| age_ms > ms) || limits.bytes.is_some_and(|it| bytes >= it)
            {
                let (at, end) = (show(at), first.end);
                left.push(format!("{at} to delete its records before offset {end}"));
            }
        }
        left
    }
}
