//! Wrong topics, bad records, panics, and local state that cannot stay.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};

use client::admin::{NewTopic, TopicRef};
use client::{Bytes, Offset, ProducerRecord, TopicPartition};
use streams_runtime::backend::{Backend, Memory, Space, Write};
use topology::{SECOND, Store, Topology, TypedTopic, Utf8};

use crate::instance::{Instance, client, count, plan, results, send, story};

#[test]
fn state_that_its_changelog_cannot_update_is_cleared() {
    story(|w| {
        let first = Instance::start(w, "a", plan(count));
        send(w, &["x", "x"]);
        first.stop(w);
        w.run(|env| async move {
            let retention = client::admin::ConfigChange::Set("1000".to_owned());
            let topic = client::admin::Resource::topic("app-counts-changelog");
            let changes = [(topic, vec![("delete.retention.ms".to_owned(), retention)])];
            client(&env)
                .admin()
                .alter_configs(&changes, false)
                .await
                .unwrap()[0]
                .1
                .clone()
                .unwrap();
        });
        let old = Instance::start(w, "a", plan(count));
        assert_eq!(old.handle.metrics().restored, 2);
        old.stop(w);

        w.run(|env| async move {
            let topics = [TopicRef::Name("app-counts-changelog".into())];
            client(&env).admin().delete_topics(&topics).await.unwrap()[0]
                .1
                .clone()
                .unwrap();
        });
        let discarding = plan(|t, words| {
            count(t, words);
            t.discard_store("counts");
        });
        let _reset = Instance::start(w, "a", discarding);
        send(w, &["x"]);
        assert_eq!(results(w, "x"), [1, 2, 1]);
    });
}

#[test]
fn a_changelog_that_is_deleted_in_use_stops_the_application() {
    story(|w| {
        let instance = Instance::start(w, "a", plan(count));
        send(w, &["a", "x"]);
        w.run(|env| async move {
            let topics = [TopicRef::Name("app-counts-changelog".into())];
            client(&env).admin().delete_topics(&topics).await.unwrap()
        });
        send(w, &["a", "b", "c", "d"]);
        w.run_for(30 * SECOND);
        instance.assert_failed("`counts` had state");
    });
}

#[test]
fn an_input_that_is_created_again_is_read_from_its_start() {
    story(|w| {
        let _instance = Instance::start(w, "a", plan(count));
        send(w, &["x", "x"]);
        w.run(|env| async move {
            let (client, topics) = (client(&env), [TopicRef::Name("in".into())]);
            client.admin().delete_topics(&topics).await.unwrap();
            let topics = [NewTopic::new("in").partitions(2)];
            client.admin().create_topics(&topics, false).await.unwrap();
            let records = (0..5).map(|_| ProducerRecord::new("in", "x").key("x"));
            client.producer().unwrap().send_all(records).await.unwrap();
        });
        w.run_for(10 * SECOND);
        assert_eq!(results(w, "x"), Vec::from_iter(1..=7));
    });
}

#[test]
fn deleted_input_is_counted() {
    story(|w| {
        let first = Instance::start(w, "a", plan(count));
        send(w, &["x"]);
        first.stop(w);
        send(w, &["x", "x"]);
        w.run(|env| async move {
            let all = [0, 1].map(|index| (TopicPartition::new("in", index), None::<Offset>));
            client(&env).admin().delete_records(all.into()).await
        });
        let second = Instance::start(w, "a", plan(count));
        send(w, &["x"]);
        assert_eq!(
            (results(w, "x"), second.handle.metrics().skipped),
            (vec![1, 2], 2)
        );
    });
}

#[test]
fn wrong_topics_are_named() {
    story(|w| {
        let joined = plan(|t, words| {
            let other = t.table("other", TypedTopic::new("other", Utf8, Utf8));
            (words.join("joined", &other, |word, _| word)).to(TypedTopic::new("out", Utf8, Utf8));
        });
        let instance = Instance::start(w, "a", joined);
        instance.assert_trouble("these topics do not exist: other");
        w.run(|env| async move {
            let topics = [NewTopic::new("other").partitions(3)];
            client(&env)
                .admin()
                .create_topics(&topics, false)
                .await
                .unwrap()
        });
        w.run_for(2 * SECOND);
        instance.assert_trouble("in has 2");
        w.run_for(6 * SECOND);
        instance.assert_failed("other has 3");
    });
}

#[test]
fn a_bad_record_stops_the_application_or_becomes_a_dead_letter() {
    story(|w| {
        let strict = Instance::start(w, "a", plan(count));
        w.produce_all([ProducerRecord::new("in", vec![0xff]).key("x").partition(1)]);
        w.run_for(SECOND);
        strict.assert_failed("in-1");
        let lenient = Instance::start_with(w, "a", plan(count), |it| it.dead_letters("dead"));
        send(w, &["x"]);
        let dead = w.read_all("dead");
        assert_eq!(
            (dead.len(), lenient.handle.metrics().counters.dead_letters),
            (1, 1)
        );
        assert_eq!(
            (dead[0].value.as_deref(), results(w, "x")),
            (Some(&[0xff][..]), vec![1])
        );
    });
}

