//! Runs many seeds, and collects failures, faults and checks.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Instant;

use serde::Serialize;
use world::{STRIKES, TraceOptions};

use crate::faults::Fault;
use crate::oracles::{INVARIANTS, NO_PANIC, name_of};
use crate::run::{Outcome, run_scenario};
use crate::scenario::Scenario;
use crate::{shrink, swarm};

/// The seeds to run, and what to do with failures.
#[derive(Clone, Debug)]
pub struct Campaign {
    /// The number of seeds.
    pub seeds: u64,
    /// The first seed.
    pub start: u64,
    /// The directory for the files of failures. `None`: no files are written.
    pub failures: Option<PathBuf>,
    /// Whether to remove faults that a failure does not need.
    pub shrink: bool,
    /// The distance from one seed to the next.
    pub step: u64,
    /// What the seeds do not choose.
    pub given: swarm::Given,
    /// Stop at this time, even if seeds are left.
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
            given: swarm::Given::default(),
            until: None,
        }
    }

    fn is_over(&self) -> bool {
        self.until.is_some_and(|until| Instant::now() >= until)
    }
}

/// A seed that failed.
#[derive(Clone, Debug, Serialize)]
pub struct Failed {
    /// The seed.
    pub seed: u64,
    /// The id of the broken invariant.
    pub invariant: String,
    /// What happened.
    pub detail: String,
    /// The commit of the sources. A run is the same only on the same commit.
    pub commit: String,
    /// The cluster, and the faults of the simulated environment.
    pub scenario: String,
    /// The number of faults before and after shrinking.
    pub shrunk: Option<(usize, usize)>,
    /// The remaining faults.
    pub faults: Vec<String>,
    /// The file for `ottla sim replay`.
    pub file: Option<String>,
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
    /// The number of events.
    pub events: u64,
    /// Simulated seconds.
    pub simulated_s: f64,
}

impl Report {
    /// Faults that never occurred and invariants that were never checked.
    #[must_use]
    pub fn holes(&self) -> Vec<String> {
        let faults = (Fault::ACTED.iter())
            .chain(STRIKES)
            .filter(|name| !self.exercised.contains_key(**name))
            .map(|name| format!("fault {name}"));
        let invariants = INVARIANTS
            .iter()
            .filter(|known| known.id != NO_PANIC && !self.evaluations.contains_key(known.id))
            .map(|known| format!("invariant {} {}", known.id, known.name));
        faults.chain(invariants).collect()
    }

