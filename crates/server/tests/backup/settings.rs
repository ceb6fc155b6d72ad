//! The settings that a restore gives to topics and to the cluster.

use super::site::{Site, expect_said};

#[test]
fn a_restore_leaves_the_settings_of_an_intact_topic() {
    Site::new().on_old(
        "ottla topic create live lost; seq 3 | ottla produce live; ottla backup create b
        ottla config set --topic live retention.ms=123456789012; ottla topic delete lost --yes
        ottla backup restore b
        ottla topic describe lost
        ottla config get --topic live retention.ms | grep 123456789012",
    );
}

#[test]
fn an_empty_topic_gets_the_settings_of_the_backup_and_a_restored_one_keeps_its_own() {
    let site = Site::new();
    site.on_old("ottla topic create t -c segment.ms=7654321; seq 3 | ottla produce t; ottla backup create b");
    site.on_new(
        "ottla topic create t -c delete.retention.ms=0 -c segment.ms=1234567
        ottla backup restore b --set segment.ms= --set retention.ms=-1
        ottla config get --topic t delete.retention.ms | grep 86400000
        ottla config get --topic t segment.ms | grep 604800000
        ottla backup restore b
        ottla config get --topic t retention.ms | grep -e ' -1 '",
    );
}

#[test]
fn restored_defaults_do_not_reach_other_topics() {
    let site = Site::new();
    site.on_old("ottla config set --all-brokers log.retention.ms=3600000; ottla topic create mine; ottla backup create b");
    let restore = |more| site.run(&site.new, &format!("ottla backup restore b {more}"));
    site.on_new("ottla topic create theirs");
    expect_said(
        restore(""),
        3,
        "config set --all-brokers log.retention.ms=3600000",
    );
    site.on_new("ottla config get --topic theirs retention.ms | grep 604800000; ottla topic delete theirs --yes");
    expect_said(
        restore("--dry-run"),
        0,
        "all brokers: log.retention.ms=3600000",
    );
    expect_said(
        restore(""),
        0,
        "restored the defaults of all brokers (log.retention.ms=3600000)",
    );
    // The original has no retention of its own.
    site.on_old("ottla config unset --all-brokers log.retention.ms");
    expect_said(
        site.run(&site.old, "ottla backup restore b"),
        3,
        "they can change mine",
    );
}

#[test]
fn restored_defaults_do_not_reach_a_mirrored_topic() {
    let site = Site::new();
    let write = r"ottla topic create t; echo 4000000000 x | ottla produce t -f '%d %v\n'";
    let keep = "ottla config set --all-brokers log.retention.ms=-1";
    site.on_old(&format!("{keep}; {write}; ottla backup create b"));
    site.on_new(&write.replace("create t", "create t -c retention.ms=-1"));
    let restored = site.run(&site.new, "ottla backup restore b");
    expect_said(restored, 3, "they can change t");
}

#[test]
fn a_compacted_topic_keeps_its_history_under_other_defaults() {
    let site = Site::new();
    site.on_old(
        "ottla config set --all-brokers log.cleaner.min.compaction.lag.ms=7654321 log.cleaner.delete.retention.ms=987654321
        ottla topic create t -c cleanup.policy=compact; ottla backup create b",
    );
    site.on_new(
        "ottla backup restore b --topic t
        ottla config get --topic t min.compaction.lag.ms | grep 7654321
        ottla config get --topic t delete.retention.ms | grep 987654321",
    );
}

#[test]
fn retention_spares_restored_records_until_the_operator_goes_back() {
    let site = Site::new();
    site.on_old(
        r"ottla topic create aged fresh; ottla topic create full -c retention.bytes=100
        ottla topic create table -c cleanup.policy=compact -c delete.retention.ms=5
        for topic in fresh full table; do seq 50 | ottla produce $topic -k k; done
        echo $(($(date +%s) - 604800 + 3600))000 x | ottla produce aged -f '%d %v\n'
        ottla backup create b",
    );
    let restored = site.run(&site.new, "ottla backup restore b");
    let advice = restored.stderr.split('`');
    let advice = Vec::from_iter(advice.filter(|it| it.starts_with("ottla topic alter")));
    assert_eq!(advice.len(), 3, "{}", restored.stderr);
    site.on_new(
        "ottla backup restore b
        ottla config get --topic fresh retention.ms | grep 604800000
        ottla config get --topic aged retention.ms | grep -e ' -1 '
        ottla config get --topic full retention.bytes | grep -e ' -1 '
        ottla config get --topic table delete.retention.ms | grep 86400000",
    );
    for command in advice {
        site.on_new(&format!("{command} --yes"));
    }
    site.on_new(
        "ottla backup restore b -t aged=chosen --set retention.ms=604800000
        ottla backup restore b -t aged=applied --apply-retention
        for topic in aged chosen applied; do ottla config get --topic $topic retention.ms | grep 604800000; done
        ottla config get --topic full retention.bytes | grep ' 100 '
        ottla config get --topic table delete.retention.ms | grep ' 5 '",
    );
}
