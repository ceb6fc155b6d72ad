//! Ottla's own requests about its bucket. Apache Kafka does not know them.

use std::collections::BTreeMap;
use std::ops::Range;

use env::Env;
use protocol::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic, OttlaSkipped};
use protocol::delete_records_response::DeleteRecordsPartitionResult;
use protocol::{DeleteRecordsRequest, DeleteRecordsResponse};
use types::ErrorCode;

use super::Admin;
use crate::cluster::{PerPartition, Repeat};
use crate::metadata::by_topic;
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
        let partition =
            |(partition_index, skipped): (i32, Vec<Range<i64>>)| DeleteRecordsPartition {
                partition_index,
                offset: 0,
                ottla_skipped: Vec::from_iter(
                    (skipped.into_iter()).map(|Range { start, end }| OttlaSkipped { start, end }),
                ),
            };
        let how = PerPartition {
            version_min: 2,
            repeat: Repeat::Always,
            takes_long: true,
            build: |_, items| DeleteRecordsRequest {
                timeout_ms,
                topics: Vec::from_iter(by_topic(items).into_iter().map(|(name, partitions)| {
                    let partitions = partitions.into_iter().map(partition).collect();
                    DeleteRecordsTopic { name, partitions }
                })),
                ottla_repairs: true,
                ottla_reads_records: reads_records,
            },
            split: |response: DeleteRecordsResponse| {
                let mut results = Vec::new();
                for topic in response.topics {
                    for it in topic.partitions {
                        let at = TopicPartition::new(topic.name.detached(), it.partition_index);
                        results.push((at, unreadable(it)));
                    }
                }
                results
            },
        };
        self.cluster.per_partition(skipped, deadline, how).await
    }
}

fn unreadable(result: DeleteRecordsPartitionResult) -> Result<Vec<Unreadable>> {
    let message = Some(&*result.ottla_error_message).filter(|it| !it.is_empty());
    Error::check(result.error_code, message)?;
    if !result.ottla_is_repaired {
        Error::check(
            ErrorCode::UNSUPPORTED_VERSION.0,
            Some("the leader cannot check objects"),
        )?;
    }
    let rows = result.ottla_unreadable.into_iter().map(|it| Unreadable {
        offsets: it.start..it.end,
        reason: it.reason.to_string(),
        is_archived: it.is_archived,
    });
    Ok(rows.collect())
}
