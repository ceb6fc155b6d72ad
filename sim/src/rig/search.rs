//! Runs a test with many seeds, and shrinks and describes the first failure.

use std::fmt;
use std::path::Path;
use std::time::{Duration, Instant};

use super::Rig;
use super::faults::Scheduled;
use crate::oracles::{Violation, name_of};
use crate::progress::Progress;
use crate::recording::{Recorder, Recording};
use crate::run::topic_names;
use crate::view::{Explained, View};
use crate::{panics, shrink};

/// Stands for an invariant when the test or a service has failed.
pub(super) const ASSERTION: &str = "assertion";

/// How often a test runs again to shrink its failure, at most.
const SHRINK_RUNS_MAX: u32 = 30;

/// Runs `test` once for each seed. The same seed gives the same run.
///
/// After a failure, `test` runs up to 31 more times: with fewer faults, and then with a recording.
/// So it must keep nothing from one run to the next. The runs with fewer faults show their progress
/// on stderr, and have [a time limit](Rig::shrink_for). Whether a seed fails does not depend on it.
///
/// # Panics
/// If the test or a service panics, or a broker breaks an invariant. The message has the seed, the
/// faults that the failure needs, and the path of a page with that run, in the directory `failures`.
#[track_caller]
pub fn check(seeds: impl IntoIterator<Item = u64>, test: impl Fn(&mut Rig)) {
    let Some(found) = find(seeds, &test) else {
        return;
    };
    let (before, limit) = (found.faults.len(), found.shrink_time);
    let (found, is_cut_short) = found.shrink(&test);
    let remark = match is_cut_short {
        true => format!(", until the limit of {limit:?}; `shrink_for` raises it"),
        false => String::new(),
    };
    let explained = found.explain(&test);
    // The thread of a test has the test's name.
    let name = std::thread::current()
        .name()
        .unwrap_or("test")
        .replace("::", "-");
    let page = Path::new("failures").join(format!("{name}-{}.html", found.seed));
    let page = match crate::failure::write(&page, &explained.page()) {
        Ok(()) => (std::path::absolute(&page).unwrap_or(page).display()).to_string(),
        Err(error) => format!("the page was not saved: {error}"),
    };
    let (after, command) = (found.faults.len(), &explained.view().command);
    let history = found
        .invariant()
        .map_or(String::new(), |_| explained.history());
    panic!(
        "{found}shrunk: {before} -> {after} faults{remark}\n{history}repeat: {command}\nopen:   {page}"
    );
}

/// Returns the failure of the first seed that has one. It is not shrunk.
pub fn find(seeds: impl IntoIterator<Item = u64>, test: impl Fn(&mut Rig)) -> Option<Found> {
    let mut seeds = seeds.into_iter();
    seeds.find_map(|seed| run(&mut Rig::new(seed), &test))
}

/// A run that has failed.
#[derive(Clone, Debug)]
pub struct Found {
    /// The seed.
    pub seed: u64,
    /// What happened.
    pub words: String,
    /// The faults of the run in words, each with its simulated time.
    pub faults: Vec<String>,
    violation: Violation,
    schedule: u64,
    planned: Vec<Scheduled>,
    shrink_time: Duration,
}

