//! Data that a released commit wrote opens with all of its content.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use serde::Deserialize;
use serde_json::Value;

use crate::common::{Node, TempDir, run};
use crate::recording;

/// A restarted cluster needs time to elect leaders, load coordinators and end old transactions.
const PATIENCE: Duration = Duration::from_secs(240);

/// What the released program printed for a command.
#[derive(Deserialize)]
struct Expected {
    command: String,
    rows: Vec<Value>,
}

#[test]
fn format_1_after_a_clean_stop() {
    opens_whole("4598a25/one-stopped");
}

#[test]
fn format_1_after_a_kill() {
    opens_whole("4598a25/one-killed");
}

#[test]
fn format_2_after_a_clean_stop() {
    opens_whole("d1c4e19b/one-stopped");
}

#[test]
fn format_2_after_a_kill() {
    opens_whole("d1c4e19b/one-killed");
}

#[test]
fn a_cluster_of_format_2_after_a_clean_stop() {
    opens_whole("d1c4e19b/three-stopped");
}

#[test]
fn a_cluster_of_format_2_after_a_kill() {
    opens_whole("d1c4e19b/three-killed");
}

#[test]
fn a_backup_of_format_2_is_restored() {
    let (dir, expected) = unpack("d1c4e19b/backup");
    let backup = dir.join("backup").display().to_string();
    let node = start(dir);
    run(&["backup", "verify", &backup]).expect(0);
    node.ask(&["backup", "restore", &backup]).expect(0);
    expected.iter().for_each(|it| await_rows(&node, it));
}

#[test]
fn an_encrypted_backup_with_a_queue_and_schemas_is_restored() {
    let (dir, expected) = unpack("backup-2/backup");
    let [backup, key] = ["backup", "backup.key"].map(|it| dir.join(it).display().to_string());
    let node = start(dir);
    run(&["backup", "verify", &backup, "--key-file", &key]).expect(0);
    node.ask(&["backup", "restore", &backup, "--key-file", &key])
        .expect(0);
    expected.iter().for_each(|it| await_rows(&node, it));
}

#[test]
fn tiered_and_diskless_topics_after_a_kill() {
    opens_whole("objects-1/one-killed");
}

#[test]
fn format_3_opens() {
    opens_whole("9d595287/one-killed");
}

#[test]
fn a_bucket_with_heartbeats_and_labels_opens() {
    opens_whole("objects-1-labels/one-killed");
}

#[test]
fn a_bucket_with_receipts_opens() {
    opens_whole("objects-1-receipts/one-killed");
}

#[test]
fn a_bucket_with_a_record_of_its_custody_opens() {
    opens_whole("objects-2/one-killed");
}

/// A cluster that had lost its custody would take its own heartbeats for those of another history, and refuse a flush.
#[test]
fn an_upgrade_moves_the_custody_of_the_bucket() {
    let (dir, expected) = unpack("objects-1-receipts/one-killed");
    let node = start(dir);
    let flush = ["objects", "flush"];
    expected.iter().for_each(|it| await_rows(&node, it));
    node.ask(&flush).expect(0);
    let raised = node.ask(&["cluster", "upgrade", "--yes", "--output", "json"]);
    let row = serde_json::json!({"feature": "ottla.objects.version", "from": 1, "to": 2});
    assert_eq!(difference(&Value::from([row]), &raised.json()), None);
    let (code, dir) = node.stop();
    assert_eq!(code, 0);
    let node = start(dir);
    expected.iter().for_each(|it| await_rows(&node, it));
    node.ask(&flush).expect(0);
    let claim = ["objects", "claim", "--dry-run", "--output", "json"];
    assert_eq!(node.ask(&claim).json(), serde_json::json!([]));
}

#[test]
fn logs_with_ages_and_epoch_notes_after_a_clean_stop() {
    opens_whole("log-ages/one-stopped");
}

#[test]
fn a_cluster_with_ages_and_epoch_notes_after_a_kill() {
    opens_whole("log-ages/three-killed");
}

#[test]
fn a_journal_with_parity_after_a_kill() {
    opens_whole("journal-parity/one-killed");
}

#[test]
fn a_node_with_a_list_of_its_logs_after_a_kill() {
    opens_whole("known-logs/one-killed");
}

#[test]
fn a_cluster_with_committed_ends_after_a_clean_stop() {
    opens_whole("known-logs/three-stopped");
}

#[test]
fn a_link_opens_after_a_kill() {
    opens_whole("links-1/one-killed");
    opens_whole("links-2/one-killed");
}

