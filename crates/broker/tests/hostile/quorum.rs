//! Nodes that found a cluster, join it, die, lose their disks, or do not belong to it.

use broker::{BrokerConfig, Roles};
use env::{Disk, Env};
use futures_util::FutureExt;
use protocol::alter_configs_request::AlterConfigsResource;
use protocol::{
    AlterConfigsRequest, ApiVersionsRequest, BrokerHeartbeatRequest, DescribeClusterRequest,
    InitProducerIdRequest, MetadataRequest, RemoveRaftVoterRequest, UnregisterBrokerRequest,
};
use types::{BrokerId, ErrorCode, Uuid};

use crate::nodes::{Nodes, founder, host, joiner, listener, single};
use crate::site::{OTHER_PORT, PORT, Wire};

pub fn with(mut config: BrokerConfig, key: &str, value: &str) -> BrokerConfig {
    config.static_configs.insert(key.into(), value.into());
    config
}

pub fn with_snapshots(config: BrokerConfig) -> BrokerConfig {
    let config = with(config, "controller.quorum.fetch.snapshot.max.bytes", "200");
    with(
        config,
        "metadata.log.max.record.bytes.between.snapshots",
        "300",
    )
}

fn producer_id(cluster: &mut Nodes, n: i32) -> i64 {
    let response = cluster.ask(
        n,
        InitProducerIdRequest {
            transactional_id: None,
            ..Default::default()
        },
    );
    assert_eq!(response.error_code, 0);
    response.producer_id
}

#[test]
fn leaders_move_at_once_when_a_process_ends() {
    for seed in 0..10 {
        let mut cluster = Nodes::new(seed, 3, founder);
        cluster.create(2, "orders", 3);
        for kills_controller in [true, false, true, true] {
            let controller = cluster.quorum(1).leader_id;
            let victim = if kills_controller {
                controller
            } else {
                controller % 3 + 1
            };
            cluster.kill(victim);
            cluster.pause(if kills_controller { 400 } else { 100 });
            let witness = victim % 3 + 1;
            assert_eq!(
                cluster
                    .ask(witness, DescribeClusterRequest::default())
                    .brokers
                    .len(),
                2,
                "seed {seed}"
            );
            let leaders = cluster.leaders(witness, "orders");
            assert!(
                !leaders.contains(&victim) && !leaders.contains(&-1),
                "seed {seed}: {leaders:?}"
            );
            cluster.start(victim);
            cluster.ready(victim).unwrap();
            cluster.pause(3_000);
        }
    }
}

#[test]
fn a_node_hands_over_before_it_stops_and_the_last_does_not_hang() {
    let mut cluster = Nodes::new(1, 3, founder);
    cluster.create(2, "orders", 3);
    assert!(cluster.stop(1) < 500);
    assert!(!cluster.leaders(2, "orders").contains(&1));
    assert!(cluster.stop(2) < 500);
    assert_eq!(cluster.leaders(3, "orders"), [3; 3]);
    assert!(cluster.stop(3) < 2_500);
}

#[test]
fn a_single_node_grows_to_three_and_can_then_be_lost() {
    let mut cluster = Nodes::new(1, 1, |n| with_snapshots(single(n)));
    cluster.create(1, "old", 1);
    for n in [2, 3] {
        cluster.add(n, joiner(n, n - 1));
    }
    cluster.pause(5_000);
    assert_eq!(cluster.voters(3).len(), 3);
    assert_eq!(cluster.leaders(3, "old"), [1; 3]);
    cluster.kill(1);
    cluster.pause(1_000);
    cluster.create(3, "new", 2);
    cluster.start(1);
    cluster.ready(1).unwrap();
    assert_eq!(cluster.leaders(1, "new").len(), 3);

    // Without its disk it knows of no cluster, but the leader finds it.
    cluster.pause(1_000);
    start_with_an_emptied_disk(&mut cluster, 1).unwrap();
    cluster.create(1, "old", 1);
    cluster.pause(1_500);
    let failure = cluster.take(1).failed().now_or_never().unwrap();
    assert!(matches!(*failure, broker::QuorumError::LostDisk));
    (1..=3).for_each(|n| cluster.kill(n));
    cluster.start(1);
    assert_eq!(cluster.ready(1), Err(failure.to_string()));
}

