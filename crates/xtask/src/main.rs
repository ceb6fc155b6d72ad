//! `cargo xtask`: commands for developers.

#![allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    clippy::disallowed_macros,
    reason = "native: this crate is where the program meets the operating system"
)]

mod bench;
mod check;
mod ci;
mod codegen;
mod conformance;
mod dist;
mod layers;
mod licences;
mod mirror;
mod offered;
mod planted;
mod settings;
mod simulator;
mod tidy;
mod walkthrough;
mod workspaces;

use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use anyhow::{Context as _, Result, bail};

use crate::planted::Planted;

const USAGE: &str = "\
usage: cargo xtask COMMAND

  ci                    what CI checks: `cargo test`, the lints, and a sample of the rest; writes nothing
  ci quick              the same up to the lints
  ci all                every check, on optimized builds: all clients, seeds, models and planted bugs
  ci [all] from STEP    go on after a failure, from the step of this name
  check SUBJECT         the stories and the small models of replication, quorum, groups or transactions;
                        then --accept saves new states in the stories, or MODEL... runs those models instead;
                        --seeds [COUNT] goes on to the simulator
  walkthrough [--models]
                        follow docs/internals/changing-replication.md in a copy; --models leaves out the simulator
  properties            `cargo test`, with new cases for the property tests
  hunt [--for 10m]      build the simulator and run `ottla sim hunt`, which looks for new failures
  plant                 write target/planted, a copy of the sources in which bugs can be switched on
  plant sim ARG...      the same, and run its `ottla-sim`: `plant sim --plant BUG run`, `plant sim scoreboard`
  plant test [-p CRATE] the same, and check that its tests find their bugs
  plant models [MODEL]  the same for the models
  plant scenarios       the same for the kept scenarios, and for the bugs that few seeds must find
  bench [--save]        count the instructions of the micro-benchmarks; --save makes them the baseline
  dist [--arch amd64|arm64 | --binary FILE | --plain] [--out DIR]
                        static programs: archive, Debian package, image and chart, in target/packages;
                        --plain takes half the time, but no profile guides the compiler, so the program is
                        slower; a build for another architecture is always plain
  package [OPTION...]   `cargo package` for the crates offered to users, and what they need; publishes nothing
  semver                their API against that of the last released commit, with cargo-semver-checks
  fix                   format, regenerate, fix what lints can fix
  codegen [--check]     crates/protocol/src/generated from crates/protocol/schemas
  conformance ...       record Kafka's answers, compare others with them (tests/conformance/README.md)
  licences              what we build on is allowed by deny.toml
  settings [--check]    docs/reference/settings.md from the table of settings
  layers                which crate may depend on which, and what its code may not say (docs/ARCHITECTURE.md)
  tidy                  paths and links in docs, file sizes, module docs, left-overs, places of planted bugs";

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    match run(&args) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("xtask: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(args: &[&str]) -> Result<()> {
    let root = root()?;
    match args {
        ["ci"] => ci::run(&root, ci::Extent::Sample, None),
        ["ci", "from", step] => ci::run(&root, ci::Extent::Sample, Some(step)),
        ["ci", "all"] => ci::run(&root, ci::Extent::All, None),
        ["ci", "all", "from", step] => ci::run(&root, ci::Extent::All, Some(step)),
        ["ci", "quick"] => ci::run(&root, ci::Extent::Quick, None),
        ["check", subject, options @ ..] => check::run(&root, subject, options),
        ["walkthrough"] => walkthrough::run(&root, true),
        ["walkthrough", "--models"] => walkthrough::run(&root, false),
        ["properties"] => ci::properties(&root),
        ["hunt", ..] => simulator::run(&root, args),
        ["plant"] => Planted::write(&root).map(|it| println!("{}", it.dir.display())),
        ["plant", "sim", rest @ ..] => Planted::write(&root)?.simulate(rest),
        ["plant", "test", options @ ..] => Planted::write(&root)?.test(options),
        ["plant", "models", names @ ..] => Planted::write(&root)?.models(names),
        ["plant", "scenarios"] => Planted::write(&root)?.scenarios(),
        ["bench"] => bench::run(&root, false),
        ["bench", "--save"] => bench::run(&root, true),
        ["dist", options @ ..] => dist::run(&root, options),
        ["package", options @ ..] => offered::package(&root, options),
        ["semver"] => offered::semver(&root),
        ["fix"] => fix(&root),
        ["codegen"] => codegen::run(&root, false),
        ["codegen", "--check"] => codegen::run(&root, true),
        ["layers"] => layers::run(&root),
        ["licences"] => licences::run(&root),
        ["conformance", rest @ ..] => conformance::run(&root, rest),
        ["settings"] => settings::run(&root, false),
        ["settings", "--check"] => settings::run(&root, true),
        ["tidy"] => tidy::run(&root),
        _ => bail!("{USAGE}"),
    }
}

fn root() -> Result<PathBuf> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2);
    Ok(root
        .context("the crate is not in the workspace")?
        .to_path_buf())
}

fn fix(root: &Path) -> Result<()> {
    codegen::run(root, false)?;
    settings::run(root, false)?;
    // Update the other lock files after our dependencies have changed. CI does not change them.
    for manifest in &workspaces::WORKSPACES[1..] {
        cargo(
            root,
            &["update", "--workspace", "--manifest-path", manifest],
        )?;
    }
    cargo(&root.join("sim/guest"), &["fmt"])?;
    cargo(root, &["fmt", "--all"])?;
    cargo(
        root,
        &[
            "clippy",
            "--workspace",
            "--all-targets",
            "--fix",
            "--allow-dirty",
            "--allow-staged",
        ],
    )
}

fn cargo(root: &Path, args: &[&str]) -> Result<()> {
    command(root, env!("CARGO"), args)
}

/// A command without the variables that `cargo run` has set for xtask. Cargo builds ring again when
/// they change, and with it the program.
fn as_from_a_shell(program: &str) -> Command {
    let mut command = Command::new(program);
    for (name, _) in std::env::vars_os() {
        if name == "CARGO_MANIFEST_DIR" || name.as_encoded_bytes().starts_with(b"CARGO_PKG_") {
            command.env_remove(name);
        }
    }
    command
}

/// Runs a program in the root folder.
fn command(root: &Path, program: &str, args: &[&str]) -> Result<()> {
    let status = as_from_a_shell(program)
        .args(args)
        .current_dir(root)
        .status()
        .with_context(|| format!("{program} cannot be started"))?;
    if !status.success() {
        bail!(
            "`{} {}` failed ({status})",
            program.rsplit('/').next().unwrap_or(program),
            args.join(" ")
        );
    }
    Ok(())
}
