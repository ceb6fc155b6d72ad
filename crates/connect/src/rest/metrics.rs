//! The metrics of the tasks on this worker, in the text format of Prometheus.

use std::collections::BTreeMap;

use env::Env;
use text::prometheus::{Labels, Text};

use super::{Body, Response};
use crate::worker::Shared;

/// The description and the series of each metric.
#[derive(Default)]
struct Families(BTreeMap<String, (&'static str, Vec<(Labels, f64)>)>);

pub(super) fn all<E: Env>(shared: &Shared<E>) -> Response {
    let mut families = Families::default();
    let local = shared.local.lock().clone();
    let (connectors, tasks) = shared.configs.read(|it| {
        let tasks = it.connectors.values().map(|it| it.tasks().len());
        (it.connectors.len(), tasks.sum::<usize>())
    });
    for (name, help, count) in [
        ("group_tasks", "The tasks that the group should run.", tasks),
        ("connectors", "The connectors of the group.", connectors),
        ("tasks", "The tasks on this worker.", local.len()),
    ] {
        families.add(name, help, Labels::default(), count as f64);
    }
    for (id, progress) in local {
        let (status, counts) = (progress.status(shared.env.clock()), progress.counts());
        let labels = Labels::of("connector", &id.connector).and("task", &id.task.to_string());
        let state = labels.and("state", &format!("{:?}", status.state).to_lowercase());
        families.add("task_state", "The state of a task.", state, 1.0);
        let mut add = |name: &str, help: &'static str, value: Option<f64>| {
            if let Some(value) = value {
                families.add(&format!("task_{name}"), help, labels.clone(), value);
            }
        };
        add(
            "records_total",
            "Records that a source has committed, or a sink has got.",
            Some(counts.records as f64),
        );
        add(
            "bad_records_total",
            "Bad records that were tolerated.",
            Some(counts.bad_records as f64),
        );
        add(
            "restarts_total",
            "Errors that ended a run of the task.",
            Some(status.restarts as f64),
        );
        add(
            "lag_records",
            "Records that a sink has not read yet.",
            status.lag.map(|it| it as f64),
        );
        add(
            "lag_seconds",
            "How far a source is behind its system.",
            status.lag_ms.map(|it| it as f64 / 1e3),
        );
        add(
            "last_error_timestamp_seconds",
            "The time of the last error.",
            status.last_error_ms.map(|it| it as f64 / 1e3),
        );
        let stalls = status.troubles.iter().filter(|it| it.is_stall).count();
        add(
            "stalls",
            "Causes for which records of a task do not move.",
            Some(stalls as f64),
        );
        add(
            "warnings",
            "Other troubles in the status of a task.",
            Some((status.troubles.len() - stalls) as f64),
        );
        for (name, value) in &status.gauges {
            let name = name.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
            add(
                &name,
                "A number that the connector reports.",
                Some(*value as f64),
            );
        }
    }
    Response {
        body: Body::Metrics(families.into_text()),
        ..Response::empty(200)
    }
}

impl Families {
    fn add(&mut self, name: &str, help: &'static str, labels: Labels, value: f64) {
        let family = self.0.entry(format!("ottla_connect_{name}"));
        family.or_insert((help, Vec::new())).1.push((labels, value));
    }

    fn into_text(self) -> String {
        let mut text = Text::default();
        for (name, (help, series)) in &self.0 {
            let mut family = text.by_name(name, help);
            for (labels, value) in series {
                family.add(labels, value);
            }
        }
        text.0
    }
}
