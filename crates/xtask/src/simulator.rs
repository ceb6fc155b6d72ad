//! Builds and runs the program `ottla-sim`. It has the commands of `ottla sim`, and builds faster.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Result, ensure};

use crate::{as_from_a_shell, cargo};

/// All steps of CI use the same build, also `tests/viewer/viewer.py`. Its planted bugs are off.
pub(crate) const BUILD: &str =
    "--quiet --profile sim -p ottla-sim --features tripwire,mutants --bin ottla-sim";

pub(crate) fn run(root: &Path, args: &[&str]) -> Result<()> {
    let build: Vec<&str> = BUILD.split(' ').collect();
    cargo(root, &[&["run"], &build[..], &["--"], args].concat())
}

/// Builds it as CI does, and returns its path. An incremental build inlines less, so it has other
/// counts of instructions.
pub(crate) fn build_as_in_ci(root: &Path) -> Result<PathBuf> {
    let mut cargo = as_from_a_shell(env!("CARGO"));
    cargo.arg("build").args(BUILD.split(' ')).current_dir(root);
    let status = cargo.env("CARGO_INCREMENTAL", "0").status()?;
    ensure!(status.success(), "the simulator cannot be built ({status})");
    let target = std::env::var_os("CARGO_TARGET_DIR").unwrap_or("target".into());
    Ok(root.join(target).join("sim/ottla-sim"))
}

/// Checks that a scenario breaks an invariant with this planted bug.
pub(crate) fn must_find(root: &Path, scenario: &str, bug: &str) -> Result<()> {
    let mut replay = as_from_a_shell(env!("CARGO"));
    replay.arg("run").args(BUILD.split(' ')).current_dir(root);
    replay.args(["--", "--plant", bug, "replay", scenario]);
    let output = replay.stderr(Stdio::inherit()).output()?;
    let text = String::from_utf8_lossy(&output.stdout);
    ensure!(text.contains("FAIL "), "{scenario} misses {bug}: {text}");
    Ok(())
}
