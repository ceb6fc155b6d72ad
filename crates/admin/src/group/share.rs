//! The records that a share group has in flight, and those that it has given up.

use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::Result;
use client::group::share_admin::{InFlightState, Unfinished};
use client::{Admin, TopicPartition};
use env_tokio::TokioEnv;
use protocol::Str;
use types::ErrorCode;

use crate::exit::{Failure, Tally};
use crate::output::{self, rows};

/// The type of these groups.
pub const SHARE: &str = "share";
pub const DELAYED: &str = "delayed";
const RECENT: Duration = Duration::from_hours(24);

rows! {
    /// Consecutive records that a share group has begun but not finished.
    struct RecordsInFlight {
        /// Name of the topic.
        topic: String => "TOPIC",
        /// Number of the partition.
        partition: i32 => "PARTITION",
        /// Offset of the first record.
        first: i64 => "FIRST",
        /// Offset of the last record.
        last: i64 => "LAST",
        /// `acquired` by a member, `available` to all, `delayed`, or `dead` and about to be written to the dead-letter topic.
        state: String => "STATE",
        /// How often the records were delivered.
        deliveries: i16 => "DELIVERIES",
        /// Id of the member that holds them.
        member: Option<String> => "MEMBER",
        /// For how many seconds it has held them.
        held_s: Option<f64> => "HELD-S",
        /// In how many seconds its lock, or the delay, ends.
        remaining_s: Option<f64> => "REMAINING-S",
    }
    /// Records of a topic that a share group has passed, although no worker has accepted them.
    struct RecordsGivenUp {
        /// Name of the topic.
        topic: String => "TOPIC",
        /// `rejected`, `delivery_limit`, `deleted`, `unreadable_delay` or `compacted`.
        cause: String => "CAUSE",
        /// Number of records, since the group has first read the topic.
        records: i64 => "RECORDS",
        /// When the group has last given up a record of the topic for any cause, in milliseconds since 1970.
        last_ms: i64,
    }
}

pub async fn given_up(
    admin: &mut Admin<TokioEnv>,
    group: &Str,
) -> Result<Vec<RecordsGivenUp>, Failure> {
    let found = admin.share_given_up(group).await;
    let found = found.map_err(|error| super::show::offsets_unread(group, &error))?;
    let mut topics = BTreeMap::<Str, (BTreeMap<Str, i64>, i64)>::new();
    for (at, it) in found {
        let (sums, last_ms) = topics.entry(at.topic).or_default();
        *last_ms = it.last.0.max(*last_ms);
        for (cause, records) in it.records {
            let sum = sums.entry(cause).or_default();
            *sum = sum.saturating_add(records);
        }
    }
    let rows = topics.iter().flat_map(|(topic, (sums, last_ms))| {
        sums.iter().map(|(cause, records)| RecordsGivenUp {
            topic: topic.to_string(),
            cause: cause.to_string(),
            records: *records,
            last_ms: *last_ms,
        })
    });
    Ok(rows.collect())
}

/// The sum of `rows` with their causes, such as `3 (2 deleted, 1 rejected)`. `None` without rows.
#[must_use]
pub fn given_up_text(rows: &[RecordsGivenUp]) -> Option<String> {
    let mut causes = BTreeMap::<&str, i128>::new();
    for row in rows {
        *causes.entry(&row.cause).or_default() += i128::from(row.records);
    }
    let parts = causes
        .iter()
        .map(|(cause, records)| format!("{records} {}", output::printable(cause)));
    let (sum, parts): (i128, _) = (causes.values().sum(), Vec::from_iter(parts).join(", "));
    (!rows.is_empty()).then(|| format!("{sum} ({parts})"))
}

/// A warning, if the group has given up a record within the last day.
#[must_use]
pub fn recent_losses(rows: &[RecordsGivenUp]) -> Option<String> {
    let last_ms = rows.iter().map(|it| it.last_ms).max()?;
    let last = UNIX_EPOCH + Duration::from_millis(last_ms.try_into().ok()?);
    let text = given_up_text(rows).filter(|_| last.elapsed().unwrap_or_default() < RECENT)?;
    Some(format!(
        "records were given up within the last day; so far {text}"
    ))
}

/// The records in flight, and the warnings of their partitions.
pub async fn in_flight(
    admin: &mut Admin<TokioEnv>,
    group: &Str,
    partitions: &[TopicPartition],
    tally: &mut Tally,
) -> Result<(Vec<RecordsInFlight>, Vec<String>), Failure> {
    let mut found = (admin.share_in_flight(group, partitions).await).map_err(unread)?;
    let is_kafka = |error: &client::Error| error.code() == Some(ErrorCode::UNSUPPORTED_VERSION);
    found.retain(|_, it| !it.as_ref().is_err_and(is_kafka));
    // Partitions often have the same warning.
    let mut places = BTreeMap::<_, Vec<_>>::new();
    for (at, result) in &found {
        for warning in result.iter().flat_map(|it| &it.warnings) {
            places.entry(warning).or_default().push(at.to_string());
        }
    }
    let warnings = places
        .iter()
        .map(|(what, at)| format!("in {}, {what}", output::some(at)));
    let warnings = warnings.collect();
    Ok((rows_of(found, tally), warnings))
}

pub fn unread(error: client::Error) -> Failure {
    Failure::client("asking for the records in flight", &error)
}

pub fn rows_of(
    results: BTreeMap<TopicPartition, client::Result<Unfinished>>,
    tally: &mut Tally,
) -> Vec<RecordsInFlight> {
    let mut rows = Vec::new();
    for (at, result) in results {
        let found = tally.take(&format!("the records in flight of {at}"), result);
        rows.extend(found.into_iter().flat_map(|it| it.records).map(|it| {
            let (state, member, held, remaining) = match it.state {
                InFlightState::Available(Duration::ZERO) => ("available", None, None, None),
                InFlightState::Available(delay) => (DELAYED, None, None, Some(delay)),
                InFlightState::Acquired {
                    member,
                    held,
                    remaining,
                } => (
                    "acquired",
                    Some(member.to_string()),
                    Some(held),
                    Some(remaining),
                ),
                InFlightState::Archiving => ("dead", None, None, None),
            };
            RecordsInFlight {
                topic: at.topic.to_string(),
                partition: at.partition,
                first: *it.offsets.start(),
                last: *it.offsets.end(),
                state: state.to_owned(),
                deliveries: it.deliveries,
                member,
                held_s: held.map(|it| it.as_secs_f64()),
                remaining_s: remaining.map(|it| it.as_secs_f64()),
            }
        }));
    }
    rows
}
