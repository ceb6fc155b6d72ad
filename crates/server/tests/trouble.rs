//! Commands when disks, brokers or pipes fail.

#![allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    clippy::unwrap_used,
    reason = "tests of the program: processes, files and pipes of the operating system"
)]

use crate::common;
use std::io::{Read, Write};
use std::process::{Command, Stdio};

use crate::common::{AtTerminal, Node, Ran, TempDir, run, run_with, take_first_byte};
use serde_json::Value;

/// Runs a command with a timeout.
fn ask_for(node: &Node, timeout: &str, args: &[&str]) -> Ran {
    let all = [args, &["--timeout", timeout, "-b", &node.bootstrap]].concat();
    run_with(&all, b"", |_| {})
}

/// A node whose topic `t` has one partition with these records.
fn with_input(input: &[u8]) -> Node {
    let node = Node::start();
    node.ask(&["topic", "create", "t", "-p", "1"]).expect(0);
    node.ask_with(&["produce", "t"], input).expect(0);
    node
}

/// More than fits into a pipe: the writer blocks if the reader takes only the first byte.
fn more_than_a_pipe_holds() -> Vec<u8> {
    format!("{:01000}\n", 0).repeat(1_000).into_bytes()
}

/// A node that cannot open partition 1 of `orders`. Partition 0 has three records.
fn with_broken_partition() -> Node {
    with_broken_partitions(1)
}

fn with_broken_partitions(count: usize) -> Node {
    let node = Node::start();
    node.ask(&["topic", "create", "orders", "-p", &(count + 1).to_string()])
        .expect(0);
    for (partition, input) in [("0", "a\nb\nc\n"), ("1", "d\n")] {
        node.ask_with(&["produce", "orders", "-p", partition], input.as_bytes())
            .expect(0);
    }
    node.ask(&["consume", "orders", "-g", "billing", "--until-end"])
        .expect(0);
    let (code, dir) = node.stop();
    assert_eq!(code, 0);
    // A file in the place of the directory cannot be opened as a log.
    for log in (1..=count).map(|it| dir.join(&format!("data/orders-{it}"))) {
        std::fs::remove_dir_all(&log).unwrap();
        std::fs::write(&log, "").unwrap();
    }
    // The node logs errors, which are not part of this test.
    Node::start_in(dir, |command| {
        command.stderr(Stdio::null());
    })
}

/// A new partition or a new leader can take most of the timeout.
#[test]
fn a_partition_that_answers_late_is_waited_for() {
    let nodes = Node::start_three();
    nodes
        .ask(&["topic", "create", "t", "-p", "3", "-r", "1"])
        .expect(0);
    let signal = |name: &str| {
        let pid = nodes.ready["nodes"][2]["pid"].to_string();
        assert!(
            Command::new("kill")
                .args([name, &pid])
                .status()
                .unwrap()
                .success()
        );
    };
    signal("-STOP");
    let offsets = std::thread::scope(|scope| {
        let args = ["topic", "offsets", "t", "--output", "json"];
        let nodes = &nodes;
        let asking = scope.spawn(move || ask_for(nodes, "60s", &args));
        // This is longer than the first try, which has a fifth of the timeout.
        std::thread::sleep(std::time::Duration::from_secs(15));
        signal("-CONT");
        asking.join().unwrap()
    });
    assert_eq!(offsets.json().as_array().unwrap().len(), 3);
}

