//! A node at its budget for groups, and the advice of the commands.

use crate::common::Node;

#[test]
fn health_names_the_largest_holder_and_a_trim_makes_room() {
    let node = Node::start_with(|command| {
        command.stderr(std::process::Stdio::null());
    });
    let budget = "ottla.client.state.bytes=1048576";
    node.ask(&["config", "set", "--all-brokers", budget])
        .expect(0);
    node.ask(&["topic", "create", "t", "-p", "1"]).expect(0);
    // With such long ids, a dozen groups fill the budget.
    let create = |n: usize, client: &str| {
        let group = format!("{n:030000}");
        node.ask(&[
            "group",
            "seek",
            &group,
            "--to",
            "start",
            "--topic",
            "t",
            "--yes",
            "--client-id",
            client,
        ])
    };
    let refused = (0..20).map(|n| create(n, "faulty")).find(|it| it.code != 0);
    let said = refused.expect("a group is refused").stderr;
    assert!(said.contains("INVALID_COMMIT_OFFSET_SIZE"), "{said}");
    let health = node.ask(&["cluster", "health"]).expect(0);
    assert!(health.contains("with client id 'faulty'"), "{health}");
    assert!(
        health.contains("`ottla cluster trim --idle 1h`"),
        "{health}"
    );
    node.ask(&["cluster", "trim", "--idle", "0s", "--dry-run"])
        .expect(0);
    assert_ne!(create(20, "faulty").code, 0);
    let trim = [
        "cluster", "trim", "--idle", "0s", "--yes", "--output", "json",
    ];
    assert_eq!(node.ask(&trim).json()[0]["used_bytes"], 0);
    create(20, "faulty").expect(0);
}
