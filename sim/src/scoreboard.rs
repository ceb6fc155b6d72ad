//! Runs the simulator with each planted bug, and reports which are found, how soon, and by which
//! invariant. A seed counts only if it passes without the bug.
//!
//! A bug changes nothing in most seeds. So each seed first runs with nothing planted, which shows the
//! bugs whose places it reaches. These run together, and are divided only if the events differ. A
//! bug is found only by a run in which it is alone.

use std::fmt::Write as _;

use world::TraceOptions;

use crate::mutants::{GOALS, INVISIBLE, MUTANTS, Mutant};
use crate::run::{run_scenario, runs_like};

use crate::swarm;

/// A bug is given up when it has changed so many runs unnoticed, unless it counts for one of the [`GOALS`].
const UNNOTICED_MAX: u64 = 15;
/// The same after so many seeds.
const OTHER_SEEDS_MAX: u64 = 250;

/// The result for a planted bug.
#[derive(Clone, Debug)]
pub struct Row {
    /// The planted bug.
    pub mutant: Mutant,
    /// The number of seeds until it was found, and the broken invariant.
    pub found: Option<(u64, &'static str)>,
    /// How many seeds have reached its place until then.
    pub reached: u64,
    /// How many of these runs it has changed.
    pub changed: u64,
}

impl Row {
    fn is_open(&self, seeds: u64) -> bool {
        self.found.is_none()
            && ((self.changed < UNNOTICED_MAX && seeds <= OTHER_SEEDS_MAX)
                || GOALS.iter().any(|it| self.mutant.is_visible_in(it)))
    }
}

/// The results for all planted bugs.
#[derive(Clone, Debug, Default)]
pub struct Board {
    /// The highest number of seeds for each.
    pub seeds: u64,
    /// The first seed.
    pub start: u64,
    /// The results.
    pub rows: Vec<Row>,
    /// Seeds that failed without a planted bug.
    pub control: Vec<(u64, String)>,
}

/// Whether this program was built with the planted bugs.
#[must_use]
pub const fn is_built_in() -> bool {
    cfg!(feature = "mutants")
}

pub(crate) fn activate(names: &[&str]) {
    #[cfg(feature = "mutants")]
    types::mutants::activate_all(names);
    assert!(
        is_built_in() || names.is_empty(),
        "nothing is planted in this program"
    );
}

#[cfg(feature = "mutants")]
use types::mutants::was_reached;

#[cfg(not(feature = "mutants"))]
fn was_reached(_: &str) -> bool {
    false
}

/// Runs each planted bug until a seed finds it, with up to `seeds` seeds. `only` has parts of names,
/// separated by commas.
pub fn run(
    seeds: u64,
    start: u64,
    given: swarm::Given,
    only: Option<&str>,
    mut tell: impl FnMut(&str),
    mut after_seed: impl FnMut(&Board),
) -> Board {
    let is_wanted =
        |it: &&Mutant| only.is_none_or(|only| only.split(',').any(|part| it.name.contains(part)));
    let row = |mutant: &Mutant| Row {
        mutant: *mutant,
        found: None,
        reached: 0,
        changed: 0,
    };
    let mut board = Board {
        seeds: 0,
        start,
        rows: MUTANTS.iter().filter(is_wanted).map(row).collect(),
        control: Vec::new(),
    };
    for seed in start..start + seeds {
        board.seeds += 1;
        if board.rows.iter().any(|row| row.is_open(board.seeds)) {
            board.try_seed(seed, given, &mut tell);
            after_seed(&board);
        }
    }
    activate(&[]);
    board
}

impl Board {
    fn try_seed(&mut self, seed: u64, given: swarm::Given, tell: &mut impl FnMut(&str)) {
        let scenario = swarm::draw_with(seed, given);
        activate(&[]);
        let (control, _) = run_scenario(&scenario, TraceOptions::default());
        if let Some(failure) = control.failure {
            tell(&format!("control: seed {seed:#x}: {}", failure.violation));
            return self.control.push((seed, failure.violation.to_string()));
        }
        let mut rows: Vec<_> = self
            .rows
            .iter_mut()
            .filter(|row| row.is_open(self.seeds) && was_reached(row.mutant.name))
            .collect();
        for row in &mut rows {
            row.reached += 1;
        }
        // A bug that often changes a run would spoil its group.
        let (mut restless, mut quiet): (Vec<_>, Vec<_>) = rows
            .into_iter()
            .partition(|row| row.changed * 8 > row.reached);
        quiet.sort_by_key(|row| std::cmp::Reverse(row.changed * 1_000 / row.reached));
        let mut groups: Vec<_> = restless
            .chunks_mut(1)
            .chain(quiet.chunks_mut(usize::MAX))
            .collect();
        while let Some(group) = groups.pop() {
            let names: Vec<_> = group.iter().map(|row| row.mutant.name).collect();
            activate(&names);
            if let [row] = group {
                let (outcome, _) = run_scenario(&scenario, TraceOptions::default());
                row.changed += u64::from(outcome.fingerprint != control.fingerprint);
                if let Some(failure) = outcome.failure {
                    tell(&format!(
                        "{}: seed {seed:#x}: {}",
                        names[0], failure.violation
                    ));
                    row.found = Some((seed - self.start + 1, failure.violation.invariant));
                }
            } else if !runs_like(&scenario, &control.fingerprint) {
                let (likely, rest) = group.split_at_mut(names.len().div_ceil(4));
                groups.extend([likely, rest]);
            }
        }
    }

