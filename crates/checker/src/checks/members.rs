//! What the members of a group own and commit.
//!
//! Two members may both believe that they own a key, if the group has removed one of them. But then
//! it must refuse that one's commits. So a *tenure* lasts from an assignment to the start of the
//! last commit that succeeded, and tenures must not overlap. This holds for every group protocol.

use std::collections::{BTreeMap, BTreeSet};

use crate::anomaly::Found;
use crate::history::Operation;
use crate::logs::Logs;
use crate::{Kind, Step};

/// A successful commit of a member for a key that it holds.
struct Commit<'a> {
    assignment: &'a Operation,
    operation: &'a Operation,
    offset: i64,
}

/// By group and key.
fn commits<'a>(logs: &Logs<'a>) -> BTreeMap<(&'a str, &'a str), Vec<Commit<'a>>> {
    let mut members: BTreeMap<&str, BTreeMap<&String, &Operation>> = BTreeMap::new();
    let mut commits: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (_, operation, step) in logs.steps() {
        let held = members.entry(&operation.process).or_default();
        match step {
            Step::Assigned { keys } => held.extend(keys.iter().map(|key| (key, operation))),
            Step::Revoked { keys } => held.retain(|key, _| !keys.contains(key)),
            Step::Crash | Step::Assign { .. } => held.clear(),
            &Step::Commit {
                ref group,
                ref key,
                offset,
            } if operation.is_ok() => {
                let commit = held.get(key).map(|assignment| Commit {
                    assignment,
                    operation,
                    offset,
                });
                commits
                    .entry((group.as_str(), key.as_str()))
                    .or_default()
                    .extend(commit);
            }
            _ => {}
        }
    }
    commits
}

pub(super) fn one_owner_at_a_time(logs: &Logs<'_>, found: &mut Found) {
    for ((group, key), mut commits) in commits(logs) {
        commits.retain(|it| it.assignment.ended < it.operation.started);
        // Commits are in the order of their starts. So if tenures overlap, two neighbours show it.
        for pair in commits.windows(2) {
            let (
                other,
                Commit {
                    assignment,
                    operation,
                    ..
                },
            ) = (pair[0].operation, &pair[1]);
            if other.process != operation.process && assignment.ended < other.started {
                found.add_about(Kind::DoubleOwner, (key, None, Some(group)), || {
                    let since = assignment.ended;
                    format!("{other} committed {key} in group {group}, which {operation} has held since line {since}")
                });
            }
        }
    }
}

pub(super) fn commits_follow_reads(logs: &Logs<'_>, found: &mut Found) {
    let mut groups: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for (_, operation, step) in logs.steps() {
        if let Step::Commit { group, .. } = step {
            groups.entry(&operation.process).or_default().insert(group);
        }
    }
    // By group, key and offset: the start of the first operation in which a member read it.
    let mut reads: BTreeMap<_, BTreeMap<i64, usize>> = BTreeMap::new();
    for operation in logs.operations {
        for group in groups.get(operation.process.as_str()).into_iter().flatten() {
            for (key, offset, _) in operation.reads() {
                reads
                    .entry((*group, key))
                    .or_default()
                    .entry(offset)
                    .or_insert(operation.started);
            }
        }
    }
    for ((group, key), commits) in commits(logs) {
        let Some(reads) = reads.get(&(group, key)) else {
            continue;
        };
        // A group need not start at the beginning.
        let offsets = logs.keys[key].by_offset.keys();
        let mut offsets = offsets.skip_while(|it| !reads.contains_key(it)).peekable();
        for Commit {
            operation, offset, ..
        } in commits
        {
            while let Some(passed) = offsets.next_if(|it| **it < offset) {
                if reads.get(passed).is_none_or(|line| *line > operation.ended) {
                    found.add_about(Kind::CommittedTooFar, (key, Some(*passed), Some(group)), || {
                        format!("{operation} committed offset {offset} of {key} before group {group} had read offset {passed}")
                    });
                }
            }
        }
    }
}
