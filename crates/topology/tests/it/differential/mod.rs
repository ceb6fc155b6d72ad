//! Replays topologies that Java's `TopologyTestDriver` has run, and compares all topics.
//!
//! `tests/streams/differential/run.sh` makes the cases. With the variable `STREAMS_CASES` it names
//! another file than the recorded one.

mod interpreter;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader};
use std::time::Duration;

use client::{Bytes, ProducerRecord};
use flate2::read::GzDecoder;
use ottla_topology::{Plan, TaskError, TestDriver, TypedTopic, Utf8};
use serde::Deserialize;
use serde_json::Value;

#[derive(Deserialize)]
struct Case {
    seed: u64,
    operators: Vec<interpreter::Operator>,
    events: Vec<Vec<Value>>,
    /// The inputs of each subtopology, without the name of the application.
    subtopologies: BTreeSet<BTreeSet<String>>,
    topics: BTreeMap<String, Vec<Written>>,
}

/// The key and the value in hexadecimal, and the timestamp.
type Written = (Option<String>, Option<String>, i64);

#[test]
#[allow(
    clippy::disallowed_methods,
    clippy::disallowed_macros,
    reason = "a test can read its variable and its file, and `run.sh` shows its counts"
)]
fn all_topics_have_the_bytes_of_java() {
    let file = match std::env::var_os("STREAMS_CASES") {
        Some(path) => std::fs::read(path).unwrap(),
        None => include_bytes!("recorded.jsonl.gz").to_vec(),
    };
    let (mut cases, mut records, mut failures) = (0, 0, Vec::new());
    for line in BufReader::new(GzDecoder::new(&file[..])).lines() {
        let case: Case = serde_json::from_str(&line.unwrap()).unwrap();
        cases += 1;
        records += case.topics.values().map(Vec::len).sum::<usize>();
        if let Err(difference) = compare(&case) {
            println!("seed {}: {difference}", case.seed);
            failures.push(case.seed);
        }
    }
    println!(
        "{cases} cases with {records} records of Java, {} differ",
        failures.len()
    );
    assert!(records > 0, "the file has no cases");
    assert!(failures.is_empty(), "these seeds differ: {failures:?}");
}

fn compare(case: &Case) -> Result<(), String> {
    let plan = interpreter::build(
        &case.operators,
        case.subtopologies.iter().flatten().cloned().collect(),
    )
    .map_err(|error| error.to_string())?;
    let short = |topic: &str| topic.trim_start_matches("app-").to_owned();
    let inputs = plan
        .subtopologies()
        .iter()
        .map(|it| it.inputs().map(short).collect());
    if BTreeSet::from_iter(inputs) != case.subtopologies {
        return Err(format!(
            "Java has the subtopologies {:?}\n{plan:?}",
            case.subtopologies
        ));
    }
    let topics = run(&plan, &case.events).map_err(|error| error.to_string())?;
    for topic in case.topics.keys().chain(topics.keys()) {
        let [java, ours] =
            [&case.topics, &topics].map(|all| all.get(topic).map_or(&[][..], |it| it));
        if let Some(at) = (0..java.len().max(ours.len())).find(|at| java.get(*at) != ours.get(*at))
        {
            let (java, ours) = (java.get(at), ours.get(at));
            return Err(format!(
                "record {at} of {topic} is {ours:?}, but in Java {java:?}\n{plan:?}"
            ));
        }
    }
    Ok(())
}

fn run(plan: &Plan, events: &[Vec<Value>]) -> Result<BTreeMap<String, Vec<Written>>, TaskError> {
    let mut driver = TestDriver::new(plan).time_as_in_java();
    for event in events {
        let text = |index: usize| event[index].as_str().map(str::to_owned);
        match event[0].as_str().unwrap() {
            "record" => {
                let topic = TypedTopic::new(text(1).unwrap(), Utf8, Utf8);
                driver.send(&topic, text(2), text(3), event[4].as_i64().unwrap())?;
            }
            "clock" => driver.advance_clock(Duration::from_millis(event[1].as_u64().unwrap()))?,
            "commit" => driver.commit()?,
            "restart" => driver.restart()?,
            other => panic!("unknown event {other}"),
        }
    }
    driver.commit()?;
    let mut topics = BTreeMap::new();
    for topic in driver
        .topics()
        .into_iter()
        // The store of a suppression has its own format, so Java runs without that changelog.
        .filter(|topic| !topic.starts_with("in") && !topic.ends_with("-buffer-changelog"))
    {
        let mut records: Vec<_> = driver.records(&topic).into_iter().map(written).collect();
        if topic.ends_with("-changelog") {
            let last: BTreeMap<_, _> = records
                .into_iter()
                .map(|record| (record.0.clone(), record))
                .collect();
            records = last.into_values().collect();
        }
        topics.insert(topic, records);
    }
    Ok(topics)
}

fn written(record: ProducerRecord) -> Written {
    let hex = |bytes: Bytes| format!("{bytes:x}");
    (
        record.key.map(hex),
        record.value.map(hex),
        record.timestamp.unwrap().0,
    )
}
