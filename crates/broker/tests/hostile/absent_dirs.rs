//! Directories that the node has used, and that are missing or empty: at a start, and while it runs.

use std::path::Path;

use env::{Disk, Env};
use protocol::{ElectLeadersRequest, Str};
use storage::dirs::dir::LogDir;
use types::{BrokerId, ErrorCode, Uuid};
use world::Profile;

use crate::answers::produce;
use crate::cluster::Cluster;
use crate::site::{Site, Wire, config, limits, pause};

const CLUSTER: Uuid = Uuid([7; 16]);

/// Topics `a` and `b` have one record each. With a further directory, `b` is there.
pub fn site(more: &[&str], journal_bytes: u64) -> Site {
    let mut config = config(limits(), &[]);
    config.more_log_dirs = more.iter().map(Into::into).collect();
    (config.cluster_id, config.limits.journal_bytes) = (Some(CLUSTER.into()), journal_bytes);
    let mut site = Site::of(Profile::calm(), config);
    for topic in ["a", "b"] {
        create(&mut site, topic);
        assert_eq!(write(&mut site, topic), Some(0));
    }
    wait(&mut site, 600);
    site
}

fn create(site: &mut Site, topic: &'static str) {
    site.client(|env| async move { Wire::connect(&env).await.create(&topic.into(), 1).await });
}

pub fn wait(site: &mut Site, ms: i64) {
    site.client(|env| async move { pause(&env, ms).await });
}

/// Returns the offset, if the record is acknowledged.
pub fn write(site: &mut Site, topic: &'static str) -> Option<i64> {
    site.client(|env| async move {
        let (mut wire, request) = (Wire::connect(&env).await, produce(&topic.into(), 1));
        let answer = wire.ask(&request, 12, 5_000).await.unwrap();
        let answer = &answer.responses[0].partition_responses[0];
        (answer.error_code == 0).then_some(answer.base_offset)
    })
}

pub fn rename(site: &mut Site, from: &'static str, to: &'static str) {
    site.on_broker(|env| async move { env.disk().rename(from.as_ref(), to.as_ref()).await })
        .unwrap();
}

pub fn restart(site: &mut Site) {
    site.kill_and_start();
    wait(site, 3_000);
}

fn unclean_election() -> ElectLeadersRequest {
    ElectLeadersRequest {
        election_type: 1,
        topic_partitions: None,
        ..Default::default()
    }
}

fn accept_the_loss(site: &mut Site) {
    let answer = site.client(|env| async move {
        Wire::connect(&env)
            .await
            .ask(&unclean_election(), 2, 5_000)
            .await
    });
    assert_eq!(answer.unwrap().error_code, 0);
    wait(site, 2_000);
}

fn has(site: &Site, prefix: &str) -> bool {
    site.files().iter().any(|path| path.starts_with(prefix))
}

#[test]
pub fn an_only_replica_waits_for_its_directory() {
    // With a journal, the segment lacks the second record at the crash.
    for (more, journal_bytes) in [(&[][..], 0), (&[], 1 << 20), (&["/more"], 1 << 20)] {
        let mut site = site(more, journal_bytes);
        assert_eq!(write(&mut site, "a"), Some(1));
        rename(&mut site, "/data/a-0", "/aside");
        for end in 1..3 {
            restart(&mut site);
            assert_eq!(
                (write(&mut site, "a"), write(&mut site, "b")),
                (None, Some(end))
            );
            assert!(!has(&site, "/data/a-0") && !has(&site, "/more/a-0"));
        }
        rename(&mut site, "/aside", "/data/a-0");
        restart(&mut site);
        assert_eq!(write(&mut site, "a"), Some(2));
    }
}

