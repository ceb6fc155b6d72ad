//! Makes a failing scenario smaller: fewer faults, clients, operations, nodes and partitions, and less time.
//!
//! Each change is a try, and stays if the same invariant breaks again. A change also shifts the
//! schedule, so a try can pass by chance. Therefore later rounds give each try several schedules.

mod nodes;
mod passes;

use std::cell::RefCell;
use std::fmt;
use std::ops::Range;

use world::TraceOptions;

use crate::failure::{kind_of, refused_action};
use crate::oracles::NO_PANIC;
use crate::run::{Outcome, RunFailure, run_impatiently, run_scenario};
use crate::scenario::Scenario;

/// How hard to try.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::Args)]
pub struct Effort {
    /// Largest number of runs.
    #[arg(long, value_name = "N", default_value_t = Effort::default().runs)]
    pub runs: u32,
    /// Number of schedules for each try, after the first round.
    #[arg(long, value_name = "N", default_value_t = Effort::default().schedules, value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub schedules: u32,
}

impl Default for Effort {
    fn default() -> Effort {
        Effort {
            runs: 200,
            schedules: 4,
        }
    }
}

/// The smallest failing scenario that was found.
#[derive(Clone, Debug)]
pub struct Shrunk {
    /// The scenario.
    pub scenario: Scenario,
    /// How it fails.
    pub failure: RunFailure,
    /// How many runs the search took.
    pub runs: u32,
}

/// Removes what the failure does not need. Ends early when `is_over` returns true.
#[must_use]
pub fn shrink(
    scenario: &Scenario,
    failure: &RunFailure,
    effort: Effort,
    is_over: &dyn Fn() -> bool,
) -> Shrunk {
    let wanted = &failure.violation;
    // One invariant covers all panics, and one all guards of a specification.
    let is_broad = wanted.invariant == NO_PANIC || refused_action(&wanted.detail).is_some();
    let same = |outcome: Outcome| {
        outcome.failure.filter(|it| {
            it.violation.invariant == wanted.invariant
                && (!is_broad || kind_of(&it.violation) == kind_of(wanted))
        })
    };
    let fails = |it: &Scenario| same(run_scenario(it, TraceOptions::default()).0);
    if !failure.is_a_hang() {
        return shrink_with(scenario, failure, effort, is_over, &fails);
    }
    let seems_to_fail = |it: &Scenario| same(run_impatiently(it));
    shrink_by_guess(scenario, failure, effort, is_over, &seems_to_fail, &fails)
}

/// Searches with a cheap test that can be wrong, and confirms the result with the real one. After a
/// wrong guess, the search goes on with the real test, from an earlier guess that was right.
fn shrink_by_guess(
    scenario: &Scenario,
    failure: &RunFailure,
    mut effort: Effort,
    is_over: &dyn Fn() -> bool,
    seems_to_fail: &dyn Fn(&Scenario) -> Option<RunFailure>,
    fails: &dyn Fn(&Scenario) -> Option<RunFailure>,
) -> Shrunk {
    let guesses = RefCell::new(Vec::new());
    let guess =
        |it: &Scenario| seems_to_fail(it).inspect(|_| guesses.borrow_mut().push(it.clone()));
    let runs = shrink_with(scenario, failure, effort, is_over, &guess).runs;
    let guesses = guesses.into_inner();
    let (mut scenario, mut failure) = (scenario.clone(), failure.clone());
    // A binary search that begins with the last guess.
    let (mut unknown, mut count) = (0..guesses.len(), guesses.len());
    while !unknown.is_empty() && (unknown.len() == guesses.len() || !is_over()) {
        match fails(&guesses[count - 1]) {
            Some(real) => {
                (scenario, failure, unknown.start) = (guesses[count - 1].clone(), real, count)
            }
            None => unknown.end = count - 1,
        }
        count = unknown.start + unknown.len().div_ceil(2);
    }
    if unknown.start == guesses.len() {
        return Shrunk {
            scenario,
            failure,
            runs,
        };
    }
    // The guesses may have used up all runs.
    effort.runs = (effort.runs - runs).max(effort.runs / 4);
    let mut shrunk = shrink_with(&scenario, &failure, effort, is_over, fails);
    shrunk.runs += runs;
    shrunk
}

