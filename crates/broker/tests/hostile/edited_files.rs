//! Operators edit the keys that must be equal on all nodes, and restart.

use broker::{BrokerConfig, Roles};
use metadata::findings::OVERRULED_SETTINGS;
use protocol::DescribeConfigsRequest;
use protocol::describe_configs_request::DescribeConfigsResource;

use crate::nodes::{Nodes, founder, joiner, single};
use crate::quorum::{with, with_snapshots};

const DURABILITY: &str = "ottla.durability";

fn start(seed: u64, count: i32, config: impl Fn(i32) -> BrokerConfig) -> Nodes {
    let mut nodes = Nodes::new(seed, 0, &config);
    nodes.process.has_file = true;
    (1..=count).for_each(|n| nodes.add(n, config(n)));
    (1..=count).for_each(|n| nodes.ready(n).unwrap());
    nodes
}

/// A setting of broker `n`.
fn value(nodes: &mut Nodes, n: i32, key: &str) -> String {
    let resources = vec![DescribeConfigsResource {
        resource_type: 4,
        resource_name: n.to_string().into(),
        configuration_keys: Some(vec![key.into()]),
    }];
    let request = DescribeConfigsRequest {
        resources,
        ..Default::default()
    };
    let entry = nodes.ask(n, request).results.remove(0).configs.remove(0);
    entry.value.unwrap().to_string()
}

fn voter(n: i32, durability: &str) -> BrokerConfig {
    with(with_snapshots(founder(n)), DURABILITY, durability)
}

#[test]
fn an_edit_holds_when_the_last_controller_has_started_with_it() {
    for seed in 1..=3 {
        let mut nodes = start(seed, 3, |n| voter(n, "synced"));
        nodes.create(1, "orders", 3);
        for n in 1..=2 {
            nodes.restart_with(n, voter(n, "replicated")).unwrap();
            nodes.pause(10_000);
            assert_eq!(value(&mut nodes, n, DURABILITY), "synced");
            assert!(value(&mut nodes, 3, OVERRULED_SETTINGS).contains("must agree"));
        }
        nodes.restart_with(3, voter(3, "replicated")).unwrap();
        assert_eq!(value(&mut nodes, 3, DURABILITY), "replicated");
        assert_eq!(value(&mut nodes, 3, OVERRULED_SETTINGS), "[]");
    }
}

#[test]
fn partitions_keep_their_leaders_if_all_nodes_return_with_an_edit() {
    for seed in 1..=3 {
        let mut nodes = start(seed, 3, |n| voter(n, "replicated"));
        nodes.create(1, "orders", 3);
        for n in 1..=3 {
            nodes.stop(n);
            nodes.configure(n, voter(n, "synced"));
        }
        (1..=3).for_each(|n| nodes.start(n));
        (1..=3).for_each(|n| nodes.ready(n).unwrap());
        nodes.pause(20_000);
        assert_eq!(value(&mut nodes, 1, DURABILITY), "synced");
        assert!(nodes.leaders(1, "orders").iter().all(|id| *id > 0));
    }
}

#[test]
fn the_file_of_a_broker_does_not_count_and_the_broker_says_so() {
    let config = |n| match n {
        1 => with(single(1), DURABILITY, "synced"),
        _ => {
            let mut config = with(joiner(n, 1), DURABILITY, "replicated");
            config.cluster.roles = Roles::Broker;
            config
        }
    };
    let mut nodes = start(1, 2, config);
    nodes.pause(2_000);
    assert_eq!(value(&mut nodes, 2, DURABILITY), "synced");
    let told = value(&mut nodes, 2, OVERRULED_SETTINGS);
    assert!(told.contains("only the files of the controllers"), "{told}");
    let edited = with(single(1), DURABILITY, "replicated");
    nodes.restart_with(1, edited).unwrap();
    nodes.pause(5_000);
    assert_eq!(value(&mut nodes, 2, DURABILITY), "replicated");
}
