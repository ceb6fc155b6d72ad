//! The disk of a voter goes back to an earlier snapshot, or a recovery of the quorum passes over a node.

use broker::{BrokerConfig, QuorumError, Roles};
use env::{Disk, Env};
use futures_util::FutureExt;

use crate::nodes::{Nodes, founder, joiner, single};
use crate::quorum::with_snapshots;

fn restart(cluster: &mut Nodes, n: i32) {
    cluster.start(n);
    cluster.ready(n).unwrap();
    cluster.pause(1_000);
}

/// Nodes 1 and 3 commit the topic `orders` while node 2 is down. Then all are down, and node 3 has a
/// disk from before the topic.
fn only_node_1_has_a_topic(seed: u64, config: impl Fn(i32) -> BrokerConfig) -> Nodes {
    let mut cluster = Nodes::new(seed, 3, config);
    cluster.pause(1_000);
    cluster.lose_power(3);
    let restore = cluster.world.snapshot_disk(cluster.machines[&3]);
    restart(&mut cluster, 3);
    cluster.kill(2);
    cluster.pause(1_000);
    cluster.create(1, "orders", 2);
    cluster.pause(2_000);
    cluster.lose_power(1);
    cluster.lose_power(3);
    restore(&mut cluster.world);
    cluster
}

#[test]
pub fn an_old_voter_elects_nobody_past_a_fuller_one() {
    for (seed, late_ms) in [0, 500, 3_000, 7_000].into_iter().enumerate() {
        let mut cluster = only_node_1_has_a_topic(seed as u64, founder);
        (2..=3).for_each(|n| cluster.start(n));
        cluster.pause(late_ms);
        cluster.start(1);
        (1..=3).for_each(|n| cluster.ready(n).unwrap());
        assert_eq!(cluster.leaders(2, "orders").len(), 3, "{late_ms} ms");
    }
}

/// Nodes 2 and 3 have gone on without `orders`, and node 1 has refused to follow them.
fn forked(config: impl Fn(i32) -> BrokerConfig) -> Nodes {
    let mut cluster = only_node_1_has_a_topic(1, config);
    (2..=3).for_each(|n| cluster.start(n));
    (2..=3).for_each(|n| cluster.ready(n).unwrap());
    // The new log becomes the longer one.
    (0..5).for_each(|n| cluster.create(2, &format!("new-{n}"), 2));
    cluster.pause(2_000);
    for _ in 0..2 {
        cluster.start(1);
        let error = cluster.ready(1).unwrap_err();
        assert!(error.contains("has lost committed metadata"), "{error}");
        cluster.kill(1);
    }
    assert!(cluster.has_file(1, &["/data/orders-0/"]));
    assert_eq!(cluster.faulty_metadata_files(1), ["quorum-ahead"]);
    cluster
}

#[test]
fn a_fuller_voter_that_returns_too_late_keeps_all_until_an_operator_gives_it_up() {
    for config in [founder, |n| with_snapshots(founder(n))] {
        let mut cluster = forked(config);
        cluster.repair_metadata(1).unwrap();
        restart(&mut cluster, 1);
        assert_eq!(cluster.leaders(1, "new-4").len(), 3);
        assert!(cluster.has_file(1, &["orders", "stray"]));
        assert!(cluster.has_file(1, &["__cluster_metadata", "stray"]));
    }
}

#[test]
fn a_cluster_can_go_back_to_the_metadata_of_the_fuller_voter() {
    let mut cluster = forked(founder);
    (2..=3).for_each(|n| cluster.kill(n));
    assert_eq!(cluster.recover(1, &[2, 3], &[]).unwrap().node.0, 1);
    (1..=3).for_each(|n| cluster.start(n));
    (1..=3).for_each(|n| cluster.ready(n).unwrap());
    cluster.pause(5_000);
    assert_eq!(cluster.leaders(2, "orders").len(), 3);
    assert!(cluster.has_file(2, &["new-4", "stray"]));
    assert_eq!(cluster.voters(1).len(), 3);
}

