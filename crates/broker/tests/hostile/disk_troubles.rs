//! What an idle node finds out about its disks, and what the advice for that achieves.

use std::path::Path;

use metadata::findings::{DiskReport, Trouble};
use types::ErrorCode;

use crate::answers::produce;
use crate::nodes::{Nodes, founder, single};

/// The interval of the probes, and the time to be sure.
const NOTICE_MS: u64 = 21_000;

/// The topic has partitions in both directories.
fn with_two_dirs() -> Nodes {
    let mut nodes = Nodes::new(1, 1, |n| {
        let mut config = single(n);
        config.more_log_dirs = vec!["/more".into()];
        config
    });
    nodes.create(1, "orders", 1);
    nodes.pause(NOTICE_MS);
    assert_eq!(report(&mut nodes), DiskReport::default());
    nodes
}

fn report(nodes: &mut Nodes) -> DiskReport {
    nodes.look(1, |it| async move { it.disk_report().await })
}

#[track_caller]
fn assert_works(nodes: &mut Nodes) {
    nodes.pause(3_000);
    assert_eq!(report(nodes), DiskReport::default());
    let batch = produce(&"orders".into(), 10);
    assert_eq!(nodes.send_batch(batch), ErrorCode::NONE);
}

#[test]
fn a_dead_or_read_only_disk_is_named_and_a_restart_after_its_repair_helps() {
    for (dir, is_read_only, trouble) in [
        ("/data", false, Trouble::Failed),
        ("/data", true, Trouble::ReadOnly),
        ("/more", false, Trouble::Failed),
        // Its first error takes an additional directory offline.
        ("/more", true, Trouble::Failed),
    ] {
        let nodes = &mut with_two_dirs();
        let files = nodes.descriptors[&1].clone();
        let fault = [&files.failing_dir, &files.read_only_dir][usize::from(is_read_only)];
        *fault.lock().unwrap() = Some(dir.into());
        nodes.pause(NOTICE_MS);
        let found = report(nodes).dirs;
        let found = Vec::from_iter(found.iter().map(|it| (&*it.dir, it.trouble, it.is_needed)));
        assert_eq!(found, [(dir, trouble, true)]);
        nodes.kill(1);
        *fault.lock().unwrap() = None;
        nodes.start(1);
        nodes.ready(1).unwrap();
        assert_works(nodes);
    }
}

#[test]
fn a_disk_that_hangs_or_is_slow_is_named_until_it_works_again() {
    for dir in ["/data", "/more"] {
        let nodes = &mut with_two_dirs();
        let files = nodes.descriptors[&1].clone();
        for (fault, trouble) in [
            (&files.hung_dir, Trouble::Hangs),
            (&files.slow_syncs_dir, Trouble::Slow),
        ] {
            *fault.lock().unwrap() = Some(dir.into());
            nodes.pause(NOTICE_MS);
            assert_eq!(nodes.troubles(1), [trouble]);
            *fault.lock().unwrap() = None;
            assert_works(nodes);
        }
    }
}

#[test]
fn an_idle_broker_with_a_dead_disk_loses_its_leaders() {
    let nodes = &mut Nodes::new(1, 3, founder);
    nodes.create(1, "orders", 3);
    nodes.pause(1_000);
    *nodes.descriptors[&2].failing_dir.lock().unwrap() = Some("/data".into());
    nodes.pause(NOTICE_MS + 10_000);
    assert!(
        nodes
            .leaders(1, "orders")
            .iter()
            .all(|it| [1, 3].contains(it))
    );
}

#[test]
fn logs_that_are_not_open_yet_are_counted() {
    let nodes = &mut with_two_dirs();
    let files = nodes.descriptors[&1].clone();
    let are_open =
        |nodes: &mut Nodes| nodes.look(1, |it| async move { *it.are_logs_open().borrow() });
    nodes.kill(1);
    let mut paths = nodes.world.files(nodes.machines[&1]).into_keys();
    let path = paths.find(|it| it.starts_with("/more/orders-")).unwrap();
    *files.hung_dir.lock().unwrap() = Path::new(&path).parent().map(Path::to_owned);
    nodes.start(1);
    nodes.ready(1).unwrap();
    nodes.pause(2_000);
    let found = report(nodes);
    assert_eq!((found.opening_logs, found.opening_leaders), (1, 1));
    assert!(!are_open(nodes));
    *files.hung_dir.lock().unwrap() = None;
    assert_works(nodes);
    assert!(are_open(nodes));
}
