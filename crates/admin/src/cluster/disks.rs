//! Judges what the nodes report about their disks, their logs that are not open yet, and their clocks.

use std::collections::{BTreeMap, BTreeSet};

use client::Topic;
use metadata::findings::{DiskReport, Trouble};
use protocol::Str;

use super::health::{BROKEN, DEGRADED, Finding, Health, OK, RISK};
use crate::output::{counted, some};

/// A smaller jump of a clock is not worth a finding.
const JUMP_MS_MIN: i64 = 60_000;

const MAKE_ROOM: &str = "make room there, or run `ottla topic delete` or `ottla topic trim`, or lower retention.ms or \
    retention.bytes; only whole segments are deleted, and the newest one only if all its records go";

/// Adds the findings of `reports`, which has the ids of the nodes.
pub fn add_reports(
    health: &mut Health,
    topics: &[Topic],
    min_isr: &BTreeMap<Str, usize>,
    reports: &[(i32, DiskReport)],
) {
    let mut places: BTreeMap<Trouble, (Vec<String>, bool)> = BTreeMap::new();
    let mut unwritable = BTreeSet::new();
    for (node, report) in reports {
        for it in &report.dirs {
            let (dirs, blocks) = places.entry(it.trouble).or_default();
            dirs.push(format!("{} of node {node}", it.dir));
            if it.is_needed && it.trouble != Trouble::Slow {
                *blocks = true;
                unwritable.insert(*node);
            }
        }
    }
    let is_refused = refuses_writes(topics, min_isr, &unwritable);
    let mut findings = Vec::new();
    for (trouble, (dirs, blocks)) in places {
        let (what, next) = words(trouble);
        let severity = if blocks && is_refused {
            BROKEN
        } else {
            DEGRADED
        };
        findings.push(finding(severity, format!("{what}: {}", some(&dirs)), next));
    }
    for (node, report) in reports {
        if report.opening_logs > 0 {
            let logs = counted(report.opening_logs, "log");
            let next = "wait with `ottla cluster health --wait`; after a crash, a node reads the end of each log";
            findings.push(match report.opening_leaders {
                0 => finding(
                    DEGRADED,
                    format!("node {node} has yet to open {logs}"),
                    next,
                ),
                led => {
                    let led = counted(led, "partition");
                    let what =
                        format!("node {node} has yet to open {logs}, so {led} cannot be used");
                    finding(BROKEN, what, next)
                }
            });
        }
        if report.clock_lead_ms >= JUMP_MS_MIN {
            let minutes = counted((report.clock_lead_ms / 60_000) as usize, "minute");
            let what = format!(
                "the clock of node {node} has jumped ahead by {minutes}, so its records and offsets expire later than it says"
            );
            let next = "if the date of that machine is wrong, correct it; if it has only slept or was off, do nothing";
            health.findings.push(finding(RISK, what, next));
        }
    }
    if findings.iter().any(|it| it.severity == BROKEN) {
        BROKEN.clone_into(&mut health.status);
    } else if !findings.is_empty() && health.status == OK {
        DEGRADED.clone_into(&mut health.status);
    }
    if !unwritable.is_empty() {
        // The others cannot count on these nodes.
        (health.may_restart).retain(|id| unwritable.iter().all(|it| it == id));
    }
    // They are the cause of most other findings.
    health.findings.splice(..0, findings);
}

/// Whether some partition has too few other replicas in sync.
fn refuses_writes(topics: &[Topic], min_isr: &BTreeMap<Str, usize>, nodes: &BTreeSet<i32>) -> bool {
    topics.iter().any(|topic| {
        let min_isr = min_isr.get(&topic.name).copied().unwrap_or(1);
        topic.partitions.values().any(|it| {
            let others = it.isr.iter().filter(|id| !nodes.contains(id)).count();
            others < it.isr.len() && others < min_isr.min(it.replicas.len()).max(1)
        })
    })
}

