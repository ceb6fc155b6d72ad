//! Small batches with large records, and batches that the node must correct or compress again.

use broker::Limits;
use bytes::Bytes;
use futures_util::future::{join, join_all};
use protocol::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use protocol::produce_request::PartitionProduceData;
use protocol::{IncrementalAlterConfigsRequest, ProduceRequest, Str};
use records::{BatchBuilder, Codec};
use types::{ErrorCode, TimestampMs};
use world::SimEnv;

use crate::answers::{list_offset, produce};
use crate::heap;
use crate::site::{Site, Wire, limits, pause};

const MB: usize = 1_000_000;

/// A node with a topic, and a request with a record of 1 MB for each of its partitions.
fn prepare(limits: Limits, compression: &str, partitions: i32) -> (Site, ProduceRequest) {
    let mut builder = BatchBuilder::new(Codec::Zstd);
    builder.append(TimestampMs(1_000), None, Some(&vec![0; MB]), &[]);
    let (batch, topic) = (builder.build(), Str::from("orders"));
    let mut request = produce(&topic, 0);
    let batches = (0..partitions).map(|index| PartitionProduceData {
        index,
        records: Some(batch.clone().into()),
    });
    request.topic_data[0].partition_data = batches.collect();
    let mut site = Site::new(limits, &[("compression.type", compression)]);
    site.client(|env| async move {
        Wire::connect(&env).await.create(&topic, partitions).await;
        pause(&env, 1_000).await;
    });
    (site, request)
}

async fn send(env: &SimEnv, request: &ProduceRequest) -> Vec<ErrorCode> {
    let answer = Wire::connect(env).await.ask(request, 9, 30_000).await;
    let partitions = &answer.expect("an answer").responses[0].partition_responses;
    partitions
        .iter()
        .map(|it| ErrorCode(it.error_code))
        .collect()
}

/// Sets `ottla.trust.compressed.batches` for the topic `orders`.
pub async fn trust_headers(env: &SimEnv) {
    let request = IncrementalAlterConfigsRequest {
        resources: vec![AlterConfigsResource {
            resource_type: 2,
            resource_name: Str::from("orders"),
            configs: vec![AlterableConfig {
                name: Str::from("ottla.trust.compressed.batches"),
                config_operation: 0,
                value: Some(Str::from("true")),
            }],
        }],
        validate_only: false,
    };
    let answer = Wire::connect(env).await.ask(&request, 1, 5_000).await;
    assert_eq!(answer.expect("an answer").responses[0].error_code, 0);
}

#[test]
fn a_header_is_corrected_unless_the_topic_trusts_it() {
    let (mut site, mut request) = prepare(limits(), "producer", 1);
    site.client(|env| async move {
        for (newest, expected_offset) in [(2_000, 1), (3_000, -1)] {
            let mut builder = BatchBuilder::new(Codec::Gzip);
            builder.append(TimestampMs(1_000), None, None, &[]);
            builder.append(TimestampMs(newest), None, None, &[]);
            let mut batch = builder.build().to_vec();
            records::layout::set_max_timestamp(&mut batch, TimestampMs(1_000));
            request.topic_data[0].partition_data[0].records = Some(Bytes::from(batch).into());
            assert_eq!(send(&env, &request).await, [ErrorCode::NONE]);
            let search = list_offset(&Str::from("orders"), newest);
            let answer = Wire::connect(&env).await.ask(&search, 7, 5_000).await;
            let found = answer.expect("an answer").topics[0].partitions[0].offset;
            assert_eq!(found, expected_offset);
            trust_headers(&env).await;
        }
    });
}

