//! Finds the transactions that block consumers, the groups that are stuck, and the queues that give up tasks.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use client::{Admin, TopicPartition};
use env_tokio::TokioEnv;
use protocol::Str;

use super::{Finding, Flow, Kind, LATE, Part, RISK, STALLED};
use crate::exit::Failure;
use crate::group::list::{self, ListedGroup};
use crate::group::reading::{self, Reading};
use crate::group::share::{SHARE, given_up, recent_losses};
use crate::output::{command, counted, some};
use crate::range::Ends;
use crate::topic::offsets::{Partitions, ends_of_old};
use crate::txn::blockers::{self, Blocker, OLDER_THAN_S, State};

/// As in the alert `GroupFallsBehind`.
const BEHIND_MINUTES: i64 = 15;
/// Some applications commit only every few minutes.
const OPEN_MINUTES: i64 = 5;
/// Short-lived clients can leave thousands of groups.
const NAMED_MAX: usize = 5;

pub(super) async fn check(admin: &mut Admin<TokioEnv>, flow: &mut Flow) {
    let Some(partitions) = flow.attempt(admin, Part::Groups, Partitions::ask).await else {
        return;
    };
    let find = async |it: &mut Admin<TokioEnv>| blockers::find(it, &partitions.led).await;
    let mut blockers = Vec::new();
    if let Some((found, unanswered)) = flow.attempt(admin, Part::Transactions, find).await {
        judge_transactions(&found, unanswered + partitions.leaderless.len(), flow);
        blockers = found;
    }
    let Some(groups) = flow.attempt(admin, Part::Groups, list::visible).await else {
        return;
    };
    let (queues, groups): (Vec<_>, Vec<_>) =
        groups.into_iter().partition(|it| it.group_type == SHARE);
    let readings = Reading::of_each(admin, &groups, &partitions).await;
    let logs = Logs::ask(admin, &readings, &partitions).await;
    let now_ms = jiff::Timestamp::now().as_millisecond();
    blockers.retain(|it| match it.state {
        State::Hanging => true,
        _ => it
            .began_ms
            .is_some_and(|it| now_ms - it > OPEN_MINUTES * 60_000),
    });
    judge_groups(&groups, &readings, &logs, &blockers, flow);
    check_queues(admin, &queues, flow).await;
}

fn judge_transactions(blockers: &[Blocker], unchecked: usize, flow: &mut Flow) {
    let hanging = blockers.iter().filter(|it| it.state == State::Hanging);
    let hanging = Vec::from_iter(hanging.map(|it| it.at().to_string()));
    if !hanging.is_empty() {
        let count = counted(hanging.len(), "hanging transaction");
        let what = format!(
            "read_committed consumers wait for {count}: {}",
            some(&hanging)
        );
        let next = format!(
            "`ottla txn hanging --older-than {OLDER_THAN_S}s` shows them, and `ottla txn abort --hanging --older-than {OLDER_THAN_S}s` ends them"
        );
        flow.add(Finding::new(Kind::TransactionHangs, STALLED, what, next));
    }
    let doubted = Vec::from_iter(blockers.iter().filter(|it| it.state == State::Unknown));
    if !doubted.is_empty() {
        let places = Vec::from_iter(doubted.iter().map(|it| it.at().to_string()));
        let what = format!(
            "open transactions may be live or hanging: {}",
            some(&places)
        );
        let next =
            format!("`ottla txn hanging --older-than {OLDER_THAN_S}s` says what it needs to tell");
        flow.add(Finding::unknown(Part::Transactions, what, next));
    }
    if unchecked > 0 {
        let count = counted(unchecked, "partition");
        let what = format!("the transactions of {count} were not checked");
        let next = "look again when their leaders answer";
        flow.add(Finding::unknown(Part::Transactions, what, next));
    }
    flow.pass(Part::Transactions, "none hangs".to_owned());
}

/// For each partition that answers: its start, and where the records end that a group should have read by now.
struct Logs(BTreeMap<TopicPartition, Ends>);

impl Logs {
    async fn ask(
        admin: &mut Admin<TokioEnv>,
        readings: &BTreeMap<String, Reading>,
        partitions: &Partitions,
    ) -> Logs {
        let logs = reading::ends(admin, readings, partitions).await;
        let ends = BTreeMap::from_iter(logs.iter().map(|(at, it)| (at.clone(), it.end)));
        let due = ends_of_old(admin, &ends, BEHIND_MINUTES * 60_000).await;
        let logs = due.into_iter().map(|(at, end)| {
            let start = logs[&at].start;
            (at, Ends { start, end })
        });
        Logs(logs.collect())
    }
}

fn judge_groups(
    groups: &[ListedGroup],
    readings: &BTreeMap<String, Reading>,
    logs: &Logs,
    blockers: &[Blocker],
    flow: &mut Flow,
) {
    let (mut findings, mut unknown) = (Vec::new(), Vec::new());
    for ListedGroup { group, .. } in groups {
        let reading = readings.get(group);
        if reading.is_none_or(|it| it.positions.keys().any(|at| !logs.0.contains_key(at))) {
            unknown.push(group.clone());
        }
        if let Some(reading) = reading {
            let found = judge_group(group, reading, logs, blockers);
            findings.extend(found.map(|it| (reading.members, it.about(group))));
        }
    }
    findings.sort_by_key(|(members, _)| Reverse(*members));
    let others = findings.split_off(findings.len().min(NAMED_MAX));
    flow.findings.extend(findings.into_iter().map(|it| it.1));
    if !others.is_empty() {
        let others = Vec::from_iter(others.into_iter().filter_map(|it| it.1.subject));
        let what = format!("further groups are behind or blocked: {}", some(&others));
        let next = "`ottla group list` shows their lag";
        flow.add(Finding::new(Kind::GroupBehind, LATE, what, next));
    }
    if !unknown.is_empty() {
        let what = format!("the lag of some groups is unknown: {}", some(&unknown));
        let next = "`ottla group describe GROUP` says why; many groups need `ottla cluster health --timeout 60s`";
        flow.add(Finding::unknown(Part::Groups, what, next));
    }
    if !groups.is_empty() {
        let what = format!("no group is more than {BEHIND_MINUTES} minutes behind");
        flow.pass(Part::Groups, what);
    }
}

