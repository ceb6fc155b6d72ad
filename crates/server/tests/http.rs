//! The HTTP port of the program. `tests/monitoring` checks the metrics of a cluster with Prometheus, and
//! `tests/console` the console with a browser.

#![allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    clippy::unwrap_used,
    reason = "tests of the program: processes and sockets of the operating system"
)]

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use crate::common::{Node, TempDir, run, shell};

fn start(settings: &[&str]) -> Node {
    Node::start_with(|command| {
        command.arg("-Xottla.disk.reserve.bytes=0");
        command.args(settings.iter().map(|it| format!("-X{it}")));
    })
}

fn connect(node: &Node) -> TcpStream {
    let first = node
        .ready
        .get("http")
        .unwrap_or(&node.ready["nodes"][0]["http"]);
    TcpStream::connect(first.as_str().unwrap()).unwrap()
}

/// The status and the body.
fn send(node: &Node, request: &str) -> (u16, String) {
    let (mut stream, mut response) = (connect(node), String::new());
    let request = request.replacen("\r\n", "\r\nConnection: close\r\n", 1);
    stream.write_all(request.as_bytes()).unwrap();
    stream.read_to_string(&mut response).unwrap();
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    (head[9..12].parse().unwrap(), body.to_owned())
}

#[track_caller]
fn get(node: &Node, path: &str) -> String {
    let (status, body) = send(
        node,
        &format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nX-Ottla-Token: none\r\n\r\n"),
    );
    assert_eq!(status, 200, "{path}: {body}");
    body
}

