//! Clients do not wait for the costly requests of others.
//!
//! The broker has one thread here, and its allocations take simulated time.

use std::sync::atomic::{AtomicBool, Ordering};

use broker::BrokerConfig;
use env::{Clock, Either, Env, race};
use futures_util::future::{join, join_all};
use protocol::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use protocol::offset_commit_request::OffsetCommitRequestPartition;
use protocol::produce_request::PartitionProduceData;
use protocol::{
    DeleteRecordsRequest, DeleteTopicsRequest, FindCoordinatorRequest, InitProducerIdRequest,
    MetadataRequest, OffsetCommitRequest, ProduceRequest, ProduceResponse, Request, Str,
};
use records::{BatchBuilder, Codec};
use types::TimestampMs;
use world::{Profile, Schedule, SimEnv};

use crate::answers::{list_offset, produce};
use crate::coordinator::{commit, commit_of, committed_in, what_is_committed};
use crate::heap;
use crate::rewriting::trust_headers;
use crate::site::{Heard, Site, Wire, config, frame, limits, make, pause};

/// No record may take longer.
const STALL_MS: u128 = 50;

pub fn used_ns() -> u64 {
    let (times, bytes) = heap::allocated();
    1_000 * times + 2 * bytes
}

/// A node with the topic `load` for the producer, and `orders` for its neighbours.
fn site(partitions: i32, settings: &[(&str, &str)]) -> Site {
    site_of(partitions, config(limits(), settings))
}

pub fn site_of(partitions: i32, config: BrokerConfig) -> Site {
    site_in(Profile::calm(), partitions, config)
}

pub fn site_in(profile: Profile, partitions: i32, config: BrokerConfig) -> Site {
    let profile = Profile {
        schedule: Schedule::Fifo,
        ..profile
    };
    let config = BrokerConfig {
        shards: 1,
        ..config
    };
    let mut site = Site::of(profile, config);
    site.client(|env| async move {
        let mut wire = Wire::connect(&env).await;
        wire.create(&Str::from("load"), 1).await;
        wire.create(&Str::from("orders"), partitions).await;
        wire.pause(2_000).await;
    });
    site
}

/// Produces one record at a time until `neighbour` is done.
pub fn assert_no_stall<F: Future<Output = ()> + Send + 'static>(
    site: Site,
    neighbour: impl FnOnce(SimEnv) -> F,
) {
    assert_no_stall_with(used_ns, site, neighbour);
}

/// The same with another measure of CPU time.
pub fn assert_no_stall_with<F: Future<Output = ()> + Send + 'static>(
    used_ns: fn() -> u64,
    site: Site,
    neighbour: impl FnOnce(SimEnv) -> F,
) {
    let error = |it: ProduceResponse| it.responses[0].partition_responses[0].error_code;
    assert_no_stall_of(
        used_ns,
        site,
        (produce(&Str::from("load"), 10), 9),
        error,
        neighbour,
    );
}

/// The same with any request.
fn assert_no_stall_of<
    R: Request + Send + Sync + 'static,
    F: Future<Output = ()> + Send + 'static,
>(
    used_ns: fn() -> u64,
    mut site: Site,
    (request, version): (R, i16),
    error: fn(R::Response) -> i16,
    neighbour: impl FnOnce(SimEnv) -> F,
) {
    site.meter_cpu(used_ns);
    let (slowest, in_all) = site.client(|env| {
        let neighbour = neighbour(env.clone());
        async move {
            let mut wire = Wire::connect(&env).await;
            let ms_since = |began| env.clock().mono().since(began).as_millis();
            let (began, is_done) = (env.clock().mono(), AtomicBool::new(false));
            let producer = async {
                let mut slowest = 0;
                while !is_done.load(Ordering::Relaxed) {
                    let sent = env.clock().mono();
                    let answer = wire.ask(&request, version, 60_000).await;
                    assert_eq!(answer.map(error), Some(0));
                    slowest = slowest.max(ms_since(sent));
                }
                slowest
            };
            let neighbour = async {
                neighbour.await;
                is_done.store(true, Ordering::Relaxed);
                ms_since(began)
            };
            join(producer, neighbour).await
        }
    });
    assert!(slowest <= STALL_MS, "{slowest} of {in_all} ms");
    assert!(
        in_all > 2 * STALL_MS,
        "the neighbour is too cheap: {in_all} ms"
    );
}

