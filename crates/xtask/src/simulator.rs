//! Builds and runs the program `ottla-sim`. It has the commands of `ottla sim`, and builds faster.

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};

use crate::{as_from_a_shell, cargo, command};

/// All steps of `ci all` use this build, of the sources or of the copy with planted bugs.
/// It includes the models: a build of their own would compile the cores once more.
pub(crate) const BUILD: &str = "build --quiet --profile sim -p ottla-sim -p ottla-specs --bins \
    --features ottla-sim/tripwire";

/// Builds one program of [`BUILD`], and returns its path.
fn built(root: &Path, program: &str) -> Result<PathBuf> {
    let line = BUILD.replace("--bins", &format!("--bin {program}"));
    cargo(root, &line.split(' ').collect::<Vec<_>>())?;
    Ok(path_of(root, program))
}

fn path_of(root: &Path, program: &str) -> PathBuf {
    target(root).join("sim").join(program)
}

pub(crate) fn target(root: &Path) -> PathBuf {
    root.join(std::env::var_os("CARGO_TARGET_DIR").unwrap_or("target".into()))
}

/// Runs a part of the gate with the program that `cargo test` has built: the seeds that follow
/// those of `cargo test`, and every eighth kept scenario.
pub(crate) fn sample(root: &Path) -> Result<()> {
    let program = target(root).join("debug/ottla-sim");
    let program = program.to_string_lossy();
    let seeds = "run --start 24 --seeds 26 --threads 2 --no-shrink";
    command(root, &program, &seeds.split(' ').collect::<Vec<_>>())?;
    let mut kept = Vec::new();
    for entry in std::fs::read_dir(root.join("sim/seeds"))? {
        kept.push(entry?.path().to_string_lossy().into_owned());
    }
    kept.retain(|path| path.ends_with(".toml"));
    kept.sort();
    for scenario in kept.iter().step_by(8) {
        command(root, &program, &["replay", scenario])?;
    }
    Ok(())
}

pub(crate) fn run(root: &Path, args: &[&str]) -> Result<()> {
    command(root, &built(root, "ottla-sim")?.to_string_lossy(), args)
}

/// Checks that the models find nothing in the cores and in the specifications.
pub(crate) fn models(root: &Path) -> Result<()> {
    let program = built(root, "ottla-specs")?;
    command(root, &program.to_string_lossy(), &["check"])
}

/// Checks that each guard of a specification is needed, or says why not.
pub(crate) fn guards(root: &Path) -> Result<()> {
    let program = built(root, "ottla-specs")?;
    command(root, &program.to_string_lossy(), &["guards"])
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