#[test]
fn a_client_that_asks_as_a_process_ends_is_told_the_new_leaders() {
    for victim in 1..=3 {
        let mut cluster = Nodes::new(1, 3, founder);
        cluster.create(2, "orders", 3);
        cluster.pause(1_000);
        cluster.kill(victim);
        let leaders = cluster.leaders(victim % 3 + 1, "orders");
        assert!(
            !leaders.contains(&victim) && !leaders.contains(&-1),
            "{leaders:?}"
        );
    }
}

#[test]
fn a_node_reports_no_success_for_a_change_that_it_has_not_applied() {
    let mut cluster = Nodes::new(1, 3, founder);
    let controller = cluster.quorum(1).leader_id;
    let asked = controller % 3 + 1;
    cluster.create(asked, "orders", 3);
    cluster
        .world
        .stall_disk(cluster.machines[&asked], 20_000_000_000);
    assert_eq!(
        cluster.delete(asked, "orders"),
        ErrorCode::REQUEST_TIMED_OUT
    );
    assert_eq!(cluster.leaders(controller, "orders"), [0; 0]);
}

#[test]
pub fn a_controller_that_may_be_replaced_confirms_no_unchanged_settings() {
    let mut cluster = Nodes::new(1, 3, founder);
    cluster.create(1, "orders", 3);
    let controller = cluster.quorum(1).leader_id;
    let reset = AlterConfigsRequest {
        resources: vec![AlterConfigsResource {
            resource_type: 2,
            resource_name: "orders".into(),
            configs: Vec::new(),
        }],
        validate_only: false,
    };
    for _ in 0..2 {
        assert_eq!(
            cluster.ask(controller, reset.clone()).responses[0].error_code,
            0
        );
    }
    cluster.mute(controller);
    assert_ne!(cluster.ask(controller, reset).responses[0].error_code, 0);
}

pub fn start_with_an_emptied_disk(cluster: &mut Nodes, n: i32) -> Result<(), String> {
    cluster.destroy(n);
    cluster.start(n);
    cluster.ready(n)
}

#[test]
fn every_voter_can_lose_its_disk_in_turn() {
    let mut cluster = Nodes::new(1, 3, |n| with_snapshots(founder(n)));
    cluster.create(2, "orders", 3);
    let before = cluster.voters(1);
    for n in 1..=3 {
        start_with_an_emptied_disk(&mut cluster, n).unwrap();
        cluster.pause(10_000);
        assert_ne!(cluster.voters(n)[&n], before[&n]);
        assert_eq!(cluster.leaders(n, "orders").len(), 3);
    }
}

#[test]
fn two_emptied_disks_found_nothing_and_the_survivor_recovers_the_quorum() {
    let mut cluster = Nodes::new(1, 3, founder);
    cluster.create(3, "orders", 3);
    // The replicas create their logs.
    cluster.pause(1_000);
    let (survivor, others) = (cluster.machines[&3], [1, 2]);
    // The survivor never learns of this block of producer ids.
    cluster.world.lose_power(survivor);
    cluster.kill(3);
    let used = producer_id(&mut cluster, 1);
    for n in others {
        cluster.destroy(n);
        cluster.start(n);
    }
    assert_eq!(cluster.ready(1).unwrap_err(), "still starting");
    cluster.start(3);
    assert_eq!(cluster.ready(3).unwrap_err(), "still starting");
    cluster.kill(3);

    assert_eq!(cluster.recover(3, &[], &[1, 2]).unwrap().topics, 1);
    cluster.start(3);
    (1..=3).for_each(|n| cluster.ready(n).unwrap());
    assert_eq!(cluster.leaders(3, "orders"), [3; 3]);
    assert!(producer_id(&mut cluster, 3) >= used + 1_000);
    cluster.pause(5_000);
    assert_eq!(cluster.voters(1).len(), 3);
}

#[test]
fn a_node_that_runs_during_a_recovery_must_start_again() {
    let mut cluster = Nodes::new(1, 3, founder);
    cluster.create(1, "orders", 3);
    cluster.pause(1_000);
    cluster.kill(3);
    cluster.destroy(2);
    cluster.pause(5_000);
    cluster.recover(3, &[], &[1, 2]).unwrap();
    cluster.start(3);
    cluster.pause(20_000);
    let failure = cluster.take(1).failed().now_or_never().unwrap();
    assert!(
        matches!(*failure, broker::QuorumError::Recovered),
        "{failure}"
    );
    cluster.kill(1);
    cluster.start(1);
    cluster.ready(1).unwrap();
}

