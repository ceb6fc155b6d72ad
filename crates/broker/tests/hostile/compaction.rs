//! A compacted topic must become smaller when the settings say so, also if they change at runtime.

use env::{Clock, Env};
use protocol::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use protocol::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use protocol::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::{CreateTopicsRequest, IncrementalAlterConfigsRequest, ProduceRequest, Records, Str};
use records::{BatchBuilder, Codec};
use types::{ErrorCode, TimestampMs};

use crate::site::{Site, Wire, await_a_record, config, limits};

const UPDATES: usize = 200;
const KEYS: usize = 4;

fn segments(site: &Site) -> usize {
    let files = site.files().into_iter();
    let is_segment = |path: &String| path.starts_with("/data/table-") && path.ends_with(".log");
    files.filter(is_segment).count()
}

async fn fill(wire: &mut Wire) {
    fill_partitions(wire, 1).await;
}

async fn fill_partitions(wire: &mut Wire, num_partitions: i32) {
    let topic = Str::from("table");
    let create = CreateTopicsRequest {
        topics: vec![CreatableTopic {
            name: topic.clone(),
            num_partitions,
            replication_factor: 1,
            configs: vec![CreatableTopicConfig {
                name: Str::from("cleanup.policy"),
                value: Some(Str::from("compact")),
            }],
            ..Default::default()
        }],
        timeout_ms: 10_000,
        ..Default::default()
    };
    let answer = wire.ask(&create, 7, 60_000).await.expect("an answer");
    assert_eq!(answer.topics[0].error_code, 0);
    for number in 0..UPDATES {
        let mut builder = BatchBuilder::new(Codec::None);
        let key = [(number % KEYS) as u8];
        builder.append(TimestampMs(1_000), Some(&key), Some(&[7; 200]), &[]);
        let request = ProduceRequest {
            acks: -1,
            timeout_ms: 5_000,
            topic_data: vec![TopicProduceData {
                name: topic.clone(),
                partition_data: vec![PartitionProduceData {
                    index: number as i32 % num_partitions,
                    records: Some(Records::from(builder.build())),
                }],
                ..Default::default()
            }],
            ..Default::default()
        };
        let answer = wire.ask(&request, 9, 60_000).await.expect("an answer");
        assert_eq!(answer.responses[0].partition_responses[0].error_code, 0);
    }
}

/// Changes a setting of all brokers.
async fn set(wire: &mut Wire, key: &str, value: &str) -> ErrorCode {
    let request = IncrementalAlterConfigsRequest {
        resources: vec![AlterConfigsResource {
            resource_type: 4,
            resource_name: Str::from(""),
            configs: vec![AlterableConfig {
                name: Str::from(key),
                config_operation: 0,
                value: Some(Str::from(value)),
            }],
        }],
        ..Default::default()
    };
    let answer = wire.ask(&request, 1, 60_000).await.expect("an answer");
    ErrorCode(answer.responses[0].error_code)
}

#[test]
fn settings_take_effect_at_runtime_or_are_refused() {
    let mut limits = limits();
    limits.segment_bytes_max = 4096;
    let settings = [
        ("log.cleaner.threads", "0"),
        ("log.cleaner.backoff.ms", "1000"),
    ];
    let mut site = Site::new(limits, &settings);
    site.client(|env| async move {
        let mut wire = Wire::connect(&env).await;
        fill(&mut wire).await;
        wire.pause(60_000).await;
    });
    let before = segments(&site);
    assert!(before > 10, "{before}");
    site.client(|env| async move {
        let mut wire = Wire::connect(&env).await;
        let refused = set(&mut wire, "log.cleaner.enable", "false").await;
        assert_ne!(refused, ErrorCode::NONE);
        // With 100 bytes per second, the first pass takes minutes.
        let rate = "log.cleaner.io.max.bytes.per.second";
        assert_eq!(set(&mut wire, rate, "100").await, ErrorCode::NONE);
        let threads = set(&mut wire, "log.cleaner.threads", "1").await;
        assert_eq!(threads, ErrorCode::NONE);
        wire.pause(60_000).await;
    });
    assert_eq!(segments(&site), before);
    site.client(|env| async move {
        let mut wire = Wire::connect(&env).await;
        let rate = "log.cleaner.io.max.bytes.per.second";
        assert_eq!(set(&mut wire, rate, "1e9").await, ErrorCode::NONE);
        wire.pause(120_000).await;
    });
    // One segment with the remaining records, and the active one.
    assert_eq!(segments(&site), 2);
    // The removed records have left the memory, too.
    let fetch = await_a_record(&"table".into(), 0);
    let answer =
        site.client(|env| async move { Wire::connect(&env).await.ask(&fetch, 12, 1_000).await });
    let batches = answer.unwrap().responses[0].partitions[0].records.take();
    let first = records::BatchHeader::parse(&batches.unwrap().into_bytes()).unwrap();
    assert!(
        first.base_offset.0 > 0 || first.records_count == 0,
        "{first:?}"
    );
}

