//! Stores that are renamed, new, or have lost their changelogs.

use client::admin::{NewTopic, TopicRef};
use ottla_streams_sim::Rig;
use topology::{Long, Plan, TypedTopic, Utf8};

use crate::instance::{Instance, client, count, plan, results, send, story};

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