fn shrink_with(
    scenario: &Scenario,
    failure: &RunFailure,
    effort: Effort,
    is_over: &dyn Fn() -> bool,
    fails: &dyn Fn(&Scenario) -> Option<RunFailure>,
) -> Shrunk {
    let mut search = Search {
        best: Shrunk {
            scenario: scenario.clone(),
            failure: failure.clone(),
            runs: 0,
        },
        effort,
        is_first_round: true,
        is_over,
        fails,
    };
    passes::round(&mut search);
    search.is_first_round = false;
    loop {
        let before = search.best.scenario.clone();
        passes::round(&mut search);
        if search.best.scenario == before {
            return search.best;
        }
    }
}

pub(crate) struct Search<'a> {
    best: Shrunk,
    effort: Effort,
    is_first_round: bool,
    is_over: &'a dyn Fn() -> bool,
    fails: &'a dyn Fn(&Scenario) -> Option<RunFailure>,
}

impl Search<'_> {
    /// The smallest failing scenario so far.
    pub fn scenario(&self) -> &Scenario {
        &self.best.scenario
    }

    /// Keeps a change if the scenario still fails with it.
    pub fn attempt(&mut self, change: impl FnOnce(&mut Scenario)) -> bool {
        let mut smaller = self.best.scenario.clone();
        change(&mut smaller);
        if smaller == self.best.scenario {
            return false;
        }
        let schedules = if self.is_first_round {
            1
        } else {
            self.effort.schedules
        };
        for _ in 0..schedules {
            if self.best.runs >= self.effort.runs || (self.is_over)() {
                break;
            }
            self.best.runs += 1;
            if let Some(failure) = (self.fails)(&smaller) {
                (self.best.scenario, self.best.failure) = (smaller, failure);
                return true;
            }
            smaller.next_schedule();
        }
        false
    }

    /// Repeats a change while the scenario still fails.
    pub fn repeat(&mut self, change: impl Fn(&mut Scenario)) {
        while self.attempt(&change) {}
    }

    /// Halves a number of each item of a list, while the scenario still fails.
    pub fn halve<T>(
        &mut self,
        list: fn(&mut Scenario) -> &mut Vec<T>,
        number: fn(&mut T) -> &mut u32,
    ) {
        self.repeat(|smaller| {
            for number in list(smaller).iter_mut().map(number) {
                *number = number.div_ceil(2);
            }
        });
    }

    /// Removes a part, if it can.
    pub fn remove<T>(&mut self, part: fn(&mut Scenario) -> &mut Option<T>) {
        self.attempt(|smaller| *part(smaller) = None);
    }

    /// Removes as much of a list as it can.
    pub fn thin<T>(&mut self, list: fn(&mut Scenario) -> &mut Vec<T>) {
        let len = list(&mut self.best.scenario).len();
        thin(len, self.is_first_round, |part| {
            self.attempt(|smaller| drop(list(smaller).drain(part)))
        });
    }
}

/// Tries to remove a whole list, then its halves, quarters, and so on down to single items.
/// `remove` returns whether the part is gone.
pub(crate) fn thin(
    mut len: usize,
    is_first_round: bool,
    mut remove: impl FnMut(Range<usize>) -> bool,
) {
    // Whole lists and halves have had their chance in the first round.
    let mut size = if is_first_round { len } else { len.min(1) };
    while size > 0 {
        let mut from = 0;
        while from < len {
            let to = (from + size).min(len);
            if remove(from..to) {
                len -= to - from;
            } else {
                from += size;
            }
        }
        size = if size == 1 {
            0
        } else {
            size.min(len).div_ceil(2)
        };
    }
}

/// How large a scenario is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Size {
    /// The number of planned faults.
    pub faults: usize,
    /// The number of nodes.
    pub nodes: usize,
    /// The number of partitions of the load.
    pub partitions: i32,
    /// The number of records that the producers send.
    pub records: u32,
    /// How long there are faults, in simulated ms.
    pub storm_ms: u64,
}

impl Size {
    /// The size of a scenario.
    #[must_use]
    pub fn of(scenario: &Scenario) -> Size {
        Size {
            faults: scenario.faults.len(),
            nodes: scenario.cluster.nodes.len(),
            partitions: scenario.topics.iter().map(|it| it.partitions).sum(),
            records: scenario.producers.iter().map(|it| it.records).sum(),
            storm_ms: scenario.storm_ms,
        }
    }
}

