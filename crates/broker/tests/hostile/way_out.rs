//! A disk that lacks bytes or inodes. Each piece of advice for it works, however long it has been full.

use broker::BrokerConfig;
use metadata::findings::Trouble;
use protocol::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use protocol::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use protocol::{
    DeleteRecordsRequest, FindCoordinatorRequest, IncrementalAlterConfigsRequest,
    OffsetCommitRequest, ProduceRequest,
};
use types::ErrorCode;

use crate::answers::produce;
use crate::coordinator::{commit_of, committed_in, what_is_committed};
use crate::nodes::{Nodes, founder, single};
use crate::quorum::with;
use crate::site::make;

const BATCHES: i64 = 20;
const BATCH_BYTES: usize = 100_000;

impl Nodes {
    /// Sends the request to the leader of the first partition of its topic.
    pub fn send_batch(&mut self, mut request: ProduceRequest) -> ErrorCode {
        let topic = self
            .ask(1, make(&request.topic_data[0].name))
            .topics
            .remove(0);
        request.topic_data[0].topic_id = topic.topic_id;
        let answer = self.ask(topic.partitions[0].leader_id, request);
        ErrorCode(answer.responses[0].partition_responses[0].error_code)
    }

    pub fn set_of_topic(&mut self, topic: &str, key: &str, value: &str) {
        let resources = vec![AlterConfigsResource {
            resource_type: 2,
            resource_name: topic.into(),
            configs: vec![AlterableConfig {
                name: key.into(),
                config_operation: 0,
                value: Some(value.into()),
            }],
        }];
        let request = IncrementalAlterConfigsRequest {
            resources,
            validate_only: false,
        };
        assert_eq!(self.ask(1, request).responses[0].error_code, 0);
    }

    pub fn group_coordinator(&mut self) -> i32 {
        let request = FindCoordinatorRequest {
            coordinator_keys: vec!["g".into()],
            ..Default::default()
        };
        self.ask(1, request).coordinators[0].node_id
    }

    /// Commits 4 KB for the first partition of `orders`.
    pub fn commit_in(&mut self, group: &str, offset: i64) -> ErrorCode {
        let mut request = OffsetCommitRequest {
            group_id: group.into(),
            ..commit_of(offset)
        };
        request.topics[0].topic_id = self.ask(1, make(&"orders".into())).topics[0].topic_id;
        let coordinator = self.group_coordinator();
        ErrorCode(self.ask(coordinator, request).topics[0].partitions[0].error_code)
    }

    pub fn troubles(&mut self, n: i32) -> Vec<Trouble> {
        let found = self.look(n, |it| async move { it.disk_troubles() });
        found.into_iter().map(|it| it.trouble).collect()
    }

    fn takes_records(&mut self) -> bool {
        self.send_batch(produce(&"orders".into(), 10)) == ErrorCode::NONE
    }

    fn crash_and_start(&mut self, n: i32) {
        self.kill(n);
        self.start(n);
        self.ready(n).unwrap();
        self.pause(5_000);
    }
}

/// The topic `big` has two megabytes in segments of this size.
fn with_records(count: i32, segment_bytes: u32, reserve_bytes: u64) -> Nodes {
    let mut nodes = Nodes::new(1, count, |n| -> BrokerConfig {
        let mut config = if count == 1 { single(n) } else { founder(n) };
        config.limits.segment_bytes_max = segment_bytes;
        config.limits.disk_reserve_bytes = reserve_bytes;
        // The test batches are from 1970.
        with(
            with(config, "log.retention.ms", "-1"),
            "offsets.topic.num.partitions",
            "1",
        )
    });
    for topic in ["big", "orders"] {
        nodes.create(1, topic, count as i16);
    }
    nodes.group_coordinator();
    nodes.pause(2_000);
    for _ in 0..BATCHES {
        let batch = produce(&"big".into(), BATCH_BYTES);
        assert_eq!(nodes.send_batch(batch), ErrorCode::NONE);
    }
    assert!(nodes.takes_records());
    assert_eq!(nodes.commit_in("g", 7), ErrorCode::NONE);
    nodes
}

/// Fills all disks. The logs first give back what they have preallocated.
fn fill(nodes: &mut Nodes) {
    for _ in 0..10 {
        for n in Vec::from_iter(nodes.machines.keys().copied()) {
            if nodes.troubles(n).is_empty() {
                nodes.world.set_free_bytes(nodes.machines[&n], 200_000);
                nodes.pause(2_500);
                nodes.world.set_free_bytes(nodes.machines[&n], 100_000);
            }
        }
        nodes.pause(2_500);
    }
    assert_eq!(nodes.troubles(1), [Trouble::Full]);
}

/// New groups commit offsets, which no compaction removes, long after the first refusal.
fn exhausted(count: i32, segment_bytes: u32) -> Nodes {
    let mut nodes = with_records(count, segment_bytes, 1 << 20);
    fill(&mut nodes);
    let (mut groups, mut refusals) = (0.., 0);
    while refusals < 100 {
        let group = format!("g{}", groups.next().unwrap());
        if nodes.commit_in(&group, 1) != ErrorCode::NONE {
            refusals += 1;
            nodes.pause(300);
        }
    }
    assert!(!nodes.takes_records());
    nodes
}

