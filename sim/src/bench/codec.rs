//! Benchmarks of code that only computes: messages and batches.

use std::hint::black_box;

use bytes::Bytes;
use protocol::fetch_response::{FetchableTopicResponse, PartitionData};
use protocol::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::{
    FetchResponse, Message, ProduceRequest, Reader, decode_request_header, encode_request,
    encode_response,
};
use records::{BatchBuilder, Codec, ProducePolicy};
use types::{TimestampMs, Wall};

use super::Meter;

pub(super) const TOPIC: &str = "bench";
/// The last version of Produce and Fetch in which a topic has a name.
pub(super) const VERSION: i16 = 12;
/// The number of records in a batch. Each has 100 bytes.
pub(super) const RECORDS: i64 = 16;
/// The wall clock at the start of a simulation.
const NOW_MS: i64 = 1_767_225_600_000;
const PARTITIONS: usize = 8;
const TIMES: u64 = 1_000;

pub(super) fn batch() -> Bytes {
    let mut builder = BatchBuilder::new(Codec::None);
    for _ in 0..RECORDS {
        builder.append(TimestampMs(NOW_MS), None, Some(&[b'v'; 100]), &[]);
    }
    builder.build()
}

/// A request with one batch for each partition.
pub(super) fn produce_request(acks: i16, partitions: usize) -> ProduceRequest {
    let partition = |index| PartitionProduceData {
        index,
        records: Some(batch().into()),
    };
    ProduceRequest {
        transactional_id: None,
        acks,
        timeout_ms: 30_000,
        topic_data: vec![TopicProduceData {
            name: TOPIC.into(),
            partition_data: (0..).take(partitions).map(partition).collect(),
            ..Default::default()
        }],
    }
}

pub(super) fn decode_produce(meter: &mut Meter) {
    let request = produce_request(-1, PARTITIONS);
    let chunks = encode_request(1, Some("bench"), &request, VERSION).expect("a valid request");
    let frame = Bytes::from(chunks.concat()).slice(4..);
    let mut last = None;
    meter.measure(|| {
        for _ in 0..TIMES {
            let mut reader = Reader::new(black_box(&frame).clone());
            let header = decode_request_header(&mut reader).expect("a valid header");
            last = black_box(ProduceRequest::decode(&mut reader, header.api_version).ok());
        }
        TIMES
    });
    assert_eq!(last, Some(request));
}

pub(super) fn encode_fetch(meter: &mut Meter) {
    let partition = |partition_index| PartitionData {
        partition_index,
        high_watermark: RECORDS,
        records: Some(batch().into()),
        ..Default::default()
    };
    let response = FetchResponse {
        responses: vec![FetchableTopicResponse {
            topic: TOPIC.into(),
            partitions: (0..).take(PARTITIONS).map(partition).collect(),
            ..Default::default()
        }],
        ..Default::default()
    };
    let mut last = Vec::new();
    meter.measure(|| {
        for _ in 0..TIMES {
            let encoded = encode_response(1, 1, black_box(&response), VERSION);
            last = black_box(encoded.expect("a valid response"));
        }
        TIMES
    });
    let frame = Bytes::from(last.concat()).slice(4..);
    let decoded = protocol::decode_response::<protocol::FetchRequest>(frame, VERSION);
    assert_eq!(decoded.ok(), Some((1, response)));
}

pub(super) fn validate(meter: &mut Meter) {
    let (batch, policy) = (batch(), ProducePolicy::new(Wall(NOW_MS)));
    meter.measure(|| {
        for _ in 0..TIMES {
            let valid =
                records::validate(black_box(&batch).clone(), &policy).expect("a valid batch");
            // It is known only if the records were read.
            assert_eq!(valid.max_timestamp_offset_delta, Some(0));
        }
        TIMES
    });
}
