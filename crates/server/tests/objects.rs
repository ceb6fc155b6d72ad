//! A cluster loses its disks, and is restored from its bucket.

use std::time::{Duration, Instant};

use serde_json::Value;

use crate::common::{Node, Ran, TempDir, run_with, shell};

const SETTINGS: [&str; 8] = [
    "-Xottla.disk.reserve.bytes=0",
    "-Xoffsets.topic.num.partitions=1",
    "-Xtransaction.state.log.num.partitions=1",
    "-Xshare.coordinator.state.topic.num.partitions=1",
    "-Xottla.objects.snapshot.interval.ms=300",
    "-Xlog.retention.check.interval.ms=200",
    "-Xgroup.initial.rebalance.delay.ms=0",
    "--schemas=127.0.0.1:0",
];

/// A bucket, and the node that uses it.
struct Site {
    dir: TempDir,
    node: Node,
}

impl Site {
    fn new() -> Site {
        let dir = TempDir::new();
        let node = start(&dir, TempDir::new());
        Site { dir, node }
    }

    /// Runs a script against the node, with the bucket in `$URL`.
    #[track_caller]
    fn sh(&self, script: &str) -> String {
        let ran = shell(script, self.node.dir.path())
            .env("OTTLA_BOOTSTRAP", &self.node.bootstrap)
            .env(
                "OTTLA_SCHEMAS",
                self.node.ready["schemas"].as_str().unwrap(),
            )
            .env("URL", url(&self.dir))
            .output()
            .unwrap();
        let stderr = String::from_utf8_lossy(&ran.stderr);
        assert!(ran.status.success(), "{script}: {stderr}");
        String::from_utf8(ran.stdout).unwrap()
    }

    fn try_restore(&self, to: &TempDir, options: &[&str]) -> Ran {
        let args = [
            "objects",
            "restore",
            &url(&self.dir),
            "--data=data",
            "--output=json",
        ];
        run_with(&[&args, options].concat(), b"", |it| {
            it.current_dir(to.path());
        })
    }

    /// Waits until a restore would give a topic so many records, and so many unproven ones.
    fn await_bucket(&self, topic: &str, records: i64, unproven: i64) {
        let is_wanted = |it: &Value| {
            it["topic"] == topic && it["records"] == records && it["unproven"] == unproven
        };
        until(|| {
            let ran = self.try_restore(&TempDir::new(), &["--dry-run"]);
            ran.code == 0 && ran.json().as_array().unwrap().iter().any(is_wanted)
        });
    }

    /// Returns what the restore says.
    fn lose_disks(&mut self, options: &[&str]) -> String {
        self.node.kill();
        let new = TempDir::new();
        let ran = self.try_restore(&new, options);
        let said = ran.stderr.clone();
        ran.expect(0);
        self.node = start(&self.dir, new);
        said
    }
}

fn url(dir: &TempDir) -> String {
    format!("file://{}", dir.join("bucket").display())
}

fn start(site: &TempDir, dir: TempDir) -> Node {
    Node::start_in(dir, |it| {
        it.args(SETTINGS)
            .arg(format!("-Xottla.objects.url={}", url(site)));
    })
}

#[track_caller]
fn until(mut is_done: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(120);
    while !is_done() {
        assert!(Instant::now() < deadline, "waited in vain");
        std::thread::sleep(Duration::from_millis(100));
    }
}