#[test]
fn a_bucket_alone_is_restored() {
    for name in ["objects-1", "9d595287", "objects-1-labels"] {
        is_restored(name, false);
    }
    is_restored("objects-1-receipts", true);
}

#[test]
fn the_manifests_of_format_3_are_rebuilt_and_its_objects_are_swept() {
    let (dir, expected) = unpack("9d595287/one-killed");
    let bucket = dir.join("bucket");
    for manifest in files_in(&bucket, "manifest") {
        fs::remove_file(manifest).unwrap();
    }
    let mut settings = fs::read_to_string(dir.join("server.properties")).unwrap();
    for key in ["snapshot.interval", "snapshot.retention", "sweep.interval"] {
        settings += &format!("ottla.objects.{key}.ms=200\n");
    }
    fs::write(dir.join("server.properties"), settings).unwrap();
    let node = start(dir);
    expected.iter().for_each(|it| await_rows(&node, it));
    let topics = ["orders", "merged", "unmerged", "table"];
    (node.ask(&[&["topic", "delete", "--yes"], &topics[..]].concat())).expect(0);
    let deadline = Instant::now() + PATIENCE;
    while !files_in(&bucket, "chunk").is_empty() {
        assert!(Instant::now() < deadline, "the chunks stay");
        std::thread::sleep(Duration::from_millis(300));
    }
}

fn files_in(dir: &Path, extension: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    (entries.map(|it| it.path()))
        .flat_map(|path| match path.extension() {
            Some(it) => Vec::from_iter((it == extension).then_some(path.clone())),
            None => files_in(&path, extension),
        })
        .collect()
}

fn is_restored(name: &str, has_receipts: bool) {
    let (dir, expected) = unpack(&format!("{name}/one-killed"));
    fs::remove_dir_all(dir.join("data")).unwrap();
    let url = format!("file://{}", dir.join("bucket").display());
    let data = dir.join("data").display().to_string();
    run(&["objects", "verify", &url, "--records"]).expect(0);
    // A later snapshot that is damaged does not get in the way.
    let space = fs::read_dir(dir.join("bucket")).unwrap().next().unwrap();
    let damaged = format!("snapshots/{:020}-1-{:016}.snapshot", 1_000_000, 0);
    fs::write(space.unwrap().path().join(&damaged), "OTSN").unwrap();
    let restored = run(&["objects", "restore", &url, "--data", &data]);
    assert!(restored.stderr.contains(&damaged), "{}", restored.stderr);
    restored.expect(0);
    if !has_receipts {
        let unproven = fs::read_to_string(dir.join("data/unproven-without-topic.jsonl")).unwrap();
        assert_eq!(unproven.matches("unmerged").count(), 15);
    }
    let node = start(dir);
    let proven = (expected.iter()).filter(|it| has_receipts || !it.command.contains("unmerged"));
    proven.for_each(|it| await_rows(&node, it));
    let groups = node.ask(&["objects", "restore-groups", &url, "--output", "json"]);
    let groups = groups.json();
    assert_eq!(groups[0]["restored"], 2);
    assert_eq!(groups[1]["group"] == "workers", has_receipts);
}

#[cfg(feature = "simulator")]
#[test]
fn a_scenario_file_runs() {
    let (dir, scenario) = (TempDir::new(), recording("data/d1c4e19b/scenario.toml"));
    let args = ["sim", "replay", scenario.to_str().unwrap()];
    let ran = crate::common::run_with(&args, b"", |command| {
        command.current_dir(dir.path());
    });
    ran.expect(0);
}

/// The data also takes new records, and survives a further restart.
fn opens_whole(name: &str) {
    let (dir, expected) = unpack(name);
    let node = start(dir);
    expected.iter().for_each(|it| await_rows(&node, it));
    if expected
        .iter()
        .any(|it| it.command.starts_with("group share"))
    {
        // The workers have released two tasks, and accepted the four around them.
        let take = ["consume", "tasks", "--share-group", "workers", "-n", "2"];
        assert_eq!(node.ask(&take).expect(0), "task 2\ntask 4\n");
    }
    let produce = ["produce", "orders", "-p", "1"];
    node.ask_with(&produce, b"new\n").expect(0);
    let (code, dir) = node.stop();
    assert_eq!(code, 0);

    let node = start(dir);
    let is_written_to = |it: &Expected| it.command.starts_with("consume orders -p 1");
    for mut expected in expected
        .into_iter()
        .filter(|it| it.command.starts_with("consume"))
    {
        if is_written_to(&expected) {
            let offset = expected.rows.last().unwrap()["offset"].as_i64().unwrap() + 1;
            let row = serde_json::json!({"offset": offset, "value": "new"});
            expected.rows.push(row);
        }
        await_rows(&node, &expected);
    }
}

