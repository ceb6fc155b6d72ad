//! Judges what the nodes report about their disks, their journals, their logs and their clocks.

use std::collections::{BTreeMap, BTreeSet};

use metadata::findings::{DirTrouble, Trouble};

use super::{BROKEN, DEGRADED, Facts, Finding, Kind, RISK, Report};
use crate::output::{counted, some};

/// A smaller jump of a clock is not worth a finding.
const JUMP_MS_MIN: i64 = 60_000;

const MAKE_ROOM: &str = "make room there, or run `ottla topic delete` or `ottla topic trim`, or lower retention.ms or \
    retention.bytes; only whole segments are deleted, and the newest one only if all its records go";

pub(super) fn findings(facts: &Facts) -> Vec<Finding> {
    let mut findings = troubles(facts);
    for (node, report) in &facts.reports.of_nodes {
        findings.extend(opening_logs(*node, report));
        findings.extend(clock(*node, report));
        findings.extend(report.journal_troubles.iter().map(|(what, next)| {
            Finding::new(
                Kind::Journal,
                DEGRADED,
                format!("node {node}: {what}"),
                next,
            )
        }));
    }
    findings.extend(kept_records(facts));
    findings.extend(damage(facts));
    findings
}

/// The nodes that cannot write to a disk that they need.
pub(super) fn unwritable(facts: &Facts) -> BTreeSet<i32> {
    let nodes = facts.reports.of_nodes.iter();
    let nodes = nodes.filter(|(_, it)| it.disks.dirs.iter().any(blocks_writes));
    nodes.map(|(node, _)| *node).collect()
}

fn blocks_writes(dir: &DirTrouble) -> bool {
    dir.is_needed && dir.trouble != Trouble::Slow
}

fn troubles(facts: &Facts) -> Vec<Finding> {
    let mut places: BTreeMap<Trouble, (Vec<String>, bool)> = BTreeMap::new();
    for (node, report) in &facts.reports.of_nodes {
        for it in &report.disks.dirs {
            let (dirs, blocks) = places.entry(it.trouble).or_default();
            dirs.push(format!("{} of node {node}", it.dir));
            *blocks |= blocks_writes(it);
        }
    }
    let findings = places.into_iter().map(|(trouble, (dirs, blocks))| {
        let kind = match trouble {
            Trouble::Slow => Kind::DiskSlow,
            _ if trouble.is_outage() => Kind::DiskUnusable,
            _ => Kind::DiskFull,
        };
        let severity = match blocks && refuses_writes(facts) {
            true => BROKEN,
            false => DEGRADED,
        };
        let (what, next) = words(trouble);
        Finding::new(kind, severity, format!("{what}: {}", some(&dirs)), next)
    });
    findings.collect()
}

/// Whether some partition has too few replicas in sync on nodes that can write.
fn refuses_writes(facts: &Facts) -> bool {
    let nodes = unwritable(facts);
    facts.topics.iter().any(|topic| {
        topic.partitions.values().any(|it| {
            let others = it.isr.iter().filter(|id| !nodes.contains(id)).count();
            others < it.isr.len() && others < facts.needed_in_sync(topic, it.replicas.len())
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

fn opening_logs(node: i32, Report { disks, .. }: &Report) -> Option<Finding> {
    let logs = counted(disks.opening_logs, "log");
    let what = format!("node {node} has yet to open {logs}");
    let (severity, what) = match disks.opening_leaders {
        _ if disks.opening_logs == 0 => return None,
        0 => (DEGRADED, what),
        led => {
            let led = counted(led, "partition");
            (BROKEN, format!("{what}, so {led} cannot be used"))
        }
    };
    let next =
        "wait with `ottla cluster health --wait`; after a crash, a node reads the end of each log";
    Some(Finding::new(Kind::OpeningLogs, severity, what, next))
}

fn clock(node: i32, Report { disks, .. }: &Report) -> Option<Finding> {
    (disks.clock_lead_ms >= JUMP_MS_MIN).then(|| {
        let minutes = counted(disks.clock_lead_ms / 60_000, "minute");
        let what = format!(
            "the clock of node {node} has jumped ahead by {minutes}, so its records and offsets expire later than it says"
        );
        let next = "if the date of that machine is wrong, correct it; if it has only slept or was off, do nothing";
        Finding::new(Kind::ClockJumped, RISK, what, next)
    })
}

fn kept_records(facts: &Facts) -> Option<Finding> {
    let places = facts.reports.of_nodes.iter().flat_map(|(node, report)| {
        (report.kept_records.iter()).map(move |dir| format!("{dir}/*-kept on node {node}"))
    });
    let places = Vec::from_iter(places);
    let what = format!(
        "a leader lacks committed records, which other replicas have kept: {}",
        some(&places)
    );
    let next = "write them to their topic again, or give them up, and then remove those directories; \
                docs/operating/snapshots.md has the steps";
    (!places.is_empty()).then(|| Finding::new(Kind::KeptRecords, DEGRADED, what, next))
}

fn damage(facts: &Facts) -> Option<Finding> {
    let (mut replicas, mut is_unreadable) = (Vec::new(), false);
    for (node, report) in &facts.reports.of_nodes {
        for item in &report.damaged {
            if let Some((id, number)) = item.split_once(':')
                && let Ok(id) = id.parse::<types::Uuid>()
                && let Some(topic) = facts.topics.iter().find(|it| it.id == id)
                && let Some(partition) =
                    number.parse().ok().and_then(|it| topic.partitions.get(&it))
            {
                replicas.push(format!("{}-{number} on node {node}", topic.name));
                is_unreadable |= partition.isr.iter().all(|it| it == node);
            }
        }
    }
    let (severity, what, next) = match is_unreadable {
        _ if replicas.is_empty() => return None,
        true => (
            BROKEN,
            "damaged records or unusable logs, and a partition has no other copy in sync",
            "check that disk and the node's log; if a directory is missing, bring it back and restart the node, or \
             accept its loss with `ottla cluster partitions elect --unclean`; if records are damaged, stop the node, \
             and run `ottla log repair DIR`, which gives up those records and keeps the rest; \
             docs/operating/troubleshooting.md says how to get them back",
        ),
        false => (
            DEGRADED,
            "damaged records or unusable logs",
            "check that disk and the node's log; the node copies damaged records from the leader again",
        ),
    };
    let what = format!("{what}: {}", some(&replicas));
    Some(Finding::new(Kind::Damage, severity, what, next))
}
