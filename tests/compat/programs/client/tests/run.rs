//! Runs the released examples with today's crates and today's broker.
#![allow(
    clippy::disallowed_types,
    reason = "a test that starts the built programs"
)]

use std::process::Command;

use ottla_loopback::Cluster;

#[test]
fn the_examples_pass_their_own_checks() {
    let cluster = Cluster::builder().nodes(1).start().expect("a node starts");
    for (program, seconds) in [
        (env!("CARGO_BIN_EXE_released-smoke"), None),
        (env!("CARGO_BIN_EXE_released-endure"), Some("1")),
    ] {
        let mut command = Command::new(program);
        let ran = command.arg(cluster.bootstrap()).args(seconds).output();
        let ran = ran.expect("the program was built");
        let [stdout, stderr] = [&ran.stdout, &ran.stderr].map(|it| String::from_utf8_lossy(it));
        assert!(ran.status.success(), "{program}: {stdout}{stderr}");
    }
}
