//! Answers: what is asked in few bytes and answered in many, and what becomes of those under way when a
//! connection ends.

use broker::Limits;
use env::{Clock, Disk, Env, File, OpenOptions};
use protocol::describe_configs_request::DescribeConfigsResource;
use protocol::describe_producers_request::TopicRequest;
use protocol::fetch_request::{FetchPartition, FetchTopic};
use protocol::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use protocol::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::{
    ApiKey, DescribeConfigsRequest, DescribeGroupsRequest, DescribeProducersRequest,
    DescribeTransactionsRequest, FetchRequest, FindCoordinatorRequest, ListOffsetsRequest,
    OffsetFetchRequest, ProduceRequest, Records, ShareFetchRequest, ShareGroupHeartbeatRequest,
    Str, share_fetch_request,
};
use records::{BatchBuilder, Codec};
use types::{ErrorCode, TimestampMs};
use world::SimEnv;

use crate::site::{
    Heard, Receiving, Sending, Site, Wire, frame, head, limits, make, narrow, pause,
};

const KIB: usize = 1024;

/// A record of so many bytes.
pub fn produce(topic: &Str, bytes: usize) -> ProduceRequest {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.append(TimestampMs(1_000), None, Some(&vec![b'x'; bytes]), &[]);
    ProduceRequest {
        acks: -1,
        timeout_ms: 5_000,
        topic_data: vec![TopicProduceData {
            name: topic.clone(),
            partition_data: vec![PartitionProduceData {
                index: 0,
                records: Some(Records::from(builder.build())),
            }],
            ..Default::default()
        }],
        ..Default::default()
    }
}

pub fn fetch(topic: &Str, bytes_max: usize) -> FetchRequest {
    FetchRequest {
        topics: vec![FetchTopic {
            topic: topic.clone(),
            partitions: vec![FetchPartition {
                partition_max_bytes: bytes_max as i32,
                ..Default::default()
            }],
            ..Default::default()
        }],
        max_bytes: bytes_max as i32,
        session_epoch: -1,
        ..Default::default()
    }
}

pub fn list_offset(topic: &Str, timestamp: i64) -> ListOffsetsRequest {
    let partitions = vec![ListOffsetsPartition {
        timestamp,
        ..Default::default()
    }];
    ListOffsetsRequest {
        topics: vec![ListOffsetsTopic {
            name: topic.clone(),
            partitions,
        }],
        ..Default::default()
    }
}

/// How many bytes of records come within `ms`.
async fn read(wire: &mut Wire, topic: &Str, bytes_max: usize, ms: i64) -> Option<usize> {
    let answer = wire.ask(&fetch(topic, bytes_max), 12, ms).await?;
    let partition = answer.responses.into_iter().next()?.partitions.pop()?;
    assert_eq!(partition.error_code, 0);
    Some(partition.records.map_or(0, |it| it.into_bytes().len()))
}

/// Whole batches seldom fill a limit exactly. Apache Kafka 4.3.1 gives the same answers.
#[test]
pub fn a_partition_with_more_than_its_limit_counts_as_that_limit() {
    Site::new(limits(), &[]).client(|env| async move {
        let (mut wire, topic) = (Wire::connect(&env).await, Str::from("orders"));
        wire.create(&topic, 1).await;
        // A log keeps records in memory only if it has readers.
        read(&mut wire, &topic, 1, 1_000).await;
        for _ in 0..5 {
            wire.ask(&produce(&topic, 4_000), 9, 1_000).await.unwrap();
        }
        for (fetch_offset, min_bytes, must_wait) in
            [(0, 10_000, false), (0, 10_001, true), (3, 10_000, true)]
        {
            let mut request = FetchRequest {
                min_bytes,
                max_bytes: 20_000,
                max_wait_ms: 500,
                ..fetch(&topic, 10_000)
            };
            request.topics[0].partitions[0].fetch_offset = fetch_offset;
            let began = env.clock().mono();
            wire.ask(&request, 12, 1_000).await.unwrap();
            let has_waited = env.clock().mono() >= began.after_ms(500);
            assert_eq!(has_waited, must_wait, "{min_bytes} from {fetch_offset}");
        }
    });
}

