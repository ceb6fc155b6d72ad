//! Runs all checks of CI, beginning with `cargo test`. Changes no files.

use std::path::Path;
use std::process::{Child, Stdio};
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Result, bail, ensure};

use crate::{bench, cargo, codegen, command, layers, licences, simulator, tidy};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Extent {
    /// All checks.
    Full,
    /// Only `cargo test`, the lints, and the checks of files.
    Quick,
}

/// Features that are off by default. They change no dependency, so nothing is built twice.
const FEATURES: &str = "--features ottla-server/otlp";

/// Crates whose tests find planted bugs, in `tests/mutants.rs`.
const HUNTERS: &[&str] = &[
    "ottla-client",
    "ottla-controller",
    "ottla-group",
    "ottla-metadata",
    "ottla-partition",
    "ottla-raft",
    "ottla-records",
    "ottla-share",
    "ottla-state-machine",
    "ottla-storage",
];

/// A planted bug is on for the whole process, so tests of this name run without the others.
const ALONE: &str = "each_planted_bug_shows";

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
    ("GRP-absent", "sim/seeds/9200b3c.toml"),
    ("GRP-absent/b", "sim/seeds/absent-reload.toml"),
    ("GRP-deposed", "sim/seeds/5d4.toml"),
    ("JRN-marker", "sim/seeds/lost-journal.toml"),
    ("JRN-parts/c", "sim/seeds/journal-grows.toml"),
    ("JRN-slot", "sim/seeds/9401316.toml"),
    ("JRN-zeros", "sim/seeds/journal-zeros.toml"),
    ("MOV-resigns", "sim/seeds/34c.toml"),
    ("MOV-stop", "sim/seeds/a21033d.toml"),
    ("REP-cut-off", "sim/seeds/cut-off-leader.toml"),
    ("REP-cut-off/e", "sim/seeds/cut-off-metadata.toml"),
    ("REP-cut-off/f", "sim/seeds/cut-off-follower.toml"),
    ("REP-unreachable", "sim/seeds/unreachable-leader.toml"),
    ("REP-unreachable/b", "sim/seeds/slow-links.toml"),
    ("REP-unreachable/c", "sim/seeds/lone-follower.toml"),
    ("STO-01/huge", "sim/seeds/huge-sync.toml"),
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
    ("OWN-hung-disk/report", "sim/seeds/late-hang-report.toml"),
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

/// The program for the tests with other clients. Optimizing its last crate takes half of the build.
const RELEASE_BUILD: &str = "build --quiet --release -p ottla-server --no-default-features \
    --config profile.release.package.ottla-server.opt-level=1";

/// Cargo reads the compiler flags from the folder in which it runs.
const GUEST: &str = "sim/guest";
const GUEST_TESTS: &str = "test --quiet --locked --all-features";

