//! One fetch from one partition, for programs that jump around in logs.

use std::collections::BTreeMap;

use env::Env;
use protocol::fetch_request::{FetchPartition, FetchTopic};
use protocol::{FetchRequest, FetchResponse, Records};
use records::Batch;
use types::{Mono, Offset, Uuid};

use super::decode::{Reading, visit};
use crate::cluster::{Cluster, PerPartition, Repeat};
use crate::{Error, Isolation, Result, TopicPartition};

/// The answer to [`Cluster::peek`].
#[derive(Clone, Debug, Default)]
pub struct Peeked {
    /// The batches, still compressed, without markers and hidden transactions. The first can begin before the offset.
    pub batches: Vec<Batch>,
    /// Where to go on. `None` at the end of the log.
    pub next: Option<Offset>,
}

impl<E: Env> Cluster<E> {
    /// Fetches up to `bytes_max` from an offset on, and at least one batch. It does not wait for new records.
    ///
    /// Unlike a [`Consumer`](super::Consumer) it reads nothing ahead and decompresses nothing, so the caller decides
    /// how much memory is used.
    ///
    /// # Errors
    /// The offset is out of range, the client may not read the topic, no leader answers, or a batch is damaged.
    pub async fn peek(
        &mut self,
        at: &TopicPartition,
        from: Offset,
        isolation: Isolation,
        bytes_max: i32,
        deadline: Mono,
    ) -> Result<Peeked> {
        self.leader(at, deadline).await?;
        let id = self
            .metadata()
            .topic(&at.topic)
            .map_or(Uuid::ZERO, |it| it.id);
        let build = |version: i16, _| {
            let mut topic = FetchTopic::default();
            match version {
                13.. => topic.topic_id = id,
                _ => topic.topic = at.topic.clone(),
            }
            topic.partitions.push(FetchPartition {
                partition: at.partition,
                fetch_offset: from.0,
                partition_max_bytes: bytes_max,
                ..FetchPartition::default()
            });
            FetchRequest {
                max_bytes: bytes_max,
                isolation_level: isolation as i8,
                topics: vec![topic],
                ..FetchRequest::default()
            }
        };
        let how = PerPartition {
            version_min: 4,
            repeat: Repeat::Always,
            takes_long: false,
            build,
            split: |response| vec![(at.clone(), peeked(response, at, from, isolation))],
        };
        let items = BTreeMap::from([(at.clone(), ())]);
        let mut results = self.per_partition(items, deadline, how).await;
        results.remove(at).expect("each partition has a result")
    }
}

fn peeked(
    mut response: FetchResponse,
    at: &TopicPartition,
    position: Offset,
    isolation: Isolation,
) -> Result<Peeked> {
    let invalid = |why: String| Error::protocol(&format!("the leader of {at}"), why);
    Error::check(response.error_code, None)?;
    if response.responses.is_empty() && response.throttle_time_ms > 0 {
        return Err(Error::server(types::ErrorCode::THROTTLING_QUOTA_EXCEEDED));
    }
    let data = response
        .responses
        .pop()
        .and_then(|mut it| it.partitions.pop());
    let data = data.ok_or_else(|| invalid("the partition is missing".to_owned()))?;
    Error::check(data.error_code, None)?;
    let aborted = data.aborted_transactions.unwrap_or_default();
    let reading = Reading {
        at,
        position,
        aborted: (isolation == Isolation::ReadCommitted).then_some(&aborted),
        check_crc: true,
        decompressed_bytes_max: 0,
    };
    let mut batches = Vec::new();
    let bytes = data.records.map(Records::into_bytes).unwrap_or_default();
    let next = visit(bytes, reading, |batch| {
        batch.verify_crc()?;
        batches.push(batch);
        Ok(())
    });
    let next = next.map_err(|error| invalid(error.to_string()))?;
    Ok(Peeked {
        batches,
        next: next.map(|(offset, _)| offset),
    })
}