/// The sizes before and after shrinking.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Gain(pub Size, pub Size);

impl fmt::Display for Gain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Gain(from, to) = self;
        let parts = [
            (from.faults as u64, to.faults as u64, "faults"),
            (from.nodes as u64, to.nodes as u64, "nodes"),
            (from.partitions as u64, to.partitions as u64, "partitions"),
            (from.records.into(), to.records.into(), "records"),
            (from.storm_ms, to.storm_ms, "ms"),
        ];
        let changed = parts.iter().filter(|(from, to, _)| from != to);
        let changed = changed.map(|(from, to, what)| format!("{from} -> {to} {what}"));
        match changed.collect::<Vec<_>>().join(", ").as_str() {
            "" => f.write_str("the same faults, nodes and time"),
            text => f.write_str(text),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracles::Violation;
    use crate::swarm;

    fn has(scenario: &Scenario, name: &str) -> bool {
        scenario.plans(|fault| fault.name() == name)
    }

    /// Shrinks the first large scenario for which `fails` holds.
    fn shrunk(effort: Effort, fails: impl Fn(&Scenario) -> bool) -> Shrunk {
        let is_large = |it: &Scenario| {
            let size = Size::of(it);
            size.faults > 10 && size.nodes == 5 && size.partitions > 1 && size.records > 20
        };
        let mut drawn = (0..).map(swarm::draw);
        let scenario = drawn
            .find(|it| is_large(it) && fails(it))
            .expect("there are many");
        let failure = RunFailure {
            violation: Violation {
                invariant: "R3",
                detail: String::new(),
            },
            words: String::new(),
            at_ns: u64::MAX,
        };
        shrink_with(&scenario, &failure, effort, &|| false, &|smaller| {
            assert_eq!(
                Scenario::from_toml(&smaller.to_toml()).as_ref(),
                Ok(smaller)
            );
            fails(smaller).then(|| failure.clone())
        })
    }

    const PATIENT: Effort = Effort {
        runs: 10_000,
        schedules: 4,
    };

    #[test]
    fn what_matters_is_left() {
        let small = shrunk(PATIENT, |it| {
            let size = Size::of(it);
            has(it, "kill")
                && has(it, "pause")
                && it.world.network
                && size.nodes >= 3
                && size.records >= 5
        });
        let (size, small) = (Size::of(&small.scenario), small.scenario);
        assert_eq!(
            (size.faults, size.nodes, size.partitions),
            (2, 3, 1),
            "{small:?}"
        );
        assert!(size.records < 10 && size.storm_ms < 500, "{size:?}");
        assert!(small.cluster.replicas() <= small.cluster.brokers().len());
        assert!(small.world.network && !small.world.buggify && small.groups.is_empty());
    }

    #[test]
    fn other_schedules_find_what_one_misses() {
        // Each fault that is removed needs the next schedule.
        let fails = |it: &Scenario| {
            let removed = swarm::draw(it.seed).faults.len() - it.faults.len();
            has(it, "kill") && (removed == 0 || it.schedule != it.seed)
        };
        let one = Effort {
            schedules: 1,
            ..PATIENT
        };
        assert!(shrunk(one, fails).scenario.faults.len() > 10);
        assert_eq!(shrunk(PATIENT, fails).scenario.faults.len(), 1);
    }

    #[test]
    fn a_wrong_guess_is_not_the_result() {
        let first = shrunk(Effort { runs: 0, ..PATIENT }, |it| has(it, "kill"));
        let fails = |it: &Scenario| has(it, "kill").then(|| first.failure.clone());
        let always = |_: &Scenario| Some(first.failure.clone());
        let (scenario, failure) = (&first.scenario, &first.failure);
        let small = shrink_by_guess(scenario, failure, PATIENT, &|| false, &always, &fails);
        assert_eq!(small.scenario.faults.len(), 1);
        assert!(has(&small.scenario, "kill"));
    }

    #[test]
    fn the_search_keeps_to_its_runs() {
        let effort = Effort { runs: 7, ..PATIENT };
        assert_eq!(shrunk(effort, |it| has(it, "kill")).runs, 7);
    }
}