/// Sends a request so many times at once, and takes the answers.
async fn send(env: &SimEnv, request: &[u8], times: usize) {
    let mut wire = Wire::connect(env).await;
    assert!(wire.send(&request.repeat(times)).await);
    for _ in 0..times {
        assert!(matches!(wire.hear(60_000).await, Heard::Frame(_)));
    }
}

/// A commit of all partitions of `orders` for each of 300 groups.
fn commits() -> impl Iterator<Item = OffsetCommitRequest> {
    (0..300).map(|number| {
        let mut commit = commit_of(0);
        let offsets = (0..100).map(|partition_index| OffsetCommitRequestPartition {
            partition_index,
            ..Default::default()
        });
        commit.group_id = Str::from(format!("group-{number}"));
        commit.topics[0].partitions = offsets.collect();
        commit
    })
}

fn site_with_coordinators() -> Site {
    let mut site = site(100, &[]);
    start_coordinators(&mut site, 0);
    site
}

/// The type is 0 for groups, and 1 for transactions.
pub fn start_coordinators(site: &mut Site, key_type: i8) {
    site.client(|env| async move {
        let find = FindCoordinatorRequest {
            key_type,
            coordinator_keys: vec![Str::from("group-0")],
            ..Default::default()
        };
        let mut wire = Wire::connect(&env).await;
        wire.ask(&find, 4, 5_000).await.expect("an answer");
        wire.pause(2_000).await;
    });
}

#[test]
pub fn coordinators_get_their_share_beside_busy_producers() {
    let mut request = produce(&Str::from("orders"), 10);
    request.acks = 0;
    let batch = request.topic_data[0].partition_data[0].clone();
    let batches = (0..100).map(|index| PartitionProduceData {
        index,
        ..batch.clone()
    });
    request.topic_data[0].partition_data = batches.collect();
    let (request, mut site) = (frame(&request, 9), site_with_coordinators());
    site.meter_cpu(used_ns);
    let ms = site.client(|env| async move {
        let producers = join_all((0..12).map(|_| async {
            let mut wire = Wire::connect(&env).await;
            while wire.send(&request).await {}
        }));
        let groups = join_all(commits().take(100).map(|request| async {
            commit(&mut Wire::connect(&env).await, request).await;
        }));
        let began = env.clock().mono();
        assert!(matches!(race(groups, producers).await, Either::First(_)));
        env.clock().mono().since(began).as_millis()
    });
    assert!(ms < 1_000, "{ms} ms");
}

fn site_with_offsets() -> Site {
    let mut site = site_with_coordinators();
    site.client(|env| async move {
        let mut wire = Wire::connect(&env).await;
        for request in commits() {
            commit(&mut wire, request).await;
        }
    });
    site
}

/// Ends when the first group has lost its offsets.
async fn delete_orders(env: SimEnv) {
    let mut asked = what_is_committed();
    asked.groups[0].group_id = Str::from("group-0");
    let mut wire = Wire::connect(&env).await;
    let request = DeleteTopicsRequest {
        topic_names: vec![Str::from("orders")],
        timeout_ms: 60_000,
        ..Default::default()
    };
    wire.ask(&request, 5, 60_000).await.expect("an answer");
    // A later request to a coordinator must not overtake the deletion.
    let answer = wire.ask(&asked, 8, 60_000).await.expect("an answer");
    assert_eq!(committed_in(&answer), Ok(-1));
}

#[test]
pub fn coordinators_delete_the_offsets_of_a_topic() {
    assert_no_stall(site_with_offsets(), delete_orders);
}