/// A failed sync can drop the newest batch. The batch before it cannot be proven then, but is intact.
#[test]
pub fn a_read_marks_no_damage_in_what_is_not_durable() {
    let topic = Str::from_static("orders");
    let settings = [
        ("ottla.durability", "replicated"),
        ("log.flush.interval.ms", "60000"),
    ];
    let mut site = Site::new(limits(), &settings);
    for is_first in [true, false] {
        let topic = topic.clone();
        site.client(|env| async move {
            let mut wire = Wire::connect(&env).await;
            if is_first {
                wire.create(&topic, 1).await;
            }
            wire.ask(&produce(&topic, 100), 9, 5_000).await.unwrap();
        });
        if is_first {
            // Now the first batch is only in the file.
            site.kill_and_start();
        }
    }
    // The second batch begins with its offset, which is 1.
    let [dropped, back] = [0, 1].map(|offset: i64| {
        site.on_broker(|env| async move {
            let path = "/data/orders-0/00000000000000000000.log";
            let file = env
                .disk()
                .open(path.as_ref(), OpenOptions::CREATE)
                .await
                .unwrap();
            let bytes = vec![offset.to_be_bytes().to_vec().into()];
            file.write_at(170, bytes).await.unwrap();
        });
        let request = fetch(&topic, KIB);
        let answer = site
            .client(|env| async move { Wire::connect(&env).await.ask(&request, 12, 5_000).await });
        ErrorCode(answer.unwrap().responses[0].partitions[0].error_code)
    });
    assert_eq!(
        [dropped, back],
        [ErrorCode::CORRUPT_MESSAGE, ErrorCode::NONE]
    );
}

/// A topic with 30 records of 100 KiB.
async fn fill(env: &SimEnv) -> Str {
    let topic = Str::from("orders");
    let mut wire = Wire::connect(env).await;
    wire.create(&topic, 1).await;
    for _ in 0..30 {
        let request = produce(&topic, 100 * KIB);
        let answer = wire.ask(&request, 9, 60_000).await.expect("an answer");
        let partition = &answer.responses[0].partition_responses[0];
        assert_eq!(partition.error_code, 0);
    }
    topic
}

/// Room for three answers of a megabyte, and for small ones beside them; connections take little that nobody
/// reads.
fn little_room() -> Site {
    let limits = Limits {
        queued_request_bytes_max: 5 << 20,
        ..limits()
    };
    Site::with(narrow(), limits, &[])
}

/// Sends the fetch on so many connections. Returns how many answers have begun after a second, and the connections.
async fn never_read(
    env: &SimEnv,
    request: &FetchRequest,
    count: usize,
) -> (usize, Vec<(Receiving, Sending)>) {
    let mut greedy = Vec::new();
    for _ in 0..count {
        let mut wire = Wire::connect(env).await;
        wire.send(&frame(request, 12)).await;
        greedy.push(wire.split());
    }
    pause(env, 1_000).await;
    let mut begun = 0;
    for (receiving, _) in &mut greedy {
        begun += usize::from(receiving.takes_within(env, 1, 10).await);
    }
    (begun, greedy)
}

#[test]
pub fn a_batch_above_the_limit_of_its_fetch_counts_as_memory() {
    let begun = little_room().client(|env| async move {
        let topic = fill(&env).await;
        never_read(&env, &fetch(&topic, 1), 60).await.0
    });
    // The memory has room for 38 batches.
    assert!((10..=40).contains(&begun), "{begun}");
}

/// Sends a request on 40 connections of a new machine. Returns how many of them wait for a file that does not open.
fn reads_begun(site: &mut Site, host: &str, request: Vec<u8>) -> usize {
    let (files, before) = (site.descriptors.clone(), site.descriptors.open());
    files.stick(true);
    site.client_at(host, |env| async move {
        let mut wires = Vec::new();
        for _ in 0..40 {
            let mut wire = Wire::connect(&env).await;
            wire.send(&request).await;
            wires.push(wire);
        }
        pause(&env, 500).await;
        files.open() - before
    })
}