#[test]
fn an_unclean_election_gives_up_a_log_that_was_deleted_under_its_node() {
    let mut site = site(&[], 1 << 20);
    for aside in ["/first", "/second"] {
        rename(&mut site, "/data/a-0", aside);
        site.on_broker(|env| async move { env.disk().create_dir_all("/data/a-0".as_ref()).await })
            .unwrap();
        wait(&mut site, 3_000);
        assert_eq!(write(&mut site, "a"), None);
        accept_the_loss(&mut site);
        assert_eq!(write(&mut site, "a"), Some(0));
    }
    restart(&mut site);
    assert_eq!(write(&mut site, "a"), Some(1));
}

#[test]
fn a_directory_with_only_its_topic_id_is_no_log() {
    let mut site = site(&[], 0);
    rename(&mut site, "/data/a-0", "/aside");
    site.on_broker(|env| async move { env.disk().create_dir_all("/data/a-0".as_ref()).await })
        .unwrap();
    rename(
        &mut site,
        "/aside/partition.metadata",
        "/data/a-0/partition.metadata",
    );
    restart(&mut site);
    assert_eq!(write(&mut site, "a"), None);
}

#[test]
fn a_log_that_a_crash_kept_from_being_created_is_no_loss() {
    let mut site = site(&[], 0);
    // The metadata log has its files open already.
    site.descriptors.stick(true);
    create(&mut site, "c");
    assert!(!has(&site, "/data/c-0"));
    site.descriptors.stick(false);
    restart(&mut site);
    assert_eq!(write(&mut site, "c"), Some(0));
}

#[test]
fn a_node_without_its_notes_takes_nothing_for_new() {
    let mut site = site(&["/more"], 0);
    rename(&mut site, "/data/known-logs", "/notes");
    rename(&mut site, "/data/log-dirs", "/note");
    rename(&mut site, "/data/a-0", "/aside");
    rename(&mut site, "/more", "/unmounted");
    for _ in 0..2 {
        restart(&mut site);
        assert_eq!((write(&mut site, "a"), write(&mut site, "b")), (None, None));
        assert!(!has(&site, "/more/"));
    }
}

#[test]
pub fn an_unmounted_disk_takes_no_records() {
    for restarts in [0, 2] {
        let mut site = site(&["/more"], 1 << 20);
        // The next log would go to the second disk.
        create(&mut site, "c");
        wait(&mut site, 600);
        rename(&mut site, "/more", "/unmounted");
        (0..restarts).for_each(|_| restart(&mut site));
        create(&mut site, "d");
        wait(&mut site, 5_000);
        assert_eq!(
            (write(&mut site, "b"), write(&mut site, "d")),
            (None, Some(0))
        );
        assert!(!has(&site, "/more/"));
        rename(&mut site, "/unmounted", "/more");
        restart(&mut site);
        assert_eq!(
            (write(&mut site, "b"), write(&mut site, "d")),
            (Some(1), Some(1))
        );
    }
}

#[test]
fn a_formatted_disk_replaces_a_lost_one() {
    let mut site = site(&["/more"], 0);
    rename(&mut site, "/more", "/dead");
    restart(&mut site);
    let formatting = site.on_broker(|env| async move {
        let (cluster, ids) = (Some(CLUSTER.into()), [Uuid([9; 16]); 2]);
        LogDir::open(env.disk(), "/more".into(), BrokerId(1), cluster, ids).await
    });
    formatting.unwrap();
    restart(&mut site);
    assert_eq!(write(&mut site, "b"), None);
    accept_the_loss(&mut site);
    assert_eq!(write(&mut site, "b"), Some(0));
    for topic in ["c", "d"] {
        create(&mut site, topic);
        assert_eq!(write(&mut site, topic), Some(0));
    }
    assert!(has(&site, "/more/c-0/") || has(&site, "/more/d-0/"));
}

#[test]
fn an_unclean_election_gives_up_a_disk_without_a_restart() {
    let mut site = site(&["/more"], 0);
    rename(&mut site, "/more", "/dead");
    wait(&mut site, 5_000);
    accept_the_loss(&mut site);
    assert_eq!(write(&mut site, "b"), Some(0));
    restart(&mut site);
    assert_eq!(write(&mut site, "b"), Some(1));
}

