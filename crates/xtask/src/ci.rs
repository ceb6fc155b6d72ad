//! Runs the checks of CI, beginning with `cargo test`. Changes no files.
//!
//! CI builds the workspace once, without optimization, and runs a sample of each kind of check on
//! that build. `cargo xtask ci all` runs all of them, on optimized builds.

use std::path::Path;
use std::process::Stdio;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Result, bail, ensure};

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

/// Planted bugs that few seeds find. If the swarm misses one, a fault or a check has gone silent.
const EASY_BUGS: &str = "CMP-08,CMP-20,CON-26,CON-29,CON-39,DEF-read,DEF-settle,\
    GRP-02,JRN-floor,OTT-i,OWN-b100176/b,OWN-moving-start/b,REP-01,REP-06,REP-15,\
    REP-ahead/b,REP-ahead/g,SEC-f,\
    SHR-02,STO-18,STO-35,TXN-01,TXN-06,TXN-42,WIR-06,WIR-no-max,WIR-trusted-header";

/// Planted bugs that the swarm finds late or never, and the kept scenario that finds each.
const SCENARIO_BUGS: &[(&str, &str)] = &[
    ("DEF-written", "sim/seeds/deferred-written.toml"),
    ("FET-prepared", "sim/seeds/fetch-turns.toml"),
    ("FET-unsynced", "sim/seeds/fetch-unsynced.toml"),
    ("GRP-absent/b", "sim/seeds/absent-reload.toml"),
    ("GRP-deposed", "sim/seeds/5d4.toml"),
    ("JRN-blanks-replace-groups", "sim/seeds/journal-blanks.toml"),
    ("JRN-marker", "sim/seeds/lost-journal.toml"),
    ("JRN-parts/c", "sim/seeds/journal-grows.toml"),
    ("JRN-slot", "sim/seeds/9401316.toml"),
    ("MOV-resigns", "sim/seeds/34c.toml"),
    ("MOV-stop", "sim/seeds/a21033d.toml"),
    (
        "OBJ-adopts-at-once",
        "sim/seeds/objects-early-adoption.toml",
    ),
    ("OBJ-forgets-doubts", "sim/seeds/objects-copied-disks.toml"),
    ("OBJ-forgets-overtaken-producers", "sim/seeds/2719c53.toml"),
    ("OBJ-skips-unasked", "sim/seeds/objects-expired-chunk.toml"),
    (
        "OBJ-sweeps-without-proof",
        "sim/seeds/objects-copied-disks.toml",
    ),
    (
        "OBJ-trusts-acknowledgements",
        "sim/seeds/objects-hollow-store.toml",
    ),
    (
        "REP-committed-tail-is-deleted",
        "sim/seeds/old-disk-leads-alone.toml",
    ),
    (
        "REP-old-disk-is-trusted",
        "sim/seeds/old-disk-with-a-fuller.toml",
    ),
    ("REP-cut-off", "sim/seeds/cut-off-metadata.toml"),
    ("REP-cut-off/e", "sim/seeds/cut-off-metadata.toml"),
    ("REP-cut-off/f", "sim/seeds/cut-off-follower.toml"),
    ("REP-stale-end", "sim/seeds/stale-end.toml"),
    ("REP-stale-range", "sim/seeds/stale-end.toml"),
    ("REP-unreachable", "sim/seeds/unreachable-leader.toml"),
    ("REP-unreachable/b", "sim/seeds/slow-links.toml"),
    ("REP-unreachable/c", "sim/seeds/lone-follower.toml"),
    ("STO-01/huge", "sim/seeds/huge-sync.toml"),
    ("STO-deleted-producers", "sim/seeds/deep-truncation.toml"),
    ("TXN-deposed", "sim/seeds/deposed-commit.toml"),
    ("OWN-150f", "sim/seeds/150f.toml"),
    ("OWN-382", "sim/seeds/382.toml"),
    ("OWN-48/b", "sim/seeds/9801071.toml"),
    ("OWN-815412c", "sim/seeds/815412c.toml"),
    ("OWN-8e35d6", "sim/seeds/8e35d6.toml"),
    ("OWN-b100176", "sim/seeds/emptied-segments.toml"),
    ("OWN-b100176/c", "sim/seeds/damaged-then-deleted.toml"),
    ("OWN-unsynced-state", "sim/seeds/killed-deletion.toml"),
    ("OWN-unsynced-state/b", "sim/seeds/killed-compaction.toml"),
    ("OWN-deleted-marker", "sim/seeds/deleted-marker.toml"),
    ("OWN-first-start", "sim/seeds/first-start.toml"),
    ("OWN-opens-late", "sim/seeds/opens-late.toml"),
    ("OWN-8c6c5d", "sim/seeds/8c6c5d.toml"),
    ("OWN-9700a7d", "sim/seeds/9700a7d.toml"),
    ("OWN-hung-disk", "sim/seeds/hung-upkeep.toml"),
    ("OWN-hung-disk/f", "sim/seeds/hung-upkeep.toml"),
    ("OWN-hung-disk/all", "sim/seeds/all-disks-hang.toml"),
    ("OWN-hung-disk/late", "sim/seeds/late-hang.toml"),
    ("OWN-hung-disk/deaf", "sim/seeds/long-hang.toml"),
    ("OWN-paused", "sim/seeds/paused-controller.toml"),
    ("OWN-producers/d", "sim/seeds/idle-producers.toml"),
    ("OWN-fetch-limit", "sim/seeds/fetch-limits.toml"),
    ("OWN-passed-over", "sim/seeds/fetch-limits.toml"),
    ("OWN-passed-over/b", "sim/seeds/46.toml"),
    ("OWN-searches/c", "sim/seeds/a0.toml"),
    ("OWN-zero-limit", "sim/seeds/fetch-limits.toml"),
    ("SHR-clock", "sim/seeds/sleeping-queue.toml"),
    ("SHR-stopping", "sim/seeds/950223b.toml"),
];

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
    steps.run("models", || simulator::models(root))?;
    steps.run("simulator", || simulate("gate --threads 2"))?;
    steps.run("scoreboard", || {
        for (bug, scenario) in SCENARIO_BUGS {
            simulator::must_find(root, scenario, bug)?;
        }
        let options = "--finds 1 --seeds 500 --no-misses --threads 2";
        simulate(&format!("scoreboard {options} --only {EASY_BUGS}"))
    })?;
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
