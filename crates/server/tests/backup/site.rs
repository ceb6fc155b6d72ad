//! Two clusters with a folder for backups, and the scripts that tests run on them.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use crate::common::{Node, Ran, TempDir, shell};

/// Everything about a record but its offset.
const CONTENT: &str =
    r"ottla consume --until-end --read-committed -f '%p %d %K %k %V %v %h{%k=%v,}\n'";
/// Compacts as soon as a later record arrives.
pub const EAGER: &str = "cleanup.policy=compact segment.ms=1 min.cleanable.dirty.ratio=0";

/// Two clusters, and the folder in which scripts run.
pub struct Site {
    pub old: Node,
    pub new: Node,
    pub dir: TempDir,
}

impl Site {
    pub fn new() -> Site {
        Site {
            old: Node::start_with(small),
            new: Node::start_with(small),
            dir: TempDir::new(),
        }
    }

    /// `eventually COMMAND` repeats a command until it succeeds.
    pub fn run(&self, node: &Node, script: &str) -> Ran {
        let functions = r#"
            ottla() { command ottla "$@" $(case $1-$2 in backup-verify|backup-prune) ;; *) echo --timeout 60s;; esac); }
            eventually() { until eval "$1"; do test $SECONDS -lt 200; sleep 0.05; done; }"#;
        let mut command = shell(&format!("{functions}\n{script}"), self.dir.path());
        let ended = command
            .env("OTTLA_BOOTSTRAP", &node.bootstrap)
            .output()
            .unwrap();
        Ran {
            code: ended.status.code().unwrap(),
            stdout: String::from_utf8(ended.stdout).unwrap(),
            stderr: String::from_utf8(ended.stderr).unwrap(),
        }
    }

    #[track_caller]
    pub fn on_old(&self, script: &str) -> String {
        self.run(&self.old, script).expect(0)
    }

    #[track_caller]
    pub fn on_new(&self, script: &str) -> String {
        self.run(&self.new, script).expect(0)
    }

    /// Returns what both print.
    #[track_caller]
    pub fn expect_same(&self, script: &str) -> String {
        let printed = self.on_old(script);
        assert_eq!(self.on_new(script), printed, "{script}");
        printed
    }

    /// Returns the number of records.
    #[track_caller]
    pub fn expect_same_records(&self, topic: &str) -> usize {
        let printed = self.expect_same(&format!("{CONTENT} {topic} | sort -s -k 1,1"));
        printed.lines().count()
    }

    /// Returns the bytes that were written.
    pub fn back_up(&self) -> u64 {
        let created = self.run(&self.old, "ottla backup create b --output json");
        created.json()["written_bytes"].as_u64().unwrap()
    }

    pub fn newest_id(&self) -> String {
        let newest = self.files("backups").into_iter().max().unwrap();
        newest.file_stem().unwrap().to_str().unwrap().to_owned()
    }

    pub fn files(&self, folder: &str) -> Vec<PathBuf> {
        let entries = fs::read_dir(self.dir.join("b").join(folder)).unwrap();
        entries.map(|it| it.unwrap().path()).collect()
    }
}

pub fn small(command: &mut Command) {
    command.args([
        "-Xottla.disk.reserve.bytes=0",
        "-Xottla.http.listener=off",
        "-Xoffsets.topic.num.partitions=1",
        "-Xtransaction.state.log.num.partitions=1",
        "-Xshare.coordinator.state.topic.num.partitions=1",
        "-Xgroup.initial.rebalance.delay.ms=0",
        "-Xlog.cleaner.backoff.ms=10",
        "-Xauthorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "-Xsuper.users=User:ANONYMOUS",
    ]);
}

#[track_caller]
pub fn expect_said(ran: Ran, code: i32, part: &str) {
    assert!(ran.stderr.contains(part), "{part}: {}", ran.stderr);
    ran.expect(code);
}