#[test]
fn a_panic_ends_the_run_and_commits_nothing_of_its_record() {
    story(|w| {
        let panicking = plan(|t, words| {
            count(t, words);
            let _checked = words.inspect(|_, word| assert!(word != "y", "no y, please"));
        });
        let first = Instance::start(w, "a", panicking);
        send(w, &["x", "y"]);
        first.assert_failed("panicked: no y, please");
        first.assert_failed("on the record at offset");
        assert_eq!((results(w, "x"), results(w, "y")), (vec![1], vec![]));
        let _second = Instance::start(w, "a", plan(count));
        assert_eq!((results(w, "x"), results(w, "y")), (vec![1], vec![1]));
    });
}

#[test]
fn a_directory_belongs_to_one_application() {
    story(|w| {
        Instance::start(w, "a", plan(count)).stop(w);
        let t = Topology::new("other");
        count(&t, &t.stream(TypedTopic::new("in", Utf8, Utf8)));
        Instance::start(w, "a", t.build().unwrap()).assert_failed("belongs to the application app");
    });
}

/// Finds damage when it reads a key that it has, until it is reset. Its keys are short.
#[derive(Default)]
struct Damaged {
    memory: Memory,
    is_reset: AtomicBool,
}

impl Backend for Damaged {
    fn get(&self, space: Space, key: &[u8]) -> io::Result<Option<Bytes>> {
        match self.memory.get(space, key)? {
            Some(_) if !self.is_reset.load(Ordering::Relaxed) => {
                Err(io::ErrorKind::InvalidData.into())
            }
            value => Ok(value),
        }
    }

    fn range(
        &self,
        space: Space,
        from: &[u8],
        to: Option<&[u8]>,
        limit: usize,
    ) -> io::Result<Vec<(Bytes, Bytes)>> {
        self.memory.range(space, from, to, limit)
    }

    fn apply(&self, batch: &[Write]) -> io::Result<()> {
        self.memory.apply(batch)
    }

    fn clear(&self, space: Space) -> io::Result<()> {
        self.memory.clear(space)
    }

    fn reset(&self) -> io::Result<()> {
        self.is_reset.store(true, Ordering::Relaxed);
        self.memory.reset()
    }

    fn key_bytes_max(&self) -> usize {
        20
    }
}

#[test]
fn a_key_that_is_too_long_for_the_backend_makes_a_dead_letter() {
    story(|w| {
        let _instance = Instance::start_with(w, "a", plan(count), |it| {
            it.state(Damaged::default()).dead_letters("dead")
        });
        let long = "x".repeat(21);
        send(w, &[&long, "x"]);
        assert_eq!((results(w, &long), results(w, "x")), (vec![], vec![1]));
        assert_eq!(w.read_all("dead").len(), 1);
    });
}

#[test]
fn damaged_state_is_restored_and_makes_no_dead_letter() {
    story(|w| {
        let instance = Instance::start_with(w, "a", plan(count), |it| {
            it.state(Damaged::default()).dead_letters("dead")
        });
        send(w, &["x"]);
        send(w, &["x"]);
        w.run_for(3 * SECOND);
        assert_eq!(
            (results(w, "x"), instance.handle.metrics().restored),
            (vec![1, 2], 1)
        );
        assert_eq!(w.read_all("dead").len(), 0);
    });
}

#[test]
fn a_result_that_is_too_large_stops_the_application_and_names_its_topic() {
    story(|w| {
        let large = plan(|_, words| {
            (words.map_values(|word| word.repeat(2 << 20))).to(TypedTopic::new("out", Utf8, Utf8));
        });
        let instance = Instance::start(w, "a", large);
        send(w, &["x"]);
        instance.assert_failed("2097153 bytes for topic out is too large");
        instance.assert_failed("offset 0 of in-0");
    });
}

#[test]
fn a_global_table_stops_at_a_bad_record_or_counts_it() {
    story(|w| {
        let global = plan(|t, words| {
            let table = t.global_table("names", TypedTopic::new("out", Utf8, Utf8));
            let named = words.join_global(&table, |_, word| word.clone(), |_, name| name);
            named.to(TypedTopic::new("named", Utf8, Utf8));
        });
        let values = [vec![b'a'], vec![0xff]];
        w.produce_all(values.map(|value| ProducerRecord::new("out", value).key("x")));
        Instance::start(w, "a", global.clone()).assert_failed("out-0");
        Instance::start_with(w, "a", global.clone(), |it| it.dead_letters("dead"))
            .assert_failed("skip_unreadable_global_rows");
        let lenient = Instance::start_with(w, "a", global, |it| it.skip_unreadable_global_rows());
        let name = lenient
            .handle
            .get(&Store::named("names", Utf8, Utf8), &"x".to_owned());
        assert_eq!(name.unwrap().as_deref(), Some("a"));
        assert_eq!(lenient.handle.metrics().unreadable_global_records, 1);
    });
}
