//! Ottla's own requests about its bucket. Apache Kafka does not know them.

use std::collections::BTreeMap;
use std::ops::Range;

use env::Env;
use protocol::ottla_repair_objects_request::{PartitionToRepair, SkippedOffsets};
use protocol::ottla_repair_objects_response::RepairedPartition;
use protocol::{OttlaAlterBucketRequest, OttlaRepairObjectsRequest, OttlaRepairObjectsResponse};

use super::Admin;
use crate::cluster::{PerPartition, Repeat};
use crate::{Error, Result, TopicPartition};

/// Records of a tiered partition that no object and no disk has.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Unreadable {
    /// Their offsets.
    pub offsets: Range<i64>,
    /// Names the object.
    pub reason: String,
    /// The object exists, so they cannot be skipped.
    pub is_archived: bool,
}

impl<E: Env> Admin<E> {
    /// Gives the controller a command about the bucket, and returns the number of the last flush. To repeat one does no harm.
    #[doc(hidden)]
    pub async fn alter_bucket(&mut self, action: i8) -> Result<i64> {
        let request = OttlaAlterBucketRequest { action };
        let response = self.ask(Repeat::Always, request, |it| {
            Error::check(it.error_code, it.error_message.as_deref())
        });
        Ok(response.await.map_err(explained)?.flushes_asked)
    }

    /// Lets the leaders check the objects of tiered partitions, and replace the lost ones whose records they find
    /// elsewhere. Lost records within the given offsets are given up. Returns the other lost ones.
    #[doc(hidden)]
    pub async fn repair_objects(
        &mut self,
        skipped: BTreeMap<TopicPartition, Vec<Range<i64>>>,
        reads_records: bool,
    ) -> BTreeMap<TopicPartition, Result<Vec<Unreadable>>> {
        let (deadline, timeout) = (self.deadline(), self.cluster.options().timeout);
        let timeout_ms = i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX);
        let partition = |(at, skipped): (TopicPartition, Vec<Range<i64>>)| PartitionToRepair {
            topic: at.topic,
            partition: at.partition,
            skipped: Vec::from_iter(
                (skipped.into_iter()).map(|Range { start, end }| SkippedOffsets { start, end }),
            ),
        };
        let how = PerPartition {
            version_min: 0,
            repeat: Repeat::Always,
            takes_long: true,
            build: |_, items: Vec<_>| OttlaRepairObjectsRequest {
                partitions: items.into_iter().map(partition).collect(),
                reads_records,
                timeout_ms,
            },
            split: |response: OttlaRepairObjectsResponse| {
                let at =
                    |it: &RepairedPartition| TopicPartition::new(it.topic.detached(), it.partition);
                Vec::from_iter(
                    response
                        .partitions
                        .into_iter()
                        .map(|it| (at(&it), unreadable(it))),
                )
            },
        };
        let results = self.cluster.per_partition(skipped, deadline, how).await;
        (results
            .into_iter()
            .map(|(at, it)| (at, it.map_err(explained))))
        .collect()
    }
}

fn explained(error: Error) -> Error {
    match error {
        Error::Unsupported { peer, .. } => Error::Invalid(format!(
            "{peer} has no bucket, or runs another version of Ottla than this program"
        )),
        other => other,
    }
}

fn unreadable(result: RepairedPartition) -> Result<Vec<Unreadable>> {
    Error::check(result.error_code, result.error_message.as_deref())?;
    let rows = result.unreadable.into_iter().map(|it| Unreadable {
        offsets: it.start..it.end,
        reason: it.reason.to_string(),
        is_archived: it.is_archived,
    });
    Ok(rows.collect())
}
