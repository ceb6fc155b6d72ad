//! A model with bounds, and the planted bugs that it must find within them.

use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::path::{Path, PathBuf};

use stateright::Model;

use crate::run::{ALL_SEARCHES, Outcome, Verdict, check, take_panic, walk};
use crate::transcript::{Running, SCENARIO, Told, Transcript, Words, tell};

/// What the crate of a model offers. Those of several crates can be collected.
#[derive(Default)]
pub struct Models {
    pub scenarios: Vec<Scenario>,
    /// The same scenarios with a specification as the judge of each step, if the model has one.
    pub specified: Vec<Scenario>,
}

impl Models {
    /// `folder` is that of the crate.
    #[must_use]
    pub fn new(folder: &'static str, scenarios: impl IntoIterator<Item = Vec<Scenario>>) -> Models {
        let all = scenarios.into_iter().flatten();
        Models {
            scenarios: all.map(|it| Scenario { folder, ..it }).collect(),
            specified: Vec::new(),
        }
    }
}

impl FromIterator<Models> for Models {
    fn from_iter<I: IntoIterator<Item = Models>>(parts: I) -> Models {
        let mut all = Models::default();
        for part in parts {
            all.scenarios.extend(part.scenarios);
            all.specified.extend(part.specified);
        }
        all
    }
}

pub struct Scenario {
    pub name: &'static str,
    pub must_kill: &'static [&'static str],
    /// The number of random runs, if the bounds are too large to visit every state.
    pub walks: Option<u64>,
    /// Whether it is quick enough to run after each edit.
    pub is_small: bool,
    has_limit: bool,
    folder: &'static str,
    model: Box<dyn Subject>,
}

impl Scenario {
    pub fn new<M: Checkable>(name: &'static str, model: M) -> Scenario {
        let (words, unbounded) = (Words::default(), model.clone());
        Scenario::of(
            name,
            Box::new(Worded {
                model,
                unbounded,
                words,
            }),
        )
    }

    /// The same for a model that has words for its transcripts.
    pub fn told<M: Checkable + Told>(name: &'static str, model: M) -> Scenario {
        let (words, unbounded) = (
            Words {
                say: M::say,
                show: M::show,
            },
            model.unbounded(),
        );
        Scenario::of(
            name,
            Box::new(Worded {
                model,
                unbounded,
                words,
            }),
        )
    }

    fn of(name: &'static str, model: Box<dyn Subject>) -> Scenario {
        Scenario {
            name,
            must_kill: &[],
            walks: None,
            is_small: false,
            has_limit: true,
            folder: "",
            model,
        }
    }

    pub fn small(self) -> Scenario {
        Scenario {
            is_small: true,
            ..self
        }
    }

    pub fn kills(self, must_kill: &'static [&'static str]) -> Scenario {
        Scenario { must_kill, ..self }
    }

    pub fn by_walks(self, walks: u64) -> Scenario {
        Scenario {
            walks: Some(walks),
            ..self
        }
    }

    /// Visits every state, however long that takes.
    #[must_use]
    pub fn exhaustive(self) -> Scenario {
        Scenario {
            walks: None,
            has_limit: false,
            ..self
        }
    }

    #[must_use]
    pub fn bounds(&self) -> String {
        self.model.bounds()
    }

    /// Searches until a property is broken, or to the end.
    #[must_use]
    pub fn run(&self) -> Outcome {
        self.model.run(self.walks, self.has_limit, None)
    }

    /// Like [`Scenario::run`], but with a shortest counterexample. stateright reports the last one that it has met in
    /// a block of states, so this searches again with fewer steps.
    #[must_use]
    pub fn run_for_shortest(&self) -> Outcome {
        let mut outcome = self.run();
        while let Verdict::Broken { script, .. } = &outcome.verdict
            && let Some(fewer) = script.lines().count().checked_sub(1)
            && self.walks.is_none()
            && self.has_limit
            && let shorter @ Verdict::Broken { .. } =
                self.model.run(None, true, Some(fewer)).verdict
        {
            outcome.verdict = shorter;
        }
        outcome
    }

    /// Takes the steps in `script` from the start of this scenario.
    #[must_use]
    pub fn tell(&self, script: &str) -> Transcript {
        self.model.tell(script)
    }

    /// The story for the script of a [`Verdict`].
    #[must_use]
    pub fn counterexample(&self, script: &str) -> String {
        self.tell(&format!("{SCENARIO}{}\n{script}", self.name))
            .text
    }

    pub(crate) fn stories_folder(&self) -> PathBuf {
        Path::new(self.folder).join("stories")
    }

    /// Serves stateright's explorer. Does not return.
    pub fn explore(&self, address: &str) {
        self.model.explore(address);
    }
}

/// A model that stateright can search. It displays its bounds.
pub trait Checkable:
    Model<
        State: Clone + Hash + PartialEq + Debug + Send + Sync,
        Action: Clone + PartialEq + Debug + Send + Sync,
    > + Clone
    + Display
    + Send
    + Sync
    + 'static
{
}

impl<M> Checkable for M
where
    M: Model + Clone + Display + Send + Sync + 'static,
    M::State: Clone + Hash + PartialEq + Debug + Send + Sync,
    M::Action: Clone + PartialEq + Debug + Send + Sync,
{
}

/// A model of any type.
trait Subject {
    fn bounds(&self) -> String;
    fn run(&self, walks: Option<u64>, has_limit: bool, depth_max: Option<usize>) -> Outcome;
    fn tell(&self, script: &str) -> Transcript;
    fn explore(&self, address: &str);
}

struct Worded<M: Model> {
    model: M,
    unbounded: M,
    words: Words<M>,
}

impl<M: Checkable> Subject for Worded<M> {
    fn bounds(&self) -> String {
        self.model.to_string()
    }

    fn run(&self, walks: Option<u64>, has_limit: bool, depth_max: Option<usize>) -> Outcome {
        match walks {
            Some(walks) => walk(&self.model, &self.words, walks),
            None => check(self.model.clone(), &self.words, has_limit, depth_max),
        }
    }

    fn tell(&self, script: &str) -> Transcript {
        // A search may have left one behind.
        take_panic();
        tell(&mut Running::new(&self.unbounded, &self.words), script)
    }

    fn explore(&self, address: &str) {
        if ALL_SEARCHES {
            self.model.clone().checker().serve(address);
        }
    }
}
