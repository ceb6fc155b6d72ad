//! The report of a board, in Markdown.

use std::collections::BTreeMap;
use std::fmt::{self, Formatter};

use super::statistics::{interval, median, seeds_for_99_percent};
use super::{Board, Tally, unplanted};
use crate::planted::{BUGS, Bug};
use crate::swarm;

type Row = (Bug, Tally);

/// A bug counts for the first goal if it is found within so many seeds.
const GOAL_SEEDS: u64 = 10_000;
/// With fewer seeds, only the easy bugs are found.
const SEEDS_MIN: u64 = 1_000;
const GOAL_MEDIAN: u64 = 50;
const GOAL_CONTROL: u64 = 100_000;

impl fmt::Display for Board {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (seeds, commit) = (self.seeds, &self.commit);
        let options = match self.more_control {
            0 => self.options.clone(),
            more => format!("{} --control {}", self.options, seeds + more),
        };
        writeln!(
            f,
            "# Scoreboard\n\n\
             Which planted bugs the simulator finds. `cargo xtask plant sim scoreboard --seeds {seeds}{options}` wrote this \
             at commit `{commit}`.\n\n\
             **It covers {} of the {} planted bugs, with at most {seeds} seeds each.**",
            self.rows.len(),
            BUGS.len(),
        )?;
        if !self.control.is_empty() {
            writeln!(
                f,
                "\n**The board is void, because these seeds fail with nothing planted.** They count for no bug.\n"
            )?;
        }
        for (seed, detail) in &self.control {
            writeln!(f, "* {seed:#x}: {}", detail.lines().next().unwrap_or(""))?;
        }
        if let Some(failure) = self.failure().filter(|_| self.control.is_empty()) {
            writeln!(f, "\n**Failed: {failure}.**")?;
        }
        self.goals(f)?;
        self.bugs(f)?;
        self.unmasked(f)?;
        self.invisible(f)?;
        if self.rows.len() == BUGS.len() {
            unplanted::table(f)?;
        }
        Ok(())
    }
}

/// The figures of some bugs.
#[derive(Default)]
struct Score {
    bugs: u64,
    found: u64,
    found_in_time: u64,
    as_expected: u64,
    left_to_tests: u64,
    median: Option<u64>,
}

impl Score {
    fn of(rows: &[&Row]) -> Score {
        let first = |tally: &Tally| tally.first.as_ref().map(|it| it.after);
        let mut score = Score {
            median: median(rows.iter().map(|(_, tally)| first(tally))),
            ..Score::default()
        };
        for (bug, tally) in rows {
            score.bugs += 1;
            score.found += u64::from(tally.first.is_some());
            let is_in_time = first(tally).is_some_and(|it| it <= GOAL_SEEDS);
            score.found_in_time += u64::from(is_in_time);
            score.as_expected += u64::from(expected_finds(bug, tally) * 2 > tally.finds());
            score.left_to_tests += u64::from(!is_in_time && !bug.tests.is_empty());
        }
        score
    }

    fn median(&self) -> String {
        (self.median).map_or("too few found".to_owned(), |it| it.to_string())
    }
}

impl Board {
    fn goals(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let visible = (self.rows.iter()).filter(|(bug, _)| bug.invisible().is_none());
        let visible: Vec<_> = visible.collect();
        let all = Score::of(&visible);
        let is_whole = self.is_general && self.rows.len() == BUGS.len();
        let verdict = |holds: bool, seeds_to_fail: u64| match holds {
            _ if !is_whole || !self.control.is_empty() => "not judged",
            true => "yes",
            false if self.seeds < seeds_to_fail => "needs more seeds",
            false => "no",
        };
        let control = self.seeds + self.more_control;
        let (missed, failed) = (all.bugs - all.found_in_time, self.control.len());
        writeln!(
            f,
            "\n## Goals\n\n\
             These count the bugs that can be seen from outside. Only a run of all bugs in the general swarm is judged.\n\n\
             | Goal | Measured | Met |\n|---|---|---|\n\
             | 95 % are found within 10,000 seeds | {} | {} |\n\
             | The median of the seeds until the first find is below 50 | {} | {} |\n\
             | 90 % of the found bugs break an expected invariant in most of their finds | {} | {} |\n\
             | A test or a model finds each of the rest | {} | {} |\n\
             | Control: 100,000 seeds pass with nothing planted | {failed} of {} failed | {} |",
            share(all.found_in_time, all.bugs),
            verdict(all.found_in_time * 100 >= all.bugs * 95, GOAL_SEEDS),
            all.median(),
            verdict(all.median.is_some_and(|it| it < GOAL_MEDIAN), GOAL_MEDIAN),
            share(all.as_expected, all.found),
            match self.seeds < SEEDS_MIN {
                true => verdict(false, SEEDS_MIN),
                false => verdict(all.found > 0 && all.as_expected * 10 >= all.found * 9, 0),
            },
            share(all.left_to_tests, missed),
            verdict(all.left_to_tests == missed, GOAL_SEEDS),
            control,
            match failed {
                0 => verdict(control >= GOAL_CONTROL, GOAL_CONTROL),
                _ => "no",
            },
        )?;
        if self.is_general {
            let firsts = self.rows.iter().filter_map(|(_, it)| it.first.as_ref());
            let by_story = firsts.clone().filter(|it| swarm::has_story(it.seed));
            writeln!(
                f,
                "\nOf all bugs, with those that cannot be seen from outside, {} are found. A story was the first to find {} of them. \
                 The stories were written, and the expected invariants revised, with these bugs in view. \
                 So an unknown bug is found less often.",
                share(firsts.count() as u64, self.rows.len() as u64),
                by_story.count(),
            )?;
        }
        let mut families = BTreeMap::<_, Vec<_>>::new();
        for row in visible {
            let family = row.0.name.split('-').next().unwrap_or("");
            families.entry(family).or_default().push(row);
        }
        writeln!(
            f,
            "\n| Family | Found | Median | As expected |\n|---|---|---|---|"
        )?;
        for (family, rows) in families {
            let it = Score::of(&rows);
            let (found, expected) = (share(it.found, it.bugs), share(it.as_expected, it.found));
            writeln!(f, "| {family} | {found} | {} | {expected} |", it.median())?;
        }
        Ok(())
    }

