//! A log is damaged, and its node or an operator repairs it.

use std::path::PathBuf;
use std::sync::atomic::Ordering;

use env::{Env, Wall};
use protocol::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::offset_fetch_request::OffsetFetchRequestTopic;
use protocol::{FindCoordinatorRequest, OffsetCommitRequest, OffsetFetchRequest, Str};
use storage::LogConfig;
use storage::tools::{RepairOptions, repair};
use types::ErrorCode;

use crate::cluster::Cluster;

impl Cluster {
    /// Runs `ottla log repair` on a log of broker 1, which is down.
    fn repair(&mut self, log: &str) -> usize {
        let node = self.nodes[1];
        self.starts_no_broker.store(true, Ordering::Relaxed);
        self.world.start(node);
        self.wait(1);
        let (env, dir) = (self.world.env(node), PathBuf::from(format!("/data/{log}")));
        let options = RepairOptions {
            give_up: true,
            ..RepairOptions::default()
        };
        let repairing =
            async move { repair(env.disk(), &dir, LogConfig::default(), Wall(0), options).await };
        let repaired = self.world.block_on(node, repairing).unwrap();
        self.world.kill(node);
        self.starts_no_broker.store(false, Ordering::Relaxed);
        repaired.unwrap().given_up.records.len()
    }

    fn rot(&mut self, path: &str, at: u64) {
        self.world.rot_at(self.nodes[1], path.as_ref(), at).unwrap();
    }

    fn commit_offset(&mut self, group: &str, topic: &Str, offset: i64) {
        let request = OffsetCommitRequest {
            group_id: Str::from(group),
            generation_id_or_member_epoch: -1,
            topics: vec![OffsetCommitRequestTopic {
                name: topic.clone(),
                partitions: vec![OffsetCommitRequestPartition {
                    committed_offset: offset,
                    ..Default::default()
                }],
                ..Default::default()
            }],
            ..Default::default()
        };
        let coordinator = self.coordinator_of_groups();
        let answer = self.ask(coordinator, request, 8);
        assert_eq!(answer.topics[0].partitions[0].error_code, 0);
    }

    fn coordinator_of_groups(&mut self) -> i32 {
        self.leader_and_isr(&Str::from("__consumer_offsets")).0
    }

    fn committed_offset(&mut self, group: &str, topic: &Str) -> Result<i64, ErrorCode> {
        let request = OffsetFetchRequest {
            group_id: Str::from(group),
            topics: Some(vec![OffsetFetchRequestTopic {
                name: topic.clone(),
                partition_indexes: vec![0],
            }]),
            ..Default::default()
        };
        let coordinator = self.coordinator_of_groups();
        let answer = self.ask(coordinator, request, 7);
        match ErrorCode(answer.error_code) {
            ErrorCode::NONE => Ok(answer.topics[0].partitions[0].committed_offset),
            error => Err(error),
        }
    }
}

const OFFSETS: &str = "/data/__consumer_offsets-0/00000000000000000000.log";

/// Broker 1 is down, and has a flipped bit in a commit between those of two other groups.
fn with_a_damaged_commit(replicas: &[i32]) -> (Cluster, Str) {
    let mut cluster = Cluster::new(&[
        ("offsets.topic.num.partitions", "1"),
        ("offsets.topic.replication.factor", "1"),
    ]);
    let topic = cluster.create("orders", &[2]);
    cluster.ask(1, FindCoordinatorRequest::default(), 3);
    cluster.wait(2_000);
    for replicas in [&[1], replicas] {
        cluster.reassign(&Str::from("__consumer_offsets"), replicas);
        cluster.wait(5_000);
    }
    for (group, offset) in [("a", 1), ("b", 2), ("c", 3), ("b", 4)] {
        cluster.commit_offset(group, &topic, offset);
    }
    // After so long, the journal has no copy.
    cluster.wait(40_000);
    cluster.world.kill(cluster.nodes[1]);
    cluster.rot(OFFSETS, 200);
    (cluster, topic)
}

#[test]
fn a_repair_gets_a_coordinator_running_with_the_intact_commits() {
    let (mut cluster, topic) = with_a_damaged_commit(&[1]);
    cluster.world.start(cluster.nodes[1]);
    cluster.wait(15_000);
    assert!(cluster.committed_offset("a", &topic).is_err());
    cluster.world.kill(cluster.nodes[1]);
    assert_eq!(cluster.repair("__consumer_offsets-0"), 1);
    cluster.world.start(cluster.nodes[1]);
    cluster.wait(15_000);
    let offsets = ["a", "b", "c"].map(|group| cluster.committed_offset(group, &topic));
    assert_eq!(offsets, [Ok(1), Ok(4), Ok(3)]);
}

#[test]
fn a_replica_copies_the_records_that_a_repair_has_given_up() {
    for repairs in [false, true] {
        let (mut cluster, _) = with_a_damaged_commit(&[1, 2]);
        assert!(!repairs || cluster.repair("__consumer_offsets-0") == 1);
        cluster.world.start(cluster.nodes[1]);
        cluster.wait(40_000);
        let offsets = Str::from("__consumer_offsets");
        assert_eq!(cluster.leader_and_isr(&offsets).1, [1, 2]);
        let [own, other] = [1, 2].map(|id| {
            let bytes = cluster
                .world
                .written_bytes(cluster.nodes[id], OFFSETS.as_ref());
            bytes[..400].to_vec()
        });
        assert_eq!(own, other);
    }
}

#[test]
fn a_replica_gets_the_producers_of_a_corrupt_snapshot_from_its_leader() {
    let mut cluster = Cluster::new(&[
        ("log.retention.ms", "1000"),
        ("log.retention.check.interval.ms", "200"),
    ]);
    let topic = cluster.create("orders", &[1, 2]);
    assert_eq!(cluster.produce_in_sequence(1, &topic, 0, 1), Ok(0));
    cluster.wait(5_000);
    cluster.world.kill(cluster.nodes[1]);
    cluster.rot("/data/orders-0/00000000000000000001.snapshot", 20);
    cluster.world.start(cluster.nodes[1]);
    cluster.wait(20_000);
    cluster.reassign(&topic, &[1]);
    cluster.wait(3_000);
    assert_eq!(cluster.produce_in_sequence(1, &topic, 0, 1), Ok(0));
}