#[test]
pub fn few_searches_by_time_run_at_once() {
    let mut site = Site::new(limits(), &[]);
    let request = list_offset(&site.client(|env| async move { fill(&env).await }), 0);
    let begun = ["a", "b", "c"].map(|host| reads_begun(&mut site, host, frame(&request, 7)));
    assert_eq!(begun, [12, 4, 0]);
    for (is_stuck, error) in [
        (true, ErrorCode::KAFKA_STORAGE_ERROR),
        (false, ErrorCode::NONE),
    ] {
        site.descriptors.stick(is_stuck);
        let request = request.clone();
        let answer = site
            .client(|env| async move { Wire::connect(&env).await.ask(&request, 7, 11_000).await });
        assert_eq!(
            answer.expect("an answer").topics[0].partitions[0].error_code,
            error.0
        );
    }
}

#[test]
pub fn searches_find_records_that_were_just_acknowledged() {
    let answer = Site::new(limits(), &[]).client(|env| async move {
        let (mut wire, name) = (Wire::connect(&env).await, Str::from("orders"));
        wire.create(&name, 4).await;
        wire.pause(1_000).await;
        let mut record = ProduceRequest {
            acks: 1,
            ..produce(&name, 100)
        };
        let mut partitions = Vec::new();
        // Two times, the largest time, and the end.
        for (partition_index, timestamp) in (0..).zip([1_001, 999, -3, -1]) {
            record.topic_data[0].partition_data[0].index = partition_index;
            wire.ask(&record, 9, 5_000).await.expect("an answer");
            partitions.push(ListOffsetsPartition {
                partition_index,
                timestamp,
                ..Default::default()
            });
        }
        let request = ListOffsetsRequest {
            topics: vec![ListOffsetsTopic { name, partitions }],
            ..Default::default()
        };
        wire.ask(&request, 7, 5_000).await.expect("an answer")
    });
    let offsets = answer.topics[0].partitions.iter().map(|it| it.offset);
    assert_eq!(offsets.collect::<Vec<_>>(), [-1, 0, 0, 1]);
}

/// The index does not show that the read of partition 1 can end before its large batch.
#[test]
pub fn a_batch_that_is_read_and_dropped_counts_as_memory() {
    let (mut site, topic) = (little_room(), Str::from("orders"));
    let mut request = fetch(&topic, 6 * KIB);
    let partitions = &mut request.topics[0].partitions;
    partitions.push(FetchPartition {
        partition: 1,
        ..partitions[0].clone()
    });
    site.client(|env| async move {
        let mut wire = Wire::connect(&env).await;
        wire.create(&topic, 2).await;
        for (partition, bytes) in [(0, 100), (1, 5 * KIB), (1, 900 * KIB)] {
            let mut record = produce(&topic, bytes);
            record.topic_data[0].partition_data[0].index = partition;
            wire.ask(&record, 9, 5_000).await.expect("an answer");
        }
    });
    let begun = reads_begun(&mut site, "greedy", frame(&request, 12));
    assert!((4..=10).contains(&begun), "{begun}");
}

/// Partition 0 is empty, and shares its shard with partition 2.
#[test]
pub fn the_first_partition_with_records_gets_a_batch_on_any_shard() {
    let answer = Site::new(limits(), &[]).client(|env| async move {
        let (mut wire, topic) = (Wire::connect(&env).await, Str::from("orders"));
        wire.create(&topic, 3).await;
        let mut request = fetch(&topic, KIB);
        let partitions = &mut request.topics[0].partitions;
        for (partition, bytes) in [(1, 10 * KIB), (2, 100)] {
            let mut record = produce(&topic, bytes);
            record.topic_data[0].partition_data[0].index = partition;
            wire.ask(&record, 9, 5_000).await.expect("an answer");
            partitions.push(FetchPartition {
                partition,
                ..partitions[0].clone()
            });
        }
        wire.ask(&request, 12, 5_000).await.expect("an answer")
    });
    let partitions = answer.responses[0].partitions.iter();
    let kib = partitions.map(|it| it.records.as_ref().map_or(0, Records::len).div_ceil(KIB));
    assert_eq!(kib.collect::<Vec<_>>(), [0, 11, 0]);
}

