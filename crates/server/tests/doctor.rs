//! `ottla doctor`, `ottla config lint`, and the reload of a configuration.

#![allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    clippy::unwrap_used,
    reason = "tests of the program: processes, files and pipes of the operating system"
)]

use std::fs;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use crate::common::{Node, Ran, TempDir, run, shell, watchdog};
use serde_json::Value;

const SMALL: &str = "ottla.disk.reserve.bytes=0\nottla.http.listener=127.0.0.1:0\n";

/// A node whose configuration file has these lines.
fn node_with(lines: &str) -> Node {
    let dir = TempDir::new();
    let file = dir.join("server.properties");
    fs::write(&file, format!("{SMALL}{lines}")).unwrap();
    Node::start_in(dir, |command| {
        command.arg("--config").arg(file);
    })
}

#[track_caller]
fn expect_line(ran: Ran, code: i32, parts: &[&str]) {
    let text = ran.expect(code).replace("\n   ", "");
    let has_all = |line: &str| parts.iter().all(|it| line.contains(it));
    assert!(text.lines().any(has_all), "{parts:?} in\n{text}");
}

#[test]
fn connect_names_the_step_that_fails() {
    let connect = |address: &str| run(&["doctor", "connect", address, "--timeout", "60s"]);
    let node = node_with("");
    expect_line(
        connect(&node.bootstrap),
        0,
        &["ok", "broker 1", "answers there"],
    );
    expect_line(
        connect("127.0.0.1:1"),
        1,
        &["failed", "port", "nothing listens"],
    );
    expect_line(connect("no..name:9092"), 1, &["failed", "name", "spelling"]);
    let http = connect(node.ready["http"].as_str().unwrap());
    expect_line(http, 1, &["failed", "the HTTP port", &node.bootstrap]);
    let hidden = node_with("advertised.listeners=PLAINTEXT://127.0.0.1:1");
    let parts = [
        "failed",
        "advertised as 127.0.0.1:1",
        "advertised.listeners",
    ];
    expect_line(connect(&hidden.bootstrap), 1, &parts);
    // One cause gives one failure.
    let examined = hidden.ask(&["doctor", "cluster"]).expect(1);
    let failures: Vec<_> = examined
        .lines()
        .filter(|it| it.starts_with("failed"))
        .collect();
    assert!(
        failures.len() == 1 && examined.contains("if node 1 is down"),
        "{examined}"
    );
    let confused = node_with(&format!(
        "advertised.listeners=PLAINTEXT://{}",
        node.bootstrap
    ));
    expect_line(
        connect(&confused.bootstrap),
        1,
        &["failed", "another cluster"],
    );
    let both = format!("{},{}", node.bootstrap, hidden.bootstrap);
    expect_line(connect(&both), 1, &["failed", "belongs to another cluster"]);
}

#[test]
fn cluster_finds_a_setting_that_differs_and_a_topic_with_too_few_copies() {
    let nodes = Node::start_three();
    nodes.ask(&["topic", "create", "t", "-p", "3"]).expect(0);
    nodes.ask(&["cluster", "health", "--wait"]).expect(0);
    let examine = || nodes.ask(&["doctor", "cluster"]);
    expect_line(examine(), 0, &["ok", "settings"]);
    let set = ["config", "set", "--broker", "2", "message.max.bytes=5000"];
    nodes.ask(&set).expect(0);
    expect_line(
        examine(),
        0,
        &["warning", "message.max.bytes", "5000 on broker 2"],
    );
    assert!(!examine().stdout.contains("one disk alone"));
    nodes
        .ask(&["topic", "create", "mirrored", "-r", "2"])
        .expect(0);
    nodes.ask(&["cluster", "health", "--wait"]).expect(0);
    expect_line(
        examine(),
        0,
        &["warning", "1 topic", "one disk alone", "mirrored"],
    );
    let nobody = run(&["doctor", "cluster", "-b", "127.0.0.1:1"]);
    expect_line(nobody, 1, &["failed", "port"]);
}

