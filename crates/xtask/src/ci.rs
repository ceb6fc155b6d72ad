//! Runs the checks of CI, beginning with `cargo test`. Changes no files.
//!
//! CI builds the workspace once, without optimization, and runs a sample of each kind of check on
//! that build. `cargo xtask ci all` runs all of them, on optimized builds.

use std::path::Path;
use std::process::Stdio;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Result, bail, ensure};

use crate::planted::Planted;
use crate::{as_from_a_shell, bench, cargo, codegen, command, layers, licences, simulator, tidy};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Extent {
    /// Only `cargo test`, the lints, and the checks of files.
    Quick,
    /// A sample of each kind of check.
    Sample,
    /// All checks.
    All,
}

/// Cargo reads the compiler flags from the folder in which it runs.
const GUEST: &str = "sim/guest";

/// With `from`, skips the steps before the one of this name.
pub(crate) fn run(root: &Path, extent: Extent, from: Option<&str>) -> Result<()> {
    let start = Instant::now();
    let mut steps = Steps { from };
    steps.run("tests", || tests(root, extent))?;
    steps.run("layers", || layers::run(root))?;
    steps.run("licences", || licences::run(root))?;
    steps.run("tidy", || tidy::run(root))?;
    steps.run("codegen", || codegen::run(root, true))?;
    steps.run("format", || words(root, "fmt --all --check"))?;
    steps.run("script lints", || command(root, "bash", &[".ci/lint/run"]))?;
    match extent {
        Extent::Quick => lints(root, &mut steps)?,
        Extent::Sample => sample(root, &mut steps)?,
        Extent::All => all(root, &mut steps)?,
    }
    if let Some(name) = steps.from {
        bail!("there is no step `{name}`: give a name that CI prints after `==`");
    }
    eprintln!("== all: {:.0} s", start.elapsed().as_secs_f64());
    Ok(())
}

/// Runs all tests with new cases for the property tests.
pub(crate) fn properties(root: &Path) -> Result<()> {
    let seed = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs();
    eprintln!("To repeat this run: PROPTEST_RNG_SEED={seed} cargo test");
    let mut test = crate::as_from_a_shell(env!("CARGO"));
    test.args(["test", "--no-fail-fast"]).current_dir(root);
    let status = test.env("PROPTEST_RNG_SEED", seed.to_string()).status()?;
    ensure!(status.success(), "tests fail with PROPTEST_RNG_SEED={seed}");
    Ok(())
}

fn tests(root: &Path, extent: Extent) -> Result<()> {
    let mut test = as_from_a_shell(env!("CARGO"));
    if extent == Extent::All {
        test.env("OTTLA_TESTS", "all");
    }
    let status = test.arg("test").current_dir(root).status()?;
    ensure!(status.success(), "`cargo test` failed ({status})");
    Ok(())
}

fn lints(root: &Path, steps: &mut Steps) -> Result<()> {
    steps.run("lints", || {
        let line = "clippy --quiet --workspace --all-targets --test conformance -- -D warnings";
        words(root, line)
    })?;
    steps.run("fuzz targets", || fuzz_targets(root))
}

/// The tests with other programs wait most of the time, so the other steps run beside them, with the
/// lowest priority.
fn sample(root: &Path, steps: &mut Steps) -> Result<()> {
    words(root, "test --quiet --no-run")?;
    let mut outside = as_from_a_shell("bash");
    outside.args(["tests/run.sh", "sample"]).current_dir(root);
    outside.env("OTTLA_BIN", simulator::target(root).join("debug/ottla"));
    let runs_outside = steps.includes("outside");
    if runs_outside {
        timed("conformance", || conformance(root))?;
    }
    std::thread::scope(|scope| {
        let outside = runs_outside.then(|| scope.spawn(|| timed_in_one_piece("outside", outside)));
        // On Linux this concerns the main thread and its children, and not the thread above.
        let mut renice = as_from_a_shell("renice");
        renice.args(["-n", "19", "-p", &std::process::id().to_string()]);
        let _ = renice.stdout(Stdio::null()).status();
        let others = lints(root, steps)
            .and_then(|()| steps.run("simulator", || simulator::sample(root)))
            .and_then(|()| steps.run("turmoil and madsim", || guests(root)));
        let outside = outside.map_or(Ok(()), |it| it.join().expect("a step does not panic"));
        others.and(outside)
    })
}

