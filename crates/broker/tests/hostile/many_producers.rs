//! Partitions that remember many producers (docs/internals/replication.md).

use std::ops::Range;

use protocol::describe_producers_request::TopicRequest;
use protocol::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use protocol::{
    DescribeProducersRequest, DescribeProducersResponse, IncrementalAlterConfigsRequest,
    ProduceRequest, Str,
};
use records::{BatchBuilder, Codec};
use types::{ProducerEpoch, ProducerId, Sequence, TimestampMs};

use crate::answers::produce;
use crate::cluster::Cluster;
use crate::neighbours::{assert_no_stall_with, site_in};
use crate::site::{Site, Wire, config, frame, limits, narrow, pause};

const TOPIC: Str = Str::from_static("orders");
const MINUTE_MS: i64 = 60_000;

fn site() -> Site {
    let settings = [
        ("log.retention.ms", "-1"),
        ("log.retention.check.interval.ms", "60000"),
    ];
    let mut site = Site::new(limits(), &settings);
    site.client(|env| async move {
        Wire::connect(&env).await.create(&TOPIC, 1).await;
        pause(&env, 1_000).await;
    });
    site
}

fn first_batch(producer: i64, acks: i16) -> ProduceRequest {
    let mut batch = BatchBuilder::new(Codec::None).producer(
        ProducerId(producer),
        ProducerEpoch(0),
        Sequence(0),
    );
    batch.append(TimestampMs(1_000), None, None, &[]);
    let mut request = produce(&TOPIC, 0);
    request.topic_data[0].partition_data[0].records = Some(batch.build().into());
    ProduceRequest { acks, ..request }
}

fn write(site: &mut Site, producers: Range<i64>) {
    let frames: Vec<u8> = producers
        .flat_map(|id| frame(&first_batch(id, 0), 12))
        .collect();
    site.client(|env| async move {
        let mut wire = Wire::connect(&env).await;
        wire.send(&frames).await;
        wire.call(&produce(&TOPIC, 0), 12).await;
    });
}

fn describe() -> DescribeProducersRequest {
    let topics = vec![TopicRequest {
        name: TOPIC,
        partition_indexes: vec![0],
    }];
    DescribeProducersRequest { topics }
}

fn ids(answer: &DescribeProducersResponse) -> Vec<i64> {
    let partition = &answer.topics[0].partitions[0];
    assert_eq!(partition.error_code, 0);
    partition
        .active_producers
        .iter()
        .map(|it| it.producer_id)
        .collect()
}

fn known_after(site: &mut Site, minutes: i64) -> Vec<i64> {
    site.client(move |env| async move {
        pause(&env, minutes * MINUTE_MS).await;
        ids(&Wire::connect(&env).await.call(&describe(), 0).await)
    })
}

#[test]
pub fn new_replicas_remember_only_the_producers_that_have_not_expired() {
    let mut cluster = Cluster::new(&[
        ("log.retention.ms", "-1"),
        ("log.retention.check.interval.ms", "1000"),
        ("producer.id.expiration.ms", "30000"),
    ]);
    cluster.create(&TOPIC, &[1]);
    cluster.ask(1, first_batch(9, -1), 12);
    cluster.ask(1, first_batch(7, -1), 12);
    cluster.wait(32_000);
    cluster.ask(1, first_batch(8, -1), 12);
    for broker in [2, 3] {
        cluster.reassign(&TOPIC, &[broker]);
        cluster.wait(5_000);
        assert_eq!(ids(&cluster.ask(broker, describe(), 0)), [8]);
        let retry = cluster.ask(broker, first_batch(8, -1), 12);
        assert_eq!(retry.responses[0].partition_responses[0].base_offset, 2);
    }
}

#[test]
fn a_lower_expiration_applies_without_a_restart_and_in_all_steps_of_the_check() {
    let mut site = site();
    write(&mut site, 20_000..20_010);
    assert_eq!(known_after(&mut site, 6).len(), 10);
    write(&mut site, 0..20_000);
    site.client(|env| async move {
        let config = AlterableConfig {
            name: "producer.id.expiration.ms".into(),
            value: Some("300000".into()),
            ..Default::default()
        };
        let all_brokers = AlterConfigsResource {
            resource_type: 4,
            configs: vec![config],
            ..Default::default()
        };
        let request = IncrementalAlterConfigsRequest {
            resources: vec![all_brokers],
            ..Default::default()
        };
        Wire::connect(&env).await.call(&request, 1).await;
    });
    assert_eq!(known_after(&mut site, 2).len(), 20_000);
    assert_eq!(known_after(&mut site, 5).len(), 0);
}

#[test]
pub fn a_large_checkpoint_needs_more_records() {
    let mut site = site();
    write(&mut site, 0..70_000);
    let mut has_checkpoint_after = |megabytes| {
        site.client(move |env| async move {
            let (mut wire, request) = (Wire::connect(&env).await, produce(&TOPIC, 1_000_000));
            for _ in 0..megabytes {
                wire.call(&request, 12).await;
            }
            wire.pause(2 * MINUTE_MS).await;
        });
        site.files()
            .iter()
            .any(|it| it.ends_with("orders-0/recovery-checkpoint"))
    };
    assert!(!has_checkpoint_after(66));
    assert!(has_checkpoint_after(10));
}

#[test]
pub fn other_topics_do_not_wait_for_their_snapshot() {
    let settings = [("log.retention.ms", "-1"), ("log.segment.bytes", "2100000")];
    // A wide connection would copy the whole response at once, which counts as the broker's work.
    let mut site = site_in(narrow(), 1, config(limits(), &settings));
    write(&mut site, 0..30_000);
    // With so slow a CPU, they take as long as 900,000.
    assert_no_stall_with(
        || 60 * crate::heap::allocated().1,
        site,
        |env| async move {
            let mut wire = Wire::connect(&env).await;
            for _ in 0..20 {
                wire.call(&produce(&TOPIC, 5_000), 12).await;
            }
            assert_eq!(ids(&wire.call(&describe(), 0).await).len(), 30_000);
        },
    );
}
