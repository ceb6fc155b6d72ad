//! Runs one seed with each of some bugs.
//!
//! A bug changes nothing in most seeds. So the seed first runs with nothing planted, which shows the
//! bugs whose places it reaches. These run together, and are divided only if the events differ. A
//! bug is found only by a run in which it is alone. Two bugs that cancel each other exactly are missed.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use world::TraceOptions;

use crate::planted::{activate, was_reached};
use crate::run::{run_scenario, runs_like};
use crate::scenario::Scenario;
use crate::swarm::Choices;

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Job {
    pub seed: u64,
    /// Bugs that often change a run, and would spoil a group.
    pub alone: Vec<String>,
    /// The other bugs. The first ones are the most likely to change the run.
    pub together: Vec<String>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Trial {
    /// The seed fails with nothing planted.
    ControlFailed(String),
    /// The bugs whose places the seed reaches.
    Reached(BTreeMap<String, Effect>),
}

/// What a bug does to a run.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Effect {
    Nothing,
    Unnoticed,
    Found { invariant: String, detail: String },
}

pub(super) fn run(job: &Job, choices: &Choices, screens: bool) -> Trial {
    let scenario = choices.draw(job.seed);
    if screens && passes_with_all(job, &scenario) {
        return Trial::Reached(BTreeMap::new());
    }
    activate(&[]);
    let (control, _) = run_scenario(&scenario, TraceOptions::default());
    if let Some(failure) = control.failure {
        return Trial::ControlFailed(failure.violation.to_string());
    }
    let [alone, together] = [&job.alone, &job.together].map(|names| {
        let names = names.iter().map(String::as_str);
        names.filter(|name| was_reached(name)).collect::<Vec<_>>()
    });
    let mut groups: Vec<_> = alone.chunks(1).chain(together.chunks(usize::MAX)).collect();
    let mut effects = BTreeMap::new();
    while let Some(group) = groups.pop() {
        activate(group);
        if let [name] = group {
            let (outcome, _) = run_scenario(&scenario, TraceOptions::default());
            let effect = match outcome.failure {
                Some(failure) => Effect::Found {
                    invariant: failure.violation.invariant.to_owned(),
                    detail: failure.violation.to_string(),
                },
                None if outcome.fingerprint == control.fingerprint => Effect::Nothing,
                None => Effect::Unnoticed,
            };
            effects.insert((*name).to_owned(), effect);
        } else if runs_like(&scenario, &control.fingerprint) {
            effects.extend(group.iter().map(|it| ((*it).to_owned(), Effect::Nothing)));
        } else {
            let (likely, rest) = group.split_at(group.len().div_ceil(4));
            groups.extend([likely, rest]);
        }
    }
    Trial::Reached(effects)
}

/// Most seeds find none of the rare bugs, and one run shows that. But a bug shifts the schedule of the
/// others, so one of them could have failed alone.
fn passes_with_all(job: &Job, scenario: &Scenario) -> bool {
    let names = job.alone.iter().chain(&job.together);
    activate(&Vec::from_iter(names.map(String::as_str)));
    let (outcome, _) = run_scenario(scenario, TraceOptions::default());
    outcome.failure.is_none()
}
