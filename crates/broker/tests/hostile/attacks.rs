//! One user or one address cannot use up what others need.

use env::{Clock, Env};
use protocol::{
    AddPartitionsToTxnRequest, ListGroupsRequest, ProduceRequest, RenewDelegationTokenRequest, Str,
    encode_request,
};
use records::{BatchBuilder, Codec};
use security::quota::{CLIENT_ID, Kind};
use types::{ErrorCode, ProducerEpoch, ProducerId, Sequence, TimestampMs, Uuid};

use crate::answers::produce;
use crate::nodes::{Nodes, founder, host};
use crate::secured::{add, quota, secured};
use crate::site::{PORT, Site, Wire, await_a_record, limits};

const TOPIC: Str = Str::from_static("t");

/// The partitions come back as they were asked for: nothing has sorted them by the long name.
#[test]
fn partitions_that_no_transaction_can_have_are_not_sorted() {
    secured(0).client(|env| async move {
        let mut request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: "id".into(),
            ..Default::default()
        };
        let topic = add(&mut request.v3_and_below_topics);
        (topic.name, topic.partitions) = ("x".repeat(32_000).into(), vec![2, 1, 2]);
        for (user, error) in [
            ("bob", ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED),
            ("admin", ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
        ] {
            let answer = Wire::of(&env, user).await.call(&request, 0).await;
            let results = answer.results_by_topic_v3_and_below[0]
                .results_by_partition
                .iter();
            let results: Vec<_> = results
                .map(|it| (it.partition_index, it.partition_error_code))
                .collect();
            assert_eq!(results, [2, 1, 2].map(|index| (index, error.0)));
        }
    });
}

/// Four addresses can take all connections that are reserved for nodes.
#[test]
pub fn silent_connections_do_not_stop_the_listener() {
    let mut nodes = Nodes::new(1, 3, |n| {
        let mut config = founder(n);
        config.limits.connections_per_ip_max = 20;
        config
    });
    let (began_ns, mut kept) = (nodes.world.now_ns(), Vec::new());
    for (number, rounds) in [8, 3, 3, 3, 3].into_iter().enumerate() {
        let name = format!("attacker-{number}");
        let attacker = nodes.world.start_node(&name, |_| std::future::pending());
        let env = nodes.world.env(attacker);
        let flood = async move {
            let (host, mut wires) = (host(1), Vec::new());
            for _ in 0..rounds {
                let round = (0..40).map(|_| Wire::at(&env, &host, PORT));
                wires.push(futures_util::future::join_all(round).await);
            }
            wires
        };
        kept.push(nodes.world.block_on(attacker, flood).unwrap());
    }
    nodes.ask(1, ListGroupsRequest::default());
    let took_ms = (nodes.world.now_ns() - began_ns) / 1_000_000;
    assert!(took_ms < 200, "{took_ms} ms");
}

/// One batch of each producer. In version 13 the topic is unknown.
fn batches(producers: std::ops::Range<i64>, sequence: i32) -> ProduceRequest {
    let mut request = produce(&TOPIC, 0);
    let topic = &mut request.topic_data[0];
    (topic.topic_id, topic.partition_data) = (Uuid([9; 16]), Vec::new());
    for id in producers {
        let mut batch = BatchBuilder::new(Codec::None).producer(
            ProducerId(id),
            ProducerEpoch(0),
            Sequence(sequence),
        );
        batch.append(TimestampMs(1_000), None, None, &[]);
        add(&mut topic.partition_data).records = Some(batch.build().into());
    }
    request
}

#[test]
fn forged_first_batches_neither_block_a_producer_nor_end_its_protection() {
    secured(0).client(|env| async move {
        let mut admin = Wire::of(&env, "admin").await;
        admin.create(&TOPIC, 1).await;
        admin.pause(1_000).await;
        admin.call(&batches(100..17_000, 0), 13).await;
        // Only the first batch of a user who may write somewhere counts as missing.
        for (user, id, expected) in [
            ("bob", 1, ErrorCode::NONE),
            ("admin", 2, ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER),
        ] {
            Wire::of(&env, user)
                .await
                .call(&batches(id..id + 1, 0), 13)
                .await;
            let answer = admin.call(&batches(id..id + 1, 1), 12).await;
            assert_eq!(
                answer.responses[0].partition_responses[0].error_code, expected.0,
                "{user}"
            );
        }
    });
}

#[test]
fn a_user_changes_five_tokens_a_second() {
    secured(0).client(|env| async move {
        for (user, count, seconds) in [("bob", 100, 10), ("alice", 10, 0)] {
            let (mut wire, began) = (Wire::of(&env, user).await, env.clock().mono());
            for _ in 0..count {
                wire.call(&RenewDelegationTokenRequest::default(), 2).await;
            }
            assert_eq!(env.clock().mono().since(began).as_secs(), seconds);
        }
    });
}

/// Clients beyond 20,000 share a bucket, but only for one kind of quota.
#[test]
fn producers_with_many_names_throttle_no_consumer() {
    Site::new(limits(), &[]).client(|env| async move {
        let mut wire = Wire::connect(&env).await;
        for kind in [Kind::Produce, Kind::Fetch] {
            wire.call(&quota((CLIENT_ID, ""), kind, 5.0), 1).await;
        }
        let unanswered = ProduceRequest::default();
        let frames = (0..20_000)
            .flat_map(|it| encode_request(7, Some(&it.to_string()), &unanswered, 9).unwrap());
        wire.send(&frames.collect::<Vec<_>>().concat()).await;
        assert!(
            wire.call(&produce(&TOPIC, 10_000), 9)
                .await
                .throttle_time_ms
                > 60_000
        );
        let answer = Wire::connect(&env)
            .await
            .ask(&await_a_record(&TOPIC, 0), 12, 1_000)
            .await;
        assert_eq!(answer.map(|it| it.throttle_time_ms), Some(0));
    });
}
