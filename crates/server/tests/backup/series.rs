//! Several backups in one folder: what a later one copies, damaged files, and pruning.

use std::fs;
use std::path::PathBuf;

use super::site::{Site, expect_said, small};
use crate::common::{Node, shell};

#[test]
fn a_later_backup_copies_only_what_is_new_and_prune_keeps_what_it_needs() {
    let site = Site::new();
    site.on_old("ottla topic create t; seq 5000 | ottla produce t");
    let first = site.back_up();
    assert_eq!(site.back_up(), 0);
    assert!(site.on_old("command ottla backup list b").contains(" KiB "));
    site.on_old("seq 5001 5100 | ottla produce t");
    assert!((1..first / 10).contains(&site.back_up()));
    site.on_old("ottla topic trim t --before 4990 --yes");
    assert!((1..first / 10).contains(&site.back_up()));
    site.on_new(
        "ottla backup restore b --topic t=first --id $(ls b/backups | sed -n '1s/.json//p')",
    );
    assert_eq!(
        site.on_new("ottla consume first --until-end"),
        site.on_new("seq 5000")
    );
    site.run(&site.old, "ottla backup prune b --keep 1")
        .expect(7);
    // An old manifest is damaged, and an interrupted backup has left a file.
    site.on_old(
        "echo >> b/backups/$(ls b/backups | sed -n 1p); touch b/records/$(printf %064d 0).1-1.tmp b/records/mine
        ottla backup prune b --keep 1 --yes; ottla backup verify b; rm b/records/mine",
    );
    assert_eq!(
        (site.files("backups").len(), site.files("records").len()),
        (1, 2)
    );
    site.on_new("ottla backup restore b");
    assert_eq!(site.expect_same_records("t"), 110);
}

#[test]
fn a_key_whose_tombstone_came_and_went_between_two_backups_stays_deleted() {
    let site = Site::new();
    site.on_old(
        r"ottla topic create t -c cleanup.policy=compact -c delete.retention.ms=0 -c segment.ms=1 \
            -c min.cleanable.dirty.ratio=0
        # In one batch, compaction would change the checksum by which a backup recognises its log.
        echo 1 | ottla produce t -k gone; echo 2 | ottla produce t -k kept
        ottla backup create b
        echo | ottla produce t -k gone --tombstone
        eventually 'echo 3 | ottla produce t -k tick; test -z $(ottla consume t --until-end -f %k | grep gone)'
        ottla config set --topic t cleanup.policy=delete
        ottla backup create b",
    );
    site.on_new("ottla backup restore b");
    let keys = site.on_new(r"ottla consume t --until-end -f '%k\n' | uniq");
    assert_eq!(keys, "kept\ntick\n");
}

#[test]
fn a_log_that_was_replaced_is_copied_again() {
    let mut site = Site::new();
    site.on_old("ottla topic create t again; seq 3 | ottla produce t; seq 3 | ottla produce again");
    let (_, data) = site.old.stop();
    let mut copy = shell(
        &format!("cp -r {}/data .", data.path().display()),
        site.dir.path(),
    );
    assert!(copy.status().unwrap().success());
    site.old = Node::start_in(data, small);
    site.on_old("echo lost | ottla produce t");
    site.back_up();
    // The node goes back in time, as after an unclean election.
    let (_, data) = site.old.stop();
    fs::remove_dir_all(data.join("data")).unwrap();
    fs::rename(site.dir.join("data"), data.join("data")).unwrap();
    site.old = Node::start_in(data, small);
    site.on_old(
        "seq 4 6 | ottla produce t
        ottla topic delete again --yes; ottla topic create again; seq 11 15 | ottla produce again",
    );
    let advice = format!("`--id {}`", site.newest_id());
    let created = site.run(&site.old, "ottla backup create b");
    assert!(created.stderr.contains("topic again was deleted"));
    expect_said(
        created,
        3,
        "t-0 that the cluster has lost through a truncation",
    );
    expect_said(site.run(&site.new, "ottla backup restore b"), 3, &advice);
    // Only one backup reports it.
    site.back_up();
    assert_eq!(site.expect_same_records("t"), 6);
    assert_eq!(site.expect_same_records("again"), 5);
}

