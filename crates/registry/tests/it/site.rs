//! A registry with one broker, and short ways to send it requests.

use std::sync::LazyLock;
use std::time::Duration;

use broker::program::{InvalidRecords, SchemaValidator};
use client::{Client, Config};
use env::{Clock, Env};
use futures_util::future::BoxFuture;
use ottla_registry::service::{Rights, Service, ServiceOptions, Unrestricted};
use ottla_registry::{Definition, Format, Method, Registry, Request, Schema};
use records::RecordViews;
use serde_json::{Value, json};
use sim::SimEnv;
use sim::rig::{BrokerBuilder, Rig};

/// A small budget, so that the stories evict schemas.
pub const PARSED_BYTES_MAX: usize = 100_000;

pub struct Site {
    pub client: Client<SimEnv>,
    pub service: Service<SimEnv>,
    pub registry: Registry,
}

/// Runs a story without faults.
pub fn story<F: Future<Output = ()> + Send + 'static>(test: impl Fn(Site) -> F) {
    story_with(|broker| broker, test);
}

pub fn story_with<F: Future<Output = ()> + Send + 'static>(
    set_up: impl Fn(BrokerBuilder<'_>) -> BrokerBuilder<'_>,
    test: impl Fn(Site) -> F,
) {
    draw_hash_keys();
    let run = |rig: &mut Rig| {
        set_up(rig.broker()).start();
        let bootstrap = rig.bootstrap();
        rig.run(|env| test(Site::start(&env, &bootstrap)));
    };
    if let Some(failure) = sim::find([0], run) {
        panic!("{failure}");
    }
}

/// The library for JSON Schema asks the operating system for hash keys at its first use, and a
/// simulated task must not do that.
fn draw_hash_keys() {
    let schema = Schema::parse(Format::Json, r#"{"properties":{"a":true}}"#, &[]).unwrap();
    schema.validate(b"{}").unwrap();
}

impl Site {
    /// Its timeouts are shorter than many faults, and its topic is compacted within seconds.
    pub fn start(env: &SimEnv, bootstrap: &str) -> Site {
        let mut config = Config::new(bootstrap).unwrap();
        config.client = config.client.timeout(Duration::from_secs(1));
        config.client.timeout = Duration::from_secs(4);
        let client = Client::with_config(env, config);
        let mut options = ServiceOptions::default();
        let compaction = [("segment.ms", "2000"), ("min.cleanable.dirty.ratio", "0")];
        options.topic_configs = compaction.map(|(k, v)| (k.into(), v.into())).to_vec();
        options.parsed_bytes_max = Some(PARSED_BYTES_MAX);
        let service = Service::start(&client, options);
        Site {
            client,
            registry: Registry::new(service.clone()),
            service,
        }
    }

    /// Another process of the registry, which has to load the topic.
    pub fn another(&self) -> Site {
        Site::start(self.client.env(), "broker:9092")
    }

    pub async fn sleep_ms(&self, ms: i64) {
        let clock = self.client.env().clock();
        clock.sleep_until(clock.mono().after_ms(ms)).await;
    }

    /// `line` is like `GET /subjects`. A body that is not JSON comes back as a string.
    pub async fn send_as(&self, rights: &dyn Rights, line: &str, body: &Value) -> (u16, Value) {
        let (method, target) = line.split_once(' ').unwrap();
        let methods = [Method::Get, Method::Post, Method::Put, Method::Delete];
        let request = Request {
            method: methods.into_iter().find(|it| it.name() == method).unwrap(),
            target: target.to_owned(),
            body: body.to_string().into(),
        };
        let response = self.service.handle(&request, rights).await;
        let text = |_| String::from_utf8_lossy(&response.body).into();
        let body = serde_json::from_slice(&response.body).unwrap_or_else(text);
        (response.status, body)
    }

    pub async fn ok(&self, line: &str, body: &Value) -> Value {
        let (status, answer) = self.send_as(&Unrestricted, line, body).await;
        assert_eq!(status, 200, "{line}: {answer}");
        answer
    }

    /// Checks the answer to a request without a body.
    pub async fn gives(&self, line: &str, expected: Value) {
        assert_eq!(self.ok(line, &Value::Null).await, expected, "{line}");
    }

    /// Returns the message.
    pub async fn refuses(&self, line: &str, body: &Value, code: u16) -> String {
        let (status, answer) = self.send_as(&Unrestricted, line, body).await;
        assert_eq!(answer["error_code"], code, "{line}: {answer}");
        assert!(code.to_string().starts_with(&status.to_string()));
        answer["message"].as_str().unwrap().to_owned()
    }

    /// Returns the id and the version.
    pub async fn register(&self, subject: &str, body: &Value) -> (i64, i64) {
        let line = format!("POST /subjects/{subject}/versions");
        let answer = self.ok(&line, body).await;
        ["id", "version"]
            .map(|it| answer[it].as_i64().unwrap())
            .into()
    }
}

/// An Avro record. A field whose name ends with `?` has the default 0.
pub fn record(name: &str, fields: &[(&str, &str)]) -> Definition {
    let field = |(name, kind): &(&str, &str)| match name.strip_suffix('?') {
        Some(name) => json!({ "name": name, "type": kind, "default": 0 }),
        None => json!({ "name": name, "type": kind }),
    };
    let fields: Vec<Value> = fields.iter().map(field).collect();
    let schema = json!({ "type": "record", "name": name, "fields": fields });
    Definition::new(Format::Avro, schema.to_string())
}

pub fn body(name: &str, fields: &[(&str, &str)]) -> Value {
    json!(record(name, fields))
}

/// The registry in the process of a broker. As in a node, it starts after the broker, so the first
/// batch finds it unloaded.
pub struct Validator(LazyLock<Service<SimEnv>, Box<dyn FnOnce() -> Service<SimEnv> + Send>>);

impl Validator {
    pub fn new(env: &SimEnv, bootstrap: &'static str) -> Validator {
        let env = env.clone();
        Validator(LazyLock::new(Box::new(move || {
            Site::start(&env, bootstrap).service
        })))
    }
}

impl SchemaValidator for Validator {
    fn check(
        &self,
        topic: &str,
        checks_payload: bool,
        records: RecordViews<'_>,
    ) -> Result<(), InvalidRecords> {
        let checked = self.0.check_values(topic, checks_payload, records);
        checked.map_err(|rejection| InvalidRecords {
            records: rejection.records,
            is_schema_unknown: rejection.is_schema_unknown,
        })
    }

    fn catch_up(&self) -> BoxFuture<'_, bool> {
        Box::pin(async { self.0.catch_up().await.is_ok() })
    }

    fn admits_foreign(&self, keys: Vec<Vec<u8>>) -> BoxFuture<'_, Option<bool>> {
        Box::pin(async move { self.0.admits_foreign(&keys).await })
    }
}