/// Puts the directories of the nodes where `Node` expects them.
fn unpack(name: &str) -> (TempDir, Vec<Expected>) {
    let dir = TempDir::new();
    let file = File::open(recording(&format!("data/{name}.tar.gz"))).unwrap();
    let mut archive = tar::Archive::new(flate2::read::GzDecoder::new(file));
    archive.unpack(dir.path()).unwrap();
    if dir.join("node-3").exists() {
        fs::create_dir(dir.join("data")).unwrap();
        for node in ["node-1", "node-2", "node-3"] {
            fs::rename(dir.join(node), dir.join("data").join(node)).unwrap();
        }
    } else if dir.join("node-1").exists() {
        fs::rename(dir.join("node-1"), dir.join("data")).unwrap();
    }
    let expected: Vec<Expected> =
        serde_json::from_slice(&fs::read(dir.join("expected.json")).unwrap()).unwrap();
    assert!(expected.len() >= 5, "{name} has lost expectations");
    (dir, expected)
}

fn start(dir: TempDir) -> Node {
    let (config, is_cluster) = (
        dir.join("server.properties"),
        dir.join("data/node-3").exists(),
    );
    let bucket = Some(dir.join("bucket")).filter(|it| it.exists());
    Node::start_in(dir, |command| {
        command.arg("--config").arg(config);
        command.args(bucket.map(|it| format!("-Xottla.objects.url=file://{}", it.display())));
        command.args(is_cluster.then_some("--nodes=3"));
    })
}

fn await_rows(node: &Node, expected: &Expected) {
    // A recording of `consume` has all records, unless it names an isolation.
    let reads_all =
        expected.command.starts_with("consume") && !expected.command.contains("--read-");
    let args: Vec<&str> = expected
        .command
        .split(' ')
        .chain(reads_all.then_some("--read-uncommitted"))
        .chain(["--output", "jsonl"])
        .collect();
    let deadline = Instant::now() + PATIENCE;
    loop {
        let ran = node.ask(&args);
        let rows = ran
            .stdout
            .lines()
            .map(|row| serde_json::from_str::<Value>(row).unwrap());
        let found = difference(&Value::from(&expected.rows[..]), &rows.collect());
        if ran.code == 0 && found.is_none() {
            return;
        }
        assert!(
            Instant::now() < deadline,
            "`ottla {}` ends with {}, and differs at {found:?}: {}",
            expected.command,
            ran.code,
            ran.stderr
        );
        std::thread::sleep(Duration::from_millis(300));
    }
}

/// The first place where `actual` lacks something of `expected`. Objects may have gained fields.
fn difference(expected: &Value, actual: &Value) -> Option<String> {
    match (expected, actual) {
        (Value::Object(expected), Value::Object(actual)) => {
            expected
                .iter()
                .find_map(|(key, expected)| match actual.get(key) {
                    Some(actual) => Some(format!(".{key}{}", difference(expected, actual)?)),
                    None => Some(format!(".{key}: it is missing")),
                })
        }
        (Value::Array(expected), Value::Array(actual)) if expected.len() != actual.len() => {
            Some(format!(": {} items, not {}", actual.len(), expected.len()))
        }
        (Value::Array(expected), Value::Array(actual)) => {
            let mut pairs = expected.iter().zip(actual).enumerate();
            pairs.find_map(|(at, (a, b))| Some(format!("[{at}]{}", difference(a, b)?)))
        }
        _ => (expected != actual).then(|| {
            format!(
                ": {:.200}, not {:.200}",
                actual.to_string(),
                expected.to_string()
            )
        }),
    }
}

#[test]
fn only_new_fields_are_no_difference() {
    let found = |actual: &str| {
        let expected = serde_json::json!([{"a": [1], "b": null}]);
        difference(&expected, &serde_json::from_str(actual).unwrap())
    };
    assert_eq!(found(r#"[{"a": [1], "b": null, "c": 2}]"#), None);
    assert_eq!(
        found(r#"[{"a": [2], "b": null}]"#).unwrap(),
        "[0].a[0]: 2, not 1"
    );
    assert_eq!(found(r#"[{"a": [1]}]"#).unwrap(), "[0].b: it is missing");
    assert_eq!(found("[]").unwrap(), ": 0 items, not 1");
}