impl Found {
    /// The invariant that the brokers have broken, such as `R10`. `None` if the test or a service
    /// has failed.
    #[must_use]
    pub fn invariant(&self) -> Option<&'static str> {
        Some(self.violation.invariant).filter(|id| *id != ASSERTION)
    }

    /// Leaves out the faults that the failure does not need. That shifts all later events, and can
    /// hide a race. So a second round gives each try three schedules.
    /// Also returns whether the time limit has prevented a run.
    fn shrink(mut self, test: &impl Fn(&mut Rig)) -> (Found, bool) {
        let (begun, mut progress) = (Instant::now(), Progress::new());
        let (seed, before, limit) = (self.seed, self.faults.len(), self.shrink_time);
        progress.print(&format!(
            "seed {seed} fails with {before} faults; shrinking for up to {limit:?}\n"
        ));
        let mut is_cut_short = false;
        let mut runs = (0..SHRINK_RUNS_MAX).take_while(|_| {
            is_cut_short = begun.elapsed() >= limit;
            !is_cut_short
        });
        for schedules in [1, 3] {
            shrink::thin(self.planned.len(), schedules == 1, |part| {
                let mut fewer = self.planned.clone();
                fewer.drain(part);
                let smaller = (0..schedules).zip(&mut runs).find_map(|(step, done)| {
                    progress.update(|seconds| {
                        let now = self.faults.len();
                        format!(
                            "seed {seed}: {before} -> {now} faults after {done} runs and {seconds:.0} s"
                        )
                    });
                    let schedule = self.schedule.wrapping_add(step << 32);
                    let mut rig = Rig::again(self.seed, schedule, fewer.clone());
                    run(&mut rig, test).filter(|it| it.cause() == self.cause())
                });
                let Some(smaller) = smaller else { return false };
                // The run can end before its last faults, but `thin` counts on them.
                self = Found {
                    planned: fewer,
                    ..smaller
                };
                true
            });
        }
        (self, is_cut_short)
    }

    /// The invariant, and the place in the code if it was a panic.
    fn cause(&self) -> (&str, Option<&str>) {
        let Violation { invariant, detail } = &self.violation;
        (invariant, detail.rsplit_once(" (at ").map(|it| it.1))
    }

    fn explain(&self, test: &impl Fn(&mut Rig)) -> Explained {
        let mut rig = Rig::again(self.seed, self.schedule, self.planned.clone());
        let recorder = Recorder::start_with_evidence(&mut rig.world);
        assert!(
            run(&mut rig, test).is_some(),
            "{self}This run has passed when it was repeated. \
             The test must not use real time, real randomness, or anything of an earlier run."
        );
        let evidence = Recorder::take_evidence();
        let mut recording = recorder.finish(&rig.world, true);
        recording.topics = topic_names(&rig.checks);
        let view = View {
            recording,
            seed: self.seed,
            violation: Some(self.violation.clone()),
            command: format!("check([{}], ..)", self.seed),
            scenario: None,
        };
        Explained::new(view, &evidence)
    }
}

impl fmt::Display for Found {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Found { seed, words, .. } = self;
        match self.invariant() {
            None => writeln!(f, "FAIL in the test or a service  seed {seed}\n  {words}")?,
            Some(id) => writeln!(
                f,
                "FAIL {} {id}  seed {seed}\n  {words}\n  \
                 The brokers have broken an invariant. Please report this as a bug of Ottla.",
                name_of(id)
            )?,
        }
        for (number, fault) in self.faults.iter().enumerate() {
            writeln!(f, "{:>4}  {fault}", number + 1)?;
        }
        Ok(())
    }
}

fn run(rig: &mut Rig, test: &impl Fn(&mut Rig)) -> Option<Found> {
    // Only the first run prints its panic, with a backtrace if the user wants one.
    if let Err(panic) = panics::catch(rig.faults.given.is_some(), || test(rig)) {
        // A rig also panics after a violation. Then that was first, and stays.
        let message = world::panic_message(&*panic);
        rig.checks.violated(ASSERTION, message + &panics::place());
    }
    let violation = rig.checks.violation()?;
    let names = Recording {
        topics: topic_names(&rig.checks),
        ..Recording::default()
    };
    let faults = (rig.machines.as_ref()).map(|it| rig.faults.words(&rig.world, &it.site));
    Some(Found {
        seed: rig.seed,
        words: names.in_words(&violation),
        faults: faults.unwrap_or_default(),
        violation,
        schedule: rig.world.seed(),
        planned: rig.faults.planned.clone(),
        shrink_time: rig.shrink_time,
    })
}