    fn take(&mut self, outcome: &Outcome) {
        self.seeds += 1;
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
    for number in 0..campaign.seeds {
        if campaign.is_over() {
            break;
        }
        let seed = campaign.start + number * campaign.step;
        let scenario = swarm::draw_with(seed, campaign.given);
        let (outcome, _) = run_scenario(&scenario, TraceOptions::default());
        report.take(&outcome);
        if let Some(failure) = &outcome.failure {
            let violation = &failure.violation;
            let (smaller, shrunk) = if campaign.shrink {
                let smaller = shrink::shrink(&scenario, violation.invariant, || campaign.is_over());
                let counts = (scenario.faults.len(), smaller.faults.len());
                (smaller, Some(counts))
            } else {
                (scenario, None)
            };
            let file = campaign
                .failures
                .as_ref()
                .and_then(|dir| write_failure(dir, &smaller, &violation.to_string()).ok());
            let failed = Failed {
                seed,
                invariant: violation.invariant.to_owned(),
                detail: violation.detail.clone(),
                commit: commit(),
                scenario: summary(&smaller),
                shrunk,
                faults: smaller.faults.iter().map(ToString::to_string).collect(),
                file: file.map(|path| path.display().to_string()),
            };
            after_seed(Some(&describe(&failed)));
            report.failed.push(failed);
        } else {
            after_seed(None);
        }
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
    into.failed.extend(part.failed);
    add(&mut into.exercised, part.exercised);
    add(&mut into.exercised_in, part.exercised_in);
    add(&mut into.evaluations, part.evaluations);
}

/// Writes the file of a failure.
///
/// # Errors
/// The file cannot be written.
pub fn write_failure(dir: &Path, scenario: &Scenario, what: &str) -> std::io::Result<PathBuf> {
    std::fs::create_dir_all(dir)?;
    let path = dir.join(format!("{:x}.toml", scenario.seed));
    let comment: String = what.lines().map(|line| format!("# {line}\n")).collect();
    std::fs::write(&path, format!("{comment}{}", scenario.to_toml()))?;
    Ok(path)
}

/// The commit of the sources, if they are still where the program was built. Otherwise its version.
fn commit() -> String {
    let mut git = std::process::Command::new("git");
    git.args([
        "-C",
        env!("CARGO_MANIFEST_DIR"),
        "describe",
        "--always",
        "--dirty",
    ]);
    match git.output() {
        Ok(output) if output.status.success() => {
            String::from_utf8_lossy(&output.stdout).trim().to_owned()
        }
        _ => format!("of version {}", env!("CARGO_PKG_VERSION")),
    }
}

fn summary(scenario: &Scenario) -> String {
    let (cluster, world) = (&scenario.cluster, scenario.world);
    let roles: Vec<_> = cluster.nodes.iter().map(|node| node.role).collect();
    let classes = [
        (world.network, ", network faults"),
        (world.disk_errors, ", disk errors"),
        (world.disk_slow, ", slow disks"),
        (world.clocks, ", wrong clocks"),
        (world.scheduling, ", unfair scheduling"),
        (world.buggify, ", buggify"),
        (world.damage, ", damage"),
        (world.damage_hides, " that hides"),
    ];
    let classes: String = classes
        .iter()
        .filter_map(|(is_on, name)| is_on.then_some(*name))
        .collect();
    format!(
        "{roles:?}, node {} is fragile, {} replicas, min ISR {}{classes}",
        cluster.fragile + 1,
        cluster.replicas(),
        cluster.min_isr()
    )
}

/// A failure as text.
#[must_use]
pub fn describe(failed: &Failed) -> String {
    let Failed {
        seed,
        invariant,
        detail,
        commit,
        scenario,
        ..
    } = failed;
    let shrunk = failed.shrunk.map_or(String::new(), |(from, to)| {
        format!("  shrunk {from} -> {to} faults")
    });
    let mut text = format!(
        "FAIL {} {invariant}  seed {seed:#x}  commit {commit}{shrunk}\n  {detail}\n  {scenario}\n",
        name_of(invariant)
    );
    for (number, fault) in failed.faults.iter().enumerate() {
        text.push_str(&format!("{:>4}  {fault}\n", number + 1));
    }
    if let Some(file) = &failed.file {
        text.push_str(&format!("replay: ottla sim replay {file} --trace\n"));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::faults::Planned;

    #[test]
    fn a_failure_reads_like_this() {
        let fault = |at_ms: u64, fault: Fault| {
            Planned {
                at_ms,
                on: crate::faults::Target::Controller,
                fault,
            }
            .to_string()
        };
        let failed = Failed {
            seed: 0x1eb,
            invariant: "R10".to_owned(),
            detail: "partition 1fd2..-3 offset 22 (0/7, Synced) was acknowledged and is gone"
                .to_owned(),
            shrunk: Some((30, 2)),
            commit: "4aa4678".to_owned(),
            scenario: "3 replicas".to_owned(),
            faults: vec![
                fault(188, Fault::SlowDisk { factor: 8, ms: 49 }),
                fault(367, Fault::PowerLoss { down_ms: 5 }),
            ],
            file: Some("failures/1eb.toml".to_owned()),
        };
        insta::assert_snapshot!(describe(&failed), @"
        FAIL no-acked-loss R10  seed 0x1eb  commit 4aa4678  shrunk 30 -> 2 faults
          partition 1fd2..-3 offset 22 (0/7, Synced) was acknowledged and is gone
          3 replicas
           1     0.188s  SlowDisk { factor: 8, ms: 49 } on Controller
           2     0.367s  PowerLoss { down_ms: 5 } on Controller
        replay: ottla sim replay failures/1eb.toml --trace
        ");
    }
}