/// With `from`, skips the steps before the one of this name.
pub(crate) fn run(root: &Path, extent: Extent, from: Option<&str>) -> Result<()> {
    let start = Instant::now();
    let mut steps = Steps { from };
    steps.run("tests", || words(root, "test"))?;
    steps.run("layers", || layers::run(root))?;
    steps.run("licences", || licences::run(root))?;
    steps.run("tidy", || tidy::run(root))?;
    steps.run("codegen", || codegen::run(root, true))?;
    steps.run("format", || words(root, "fmt --all --check"))?;
    steps.run("script lints", || command(root, "bash", &[".ci/lint/run"]))?;
    // A build often has work for only one core.
    let mut early = (extent == Extent::Full)
        .then(|| InIdleTime::start(root, RELEASE_BUILD))
        .flatten();
    steps.run("lints", || {
        let targets = "--all-targets --test conformance";
        words(
            root,
            &format!("clippy --quiet --workspace {FEATURES} {targets} -- -D warnings"),
        )
    })?;
    steps.run("fuzz targets", || fuzz_targets(root))?;
    if extent == Extent::Full {
        steps.run("mutants", || tests_with_features(root))?;
        steps.run("release build", || {
            InIdleTime::wait(&mut early)?;
            words(root, RELEASE_BUILD)
        })?;
        // Real clients wait most of the time, so all further builds run beside them.
        let mut early = InIdleTime::start(root, simulator::BUILD);
        let guest_build = format!("{GUEST_TESTS} --no-run");
        let mut early_guest = InIdleTime::start(&root.join(GUEST), &guest_build);
        steps.run("outside", || command(root, "bash", &["tests/run.sh"]))?;
        InIdleTime::wait(&mut early)?;
        std::thread::scope(|scope| {
            let check = || timed("models", || simulator::models(root));
            let models = steps.includes("models").then(|| scope.spawn(check));
            let simulated = simulations(root, &mut steps, &mut early_guest);
            let checked = models.map_or(Ok(()), |it| it.join().expect("a step does not panic"));
            checked.and(simulated)
        })?;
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

/// The steps that run beside the models.
fn simulations(root: &Path, steps: &mut Steps, early_guest: &mut Option<InIdleTime>) -> Result<()> {
    let simulate = |line: &str| simulator::run(root, &line.split(' ').collect::<Vec<_>>());
    steps.run("simulator", || simulate("gate --threads 2"))?;
    steps.run("scoreboard", || {
        for (bug, scenario) in SCENARIO_BUGS {
            simulator::must_find(root, scenario, bug)?;
        }
        let options = "--finds 1 --seeds 500 --no-misses --threads 2";
        simulate(&format!("scoreboard {options} --only {EASY_BUGS}"))
    })?;
    steps.run("determinism", || simulate("meta --seed 7"))?;
    steps.run("benchmarks", || bench::in_ci(root))?;
    steps.run("turmoil and madsim", || {
        InIdleTime::wait(early_guest)?;
        words(&root.join(GUEST), "fmt --check")?;
        words(&root.join(GUEST), GUEST_TESTS)
    })?;
    steps.run("hunt", || {
        // What it finds was there before: it is reported, and decides nothing.
        if let Err(error) = simulate("hunt --for 15s --threads 2") {
            eprintln!("   new failures, see above; CI does not fail for them: {error:#}");
        }
        Ok(())
    })
}

/// Runs the tests that need a feature: those that find planted bugs, and those of traces.
fn tests_with_features(root: &Path) -> Result<()> {
    hunters_are_known(root)?;
    let planted = HUNTERS.iter().chain(&["ottla-broker"]);
    let planted: String = planted.map(|name| format!(",{name}/mutants")).collect();
    let test = format!(
        "test --quiet --no-fail-fast --workspace {FEATURES},ottla-sim/planted-tests{planted}"
    );
    words(root, &format!("{test} --test mutants --test traces"))?;
    words(root, &format!("{test} --test hostile {ALONE}"))?;
    words(
        root,
        &format!("test --quiet -p ottla-client --features mutants --lib {ALONE}"),
    )
}

/// The list must contain every crate with a `tests/mutants.rs`.
fn hunters_are_known(root: &Path) -> Result<()> {
    for entry in std::fs::read_dir(root.join("crates"))? {
        let entry = entry?;
        let name = format!("ottla-{}", entry.file_name().to_string_lossy());
        let judges = entry.path().join("tests/mutants.rs").exists();
        if judges != HUNTERS.contains(&name.as_str()) {
            bail!("{name}: tests/mutants.rs and the list in crates/xtask/src/ci.rs disagree");
        }
    }
    Ok(())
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

/// Cargo with the lowest priority. Its result is not read: the step that needs it runs the same command again.
struct InIdleTime(Child);

impl InIdleTime {
    fn start(root: &Path, line: &str) -> Option<InIdleTime> {
        let mut command = crate::as_from_a_shell("nice");
        command.args(["-n", "19", env!("CARGO")]);
        command.args(line.split_whitespace()).current_dir(root);
        command.stdout(Stdio::null()).stderr(Stdio::null());
        command.spawn().ok().map(InIdleTime)
    }

    fn wait(started: &mut Option<InIdleTime>) -> Result<()> {
        if let Some(started) = started {
            started.0.wait()?;
        }
        Ok(())
    }
}

impl Drop for InIdleTime {
    fn drop(&mut self) {
        // It may have ended.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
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
