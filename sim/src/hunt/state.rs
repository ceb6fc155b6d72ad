//! What a hunt knows, and keeps in its directory for the next one.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::path::Path;

use serde::{Deserialize, Serialize};
use world::seed::{Draw, Mixer};

use super::vary::vary;
use crate::cli::SimError;
use crate::coverage::Coverage;
use crate::failure::{Failed, replace, write};
use crate::scenario::Scenario;
use crate::swarm::{self, Given};

const FILE: &str = "hunt.json";
/// The number of kept scenarios. Above it, the oldest is forgotten.
const KEPT_MAX: usize = 500;
/// So many runs are drawn before any is varied: at first, each reaches something new.
const DRAWN_FIRST: u64 = 20;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct State {
    /// The program and the options for which coverage and kept scenarios hold.
    pub setup: String,
    /// The number of the next run. For a run that is drawn, it is the seed.
    pub next: u64,
    pub coverage: Coverage,
    pub drawn: Tally,
    pub varied: Tally,
    /// Scenarios that have reached something new, as text, and how often each was varied.
    kept: Vec<(String, u32)>,
    /// The failures, by their kind.
    pub findings: BTreeMap<String, Finding>,
}

/// A count of runs.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Tally {
    /// All of them.
    pub runs: u64,
    /// Those that reached a new point.
    pub with_news: u64,
    /// Those that failed.
    pub failed: u64,
}

/// A kind of failure.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Finding {
    /// How many runs have failed like this.
    pub runs: u64,
    /// The first of them.
    pub first: Failed,
}

/// A run of a hunt.
pub(super) struct Job {
    pub number: u64,
    pub scenario: Scenario,
    pub is_varied: bool,
}

impl State {
    pub fn starting_at(next: u64) -> State {
        State {
            next,
            ..State::default()
        }
    }

    /// The state in `dir`, if it has one.
    pub fn load(dir: &Path) -> Result<Option<State>, SimError> {
        let path = dir.join(FILE);
        let state = std::fs::read(&path).and_then(|bytes| {
            serde_json::from_slice(&bytes)
                .map_err(|error| io::Error::other(format!("{error}; delete it to start anew")))
        });
        match state {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            state => state.map(Some).map_err(|error| SimError::File(path, error)),
        }
    }

    pub fn save(&self, dir: &Path) -> Result<(), SimError> {
        let text = serde_json::to_string(self).expect("maps, lists and scalars");
        replace(&dir.join(FILE), &text)?;
        write(&dir.join("coverage.txt"), &self.coverage.table())
    }

    /// Half of the runs are drawn, the others are variations of kept scenarios.
    pub fn next_job(&mut self, given: Given) -> Job {
        let number = self.next;
        self.next = number.wrapping_add(1);
        // The swarm looks at the last bits of a seed, so the choice must not.
        let rng = &mut Mixer::new(number).with("hunt").stream();
        let mut parent = None;
        if self.coverage.runs >= DRAWN_FIRST && !self.kept.is_empty() && rng.coin() {
            let some = [(); 3].map(|()| rng.index(self.kept.len()));
            let index = some
                .into_iter()
                .min_by_key(|it| self.kept[*it].1)
                .unwrap_or(0);
            self.kept[index].1 += 1;
            parent = Scenario::from_toml(&self.kept[index].0).ok();
        }
        Job {
            number,
            is_varied: parent.is_some(),
            scenario: parent.map_or_else(|| swarm::draw_with(number, given), |it| vary(&it, rng)),
        }
    }

    /// Counts a run, and keeps its scenario if it has passed and reached something new.
    pub fn count(&mut self, job: &Job, points: BTreeSet<String>, has_failed: bool) {
        let has_news = self.coverage.add(job.number, points) > 0;
        let tally = if job.is_varied {
            &mut self.varied
        } else {
            &mut self.drawn
        };
        tally.runs += 1;
        tally.with_news += u64::from(has_news);
        tally.failed += u64::from(has_failed);
        if has_news && !has_failed {
            self.kept.push((job.scenario.to_toml(), 0));
            self.kept.drain(..self.kept.len().saturating_sub(KEPT_MAX));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_runs_with_news_are_varied() {
        let mut state = State::default();
        let mut parents = BTreeSet::new();
        for _ in 0..100 {
            let job = state.next_job(Given::default());
            parents.extend(job.is_varied.then_some(job.scenario.seed));
            // Run 7 is new, too, and fails.
            let points = [3, 7, 11]
                .contains(&job.number)
                .then(|| job.number.to_string());
            state.count(&job, points.into_iter().collect(), job.number == 7);
        }
        assert_eq!(parents, [3, 11].into());
        assert!((25..55).contains(&state.varied.runs), "{state:?}");
    }
}
