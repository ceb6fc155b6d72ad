//! Log directories: one that is full, moves between them, and logs that a node no longer needs.

use env::{Clock, Disk, Env, File, OpenOptions};
use metadata::configs::broker::RACK_AWARE_SELECTOR;
use protocol::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use protocol::{AlterReplicaLogDirsRequest, Str};
use types::ErrorCode;
use world::Profile;

use crate::answers::{fetch, produce};
use crate::cluster::Cluster;
use crate::nodes::{Nodes, founder};
use crate::quorum::with_snapshots;
use crate::site::{Site, Wire, config, limits, pause};

const THROTTLE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";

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

fn move_of(topic: &str, to: &str) -> AlterReplicaLogDirsRequest {
    let topics = vec![AlterReplicaLogDirTopic {
        name: topic.into(),
        partitions: vec![0],
    }];
    AlterReplicaLogDirsRequest {
        dirs: vec![AlterReplicaLogDir {
            path: to.into(),
            topics,
        }],
    }
}

fn start_move(site: &mut Site, topic: &str, to: &str) {
    let request = move_of(topic, to);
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
    start_move(&mut site, "a", "/more");
    wait(&mut site, 2_000);
    assert_eq!(write(&mut site, "a", 1), Ok(0));
}

#[test]
fn a_replica_serves_during_a_throttled_move_which_can_be_taken_back() {
    let mut site = two_dirs(&[(THROTTLE, "200000")]);
    for _ in 0..30 {
        write(&mut site, "a", 100_000).unwrap();
    }
    for to in ["/more", "/data"] {
        start_move(&mut site, "a", to);
        wait(&mut site, 1_000);
        assert_eq!(has(&site, "/more/a-0"), to == "/more");
    }
    start_move(&mut site, "a", "/more");
    let seconds = (0..30).find(|second| {
        assert_eq!(write(&mut site, "a", 1), Ok(30 + second));
        wait(&mut site, 1_000);
        !has(&site, "/data/a-0")
    });
    assert!(matches!(seconds, Some(13..=20)), "{seconds:?}");
    assert_eq!(write(&mut site, "a", 1).ok(), seconds.map(|it| 31 + it));
}

#[test]
pub fn a_log_opens_as_soon_as_it_has_moved() {
    let mut site = two_dirs(&[]);
    start_move(&mut site, "a", "/more");
    let before = site.client(|env| async move { env.clock().mono() });
    assert_eq!(write(&mut site, "a", 1), Ok(0));
    let waited = site.client(|env| async move { env.clock().mono().since(before) });
    assert!(waited.as_millis() < 100, "{waited:?}");
    assert!(!has(&site, "/data/a-0/"));
}

#[test]
pub fn a_leader_stays_when_its_log_moves() {
    let mut cluster = Cluster::with_dirs(&[], &["/more"]);
    let topic = cluster.create("orders", &[1, 2, 3]);
    cluster.wait(1_000);
    for to in ["/more", "/data"] {
        cluster.ask(1, move_of(&topic, to), 2);
        cluster.wait(100);
        let files = cluster.world.files(cluster.nodes[1]);
        assert!(files.contains_key(&format!("{to}/orders-0/log-state")));
        assert_eq!(cluster.leader_and_isr(&topic), (1, vec![1, 2, 3]));
        cluster.fill(&topic, 1);
    }
}

#[test]
fn a_follower_of_a_quiet_partition_serves_its_rack_after_a_move() {
    let settings = [("replica.selector.class", RACK_AWARE_SELECTOR)];
    let mut cluster = Cluster::with_dirs(&settings, &["/more"]);
    let topic = cluster.create("orders", &[1, 2, 3]);
    // It keeps the fetch session alive.
    cluster.create("other", &[1, 2, 3]);
    cluster.fill(&topic, 1);
    cluster.wait(1_000);
    // Some of these moves begin and end during one long poll.
    for to in ["/more", "/data"].repeat(3) {
        cluster.ask(3, move_of(&topic, to), 2);
        cluster.wait(2_170);
        let files = cluster.world.files(cluster.nodes[3]);
        assert!(files.contains_key(&format!("{to}/orders-0/log-state")));
        let answer = cluster.fetch(3, &topic, 0, "rack-3");
        assert_eq!((answer.error_code, answer.high_watermark), (0, 1));
    }
}

#[test]
pub fn a_leader_makes_way_if_its_move_hangs() {
    let mut cluster = Cluster::with_dirs(&[], &["/more"]);
    let topic = cluster.create("orders", &[1, 2, 3]);
    *cluster.descriptors[1].hung_dir.lock().unwrap() = Some("/more".into());
    cluster.ask(1, move_of(&topic, "/more"), 2);
    let (mut request, end_ms) = (produce(&topic, 1), cluster.now_ms() + 11_000);
    request.timeout_ms = 30_000;
    cluster.wait(1_000);
    let error = cluster.ask(1, request, 12).responses[0].partition_responses[0].error_code;
    assert_eq!(ErrorCode(error), ErrorCode::NOT_LEADER_OR_FOLLOWER);
    cluster.wait(end_ms - cluster.now_ms());
    assert_eq!(cluster.leader_and_isr(&topic), (2, vec![2, 3]));
    *cluster.descriptors[1].hung_dir.lock().unwrap() = None;
    cluster.wait(3_000);
    assert_eq!(cluster.leader_and_isr(&topic).1, [1, 2, 3]);
}