#[test]
fn a_disk_from_before_the_cluster_grew_leads_no_second_quorum() {
    for has_mark in [false, true] {
        let mut cluster = Nodes::new(1, 0, single);
        cluster.process.peers_mark = has_mark.then(|| "/state/voters".into());
        cluster.add(1, single(1));
        cluster.process.peers_mark = None;
        cluster.ready(1).unwrap();
        cluster.stop(1);
        let restore = cluster.world.snapshot_disk(cluster.machines[&1]);
        restart(&mut cluster, 1);
        (2..=3).for_each(|n| cluster.add(n, joiner(n, 1)));
        cluster.pause(5_000);
        cluster.lose_power(1);
        let mark = (cluster.world).durable_bytes(cluster.machines[&1], "/state/voters".as_ref());
        restore(&mut cluster.world);
        if let Some(mark) = mark {
            // It is on another disk.
            cluster.with_disk(1, |env| async move {
                env.disk().create_dir_all("/state".as_ref()).await.unwrap();
                let path = "/state/voters".as_ref();
                (storage::format::files::replace_durably(env.disk(), path, mark).await).unwrap();
            });
        }
        cluster.pause(3_000);
        cluster.start(1);
        if has_mark {
            let error = cluster.ready(1).unwrap_err();
            assert!(error.contains("--join node-2:9092,node-3:9092"), "{error}");
        } else {
            cluster.pause(5_000);
            let error = (cluster.ready(1).err())
                .unwrap_or_else(|| cluster.take(1).failed().now_or_never().unwrap().to_string());
            assert_eq!(error, QuorumError::LostDisk.to_string());
        }
    }
}

/// Voter 3 lacks the topic `orders`, broker 4 has it, and the other voters are destroyed.
fn a_broker_has_the_newest_metadata() -> Nodes {
    let mut cluster = Nodes::new(1, 4, |n| {
        let mut config = founder(n);
        config.cluster.roles = if n == 4 {
            Roles::Broker
        } else {
            Roles::Combined
        };
        config
    });
    cluster.kill(3);
    cluster.pause(1_000);
    cluster.create(4, "orders", 3);
    cluster.pause(2_000);
    (1..=2).for_each(|n| cluster.destroy(n));
    cluster
}

#[test]
fn a_recovery_uses_the_newest_metadata_of_all_survivors() {
    // The node that becomes the voter may have no disk left.
    for (n, survivors, lost) in [(3, &[4][..], &[1, 2][..]), (1, &[3, 4], &[2])] {
        let mut cluster = a_broker_has_the_newest_metadata();
        cluster.kill(4);
        let refusal = cluster.recover(3, &[], &[1, 2]).unwrap_err();
        assert!(refusal.starts_with("nodes 4 may have newer"), "{refusal}");
        assert_eq!(cluster.recover(n, survivors, lost).unwrap().node.0, 4);
        (1..=4).for_each(|n| cluster.start(n));
        (1..=4).for_each(|n| cluster.ready(n).unwrap());
        assert_eq!(cluster.leaders(3, "orders"), [4; 3]);
    }
}

#[test]
fn a_running_node_that_a_recovery_has_passed_over_stops_and_keeps_its_logs() {
    let mut cluster = a_broker_has_the_newest_metadata();
    assert_eq!(cluster.recover(3, &[], &[1, 2, 4]).unwrap().topics, 0);
    cluster.start(3);
    cluster.pause(20_000);
    let failure = cluster.take(4).failed().now_or_never().unwrap();
    assert!(matches!(*failure, QuorumError::Ahead { .. }), "{failure}");
    cluster.kill(4);
    cluster.repair_metadata(4).unwrap();
    restart(&mut cluster, 4);
    assert!(cluster.has_file(4, &["orders", "stray"]));
}

#[test]
fn later_snapshots_do_not_hide_that_a_recovery_has_passed_over_a_node() {
    let mut cluster = a_broker_has_the_newest_metadata();
    cluster.kill(4);
    cluster.recover(3, &[], &[1, 2, 4]).unwrap();
    restart(&mut cluster, 3);
    (0..10).for_each(|n| cluster.create(3, &format!("new-{n}"), 1));
    cluster.stop(3);
    restart(&mut cluster, 3);
    cluster.start(4);
    let error = cluster.ready(4).unwrap_err();
    assert!(error.contains("has lost committed metadata"), "{error}");
}