fn words(trouble: Trouble) -> (&'static str, &'static str) {
    match trouble {
        Trouble::Failed => (
            "the disk has failed",
            "repair or replace the disk, then restart the node; docs/operating/disks.md has the steps",
        ),
        Trouble::ReadOnly => (
            "the file system is read-only",
            "the kernel's log says why; stop the node, mount the file system for writing, and start the node",
        ),
        Trouble::Hangs => (
            "the disk hangs",
            "check the disk and the kernel's log; the node goes on by itself when the disk responds",
        ),
        Trouble::Exhausted => (
            "the disk is full, so its replicas take no records, offset commits or transactions",
            MAKE_ROOM,
        ),
        Trouble::NoInodes => (
            "the file system has no free inodes, so its replicas take no records",
            "delete other files there, or run `ottla topic delete`, or lower retention.ms or retention.bytes of \
             topics with many segments",
        ),
        Trouble::Full => (
            "the disk is full, so its replicas take no records",
            MAKE_ROOM,
        ),
        Trouble::Slow => (
            "the disk is slow, and each write with acks=all waits for it",
            "take load from the disk, or replace it; `ottla doctor host` on that machine measures it",
        ),
    }
}

fn finding(severity: &str, what: String, next: &str) -> Finding {
    Finding {
        severity: severity.to_owned(),
        what,
        next: next.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use client::Partition;
    use metadata::findings::DirTrouble;
    use types::{ErrorCode, Uuid};

    use super::*;

    /// The health of a partition on these replicas, with `min.insync.replicas=2`, if node 1 sends `report`.
    fn judged(replicas: &[i32], report: DiskReport) -> (String, Vec<i32>) {
        let partition = Partition {
            error: ErrorCode::NONE,
            leader: 1,
            leader_epoch: 1,
            replicas: replicas.to_vec(),
            isr: replicas.to_vec(),
            offline: Vec::new(),
        };
        let topic = Topic {
            name: "orders".into(),
            id: Uuid::ZERO,
            internal: false,
            partitions: BTreeMap::from([(0, partition)]),
        };
        let mut health = Health {
            status: OK.to_owned(),
            findings: Vec::new(),
            may_restart: vec![1, 2, 3],
        };
        let min_isr = BTreeMap::from([(topic.name.clone(), 2)]);
        add_reports(&mut health, &[topic], &min_isr, &[(1, report)]);
        assert_eq!(health.findings.len(), 1);
        (health.status, health.may_restart)
    }

    fn with(trouble: Trouble, is_needed: bool) -> DiskReport {
        DiskReport {
            dirs: vec![DirTrouble {
                dir: "/data".to_owned(),
                trouble,
                is_needed,
            }],
            ..DiskReport::default()
        }
    }

    #[test]
    fn a_cluster_is_broken_if_a_partition_cannot_do_without_the_disk() {
        assert_eq!(judged(&[1], with(Trouble::Full, true)).0, BROKEN);
        assert_eq!(judged(&[1], with(Trouble::Failed, false)).0, DEGRADED);
        assert_eq!(judged(&[1], with(Trouble::Slow, true)).0, DEGRADED);
        let of_three = judged(&[1, 2, 3], with(Trouble::Hangs, true));
        assert_eq!(of_three, (DEGRADED.to_owned(), vec![1]));
    }

    #[test]
    fn logs_that_are_not_open_and_a_jump_of_the_clock_are_named() {
        let report = |opening_logs, opening_leaders, clock_lead_ms| DiskReport {
            dirs: Vec::new(),
            opening_logs,
            opening_leaders,
            clock_lead_ms,
        };
        assert_eq!(judged(&[1], report(2, 1, 0)).0, BROKEN);
        assert_eq!(judged(&[1], report(2, 0, 0)).0, DEGRADED);
        assert_eq!(judged(&[1], report(0, 0, 3_600_000)).0, OK);
    }
}