#[test]
fn the_records_of_a_batch_are_never_in_memory_at_once() {
    for (codec, compression) in [
        (Codec::Gzip, "producer"),
        (Codec::Snappy, "producer"),
        (Codec::Lz4, "zstd"),
        (Codec::Zstd, "lz4"),
    ] {
        let (mut site, mut request) = prepare(limits(), compression, 1);
        let mut builder = BatchBuilder::new(codec);
        builder.append(TimestampMs(1_000), None, Some(&vec![0; 20 * MB]), &[]);
        request.topic_data[0].partition_data[0].records = Some(builder.build().into());
        let before = heap::begin();
        let errors = site.client(|env| async move { send(&env, &request).await });
        let peak = heap::peak_since(before);
        assert_eq!(errors, [ErrorCode::NONE], "{codec}");
        assert!(peak < 10 * MB, "{codec}: {peak}");
    }
}

#[test]
pub fn a_batch_that_is_compressed_again_frees_its_plain_records() {
    let (mut site, request) = prepare(limits(), "lz4", 30);
    let before = heap::begin();
    let errors = site.client(|env| async move { send(&env, &request).await });
    let peak = heap::peak_since(before);
    assert_eq!(errors, [ErrorCode::NONE; 30]);
    assert!(peak < 15 * MB, "{peak}");
}

#[test]
pub fn batches_that_grow_wait_for_memory() {
    let limits = Limits {
        queued_request_bytes_max: 5 * MB,
        ..limits()
    };
    let (mut site, request) = prepare(limits, "uncompressed", 1);
    site.stall_disk(2_000);
    let (errors, peak) = site.client(|env| async move {
        let before = heap::begin();
        let peak_while_stalled = async {
            pause(&env, 1_000).await;
            heap::peak_since(before)
        };
        join(
            join_all([(); 30].map(|()| send(&env, &request))),
            peak_while_stalled,
        )
        .await
    });
    assert_eq!(errors, [[ErrorCode::NONE]; 30]);
    assert!(peak < 15 * MB, "{peak}");
}

#[test]
pub fn a_request_that_grows_too_much_is_served_in_part() {
    let limits = Limits {
        queued_request_bytes_max: MB,
        decompressed_bytes_max: 5 * MB / 2,
        ..limits()
    };
    let (mut site, request) = prepare(limits, "uncompressed", 6);
    let errors = site.client(|env| async move { send(&env, &request).await });
    assert_eq!(errors[..3], [ErrorCode::NONE; 3]);
    assert_eq!(errors[3..], [ErrorCode::KAFKA_STORAGE_ERROR; 3]);
}

#[test]
fn the_wait_for_memory_ends_after_some_seconds() {
    let limits = Limits {
        queued_request_bytes_max: 2 * MB,
        ..limits()
    };
    let (mut site, mut request) = prepare(limits, "uncompressed", 2);
    request.acks = 1;
    site.stall_disk(10_000);
    let errors =
        site.client(|env| async move { join_all([(); 5].map(|()| send(&env, &request))).await });
    for error in [ErrorCode::NONE, ErrorCode::KAFKA_STORAGE_ERROR] {
        assert!(errors.contains(&vec![error; 2]), "{errors:?}");
    }
}

#[test]
fn an_answer_names_a_limited_number_of_invalid_records() {
    let (mut site, mut request) = prepare(limits(), "producer", 12);
    let mut builder = BatchBuilder::new(Codec::Zstd);
    for _ in 0..100 {
        builder.append(TimestampMs(i64::MAX / 2), None, None, &[]);
    }
    let (batch, batches) = (builder.build(), &mut request.topic_data[0].partition_data);
    for data in &mut *batches {
        data.records = Some(batch.clone().into());
    }
    batches.push(batches[0].clone());
    let answer =
        site.client(|env| async move { Wire::connect(&env).await.ask(&request, 9, 5_000).await });
    let partitions = &answer.expect("an answer").responses[0].partition_responses;
    let told = |at: usize| {
        (
            ErrorCode(partitions[at].error_code),
            partitions[at].record_errors.len(),
        )
    };
    assert_eq!(told(9), (ErrorCode::INVALID_TIMESTAMP, 100));
    assert_eq!(told(10), (ErrorCode::INVALID_TIMESTAMP, 0));
    assert_eq!(told(12), (ErrorCode::INVALID_REQUEST, 0));
}
