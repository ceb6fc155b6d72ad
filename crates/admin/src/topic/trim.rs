//! Deletes the old records of a topic.
//!
//! A plan has absolute offsets, so records that arrive while the user reads it stay.

use std::collections::BTreeMap;

use client::{Admin, Isolation, Outcome, TopicPartition};
use env_tokio::TokioEnv;
use types::{ErrorCode, Offset};

use crate::exit::{Failure, Tally};
use crate::output::rows;
use crate::range::{self, Point};

pub const COMPACTED: &str = "a compacted topic can be trimmed with cleanup.policy=compact,delete, which also applies its retention";
const UNCONFIRMED: &str = "the leader may have deleted the records, but too few replicas have confirmed it, so they can come back; trim again when `ottla topic describe TOPIC` shows min.insync.replicas in sync";

rows! {
    /// A partition that was trimmed, or would be with `--dry-run`.
    #[derive(serde::Deserialize)]
    struct Trimmed {
        /// Name of the topic.
        topic: String => "TOPIC",
        /// Number of the partition.
        partition: i32 => "PARTITION",
        /// Log start offset before.
        start_before: i64 => "START-BEFORE",
        /// New log start offset.
        start: i64 => "START",
        /// Number of deleted offsets.
        removed: i64 => "REMOVED",
        /// Whether nothing was changed.
        dry_run: bool,
    }
}

/// A partition that does not answer is counted in `tally`, and does not keep the others from being trimmed.
pub async fn plan(
    admin: &mut Admin<TokioEnv>,
    partitions: &[TopicPartition],
    before: Point,
    tally: &mut Tally,
) -> Vec<Trimmed> {
    let isolation = Isolation::ReadUncommitted;
    admin.cluster().require_current_offsets();
    let ends = range::ends_of_each(admin, partitions, isolation).await;
    let ends = ends.count_errors(tally);
    let starts = range::resolve_in_each(admin, &ends, before, isolation).await;
    let row = |(at, start): (TopicPartition, i64)| {
        let start_before = ends.get(&at).map_or(start, |ends| ends.start);
        Trimmed {
            topic: at.topic.to_string(),
            partition: at.partition,
            start_before,
            start,
            removed: start - start_before,
            dry_run: true,
        }
    };
    starts.count_errors(tally).into_iter().map(row).collect()
}

/// The new start of each partition.
pub fn starts(rows: &[Trimmed]) -> BTreeMap<TopicPartition, i64> {
    let at = |it: &Trimmed| TopicPartition::new(it.topic.as_str(), it.partition);
    rows.iter().map(|it| (at(it), it.start)).collect()
}

/// Carries out the plan of one topic. Returns the rows that have succeeded, and counts the others in `tally`.
pub async fn apply(
    admin: &mut Admin<TokioEnv>,
    mut rows: Vec<Trimmed>,
    tally: &mut Tally,
) -> Vec<Trimmed> {
    let wanted = starts(&rows).into_iter();
    let wanted = wanted.map(|(at, start)| (at, Some(Offset(start))));
    let mut done = BTreeMap::new();
    for (at, result) in admin.delete_records(wanted.collect()).await {
        let what = format!("trimming {at}");
        match result {
            Err(error) if error.code() == Some(ErrorCode::POLICY_VIOLATION) => {
                tally.failed(&Failure::client(&what, &error).next(format!(
                    "{COMPACTED}; if an object of a tiered topic is lost, `ottla objects skip` gives up only its records"
                )));
            }
            Err(error) if error.outcome() == Outcome::Unknown => {
                tally.failed(&Failure::client(&what, &error).next(UNCONFIRMED));
            }
            result => done.extend(
                tally
                    .take(&what, result)
                    .map(|start| (at.partition, start.0)),
            ),
        }
    }
    rows.retain(|row| done.contains_key(&row.partition));
    for row in &mut rows {
        row.start = done[&row.partition];
        (row.removed, row.dry_run) = (row.start - row.start_before, false);
    }
    rows
}
