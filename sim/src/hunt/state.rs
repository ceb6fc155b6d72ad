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
use crate::faults::ambush::Mark;
use crate::scenario::Scenario;
use crate::swarm::Choices;

const FILE: &str = "hunt.json";
/// The number of kept scenarios. Above it, the oldest is forgotten.
const KEPT_MAX: usize = 500;
/// So many runs are drawn before any is varied: at first, each reaches something new.
const DRAWN_FIRST: u64 = 20;
/// A branch is rare while at most one in so many runs has reached it.
const RARE: u64 = 200;
/// Variations aim faults at so many branches of their scenario.
const RAREST_MAX: usize = 3;
/// The points of `sometimes!` begin with this.
const BRANCH: &str = "branch ";

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct State {
    /// The program and the options for which coverage and kept scenarios hold.
    pub setup: String,
    /// The number of the next run. For a run that is drawn, it is the seed.
    pub next: u64,
    pub coverage: Coverage,
    pub drawn: Tally,
    pub varied: Tally,
    kept: Vec<Kept>,
    /// The failures, by their kind.
    pub findings: BTreeMap<String, Finding>,
}

/// A scenario that has reached something new, or a rare branch.
#[derive(Debug, Serialize, Deserialize)]
struct Kept {
    /// Its file.
    scenario: String,
    /// How often it was varied.
    varied: u32,
    /// Of the branches that it has reached, those that the fewest runs had.
    #[serde(default)]
    rarest: Vec<String>,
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
    pub fn next_job(&mut self, choices: &Choices) -> Job {
        let number = self.next;
        self.next = number.wrapping_add(1);
        let rng = &mut Mixer::new(number).with("hunt").stream();
        let mut varied = None;
        if self.coverage.runs >= DRAWN_FIRST && !self.kept.is_empty() && rng.coin() {
            // The fewer runs have reached its rarest branch, the more variations a scenario gets.
            let used = |it: &Kept| {
                let runs = it.rarest.first().map_or(1, |name| self.runs_of(name));
                runs * u64::from(it.varied + 1)
            };
            let some = [(); 3].map(|()| rng.index(self.kept.len()));
            let index = some.into_iter().min_by_key(|it| used(&self.kept[*it]));
            let kept = &mut self.kept[index.unwrap_or(0)];
            kept.varied += 1;
            let names = kept.rarest.iter().filter_map(|it| it.strip_prefix(BRANCH));
            let marks: Vec<_> = names.filter_map(Mark::named).collect();
            let parent = Scenario::from_toml(&kept.scenario).ok();
            varied = parent.map(|it| vary(&it, &marks, rng));
        }
        Job {
            number,
            is_varied: varied.is_some(),
            scenario: varied.unwrap_or_else(|| choices.draw(number)),
        }
    }

    fn runs_of(&self, point: &str) -> u64 {
        self.coverage.points.get(point).map_or(0, |(runs, _)| *runs)
    }

    /// Counts a run, and keeps its scenario if it has passed and reached something new or rare.
    pub fn count(&mut self, job: &Job, points: BTreeSet<String>, has_failed: bool) {
        let branches = points.iter().filter(|it| it.starts_with(BRANCH));
        let mut rarest: Vec<_> = branches.cloned().collect();
        rarest.sort_by_cached_key(|it| self.runs_of(it));
        rarest.truncate(RAREST_MAX);
        let has_news = self.coverage.add(job.number, points) > 0;
        let is_rare = |it: &String| self.runs_of(it) * RARE <= self.coverage.runs;
        let is_worth_more = has_news || rarest.first().is_some_and(is_rare);
        let tally = if job.is_varied {
            &mut self.varied
        } else {
            &mut self.drawn
        };
        tally.runs += 1;
        tally.with_news += u64::from(has_news);
        tally.failed += u64::from(has_failed);
        if is_worth_more && !has_failed {
            self.kept.push(Kept {
                scenario: job.scenario.to_toml(),
                varied: 0,
                rarest,
            });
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
            let job = state.next_job(&Choices::default());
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

    #[test]
    fn variations_aim_faults_at_a_new_branch() {
        let name = "a transactional id expires";
        let mut state = State::default();
        let mut aimed = 0;
        for _ in 0..100 {
            let job = state.next_job(&Choices::default());
            aimed += u32::from(job.scenario.to_toml().contains(name));
            let points = (job.number == 3).then(|| format!("{BRANCH}{name}"));
            state.count(&job, points.into_iter().collect(), false);
        }
        assert!(aimed >= 10, "{aimed}");
    }
}
