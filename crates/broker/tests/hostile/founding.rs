//! A cluster is founded in spite of faults, and only once.

use broker::{BrokerConfig, QuorumError, Roles};
use futures_util::FutureExt;
use protocol::{RemoveRaftVoterRequest, UnregisterBrokerRequest};

use crate::nodes::{Nodes, founder, joiner, single};

#[test]
pub fn a_crash_at_any_time_of_the_founding_only_delays_it() {
    // The moment that matters is short, so each time gets two schedules.
    for seed in 0..240 {
        let ms = seed % 120;
        let mut cluster = Nodes::new(seed, 0, founder);
        (1..=3).for_each(|n| cluster.add(n, founder(n)));
        cluster.pause(ms);
        cluster.lose_power(1);
        cluster.start(1);
        assert_eq!(cluster.ready(1), Ok(()), "after {ms} ms");
    }
}

fn damage_the_vote(cluster: &mut Nodes, n: i32) {
    cluster.damage(n, "/data/__cluster_metadata-0/quorum-state".into(), 0);
    cluster.kill(n);
}

#[test]
pub fn damage_allows_a_founding_only_before_the_first_one() {
    let controller = |n| {
        let mut config = founder(n);
        config.cluster.roles = Roles::Controller;
        config
    };
    let mut cluster = Nodes::new(1, 0, controller);
    cluster.add(1, controller(1));
    cluster.pause(500);
    damage_the_vote(&mut cluster, 1);
    cluster.start(1);
    cluster.pause(500);
    cluster.kill(1);
    cluster.start(1);
    (2..=3).for_each(|n| cluster.add(n, controller(n)));
    cluster.ready(1).unwrap();

    cluster.pause(1_000);
    (1..=3).for_each(|n| damage_the_vote(&mut cluster, n));
    (1..=3).for_each(|n| cluster.start(n));
    assert_eq!(cluster.ready(1).unwrap_err(), "still starting");
}

/// Node 1 founds a cluster alone, and two nodes join it.
fn grown(joiners: Roles, has_id: bool) -> Nodes {
    let config = |n| {
        let mut config = if n == 1 { single(1) } else { joiner(n, 1) };
        config.cluster.roles = if n == 1 { Roles::Combined } else { joiners };
        config.cluster.is_reachable = true;
        BrokerConfig {
            cluster_id: founder(1).cluster_id.filter(|_| has_id),
            ..config
        }
    };
    let mut cluster = Nodes::new(1, 3, config);
    cluster.pause(2_000);
    cluster
}

#[test]
fn an_emptied_founder_serves_no_client() {
    for joiners in [Roles::Combined, Roles::Broker] {
        for has_id in [false, true] {
            let mut cluster = grown(joiners, has_id);
            // If there are other voters, one of them leads afterwards.
            cluster.kill(1);
            cluster.pause(1_000);
            cluster.start(1);
            cluster.ready(1).unwrap();
            for down_ms in [0, 100, 700, 20_000] {
                cluster.kill(1);
                cluster.world.empty_disk(cluster.machines[&1]);
                cluster.pause(down_ms);
                cluster.start(1);
                let expected = Err(QuorumError::LostDisk.to_string());
                assert_eq!(
                    cluster.ready(1),
                    expected,
                    "{joiners:?}, {has_id}, {down_ms} ms"
                );
            }
        }
    }
}

#[test]
fn a_node_that_has_had_peers_founds_no_cluster_while_they_are_down() {
    let mut cluster = Nodes::new(1, 0, single);
    cluster.process.peers_mark = Some("/state/voters".into());
    cluster.add(1, single(1));
    cluster.process.peers_mark = None;
    let loses_its_directory = |cluster: &mut Nodes| {
        cluster.pause(3_000);
        cluster
            .machines
            .clone()
            .into_keys()
            .for_each(|n| cluster.kill(n));
        assert!(
            cluster
                .world
                .lose_directory(cluster.machines[&1], "/data".as_ref())
        );
        cluster.start(1);
        cluster.ready(1)
    };
    // As long as it is alone, it formats itself.
    assert_eq!(loses_its_directory(&mut cluster), Ok(()));
    (2..=3).for_each(|n| cluster.add(n, joiner(n, 1)));
    let error = loses_its_directory(&mut cluster).unwrap_err();
    assert!(error.contains("--join node-2:9092,node-3:9092"), "{error}");
    assert!(!cluster.has_file(1, &["/data/"]));
    cluster.kill(1);
    cluster.configure(1, joiner(1, 2));
    (1..=3).for_each(|n| cluster.start(n));
    cluster.ready(1).unwrap();
}