/// Damages a file of a voter's metadata log. Returns whether logs of partitions were set aside.
pub fn sets_data_aside_after_damage(file: &str, offset: u64) -> bool {
    let mut cluster = Nodes::new(1, 3, |n| {
        with(founder(n), "controller.quorum.fetch.max.bytes", "1")
    });
    cluster.create(1, "orders", 3);
    let (before, disk) = (cluster.voters(1), cluster.machines[&1]);
    cluster.pause(1_000);
    cluster.damage(1, format!("/data/__cluster_metadata-0/{file}"), offset);
    cluster.kill(1);
    cluster.start(1);
    cluster.ready(1).unwrap();
    cluster.pause(5_000);
    assert_ne!(cluster.voters(2)[&1], before[&1]);
    cluster
        .world
        .files(disk)
        .keys()
        .any(|path| path.contains("orders") && path.contains("stray"))
}

#[test]
fn a_voter_with_damaged_metadata_returns_as_a_new_one_and_keeps_its_partitions() {
    assert!(!sets_data_aside_after_damage(
        "00000000000000000000.log",
        100
    ));
    assert!(!sets_data_aside_after_damage("quorum-state", 0));
}

#[test]
fn a_leader_with_a_damaged_snapshot_writes_another_for_a_new_node() {
    let mut cluster = Nodes::new(1, 1, |n| with_snapshots(single(n)));
    cluster.create(1, "orders", 1);
    cluster.pause(1_000);
    let disk = cluster.machines[&1];
    let newest = cluster
        .world
        .files(disk)
        .into_keys()
        .rfind(|path| path.ends_with(".checkpoint"));
    cluster.damage(1, newest.unwrap(), 70);
    cluster.add(2, joiner(2, 1));
    cluster.ready(2).unwrap();
}

#[test]
fn only_a_node_with_other_voters_starts_without_its_metadata_log() {
    for (mut cluster, starts) in [
        (Nodes::new(1, 1, single), false),
        (Nodes::new(1, 3, founder), true),
    ] {
        cluster.create(1, "orders", 1);
        cluster.pause(1_000);
        let disk = cluster.world.env(cluster.machines[&1]).disk().clone();
        let moving = async move {
            disk.rename("/data/__cluster_metadata-0".as_ref(), "/data/gone".as_ref())
                .await
        };
        cluster
            .world
            .block_on(cluster.machines[&1], moving)
            .unwrap()
            .unwrap();
        cluster.kill(1);
        cluster.start(1);
        assert_eq!(cluster.ready(1).is_ok(), starts);
    }
}

#[test]
pub fn a_removed_voter_leads_if_only_it_has_its_removal() {
    let mut cluster = Nodes::new(1, 2, |n| if n == 1 { single(1) } else { joiner(2, 1) });
    cluster.pause(3_000);
    let remove = RemoveRaftVoterRequest {
        cluster_id: None,
        voter_id: 2,
        voter_directory_id: cluster.voters(1)[&2],
    };
    cluster
        .world
        .stall_disk(cluster.machines[&1], 10_000_000_000);
    assert_eq!(
        cluster.ask(2, remove).error_code,
        ErrorCode::REQUEST_TIMED_OUT.0
    );
    cluster
        .world
        .lose_power_keeping(cluster.machines[&1], |_| false);
    for n in [1, 2] {
        cluster.kill(n);
        cluster.start(n);
    }
    cluster.ready(1).unwrap();
}

#[test]
fn a_controller_starts_from_a_snapshot_without_later_records() {
    let mut cluster = Nodes::new(1, 3, |n| {
        let mut config = with(founder(n), "metadata.log.max.snapshot.interval.ms", "1000");
        config.cluster.roles = Roles::Controller;
        config
    });
    cluster.pause(5_000);
    cluster.stop(2);
    cluster.start(2);
    cluster.ready(2).unwrap();
}

#[test]
fn a_voter_without_its_vote_returns_as_a_new_one() {
    let mut cluster = Nodes::new(1, 3, founder);
    let (before, node) = (cluster.voters(1), cluster.machines[&2]);
    let disk = cluster.world.env(node).disk().clone();
    let removing = async move {
        disk.remove_file("/data/__cluster_metadata-0/quorum-state".as_ref())
            .await
    };
    cluster.world.block_on(node, removing).unwrap().unwrap();
    cluster.kill(2);
    cluster.start(2);
    cluster.pause(10_000);
    assert_ne!(cluster.voters(1)[&2], before[&2]);
}