fn all(root: &Path, steps: &mut Steps) -> Result<()> {
    let simulate = |line: &str| simulator::run(root, &line.split(' ').collect::<Vec<_>>());
    lints(root, steps)?;
    steps.run("outside", || {
        words(
            root,
            "build --quiet --release -p ottla-server -p ottla-connect-server",
        )?;
        words(root, "build --quiet --release --example orders")?;
        command(root, "bash", &["tests/run.sh"])
    })?;
    steps.run("package", || {
        crate::offered::package(root, &["--allow-dirty"])
    })?;
    steps.run("semver", || crate::offered::semver(root))?;
    steps.run("models", || simulator::models(root))?;
    steps.run("guards", || simulator::guards(root))?;
    steps.run("walkthrough", || crate::walkthrough::run(root, false))?;
    steps.run("simulator", || simulate("gate --threads 2"))?;
    steps.run("planted tests", || Planted::write(root)?.test(&[]))?;
    steps.run("planted models", || Planted::write(root)?.models(&[]))?;
    steps.run("scoreboard", || Planted::write(root)?.scenarios())?;
    steps.run("benchmarks", || bench::in_ci(root))?;
    steps.run("turmoil and madsim", || guests(root))?;
    steps.run("hunt", || {
        // What it finds was there before: it is reported, and decides nothing.
        if let Err(error) = simulate("hunt --for 15s --threads 2") {
            eprintln!("   new failures, see above; this step does not fail for them: {error:#}");
        }
        Ok(())
    })
}

/// Runs before the other steps, because it needs cargo and an idle machine.
fn conformance(root: &Path) -> Result<()> {
    let mut run = as_from_a_shell("bash");
    run.args(["tests/run.sh", "conformance"]).current_dir(root);
    run.env("OTTLA_BIN", simulator::target(root).join("debug/ottla"));
    ensure!(run.status()?.success(), "a response differs from Kafka's");
    Ok(())
}

fn guests(root: &Path) -> Result<()> {
    words(&root.join(GUEST), "fmt --check")?;
    words(&root.join(GUEST), "test --quiet --locked --all-features")
}

/// The fuzz targets are a workspace of their own. They are only checked, because linking them needs
/// a C++ compiler, and running them a nightly compiler.
fn fuzz_targets(root: &Path) -> Result<()> {
    words(
        root,
        "check --quiet --locked --manifest-path fuzz/Cargo.toml --no-default-features",
    )
}

/// Runs cargo with the arguments in `line`.
fn words(root: &Path, line: &str) -> Result<()> {
    let args: Vec<&str> = line.split_whitespace().collect();
    cargo(root, &args)
}

struct Steps<'a> {
    from: Option<&'a str>,
}

impl Steps<'_> {
    fn includes(&mut self, name: &str) -> bool {
        self.from.take_if(|from| *from == name);
        self.from.is_none()
    }

    fn run(&mut self, name: &str, run: impl FnOnce() -> Result<()>) -> Result<()> {
        match self.includes(name) {
            true => timed(name, run),
            false => Ok(()),
        }
    }
}

fn timed(name: &str, run: impl FnOnce() -> Result<()>) -> Result<()> {
    eprintln!("== {name}");
    let start = Instant::now();
    run()?;
    eprintln!("   {name}: {:.1} s", start.elapsed().as_secs_f64());
    Ok(())
}

/// For a step that runs beside others: prints its output when it has ended.
fn timed_in_one_piece(name: &str, mut step: std::process::Command) -> Result<()> {
    let start = Instant::now();
    let output = step.output()?;
    let (out, err) = (&output.stdout, &output.stderr);
    let text = String::from_utf8_lossy(out) + String::from_utf8_lossy(err);
    let seconds = start.elapsed().as_secs_f64();
    eprintln!("== {name}\n{text}   {name}: {seconds:.1} s");
    ensure!(output.status.success(), "the step `{name}` failed");
    Ok(())
}