/// Only the most likely cause is named.
fn judge_group(
    group: &str,
    reading: &Reading,
    logs: &Logs,
    blockers: &[Blocker],
) -> Option<Finding> {
    if let Some(blocker) = blockers.iter().find(|it| reading.waits_for(it)) {
        let (offset, at) = (blocker.offset, blocker.at());
        let (cause, next) = match (&blocker.id, blocker.producer) {
            (Some(id), _) => (
                format!(
                    "the transaction of {id} has been open for more than {OPEN_MINUTES} minutes"
                ),
                format!(
                    "let its producer finish, or run {}",
                    command!("ottla txn abort {}", id)
                ),
            ),
            (None, producer) => (
                format!("a transaction of producer {} hangs", producer.unwrap_or(-1)),
                "abort that transaction".to_owned(),
            ),
        };
        let what = format!(
            "the group {group} cannot read committed records from offset {offset} of {at} on, because {cause}"
        );
        return Some(Finding::new(Kind::GroupBlocked, LATE, what, next));
    }
    let (mut behind, mut unstarted) = (Vec::new(), Vec::new());
    for (at, position) in &reading.positions {
        match (position, logs.0.get(at)) {
            // A single offset is often the marker of a transaction, which many clients never commit.
            (Some(offset), Some(due)) if due.lag(*offset) > 1 => behind.push(at.to_string()),
            (None, Some(due)) if due.lag(0) > 0 => unstarted.push(at.to_string()),
            _ => {}
        }
    }
    let describe = command!("ottla group describe {}", group);
    if !behind.is_empty() {
        let (state, next) = match reading.members {
            0 => (
                "has no members, and is",
                "start its consumers, or delete the group if nobody uses it".to_owned(),
            ),
            _ => (
                "is",
                format!("{describe} names the members that read them; look at their logs"),
            ),
        };
        let behind = some(&behind);
        let what = format!(
            "the group {group} {state} more than {BEHIND_MINUTES} minutes behind in {behind}"
        );
        return Some(Finding::new(Kind::GroupBehind, LATE, what, next));
    }
    (!unstarted.is_empty()).then(|| {
        let what = format!(
            "the group {group} has never committed in {}, which has records older than {BEHIND_MINUTES} minutes",
            some(&unstarted)
        );
        let next = format!(
            "{describe} names the members that read them; if they skip old records on purpose, this ends with their first commit"
        );
        Finding::new(Kind::GroupWithoutCommit, LATE, what, next)
    })
}

/// The lag of a queue is no sign of trouble, because its tasks can be delayed on purpose.
async fn check_queues(admin: &mut Admin<TokioEnv>, queues: &[ListedGroup], flow: &mut Flow) {
    let ask = async |admin: &mut Admin<TokioEnv>| {
        let mut findings = Vec::new();
        for ListedGroup { group, .. } in queues {
            if let Some(what) = recent_losses(&given_up(admin, &Str::from(group)).await?) {
                let next = "`ottla group share describe GROUP` shows their topics, and `ottla topic redrive` runs dead letters again";
                let what = format!("group {group}: {what}");
                findings.push(Finding::new(Kind::TasksGivenUp, RISK, what, next).about(group));
            }
        }
        Ok::<_, Failure>(findings)
    };
    let findings = flow.attempt(admin, Part::Queues, ask).await;
    flow.findings.extend(findings.into_iter().flatten());
    if !queues.is_empty() {
        let what = "no share group has given up a record within the last day";
        flow.pass(Part::Queues, what.to_owned());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The text of the finding, if the offsets 10 to 19 of the partition are overdue.
    fn judged(position: Option<i64>, hangs_at: Option<i64>) -> Option<String> {
        let at = TopicPartition::new("t", 0);
        let reading = Reading {
            members: 1,
            positions: BTreeMap::from([(at.clone(), position)]),
        };
        let logs = Logs(BTreeMap::from([(at, Ends { start: 10, end: 20 })]));
        let blocker = hangs_at.map(|offset| Blocker {
            topic: "t".to_owned(),
            partition: 0,
            offset,
            end: 30,
            state: State::Hanging,
            producer: Some(7),
            id: None,
            began_ms: None,
        });
        judge_group("g", &reading, &logs, blocker.as_slice()).map(|it| it.what)
    }

    #[test]
    fn a_group_is_behind_without_a_commit_but_not_by_a_last_marker() {
        assert!(
            judged(None, None)
                .unwrap()
                .contains("never committed in t-0")
        );
        assert!(judged(Some(18), None).unwrap().ends_with("behind in t-0"));
        assert_eq!(judged(Some(19), None), None);
    }

    #[test]
    fn a_transaction_blocks_only_the_groups_that_have_not_passed_it() {
        assert!(
            judged(Some(22), Some(22))
                .unwrap()
                .ends_with("producer 7 hangs")
        );
        assert_eq!(judged(Some(23), Some(22)), None);
    }
}
