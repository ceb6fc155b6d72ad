//! The cluster changes while a backup is made.

use protocol::ApiKey;

use super::gate::{FIRST_FETCH, Gate};
use super::site::{EAGER, expect_said};

/// As the source connectors of Kafka Connect do it.
#[test]
fn a_position_in_a_compacted_topic_is_not_ahead_of_its_data() {
    let (site, gate) = Gate::new();
    let write =
        |row| format!("echo {row} | ottla produce data; echo {row} | ottla produce positions -k k");
    site.on_old("ottla topic create data; ottla topic create positions -c cleanup.policy=compact");
    site.on_old(&write(1));
    let restored = || {
        site.on_new(
            "ottla backup restore b > /dev/null
            for topic in data positions; do ottla consume $topic --until-end | tail -n 1; done",
        )
    };
    gate.back_up(&site, FIRST_FETCH, &write(2)).expect(0);
    assert_eq!(restored(), "1\n1\n");
    // Between the ends of the two topics.
    let mut between = [ApiKey::LIST_OFFSETS; 4];
    between[0] = ApiKey::LIST_GROUPS;
    gate.back_up(&site, &between, &write(3)).expect(0);
    assert_eq!(restored(), "3\n2\n");
}

#[test]
fn compaction_under_the_copy_loses_no_key() {
    let (site, gate) = Gate::new();
    site.on_old(&format!(
        "ottla topic create t; ottla config set --topic t {EAGER}; echo old | ottla produce t -k k"
    ));
    let replace = "echo new | ottla produce t -k k
        eventually 'echo - | ottla produce t -k tick; test -z $(ottla consume t --until-end | grep old)'";
    expect_said(
        gate.back_up(&site, FIRST_FETCH, replace),
        3,
        "t-0 was compacted during",
    );
    site.run(&site.new, "ottla backup restore b").expect(3);
    site.on_new("ottla consume t --until-end | grep new");
}

#[test]
fn results_in_a_topic_that_is_made_while_the_backup_begins_are_in_it() {
    let (site, gate) = Gate::new();
    site.on_old("ottla topic create in; seq 5 | ottla produce in; ottla group seek app --to 0 --topic in --yes");
    let work = "ottla topic create out; seq 5 | ottla produce out; ottla group seek app --to 5 --topic in --yes";
    gate.back_up(&site, &[ApiKey::LIST_GROUPS], work).expect(0);
    site.on_new("ottla backup restore b");
    assert_eq!(site.expect_same_records("out"), 5);
    // The offset 5 is read, and then belongs to a topic that is gone.
    let again = "ottla topic delete in --yes; ottla topic create in; seq 9 | ottla produce in";
    let created = gate.back_up(
        &site,
        &[ApiKey::OFFSET_FETCH, ApiKey::DESCRIBE_CONFIGS],
        again,
    );
    assert!(created.stdout.contains("14 records of 2 topics, 0 groups"));
    expect_said(
        created,
        3,
        "the offsets of group app in topic in are left out",
    );
}

#[test]
fn a_topic_that_is_deleted_meanwhile_is_left_out_unless_it_is_the_last() {
    let (site, gate) = Gate::new();
    site.on_old(
        "ottla topic create kept; ottla topic create gone -p 9; seq 3 | ottla produce kept
        seq 50 | ottla produce gone; ottla group seek g --to start --topic gone --yes",
    );
    let created = gate.back_up(&site, FIRST_FETCH, "ottla topic delete gone --yes");
    assert!(
        created.stdout.contains("3 records of 1 topic, 0 groups"),
        "{}",
        created.stderr
    );
    expect_said(created, 3, "topic gone was deleted during");
    let created = gate.back_up(&site, FIRST_FETCH, "ottla topic delete kept --yes");
    expect_said(created, 1, "no backup was made");
}

#[test]
fn the_offsets_of_connect_are_not_ahead_of_compacted_results() {
    let (site, gate) = Gate::new();
    let write = |row| {
        format!(
            r#"echo {row} | ottla produce data -k {row}; echo {row} | ottla produce state -k '["source", {{}}]'"#
        )
    };
    site.on_old("ottla topic create data state -c cleanup.policy=compact");
    site.on_old(&write(1));
    let mut between = [ApiKey::LIST_OFFSETS; 4];
    between[0] = ApiKey::LIST_GROUPS;
    gate.back_up(&site, &between, &write(2)).expect(0);
    site.on_new("ottla backup restore b");
    let last = "for topic in data state; do ottla consume $topic --until-end | tail -n 1; done";
    assert_eq!(site.on_new(last), "2\n1\n");
}

#[test]
fn a_key_whose_tombstone_comes_and_goes_during_a_backup_stays_deleted() {
    let (site, gate) = Gate::new();
    site.on_old(&format!(
        "ottla topic create t; ottla config set --topic t {EAGER} delete.retention.ms=0
        echo 1 | ottla produce t -k gone; echo 2 | ottla produce t -k kept"
    ));
    let delete = "echo | ottla produce t -k gone --tombstone
        eventually 'echo 3 | ottla produce t -k tick; test -z $(ottla consume t --until-end -f %k | grep gone)'";
    gate.back_up(&site, &[ApiKey::LIST_GROUPS], delete)
        .expect(0);
    site.on_new("ottla backup restore b");
    let keys = site.on_new(r"ottla consume t --until-end -f '%k\n' | uniq");
    assert_eq!(keys, "kept\ntick\n");
}
