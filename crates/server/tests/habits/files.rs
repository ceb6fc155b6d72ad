//! Files as editors, shells and spreadsheets save them.

use std::path::Path;

use super::{assert_error, node_with_topics};
use crate::common::{Node, Ran, TempDir, run, shell};

/// The text with a byte order mark and each line end, in UTF-8 and UTF-16.
fn saved(text: &str) -> [Vec<u8>; 4] {
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    [
        text.replace('\n', "\r").into_bytes(),
        windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        windows.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        windows.into_bytes(),
    ]
}

fn write(dir: &TempDir, name: &str, bytes: impl AsRef<[u8]>) -> String {
    std::fs::write(dir.join(name), bytes).unwrap();
    dir.join(name).display().to_string()
}

/// Runs a line of the shell that finds Kafka's scripts in its folder.
fn script(node: &Node, dir: &Path, line: &str) -> Ran {
    let mut command = shell(
        &format!("ottla compat install . >/dev/null 2>&1; {line}"),
        dir,
    );
    let ended = command.env("AT", &node.bootstrap).output().unwrap();
    Ran {
        code: ended.status.code().unwrap_or(-1),
        stdout: String::from_utf8(ended.stdout).unwrap(),
        stderr: String::from_utf8(ended.stderr).unwrap(),
    }
}

fn last(node: &Node, count: usize, format: &str) -> String {
    let range = format!("-{count}:end");
    let consume = ["consume", "payments", "-o", &range, "-f", format];
    node.ask(&consume).expect(0)
}

#[test]
fn records_are_the_same_in_each_encoding() {
    let (node, dir) = (node_with_topics(), TempDir::new());
    let expected = "\"ann\"=\"p\u{e4}id\" \"bob\"=null ";
    for input in saved("ann\tp\u{e4}id\nbob\t\n\n") {
        let file = write(&dir, "in", &input);
        let produce = ["produce", "payments", "-Z", "-f", "%k\\t%v\\n"];
        let with_file = [&produce[..], &["--file", &file]].concat();
        for (args, stdin) in [(&produce[..], &input[..]), (&with_file, b"")] {
            assert_error(&node.ask_with(args, stdin), 0, &["--raw"]);
            assert_eq!(last(&node, 2, "%k{json}=%v{json} "), expected);
        }
        let line = "./kafka-console-producer.sh --bootstrap-server $AT --topic payments \
                    --reader-property parse.key=true < in";
        script(&node, dir.path(), line).expect(0);
        assert_eq!(last(&node, 2, "%k=%v "), "ann=p\u{e4}id bob= ");
    }
    let value = r#"{"amount":12345678901234567.89,"price":19.90,"id":123456789012345678901}"#;
    for input in saved(&format!("{{\"value\": {value}}}\n{{\"value\": 1.0}}\n")) {
        let produced = node.ask_with(&["produce", "payments", "-f", "json"], &input);
        assert_eq!((produced.code, &*produced.stderr), (0, ""));
        assert_eq!(last(&node, 2, "%v "), format!("{value} 1.0 "));
    }
    let filter = ".value | fromjson | objects | .id == 123456789012345678901";
    let consume = [
        "consume", "payments", "-o", "-2:end", "-f", "json", "--filter", filter,
    ];
    let shown = node.ask(&consume).json();
    assert_eq!(shown["value"], value);
}

#[test]
fn raw_and_binary_records_stay_untouched() {
    let node = node_with_topics();
    for (options, input, expected) in [
        (&["--raw"][..], &b"\xef\xbb\xbfa\r\n"[..], "efbbbf610d"),
        (&["-f", "%v"], b"\xff\xfea\0\r\0\n\0", "fffe61000d000a00"),
        (
            &["-f", "%V{byte}%v\\n"],
            b"\x21aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa\r\n",
            &("61".repeat(32) + "0d"),
        ),
        (&[], b"\xff\xfd\0\r\x01\r\n", "fffd000d010d"),
    ] {
        let produced = node.ask_with(&[&["produce", "payments"], options].concat(), input);
        assert_eq!((produced.code, &*produced.stderr), (0, ""));
        assert_eq!(last(&node, 1, "%v{hex}"), expected);
    }
}