#[test]
fn diskless_records_in_no_chunk_come_back_with_their_schemas_and_offsets() {
    let mut site = Site::new();
    site.sh(r#"ottla topic create clicks -p 1 -c diskless.enable=true
        ottla topic create local -p 1
        echo old | ottla produce local
        echo '"string"' > click.avsc
        ottla schema register clicks-value click.avsc
        echo merged | ottla produce clicks
        ottla objects flush
        echo committed | ottla produce clicks --txn writer
        echo '"typed"' | ottla produce clicks --schema clicks-value"#);
    let read = r"ottla consume clicks -o :end --read-committed -f '%o %v\n'";
    let before = site.sh(read);
    assert!(before.contains("typed"), "{before}");
    site.await_bucket("clicks", 4, 0);
    site.lose_disks(&[]);
    assert_eq!(site.sh(read), before);
    site.sh("echo new | ottla produce clicks; echo new | ottla produce local");
    assert_eq!(site.sh(read), before + "1000000004 new\n");
    let local = site.sh(r"ottla consume local -o 1:end -f '%o %v\n'");
    assert_eq!(local, "1000000000 new\n");
    site.sh("ottla objects flush; ottla objects verify $URL --records --space $(ls -t ${URL#file://} | head -1)");
}

#[test]
fn an_open_transaction_goes_to_a_file_that_produce_reads() {
    let mut site = Site::new();
    site.sh("ottla topic create clicks -p 1 -c diskless.enable=true");
    let mut writer = shell(
        "exec ottla produce clicks --txn writer --txn-timeout 10m",
        site.dir.path(),
    )
    .env("OTTLA_BOOTSTRAP", &site.node.bootstrap)
    .stdin(std::process::Stdio::piped())
    .spawn()
    .unwrap();
    std::io::Write::write_all(writer.stdin.as_mut().unwrap(), b"open\n").unwrap();
    site.await_bucket("clicks", 0, 1);
    site.sh("echo behind | ottla produce clicks");
    site.await_bucket("clicks", 1, 1);
    writer.kill().unwrap();
    writer.wait().unwrap();
    let said = site.lose_disks(&[]);
    assert!(said.contains("data/unproven-transactions.jsonl"), "{said}");
    let read = "ottla consume clicks -o :end --read-committed";
    assert_eq!(site.sh(read), "behind\n");
    let advice = said.split('`').find(|it| it.starts_with("ottla produce"));
    site.sh(advice.unwrap());
    assert_eq!(site.sh(read), "behind\nopen\n");
}

#[test]
fn groups_get_their_positions_and_skip_no_new_record() {
    let mut site = Site::new();
    site.sh("ottla topic create tasks -p 1 -c diskless.enable=true
        ottla topic create local -p 1
        seq 6 | ottla produce tasks
        seq 6 | ottla produce local
        ottla group share seek workers --to 4 --topic tasks --yes
        ottla group seek billing --to 5 --topic local --yes");
    site.await_bucket("tasks", 6, 0);
    // Positions count when the records of their time have had two seconds for their upload.
    site.sh("ottla objects flush; sleep 4; ottla objects flush");
    site.lose_disks(&[]);
    site.sh(
        "echo new | ottla produce tasks; echo new | ottla produce local
        ottla objects restore-groups $URL",
    );
    let tasks = site.sh("ottla consume tasks --share-group workers -n 3");
    assert_eq!(tasks, "5\n6\nnew\n");
    assert_eq!(site.sh("ottla consume local --group billing -n 1"), "new\n");
    let again = site.sh("ottla objects restore-groups $URL --output json");
    let again: Vec<Value> = serde_json::from_str(&again).unwrap();
    assert!(
        again.len() == 2 && again.iter().all(|it| it["kept"] == 1),
        "{again:?}"
    );
}

#[test]
fn a_new_topic_and_a_new_group_do_not_wait_for_the_next_interval() {
    let mut site = Site::new();
    site.sh(
        "ottla config set --all-brokers ottla.objects.snapshot.interval.ms=3600000
        ottla topic create first -c remote.storage.enable=true
        ottla objects flush
        ottla topic create tasks -p 1 -c diskless.enable=true
        seq 2 | ottla produce tasks
        ottla group share seek workers --to start --topic tasks --yes
        timeout 120 bash -c 'until grep -rqs workers ${URL#file://}/*/offsets; do sleep 0.1; done'",
    );
    site.await_bucket("tasks", 2, 0);
    site.lose_disks(&[]);
    site.sh("ottla objects restore-groups $URL");
    assert_eq!(
        site.sh("ottla consume tasks --share-group workers -n 2"),
        "1\n2\n"
    );
}

#[test]
fn the_first_chunk_of_a_tiered_topic_does_not_wait_for_the_next_interval() {
    let mut site = Site::new();
    site.sh(
        "ottla config set --all-brokers ottla.objects.snapshot.interval.ms=3600000
        ottla topic create first -c remote.storage.enable=true
        ottla objects flush
        ottla topic create young -p 1 -c remote.storage.enable=true -c segment.ms=500
        seq 3 | ottla produce young",
    );
    site.await_bucket("young", 3, 0);
    site.lose_disks(&[]);
    assert_eq!(site.sh("ottla consume young -o :end"), "1\n2\n3\n");
}

#[test]
fn the_id_of_a_schema_that_the_bucket_lacks_goes_to_no_other_schema() {
    let mut site = Site::new();
    site.sh(r#"ottla topic create clicks -p 1 -c diskless.enable=true
        echo '"string"' > a.avsc; echo '"long"' > b.avsc
        ottla schema register a a.avsc
        ottla objects flush
        cp -r ${URL#file://}/*/copies ${URL#file://}/../copies
        ottla schema register clicks-value b.avsc
        echo 7 | ottla produce clicks --schema clicks-value"#);
    site.await_bucket("clicks", 1, 0);
    site.node.kill();
    site.sh("cd ${URL#file://}; rm -r */copies; mv ../copies ottla-*/");
    site.lose_disks(&[]);
    let added = site.sh(r#"echo '"int"' > c.avsc; ottla schema register c c.avsc --output json"#);
    assert!(added.contains("100002"), "{added}");
}

#[test]
fn retention_waits_for_the_operator() {
    let mut site = Site::new();
    site.sh(
        "ottla topic create short -p 1 -c remote.storage.enable=true -c retention.ms=1h
        ottla topic create long -p 1 -c remote.storage.enable=true -c retention.ms=30d
        echo a | ottla produce short; echo a | ottla produce long
        ottla objects flush",
    );
    let chosen = site.try_restore(&TempDir::new(), &["--dry-run", "--apply-retention"]);
    assert!(!chosen.stderr.contains("topic alter"), "{}", chosen.stderr);
    let said = site.lose_disks(&[]);
    let setting = |topic: &str, key: &str| {
        let rows = site.sh(&format!(
            "ottla config get --topic {topic} {key} --output json"
        ));
        serde_json::from_str::<Value>(&rows).unwrap()[0]["value"].clone()
    };
    assert_eq!(setting("short", "retention.ms"), "-1");
    assert_eq!(setting("short", "local.retention.ms"), "3600000");
    assert_eq!(setting("long", "retention.ms"), "2592000000");
    let advice = said
        .split('`')
        .find(|it| it.starts_with("ottla topic alter"));
    site.sh(advice.unwrap());
    assert_eq!(setting("short", "retention.ms"), "3600000");
}
