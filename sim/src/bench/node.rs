//! Benchmarks of one broker with default settings, and one partition.
//!
//! A request goes the whole way: from the client's connection through the simulated network, the
//! handler and the shard to the simulated disk, and back. All of that is counted.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use client::{ClientOptions, Connection};
use env::{Clock, Env, Mono, Seen};
use protocol::fetch_request::{FetchPartition, FetchTopic};
use protocol::{FetchRequest, ProduceRequest, Records, Request};
use world::{SeenAt, SimEnv};

use super::Meter;
use super::codec::{RECORDS, TOPIC, VERSION, batch, produce_request};
use crate::cluster::PORT;
use crate::rig::Rig;

/// Requests with `acks=1`, one at a time.
pub(super) fn append(meter: &mut Meter) {
    const REQUESTS: i64 = 200;
    measure(meter, &mut broker(), 1, |_, connections| async move {
        let request = produce_request(1, 1);
        for number in 0..REQUESTS {
            assert_eq!(produce(&connections[0], &request).await, number * RECORDS);
        }
        REQUESTS
    });
}

/// Fetches of the newest batch, one at a time.
pub(super) fn fetch(meter: &mut Meter) {
    const REQUESTS: i64 = 200;
    let mut rig = broker();
    rig.run(|env| async move {
        let connection = connect(&env).await;
        // A log keeps batches in memory only if it has had a reader.
        fetched(&connection, &fetch_request(0)).await;
        produce(&connection, &produce_request(-1, 1)).await
    });
    let bytes = batch().len();
    measure(meter, &mut rig, 1, |_, connections| async move {
        let request = fetch_request(0);
        for _ in 0..REQUESTS {
            assert_eq!(fetched(&connections[0], &request).await, bytes);
        }
        REQUESTS
    });
}

/// 16 producers with `acks=all` send at the same time, and share the syncs.
pub(super) fn group_commit(meter: &mut Meter) {
    const PRODUCERS: i64 = 16;
    const ROUNDS: i64 = 12;
    let (mut rig, syncs) = (broker(), Arc::new(AtomicU64::new(0)));
    let count = syncs.clone();
    rig.world().observe(move |event: &SeenAt| {
        let is_sync = matches!(event.seen, Seen::Synced { .. });
        count.fetch_add(is_sync.into(), Ordering::Relaxed);
        Ok(())
    });
    measure(meter, &mut rig, PRODUCERS, |_, connections| async move {
        let request = produce_request(-1, 1);
        for round in 1..=ROUNDS {
            let answers: Vec<_> = connections.iter().map(|it| produce(it, &request)).collect();
            let mut last = 0;
            for answer in answers {
                last = last.max(answer.await);
            }
            assert_eq!(last + RECORDS, round * PRODUCERS * RECORDS);
        }
        ROUNDS * PRODUCERS
    });
    let syncs = syncs.load(Ordering::Relaxed);
    assert!(
        (ROUNDS as u64..meter.units / 2).contains(&syncs),
        "{syncs} syncs"
    );
}

/// 32 fetches wait at the end of the partition, and one batch ends them all.
pub(super) fn wake_up(meter: &mut Meter) {
    const CONSUMERS: i64 = 32;
    const ROUNDS: i64 = 6;
    let bytes = batch().len();
    measure(
        meter,
        &mut broker(),
        1 + CONSUMERS,
        |env, connections| async move {
            let (producer, consumers) = connections.split_first().expect("33 connections");
            let (request, clock) = (produce_request(-1, 1), env.clock());
            for round in 0..ROUNDS {
                let at_end = fetch_request(round * RECORDS);
                let answers: Vec<_> = consumers.iter().map(|it| fetched(it, &at_end)).collect();
                // Now all of them wait.
                clock.sleep_until(clock.mono().after_ms(10)).await;
                produce(producer, &request).await;
                for answer in answers {
                    assert_eq!(answer.await, bytes);
                }
            }
            ROUNDS * CONSUMERS
        },
    );
}

fn broker() -> Rig {
    let mut rig = Rig::new(0);
    rig.broker().unjudged().topic(TOPIC, 1).start();
    rig
}

/// Opens connections, and measures `work` with them.
fn measure<F: Future<Output = i64> + Send + 'static>(
    meter: &mut Meter,
    rig: &mut Rig,
    connections: i64,
    work: impl Fn(SimEnv, Vec<Connection<SimEnv>>) -> F,
) {
    let connections: Vec<_> = (0..connections)
        .map(|_| rig.run(|env| async move { connect(&env).await }))
        .collect();
    meter.measure(|| rig.run(|env| work(env, connections.clone())) as u64);
}

/// Far behind the end of each benchmark. The clock of a node begins at any value.
const NEVER: Mono = Mono(u64::MAX / 2);

async fn connect(env: &SimEnv) -> Connection<SimEnv> {
    let options = ClientOptions::new("broker").expect("a host");
    let connected = Connection::connect(env, &options, "broker", PORT, NEVER);
    connected.await.expect("the broker runs")
}

/// Sends the request at once.
fn call<R: Request>(
    connection: &Connection<SimEnv>,
    request: &R,
) -> impl Future<Output = R::Response> + use<R> {
    let pending = connection
        .send(request, VERSION)
        .expect("the connection is open");
    async move { pending.answer(NEVER).await.expect("the broker answers") }
}

/// Returns the offset of the batch.
fn produce(
    connection: &Connection<SimEnv>,
    request: &ProduceRequest,
) -> impl Future<Output = i64> + use<> {
    let response = call(connection, request);
    async move {
        let partition = &response.await.responses[0].partition_responses[0];
        assert_eq!(partition.error_code, 0);
        partition.base_offset
    }
}

/// Returns the number of bytes.
fn fetched(
    connection: &Connection<SimEnv>,
    request: &FetchRequest,
) -> impl Future<Output = usize> + use<> {
    let response = call(connection, request);
    async move {
        let partition = &response.await.responses[0].partitions[0];
        partition.records.as_ref().map_or(0, Records::len)
    }
}

fn fetch_request(fetch_offset: i64) -> FetchRequest {
    FetchRequest {
        max_wait_ms: 500,
        min_bytes: 1,
        topics: vec![FetchTopic {
            topic: TOPIC.into(),
            partitions: vec![FetchPartition {
                fetch_offset,
                partition_max_bytes: 1 << 20,
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    }
}
