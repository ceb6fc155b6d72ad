//! Partitions whose logs are still being opened. Clients must get errors after which they try
//! again.

use env::{Disk, Env};
use protocol::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use protocol::describe_producers_request::TopicRequest;
use protocol::fetch_request::{FetchPartition, FetchTopic};
use protocol::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use protocol::{
    DeleteRecordsRequest, DescribeProducersRequest, FetchRequest, ListOffsetsRequest,
    OffsetForLeaderEpochRequest, Str,
};
use types::ErrorCode;

use crate::answers::produce as produce_one;
use crate::heap;
use crate::open_files::{PARTITIONS, produce};
use crate::site::{Heard, Site, Wire, frame, limits, make};

/// The error code of each partition.
async fn errors(wire: &mut Wire) -> Vec<(&'static str, Vec<i16>)> {
    let all = 0..PARTITIONS;
    let orders = Str::from("orders");
    let mut said = Vec::new();

    let request = FetchRequest {
        topics: vec![FetchTopic {
            topic: orders.clone(),
            partitions: all
                .clone()
                .map(|partition| FetchPartition {
                    partition,
                    partition_max_bytes: 1000,
                    ..Default::default()
                })
                .collect(),
            ..Default::default()
        }],
        max_bytes: 100_000,
        session_epoch: -1,
        ..Default::default()
    };
    let answer = wire.ask(&request, 12, 5000).await.expect("an answer");
    let partitions = answer.responses.iter().flat_map(|topic| &topic.partitions);
    said.push(("Fetch", partitions.map(|it| it.error_code).collect()));

    let request = ListOffsetsRequest {
        replica_id: -1,
        topics: vec![ListOffsetsTopic {
            name: orders.clone(),
            partitions: all
                .clone()
                .map(|partition_index| ListOffsetsPartition {
                    partition_index,
                    timestamp: -1,
                    ..Default::default()
                })
                .collect(),
        }],
        ..Default::default()
    };
    let answer = wire.ask(&request, 7, 5000).await.expect("an answer");
    let partitions = answer.topics.iter().flat_map(|topic| &topic.partitions);
    said.push(("ListOffsets", partitions.map(|it| it.error_code).collect()));

    let request = OffsetForLeaderEpochRequest {
        topics: vec![OffsetForLeaderTopic {
            topic: orders.clone(),
            partitions: all
                .clone()
                .map(|partition| OffsetForLeaderPartition {
                    partition,
                    current_leader_epoch: -1,
                    ..Default::default()
                })
                .collect(),
        }],
        ..Default::default()
    };
    let answer = wire.ask(&request, 4, 5000).await.expect("an answer");
    let partitions = answer.topics.iter().flat_map(|topic| &topic.partitions);
    said.push((
        "OffsetForLeaderEpoch",
        partitions.map(|it| it.error_code).collect(),
    ));

    let request = DeleteRecordsRequest {
        topics: vec![DeleteRecordsTopic {
            name: orders.clone(),
            partitions: all
                .clone()
                .map(|partition_index| DeleteRecordsPartition {
                    partition_index,
                    offset: 0,
                })
                .collect(),
        }],
        timeout_ms: 1000,
    };
    let answer = wire.ask(&request, 2, 5000).await.expect("an answer");
    let partitions = answer.topics.iter().flat_map(|topic| &topic.partitions);
    said.push((
        "DeleteRecords",
        partitions.map(|it| it.error_code).collect(),
    ));

    let request = DescribeProducersRequest {
        topics: vec![TopicRequest {
            name: orders,
            partition_indexes: all.collect(),
        }],
    };
    let answer = wire.ask(&request, 0, 5000).await.expect("an answer");
    let partitions = answer.topics.iter().flat_map(|topic| &topic.partitions);
    said.push((
        "DescribeProducers",
        partitions.map(|it| it.error_code).collect(),
    ));
    said
}

/// Java's consumer tries again after error 6 in a fetch response, but fails after error 5.
#[test]
fn they_are_led_by_nobody_yet() {
    let mut site = Site::new(limits(), &[]);
    let files = site.descriptors.clone();
    let few = files.open() + 8;
    site.client(|env| async move {
        let mut wire = Wire::connect(&env).await;
        wire.create(&Str::from("orders"), PARTITIONS).await;
        produce(&mut wire).await;
    });
    files.allow(few);
    site.kill_and_start();
    let said = site.client(|env| async move { errors(&mut Wire::connect(&env).await).await });
    for (api, errors) in said {
        assert_eq!(errors.len(), PARTITIONS as usize, "{api}");
        let not_yet = ErrorCode::NOT_LEADER_OR_FOLLOWER.0;
        assert!(errors.contains(&not_yet), "{api}: {errors:?}");
        assert!(
            errors.iter().all(|error| [0, not_yet].contains(error)),
            "{api}: {errors:?}"
        );
    }
    files.allow(usize::MAX);
    let said = site.client(|env| async move {
        let mut wire = Wire::connect(&env).await;
        wire.pause(10_000).await;
        errors(&mut wire).await
    });
    for (api, errors) in said {
        assert!(errors.iter().all(|error| *error == 0), "{api}: {errors:?}");
    }
}

