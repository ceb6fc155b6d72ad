//! The counts so far, the next trials, and the file that keeps them.
//!
//! The counts depend only on the program, the options and the number of seeds. They do not depend on
//! threads or interruptions: trials are counted in the order of their seeds, and which bugs run together
//! is decided only between rounds.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::{self, ErrorKind};
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::trial::{Effect, Job, Trial};
use crate::cli::SimError;
use crate::failure::replace;

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct State {
    /// The checksum of the program for which the counts hold.
    program: u32,
    pub commit: String,
    pub start: u64,
    /// A bug gets no more seeds after so many finds.
    pub finds_max: u64,
    /// The number of seeds that are counted.
    pub seeds: u64,
    pub control: Vec<(u64, String)>,
    pub tallies: BTreeMap<String, Tally>,
    /// The value of `seeds` at which this round ends.
    round_end: u64,
    /// The bugs that run together in this round.
    together: Vec<String>,
}

/// The counts for one bug.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tally {
    /// The seeds that it got. Those that fail without it are left out.
    pub seeds: u64,
    /// How many of them reached its place.
    pub reached: u64,
    /// How many of these runs it changed.
    pub changed: u64,
    /// How many of these broke each invariant.
    pub broken: BTreeMap<String, u64>,
    /// The first find.
    pub first: Option<Find>,
}

/// A seed that finds a bug.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Find {
    /// The seed.
    pub seed: u64,
    /// The number of seeds that the bug has got, with this one.
    pub after: u64,
    /// The id of the broken invariant.
    pub invariant: String,
}

impl Tally {
    /// The number of seeds that found the bug.
    #[must_use]
    pub fn finds(&self) -> u64 {
        self.broken.values().sum()
    }
}

impl State {
    pub fn new<'a>(
        program: u32,
        commit: String,
        start: u64,
        finds_max: u64,
        bugs: impl Iterator<Item = &'a str>,
    ) -> State {
        State {
            program,
            commit,
            start,
            finds_max,
            seeds: 0,
            control: Vec::new(),
            tallies: bugs.map(|it| (it.to_owned(), Tally::default())).collect(),
            round_end: 0,
            together: Vec::new(),
        }
    }

    /// The state in the file if it is of the same program, or else this one. The text tells the user which.
    pub fn resume(self, path: &Path) -> Result<(State, String), SimError> {
        let saved = std::fs::read(path).and_then(|bytes| {
            serde_json::from_slice::<State>(&bytes)
                .map_err(|error| io::Error::other(format!("{error}; delete it to start anew")))
        });
        let file = path.display();
        match saved {
            Ok(saved) if saved.program == self.program => {
                let news = format!("going on after the {} seeds in {file}\n", saved.seeds);
                Ok((saved, news))
            }
            Ok(_) => Ok((self, format!("starting anew: {file} is of another build\n"))),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok((self, String::new())),
            Err(error) => Err(SimError::File(path.to_path_buf(), error)),
        }
    }

    pub fn save(&self, path: &Path) -> Result<(), SimError> {
        let text = serde_json::to_string(self).expect("maps, lists and scalars");
        replace(path, &text)
    }

    /// The bugs that get more seeds.
    pub fn open(&self) -> impl Iterator<Item = (&String, &Tally)> {
        (self.tallies.iter()).filter(|(_, tally)| tally.finds() < self.finds_max)
    }

    /// Whether another seed is of use. A state without bugs is a control, which always wants more.
    pub fn wants_seeds(&self) -> bool {
        self.tallies.is_empty() || self.open().next().is_some()
    }

    /// Begins a round if the last one is over. Returns the value of `seeds` at which the round ends.
    pub fn round(&mut self) -> u64 {
        if self.seeds == self.round_end {
            // The first rounds are short, because they teach most about the bugs.
            self.round_end += (self.seeds / 4).clamp(4, 1_000);
            let quiet = self.open().filter(|(_, it)| it.changed * 8 <= it.reached);
            let mut quiet: Vec<_> = quiet.collect();
            quiet.sort_by_key(|(_, it)| Reverse(it.changed * 1_000 / (it.reached + 1)));
            self.together = quiet.into_iter().map(|(name, _)| name.clone()).collect();
        }
        self.round_end
    }

    /// The job for a seed of this round. A bug that runs alone cannot affect others, so it is left out
    /// as soon as it has enough finds.
    pub fn job(&self, seed: u64) -> Job {
        let open = self.open().map(|(name, _)| name);
        let alone = open.filter(|name| !self.together.contains(name));
        Job {
            seed,
            alone: alone.cloned().collect(),
            together: self.together.clone(),
        }
    }

    /// The seed whose trial must be counted next.
    pub fn next_seed(&self) -> u64 {
        self.start + self.seeds
    }

    /// Counts the trial of the next seed. Returns a line for each first find, or for a failed control.
    pub fn count(&mut self, trial: &Trial) -> String {
        let seed = self.next_seed();
        self.seeds += 1;
        let effects = match trial {
            Trial::Reached(effects) => effects,
            Trial::ControlFailed(detail) => {
                self.control.push((seed, detail.clone()));
                return format!("control: seed {seed:#x}: {detail}\n");
            }
        };
        let mut news = String::new();
        for (name, tally) in self
            .tallies
            .iter_mut()
            .filter(|(_, it)| it.finds() < self.finds_max)
        {
            tally.seeds += 1;
            let Some(effect) = effects.get(name) else {
                continue;
            };
            tally.reached += 1;
            tally.changed += u64::from(*effect != Effect::Nothing);
            if let Effect::Found { invariant, detail } = effect {
                *tally.broken.entry(invariant.clone()).or_default() += 1;
                if tally.first.is_none() {
                    let _ = writeln!(news, "{name}: seed {seed:#x}: {detail}");
                    tally.first = Some(Find {
                        seed,
                        after: tally.seeds,
                        invariant: invariant.clone(),
                    });
                }
            }
        }
        news
    }
}