#[test]
fn an_empty_cluster_does_not_displace_the_backups_of_a_lost_one() {
    let site = Site::new();
    site.on_old("ottla topic create t; ottla backup create b; ottla topic delete t --yes");
    site.on_old("eventually 'test -z \"$(ottla topic list --output jsonl)\"'");
    for (node, part) in [
        (&site.new, "is of cluster"),
        (&site.old, "none of the topics"),
    ] {
        let refused = site.run(node, "ottla backup create b --full");
        assert!(refused.stderr.contains(part), "{}", refused.stderr);
        refused.expect(7);
    }
    site.on_new(
        "ottla backup restore b; ottla backup create b --new-cluster; ottla backup create b",
    );
}

#[test]
fn the_newest_backup_is_the_last_one_made() {
    let site = Site::new();
    site.on_old("ottla topic create t; ottla backup create b");
    // A wrong clock has made the first backup.
    let created = site.run(
        &site.old,
        "cd b/backups; name=$(ls); mv $name 2999${name:4}; cd ../..; seq 3 | ottla produce t; ottla backup create b",
    );
    expect_said(created, 0, "check the clocks");
    site.on_old("touch b/backups/{2020-db,notes}.json; ottla backup prune b --keep 1 --yes; rm b/backups/{2020-db,notes}.json");
    site.on_new("ottla backup restore b");
    assert_eq!(site.expect_same_records("t"), 3);
    // `--full` passes only a damaged backup: one that cannot be read may be of another cluster.
    let created = site.run(
        &site.old,
        r#"echo '{"format": 3}' > later; mv later b/backups/30000101T000000.000Z-$(sha256sum < later | cut -c 1-8).json
        ottla backup create b --full"#,
    );
    expect_said(created, 1, "needs a newer version");
}

#[test]
fn damage_is_found_and_never_restored() {
    let site = Site::new();
    site.on_old("ottla topic create t; seq 100 | ottla produce t; ottla backup create b");
    let damage = |file: &PathBuf| {
        let mut bytes = fs::read(file).unwrap();
        bytes[7] ^= 1;
        fs::write(file, bytes).unwrap();
    };
    let expect_failure = |script, part| {
        let ran = site.run(&site.new, script);
        assert!(ran.code == 1 && ran.stderr.contains(part), "{}", ran.stderr);
    };
    let chunk = site.files("records").remove(0);
    damage(&chunk);
    expect_failure("ottla backup verify b", "t-0, offsets 0 to 99");
    expect_failure("ottla backup restore b", "the checksum is wrong");
    assert_eq!(site.on_new("ottla consume t --until-end"), "");
    let unfinished = site.run(&site.new, "ottla backup create other");
    assert!(
        unfinished.stderr.contains("is not complete"),
        "{}",
        unfinished.stderr
    );
    unfinished.expect(7);
    site.on_old("ottla backup create b --full; ottla backup verify b");
    for file in site.files("records") {
        fs::remove_file(file).unwrap();
    }
    expect_failure("ottla backup verify b", "cannot read");
    expect_failure("ottla backup restore b --dry-run", "is missing");
    assert!(site.back_up() > 0);
    site.on_new("ottla backup restore b");
    assert_eq!(site.expect_same_records("t"), 100);
    site.expect_same("ottla config get --topic t max.message.bytes");
    site.files("backups").iter().for_each(damage);
    expect_failure("ottla backup verify b", "its manifest is damaged");
}

#[test]
fn a_file_that_full_has_left_behind_is_not_trusted_again() {
    Site::new().on_old(
        "ottla topic create t; seq 5 | ottla produce t; ottla backup create b; first=$(ls b/records)
        seq 6 10 | ottla produce t; ottla backup create b
        echo damage >> b/records/$(ls b/records | grep -v $first)
        ottla backup create b --full; ottla topic trim t --before 5 --yes
        ottla backup create b; ottla backup verify b",
    );
}

#[test]
fn prune_keeps_the_last_backup_that_has_all_its_files() {
    let site = Site::new();
    site.on_old(
        "ottla topic create t; seq 5 | ottla produce t; ottla backup create b; first=$(ls b/records)
        seq 6 10 | ottla produce t; ottla backup create b; rm b/records/$(ls b/records | grep -v $first)",
    );
    let pruned = site.run(&site.old, "ottla backup prune b --keep 1 --yes");
    expect_said(pruned, 1, "lacks a file");
    assert_eq!(site.files("backups").len(), 2);
}
