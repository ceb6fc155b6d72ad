//! Replicas whose logs are damaged or gone.

use env::{Disk, Env};
use protocol::Str;
use records::{BatchBuilder, Codec};
use types::{ErrorCode, TimestampMs};

use crate::answers::produce;
use crate::cluster::Cluster;

const RECORD_BYTES: usize = 10_000;

use crate::replication::{has_records, with_cold_topic};

#[test]
pub fn a_damaged_leader_resigns_and_repairs_its_log() {
    let (mut cluster, topic) = with_cold_topic(&[1, 2, 3]);
    let log = cluster.log(1, &topic);
    cluster.damage(1, &topic, 4);
    let failed = cluster.fetch(1, &topic, 4, "");
    assert_eq!(ErrorCode(failed.error_code), ErrorCode::KAFKA_STORAGE_ERROR);
    cluster.wait(3_000);
    assert_eq!(cluster.leader_and_isr(&topic), (2, vec![1, 2, 3]));
    assert!(cluster.log(1, &topic) == log);
}

#[test]
pub fn a_repair_brings_no_deleted_key_back() {
    let mut cluster = Cluster::new(&[
        ("ottla.log.cache.bytes", "0"),
        ("log.cleaner.backoff.ms", "100"),
    ]);
    let topic = cluster.create("table", &[1, 2]);
    // Only broker 2 compacts.
    cluster.configure(
        (4, "1".into()),
        "log.cleaner.min.compaction.lag.ms",
        &(1_i64 << 60).to_string(),
    );
    cluster.configure((4, "2".into()), "log.roll.ms", "100");
    cluster.set(Some(&topic), "min.cleanable.dirty.ratio", "0");
    cluster.set(Some(&topic), "message.timestamp.type", "LogAppendTime");
    cluster.set(Some(&topic), "cleanup.policy", "compact");
    cluster.set(Some(&topic), "delete.retention.ms", "100");
    let value = Some(&[7; RECORD_BYTES][..]);
    for (key, value) in [
        (b"gone", value),
        (b"hurt", value),
        (b"gone", None),
        (b"next", value),
        (b"last", value),
    ] {
        let (mut batch, mut request) = (BatchBuilder::new(Codec::None), produce(&topic, 0));
        batch.append(TimestampMs(1_000), Some(key), value, &[]);
        request.topic_data[0].partition_data[0].records = Some(batch.build().into());
        cluster.ask(1, request, 12);
        cluster.wait(1_000);
    }
    let mentions = |cluster: &mut Cluster| {
        let log = cluster.log(1, &topic).unwrap();
        [b"gone", b"hurt"].map(|key| log.windows(4).filter(|it| it == key).count())
    };
    assert_eq!(mentions(&mut cluster), [2, 1]);
    cluster.damage(1, &topic, 1);
    cluster.fetch(1, &topic, 1, "");
    cluster.wait(3_000);
    assert_eq!(cluster.leader_and_isr(&topic), (2, vec![1, 2]));
    assert_eq!(mentions(&mut cluster), [0, 1]);
}

#[test]
fn a_repair_never_cuts_the_last_good_copy() {
    let (mut cluster, topic) = with_cold_topic(&[1, 2]);
    cluster.damage(1, &topic, 2);
    cluster.damage(2, &topic, 7);
    let log = cluster.log(1, &topic);
    cluster.fetch(1, &topic, 2, "");
    cluster.wait(10_000);
    assert_eq!(cluster.leader_and_isr(&topic), (2, vec![2]));
    assert!(cluster.log(1, &topic) == log);
}

/// Stops both replicas, and starts first the one that `harm` has hit. Returns whether the last
/// record can still be read.
fn survives(harm: impl FnOnce(&mut Cluster, &Str)) -> bool {
    let (mut cluster, topic) = with_cold_topic(&[1, 2]);
    cluster.set(Some(&topic), "min.insync.replicas", "2");
    // The last record is the only one of its epoch.
    cluster.world.kill(cluster.nodes[1]);
    cluster.world.start(cluster.nodes[1]);
    cluster.wait(5_000);
    assert_eq!(cluster.produce(2, &topic), ErrorCode::NONE);
    cluster.wait(2_000);
    harm(&mut cluster, &topic);
    for broker in [1, 2] {
        cluster.world.kill(cluster.nodes[broker]);
    }
    for broker in [1, 2] {
        cluster.wait(5_000);
        cluster.world.start(cluster.nodes[broker]);
    }
    cluster.wait(10_000);
    let (leader, isr) = cluster.leader_and_isr(&topic);
    isr == [1, 2] && has_records(&cluster.fetch(leader, &topic, 10, ""))
}

fn survives_a_missing_directory() -> bool {
    survives(|cluster, topic| {
        let (node, dir) = (cluster.nodes[1], format!("/data/{topic}-0"));
        let moving = cluster
            .world
            .env(node)
            .disk()
            .rename(dir.as_ref(), "/gone".as_ref());
        cluster.world.block_on(node, moving).unwrap().unwrap();
    })
}