/// Twenty logs with several segments each. Compaction is off.
fn dirty_logs() -> Site {
    let mut limits = limits();
    limits.segment_bytes_max = 1024;
    let settings = [
        ("log.cleaner.threads", "0"),
        ("log.cleaner.backoff.ms", "100"),
    ];
    let mut config = config(limits, &settings);
    config.shards = 4;
    let mut site = Site::of(world::Profile::calm(), config);
    site.client(|env| async move { fill_partitions(&mut Wire::connect(&env).await, 20).await });
    site
}

fn compact_for(site: &mut Site, bytes_per_second: &'static str, ms: i64) {
    site.client(|env| async move {
        let mut wire = Wire::connect(&env).await;
        set(
            &mut wire,
            "log.cleaner.io.max.bytes.per.second",
            bytes_per_second,
        )
        .await;
        set(&mut wire, "log.cleaner.threads", "1").await;
        wire.pause(ms).await;
    });
}

#[test]
pub fn the_next_pass_begins_at_once_on_any_shard() {
    let mut site = dirty_logs();
    assert_eq!(segments(&site), 80);
    compact_for(&mut site, "1e9", 500);
    assert_eq!(segments(&site), 40);
}

#[test]
fn a_shard_that_waits_for_its_turn_can_stop() {
    let mut site = dirty_logs();
    compact_for(&mut site, "1", 500);
    let now = |site: &mut Site| site.client(|env| async move { env.clock().mono() });
    let began = now(&mut site);
    site.stop();
    assert!(now(&mut site) < began.after_ms(1_000));
}

#[test]
fn the_largest_lag_holds_without_further_records() {
    let mut site = Site::new(limits(), &[("log.cleaner.max.compaction.lag.ms", "5000")]);
    site.client(|env| async move {
        let mut wire = Wire::connect(&env).await;
        fill(&mut wire).await;
        wire.pause(60_000).await;
    });
    // A roll writes the producers at the end of the closed segment.
    let snapshot = format!("/data/table-0/{UPDATES:020}.snapshot");
    assert!(site.files().contains(&snapshot), "{:?}", site.files());
}

/// Each closed segment would start a pass over the whole log.
#[test]
pub fn old_timestamps_do_not_close_a_segment_at_each_check() {
    let settings = [
        ("log.cleaner.backoff.ms", "1000"),
        ("log.cleaner.max.compaction.lag.ms", "3600000"),
    ];
    let mut site = Site::new(limits(), &settings);
    site.client(|env| async move { fill(&mut Wire::connect(&env).await).await });
    let first_offsets = [590_000, 20_000].map(|ms| {
        let answer = site.client(|env| async move {
            crate::site::pause(&env, ms).await;
            let fetch = await_a_record(&"table".into(), 0);
            Wire::connect(&env).await.ask(&fetch, 12, 1_000).await
        });
        let batches = answer.unwrap().responses[0].partitions[0].records.take();
        let first = records::BatchHeader::parse(&batches.unwrap().into_bytes());
        first.unwrap().base_offset.0 as usize
    });
    assert_eq!(first_offsets, [0, UPDATES - KEYS]);
}