    fn bugs(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let finds = self.finds_max;
        writeln!(
            f,
            "\n## Bugs\n\n\
             A bug gets no more seeds after its find number {finds}. It changes the schedule, so a find can have another cause.\n\n\
             * First: the first seed that finds it. `cargo xtask plant sim --plant BUG run --start SEED --seeds 1` repeats the find, \
             with the same options of the swarm.\n\
             * Probability: that one seed finds it, in percent, with the 95 % interval of Wilson. It is \
             too high on average, because a bug's seeds end with a find. With a single find it is only a rough guess.\n\
             * For 99 %: so many seeds find it with a probability of 99 %, if the low end of the interval is right.\n\
             * Changed: the runs that it changed, of those that reached its place.\n\
             * Broken: the invariants, and how often. Those in bold were expected. R20 and K23 stand for all \
             guards of a specification, so any of these counts.\n\
             * Tests: the crates whose tests or models must find it. `.ci/run all` runs them; this command does not.\n\n\
             | Bug | What is wrong | First | Finds | Probability | For 99 % | Changed | Broken | Tests |\n\
             |---|---|--:|---|---|--:|---|---|---|"
        )?;
        for (bug, tally) in &self.rows {
            let (finds, seeds) = (tally.finds(), tally.seeds);
            let first = match &tally.first {
                Some(first) => first.seed.to_string(),
                None if bug.invisible().is_some() => "invisible".to_owned(),
                None => "missed".to_owned(),
            };
            let (low, high) = interval(finds, seeds);
            let probability = match finds {
                0 => format!("below {}", percent(high)),
                _ => {
                    let estimate = percent(finds as f64 / seeds as f64);
                    format!("{estimate} ({} to {})", percent(low), percent(high))
                }
            };
            let broken =
                tally
                    .broken
                    .iter()
                    .map(|(id, times)| match bug.expected.contains(&id.as_str()) {
                        true => format!("**{id}** {times}"),
                        false => format!("{id} {times}"),
                    });
            writeln!(
                f,
                "| {} | {} | {first} | {finds} of {seeds} | {probability} | {} | {} of {} | {} | {} |",
                bug.name,
                bug.what,
                seeds_for_99_percent(finds, seeds).map_or(String::new(), |it| it.to_string()),
                tally.changed,
                tally.reached,
                broken.collect::<Vec<_>>().join(", "),
                bug.tests.join(", "),
            )?;
        }
        Ok(())
    }

    fn unmasked(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let mut heading = "\n## Bugs that another check hides\n\n\
             Each also switches that check off, and counts for the goals. A find can be due to the missing check.\n\n";
        for (bug, _) in &self.rows {
            if let Some(why) = bug.unmasked() {
                writeln!(f, "{heading}* {} {why}.", bug.name)?;
                heading = "";
            }
        }
        Ok(())
    }

    fn invisible(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let mut heading = "\n## Bugs that cannot be seen from outside\n\n\
             They run like the others, and do not count for the goals.\n\n";
        for (bug, tally) in &self.rows {
            if let Some(why) = bug.invisible() {
                let doubt = match tally.first {
                    Some(_) => " **A seed has found it, so check this argument.**",
                    None => "",
                };
                writeln!(f, "{heading}* {} {why}.{doubt}", bug.name)?;
                heading = "";
            }
        }
        Ok(())
    }
}

