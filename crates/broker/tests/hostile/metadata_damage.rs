//! One file of a node's metadata is damaged or missing.

use env::{Disk, Env, File, OpenOptions};

use crate::answers::produce;
use crate::nodes::{Nodes, founder, host, joiner, single};
use crate::queues::Lines;
use crate::site::{PORT, Wire};
use crate::stopped::METADATA;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    /// The first block is overwritten.
    Garbage,
    Missing,
}

fn harm(cluster: &mut Nodes, n: i32, path: &str, fault: Fault) {
    let len = cluster.world.file_len(cluster.machines[&n], path.as_ref());
    let path = std::path::PathBuf::from(path);
    let harmed = cluster.with_disk(n, |env| async move {
        if fault == Fault::Missing {
            return env.disk().remove_file(&path).await;
        }
        let file = env.disk().open(&path, OpenOptions::CREATE).await?;
        let garbage = vec![7; len.min(4096) as usize];
        file.write_at(0, vec![garbage.into()]).await
    });
    harmed.unwrap();
}

/// Writes a record to the first partition of `orders` on node 1. Returns its offset.
fn write(cluster: &mut Nodes) -> i64 {
    let env = cluster.world.env(cluster.client);
    let writing = async move {
        let mut wire = Wire::at(&env, &host(1), PORT).await;
        wire.ask(&produce(&"orders".into(), 10), 9, 5_000).await
    };
    let response = cluster.world.block_on(cluster.client, writing);
    let response = response.unwrap().unwrap();
    let partition = &response.responses[0].partition_responses[0];
    assert_eq!(partition.error_code, 0);
    partition.base_offset
}

fn files_of_metadata(cluster: &Nodes) -> Vec<String> {
    let is_of_metadata = |path: &String| {
        [METADATA, "/data/meta.properties", "/data/quorum-"]
            .iter()
            .any(|it| path.starts_with(it))
    };
    let files = cluster.world.files(cluster.machines[&1]).into_keys();
    files.filter(is_of_metadata).collect()
}

/// Node 1 has records of the topic `orders`, and is down.
fn stopped(nodes: i32, is_clean: bool) -> Nodes {
    let mut cluster = match nodes {
        3 => Nodes::new(1, 3, founder),
        _ => Nodes::new(1, nodes, |n| if n == 1 { single(1) } else { joiner(n, 1) }),
    };
    cluster.pause(1_000);
    cluster.create(1, "orders", nodes as i16);
    cluster.pause(1_000);
    if nodes == 1 {
        write(&mut cluster);
    }
    match is_clean {
        true => drop(cluster.stop(1)),
        false => cluster.kill(1),
    }
    cluster
}

#[test]
fn a_voter_of_three_returns_by_itself() {
    for path in files_of_metadata(&stopped(3, false)) {
        for fault in [Fault::Garbage, Fault::Missing] {
            let mut cluster = stopped(3, false);
            harm(&mut cluster, 1, &path, fault);
            cluster.start(1);
            assert_eq!(cluster.ready(1), Ok(()), "{path}: {fault:?}");
            cluster.pause(4_000);
            assert!(
                !cluster.has_file(1, &["orders", "stray"]),
                "{path}: {fault:?}"
            );
            // The quorum needs its vote now.
            cluster.kill(2);
            cluster.pause(1_000);
            cluster.create(1, "new", 1);
        }
    }
}

#[test]
fn a_single_node_keeps_its_records_and_needs_at_most_one_repair() {
    for is_clean in [true, false] {
        for path in files_of_metadata(&stopped(1, is_clean)) {
            for fault in [Fault::Garbage, Fault::Missing] {
                let case = format!("{path}: {fault:?}, clean: {is_clean}");
                let mut cluster = stopped(1, is_clean);
                harm(&mut cluster, 1, &path, fault);
                cluster.start(1);
                if let Err(error) = cluster.ready(1) {
                    assert!(path.ends_with(".log") && !is_clean, "{case}: {error}");
                    assert!(error.contains("ottla log repair /data"), "{case}: {error}");
                    cluster.kill(1);
                    assert!(!cluster.repair_metadata(1).unwrap().is_empty(), "{case}");
                    cluster.start(1);
                    assert_eq!(cluster.ready(1), Ok(()), "{case}");
                }
                cluster.pause(2_000);
                assert_eq!(cluster.leaders(1, "orders"), [1; 3], "{case}");
                assert_eq!(write(&mut cluster), 1, "{case}");
            }
        }
    }
}