/// Topic `a` is in `/data`, and `b` is in `/more`. Node 1 leads both, and each has a record.
fn cluster() -> (Cluster, [Str; 2]) {
    let mut cluster = Cluster::with_dirs(&[], &["/more"]);
    let topics = ["a", "b"].map(|name| cluster.create(name, &[1, 2, 3]));
    for topic in &topics {
        cluster.fill(topic, 1);
    }
    (cluster, topics)
}

fn move_dir(cluster: &mut Cluster, node: usize, from: &str, to: &str) {
    assert!((cluster.world).move_directory(cluster.nodes[node], Path::new(from), Path::new(to)));
}

fn restart_node(cluster: &mut Cluster, node: usize) {
    cluster.world.kill(cluster.nodes[node]);
    cluster.world.start(cluster.nodes[node]);
}

#[test]
fn a_cluster_copies_what_is_absent_and_ignores_its_return() {
    for (dir, topic, restarts) in [
        ("/more", 1, true),
        ("/more", 1, false),
        ("/data/a-0", 0, false),
    ] {
        let (mut cluster, topics) = cluster();
        let topic = &topics[topic];
        move_dir(&mut cluster, 1, dir, "/aside");
        if restarts {
            restart_node(&mut cluster, 1);
        }
        cluster.wait(10_000);
        assert_eq!(
            cluster.leader_and_isr(topic),
            (2, vec![1, 2, 3]),
            "{dir} {restarts}"
        );
        let segment = format!("/data/{topic}-0/00000000000000000000.log");
        assert!(cluster.world.files(cluster.nodes[1]).contains_key(&segment));
        if dir == "/more" {
            assert_eq!(cluster.world.list(cluster.nodes[1], dir.as_ref()), [""; 0]);
            move_dir(&mut cluster, 1, "/aside", dir);
            restart_node(&mut cluster, 1);
            cluster.wait(5_000);
            assert_eq!(cluster.leader_and_isr(topic), (2, vec![1, 2, 3]));
        }
        assert_eq!(cluster.fetch(2, topic, 0, "").high_watermark, 1);
    }
}

#[test]
fn a_partition_whose_replicas_are_all_missing_waits_for_an_operator() {
    let (mut cluster, [topic, _]) = cluster();
    for node in 1..=3 {
        move_dir(&mut cluster, node, "/data/a-0", "/aside");
        restart_node(&mut cluster, node);
    }
    cluster.wait(15_000);
    assert_eq!(cluster.leader_and_isr(&topic).0, -1);
    let answer = cluster.ask(1, unclean_election(), 2);
    assert_eq!(ErrorCode(answer.error_code), ErrorCode::NONE);
    cluster.wait(5_000);
    assert_eq!(cluster.leader_and_isr(&topic).1, [1, 2, 3]);
}

#[test]
fn the_empty_log_that_stood_in_for_an_absent_disk_does_not_lead() {
    let mut cluster = Cluster::with_dirs(&[], &["/more"]);
    let [_, topic] = ["a", "b"].map(|name| cluster.create(name, &[1, 2]));
    cluster.set(Some(&topic), "min.insync.replicas", "2");
    cluster.fill(&topic, 1);
    cluster.wait(1_000);
    cluster.world.kill(cluster.nodes[2]);
    cluster.wait(15_000);
    move_dir(&mut cluster, 1, "/more", "/aside");
    restart_node(&mut cluster, 1);
    cluster.wait(10_000);
    move_dir(&mut cluster, 1, "/aside/b-0", "/gone");
    move_dir(&mut cluster, 1, "/aside", "/more");
    restart_node(&mut cluster, 1);
    cluster.wait(15_000);
    assert_eq!(cluster.leader_and_isr(&topic).0, -1);
    cluster.world.start(cluster.nodes[2]);
    cluster.wait(15_000);
    assert_eq!(cluster.leader_and_isr(&topic), (2, vec![1, 2]));
    assert_eq!(cluster.fetch(2, &topic, 0, "").high_watermark, 1);
}