fn expected_finds(bug: &Bug, tally: &Tally) -> u64 {
    let expected = (tally.broken.iter()).filter(|(id, _)| bug.expected.contains(&id.as_str()));
    expected.map(|(_, times)| times).sum()
}

/// Rounds down, so that a goal never looks met when it is not.
fn share(part: u64, all: u64) -> String {
    let percent = (part * 100).checked_div(all);
    percent.map_or("none".to_owned(), |it| format!("{part} of {all} ({it} %)"))
}

/// A probability in percent, with at least two digits that count.
fn percent(probability: f64) -> String {
    let percent = probability * 100.0;
    let decimals = (1.0 - percent.log10().floor()).clamp(0.0, 6.0) as usize;
    format!("{percent:.decimals$}")
}

#[cfg(test)]
#[cfg(planted)]
mod planted_tests {
    use super::super::Find;
    use super::*;

    /// Each bug is found once, by an expected invariant, with its 20th seed.
    fn board(seeds: u64) -> Board {
        let row = |bug: &Bug| {
            let invariant = bug.expected[0].to_owned();
            let tally = Tally {
                seeds,
                reached: 30,
                changed: 2,
                broken: [(invariant.clone(), 1)].into(),
                first: Some(Find {
                    seed: 19,
                    after: 20,
                    invariant,
                }),
            };
            (*bug, tally)
        };
        Board {
            commit: "abc".to_owned(),
            options: String::new(),
            is_general: true,
            start: 0,
            seeds,
            finds_max: 10,
            no_misses: false,
            rows: BUGS.iter().map(row).collect(),
            more_control: 0,
            control: Vec::new(),
        }
    }

    fn verdicts(board: &Board) -> String {
        let page = board.to_string();
        let goals = page.lines().skip_while(|it| !it.starts_with("| 95 %"));
        let last_cells = goals.take(5).filter_map(|it| it.rsplit('|').nth(1));
        last_cells.map(str::trim).collect::<Vec<_>>().join(", ")
    }

    #[test]
    fn goals_are_judged_only_with_enough_evidence() {
        let mut board = board(1_000);
        assert_eq!(verdicts(&board), "yes, yes, yes, yes, needs more seeds");
        for (bug, tally) in &mut board.rows {
            if bug.invisible().is_some() {
                *tally = Tally::default();
            }
        }
        (board.seeds, board.more_control) = (10_000, 90_000);
        assert_eq!(verdicts(&board), "yes, yes, yes, yes, yes");
        for (bug, tally) in board.rows.iter_mut().step_by(5) {
            (bug.tests, *tally) = (&[], Tally::default());
        }
        assert_eq!(verdicts(&board), "no, yes, yes, no, yes");
        for (_, tally) in &mut board.rows {
            tally.broken.insert("other".to_owned(), 1);
            tally.first.iter_mut().for_each(|it| it.after = 50);
        }
        (board.seeds, board.more_control) = (9_999, 0);
        let more = "needs more seeds";
        assert_eq!(verdicts(&board), format!("{more}, no, no, {more}, {more}"));
        board.seeds = 999;
        assert_eq!(
            verdicts(&board),
            format!("{more}, no, {more}, {more}, {more}")
        );
        board.control.push((7, "R1".to_owned()));
        assert!(board.to_string().contains("The board is void"));
        assert_eq!(verdicts(&board), "not judged, ".repeat(4) + "no");
        board.control.clear();
        board.rows.pop();
        assert_eq!(verdicts(&board), ["not judged"; 5].join(", "));
    }

    #[test]
    fn a_missed_bug_fails_the_command_only_if_asked() {
        let mut board = board(1_000);
        board.rows[0].1 = Tally::default();
        assert_eq!(board.failure(), None);
        board.no_misses = true;
        let missed = format!("no seed has found {}", BUGS[0].name);
        assert_eq!(board.failure(), Some(missed));
    }

    #[test]
    fn a_row_has_the_probability_and_a_found_invisible_bug_is_pointed_out() {
        let page = board(1_000).to_string();
        let row = "| 19 | 1 of 1000 | 0.10 (0.018 to 0.56) | 26083 | 2 of 30 | **X2** 1 |";
        assert!(page.contains(row), "{page}");
        assert!(page.contains("so check this argument"));
    }

    #[test]
    fn an_unmasked_bug_is_listed_and_counts_as_visible() {
        let mut board = board(1_000);
        board
            .rows
            .retain(|(bug, _)| bug.name == "txn-completes-twice");
        let page = board.to_string();
        assert!(
            page.contains("* txn-completes-twice is planted together with the check that hides it")
        );
        assert!(page.contains("| txn | 1 of 1 (100 %) |"), "{page}");
    }
}
