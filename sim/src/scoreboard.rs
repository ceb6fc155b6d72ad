//! Runs the simulator with each planted bug, and reports which are found, how soon, and by which
//! invariant. A seed counts only if it passes without the bug.

use std::fmt::Write as _;

use world::TraceOptions;

use crate::mutants::{INVISIBLE, MUTANTS, Mutant};
use crate::run::run_scenario;
use crate::swarm;

/// The result for a planted bug.
#[derive(Clone, Debug)]
pub struct Row {
    /// The planted bug.
    pub mutant: Mutant,
    /// The number of seeds until it was found, and the broken invariant.
    pub found: Option<(u64, &'static str)>,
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

fn activate(name: Option<&'static str>) {
    #[cfg(feature = "mutants")]
    types::mutants::activate(name);
    #[cfg(not(feature = "mutants"))]
    assert!(name.is_none(), "nothing is planted in this program");
}

/// Runs each planted bug until a seed finds it, with up to `seeds` seeds. `only` has parts of names,
/// separated by commas.
pub fn run(
    seeds: u64,
    start: u64,
    given: swarm::Given,
    only: Option<&str>,
    mut tell: impl FnMut(&str),
) -> Board {
    let mut board = Board {
        seeds,
        start,
        ..Board::default()
    };
    for mutant in MUTANTS {
        if only.is_some_and(|only| !only.split(',').any(|part| mutant.name.contains(part))) {
            continue;
        }
        let found = (start..start + seeds).find_map(|seed| {
            if board.control.iter().any(|(bad, _)| *bad == seed) {
                return None;
            }
            activate(Some(mutant.name));
            let violation = verdict(seed, given)?;
            activate(None);
            let Some(own) = verdict(seed, given) else {
                return Some((seed - start + 1, violation));
            };
            tell(&format!("control: seed {seed}: {own}"));
            board.control.push((seed, own.to_string()));
            None
        });
        match &found {
            Some((after, violation)) => {
                tell(&format!("{}: after {after}: {violation}", mutant.name))
            }
            None => tell(&format!("{}: not found", mutant.name)),
        }
        board.rows.push(Row {
            mutant: *mutant,
            found: found.map(|(after, violation)| (after, violation.invariant)),
        });
    }
    activate(None);
    board
}

fn verdict(seed: u64, given: swarm::Given) -> Option<crate::oracles::Violation> {
    let (outcome, _) = run_scenario(&swarm::draw_with(seed, given), TraceOptions::default());
    outcome.failure.map(|failure| failure.violation)
}

impl Board {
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
        let visible = self
            .rows
            .iter()
            .filter(|row| row.mutant.is_visible_in_a_cluster());
        let (seen, visible) = (
            visible.clone().filter(|row| row.found.is_some()).count(),
            visible.count(),
        );
        let mut text = format!(
            "# Planted bugs\n\n\
             Bugs that some system really had, planted in the code (`docs/HACKING.md`), and who finds them. \
             Written by `ottla-sim scoreboard --write` of a program with the feature `mutants`.\n\n\
             * The simulator finds {found} of {} within {} seeds each, from seed {} on.\n\
             * Of the {visible} bugs of the cluster (REP, CON, CTL, OTT) that can be seen from outside, it finds {seen}.\n\
             * Control, each seed that failed once more with nothing planted: {} failed.\n\
             * Found by tests or models alone: {}.\n\
             * Missed, and no test is listed for them here (see `specs/README.md` for the models): {}.\n\n\
             \"Seeds\" counts up to the one that found it; \"broken\" is the invariant that it broke there, and \
             the next column whether that is one that it was expected to break. The last column names the \
             crates whose own tests of planted bugs, or the models of `specs`, find it, too.\n\n\
             | Bug | Crate | What is wrong | Seeds | Broken | As expected | Tests of |\n\
             |---|---|---|---|---|---|---|\n",
            self.rows.len(),
            self.seeds,
            self.start,
            self.control.len(),
            missed(true),
            missed(false),
        );
        for Row { mutant, found } in &self.rows {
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
                "| {} | {} | {} | {seeds} | {broken} | {right} | {} |",
                mutant.name, mutant.at, mutant.what, mutant.tests
            );
        }
        text.push_str("\nThese bugs of the cluster cannot be seen from outside:\n\n");
        for (name, why) in INVISIBLE {
            let _ = writeln!(text, "* {name}: {why}.");
        }
        text
    }
}