    /// Whether no seed failed without a planted bug.
    #[must_use]
    pub fn control_is_clean(&self) -> bool {
        self.control.is_empty()
    }

    /// The table.
    #[must_use]
    pub fn to_markdown(&self) -> String {
        let found = self.rows.iter().filter(|row| row.found.is_some()).count();
        let missed = |by_tests: bool| {
            let rows = self.rows.iter().filter(|row| row.found.is_none());
            let rows = rows.filter(|row| row.mutant.tests.is_empty() != by_tests);
            let names: Vec<&str> = rows.map(|row| row.mutant.name).collect();
            if names.is_empty() {
                "none".to_owned()
            } else {
                names.join(", ")
            }
        };
        let goals = GOALS.map(|families| {
            let visible = self.rows.iter().filter(|row| row.mutant.is_visible_in(families));
            let seen = visible.clone().filter(|row| row.found.is_some()).count();
            let (visible, families) = (visible.count(), families.join(", "));
            format!("* Of the {visible} bugs of {families} that can be seen from outside, it finds {seen}.\n")
        });
        let goals = goals.concat();
        let mut text = format!(
            "# Planted bugs\n\n\
             Bugs that some system really had, planted in the code (`docs/HACKING.md`), and who finds them. \
             Written by `ottla-sim scoreboard --write` of a program with the feature `mutants`.\n\n\
             * The simulator finds {found} of {} within {} seeds each, from seed {} on.\n\
             {goals}\
             * Control, each seed with nothing planted: {} failed.\n\
             * Found by tests or models alone: {}.\n\
             * Missed, and no test is listed for them here (see `specs/README.md` for the models): {}.\n\n\
             \"Seeds\" counts up to the one that found it; \"broken\" is the invariant that it broke there, and \
             the next column whether that is one that it was expected to break. The last column names the \
             crates whose own tests of planted bugs, or the models of `specs`, find it, too. \
             \"Changed\" counts the runs that the bug changed, and those that reached its place. A bug is given up \
             after {UNNOTICED_MAX} changed runs or {OTHER_SEEDS_MAX} seeds, unless it is a visible bug of these families.\n\n\
             | Bug | Crate | What is wrong | Seeds | Changed | Broken | As expected | Tests of |\n\
             |---|---|---|---|---|---|---|---|\n",
            self.rows.len(),
            self.seeds,
            self.start,
            self.control.len(),
            missed(true),
            missed(false),
        );
        for Row {
            mutant,
            found,
            reached,
            changed,
        } in &self.rows
        {
            let (seeds, broken, right) = match found {
                Some((seeds, broken)) => {
                    let right = if mutant.expected.contains(broken) {
                        "yes"
                    } else {
                        "no"
                    };
                    (seeds.to_string(), *broken, right)
                }
                None => ("not found".to_owned(), "", ""),
            };
            let _ = writeln!(
                text,
                "| {} | {} | {} | {seeds} | {changed} of {reached} | {broken} | {right} | {} |",
                mutant.name, mutant.at, mutant.what, mutant.tests
            );
        }
        text.push_str("\nThese bugs cannot be seen from outside:\n\n");
        for (name, why) in INVISIBLE {
            let _ = writeln!(text, "* {name}: {why}.");
        }
        text
    }
}