#[test]
fn one_broken_partition_does_not_affect_others() {
    const WHY: &str = "KAFKA_STORAGE_ERROR";
    let node = with_broken_partition();
    let ask = |args: &[&str]| ask_for(&node, "6s", args);

    let described = ask(&["topic", "describe", "orders", "--output", "json"]).json();
    let partitions = &described[0]["partitions"];
    assert_eq!(
        (&partitions[0]["end"], &partitions[0]["error"]),
        (&Value::from(3), &Value::Null)
    );
    assert_eq!(
        (&partitions[1]["end"], &partitions[1]["error"]),
        (&Value::Null, &Value::from(WHY))
    );

    let group = ask(&["group", "describe", "billing", "--output", "json"]);
    assert_eq!(group.code, 3, "{}", group.stderr);
    assert!(
        group.stderr.contains("orders-1") && group.stderr.contains(WHY),
        "{}",
        group.stderr
    );
    let group: Value = serde_json::from_str(&group.stdout).unwrap();
    let partitions = &group[0]["partitions"];
    assert_eq!(
        (&partitions[0]["lag"], &partitions[1]["lag"]),
        (&0.into(), &Value::Null)
    );
    assert_eq!(partitions[1]["committed"], 1);

    let offsets = ask(&[
        "topic", "offsets", "orders", "--at", "@now", "--output", "json",
    ]);
    assert_eq!(offsets.code, 3, "{}", offsets.stderr);
    assert!(
        offsets.stderr.contains("orders-1") && offsets.stderr.contains(WHY),
        "{}",
        offsets.stderr
    );
    let rows: Value = serde_json::from_str(&offsets.stdout).unwrap();
    assert_eq!(rows.as_array().unwrap().len(), 1);
    assert_eq!((&rows[0]["end"], &rows[0]["at"]), (&3.into(), &3.into()));

    for before in ["1", "@2000-01-01"] {
        let args = [
            "topic", "trim", "orders", "--before", before, "--yes", "--output", "json",
        ];
        let trimmed = ask(&args);
        assert_eq!(trimmed.code, 3, "{}", trimmed.stderr);
        assert!(
            trimmed.stderr.contains("orders-1") && trimmed.stderr.contains(WHY),
            "{}",
            trimmed.stderr
        );
        let rows: Value = serde_json::from_str(&trimmed.stdout).unwrap();
        assert_eq!(rows.as_array().unwrap().len(), 1);
        assert_eq!(
            (&rows[0]["partition"], &rows[0]["start"]),
            (&0.into(), &1.into())
        );
    }
    let only = ask(&[
        "topic", "trim", "orders", "-p", "1", "--before", "1", "--yes",
    ]);
    assert_eq!(only.code, 1, "{}", only.stderr);
    assert!(only.stdout.is_empty(), "{}", only.stdout);

    // A topic can be deleted although the contents of a partition are unknown.
    let dry = ask(&["topic", "delete", "orders", "--dry-run", "--output", "json"]);
    for part in ["the contents of orders-1 are unknown: ", WHY] {
        assert!(dry.stderr.contains(part), "{part}: {}", dry.stderr);
    }
    let dry = dry.json();
    assert_eq!(dry[0]["partitions"], 2);
    for field in ["records", "bytes", "last_timestamp"] {
        assert_eq!(dry[0][field], Value::Null, "{field}: {dry}");
    }
    ask(&["topic", "delete", "orders", "--yes"]).expect(0);
    assert_eq!(ask(&["topic", "describe", "orders"]).code, 4);
}

#[test]
fn many_broken_partitions_do_not_flood_the_terminal() {
    let node = with_broken_partitions(25);
    let ran = ask_for(&node, "6s", &["topic", "offsets", "orders"]);
    assert_ne!(ran.code, 0);
    assert_eq!(ran.stderr.matches("looking up an offset").count(), 10);
    assert!(
        ran.stderr.contains("15 more of the partitions failed"),
        "{}",
        ran.stderr
    );
}

/// Every reason has an exit code and a next step.
#[test]
fn a_node_that_cannot_start() {
    let node = Node::start();
    let held = node.dir.join("data");
    let held = held.to_str().unwrap();
    let fresh = TempDir::new();
    let fresh_data = fresh.join("data");
    let fresh_data = fresh_data.to_str().unwrap();
    let fails = |args: &[&str], code: i32, parts: &[&str]| {
        let ran = run(args);
        assert_eq!(ran.code, code, "{args:?}: {}", ran.stderr);
        assert!(ran.stdout.is_empty(), "{args:?}: {}", ran.stdout);
        for part in parts {
            let count = ran.stderr.matches(part).count();
            assert_eq!(count, 1, "{args:?}: {part}: {}", ran.stderr);
        }
    };
    let anywhere = "127.0.0.1:0";
    let in_use = ["another process has it", held, "\nnext: ", "`--data DIR`"];
    fails(&["serve", "--data", held, "--listen", anywhere], 7, &in_use);
    fails(
        &["format", "--data", held, "--ignore-formatted"],
        7,
        &in_use,
    );
    let port = ["cannot listen on", "\nnext: ", "`--listen HOST:PORT`"];
    let taken = ["serve", "--data", fresh_data, "--listen", &node.bootstrap];
    fails(&taken, 1, &port);
    // An address for documentation: no machine has it.
    let nowhere = ["serve", "--data", fresh_data, "--listen", "192.0.2.1:0"];
    fails(&nowhere, 1, &port);

    let file = fresh.join("file");
    std::fs::write(&file, "").unwrap();
    let parts = ["cannot create the data directory", "\nnext: "];
    fails(&["serve", "--data", file.to_str().unwrap()], 1, &parts);

    let (code, dir) = node.stop();
    assert_eq!(code, 0);
    let foreign = [
        "serve",
        "--data",
        held,
        "--listen",
        anywhere,
        "-X",
        "node.id=7",
    ];
    let parts = ["belongs to node 1", "\nnext: ", "`--data DIR`"];
    fails(&foreign, 7, &parts);
    drop(dir);
}

