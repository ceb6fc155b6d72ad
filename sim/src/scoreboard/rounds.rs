//! Gives trials to workers, and counts their results in the order of the seeds.

use std::collections::BTreeMap;
use std::sync::Mutex;

use super::state::State;
use super::trial::{Job, Trial};
use crate::cli::SimError;

/// Runs until `state` has `seeds` seeds, no bug needs more, or `is_over`. Each worker gets a thread.
/// `after_seed` gets the state and the news of the seed.
pub(super) fn run(
    state: &mut State,
    seeds: u64,
    workers: &mut [impl FnMut(&Job) -> Result<Trial, SimError> + Send],
    is_over: impl Fn() -> bool + Sync,
    mut after_seed: impl FnMut(&State, &str) -> Result<(), SimError> + Send,
) -> Result<(), SimError> {
    while state.seeds < seeds && state.wants_seeds() && !is_over() {
        let end = state.start + state.round().min(seeds);
        let round = Mutex::new(Round {
            left: state.next_seed()..end,
            state: &mut *state,
            early: BTreeMap::new(),
            after_seed: &mut after_seed,
        });
        let round = || round.lock().expect("no thread has panicked");
        let take = || if is_over() { None } else { round().take() };
        std::thread::scope(|scope| {
            let threads = workers.iter_mut().map(|worker| {
                scope.spawn(|| {
                    while let Some(job) = take() {
                        let done = worker(&job).and_then(|trial| round().add(job.seed, trial));
                        done.inspect_err(|_| round().left = 0..0)?;
                    }
                    Ok(())
                })
            });
            let threads: Vec<_> = threads.collect();
            (threads.into_iter()).try_for_each(|it| it.join().expect("no thread has panicked"))
        })?;
    }
    Ok(())
}

struct Round<'a, F> {
    state: &'a mut State,
    /// The seeds that no worker has taken.
    left: std::ops::Range<u64>,
    /// Trials that have ended before the trial of a lower seed.
    early: BTreeMap<u64, Trial>,
    after_seed: F,
}

impl<F: FnMut(&State, &str) -> Result<(), SimError>> Round<'_, F> {
    fn take(&mut self) -> Option<Job> {
        let seed = self.left.next().filter(|_| self.state.wants_seeds())?;
        Some(self.state.job(seed))
    }

    fn add(&mut self, seed: u64, trial: Trial) -> Result<(), SimError> {
        self.early.insert(seed, trial);
        while self.state.wants_seeds()
            && let Some(trial) = self.early.remove(&self.state.next_seed())
        {
            let news = self.state.count(&trial);
            (self.after_seed)(self.state, &news)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Barrier, Condvar};

    use super::super::trial::Effect;
    use super::*;

    const BUGS: [&str; 4] = ["always", "masked", "never", "seventh"];

    fn new(program: u32, bugs: &[&str]) -> State {
        State::new(program, "abc".to_owned(), 100, 10, bugs.iter().copied())
    }

    /// Seed 102 fails with nothing planted. One bug hides another in its group, so that the counts show
    /// any difference of the groups.
    fn trial(job: &Job) -> Result<Trial, SimError> {
        if job.seed == 102 {
            return Ok(Trial::ControlFailed("R1".to_owned()));
        }
        let is_masked = job.together.iter().any(|it| it == "always");
        let effects = job.alone.iter().chain(&job.together).map(|name| {
            let found = Effect::Found {
                invariant: format!("L{}", job.seed % 2),
                detail: String::new(),
            };
            let effect = match name.as_str() {
                "always" => found,
                "seventh" if job.seed.is_multiple_of(7) => found,
                "masked" if !is_masked => Effect::Unnoticed,
                _ => Effect::Nothing,
            };
            (name.clone(), effect)
        });
        Ok(Trial::Reached(effects.collect()))
    }

    fn in_one_go(bugs: &[&str], seeds: u64) -> State {
        let mut state = new(1, bugs);
        run(&mut state, seeds, &mut [trial], || false, |_, _| Ok(())).unwrap();
        state
    }

    #[test]
    fn a_bug_runs_until_its_tenth_find_and_a_failed_control_does_not_count() {
        let state = in_one_go(&BUGS, 200);
        let counts = BUGS.map(|name| {
            let it = &state.tallies[name];
            let first = it.first.as_ref().map(|first| (first.seed, first.after));
            (it.seeds, it.changed, it.finds(), first)
        });
        let expected = [
            (10, 10, 10, Some((100, 1))),
            (199, 196, 0, None),
            (199, 0, 0, None),
            (68, 10, 10, Some((105, 5))),
        ];
        assert_eq!(counts, expected);
        assert_eq!(state.control, [(102, "R1".to_owned())]);
        assert_eq!(in_one_go(&["always"], 200).seeds, 11);
    }

    #[test]
    fn a_control_without_bugs_runs_all_its_seeds() {
        let state = in_one_go(&[], 30);
        assert_eq!(state.seeds, 30);
        assert_eq!(state.control, [(102, "R1".to_owned())]);
    }

    #[test]
    fn the_order_in_which_trials_end_changes_nothing() {
        for bugs in [&BUGS[..], &["always"]] {
            // Seed 100 waits until the other thread has delivered 101 and 102. Seed 110 is the tenth
            // find of a bug, and 111 is under way by then.
            let (both, highest, raised) = (Barrier::new(2), Mutex::new(0), Condvar::new());
            let worker = |job: &Job| {
                let mut seen = highest.lock().unwrap();
                *seen = job.seed.max(*seen);
                raised.notify_all();
                drop(raised.wait_while(seen, |seen| job.seed == 100 && *seen < 103));
                if [110, 111].contains(&job.seed) {
                    both.wait();
                }
                trial(job)
            };
            let mut state = new(1, bugs);
            run(&mut state, 90, &mut [worker; 2], || false, |_, _| Ok(())).unwrap();
            assert_eq!(state, in_one_go(bugs, 90));
        }
    }

    #[test]
    fn a_run_goes_on_from_its_file_unless_the_program_has_changed() {
        let dir = std::env::temp_dir().join(format!("scoreboard-{}", std::process::id()));
        let path = dir.join("state.json");
        for last in 100..130 {
            let (mut state, _) = new(1, &BUGS).resume(&path).unwrap();
            assert_eq!(state.next_seed(), last);
            let dies = |job: &Job| match job.seed > last {
                true => Err(SimError::Seeds),
                false => trial(job),
            };
            run(
                &mut state,
                90,
                &mut [dies],
                || false,
                |it, _| it.save(&path),
            )
            .unwrap_err();
        }
        assert_eq!(new(1, &BUGS).resume(&path).unwrap().0, in_one_go(&BUGS, 30));
        assert_eq!(new(2, &BUGS).resume(&path).unwrap().0, new(2, &BUGS));
        std::fs::write(&path, "{").unwrap();
        let refused = new(1, &BUGS).resume(&path).unwrap_err().to_string();
        assert!(refused.ends_with("delete it to start anew"), "{refused}");
        std::fs::remove_dir_all(dir).unwrap();
    }

    #[test]
    fn no_seed_begins_when_the_time_is_over() {
        let (mut state, seeds) = (new(1, &BUGS), Mutex::new(0));
        let after_seed = |state: &State, _: &str| {
            *seeds.lock().unwrap() = state.seeds;
            Ok(())
        };
        let is_over = || *seeds.lock().unwrap() >= 6;
        run(&mut state, 90, &mut [trial], is_over, after_seed).unwrap();
        assert_eq!(state, in_one_go(&BUGS, 6));
    }
}
