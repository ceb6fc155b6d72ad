//! The requests of tenants. The value of a record is its number.

use protocol::fetch_request::{FetchPartition, FetchTopic};
use protocol::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::{FetchRequest, ProduceRequest, Records};
use records::{BatchBuilder, Batches, Codec};
use types::TimestampMs;

use super::TOPIC;

pub(super) const VALUE_BYTES: usize = 500;

pub(super) fn value(record: usize) -> String {
    format!("{record:0VALUE_BYTES$}")
}

pub(super) fn produce(record: usize) -> ProduceRequest {
    let mut batch = BatchBuilder::new(Codec::None);
    batch.append(TimestampMs(-1), None, Some(value(record).as_bytes()), &[]);
    ProduceRequest {
        acks: -1,
        timeout_ms: 500,
        topic_data: vec![TopicProduceData {
            name: TOPIC.into(),
            partition_data: vec![PartitionProduceData {
                index: 0,
                records: Some(batch.build().into()),
            }],
            ..Default::default()
        }],
        ..Default::default()
    }
}

pub(super) fn fetch(fetch_offset: i64, max_wait_ms: i32) -> FetchRequest {
    FetchRequest {
        topics: vec![FetchTopic {
            topic: TOPIC.into(),
            partitions: vec![FetchPartition {
                fetch_offset,
                partition_max_bytes: 2_000,
                ..Default::default()
            }],
            ..Default::default()
        }],
        max_wait_ms,
        min_bytes: 1,
        ..Default::default()
    }
}

/// The numbers of fetched records.
pub(super) fn numbers(records: Option<Records>) -> Vec<usize> {
    let mut numbers = Vec::new();
    for batch in
        Batches::new(records.map(Records::into_bytes).unwrap_or_default()).map_while(Result::ok)
    {
        let values = batch.records(1 << 20).into_iter().flatten().flatten();
        numbers
            .extend(values.filter_map(|it| str::from_utf8(&it.value?).ok()?.parse::<usize>().ok()));
    }
    numbers
}
