//! One node and its files: a full disk, logs without a topic, delayed syncs, and a log with
//! transactions from Kafka.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use broker::Limits;
use bytes::Bytes;
use client::admin::NewTopic;
use client::{
    Admin, ClientOptions, Consumer, ConsumerOptions, Producer, ProducerOptions, ProducerRecord,
    Start, TopicPartition,
};
use env::{Disk, Env, Seen};
use protocol::fetch_request::{FetchPartition, FetchTopic};
use protocol::{FetchRequest, FetchResponse};
use storage::format::files::{read_whole, replace_durably};
use types::{Offset, Uuid};

use crate::site::{Site, Wire, limits};

const RESERVE: &str = "/data/disk-reserve";

fn options() -> ClientOptions {
    ClientOptions::new("broker").unwrap()
}

fn with_small_segments() -> Site {
    let limits = Limits {
        segment_bytes_max: 64 << 10,
        ..limits()
    };
    Site::new(limits, &[])
}

fn create(site: &mut Site, topic: NewTopic) -> Uuid {
    site.client(|env| async move {
        let mut admin = Admin::new(&env, options());
        let created = admin.create_topics(&[topic.partitions(1)], false).await;
        created.unwrap()[0].1.as_ref().unwrap().id
    })
}

/// Sends `count` records of 10 KB one by one. Returns how many were accepted.
fn produce(site: &mut Site, topic: &'static str, count: usize) -> usize {
    site.client(|env| async move {
        let producer = ProducerOptions {
            idempotent: false,
            delivery_timeout: Duration::from_secs(1),
            ..ProducerOptions::default()
        };
        let producer = Producer::new(&env, options(), producer).unwrap();
        let mut arrived = 0;
        for _ in 0..count {
            let record = ProducerRecord::new(topic, vec![7; 10_000]).partition(0);
            arrived += usize::from(producer.send(record).await.unwrap().await.is_ok());
        }
        producer.close(Duration::from_secs(5)).await.unwrap();
        arrived
    })
}

fn delete_before(site: &mut Site, topic: &'static str, offset: i64) {
    site.client(|env| async move {
        let partition = TopicPartition::new(topic, 0);
        let before = BTreeMap::from([(partition.clone(), Some(Offset(offset)))]);
        let deleted = Admin::new(&env, options()).delete_records(before).await;
        assert_eq!(deleted[&partition], Ok(Offset(offset)));
    });
}

/// The paths of the files in `dir`.
fn files_in(site: &Site, dir: &str) -> Vec<String> {
    let mut files = site.files();
    files.retain(|path| Path::new(path).starts_with(dir));
    files
}

fn write(site: &mut Site, path: String, contents: impl Into<Bytes>) {
    let contents = contents.into();
    site.on_broker(|env| async move {
        let path = Path::new(&path);
        let dir = path.parent().unwrap();
        env.disk().create_dir_all(dir).await.unwrap();
        replace_durably(env.disk(), path, contents).await.unwrap();
    });
}

fn read(site: &mut Site, path: String) -> Bytes {
    site.on_broker(|env| async move {
        let contents = read_whole(env.disk(), Path::new(&path)).await;
        contents.unwrap().unwrap()
    })
}

#[test]
fn a_full_disk_refuses_records_and_lets_them_be_deleted() {
    let holds_reserve = |site: &Site| site.space_of(RESERVE) == limits().disk_reserve_bytes;
    let segments = |site: &Site| {
        let files = files_in(site, "/data/t-0");
        files.iter().filter(|path| path.ends_with(".log")).count()
    };
    let mut site = with_small_segments();
    assert!(holds_reserve(&site));
    create(&mut site, NewTopic::new("t"));
    assert_eq!(produce(&mut site, "t", 40), 40);
    let before = segments(&site);
    assert!(before > 4, "{before}");

    site.leave_room(0);
    // Allocated space is used first, then appends are refused.
    let arrived = produce(&mut site, "t", 12);
    assert!(arrived < 12, "{arrived}");
    site.until("the reserve is given up", |site| !holds_reserve(site));
    // Deletions and new topics still work.
    delete_before(&mut site, "t", 35);
    site.until("segments go", |site| segments(site) < before);
    create(&mut site, NewTopic::new("u"));
    site.leave_room(0);
    assert_eq!(produce(&mut site, "u", 1), 0, "still refused");

    site.leave_room(1 << 30);
    site.until("the reserve is taken again", holds_reserve);
    assert!(produce(&mut site, "t", 5) > 0);
    assert_eq!(produce(&mut site, "u", 5), 5);
}