/// If records that exist do not arrive within `--timeout`, the command fails.
#[test]
fn a_broker_that_stops_while_records_are_read() {
    const RECORDS: usize = 3_000;
    let input = format!("{:04000}\n", 0).repeat(RECORDS);
    let mut node = with_input(input.as_bytes());
    let until = format!("0:{RECORDS}");
    let ranges = [":end", &until, "start"];
    let mut readers: Vec<_> = ranges
        .iter()
        .map(|range| {
            let mut command = common::command();
            command.args(["consume", "t", "-o", range, "--timeout", "2s"]);
            if *range == "start" {
                command.arg("--until-end");
            }
            let child = command
                .args(["-b", &node.bootstrap])
                .stdout(Stdio::piped())
                .stderr(Stdio::piped())
                .spawn();
            child.unwrap()
        })
        .collect();
    // Each has started and is blocked by its full pipe.
    for reader in &mut readers {
        take_first_byte(reader);
    }
    node.kill();
    for (range, reader) in ranges.iter().zip(readers) {
        let watchdog = common::watchdog(&reader);
        let output = reader.wait_with_output().unwrap();
        drop(watchdog);
        let told = String::from_utf8(output.stderr).unwrap();
        let printed = output.stdout.len();
        assert!(printed < input.len() - 1, "{range}: all of it came");
        assert_eq!(output.status.code(), Some(6), "{range}: {told}");
        assert!(
            told.contains("t-0 has more records") && told.contains("\nnext: "),
            "{range}: {told}"
        );
    }
}

/// A single node stays the leader of the logs that it cannot open.
#[test]
fn a_missing_journal_is_no_good_health_until_its_loss_is_accepted() {
    let (_, dir) = with_input(b"a\n").stop();
    let marker = format!("data/needs-journal.{:032x}", 1);
    std::fs::write(dir.join(&marker), "").unwrap();
    std::fs::remove_file(dir.join("data/t-0/clean-shutdown")).unwrap();
    let start = |dir| {
        Node::start_in(dir, |command| {
            command.stderr(Stdio::null());
        })
    };
    let node = start(dir);
    let health = node.ask(&["cluster", "health"]).expect(1);
    assert!(
        health.contains("unusable logs, and a partition has no other copy in sync: t-0 on node 1"),
        "{health}"
    );
    let advice = health
        .split('`')
        .find(|it| it.starts_with("ottla log repair"));
    let (_, dir) = node.stop();
    let words = Vec::from_iter(advice.expect(&health).split(' ').skip(1));
    run_with(&words, b"", |command| {
        command.current_dir(dir.path());
    })
    .expect(0);
    let node = start(dir);
    node.ask(&["cluster", "health"]).expect(0);
    node.ask_with(&["produce", "t"], b"b\n").expect(0);
}

