//! Records that brokers refuse, formats that cannot fetch, and settings of the client.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use client::admin::{ConfigChange, Resource};
use client::{Bytes, Client, Config, Header, ProducerRecord};
use env::{Clock, Env};
use ottla_streams_sim::{Rig, check};
use streams_runtime::Streams;
use topology::{Part, Plan, Preparation, SECOND, Serde, Topology, TypedTopic, Utf8};

use crate::instance::{Instance, client, count, plan, results, send, story};

fn text(name: &str) -> TypedTopic<Utf8, Utf8> {
    TypedTopic::new(name, Utf8, Utf8)
}

fn limit(w: &mut Rig, topic: &'static str, bytes: usize) {
    w.run(|env| async move {
        let change = (
            "max.message.bytes".to_owned(),
            ConfigChange::Set(bytes.to_string()),
        );
        let results = client(&env)
            .admin()
            .alter_configs(&[(Resource::topic(topic), vec![change])], false)
            .await;
        results.unwrap().remove(0).1.unwrap();
    });
}

/// Writes 200 records at once. The results of two of them are large.
fn burst(w: &mut Rig) {
    let value = |number| {
        if number % 100 == 57 {
            "x".repeat(3_000)
        } else {
            "x".repeat(20)
        }
    };
    let records: Vec<_> = (0..200)
        .map(|number| ProducerRecord::new("in", value(number)).partition(number % 2))
        .collect();
    w.run(|env| async move {
        client(&env)
            .producer()
            .unwrap()
            .send_all(records)
            .await
            .unwrap()
    });
    w.run_for(10 * SECOND);
}

fn copy() -> Plan {
    plan(|_, words| words.to(text("out")))
}

#[test]
fn a_small_limit_of_a_topic_makes_batches_small_and_large_results_bad() {
    story(|w| {
        limit(w, "out", 2_000);
        let instance = Instance::start_with(w, "a", copy(), |it| it.dead_letters("dead"));
        burst(w);
        assert_eq!(
            (
                w.read_all("out").len(),
                w.read_all("dead").len(),
                instance.handle.metrics().recoveries
            ),
            (198, 2, 0)
        );
    });
}

/// Only the broker knows the size of compressed records.
fn run_compressed(w: &mut Rig, has_dead_letters: bool) -> Option<String> {
    w.run(|env| async move {
        let config = Config::from_properties([
            ("bootstrap.servers", "broker:9092"),
            ("compression.type", "lz4"),
        ]);
        let noise = plan(|_, words| {
            let noise = |word: String| {
                (0..word.len() as u64)
                    .map(|it| format!("{:x}", it.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 40))
                    .collect::<String>()
            };
            words.map_values(noise).to(text("out"));
        });
        let streams = Streams::new(Client::with_config(&env, config.unwrap()), noise);
        let streams = if has_dead_letters {
            streams.dead_letters("dead")
        } else {
            streams
        };
        let stop = env
            .clock()
            .sleep_until(env.clock().mono().after(20 * SECOND));
        streams.run_until(stop).await.err().map(|it| it.to_string())
    })
}

#[test]
fn the_record_that_a_broker_refuses_is_found() {
    story(|w| {
        limit(w, "out", 2_000);
        burst(w);
        let error = run_compressed(w, false).unwrap();
        assert!(
            error.contains("offset 28 of in-1: a broker refuses"),
            "{error}"
        );
        assert_eq!(run_compressed(w, true), None);
        assert_eq!(
            (w.read_all("out").len(), w.read_all("dead").len()),
            (198, 2)
        );
    });
}

#[test]
fn a_record_that_names_a_missing_topic_is_bad() {
    check([0], |w| {
        let broker = w.broker().topic("in", 1).topic("one", 3).topic("dead", 1);
        broker
            .setting("auto.create.topics.enable", "false")
            .setting("group.streams.initial.rebalance.delay.ms", "0")
            .start();
        let routed = plan(|_, words| words.to_each(text("route"), |_, word| word.clone()));
        let _instance = Instance::start_with(w, "a", routed, |it| it.dead_letters("dead"));
        send(w, &["one", "two", "two", "one"]);
        w.run_for(3 * SECOND);
        assert_eq!((w.read_all("one").len(), w.read_all("dead").len()), (2, 2));
    });
}

/// Must fetch before it reads, which fails while the registry is down.
#[derive(Clone, Default)]
struct Registered {
    is_up: Arc<AtomicBool>,
    is_known: Arc<AtomicBool>,
}

impl Serde for Registered {
    type Item = String;
    type Error = String;

    fn serialize(&self, item: &String) -> Result<Bytes, String> {
        Ok(item.clone().into())
    }

    fn deserialize(&self, bytes: &Bytes) -> Result<String, String> {
        Ok(String::from_utf8_lossy(bytes).into_owned())
    }

    fn prepare(&self, bytes: &Bytes, _: Part, _: &[Header]) -> Option<Preparation> {
        if bytes != "d" || self.is_known.load(Ordering::Relaxed) {
            return None;
        }
        let it = self.clone();
        Some(Box::pin(async move {
            it.is_known
                .store(it.is_up.load(Ordering::Relaxed), Ordering::Relaxed);
            let down = client::Error::Closed {
                peer: "registry".to_owned(),
                sent: false,
            };
            if it.is_known.load(Ordering::Relaxed) {
                Ok(())
            } else {
                Err(down)
            }
        }))
    }
}

#[test]
fn a_task_waits_for_a_registry_while_the_others_go_on() {
    story(|w| {
        let (t, format) = (Topology::new("app"), Registered::default());
        count(&t, &t.stream(TypedTopic::new("in", Utf8, format.clone())));
        let plan = t.build().unwrap();
        let first = Instance::start_with(w, "a", plan.clone(), |it| it.dead_letters("dead"));
        send(w, &["d", "x"]);
        first.assert_trouble("the connection to registry was closed");
        assert_eq!((results(w, "d"), results(w, "x")), (vec![], vec![1]));
        first.stop(w);
        let second = Instance::start_with(w, "a", plan, |it| it.dead_letters("dead"));
        w.run_for(60 * SECOND);
        format.is_up.store(true, Ordering::Relaxed);
        w.run_for(4 * SECOND);
        assert_eq!(
            (
                results(w, "d"),
                second.handle.trouble(),
                w.read_all("dead").len()
            ),
            (vec![1], None, 0)
        );
    });
}

#[test]
fn settings_of_the_client_that_cannot_be_followed_are_refused() {
    story(|w| {
        for setting in [
            ("group.id", "other"),
            ("group.instance.id", "one"),
            ("transactional.id", "mine"),
            ("session.timeout.ms", "6000"),
            ("max.poll.records", "1"),
            ("acks", "1"),
            ("auto.offset.reset", "none"),
            ("auto.offset.reset", "latest"),
        ] {
            let error = w.run(|env| async move {
                let config =
                    Config::from_properties([("bootstrap.servers", "broker:9092"), setting]);
                Streams::new(Client::with_config(&env, config.unwrap()), copy())
                    .run()
                    .await
                    .unwrap_err()
                    .to_string()
            });
            assert!(error.contains(setting.0), "{error}");
        }
    });
}
