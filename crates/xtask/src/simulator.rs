//! Builds and runs the program `ottla-sim`. It has the commands of `ottla sim`, and builds faster.

use std::path::{Path, PathBuf};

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