#[test]
fn configurations_and_histories_in_each_encoding() {
    let dir = TempDir::new();
    let properties = "node.id=1\nnum.partitions=3\n";
    let latin_1 = [b"# f\xfcr\n", properties.as_bytes()].concat();
    let files = saved(properties)
        .into_iter()
        .flat_map(|it| [("a.properties", it.clone()), ("a.toml", it)]);
    for (name, bytes) in files.chain([("a.properties", latin_1)]) {
        let linted = run(&["config", "lint", &write(&dir, name, bytes)]).expect(0);
        assert!(linted.contains("2 settings"), "{linted}");
    }
    for bytes in saved(&"{\"process\": \"a\", \"type\": \"ok\"}\n".repeat(2)) {
        let verdict = run(&["check", &write(&dir, "history", bytes)]).expect(0);
        assert!(verdict.contains("2 operations"), "{verdict}");
    }
}

#[test]
fn plans_of_scripts_in_each_encoding() {
    let (node, dir) = (node_with_topics(), TempDir::new());
    node.ask_with(&["produce", "payments"], b"a\nb\nc\n")
        .expect(0);
    let reset = "./kafka-consumer-groups.sh --bootstrap-server $AT --group g --reset-offsets --dry-run --export \
                 --from-file plan";
    for bytes in saved("\"payments\",\"0\",\"2\"\norders,1,0\n\n") {
        write(&dir, "plan", bytes);
        assert_eq!(
            script(&node, dir.path(), reset).expect(0),
            "orders,1,0\npayments,0,2\n\n"
        );
    }
    write(&dir, "plan", "orders,0,0\npayments,0,\"1,200\"\n");
    assert_error(&script(&node, dir.path(), reset), 1, &["line 2", "1,200"]);
    write(&dir, "plan", "orders,0,0\nTotal,1,0\n");
    assert_error(&script(&node, dir.path(), reset), 1, &["Total-1"]);
    let delete = "./kafka-delete-records.sh --bootstrap-server $AT --offset-json-file plan";
    for bytes in
        saved("{\"partitions\":\n[{\"topic\": \"payments\", \"partition\": 0, \"offset\": 1}]}\n")
    {
        write(&dir, "plan", bytes);
        let deleted = script(&node, dir.path(), delete).expect(0);
        assert!(deleted.contains("low_watermark: 1"), "{deleted}");
    }
}

/// A node whose user `a` logs in with PLAIN and this password.
pub fn node_with_password(password: &str) -> Node {
    let module = "org.apache.kafka.common.security.plain.PlainLoginModule required";
    let settings = format!(
        "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT\nsasl.enabled.mechanisms=PLAIN\n\
         listener.name.plaintext.plain.sasl.jaas.config={module} user_a=\"{password}\";"
    );
    let dir = TempDir::new();
    let file = write(&dir, "node.properties", settings);
    Node::start_in(dir, |command| {
        command.args(["--config", &file]);
    })
}

#[test]
fn a_client_file_logs_in_and_its_password_is_not_shown() {
    let (node, dir) = (node_with_password("geh\u{e4}im"), TempDir::new());
    let file = |password: &str| {
        format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=a\nsasl.password={password}\n\
             bootstrap.servers={}\ntorn-secret\n",
            node.bootstrap
        )
    };
    let list = |bytes: &[u8]| {
        let file = write(&dir, "client", bytes);
        let ran = run(&[
            "topic",
            "list",
            "--timeout",
            "60s",
            "--command-config",
            &file,
        ]);
        assert!(
            !ran.stderr.contains("geh") && !ran.stderr.contains("torn"),
            "{}",
            ran.stderr
        );
        ran
    };
    for bytes in saved(&file("geh\u{e4}im")) {
        list(&bytes).expect(0);
    }
    let latin_1 = Vec::from_iter(file("geh\u{e4}im").chars().map(|it| it as u8));
    list(&latin_1).expect(0);
    let topics = script(
        &node,
        dir.path(),
        "./kafka-topics.sh --command-config client --list",
    );
    assert!(!topics.stderr.contains("torn"), "{}", topics.stderr);
    topics.expect(0);
    // Java sends this for a file in UTF-8.
    list(file("geh\u{c3}\u{a4}im").as_bytes()).expect(0);
    for wrong in ["geh\u{c3}\u{a5}im", "geh\u{1c3}\u{a4}im", "gehaim"] {
        list(file(wrong).as_bytes()).expect(5);
    }
    assert_error(&list(file("\\ugehe").as_bytes()), 2, &["line 4"]);
}
