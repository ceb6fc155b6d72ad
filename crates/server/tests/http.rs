//! The HTTP port of the program. `tests/monitoring` checks the metrics of a cluster with Prometheus, and
//! `tests/console` the console with a browser.

#![allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    clippy::unwrap_used,
    reason = "tests of the program: processes and sockets of the operating system"
)]

mod common;

use std::io::{Read, Write};
use std::net::TcpStream;

use common::{Node, TempDir, run};

fn start(settings: &[&str]) -> Node {
    Node::start_with(|command| {
        command.arg("-Xottla.disk.reserve.bytes=0");
        command.args(settings.iter().map(|it| format!("-X{it}")));
    })
}

fn connect(node: &Node) -> TcpStream {
    TcpStream::connect(node.ready["http"].as_str().unwrap()).unwrap()
}

/// The status and the body.
fn send(node: &Node, request: &str) -> (u16, String) {
    let (mut stream, mut response) = (connect(node), String::new());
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
fn hostile_peers_get_nothing_and_block_nobody() {
    let node = start(&[]);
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
        ("ottla.http.listener=127.0.0.1:0", [true, false, false]),
    ] {
        node = Node::start_in(node.stop().1, |command| {
            command.args(["-X", AUTHORIZER, "-X", setting]);
        });
        assert_eq!(shown(&node), expected, "{setting}");
    }
}
