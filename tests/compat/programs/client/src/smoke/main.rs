//! Tries every part of the client with a broker and prints what failed.
//!
//! `cargo run -p ottla-client --example smoke -- 127.0.0.1:9092`
//!
//! Exits with 1 if a check failed. It creates topics and groups whose names start with `smoke-` and
//! deletes the topics. It works with any broker that has the features of Kafka 4.0.
#![allow(
    clippy::disallowed_macros,
    clippy::disallowed_methods,
    clippy::unwrap_used,
    reason = "a program run by hand: it takes an argument, prints, and may panic"
)]

macro_rules! ensure {
    ($condition:expr, $($rest:tt)*) => {
        if !$condition { return Err(format!($($rest)*)); }
    };
}

mod admin;
mod consumer;
mod groups;
mod producer;
mod stories;

use std::collections::BTreeMap;

use env::{Clock, Env, Spawner, Task};
use env_tokio::{Runtime, RuntimeOptions, TokioEnv};
use ottla_client::{
    Admin, ClientOptions, Consumer, ConsumerOptions, Isolation, OffsetSpec, Producer,
    ProducerOptions, TopicPartition,
};
use protocol::Str;

fn main() {
    let address = std::env::args().nth(1).expect("an address: host:port");
    let runtime = Runtime::new(&RuntimeOptions::default()).unwrap();
    let env = runtime.env().clone();
    let failed = runtime.block_on(async move {
        let options = ClientOptions::new(&address).unwrap();
        let id = env.clock().wall().0;
        // A task, to check that the futures are `Send`, as the simulator needs.
        let (done, failed) = tokio::sync::oneshot::channel();
        let world = env.clone();
        let all = async move {
            let mut smoke = Smoke {
                env: world,
                options,
                topic: Str::from(format!("smoke-{id}")),
                failed: 0,
            };
            smoke.run().await;
            let config = ottla_client::Config::new(&address).unwrap();
            stories::run(&smoke.env, config, &smoke.topic).await;
            done.send(smoke.failed).unwrap();
        };
        env.spawner().spawn("smoke", all).ended().await;
        failed.await.unwrap()
    });
    if failed > 0 {
        println!("{failed} checks failed");
        std::process::exit(1);
    }
    println!("all checks passed");
}

struct Smoke {
    env: TokioEnv,
    options: ClientOptions,
    topic: Str,
    failed: usize,
}

type Checked = Result<String, String>;

fn text(error: impl std::fmt::Display) -> String {
    error.to_string()
}

const PARTITIONS: i32 = 3;

impl Smoke {
    async fn run(&mut self) {
        macro_rules! check {
            ($name:ident) => {
                let start = self.env.clock().mono();
                let result = self.$name().await;
                let ms = self.env.clock().mono().since(start).as_millis();
                match result {
                    Ok(note) => println!("ok     {:<24} {ms:>6} ms  {note}", stringify!($name)),
                    Err(error) => {
                        self.failed += 1;
                        println!("FAILED {:<24} {ms:>6} ms  {error}", stringify!($name));
                    }
                }
            };
        }
        check!(versions);
        check!(unreachable);
        check!(create_topic);
        check!(describe_cluster);
        check!(configs);
        check!(produce_idempotent);
        check!(produce_codecs);
        check!(produce_other_acks);
        check!(produce_refusals);
        check!(consume_all);
        check!(consume_without_sessions);
        check!(consume_from_places);
        check!(consume_out_of_range);
        check!(list_offsets);
        check!(producers);
        check!(log_dirs);
        check!(delete_records);
        check!(group_eager);
        check!(group_cooperative);
        check!(group_static);
        check!(group_admin);
        check!(create_partitions);
        check!(delete_topic);
    }

    fn admin(&self) -> Admin<TokioEnv> {
        Admin::new(&self.env, self.options.clone())
    }

    fn producer(&self, options: ProducerOptions) -> Producer<TokioEnv> {
        Producer::new(&self.env, self.options.clone(), options).unwrap()
    }

    fn consumer(&self, options: ConsumerOptions) -> Consumer<TokioEnv> {
        Consumer::new(&self.env, self.options.clone(), options)
    }

    fn at(&self, partition: i32) -> TopicPartition {
        TopicPartition::new(self.topic.clone(), partition)
    }

    fn places(&self, place: OffsetSpec) -> BTreeMap<TopicPartition, OffsetSpec> {
        (0..PARTITIONS).map(|p| (self.at(p), place)).collect()
    }

    async fn end(&self, partition: i32) -> Result<i64, String> {
        let at = self.at(partition);
        let places = BTreeMap::from([(at.clone(), OffsetSpec::Latest)]);
        let mut found = self
            .admin()
            .list_offsets(places, Isolation::ReadUncommitted)
            .await;
        let found = found.remove(&at).unwrap().map_err(text)?;
        Ok(found.offset.unwrap().0)
    }

    async fn pause(&self, ms: i64) {
        let clock = self.env.clock();
        clock.sleep_until(clock.mono().after_ms(ms)).await;
    }
}
