//! Stores that are renamed or new, or have lost their changelogs or their offsets.

use client::admin::{NewTopic, TopicRef};
use client::{CommittedOffset, Offset, ProducerRecord, TimestampMs, TopicPartition};
use env::{Clock, Env};
use ottla_streams_sim::Rig;
use topology::{
    HOUR, Long, Partitioner, Plan, SECOND, Store, Topology, Tumbling, TypedTopic, Utf8,
};

use crate::instance::{Instance, client, count, plan, results, send, setting, story};

fn counting(stores: &[&str], discarded: Option<&str>) -> Plan {
    plan(|t, words| {
        let counts = stores
            .iter()
            .map(|it| words.group_by_key(it, Utf8, Utf8).count(it));
        counts
            .reduce(|_, last| last)
            .unwrap()
            .to(TypedTopic::new("out", Utf8, Long));
        discarded.inspect(|it| t.discard_store(it));
    })
}

fn count_once(w: &mut Rig) {
    send(w, &["x"]);
    Instance::start(w, "a", plan(count)).stop(w);
    send(w, &["x"]);
}

#[test]
fn a_renamed_store_stops_the_application_unless_it_is_discarded() {
    story(|w| {
        count_once(w);
        let renamed = Instance::start(w, "a", counting(&["totals"], None));
        renamed.assert_failed("`counts` is gone and `totals` is new");
        Instance::start(w, "a", counting(&["totals"], Some("counts"))).stop(w);
        assert_eq!(results(w, "x"), [1, 1]);
    });
}

#[test]
fn a_new_store_starts_empty() {
    story(|w| {
        count_once(w);
        Instance::start(w, "a", counting(&["counts", "totals"], None)).stop(w);
        assert_eq!(results(w, "x"), [1, 1]);
    });
}

#[test]
fn a_lost_changelog_stops_the_application_unless_its_store_is_discarded() {
    story(|w| {
        count_once(w);
        w.run(|env| async move {
            let (mut admin, name) = (client(&env).admin(), "app-counts-changelog");
            admin
                .delete_topics(&[TopicRef::Name(name.into())])
                .await
                .unwrap();
            let topic = NewTopic::new(name)
                .partitions(2)
                .config("cleanup.policy", "compact");
            admin.create_topics(&[topic], false).await.unwrap()
        });
        Instance::start(w, "b", plan(count)).assert_failed("`counts` had state");
        Instance::start(w, "b", counting(&["counts"], Some("counts"))).stop(w);
        assert_eq!(results(w, "x"), [1, 1]);
    });
}

#[test]
fn state_without_offsets_stops_the_application() {
    story(|w| {
        count_once(w);
        w.run(|env| async move {
            let deleted = client(&env).admin().delete_groups(&["app".into()]).await;
            deleted[0].1.clone().unwrap();
        });
        Instance::start(w, "b", plan(count)).assert_failed("the group has no offsets");
        assert_eq!(results(w, "x"), [1]);
    });
}

#[test]
fn the_changelogs_of_a_longer_name_are_not_taken_for_renamed_stores() {
    story(|w| {
        send(w, &["x"]);
        let t = Topology::new("app-eu");
        let words = t.stream(TypedTopic::new("in", Utf8, Utf8));
        words.group_by_key("words", Utf8, Utf8).count("totals");
        Instance::start(w, "eu", t.build().unwrap()).stop(w);
        seek_to_start(w);
        Instance::start(w, "a", plan(count)).stop(w);
        assert_eq!(results(w, "x"), [1]);
    });
}

fn seek_to_start(w: &mut Rig) {
    w.run(|env| async move {
        let start = |it| {
            (
                TopicPartition::new("in", it),
                CommittedOffset::new(Offset(0), None),
            )
        };
        let (mut admin, offsets) = (client(&env).admin(), [0, 1].map(start).into());
        admin
            .alter_group_offsets(&"app".into(), &offsets)
            .await
            .unwrap();
    });
}

#[test]
fn a_changelog_keeps_its_windows_by_the_time_of_the_application() {
    const CHANGELOG: &str = "app-hours-changelog";
    story(|w| {
        let now = w.run(|env| async move {
            let topic = NewTopic::new(CHANGELOG)
                .partitions(2)
                .config("retention.ms", "90000000");
            client(&env)
                .admin()
                .create_topics(&[topic], false)
                .await
                .unwrap();
            env.clock().wall().0
        });
        let hours_ago = |hours: i64| TimestampMs(now - hours * 3_600_000);
        let window = |time: TimestampMs| ProducerRecord {
            timestamp: Some(time),
            ..ProducerRecord::new(CHANGELOG, 1_i64.to_be_bytes().to_vec())
                .key([&b"x"[..], &time.0.to_be_bytes(), &[0; 4]].concat())
                .partition(Partitioner::Murmur2.partition(b"x", 2))
        };
        w.produce_all([80, 60].map(hours_ago).map(window));
        seek_to_start(w);
        w.produce_all([ProducerRecord {
            timestamp: Some(hours_ago(50)),
            ..ProducerRecord::new("in", "x").key("x")
        }]);
        let hours = plan(|_, words| {
            let grouped = words.group_by_key("words", Utf8, Utf8);
            grouped.window(Tumbling::of(HOUR)).count("hours");
        });
        let _running = Instance::start_with(w, "a", hours, |it| it.purge_interval(SECOND));
        let kept = w.read_all(CHANGELOG).into_iter().map(|it| it.timestamp);
        assert_eq!(Vec::from_iter(kept), [60, 50].map(hours_ago));
        assert_eq!(setting(w, CHANGELOG, "retention.ms"), "-1");
    });
}

#[test]
fn a_global_table_reads_the_partitions_that_its_topic_gets() {
    story(|w| {
        let rows = |t: &Topology| t.global_table("rows", TypedTopic::new("out", Utf8, Utf8));
        let instance = Instance::start(w, "a", plan(|t, _| drop(rows(t))));
        w.run(|env| async move {
            let mut admin = client(&env).admin();
            admin
                .create_partitions(&"out".into(), 2, &[], false)
                .await
                .unwrap();
        });
        w.produce_all([ProducerRecord::new("out", "row").key("x").partition(1)]);
        w.run_for(35 * SECOND);
        let found = instance
            .handle
            .get(&Store::named("rows", Utf8, Utf8), &"x".to_owned());
        assert_eq!(found.unwrap().as_deref(), Some("row"));
    });
}