pub fn survives_damage_of_a_whole_epoch() -> bool {
    survives(|cluster, topic| cluster.damage(1, topic, 10))
}

#[test]
pub fn a_damaged_leader_admits_no_follower_that_it_cannot_compare() {
    let (mut cluster, topic) = with_cold_topic(&[1, 2]);
    cluster.set(Some(&topic), "min.insync.replicas", "1");
    // Only node 1 gets this record.
    cluster.world.cut_link(cluster.nodes[1], cluster.nodes[2]);
    cluster.world.cut_link(cluster.nodes[2], cluster.nodes[1]);
    let mut request = produce(&topic, RECORD_BYTES);
    request.acks = 1;
    cluster.ask(1, request, 12);
    cluster.wait(2_000);
    cluster.world.kill(cluster.nodes[1]);
    cluster.world.heal();
    cluster.wait(15_000);
    // Node 2 commits another one at that offset. It is the only one of its epoch.
    assert_eq!(cluster.produce(2, &topic), ErrorCode::NONE);
    cluster.wait(2_000);
    cluster.damage(2, &topic, 10);
    cluster.world.kill(cluster.nodes[2]);
    for broker in [2, 1] {
        cluster.world.start(cluster.nodes[broker]);
        cluster.wait(10_000);
    }
    assert_eq!(cluster.leader_and_isr(&topic), (2, vec![2]));
}

#[test]
fn a_follower_of_the_same_epoch_joins_a_damaged_leader_and_repairs_it() {
    let (mut cluster, topic) = with_cold_topic(&[1, 2]);
    cluster.set(Some(&topic), "min.insync.replicas", "1");
    cluster.world.kill(cluster.nodes[2]);
    cluster.wait(15_000);
    cluster.damage(1, &topic, 9);
    assert!(!has_records(&cluster.fetch(1, &topic, 9, "")));
    cluster.world.start(cluster.nodes[2]);
    cluster.wait(10_000);
    let (leader, isr) = cluster.leader_and_isr(&topic);
    assert_eq!(isr, [1, 2]);
    assert!(has_records(&cluster.fetch(leader, &topic, 9, "")));
}

#[test]
fn a_replica_without_its_log_does_not_lead() {
    assert!(survives_a_missing_directory());
}

#[test]
pub fn the_last_eligible_replica_without_its_log_does_not_lead() {
    lose_the_last_eligible_log("synced");
    // After a crash, such a replica is only the last known one.
    lose_the_last_eligible_log("replicated");
}

fn lose_the_last_eligible_log(durability: &str) {
    let (mut cluster, topic) = with_cold_topic(&[1, 2]);
    cluster.set(Some(&topic), "ottla.durability", durability);
    let (node, dir) = (cluster.nodes[1], format!("/data/{topic}-0"));
    cluster.world.kill(cluster.nodes[2]);
    cluster.wait(15_000);
    let moving = cluster
        .world
        .env(node)
        .disk()
        .rename(dir.as_ref(), "/gone".as_ref());
    cluster.world.block_on(node, moving).unwrap().unwrap();
    cluster.world.kill(node);
    for broker in [1, 2] {
        cluster.world.start(cluster.nodes[broker]);
        cluster.wait(10_000);
        assert_ne!(cluster.leader_and_isr(&topic).0, 1);
    }
    assert_eq!(cluster.leader_and_isr(&topic), (2, vec![1, 2]));
    assert!(has_records(&cluster.fetch(2, &topic, 9, "")));
}

/// The way out that `docs/operating/cluster.md` describes.
#[test]
fn an_unclean_election_chooses_the_longest_log_and_replaces_a_damaged_one() {
    let (mut cluster, topic) = with_cold_topic(&[1, 2, 3]);
    cluster.set(Some(&topic), "min.insync.replicas", "1");
    for broker in [2, 3] {
        cluster.world.kill(cluster.nodes[broker]);
        cluster.wait(15_000);
        cluster.fill(&topic, 2);
    }
    cluster.wait(2_000);
    cluster.damage(1, &topic, 12);
    cluster.world.kill(cluster.nodes[1]);
    cluster.world.start(cluster.nodes[2]);
    cluster.world.start(cluster.nodes[3]);
    cluster.wait(15_000);
    assert_eq!(cluster.leader_and_isr(&topic).0, -1);
    cluster.elect_uncleanly();
    cluster.world.start(cluster.nodes[1]);
    cluster.wait(10_000);
    assert_eq!(cluster.leader_and_isr(&topic), (3, vec![1, 2, 3]));
    assert!(has_records(&cluster.fetch(3, &topic, 11, "")));
}

#[test]
fn a_damaged_leader_makes_no_follower_cut_good_records() {
    assert!(survives_damage_of_a_whole_epoch());
}
