//! Log directories: one that is full, moves between them, and logs that a node no longer needs.

use protocol::AlterReplicaLogDirsRequest;
use protocol::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use types::ErrorCode;
use world::Profile;

use crate::answers::produce;
use crate::nodes::{Nodes, founder};
use crate::quorum::with_snapshots;
use crate::site::{Site, Wire, config, limits, pause};

/// Topic `a` is in `/data`, and `b` is in `/more`.
fn two_dirs(settings: &[(&str, &str)]) -> Site {
    let mut config = config(limits(), settings);
    config.more_log_dirs = vec!["/more".into()];
    let mut site = Site::of(Profile::calm(), config);
    create(&mut site, "a");
    create(&mut site, "b");
    site
}

fn create(site: &mut Site, topic: &'static str) {
    site.client(|env| async move { Wire::connect(&env).await.create(&topic.into(), 1).await });
    wait(site, 1_000);
}

fn wait(site: &mut Site, ms: i64) {
    site.client(|env| async move { pause(&env, ms).await });
}

/// Returns the offset. No write may take a second.
fn write(site: &mut Site, topic: &'static str, bytes: usize) -> Result<i64, ErrorCode> {
    site.client(|env| async move {
        let mut wire = Wire::connect(&env).await;
        let answer = wire
            .ask(&produce(&topic.into(), bytes), 12, 1_000)
            .await
            .unwrap();
        let answer = &answer.responses[0].partition_responses[0];
        (answer.error_code == 0)
            .then_some(answer.base_offset)
            .ok_or(ErrorCode(answer.error_code))
    })
}

fn move_a(site: &mut Site, to: &str) {
    let topics = vec![AlterReplicaLogDirTopic {
        name: "a".into(),
        partitions: vec![0],
    }];
    let request = AlterReplicaLogDirsRequest {
        dirs: vec![AlterReplicaLogDir {
            path: to.into(),
            topics,
        }],
    };
    let answer =
        site.client(|env| async move { Wire::connect(&env).await.ask(&request, 2, 1_000).await });
    assert_eq!(answer.unwrap().results[0].partitions[0].error_code, 0);
}

fn has(site: &Site, prefix: &str) -> bool {
    site.files().iter().any(|path| path.starts_with(prefix))
}

#[test]
fn a_full_directory_stops_only_its_own_partitions() {
    let mut site = two_dirs(&[]);
    *site.descriptors.full_dir.lock().unwrap() = Some("/data".into());
    wait(&mut site, 3_000);
    assert_eq!(
        write(&mut site, "a", 1),
        Err(ErrorCode::KAFKA_STORAGE_ERROR)
    );
    assert_eq!(write(&mut site, "b", 1), Ok(0));
    create(&mut site, "c");
    assert_eq!(write(&mut site, "c", 1), Ok(0));
    move_a(&mut site, "/more");
    wait(&mut site, 2_000);
    assert_eq!(write(&mut site, "a", 1), Ok(0));
}

#[test]
fn a_replica_serves_during_a_throttled_move_which_can_be_taken_back() {
    let mut site = two_dirs(&[("replica.alter.log.dirs.io.max.bytes.per.second", "200000")]);
    for _ in 0..30 {
        write(&mut site, "a", 100_000).unwrap();
    }
    for to in ["/more", "/data"] {
        move_a(&mut site, to);
        wait(&mut site, 1_000);
        assert_eq!(has(&site, "/more/a-0"), to == "/more");
    }
    move_a(&mut site, "/more");
    let seconds = (0..30).find(|second| {
        assert_eq!(write(&mut site, "a", 1), Ok(30 + second));
        wait(&mut site, 1_000);
        !has(&site, "/data/a-0")
    });
    assert!(matches!(seconds, Some(13..=20)), "{seconds:?}");
    assert_eq!(write(&mut site, "a", 1).ok(), seconds.map(|it| 31 + it));
}

#[test]
fn a_topic_that_is_deleted_while_a_node_is_down_leaves_no_files() {
    for config in [founder, |n| with_snapshots(founder(n))] {
        let mut cluster = Nodes::new(1, 3, config);
        let has_files = |cluster: &Nodes| {
            let files = cluster.world.files(cluster.machines[&3]);
            files.keys().any(|path| path.contains("orders"))
        };
        cluster.create(3, "orders", 3);
        cluster.pause(1_000);
        cluster.stop(3);
        assert_eq!(cluster.delete(1, "orders"), ErrorCode::NONE);
        cluster.create(1, "later", 2);
        cluster.pause(1_000);
        assert!(has_files(&cluster));
        cluster.start(3);
        cluster.ready(3).unwrap();
        assert!(!has_files(&cluster));
    }
}
