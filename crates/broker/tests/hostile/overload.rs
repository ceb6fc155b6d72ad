//! Producers that are faster than the disk.

use broker::Limits;
use env::{Either, race};
use futures_util::future::join_all;
use protocol::{ProduceRequest, Str};
use types::ErrorCode;
use world::SimEnv;

use crate::answers::produce;
use crate::cluster::{Cluster, host};
use crate::site::{PORT, Site, Wire, frame, limits, pause};

const LARGE: usize = 1_000_000;

/// A node whose disk has just stalled. The topic `orders` has one record.
fn stalled(ms: u64) -> Site {
    let mut site = Site::new(limits(), &[]);
    site.client(|env| async move {
        Wire::connect(&env)
            .await
            .create(&Str::from("orders"), 1)
            .await;
        send(&env, -1, &[100], 5_000).await;
    });
    site.stall_disk(ms);
    site
}

/// Sends records of these sizes at once, with a timeout of five seconds. Returns their offsets.
async fn send(
    env: &SimEnv,
    acks: i16,
    sizes: &[usize],
    wait_ms: i64,
) -> Vec<Result<i64, ErrorCode>> {
    let mut wire = Wire::connect(env).await;
    for size in sizes {
        let request = ProduceRequest {
            acks,
            ..produce(&Str::from("orders"), *size)
        };
        wire.send(&frame(&request, 9)).await;
    }
    let mut results = Vec::new();
    for _ in sizes {
        let answer = wire
            .answer::<ProduceRequest>(9, wait_ms)
            .await
            .expect("an answer");
        let partition = &answer.responses[0].partition_responses[0];
        results.push(match ErrorCode(partition.error_code) {
            ErrorCode::NONE => Ok(partition.base_offset),
            error => Err(error),
        });
    }
    results
}

/// That is more than the buffer of a log takes. The small batches need no credit.
#[test]
pub fn a_burst_of_75_megabytes_is_stored_in_order() {
    let sizes = [LARGE, 100].repeat(25);
    let producers = stalled(2_000).client(|env| async move {
        join_all([(); 3].map(|()| send(&env, 1, &sizes, 20_000))).await
    });
    for results in producers {
        assert!(
            results.iter().map(|it| it.unwrap()).is_sorted(),
            "{results:?}"
        );
    }
}

#[test]
pub fn producers_without_a_timeout_wait_too() {
    let request = ProduceRequest {
        acks: 1,
        timeout_ms: 0,
        ..produce(&Str::from("orders"), LARGE)
    };
    let errors = stalled(700).client(|env| async move {
        join_all([(); 70].map(|()| async {
            let answer = Wire::connect(&env).await.ask(&request, 9, 20_000).await;
            answer.expect("an answer").responses[0].partition_responses[0].error_code
        }))
        .await
    });
    assert_eq!(errors, [0; 70]);
}

#[test]
fn a_log_whose_disk_hangs_refuses_batches_after_some_seconds() {
    let results = stalled(20_000).client(|env| async move {
        join_all([(); 70].map(|()| send(&env, 1, &[LARGE], 40_000))).await
    });
    let errors: Vec<_> = results.iter().filter_map(|it| it[0].err()).collect();
    assert_eq!(errors, [ErrorCode::KAFKA_STORAGE_ERROR; 3]);
}

#[test]
fn the_wait_for_credit_counts_against_the_timeout() {
    let results = stalled(20_000).client(|env| async move {
        join_all([(); 35].map(|()| send(&env, -1, &[LARGE], 6_000))).await
    });
    assert_eq!(results, [[Err(ErrorCode::REQUEST_TIMED_OUT)]; 35]);
}

/// The requests with `acks=all` are written, and wait for a follower whose disk hangs.
#[test]
fn batches_that_wait_for_a_follower_hold_no_credit() {
    let mut cluster = Cluster::new(&[]);
    let topic = cluster.create("orders", &[1, 2]);
    cluster.world.stall_disk(cluster.nodes[2], 4_000_000_000);
    let node = cluster.client;
    let env = cluster.world.env(node);
    let client = async move {
        let began_ns = env.now_ns();
        let mut waiting = Wire::at(&env, &host(1), PORT).await;
        for _ in 0..35 {
            waiting.send(&frame(&produce(&topic, LARGE), 9)).await;
        }
        waiting.pause(500).await;
        let request = ProduceRequest {
            acks: 1,
            ..produce(&topic, LARGE)
        };
        let answer = Wire::at(&env, &host(1), PORT)
            .await
            .ask(&request, 9, 500)
            .await;
        assert!(waiting.answer::<ProduceRequest>(9, 1).await.is_none());
        assert!(
            env.now_ns() < began_ns + 2_000_000_000,
            "a request has waited"
        );
        answer.expect("an answer").responses[0].partition_responses[0].base_offset
    };
    assert_eq!(cluster.world.block_on(node, client).unwrap(), 35);
}

/// Broker 1 gets more for the topic `stuck` than its memory for requests. After `ms`, another topic must
/// take a large record at once.
fn serves_others(replicas: &[i32], acks: i16, ms: u64, harm: impl FnOnce(&mut Cluster)) {
    let small = Limits {
        queued_request_bytes_max: 8 << 20,
        ..limits()
    };
    let mut cluster = Cluster::with_limits(&small, &[], &["/more"]);
    let (healthy, stuck) = (
        cluster.create("healthy", &[1]),
        cluster.create("stuck", replicas),
    );
    harm(&mut cluster);
    for _ in 0..18 {
        let env = cluster.world.env(cluster.client);
        let request = ProduceRequest {
            acks,
            timeout_ms: 30_000,
            ..produce(&stuck, LARGE)
        };
        cluster.world.spawn(cluster.client, "producer", async move {
            Wire::at(&env, &host(1), PORT)
                .await
                .ask(&request, 9, 60_000)
                .await;
        });
        cluster.wait(100);
    }
    cluster.wait(ms);
    let env = cluster.world.env(cluster.client);
    let producing = async move {
        let mut wire = Wire::at(&env, &host(1), PORT).await;
        // A node without memory does not even take the bytes.
        match race(wire.call(&produce(&healthy, LARGE), 9), pause(&env, 500)).await {
            Either::First(it) => it.responses[0].partition_responses[0].error_code == 0,
            Either::Second(()) => false,
        }
    };
    assert!(cluster.world.block_on(cluster.client, producing).unwrap());
}

#[test]
pub fn batches_that_wait_for_a_follower_hold_no_memory() {
    serves_others(&[1, 2], -1, 0, |cluster| cluster.cut(1, &[2]));
}

#[test]
pub fn a_hung_disk_does_not_keep_the_memory_of_batches_with_acks_1() {
    serves_others(&[1], 1, 31_000, |cluster| {
        *cluster.descriptors[1].hung_dir.lock().unwrap() = Some("/more".into());
    });
}

#[test]
fn a_log_takes_no_more_batches_while_one_has_timed_out_before_its_write() {
    stalled(40_000).client(|env| async move {
        for expected in [
            Err(ErrorCode::REQUEST_TIMED_OUT),
            Err(ErrorCode::KAFKA_STORAGE_ERROR),
            Ok(2),
        ] {
            assert_eq!(send(&env, 1, &[LARGE], 31_000).await, [expected]);
            pause(&env, 6_000).await;
        }
    });
}
