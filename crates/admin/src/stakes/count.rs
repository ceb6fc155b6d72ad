//! Counts the records that a cause reaches. It asks for offsets and sizes, and reads no record.

use std::collections::{BTreeMap, BTreeSet};

use client::admin::Resource;
use client::{Admin, Error, Isolation, OffsetSpec, TopicPartition};
use env_tokio::TokioEnv;
use jiff::Timestamp;
use metadata::findings::REMOTE_BYTES;
use protocol::Str;

use super::{Cause, Exposure};
use crate::cluster::if_answered;
use crate::range::{self, Ends, Point};
use crate::topic::sizes::sizes;

/// Records that expire within this time count as expired. It is the default of `log.retention.check.interval.ms`, so
/// the next check can take them. It also covers a clock that differs from that of the brokers.
const SOON_MS: i64 = 5 * 60 * 1000;

type Logs = BTreeMap<TopicPartition, Ends>;

/// The count of each exposure, and the partitions that have not answered. `trimmed` has the offsets of [`Cause::Trim`].
pub(super) async fn records(
    admin: &mut Admin<TokioEnv>,
    exposures: &[Exposure],
    trimmed: &BTreeMap<TopicPartition, i64>,
) -> (Vec<Option<i64>>, BTreeMap<TopicPartition, Error>) {
    // Nobody can answer for a partition without a leader.
    let countable = || (exposures.iter()).filter(|it| it.cause != Cause::UncleanElection);
    let all = BTreeSet::from_iter(countable().flat_map(|it| &it.partitions));
    let all = Vec::from_iter(all.into_iter().cloned());
    let ends = range::ends_of_each(admin, &all, Isolation::ReadUncommitted).await;
    let mut by_cause: BTreeMap<Cause, Logs> = BTreeMap::new();
    for it in countable() {
        let known = |at: &TopicPartition| Some((at.clone(), *ends.found.get(at)?));
        let logs = by_cause.entry(it.cause).or_default();
        logs.extend(it.partitions.iter().filter_map(known));
    }
    let mut counts = BTreeMap::new();
    for (cause, mut logs) in by_cause {
        let kept = match cause {
            Cause::Trim => trimmed.clone(),
            Cause::Age(ms) | Cause::Compaction(ms) | Cause::Tombstones(ms) => {
                skip_gaps(admin, &mut logs).await;
                first_young(admin, &logs, ms).await
            }
            Cause::Size(bytes) => first_within(admin, &logs, bytes).await,
            Cause::Untiering(true) => first_local(admin, &logs).await,
            _ => BTreeMap::new(),
        };
        for (at, Ends { start, end }) in logs {
            // Without an answer, all records are at stake.
            let kept = kept.get(&at).map_or(end, |kept| end.min(*kept));
            counts.insert((cause, at), (kept - start).max(0));
        }
    }
    let count = |it: &Exposure| {
        it.topic.as_ref()?;
        let of = |at: &TopicPartition| counts.get(&(it.cause, at.clone())).copied();
        it.partitions.iter().map(of).sum()
    };
    (exposures.iter().map(count).collect(), ends.errors)
}

/// Moves each start to the first record. Compaction can have removed the ones before it.
async fn skip_gaps(admin: &mut Admin<TokioEnv>, logs: &mut Logs) {
    let first = range::resolve_in_each(admin, logs, Point::Time(0), Isolation::ReadUncommitted);
    for (at, first) in first.await.found {
        // A search by time finds nothing in a log without timestamps.
        if let Some(ends) = logs.get_mut(&at).filter(|it| first < it.end) {
            ends.start = first;
        }
    }
}

/// Retention deletes from the start of a log, and stops at the first record that is young enough.
async fn first_young(
    admin: &mut Admin<TokioEnv>,
    logs: &Logs,
    age_ms: i64,
) -> BTreeMap<TopicPartition, i64> {
    let oldest = (Timestamp::now().as_millisecond() + SOON_MS).saturating_sub(age_ms);
    let found =
        range::resolve_in_each(admin, logs, Point::Time(oldest), Isolation::ReadUncommitted);
    found.await.found
}

/// An estimate, which takes all records to have the same size.
async fn first_within(
    admin: &mut Admin<TokioEnv>,
    logs: &Logs,
    limit: u64,
) -> BTreeMap<TopicPartition, i64> {
    let local = sizes(admin, Some(&Vec::from_iter(logs.keys().cloned()))).await;
    let remote = remote_sizes(admin, logs).await;
    let mut offsets: BTreeMap<&Str, i64> = BTreeMap::new();
    for (at, ends) in logs {
        *offsets.entry(&at.topic).or_default() += ends.end - ends.start;
    }
    let first = |(at, ends): (&TopicPartition, &Ends)| {
        let local = *local.get(at.topic.as_str())?.get(&at.partition)?;
        let records = i128::from(ends.end - ends.start);
        // Only the size of the whole topic in the bucket is known.
        let remote = i128::from((*remote.get(&at.topic)?)?) * records;
        let size = i128::from(local) + remote / i128::from(offsets[&at.topic].max(1));
        let kept = match size > i128::from(limit) {
            true => records * i128::from(limit) / size,
            false => records,
        };
        Some((at.clone(), ends.end - i64::try_from(kept).ok()?))
    };
    logs.iter().filter_map(first).collect()
}

/// The bytes that each topic has in the bucket. `None` for a tiered topic of Apache Kafka, which does not tell.
async fn remote_sizes(admin: &mut Admin<TokioEnv>, logs: &Logs) -> BTreeMap<Str, Option<i64>> {
    const TIERED: &str = "remote.storage.enable";
    let topics = BTreeSet::from_iter(logs.keys().map(|at| Resource::topic(at.topic.clone())));
    let (topics, keys) = (
        Vec::from_iter(topics),
        [REMOTE_BYTES, TIERED].map(Str::from_static),
    );
    let described = if_answered(admin, async |admin| {
        admin
            .describe_configs(&topics, Some(&keys), false, false)
            .await
    });
    let mut sizes = BTreeMap::new();
    for (topic, entries) in described.await.unwrap_or_default() {
        let Ok(entries) = entries else { continue };
        let value = |key: &str| entries.iter().find(|it| it.name == key)?.value.as_deref();
        let size = match value(REMOTE_BYTES) {
            Some(bytes) => bytes.parse().ok(),
            None => (value(TIERED) != Some("true")).then_some(0),
        };
        sizes.insert(topic.name, size);
    }
    sizes
}

async fn first_local(admin: &mut Admin<TokioEnv>, logs: &Logs) -> BTreeMap<TopicPartition, i64> {
    let places = logs
        .keys()
        .map(|at| (at.clone(), OffsetSpec::EarliestLocal));
    let found = admin.list_offsets(places.collect(), Isolation::ReadUncommitted);
    let found = found.await.into_iter();
    (found.filter_map(|(at, it)| Some((at, it.ok()?.offset?.0)))).collect()
}
