//! The part of `ottla doctor cluster` that looks at links.

use admin::output::{command, counted};
use anyhow::Result;
use client::Admin;
use env_tokio::TokioEnv;

use super::Checks;

const CHECK: &str = "links";

pub(super) async fn check(admin: &mut Admin<TokioEnv>, checks: &mut Checks) -> Result<()> {
    for link in admin::link::statuses(admin).await? {
        let (name, findings_before) = (&link.name, checks.0.len());
        let next = command!("ottla link status {}", name) + " shows more";
        for problem in &link.problems {
            checks.fail(CHECK, format!("{name}: {problem}"), &next);
        }
        for warning in &link.warnings {
            checks.warn(CHECK, format!("{name}: {warning}"), &next);
        }
        for blocker in &link.blockers {
            let next = command!("ottla link check {}", name) + " shows more";
            checks.warn(
                CHECK,
                format!("{name} is not ready for a switch: {blocker}"),
                next,
            );
        }
        let late = link
            .topics
            .iter()
            .filter(|it| {
                !it.is_switched()
                    && (!it.is_current() || it.unsettled_ms > Some(6 * admin::link::CURRENT_MS))
            })
            .count();
        if late > 0 && link.problems.is_empty() {
            let what = format!(
                "{name}: a failover would lose much of {}, which it has not caught up with",
                counted(late, "topic")
            );
            checks.warn(
                CHECK,
                what,
                "wait; if the lag grows, raise the throttle, or check the network",
            );
        }
        if checks.0.len() == findings_before {
            let rest = format!(
                "{} and {}",
                counted(link.copies, "topic"),
                counted(link.held_groups, "group")
            );
            checks.ok(
                CHECK,
                format!("{name} is up to date, and has {rest} left to move"),
            );
        }
    }
    Ok(())
}
