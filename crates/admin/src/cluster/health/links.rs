//! Judges links.

use client::Admin;
use env_tokio::TokioEnv;
use security::acl::Operation;

use super::{Finding, Flow, Kind, LATE, Part, RISK, STALLED};
use crate::cluster::may;
use crate::exit::{Exit, Failure};
use crate::link::{CURRENT_MS, LinkStatus, LinkedTopic, Survey, has_had_links};
use crate::output::{command, counted};

pub(super) async fn ask(admin: &mut Admin<TokioEnv>) -> Result<Vec<LinkStatus>, Failure> {
    let failed = |error| Failure::client("describing links", &error);
    if !has_had_links(admin).await.map_err(failed)? {
        return Ok(Vec::new());
    }
    if !may(admin, Operation::Describe).await.map_err(failed)? {
        let failure = Failure::new(Exit::NotAuthorised, "you may not see them");
        return Err(failure.next("that needs the permission Describe on the cluster"));
    }
    Ok(Survey::take(admin).await?.statuses())
}

pub(super) fn judge(link: &LinkStatus, flow: &mut Flow) {
    let (name, findings_before) = (&link.name, flow.findings.len());
    let mut add = |kind, severity, what, next: &str| {
        flow.add(Finding::new(kind, severity, what, next).about(name));
    };
    let status = command!("ottla link status {}", name) + " shows more";
    for problem in &link.problems {
        let what = format!("the link {name}: {problem}");
        add(Kind::LinkProblem, STALLED, what, &status);
    }
    for warning in &link.warnings {
        let what = format!("the link {name}: {warning}");
        add(Kind::LinkLate, LATE, what, &status);
    }
    for blocker in &link.blockers {
        let what = format!("the link {name} is not ready for a switch: {blocker}");
        let next = command!("ottla link check {}", name) + " shows more";
        add(Kind::LinkNotReady, RISK, what, &next);
    }
    let late = link.topics.iter().filter(|it| is_late(it)).count();
    if late > 0 && link.problems.is_empty() {
        let late = counted(late, "topic");
        let what = format!(
            "the link {name} has not caught up with {late}, so a failover would lose records"
        );
        let next = "wait; if the lag grows, raise the throttle, or check the network";
        add(Kind::LinkLate, LATE, what, next);
    }
    if flow.findings.len() == findings_before {
        let topics = counted(link.copies, "topic");
        let groups = counted(link.held_groups, "group");
        let what = format!("{name} is up to date, and has {topics} and {groups} left to move");
        flow.passed.push((Part::Links, what));
    }
}

fn is_late(topic: &LinkedTopic) -> bool {
    !topic.is_switched() && (!topic.is_current() || topic.unsettled_ms > Some(6 * CURRENT_MS))
}
