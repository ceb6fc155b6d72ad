//! What Kafka Streams and Flink do to many partitions at once.

use protocol::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use protocol::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::{
    DeleteRecordsRequest, ElectLeadersRequest, EndTxnRequest, FetchRequest, InitProducerIdRequest,
    ListOffsetsRequest, Str,
};
use records::{BatchBuilder, Codec};
use types::{ProducerEpoch, ProducerId, Sequence, TimestampMs};

use crate::answers::produce;
use crate::cluster::{Cluster, host};
use crate::heap;
use crate::many_files::{PARTITIONS, READ_MS, fetch_of, filled};
use crate::neighbours::start_coordinators;
use crate::site::{PORT, Site, Wire, frame, limits};

const ORDERS: Str = Str::from_static("orders");

/// Writes a record to the first partition. Returns the request that commits it.
async fn begin_transaction(wire: &mut Wire) -> EndTxnRequest {
    let init = InitProducerIdRequest {
        transactional_id: Some(Str::from("job")),
        transaction_timeout_ms: 60_000,
        ..Default::default()
    };
    let producer = wire.ask(&init, 5, 5_000).await.unwrap();
    let (id, epoch) = (producer.producer_id, producer.producer_epoch);
    let mut batch = BatchBuilder::new(Codec::None)
        .producer(ProducerId(id), ProducerEpoch(epoch), Sequence(0))
        .transactional(true);
    batch.append(TimestampMs(1_000), None, None, &[]);
    let mut request = produce(&ORDERS, 0);
    request.transactional_id = init.transactional_id;
    request.topic_data[0].partition_data[0].records = Some(batch.build().into());
    wire.ask(&request, 12, 5_000).await.unwrap();
    EndTxnRequest {
        transactional_id: Str::from("job"),
        producer_id: id,
        producer_epoch: epoch,
        committed: true,
    }
}

/// Returns the bytes that were allocated.
async fn send_100_records(wire: &mut Wire) -> u64 {
    let (_, before) = heap::allocated();
    for _ in 0..100 {
        wire.ask(&produce(&ORDERS, 2), 9, 5_000).await.unwrap();
    }
    heap::allocated().1 - before
}

#[test]
pub fn only_the_end_of_a_transaction_wakes_its_readers() {
    let mut site = Site::new(limits(), &[]);
    start_coordinators(&mut site, 1);
    site.client(|env| async move {
        let (mut producer, mut consumer) = (Wire::connect(&env).await, Wire::connect(&env).await);
        producer.create(&ORDERS, 200).await;
        producer.pause(5_000).await;
        let commit = begin_transaction(&mut producer).await;
        let alone = send_100_records(&mut producer).await;
        let fetch = FetchRequest {
            isolation_level: 1,
            min_bytes: 1,
            max_wait_ms: 30_000,
            // The first fetch of a session asks all its partitions again.
            session_epoch: 0,
            ..fetch_of(200)
        };
        consumer.send(&frame(&fetch, 12)).await;
        consumer.pause(100).await;
        let watched = send_100_records(&mut producer).await;
        assert!(watched < 2 * alone, "{alone} and {watched} bytes");
        producer.ask(&commit, 5, 5_000).await.unwrap();
        let answer = consumer.answer::<FetchRequest>(12, 100).await.unwrap();
        assert_eq!(answer.responses[0].partitions[0].last_stable_offset, 202);
    });
}

fn search_in_all() -> ListOffsetsRequest {
    let partitions = (0..PARTITIONS).map(|partition_index| ListOffsetsPartition {
        partition_index,
        // All records have the time 1,000.
        timestamp: if partition_index == 9 { 1_001 } else { 0 },
        ..Default::default()
    });
    ListOffsetsRequest {
        topics: vec![ListOffsetsTopic {
            name: ORDERS,
            partitions: partitions.collect(),
        }],
        ..Default::default()
    }
}

#[test]
fn wide_searches_leave_permits_to_others() {
    let (mut site, request) = (filled(limits().open_files), frame(&search_in_all(), 7));
    let files = site.descriptors.clone();
    files.stick(true);
    site.client(|env| async move {
        let mut wires = Vec::new();
        for searches in [8, 1] {
            let (mut wire, before) = (Wire::connect(&env).await, files.open());
            wire.send(&request).await;
            wire.pause(100).await;
            assert_eq!(files.open() - before, searches);
            wires.push(wire);
        }
    });
}

#[test]
pub fn a_request_searches_several_partitions_at_a_time() {
    let request = search_in_all();
    let answer = filled(limits().open_files).client(|env| async move {
        Wire::connect(&env)
            .await
            .ask(&request, 7, 12 * READ_MS)
            .await
    });
    for it in &answer.expect("an answer in time").topics[0].partitions {
        assert_eq!(
            (it.error_code, it.offset),
            (0, -i64::from(it.partition_index == 9))
        );
    }
}

#[test]
pub fn logs_take_turns_to_move_their_starts_and_none_keeps_its_turn() {
    let partitions = (0..PARTITIONS).map(|partition_index| DeleteRecordsPartition {
        partition_index,
        offset: 2,
    });
    let request = DeleteRecordsRequest {
        topics: vec![DeleteRecordsTopic {
            name: ORDERS,
            partitions: partitions.collect(),
        }],
        timeout_ms: 30_000,
    };
    let mut site = filled(limits().open_files);
    let descriptors = site.descriptors.clone();
    site.client(|env| async move {
        let mut wire = Wire::connect(&env).await;
        descriptors.stick(true);
        let before = descriptors.open();
        wire.send(&frame(&request, 2)).await;
        for (ms, moving) in [(30, 8), (1_000, PARTITIONS as usize)] {
            wire.pause(ms).await;
            assert_eq!(descriptors.open() - before, moving);
        }
        descriptors.stick(false);
        let answer = wire.answer::<DeleteRecordsRequest>(2, 1_000).await.unwrap();
        let starts = answer.topics[0]
            .partitions
            .iter()
            .map(|it| it.low_watermark);
        assert_eq!(starts.collect::<Vec<_>>(), [2; PARTITIONS as usize]);
    });
}

#[test]
pub fn a_log_with_a_new_leader_moves_its_start_out_of_turn() {
    let (mut cluster, mut request) = (Cluster::new(&[]), DeleteRecordsRequest::default());
    for number in 0..20 {
        let name = cluster.create(&format!("t-{number}"), &[1, 2]);
        cluster.fill(&name, 1);
        let partitions = vec![DeleteRecordsPartition {
            partition_index: 0,
            offset: 1,
        }];
        request.topics.push(DeleteRecordsTopic { name, partitions });
    }
    cluster.reassign(&request.topics[19].name, &[2, 1]);
    cluster.wait(1_000);
    let (files, env) = (
        cluster.descriptors[1].clone(),
        cluster.world.env(cluster.client),
    );
    files.stick(true);
    let moving = async move {
        let (mut wire, before) = (Wire::at(&env, &host(1), PORT).await, files.open());
        wire.send(&frame(&request, 2)).await;
        wire.pause(5).await;
        let election = ElectLeadersRequest {
            topic_partitions: None,
            ..Default::default()
        };
        let mut other = Wire::at(&env, &host(3), PORT).await;
        other.send(&frame(&election, 2)).await;
        wire.pause(35).await;
        files.open() - before
    };
    assert_eq!(
        cluster.world.block_on(cluster.client, moving).unwrap(),
        8 + 1
    );
}