#[test]
fn a_wrong_epoch_or_address_does_no_lasting_harm() {
    use protocol::end_quorum_epoch_request::{PartitionData, TopicData};
    let mut cluster = Nodes::new(1, 3, |n| {
        let mut config = founder(n);
        config.cluster.roles = Roles::Controller;
        config
    });
    let partitions = vec![PartitionData {
        leader_epoch: i32::MAX,
        ..Default::default()
    }];
    let end = protocol::EndQuorumEpochRequest {
        cluster_id: founder(1).cluster_id.map(|id| id.as_str().into()),
        topics: vec![TopicData {
            topic_name: "__cluster_metadata".into(),
            partitions,
        }],
        ..Default::default()
    };
    assert_eq!(cluster.ask(2, end).topics[0].partitions[0].leader_epoch, 1);
    let update = protocol::UpdateRaftVoterRequest {
        cluster_id: None,
        voter_id: 2,
        voter_directory_id: cluster.voters(1)[&2],
        listeners: vec![protocol::update_raft_voter_request::Listener {
            name: "PLAINTEXT".into(),
            host: "elsewhere".into(),
            port: 1,
        }],
        ..Default::default()
    };
    assert_eq!(cluster.ask(1, update).error_code, 0);
    cluster.pause(2_000);
    let controllers = cluster.ask(
        1,
        protocol::DescribeClusterRequest {
            endpoint_type: 2,
            ..Default::default()
        },
    );
    assert_eq!(&*controllers.brokers[1].host, host(2));
}

#[test]
fn a_taken_id_and_another_cluster_are_refused() {
    let mut cluster = Nodes::new(1, 3, founder);
    let before = cluster.voters(1);
    // The id of the active controller, and that of another node.
    for (n, id) in [(4, 1), (5, 2)] {
        cluster.add(
            n,
            BrokerConfig {
                node_id: BrokerId(id),
                ..joiner(n, 3)
            },
        );
        let error = cluster.ready(n).unwrap_err();
        assert!(
            error.starts_with("another running node has the id"),
            "{error}"
        );
    }
    cluster.add(
        6,
        BrokerConfig {
            cluster_id: Some(Uuid([8; 16]).into()),
            ..joiner(6, 3)
        },
    );
    assert!(
        cluster
            .ready(6)
            .unwrap_err()
            .starts_with("this node belongs to cluster")
    );
    // A node that is a cluster of its own already.
    cluster.add(8, single(8));
    cluster.ready(8).unwrap();
    cluster.stop(8);
    cluster.add(
        9,
        BrokerConfig {
            node_id: BrokerId(8),
            ..joiner(9, 3)
        },
    );
    cluster.destroy(9);
    cluster.world.lose_power(cluster.machines[&8]);
    cluster
        .world
        .swap_disks(cluster.machines[&8], cluster.machines[&9]);
    cluster.start(9);
    assert!(
        cluster
            .ready(9)
            .unwrap_err()
            .starts_with("this node belongs to cluster")
    );
    let mut twin = BrokerConfig {
        cluster_id: founder(1).cluster_id,
        ..joiner(10, 3)
    };
    twin.cluster.voters.insert(twin.node_id, (host(10), PORT));
    cluster.add(10, twin);
    assert!(
        cluster
            .ready(10)
            .unwrap_err()
            .starts_with("this node would be the only voter")
    );
    let mut nameless = joiner(7, 3);
    nameless.cluster.host_name = None;
    cluster.add(7, nameless);
    assert!(
        cluster
            .ready(7)
            .unwrap_err()
            .ends_with("set advertised.listeners")
    );
    assert_eq!(cluster.voters(1), before);
}

#[test]
fn a_voter_is_removed_only_if_a_majority_of_the_rest_runs() {
    let mut cluster = Nodes::new(1, 3, founder);
    let remove = RemoveRaftVoterRequest {
        cluster_id: None,
        voter_id: 1,
        voter_directory_id: cluster.voters(1)[&1],
    };
    let refused = cluster.ask(2, UnregisterBrokerRequest { broker_id: 1 });
    assert_eq!(refused.error_code, ErrorCode::INVALID_REQUEST.0);
    cluster.kill(3);
    cluster.pause(3_000);
    assert_eq!(
        cluster.ask(2, remove.clone()).error_code,
        ErrorCode::REQUEST_TIMED_OUT.0
    );
    cluster.start(3);
    cluster.ready(3).unwrap();
    assert_eq!(cluster.ask(2, remove).error_code, 0);
    cluster.pause(10_000);
    assert!(cluster.voters(1).keys().eq(&[2, 3]));

    assert_eq!(
        cluster
            .ask(2, UnregisterBrokerRequest { broker_id: 1 })
            .error_code,
        0
    );
    let node = cluster.take(1);
    let failed = cluster
        .world
        .block_on(cluster.client, async move { node.failed().await });
    assert!(matches!(*failed.unwrap(), broker::QuorumError::Removed(_)));
}