#[test]
pub fn transactions_do_not_wait_behind_groups() {
    let mut site = site_with_offsets();
    start_coordinators(&mut site, 1);
    let request = InitProducerIdRequest {
        transactional_id: Some(Str::from("invoicer")),
        transaction_timeout_ms: 60_000,
        ..Default::default()
    };
    assert_no_stall_of(
        used_ns,
        site,
        (request, 4),
        |it| it.error_code,
        delete_orders,
    );
}

#[test]
pub fn a_client_sends_many_costly_requests_at_once() {
    let request = frame(&make(&Str::from("orders")), 9);
    assert_no_stall(site(500, &[]), |env| async move {
        send(&env, &request, 200).await;
    });
}

/// A batch of some kilobytes, with 60 MiB of records.
fn dense_batch() -> ProduceRequest {
    let mut builder = BatchBuilder::new(Codec::Zstd);
    for _ in 0..60 {
        builder.append(TimestampMs(1_000), None, Some(&vec![0; 1 << 20]), &[]);
    }
    let mut request = produce(&Str::from("orders"), 0);
    request.topic_data[0].partition_data[0].records = Some(builder.build().into());
    request
}

/// With this setting, the node reserves 60 MiB to compress [`dense_batch`] again. That takes time here.
const LARGE_BATCHES: (&str, &str) = ("message.max.bytes", "70000000");

/// Returns the offset and the append time.
async fn append(env: SimEnv, request: ProduceRequest) -> (i64, i64) {
    let answer = Wire::connect(&env).await.ask(&request, 9, 60_000).await;
    let answer = &answer.expect("an answer").responses[0].partition_responses[0];
    assert_eq!(answer.error_code, 0);
    (answer.base_offset, answer.log_append_time_ms)
}

#[test]
pub fn the_node_compresses_a_large_batch_again() {
    let site = site(1, &[("compression.type", "gzip"), LARGE_BATCHES]);
    assert_no_stall(site, |env| async move {
        append(env, dense_batch()).await;
    });
}

/// A simulated node has any number of other threads, so only the permits make the batches take turns.
#[test]
pub fn huge_batches_take_turns() {
    let mut site = site(1, &[("compression.type", "lz4"), LARGE_BATCHES]);
    let request = dense_batch();
    site.meter_cpu(used_ns);
    site.client(|env| async move {
        let began = env.clock().mono();
        let times = join_all((0..3).map(|_| async {
            append(env.clone(), request.clone()).await;
            env.clock().mono().since(began)
        }));
        let mut times = times.await;
        times.sort_unstable();
        assert!(times[2] > 2 * times[0], "{times:?}");
    });
}

/// Apache Kafka 4.3.1 keeps the append times of a partition in order, too.
#[test]
pub fn a_batch_that_is_overtaken_gets_the_later_append_time() {
    let mut site = site(
        1,
        &[
            ("compression.type", "lz4"),
            ("log.message.timestamp.type", "LogAppendTime"),
            LARGE_BATCHES,
        ],
    );
    site.meter_cpu(used_ns);
    site.client(|env| async move {
        let topic = Str::from("orders");
        let small = async {
            pause(&env, 30).await;
            append(env.clone(), produce(&topic, 10)).await
        };
        let (large, small) = join(append(env.clone(), dense_batch()), small).await;
        assert!(
            small.0 < large.0 && small.1 <= large.1,
            "{small:?} {large:?}"
        );
        let found = search(&env, large.1).await;
        assert_eq!(found, large);
    });
}

/// The first offset of `orders` with this time or a later one, and its time.
async fn search(env: &SimEnv, timestamp: i64) -> (i64, i64) {
    let request = list_offset(&Str::from("orders"), timestamp);
    let answer = Wire::connect(env).await.ask(&request, 7, 60_000).await;
    let found = &answer.expect("an answer").topics[0].partitions[0];
    (found.offset, found.timestamp)
}

