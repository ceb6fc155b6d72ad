//! Judges the tasks of connectors.

use connect_http::{Connector, Task};

use super::{Finding, Flow, Kind, LATE, Part, RISK, STALLED};
use crate::output::counted;

pub(super) fn judge(connectors: Result<Vec<Connector>, String>, flow: &mut Flow) {
    let connectors = match connectors {
        Ok(connectors) => connectors,
        Err(why) => {
            let next = "start a worker, or correct its URL";
            return flow.add(Finding::new(Kind::WorkersDown, STALLED, why, next));
        }
    };
    for connector in &connectors {
        // Java's workers start no task for a connector that has failed itself.
        if connector.connector.state == "FAILED" && connector.tasks.is_empty() {
            let what = format!("the connector {} has failed", connector.name);
            let next = "the log of its worker says why; remove the cause, and restart it";
            flow.add(Finding::new(Kind::TaskFailed, STALLED, what, next).about(&connector.name));
        }
        for task in &connector.tasks {
            let findings = of_task(&connector.name, task);
            (flow.findings).extend(findings.into_iter().map(|it| it.about(&connector.name)));
        }
    }
    let count = counted(connectors.len(), "connector");
    flow.pass(Part::Connectors, format!("no task of {count} has trouble"));
}

fn of_task(connector: &str, task: &Task) -> Vec<Finding> {
    let finding = |kind, severity, state: &str, next: &str| {
        let what = format!("task {} of {connector} {state}", task.id);
        Finding::new(kind, severity, what, next)
    };
    let troubles = task.troubles.iter().map(|it| {
        let (kind, severity, state) = match it.is_stall {
            true => (Kind::TaskStalled, STALLED, "is stalled"),
            false => (Kind::TaskWarns, RISK, "warns"),
        };
        let parts = [state, &it.subject, &it.cause];
        let parts = Vec::from_iter(parts.into_iter().filter(|it| !it.is_empty()));
        finding(kind, severity, &parts.join(": "), &it.remedy)
    });
    let error = task.last_error.as_deref().unwrap_or("it was restarted");
    let state = match task.state.as_str() {
        "FAILED" => Some(finding(
            Kind::TaskFailed,
            STALLED,
            &format!("has failed: {error}"),
            "remove the cause; the task is tried again by itself",
        )),
        "RESTARTING" => Some(finding(
            Kind::TaskNotRunning,
            LATE,
            &format!("is being retried: {error}"),
            "check the system that it reads or writes",
        )),
        "UNASSIGNED" => Some(finding(
            Kind::TaskNotRunning,
            LATE,
            "has not started",
            "if this lasts, read the logs of the workers",
        )),
        _ => None,
    };
    troubles.chain(state).collect()
}