#[test]
fn each_node_finds_a_port_and_only_a_chosen_one_must_be_free() {
    let nodes = [start(&[]), start(&[])];
    for node in &nodes {
        assert!(get(node, "/metrics").contains(node.ready["cluster_id"].as_str().unwrap()));
        for path in ["/livez", "/startupz", "/readyz?verbose", "/healthz/cluster"] {
            assert!(get(node, path).starts_with(r#"{"status":"ok""#));
        }
    }
    assert!(start(&["ottla.http.listener=off"]).ready["http"].is_null());
    let dir = TempDir::new();
    for (value, code) in [(nodes[0].ready["http"].as_str().unwrap(), 1), ("9404", 2)] {
        let setting = format!("-Xottla.http.listener={value}");
        let ran = run(&["serve", &setting, "--data", dir.path().to_str().unwrap()]);
        assert!(ran.stderr.contains("ottla.http.listener"), "{}", ran.stderr);
        ran.expect(code);
    }
}

#[test]
fn one_connection_gets_probes_in_any_form_and_compressed_metrics() {
    let node = start(&[]);
    let mut stream = connect(&node);
    let requests = "GET http://localhost/readyz HTTP/1.1\r\n\r\n\
        OPTIONS /readyz HTTP/1.1\r\n\r\n\
        PUT /readyz HTTP/1.1\r\n\r\n\
        GET /metrics HTTP/1.1\r\nHost: localhost\r\nAccept-Encoding: gzip\r\nConnection: close\r\n\r\n";
    stream.write_all(requests.as_bytes()).unwrap();
    let mut bytes = Vec::new();
    stream.read_to_end(&mut bytes).unwrap();
    let text = String::from_utf8_lossy(&bytes);
    let responses: Vec<_> = text.split("HTTP/1.1 ").skip(1).collect();
    let expected = [
        ("200", r#"{"status":"ok"}"#),
        ("204", "Allow: GET, HEAD, OPTIONS"),
        ("405", "\r\n\r\nMethod Not Allowed\n"),
        ("200", "Content-Encoding: gzip"),
    ];
    assert_eq!(responses.len(), expected.len(), "{text}");
    for (response, (status, part)) in responses.into_iter().zip(expected) {
        assert!(
            response.starts_with(status) && response.contains(part),
            "{response}"
        );
    }
    await_text(
        &node,
        "/metrics",
        "ottla_http_responses_total{code=\"4xx\"} 1\n",
    );
}

#[test]
fn a_record_of_the_console_keeps_the_digits_of_its_numbers() {
    let (node, value) = (start(&[]), r#"{"amount":12345678901234567.890}"#);
    let created = node.ask(&["topic", "create", "t", "--output", "json"]);
    let id = created.json()[0]["id"].clone();
    let body = serde_json::json!({ "topic": "t", "topic_id": id, "value": { "text": value } });
    let body = body.to_string();
    let head = "POST /api/v1/produce HTTP/1.1\r\nHost: localhost\r\nX-Ottla-Token: none";
    let request = format!("{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    assert_eq!(send(&node, &request).0, 200);
    let consumed = node.ask(&["consume", "t", "-o", ":end", "-f", "%v"]);
    assert_eq!(consumed.expect(0), value);
}

#[test]
fn hostile_peers_get_nothing_and_block_nobody() {
    let node = start(&[]);
    let body = format!("[{}0]", r#"{"":0},"#.repeat(20_000));
    let many_objects = format!(
        "POST /api/v1/topic/create HTTP/1.1\r\nHost: localhost\r\nX-Ottla-Token: none\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let idle: Vec<_> = (0..100).map(|_| connect(&node)).collect();
    for (request, status) in [
        ("\x16\x03\x01", 400),
        (
            "POST / HTTP/1.1\r\nContent-Length: 99999999999\r\n\r\nx",
            405,
        ),
        (&format!("GET /{}", "a".repeat(20_000)), 431),
        ("GET /../../etc/passwd HTTP/1.1\r\n\r\n", 404),
        ("GET / HTTP/1.1\r\nHost: example.org\r\n\r\n", 403),
        ("GET /metrics HTTP/1.1\r\nHost: example.org\r\n\r\n", 403),
        (
            "GET /metrics HTTP/1.1\r\nHost: localhost\r\nX-Forwarded-For: 10.0.0.7\r\n\r\n",
            403,
        ),
        (&many_objects, 413),
        (
            "POST /api/v1/produce HTTP/1.1\r\nContent-Length: 99999999999\r\n\r\nx",
            413,
        ),
        (
            "POST /api/v1/produce HTTP/1.1\r\nContent-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\nx",
            411,
        ),
        (
            "GET /api/v1/topics HTTP/1.1\r\nHost: localhost\r\n\r\n",
            403,
        ),
        (
            "GET /api/v1/topics HTTP/1.1\r\nHost: example.org\r\nX-Ottla-Token: none\r\n\r\n",
            403,
        ),
        (
            "GET /api/v1/topic?topic=%ff HTTP/1.1\r\nHost: localhost\r\nX-Ottla-Token: none\r\n\r\n",
            400,
        ),
        (
            "POST /api/v1/search HTTP/1.1\r\nHost: localhost\r\nX-Ottla-Token: none\r\nContent-Length: 2\r\n\r\n[]",
            400,
        ),
    ] {
        assert_eq!(send(&node, request).0, status, "{request:.40}");
    }
    assert_eq!(
        send(&node, "HEAD /readyz HTTP/1.0\r\n\r\n"),
        (200, String::new())
    );
    assert_eq!((&idle[0]).read(&mut [0]).unwrap(), 0, "the node closes it");
    assert!(get(&node, "/").contains("main.js"));
}

#[test]
fn the_console_can_be_off_and_has_no_other_hosts_without_a_login() {
    let node = start(&["ottla.console.mode=off"]);
    for path in ["/", "/api/v1/session"] {
        let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n");
        assert_eq!(send(&node, &request).0, 404);
    }
    let dir = TempDir::new();
    let data = dir.path().to_str().unwrap();
    let ran = run(&["serve", "-Xottla.console.hosts=example.org", "--data", data]);
    assert!(ran.stderr.contains("needs a login"), "{}", ran.stderr);
    ran.expect(2);
}

#[test]
fn a_stranger_sees_no_more_than_on_the_wire() {
    const AUTHORIZER: &str =
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let shown = |node: &Node| {
        [
            ("/metrics", "salaries"),
            ("/api/v1/topics", "salaries"),
            ("/healthz/cluster", "findings"),
        ]
        .map(|(path, text)| get(node, path).contains(text))
    };
    let mut node = start(&[]);
    node.ask(&["topic", "create", "salaries"]).expect(0);
    assert_eq!(shown(&node), [true; 3]);
    for (setting, expected) in [
        ("super.users=User:ANONYMOUS", [true; 3]),
        ("super.users=User:admin", [false; 3]),
        ("ottla.http.listener=127.0.0.1:0", [false; 3]),
    ] {
        node = Node::start_in(node.stop().1, |command| {
            command.args(["-X", AUTHORIZER, "-X", setting]);
        });
        assert_eq!(shown(&node), expected, "{setting}");
    }
}

#[test]
fn the_metrics_name_a_protected_topic_only_for_the_token() {
    let node = Node::start_with(|command| {
        command.env("OTTLA_OTTLA_METRICS_TOKEN", "0123456789abcdef");
        command.args([
            "-Xottla.disk.reserve.bytes=0",
            "-Xottla.http.listener=127.0.0.1:0",
        ]);
        command.args([
            "-Xauthorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "-Xallow.everyone.if.no.acl.found=true",
        ]);
    });
    script(
        &node,
        "ottla topic create salaries; ottla acl create alice read topic:salaries",
    );
    let scrape = |login: &str| {
        let request = format!("GET /metrics HTTP/1.1\r\nHost: localhost\r\n{login}\r\n");
        let (status, body) = send(&node, &request);
        let is_hidden = body.contains("ottla_scrape_names_hidden 1");
        (status, body.contains("salaries"), is_hidden)
    };
    // The second one is `prometheus:0123456789abcdef`.
    for login in [
        "Bearer 0123456789abcdef",
        "Basic cHJvbWV0aGV1czowMTIzNDU2Nzg5YWJjZGVm",
    ] {
        let header = format!("Authorization: {login}\r\n");
        assert_eq!(scrape(&header), (200, true, false));
        assert_eq!(scrape(""), (200, false, true));
    }
    assert_eq!(scrape("Authorization: Bearer 0\r\n"), (401, false, false));
}

#[test]
fn ports_without_a_login_know_their_names() {
    let node = start(&[
        "ottla.http.hosts=events.example.com",
        "ottla.schemas.listener=127.0.0.1:0",
    ]);
    let status = |port: &str, path: &str, host: &str| {
        let address = node.ready[port].as_str().unwrap();
        let mut stream = TcpStream::connect(address.trim_start_matches("http://")).unwrap();
        let request = format!("GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        (
            response[9..12].to_owned(),
            response.contains("add the name to ottla.http.hosts"),
        )
    };
    let (passed, refused) = (("200".to_owned(), false), ("403".to_owned(), true));
    for (port, path) in [("http", "/metrics"), ("schemas", "/subjects")] {
        for host in ["192.0.2.1:80", "[::1]", "localhost", "events.example.com:1"] {
            assert_eq!(status(port, path, host), passed, "{port} {host}");
        }
        assert_eq!(status(port, path, "example.org"), refused, "{port}");
    }
    for probe in [
        "/livez",
        "/startupz",
        "/readyz?caught-up",
        "/healthz/cluster",
    ] {
        assert_eq!(status("http", probe, "example.org"), passed, "{probe}");
    }
}

/// `eventually COMMAND` repeats a command until it succeeds.
#[track_caller]
fn script(node: &Node, script: &str) {
    let functions = r#"
        ottla() { command ottla "$@" --timeout 60s; }
        eventually() { until eval "$1"; do test $SECONDS -lt 200; sleep 0.05; done; }"#;
    let mut command = shell(&format!("{functions}\n{script}"), node.dir.path());
    let ended = command
        .env("OTTLA_BOOTSTRAP", &node.bootstrap)
        .output()
        .unwrap();
    assert!(ended.status.success(), "{ended:?}");
}

#[track_caller]
fn await_text(node: &Node, path: &str, text: &str) {
    let until = Instant::now() + Duration::from_secs(120);
    while !get(node, path).contains(text) {
        assert!(Instant::now() < until, "{path} lacks {text}");
        std::thread::sleep(Duration::from_millis(100));
    }
}

#[test]
fn a_stranger_sees_no_offsets_of_a_group_that_it_may_not_describe() {
    let node = start(&[
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found=true",
        "offsets.topic.num.partitions=1",
    ]);
    script(
        &node,
        "ottla topic create t; ottla group seek payroll --to start --topic t --yes",
    );
    await_text(&node, "/metrics", "payroll");
    script(&node, "ottla acl create alice read group:payroll");
    await_text(&node, "/metrics", "ottla_scrape_names_hidden 1");
    script(
        &node,
        "ottla acl create alice read topic:t; ottla acl create ANONYMOUS describe topic:t
        eventually 'ottla cluster health | grep \"settings of topic t cannot be read\"'",
    );
}

#[test]
fn a_lag_that_is_unknown_is_missing_and_not_0() {
    let node = start(&["offsets.topic.num.partitions=1"]);
    script(
        &node,
        "ottla topic create t -p 2; seq 3 | ottla produce t -p 0; ottla group seek g --to start --topic t --yes",
    );
    let lag = |partition| {
        format!(r#"consumergroup_lag{{consumergroup="g",topic="t",partition="{partition}"}} "#)
    };
    await_text(&node, "/metrics", &(lag(1) + "0\n"));
    await_text(&node, "/metrics", "ottla_scrape_complete 1");
    // A file in the place of the directory cannot be opened as a log.
    let dir = node.stop().1;
    std::fs::remove_dir_all(dir.join("data/t-1")).unwrap();
    std::fs::write(dir.join("data/t-1"), "").unwrap();
    let node = Node::start_in(dir, |command| {
        command.stderr(std::process::Stdio::null());
    });
    await_text(&node, "/metrics", &(lag(0) + "3\n"));
    let text = get(&node, "/metrics");
    assert!(text.contains("ottla_scrape_complete 0"));
    assert!(!text.contains(&lag(1)) && !text.contains("lag_sum{"));
}

#[test]
fn a_move_is_no_fault_and_either_tool_removes_the_throttle_of_the_other() {
    let nodes = Node::start_three();
    script(
        &nodes,
        r#"ottla topic create t -r 1 -c min.insync.replicas=2
        ottla cluster partitions move t --to 1 --yes
        for i in 1 2 3 4; do printf %900000s x | ottla produce t; done
        command ottla compat install .
        echo '{"version": 1, "partitions": [{"topic": "t", "partition": 0, "replicas": [2]}]}' > plan
        ./kafka-reassign-partitions.sh --bootstrap-server $OTTLA_BOOTSTRAP --reassignment-json-file plan --execute --throttle 1
        eventually 'ottla cluster partitions list t | grep moving'
        ottla cluster health --wait"#,
    );
    await_text(&nodes, "/api/v1/topic?topic=t", r#""replication_factor":2"#);
    await_text(&nodes, "/healthz/cluster", r#""status":"ok""#);
    for path in ["/api/v1/overview", "/api/v1/topics"] {
        await_text(&nodes, path, r#""under_replicated":0"#);
    }
    script(
        &nodes,
        r#"has() { ottla config get "$@" | grep 'throttled.* \(1\|0:1\) '; }
        has --broker 2; has --topic t
        ottla cluster partitions reassign t --cancel --yes
        eventually '! has --broker 2 && ! has --topic t'
        ottla config set --all-brokers follower.replication.throttled.rate=1
        eventually 'has --all-brokers'
        ./kafka-reassign-partitions.sh --bootstrap-server $OTTLA_BOOTSTRAP --reassignment-json-file plan --verify
        eventually '! has --all-brokers'
        ottla topic delete t --yes; ottla cluster drain 1"#,
    );
    let until = Instant::now() + Duration::from_secs(120);
    let ready = || send(&nodes, "GET /readyz HTTP/1.0\r\n\r\n");
    while !matches!(ready(), (503, body) if body.contains("drained")) {
        assert!(Instant::now() < until, "a drained node is ready");
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// The exit code of `ottla cluster health`, if its output has `text`.
fn health_with(node: &Node, text: &str) -> Option<i32> {
    let ran = node.ask(&["cluster", "health"]);
    ran.stdout.contains(text).then_some(ran.code)
}

#[test]
fn probes_and_health_name_a_full_disk_and_the_advice_for_a_tiny_one_helps() {
    let reserve = |bytes: u64| {
        move |command: &mut std::process::Command| {
            command.arg(format!("-Xottla.disk.reserve.bytes={bytes}"));
        }
    };
    let node = Node::start_with(reserve(0));
    node.ask(&["topic", "create", "orders"]).expect(0);
    node.ask_with(&["produce", "orders"], b"one\n").expect(0);
    let node = Node::start_in(node.stop().1, reserve(1 << 60));
    assert_eq!(health_with(&node, "the disk is full"), Some(1));
    assert_eq!(send(&node, "GET /healthz/cluster HTTP/1.0\r\n\r\n").0, 503);
    get(&node, "/readyz");
    let node = Node::start_in(node.stop().1, reserve(0));
    assert_eq!(health_with(&node, "the disk is full"), None);
    node.ask_with(&["produce", "orders"], b"two\n").expect(0);
}