#[test]
pub fn a_late_heartbeat_of_its_predecessor_only_delays_a_node() {
    let mut cluster = Nodes::new(1, 2, |n| {
        let mut config = if n == 1 { single(1) } else { joiner(2, 1) };
        config.cluster.roles = if n == 1 {
            Roles::Controller
        } else {
            Roles::Broker
        };
        config
    });
    cluster.pause(1_000);
    cluster.destroy(2);
    cluster.start(2);
    cluster.pause(6_000);
    let is_accepted = (0..20).any(|broker_epoch| {
        let late = BrokerHeartbeatRequest {
            broker_id: 2,
            broker_epoch,
            ..Default::default()
        };
        cluster.ask(1, late).error_code == 0
    });
    assert!(is_accepted);
    cluster.ready(2).unwrap();
}

/// KAFKA-14392.
#[test]
pub fn a_lost_heartbeat_is_repeated_within_the_session() {
    let mut cluster = Nodes::new(1, 1, single);
    let mut config = joiner(2, 1);
    config.cluster.roles = Roles::Broker;
    cluster.add(2, config);
    cluster.ready(2).unwrap();
    // Each call blocks half of the open connections. New ones work.
    (0..10).for_each(|_| {
        cluster
            .world
            .hold_back(cluster.machines[&2], 60_000_000_000)
    });
    for second in 0..20 {
        cluster.pause(1_000);
        let active = cluster.ask(1, protocol::DescribeClusterRequest::default());
        assert_eq!(active.brokers.len(), 2, "after {second} s");
    }
}

#[test]
fn dedicated_controllers_serve_only_their_own_listener() {
    let mut cluster = Nodes::new(1, 5, |n| {
        let mut config = founder(n);
        config
            .cluster
            .voters
            .values_mut()
            .for_each(|(_, port)| *port = OTHER_PORT);
        config.cluster.controller_listener = Some("CONTROLLER".into());
        config.cluster.roles = Roles::Broker;
        if n <= 3 {
            config.cluster.roles = Roles::Controller;
            config.listeners = vec![listener("CONTROLLER", OTHER_PORT)];
        }
        config
    });
    cluster.create(4, "orders", 2);
    assert_ne!(producer_id(&mut cluster, 4), producer_id(&mut cluster, 5));
    assert_eq!(cluster.quorum(5).observers.len(), 2);
    assert!(
        cluster
            .ask_at(1, OTHER_PORT, BrokerHeartbeatRequest::default())
            .is_some()
    );
    assert!(
        cluster
            .ask_at(1, OTHER_PORT, MetadataRequest::default())
            .is_none()
    );
    assert!(
        cluster
            .ask_at(4, PORT, BrokerHeartbeatRequest::default())
            .is_none()
    );
    cluster.kill(1);
    cluster.kill(4);
    cluster.pause(500);
    assert_eq!(cluster.leaders(5, "orders"), [5; 3]);
}

#[test]
fn clients_that_take_all_connections_keep_no_node_out() {
    let mut cluster = Nodes::new(1, 3, |n| {
        let mut config = founder(n);
        config.limits.open_files.connections = 20;
        config
    });
    cluster.kill(3);
    cluster.pause(1_000);
    let env = cluster.world.env(cluster.client);
    let storm = async move {
        let mut wires = Vec::new();
        for n in 0..100 {
            wires.push(Wire::at(&env, &host(1 + n % 2), PORT).await);
        }
        wires
    };
    let _wires = cluster.world.block_on(cluster.client, storm).unwrap();
    assert!(
        cluster
            .ask_at(1, PORT, ApiVersionsRequest::default())
            .is_none()
    );
    cluster.start(3);
    cluster.ready(3).unwrap();
    cluster.create(3, "orders", 3);
}
