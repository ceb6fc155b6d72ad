//! Fetches that wait for more records than come.

use protocol::{FetchRequest, Records, Str};

use crate::answers::produce;
use crate::heap;
use crate::many_files::fetch_of;
use crate::site::{Site, Wire, await_a_record, frame, limits};

/// Creates 500 partitions, and sends the fetch. Returns the topic, a producer and the consumer.
async fn begin_fetch(env: &world::SimEnv, request: &FetchRequest) -> (Str, Wire, Wire) {
    let (mut producer, topic) = (Wire::connect(env).await, Str::from("orders"));
    producer.create(&topic, 500).await;
    producer.pause(5_000).await;
    let mut consumer = Wire::connect(env).await;
    consumer.send(&frame(request, 12)).await;
    (topic, producer, consumer)
}

/// A producer sends 100 records to one of 500 partitions, while a fetch of so many partitions waits.
/// Returns the bytes that were allocated meanwhile.
fn cost_beside_a_fetch_of(partitions: i32) -> u64 {
    let request = FetchRequest {
        min_bytes: 1 << 20,
        max_wait_ms: 600,
        // The first fetch of a session asks all its partitions again.
        session_epoch: 0,
        ..fetch_of(partitions)
    };
    Site::new(limits(), &[]).client(|env| async move {
        let (topic, mut producer, mut consumer) = begin_fetch(&env, &request).await;
        let (_, before) = heap::allocated();
        for _ in 0..100 {
            producer.ask(&produce(&topic, 2), 9, 5_000).await.unwrap();
        }
        let cost = heap::allocated().1 - before;
        let answer = consumer.answer::<FetchRequest>(12, 600).await.unwrap();
        let records = answer.responses[0].partitions[0].records.as_ref();
        assert_eq!(records.map(Records::len), Some(100 * 70));
        cost
    })
}

#[test]
pub fn a_fetch_does_not_ask_many_partitions_after_each_record() {
    let (one, many) = (cost_beside_a_fetch_of(1), cost_beside_a_fetch_of(500));
    assert!(many < 8 * one, "{one} and {many} bytes");
}

/// Each write is one call of the disk, and each sync needs three more.
#[test]
pub fn a_fetch_that_waits_for_many_records_does_not_have_each_synced() {
    let (mut site, topic) = (Site::new(limits(), &[]), Str::from("orders"));
    let (mut request, mut record) = (await_a_record(&topic, 10_000), produce(&topic, 2));
    (request.min_bytes, request.max_bytes, record.acks) = (500 * 70, 1 << 20, 1);
    request.topics[0].partitions[0].partition_max_bytes = 1 << 20;
    let before = site.disk_calls();
    site.client(|env| async move {
        let (mut producer, mut consumer) = (Wire::connect(&env).await, Wire::connect(&env).await);
        producer.create(&topic, 1).await;
        producer.pause(100).await;
        consumer.send(&frame(&request, 12)).await;
        for _ in 0..500 {
            producer.ask(&record, 9, 5_000).await.unwrap();
            producer.pause(2).await;
        }
        assert!(consumer.answer::<FetchRequest>(12, 50).await.is_some());
    });
    let calls = site.disk_calls() - before;
    assert!(calls < 1_500, "{calls}");
}

#[test]
pub fn a_fetch_without_a_session_asks_again_only_where_something_is_new() {
    let request = FetchRequest {
        min_bytes: 3 * 70,
        max_wait_ms: 30_000,
        ..fetch_of(500)
    };
    Site::new(limits(), &[]).client(|env| async move {
        let (topic, mut producer, mut consumer) = begin_fetch(&env, &request).await;
        consumer.pause(100).await;
        let mut costs = Vec::new();
        for index in [499, 499, 8] {
            let (mut record, (_, before)) = (produce(&topic, 2), heap::allocated());
            record.topic_data[0].partition_data[0].index = index;
            producer.ask(&record, 9, 5_000).await.unwrap();
            producer.pause(100).await;
            costs.push(heap::allocated().1 - before);
        }
        let answer = consumer.answer::<FetchRequest>(12, 100).await.unwrap();
        let told = answer.responses[0].partitions.iter();
        let told = told.map(|it| (it.partition_index, it.records.as_ref().unwrap().len() / 70));
        let expected = (0..500).map(|it| (it, 2 * usize::from(it == 499) + usize::from(it == 8)));
        assert!(told.eq(expected));
        assert!(costs[1] < 500 * 500, "{costs:?} bytes");
    });
}

#[test]
pub fn a_fetch_stops_waiting_when_its_client_closes_the_connection() {
    Site::new(limits(), &[]).client(|env| async move {
        let (mut wire, topic) = (Wire::connect(&env).await, Str::from("orders"));
        wire.create(&topic, 1).await;
        wire.pause(1_000).await;
        wire.send(&frame(&await_a_record(&topic, 50_000), 12)).await;
        wire.pause(100).await;
        wire.finish().await;
        assert!(wire.answer::<FetchRequest>(12, 2_000).await.is_some());
    });
}

#[test]
fn a_full_queue_of_fetches_waits_no_longer_than_an_idle_connection() {
    Site::new(limits(), &[]).client(|env| async move {
        let (mut wire, topic) = (Wire::connect(&env).await, Str::from("orders"));
        wire.create(&topic, 1).await;
        wire.pause(1_000).await;
        wire.send(&frame(&await_a_record(&topic, i32::MAX), 12).repeat(100))
            .await;
        let ms = limits().connection_idle_ms_max + 1_000;
        assert!(wire.answer::<FetchRequest>(12, ms).await.is_some());
    });
}