#[test]
fn only_its_own_cluster_id_stops_a_founder_that_has_long_been_in_use() {
    for has_id in [false, true] {
        let mut cluster = grown(Roles::Combined, has_id);
        (2..=3).for_each(|n| cluster.kill(n));
        crate::quorum::start_with_an_emptied_disk(&mut cluster, 1).unwrap();
        // Its new log is longer than the old one.
        (0..10).for_each(|n| cluster.create(1, &format!("topic-{n}"), 1));
        cluster.pause(40_000);
        (2..=3).for_each(|n| cluster.start(n));
        cluster.pause(5_000);
        assert_eq!(cluster.take(1).failed().now_or_never().is_some(), has_id);
    }
}

#[test]
pub fn the_last_voter_starts_although_a_node_names_an_old_leader() {
    let mut cluster = Nodes::new(1, 3, founder);
    let voters = cluster.voters(1);
    assert_eq!(cluster.quorum(1).leader_id, 1);
    cluster
        .world
        .cut_link(cluster.machines[&1], cluster.machines[&3]);
    for voter_id in [3, 1] {
        let remove = RemoveRaftVoterRequest {
            cluster_id: None,
            voter_id,
            voter_directory_id: voters[&voter_id],
        };
        assert_eq!(cluster.ask(1, remove).error_code, 0);
    }
    cluster.kill(2);
    cluster.start(2);
    cluster.ready(2).unwrap();
}

/// Dedicated controllers, and broker 9, which has a topic and is down.
fn with_a_stopped_broker(controllers: i32) -> Nodes {
    let config = |n, roles| {
        let mut config = founder(n);
        config.cluster.voters.retain(|id, _| id.0 <= controllers);
        config.cluster.roles = roles;
        config
    };
    let mut cluster = Nodes::new(1, controllers, |n| config(n, Roles::Controller));
    cluster.add(9, config(9, Roles::Broker));
    cluster.ready(9).unwrap();
    cluster.create(9, "orders", 1);
    cluster.pause(1_000);
    cluster.stop(9);
    cluster
}

#[test]
pub fn a_broker_does_not_follow_a_second_founding() {
    for controllers in [1, 3] {
        let mut cluster = with_a_stopped_broker(controllers);
        // After a restart, the new log has a later epoch than that of the broker.
        for end in [Nodes::destroy, Nodes::kill] {
            (1..=controllers).for_each(|n| end(&mut cluster, n));
            (1..=controllers).for_each(|n| cluster.start(n));
            (1..=controllers).for_each(|n| cluster.ready(n).unwrap());
        }
        // The first start leaves the broker's metadata as they were.
        for _ in 0..2 {
            cluster.start(9);
            let error = cluster.ready(9).unwrap_err();
            assert!(error.contains("founded again"), "{error}");
            cluster.kill(9);
        }
    }
}

#[test]
fn a_broker_that_refuses_a_new_founder_stops_it() {
    let mut cluster = with_a_stopped_broker(1);
    crate::quorum::start_with_an_emptied_disk(&mut cluster, 1).unwrap();
    cluster.start(9);
    cluster.ready(9).unwrap_err();
    cluster.pause(1_000);
    assert!(cluster.take(1).failed().now_or_never().is_some());
}

#[test]
fn a_broker_returns_after_all_voters_were_replaced() {
    let mut cluster = with_a_stopped_broker(3);
    let old = cluster.voters(1);
    for n in 1..=3 {
        crate::quorum::start_with_an_emptied_disk(&mut cluster, n).unwrap();
        cluster.pause(10_000);
        assert_ne!(cluster.voters(1)[&n], old[&n]);
    }
    cluster.start(9);
    cluster.ready(9).unwrap();
    assert_eq!(cluster.leaders(9, "orders"), [9; 3]);
}

#[test]
fn a_broker_returns_after_it_was_removed() {
    let mut cluster = with_a_stopped_broker(3);
    let removed = cluster.ask(1, UnregisterBrokerRequest { broker_id: 9 });
    assert_eq!(removed.error_code, 0, "{removed:?}");
    cluster.start(9);
    cluster.ready(9).unwrap();
}

#[test]
fn nodes_of_a_dynamic_quorum_that_nobody_has_formatted_name_the_command() {
    for cluster_id in [None, founder(1).cluster_id] {
        let lines = crate::queues::Lines::default();
        let _logging = tracing::subscriber::set_default(lines.clone());
        let mut cluster = Nodes::new(1, 0, founder);
        for n in 1..=2 {
            let mut config = crate::nodes::joiner(n, 3 - n);
            config.cluster_id = cluster_id;
            cluster.add(n, config);
        }
        cluster.pause(15_000);
        let lines = lines.0.lock().unwrap();
        let names_it =
            |line: &String| line.contains("ottla format") && line.contains("--standalone");
        assert!(lines.iter().any(names_it), "{lines:#?}");
    }
}