#[test]
fn answers_that_nobody_takes_do_not_fill_the_memory() {
    const MIB: usize = 1 << 20;
    let mut site = little_room();
    let (begun, small, after_s) = site.client(|env| async move {
        use env::{Clock, Env};
        let topic = fill(&env).await;
        let (begun, _greedy) = never_read(&env, &fetch(&topic, MIB), 20).await;
        let mut honest = Wire::connect(&env).await;
        // Whoever wants little does not wait for those.
        let other = Str::from("other");
        honest.create(&other, 1).await;
        honest.ask(&produce(&other, 1000), 9, 5_000).await;
        let small = read(&mut honest, &other, MIB, 5_000).await;
        // A large answer comes as soon as the connections that block it are closed.
        let start = env.clock().mono();
        let large = read(&mut honest, &topic, MIB, 3_600_000).await;
        assert!(large.expect("an answer") > 900 * KIB);
        (begun, small, env.clock().mono().since(start).as_secs())
    });
    // A quarter of the memory stays free for producers.
    assert_eq!(begun, 2);
    assert!(small.expect("an answer") > 1000);
    assert!(after_s < 20, "{after_s} s");
    assert!(site.refused("slow_reader") > 0);
}

fn room_for_24_mib() -> Site {
    let limits = Limits {
        queued_request_bytes_max: 32 << 20,
        ..limits()
    };
    Site::with(narrow(), limits, &[])
}

#[test]
pub fn large_answers_that_nobody_takes_leave_room_for_consumers() {
    room_for_24_mib().client(|env| async move {
        let topic = fill(&env).await;
        let (_, _greedy) = never_read(&env, &fetch(&topic, 4 << 20), 6).await;
        let mut honest = Wire::connect(&env).await;
        assert!(read(&mut honest, &topic, 500 * KIB, 500).await > Some(0));
    });
}

#[test]
pub fn machines_that_take_no_answers_do_not_starve_the_consumers_of_others() {
    // Two machines use all memory for records, until some of their connections are closed.
    for (hosts, ms) in [(&["a"][..], 300), (&["a", "b"], 4_500)] {
        let mut site = room_for_24_mib();
        let topic = site.client(|env| async move { fill(&env).await });
        let _greedy = Vec::from_iter(hosts.iter().map(|host| {
            let request = fetch(&topic, 1 << 20);
            site.client_at(
                host,
                |env| async move { never_read(&env, &request, 200).await },
            )
        }));
        site.client(|env| async move {
            let mut honest = Wire::connect(&env).await;
            for _ in 0..3 {
                assert!(read(&mut honest, &topic, 500 * KIB, ms).await > Some(0));
            }
        });
    }
}

#[test]
pub fn a_share_fetch_waits_for_memory_like_other_fetches() {
    room_for_24_mib().client(|env| async move {
        let (topic, mut wire) = (fill(&env).await, Wire::connect(&env).await);
        let find = FindCoordinatorRequest {
            coordinator_keys: vec![Str::from("workers")],
            ..Default::default()
        };
        let join = ShareGroupHeartbeatRequest {
            group_id: Str::from("workers"),
            member_id: Str::from("worker"),
            subscribed_topic_names: Some(vec![topic.clone()]),
            ..Default::default()
        };
        wire.ask(&find, 4, 5_000).await.expect("an answer");
        wire.pause(2_000).await;
        assert_eq!(wire.ask(&join, 1, 5_000).await.unwrap().error_code, 0);
        wire.pause(2_000).await;
        let request = ShareFetchRequest {
            group_id: Some(join.group_id),
            member_id: Some(join.member_id),
            max_wait_ms: 10_000,
            max_records: 1,
            topics: vec![share_fetch_request::FetchTopic {
                topic_id: wire.ask(&make(&topic), 12, 5_000).await.unwrap().topics[0].topic_id,
                partitions: vec![Default::default()],
            }],
            ..Default::default()
        };
        wire.send(&frame(&request, 2)).await;
        let (_, greedy) = never_read(&env, &fetch(&topic, 1 << 20), 20).await;
        let record = produce(&topic, 100 * KIB);
        Wire::connect(&env)
            .await
            .ask(&record, 9, 200)
            .await
            .expect("an answer");
        assert!(wire.answer::<ShareFetchRequest>(2, 200).await.is_none());
        drop(greedy);
        let answer = wire
            .answer::<ShareFetchRequest>(2, 1_000)
            .await
            .expect("an answer");
        assert_eq!(answer.responses[0].partitions[0].acquired_records.len(), 1);
    });
}

