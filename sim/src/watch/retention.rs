//! Checks retention by the segment files of a leader: it deletes only what `retention.bytes` or
//! `retention.ms` allow, and it does delete that.
//!
//! Only topics of the load are judged, because nobody changes their limits.

use std::collections::BTreeMap;
use std::path::Path;

use env::Seen;
use records::Batches;
use storage::format::names::{self, parse_segment_file};
use storage::format::state::StateFile;
use types::TopicPartition;
use world::{NodeId, SeenAt, World};

use crate::cluster::LOG_DIRS;
use crate::faults::supervisor::Site;
use crate::history::{History, partition_of};
use crate::oracles::about;
use crate::oracles::log::show;
use crate::scenario::node_id;

/// So long after its time a segment counts as overdue. Any earlier, runs would often wait for the next check.
const OVERDUE_MS: i64 = 10_000;

#[derive(Default)]
pub(super) struct Starts {
    /// The highest log start that any replica has reported. Followers copy it.
    highest: BTreeMap<TopicPartition, i64>,
    /// When each log was last opened. Its process has seen all later jumps of the clock.
    opened_ns: BTreeMap<(NodeId, TopicPartition), u64>,
}

#[derive(Debug)]
struct Segment {
    next: i64,
    bytes: u64,
    /// Negative if no record has one.
    timestamp: i64,
}

/// The log of a leader, and its limits.
struct Log {
    segments: Vec<Segment>,
    bytes_max: Option<u64>,
    age_ms_max: Option<i64>,
    start: i64,
}

impl Starts {
    pub fn reported(
        &mut self,
        world: &World,
        history: &History,
        at: TopicPartition,
        event: &SeenAt,
    ) {
        let (Seen::LogStart { log_start, .. } | Seen::LogOpened { log_start, .. }) = event.seen
        else {
            return;
        };
        if matches!(event.seen, Seen::LogOpened { .. }) {
            self.opened_ns.insert((event.node, at), world.now_ns());
        }
        let known = self.highest.entry(at).or_default();
        let from = std::mem::replace(known, log_start.0.max(*known));
        if log_start.0 <= from
            || !matches!(event.seen, Seen::LogStart { .. })
            || history.may_be_deleted(at, log_start.0 - 1)
        {
            return;
        }
        let Some(log) = Log::read(world, history, event.node, at) else {
            return;
        };
        let (end, wall_ms) = {
            let inner = history.lock();
            // A jump counts for `retention.ms`, on a clock that can be fast.
            let counted_ns = (log.age_ms_max.unwrap_or(0) as u64).saturating_mul(500_000);
            let opened_ns = self.opened_ns.get(&(event.node, at)).copied();
            let since_ns = world
                .now_ns()
                .saturating_sub(counted_ns)
                .max(opened_ns.unwrap_or(u64::MAX));
            let believes_clock = (inner.scenario.as_ref()).is_some_and(|it| it.last_jump_ms != 0);
            let wall_ms = match inner.clock_jumps.lead_ms_min(event.node, since_ns) {
                lead_ms @ 1.. if !believes_clock => world.wall_ms(event.node) - lead_ms,
                _ => inner.wall_ms_max.max(world.wall_ms(event.node)),
            };
            (inner.log_end(node_id(event.node.index()), at), wall_ms)
        };
        // The size includes records that have not reached the files.
        let is_written = log.segments.last().map(|it| it.next) == end;
        let Some(last) = log.segments.iter().position(|it| it.next == log_start.0) else {
            return;
        };
        let is_old = log
            .age_ms_max
            .is_some_and(|ms| wall_ms.saturating_sub(log.segments[last].timestamp) > ms);
        let is_surplus = log
            .bytes_max
            .is_some_and(|bytes| !is_written || log.bytes_after(last) >= bytes);
        let _about = about::record(at, log_start.0 - 1);
        history.judge("X13", is_old || is_surplus, || {
            format!(
                "{} deletes the records before offset {log_start}: {} bytes are left of retention.bytes={:?}, and at {wall_ms} it deletes {:?} with retention.ms={:?}",
                show(at), log.bytes_after(last), log.bytes_max, log.segments[last], log.age_ms_max
            )
        });
    }
}