#[test]
fn host_tries_each_disk_and_leaves_nothing() {
    let dir = TempDir::new();
    let host = |name| run(&["doctor", "host", "--data", dir.join(name).to_str().unwrap()]);
    expect_line(host("not/yet"), 0, &["sync", "ms for 4 KiB"]);
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    fs::write(dir.join("file"), "").unwrap();
    expect_line(host("file/data"), 1, &["failed", "cannot be written"]);
}

#[test]
fn a_bundle_has_no_secrets_and_no_records() {
    let node = node_with("delegation.token.secret.key=SECRET-0123456789abcdef\nnum.partitions=7\n");
    let script = r#"
        ottla topic create orders --timeout 60s
        echo SECRET-record | ottla produce orders --timeout 60s
        cat >> server.properties <<END
ssl.key.password=SECRET-1
listener.name.a.plain.sasl.jaas.config=Module required password="SECRET-2";
ssl.key.pasword=SECRET-3
SECRET-4
sasl.oauthbearer.jwks.endpoint.url=https://user:SECRET-5@example.org
END
        echo some.password=SECRET-6 > client.properties
        export KAFKA_SSL_KEYSTORE_PASSWORD=SECRET-7 AWS_SECRET_ACCESS_KEY=SECRET-8
        set -- --config server.properties --command-config client.properties
        ottla doctor bundle up.tar.gz "$@" --metrics $HTTP --timeout 60s
        ottla doctor bundle down.tar.gz "$@" -b 127.0.0.1:1 --timeout 200ms"#;
    let mut command = shell(script, node.dir.path());
    command.env("OTTLA_BOOTSTRAP", &node.bootstrap);
    command.env("HTTP", node.ready["http"].as_str().unwrap());
    assert!(command.status().unwrap().success());
    let read = |name| {
        let script = format!("tar -tzf {name}; tar -xOzf {name}");
        String::from_utf8(shell(&script, node.dir.path()).output().unwrap().stdout).unwrap()
    };
    let (up, down) = (read("up.tar.gz"), read("down.tar.gz"));
    for text in [&up, &down] {
        assert!(!text.contains("SECRET"), "{text}");
        assert!(text.contains(r#""num.partitions": "7""#), "{text}");
        assert!(
            text.contains(r#""ssl.keystore.password": "[hidden]""#),
            "{text}"
        );
    }
    assert!(
        up.contains("orders") && up.contains("kafka_brokers"),
        "{up}"
    );
    assert!(
        !up.contains("errors.txt") && down.contains("errors.txt"),
        "{up}"
    );
}

#[test]
fn lint_judges_as_a_start_does() {
    let dir = TempDir::new();
    let file = dir.join("server.properties");
    let lint = |lines: &str, more: &[&str]| {
        let data = dir.join("data");
        fs::write(&file, format!("log.dirs={}\n{lines}", data.display())).unwrap();
        run(&[
            &["config", "lint", "--config", file.to_str().unwrap()],
            more,
        ]
        .concat())
    };
    expect_line(
        lint("", &["--strict"]),
        0,
        &["valid: 1 setting, 0 warnings"],
    );
    expect_line(lint("", &[]), 0, &["log.dirs", "server.properties:1"]);
    expect_line(
        lint("num.io.threads=16", &[]),
        0,
        &["warning", "no effect", "server.properties:2"],
    );
    expect_line(
        lint("num.io.threads=8", &["--strict"]),
        0,
        &["note", "no effect", "server.properties:2"],
    );
    let stray = lint("SECRET==", &[]).stderr;
    assert!(
        stray.contains("line 2 of") && !stray.contains("SECRET"),
        "{stray}"
    );
    assert!(
        !lint("SECRET==", &["--lenient"])
            .expect(0)
            .contains("SECRET")
    );
    expect_line(
        lint("listeners=PLAINTEXT://:9092", &["--strict"]),
        1,
        &["warning", "PLAINTEXT"],
    );
    // Two open listeners give one warning.
    let open = lint(
        "listeners=PLAINTEXT://:9092,CONTROLLER://:9093\ncontroller.listener.names=CONTROLLER",
        &[],
    );
    assert_eq!(
        open.stdout.matches("OPEN TO THE").count(),
        1,
        "{}",
        open.stderr
    );
    assert!(!open.stdout.contains("warning:  "), "{}", open.stdout);
    for (lines, part) in [
        ("log.retention.hour=1", "log.retention.hours"),
        ("listeners=SSL://:9093", "ssl.keystore"),
        ("ottla.log.level=inof", "write a level"),
        ("ottla.http.listener=9404", "HOST:PORT"),
    ] {
        let ran = lint(lines, &[]);
        assert!(
            ran.code == 2 && ran.stderr.contains(part),
            "{lines}: {}",
            ran.stderr
        );
    }
    for wrong in [
        "log.retention.hour=1",
        "num.partitions=x",
        "listeners=x",
        "ottla.log.level=inof",
    ] {
        let told = lint(&format!("\n# A comment.\n{wrong}"), &[]).stderr;
        assert_eq!(told.matches("server.properties:4").count(), 1, "{told}");
    }
    assert!(!dir.join("data").exists());
}

#[test]
fn a_hangup_reloads_the_configuration_file() {
    let dir = TempDir::new();
    let write = |lines: &str| fs::write(dir.join("file"), format!("{SMALL}{lines}")).unwrap();
    write("ottla.log.level=warn\nmessage.max.bytes=100");
    // Whoever runs the tests may ignore the signal, and the node would inherit that.
    let serve = "exec env --default-signal=HUP ottla serve --config file --listen 127.0.0.1:0 \
                 --output json --log-format json --with-parent";
    let mut command = shell(serve, dir.path());
    let mut child = command
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let _watchdog = watchdog(&child);
    let json = |line: std::io::Result<String>| line.unwrap().parse::<Value>().unwrap();
    let ready = json(
        BufReader::new(child.stdout.take().unwrap())
            .lines()
            .next()
            .unwrap(),
    );
    let mut log = BufReader::new(child.stderr.take().unwrap())
        .lines()
        .map(json);
    let mut next = |event: &str| log.find(|line| line["event"] == event).unwrap();
    let signal = |name: &str| {
        let killed = Command::new("kill")
            .args([name, &child.id().to_string()])
            .status();
        assert!(killed.unwrap().success());
    };
    let works = |script: &str| {
        let mut command = shell(script, dir.path());
        command.env("OTTLA_BOOTSTRAP", ready["listeners"][0].as_str().unwrap());
        command.output().unwrap().status.success()
    };
    let eventually = |script: &str| {
        let until = Instant::now() + Duration::from_secs(120);
        while !works(script) {
            assert!(Instant::now() < until, "{script}");
        }
    };
    let produce = "printf %200s x | ottla produce t --timeout 60s";
    assert!(works("ottla topic create t --timeout 60s") && !works(produce));

    write("message.max.bytes=1000\nlog.retention.hour=1");
    signal("-HUP");
    assert!(
        next("config_reload_failed")["message"]
            .to_string()
            .contains("log.retention.hours")
    );
    assert!(!works(produce));

    write(
        "message.max.bytes=1000\nlog.retention.hours=1\nnum.partitions=5\nnum.io.threads=8\nmin.insync.replicas=2\nlog.flush.interval.messages=1",
    );
    signal("-HUP");
    for key in [
        "log.flush.interval.messages",
        "min.insync.replicas",
        "num.partitions",
    ] {
        assert_eq!(next("config_needs_restart")["key"], key);
    }
    // This line has the level `info`.
    let changed = "log.retention.hours,message.max.bytes,ottla.log.level";
    assert_eq!(next("config_reloaded")["changed"], changed);
    eventually(produce);
    eventually("ottla config get --topic t retention.ms | grep 3600000");

    write("");
    signal("-HUP");
    next("config_reloaded");
    eventually("ottla config get --topic t retention.ms | grep 604800000");
    signal("-TERM");
    assert!(child.wait().unwrap().success());
    let explained = run(&["explain", "config_reloaded"]);
    expect_line(explained, 0, &["what:", "SIGHUP"]);
}

#[test]
fn a_hangup_reloads_each_of_several_nodes() {
    let dir = TempDir::new();
    fs::write(dir.join("file"), "ottla.disk.reserve.bytes=0\n").unwrap();
    let heed = r#"exec env --default-signal=HUP ottla "$@" --nodes 2 --config file"#;
    let nodes = Node::start_under(heed, dir);
    let script = format!(
        "echo message.max.bytes=4321 >> file; kill -HUP {}
        for id in 1 2; do
            until ottla config get --broker $id message.max.bytes | grep 4321; do test $SECONDS -lt 120; sleep 0.05; done
        done",
        nodes.pid()
    );
    let mut command = shell(&script, nodes.dir.path());
    assert!(
        command
            .env("OTTLA_BOOTSTRAP", &nodes.bootstrap)
            .status()
            .unwrap()
            .success()
    );
}

#[test]
fn edited_files_hold_unless_an_operator_has_set_the_key() {
    let start = |dir, min_isr: u8| {
        Node::start_in(dir, |command| {
            command.args(["--nodes=3", "-Xottla.disk.reserve.bytes=0"]);
            command.arg(format!("-Xmin.insync.replicas={min_isr}"));
        })
    };
    let holds = |nodes: &Node, value: &str| {
        let until = Instant::now() + Duration::from_secs(120);
        let get = ["config", "get", "--broker=1", "min.insync.replicas"];
        while nodes.ask(&[&get[..], &["--output=json"]].concat()).json()[0]["value"] != value {
            assert!(Instant::now() < until, "{value}");
        }
    };
    let nodes = start(start(TempDir::new(), 3).stop().1, 1);
    holds(&nodes, "1");
    let set = ["config", "set", "--all-brokers", "min.insync.replicas=2"];
    nodes.ask(&set).expect(0);
    holds(&nodes, "2");
    let told = nodes.ask(&["doctor", "cluster"]).stdout;
    for part in [
        "min.insync.replicas=2 holds, because an operator has set it",
        "`ottla config unset --all-brokers min.insync.replicas`",
    ] {
        assert!(told.contains(part), "{told}");
    }
    let unset = ["config", "unset", "--all-brokers", "min.insync.replicas"];
    nodes.ask(&unset).expect(0);
    holds(&nodes, "1");
}

#[test]
fn a_start_names_the_value_that_overrules_its_file() {
    let node = node_with("");
    let set = [
        "config",
        "set",
        "--all-brokers",
        "ottla.durability=replicated",
    ];
    node.ask(&set).expect(0);
    let dir = node.stop().1;
    let log = fs::File::create(dir.join("log")).unwrap();
    let node = Node::start_in(dir, |command| {
        command.arg("-Xottla.durability=synced").stderr(log);
    });
    let told = fs::read_to_string(node.stop().1.join("log")).unwrap();
    assert!(told.contains("ottla.durability=replicated holds"), "{told}");
}

#[test]
fn log_levels_change_at_runtime() {
    let dir = TempDir::new();
    let log = fs::File::create(dir.join("log")).unwrap();
    let node = Node::start_in(dir, |command| _ = command.stderr(log));
    let level = |logger| {
        let get = ["config", "get", "--loggers=1", logger, "--output=json"];
        node.ask(&get).json()[0]["value"].clone()
    };
    let change = |verb, what| node.ask(&["config", verb, "--loggers=1", what]);
    change("set", "ottla_storage=error").expect(0);
    change("set", "ottla_broker=info").expect(0);
    assert_eq!(
        [level("root"), level("ottla_broker::api")],
        ["WARN", "INFO"]
    );
    change("unset", "ottla_broker").expect(0);
    assert_eq!(level("ottla_broker::api"), "WARN");
    let refused = change("set", "kafka.controller=debug").stderr;
    assert!(refused.contains("ottla_controller"), "{refused}");
    // The node has logged only the change after which its level was `info`.
    let told = fs::read_to_string(node.stop().1.join("log")).unwrap();
    assert_eq!(told.matches("a log level has changed").count(), 1, "{told}");
}