#[test]
fn a_log_that_no_topic_owns_is_set_aside_and_never_met() {
    let owner = |byte| format!("version: 0\ntopic_id: {}", Uuid([byte; 16]));
    let mut site = with_small_segments();
    create(&mut site, NewTopic::new("kept"));
    assert_eq!(produce(&mut site, "kept", 3), 3);
    site.stop();
    // Like after a crash between the deletion of a topic and of its files.
    for path in files_in(&site, "/data/kept-0") {
        let contents = read(&mut site, path.clone());
        write(&mut site, path.replace("kept-0", "gone-0"), contents);
    }
    write(
        &mut site,
        "/data/gone-0/partition.metadata".into(),
        owner(9),
    );
    write(&mut site, "/data/half-0.00-delete/rest".into(), "");
    // A flipped bit in the topic id of an existing topic is damage, not another topic.
    write(
        &mut site,
        "/data/kept-0/partition.metadata".into(),
        owner(8),
    );

    site.kill_and_start();
    let stray = format!("/data/gone-0.{}-stray", "09".repeat(16));
    let has = |site: &Site, dir: &str| !files_in(site, dir).is_empty();
    assert!(has(&site, &stray) && !has(&site, "/data/gone-0"));
    assert!(!has(&site, "/data/half-0.00-delete"));
    // That succeeds only if the three records are there.
    delete_before(&mut site, "kept", 3);
    create(&mut site, NewTopic::new("gone"));
    assert_eq!(produce(&mut site, "gone", 1), 1);
    site.stop();
    site.kill_and_start();
    for dir in [&stray, "/data/gone-0", "/data/kept-0"] {
        assert!(has(&site, dir), "{dir}");
    }
}

#[test]
fn records_that_nobody_waits_for_are_synced_when_the_topic_says_so() {
    let mut site = with_small_segments();
    let seen = site.watch();
    let weak = |name: &str| NewTopic::new(name).config("ottla.durability", "replicated");
    let never = create(&mut site, weak("never"));
    let by_count = create(&mut site, weak("by-count").config("flush.messages", "3"));
    let by_time = create(&mut site, weak("by-time").config("flush.ms", "300"));
    for topic in ["never", "by-count", "by-time"] {
        assert_eq!(produce(&mut site, topic, 2), 2);
    }
    let synced = |topic: Uuid, least: i64| {
        seen.lock().unwrap().iter().any(|seen| {
            matches!(seen, Seen::Synced { partition, upto }
                if partition.topic_id == topic && upto.0 >= least)
        })
    };
    site.until("flush.ms", |_| synced(by_time, 2));
    assert!(!synced(by_count, 1), "two are not three");
    assert_eq!(produce(&mut site, "by-count", 1), 1);
    site.until("flush.messages", |_| synced(by_count, 3));
    site.client(|env| async move { Wire::connect(&env).await.pause(500).await });
    assert!(!synced(never, 1));
}

/// Anything that a topic's or the controller's limits allow fits into the log.
#[test]
fn whatever_is_allowed_is_written() {
    const LARGE: usize = 3_000_000;
    let mut site = Site::new(limits(), &[]);
    create(
        &mut site,
        NewTopic::new("t").config("max.message.bytes", "5000000"),
    );
    site.client(|env| async move {
        let producer = ProducerOptions {
            request_bytes_max: 2 * LARGE,
            ..ProducerOptions::default()
        };
        let producer = Producer::new(&env, options(), producer).unwrap();
        let record = ProducerRecord::new("t", vec![7; LARGE]).partition(0);
        let sent = producer.send(record).await.unwrap().await.unwrap();
        assert_eq!(sent.offset, Some(Offset(0)));
        producer.close(Duration::from_secs(5)).await.unwrap();

        // Sixty topics in one decision, with settings of 30 KB each.
        let throttled = vec!["0:1"; 7_500].join(",");
        let topics: Vec<NewTopic> = (0..60)
            .map(|number| {
                NewTopic::new(format!("u{number}"))
                    .partitions(1)
                    .config("leader.replication.throttled.replicas", &throttled)
            })
            .collect();
        let mut admin = Admin::new(&env, options());
        let created = admin.create_topics(&topics, false).await.unwrap();
        assert!(created.iter().all(|(_, made)| made.is_ok()), "{created:?}");
    });
    site.stop();
    site.kill_and_start();
    site.client(|env| async move {
        let mut consumer = Consumer::new(&env, options(), ConsumerOptions::default());
        consumer.assign([(TopicPartition::new("t", 0), Start::Offset(Offset(0), None))]);
        let records = consumer.poll(Duration::from_secs(10)).await.unwrap();
        let sizes: Vec<usize> = records
            .iter()
            .map(|record| record.value.as_ref().map_or(0, |value| value.len()))
            .collect();
        assert_eq!(sizes, [LARGE]);
        let topics = Admin::new(&env, options()).list_topics().await;
        assert_eq!(topics.unwrap().len(), 61);
    });
}

