//! Plants the bugs of `sim/planted` in a copy of the sources, and runs the checks that must find them.
//!
//! | File | Contents |
//! |---|---|
//! | `catalogue` | reads the bugs, and lists them for the simulator |
//! | `places` | finds the right text of a place, and writes the wrong one |
//! | `copy` | what differs in the copy, and how it is written |

mod catalogue;
mod copy;
mod places;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};

use self::catalogue::Swarm;
use self::copy::Changes;
use crate::{as_from_a_shell, cargo, command, simulator, tidy};

/// The copy is built below itself, whatever `CARGO_TARGET_DIR` says.
const OWN_TARGET: [&str; 2] = ["--target-dir", "target"];

/// Reports the bugs that no longer fit the sources.
pub(crate) fn tidy(root: &Path, files: &[String], problems: &mut Vec<String>) {
    Changes::new(root, files, problems);
}

/// The copy with the planted bugs.
pub(crate) struct Planted<'a> {
    root: &'a Path,
    pub dir: PathBuf,
    changes: Changes,
}

impl Planted<'_> {
    /// Brings the copy up to date.
    pub fn write(root: &Path) -> Result<Planted<'_>> {
        let files = tidy::sources(root)?.context("planting needs git, and a git repository")?;
        let mut problems = Vec::new();
        let changes = Changes::new(root, &files, &mut problems);
        ensure!(problems.is_empty(), "plant:\n  {}", problems.join("\n  "));
        let dir = simulator::target(root).join("planted");
        changes.write(root, &files, &dir)?;
        Ok(Planted { root, dir, changes })
    }

    /// Runs `ottla-sim` in the caller's folder.
    pub fn simulate(&self, args: &[&str]) -> Result<()> {
        command(Path::new("."), &self.built("ottla-sim")?, args)
    }

    /// Checks that these models, or all, find their bugs.
    pub fn models(&self, names: &[&str]) -> Result<()> {
        let args = [&["hunt"], names].concat();
        command(self.root, &self.built("ottla-specs")?, &args)
    }

    /// Runs the tests that switch bugs on. `options` are those of `cargo test`.
    pub fn test(&self, options: &[&str]) -> Result<()> {
        let mut args = [&["test", "--no-fail-fast"][..], &OWN_TARGET].concat();
        if options.is_empty() {
            args.push("--tests");
            args.extend(self.changes.tested.iter().flat_map(|it| ["-p", it]));
        }
        cargo(&self.dir, &[&args, options, &["planted"]].concat())
    }

    /// Checks that each kept scenario finds its bug, and that few seeds find the easy bugs.
    pub fn scenarios(&self) -> Result<()> {
        let program = self.built("ottla-sim")?;
        let mut easy = BTreeSet::new();
        for bug in &self.changes.bugs {
            if let Some(scenario) = &bug.scenario {
                self.must_find(&program, scenario, &bug.name)?;
            }
            easy.extend((bug.swarm == Some(Swarm::Easy)).then_some(bug.name.as_str()));
        }
        let easy = Vec::from_iter(easy).join(",");
        let line =
            format!("scoreboard --finds 1 --seeds 500 --no-misses --threads 2 --only {easy}");
        command(self.root, &program, &Vec::from_iter(line.split(' ')))
    }

    /// Each change of the code shifts the schedule, so other schedules count, too.
    fn must_find(&self, program: &str, scenario: &str, bug: &str) -> Result<()> {
        let mut replay = as_from_a_shell(program);
        replay.current_dir(self.root);
        replay.args(["--plant", bug, "replay", scenario, "--schedules", "10000"]);
        let output = replay.stderr(Stdio::inherit()).output()?;
        let text = String::from_utf8_lossy(&output.stdout);
        ensure!(text.contains("FAIL "), "{scenario} misses {bug}: {text}");
        Ok(())
    }

    /// Builds the simulator and the models, and returns the path of one.
    fn built(&self, program: &str) -> Result<String> {
        let args = Vec::from_iter(simulator::BUILD.split(' ').chain(OWN_TARGET));
        cargo(&self.dir, &args)?;
        let path = self.dir.join("target/sim").join(program);
        Ok(path.to_string_lossy().into_owned())
    }
}
