//! Builds and runs the program `ottla-sim`. It has the commands of `ottla sim`, and builds faster.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Result, ensure};

use crate::{as_from_a_shell, cargo, command};

/// All steps of CI use the same build, also `tests/viewer/viewer.py`. Its planted bugs are off.
/// It includes the models: a build of their own would compile the cores once more.
pub(crate) const BUILD: &str = "build --quiet --profile sim -p ottla-sim -p ottla-specs --bins \
    --features ottla-sim/tripwire,ottla-sim/mutants,ottla-specs/mutants";

/// Builds the programs of [`BUILD`], and returns the path of one.
fn built(root: &Path, program: &str) -> Result<PathBuf> {
    cargo(root, &BUILD.split(' ').collect::<Vec<_>>())?;
    Ok(path_of(root, program))
}

fn path_of(root: &Path, program: &str) -> PathBuf {
    let target = std::env::var_os("CARGO_TARGET_DIR").unwrap_or("target".into());
    root.join(target).join("sim").join(program)
}

pub(crate) fn run(root: &Path, args: &[&str]) -> Result<()> {
    command(root, &built(root, "ottla-sim")?.to_string_lossy(), args)
}

/// Checks that the models find nothing in the cores, and each planted bug. This uses one core, and
/// other steps run meanwhile. So each report is printed in one piece.
pub(crate) fn models(root: &Path) -> Result<()> {
    let program = built(root, "ottla-specs")?;
    for (word, failure) in [
        ("check", "a model has found a violation"),
        ("hunt", "the models miss a planted bug"),
    ] {
        let mut models = as_from_a_shell(&program.to_string_lossy());
        let output = models.arg(word).stderr(Stdio::inherit()).output()?;
        eprintln!("{}", String::from_utf8_lossy(&output.stdout));
        ensure!(output.status.success(), "{failure}");
    }
    Ok(())
}

/// Builds it as CI does, and returns its path. An incremental build inlines less, so it has other
/// counts of instructions.
pub(crate) fn build_as_in_ci(root: &Path) -> Result<PathBuf> {
    let mut cargo = as_from_a_shell(env!("CARGO"));
    cargo.args(BUILD.split(' ')).current_dir(root);
    let status = cargo.env("CARGO_INCREMENTAL", "0").status()?;
    ensure!(status.success(), "the simulator cannot be built ({status})");
    Ok(path_of(root, "ottla-sim"))
}

/// Checks that a scenario breaks an invariant with this planted bug. Each change of the code shifts
/// the schedule, so other schedules count, too.
pub(crate) fn must_find(root: &Path, scenario: &str, bug: &str) -> Result<()> {
    let mut replay = as_from_a_shell(&built(root, "ottla-sim")?.to_string_lossy());
    replay.current_dir(root);
    replay.args(["--plant", bug, "replay", scenario, "--schedules", "10000"]);
    let output = replay.stderr(Stdio::inherit()).output()?;
    let text = String::from_utf8_lossy(&output.stdout);
    ensure!(text.contains("FAIL "), "{scenario} misses {bug}: {text}");
    Ok(())
}
