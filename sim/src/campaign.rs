//! Runs many seeds, and collects failures, faults and checks.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Instant;

use serde::Serialize;
use world::TraceOptions;

use crate::coverage::{Coverage, points};
use crate::failure::Failed;
use crate::faults::Fault;
use crate::history::steps::{FAULT_STEPS, QUORUM, REPLICATION};
use crate::oracles::{INVARIANTS, NO_PANIC};
use crate::run::{Outcome, record, run_scenario};
use crate::shrink::{Effort, shrink};
use crate::sometimes::Reached;
use crate::{stop, swarm};

/// The seeds to run, and what to do with failures.
#[derive(Clone, Debug)]
pub struct Campaign {
    /// The number of seeds.
    pub seeds: u64,
    /// The first seed.
    pub start: u64,
    /// The directory for the files of failures. `None`: no files are written.
    pub failures: Option<PathBuf>,
    /// Whether to remove what a failure does not need.
    pub shrink: bool,
    /// The distance from one seed to the next.
    pub step: u64,
    /// What the seeds do not choose.
    pub choices: swarm::Choices,
    /// Whether to count what the runs reach.
    pub coverage: bool,
    /// No seed starts after this moment.
    pub until: Option<Instant>,
}

impl Campaign {
    /// `seeds` seeds from `start` on, without files.
    #[must_use]
    pub fn new(start: u64, seeds: u64) -> Campaign {
        Campaign {
            seeds,
            start,
            failures: None,
            shrink: false,
            step: 1,
            choices: swarm::Choices::default(),
            coverage: false,
            until: None,
        }
    }

    fn is_over(&self) -> bool {
        stop::is_asked() || self.until.is_some_and(|it| Instant::now() >= it)
    }
}

/// The result of a campaign.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Report {
    /// The first seed.
    pub start: u64,
    /// The number of seeds.
    pub seeds: u64,
    /// The seeds that failed.
    pub failed: Vec<Failed>,
    /// How often each fault or event occurred.
    pub exercised: BTreeMap<String, u64>,
    /// In how many seeds each occurred.
    pub exercised_in: BTreeMap<String, u64>,
    /// How often each invariant was checked.
    pub evaluations: BTreeMap<String, u64>,
    /// How many seeds reached each point of `sometimes!`.
    pub sometimes: Reached,
    /// The number of events.
    pub events: u64,
    /// Simulated seconds.
    pub simulated_s: f64,
    /// What the runs reached, if that was counted.
    #[serde(skip)]
    pub coverage: Coverage,
}

impl Report {
    /// Faults that never occurred, invariants that were never checked, and common points that were
    /// never reached.
    #[must_use]
    pub fn holes(&self) -> Vec<String> {
        let faults = Fault::effects()
            .into_iter()
            .filter(|name| !self.exercised.contains_key(*name))
            .map(|name| format!("fault {name}"));
        let invariants = INVARIANTS
            .iter()
            .filter(|known| known.id != NO_PANIC && !self.evaluations.contains_key(known.id))
            .map(|known| format!("invariant {} {}", known.id, known.name));
        let points = self.sometimes.holes();
        faults.chain(invariants).chain(points).collect()
    }

    /// Three lines: the faults and invariants, the steps that the specifications have judged, and the points.
    #[must_use]
    pub fn summary(&self) -> String {
        let kinds = Fault::effects();
        let struck = kinds.iter().filter(|it| self.exercised.contains_key(**it));
        let is_checked = |id| id == NO_PANIC || self.evaluations.contains_key(id);
        let checked = INVARIANTS.iter().filter(|it| is_checked(it.id));
        format!(
            "exercised: {} of {} kinds of faults and their effects, {} of {} invariants\n{}{}",
            struck.count(),
            kinds.len(),
            checked.count(),
            INVARIANTS.len(),
            self.refinement(),
            self.sometimes.summary()
        )
    }

    fn refinement(&self) -> String {
        let steps = |id| self.evaluations.get(id).copied().unwrap_or(0);
        let (replication, quorum) = (steps(REPLICATION), steps(QUORUM));
        let faults: u64 = FAULT_STEPS
            .iter()
            .filter_map(|it| self.exercised.get(*it))
            .sum();
        format!(
            "compared with the specifications: {replication} steps of partitions and {quorum} of the quorum; \
             {faults} were allowed only because of a fault\n"
        )
    }

    fn take(&mut self, outcome: &Outcome) {
        self.seeds += 1;
        self.sometimes.add(&outcome.reached);
        self.events += outcome.events;
        self.simulated_s += outcome.simulated_ns as f64 / 1e9;
        for (what, times) in &outcome.exercised {
            *self.exercised.entry((*what).to_owned()).or_default() += times;
            *self.exercised_in.entry((*what).to_owned()).or_default() += 1;
        }
        for (id, times) in &outcome.evaluations {
            *self.evaluations.entry((*id).to_owned()).or_default() += times;
        }
    }
}

/// Runs `seeds` seeds from `start` on, and writes no files.
#[must_use]
pub fn run(seeds: u64, start: u64) -> Report {
    run_with(&Campaign::new(start, seeds), |_| {})
}

/// Runs a campaign. `after_seed` is called after each seed, with the description of its failure if it failed.
pub fn run_with(campaign: &Campaign, mut after_seed: impl FnMut(Option<&str>)) -> Report {
    let mut report = Report {
        start: campaign.start,
        ..Report::default()
    };
    for number in (0..campaign.seeds).take_while(|_| !campaign.is_over()) {
        let seed = campaign.start + number * campaign.step;
        let scenario = campaign.choices.draw(seed);
        let outcome = if campaign.coverage {
            let (outcome, recording) = record(&scenario);
            report.coverage.add(seed, points(&outcome, &recording));
            outcome
        } else {
            run_scenario(&scenario, TraceOptions::default()).0
        };
        report.take(&outcome);
        let Some(failure) = &outcome.failure else {
            after_seed(None);
            continue;
        };
        let is_over = || !campaign.shrink || campaign.is_over();
        let shrunk = shrink(&scenario, failure, Effort::default(), &is_over);
        let mut failed = Failed::new(&scenario, &shrunk);
        let saved = campaign.failures.as_ref().map(|dir| {
            let file = failed.write_in(dir, &format!("{seed:#x}"), &shrunk.scenario)?;
            failed.save_explained(&shrunk.scenario, &file)
        });
        after_seed(Some(&match saved {
            Some(Err(error)) => format!("{failed}not saved: {error}\n"),
            Some(Ok(history)) => failed.report(&history),
            None => failed.to_string(),
        }));
        report.failed.push(failed);
    }
    report
}

/// Adds the result of other seeds.
pub fn merge(into: &mut Report, part: Report) {
    let add = |into: &mut BTreeMap<String, u64>, part: BTreeMap<String, u64>| {
        for (key, value) in part {
            *into.entry(key).or_default() += value;
        }
    };
    into.seeds += part.seeds;
    into.events += part.events;
    into.simulated_s += part.simulated_s;
    into.coverage.merge(part.coverage);
    into.sometimes.merge(part.sometimes);
    into.failed.extend(part.failed);
    add(&mut into.exercised, part.exercised);
    add(&mut into.exercised_in, part.exercised_in);
    add(&mut into.evaluations, part.evaluations);
}