#[test]
pub fn a_log_stays_if_its_new_directory_fails_during_the_move() {
    let mut site = two_dirs(&[(THROTTLE, "200000")]);
    for _ in 0..12 {
        write(&mut site, "a", 100_000).unwrap();
    }
    start_move(&mut site, "a", "/more");
    *site.descriptors.failing_dir.lock().unwrap() = Some("/more/meta.properties".into());
    wait(&mut site, 15_000);
    assert!(!has(&site, "/more/a-0"));
    assert_eq!(write(&mut site, "a", 1), Ok(12));
}

#[test]
pub fn a_move_copies_no_old_block_from_the_page_cache() {
    let mut site = two_dirs(&[]);
    assert_eq!(write(&mut site, "a", 100_000), Ok(0));
    *site.descriptors.stale_dir.lock().unwrap() = Some("/data/a-0/00000000000000000000.log".into());
    start_move(&mut site, "a", "/more");
    wait(&mut site, 1_000);
    assert!(!has(&site, "/data/a-0"));
    assert_eq!(write(&mut site, "a", 1), Ok(1));
    let answer = site.client(|env| async move {
        let request = fetch(&Str::from("a"), 1 << 20);
        Wire::connect(&env).await.call(&request, 12).await
    });
    let records = &answer.responses[0].partitions[0].records;
    assert!(records.as_ref().is_some_and(|it| it.len() > 100_000));
}

/// One record is committed, and no replica has synced it.
fn with_an_unsynced_record() -> (Cluster, Str) {
    let mut cluster = Cluster::with_dirs(&[], &["/more"]);
    let topic = cluster.create("orders", &[1, 2]);
    cluster.set(Some(&topic), "ottla.durability", "replicated");
    cluster.set(Some(&topic), "min.insync.replicas", "2");
    cluster.wait(1_000);
    cluster.fill(&topic, 1);
    (cluster, topic)
}

#[test]
pub fn a_leader_resigns_if_its_log_is_shorter_after_a_move() {
    let (mut cluster, topic) = with_an_unsynced_record();
    let env = cluster.world.env(cluster.nodes[1]);
    let losing = async move {
        let segment = "/data/orders-0/00000000000000000000.log".as_ref();
        let file = env.disk().open(segment, OpenOptions::CREATE).await.unwrap();
        file.set_len(0).await.unwrap();
    };
    cluster.world.block_on(cluster.nodes[1], losing).unwrap();
    cluster.ask(1, move_of(&topic, "/more"), 2);
    cluster.wait(1_000);
    assert_eq!(cluster.leader_and_isr(&topic).0, 2);
    assert_eq!(cluster.fetch(2, &topic, 0, "").high_watermark, 1);
}

#[test]
fn a_leader_keeps_its_high_watermark_in_a_move() {
    let (mut cluster, topic) = with_an_unsynced_record();
    cluster.world.kill(cluster.nodes[2]);
    cluster.wait(100);
    cluster.ask(1, move_of(&topic, "/more"), 2);
    cluster.wait(1_000);
    assert_eq!(cluster.fetch(1, &topic, 0, "").high_watermark, 1);
}

/// The first move is slow, and the second has the same target.
fn three_moves(settings: &[(&str, &str)]) -> Site {
    let mut config = config(limits(), settings);
    config.more_log_dirs = ["/b", "/c", "/d", "/e"].map(Into::into).into();
    let mut site = Site::of(Profile::calm(), config);
    for topic in ["a", "b", "c", "d"] {
        create(&mut site, topic);
    }
    *site.descriptors.slow_dir.lock().unwrap() = Some("/b".into());
    for (topic, to) in [("b", "/c"), ("a", "/c"), ("d", "/e")] {
        start_move(&mut site, topic, to);
    }
    wait(&mut site, 200);
    site
}

fn moved(site: &Site) -> [bool; 3] {
    ["/c/b-0/", "/c/a-0/", "/e/d-0/"].map(|it| has(site, it))
}

#[test]
fn throttled_moves_run_one_at_a_time() {
    let mut site = three_moves(&[(THROTTLE, "200000")]);
    assert_eq!(moved(&site), [false; 3]);
    wait(&mut site, 5_000);
    assert_eq!(moved(&site), [true; 3]);
}

#[test]
pub fn only_moves_that_share_a_directory_wait_for_each_other() {
    let mut site = three_moves(&[]);
    assert_eq!(moved(&site), [false, false, true]);
    // The first move of `b` cannot be taken back any more.
    start_move(&mut site, "b", "/d");
    wait(&mut site, 5_000);
    assert_eq!(moved(&site), [false, true, true]);
    assert!(has(&site, "/d/b-0/") && !has(&site, "/b/b-0"));
    assert_eq!(write(&mut site, "b", 1), Ok(0));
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