async fn fetch(wire: &mut Wire, isolation: i8, offset: i64, bytes_max: i32) -> FetchResponse {
    let request = FetchRequest {
        replica_id: -1,
        isolation_level: isolation,
        session_epoch: -1,
        max_bytes: 1 << 20,
        topics: vec![FetchTopic {
            topic: "t-aborts".into(),
            partitions: vec![FetchPartition {
                fetch_offset: offset,
                partition_max_bytes: bytes_max,
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    };
    wire.ask(&request, 12, 5_000).await.expect("a response")
}

/// The segments and Kafka's answers are described in the tests of `storage`.
#[test]
#[allow(clippy::disallowed_methods, reason = "reads the recorded files")]
fn readers_of_what_is_committed_are_told_what_was_aborted() {
    let mut site = with_small_segments();
    create(&mut site, NewTopic::new("t-aborts"));
    site.stop();
    // Replace the files by Kafka's. Keep the file with the topic id.
    for path in files_in(&site, "/data/t-aborts-0") {
        if !path.ends_with("partition.metadata") {
            site.on_broker(|env| async move { env.disk().remove_file(Path::new(&path)).await })
                .unwrap();
        }
    }
    let fixture = "../storage/tests/kafka-segments/t-aborts-0";
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join(fixture);
    for entry in std::fs::read_dir(&fixture).unwrap() {
        let entry = entry.unwrap();
        let name = entry.file_name().into_string().unwrap();
        if name.ends_with(".log") || name.ends_with("checkpoint") {
            let contents = std::fs::read(entry.path()).unwrap();
            write(&mut site, format!("/data/t-aborts-0/{name}"), contents);
        }
    }
    let fetches = std::fs::read_to_string(fixture.join("fetches.txt")).unwrap();
    for clean in [false, true] {
        let seen = site.watch();
        let saw = |what: &dyn Fn(&Seen) -> bool| seen.lock().unwrap().iter().any(what);
        site.kill_and_start();
        site.until("the log is served", |_| {
            saw(&|seen| matches!(seen, Seen::BecameLeader { log_end, .. } if log_end.0 == 164))
        });
        assert!(saw(&|seen| {
            matches!(seen, Seen::LogOpened { log_end, clean: was, .. }
                if log_end.0 == 164 && *was == clean)
        }));
        let fetches = fetches.clone();
        site.client(|env| async move {
            let mut wire = Wire::connect(&env).await;
            for line in fetches.lines().step_by(3) {
                let words: Vec<&str> = line.split_whitespace().collect();
                let number = |i: usize| words[i].parse::<i64>().unwrap();
                let (bytes_max, at, last) = (number(0) as i32, number(1), number(4));
                let answer = fetch(&mut wire, 1, at, bytes_max).await;
                let data = &answer.responses[0].partitions[0];
                let ends = (data.last_stable_offset, data.high_watermark);
                assert_eq!(
                    (data.error_code, ends),
                    (0, (number(2), number(3))),
                    "{line}"
                );
                let aborted = data.aborted_transactions.as_ref().unwrap();
                let ours: Vec<String> = aborted
                    .iter()
                    .map(|txn| format!("{}:{}", txn.producer_id, txn.first_offset))
                    .collect();
                // If a read ends inside a segment, Kafka also lists some transactions that start
                // after it.
                let among = words[5..].iter().filter(|word| {
                    let first: i64 = word.split(':').nth(1).unwrap().parse().unwrap();
                    bytes_max == 1 << 20 || first <= last
                });
                assert_eq!(ours, among.copied().collect::<Vec<_>>(), "{line}");
                let answer = fetch(&mut wire, 0, at, bytes_max).await;
                let data = &answer.responses[0].partitions[0];
                assert_eq!(data.aborted_transactions, None, "asked for everything");
            }
            // Records of an open transaction are not returned, everything before is.
            let stable = fetch(&mut wire, 1, 160, 1 << 20).await;
            let data = &stable.responses[0].partitions[0];
            assert_eq!(data.aborted_transactions.as_deref(), Some(&[][..]));
            assert!(
                data.records
                    .as_ref()
                    .is_none_or(|records| records.is_empty())
            );
        });
        site.stop();
    }
}
