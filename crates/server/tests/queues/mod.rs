//! Queues from the command line: `ottla consume --share-group` and `ottla topic redrive`.

mod losses;
mod redrive;
mod worker;

use std::time::{Duration, Instant};

use serde_json::Value;

use crate::common::{Node, Ran};
use crate::program::lines;

fn small_node() -> Node {
    Node::start_with(|command| {
        command.args([
            "-Xoffsets.topic.num.partitions=1",
            "-Xshare.coordinator.state.topic.num.partitions=1",
            "-Xgroup.initial.rebalance.delay.ms=0",
        ]);
    })
}

fn ask(node: &Node, words: &str) -> Ran {
    node.ask(&Vec::from_iter(words.split(' ')))
}

fn produce(node: &Node, topic: &str, records: impl IntoIterator<Item = Value>) {
    let input = String::from_iter(records.into_iter().map(|it| format!("{it}\n")));
    (node.ask_with(&["produce", topic, "-f", "json"], input.as_bytes())).expect(0);
}

fn records(node: &Node, topic: &str) -> Vec<Value> {
    lines(&ask(node, &format!("consume {topic} --until-end -f json")).expect(0))
}

#[track_caller]
fn assert_fails(ran: &Ran, code: i32, part: &str) {
    assert_eq!(ran.code, code, "{}{}", ran.stdout, ran.stderr);
    assert!(ran.stderr.contains(part), "{part}: {}", ran.stderr);
}

#[track_caller]
fn until(mut is_true: impl FnMut() -> bool) {
    let began = Instant::now();
    while !is_true() {
        assert!(
            began.elapsed() < Duration::from_secs(240),
            "it never happened"
        );
        std::thread::sleep(Duration::from_millis(20));
    }
}