/// How long retention may wait for dead letters. A node cannot ask share groups whose state is damaged, so it waits
/// for a minute in vain (`crates/shard/src/maintain/holds.rs`).
pub(crate) fn hold_ms(history: &History) -> u64 {
    let mut inner = history.lock();
    let queue = inner.scenario.as_ref().and_then(|it| it.queue.as_ref());
    match queue.is_some_and(|it| it.dead_letters) && inner.has_damage() {
        true => 60_000,
        false => 0,
    }
}

/// The leaders that keep records far beyond their limits.
pub(crate) fn overdue_segments(world: &World, site: &Site) -> Vec<String> {
    let (history, mut left) = (&site.history, Vec::new());
    for topic in history.topics().iter().filter(|it| it.retention) {
        for at in (0..topic.partitions).map(|index| partition_of(topic.id, index)) {
            let leader = site
                .servers
                .iter()
                .find(|it| history.leader(at) == Some(it.id) && it.state().is_serving);
            let Some((server, log)) =
                leader.and_then(|it| Some((it, Log::read(world, history, it.machine, at)?)))
            else {
                continue;
            };
            let Some(first) = log.segments.iter().position(|it| it.next > log.start) else {
                continue;
            };
            let Segment {
                next, timestamp, ..
            } = log.segments[first];
            let late_ms = OVERDUE_MS + history.lock().clock_jumps.delay_ms_max();
            let age_ms = world.wall_ms(server.machine).saturating_sub(timestamp) - late_ms;
            let is_old = timestamp >= 0 && log.age_ms_max.is_some_and(|ms| age_ms > ms);
            // For the same reason, one segment too many passes.
            let is_surplus = log
                .bytes_max
                .is_some_and(|bytes| log.bytes_after(first + 1) >= bytes.max(1));
            if (is_old || is_surplus) && next <= history.committed_end(at) {
                left.push(format!(
                    "node {} to delete the records of {} before offset {next}",
                    server.id.0,
                    show(at)
                ));
            }
        }
    }
    left
}

impl Log {
    /// `None` unless the node leads the partition with sound files, and retention alone moves its start.
    fn read(world: &World, history: &History, node: NodeId, at: TopicPartition) -> Option<Log> {
        let id = node_id(node.index());
        let topic = history.leader(at).filter(|it| *it == id).and_then(|_| {
            let inner = &mut *history.lock();
            let topic = inner.catalog.image.topic_by_id(at.topic_id)?.clone();
            let scenario = inner.scenario.as_ref()?;
            // The catalog does not know the files of the nodes.
            let is_default =
                |key: &String| key.starts_with("log.retention.") && !key.contains("check");
            let is_plain = scenario.topics.iter().any(|it| *it.name == *topic.name)
                && !scenario.cluster.configs.keys().any(is_default)
                && inner.catalog.image.head(at).is_none()
                && topic.config.tiering.is_none()
                && !topic.config.compacts();
            (is_plain && inner.has_sound_log(id, at) && !inner.ledger.has_lost(&at))
                .then_some(topic)
        })?;
        let dirs =
            LOG_DIRS.map(|it| Path::new(it).join(format!("{}-{}", topic.name, at.partition.0)));
        let mut states = dirs
            .iter()
            .filter_map(|dir| Some((dir, world.visible_bytes(node, &dir.join(names::STATE))?)));
        // A move between directories has two copies for a moment.
        let (dir, state) = states.next().filter(|_| states.next().is_none())?;
        let files = world.list(node, dir).into_iter();
        let files = files.filter(|it| matches!(parse_segment_file(it), Some((_, names::LOG))));
        let segments = files.filter_map(|name| {
            let batches =
                Batches::new(world.written_bytes(node, &dir.join(name))).map_while(Result::ok);
            batches.fold(None, |sum: Option<Segment>, batch| {
                Some(Segment {
                    next: batch.header().next_offset().0,
                    bytes: sum.as_ref().map_or(0, |it| it.bytes) + batch.bytes().len() as u64,
                    timestamp: sum
                        .map_or(-1, |it| it.timestamp)
                        .max(batch.header().max_timestamp.0),
                })
            })
        });
        Some(Log {
            segments: segments.collect(),
            bytes_max: topic.config.retention_bytes,
            age_ms_max: topic.config.retention_ms,
            start: StateFile::decode(&state).ok()?.log_start.0,
        })
    }

    fn bytes_after(&self, index: usize) -> u64 {
        self.segments
            .iter()
            .skip(index + 1)
            .map(|it| it.bytes)
            .sum()
    }
}
