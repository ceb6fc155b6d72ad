//! One broker, a word count, and instances that a test starts and stops.

use std::sync::{Arc, Mutex};

use client::admin::Resource;
use client::{Client, ProducerRecord};
use env::Env;
use ottla_streams_sim::{Rig, SimEnv, check};
use streams_runtime::{Handle, Memory, Streams};
use topology::{Long, Plan, SECOND, Store, Stream, Topology, TypedTopic, Utf8};

pub type Words = Stream<Option<String>, String>;

pub fn plan(more: impl FnOnce(&Topology, &Words)) -> Plan {
    let t = Topology::new("app");
    more(&t, &t.stream(TypedTopic::new("in", Utf8, Utf8)));
    t.build().unwrap()
}

pub fn count(_: &Topology, words: &Words) {
    let counts = words.group_by_key("words", Utf8, Utf8).count("counts");
    counts.to(TypedTopic::new("out", Utf8, Long));
}

pub fn counts() -> Store<String, i64> {
    Store::named("counts", Utf8, Long)
}

/// Has Kafka's session timeout of 45 s.
fn start_broker(w: &mut Rig) {
    let broker = w.broker().topic("in", 2).topic("out", 1);
    (broker.setting("group.streams.initial.rebalance.delay.ms", "0")).start();
}

pub fn client(env: &SimEnv) -> Client<SimEnv> {
    Client::new(env, "broker:9092").unwrap()
}

pub fn send(w: &mut Rig, words: &[&str]) {
    let record = |word: &&str| ProducerRecord::new("in", word.to_string()).key(word.to_string());
    w.produce_all(words.iter().map(record));
    w.run_for(SECOND);
}

/// The results of one word.
pub fn results(w: &mut Rig, word: &str) -> Vec<i64> {
    let mut records = w.read_all("out");
    records.retain(|it| it.key.as_deref() == Some(word.as_bytes()));
    let count =
        |it: client::ConsumerRecord| i64::from_be_bytes(it.value.unwrap()[..].try_into().unwrap());
    records.into_iter().map(count).collect()
}

pub fn setting(w: &mut Rig, topic: &'static str, key: &'static str) -> String {
    w.run(move |env| async move {
        let (topics, keys) = ([Resource::topic(topic)], [key.into()]);
        let mut admin = client(&env).admin();
        let found = admin
            .describe_configs(&topics, Some(&keys), false, false)
            .await;
        let entries = found.unwrap().remove(0).1.unwrap();
        entries[0].value.as_ref().unwrap().to_string()
    })
}

/// An instance on the machine of the test, with its state in `/NAME`.
pub struct Instance {
    pub handle: Handle,
    result: Arc<Mutex<Option<Result<(), String>>>>,
}

impl Instance {
    pub fn start(w: &mut Rig, name: &'static str, plan: Plan) -> Instance {
        Instance::start_with(w, name, plan, |streams| streams)
    }

    pub fn start_with(
        w: &mut Rig,
        name: &'static str,
        plan: Plan,
        configure: fn(Streams<SimEnv>) -> Streams<SimEnv>,
    ) -> Instance {
        let instance = w.run(|env| async move {
            let state = Memory::open(&env, format!("/{name}")).await.unwrap();
            let streams = Streams::new(client(&env), plan).state(state);
            let streams = configure(streams.endpoint(name, 80).start_timeout(10 * SECOND));
            let (handle, result) = (streams.handle(), Arc::new(Mutex::new(None)));
            let slot = result.clone();
            env::Spawner::spawn(env.spawner(), "instance", async move {
                let result = streams.run().await.map_err(|error| error.to_string());
                *slot.lock().unwrap() = Some(result);
            });
            Instance { handle, result }
        });
        w.run_for(3 * SECOND);
        instance
    }

    pub fn stop(self, w: &mut Rig) {
        self.handle.stop();
        w.run_for(SECOND);
        assert_eq!(*self.result.lock().unwrap(), Some(Ok(())));
    }

    #[track_caller]
    pub fn assert_failed(&self, words: &str) {
        let error = self.result.lock().unwrap().clone().unwrap().unwrap_err();
        assert!(error.contains(words), "{error}");
    }

    #[track_caller]
    pub fn assert_trouble(&self, words: &str) {
        let trouble = self.handle.trouble().unwrap();
        assert!(trouble.contains(words), "{trouble}");
    }
}

pub fn story(test: fn(&mut Rig)) {
    check([0], |w| {
        start_broker(w);
        test(w);
    });
}