/// The error for damaged records names the next step, and that step restores them.
#[test]
fn damaged_records_can_be_restored_from_a_copy() {
    let node = with_input(b"a\n");
    for value in ["b\n", "c\n"] {
        node.ask_with(&["produce", "t"], value.as_bytes()).expect(0);
    }
    let (_, dir) = node.stop();
    let log = dir.join("data/t-0");
    let segment = log.join("00000000000000000000.log");
    let good = std::fs::read(&segment).unwrap();
    let mut bytes = good.clone();
    // In the second of three batches.
    bytes[good.len() / 2] ^= 1;
    std::fs::write(&segment, bytes).unwrap();
    let quiet = |command: &mut Command| {
        command.stderr(Stdio::null());
    };
    let node = Node::start_in(dir, quiet);
    let consume = ["consume", "t", "-o", ":end", "--format", "%v\n"];
    let met = ask_for(&node, "3s", &consume);
    assert_eq!(
        (met.stdout.as_str(), met.code != 0),
        ("a\n", true),
        "{}",
        met.stderr
    );
    for part in [
        "offset 1 of t-0 is damaged",
        "ottla cluster health",
        "CORRUPT_MESSAGE",
        "next: ",
        "ottla log verify",
    ] {
        assert!(met.stderr.contains(part), "{}", met.stderr);
    }
    let health = node.ask(&["cluster", "health"]).expect(1);
    assert!(
        health.contains("no other copy in sync: t-0 on node 1"),
        "{health}"
    );
    let listed = node.ask(&[
        "cluster",
        "partitions",
        "list",
        "--troubled",
        "--output=json",
    ]);
    assert_eq!(listed.json()[0]["state"], "damaged");
    let described = node
        .ask(&["topic", "describe", "t", "--output=json"])
        .json();
    assert_eq!(described[0]["partitions"][0]["error"], "damaged");
    let mut console = std::net::TcpStream::connect(node.ready["http"].as_str().unwrap()).unwrap();
    let request = "GET /api/v1/topics HTTP/1.0\r\nHost: localhost\r\nX-Ottla-Token: none\r\n\r\n";
    console.write_all(request.as_bytes()).unwrap();
    let topics = std::io::read_to_string(console).unwrap();
    assert!(topics.contains(r#""damaged":1"#), "{topics}");
    // A backup has the records before the damage, and the other topics.
    node.ask(&["topic", "create", "u"]).expect(0);
    node.ask_with(&["produce", "u"], b"d\n").expect(0);
    let backups = node.dir.join("backups");
    let backups = backups.to_str().unwrap();
    let made = ask_for(&node, "3s", &["backup", "create", backups]);
    assert!(
        made.stderr.contains("offsets 1 to 2 of t-0"),
        "{}",
        made.stderr
    );
    assert!(made.expect(3).contains("2 records of 2 topics"));
    run(&["backup", "verify", backups]).expect(3);
    let (_, dir) = node.stop();
    let path = log.to_str().unwrap();
    let found = run(&["log", "verify", path]).expect(1);
    assert!(found.contains("known to be damaged"), "{found}");
    std::fs::write(&segment, good).unwrap();
    let repaired = run(&["log", "repair", path, "--reread", "--yes"]);
    assert_eq!(
        repaired.stderr,
        format!("{path}: no damaged record is left\n")
    );
    repaired.expect(0);
    run(&["log", "verify", path]).expect(0);
    let node = Node::start_in(dir, quiet);
    assert_eq!(node.ask(&consume).expect(0), "a\nb\nc\n");
    node.ask(&["cluster", "health"]).expect(0);
    let made = node.ask(&["backup", "create", backups]).expect(0);
    assert!(made.contains("4 records of 2 topics"), "{made}");
}

#[test]
fn a_range_that_ends_in_the_future_is_waited_for() {
    let node = with_input(b"a\n");
    let mut reader = common::command()
        .args(["consume", "t", "-o", "0:2", "--timeout", "1s"])
        .args(["-b", &node.bootstrap])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    std::thread::sleep(std::time::Duration::from_secs(2));
    assert_eq!(reader.try_wait().unwrap(), None);
    node.ask_with(&["produce", "t"], b"b\nc\n").expect(0);
    let mut printed = String::new();
    let mut out = reader.stdout.take().unwrap();
    out.read_to_string(&mut printed).unwrap();
    assert_eq!(printed, "a\nb\n");
    assert!(reader.wait().unwrap().success());
}

/// A member whose output was closed leaves its group at once. The others need not wait for its session to time out.
#[test]
fn a_member_with_closed_output_leaves_its_group() {
    let node = with_input(&more_than_a_pipe_holds());
    let mut member = common::command()
        .args(["consume", "t", "-g", "g", "-b", &node.bootstrap])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    take_first_byte(&mut member);
    drop(member.stdout.take());
    let _watchdog = common::watchdog(&member);
    assert!(member.wait().unwrap().success());
    let group = node
        .ask(&["group", "describe", "g", "--output", "json"])
        .json();
    assert_eq!(group[0]["state"], "Empty");
}

#[test]
fn produce_stops_early_only_if_all_records_fail_and_says_so() {
    let node = Node::start();
    node.ask(&["topic", "create", "t", "-p", "1"]).expect(0);
    let produce = ["produce", "-f", "%t %v\\n", "--output", "json"];
    let input = format!("missing a\n{}", "t b\n".repeat(1_000));
    let ran = node.ask_with(&produce, input.as_bytes());
    let report: Value = serde_json::from_str(&ran.expect(3)).unwrap();
    assert_eq!(report["records"], 1_000);
    let ran = node.ask_with(&produce, "missing a\n".repeat(1_000).as_bytes());
    assert!(ran.stderr.contains("the rest of the input was not sent"));
}

#[test]
fn a_transaction_writes_all_of_its_input_or_nothing() {
    let node = Node::start();
    node.ask(&["topic", "create", "t", "-p", "1"]).expect(0);
    let produce = ["produce", "--txn", "import", "-f", "%t %v\\n"];
    let failed = node.ask_with(&produce, b"t aborted\nmissing b\n");
    assert_ne!(failed.code, 0);
    assert_eq!(failed.stdout, "");
    assert!(failed.stderr.contains("no record is committed"));
    node.ask_with(&produce, b"t committed\n").expect(0);
    let first = ["consume", "t", "--from-beginning", "-n", "1"];
    assert_eq!(node.ask(&first).expect(0), "committed\n");
    let first_of_all = [&first[..], &["--read-uncommitted"]].concat();
    assert_eq!(node.ask(&first_of_all).expect(0), "aborted\n");
    // The last marker is not lag.
    node.ask(&["consume", "t", "--group", "g", "--until-end"])
        .expect(0);
    let group = node.ask(&["group", "describe", "g", "--output", "json"]);
    assert_eq!(group.json()[0]["lag"], 0);
}

/// Records that were read before Ctrl-C are written and reported.
#[test]
fn an_interrupted_producer_reports_its_records() {
    let node = Node::start();
    node.ask(&["topic", "create", "t", "-p", "1"]).expect(0);
    let mut producer = common::command()
        .args(["produce", "t", "--output", "json", "--linger-ms", "600000"])
        .args(["-b", &node.bootstrap])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut input = producer.stdin.take().unwrap();
    // The command reads only a few chunks ahead. So when it has read the last record, the first ones are in a batch.
    for _ in 0..20 {
        input.write_all(b"a\n").unwrap();
        while rustix::io::ioctl_fionread(&input).unwrap() > 0 {
            std::thread::yield_now();
        }
    }
    common::interrupt(&producer);
    let _watchdog = common::watchdog(&producer);
    let output = producer.wait_with_output().unwrap();
    drop(input);
    let told = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(130), "{told}");
    let produced: Value = serde_json::from_slice(&output.stdout).unwrap();
    let count = produced["records"].as_u64().unwrap();
    assert!((10..=20).contains(&count), "{told}");
    let place = format!("interrupted after record {count}");
    assert!(told.contains(&place), "{told}");
    assert_eq!(produced["failed"], 0);
    let offsets = ["topic", "offsets", "t", "--output", "json"];
    assert_eq!(node.ask(&offsets).json()[0]["end"], count);
    // The end of the input sends a batch at once.
    let args = ["produce", "t", "--output", "json", "--linger-ms", "600000"];
    assert_eq!(node.ask_with(&args, b"c\n").json()["records"], 1);
}

/// `ottla consume t | less` must end although `less` does not read on.
#[test]
fn a_blocked_command_ends_after_ctrl_c() {
    let node = with_input(&more_than_a_pipe_holds());
    let mut reader = common::command()
        .args(["consume", "t", "-o", "start", "-b", &node.bootstrap])
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    take_first_byte(&mut reader);
    common::interrupt(&reader);
    let _watchdog = common::watchdog(&reader);
    let out = reader.stdout.take();
    assert_eq!(reader.wait().unwrap().code(), Some(130));
    drop(out);
}

/// A closed stdout hides no failure, and a node runs without one.
#[test]
fn a_closed_stdout() {
    let node = Node::start();
    node.ask(&["topic", "create", "t", "-p", "1"]).expect(0);
    let mut producer = common::command()
        .args(["produce", "t", "-f", "%v{hex}\\n", "-b", &node.bootstrap])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    drop(producer.stdout.take());
    let mut input = producer.stdin.take().unwrap();
    input.write_all(b"00\nxx\n").unwrap();
    drop(input);
    assert_eq!(producer.wait().unwrap().code(), Some(1));

    let dir = TempDir::new();
    let free = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = free.local_addr().unwrap().to_string();
    drop(free);
    let mut serving = common::command()
        .args(["serve", "--log", "warn", "--listen", &address, "--data"])
        .arg(dir.join("data"))
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    drop(serving.stdout.take());
    let ran = run(&["topic", "list", "--timeout", "30s", "-b", &address]);
    assert_eq!(ran.code, 0, "{}", ran.stderr);
    serving.kill().unwrap();
    serving.wait().unwrap();
}

/// Nobody reads the messages. The command does the same as always.
#[test]
fn a_closed_stderr() {
    let node = with_input(b"a\n");
    for (args, code) in [
        (&["topic", "trim", "t", "--before", "end"][..], 7),
        (&["topic", "trim", "t", "--before", "end", "--dry-run"], 0),
        (&["topic", "describe", "x"], 4),
        (&["topic", "list", "--log", "trace"], 0),
        (&["topic", "list", "--nothing"], 2),
    ] {
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        let mut command = common::command();
        command.args(args).env("OTTLA_BOOTSTRAP", &node.bootstrap);
        command.stdin(Stdio::null()).stdout(Stdio::null());
        let ended = command.stderr(writer).status().unwrap();
        assert_eq!(ended.code(), Some(code), "{args:?}");
    }
}

#[test]
fn a_node_ends_although_nobody_reads_its_stderr() {
    let (_reader, mut writer) = std::os::unix::net::UnixStream::pair().unwrap();
    writer.set_nonblocking(true).unwrap();
    while writer.write(&[0; 4_096]).is_ok() {}
    writer.set_nonblocking(false).unwrap();
    // It logs some lines, and then fails with a message.
    let mut node = common::command()
        .args([
            "serve",
            "--listen",
            "127.0.0.1:0",
            "--data",
            "/dev/null/data",
        ])
        .stderr(std::os::fd::OwnedFd::from(writer))
        .spawn()
        .unwrap();
    let _watchdog = common::watchdog(&node);
    assert!(node.wait().unwrap().code().is_some_and(|it| it != 0));
}

/// `ottla consume t --from-beginning | head -1` ends although no other record arrives.
#[test]
fn a_waiting_consumer_with_closed_output_ends() {
    let node = with_input(b"a\n");
    let mut reader = common::command()
        .args(["consume", "t", "--from-beginning", "-b", &node.bootstrap])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    take_first_byte(&mut reader);
    drop(reader.stdout.take());
    let _watchdog = common::watchdog(&reader);
    assert!(reader.wait().unwrap().success());
}

/// The next consumer does not have to wait for the session of one that was interrupted while it joined.
#[test]
fn a_member_that_is_interrupted_while_it_joins_leaves() {
    let node = with_input(&more_than_a_pipe_holds());
    // The rebalance waits for this member until its session ends.
    let mut dead = common::command()
        .args(["consume", "t", "-g", "g", "-b", &node.bootstrap])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    take_first_byte(&mut dead);
    dead.kill().unwrap();
    dead.wait().unwrap();
    let mut member = AtTerminal::start(&["consume", "t", "-g", "g", "-b", &node.bootstrap]);
    member.await_text("waiting for the group to rebalance");
    member.interrupt();
    assert_eq!(member.end().code, 130);
    let group = node.ask(&["group", "describe", "g", "--output", "json"]);
    let left: Value = serde_json::from_str(&group.stdout).unwrap();
    let members = left[0]["members"].as_array();
    assert!(members.is_none_or(|it| it.len() <= 1), "{left}");
}

/// Programs get an empty list, people only the error.
#[test]
fn an_empty_outcome_is_an_empty_list() {
    let node = Node::start();
    for (args, code) in [
        (&["topic", "delete", "x", "--if-exists", "--yes"][..], 0),
        (&["topic", "delete", "x", "--yes"], 4),
        (&["topic", "trim", "x", "--before", "end", "--yes"], 4),
        (&["topic", "describe", "x"], 4),
        (&["topic", "offsets", "x"], 4),
        (&["group", "describe", "x"], 4),
        (&["group", "delete", "x", "--yes"], 4),
    ] {
        for form in ["json", "yaml"] {
            let ran = node.ask(&[args, &["--output", form]].concat());
            assert_eq!(
                (ran.code, &*ran.stdout),
                (code, "[]\n"),
                "{args:?}: {}",
                ran.stderr
            );
        }
        for form in ["table", "jsonl"] {
            let ran = node.ask(&[args, &["--output", form]].concat());
            assert_eq!(
                (ran.code, &*ran.stdout),
                (code, ""),
                "{args:?}: {}",
                ran.stderr
            );
        }
    }
}

/// As docs/quick-start.md shows it.
#[test]
fn a_killed_leader_loses_nothing_and_comes_back() {
    let nodes = Node::start_three();
    nodes.ask(&["topic", "create", "numbers"]).expect(0);
    nodes.ask_with(&["produce", "numbers"], b"1\n2\n").expect(0);
    let listed = nodes
        .ask(&["cluster", "partitions", "list", "--output=json"])
        .json();
    let leader = listed[0]["leader"].as_u64().unwrap() as usize;
    let kill = format!("kill -9 {}", nodes.ready["nodes"][leader - 1]["pid"]);
    assert!(
        common::shell(&kill, nodes.dir.path())
            .status()
            .unwrap()
            .success()
    );
    nodes.ask_with(&["produce", "numbers"], b"3\n").expect(0);
    assert_eq!(
        nodes.ask(&["consume", "numbers", "--until-end"]).expect(0),
        "1\n2\n3\n"
    );
    nodes.ask(&["cluster", "health", "--wait"]).expect(0);
    assert_eq!(nodes.stop().0, 0);
}

#[test]
fn produce_says_that_a_quota_slows_it_down() {
    let node = with_input(b"");
    let limit = [
        "quota",
        "set",
        "--user",
        "ANONYMOUS",
        "producer_byte_rate=10000",
    ];
    node.ask(&limit).expect(0);
    // One record, so that the wait is certain, and nothing has to wait for its end.
    let ran = node.ask_with(&["produce", "t"], &[b'x'; 200_000]);
    assert!(ran.stderr.contains("a quota slows"), "{}", ran.stderr);
    ran.expect(0);
}

#[test]
fn top_counts_no_internal_partitions_and_no_deleted_records() {
    let node = with_input(b"a\nb\nc\n");
    let seek = ["group", "seek", "g", "--to=start", "--topic=t", "--yes"];
    node.ask(&seek).expect(0);
    node.ask(&["topic", "trim", "t", "--before=2", "--yes"])
        .expect(0);
    let top = node
        .ask(&["top", "-n1", "--interval=1ms", "--output=jsonl"])
        .json();
    assert_eq!(top["nodes"][0]["leads"], 1);
    assert_eq!(top["groups"][0]["lag"], 1);
}

#[test]
fn top_shows_the_client_that_a_quota_makes_wait() {
    let node = Node::start();
    let throttled = || {
        node.ask(&["top", "-n1", "--interval=1ms", "--output=jsonl"])
            .json()["throttled"]
            .take()
    };
    node.ask(&["topic", "create", "t"]).expect(0);
    let quota = ["quota", "set", "--client=greedy", "producer_byte_rate=1"];
    node.ask(&quota).expect(0);
    assert_eq!(throttled(), serde_json::json!([]));
    for client in ["modest", "greedy"] {
        let produce = ["produce", "t", "--client-id", client];
        node.ask_with(&produce, &[b'x'; 1000]).expect(0);
    }
    let expected = serde_json::json!([
        { "client": "greedy", "user": "ANONYMOUS", "node": 1, "quota": "producer_byte_rate", "wait_ms": 600_000 },
    ]);
    assert_eq!(throttled(), expected);
}
