//! What the commands tell of tasks that no worker has accepted, and whether their advice works.

use serde_json::{Value, json};

use super::{ask, produce, records, small_node, until};

#[test]
fn an_expired_task_is_shown_and_runs_again_from_its_dead_letter() {
    let node = crate::common::Node::start_with(|command| {
        command.args([
            "-Xoffsets.topic.num.partitions=1",
            "-Xshare.coordinator.state.topic.num.partitions=1",
            "-Xlog.retention.check.interval.ms=200",
        ]);
    });
    let run = |words: &str| ask(&node, words).expect(0);
    run("topic create tasks -p 1");
    run("topic create dlq.tasks -c errors.deadletterqueue.group.enable=true");
    run(
        "config set --group workers errors.deadletterqueue.topic.name=dlq.tasks errors.deadletterqueue.copy.record.enable=true",
    );
    run("group share seek workers --to start --topic tasks --yes");
    // The default retention is over for this timestamp.
    produce(
        &node,
        "tasks",
        [json!({"value": "invoice", "timestamp": 1_000})],
    );
    until(|| !records(&node, "dlq.tasks").is_empty());

    let described: Value =
        serde_json::from_str(&run("group share describe workers --output json")).unwrap();
    let row = &described[0]["given_up"][0];
    assert_eq!(
        (&row["cause"], &row["records"]),
        (&json!("deleted"), &json!(1))
    );
    assert!(run("group describe workers").contains("given up:     1 (1 deleted)"));
    let checks = ask(&node, "doctor cluster").stdout;
    assert!(
        checks.contains("group workers: records were given up"),
        "{checks}"
    );

    run("topic redrive dlq.tasks --yes");
    assert_eq!(run("consume tasks --share-group workers -n 1"), "invoice\n");
}

#[test]
fn the_deletion_of_a_group_shows_its_unfinished_tasks() {
    let node = small_node();
    ask(&node, "topic create tasks -p 1").expect(0);
    ask(
        &node,
        "group share seek workers --to start --topic tasks --yes",
    )
    .expect(0);
    produce(
        &node,
        "tasks",
        [json!({"value": "a"}), json!({"value": "b"})],
    );
    let plan = ask(&node, "group share delete workers").stderr;
    assert!(plan.contains("0 members, 2 unfinished records"), "{plan}");
}

#[test]
fn a_task_with_an_unreadable_delay_runs_when_it_is_released() {
    let node = small_node();
    let run = |words: &str| ask(&node, words).expect(0);
    run("topic create tasks -p 1");
    run(
        "config set --group workers share.auto.offset.reset=earliest ottla.share.not.before.header=at",
    );
    for (value, at) in [("held", "at:tomorrow"), ("due", "at:0")] {
        (node.ask_with(&["produce", "tasks", "-H", at], value.as_bytes())).expect(0);
    }
    assert_eq!(run("consume tasks --share-group workers -n 1"), "due\n");
    assert!(
        run("group share describe workers")
            .contains("their delay cannot be read (1, the first at offset 0)")
    );
    run("group share release workers --offsets 0 --yes");
    assert_eq!(run("consume tasks --share-group workers -n 1"), "held\n");
}
