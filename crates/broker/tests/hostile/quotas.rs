//! Clients that ignore `throttle_time_ms` are slowed down all the same (Q1, Q2, Q5).

use broker::Limits;
use env::{Clock, Env, Spawner, race};
use protocol::{ApiVersionsRequest, CreateTopicsRequest, Str};
use security::quota::{CLIENT_ID, IP, Kind, Rate, USER};
use types::ErrorCode;
use world::SimEnv;

use crate::answers::produce;
use crate::nodes::{Nodes, founder};
use crate::secured::{add, quota};
use crate::site::{PORT, Site, Wire, await_a_record, limits, pause};

const TOPIC: Str = Str::from_static("t");

#[test]
pub fn a_producer_waits_as_told_even_on_a_new_connection() {
    for reconnects in [false, true] {
        Site::new(limits(), &[]).client(|env| async move {
            let mut wire = Wire::connect(&env).await;
            wire.create(&TOPIC, 1).await;
            wire.call(&quota((USER, ""), Kind::Produce, 10_000.0), 1)
                .await;
            let (began, mut told_ms) = (env.clock().mono(), 0);
            for offset in 0..31 {
                if reconnects {
                    wire = Wire::connect(&env).await;
                }
                let sent = env.clock().mono();
                let answer = wire.call(&produce(&TOPIC, 10_000), 9).await;
                let took_ms = env.clock().mono().since(sent).as_millis() as i32;
                assert!(
                    took_ms.abs_diff(told_ms) < 100,
                    "{took_ms} ms, not {told_ms}"
                );
                assert_eq!(
                    answer.responses[0].partition_responses[0].base_offset,
                    offset
                );
                told_ms = answer.throttle_time_ms;
            }
            // Ten seconds of the quota are free, and the last request pays later.
            assert_eq!(env.clock().mono().since(began).as_secs(), 20);
        });
    }
}

#[test]
pub fn a_consumer_gets_batches_that_are_larger_than_its_quota() {
    Site::new(limits(), &[]).client(|env| async move {
        let mut wire = Wire::connect(&env).await;
        wire.create(&TOPIC, 1).await;
        wire.call(&quota((CLIENT_ID, "test"), Kind::Fetch, 1_000.0), 1)
            .await;
        for _ in 0..3 {
            assert_eq!(
                wire.call(&produce(&TOPIC, 20_000), 9)
                    .await
                    .throttle_time_ms,
                0
            );
        }
        let (began, mut fetch) = (env.clock().mono(), await_a_record(&TOPIC, 100));
        (
            fetch.max_bytes,
            fetch.topics[0].partitions[0].partition_max_bytes,
        ) = (1 << 20, 1 << 20);
        for (offset, seconds) in [(0, 10), (1, 20), (2, 20)] {
            fetch.topics[0].partitions[0].fetch_offset = offset;
            let answer = wire.call(&fetch, 12).await;
            assert_eq!(
                answer.responses[0].partitions[0]
                    .records
                    .as_ref()
                    .unwrap()
                    .len()
                    / 20_000,
                1
            );
            assert_eq!(answer.throttle_time_ms / 1000, seconds);
        }
        assert_eq!(env.clock().mono().since(began).as_secs(), 30);
    });
}

#[test]
pub fn muted_producers_hold_no_memory_that_others_need() {
    let small = Limits {
        queued_request_bytes_max: 4 << 20,
        ..limits()
    };
    Site::new(small, &[]).client(|env| async move {
        let mut wire = Wire::connect(&env).await;
        wire.create(&TOPIC, 1).await;
        wire.call(&quota((USER, ""), Kind::Produce, 10_000.0), 1)
            .await;
        wire.call(&produce(&TOPIC, 900_000), 9).await;
        for _ in 0..10 {
            let mut muted = Wire::connect(&env).await;
            env.spawner().spawn("producer", async move {
                muted.ask(&produce(&TOPIC, 900_000), 9, 100_000).await;
            });
        }
        wire.pause(5_000).await;
        let (mut consumer, began) = (Wire::connect(&env).await, env.clock().mono());
        consumer.call(&await_a_record(&TOPIC, 100), 12).await;
        assert_eq!(env.clock().mono().since(began).as_secs(), 0);
    });
}

/// Returns a connection that is muted for ten seconds. Each further fetch costs twenty.
async fn consumer_in_debt(env: &SimEnv) -> Wire {
    let mut wire = Wire::connect(env).await;
    wire.create(&TOPIC, 1).await;
    wire.call(&produce(&TOPIC, 20_000), 9).await;
    wire.call(&quota((USER, ""), Kind::Fetch, 1_000.0), 1).await;
    wire.call(&await_a_record(&TOPIC, 100), 12).await;
    wire
}