fn lower_retention(nodes: &mut Nodes) {
    nodes.set_of_topic("big", "retention.bytes", "1");
}

fn lower_retention_time(nodes: &mut Nodes) {
    nodes.set_of_topic("big", "retention.ms", "1000");
}

fn trim(nodes: &mut Nodes) {
    let topics = vec![DeleteRecordsTopic {
        name: "big".into(),
        partitions: vec![DeleteRecordsPartition {
            offset: BATCHES,
            ..Default::default()
        }],
    }];
    let request = DeleteRecordsRequest {
        topics,
        timeout_ms: 20_000,
    };
    let leader = nodes.leaders(1, "big")[0];
    assert_eq!(
        nodes.ask(leader, request).topics[0].partitions[0].error_code,
        0
    );
}

fn delete(nodes: &mut Nodes) {
    assert_eq!(nodes.delete(1, "big"), ErrorCode::NONE);
}

#[track_caller]
fn assert_recovers(nodes: &mut Nodes) {
    nodes.pause(25_000);
    for n in Vec::from_iter(nodes.machines.keys().copied()) {
        assert_eq!(nodes.troubles(n), []);
    }
    assert!(nodes.takes_records());
    assert_eq!(nodes.commit_in("g", 8), ErrorCode::NONE);
}

#[test]
pub fn commits_leave_room_for_each_kind_of_deletion() {
    let ways: [(fn(&mut Nodes), u32); _] = [
        (lower_retention, 256 << 10),
        (delete, u32::MAX),
        // These two must close the only segment.
        (lower_retention_time, u32::MAX),
        (trim, u32::MAX),
    ];
    for (way_out, segment_bytes) in ways {
        let nodes = &mut exhausted(1, segment_bytes);
        assert_eq!(nodes.troubles(1), [Trouble::Exhausted]);
        assert_eq!(committed_in(&nodes.ask(1, what_is_committed())), Ok(7));
        way_out(nodes);
        assert_recovers(nodes);
    }
}

#[test]
fn three_full_disks_have_a_way_out() {
    let nodes = &mut exhausted(3, 256 << 10);
    lower_retention(nodes);
    assert_recovers(nodes);
}

#[test]
fn restarts_do_not_use_up_the_reserve() {
    let nodes = &mut exhausted(1, 256 << 10);
    for _ in 0..5 {
        nodes.crash_and_start(1);
        nodes.stop(1);
        nodes.start(1);
        nodes.ready(1).unwrap();
    }
    nodes.pause(5_000);
    assert_eq!(nodes.troubles(1), [Trouble::Exhausted]);
    nodes.world.set_free_bytes(nodes.machines[&1], 1 << 30);
    assert_recovers(nodes);
}

#[test]
fn compaction_keeps_commits_going_on_a_full_disk() {
    let nodes = &mut with_records(1, u32::MAX, 1 << 20);
    fill(nodes);
    // Twice the whole reserve.
    for offset in 0..500 {
        assert_eq!(nodes.commit_in("g", offset), ErrorCode::NONE, "{offset}");
        nodes.pause(200);
    }
}

#[test]
fn deletions_and_restarts_work_without_inodes() {
    for way_out in [lower_retention, trim, delete] {
        let nodes = &mut with_records(1, 256 << 10, 16 << 20);
        let files = nodes.descriptors[&1].clone();
        // Another program takes each inode that stays free.
        for _ in 0..2 {
            *files.free_inodes.lock().unwrap() = Some(0);
            nodes.pause(15_000);
            assert_eq!(nodes.troubles(1), [Trouble::NoInodes]);
            assert!(!nodes.takes_records());
            assert_eq!(nodes.commit_in("g", 8), ErrorCode::NONE);
            nodes.crash_and_start(1);
            nodes.pause(5_000);
        }
        nodes.create(1, "new", 1);
        nodes.pause(10_000);
        assert_eq!(*files.free_inodes.lock().unwrap(), Some(0));
        way_out(nodes);
        assert_recovers(nodes);
    }
}

#[test]
fn more_logs_than_spare_inodes_expire_their_only_segments() {
    let nodes = &mut with_records(1, u32::MAX, 16 << 20);
    let topics = Vec::from_iter((0..70).map(|n| format!("t{n}")));
    for topic in &topics {
        nodes.create(1, topic, 1);
        assert_eq!(
            nodes.send_batch(produce(&topic.into(), 10)),
            ErrorCode::NONE
        );
    }
    *nodes.descriptors[&1].free_inodes.lock().unwrap() = Some(0);
    nodes.pause(15_000);
    for topic in &topics {
        nodes.set_of_topic(topic, "retention.ms", "1000");
    }
    nodes.pause(40_000);
    let files = nodes.world.files(nodes.machines[&1]).into_keys();
    let segments = files.filter(|it| it.starts_with("/data/t") && it.ends_with("00.log"));
    assert_eq!(segments.count(), 0);
}
