//! A wall clock that jumps ahead lets nothing expire early, and keeps nothing for good.

use protocol::ListOffsetsRequest;
use protocol::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use records::{BatchBuilder, Batches, Codec};
use types::{ErrorCode, TimestampMs};

use crate::answers::produce;
use crate::coordinator::{committed_in, what_is_committed};
use crate::nodes::{Nodes, single};
use crate::quorum::with;

const YEAR_MS: i64 = 365 * 86_400_000;

/// Records, tombstones and offsets are kept for a minute.
fn started() -> Nodes {
    let settings = [
        ("log.retention.ms", "60000"),
        ("log.retention.check.interval.ms", "1000"),
        ("log.cleaner.delete.retention.ms", "60000"),
        ("log.cleaner.backoff.ms", "1000"),
        ("log.cleaner.min.cleanable.ratio", "0"),
        ("offsets.retention.minutes", "1"),
        ("offsets.retention.check.interval.ms", "1000"),
        ("offsets.topic.num.partitions", "1"),
    ];
    let mut nodes = Nodes::new(1, 1, |n| {
        let mut config = (settings.iter()).fold(single(n), |it, (key, value)| with(it, key, value));
        // Each batch gets a segment.
        config.limits.segment_bytes_max = 100;
        config
    });
    nodes.create(1, "orders", 1);
    nodes.group_coordinator();
    nodes.pause(1_000);
    nodes
}

fn write(nodes: &mut Nodes, age_ms: i64, key: &str, value: Option<&[u8]>) {
    let timestamp = TimestampMs(nodes.world.wall_ms(nodes.machines[&1]) - age_ms);
    let mut batch = BatchBuilder::new(Codec::None);
    batch.append(timestamp, Some(key.as_bytes()), value, &[]);
    let mut request = produce(&"orders".into(), 0);
    request.topic_data[0].partition_data[0].records = Some(batch.build().into());
    assert_eq!(nodes.send_batch(request), ErrorCode::NONE);
}

fn jump(nodes: &mut Nodes, by_ms: i64) {
    nodes.world.jump_wall_clock(nodes.machines[&1], by_ms);
}

/// The start of the log after so many seconds.
fn start_after(nodes: &mut Nodes, seconds: u64) -> i64 {
    nodes.pause(seconds * 1_000);
    let topics = vec![ListOffsetsTopic {
        name: "orders".into(),
        partitions: vec![ListOffsetsPartition {
            timestamp: -2,
            ..Default::default()
        }],
    }];
    let request = ListOffsetsRequest {
        replica_id: -1,
        topics,
        ..Default::default()
    };
    nodes.ask(1, request).topics[0].partitions[0].offset
}

fn restart(nodes: &mut Nodes) {
    nodes.start(1);
    nodes.ready(1).unwrap();
}

#[test]
pub fn records_and_offsets_expire_as_if_the_clock_had_not_jumped() {
    let nodes = &mut started();
    write(nodes, YEAR_MS, "old", Some(b""));
    write(nodes, 0, "before", Some(b""));
    assert_eq!(nodes.commit_in("g", 7), ErrorCode::NONE);
    jump(nodes, YEAR_MS);
    assert_eq!(
        start_after(nodes, 20),
        1,
        "only the old timestamp has expired"
    );
    write(nodes, 0, "after", Some(b""));
    nodes.kill(1);
    restart(nodes);
    assert_eq!(start_after(nodes, 30), 1);
    assert_eq!(committed_in(&nodes.ask(1, what_is_committed())), Ok(7));
    assert_eq!(start_after(nodes, 20), 2);
    assert_eq!(committed_in(&nodes.ask(1, what_is_committed())), Ok(-1));
    assert_eq!(start_after(nodes, 20), 3);
}

#[test]
fn a_clock_that_is_wrong_at_a_start_can_be_corrected() {
    let nodes = &mut started();
    let lead_ms =
        |nodes: &mut Nodes| nodes.look(1, |it| async move { it.disk_report().await.clock_lead_ms });
    write(nodes, 0, "before", Some(b""));
    nodes.kill(1);
    jump(nodes, YEAR_MS);
    restart(nodes);
    assert_eq!(start_after(nodes, 20), 0);
    assert!(lead_ms(nodes) >= YEAR_MS);
    jump(nodes, -YEAR_MS);
    assert_eq!(start_after(nodes, 20), 0);
    assert!(lead_ms(nodes) < 5_000);
    assert_eq!(start_after(nodes, 30), 1);
}

#[test]
fn a_tombstone_stays_for_its_whole_time() {
    let nodes = &mut started();
    nodes.set_of_topic("orders", "cleanup.policy", "compact");
    let mut fillers = 0;
    // Each new key makes the log dirty, so that a pass runs.
    let mut has_tombstone_after = |nodes: &mut Nodes, seconds: u64| {
        for _ in 0..seconds / 5 {
            fillers += 1;
            write(nodes, 0, &format!("filler-{fillers}"), Some(b""));
            nodes.pause(5_000);
        }
        let machine = nodes.machines[&1];
        let mut files = nodes.world.files(machine).into_keys();
        files.any(|path| {
            let bytes = nodes.world.written_bytes(machine, path.as_ref());
            let mut batches = Batches::new(bytes).map_while(Result::ok);
            path.starts_with("/data/orders-0/")
                && path.ends_with(".log")
                && batches.any(|it| it.header().attributes.has_delete_horizon())
        })
    };
    write(nodes, 0, "gone", None);
    assert!(has_tombstone_after(nodes, 15));
    jump(nodes, YEAR_MS);
    assert!(has_tombstone_after(nodes, 30));
    assert!(!has_tombstone_after(nodes, 45));
}
