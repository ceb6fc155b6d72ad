//! Fetches beside a producer with `acks=1`, whose records are acknowledged before they are durable.

use env::{Clock, Env, race};
use protocol::fetch_request::FetchPartition;
use protocol::{FetchRequest, ListOffsetsRequest, ProduceRequest, Str};
use world::Profile;

use crate::answers::{fetch, list_offset, produce};
use crate::site::{Site, Wire, frame, limits};

const TOPIC: &str = "orders";

/// The topic has one partition in each of two shards. A sync takes about 10 ms.
fn site() -> Site {
    let mut profile = Profile::calm();
    profile.disk.sync_ns = 10_000_000;
    let mut site = Site::with(profile, limits(), &[]);
    site.client(|env| async move {
        let mut wire = Wire::connect(&env).await;
        wire.create(&TOPIC.into(), 2).await;
        write_both(&mut wire, -1).await;
    });
    site
}

async fn write_both(wire: &mut Wire, acks: i16) {
    let mut request = ProduceRequest {
        acks,
        ..produce(&Str::from(TOPIC), 10)
    };
    let partitions = &mut request.topic_data[0].partition_data;
    partitions.push(partitions[0].clone());
    partitions[1].index = 1;
    let answer = wire.ask(&request, 9, 5_000).await.unwrap();
    let partitions = &answer.responses[0].partition_responses;
    assert!(partitions.iter().all(|it| it.error_code == 0));
}

fn fetch_both() -> FetchRequest {
    let mut request = fetch(&TOPIC.into(), 10_000_000);
    let first = request.topics[0].partitions[0].clone();
    let each = (0..2).map(|partition| FetchPartition {
        partition,
        ..first.clone()
    });
    request.topics[0].partitions = each.collect();
    request
}

#[test]
pub fn a_fetch_sees_what_all_shards_have_acknowledged() {
    site().client(|env| async move {
        let mut wire = Wire::connect(&env).await;
        for end in 2..20 {
            write_both(&mut wire, 1).await;
            let patience = env.clock().mono().after_ms(100);
            let answer = wire.ask(&fetch_both(), 12, 5_000).await.unwrap();
            let ends = answer.responses[0].partitions.iter();
            let ends = Vec::from_iter(ends.map(|it| it.high_watermark));
            // Some syncs of the simulated disk take longer than a fetch waits.
            assert!(
                ends == [end; 2] || env.clock().mono() >= patience,
                "{ends:?}"
            );
        }
    });
}

/// The median time of a hundred fetches from the start of the log, in milliseconds. Records are
/// acknowledged all the time.
fn time_of_fetches(request: FetchRequest) -> u128 {
    site().client(|env| async move {
        let (mut producer, mut consumer) = (Wire::connect(&env).await, Wire::connect(&env).await);
        let mut times = Vec::new();
        let producing = async {
            loop {
                write_both(&mut producer, 1).await;
                producer.pause(1).await;
            }
        };
        let fetching = async {
            for _ in 0..100 {
                let began = env.clock().mono();
                let answer = consumer.ask(&request, 12, 5_000).await.unwrap();
                times.push(env.clock().mono().since(began).as_millis());
                let partitions = &answer.responses[0].partitions;
                assert!(partitions.iter().all(|it| it.error_code == 0));
            }
        };
        race(producing, fetching).await;
        times.sort_unstable();
        times[50]
    })
}

#[test]
pub fn a_fetch_waits_for_all_shards_at_the_same_time() {
    let mut site = site();
    site.client(|env| async move { write_both(&mut Wire::connect(&env).await, 1).await });
    site.stall_disk(1_000);
    let ms = site.client(|env| async move {
        let (mut wire, mut at_the_end) = (Wire::connect(&env).await, fetch_both());
        for partition in &mut at_the_end.topics[0].partitions {
            partition.fetch_offset = 1;
        }
        let began = env.clock().mono();
        wire.ask(&at_the_end, 12, 5_000).await.unwrap();
        env.clock().mono().since(began).as_millis()
    });
    assert!(
        (100..110).contains(&ms),
        "a fetch waits 100 ms at most: {ms}"
    );
}

#[test]
pub fn a_consumer_that_is_behind_waits_for_no_sync() {
    let one_batch = FetchRequest {
        max_bytes: 1,
        ..fetch_both()
    };
    let ms = time_of_fetches(one_batch);
    assert!(ms < 3, "{ms} ms");
}

#[test]
pub fn a_fetch_that_is_woken_waits_for_no_further_sync() {
    let never_enough = FetchRequest {
        max_wait_ms: 100,
        min_bytes: i32::MAX,
        ..fetch_both()
    };
    let ms = time_of_fetches(never_enough);
    assert!((100..103).contains(&ms), "{ms} ms");
}

/// Apache Kafka 4.3.1 gives the same answers.
#[test]
pub fn the_end_includes_what_the_answer_before_has_acknowledged() {
    site().client(|env| async move {
        let (mut wire, topic) = (Wire::connect(&env).await, Str::from(TOPIC));
        let both = [
            frame(&produce(&topic, 10), 9),
            frame(&list_offset(&topic, -1), 7),
        ];
        wire.send(&both.concat()).await;
        let stored = wire.answer::<ProduceRequest>(9, 5_000).await.unwrap();
        let end = wire.answer::<ListOffsetsRequest>(7, 5_000).await.unwrap();
        assert_eq!(stored.responses[0].partition_responses[0].base_offset, 1);
        assert_eq!(end.topics[0].partitions[0].offset, 2);
    });
}