#[test]
fn a_fetch_whose_client_has_left_costs_no_quota() {
    Site::new(limits(), &[]).client(|env| async move {
        let fetch = await_a_record(&TOPIC, 100);
        for (mut wire, version) in [
            (consumer_in_debt(&env).await, 12),
            (Wire::connect(&env).await, 7),
        ] {
            race(wire.call(&fetch, version), pause(&env, 1_000)).await;
        }
        pause(&env, 10_000).await;
        assert_eq!(
            Wire::connect(&env)
                .await
                .call(&fetch, 12)
                .await
                .responses
                .len(),
            1
        );
    });
}

#[test]
pub fn a_new_consumer_is_told_of_a_long_wait() {
    Site::new(limits(), &[]).client(|env| async move {
        consumer_in_debt(&env).await;
        let (mut wire, began) = (Wire::connect(&env).await, env.clock().mono());
        for expected in [(0, 0, 10), (10, 1, 20)] {
            let answer = wire.call(&await_a_record(&TOPIC, 100), 12).await;
            let seconds = env.clock().mono().since(began).as_secs();
            assert_eq!(
                (
                    seconds,
                    answer.responses.len(),
                    answer.throttle_time_ms / 1000
                ),
                expected
            );
        }
    });
}

#[test]
fn topics_above_the_quota_are_refused_for_a_while() {
    Site::new(limits(), &[]).client(|env| async move {
        let mut wire = Wire::connect(&env).await;
        wire.call(&quota((USER, "ANONYMOUS"), Kind::Mutations, 1.0), 1)
            .await;
        wire.create(&TOPIC, 15).await;
        let mut request = CreateTopicsRequest::default();
        let topic = add(&mut request.topics);
        (topic.name, topic.num_partitions, topic.replication_factor) = ("next".into(), 1, 1);
        let answer = wire.call(&request, 7).await;
        assert_eq!(
            answer.topics[0].error_code,
            ErrorCode::THROTTLING_QUOTA_EXCEEDED.0
        );
        wire.pause(answer.throttle_time_ms.into()).await;
        assert_eq!(wire.call(&request, 7).await.topics[0].error_code, 0);
    });
}

/// How many of 30 connections are served, and in how many seconds.
fn connect_often(site: &mut Site) -> (usize, u64) {
    site.client(|env| async move {
        let (began, mut served) = (env.clock().mono(), 0);
        for _ in 0..30 {
            let answer = Wire::connect(&env)
                .await
                .ask(&ApiVersionsRequest::default(), 0, 5_000)
                .await;
            served += usize::from(answer.is_some());
        }
        (served, env.clock().mono().since(began).as_secs())
    })
}

#[test]
fn new_connections_are_limited() {
    let mut site = Site::new(limits(), &[]);
    site.client(|env| async move {
        Wire::connect(&env)
            .await
            .call(&quota((IP, ""), Kind::Connections, 1.0), 1)
            .await
    });
    assert_eq!(connect_often(&mut site), (11, 0));
    site.refused_only("connection_rate", 19);
    let slow = Limits {
        connection_rate_max: Rate::new(4.0),
        ..limits()
    };
    assert_eq!(connect_often(&mut Site::new(slow, &[])), (30, 6));
}

#[test]
fn the_rate_of_connections_counts_on_a_listener_that_nodes_use() {
    let mut nodes = Nodes::new(1, 3, |n| {
        let mut config = founder(n);
        config.limits.connection_rate_max = Rate::new(2.0);
        config
    });
    nodes.pause(10_000);
    let served =
        (0..30).filter_map(|_| nodes.ask_at(1, PORT, protocol::ListGroupsRequest::default()));
    assert_eq!(served.count(), 3);
}

#[test]
pub fn an_abandoned_fetch_of_many_partitions_costs_no_quota() {
    Site::new(limits(), &[]).client(|env| async move {
        let mut fetch = await_a_record(&TOPIC, 100);
        fetch.topics = vec![fetch.topics[0].clone(); 1_000];
        race(
            consumer_in_debt(&env).await.call(&fetch, 12),
            pause(&env, 1_000),
        )
        .await;
        pause(&env, 11_000).await;
        let answer = Wire::connect(&env).await.call(&fetch, 12).await;
        assert_eq!(answer.responses.len(), 1);
    });
}

#[test]
pub fn a_muted_fetch_ends_when_its_client_leaves() {
    Site::new(limits(), &[]).client(|env| async move {
        let mut wire = consumer_in_debt(&env).await;
        wire.send(&crate::site::frame(&await_a_record(&TOPIC, 100), 12))
            .await;
        wire.finish().await;
        assert!(wire.closed_after(1_000).await.is_some());
    });
}
