//! `ottla topic redrive`

use std::process::{Child, Stdio};

use serde_json::{Value, json};

use super::{ask, assert_fails, produce, records, small_node, until};
use crate::common::{Node, command, watchdog};

/// A letter as the broker writes it. Its value is `number`.
fn letter(topic: &str, partition: usize, number: usize) -> Value {
    let header =
        |name, value: String| json!({ "key": format!("__dlq.errors.{name}"), "value": value });
    let headers = [
        header("topic", topic.to_owned()),
        header("partition", partition.to_string()),
        header("offset", number.to_string()),
    ];
    json!({ "value": number, "headers": headers })
}

fn sorted_values(node: &Node, topic: &str) -> Vec<usize> {
    let printed = ask(node, &format!("consume {topic} --until-end")).expect(0);
    let mut values = Vec::from_iter(printed.lines().map(|it| it.trim().parse().unwrap()));
    values.sort_unstable();
    values
}

fn start_redrive(node: &Node) -> Child {
    let words = format!(
        "topic redrive dlq.tasks -y -b {} --timeout 200s",
        node.bootstrap
    );
    command()
        .args(words.split(' '))
        .stdout(Stdio::null())
        .spawn()
        .unwrap()
}

#[test]
fn rejected_records_come_back_with_their_keys_and_headers() {
    for has_copies in [true, false] {
        let node = small_node();
        ask(&node, "topic create tasks -p 2").expect(0);
        ask(
            &node,
            "topic create dlq.tasks -p 1 -c errors.deadletterqueue.group.enable=true",
        )
        .expect(0);
        let settings = format!(
            "errors.deadletterqueue.topic.name=dlq.tasks errors.deadletterqueue.copy.record.enable={has_copies}"
        );
        ask(&node, &format!("config set --group workers {settings}")).expect(0);
        let headers =
            json!([{ "key": "h", "value_base64": "/wAK" }, { "key": "h", "value": null }]);
        produce(
            &node,
            "tasks",
            [
                json!({ "partition": 1, "key_base64": "AP8K", "value_base64": "DQoA/w==", "headers": headers }),
                json!({ "partition": 1, "key": "tombstone" }),
                json!({ "partition": 1, "key": "", "value": "" }),
            ],
        );
        let originals = records(&node, "tasks");
        ask(&node, "group share seek workers --to start -t tasks -y").expect(0);
        // The second round moves records that were moved before.
        for round in 1..=2 {
            ask(
                &node,
                "consume tasks --share-group workers -n 3 --ack reject -f %o",
            )
            .expect(0);
            until(|| records(&node, "dlq.tasks").len() == 3);
            let rows = json!([{ "topic": "tasks", "partition": 1, "letters": 3 }]);
            assert_eq!(
                ask(&node, "topic redrive dlq.tasks --dry-run --output json").json(),
                rows
            );
            assert_fails(
                &ask(&node, "topic redrive dlq.tasks"),
                7,
                "needs confirmation",
            );
            assert_eq!(records(&node, "tasks").len(), 3 * round);
            assert_eq!(
                ask(&node, "topic redrive dlq.tasks -y --output json").json(),
                rows
            );
            assert_fails(&ask(&node, "topic redrive dlq.tasks -y"), 0, "no letters");
            let moved = records(&node, "tasks").split_off(3 * round);
            assert_eq!(moved.len(), 3);
            for (place, (mut moved, original)) in moved.into_iter().zip(&originals).enumerate() {
                let added = moved["headers"].as_array_mut().unwrap().pop().unwrap();
                assert_eq!(added["key"], "__dlq.redriven.from");
                assert_eq!(
                    added["value"],
                    format!("dlq.tasks-0@{}", 3 * (round - 1) + place)
                );
                for field in [
                    "partition",
                    "key",
                    "key_base64",
                    "value",
                    "value_base64",
                    "headers",
                ] {
                    assert_eq!(moved[field], original[field], "{field}");
                }
            }
        }
    }
}

#[test]
fn letters_that_cannot_be_moved_are_given_up_only_on_request() {
    let node = small_node();
    ask(&node, "topic create tasks other dlq.tasks -p 1").expect(0);
    let mut without_copy = letter("tasks", 0, 77);
    without_copy["value"] = Value::Null;
    let letters = [
        letter("tasks", 0, 0),
        without_copy,
        letter("gone", 0, 2),
        letter("tasks", 5, 3),
        json!({ "value": 4 }),
    ];
    produce(&node, "dlq.tasks", letters);
    let refused = ask(&node, "topic redrive dlq.tasks -y");
    assert_fails(
        &refused,
        7,
        "4 letters cannot be moved; the first is offset 1 of dlq.tasks-0",
    );
    assert_eq!(records(&node, "tasks").len(), 0);
    assert_fails(
        &ask(&node, "topic redrive dlq.tasks --to dlq.tasks"),
        2,
        "another topic",
    );
    assert_fails(
        &ask(&node, "topic redrive dlq.tasks --to nowhere"),
        4,
        "does not exist",
    );
    for _ in 0..2 {
        ask(
            &node,
            "topic redrive dlq.tasks -y --to other --keep --discard-unmovable",
        )
        .expect(0);
        assert_eq!(sorted_values(&node, "other"), [0, 2, 3, 4]);
        assert_eq!(records(&node, "dlq.tasks").len(), 5);
    }
}

#[test]
fn a_chunk_that_was_written_in_part_is_completed() {
    let node = small_node();
    ask(&node, "topic create tasks dlq.tasks -p 1").expect(0);
    ask(&node, "topic create narrow -p 1 -c max.message.bytes=200").expect(0);
    let mut large = letter("narrow", 0, 1);
    large["value"] = format!("{:500}", 1).into();
    produce(
        &node,
        "dlq.tasks",
        [letter("tasks", 0, 0), large, letter("tasks", 0, 2)],
    );
    assert_fails(
        &ask(&node, "topic redrive dlq.tasks -y"),
        1,
        "MESSAGE_TOO_LARGE",
    );
    assert_eq!(sorted_values(&node, "tasks"), [0, 2]);
    ask(&node, "config set --topic narrow max.message.bytes=2000").expect(0);
    let moved = ask(&node, "topic redrive dlq.tasks -y --output json").json();
    assert_eq!(
        moved,
        json!([{ "topic": "narrow", "partition": 0, "letters": 1 }])
    );
    assert_eq!(sorted_values(&node, "tasks"), [0, 2]);
    assert_eq!(sorted_values(&node, "narrow"), [1]);
    assert_eq!(records(&node, "dlq.tasks").len(), 0);
}

#[test]
fn a_killed_run_and_two_more_at_once_move_each_letter_once() {
    const COUNT: usize = 12_000;
    // More partitions than the metadata of one commit can name.
    const PARTITIONS: usize = 100;
    let node = small_node();
    ask(&node, &format!("topic create tasks -p {PARTITIONS}")).expect(0);
    ask(&node, "topic create dlq.tasks -p 2").expect(0);
    produce(
        &node,
        "dlq.tasks",
        (0..COUNT).map(|it| letter("tasks", it / 10 % PARTITIONS, it)),
    );
    let mut killed = start_redrive(&node);
    ask(&node, "consume tasks --from-beginning -n 1").expect(0);
    killed.kill().unwrap();
    killed.wait().unwrap();
    for mut run in [start_redrive(&node), start_redrive(&node)] {
        let _watchdog = watchdog(&run);
        assert!(run.wait().unwrap().success());
    }
    assert!(sorted_values(&node, "tasks").into_iter().eq(0..COUNT));
    assert_eq!(records(&node, "dlq.tasks").len(), 0);
}