/// The end offset of the only partition.
async fn end(wire: &mut Wire, topic: &Str) -> i64 {
    let request = ListOffsetsRequest {
        replica_id: -1,
        topics: vec![ListOffsetsTopic {
            name: topic.clone(),
            partitions: vec![ListOffsetsPartition {
                timestamp: -1,
                ..Default::default()
            }],
        }],
        ..Default::default()
    };
    let answer = wire.ask(&request, 7, 5000).await.expect("an answer");
    let partition = &answer.topics[0].partitions[0];
    assert_eq!(partition.error_code, 0);
    partition.offset
}

/// A producer gets an answer in time with any `acks`. A refused batch that is sent again must not
/// be in the log twice.
#[test]
fn batches_that_wait_for_a_log_are_given_up_in_time() {
    for (acks, timeout_ms, patience_ms) in [
        (1, 5_000, 5_000),
        (-1, 5_000, 5_000),
        (1, i32::MAX, 30_000),
        (-1, i32::MAX, 30_000),
    ] {
        let mut site = Site::new(limits(), &[]);
        let files = site.descriptors.clone();
        files.stick(true);
        let topic = Str::from("orders");
        let wanted = topic.clone();
        site.client(move |env| async move {
            let mut wire = Wire::connect(&env).await;
            wire.create(&wanted, 1).await;
            let mut request = produce_one(&wanted, 100);
            (request.acks, request.timeout_ms) = (acks, timeout_ms);
            for _ in 0..3 {
                wire.send(&frame(&request, 9)).await;
                assert_eq!(wire.hear(patience_ms - 100).await, Heard::Nothing, "{acks}");
                let answer = wire.answer::<protocol::ProduceRequest>(9, 200).await;
                let answer = answer.expect("an answer in time");
                let partition = &answer.responses[0].partition_responses[0];
                let error = ErrorCode(partition.error_code);
                assert_eq!(error, ErrorCode::REQUEST_TIMED_OUT);
            }
        });
        files.stick(false);
        let end = site.client(move |env| async move {
            let mut wire = Wire::connect(&env).await;
            wire.pause(10_000).await;
            end(&mut wire, &topic).await
        });
        assert_eq!(end, 0, "acks={acks}");
    }
}

#[test]
pub fn a_log_that_waits_to_be_opened_needs_little_memory() {
    let mut site = Site::new(limits(), &[]);
    site.descriptors.stick(true);
    let before = heap::begin();
    site.client(|env| async move {
        let mut wire = Wire::connect(&env).await;
        wire.create(&Str::from("orders"), 3_000).await;
        wire.pause(100).await;
    });
    let bytes = heap::peak_since(before) / 3_000;
    assert!(bytes < 2_800, "{bytes}");
}

#[test]
pub fn a_clean_start_causes_no_checkpoint() {
    const CHECKPOINT: &str = "/data/large-0/recovery-checkpoint";
    let has_checkpoint_after = |site: &mut Site, megabytes, ms| {
        site.client(|env| async move {
            let (mut wire, topic) = (Wire::connect(&env).await, Str::from("large"));
            wire.ask(&make(&topic), 12, 5_000).await;
            wire.pause(1_000).await;
            for _ in 0..megabytes {
                wire.ask(&produce_one(&topic, 1_000_000), 9, 5_000).await;
            }
            wire.pause(ms).await;
        });
        site.files().iter().any(|it| it == CHECKPOINT)
    };
    let mut site = Site::new(limits(), &[("log.retention.ms", "-1")]);
    assert!(!has_checkpoint_after(&mut site, 66, 1_000));
    site.stop();
    site.kill_and_start();
    assert!(!has_checkpoint_after(&mut site, 3, 1_000));
    assert!(has_checkpoint_after(&mut site, 0, 300_000));
}

#[test]
fn a_deleted_log_that_cannot_be_removed_does_not_prevent_the_start() {
    let mut site = Site::new(limits(), &[]);
    let folder = std::path::Path::new("/data/old-0.00-delete/copy");
    site.on_broker(|env| async move { env.disk().create_dir_all(folder).await.unwrap() });
    site.kill_and_start();
    site.client(|env| async move { Wire::connect(&env).await.create(&"new".into(), 1).await });
}
