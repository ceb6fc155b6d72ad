//! Tests of topologies through the public interface.
#![allow(clippy::unwrap_used, reason = "helpers of tests")]

mod allocations;
mod bad_records;
mod building;
mod calls;
mod differential;
mod examples;
mod lag;
mod limits;
mod operators;
mod order;
mod planted;
mod ports;
mod tasks;
mod time;
mod windows;

use client::ProducerRecord;
use ottla_topology::{Long, Plan, TaskOptions, TestDriver, Topology, TypedTopic, Utf8};

type Numbers = TypedTopic<Utf8, Long>;

fn numbers(name: &str) -> Numbers {
    TypedTopic::new(name, Utf8, Long)
}

fn plan(add: impl FnOnce(&Topology)) -> Plan {
    let t = Topology::new("app");
    add(&t);
    t.build().unwrap()
}

fn with_dead_letters(plan: &Plan) -> TestDriver {
    let options = TaskOptions {
        dead_letters: Some("dead".into()),
        ..TaskOptions::default()
    };
    TestDriver::with(plan, 1, options)
}

fn send(driver: &mut TestDriver, topic: &str, key: &str, value: i64, time: i64) {
    driver
        .send(&numbers(topic), key.to_owned(), value, time)
        .unwrap();
}

/// The new records of a topic of numbers, as `key=value`.
fn read(driver: &mut TestDriver, topic: &str) -> Vec<String> {
    let records = driver.read(&numbers(topic)).unwrap().into_iter();
    let text = |value: Option<i64>| value.map_or("null".to_owned(), |value| value.to_string());
    records
        .map(|(key, value)| format!("{}={}", key.unwrap(), text(value)))
        .collect()
}

fn header(record: &ProducerRecord, name: &str) -> String {
    let header = record.headers.iter().find(|header| header.key == name);
    String::from_utf8(header.unwrap().value.clone().unwrap().into()).unwrap()
}