#[test]
pub fn many_answers_that_nobody_takes_leave_room_for_producers() {
    room_for_24_mib().client(|env| async move {
        let topic = fill(&env).await;
        let (_, _greedy) = never_read(&env, &fetch(&topic, 4 << 20), 60).await;
        let (mut honest, request) = (Wire::connect(&env).await, produce(&topic, 500 * KIB));
        let deadline = env.clock().mono().after_ms(500);
        honest.ask(&request, 9, 60_000).await.expect("an answer");
        assert!(env.clock().mono() < deadline);
    });
}

/// More than there is room for, and all of it is taken: one after the other is served.
#[test]
fn answers_larger_than_the_memory_for_them_go_alone() {
    let limits = Limits {
        queued_request_bytes_max: 256 * KIB,
        ..limits()
    };
    let mut site = Site::new(limits, &[]);
    let all = site.client(|env| async move {
        use env::{Env, Spawner, Task};
        let topic = fill(&env).await;
        let all = std::sync::Arc::new(std::sync::atomic::AtomicUsize::new(0));
        let mut tasks = Vec::new();
        for _ in 0..8 {
            let (env, all, topic) = (env.clone(), all.clone(), topic.clone());
            tasks.push(env.clone().spawner().spawn("honest", async move {
                let mut wire = Wire::connect(&env).await;
                for _ in 0..3 {
                    let read = read(&mut wire, &topic, 4 << 20, 60_000).await;
                    // While others wait for memory, an answer is smaller than it might be.
                    assert!(read.expect("an answer") > 900 * KIB);
                    all.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
                }
            }));
        }
        for task in tasks {
            task.ended().await;
        }
        all.load(std::sync::atomic::Ordering::Relaxed)
    });
    assert_eq!(all, 24);
    assert_eq!(site.refused("slow_reader"), 0);
}

/// Written is not durable yet, and only what is durable is read; a client that was told of its batch and asks for
/// it at once has it all the same.
#[test]
fn what_a_producer_was_told_of_is_read_at_once() {
    let mut site = Site::new(limits(), &[]);
    site.client(|env| async move {
        let topic = Str::from("orders");
        let mut wire = Wire::connect(&env).await;
        wire.create(&topic, 1).await;
        let mut request = produce(&topic, 100);
        request.acks = 1;
        let mut before = 0;
        for _ in 0..20 {
            let answer = wire.ask(&request, 9, 5_000).await.expect("an answer");
            let partition = &answer.responses[0].partition_responses[0];
            assert_eq!(partition.error_code, 0);
            let now = read(&mut wire, &topic, 1 << 20, 5_000).await;
            let now = now.expect("an answer");
            assert!(now > before, "{now}");
            before = now;
        }
    });
}

/// What was done is said, or the producer does it again.
#[test]
fn what_was_asked_before_a_request_that_is_refused_is_answered() {
    let nonsense = head(14, 999, 0);
    let too_large = head(1 << 30, ApiKey::PRODUCE.0, 9);
    for (reason, refused) in [("unknown_api", nonsense), ("frame_size", too_large)] {
        let mut site = Site::new(limits(), &[]);
        site.client(|env| async move {
            let topic = Str::from("orders");
            let mut wire = Wire::connect(&env).await;
            wire.create(&topic, 1).await;
            let mut bytes = frame(&produce(&topic, 100), 9).repeat(4);
            bytes.extend(refused);
            wire.send(&bytes).await;
            for number in 0..4 {
                let answer = wire.answer::<ProduceRequest>(9, 5_000).await;
                let answer = answer.unwrap_or_else(|| panic!("{reason}: no answer {number}"));
                let partition = &answer.responses[0].partition_responses[0];
                assert_eq!((partition.error_code, partition.base_offset), (0, number));
            }
            assert_eq!(wire.hear(5_000).await, Heard::Closed);
        });
        site.refused_only(reason, 1);
    }
}

