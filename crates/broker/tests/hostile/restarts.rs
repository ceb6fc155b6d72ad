//! What clients see of a node that stops or starts among others.

use env::{Env, Spawner};
use protocol::MetadataRequest;

use crate::cluster::{Cluster, host};
use crate::nodes::{Nodes, founder};
use crate::site::{PORT, Wire};

#[test]
pub fn a_broker_stays_in_the_list_until_clients_know_its_successors() {
    let mut cluster = Nodes::new(1, 3, founder);
    cluster.create(1, "orders", 3);
    cluster.pause(2_000);
    let (node, env) = (cluster.take(3), cluster.world.env(cluster.machines[&3]));
    env.spawner().spawn("stop", node.stop(60_000));
    let listed = |cluster: &mut Nodes, n| cluster.ask(n, MetadataRequest::default()).brokers.len();
    for n in [3, 1] {
        assert!((0..100).any(|_| !cluster.leaders(n, "orders").contains(&3)));
        assert_eq!(listed(&mut cluster, n), 3, "node {n}");
    }
    cluster.pause(1_500);
    assert_eq!(listed(&mut cluster, 1), 2);
}

#[test]
fn a_client_waits_while_the_whole_cluster_starts() {
    let mut cluster = Nodes::new(1, 3, founder);
    (1..=3).for_each(|n| cluster.kill(n));
    cluster.start(1);
    cluster.pause(1_000);
    let began = cluster.world.now_ns();
    assert!(
        cluster
            .ask_at(1, PORT, MetadataRequest::default())
            .is_none()
    );
    assert_eq!((cluster.world.now_ns() - began) / 1_000_000_000, 10);
}

#[test]
pub fn a_broker_that_starts_slowly_sends_clients_to_the_others() {
    let mut cluster = Cluster::new(&[]);
    let topic = cluster.create("orders", &[1, 2]);
    cluster.world.kill(cluster.nodes[2]);
    *cluster.descriptors[2].slow_dir.lock().unwrap() = Some("/data/orders-0".into());
    cluster.wait(1_000);
    cluster.world.start(cluster.nodes[2]);
    // Two slow reads come before it knows of the other brokers.
    cluster.wait(750);
    let (env, began) = (cluster.world.env(cluster.client), cluster.now_ms());
    let asking = async move {
        let mut wire = Wire::at(&env, &host(2), PORT).await;
        wire.ask(&MetadataRequest::default(), 12, 60_000).await
    };
    assert!(
        cluster
            .world
            .block_on(cluster.client, asking)
            .unwrap()
            .is_none()
    );
    assert!(cluster.now_ms() - began < 200);
    cluster.wait(10_000);
    assert_eq!(cluster.leader_and_isr(&topic).1, [1, 2]);
}

#[test]
pub fn a_client_is_not_sent_to_a_coordinator_that_has_just_died() {
    let mut cluster = Cluster::new(&[("offsets.topic.num.partitions", "1")]);
    let find = |cluster: &mut Cluster, broker| {
        let request = protocol::FindCoordinatorRequest::default();
        cluster.ask(broker, request, 3).node_id
    };
    find(&mut cluster, 1);
    cluster.wait(1_000);
    let dead = find(&mut cluster, 1);
    cluster.world.stall_disk(cluster.nodes[0], 100_000_000);
    cluster.world.kill(cluster.nodes[dead as usize]);
    let next = find(&mut cluster, dead % 3 + 1);
    assert!(next > 0 && next != dead, "{next}");
}

#[test]
pub fn a_tool_that_asks_about_one_topic_after_the_other_seldom_waits() {
    let mut cluster = Cluster::new(&[]);
    let request = crate::site::make(&cluster.create("orders", &[1]));
    let (env, began) = (cluster.world.env(cluster.client), cluster.now_ms());
    let asking = async move {
        let mut wire = Wire::at(&env, &host(1), PORT).await;
        for _ in 0..100 {
            wire.ask(&request, 12, 1_000).await.expect("an answer");
        }
    };
    cluster.world.block_on(cluster.client, asking).unwrap();
    assert!(cluster.now_ms() - began < 300);
}

#[test]
pub fn new_topics_do_not_keep_a_starting_broker_out() {
    let mut cluster = Cluster::new(&[]);
    let topic = cluster.create("orders", &[1, 2]);
    cluster.world.kill(cluster.nodes[2]);
    *cluster.descriptors[2].late_file.lock().unwrap() = Some("/data/orders-0/log-state".into());
    cluster.wait(1_000);
    cluster.world.start(cluster.nodes[2]);
    cluster.wait(5_000);
    // One log that takes long stands for many that follow each other.
    *cluster.descriptors[2].hung_dir.lock().unwrap() = Some("/data/new-0".into());
    cluster.create("new", &[1, 2]);
    assert_eq!(cluster.leader_and_isr(&topic).1, [1]);
    cluster.wait(40_000);
    assert_eq!(cluster.leader_and_isr(&topic).1, [1, 2]);
}