#[test]
fn a_voter_that_the_quorum_needs_reports_the_damage_and_keeps_its_seat() {
    for (nodes, path, fault) in [
        (1, "/data/__cluster_metadata-0/quorum-state", Fault::Garbage),
        (1, "/data/__cluster_metadata-0/quorum-state", Fault::Missing),
        (1, "/data/meta.properties", Fault::Garbage),
        (1, "/data/meta.properties", Fault::Missing),
        (2, "/data/__cluster_metadata-0/quorum-state", Fault::Garbage),
        (2, "/data/quorum-replica", Fault::Garbage),
    ] {
        let lines = Lines::default();
        let _logging = tracing::subscriber::set_default(lines.clone());
        let (mut cluster, name) = (stopped(nodes, true), path.rsplit('/').next().unwrap());
        assert_eq!(cluster.faulty_metadata_files(1), [""; 0]);
        harm(&mut cluster, 1, path, fault);
        let faulty = cluster.faulty_metadata_files(1);
        assert!(
            matches!(&faulty[..], [it] if it.ends_with(name)),
            "{faulty:?}"
        );
        cluster.start(1);
        assert_eq!(cluster.ready(1), Ok(()), "{path}: {fault:?}");
        let reports = |line: &String| line.contains("metadata_damaged") && line.contains(name);
        assert!(lines.0.lock().unwrap().iter().any(reports), "{path}");
        cluster.stop(1);
        assert_eq!(cluster.faulty_metadata_files(1), [""; 0]);
    }
}

#[test]
fn an_unreadable_vote_counts_as_damaged() {
    let mut profile = world::Profile::calm();
    profile.disk.damage = world::Damage::Reported;
    let mut cluster = Nodes::of(profile, 1, 1, single);
    cluster.stop(1);
    let (node, path) = (cluster.machines[&1], format!("{METADATA}/quorum-state"));
    cluster.world.lose_power(node);
    (cluster.world.lose_sector_at(node, path.as_ref(), 0)).unwrap();
    assert_eq!(cluster.faulty_metadata_files(1), ["quorum-state"]);
    cluster.start(1);
    cluster.ready(1).unwrap();
}

#[test]
fn a_voter_of_one_or_two_that_has_lost_its_vote_leads_no_epoch_twice() {
    for nodes in [1, 2] {
        let mut cluster = stopped(nodes, false);
        let (node, path) = (cluster.machines[&1], format!("{METADATA}/quorum-state"));
        let epoch = |cluster: &Nodes| {
            let bytes = cluster.world.visible_bytes(node, path.as_ref()).unwrap();
            let vote: serde_json::Value = serde_json::from_slice(&bytes).unwrap();
            vote["leaderEpoch"].as_i64().unwrap()
        };
        // Starts on a full disk can have begun these without a record.
        let unrecorded = epoch(&cluster) + 10;
        harm(&mut cluster, 1, &path, Fault::Missing);
        cluster.start(1);
        cluster.ready(1).unwrap();
        assert!(epoch(&cluster) > unrecorded, "{nodes}");
        cluster.create(1, "new", nodes as i16);
    }
}

#[test]
fn a_repair_keeps_the_intact_metadata_on_both_sides_of_the_damage() {
    let mut cluster = Nodes::new(1, 1, single);
    let (node, path) = (cluster.machines[&1], format!("{METADATA}/{:020}.log", 0));
    for name in ["before", "struck", "after"] {
        cluster.create(1, name, 1);
    }
    cluster.pause(1_000);
    let log = cluster.world.visible_bytes(node, path.as_ref()).unwrap();
    let at = log.windows(6).position(|it| it == b"struck").unwrap();
    cluster.damage(1, path, at as u64);
    cluster.kill(1);
    let notes = cluster.repair_metadata(1).unwrap();
    assert!(
        matches!(&notes[..], [_, it] if it.starts_with("topic struck ")),
        "{notes:?}"
    );
    assert_eq!(cluster.repair_metadata(1).unwrap(), [""; 0]);
    cluster.start(1);
    cluster.ready(1).unwrap();
    cluster.pause(2_000);
    for name in ["before", "struck", "after"] {
        assert_eq!(cluster.leaders(1, name), [1; 3], "{name}");
    }
}