/// Kafka answers twice what is named twice, and so do we; a million times is a way to take a broker's memory.
#[test]
fn what_is_named_again_and_again_is_answered_twice() {
    let mut site = Site::new(limits(), &[]);
    site.client(|env| async move {
        let topic = Str::from("orders");
        let mut wire = Wire::connect(&env).await;
        wire.create(&topic, 1).await;
        let again = |name: &str| vec![Str::from(name); 1000];

        let request = DescribeGroupsRequest {
            groups: again("g"),
            ..Default::default()
        };
        let answer = wire.ask(&request, 5, 5_000).await.expect("an answer");
        assert_eq!(answer.groups.len(), 2);

        let request = FindCoordinatorRequest {
            coordinator_keys: again("g"),
            ..Default::default()
        };
        let answer = wire.ask(&request, 4, 5_000).await.expect("an answer");
        assert_eq!(answer.coordinators.len(), 2);

        let request = DescribeTransactionsRequest {
            transactional_ids: again(""),
        };
        let answer = wire.ask(&request, 0, 5_000).await.expect("an answer");
        assert_eq!(answer.transaction_states.len(), 2);

        let request = DescribeProducersRequest {
            topics: vec![
                TopicRequest {
                    name: topic.clone(),
                    partition_indexes: vec![0; 1000],
                };
                10
            ],
        };
        let answer = wire.ask(&request, 0, 5_000).await.expect("an answer");
        let partitions = answer.topics.iter().flat_map(|topic| &topic.partitions);
        assert_eq!(partitions.count(), 2);

        let group = |topics| OffsetFetchRequestGroup {
            group_id: Str::from("g"),
            topics,
            ..Default::default()
        };
        let request = OffsetFetchRequest {
            groups: vec![group(None); 1000],
            ..Default::default()
        };
        wire.pause(1_000).await;
        let answer = wire.ask(&request, 8, 5_000).await.expect("an answer");
        assert_eq!(answer.groups.len(), 2);
        let topics = vec![
            OffsetFetchRequestTopics {
                name: topic,
                partition_indexes: vec![0; 1000],
                ..Default::default()
            };
            100
        ];
        let request = OffsetFetchRequest {
            groups: vec![group(Some(topics)); 3],
            ..Default::default()
        };
        let answer = wire.ask(&request, 8, 5_000).await.expect("an answer");
        assert_eq!(answer.groups.len(), 2);
        for group in &answer.groups {
            assert_eq!(ErrorCode(group.error_code), ErrorCode::NONE);
            assert_eq!(group.topics.len(), 2);
            assert!(group.topics.iter().all(|topic| topic.partitions.len() == 2));
        }
    });
}

#[test]
fn settings_that_would_fill_the_memory_are_not_described() {
    let mut site = Site::new(limits(), &[]);
    let answer = site.client(|env| async move {
        let mut wire = Wire::connect(&env).await;
        let request = DescribeConfigsRequest {
            resources: (0..2000)
                .map(|_| DescribeConfigsResource {
                    resource_type: 4,
                    resource_name: Str::from("1"),
                    configuration_keys: None,
                })
                .collect(),
            include_synonyms: true,
            include_documentation: true,
        };
        let answer = wire.ask(&request, 4, 60_000).await;
        answer.expect("an answer")
    });
    assert_eq!(answer.results.len(), 2000);
    let described = answer.results.iter().take_while(|it| it.error_code == 0);
    let described = described.count();
    assert!((100..2000).contains(&described), "{described}");
    let refused = ErrorCode::INVALID_REQUEST.0;
    let rest = &answer.results[described..];
    assert!(
        rest.iter()
            .all(|it| it.error_code == refused && it.configs.is_empty())
    );
}