#[test]
pub fn a_search_by_time_meets_a_large_batch() {
    let mut site = site(1, &[]);
    site.client(|env| append(env, dense_batch()));
    assert_no_stall(site, |env| async move {
        for timestamp in [999, -3] {
            assert_eq!(search(&env, timestamp).await, (0, 1_000));
        }
    });
}

/// The largest time of that segment can be of a deleted record, so the index does not help.
#[test]
pub fn a_search_for_the_largest_time_in_a_cut_segment_decompresses_one_batch() {
    site(1, &[]).client(|env| async move {
        let name = Str::from("orders");
        for time in (1_000..1_040).chain([1_039, 5]) {
            let (mut builder, mut request) = (BatchBuilder::new(Codec::Zstd), produce(&name, 0));
            builder.append(TimestampMs(time), None, Some(&vec![0; 1 << 20]), &[]);
            request.topic_data[0].partition_data[0].records = Some(builder.build().into());
            append(env.clone(), request).await;
        }
        let partitions = vec![DeleteRecordsPartition {
            partition_index: 0,
            offset: 1,
        }];
        let deletion = DeleteRecordsRequest {
            topics: vec![DeleteRecordsTopic { name, partitions }],
            timeout_ms: 5_000,
        };
        Wire::connect(&env)
            .await
            .ask(&deletion, 2, 5_000)
            .await
            .expect("an answer");
        let before = heap::allocated().1;
        assert_eq!(search(&env, -3).await, (39, 1_039));
        let mib = (heap::allocated().1 - before) >> 20;
        assert!(mib < 10, "{mib} MiB");

        trust_headers(&env).await;
        let mut builder = BatchBuilder::new(Codec::Zstd);
        builder.append(TimestampMs(7), None, None, &[]);
        // Its header overstates the largest time, and has a checksum that fits.
        let mut batch = builder.build().to_vec();
        batch[35..43].copy_from_slice(&5_000_i64.to_be_bytes());
        let crc = records::crc32c(&batch[21..]);
        batch[17..21].copy_from_slice(&crc.to_be_bytes());
        let mut request = produce(&Str::from("orders"), 0);
        request.topic_data[0].partition_data[0].records = Some(bytes::Bytes::from(batch).into());
        append(env.clone(), request).await;
        assert_eq!(search(&env, -3).await, (39, 1_039));
    });
}

#[test]
pub fn a_crowd_asks_for_many_partitions() {
    let all = MetadataRequest {
        topics: None,
        ..Default::default()
    };
    for request in [all, make(&Str::from("orders"))] {
        let request = frame(&request, 9);
        assert_no_stall(site(1_000, &[]), |env| async move {
            join_all((0..100).map(|_| send(&env, &request, 1))).await;
        });
    }
}

#[test]
pub fn a_line_for_metadata_leaves_the_memory_to_producers() {
    let mut config = config(limits(), &[]);
    config.limits.queued_request_bytes_max = 1 << 20;
    let (listing, large) = (
        frame(&make(&Str::from("orders")), 9),
        produce(&Str::from("load"), 100_000),
    );
    let error = |it: ProduceResponse| it.responses[0].partition_responses[0].error_code;
    assert_no_stall_of(
        used_ns,
        site_of(1_000, config),
        (large, 9),
        error,
        |env| async move {
            join_all((0..100).map(|_| send(&env, &listing, 1))).await;
        },
    );
}

#[test]
pub fn a_line_for_metadata_makes_no_answers_that_come_too_late() {
    let mut site = site(1_000, &[]);
    site.meter_cpu(|| 200 * used_ns());
    let heard = site.client(|env| async move {
        let ask = |_| async {
            let mut wire = Wire::connect(&env).await;
            wire.send(&frame(&make(&Str::from("orders")), 9)).await;
            wire.hear(30_000).await
        };
        join_all((0..100).map(ask)).await
    });
    assert!(heard.iter().any(|it| matches!(it, Heard::Frame(_))));
    assert!(heard.contains(&Heard::Closed) && !heard.contains(&Heard::Nothing));
}
