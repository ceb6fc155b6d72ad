//! Records are deleted while something else still depends on them.

use broker::Limits;
use env::{Clock, Env};
use protocol::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use protocol::{DeleteRecordsRequest, FetchRequest, ListOffsetsRequest};
use records::{BatchBuilder, Codec};
use types::{ErrorCode, TimestampMs};

use crate::answers::{fetch, list_offset, produce};
use crate::cluster::Cluster;
use crate::idle_producers::{Kind, TOPIC, cluster};
use crate::site::{Site, Wire, frame, limits, pause};

fn delete_before(offset: i64) -> DeleteRecordsRequest {
    DeleteRecordsRequest {
        topics: vec![DeleteRecordsTopic {
            name: TOPIC,
            partitions: vec![DeleteRecordsPartition {
                partition_index: 0,
                offset,
            }],
        }],
        timeout_ms: 5_000,
    }
}

fn last_stable_offset(cluster: &mut Cluster) -> i64 {
    let request = ListOffsetsRequest {
        isolation_level: 1,
        ..list_offset(&TOPIC, -1)
    };
    cluster.ask(1, request, 7).topics[0].partitions[0].offset
}

#[test]
fn a_transaction_with_a_corrupt_marker_ends_when_its_records_are_deleted() {
    let mut cluster = cluster(&[1]);
    cluster.write_as(1, Kind::Transactional, (7, 0), "k");
    cluster.commit_as(1, 7, 0);
    cluster.wait(1_000);
    let (node, segment) = (
        cluster.nodes[1],
        "/data/settings-0/00000000000000000001.log",
    );
    cluster.world.kill(node);
    // The record is old, so the marker has begun a segment.
    cluster.world.rot_at(node, segment.as_ref(), 70).unwrap();
    cluster.world.start(node);
    cluster.wait(15_000);
    cluster.write_plainly(1, "k");
    cluster.write_as(1, Kind::Transactional, (8, 0), "open");
    assert_eq!(last_stable_offset(&mut cluster), 0);
    cluster.ask(1, delete_before(1), 2);
    assert_eq!(last_stable_offset(&mut cluster), 1);
    cluster.ask(1, delete_before(2), 2);
    assert_eq!(last_stable_offset(&mut cluster), 3);
    cluster.crash_and_start(1);
    assert_eq!(last_stable_offset(&mut cluster), 3);
}

#[test]
fn retention_does_not_keep_a_slow_compaction_from_finishing() {
    let limits = Limits {
        segment_bytes_max: 1_200,
        ..limits()
    };
    // A pass over the 50 segments takes about a minute.
    let settings = [
        ("log.cleanup.policy", "compact,delete"),
        ("log.cleaner.io.max.bytes.per.second", "2000"),
        ("log.cleaner.backoff.ms", "5000"),
        ("log.retention.ms", "3600000"),
        ("log.retention.check.interval.ms", "1000"),
    ];
    let mut site = Site::new(limits, &settings);
    site.client(|env| async move {
        let mut wire = Wire::connect(&env).await;
        wire.create(&TOPIC, 1).await;
        let oldest_ms = env.clock().wall().0 - 3_600_000;
        for number in 0..200 {
            // A segment expires every ten seconds.
            let (mut batch, time) = (BatchBuilder::new(Codec::None), oldest_ms + 2_500 * number);
            batch.append(TimestampMs(time), Some(b"key"), Some(&[7; 200]), &[]);
            let mut request = produce(&TOPIC, 0);
            request.topic_data[0].partition_data[0].records = Some(batch.build().into());
            wire.call(&request, 9).await;
        }
        pause(&env, 120_000).await;
    });
    let mut segments = site.files();
    segments.retain(|it| it.starts_with("/data/settings-0/") && it.ends_with(".log"));
    assert!(segments.len() <= 3, "{segments:?}");
}

#[test]
fn a_fetch_gets_an_error_if_its_partition_goes_offline_on_a_full_disk() {
    let limits = Limits {
        segment_bytes_max: 400,
        disk_reserve_bytes: 0,
        ..limits()
    };
    let mut site = Site::new(limits, &[("log.retention.ms", "-1")]);
    site.client(|env| async move {
        let mut wire = Wire::connect(&env).await;
        wire.create(&TOPIC, 1).await;
        for _ in 0..4 {
            wire.call(&produce(&TOPIC, 300), 9).await;
        }
    });
    site.kill_and_start();
    let index = "/data/settings-0/00000000000000000000.index";
    *site.descriptors.late_file.lock().unwrap() = Some(index.into());
    let mut consumer = site.client(|env| async move {
        pause(&env, 2_000).await;
        let mut consumer = Wire::connect(&env).await;
        consumer.send(&frame(&fetch(&TOPIC, 1_000), 12)).await;
        pause(&env, 1_000).await;
        Wire::connect(&env).await.call(&delete_before(2), 2).await;
        pause(&env, 1_000).await;
        consumer
    });
    site.leave_room(0);
    let answer = site.client(|env| async move {
        Wire::connect(&env)
            .await
            .call(&produce(&TOPIC, 300), 9)
            .await;
        consumer.answer::<FetchRequest>(12, 60_000).await.unwrap()
    });
    let error = ErrorCode(answer.responses[0].partitions[0].error_code);
    assert_eq!(error, ErrorCode::NOT_LEADER_OR_FOLLOWER);
}
