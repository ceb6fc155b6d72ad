//! A model with bounds, and the planted bugs that it must find within them.

use std::fmt::{Debug, Display};
use std::hash::Hash;

use stateright::Model;

use crate::run::{Outcome, check, walk};

/// What the crate of a model offers. Those of several crates can be collected.
#[derive(Default)]
pub struct Models {
    pub scenarios: Vec<Scenario>,
    /// The same scenarios with a specification as the judge of each step, if the model has one.
    pub specified: Vec<Scenario>,
}

impl Models {
    #[must_use]
    pub fn new(scenarios: impl IntoIterator<Item = Vec<Scenario>>) -> Models {
        Models {
            scenarios: scenarios.into_iter().flatten().collect(),
            ..Models::default()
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
    has_limit: bool,
    model: Box<dyn Subject>,
}

impl Scenario {
    pub fn new(name: &'static str, model: impl Subject + 'static) -> Scenario {
        Scenario {
            name,
            must_kill: &[],
            walks: None,
            has_limit: true,
            model: Box::new(model),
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
        self.model.to_string()
    }

    /// Searches until a property is broken, or to the end.
    #[must_use]
    pub fn run(&self) -> Outcome {
        self.model.run(self.walks, self.has_limit)
    }

    /// Serves stateright's explorer. Does not return.
    pub fn explore(&self, address: &str) {
        self.model.explore(address);
    }
}

/// A model of any type. It displays its bounds.
pub trait Subject: Display {
    fn run(&self, walks: Option<u64>, has_limit: bool) -> Outcome;
    fn explore(&self, address: &str);
}

impl<M> Subject for M
where
    M: Model + Clone + Display + Send + Sync + 'static,
    M::State: Clone + Hash + PartialEq + Debug + Send + Sync,
    M::Action: Clone + PartialEq + Debug + Send + Sync,
{
    fn run(&self, walks: Option<u64>, has_limit: bool) -> Outcome {
        match walks {
            Some(walks) => walk(self, walks),
            None => check(self.clone(), has_limit),
        }
    }

    fn explore(&self, address: &str) {
        self.clone().checker().serve(address);
    }
}
