//! What a restore brings back, and what it refuses.

use super::site::{EAGER, Site, expect_said, small};
use crate::common::{Node, TempDir};

#[test]
fn a_restore_brings_back_records_groups_settings_and_rights() {
    let site = Site::new();
    site.on_old(
        r"ottla topic create orders -p 3 -c retention.ms=30d
        ottla topic create stamped -c message.timestamp.type=LogAppendTime
        ottla topic create empty
        for codec in none gzip snappy lz4 zstd; do
            seq 200 | sed 's/.*/k& &/' | ottla produce orders -f '%k %v\n' -z $codec -H codec:$codec
        done
        echo | ottla produce orders -k gone --tombstone
        head -c 1000000 /dev/zero | tr '\0' x | ottla produce orders
        ottla topic alter orders --set max.message.bytes=2000
        seq 5 | ottla produce stamped
        ottla group seek billing --to +7 --topic orders --yes
        ottla config set --group billing consumer.session.timeout.ms=50000
        ottla config set --all-brokers log.cleaner.threads=2
        ottla user create alice
        ottla acl create alice read topic:orders
        ottla quota set --user alice producer_byte_rate=1000
        ottla backup create b
        ottla backup verify b",
    );
    site.on_new("ottla backup restore b --dry-run");
    assert_eq!(site.on_new("ottla topic list --output json"), "[]\n");
    let restored = site.run(&site.new, "ottla backup restore b --output json");
    assert!(
        restored.stderr.contains("unless they exist: alice"),
        "{}",
        restored.stderr
    );
    assert_eq!(restored.json()[1]["same_offsets"], true);
    assert_eq!(site.expect_same_records("orders"), 1002);
    assert_eq!(site.expect_same_records("stamped"), 5);
    for (script, part) in [
        ("ottla topic list", "empty"),
        ("ottla topic offsets orders", "orders"),
        ("ottla group describe billing", "981"),
        ("ottla config get --topic orders retention.ms", "2592000000"),
        (
            "ottla config get --topic stamped message.timestamp.type",
            "LogAppendTime",
        ),
        ("ottla config get --group billing", "50000"),
        ("ottla config get --all-brokers", "log.cleaner.threads"),
        ("ottla acl list", "alice"),
        ("ottla quota describe", "1000"),
    ] {
        let printed = site.expect_same(script);
        assert!(printed.contains(part), "{script}: {printed}");
    }
    // A second restore takes nothing back.
    site.on_new("ottla group seek billing --to end --topic orders --yes");
    let before = site.on_new("ottla group describe billing");
    site.on_new("ottla backup restore b");
    assert_eq!(site.on_new("ottla group describe billing"), before);
    assert_eq!(site.expect_same_records("orders"), 1002);
}

#[test]
fn a_restore_that_does_not_fit_changes_nothing() {
    let site = Site::new();
    site.on_old(
        r"ottla topic create a t; seq 3 | ottla produce t
        echo 1000000000000 old | ottla produce a -f '%d %v\n'
        ottla backup create b",
    );
    site.on_new("ottla topic create t; ottla topic create wide -p 2; echo mine | ottla produce t");
    let state = "ottla topic list; ottla config get --topic t; ottla consume t --until-end";
    let before = site.on_new(state);
    for (arguments, code, part) in [
        ("b", 7, "topic t has other records"),
        ("b -t t=wide", 7, "has 2 partitions"),
        ("b -t a -r 3", 1, "--replicas N"),
        ("b -t a --set retention=1", 1, "--set KEY="),
        ("b -t a --dry-run", 0, "topic a gets retention.ms=-1"),
        ("b -t a -t t=a", 2, "twice"),
        ("b -t nothing", 4, "no topic `nothing`"),
        ("b --id ../x", 4, "no backup ../x"),
        ("nowhere", 4, "the folder does not exist"),
        ("ftp://bucket", 2, "not supported"),
        ("b --credentials role", 2, "takes no credentials"),
    ] {
        let ran = site.run(&site.new, &format!("ottla backup restore {arguments}"));
        assert!(
            ran.code == code && ran.stderr.contains(part),
            "{arguments}: {} {}",
            ran.code,
            ran.stderr
        );
    }
    assert_eq!(site.on_new(state), before);
}

#[test]
fn a_restored_topic_keeps_its_retention_and_a_restore_can_be_finished_after_it() {
    let site = Site::new();
    site.on_old(
        "ottla topic create t; seq 5 | ottla produce t; ottla group seek g --to 2 --topic t --yes
        ottla backup create b; ottla topic trim t --before 5 --yes",
    );
    site.on_new(
        "ottla config set --all-brokers log.retention.ms=1; ottla backup restore b --skip groups",
    );
    site.on_new("ottla config get --topic t retention.ms | grep 604800000");
    site.on_new("ottla topic trim t --before 5 --yes");
    let again = site.run(&site.new, "ottla backup restore b");
    for part in [
        "has deleted 5 records",
        "none is written",
        "restored group g",
    ] {
        assert!(again.stderr.contains(part), "{}", again.stderr);
    }
    again.expect(0);
    // The topic of the backup looks the same, but it has not been restored.
    site.run(&site.old, "ottla backup restore b").expect(7);
}

#[test]
fn a_topic_that_compaction_has_emptied_does_not_count_as_whole() {
    let site = Site::new();
    site.on_old(&format!(
        "ottla topic create t -c segment.ms=1
        for i in 1 2 3; do echo $i | ottla produce t -k k; done; ottla backup create b
        ottla config set --topic t {EAGER} --yes
        eventually 'test -z $(ottla consume t --until-end | grep 1)'
        ottla config set --topic t cleanup.policy=delete"
    ));
    expect_said(
        site.run(&site.old, "ottla backup restore b"),
        7,
        "has deleted records",
    );
}

#[test]
fn a_restore_does_not_silently_give_fewer_replicas() {
    let site = Site {
        old: Node::start_with(small),
        new: Node::start_three(),
        dir: TempDir::new(),
    };
    site.on_old("ottla topic create t; seq 3 | ottla produce t; ottla backup create b");
    let restore = |more| site.run(&site.new, &format!("ottla backup restore b {more}"));
    expect_said(restore("--dry-run"), 0, "add `--replicas 3`");
    site.on_new(
        "ottla topic create t -r 1
        for node in ${OTTLA_BOOTSTRAP//,/ }; do eventually \"ottla topic describe t -b $node\"; done",
    );
    expect_said(restore("-r 3"), 7, "has 1 of the 3 replicas");
}

#[test]
fn acls_come_last_and_can_be_restored_without_topics() {
    let mut site = Site::new();
    site.on_old(
        "ottla topic create t; ottla group seek g --to start --topic t --yes; ottla acl create alice read group:g
        ottla backup create b; ottla acl delete alice read group:g --yes; seq 3 | ottla produce t
        ottla backup restore b --skip topics; eventually 'ottla acl list | grep alice'",
    );
    // Here the ACL takes the group away from this client.
    site.new = Node::start_with(|command| {
        small(command);
        command.args([
            "-Xsuper.users=User:admin",
            "-Xallow.everyone.if.no.acl.found=true",
        ]);
    });
    expect_said(
        site.run(&site.new, "ottla backup restore b"),
        0,
        "restored group g",
    );
}
